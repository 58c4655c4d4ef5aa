//! Removes members whose session has expired, assigns partitions after changes, and removes old offsets.

use super::Shard;
use super::call::{Now, Output};
use super::group_entry::{GroupEntry, MemberSession};
use super::timers::Timer;
use super::topics::ImageTopics;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use thalweg_group_rules::{Change, Group, GroupState};
use thalweg_metadata::TopicImage;
use thalweg_types::TopicName;
use thalweg_types::group::{GroupId, MemberId};
use thalweg_types::topic_changes::KnownTopic;

impl Shard {
    /// Starts the shard after it is loaded. Every member gets a whole session from now. Call
    /// [`topics_changed`](Shard::topics_changed) next, before the first call is handled.
    pub fn start(&mut self, now: Now) {
        self.started = now.mono;
        self.start_queues(now);
        let ids: Vec<GroupId> = self.groups.keys().cloned().collect();
        for id in ids {
            let Some(entry) = self.groups.get_mut(&id) else { continue };
            entry.replayed();
            self.members += entry.group.members.len();
            self.offsets += entry.group.offset_count();
            for producer in entry.group.pending.producers() {
                self.transactions.set_group(producer, &id, true);
            }
            let members: Vec<_> =
                entry.group.members.iter().map(|(id, at)| (id.clone(), Arc::clone(at))).collect();
            for (member, state) in members {
                if let Some(entry) = self.groups.get_mut(&id) {
                    let mut session = MemberSession::new(now.mono, state.session_timeout);
                    session.start_revocation(&state, None, now.mono);
                    entry.sessions.insert(member.clone(), session);
                }
                self.with_session(&id, &member, |_, _| ());
            }
            self.arm_assignment(&id, now);
            self.start_classic(&id, now);
        }
        self.timers.set(Timer::Topics, None, Some(now.mono));
        self.timers.set(Timer::Offsets, None, Some(now.mono.saturating_add(self.config.image_settles)));
    }

    /// Handles all timers that are due. Call it at [`next_wake`](Shard::next_wake) or later.
    pub fn tick(&mut self, topics: &dyn ImageTopics, now: Now, out: &mut Output) {
        let mut gone: BTreeMap<GroupId, Vec<MemberId>> = BTreeMap::new();
        let mut assign: Vec<GroupId> = Vec::new();
        self.tick_queues(topics, now, out);
        for timer in self.timers.due(now.mono) {
            match timer {
                Timer::Topics => self.topics_changed(topics, now, out),
                Timer::Offsets => {
                    self.settle_replaced_offsets(topics, now, out);
                    self.expire_offsets(topics, now, out);
                    self.add_missing_epochs(topics, now, out);
                    self.expire_ended_transactions(now, out);
                    // If the retention is shorter than the check interval, check as often as the retention.
                    let shortest = self.config.offsets_retention.max(Duration::from_secs(1));
                    let next = now.mono.saturating_add(self.config.offsets_check_interval.min(shortest));
                    self.timers.set(Timer::Offsets, None, Some(next));
                }
                Timer::Classic(group) => {
                    if let Some(entry) = self.groups.get_mut(&group) {
                        entry.classic_at = None;
                    }
                    self.with_classic(&group, topics, now, out, |classic, limits, effects| {
                        classic.tick(limits, now.mono, effects)
                    });
                }
                Timer::Queue(queue) => self.check_queue(&queue, topics, now, out),
                Timer::Waiter(call) => self.end_wait(call, now, out),
                Timer::Read(call) => self.refuse_read(call, out),
                Timer::Assign(group) => {
                    if let Some(entry) = self.groups.get_mut(&group) {
                        entry.assign_at = None;
                    }
                    assign.push(group);
                }
                Timer::Member(group, member) => {
                    if self.handle_member_timer(&group, &member, topics, now, out) {
                        gone.entry(group).or_default().push(member);
                    }
                }
            }
        }
        // Remove all expired members of a group at once, with one epoch change and one write.
        for (id, members) in gone {
            out.counts.expired_members += members.len() as u64;
            self.remove_members(&id, &members, topics, now, out);
        }
        for id in assign {
            self.assign(&id, topics, now, out);
        }
    }

    /// Computes the target assignment of a group, unless it is up to date.
    pub(super) fn assign(&mut self, id: &GroupId, topics: &dyn ImageTopics, now: Now, out: &mut Output) {
        let changes = self.group(id).assign(topics, |topic| topics.spec(topic));
        if let Err(refusal) = self.check_size(id, &changes, topics) {
            return tracing::error!(group = %id, reason = refusal.message, "the group keeps its former assignment");
        }
        out.counts.rebalances += u64::from(!changes.is_empty());
        self.apply(id, changes, topics, now, out);
    }

