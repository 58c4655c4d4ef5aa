//! Commands whose callers wait for a result. Some are not in the Raft log yet, others are.

use crate::config::{REQUEST_QUEUE, REQUEST_QUEUE_BYTES};
use crate::error::RaftError;
use crate::handle::Reply;
use bytes::Bytes;
use std::collections::VecDeque;
use thalweg_types::NodeId;
use tokio::sync::OwnedSemaphorePermit;

struct Waiting<O> {
    command: Bytes,
    reply: Reply<(u64, O)>,
    // Releases the caller's part of the queue limit when the command enters the log.
    _permit: OwnedSemaphorePermit,
}

struct InLog<O> {
    index: u64,
    term: u64,
    reply: Reply<(u64, O)>,
}

pub(super) struct Proposals<O> {
    waiting: VecDeque<Waiting<O>>,
    waiting_bytes: usize,
    in_log: VecDeque<InLog<O>>,
}

impl<O> Proposals<O> {
    pub(super) fn new() -> Proposals<O> {
        Proposals { waiting: VecDeque::new(), waiting_bytes: 0, in_log: VecDeque::new() }
    }

    pub(super) fn has_room(&self) -> bool {
        self.waiting.len() < REQUEST_QUEUE && self.waiting_bytes < REQUEST_QUEUE_BYTES
    }

    pub(super) fn push(&mut self, command: Bytes, reply: Reply<(u64, O)>, permit: OwnedSemaphorePermit) {
        self.waiting_bytes += command.len();
        self.waiting.push_back(Waiting { command, reply, _permit: permit });
    }

    /// The next commands for one append: as many as fit into `max_bytes`, but at least one if any waits.
    pub(super) fn next_batch(&self, max_bytes: u64) -> Vec<Bytes> {
        let mut bytes = 0u64;
        self.waiting
            .iter()
            .take_while(|waiting| {
                let first = bytes == 0;
                bytes = bytes.saturating_add(waiting.command.len() as u64);
                first || bytes <= max_bytes
            })
            .map(|waiting| waiting.command.clone())
            .collect()
    }

    /// Notes that the first `count` waiting commands are in the log from `first_index` on.
    pub(super) fn entered_log(&mut self, count: usize, first_index: u64, term: u64) {
        for (waiting, index) in self.waiting.drain(..count).zip(first_index..) {
            self.waiting_bytes -= waiting.command.len();
            self.in_log.push_back(InLog { index, term, reply: waiting.reply });
        }
    }

    /// Answers the callers after the entry at `index` was applied. `output` is the result if the entry is a
    /// command.
    pub(super) fn applied(&mut self, index: u64, term: u64, output: Option<O>) {
        let mut output = output;
        while let Some(front) = self.in_log.front()
            && front.index <= index
        {
            let Some(front) = self.in_log.pop_front() else { break };
            let answer = match output.take() {
                Some(output) if front.index == index && front.term == term => Ok((index, output)),
                // The log has an entry of another term at this index, which is final.
                _ => Err(RaftError::Dropped),
            };
            // The caller may have given up.
            let _ = front.reply.send(answer);
        }
    }

    /// Answers the callers after a snapshot replaced the log up to `index`. The outcome of their proposals is
    /// not known.
    pub(super) fn skipped(&mut self, index: u64) {
        while self.in_log.front().is_some_and(|front| front.index <= index) {
            if let Some(front) = self.in_log.pop_front() {
                let _ = front.reply.send(Err(RaftError::OutcomeUnknown));
            }
        }
    }

    /// Rejects the waiting commands, because this node is not the leader.
    pub(super) fn refuse_waiting(&mut self, leader: Option<NodeId>) {
        self.waiting_bytes = 0;
        for waiting in self.waiting.drain(..) {
            let _ = waiting.reply.send(Err(RaftError::NotLeader { leader }));
        }
    }

    /// Answers that the outcome of the proposals in the log is not known.
    pub(super) fn report_unknown_outcomes(&mut self) {
        for in_log in self.in_log.drain(..) {
            let _ = in_log.reply.send(Err(RaftError::OutcomeUnknown));
        }
    }

    pub(super) fn any_in_log(&self) -> bool {
        !self.in_log.is_empty()
    }
}
