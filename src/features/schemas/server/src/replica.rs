//! [`Replica`]: this broker's copy of the registry. It follows the coordinator of `__schemas`, and writes
//! through it.

use crate::workers::in_own_task;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::local::{InternalTopic, LocalBroker};
use thalweg_coordinator_client::{CallOutcome, Coordinators, Repeat, Subject, unexpected_reply};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::internal::v1::{SchemaLogCall, SchemaLogPosition, SchemaLogReply, SchemaRecord};
use thalweg_schema_rules::Registry;
use thalweg_types::internal_topics::SCHEMAS_TOPIC;
use thalweg_types::{ErrorCode, PartitionId, TopicId, TopicPartition};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

/// The age of the copy at which a read by id asks for changes in the background.
const REFRESH_AFTER: Duration = Duration::from_millis(500);
/// The age of the copy at which a read by id also waits for these changes.
const FRESH_FOR: Duration = Duration::from_secs(1);
/// How long it waits.
const REFRESH_WAIT: Duration = Duration::from_millis(200);
/// How long the creation of the topic may take.
const CREATE_WAIT: Duration = Duration::from_secs(20);

/// A state of the registry, and its position at the coordinator. Without a position, the topic does not
/// exist.
#[derive(Debug, Clone, Default)]
pub struct Snapshot {
    /// The state.
    pub registry: Registry,
    /// The position.
    pub position: Option<SchemaLogPosition>,
    /// The last metadata version at which the log may have lost records, or 0.
    pub lost_at: u64,
}

impl Snapshot {
    /// Whether the state may lack schemas that were registered.
    pub fn needs_repair(&self) -> bool {
        self.registry.needs_repair(self.lost_at)
    }
}

/// The result of a write.
#[derive(Debug)]
pub enum Written {
    /// The records are durable, and have given this state.
    Yes(Arc<Snapshot>),
    /// The registry has changed meanwhile, and nothing was written.
    No,
    /// The registry has changed meanwhile, perhaps by an earlier attempt of this write.
    Perhaps,
}

#[derive(Default)]
struct State {
    snapshot: Arc<Snapshot>,
    /// The pages so far of a read that is not complete. The next read goes on from there.
    partial: Option<Snapshot>,
    /// The number of the last read with a proof that has begun. In such a read, the coordinator confirms that
    /// it still owns the log.
    last_proof_begun: u64,
    /// The number of the last read with a proof that has succeeded.
    last_proof_done: u64,
    /// When the coordinator was last asked for changes. `None` until the copy is first used.
    asked_at: Option<Instant>,
    /// When the coordinator has last sent or confirmed the whole state.
    answered_at: Option<Instant>,
    /// Whether the coordinator has not answered since the last refresh began.
    is_unanswered: bool,
}

/// The copy. It is empty until it is first used.
pub struct Replica {
    local: Arc<LocalBroker>,
    coordinators: Arc<dyn Coordinators>,
    state: Mutex<State>,
    /// One call at a time reads changes. Those that wait share the next read.
    reading: Semaphore,
    /// Whether reads accept a state that needs a repair. Otherwise they fail, and the copy stays as it is.
    is_for_repair: bool,
}

impl Replica {
    /// An empty copy.
    pub fn new(local: Arc<LocalBroker>, coordinators: Arc<dyn Coordinators>) -> Replica {
        Replica {
            local,
            coordinators,
            state: Mutex::default(),
            reading: Semaphore::new(1),
            is_for_repair: false,
        }
    }

    /// A second, empty copy that also reads and writes a registry that needs a repair.
    pub fn for_repair(&self) -> Arc<Replica> {
        let empty = Replica::new(Arc::clone(&self.local), Arc::clone(&self.coordinators));
        Arc::new(Replica { is_for_repair: true, ..empty })
    }

    /// The state that was read last.
    pub fn last_read(&self) -> Arc<Snapshot> {
        Arc::clone(&self.state.lock().snapshot)
    }

    /// Whether the copy was complete less than this time ago.
    pub fn is_younger_than(&self, age: Duration) -> bool {
        self.state.lock().answered_at.is_some_and(|at| at.elapsed() < age)
    }

    /// A state that may lack the changes of the last second, or all since the coordinator has last answered.
    /// Only the first call after an idle time waits for the coordinator, and only if its last answer has come.
    pub async fn recent(self: &Arc<Self>, caller: &Caller) -> Arc<Snapshot> {
        if let Some(refreshed) = self.refresh_if_due(caller) {
            let _ = timeout(REFRESH_WAIT, refreshed).await;
        }
        self.last_read()
    }

