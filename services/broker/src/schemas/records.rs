//! Decodes records, and encodes JSON.

use super::{Answer, Schemas, on_worker};
use crate::access::Caller;
use std::sync::Arc;
use std::time::Duration;
use thalweg_core::ErrorCode;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::blocking;
use thalweg_schema::{Encoder, Missed, RecordReader, STACK_BYTES};
use tokio::sync::Semaphore;
use tonic_prost::prost::Message;

/// How long records wait for the registry if they name a schema that this broker lacks.
const REGISTRY_WAIT: Duration = Duration::from_secs(5);
/// An answer ends with the record that reaches this many bytes.
const PAGE_BYTES: usize = 2 << 20;

impl Schemas {
    /// Serves DecodeRecords.
    pub async fn decode(
        &self,
        caller: &Caller,
        request: v1::DecodeRecordsRequest,
    ) -> Answer<v1::DecodeRecordsResponse> {
        let (_admitted, access) = (self.admit(&request)?, caller.access.clone());
        let decode = move |reader: &mut RecordReader<'_>| {
            let (mut records, mut bytes) = (Vec::new(), 0);
            for record in &request.records {
                if bytes >= PAGE_BYTES {
                    break;
                }
                let parts = (record.key.as_deref(), record.value.as_deref());
                let decoded = reader.decode(&access, parts, || record.stored_headers());
                bytes += size_of_val(&decoded) + decoded.encoded_len();
                records.push(decoded);
            }
            v1::DecodeRecordsResponse { records }
        };
        Ok(self.charged(self.with_decoder(caller, decode).await?))
    }

    /// Serves EncodeValues.
    pub async fn encode(
        &self,
        caller: &Caller,
        request: v1::EncodeValuesRequest,
    ) -> Answer<v1::EncodeValuesResponse> {
        let _admitted = self.admit(&request)?;
        let (current, codecs) = (self.replica.current(caller).await?, Arc::clone(&self.codecs));
        let access = caller.access.clone();
        let encode = move || Encoder::serve(&current.registry, &codecs, &request, &access);
        Ok(self.charged(on_worker(&self.decoders, || with_large_stack(encode)).await??))
    }

    /// Whether the cluster has a registry.
    pub fn exists(&self) -> bool {
        self.replica.topic_id().is_some()
    }

    /// Runs `work` on a thread that may block, once or twice.
    ///
    /// Errors: `COORDINATOR_NOT_AVAILABLE` if the records name a schema that this broker lacks, and the registry does not answer.
    pub async fn with_decoder<T: Send + 'static>(
        &self,
        caller: &Caller,
        work: impl Fn(&mut RecordReader<'_>) -> T + Send + Sync + 'static,
    ) -> Result<T, ApiError> {
        self.with_reader(caller, &self.decoders, work).await
    }

    /// Runs `work` with this broker's copy of the registry. If it has missed a schema, runs it again with the current state.
    pub(super) async fn with_reader<T: Send + 'static>(
        &self,
        caller: &Caller,
        workers: &Arc<Semaphore>,
        work: impl Fn(&mut RecordReader<'_>) -> T + Send + Sync + 'static,
    ) -> Result<T, ApiError> {
        let work = Arc::new(work);
        let run = |on: Arc<super::Snapshot>| {
            let (work, codecs) = (Arc::clone(&work), Arc::clone(&self.codecs));
            let read = move || {
                let mut reader = RecordReader::new(&on.registry, &codecs);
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
        match self.replica.current(&caller.within(wait)).await {
            Ok(current) if current.position == recent.position => Ok(result),
            Ok(current) => Ok(run(current).await?.0),
            Err(_) if missed == Missed::PerhapsSchema => Ok(result),
            // The cluster cannot have a registry yet.
            Err(error) if error.code == ErrorCode::IncompatibleFeatureLevel => Ok(result),
            Err(error) => {
                let message =
                    format!("a record names a schema that this broker does not know: {}", error.message);
                Err(ApiError::new(ErrorCode::CoordinatorNotAvailable, message))
            }
        }
    }
}

/// Runs `work` on a thread with the stack that deep records need. The simulation's only thread has that.
fn with_large_stack<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    if blocking::is_inline() {
        return work();
    }
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("records".to_owned()).stack_size(STACK_BYTES);
        let thread = thread.spawn_scoped(scope, work).expect("a thread can be started");
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
