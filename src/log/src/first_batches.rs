//! The first batch of each segment, by which a segment file of another partition is recognised.
//!
//! Kafka's format does not name the partition in a segment. But in one partition of one topic, an offset and
//! a leader epoch identify a batch. So a different batch at that place comes from another partition.
//!
//! Each data directory has one file for all its logs. Numbers are big-endian:
//!
//! ```text
//!   "TWF1"  crc32c of all that follows     then, repeated and sorted:
//!   topic id (16 bytes)  partition (4)  offset (8)  leader epoch (4)  checksum of the batch (4)
//! ```
//! A missing or damaged file means that nothing is known.

use crate::log::Log;
use crate::state_file::{self, StateFileError};
use crate::storage::Storage;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use thalweg_core::batch::BatchHeader;
use thalweg_core::{LeaderEpoch, Offset, PartitionId, TopicId};

/// The name of the file in a data directory.
const FILE_NAME: &str = "first-batch-checkpoint";
const MAGIC: [u8; 4] = *b"TWF1";
/// Bytes of the magic and the checksum.
const HEADER_BYTES: usize = 8;
const ENTRY_BYTES: usize = 36;
/// The most segments in the file. Further segments are not checked.
const MAX_ENTRIES: usize = 1 << 20;

/// What identifies the first batch of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FirstBatch {
    /// The base offset of the batch and of its segment.
    pub offset: Offset,
    pub epoch: LeaderEpoch,
    pub crc: u32,
}

impl FirstBatch {
    /// Identifies the first batch of the segment at `base`. `None` if compaction has changed or removed the
    /// batch, because each replica compacts at its own time.
    pub fn of(header: &BatchHeader, base: Offset) -> Option<FirstBatch> {
        let is_original = header.base_offset == base
            && i64::from(header.record_count) == i64::from(header.last_offset_delta) + 1
            && !header.attributes.has_delete_horizon();
        is_original.then_some(FirstBatch { offset: base, epoch: header.leader_epoch, crc: header.crc })
    }

    /// Whether the two batches cannot belong to the same partition.
    pub fn contradicts(self, other: FirstBatch) -> bool {
        self.offset == other.offset && self.epoch == other.epoch && self.crc != other.crc
    }
}

/// The bytes of a topic id, and a partition.
type Owner = ([u8; 16], PartitionId);
type Entry = (Owner, FirstBatch);

/// The file of one data directory.
pub(crate) struct FirstBatchFile {
    storage: Arc<dyn Storage>,
    dir: PathBuf,
    /// The entries on disk. `None` if they are unknown. The lock also makes sure that an older state never
    /// replaces a newer one.
    stored: Mutex<Option<Vec<Entry>>>,
}

impl FirstBatchFile {
    /// Does no I/O. Nothing is known before [`FirstBatchFile::load`].
    pub fn new(storage: Arc<dyn Storage>, dir: &Path) -> FirstBatchFile {
        FirstBatchFile { storage, dir: dir.to_owned(), stored: Mutex::default() }
    }

    /// Reads the file. A file that cannot be read is ignored.
    pub fn load(&self) {
        let (path, most) = (self.path(), (HEADER_BYTES + MAX_ENTRIES * ENTRY_BYTES) as u64);
        let entries = match state_file::read_up_to(&*self.storage, &path, most) {
            Ok(None) => Ok(Vec::new()),
            Ok(Some(bytes)) => decode(&bytes).ok_or_else(|| format!("{} is damaged", path.display())),
            Err(err) => Err(err.to_string()),
        };
        *self.stored() = entries.inspect_err(|error| tracing::warn!(error, "checkpoint ignored")).ok();
    }

    /// The stored first batches of a partition, sorted by offset.
    pub fn of(&self, topic_id: TopicId, partition: PartitionId) -> Vec<FirstBatch> {
        let stored = self.stored();
        batches_of(stored.as_deref().unwrap_or_default(), (topic_id.0, partition)).collect()
    }

    /// Whether the file may have a batch of the partition at or above `offset`.
    pub fn may_reach(&self, topic_id: TopicId, partition: PartitionId, offset: Offset) -> bool {
        let reaches = |all| batches_of(all, (topic_id.0, partition)).any(|batch| batch.offset >= offset);
        self.stored().as_deref().is_none_or(reaches)
    }

