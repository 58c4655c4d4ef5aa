//! [`Call`]: the operations on behalf of the caller of one request.

use crate::access::{Caller, ClientAccess, Throttle, Use};
use crate::operations::{Answer, Operations};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use std::any::Any;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::Fetcher;
use thalweg_cluster_logs::api::MAX_TIMEOUT_MS;
use thalweg_kafka::{Appended, Kind, LogDirectory, Outcome};
use thalweg_partition::append::{Acks, Write};
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::item_errors::{self, Item};
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::access::{Operation, Principal, Resource, SaltedPassword, ScramMechanism};
use thalweg_types::queue::Holder;
use thalweg_types::stored_read::{StoredAnswer, StoredFetch};
use thalweg_types::topic_changes::SetAsideTopics;
use thalweg_types::transaction::{BatchToWrite, TransactionalWrite};
use thalweg_types::{LeaderEpoch, Offset, TopicId};
use tokio::time::Instant;

/// How long a share consumer pauses while it is over its quota. Its next acknowledgements wait that long.
const SHARE_FETCH_PAUSE: Duration = Duration::from_millis(500);

/// One request. It holds the memory charges of its operations until it is dropped.
pub struct Call {
    operations: Arc<Operations>,
    caller: Caller,
    kind: Kind,
    /// The quota that the request uses.
    quota: Option<(Throttle, Use)>,
    fetcher: Arc<Fetcher>,
    charges: Mutex<Vec<Charge>>,
    /// The first error with each code that an operation has returned.
    errors: Mutex<Vec<ApiError>>,
}

impl Call {
    /// A request of `caller`.
    pub fn new(operations: Arc<Operations>, caller: Caller, kind: Kind, fetcher: Arc<Fetcher>) -> Call {
        let used = match kind {
            Kind::Produce => Some(Use::BytesIn),
            Kind::Fetch | Kind::ShareFetch => Some(Use::BytesOut),
            Kind::Call => Some(Use::Calls),
            Kind::Greeting | Kind::Member => None,
        };
        let quota = used.and_then(|used| Some((caller.access.throttle()?, used)));
        Call { operations, caller, kind, quota, fetcher, charges: Mutex::default(), errors: Mutex::default() }
    }

    /// Waits until the caller's earlier requests are within its quota, and counts this one, which has `len` bytes.
    pub async fn wait_for_quota(&self, len: usize) {
        if self.kind != Kind::ShareFetch
            && let Some((throttle, used)) = &self.quota
        {
            throttle.wait_until_paid(*used).await;
        }
        match self.quota {
            Some((_, Use::BytesIn)) => self.charge_quota(len),
            Some((_, Use::Calls)) => self.charge_quota(1),
            _ => None,
        };
    }

    /// Counts a use of the quota. Returns when the caller may go on; `None`: at once.
    fn charge_quota(&self, amount: usize) -> Option<Instant> {
        self.quota.as_ref().and_then(|(throttle, used)| throttle.charge(*used, amount))
    }

    /// The most bytes of an answer with records. The client must not wait so long for its next answer that it gives up.
    fn bytes_per_second(&self) -> usize {
        self.quota
            .as_ref()
            .and_then(|(throttle, used)| throttle.limit(*used)?.try_into().ok())
            .unwrap_or(usize::MAX)
    }

    /// The answer to an append. With `within`, the caller waits for the in-sync replicas for at most that time.
    fn appended(&self, (write, charge): (Write, Charge), within: Option<Duration>) -> Appended {
        Appended {
            base_offset: write.reported_offsets().0,
            log_append_time: write.log_append_time,
            log_start: write.log_start,
            replicated: within.map(|within| -> Outcome<'static, ()> {
                let until = Instant::now() + within.min(Duration::from_millis(MAX_TIMEOUT_MS.into()));
                let operations = Arc::clone(&self.operations);
                Box::pin(async move {
                    let _charge = charge;
                    operations.replicated(write, until).await
                })
            }),
        }
    }

    /// Prepares the next request of the connection. Call this when the response is sent.
    pub fn read_ahead(&self) {
        self.fetcher.answered();
    }

    /// Counts the bytes of the response in place of those of its parts.
    pub fn count_response(&self, bytes: usize) {
        *self.charges.lock() = vec![self.operations.charge_answer(bytes)];
    }

    /// Keeps a charge until the response is encoded.
    fn keep(&self, charge: Charge) {
        self.charges.lock().push(charge);
    }

    /// Takes the errors of the operations. They explain the error codes of the response.
    pub fn take_errors(&self) -> Vec<ApiError> {
        std::mem::take(&mut self.errors.lock())
    }

    fn note(&self, error: &ApiError) {
        let mut errors = self.errors.lock();
        if errors.iter().all(|known| known.code != error.code) {
            errors.push(error.clone());
        }
    }

    /// Notes the error of a result, and returns the result.
    fn noted<T>(&self, result: Result<T, ApiError>) -> Result<T, ApiError> {
        result.inspect_err(|error| self.note(error))
    }

    /// The message of an answer. Keeps its charge, and notes its errors.
    fn message<T: Any>(&self, answer: Result<Answer<T>, ApiError>) -> Result<T, ApiError> {
        let answer = self.noted(answer)?;
        answer.charge.into_iter().for_each(|charge| self.keep(charge));
        for failed in item_errors::of(&answer.message) {
            // The port asks for the brokers alone with the empty name, which explains no error of the client.
            if failed.item != Item::Named("topic", "") {
                self.note(&ApiError::from_proto(failed.error));
            }
        }
        Ok(answer.message)
    }
}

