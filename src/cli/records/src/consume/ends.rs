//! The ends of partitions, for commands that read what exists now and then stop.

use crate::open_transactions::{DEFAULT_WAIT, wait_until_ended};
use std::collections::BTreeMap;
use std::time::Duration;
use thalweg_cli_common::error::CliError;
use thalweg_client::{Chunk, Client, Isolation, PartitionReader, TopicChange};
use thalweg_types::{Offset, TopicPartition};

/// The partitions that are not read to their end yet, with their ends.
#[derive(Debug)]
pub struct Ends(BTreeMap<TopicPartition, Offset>);

impl Ends {
    /// The ends of the partitions of `topics` that `reader` reads, as they are now. A reader of committed records
    /// waits here for the open transactions that it would meet. Call [`follow`](Self::follow) once the reader is
    /// at its start. The reader is not changed; a shared reference to it could not move between threads.
    pub async fn of(
        client: &Client,
        reader: &mut PartitionReader,
        topics: &[String],
        isolation: Isolation,
        timeout_ms: Option<u64>,
    ) -> Result<Ends, CliError> {
        let mut partitions = partitions_of(client, topics).await?;
        partitions.retain(|at| reader.position(at.topic.as_str(), at.partition).is_some());
        let ends = acknowledged_ends(client, partitions, timeout_ms).await?;
        if isolation == Isolation::ReadCommitted {
            let mut unread = ends.clone();
            unread.retain(|at, end| is_unread(reader, at, *end));
            wait_until_ended(client, &unread, timeout_ms).await?;
        }
        Ok(Ends(ends))
    }

    /// The end of a partition. `None` if the partition has nothing more to read.
    pub fn end_of(&self, at: &TopicPartition) -> Option<Offset> {
        self.0.get(at).copied()
    }

    /// Fails if a partition ends before this offset. Call this before [`follow`](Self::follow).
    pub fn check_start(&self, offset: Offset) -> Result<(), CliError> {
        let Some((at, end)) = self.0.iter().find(|(_, end)| **end < offset) else { return Ok(()) };
        let error = CliError::failed(format_args!("offset {offset} is out of range: {at} ends at {end}"));
        Err(error.with_hint(format!(
            "choose partitions with --partition, or see their offsets: thalweg topic describe {}",
            at.topic
        )))
    }

    /// A chunk was read.
    pub fn read(&mut self, chunk: &Chunk) {
        let at = TopicPartition::new(chunk.topic.0.clone(), chunk.partition);
        if self.0.get(&at).is_some_and(|end| chunk.next_offset >= *end) {
            self.0.remove(&at);
        }
    }

    /// Removes what will never be read: the ends of a topic that was created again, and the ends that the
    /// reader has passed without a record.
    pub fn follow(&mut self, reader: &PartitionReader, changes: &[TopicChange]) {
        let is_new = |at: &TopicPartition| {
            changes
                .iter()
                .any(|change| matches!(change, TopicChange::CreatedAnew { topic } if *topic == at.topic))
        };
        self.0.retain(|at, end| !is_new(at) && is_unread(reader, at, *end));
    }

    /// Whether all partitions are read to their ends.
    pub fn are_reached(&self) -> bool {
        self.0.is_empty()
    }

    /// One of the partitions that are not read to their ends.
    pub fn first_unread(&self) -> Option<&TopicPartition> {
        self.0.keys().next()
    }
}

fn is_unread(reader: &PartitionReader, at: &TopicPartition, end: Offset) -> bool {
    reader.position(at.topic.as_str(), at.partition).is_some_and(|position| position < end)
}

/// All partitions of these topics.
pub async fn partitions_of(client: &Client, topics: &[String]) -> Result<Vec<TopicPartition>, CliError> {
    let mut all = Vec::new();
    for topic in topics {
        let metadata = client.metadata(topic).await.map_err(CliError::failed)?;
        let partitions = metadata.partitions.iter();
        all.extend(partitions.map(|known| TopicPartition::new(metadata.name.clone(), known.partition)));
    }
    Ok(all)
}

/// The ends of the acknowledged records of these partitions. Waits until those records are replicated, at most
/// for `timeout_ms` or [`DEFAULT_WAIT`].
pub async fn acknowledged_ends(
    client: &Client,
    partitions: Vec<TopicPartition>,
    timeout_ms: Option<u64>,
) -> Result<BTreeMap<TopicPartition, Offset>, CliError> {
    let limit = timeout_ms.map_or(DEFAULT_WAIT, Duration::from_millis);
    let admin = client.admin();
    let mut ends = BTreeMap::new();
    for at in partitions {
        let end = admin.acknowledged_end(at.topic.as_str(), at.partition, limit).await;
        ends.insert(at, end.map_err(CliError::failed)?);
    }
    Ok(ends)
}