    /// Stores the stable first batches of the logs. Does no I/O if they have not changed.
    pub fn write(&self, logs: impl FnOnce() -> Vec<Arc<Log>>) -> Result<(), StateFileError> {
        let mut stored = self.stored();
        let mut entries = Vec::new();
        for log in logs() {
            let Some(topic_id) = log.topic_id() else { continue };
            let owner = (topic_id.0, log.topic_partition().partition);
            entries.extend(log.stable_first_batches().into_iter().map(|batch| (owner, batch)));
        }
        entries.sort_unstable();
        entries.truncate(MAX_ENTRIES);
        if stored.as_ref() != Some(&entries) {
            // After an error the file may have the old or the new content.
            *stored = None;
            state_file::replace(&*self.storage, &self.path(), &encode(&entries))?;
            *stored = Some(entries);
        }
        Ok(())
    }

    /// Deletes the file. This needs no free space.
    pub fn remove(&self) -> Result<(), StateFileError> {
        let (mut stored, path) = (self.stored(), self.path());
        *stored = None;
        let removed = match self.storage.remove_file(&path) {
            Err(err) if err.kind() != ErrorKind::NotFound => Err(err),
            _ => self.storage.sync_dir(&self.dir),
        };
        removed.map_err(|err| StateFileError::new(&path, err))?;
        *stored = Some(Vec::new());
        Ok(())
    }

    fn path(&self) -> PathBuf {
        self.dir.join(FILE_NAME)
    }

    fn stored(&self) -> MutexGuard<'_, Option<Vec<Entry>>> {
        // The value is consistent between any two statements.
        self.stored.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn batches_of(entries: &[Entry], owner: Owner) -> impl Iterator<Item = FirstBatch> {
    let first = entries.partition_point(|(other, _)| *other < owner);
    entries[first..].iter().take_while(move |(other, _)| *other == owner).map(|(_, batch)| *batch)
}

fn encode(entries: &[Entry]) -> Vec<u8> {
    let mut body = Vec::with_capacity(entries.len() * ENTRY_BYTES);
    for ((topic_id, partition), batch) in entries {
        body.extend_from_slice(topic_id);
        body.extend_from_slice(&partition.get().to_be_bytes());
        body.extend_from_slice(&batch.offset.get().to_be_bytes());
        body.extend_from_slice(&batch.epoch.get().to_be_bytes());
        body.extend_from_slice(&batch.crc.to_be_bytes());
    }
    [&MAGIC[..], &crc32c::crc32c(&body).to_be_bytes()[..], &body[..]].concat()
}

/// `None` if the bytes are damaged or have another format.
fn decode(bytes: &[u8]) -> Option<Vec<Entry>> {
    let (crc, body) = bytes.strip_prefix(&MAGIC)?.split_first_chunk()?;
    if u32::from_be_bytes(*crc) != crc32c::crc32c(body) {
        return None;
    }
    let entries: Vec<Entry> = body.chunks(ENTRY_BYTES).map(decode_entry).collect::<Option<_>>()?;
    entries.is_sorted().then_some(entries)
}

fn decode_entry(bytes: &[u8]) -> Option<Entry> {
    let (topic_id, rest) = bytes.split_first_chunk()?;
    let (partition, rest) = rest.split_first_chunk()?;
    let (offset, rest) = rest.split_first_chunk()?;
    let (epoch, rest) = rest.split_first_chunk()?;
    let batch = FirstBatch {
        offset: Offset(i64::from_be_bytes(*offset)),
        epoch: LeaderEpoch(i32::from_be_bytes(*epoch)),
        crc: u32::from_be_bytes(*rest.first_chunk()?),
    };
    Some(((*topic_id, PartitionId(i32::from_be_bytes(*partition))), batch))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_file_reads_back_and_every_flipped_bit_or_cut_is_refused() {
        let batch = |offset| FirstBatch { offset: Offset(offset), epoch: LeaderEpoch(3), crc: 0xdead_beef };
        let entries = [(([1; 16], PartitionId(0)), batch(7)), (([1; 16], PartitionId(1)), batch(i64::MAX))];
        let bytes = encode(&entries);
        assert_eq!(bytes.len(), HEADER_BYTES + 2 * ENTRY_BYTES);
        assert_eq!(decode(&bytes).unwrap(), entries);
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!((decode(&flipped), decode(&bytes[..bit / 8])), (None, None), "bit {bit}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_content_is_refused_or_encodes_to_the_same_bytes(
            body in prop::collection::vec(any::<u8>(), 0..4 * ENTRY_BYTES)
        ) {
            let bytes = [&MAGIC[..], &crc32c::crc32c(&body).to_be_bytes()[..], &body[..]].concat();
            prop_assert!(decode(&bytes).is_none_or(|entries| encode(&entries) == bytes));
        }
    }
}
