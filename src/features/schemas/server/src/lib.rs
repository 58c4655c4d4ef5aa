//! The schema registry (design/schemas.md).
//!
//! Each broker serves requests from its own copy of the registry, with the rules of `thalweg_schema_rules`. A
//! change is planned on a current copy. The coordinator writes it only if no other change has come between.
//!
//! [`Schemas`] also validates the records of writes, decodes and encodes records, and backs up the registry
//! in the object store.
#![forbid(unsafe_code)]

mod backup;
mod copies;
mod filters;
mod forms;
mod long_change;
mod mirror;
mod records;
mod repair;
mod replica;
mod restore;
mod rights;
mod saved_ids;
mod state;
mod statistics;
mod validate;
mod workers;

pub use statistics::RefusedWrites;
pub use thalweg_schema_rules::Part;

use mirror::{changes_only_mode_of_registry, with_change_times};
use parking_lot::Mutex;
use replica::{Replica, Snapshot, Written, unknown_outcome};
use rights::SubjectRights;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::{BrokerContext, CallFuture, LocalBroker};
use thalweg_coordinator_client::Coordinators;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_schema_rules::{Change, Codecs, Registry, Rights, check_size, takes_ids};
use thalweg_types::ErrorCode;
use thalweg_types::access::DeniedReference;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout_at};
use tonic_prost::prost::Message;
use workers::on_worker;

/// How many requests parse and compare schemas, or search all subjects, at the same time.
const WORKERS: usize = 2;
/// How many requests decode records at the same time. As many run slow validations.
const RECORD_WORKERS: usize = 4;
/// The memory limit of all requests that wait or are being served, in KiB.
const MAX_REQUESTS_KIB: usize = 128 << 10;
/// The memory that a request counts for in addition to its size, in KiB.
const REQUEST_OVERHEAD_KIB: usize = 16;
/// How long a change is retried while it conflicts with other changes.
const CHANGE_WAIT: Duration = Duration::from_secs(20);

/// A function of [`Registry`] that serves a request.
trait Rule<R, T>: Fn(&Registry, &R, &dyn Rights) -> Result<T, ApiError> + Copy + Send + Sync + 'static {}

impl<R, T, F> Rule<R, T> for F where
    F: Fn(&Registry, &R, &dyn Rights) -> Result<T, ApiError> + Copy + Send + Sync + 'static
{
}

/// The operations of `SchemaService`. Keep the [`Charge`] of a response as long as the response.
pub struct Schemas {
    context: BrokerContext,
    local: Arc<LocalBroker>,
    replica: Arc<Replica>,
    /// One permit for each KiB of the requests' memory.
    requests: Semaphore,
    workers: Arc<Semaphore>,
    /// The changes of this broker take turns, so that they do not make each other fail.
    changing: Semaphore,
    codecs: Arc<Codecs>,
    decoders: Arc<Semaphore>,
    /// Writes have workers of their own, so that they never wait for readers.
    validators: Arc<Semaphore>,
    saves: backup::Saves,
    /// The coordinator's generation in which the ids were last compared with the object store.
    compared_generation: Mutex<Option<u64>>,
    refused_writes: Mutex<BTreeMap<String, RefusedWrites>>,
}

impl Schemas {
    /// A registry that has read nothing yet.
    pub fn new(local: Arc<LocalBroker>, coordinators: Arc<dyn Coordinators>) -> Schemas {
        Schemas {
            context: local.context.clone(),
            replica: Arc::new(Replica::new(Arc::clone(&local), coordinators)),
            local,
            requests: Semaphore::new(MAX_REQUESTS_KIB),
            workers: Arc::new(Semaphore::new(WORKERS)),
            changing: Semaphore::new(1),
            codecs: Arc::default(),
            decoders: Arc::new(Semaphore::new(RECORD_WORKERS)),
            validators: Arc::new(Semaphore::new(RECORD_WORKERS)),
            saves: backup::Saves::default(),
            compared_generation: Mutex::default(),
            refused_writes: Mutex::default(),
        }
    }

