//! The format of the frames in a journal file.
//!
//! ```text
//!   "TWJ1"  crc32c of all that follows  generation  frame number  bytes that follow     then, repeated:
//!    4       4                           8           4             4
//!
//!   length of the name  <topic>-<partition>  start offset of the records   bytes  record batches
//!    2                   ..                   8, -1: forget the log         4      ..
//! ```
//!
//! Numbers are big-endian.

use crate::storage::LogFile;
use std::io;
use thalweg_types::{Offset, TopicPartition, crc32c};

const MAGIC: [u8; 4] = *b"TWJ1";
/// Length of a frame's header in bytes.
const HEADER_BYTES: usize = 24;
/// Bytes at the start of a frame that the checksum does not cover.
const UNCHECKED_BYTES: usize = 8;
/// This value instead of an offset means: ignore all earlier records of the log.
const FORGET: i64 = -1;
/// The largest size of a frame in bytes, without the last entry's name.
const MAX_FRAME_BYTES: usize = 8 << 20;
/// The most bytes that the name and the numbers of one entry add.
const MAX_NAME_BYTES: usize = 1 << 10;
/// Bytes that are searched at a time for frames after a damaged one.
const SEARCH_BYTES: usize = 64 << 10;

/// Journaled records of one log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct JournaledRecords {
    /// The log's end before these records.
    pub from: Offset,
    /// Whole batches, exactly as in the segment.
    pub batches: Vec<u8>,
}

/// A frame that is being filled.
#[derive(Debug)]
pub(crate) struct Frame {
    bytes: Vec<u8>,
    partitions: Vec<TopicPartition>,
}

impl Default for Frame {
    fn default() -> Frame {
        Frame { bytes: vec![0; HEADER_BYTES], partitions: Vec::new() }
    }
}

impl Frame {
    pub fn is_empty(&self) -> bool {
        self.bytes.len() == HEADER_BYTES
    }

    /// The logs whose records are in the frame.
    pub fn partitions(&self) -> &[TopicPartition] {
        &self.partitions
    }

    /// Removes all entries and keeps the allocated memory.
    pub fn clear(&mut self) {
        self.bytes.truncate(HEADER_BYTES);
        self.partitions.clear();
    }

