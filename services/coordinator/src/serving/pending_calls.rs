//! The pending calls of one shard.

use crate::reply_queue::Responder;
use crate::shard::CallId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_types::Refusal;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// The pending calls and their deadlines.
#[derive(Debug, Default)]
pub struct PendingCalls {
    calls: BTreeMap<CallId, (Responder, Option<Instant>)>,
    deadlines: BTreeSet<(Instant, CallId)>,
}

impl PendingCalls {
    /// Adds a call.
    pub fn add(&mut self, id: CallId, responder: Responder, until: Option<Instant>) {
        self.deadlines.extend(until.map(|until| (until, id)));
        self.calls.insert(id, (responder, until));
    }

    /// Removes a call to respond to it. `None` if it already has its response.
    pub fn take(&mut self, id: CallId) -> Option<Responder> {
        let (responder, until) = self.calls.remove(&id)?;
        if let Some(until) = until {
            self.deadlines.remove(&(until, id));
        }
        Some(responder)
    }

    /// The next deadline.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(until, _)| *until)
    }

    /// Gives back most of the call's budget, because its request is no longer in memory.
    pub fn release_request(&mut self, id: CallId) {
        if let Some((responder, _)) = self.calls.get_mut(&id) {
            responder.release_request();
        }
    }

    /// Counts replies against `budget`. If a reply does not fit, it is dropped, and its caller gets an error.
    pub fn reserve_replies(
        &mut self,
        told: &mut [(CallId, Result<Reply, Refusal>)],
        budget: &Arc<Semaphore>,
    ) {
        for (id, outcome) in told {
            let Some(reply) = outcome.as_ref().ok().filter(|reply| reply.is_read_only()) else { continue };
            let Some((responder, _)) = self.calls.get_mut(&*id) else { continue };
            if let Err(refusal) = responder.reserve(reply, budget) {
                *outcome = Err(refusal);
            }
        }
    }

    /// Removes and returns the calls whose deadline has passed.
    pub fn take_expired(&mut self, now: Instant) -> Vec<(CallId, Responder)> {
        let mut expired = Vec::new();
        while let Some((until, id)) = self.deadlines.first().copied().filter(|(until, _)| *until <= now) {
            self.deadlines.remove(&(until, id));
            expired.extend(self.calls.remove(&id).map(|(responder, _)| (id, responder)));
        }
        expired
    }

    /// Refuses all calls.
    pub fn refuse(&mut self, error: &ApiError) {
        self.deadlines.clear();
        while let Some((_, (responder, _))) = self.calls.pop_first() {
            responder.send(Err(error.clone()));
        }
    }
}
