//! [`Fetcher`]: serves the reads of one connection with Kafka's protocol.

use super::ahead::{Position, ReadAhead};
use super::fetch::MAX_WAIT_MS;
use super::long_poll::{DISK_PATIENCE, PollOptions};
use super::nearby::{LeaderReads, follower_in};
use super::session::{Results, Session};
use crate::caller::Caller;
use crate::local::LocalBroker;
use crate::local::session_memory::Share;
use parking_lot::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_metadata::command::BrokerRef;
use thalweg_proto::ApiError;
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::BrokerId;
use thalweg_types::stored_read::{SessionStep, StoredAnswer, StoredFetch, StoredPartition};
use tokio::time::Instant;

/// A session without requests is dropped after this time. It would keep the files of deleted topics open.
const IDLE: Duration = Duration::from_secs(120);

/// In a session, a read from the disk goes on until a later request takes it. So the others need hardly wait
/// for it.
const SESSION_PATIENCE: Duration = Duration::from_millis(5);

/// How often to look whether the reader is idle.
const IDLE_CHECK: Duration = Duration::from_secs(5);

/// What is remembered between the reads of one connection.
#[derive(Default)]
pub struct Fetcher {
    ahead: Arc<ReadAhead>,
    /// `None` during a read.
    state: Mutex<Option<State>>,
}

struct State {
    session: Option<Session>,
    /// The partitions whose reader was sent to a follower a moment ago. If it is back, the follower has not
    /// served it.
    redirected: LeaderReads,
    share: Share,
    used_at: Instant,
}

impl Fetcher {
    fn state(&self) -> MutexGuard<'_, Option<State>> {
        self.state.lock()
    }

    /// Serves one read. `None` if it continues a session that does not exist, or has no more room. Keep the
    /// charge as long as the answer.
    pub async fn fetch(
        &self,
        local: &Arc<LocalBroker>,
        caller: &Caller,
        request: StoredFetch,
    ) -> Option<(StoredAnswer<ApiError>, Charge)> {
        let until = Instant::now() + request.max_wait.min(Duration::from_millis(MAX_WAIT_MS.into()));
        let state = self.state().take().map(|state| (state.session, state.redirected, state.share));
        let (mut kept, mut redirected, mut share) =
            state.unwrap_or_else(|| (None, LeaderReads::default(), local.session_memory.share(caller)));
        let mut session = match request.session {
            SessionStep::Continue => kept.take().filter(|session| session.fits(&request))?,
            SessionStep::Without => Session::new(local, &request, &self.ahead),
            _ => {
                // The request replaces or closes the connection's session.
                kept = None;
                Session::new(local, &request, &self.ahead)
            }
        };
        session.update(&request);
        let size = |sessions: usize, redirected: usize| sessions + redirected * LeaderReads::ENTRY_BYTES;
        let has_session = matches!(request.session, SessionStep::Begin | SessionStep::Continue)
            && !session.is_empty()
            && share.resize(size(session.bytes(), redirected.len()));
        if request.session == SessionStep::Continue && !has_session && !session.is_empty() {
            return None;
        }
        let sessions = if has_session { session.bytes() } else { kept.as_ref().map_or(0, Session::bytes) };
        share.resize(size(sessions, redirected.len()));

        if !local.answers.has_room() {
            let _ = tokio::time::timeout_at(until, local.answers.room()).await;
        }
        let max_bytes = request.max_bytes.min(local.config.limits.max_fetch_bytes);
        let patience =
            if request.session == SessionStep::Continue { SESSION_PATIENCE } else { DISK_PATIENCE };
        let min_bytes = request.min_bytes;
        let options = PollOptions {
            min_bytes,
            max_bytes,
            until,
            deadline: None,
            patience,
            fills: false,
            ends_at_any_offset: false,
            whole_first: true,
        };
        let redirect = |rack: &str, at: &Position| {
            let topic = at.partition.topic_id();
            let index = at.partition.topic_partition().partition;
            let follower = follower_for(local, rack, at)?;
            if redirected.contains(topic, index) {
                return None;
            }
            share.resize(size(sessions, redirected.len() + 1)).then(|| {
                redirected.insert(topic, index);
                follower
            })
        };
        let (mut partitions, held, planned) = session.read(&caller.access, options, redirect).await;
        self.ahead.plan(planned);
        if request.session != SessionStep::Continue {
            partitions = for_each_wanted(request, partitions);
        }
        let session = if has_session { Some(session) } else { kept };
        *self.state() = Some(State { session, redirected, share, used_at: Instant::now() });
        Some((StoredAnswer { has_session, partitions }, held))
    }

    /// Call this when an answer is sent.
    pub fn answered(&self) {
        self.ahead.begin();
    }

    /// Reads ahead, and frees the memory of an idle reader. Never returns.
    pub async fn run(&self, local: &LocalBroker) {
        let expire = async {
            loop {
                tokio::time::sleep(IDLE_CHECK).await;
                self.state().take_if(|state| state.used_at.elapsed() >= IDLE);
            }
        };
        tokio::join!(self.ahead.run(local), expire);
    }
}

/// The follower in a rack that has the records at a position, if this broker leads the partition.
fn follower_for(local: &LocalBroker, rack: &str, at: &Position) -> Option<BrokerId> {
    let log = at.partition.log();
    let index = at.partition.topic_partition().partition;
    // A client resets its position only after an answer of the leader.
    if at.partition.is_high_watermark_unknown()
        || !(at.partition.log_start()..=log.high_watermark()).contains(&at.offset)
    {
        return None;
    }
    let image = local.engine.metadata.image();
    let state = image.topic_by_id(at.partition.topic_id())?.partition(index)?;
    let id = follower_in(rack, &image, index, state)?;
    // An older follower would not send all clients back to the leader.
    let can_serve = local.engine.replicas.can_serve_readers(BrokerRef { id, epoch: image.broker(id)?.epoch });
    (can_serve && at.partition.active_followers().contains(&id)).then_some(id)
}

/// One result for each partition of the request, in its order. The Java client discards an answer that lacks
/// one.
fn for_each_wanted(request: StoredFetch, results: Results) -> Results {
    let mut results: HashMap<_, _> = results.into_iter().map(|(name, result)| (name, Some(result))).collect();
    let result = |(name, _)| {
        // The disk may not have answered yet. A partition that is named twice is answered once.
        let result =
            results.insert(Clone::clone(&name), None).unwrap_or(Some(Ok(StoredPartition::unknown())))?;
        Some((name, result))
    };
    request.partitions.into_iter().filter_map(result).collect()
}
