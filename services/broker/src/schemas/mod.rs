//! The schema registry. Each broker answers from its own copy, with the rules of `thalweg_schema`. A change is planned on
//! a current copy, and is written only if no other change has come between (ADR 51).

mod backup;
mod records;
mod replica;
mod validate;

pub use validate::Incoming;

use crate::access::{Access, Caller};
use crate::byte_budget::{ByteBudget, Charge};
use crate::coordinator::Coordinators;
use crate::local::Local;
use replica::{Replica, Snapshot, Written, unknown_outcome};
use std::sync::Arc;
use std::time::Duration;
use thalweg_core::ErrorCode;
use thalweg_core::access::{Operation, Resource};
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::blocking;
use thalweg_schema::{Change, Codecs, Registry, Rights, check_size};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic_prost::prost::Message;

/// How many requests parse and compare schemas, or search all subjects, at the same time.
const WORKERS: usize = 2;
/// How many requests decode records at the same time, and how many validate records that need time.
const RECORD_WORKERS: usize = 4;
/// The most memory of the requests that wait or are being served, in KiB. Each counts for at least 16.
const REQUESTS_KIB: (usize, usize) = (128 << 10, 16);
/// How long a change is repeated while other changes come first.
const CHANGE_WAIT: Duration = Duration::from_secs(20);

/// An answer, and the memory that it counts for.
type Answer<T> = Result<(T, Charge), ApiError>;

/// The operations of `SchemaService`.
pub struct Schemas {
    local: Arc<Local>,
    replica: Arc<Replica>,
    answers: Arc<ByteBudget>,
    requests: Semaphore,
    workers: Arc<Semaphore>,
    /// The changes of this broker take turns, so that they do not make each other fail.
    changing: Semaphore,
    codecs: Arc<Codecs>,
    decoders: Arc<Semaphore>,
    /// Writes have workers of their own, so that they never wait for readers.
    validators: Arc<Semaphore>,
    saving: backup::Saving,
}

/// `read` or `write` on a topic includes reading its two subjects.
impl Rights for Access {
    fn may_read(&self, subject: &str) -> bool {
        let topic = subject.strip_suffix("-value").or(subject.strip_suffix("-key")).map(Resource::topic);
        let may_use = |resource| self.may(Operation::Read, resource) || self.may(Operation::Write, resource);
        may_use(Resource::subject(subject)) || topic.is_some_and(may_use)
    }

    fn check(&self, operation: Operation, subject: &str) -> Result<(), ApiError> {
        Access::check(self, operation, Resource::subject(subject))
    }
}

impl Schemas {
    /// A registry that has read nothing yet.
    pub fn new(local: &Arc<Local>, coordinators: &Arc<Coordinators>) -> Schemas {
        Schemas {
            local: Arc::clone(local),
            replica: Arc::new(Replica::new(Arc::clone(local), Arc::clone(coordinators))),
            answers: Arc::clone(&local.answers),
            requests: Semaphore::new(REQUESTS_KIB.0),
            workers: Arc::new(Semaphore::new(WORKERS)),
            changing: Semaphore::new(1),
            codecs: Arc::default(),
            decoders: Arc::new(Semaphore::new(RECORD_WORKERS)),
            validators: Arc::new(Semaphore::new(RECORD_WORKERS)),
            saving: backup::Saving::default(),
        }
    }

    /// Serves RegisterSchema.
    pub async fn register(
        &self,
        caller: &Caller,
        request: v1::RegisterSchemaRequest,
    ) -> Answer<v1::RegisterSchemaResponse> {
        check_size(request.schema.as_ref())?;
        self.change(caller, request, Registry::register).await
    }

    /// Serves DeleteSchemaVersions.
    pub async fn delete(
        &self,
        caller: &Caller,
        request: v1::DeleteSchemaVersionsRequest,
    ) -> Answer<v1::DeleteSchemaVersionsResponse> {
        self.change(caller, request, Registry::delete).await
    }

    /// Serves ConfigureSubject.
    pub async fn configure(
        &self,
        caller: &Caller,
        request: v1::ConfigureSubjectRequest,
    ) -> Answer<v1::ConfigureSubjectResponse> {
        if request.begin_empty && !self.exists() {
            self.replica.create(caller, true).await?;
        }
        self.change(caller, request, |registry, request, _| registry.configure(request)).await
    }

    /// Serves FindSchema.
    pub async fn find(
        &self,
        caller: &Caller,
        request: v1::FindSchemaRequest,
    ) -> Answer<v1::FindSchemaResponse> {
        self.read(caller, request, Registry::find_version).await
    }

    /// Serves CheckSchema.
    pub async fn check(
        &self,
        caller: &Caller,
        request: v1::CheckSchemaRequest,
    ) -> Answer<v1::CheckSchemaResponse> {
        self.read(caller, request, Registry::check).await
    }

    /// Serves GetSchemaVersion.
    pub async fn get_version(
        &self,
        caller: &Caller,
        request: v1::GetSchemaVersionRequest,
    ) -> Answer<v1::GetSchemaVersionResponse> {
        self.read(caller, request, Registry::get_version).await
    }

