//! A file with one entry for each segment or log of a data directory. It holds what Kafka's format has no place for.
//!
//! Numbers are big-endian:
//!
//! ```text
//!   magic (4 bytes)  crc32c of all that follows     then, repeated and sorted:
//!   topic id (16 bytes)  partition (4)  the entry
//! ```
//! A missing or damaged file means that nothing is known.

use crate::log::Log;
use crate::state_file::{self, StateFileError};
use crate::storage::Storage;
use parking_lot::Mutex;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use thalweg_types::{Offset, PartitionId, TopicId, crc32c};

/// Bytes of the magic and the checksum.
const HEADER_BYTES: usize = 8;
/// Bytes of a topic id and a partition.
const OWNER_BYTES: usize = 20;
/// The most segments in the file. Nothing is known about further segments.
const MAX_ENTRIES: usize = 1 << 20;

/// What a checkpoint knows about one segment. Entries sort by the segment's base offset.
pub(crate) trait SegmentEntry: Copy + Ord {
    /// The name of the file in a data directory.
    const FILE_NAME: &'static str;
    const MAGIC: [u8; 4];
    /// The size of an encoded entry.
    const BYTES: usize;

    /// The entries of a log that a crash cannot make wrong.
    fn stable_in(log: &Log) -> Vec<Self>;
    /// The last offset that the entry describes.
    fn last_offset(&self) -> Offset;
    fn encode(&self, out: &mut Vec<u8>);
    /// `None` if there are too few bytes.
    fn decode(bytes: &[u8]) -> Option<Self>;
}

/// The bytes of a topic id, and a partition.
type Owner = ([u8; 16], PartitionId);

/// The file of one data directory.
pub(crate) struct SegmentCheckpoint<E> {
    storage: Arc<dyn Storage>,
    dir: PathBuf,
    /// The entries on disk. `None` if they are unknown. The lock also makes sure that an older state never
    /// replaces a newer one.
    stored: Mutex<Option<Vec<(Owner, E)>>>,
}

impl<E: SegmentEntry> SegmentCheckpoint<E> {
    /// Does no I/O. Nothing is known before [`SegmentCheckpoint::load`].
    pub fn new(storage: Arc<dyn Storage>, dir: &Path) -> Self {
        SegmentCheckpoint { storage, dir: dir.to_owned(), stored: Mutex::default() }
    }

    /// Reads the file. A file that cannot be read is ignored.
    pub fn load(&self) {
        let (path, most) = (self.path(), (HEADER_BYTES + MAX_ENTRIES * (OWNER_BYTES + E::BYTES)) as u64);
        let entries = match state_file::read_up_to(&*self.storage, &path, most) {
            Ok(None) => Ok(Vec::new()),
            Ok(Some(bytes)) => decode(&bytes).ok_or_else(|| format!("{} is damaged", path.display())),
            Err(err) => Err(err.to_string()),
        };
        *self.stored.lock() = entries.inspect_err(|error| tracing::warn!(error, "checkpoint ignored")).ok();
    }

    /// The stored entries of a partition, sorted by offset.
    pub fn of(&self, topic_id: TopicId, partition: PartitionId) -> Vec<E> {
        let stored = self.stored.lock();
        entries_of(stored.as_deref().unwrap_or_default(), (topic_id.0, partition)).collect()
    }

    /// Whether the file may describe records of the partition at or above `offset`.
    pub fn may_reach(&self, topic_id: TopicId, partition: PartitionId, offset: Offset) -> bool {
        let reaches =
            |all| entries_of(all, (topic_id.0, partition)).any(|entry: E| entry.last_offset() >= offset);
        self.stored.lock().as_deref().is_none_or(reaches)
    }