    /// Checks a member whose timer has fired. Returns whether the member must be removed.
    fn handle_member_timer(
        &mut self,
        group: &GroupId,
        id: &MemberId,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) -> bool {
        let Some(entry) = self.groups.get_mut(group) else { return false };
        let (Some(session), Some(member)) = (entry.sessions.get_mut(id), entry.group.members.get(id)) else {
            return false;
        };
        session.timer_at = None;
        if session.revoked_by.is_some_and(|by| !self.replies.is_durable(by)) {
            // The revocation is not durable yet, so the member does not know it. Its time starts when the
            // write is durable.
            let until = now.mono.saturating_add(member.rebalance_timeout);
            session.revoke_at = session.revoke_at.map(|at| if at <= now.mono { until } else { at });
        }
        if session.revoke_at.is_some_and(|at| at <= now.mono) {
            tracing::info!(%group, member = %id, "a member did not release its partitions in time and was removed");
            return true;
        }
        if session.held.as_ref().is_some_and(|held| held.until <= now.mono) {
            // Repeat a revocation or an unconfirmed assignment, because the response with it may have been
            // lost.
            let whole = session.unconfirmed || !session.revoking.is_empty();
            let resend_assignment = session.resend_assignment;
            self.respond_to_held(group, id, whole, topics, now, out);
            self.with_session(group, id, |session, _| session.resend_assignment = resend_assignment);
            return false;
        }
        if session.held.is_none() && session.pending_replies == 0 && session.expires_at <= now.mono {
            tracing::info!(%group, member = %id, "a member's session expired and it was removed");
            return true;
        }
        self.with_session(group, id, |_, _| ());
        false
    }

    /// Updates the groups after topics or access rules have changed. The image must not be older than the
    /// previous one.
    pub fn topics_changed(&mut self, topics: &dyn ImageTopics, now: Now, out: &mut Output) {
        let image = topics.image();
        let before = self.image.replace(Arc::clone(image));
        if before.is_none() {
            self.finish_transactions(topics, now, out);
            self.finish_changes_of_protocol(topics, now, out);
        }
        let mut changed: Vec<(TopicName, Option<KnownTopic>, KnownTopic)> = Vec::new();
        // The topics that were created, extended or deleted. `None`: any subscription may mean other topics
        // now.
        let mut names: Option<BTreeSet<TopicName>> = None;
        if let Some(before) = &before {
            let changes = image.changes_since(before);
            self.deleted_topics.extend(changes.removed.iter().map(|topic| topic.name.clone()));
            for topic in &changes.changed {
                let (old, new) = (before.topic(topic.name.as_str()).and_then(known), known(topic));
                if let Some(new) = new.filter(|new| old != Some(*new)) {
                    changed.push((topic.name.clone(), old, new));
                }
            }
            // Most changes concern leaders and ISRs, which do not matter to groups.
            let same_rights = image.authorizer().revision() == before.authorizer().revision();
            let same_restore = changes.changed.iter().all(|topic| {
                let old = before.topic_by_id(topic.id);
                old.is_some_and(|old| old.awaits_restored_offsets()) == topic.awaits_restored_offsets()
                    && old.is_none_or(|old| old.offsets_recovered == topic.offsets_recovered)
                    && old.is_none_or(|old| {
                        old.config.remote_storage_enable == topic.config.remote_storage_enable
                    })
            });
            if changes.removed.is_empty() && changed.is_empty() && same_rights && same_restore {
                return;
            }
            let removed = changes.removed.iter().map(|topic| &topic.name);
            let all = removed.chain(changed.iter().map(|(name, ..)| name));
            names = same_rights.then(|| all.cloned().collect());
        }
        self.queues_follow_topics(topics, now, out);
        self.settle_replaced_offsets(topics, now, out);
        let is_affected =
            |group: &Group| names.as_ref().is_none_or(|names| group.may_read_any(names, topics));
        let affected = self.groups.iter().filter(|(_, entry)| is_affected(&entry.group));
        let ids: Vec<GroupId> = affected.map(|(id, _)| id.clone()).collect();
        for id in ids {
            let group = self.group(&id);
            let follow =
                |(name, old, new): &(TopicName, _, _)| group.follow_topic(name, *old, *new, now.wall);
            let changes = changed.iter().flat_map(follow).collect();
            self.apply_offsets(&id, changes, topics, now, out);
            let group = self.group(&id);
            if group.members.is_empty() {
                continue;
            }
            // The last assignment shows which topics existed then, even if another coordinator computed it.
            let assigned = group.assigned_counts();
            let had = |topic| match (&assigned, &before) {
                (Some(assigned), _) => Some(assigned.get(&topic).copied().unwrap_or(0)),
                (None, Some(before)) => {
                    Some(before.topic_by_id(topic).and_then(known).map_or(0, |topic| topic.partitions))
                }
                (None, None) => None,
            };
            let begun = group.start_new_partitions(topics, had, |topic| topics.name(topic), now.wall);
            let looks_again = group.topics_changed(topics);
            self.apply_offsets(&id, begun, topics, now, out);
            self.apply(&id, looks_again.into_iter().collect(), topics, now, out);
        }
    }

