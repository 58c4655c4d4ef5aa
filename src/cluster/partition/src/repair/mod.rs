//! Repairs this broker's logs: copies lost records from other replicas.
//!
//! ```text
//!   opening, reading, scan ──► damage noted in the log ──► a round over all partitions that lack records
//!                                                           ├─ segments: replaces damaged segments
//!                                                           └─ log_end: copies a missing end, then leads
//!                                                               └─ cut_records: if no replica's log has it
//!   other_replicas ──► ReadReplica (serve): any replica answers, also one that does not lead
//! ```
//! A follower that lacks its log's end copies it from the leader as always. Nothing here deletes records
//! unless another replica has a copy, or a user has asked for it.

mod cut_records;
mod log_end;
pub(crate) mod other_replicas;
mod scan;
mod scan_counts;
mod segments;
pub mod serve;
mod shard_loss;

pub use scan::scan;
pub use scan_counts::ScanCounts;

use crate::problems::ProblemKind;
use crate::replicas::Partition;
use crate::tier::TierContext;
use futures_util::{StreamExt, stream};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_runtime::blocking;
use thalweg_types::TopicPartition;
use tokio::sync::Notify;
use tokio::time::Instant;

/// How many partitions are repaired at the same time.
const AT_ONCE: usize = 8;
/// The pause before partitions that still lack records are checked again.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// Repairs logs as long as the broker runs.
pub async fn repair_logs(context: Arc<TierContext>) {
    let engine = &context.engine;
    let found = Arc::new(Notify::new());
    let notify = Arc::clone(&found);
    engine.replicas.logs().on_damage(Arc::new(move || notify.notify_one()));
    let mut applied = engine.replicas.watch();
    // When each partition was first found to lack records. This decides how long to wait for replicas that do
    // not answer.
    let mut since: HashMap<TopicPartition, Instant> = HashMap::new();
    loop {
        let logs = engine.replicas.logs();
        // An open log may lack its end although its partition is not served yet. So also ask the log manager.
        let is_lacking = (logs.is_damaged() || logs.is_unconfirmed() || !since.is_empty())
            && (!round(&context, &mut since).await || logs.is_unconfirmed());
        tokio::select! {
            () = found.notified() => {}
            // The leader may have changed, or another replica may be reachable again.
            changed = applied.changed(), if is_lacking => if changed.is_err() { return },
            () = tokio::time::sleep(RETRY_AFTER), if is_lacking => {}
            () = engine.shutdown.triggered() => return,
        }
    }
}

/// Tries to repair every log that lacks records. Returns whether all logs are complete.
async fn round(context: &Arc<TierContext>, since: &mut HashMap<TopicPartition, Instant>) -> bool {
    let mut served = context.engine.replicas.served();
    served.retain(|partition| is_lacking(partition));
    // A damaged partition may have been deleted, moved or set aside.
    for (name, _) in
        since.extract_if(|name, _| served.iter().all(|partition| partition.topic_partition() != name))
    {
        context.engine.problems.clear(ProblemKind::DamagedData, &name.to_string());
    }
    let now = Instant::now();
    let work = served.into_iter().map(|partition| {
        let begun = *since.entry(partition.topic_partition().clone()).or_insert(now);
        repair(Arc::clone(context), partition, begun)
    });
    let work: Vec<_> = work.collect();
    let done: Vec<bool> = stream::iter(work).buffer_unordered(AT_ONCE).collect().await;
    if done.iter().any(|done| !done) {
        return false;
    }
    let logs = Arc::clone(context.engine.replicas.logs());
    let forgotten = blocking::run(move || {
        logs.forget_repaired();
        !logs.is_damaged()
    });
    forgotten.await.unwrap_or(false)
}

fn is_lacking(partition: &Partition) -> bool {
    !partition.is_retired() && (!partition.log().may_lead() || !partition.log().damaged().is_empty())
}

async fn repair(context: Arc<TierContext>, partition: Arc<Partition>, begun: Instant) -> bool {
    // Replace damaged segments first, because another replica may read them to copy the log's end.
    let whole = segments::replace_damaged(&context, &partition, begun).await;
    let is_complete = log_end::complete(&context.engine, &partition, begun).await;
    // A lost end may have become a missing segment.
    is_complete && whole && partition.log().damaged().is_empty()
}
