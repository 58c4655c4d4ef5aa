//! Tracks the sessions and feature levels of brokers or coordinators on the leading controller.

use crate::process_kind::{Incarnation, ProcessKind};
use crate::quorum::{ProposeResult, Quorum};
use crate::sessions::{SessionTimeouts, Sessions};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_proto::ApiError;
use thalweg_proto::features::levels;
use thalweg_proto::internal::v1 as internal;
use thalweg_types::feature_level::FeatureLevels;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The feature levels that each process supports.
type Levels<K> = BTreeMap<<K as ProcessKind>::Id, (<K as ProcessKind>::Epoch, FeatureLevels)>;

/// The sessions of one kind of process. Shared by the heartbeat handlers and the task that fences.
pub struct SessionTracker<K: ProcessKind> {
    quorum: Quorum,
    sessions: Arc<Mutex<Sessions<K>>>,
    /// Notified when a stream breaks, so that the fencing task waits for the end of the grace period.
    broke: Arc<Notify>,
    /// The supported feature levels. Only registered processes are stored, so that their number is bounded.
    levels: Arc<Mutex<Levels<K>>>,
}

impl<K: ProcessKind> Clone for SessionTracker<K> {
    fn clone(&self) -> Self {
        SessionTracker {
            quorum: self.quorum.clone(),
            sessions: Arc::clone(&self.sessions),
            broke: Arc::clone(&self.broke),
            levels: Arc::clone(&self.levels),
        }
    }
}

impl<K: ProcessKind> SessionTracker<K> {
    /// A tracker that has received no heartbeat yet.
    pub fn new(quorum: Quorum) -> SessionTracker<K> {
        SessionTracker { quorum, sessions: Arc::default(), broke: Arc::default(), levels: Arc::default() }
    }

    /// The Raft group that stores the registrations.
    pub fn quorum(&self) -> &Quorum {
        &self.quorum
    }

    /// Stores the feature levels that a registered process has reported with a heartbeat, and renews its
    /// session. If the process does not support `level`, the session is not renewed: the process stays fenced
    /// or is fenced.
    ///
    /// Errors: `INVALID_REQUEST`, `INCOMPATIBLE_FEATURE_LEVEL`.
    pub fn renew(
        &self,
        (id, epoch): Incarnation<K>,
        reported: Option<internal::FeatureLevels>,
        level: u16,
    ) -> Result<(), ApiError> {
        let supported = levels(reported)?;
        self.levels.lock().insert(id, (epoch, supported));
        supported.admit(&format!("{} {id}", K::NAME), level)?;
        self.sessions.lock().touch((id, epoch), Instant::now());
        Ok(())
    }

    /// The feature levels that a process supports, if a heartbeat has told them.
    pub fn levels(&self, (id, epoch): Incarnation<K>) -> Option<FeatureLevels> {
        let levels = self.levels.lock();
        levels.get(&id).filter(|(of, _)| *of == epoch).map(|(_, levels)| *levels)
    }

    /// A process has opened a session stream.
    pub fn opened(&self, who: Incarnation<K>) {
        self.sessions.lock().opened(who);
    }

    /// A session stream has ended. `broke`: the other side ended it without saying that it stops.
    pub fn closed(&self, who: Incarnation<K>, broke: bool) {
        if self.sessions.lock().closed(who, broke, Instant::now()) {
            tracing::info!(kind = K::NAME, id = %who.0, epoch = %who.1, "session broke");
            self.broke.notify_one();
        }
    }

    /// Waits until a session stream breaks.
    pub async fn broken(&self) {
        self.broke.notified().await;
    }

    /// Drops all sessions, because this controller does not lead.
    pub fn clear(&self) {
        self.sessions.lock().clear();
        self.levels.lock().clear();
    }

    /// When the next grace period after a broken stream ends.
    pub fn next_grace(&self, timeouts: SessionTimeouts) -> Option<Instant> {
        self.sessions.lock().next_grace(timeouts)
    }

    /// The processes that are not fenced and whose session has expired.
    pub fn expired(&self, timeouts: SessionTimeouts, now: Instant) -> Vec<Incarnation<K>> {
        let image = self.quorum.published().image();
        self.sessions.lock().expired(K::alive(&image), timeouts, now)
    }

    /// Fences a process.
    pub async fn fence(&self, who: Incarnation<K>) -> ProposeResult {
        self.quorum.propose(&K::fencing(who)).await
    }
}
