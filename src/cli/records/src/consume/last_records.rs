//! Finds the last records of partitions for `--tail`. Not every offset has a record: the ends of transactions
//! take offsets too, and compaction removes records.

use super::ends::{Ends, partitions_of};
use crate::stalls::unread;
use std::collections::VecDeque;
use std::time::Duration;

use thalweg_client::{Client, Isolation, PartitionReader, ReadError, ReaderConfig, Start};
use thalweg_types::batch::RecordView;
use thalweg_types::{Offset, PartitionId};
use tokio::time::Instant;

use thalweg_cli_common::connect::refused;
use thalweg_cli_common::error::CliError;

/// How much further back each attempt looks than the one before.
const WIDER: i64 = 4;
/// How long to wait for data. Then the records that were found so far count, unless the reader fails.
const READ_LIMIT: Duration = Duration::from_secs(10);
/// How often to check whether the reader has passed the end without a record.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Moves the partitions of `topics` that `reader` reads to their last `count` records before `ends`. Without
/// `ends`, the reader must be at the end of each partition.
pub async fn start_there(
    client: &Client,
    reader: &mut PartitionReader,
    topics: &[String],
    count: u32,
    isolation: Isolation,
    ends: Option<&Ends>,
) -> Result<(), CliError> {
    for at in partitions_of(client, topics).await? {
        let topic = at.topic.as_str();
        let partition = at.partition;
        let Some(position) = reader.position(topic, partition) else { continue };
        let end = ends.and_then(|ends| ends.end_of(&at)).unwrap_or(position);
        let log_start = client.admin().offset_of(topic, partition, Start::Earliest).await;
        let log_start = log_start.map_err(|error| refused(error, Some(topic)))?;
        let start = Search { client, topic, partition, isolation, end, count }.run(log_start).await?;
        reader.seek(topic, partition, Start::Offset(start)).await.map_err(CliError::failed)?;
    }
    Ok(())
}

/// A search for the last records before `end` in one partition.
struct Search<'a> {
    client: &'a Client,
    topic: &'a str,
    partition: PartitionId,
    isolation: Isolation,
    end: Offset,
    count: u32,
}

impl Search<'_> {
    /// The offset of the first of the last `count` records. Looks back further as long as there are too few.
    async fn run(&mut self, log_start: Offset) -> Result<Offset, CliError> {
        let mut span = i64::from(self.count);
        loop {
            let from = self.end.advance(-span).max(log_start);
            if from >= self.end {
                return Ok(self.end);
            }
            let last = self.last_from(from).await?;
            if last.len() == self.count as usize || from == log_start {
                return Ok(last.front().copied().unwrap_or(self.end));
            }
            span = span.saturating_mul(WIDER);
        }
    }

    /// The offsets of the last records between `from` and the end, at most `count`.
    async fn last_from(&self, from: Offset) -> Result<VecDeque<Offset>, CliError> {
        let config = ReaderConfig::default().isolation(self.isolation);
        let mut reader =
            self.client.reader(config).await.map_err(|error| refused(error, Some(self.topic)))?;
        reader.assign(self.topic, self.partition, Start::Offset(from)).await.map_err(CliError::failed)?;
        let (mut last, mut scratch) = (VecDeque::new(), Vec::new());
        let mut heard = Instant::now();
        while reader.position(self.topic, self.partition).is_some_and(|position| position < self.end) {
            let chunk = match tokio::time::timeout(CHECK_INTERVAL, reader.next()).await {
                Ok(Ok(chunk)) => chunk,
                // The records were deleted meanwhile. The caller's reader handles that.
                Ok(Err(ReadError::OffsetOutOfRange { .. })) => break,
                Ok(Err(error)) => return Err(CliError::failed(error)),
                Err(_) if heard.elapsed() < READ_LIMIT => continue,
                Err(_) => match reader.last_failure() {
                    Some(why) => return Err(unread(why)),
                    None => break,
                },
            };
            heard = Instant::now();
            let each = |record: RecordView<'_>| {
                if record.offset < self.end {
                    if last.len() == self.count as usize {
                        last.pop_front();
                    }
                    last.push_back(record.offset);
                }
            };
            chunk.for_each_record(&mut scratch, each).map_err(CliError::failed)?;
        }
        Ok(last)
    }
}