    /// Whether the cluster has a registry.
    pub fn exists(&self) -> bool {
        self.replica.topic_id().is_some()
    }

    /// The subjects that the caller is denied, and could let others read through a reference.
    pub fn denied_references<'a>(&'a self, caller: &'a Caller) -> CallFuture<'a, Vec<DeniedReference>> {
        Box::pin(async move {
            if !self.exists() {
                return Ok(Vec::new());
            }
            let state = self.replica.current(caller).await?;
            let access = caller.access.clone();
            on_worker(&self.workers, move || state.registry.denied_references(&SubjectRights(&access))).await
        })
    }

    /// Serves RegisterSchema.
    pub fn register_schema<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::RegisterSchemaRequest,
    ) -> CallFuture<'a, (v1::RegisterSchemaResponse, Charge)> {
        Box::pin(async move {
            check_size(request.schema.as_ref())?;
            let rule = self.rule_for_registration(&request);
            self.change(caller, request, rule).await
        })
    }

    /// Serves ImportSchemas.
    pub fn import_schemas<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::ImportSchemasRequest,
    ) -> CallFuture<'a, (v1::ImportSchemasResponse, Charge)> {
        Box::pin(self.change(caller, request, Registry::import))
    }

    /// Serves DeleteSchemaVersions.
    pub fn delete_schema_versions<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::DeleteSchemaVersionsRequest,
    ) -> CallFuture<'a, (v1::DeleteSchemaVersionsResponse, Charge)> {
        Box::pin(async move {
            self.check_not_fenced(&request.subject)?;
            self.change(caller, request, Registry::delete).await
        })
    }

    /// Serves ConfigureSubject.
    pub fn configure_subject<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::ConfigureSubjectRequest,
    ) -> CallFuture<'a, (v1::ConfigureSubjectResponse, Charge)> {
        Box::pin(async move {
            if !changes_only_mode_of_registry(&request) {
                self.check_not_fenced(&request.subject)?;
            }
            if request.begin_empty {
                self.begin_empty(caller).await?;
            }
            self.change(caller, request, |registry, request, _| registry.configure(request)).await
        })
    }

    /// Serves FindSchema.
    pub fn find_schema<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::FindSchemaRequest,
    ) -> CallFuture<'a, (v1::FindSchemaResponse, Charge)> {
        Box::pin(self.read(caller, request, Registry::find_version))
    }

    /// Serves CheckSchema.
    pub fn check_schema<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::CheckSchemaRequest,
    ) -> CallFuture<'a, (v1::CheckSchemaResponse, Charge)> {
        Box::pin(self.read(caller, request, Registry::check))
    }

    /// Serves GetSchemaVersion.
    pub fn get_schema_version<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::GetSchemaVersionRequest,
    ) -> CallFuture<'a, (v1::GetSchemaVersionResponse, Charge)> {
        Box::pin(self.read(caller, request, Registry::get_version))
    }

    /// Serves ListSchemaVersions.
    pub fn list_schema_versions<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::ListSchemaVersionsRequest,
    ) -> CallFuture<'a, (v1::ListSchemaVersionsResponse, Charge)> {
        Box::pin(self.read(caller, request, Registry::list))
    }

    /// Serves DescribeSubject.
    pub fn describe_subject<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::DescribeSubjectRequest,
    ) -> CallFuture<'a, (v1::DescribeSubjectResponse, Charge)> {
        Box::pin(self.read(caller, request, Registry::describe_subject))
    }

    /// Serves GetSchema. Schemas are immutable, so only one that the copy lacks needs the coordinator.
    pub fn get_schema<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::GetSchemaRequest,
    ) -> CallFuture<'a, (v1::GetSchemaResponse, Charge)> {
        Box::pin(async move {
            let admitted = self.admit(&request)?;
            let recent = self.replica.recent(caller).await;
            let rights = SubjectRights(&caller.access);
            if !recent.registry.has_readable(&request, &rights) {
                drop(admitted);
                return self.read(caller, request, Registry::get).await;
            }
            let response = if request.as_descriptor {
                self.work(caller, recent, Arc::new(request), Registry::get).await?
            } else {
                recent.registry.get(&request, &rights)?
            };
            Ok(self.charged(response))
        })
    }

    /// Serves DescribeRegistry.
    pub fn describe_registry<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::DescribeRegistryRequest,
    ) -> CallFuture<'a, (v1::DescribeRegistryResponse, Charge)> {
        Box::pin(self.read(caller, request, |registry, _, rights| Ok(registry.usage(rights))))
    }

    /// Applies a rule to the current state.
    async fn read<R: Message + 'static, T: Message + 'static>(
        &self,
        caller: &Caller,
        request: R,
        rule: impl Rule<R, T>,
    ) -> Result<(T, Charge), ApiError> {
        let _admitted = self.admit(&request)?;
        let current = self.replica.complete(caller).await?;
        let response = self.work(caller, current, Arc::new(request), rule).await?;
        Ok(self.charged(response))
    }

    /// Plans a change on the current state and writes it. Plans it again after a conflict.
    async fn change<R: Message + 'static, T: Message + 'static>(
        &self,
        caller: &Caller,
        request: R,
        rule: impl Rule<R, Change<T>>,
    ) -> Result<(T, Charge), ApiError> {
        let _admitted = self.admit(&request)?;
        let request = Arc::new(request);
        let until = caller.cap(Instant::now() + CHANGE_WAIT);
        let mut turn = None;
        let mut may_have_happened = false;
        let busy = || {
            ApiError::new(ErrorCode::Throttled, "the registry has too many changes at the same time; retry")
        };
        let attempts = async {
            while Instant::now() < until {
                let base = self.replica.complete(caller).await?;
                let Change { records, answer } =
                    self.work(caller, Arc::clone(&base), Arc::clone(&request), rule).await?;
                if records.is_empty() {
                    return Ok(answer);
                }
                // Most registrations change nothing, and need no turn.
                if turn.is_none() {
                    turn = Some(timeout_at(until, self.changing.acquire()).await.map_err(|_| busy())?);
                }
                // If this skips ids, the write fails, and the change is planned again.
                if records.iter().any(takes_ids) {
                    self.skip_saved_ids(caller, &base).await?;
                }
                let records = with_change_times(&base.registry, records, self.change_time())?;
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
            result => result.map(|response| self.charged(response)),
        }
    }

    /// Applies a rule on a thread that may block.
    async fn work<R: Send + Sync + 'static, T: Send + 'static>(
        &self,
        caller: &Caller,
        snapshot: Arc<Snapshot>,
        request: Arc<R>,
        rule: impl Rule<R, T>,
    ) -> Result<T, ApiError> {
        let access = caller.access.clone();
        on_worker(&self.workers, move || rule(&snapshot.registry, &request, &SubjectRights(&access))).await?
    }

    /// Reserves memory for a request. Keep the permit until the request is served.
    fn admit(&self, request: &impl Message) -> Result<SemaphorePermit<'_>, ApiError> {
        let kib = u32::try_from(REQUEST_OVERHEAD_KIB + (request.encoded_len() >> 10)).unwrap_or(u32::MAX);
        match self.requests.try_acquire_many(kib) {
            Ok(permit) if self.context.answers.has_room() => Ok(permit),
            _ => Err(ApiError::new(
                ErrorCode::Throttled,
                "the registry has too many requests; retry after a pause",
            )),
        }
    }

    fn charged<T: Message>(&self, response: T) -> (T, Charge) {
        let charge = self.context.answers.charge(response.encoded_len());
        (response, charge)
    }
}
