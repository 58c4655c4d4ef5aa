//! A call about one group or one transactional id. It goes to the coordinator that serves the shard, and is
//! repeated if another coordinator takes over.

use super::exchange::{Answer, AttemptError, Outcome};
use super::streams::Attempt;
use crate::{CallOutcome, CoordinatorClient};
use futures_util::future::BoxFuture;
use std::fmt;
use std::time::Duration;
use thalweg_cluster_logs::api::millis;
use thalweg_cluster_logs::caller::{COORDINATOR_WAIT, Caller, Protocol};
use thalweg_cluster_logs::retry::{Next, Retryable};
use thalweg_cluster_logs::trace;
use thalweg_metadata::MetadataImage;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::{ApiError, Detail};
use thalweg_trace::to_wire;
use thalweg_types::access::{OWNED_BY_OTHER, Operation, Resource};
use thalweg_types::group::GroupId;
use thalweg_types::internal_topics::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use thalweg_types::shard::shard_of;
use thalweg_types::transaction::TransactionalId;
use thalweg_types::{CoordinatorId, ErrorCode, TopicPartition};
use tokio::time::Instant;

/// How long a join or a sync of a classic group waits for the other members. Its client usually gives up
/// earlier, and joins again.
const ROUND_WAIT: Duration = Duration::from_secs(30 * 60);
/// If a held call fails after more than this time, a coordinator had accepted it. The search for a
/// coordinator then starts again with its full time.
const HELD_AFTER: Duration = Duration::from_secs(1);

/// Whether to repeat a call if nobody knows whether it was executed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Repeat {
    /// Repeating the call does no harm.
    Safe,
    /// Do not repeat the call.
    Never,
}

/// What a call is about. It decides the shard.
#[derive(Debug, Clone, Copy)]
pub enum Subject<'a> {
    /// A consumer group.
    Group(&'a GroupId),
    /// A transactional id.
    Transaction(&'a TransactionalId),
    /// A shard itself.
    Shard(&'a TopicPartition),
}

impl Subject<'_> {
    /// The shard. `None` if the topic of the shards does not exist yet.
    pub fn shard(self, image: &MetadataImage) -> Option<TopicPartition> {
        let (topic, id) = match self {
            Subject::Group(group) => (OFFSETS_TOPIC, group.as_str()),
            Subject::Transaction(id) => (TRANSACTIONS_TOPIC, id.as_str()),
            Subject::Shard(shard) => return Some(shard.clone()),
        };
        let topic = image.topic(topic).filter(|topic| !topic.partitions.is_empty())?;
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        Some(TopicPartition::new(topic.name.clone(), shard_of(id, count)))
    }
}

impl fmt::Display for Subject<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Subject::Group(_) => f.write_str("the group"),
            Subject::Transaction(_) => f.write_str("the transactional id"),
            Subject::Shard(shard) => write!(f, "shard {shard}"),
        }
    }
}

/// The shard of a subject and the coordinator that serves it, according to the current metadata.
///
/// Errors: `COORDINATOR_NOT_AVAILABLE`.
fn coordinator_of(
    coordinators: &CoordinatorClient,
    subject: Subject<'_>,
) -> Result<(TopicPartition, CoordinatorId), ApiError> {
    let none = |why: String| ApiError::new(ErrorCode::CoordinatorNotAvailable, why);
    let image = coordinators.local.context.metadata.image();
    let shard = subject
        .shard(&image)
        .ok_or_else(|| none(format!("the cluster has no coordinator for {subject} yet; retry")))?;
    let coordinator = image.lease(&shard).and_then(|lease| lease.coordinator);
    coordinator
        .map(|coordinator| (shard, coordinator))
        .ok_or_else(|| none(format!("no coordinator serves {subject} at the moment; retry")))
}

/// Makes a call, and repeats it until there is an answer or no time is left.
pub async fn send(
    coordinators: &CoordinatorClient,
    caller: &Caller,
    subject: Subject<'_>,
    mut call: Call,
    repeat: Repeat,
) -> CallOutcome {
    let wait = match call {
        Call::Classic(_) if call.is_held() => ROUND_WAIT,
        _ => Duration::from_millis(call.max_wait_ms().map_or(0, |ms| (*ms).into())),
    };
    // A copy of a held call is kept for another attempt only if there is memory for it.
    let retry_charge = if call.is_held() { coordinators.streams.reserve_retry(&call) } else { None };
    let give_up = caller.until();
    let mut attempts = Attempts {
        coordinators,
        caller,
        subject,
        is_only_try: call.is_held() && retry_charge.is_none(),
        call,
        repeat,
        held_until: Instant::now() + wait,
        give_up,
        may_have_run: false,
    };
    let result = match coordinators.local.retry(give_up, &mut attempts).await {
        Ended::Finally(result) => result,
        Ended::Unavailable(error) => Err(not_available(coordinators, subject, &error)),
    };
    let has_other_owner = match &result {
        Ok((reply, _)) => matches!(reply, Reply::Classic(reply) if reply.has_other_owner),
        Err(error) => error.message == OWNED_BY_OTHER,
    };
    if has_other_owner && let Subject::Group(group) = subject {
        caller.access.audit_refusal(Operation::Read, Resource::group(group.as_str()), OWNED_BY_OTHER);
    }
    CallOutcome { result, may_have_run: attempts.may_have_run }
}

