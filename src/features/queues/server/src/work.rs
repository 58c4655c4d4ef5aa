//! The Work stream: delivers records as far as the worker's credit allows, and passes its settlements on.

use crate::deliver::{Delivered, LeaveGuard, RETRY_PAUSE, deliver};
use crate::read::Format;
use crate::{Queues, check};
use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt, TryFutureExt, stream};
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::api::{DEFAULT_ANSWER_BYTES, millis};
use thalweg_cluster_logs::caller::{Access, Caller};
use thalweg_cluster_logs::errors::shutting_down;
use thalweg_cluster_logs::stream::{MessageStream, Stopping};
use thalweg_coordinator_client::ids::{Ids, client_id};
use thalweg_proto::internal::v1::leave_queue::Locks;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{LeaveQueue, LockRecords, QueueHeartbeat};
use thalweg_proto::v1::work_response::Event;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::group::GroupId;
use thalweg_types::queue::{Holder, MAX_RECORDS, MAX_WAIT};
use thalweg_types::{ErrorCode, Retriable};
use tonic::Status;

/// The time between two heartbeats. It is well below the shortest session.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
/// How long settlements may look for their coordinator.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of messages with settlements in flight. The stream is not read beyond that.
const MAX_SETTLING: usize = 64;

/// Checks the permissions for one message of the stream.
type Authorize = fn(&v1::WorkRequest, &Access) -> Result<(), ApiError>;

impl Queues {
    /// Serves Work. The stream makes progress only while it is polled. `authorize` checks the permissions for
    /// each message of the client.
    pub fn work(
        self: Arc<Self>,
        caller: Caller,
        mut inbound: MessageStream<v1::WorkRequest>,
        authorize: Authorize,
    ) -> MessageStream<v1::WorkResponse> {
        let starting = async move {
            let first = inbound.next().await.transpose()?.unwrap_or_default();
            let (worker, started) = Worker::start(self, caller, inbound, authorize, first).await?;
            let rest = stream::try_unfold(worker, async |mut worker| {
                Ok(worker.next().await?.map(|event| (event, worker)))
            });
            Ok::<_, Status>(stream::once(async { Ok(Event::Started(started)) }).chain(rest))
        };
        let events = starting.try_flatten_stream();
        events.map(|event| event.map(|event| v1::WorkResponse { event: Some(event) })).boxed()
    }
}

/// The immutable state of a worker, which its concurrent calls share.
struct Shared {
    queues: Arc<Queues>,
    caller: Caller,
    group: GroupId,
    heartbeat: QueueHeartbeat,
    wanted: LockRecords,
}

/// The state of one stream.
struct Worker {
    shared: Arc<Shared>,
    authorize: Authorize,
    /// `None` after the client has half-closed.
    inbound: Option<MessageStream<v1::WorkRequest>>,
    /// The number of records that the client is ready to receive.
    credit: u64,
    delivering: Option<BoxFuture<'static, Result<Delivered, ApiError>>>,
    settling: FuturesUnordered<BoxFuture<'static, v1::WorkSettled>>,
    /// Ends only with an error.
    heartbeats: BoxFuture<'static, ApiError>,
    stopping: Stopping,
    /// The memory of the last delivery, until the next message is wanted.
    charge: Option<Charge>,
    /// Removes the worker from the queue if the stream breaks.
    guard: Option<LeaveGuard>,
}

impl Worker {
    async fn start(
        queues: Arc<Queues>,
        caller: Caller,
        inbound: MessageStream<v1::WorkRequest>,
        authorize: Authorize,
        mut first: v1::WorkRequest,
    ) -> Result<(Worker, v1::WorkStarted), ApiError> {
        authorize(&first, &caller.access)?;
        let start =
            first.start.take().ok_or_else(|| ApiError::invalid("start", "the first message must have it"))?;
        let group = Ids::OF_GRPC.group(&start.group_id, "start.group_id")?;
        client_id(&start.client_id, "start.client_id")?;
        check::lock_duration(start.lock_ms, "start.lock_ms")?;
        let worker_id = format!("{:016x}", rand::random::<u64>());
        let wanted = LockRecords {
            holder: Some(Holder::new(&worker_id, 0).into()),
            topics: check::topics(&start.topics, "start.topics")?,
            max_bytes: DEFAULT_ANSWER_BYTES as u32,
            lock_ms: start.lock_ms,
            ..Default::default()
        };
        let started = v1::WorkStarted {
            worker_id: worker_id.clone(),
            missing_topics: check::missing_topics(&queues.context, &start.topics),
        };
        let guard =
            LeaveGuard::new(&queues, &group, LeaveQueue { worker_id: worker_id.clone(), locks: None });
        let heartbeat = QueueHeartbeat {
            worker_id,
            client_id: start.client_id,
            member_epoch: 0,
            topics: start.topics,
            has_topics: true,
        };
        let stopping = Stopping::new(queues.context.shutdown.clone());
        let shared = Arc::new(Shared { queues, caller, group, heartbeat, wanted });
        shared.ask(Step::Heartbeat(shared.heartbeat.clone())).await?;
        // A request for no records is answered when the start position is known.
        shared.ask(Step::Lock(shared.wanted.clone())).await?;
        let mut worker = Worker {
            inbound: Some(inbound),
            credit: 0,
            delivering: None,
            settling: FuturesUnordered::new(),
            heartbeats: Arc::clone(&shared).send_heartbeats().boxed(),
            stopping,
            authorize,
            charge: None,
            guard: Some(guard),
            shared,
        };
        worker.handle(first)?;
        Ok((worker, started))
    }

