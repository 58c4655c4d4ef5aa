//! The use of the limits that the groups of a shard share.

use super::Shard;
use super::classic::MAX_SHARD_BYTES;
use super::group_entry::GroupEntry;
use crate::usage::ScarceLimit;

impl Shard {
    /// The limits of groups and queues that are nearly used up.
    pub(crate) fn scarce_limits(&self) -> Vec<ScarceLimit> {
        let check = |name, used, max, amount: fn(&GroupEntry) -> usize| {
            let users = self.groups.iter().map(|(id, entry)| (id.as_str(), amount(entry)));
            ScarceLimit::check(name, used, max, users)
        };
        let config = &self.config;
        let ids = self.groups.keys().chain(self.queues.ids()).map(|id| (id.as_str(), 1));
        let id_count = self.groups.len() + self.queues.ids().len();
        let of_groups = [
            ScarceLimit::check("groups and queues", id_count, config.max_groups, ids),
            check("members", self.members, config.max_members, |entry| {
                entry.group.members.len() + entry.classic.size()
            }),
            check("offsets", self.offsets, config.max_offsets, |entry| entry.group.offset_count()),
            check("bytes of classic groups", self.classic_bytes, MAX_SHARD_BYTES, |entry| {
                entry.classic.bytes()
            }),
        ];
        of_groups.into_iter().flatten().chain(self.queues.scarce_limits(config)).collect()
    }
}