/// A call between its attempts.
struct Attempts<'a> {
    coordinators: &'a CoordinatorClient,
    caller: &'a Caller,
    subject: Subject<'a>,
    call: Call,
    repeat: Repeat,
    /// Whether the first attempt takes the call, and keeps no copy.
    is_only_try: bool,
    /// Until when a coordinator may hold the call on purpose.
    held_until: Instant,
    /// When the search for a coordinator ends.
    give_up: Instant,
    may_have_run: bool,
}

/// The result of an attempt.
enum Ended {
    /// A reply, or an error that allows no retry.
    Finally(Result<Answer, ApiError>),
    /// No coordinator has served the call, for this reason.
    Unavailable(ApiError),
}

impl Retryable for Attempts<'_> {
    type Output = Ended;

    fn attempt(&mut self) -> BoxFuture<'_, Next<Ended>> {
        Box::pin(async move {
            let started = Instant::now();
            let is_held = self.held_until > started + HELD_AFTER;
            let until =
                if is_held { self.caller.cap(self.held_until + COORDINATOR_WAIT) } else { self.give_up };
            let call = self.next_call(started);
            let failure = match ask_once(self.coordinators, self.caller, self.subject, call, until).await {
                Ok(answer) => return Next::Done(Ended::Finally(Ok(answer))),
                Err(failure) => failure,
            };
            if !self.note_failure(&failure) {
                return Next::Done(Ended::Finally(Err(failure.into_error())));
            }
            let unavailable = Ended::Unavailable(failure.into_error());
            if self.is_only_try {
                return Next::Done(unavailable);
            }
            // Only heartbeats, joins, syncs and requests for locks are held on purpose. If a coordinator
            // answers another call late, for example because it is still loading the shard, that time counts
            // against the caller's time for retries.
            if is_held && started.elapsed() > HELD_AFTER {
                self.give_up = self.caller.until();
                return Next::RetryUntil(unavailable, self.give_up);
            }
            Next::Retry(unavailable)
        })
    }
}

impl Attempts<'_> {
    /// The call for an attempt that begins now.
    fn next_call(&mut self, now: Instant) -> Call {
        if let Some(ms) = self.call.max_wait_ms() {
            *ms = millis(self.held_until.saturating_duration_since(now));
        }
        if let Call::Queue(call) = &mut self.call {
            call.earlier_attempts += u32::from(self.may_have_run);
        }
        if self.is_only_try {
            return std::mem::replace(&mut self.call, Call::Cancel(internal::CancelCall {}));
        }
        self.call.clone()
    }

    /// Records whether the call may have been executed. Returns whether it may be retried.
    fn note_failure(&mut self, failure: &AttemptError) -> bool {
        match failure {
            AttemptError::NotSent(error) => can_retry(error),
            // The coordinator may have started the call before it lost the lease.
            AttemptError::Rejected(error) => {
                self.may_have_run |= can_retry(error);
                can_retry(error)
            }
            AttemptError::Unknown(_) => {
                self.may_have_run = true;
                self.repeat == Repeat::Safe
            }
        }
    }
}

async fn ask_once(
    coordinators: &CoordinatorClient,
    caller: &Caller,
    subject: Subject<'_>,
    call: Call,
    until: Instant,
) -> Outcome {
    let (shard, coordinator) = coordinator_of(coordinators, subject).map_err(AttemptError::NotSent)?;
    let stores_owner =
        matches!(&call, Call::Queue(internal::QueueCall { step: Some(Step::Configure(_)), .. }));
    let reader = if stores_owner { Some(caller.access.owner()) } else { caller.access.reader() };
    let client_host = caller.host();
    let tracing = &coordinators.local.context.tracing;
    let is_traced = matches!(call, Call::EndTransaction(_)) && tracing.propagates();
    let trace_context = if is_traced { trace::current(tracing).as_ref().map(to_wire) } else { None };
    let is_from_kafka = caller.protocol == Protocol::Kafka;
    let attempt =
        Attempt { shard: Some(shard), client_host, reader, is_from_kafka, until, call, trace_context };
    coordinators.streams.ask(coordinator, attempt).await
}

/// Whether another attempt, perhaps at another coordinator, may succeed.
pub fn can_retry(error: &ApiError) -> bool {
    matches!(error.code, ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable)
}

/// The error after the last attempt: the last reason, and the coordinator that should serve the subject.
fn not_available(coordinators: &CoordinatorClient, subject: Subject<'_>, last: &ApiError) -> ApiError {
    if coordinators.local.context.shutdown.is_triggered() {
        return thalweg_cluster_logs::errors::shutting_down();
    }
    let image = coordinators.local.context.metadata.image();
    let serving = coordinator_of(coordinators, subject).ok().and_then(|(_, id)| image.coordinator(id));
    let message = format!("no coordinator answered in time: {}", last.message);
    let Some(known) = serving else { return ApiError::new(ErrorCode::CoordinatorNotAvailable, message) };
    let place = format!("coordinator {} at {} should serve {subject}", known.id, known.endpoint);
    ApiError::new(ErrorCode::CoordinatorNotAvailable, format!("{message} ({place})"))
        .with_detail(Detail::Coordinator { id: known.id, endpoint: known.endpoint.to_string() })
}