    /// Starts to read the changes in the background. Returns the end of that read if the caller should wait for it.
    fn refresh_if_due(self: &Arc<Self>, caller: &Caller) -> Option<oneshot::Receiver<()>> {
        let mut state = self.state.lock();
        let age = state.asked_at?.elapsed();
        if age < REFRESH_AFTER {
            return None;
        }
        let should_wait = age >= FRESH_FOR && !state.is_unanswered;
        state.asked_at = Some(Instant::now());
        state.is_unanswered = true;
        let (done, refreshed) = oneshot::channel();
        let replica = Arc::clone(self);
        let caller = caller.clone();
        tokio::spawn(async move {
            if let Ok(_reading) = replica.reading.try_acquire()
                && let Ok(Ok(())) = timeout(REFRESH_AFTER, replica.read(&caller, false)).await
            {
                replica.state.lock().is_unanswered = false;
            }
            let _ = done.send(());
        });
        should_wait.then_some(refreshed)
    }

    /// A state with all changes that were answered before this call.
    pub async fn current(self: &Arc<Self>, caller: &Caller) -> Result<Arc<Snapshot>, ApiError> {
        let replica = Arc::clone(self);
        let caller = caller.clone();
        in_own_task(async move { replica.read_with_proof(&caller).await }).await
    }

    /// Like [`current`](Self::current), for a caller who is told what the state lacks. After a loss of the
    /// metadata, a broker that the controllers no longer know may have the registry.
    pub async fn complete(self: &Arc<Self>, caller: &Caller) -> Result<Arc<Snapshot>, ApiError> {
        let current = self.current(caller).await;
        let is_missing = match &current {
            Ok(state) => state.position.is_none(),
            Err(error) => error.code == ErrorCode::CoordinatorNotAvailable && self.topic_id().is_none(),
        };
        if is_missing && self.local.context.metadata.image().was_recovered() {
            let message = "the controllers were lost or restored, and brokers that are down may have the registry; \
                start them. If there is no registry to wait for: thalweg schema configure --begin-empty";
            return Err(ApiError::new(ErrorCode::CoordinatorNotAvailable, message));
        }
        current
    }

    async fn read_with_proof(&self, caller: &Caller) -> Result<Arc<Snapshot>, ApiError> {
        let needed = self.state.lock().last_proof_begun + 1;
        let late = |_| {
            ApiError::new(
                ErrorCode::CoordinatorNotAvailable,
                "the registry's coordinator does not answer in time; retry",
            )
        };
        let _reading = timeout_at(caller.until(), self.reading.acquire()).await.map_err(late)?;
        if self.state.lock().last_proof_done < needed {
            self.state.lock().last_proof_begun += 1;
            self.read(caller, true).await?;
            let mut state = self.state.lock();
            state.last_proof_done = state.last_proof_begun;
            state.asked_at = Some(Instant::now());
            state.is_unanswered = false;
        }
        Ok(self.last_read())
    }

    /// Reads the changes from the coordinator.
    async fn read(&self, caller: &Caller, needs_proof: bool) -> Result<(), ApiError> {
        let partial = self.state.lock().partial.clone();
        let mut snapshot = partial.unwrap_or_else(|| Snapshot::clone(&self.state.lock().snapshot));
        let Some(shard) = self.shard(snapshot.position.is_some()).await? else { return Ok(()) };
        loop {
            let call = SchemaLogCall { position: snapshot.position, records: Vec::new(), needs_proof };
            let (page, _) = self.ask(caller, &shard, call).await?;
            if snapshot.position.map(|own| own.generation) != page.position.map(|new| new.generation) {
                snapshot = Snapshot::default();
            }
            page.records.iter().try_for_each(|record| snapshot.registry.apply(record))?;
            snapshot.position = page.position;
            snapshot.lost_at = page.lost_at;
            if !page.has_more && snapshot.needs_repair() && !self.is_for_repair {
                self.state.lock().partial = Some(snapshot);
                let message = "the registry may have lost schemas, and the brokers are restoring them; retry, \
                    or see: thalweg cluster health";
                return Err(ApiError::new(ErrorCode::CoordinatorNotAvailable, message));
            }
            self.state.lock().partial = page.has_more.then(|| snapshot.clone());
            if !page.has_more {
                self.publish(snapshot, true);
                return Ok(());
            }
        }
    }

