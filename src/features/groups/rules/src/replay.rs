//! Rebuilds a group from its records.
//!
//! A compacted log only has the newest record of each key, at its original position. So the record with a
//! member's partitions may come before the record of the member itself, and there may be tombstones for
//! unknown keys.

use super::records::{Change, GroupValue, MemberValue};
use super::state::{Group, Member};
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::group::ids::MemberId;
use thalweg_types::group::{Assignor, Subscription};

impl Group {
    /// Applies a change. Changes must be applied in the order of the log.
    pub fn replay(&mut self, change: &Change) {
        match change {
            Change::Offset(topic, partition, Some(offset)) => {
                let at = (topic.clone(), *partition);
                self.pending.supersede(&at);
                self.offsets.insert(at, offset.clone());
            }
            Change::Offset(topic, partition, None) => {
                self.offsets.remove(&(topic.clone(), *partition));
            }
            Change::Pending(topic, partition, pending) => {
                self.pending.set((topic.clone(), *partition), pending.clone());
            }
            Change::Replaced(topic, partition, Some(offset)) => {
                self.replaced.insert((*topic, *partition), offset.clone());
            }
            Change::Replaced(topic, partition, None) => {
                self.replaced.remove(&(*topic, *partition));
            }
            Change::Group(Some(value)) => {
                self.epoch = value.epoch;
                self.target_epoch = value.target_epoch;
                // If only a newer version knows the assignor, use the default one instead of failing.
                self.assignor = value.assignor.parse().unwrap_or_default();
                self.topics_hash = value.topics_hash;
                self.empty_since = value.empty_since;
                self.filter.clone_from(&value.filter);
                self.has_changed_filter = value.has_changed_filter;
            }
            // Separate records have deleted the members and offsets. Any that still exist in a compacted log
            // were written later.
            Change::Group(None) => {
                self.epoch = Default::default();
                self.target_epoch = Default::default();
                self.assignor = Assignor::default();
                self.topics_hash = 0;
                self.empty_since = None;
                self.filter.clear();
                self.has_changed_filter = false;
            }
            Change::Classic(generation) => self.classic.clone_from(generation),
            Change::Member(id, Some(value)) => self.put_member(id, value),
            Change::Member(id, None) => self.remove_member(id),
            Change::Target(id, Some(target)) => {
                self.target.insert(id.clone(), Arc::clone(target));
            }
            Change::Target(id, None) => {
                self.target.remove(id);
            }
            Change::Current(id, Some(current)) if !self.members.contains_key(id) => {
                self.pending_current.insert(id.clone(), current.clone());
            }
            Change::Current(id, current) => {
                self.pending_current.remove(id);
                self.set_current(id, current.clone().unwrap_or_default());
            }
        }
    }

    /// Must be called at the end of the log. Removes records that belong to no member.
    pub fn replayed(&mut self) {
        self.pending_current.clear();
        self.target.retain(|id, _| self.members.contains_key(id));
    }

    /// Whether the group has no state, so that it need not be kept.
    pub fn is_empty(&self) -> bool {
        *self == Group::default()
    }

    fn put_member(&mut self, id: &MemberId, value: &MemberValue) {
        let before = self.members.get(id);
        let gave_up = before.and_then(|before| before.instance.clone());
        if let Some(instance) = gave_up.filter(|instance| value.instance.as_ref() != Some(instance))
            && self.instances.get(&instance) == Some(id)
        {
            self.instances.remove(&instance);
        }
        if let Some(instance) = &value.instance {
            self.instances.insert(instance.clone(), id.clone());
        }
        let had = before.map(|member| member.current.clone());
        let pending_current = self.pending_current.remove(id);
        let member = Member {
            subscription: self.shared_subscription(&value.subscription),
            instance: value.instance.clone(),
            client_id: Arc::clone(&value.client_id),
            host: Arc::clone(&value.host),
            session_timeout: Duration::from_millis(value.session_timeout_ms),
            rebalance_timeout: Duration::from_millis(value.rebalance_timeout_ms),
            classic_protocols: value.classic_protocols.clone(),
            current: had.unwrap_or_default(),
        };
        self.members.insert(id.clone(), Arc::new(member));
        if let Some(pending_current) = pending_current {
            self.set_current(id, pending_current);
        }
    }

    /// The subscription. Members with the same subscription share one copy, as in most groups.
    fn shared_subscription(&self, wanted: &Subscription) -> Arc<Subscription> {
        let known = self.members.values().next().map(|member| &member.subscription);
        known.filter(|known| ***known == *wanted).map_or_else(|| Arc::new(wanted.clone()), Arc::clone)
    }

    /// The record of the group itself.
    pub fn value(&self) -> GroupValue {
        GroupValue {
            epoch: self.epoch,
            target_epoch: self.target_epoch,
            assignor: Assignor::name(self.assignor).to_owned(),
            topics_hash: self.topics_hash,
            empty_since: self.empty_since,
            filter: self.filter.clone(),
            has_changed_filter: self.has_changed_filter,
        }
    }

    /// The record of the group with the next epoch, after a change that may affect the assignment.
    pub(super) fn with_next_epoch(&self) -> GroupValue {
        let mut value = self.value();
        value.epoch.0 = value.epoch.0.saturating_add(1);
        value
    }
}

impl Member {
    /// The record of the member.
    pub(super) fn value(&self) -> MemberValue {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        MemberValue {
            subscription: Subscription::clone(&self.subscription),
            instance: self.instance.clone(),
            client_id: Arc::clone(&self.client_id),
            host: Arc::clone(&self.host),
            session_timeout_ms: millis(self.session_timeout),
            rebalance_timeout_ms: millis(self.rebalance_timeout),
            classic_protocols: self.classic_protocols.clone(),
        }
    }
}
