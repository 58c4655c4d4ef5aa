//! The Work stream: delivers records as far as the worker's credit allows, and passes its settlements on.

use super::calls::settle_all;
use super::deliver::{Delivered, Form, LeaveGuard, deliver};
use super::{Queues, check};
use crate::access::{Caller, CheckedRequest};
use crate::byte_budget::Charge;
use crate::group::call;
use crate::group::check::{Ids, client_id};
use crate::group::options::millis;
use crate::read::fetch::DEFAULT_ANSWER_BYTES;
use crate::stream::{MessageStream, Stopping};
use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt, stream};
use std::sync::Arc;
use std::time::Duration;
use thalweg_core::Retriable;
use thalweg_core::group::GroupId;
use thalweg_core::queue::{Holder, MAX_RECORDS, MAX_WAIT};
use thalweg_partition::errors::shutting_down;
use thalweg_proto::internal::v1::leave_queue::Locks;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{LeaveQueue, LockRecords, QueueHeartbeat};
use thalweg_proto::v1::work_response::Event;
use thalweg_proto::{ApiError, v1};
use tonic::Status;

/// The time between two heartbeats. It is well below the shortest session.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
/// The pause after a failed attempt to get records.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// How long settlements may look for their coordinator.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The most messages with settlements under way. The stream is not read beyond that.
const MAX_SETTLING: usize = 64;

/// Serves one stream. It makes progress only while its messages are taken.
pub fn serve(
    queues: Arc<Queues>,
    caller: Caller,
    mut inbound: MessageStream<v1::WorkRequest>,
) -> MessageStream<v1::WorkResponse> {
    let starting = async move {
        let first = inbound.next().await.transpose()?.unwrap_or_default();
        let (worker, started) = Worker::start(queues, caller, inbound, first).await?;
        let rest = stream::try_unfold(worker, async |mut worker| {
            Ok(worker.next().await?.map(|event| (event, worker)))
        });
        Ok::<_, Status>(stream::once(async { Ok(Event::Started(started)) }).chain(rest))
    };
    let events = futures_util::TryFutureExt::try_flatten_stream(starting);
    events.map(|event| event.map(|event| v1::WorkResponse { event: Some(event) })).boxed()
}

/// The parts of a worker that do not change.
struct Shared {
    queues: Arc<Queues>,
    caller: Caller,
    group: GroupId,
    heartbeat: QueueHeartbeat,
    wanted: LockRecords,
}

struct Worker {
    shared: Arc<Shared>,
    /// `None` after the client has half-closed.
    inbound: Option<MessageStream<v1::WorkRequest>>,
    credit: u64,
    delivering: Option<BoxFuture<'static, Result<Delivered, ApiError>>>,
    settling: FuturesUnordered<BoxFuture<'static, v1::WorkSettled>>,
    /// Ends only with an error.
    heartbeats: BoxFuture<'static, ApiError>,
    stopping: Stopping,
    /// The memory of the last delivery, until the next message is wanted.
    charge: Option<Charge>,
    /// Takes the worker off the list if the stream breaks.
    guard: Option<LeaveGuard>,
}

