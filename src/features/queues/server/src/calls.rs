//! The unary calls of clients about queues.

use crate::deliver::{Delivered, LeaveGuard, RETRY_PAUSE, deliver};
use crate::read::Format;
use crate::tenants::name_tenants;
use crate::{Queues, check};
use std::sync::Arc;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::api::{DEFAULT_ANSWER_BYTES, DEFAULT_MAX_WAIT_MS, millis};
use thalweg_cluster_logs::caller::{Caller, Protocol};
use thalweg_cluster_logs::errors::unknown_topic;
use thalweg_cluster_logs::logs::deleted_topics;
use thalweg_coordinator_client::ids::Ids;
use thalweg_coordinator_client::unexpected_reply;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{LeaveQueue, LockHolder, LockRecords, QueueCall, QueueReply};
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::ErrorCode;
use thalweg_types::queue::settings::{DEAD_LETTER_TOPIC, FILTER, PRIORITY};
use thalweg_types::queue::{MAX_RECORDS, MAX_TOPICS, MAX_WAIT};

/// The maximum size of one delivery.
const MAX_BYTES: u32 = 8 << 20;

impl Queues {
    /// Serves Receive. Keep the charge as long as the response.
    pub fn receive<'a>(
        self: &'a Arc<Self>,
        caller: &'a Caller,
        request: v1::ReceiveRequest,
    ) -> CallFuture<'a, (v1::ReceiveResponse, Charge)> {
        Box::pin(async move {
            let group = Ids::OF_GRPC.group(&request.group_id, "group_id")?;
            let wanted = lock_request(&request)?;
            if check::missing_topics(&self.context, &request.topics).len() == request.topics.len() {
                return Err(unknown_topic(&request.topics[0]));
            }
            let mut delivered = deliver(self, caller, &group, wanted, Format::Records).await?;
            if !delivered.reply.limit.is_empty() {
                return Err(ApiError::new(ErrorCode::Throttled, delivered.reply.limit));
            }
            let deliveries = delivered.take_records();
            Ok((v1::ReceiveResponse { deliveries }, delivered.charge))
        })
    }

    /// Serves Settle. The failure of a single settlement is the error of the call.
    pub fn settle<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::SettleRequest,
    ) -> CallFuture<'a, v1::SettleResponse> {
        Box::pin(async move {
            let is_single = request.settlements.len() == 1;
            let failures = self.settle_all(caller, &request.group_id, request.settlements).await?;
            if is_single && let Some(error) = failures.first().and_then(|failure| failure.error.as_ref()) {
                return Err(ApiError::from_proto(error));
            }
            Ok(v1::SettleResponse { failures })
        })
    }

    /// Serves ConfigureQueue.
    pub fn configure_queue<'a>(
        &'a self,
        caller: &'a Caller,
        mut request: v1::ConfigureQueueRequest,
    ) -> CallFuture<'a, v1::ConfigureQueueResponse> {
        Box::pin(async move {
            if let Some(topic) = request.set.get(DEAD_LETTER_TOPIC) {
                // Kafka allows a topic that does not exist.
                let may_be_missing = caller.protocol == Protocol::Kafka;
                check::dead_letter_topic(&self.context, topic.trim(), may_be_missing)?;
            }
            if let Some(text) = request.set.get(FILTER) {
                check::filter(text.trim())?;
            }
            if let Some(text) = request.set.get(PRIORITY) {
                check::priority(&self.context, text.trim())?;
            }
            if request.names_filter() {
                self.check_may_filter(caller, &request.group_id).await?;
            }
            check::added_topics(&self.context, &request.topics)?;
            let topics = request.topics.clone();
            request.topics = request.added_topics();
            let group = request.group_id.clone();
            let (reply, _) = self.ask(caller, &group, Step::Configure(request)).await?;
            let description = reply.description.ok_or_else(unexpected_reply)?;
            Ok(v1::ConfigureQueueResponse {
                settings: description.settings,
                topics,
                filter_starts: reply.filter_starts,
            })
        })
    }

    /// Checks that the caller may read the queue's topics. The counts of a filtered queue tell what the records contain.
    async fn check_may_filter(&self, caller: &Caller, group: &str) -> Result<(), ApiError> {
        if caller.access.reader().is_none() {
            return Ok(());
        }
        let description = match self.ask(caller, group, Step::Describe(Default::default())).await {
            Err(error) if error.code == ErrorCode::UnknownGroup => return Ok(()),
            described => described?.0.description.ok_or_else(unexpected_reply)?,
        };
        if check::may_read_all(caller, &description) {
            return Ok(());
        }
        let message = "a change of the filter needs the permission read on all topics of the queue";
        Err(ApiError::new(ErrorCode::PermissionDenied, message).with_field(FILTER))
    }

    /// Serves DescribeQueue. Keep the charge as long as the response.
    pub fn describe_queue<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::DescribeQueueRequest,
    ) -> CallFuture<'a, (v1::DescribeQueueResponse, Charge)> {
        Box::pin(async move {
            let with_tenants = request.with_tenants && !request.settings_only;
            let step = Step::Describe(v1::DescribeQueueRequest { with_tenants, ..Default::default() });
            let (reply, charge) = self.ask(caller, &request.group_id, step).await?;
            let mut description = reply.description.ok_or_else(unexpected_reply)?;
            if request.settings_only {
                description.workers.clear();
                description.partitions.clear();
            }
            name_tenants(self, caller, &mut description).await;
            let topics = description.partitions.iter().map(|one| &one.topic).collect();
            let deleted = deleted_topics(&*self.logs, topics).await;
            description.partitions.retain(|one| !deleted.contains(&one.topic));
            description.backlog = v1::QueuePartition::backlog(&description.partitions);
            Ok((description, charge))
        })
    }

    /// Sends a heartbeat, settles records or leaves, for one of Kafka's share consumers.
    pub fn share_step<'a>(&'a self, caller: &'a Caller, call: QueueCall) -> CallFuture<'a, QueueReply> {
        Box::pin(async move {
            let step = call.step.ok_or_else(|| ApiError::invalid("step", "it is missing"))?;
            if let Step::Heartbeat(heartbeat) = &step {
                Ids::of(caller).member(&heartbeat.worker_id, "member_id")?;
                check::number(heartbeat.topics.len(), 0..=MAX_TOPICS, "topics")?;
            }
            let (reply, _) = self.ask(caller, &call.group_id, step).await?;
            Ok(reply)
        })
    }

    /// Locks records and reads their batches, for one of Kafka's share consumers.
    pub fn share_fetch<'a>(
        self: &'a Arc<Self>,
        caller: &'a Caller,
        group: &'a str,
        mut wanted: LockRecords,
    ) -> CallFuture<'a, Delivered> {
        Box::pin(async move {
            let group = Ids::of(caller).group(group, "group_id")?;
            wanted.max_bytes = wanted.max_bytes.clamp(1, MAX_BYTES);
            wanted.max_wait_ms = wanted.max_wait_ms.min(millis(MAX_WAIT));
            let delivered = deliver(self, caller, &group, wanted, Format::Batches).await;
            if delivered.is_err() {
                // Kafka's clients fetch again without a backoff.
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            delivered
        })
    }

    /// A guard that sends `leave` when it is dropped. `None` if the group id is not valid.
    pub fn leave_on_drop(self: &Arc<Self>, group: &str, leave: LeaveQueue) -> Option<LeaveGuard> {
        let group = Ids::STORED.group(group, "group_id").ok()?;
        Some(LeaveGuard::new(self, &group, leave))
    }

    /// Checks a group id, and sends a step to the group's coordinator.
    pub(crate) async fn ask(
        &self,
        caller: &Caller,
        group: &str,
        step: Step,
    ) -> Result<(QueueReply, Charge), ApiError> {
        let ids = if matches!(step, Step::Configure(_)) { Ids::of(caller) } else { Ids::STORED };
        let group = ids.group(group, "group_id")?;
        self.coordinators.queue_step(caller, &group, step).await
    }
}

/// Checks a Receive, and converts it to the request for the coordinator.
fn lock_request(request: &v1::ReceiveRequest) -> Result<LockRecords, ApiError> {
    check::lock_duration(request.lock_ms, "lock_ms")?;
    let topics = check::topics(&request.topics, "topics")?;
    let max_records = request.max_records.unwrap_or(1);
    check::number(max_records, 1..=MAX_RECORDS, "max_records")?;
    let max_bytes = request.max_bytes.unwrap_or(DEFAULT_ANSWER_BYTES as u32);
    check::number(max_bytes, 1..=MAX_BYTES, "max_bytes")?;
    let max_wait_ms = request.max_wait_ms.unwrap_or(DEFAULT_MAX_WAIT_MS);
    check::number(max_wait_ms, 0..=millis(MAX_WAIT), "max_wait_ms")?;
    Ok(LockRecords {
        holder: Some(LockHolder { worker: rand::random(), session: 0 }),
        topics,
        lock_id: 0,
        max_records,
        max_bytes,
        max_wait_ms,
        lock_ms: request.lock_ms,
        whole_batches: false,
    })
}
