//! Reads of offsets that wait until a transaction has ended.

use super::Shard;
use super::call::{CallId, Now, Output, Rules};
use super::timers::Timer;
use super::topics::ImageTopics;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;
use thalweg_group_rules::offsets::unstable;
use thalweg_proto::v1;
use thalweg_types::group::GroupId;
use thalweg_types::{PartitionId, TopicName};
use tonic_prost::prost::Message;

/// Maximum number of bytes of all held requests in one shard.
const MAX_HELD_BYTES: usize = 1 << 20;

/// A read that waits.
#[derive(Debug)]
pub(super) struct HeldRead {
    /// The request.
    pub(super) request: v1::FetchOffsetsRequest,
    /// The rules of its caller.
    pub(super) rules: Rules,
    /// When to refuse the read.
    pub(super) until: Duration,
    /// The partition whose offset is not decided. There may be others.
    pub(super) waits_for: (TopicName, PartitionId),
}

/// The held reads of a shard.
#[derive(Debug, Default)]
pub(super) struct HeldReads {
    reads: BTreeMap<(GroupId, CallId), HeldRead>,
    groups: HashMap<CallId, GroupId>,
    bytes: usize,
}

impl HeldReads {
    fn insert(&mut self, group: GroupId, call: CallId, read: HeldRead) {
        self.bytes += read.request.encoded_len();
        self.groups.insert(call, group.clone());
        self.reads.insert((group, call), read);
    }

    fn remove(&mut self, call: CallId) -> Option<HeldRead> {
        let group = self.groups.remove(&call)?;
        let read = self.reads.remove(&(group, call))?;
        self.bytes -= read.request.encoded_len();
        Some(read)
    }

    fn of_group(&self, group: &GroupId) -> impl Iterator<Item = (CallId, &HeldRead)> {
        let all = (group.clone(), CallId(0))..=(group.clone(), CallId(u64::MAX));
        self.reads.range(all).map(|((_, call), read)| (*call, read))
    }
}

impl Shard {
    /// Holds a read. Refuses it at once if its time is over, or if too many reads are held.
    pub(super) fn hold_read(
        &mut self,
        group: GroupId,
        call: CallId,
        read: HeldRead,
        now: Now,
        out: &mut Output,
    ) {
        let is_full = self.reads.reads.len() >= self.config.max_held
            || self.reads.bytes + read.request.encoded_len() > MAX_HELD_BYTES;
        if is_full || read.until <= now.mono {
            return out.replies.push((call, Err(unstable(&read.waits_for))));
        }
        self.timers.set(Timer::Read(call), None, Some(read.until));
        self.reads.insert(group, call, read);
    }

    /// Removes a held read.
    pub(super) fn take_read(&mut self, call: CallId) -> Option<HeldRead> {
        let read = self.reads.remove(call)?;
        self.timers.set(Timer::Read(call), Some(read.until), None);
        Some(read)
    }

    /// Refuses a held read, because its time is over.
    pub(super) fn refuse_read(&mut self, call: CallId, out: &mut Output) {
        if let Some(read) = self.reads.remove(call) {
            out.replies.push((call, Err(unstable(&read.waits_for))));
        }
    }

    /// Repeats the reads of a group whose offsets are decided now.
    pub(super) fn retry_reads(
        &mut self,
        group: &GroupId,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let pending = &self.group(group).pending;
        let decided = self.reads.of_group(group).filter(|(_, read)| !pending.is_open(&read.waits_for));
        let decided: Vec<CallId> = decided.map(|(call, _)| call).collect();
        for call in decided {
            if let Some(HeldRead { request, rules, until, .. }) = self.take_read(call) {
                self.fetch_offsets(call, (request, rules), Some(until), topics, now, out);
            }
        }
    }
}
