//! Tells from which offsets the new filter of a queue or a group applies.

use thalweg_cli_common::output::table;
use thalweg_client::{Admin, proto};
use thalweg_types::PartitionId;

/// A sentence, and a table of the topics, partitions and offsets.
pub fn lines<'a>(starts: impl Iterator<Item = (&'a str, i32, i64)>) -> Vec<String> {
    let mut rows = vec![["TOPIC", "PARTITION", "OFFSET"].map(str::to_owned).to_vec()];
    for (topic, partition, offset) in starts {
        rows.push(vec![topic.to_owned(), partition.to_string(), offset.to_string()]);
    }
    if rows.len() == 1 {
        return vec!["The change of the filter applies to all records that are read from now on.".to_owned()];
    }
    let mut lines = vec!["The change of the filter applies from these offsets on:".to_owned()];
    lines.extend(table(&rows));
    lines
}

/// Whether a queue has unfinished jobs before these offsets. The filter has changed already, so a failed call is no
/// error: the answer is then no.
pub async fn has_earlier_jobs(admin: &Admin, queue: &str, starts: &[proto::QueueFilterStart]) -> bool {
    if starts.is_empty() {
        return false;
    }
    let Ok(queue) = admin.describe_queue(queue).await else { return false };
    queue.partitions.iter().any(|one| {
        let start = starts.iter().find(|start| start.topic == one.topic && start.partition == one.partition);
        start.zip(one.start_offset).is_some_and(|(start, first_job)| first_job < start.offset)
    })
}

/// Raises the offsets of deleted records to the start of their log, where its leader answers. A queue's coordinator
/// does not know that start.
pub async fn skip_deleted(admin: &Admin, starts: &mut [proto::QueueFilterStart]) {
    let partitions =
        Vec::from_iter(starts.iter().map(|start| (start.topic.clone(), PartitionId(start.partition))));
    let logs = admin.partition_offset_results(&partitions).await.unwrap_or_default();
    for (start, log) in starts.iter_mut().zip(logs) {
        if let Ok(log) = log {
            start.offset = start.offset.max(log.log_start.get());
        }
    }
}
