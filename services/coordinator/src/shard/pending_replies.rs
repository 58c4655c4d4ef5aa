//! Replies that wait until the changes that they report are durable.

use super::call::{CallId, Output, WriteId};
use std::collections::BTreeMap;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_types::Refusal;
use thalweg_types::group::{GroupId, MemberId};

/// One reply.
#[derive(Debug)]
pub(super) struct PendingReply {
    /// The call.
    pub(super) call: CallId,
    /// The result.
    pub(super) reply: Result<Reply, Refusal>,
    /// The member whose heartbeat gets this response. Its session begins when the response is sent.
    pub(super) member: Option<(GroupId, MemberId)>,
}

/// Numbers the writes and holds the replies that wait for them.
#[derive(Debug, Default)]
pub(super) struct PendingReplies {
    written: WriteId,
    durable: WriteId,
    waiting: BTreeMap<WriteId, Vec<PendingReply>>,
    /// The bytes of waiting replies to read requests. These can be much larger than their requests.
    waiting_bytes: usize,
}

impl PendingReplies {
    /// The number for a new write.
    pub(super) fn next_write(&mut self) -> WriteId {
        self.written.0 += 1;
        self.written
    }

    /// The last write.
    pub(super) fn written(&self) -> WriteId {
        self.written
    }

    /// Whether a write is durable.
    pub(super) fn is_durable(&self, write: WriteId) -> bool {
        write <= self.durable
    }

    /// The approximate bytes of offsets and descriptions in waiting replies.
    pub(super) fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    /// Outputs the reply if write `after` is durable, otherwise holds it. Returns whether it is held.
    pub(super) fn add(&mut self, after: WriteId, response: PendingReply, out: &mut Output) -> bool {
        if after <= self.durable {
            out.replies.push((response.call, response.reply));
            return false;
        }
        self.waiting_bytes += reply_bytes(&response);
        self.waiting.entry(after).or_default().push(response);
        true
    }

    /// Removes and returns the replies that waited for writes up to `upto`.
    pub(super) fn durable(&mut self, upto: WriteId) -> Vec<PendingReply> {
        self.durable = self.durable.max(upto.min(self.written));
        let later = self.waiting.split_off(&WriteId(self.durable.0.saturating_add(1)));
        let due: Vec<PendingReply> =
            std::mem::replace(&mut self.waiting, later).into_values().flatten().collect();
        self.waiting_bytes -= due.iter().map(reply_bytes).sum::<usize>();
        due
    }
}

fn reply_bytes(response: &PendingReply) -> usize {
    let reply = response.reply.as_ref().ok().filter(|reply| reply.is_read_only());
    reply.map_or(0, Reply::held_bytes)
}
