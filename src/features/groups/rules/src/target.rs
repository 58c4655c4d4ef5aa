//! Computes the target assignment of a group.

use super::assignor::{Subscriber, TopicSpec};
use super::heartbeat::TopicLookup;
use super::records::{Change, GroupValue};
use super::state::{CommittedOffset, Group, Member};
use crate::assignor::assign;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use thalweg_types::access::Reader;
use thalweg_types::group::ids::MemberId;
use thalweg_types::group::{Assignor, Subscription};
use thalweg_types::topic_changes::KnownTopic;
use thalweg_types::{PartitionId, Timestamp, TopicId, TopicName};

/// The subscriptions of all members, resolved to existing topics.
struct Resolved<'a> {
    /// The topics of each member. Members with the same subscription share the set.
    wanted: BTreeMap<&'a MemberId, Arc<BTreeSet<TopicId>>>,
    /// The partition count of each of these topics.
    counts: BTreeMap<TopicId, i32>,
    /// A hash of the result. It lets a group detect changes without storing the whole result.
    hash: u64,
}

type SubscriptionKey<'a> = (&'a BTreeSet<TopicName>, Option<&'a str>, Option<&'a Reader>);

/// The existing topics of a subscription that the member may read, with their names.
fn readable(wish: &Subscription, topics: &(impl TopicLookup + ?Sized)) -> BTreeSet<TopicName> {
    let mut names = wish.topics.clone();
    if let Some(pattern) = &wish.pattern {
        names.extend(topics.matching(pattern).iter().cloned());
    }
    if let Some(reader) = &wish.reader {
        names.retain(|name| topics.may_read(reader, name));
    }
    names
}

impl Group {
    /// The changes that set the target assignment for the group's epoch. Empty if the target is up to date.
    /// `specs` returns the names and racks of the subscribed topics.
    ///
    /// Call this function shortly after the epoch has changed, not for every change: if a thousand members
    /// join at the same time, one assignment is enough.
    pub fn assign(
        &self,
        topics: &(impl TopicLookup + ?Sized),
        specs: impl Fn(TopicId) -> Option<TopicSpec>,
    ) -> Vec<Change> {
        if self.epoch == self.target_epoch {
            return Vec::new();
        }
        let Resolved { mut wanted, counts, hash } = self.resolve(topics);
        let specs: BTreeMap<TopicId, TopicSpec> =
            counts.keys().filter_map(|id| Some((*id, specs(*id)?))).collect();
        // Assignors process members in the order of their names. A static member gets a new id with each
        // restart, so its instance id is its name here. Member ids never contain NUL, so the names cannot
        // collide.
        let name = |(id, member): (&MemberId, &Arc<Member>)| match &member.instance {
            Some(instance) => Arc::from(format!("\0{instance}")),
            None => Arc::from(id.as_str()),
        };
        let names: BTreeMap<Arc<str>, &MemberId> =
            self.members.iter().map(|(id, member)| (name((id, member)), id)).collect();
        let mut subscriber = |id: &MemberId| Subscriber {
            topics: wanted.remove(id).unwrap_or_default(),
            rack: self.members.get(id).and_then(|member| member.subscription.rack.clone()),
            held: self.target.get(id).map(|target| target.as_ref().clone()).unwrap_or_default(),
        };
        let subscribers = names.iter().map(|(name, id)| (Arc::clone(name), subscriber(id))).collect();
        let assignor = self.elected_assignor();
        let assignment = assign(assignor, &subscribers, &specs);

        // The targets come first. If the log ends between these records, the epochs still differ and the
        // assignment is computed again.
        let mut changes = Vec::new();
        for (name, got) in assignment {
            let Some(id) = names.get(&name) else { continue };
            if self.target.get(*id).is_none_or(|before| **before != got) {
                changes.push(Change::Target((*id).clone(), Some(Arc::new(got))));
            }
        }
        let gone = self.target.keys().filter(|id| !self.members.contains_key(*id));
        changes.extend(gone.map(|id| Change::Target(id.clone(), None)));
        changes.push(Change::Group(Some(GroupValue {
            target_epoch: self.epoch,
            assignor: assignor.name().to_owned(),
            topics_hash: hash,
            ..self.value()
        })));
        changes
    }

    /// The start offsets of partitions that were added while the group was reading: the first record.
    /// Otherwise a group that only wants new records would miss those that were written before a member got
    /// the partition. `had` returns the previous partition count of a topic: 0 if the topic did not exist,
    /// `None` if the count is not known.
    pub fn start_new_partitions(
        &self,
        topics: &(impl TopicLookup + ?Sized),
        had: impl Fn(TopicId) -> Option<i32>,
        name: impl Fn(TopicId) -> Option<TopicName>,
        now: Timestamp,
    ) -> Vec<Change> {
        let mut begun = Vec::new();
        for (id, partitions) in self.resolve(topics).counts {
            let Some(had) = had(id) else { continue };
            let new = KnownTopic { id, partitions }.new_since(Some(KnownTopic { id, partitions: had }));
            if new.is_empty() {
                continue;
            }
            let Some(name) = name(id) else { continue };
            for partition in new.map(PartitionId) {
                let at = (name.clone(), partition);
                let pending = self.pending.get(&at).map(|pending| &pending.offset);
                let mut known = self.offsets.get(&at).into_iter().chain(pending);
                if !known.any(|offset| offset.is_of(id)) {
                    let start = CommittedOffset::beginning_of(id, now);
                    begun.push(Change::Offset(name.clone(), partition, Some(start)));
                }
            }
        }
        begun
    }