macro_rules! pass_on {
    ($($name:ident($Request:ident) -> $Answer:ident;)+) => {
        $(fn $name(&self, request: v1::$Request) -> Outcome<'_, v1::$Answer> {
            Box::pin(async move { self.message(self.operations.$name(&self.caller, request).await) })
        })+
    };
}

impl thalweg_kafka::Operations for Call {
    thalweg_kafka::with_api_operations!(pass_on);

    fn append<'a>(
        &'a self,
        batches: Vec<BatchToWrite<'a>>,
        replicated_within: Option<Duration>,
    ) -> BoxFuture<'a, Vec<Result<Appended, ApiError>>> {
        let acks = if replicated_within.is_some() { Acks::All } else { Acks::Leader };
        Box::pin(async move {
            let written = self.operations.append(&self.caller, batches, acks).await;
            written
                .into_iter()
                .map(|written| Ok(self.appended(self.noted(written)?, replicated_within)))
                .collect()
        })
    }

    fn fetch_stored(&self, mut request: StoredFetch) -> BoxFuture<'_, Option<StoredAnswer<ApiError>>> {
        Box::pin(async move {
            request.max_bytes = request.max_bytes.min(self.bytes_per_second());
            let (results, charge) =
                self.operations.fetch_stored(&self.caller, request, &self.fetcher).await?;
            self.caller.access.charge_read_quota(charge.bytes());
            self.keep(charge);
            for error in results.partitions.iter().filter_map(|(_, result)| result.as_ref().err()) {
                self.note(error);
            }
            Some(results)
        })
    }

    fn epoch_end(
        &self,
        topic: &str,
        partition: i32,
        current: Option<i32>,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, ApiError> {
        self.operations.epoch_end(&self.caller, (topic, partition), current, epoch)
    }

    fn log_directories(&self) -> Outcome<'_, Vec<LogDirectory>> {
        Box::pin(async move {
            let directories = self.operations.log_directories(&self.caller).await?.into_iter();
            let directories = directories.map(|(directory, logs)| LogDirectory {
                path: directory.path.display().to_string(),
                is_failed: directory.failed.is_some(),
                capacity_bytes: directory.capacity_bytes,
                available_bytes: directory.available_bytes,
                logs,
            });
            Ok(directories.collect())
        })
    }

    fn classic_group(&self, call: internal::ClassicCall) -> Outcome<'_, internal::ClassicReply> {
        Box::pin(async move { self.message(self.operations.classic_group(&self.caller, call).await) })
    }

    fn check_leader(&self, topic: &str, partition: i32) -> Result<(), ApiError> {
        self.operations.check_leader(topic, partition)
    }

    fn share_step(
        &self,
        group_id: String,
        step: internal::queue_call::Step,
    ) -> Outcome<'_, internal::QueueReply> {
        let call = internal::QueueCall { group_id, earlier_attempts: 0, step: Some(step) };
        Box::pin(async move { self.message(self.operations.share_step(&self.caller, call).await) })
    }

    fn share_fetch<'a>(
        &'a self,
        group: &'a str,
        wanted: internal::LockRecords,
    ) -> Outcome<'a, (u32, Vec<(internal::LockedRecords, Bytes)>)> {
        Box::pin(async move {
            if self.caller.access.is_over_read_quota() {
                tokio::time::sleep(SHARE_FETCH_PAUSE).await;
                return Ok((0, Vec::new()));
            }
            let answer = self.operations.share_fetch(&self.caller, group, wanted).await;
            if let Ok(Answer { charge: Some(charge), .. }) = &answer {
                self.caller.access.charge_read_quota(charge.bytes());
            }
            self.message(answer)
        })
    }

    fn share_session(&self, group: &str, holder: Holder) -> Box<dyn Any + Send> {
        let locks = Some(internal::leave_queue::Locks::Disconnected(holder.into()));
        Box::new(
            self.operations.share_session(group, internal::LeaveQueue { worker_id: String::new(), locks }),
        )
    }

    fn invalid_records(&self, topic: &str, batch: &[u8]) -> Vec<(i32, ApiError)> {
        self.operations.invalid_records(&self.caller, topic, batch)
    }

    fn wait_until_readable<'a>(&'a self, partitions: &'a [(&'a str, i32)]) -> BoxFuture<'a, ()> {
        Box::pin(self.operations.wait_until_readable(partitions))
    }

    fn topic_name(&self, id: TopicId) -> Option<String> {
        self.operations.topic_name(id)
    }

    fn topic_names(&self) -> Vec<thalweg_types::TopicName> {
        self.operations.topic_names()
    }

    fn log_start(&self, topic: &str, partition: i32) -> Option<Offset> {
        self.operations.log_start(&self.caller, topic, partition)
    }

    fn set_aside_topics(&self) -> BoxFuture<'_, Arc<SetAsideTopics>> {
        Box::pin(self.operations.set_aside_topics())
    }

    fn epoch_of_record(&self, topic: &str, partition: i32, offset: Offset) -> Option<LeaderEpoch> {
        self.operations.epoch_of_record(&self.caller, (topic, partition), offset)
    }

    fn last_mirrored_epoch(&self, topic: &str, partition: i32) -> Option<LeaderEpoch> {
        self.operations.last_mirrored_epoch(topic, partition)
    }

    fn producers_of_replica(&self, topic: &str, partition: i32) -> Result<Vec<v1::ProducerState>, ApiError> {
        let (producers, charge) = self.operations.producers_of_replica(&self.caller, topic, partition)?;
        self.keep(charge);
        Ok(producers)
    }

    fn describe_quorum(&self) -> Outcome<'_, thalweg_kafka::Quorum> {
        Box::pin(async {
            let state = self.operations.describe_quorum(&self.caller).await?;
            Ok(thalweg_kafka::Quorum {
                state,
                at: self.operations.now(),
                endpoints: self.operations.controller_endpoints(),
            })
        })
    }

    fn add_to_transaction<'a>(
        &'a self,
        transaction: (&'a str, i64, i16),
        partitions: &'a [(&'a str, i32)],
    ) -> Outcome<'a, Vec<Result<(), ApiError>>> {
        Box::pin(async move {
            self.noted(self.operations.add_to_transaction(&self.caller, transaction, partitions).await)
        })
    }

    fn append_in_transaction<'a>(
        &'a self,
        write: TransactionalWrite<'a>,
        within: Duration,
    ) -> BoxFuture<'a, Vec<Result<Appended, ApiError>>> {
        Box::pin(async move {
            let written = self.operations.append_in_transaction(&self.caller, write).await;
            written.into_iter().map(|written| Ok(self.appended(self.noted(written)?, Some(within)))).collect()
        })
    }

    fn add_offsets(
        &self,
        request: v1::AddOffsetsRequest,
        only_verifies: bool,
    ) -> Outcome<'_, v1::AddOffsetsResponse> {
        Box::pin(async move {
            self.message(self.operations.add_offsets_in_epoch(&self.caller, request, only_verifies).await)
        })
    }

    fn set_scram(
        &self,
        user: Principal,
        passwords: Vec<(ScramMechanism, Option<SaltedPassword>)>,
    ) -> Outcome<'_, ()> {
        Box::pin(async move { self.operations.set_scram(&self.caller, user, passwords).await.map(drop) })
    }

    fn topic_defaults(&self) -> Outcome<'_, Option<v1::CreateTopicResult>> {
        Box::pin(self.operations.topic_defaults(&self.caller))
    }

    fn reader(&self) -> Option<thalweg_types::access::Reader> {
        self.caller.access.reader()
    }

    fn checks_access(&self) -> bool {
        self.operations.access_control().is_on()
    }

    fn check(&self, operation: Operation, resource: Resource<'_>) -> Result<(), ApiError> {
        self.noted(self.caller.access.check(operation, resource))
    }

    fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.caller.access.may(operation, resource)
    }

    fn audit_refusal(&self, operation: Operation, resource: Resource<'_>, why: &str) {
        self.caller.access.audit_refusal(operation, resource, why);
    }

    fn throttle_time_ms(&self) -> i32 {
        let wait = self.charge_quota(0).map_or(Duration::ZERO, |until| until - Instant::now());
        // A client sends nothing on its connection during this time, not even acknowledgements.
        let wait = if self.kind == Kind::ShareFetch { wait.min(SHARE_FETCH_PAUSE) } else { wait };
        wait.as_millis().try_into().unwrap_or(i32::MAX)
    }

    fn random(&self) -> u128 {
        rand::random()
    }
}
