//! The static members of one client, for which a new transactional producer waits.
//!
//! If a second process with the same ids took the transactional id first, it would fence the first process, and
//! the group would then refuse its instance id. Neither would go on.

use super::heartbeats::Shared;
use crate::ClientError;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_types::{ErrorCode, Refusal};
use tokio::time::{Instant, timeout_at};

/// The progress of a consumer's first join after it has subscribed.
#[derive(Debug, Default)]
pub(super) enum Admission {
    /// The consumer has joined, or does not try to.
    #[default]
    Settled,
    /// The group has not accepted the consumer yet.
    Pending,
    /// Another process has the consumer's instance id.
    Fenced(Refusal),
}

/// The consumers of a client that have an instance id.
#[derive(Default)]
pub(crate) struct StaticMembers(Mutex<Vec<Weak<Shared>>>);

impl StaticMembers {
    pub(super) fn add(&self, member: &Arc<Shared>) {
        let mut all = self.0.lock();
        all.retain(|known| known.strong_count() > 0);
        all.push(Arc::downgrade(member));
    }

    /// Waits at most `limit` until all that have subscribed are in their groups. Fails if another process has the
    /// instance id of one of them.
    pub(crate) async fn joined(&self, limit: Duration) -> Result<(), ClientError> {
        let deadline = Instant::now() + limit;
        let members = Vec::from_iter(self.0.lock().iter().filter_map(Weak::upgrade));
        for member in members {
            let mut admission = member.admission.subscribe();
            let decided = admission.wait_for(|admission| !matches!(admission, Admission::Pending));
            if timeout_at(deadline, decided).await.is_err() {
                let why = member.failure().map(|why| format!(": {why}")).unwrap_or_default();
                let message = format!("a consumer with an instance id has not joined its group yet{why}");
                let last = Box::new(ApiError::new(ErrorCode::RequestTimedOut, message));
                return Err(ClientError::TimedOut { after: limit, last });
            }
            if let Admission::Fenced(refusal) = &*member.admission.borrow() {
                return Err(ApiError::new(refusal.code, refusal.message.clone()).into());
            }
        }
        Ok(())
    }
}