    /// Serves ListSchemaVersions.
    pub async fn list(
        &self,
        caller: &Caller,
        request: v1::ListSchemaVersionsRequest,
    ) -> Answer<v1::ListSchemaVersionsResponse> {
        self.read(caller, request, Registry::list).await
    }

    /// Serves DescribeSubject.
    pub async fn describe(
        &self,
        caller: &Caller,
        request: v1::DescribeSubjectRequest,
    ) -> Answer<v1::DescribeSubjectResponse> {
        self.read(caller, request, Registry::describe_subject).await
    }

    /// Serves GetSchema. A schema does not change, so only a schema that the copy lacks needs the coordinator.
    pub async fn get(&self, caller: &Caller, request: v1::GetSchemaRequest) -> Answer<v1::GetSchemaResponse> {
        let admitted = self.admit(&request)?;
        let recent = self.replica.recent(caller).await;
        let known = match request.as_descriptor {
            true => self.work(caller, recent, Arc::new(request.clone()), Registry::get).await,
            false => recent.registry.get(&request, &caller.access),
        };
        drop(admitted);
        match known {
            Err(error) if error.code == ErrorCode::UnknownSchema => {
                self.read(caller, request, Registry::get).await
            }
            known => known.map(|answer| self.charged(answer)),
        }
    }

    async fn read<R: Message + 'static, T: Message + 'static>(
        &self,
        caller: &Caller,
        request: R,
        rule: Rule<R, T>,
    ) -> Answer<T> {
        let _admitted = self.admit(&request)?;
        let current = self.replica.current(caller).await?;
        Ok(self.charged(self.work(caller, current, Arc::new(request), rule).await?))
    }

    async fn change<R: Message + 'static, T: Message + 'static>(
        &self,
        caller: &Caller,
        request: R,
        rule: Rule<R, Change<T>>,
    ) -> Answer<T> {
        let (_admitted, request) = (self.admit(&request)?, Arc::new(request));
        let (until, mut turn, mut may_have_happened) =
            (caller.cap(Instant::now() + CHANGE_WAIT), None, false);
        let busy = || {
            ApiError::new(ErrorCode::Throttled, "the registry has too many changes at the same time; retry")
        };
        let attempts = async {
            while Instant::now() < until {
                let base = self.replica.current(caller).await?;
                let Change { records, answer } =
                    self.work(caller, Arc::clone(&base), Arc::clone(&request), rule).await?;
                if records.is_empty() {
                    return Ok(answer);
                }
                // Most registrations change nothing, and need no turn.
                if turn.is_none() {
                    turn = Some(
                        tokio::time::timeout_at(until, self.changing.acquire()).await.map_err(|_| busy())?,
                    );
                }
                match self.replica.write(caller, &base, records).await? {
                    Written::Yes(_) => return Ok(answer),
                    Written::Perhaps => may_have_happened = true,
                    Written::No => {}
                }
            }
            Err(busy())
        };
        match attempts.await {
            Err(error) if may_have_happened => Err(unknown_outcome(&error)),
            result => result.map(|answer| self.charged(answer)),
        }
    }

    /// Applies a rule on a thread that may block.
    async fn work<R: Send + Sync + 'static, T: Send + 'static>(
        &self,
        caller: &Caller,
        on: Arc<Snapshot>,
        request: Arc<R>,
        rule: Rule<R, T>,
    ) -> Result<T, ApiError> {
        let access = caller.access.clone();
        on_worker(&self.workers, move || rule(&on.registry, &request, &access)).await?
    }

    fn admit(&self, request: &impl Message) -> Result<SemaphorePermit<'_>, ApiError> {
        let kib = u32::try_from(REQUESTS_KIB.1 + (request.encoded_len() >> 10)).unwrap_or(u32::MAX);
        let permit = self.requests.try_acquire_many(kib).ok().filter(|_| self.answers.has_room());
        permit.ok_or_else(|| {
            ApiError::new(ErrorCode::Throttled, "the registry has too many requests; retry after a pause")
        })
    }

    fn charged<T: Message>(&self, answer: T) -> (T, Charge) {
        let charge = self.answers.charge(answer.encoded_len());
        (answer, charge)
    }
}

/// Does work on a thread that may block, as soon as one of these workers is free.
async fn on_worker<T: Send + 'static>(
    workers: &Arc<Semaphore>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ApiError> {
    let workers = Arc::clone(workers);
    in_own_task(async move {
        // The permit goes along, because the work goes on if the caller leaves.
        let worker = workers.acquire_owned().await;
        blocking::run(move || (work(), worker).0).await.map_err(failed)
    })
    .await
}

/// Runs a future that takes permits. The caller may be a stream that is not polled while its client does not read, and
/// must not hold a permit then. The task ends if the caller leaves.
async fn in_own_task<T: Send + 'static>(
    work: impl Future<Output = Result<T, ApiError>> + Send + 'static,
) -> Result<T, ApiError> {
    let mut task = JoinSet::new();
    task.spawn(work);
    task.join_next().await.expect("the set has one task").map_err(failed)?
}

fn failed(error: impl std::fmt::Display) -> ApiError {
    ApiError::new(ErrorCode::Internal, format!("the registry has failed: {error}"))
}

/// A function of [`Registry`] that serves a request.
type Rule<R, T> = fn(&Registry, &R, &dyn Rights) -> Result<T, ApiError>;