    /// The next message to the client. `None`: the stream ends with OK.
    async fn next(&mut self) -> Result<Option<Event>, Status> {
        self.charge = None;
        loop {
            if self.inbound.is_none() && self.settling.is_empty() {
                self.leave().await?;
                return Ok(None);
            }
            let may_read = self.settling.len() < MAX_SETTLING;
            // Credit that has arrived already goes into the same request.
            if may_read
                && let Some(message) = self.inbound.as_mut().and_then(|inbound| inbound.next().now_or_never())
            {
                self.receive(message)?;
                continue;
            }
            if self.delivering.is_none() && self.credit > 0 && self.inbound.is_some() {
                let max_records = self.credit.min(MAX_RECORDS.into()) as u32;
                self.delivering = Some(Arc::clone(&self.shared).deliver(max_records).boxed());
            }
            tokio::select! {
                biased;
                Some(settled) = self.settling.next() => return Ok(Some(Event::Settled(settled))),
                () = self.stopping.wait() => return Err(shutting_down().into()),
                error = &mut self.heartbeats => return Err(error.into()),
                Some(delivered) = OptionFuture::from(self.delivering.as_mut()) => {
                    self.delivering = None;
                    if let Some(event) = self.delivery_event(delivered?) {
                        return Ok(Some(event));
                    }
                }
                Some(message) = OptionFuture::from(self.inbound.as_mut().map(StreamExt::next)),
                    if may_read => self.receive(message)?,
            }
        }
    }

    /// Leaves the queue, and gives back the records that are still locked.
    async fn leave(&mut self) -> Result<(), ApiError> {
        let leave = LeaveQueue {
            worker_id: self.shared.heartbeat.worker_id.clone(),
            locks: self.shared.wanted.holder.map(Locks::Returned),
        };
        self.shared.ask(Step::Leave(leave)).await?;
        if let Some(guard) = self.guard.take() {
            guard.dismiss();
        }
        Ok(())
    }

    /// The message with the delivered records, which use up credit. `None` if there are no records.
    fn delivery_event(&mut self, mut delivered: Delivered) -> Option<Event> {
        let deliveries = delivered.take_records();
        if deliveries.is_empty() {
            return None;
        }
        let records: u64 = deliveries.iter().map(|delivery| delivery.records.len() as u64).sum();
        self.credit = self.credit.saturating_sub(records);
        self.charge = Some(delivered.charge);
        Some(Event::Delivered(v1::Deliveries { deliveries }))
    }

    /// Handles the next item of the inbound stream. `None`: the client has half-closed.
    fn receive(&mut self, message: Option<Result<v1::WorkRequest, Status>>) -> Result<(), Status> {
        match message.transpose()? {
            Some(message) => self.handle(message)?,
            None => {
                self.inbound = None;
                self.delivering = None;
            }
        }
        Ok(())
    }

    /// Adds the credit of a message, and starts to send its settlements.
    fn handle(&mut self, message: v1::WorkRequest) -> Result<(), ApiError> {
        if message.start.is_some() {
            return Err(ApiError::invalid("start", "only the first message may have it"));
        }
        (self.authorize)(&message, &self.shared.caller.access)?;
        let v1::WorkRequest { credit, settlements, settle_id, .. } = message;
        self.credit = self.credit.saturating_add(credit.into());
        if !settlements.is_empty() {
            self.settling.push(Arc::clone(&self.shared).settle(settle_id, settlements).boxed());
        }
        Ok(())
    }
}

impl Shared {
    async fn ask(&self, step: Step) -> Result<(), ApiError> {
        self.queues.coordinators.queue_step(&self.caller, &self.group, step).await.map(drop)
    }

    async fn settle(self: Arc<Self>, settle_id: u64, settlements: Vec<v1::Settlement>) -> v1::WorkSettled {
        let caller = self.caller.clone().with_timeout(SETTLE_TIMEOUT);
        match self.queues.settle_all(&caller, self.group.as_str(), settlements).await {
            Ok(failures) => v1::WorkSettled { settle_id, failures, error: None },
            Err(error) => v1::WorkSettled { settle_id, failures: Vec::new(), error: Some(error.to_proto()) },
        }
    }

    /// Sends heartbeats until one fails with an error that is not retriable.
    async fn send_heartbeats(self: Arc<Self>) -> ApiError {
        loop {
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
            match self.ask(Step::Heartbeat(self.heartbeat.clone())).await {
                Err(error) if error.retriable() == Retriable::No => return error,
                _ => {}
            }
        }
    }

    /// Waits for records. Of the retriable errors, only a storage error ends the stream: it can last, and the
    /// worker would take the queue for empty.
    async fn deliver(self: Arc<Self>, max_records: u32) -> Result<Delivered, ApiError> {
        loop {
            let wanted =
                LockRecords { max_records, max_wait_ms: millis(MAX_WAIT / 2), ..self.wanted.clone() };
            // Records must not use up their locks while they wait for the quota.
            if !self.caller.access.is_over_read_quota() {
                match deliver(&self.queues, &self.caller, &self.group, wanted, Format::Records).await {
                    Err(error)
                        if error.retriable() != Retriable::No && error.code != ErrorCode::StorageError =>
                    {
                        tracing::debug!(group = %self.group, %error, "a worker got no records")
                    }
                    result => return result,
                }
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}
