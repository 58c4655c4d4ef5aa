//! The unary calls about queues.

use super::deliver::{Delivered, Form, LeaveGuard, deliver};
use super::work::RETRY_PAUSE;
use super::{Queues, check};
use crate::access::{Caller, Protocol};
use crate::byte_budget::Charge;
use crate::coordinator::unexpected_reply;
use crate::group::call;
use crate::group::check::Ids;
use crate::group::options::millis;
use crate::read::fetch::{DEFAULT_ANSWER_BYTES, DEFAULT_MAX_WAIT_MS};
use std::sync::Arc;
use thalweg_core::ErrorCode;
use thalweg_core::queue::settings::DEAD_LETTER_TOPIC;
use thalweg_core::queue::{MAX_RECORDS, MAX_TOPICS, MAX_WAIT};
use thalweg_partition::errors::unknown_topic;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{
    LeaveQueue, LockHolder, LockRecords, QueueCall, QueueReply, SettleRecords,
};
use thalweg_proto::{ApiError, v1};

/// The most bytes of one delivery.
const MAX_BYTES: u32 = 8 << 20;

/// Serves Receive. Keep the charge as long as the answer.
pub async fn receive(
    queues: &Arc<Queues>,
    caller: &Caller,
    request: v1::ReceiveRequest,
) -> Result<(v1::ReceiveResponse, Charge), ApiError> {
    let group = Ids::OF_GRPC.group(&request.group_id, "group_id")?;
    check::lock(request.lock_ms, "lock_ms")?;
    let wanted = LockRecords {
        holder: Some(LockHolder { worker: rand::random(), session: 0 }),
        topics: check::topics(&request.topics, "topics")?,
        lock_id: 0,
        max_records: check::number(request.max_records, 1, 1..=MAX_RECORDS, "max_records")?,
        max_bytes: check::number(request.max_bytes, DEFAULT_ANSWER_BYTES as u32, 1..=MAX_BYTES, "max_bytes")?,
        max_wait_ms: check::number(
            request.max_wait_ms,
            DEFAULT_MAX_WAIT_MS,
            0..=millis(MAX_WAIT),
            "max_wait_ms",
        )?,
        lock_ms: request.lock_ms,
    };
    if check::missing(queues, &request.topics).len() == request.topics.len() {
        return Err(unknown_topic(&request.topics[0]));
    }
    let mut delivered = deliver(queues, caller, &group, wanted, Form::Records).await?;
    match std::mem::take(&mut delivered.terms.limit) {
        limit if limit.is_empty() => {
            Ok((v1::ReceiveResponse { deliveries: delivered.take_records() }, delivered.charge))
        }
        limit => Err(ApiError::new(ErrorCode::Throttled, limit)),
    }
}

/// Serves Settle.
pub async fn settle(
    queues: &Arc<Queues>,
    caller: &Caller,
    request: v1::SettleRequest,
) -> Result<v1::SettleResponse, ApiError> {
    let is_single = request.settlements.len() == 1;
    let failures = settle_all(queues, caller, &request.group_id, request.settlements).await?;
    match failures.first().and_then(|failure| failure.error.as_ref()).filter(|_| is_single) {
        Some(error) => Err(ApiError::from_proto(error)),
        None => Ok(v1::SettleResponse { failures }),
    }
}

pub(super) async fn settle_all(
    queues: &Queues,
    caller: &Caller,
    group: &str,
    mut settlements: Vec<v1::Settlement>,
) -> Result<Vec<v1::SettleFailure>, ApiError> {
    check::settlements(&mut settlements)?;
    let step = Step::Settle(SettleRecords { settlements, ..Default::default() });
    Ok(ask(queues, caller, group, step).await?.0.failures)
}

/// Serves ConfigureQueue.
pub async fn configure(
    queues: &Arc<Queues>,
    caller: &Caller,
    request: v1::ConfigureQueueRequest,
) -> Result<v1::ConfigureQueueResponse, ApiError> {
    if let Some(topic) = request.set.get(DEAD_LETTER_TOPIC).map(|name| name.trim()) {
        // Kafka allows a topic that does not exist.
        check::dead_letter_topic(queues, topic, caller.protocol == Protocol::Kafka)?;
    }
    let group = request.group_id.clone();
    let (reply, _) = ask(queues, caller, &group, Step::Configure(request)).await?;
    Ok(v1::ConfigureQueueResponse { settings: reply.description.ok_or_else(unexpected_reply)?.settings })
}