    /// Stores the stable entries of the logs. Does no I/O if they have not changed.
    pub fn write(&self, logs: impl FnOnce() -> Vec<Arc<Log>>) -> Result<(), StateFileError> {
        let mut stored = self.stored.lock();
        let mut entries = Vec::new();
        for log in logs() {
            let Some(topic_id) = log.topic_id() else { continue };
            let owner = (topic_id.0, log.topic_partition().partition);
            entries.extend(E::stable_in(&log).into_iter().map(|entry| (owner, entry)));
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

    /// Removes the entries of records that are gone, because other records may get their offsets. Deletes the
    /// whole file if it cannot be written.
    pub fn forget_removed(&self, logs: impl FnOnce() -> Vec<Arc<Log>>) -> Result<(), StateFileError> {
        self.write(logs).or_else(|_| self.remove())
    }

    /// Deletes the file. This needs no free space.
    fn remove(&self) -> Result<(), StateFileError> {
        let (mut stored, path) = (self.stored.lock(), self.path());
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
        self.dir.join(E::FILE_NAME)
    }
}

fn entries_of<E: Copy>(entries: &[(Owner, E)], owner: Owner) -> impl Iterator<Item = E> {
    let first = entries.partition_point(|(other, _)| *other < owner);
    entries[first..].iter().take_while(move |(other, _)| *other == owner).map(|(_, entry)| *entry)
}

fn encode<E: SegmentEntry>(entries: &[(Owner, E)]) -> Vec<u8> {
    let mut body = Vec::with_capacity(entries.len() * (OWNER_BYTES + E::BYTES));
    for ((topic_id, partition), entry) in entries {
        body.extend_from_slice(topic_id);
        body.extend_from_slice(&partition.get().to_be_bytes());
        entry.encode(&mut body);
    }
    [&E::MAGIC[..], &crc32c::of(&body).to_be_bytes()[..], &body[..]].concat()
}

/// `None` if the bytes are damaged or have another format.
fn decode<E: SegmentEntry>(bytes: &[u8]) -> Option<Vec<(Owner, E)>> {
    let (crc, body) = bytes.strip_prefix(&E::MAGIC)?.split_first_chunk()?;
    if u32::from_be_bytes(*crc) != crc32c::of(body) {
        return None;
    }
    let entries: Vec<(Owner, E)> =
        body.chunks(OWNER_BYTES + E::BYTES).map(decode_entry).collect::<Option<_>>()?;
    entries.is_sorted().then_some(entries)
}

fn decode_entry<E: SegmentEntry>(bytes: &[u8]) -> Option<(Owner, E)> {
    let (topic_id, rest) = bytes.split_first_chunk()?;
    let (partition, rest) = rest.split_first_chunk()?;
    Some(((*topic_id, PartitionId(i32::from_be_bytes(*partition))), E::decode(rest)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::first_batches::FirstBatch;
    use crate::summary::SegmentSummary;
    use proptest::prelude::*;
    use thalweg_types::LeaderEpoch;

    /// Whether the entries in `body` are refused, or encode to the same bytes.
    fn is_refused_or_same<E: SegmentEntry>(body: &[u8]) -> bool {
        let bytes = [&E::MAGIC[..], &crc32c::of(body).to_be_bytes()[..], body].concat();
        decode::<E>(&bytes).is_none_or(|entries| encode(&entries) == bytes)
    }

    #[test]
    fn the_file_reads_back_and_every_flipped_bit_or_cut_is_refused() {
        let batch = |offset| FirstBatch { offset: Offset(offset), epoch: LeaderEpoch(3), crc: 0xdead_beef };
        let entries = [(([1; 16], PartitionId(0)), batch(7)), (([1; 16], PartitionId(1)), batch(i64::MAX))];
        let bytes = encode(&entries);
        assert_eq!(bytes.len(), HEADER_BYTES + 2 * 36);
        assert_eq!(decode::<FirstBatch>(&bytes).unwrap(), entries);
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(
                (decode::<FirstBatch>(&flipped), decode::<FirstBatch>(&bytes[..bit / 8])),
                (None, None),
                "bit {bit}"
            );
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_content_is_refused_or_encodes_to_the_same_bytes(
            body in prop::collection::vec(any::<u8>(), 0..230)
        ) {
            prop_assert!(is_refused_or_same::<FirstBatch>(&body) && is_refused_or_same::<SegmentSummary>(&body));
        }
    }
}
