//! The ends of partitions, for commands that read what exists now and then stop.

use std::collections::BTreeMap;
use thalweg_cli_common::error::CliError;
use thalweg_client::{Chunk, Client, Isolation, PartitionReader, Start, TopicChange};
use thalweg_core::{Offset, PartitionId, TopicPartition};

/// The partitions that are not read to their end yet, with their ends.
#[derive(Debug)]
pub struct Ends(BTreeMap<(String, i32), Offset>);

impl Ends {
    /// The ends of all partitions of `topics`, as they are now. Partitions that `reader` has nothing to read
    /// in are left out. The reader is not changed; a shared reference to it could not move between threads.
    pub async fn of(
        client: &Client,
        reader: &mut PartitionReader,
        topics: &[String],
        isolation: Isolation,
    ) -> Result<Ends, CliError> {
        let mut ends = BTreeMap::new();
        for topic in topics {
            let metadata = client.metadata(topic).await.map_err(CliError::failed)?;
            for partition in metadata.partitions.iter().map(|known| known.partition) {
                let Some(start) = reader.position(topic, partition) else { continue };
                let end = end_of(client, topic, partition, isolation).await?;
                if start < end {
                    ends.insert((topic.clone(), partition.get()), end);
                }
            }
        }
        Ok(Ends(ends))
    }

    /// The end of a partition. `None` if the partition has nothing more to read.
    pub fn end_of(&self, topic: &str, partition: PartitionId) -> Option<Offset> {
        self.0.get(&(topic.to_owned(), partition.get())).copied()
    }

    /// A chunk was read.
    pub fn read(&mut self, chunk: &Chunk) {
        let key = (chunk.topic.to_string(), chunk.partition.get());
        if self.0.get(&key).is_some_and(|end| chunk.next_offset >= *end) {
            self.0.remove(&key);
        }
    }

    /// Removes what will never be read: the ends of a topic that was created again, and the ends that the
    /// reader has passed because the records before them were deleted.
    pub fn follow(&mut self, reader: &PartitionReader, changes: &[TopicChange]) {
        let is_new = |topic: &str| {
            changes.iter().any(
                |change| matches!(change, TopicChange::CreatedAnew { topic: new } if new.as_str() == topic),
            )
        };
        self.0.retain(|(topic, partition), end| {
            let position = reader.position(topic, PartitionId(*partition));
            !is_new(topic) && position.is_some_and(|position| position < *end)
        });
    }

    /// Whether all partitions are read to their ends.
    pub fn are_reached(&self) -> bool {
        self.0.is_empty()
    }
}

/// The end of a partition, as it is now. Prints a note if an open transaction holds back later records.
pub async fn end_of(
    client: &Client,
    topic: &str,
    partition: PartitionId,
    isolation: Isolation,
) -> Result<Offset, CliError> {
    let admin = client.admin();
    // An error here must not end the command early without a word. Ask for the end of all records first:
    // records that arrive between the two calls are not held back.
    let all = match isolation {
        Isolation::ReadCommitted => admin.offset_of(topic, partition, Start::Latest).await,
        Isolation::ReadUncommitted => Ok(Offset::ZERO),
    };
    let all = all.map_err(CliError::failed)?;
    let end = admin.offset_with(topic, partition, Start::Latest, isolation).await;
    let end = end.map_err(CliError::failed)?;
    if end < all {
        eprintln!(
            "note: an open transaction holds back the records from offset {end} in {topic}-{partition}: thalweg transaction list \
             --topic {topic}"
        );
    }
    Ok(end)
}

/// Prints a note for each of these partitions in which an open transaction holds back records. For commands
/// that end because no record arrives.
pub async fn note_held_back(client: &Client, partitions: Vec<TopicPartition>, isolation: Isolation) {
    if !matches!(isolation, Isolation::ReadCommitted) {
        return;
    }
    for at in partitions {
        if let Err(error) = end_of(client, at.topic.as_str(), at.partition, isolation).await {
            return eprintln!(
                "warning: it is not known whether open transactions hold back records: {error}"
            );
        }
    }
}