/// Serves DescribeQueue. Keep the charge as long as the answer.
pub async fn describe(
    queues: &Arc<Queues>,
    caller: &Caller,
    request: v1::DescribeQueueRequest,
) -> Result<(v1::DescribeQueueResponse, Charge), ApiError> {
    let (reply, charge) = ask(queues, caller, &request.group_id, Step::Describe(Default::default())).await?;
    Ok((reply.description.ok_or_else(unexpected_reply)?, charge))
}

/// Serves ListDeadRecords. Keep the charge as long as the answer.
pub async fn list_dead(
    queues: &Arc<Queues>,
    caller: &Caller,
    request: v1::ListDeadRecordsRequest,
) -> Result<(v1::ListDeadRecordsResponse, Charge), ApiError> {
    check::number(request.page_size, 1, 1..=MAX_RECORDS, "page_size")?;
    check::selection(queues, &request.topic, None)?;
    let group = request.group_id.clone();
    let (reply, charge) = ask(queues, caller, &group, Step::ListDead(request)).await?;
    Ok((reply.dead.ok_or_else(unexpected_reply)?, charge))
}

/// Serves RetryDeadRecords.
pub async fn retry_dead(
    queues: &Arc<Queues>,
    caller: &Caller,
    request: v1::RetryDeadRecordsRequest,
) -> Result<v1::RetryDeadRecordsResponse, ApiError> {
    if (request.partition.is_some() && request.topic.is_empty())
        || (request.offset.is_some() && request.partition.is_none())
    {
        return Err(ApiError::invalid(
            "partition",
            "an offset needs its partition, and a partition its topic",
        ));
    }
    check::selection(queues, &request.topic, request.partition)?;
    let group = request.group_id.clone();
    Ok(v1::RetryDeadRecordsResponse {
        records: ask(queues, caller, &group, Step::RetryDead(request)).await?.0.retried,
    })
}

/// Takes a step of one of Kafka's share consumers, other than a request for locks.
pub async fn share_step(queues: &Queues, caller: &Caller, call: QueueCall) -> Result<QueueReply, ApiError> {
    let step = call.step.ok_or_else(|| ApiError::invalid("step", "it is missing"))?;
    if let Step::Heartbeat(heartbeat) = &step {
        Ids::of(&queues.groups, caller).member(&heartbeat.worker_id, "member_id")?;
        check::number(heartbeat.topics.len().try_into().ok(), 0, 0..=MAX_TOPICS as u32, "topics")?;
    }
    Ok(ask(queues, caller, &call.group_id, step).await?.0)
}

/// Locks and reads batches for one of Kafka's share consumers.
pub async fn share_fetch(
    queues: &Arc<Queues>,
    caller: &Caller,
    group: &str,
    mut wanted: LockRecords,
) -> Result<Delivered, ApiError> {
    (wanted.max_bytes, wanted.max_wait_ms) =
        (wanted.max_bytes.clamp(1, MAX_BYTES), wanted.max_wait_ms.min(millis(MAX_WAIT)));
    let delivered = deliver(
        queues,
        caller,
        &Ids::of(&queues.groups, caller).group(group, "group_id")?,
        wanted,
        Form::Batches,
    )
    .await;
    if delivered.is_err() {
        // Kafka's clients fetch again at once.
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    delivered
}

/// A guard that sends `leave` when it is dropped. `None` if the id is not valid.
pub fn leave_on_drop(queues: &Arc<Queues>, group: &str, leave: LeaveQueue) -> Option<LeaveGuard> {
    Some(LeaveGuard::new(queues, &Ids::stored(&queues.groups).group(group, "group_id").ok()?, leave))
}

async fn ask(
    queues: &Queues,
    caller: &Caller,
    group: &str,
    step: Step,
) -> Result<(QueueReply, Charge), ApiError> {
    let ids = if matches!(step, Step::Configure(_)) {
        Ids::of(&queues.groups, caller)
    } else {
        Ids::stored(&queues.groups)
    };
    call::queue(&queues.groups, caller, &ids.group(group, "group_id")?, step).await
}