    /// The partition count of each topic at the last assignment; `None` while a new assignment is pending. A
    /// topic that is missing in the result did not exist.
    pub fn assigned_counts(&self) -> Option<BTreeMap<TopicId, i32>> {
        if self.epoch != self.target_epoch {
            return None;
        }
        let mut counts: BTreeMap<TopicId, i32> = BTreeMap::new();
        for at in self.target.values().flat_map(|target| target.iter()) {
            let count = counts.entry(at.topic).or_default();
            *count = (*count).max(at.partition.get() + 1);
        }
        Some(counts)
    }

    /// The change that triggers a new assignment if a subscribed topic was created, deleted or extended, or
    /// if a member may read more or fewer topics.
    pub fn topics_changed(&self, topics: &(impl TopicLookup + ?Sized)) -> Option<Change> {
        // If an assignment is pending, it will use the current topics anyway.
        if self.members.is_empty() || self.epoch != self.target_epoch {
            return None;
        }
        let changed = self.resolve(topics).hash != self.topics_hash;
        changed.then(|| Change::Group(Some(self.with_next_epoch())))
    }

    /// Whether the creation, growth or deletion of these topics may matter to the group: it has offsets of
    /// one of them, or a subscription includes one or may have included it.
    pub fn may_read_any(&self, names: &BTreeSet<TopicName>, topics: &(impl TopicLookup + ?Sized)) -> bool {
        let has_offsets =
            |name| self.offsets_of(name).next().is_some() || self.pending.of_topic(name).next().is_some();
        let matches = |pattern: &str| {
            let matching = topics.matching(pattern);
            names.iter().any(|name| matching.contains(name) || topics.topic(name).is_none())
        };
        names.iter().any(has_offsets)
            || self
                .subscriptions()
                .any(|wish| !wish.topics.is_disjoint(names) || wish.pattern.as_deref().is_some_and(matches))
    }

    /// The members' subscriptions. Most members share one, which then comes only once.
    fn subscriptions(&self) -> impl Iterator<Item = &Subscription> {
        let mut last: Option<&Arc<Subscription>> = None;
        let all = self.members.values().map(|member| &member.subscription);
        all.filter(move |wish| last.replace(*wish).is_none_or(|last| !Arc::ptr_eq(last, wish)))
            .map(|wish| &**wish)
    }

    /// The topic names that the members subscribe to, including names that match their patterns.
    pub fn subscribed(&self, topics: &(impl TopicLookup + ?Sized)) -> BTreeSet<TopicName> {
        self.subscriptions().flat_map(|wish| readable(wish, topics)).collect()
    }

    fn resolve(&self, topics: &(impl TopicLookup + ?Sized)) -> Resolved<'_> {
        let mut known: BTreeMap<SubscriptionKey<'_>, Arc<BTreeSet<TopicId>>> = BTreeMap::new();
        // The most common case: all members share one subscription, so that no comparison is necessary.
        let mut last: Option<(&Arc<Subscription>, Arc<BTreeSet<TopicId>>)> = None;
        let mut resolved = Resolved { wanted: BTreeMap::new(), counts: BTreeMap::new(), hash: 0 };
        for (id, member) in &self.members {
            let wish = &member.subscription;
            let found = match &last {
                Some((before, found)) if Arc::ptr_eq(before, wish) => Arc::clone(found),
                _ => {
                    let key = (&wish.topics, wish.pattern.as_deref(), wish.reader.as_ref());
                    let found = known.entry(key).or_insert_with(|| {
                        let names = readable(wish, topics);
                        let mut ids = BTreeSet::new();
                        for (id, count) in names.iter().filter_map(|name| topics.topic(name)) {
                            ids.insert(id);
                            resolved.counts.insert(id, count);
                        }
                        Arc::new(ids)
                    });
                    last = Some((wish, Arc::clone(found)));
                    Arc::clone(found)
                }
            };
            resolved.wanted.insert(id, found);
        }
        resolved.hash = topics_hash(&resolved.counts);
        // Members with different rights can lose a topic that the group keeps.
        for ((.., reader), ids) in known {
            if reader.is_some() {
                let counts = ids.iter().map(|id| (*id, 0)).collect();
                resolved.hash = resolved.hash.rotate_left(1) ^ topics_hash(&counts);
            }
        }
        resolved
    }

    /// The assignor that most members prefer. Without preferences the default; among equals the first by
    /// name.
    fn elected_assignor(&self) -> Assignor {
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        let wishes = self.members.values().filter_map(|member| member.subscription.assignor.as_deref());
        // An assignor may have several names.
        for wish in wishes.filter_map(|name| name.parse::<Assignor>().ok()) {
            *votes.entry(wish.name()).or_default() += 1;
        }
        let most = votes.iter().rev().max_by_key(|(_, count)| **count);
        most.and_then(|(name, _)| name.parse().ok()).unwrap_or_default()
    }
}

/// A hash of topics and their partition counts (FNV-1a, 64 bits); 0 if there are none.
pub fn topics_hash(counts: &BTreeMap<TopicId, i32>) -> u64 {
    const BASIS: u64 = 0xcbf2_9ce4_8422_2325;
    const PRIME: u64 = 0x0000_0100_0000_01b3;
    if counts.is_empty() {
        return 0;
    }
    let bytes = counts.iter().flat_map(|(id, count)| id.0.into_iter().chain(count.to_be_bytes()));
    bytes.fold(BASIS, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(PRIME))
}