    /// Adds `len` bytes of batches, which `read` must fill in. After an error, or if the frame is full, the
    /// frame does not change.
    pub fn add(
        &mut self,
        partition: &TopicPartition,
        from: Offset,
        len: usize,
        read: impl FnOnce(&mut [u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let before = self.bytes.len();
        if before + len > MAX_FRAME_BYTES {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
        self.name(partition, from.get(), len);
        let at = self.bytes.len();
        self.bytes.resize(at + len, 0);
        read(&mut self.bytes[at..]).inspect_err(|_| self.bytes.truncate(before))?;
        self.partitions.push(partition.clone());
        Ok(())
    }

    /// Adds an entry that cancels the records of a log in earlier frames.
    pub fn forget(&mut self, partition: &TopicPartition) {
        self.name(partition, FORGET, 0);
    }

    fn name(&mut self, partition: &TopicPartition, from: i64, len: usize) {
        let name = partition.to_string();
        // A topic's name has at most 249 bytes, and a frame has fewer than 4 GiB.
        self.bytes.extend_from_slice(&(name.len() as u16).to_be_bytes());
        self.bytes.extend_from_slice(name.as_bytes());
        self.bytes.extend_from_slice(&from.to_be_bytes());
        self.bytes.extend_from_slice(&(len as u32).to_be_bytes());
    }

    /// Completes the header and returns the frame's bytes.
    pub fn seal(&mut self, generation: u64, number: u32) -> &[u8] {
        let len = (self.bytes.len() - HEADER_BYTES) as u32;
        self.bytes[..4].copy_from_slice(&MAGIC);
        self.bytes[8..16].copy_from_slice(&generation.to_be_bytes());
        self.bytes[16..20].copy_from_slice(&number.to_be_bytes());
        self.bytes[20..24].copy_from_slice(&len.to_be_bytes());
        let crc = crc32c::of(&self.bytes[UNCHECKED_BYTES..]);
        self.bytes[4..8].copy_from_slice(&crc.to_be_bytes());
        &self.bytes
    }
}

/// The header of a frame.
struct Header {
    crc: u32,
    generation: u64,
    number: u32,
    len: usize,
}

impl Header {
    fn parse(bytes: &[u8; HEADER_BYTES]) -> Option<Header> {
        let (magic, rest) = bytes.split_first_chunk::<4>()?;
        let (crc, rest) = rest.split_first_chunk()?;
        let (generation, rest) = rest.split_first_chunk()?;
        let (number, rest) = rest.split_first_chunk()?;
        let len = u32::from_be_bytes(rest.try_into().ok()?) as usize;
        (*magic == MAGIC && len <= MAX_FRAME_BYTES + MAX_NAME_BYTES).then_some(Header {
            crc: u32::from_be_bytes(*crc),
            generation: u64::from_be_bytes(*generation),
            number: u32::from_be_bytes(*number),
            len,
        })
    }
}

/// Reads the frames of one generation from a file.
pub(super) struct FrameReader<'a> {
    file: &'a dyn LogFile,
    len: u64,
    position: u64,
    generation: Option<u64>,
    number: u32,
}

/// One entry of a frame: records of a log, or `None` if earlier records must be ignored.
type FrameEntry = (TopicPartition, Option<JournaledRecords>);

impl<'a> FrameReader<'a> {
    pub fn new(file: &'a dyn LogFile) -> io::Result<FrameReader<'a>> {
        Ok(FrameReader { file, len: file.len()?, position: 0, generation: None, number: 0 })
    }

    /// The generation of the frames. `None` before the first frame was read.
    pub fn generation(&self) -> Option<u64> {
        self.generation
    }

    /// The next frame. `None` if no whole frame follows.
    pub fn next(&mut self) -> io::Result<Option<Vec<FrameEntry>>> {
        let is_next = |header: &Header| {
            header.number == self.number
                && self.generation.is_none_or(|generation| header.generation == generation)
        };
        let Some((header, payload)) = self.frame_at(self.position, is_next)? else { return Ok(None) };
        let Some(entries) = parse(&payload) else { return Ok(None) };
        self.generation = Some(header.generation);
        self.position += (HEADER_BYTES + payload.len()) as u64;
        self.number += 1;
        Ok(Some(entries))
    }

    /// The frame at `position`, if it is undamaged and `is_wanted` accepts its header.
    fn frame_at(
        &self,
        position: u64,
        is_wanted: impl Fn(&Header) -> bool,
    ) -> io::Result<Option<(Header, Vec<u8>)>> {
        let mut start = [0; HEADER_BYTES];
        if position + HEADER_BYTES as u64 > self.len {
            return Ok(None);
        }
        self.file.read_exact_at(&mut start, position)?;
        let Some(header) = Header::parse(&start).filter(is_wanted) else { return Ok(None) };
        let at = position + HEADER_BYTES as u64;
        if at + header.len as u64 > self.len {
            return Ok(None);
        }
        let mut payload = vec![0; header.len];
        self.file.read_exact_at(&mut payload, at)?;
        let crc = crc32c::append(crc32c::of(&start[UNCHECKED_BYTES..]), &payload);
        Ok((crc == header.crc).then_some((header, payload)))
    }

    /// Whether a later frame of the same generation exists after the last frame that could be read. Then a
    /// frame is damaged. A crash cannot cause this, because each frame is written only when the previous one
    /// is stable. If the first frame is incomplete, the result is false: the crash may have happened while
    /// the file was started again.
    pub fn is_damaged(&self) -> io::Result<bool> {
        let mut chunk = vec![0; SEARCH_BYTES + MAGIC.len()];
        let mut at = self.position;
        while at < self.len {
            let part = usize::try_from(self.len - at).unwrap_or(usize::MAX).min(chunk.len());
            self.file.read_exact_at(&mut chunk[..part], at)?;
            let is_later =
                |later: &Header| self.generation == Some(later.generation) && later.number > self.number;
            // Most of the file may be zeros, which can be skipped quickly.
            let searched = if chunk[..part].contains(&MAGIC[0]) { &chunk[..part] } else { &[] };
            let found = searched.windows(MAGIC.len()).enumerate().filter(|(_, bytes)| **bytes == MAGIC);
            for (i, _) in found {
                if self.frame_at(at + i as u64, is_later)?.is_some() {
                    return Ok(true);
                }
            }
            // Search the last bytes of the chunk again, because a frame may begin there.
            at += SEARCH_BYTES as u64;
        }
        Ok(false)
    }
}

/// Parses the content of a frame. `None` if it is malformed.
fn parse(mut rest: &[u8]) -> Option<Vec<FrameEntry>> {
    let mut entries = Vec::new();
    while !rest.is_empty() {
        let (len, after) = rest.split_first_chunk()?;
        let (name, after) = after.split_at_checked(usize::from(u16::from_be_bytes(*len)))?;
        let (from, after) = after.split_first_chunk()?;
        let (len, after) = after.split_first_chunk()?;
        let (batches, after) = after.split_at_checked(u32::from_be_bytes(*len) as usize)?;
        let partition = std::str::from_utf8(name).ok()?.parse().ok()?;
        let from = i64::from_be_bytes(*from);
        let piece =
            (from != FORGET).then(|| JournaledRecords { from: Offset(from), batches: batches.to_vec() });
        entries.push((partition, piece));
        rest = after;
    }
    Some(entries)
}
