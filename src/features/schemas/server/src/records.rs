//! Decodes records, and encodes JSON.

use crate::Schemas;
use crate::replica::Snapshot;
use crate::rights::SubjectRights;
use crate::workers::{on_worker, with_large_stack};
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::Caller;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_schema_rules::{Encoder, Missed, ReaderSchemas, RecordReader, Rights, Times};
use thalweg_types::ErrorCode;
use tokio::sync::Semaphore;
use tonic_prost::prost::Message;

/// How long records wait for the registry if they name a schema that this broker lacks.
const REGISTRY_WAIT: Duration = Duration::from_secs(5);
/// How long the copy's latest version of a subject counts while no coordinator answers.
const LATEST_FOR: Duration = Duration::from_secs(600);
/// A response ends with the record that reaches this many bytes.
pub(crate) const PAGE_BYTES: usize = 2 << 20;

impl Schemas {
    /// Serves DecodeRecords.
    pub fn decode_records<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::DecodeRecordsRequest,
    ) -> CallFuture<'a, (v1::DecodeRecordsResponse, Charge)> {
        Box::pin(async move {
            let _admitted = self.admit(&request)?;
            if request.has_reader_schema() {
                self.check_decoding_level("a reader's schema")?;
            }
            let response = self
                .with_decoder(caller, move |reader, rights| decode_page(reader, rights, &request))
                .await??;
            Ok(self.charged(response))
        })
    }

    /// Serves EncodeValues.
    pub fn encode_values<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::EncodeValuesRequest,
    ) -> CallFuture<'a, (v1::EncodeValuesResponse, Charge)> {
        Box::pin(async move {
            let _admitted = self.admit(&request)?;
            Ok(self.charged(self.encode_page(caller, request).await?))
        })
    }

    /// Encodes the first texts or payloads of a request whose memory is counted already.
    pub(crate) async fn encode_page(
        &self,
        caller: &Caller,
        request: v1::EncodeValuesRequest,
    ) -> Result<v1::EncodeValuesResponse, ApiError> {
        let may_use_copy = names_its_schemas(&request) || self.replica.is_younger_than(LATEST_FOR);
        let request = Arc::new(request);
        let run = |snapshot: Arc<Snapshot>| {
            let request = Arc::clone(&request);
            let codecs = Arc::clone(&self.codecs);
            let access = caller.access.clone();
            let encode =
                move || Encoder::serve(&snapshot.registry, &codecs, &request, &SubjectRights(&access));
            on_worker(&self.decoders, || with_large_stack(encode))
        };
        if may_use_copy {
            let current = self.replica.current(&caller.within(REGISTRY_WAIT / 5)).await;
            if let Ok(response) = run(current.unwrap_or_else(|_| self.replica.last_read())).await? {
                return Ok(response);
            }
        }
        run(self.replica.complete(caller).await?).await?
    }

    /// Runs `work` with the caller's permissions on a thread that may block. It may run twice.
    ///
    /// Errors: `COORDINATOR_NOT_AVAILABLE` if the records name a schema that this broker lacks, and the
    /// registry does not answer.
    pub fn with_decoder<'a, T: Send + 'static>(
        &'a self,
        caller: &'a Caller,
        work: impl Fn(&mut RecordReader<'_>, &dyn Rights) -> T + Send + Sync + 'static,
    ) -> CallFuture<'a, T> {
        let access = caller.access.clone();
        let work = move |reader: &mut RecordReader<'_>| work(reader, &SubjectRights(&access));
        Box::pin(self.with_reader(caller, &self.decoders, work))
    }

    /// Runs `work` with this broker's copy of the registry. If it has missed a schema, runs it again with the
    /// current state.
    pub(crate) async fn with_reader<T: Send + 'static>(
        &self,
        caller: &Caller,
        workers: &Arc<Semaphore>,
        work: impl Fn(&mut RecordReader<'_>) -> T + Send + Sync + 'static,
    ) -> Result<T, ApiError> {
        let work = Arc::new(work);
        let run = |snapshot: Arc<Snapshot>| {
            let work = Arc::clone(&work);
            let codecs = Arc::clone(&self.codecs);
            let read = move || {
                let mut reader = RecordReader::new(&snapshot.registry, &codecs);
                (work(&mut reader), reader.missed())
            };
            on_worker(workers, || with_large_stack(read))
        };
        let recent = self.replica.recent(caller).await;
        let (result, missed) = run(Arc::clone(&recent)).await?;
        let wait = match missed {
            Missed::Nothing => return Ok(result),
            Missed::PerhapsSchema => REGISTRY_WAIT / 5,
            Missed::Schema => REGISTRY_WAIT,
        };
        match self.replica.complete(&caller.within(wait)).await {
            Ok(current) if current.position == recent.position => Ok(result),
            Ok(current) => run(current).await.map(|(result, _)| result),
            Err(_) if missed == Missed::PerhapsSchema => Ok(result),
            Err(error) => {
                let message =
                    format!("a record names a schema that this broker does not know: {}", error.message);
                Err(ApiError::new(ErrorCode::CoordinatorNotAvailable, message))
            }
        }
    }
}

/// Whether a request does not depend on which version is the latest.
fn names_its_schemas(request: &v1::EncodeValuesRequest) -> bool {
    let has_guids =
        !request.origins.is_empty() && request.origins.iter().all(|one| !one.schema_guid.is_empty());
    has_guids || request.version.is_some_and(|version| version > 0)
}

/// Decodes as many records as fit into one response.
fn decode_page(
    reader: &mut RecordReader<'_>,
    rights: &dyn Rights,
    request: &v1::DecodeRecordsRequest,
) -> Result<v1::DecodeRecordsResponse, ApiError> {
    reader.read_as(ReaderSchemas::parse(&request.key_reader_schema, &request.value_reader_schema)?);
    let mut records = Vec::new();
    let mut bytes = 0;
    let times = Times::of_request(request.iso_times);
    for record in &request.records {
        if bytes >= PAGE_BYTES || reader.should_pause() {
            break;
        }
        let parts = (record.key.as_deref(), record.value.as_deref());
        let decoded = reader.decode(rights, times, parts, || record.stored_headers());
        bytes += size_of_val(&decoded) + decoded.encoded_len();
        records.push(decoded);
    }
    let used_reader_schemas = request.has_reader_schema();
    Ok(v1::DecodeRecordsResponse { records, iso_times: request.iso_times, used_reader_schemas })
}
