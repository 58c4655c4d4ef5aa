//! Writes a change that can be too large for one write.

use crate::Schemas;
use crate::replica::{Replica, Snapshot, Written};
use crate::workers::on_worker;
use std::sync::Arc;
use thalweg_cluster_logs::caller::Caller;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::SchemaRecord;
use thalweg_schema_rules::Change;
use thalweg_types::ErrorCode;
use tokio::time::Instant;
use tonic_prost::prost::Message;

/// A write ends with the record that reaches this many bytes.
const WRITE_BYTES: usize = 1 << 20;

impl Schemas {
    /// Plans a change and writes it in parts. Plans the rest again after a conflict. Returns the answer of the
    /// first plan, which describes the whole change.
    pub(crate) async fn write_in_parts<T: Send + 'static>(
        &self,
        replica: &Arc<Replica>,
        caller: &Caller,
        plan: impl Fn(&Snapshot) -> Result<Change<T>, ApiError> + Send + Sync + 'static,
    ) -> Result<T, ApiError> {
        let plan = Arc::new(plan);
        let until = caller.until();
        let mut first_answer = None;
        'plan: while Instant::now() < until {
            let mut state = replica.current(caller).await?;
            let base = Arc::clone(&state);
            let plan = Arc::clone(&plan);
            let Change { records, answer } = on_worker(&self.workers, move || plan(&base)).await??;
            for records in split_into_writes(records) {
                let Written::Yes(written) = replica.write(caller, &state, records).await? else {
                    first_answer.get_or_insert(answer);
                    continue 'plan;
                };
                state = written;
            }
            return Ok(first_answer.unwrap_or(answer));
        }
        Err(ApiError::new(ErrorCode::RequestTimedOut, "the schemas were not written in time; try again"))
    }

    /// Keeps new schemas from getting the ids up to `last`.
    pub(crate) async fn skip_ids(&self, caller: &Caller, last: i32) -> Result<(), ApiError> {
        let plan = move |base: &Snapshot| Ok(Change { records: base.registry.skip_ids(last), answer: () });
        self.write_in_parts(&self.replica, caller, plan).await
    }
}

/// Splits records into writes of about [`WRITE_BYTES`].
fn split_into_writes(records: Vec<SchemaRecord>) -> Vec<Vec<SchemaRecord>> {
    let mut writes = Vec::new();
    let mut write = Vec::new();
    let mut bytes = 0;
    for record in records {
        bytes += record.encoded_len();
        write.push(record);
        if bytes >= WRITE_BYTES {
            writes.push(std::mem::take(&mut write));
            bytes = 0;
        }
    }
    if !write.is_empty() {
        writes.push(write);
    }
    writes
}