    /// Removes expired offsets. Resets offsets of topics that were created again while no coordinator served
    /// the shard. Only offsets of deleted topics expire. They are kept for the retention time, because the topic may
    /// be created again, but are removed earlier if the shard has many offsets. Offsets of a topic that may be set
    /// aside or undeleted stay.
    fn expire_offsets(&mut self, topics: &dyn ImageTopics, now: Now, out: &mut Output) {
        let mut known: BTreeMap<TopicName, Option<KnownTopic>> = BTreeMap::new();
        let is_crowded = self.offsets > self.config.max_offsets / 2;
        let ids: Vec<GroupId> = self.groups.keys().cloned().collect();
        for id in ids {
            let group = self.group(&id);
            let (mut former, mut gone) = (BTreeSet::new(), BTreeSet::new());
            let pending = group.pending.iter().map(|(at, pending)| (at, &pending.offset));
            for ((name, _), offset) in group.offsets.iter().chain(pending) {
                let topic = match known.get(name) {
                    Some(topic) => *topic,
                    None => *known.entry(name.clone()).or_insert(known_by_name(topics, name)),
                };
                match topic {
                    Some(topic) if !offset.is_of(topic.id) => drop(former.insert(name.clone())),
                    Some(_) => {}
                    None if self.may_be_set_aside(name, topics)
                        || self.keeps_for_undelete(offset, topics.image()) => {}
                    None => drop(gone.insert(name.clone())),
                }
            }
            let is_gone = |name: &TopicName| gone.contains(name);
            let mut changes = group.forget_offsets(|(name, _), _| is_crowded && is_gone(name));
            for name in former {
                if let Some(topic) = known.get(&name).copied().flatten() {
                    changes.extend(group.follow_topic(&name, Some(topic), topic, now.wall));
                }
            }
            self.apply_offsets(&id, changes, topics, now, out);
            let Some(GroupEntry { group, classic, .. }) = self.groups.get(&id) else { continue };
            let retention = self.config.offsets_retention;
            let expired = match classic.state() {
                GroupState::Empty => group.expire(retention, now.steady, topics, is_gone),
                GroupState::Stable => {
                    group.expire_unread(retention, now.steady, || classic.subscribed(), is_gone)
                }
                // A member that is about to join may read any topic.
                GroupState::Assigning | GroupState::Reconciling => Vec::new(),
            };
            self.apply(&id, expired, topics, now, out);
        }
        self.deleted_topics.retain(|name| matches!(known.get(name), Some(None)));
    }

    /// Applies changes of offsets. Drops new offsets for which there is no room. There, the group starts
    /// where its members' settings say.
    fn apply_offsets(
        &mut self,
        id: &GroupId,
        mut changes: Vec<Change>,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let mut room = self.config.max_offsets.saturating_sub(self.offsets);
        let group = self.group(id);
        changes.retain(|change| match change {
            Change::Offset(name, partition, Some(_)) => {
                let is_there = group.offsets.contains_key(&(name.clone(), *partition));
                is_there || room.checked_sub(1).map(|left| room = left).is_some()
            }
            _ => true,
        });
        self.apply(id, changes, topics, now, out);
    }
}

fn known(topic: &Arc<TopicImage>) -> Option<KnownTopic> {
    Some(KnownTopic { id: topic.id, partitions: i32::try_from(topic.partitions.len()).ok()? })
}

fn known_by_name(topics: &dyn ImageTopics, name: &TopicName) -> Option<KnownTopic> {
    topics.topic(name).map(|(id, partitions)| KnownTopic { id, partitions })
}