impl Worker {
    async fn start(
        queues: Arc<Queues>,
        caller: Caller,
        inbound: MessageStream<v1::WorkRequest>,
        mut first: v1::WorkRequest,
    ) -> Result<(Worker, v1::WorkStarted), ApiError> {
        first.check(&caller.access)?;
        let start =
            first.start.take().ok_or_else(|| ApiError::invalid("start", "the first message must have it"))?;
        let group = Ids::OF_GRPC.group(&start.group_id, "start.group_id")?;
        client_id(&start.client_id, "start.client_id")?;
        check::lock(start.lock_ms, "start.lock_ms")?;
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
            missing_topics: check::missing(&queues, &start.topics),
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
            stopping: Stopping::of(&shared.queues.groups.engine),
            charge: None,
            guard: Some(guard),
            shared,
        };
        worker.take(first)?;
        Ok((worker, started))
    }

    /// The next message to the client. `None`: the stream ends with OK.
    async fn next(&mut self) -> Result<Option<Event>, Status> {
        self.charge = None;
        loop {
            if self.inbound.is_none() && self.settling.is_empty() {
                let Shared { heartbeat, wanted, .. } = &*self.shared;
                let leave = LeaveQueue {
                    worker_id: heartbeat.worker_id.clone(),
                    locks: wanted.holder.map(Locks::Returned),
                };
                self.shared.ask(Step::Leave(leave)).await?;
                self.guard.take().into_iter().for_each(LeaveGuard::dismiss);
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
                self.delivering = Some(
                    Arc::clone(&self.shared).deliver(self.credit.min(MAX_RECORDS.into()) as u32).boxed(),
                );
            }
            tokio::select! {
                biased;
                Some(settled) = self.settling.next() => return Ok(Some(Event::Settled(settled))),
                () = self.stopping.wait() => return Err(shutting_down().into()),
                error = &mut self.heartbeats => return Err(error.into()),
                Some(delivered) = OptionFuture::from(self.delivering.as_mut()) => {
                    self.delivering = None;
                    let mut delivered = delivered?;
                    let deliveries = delivered.take_records();
                    self.credit = self.credit.saturating_sub(deliveries.iter().map(|one| one.records.len() as u64).sum());
                    if !deliveries.is_empty() {
                        self.charge = Some(delivered.charge);
                        return Ok(Some(Event::Delivered(v1::Deliveries { deliveries })));
                    }
                }
                Some(message) = OptionFuture::from(self.inbound.as_mut().map(StreamExt::next)), if may_read => self.receive(message)?,
            }
        }
    }

    fn receive(&mut self, message: Option<Result<v1::WorkRequest, Status>>) -> Result<(), Status> {
        match message.transpose()? {
            Some(message) => self.take(message)?,
            None => (self.inbound, self.delivering) = (None, None),
        }
        Ok(())
    }

    fn take(&mut self, message: v1::WorkRequest) -> Result<(), ApiError> {
        if message.start.is_some() {
            return Err(ApiError::invalid("start", "only the first message may have it"));
        }
        message.check(&self.shared.caller.access)?;
        let v1::WorkRequest { credit, settlements, settle_id, .. } = message;
        self.credit = self.credit.saturating_add(credit.into());
        if !settlements.is_empty() {
            let shared = Arc::clone(&self.shared);
            self.settling.push(Box::pin(async move {
                let caller = shared.caller.clone().with_timeout(SETTLE_TIMEOUT);
                match settle_all(&shared.queues, &caller, shared.group.as_str(), settlements).await {
                    Ok(failures) => v1::WorkSettled { settle_id, failures, error: None },
                    Err(error) => {
                        v1::WorkSettled { settle_id, failures: Vec::new(), error: Some(error.to_proto()) }
                    }
                }
            }));
        }
        Ok(())
    }
}

impl Shared {
    async fn ask(&self, step: Step) -> Result<(), ApiError> {
        call::queue(&self.queues.groups, &self.caller, &self.group, step).await.map(drop)
    }

    async fn send_heartbeats(self: Arc<Self>) -> ApiError {
        loop {
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
            match self.ask(Step::Heartbeat(self.heartbeat.clone())).await {
                Err(error) if error.retriable() == Retriable::No => return error,
                _ => {}
            }
        }
    }

    /// Waits for records. Errors that may pass do not end the stream.
    async fn deliver(self: Arc<Self>, max_records: u32) -> Result<Delivered, ApiError> {
        loop {
            let wanted =
                LockRecords { max_records, max_wait_ms: millis(MAX_WAIT / 2), ..self.wanted.clone() };
            // Records must not use up their locks while they wait for the quota.
            if !self.caller.access.is_over_read_quota() {
                match deliver(&self.queues, &self.caller, &self.group, wanted, Form::Records).await {
                    Err(error) if error.retriable() != Retriable::No => {
                        tracing::debug!(group = %self.group, %error, "a worker got no records")
                    }
                    result => return result,
                }
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}