    /// Replaces the copy, unless it is newer. Only a read can tell that another generation is newer.
    fn publish(&self, snapshot: Snapshot, is_read: bool) {
        let mut state = self.state.lock();
        state.answered_at = Some(Instant::now());
        let is_newer = match state.snapshot.position.zip(snapshot.position) {
            Some((own, new)) if own.generation == new.generation => own.sequence < new.sequence,
            _ => is_read,
        };
        if is_newer {
            state.snapshot = Arc::new(snapshot);
        }
    }

    /// Writes records if the registry is still in the state `base`. Creates the topic if necessary.
    pub async fn write(
        &self,
        caller: &Caller,
        base: &Snapshot,
        records: Vec<SchemaRecord>,
    ) -> Result<Written, ApiError> {
        if records.is_empty() {
            return Ok(Written::Yes(Arc::new(base.clone())));
        }
        let shard = match self.shard(base.position.is_some()).await? {
            Some(shard) if base.position.is_some() => shard,
            Some(_) => return Ok(Written::No),
            None => return self.create(caller, false).await.map(|()| Written::No),
        };
        let mut registry = base.registry.clone();
        records.iter().try_for_each(|record| registry.apply(record))?;
        let call = SchemaLogCall { position: base.position, records, needs_proof: false };
        let (reply, may_have_run) = self.ask(caller, &shard, call).await?;
        if !reply.is_written {
            return Ok(if may_have_run { Written::Perhaps } else { Written::No });
        }
        let written = Snapshot { registry, position: reply.position, lost_at: base.lost_at };
        self.publish(written.clone(), false);
        Ok(Written::Yes(Arc::new(written)))
    }

    /// Has the controllers create the topic. With `is_forced`, they do it also if they may have lost an
    /// earlier one.
    pub async fn create(&self, caller: &Caller, is_forced: bool) -> Result<(), ApiError> {
        let until = caller.cap(Instant::now() + CREATE_WAIT);
        let topic = InternalTopic::Schemas { is_forced };
        let version = self.local.controller.create_internal_topic(topic, until - Instant::now()).await?;
        self.local.wait_applied(version.get(), until).await
    }

    /// The id of the registry's topic, if this broker's metadata has it.
    pub fn topic_id(&self) -> Option<TopicId> {
        let image = self.local.context.metadata.image();
        image.topic(SCHEMAS_TOPIC).filter(|topic| topic.internal).map(|topic| topic.id)
    }

    /// Calls the coordinator. Also returns whether an earlier attempt may have been executed.
    async fn ask(
        &self,
        caller: &Caller,
        shard: &TopicPartition,
        call: SchemaLogCall,
    ) -> Result<(SchemaLogReply, bool), ApiError> {
        let is_write = !call.records.is_empty();
        let CallOutcome { result, may_have_run } =
            self.coordinators.call(caller, Subject::Shard(shard), Call::SchemaLog(call), Repeat::Safe).await;
        match result {
            Ok((Reply::SchemaLog(reply), _)) => Ok((reply, may_have_run)),
            Ok(_) => Err(unexpected_reply()),
            Err(error) if is_write && may_have_run => Err(unknown_outcome(&error)),
            Err(error) => Err(error),
        }
    }

    /// The partition of the registry. `None` if there is certainly none. `was_seen`: this broker has read it
    /// before.
    async fn shard(&self, was_seen: bool) -> Result<Option<TopicPartition>, ApiError> {
        let exists = self.local.has_internal_topic(SCHEMAS_TOPIC).await?;
        let image = self.local.context.metadata.snapshot();
        if !exists && !was_seen {
            return Ok(None);
        }
        let topic = image.topic(SCHEMAS_TOPIC).filter(|topic| topic.internal).ok_or_else(|| {
            let message = "the controllers have lost the registry's topic, and it is not restored yet; \
                see: thalweg cluster set-aside list";
            ApiError::new(ErrorCode::CoordinatorNotAvailable, message)
        })?;
        Ok(Some(TopicPartition::new(topic.name.clone(), PartitionId(0))))
    }
}

/// The error for a change that may have happened.
pub fn unknown_outcome(cause: &ApiError) -> ApiError {
    ApiError::new(
        ErrorCode::RequestTimedOut,
        format!("the change may or may not have happened: {}", cause.message),
    )
}
