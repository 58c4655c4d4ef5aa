//! Message ids, by which a leader recognises repeated records (design/writes.md).
//!
//! A producer sends [`ID_HEADER`]. The leader replaces it with [`STORED_ID_HEADER`] and [`STORED_AT_HEADER`].
//! So a copy of a stored record, such as a dead letter, is never taken for a repeat.

use crate::batch::{Header, RecordView};
use crate::{Offset, Timestamp, crc32c};
use std::collections::BTreeMap;
use std::fmt;
use std::num::{NonZeroU32, NonZeroU64};

/// The header with which a producer asks for deduplication.
pub const ID_HEADER: &str = "thalweg-message-id";
/// The header with the message id of a stored record.
pub const STORED_ID_HEADER: &str = "thalweg-stored-id";
/// The header with the time and offset at which the id was stored: `MILLISECONDS@OFFSET`.
pub const STORED_AT_HEADER: &str = "thalweg-stored-at";
/// The header with the [`IdFingerprint`] that accompanies [`ID_HEADER`].
pub const FINGERPRINT_HEADER: &str = "thalweg-fingerprint";
/// The header with the [`IdFingerprint`] that accompanies [`STORED_ID_HEADER`].
pub const STORED_FINGERPRINT_HEADER: &str = "thalweg-stored-fingerprint";
/// The names of all headers of this module.
const HEADERS: [&str; 5] =
    [ID_HEADER, STORED_ID_HEADER, STORED_AT_HEADER, FINGERPRINT_HEADER, STORED_FINGERPRINT_HEADER];
/// The longest id, in bytes. A message id also serves as the id of a delayed record.
pub const MAX_ID_BYTES: usize = crate::delay::MAX_ID_BYTES;

/// The longest id of a request or file, in bytes. It leaves room for the number of a record.
pub const MAX_REQUEST_ID_BYTES: usize = MAX_ID_BYTES - " (record 100000)".len();

/// The value of [`ID_HEADER`] is not valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a message id ({ID_HEADER}) is UTF-8 text of 1 to {MAX_ID_BYTES} bytes")]
pub struct InvalidId;

/// The reason for refusing a record whose fingerprint contradicts that of the first record with its id.
pub const ID_REUSED: &str = "the message id or Idempotency-Key was already used for other records; repeat the first \
                             write unchanged, or send only the records that it has not stored, with a new id";

/// The reason for refusing the repeat of a delayed write whose record no longer waits.
pub const WRITE_ENDED: &str = "the same delayed record with this message id was cancelled or replaced, so it is \
                               not stored again; to set it again, use a new message id";

/// A summary of the record that a [`numbered`] id stands for. Such an id only names a line, so another request
/// or file with the same id would otherwise pass for a repeat.
///
/// Its text is `CHECKSUM[/RECORDS][@POSITION]`, with the checksum in hexadecimal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IdFingerprint {
    /// Covers the key and the value. A repeat can have other headers and another timestamp.
    checksum: NonZeroU32,
    /// The number of records in the request. It tells a request from a part of it that has equal records.
    records: Option<NonZeroU32>,
    /// The record's number among those of its request that go to the same partition, from 1. Unlike the number in
    /// the id, it stays the same if lines for other partitions are deleted, added or moved.
    position: Option<NonZeroU64>,
}

impl IdFingerprint {
    /// The fingerprint of one record among `records`. A stream does not know that number.
    pub fn of(key: Option<&[u8]>, value: Option<&[u8]>, records: Option<usize>) -> IdFingerprint {
        let checksum = [key, value].into_iter().fold(0, |checksum, bytes| {
            let length = bytes.map_or(u64::MAX, |bytes| bytes.len() as u64);
            crc32c::append(crc32c::append(checksum, &length.to_be_bytes()), bytes.unwrap_or_default())
        });
        IdFingerprint {
            checksum: NonZeroU32::new(checksum).unwrap_or(NonZeroU32::MIN),
            records: records.and_then(|records| NonZeroU32::new(records.try_into().ok()?)),
            position: None,
        }
    }

    /// The fingerprint for a copy of the record that is in another partition.
    pub fn without_position(self) -> IdFingerprint {
        IdFingerprint { position: None, ..self }
    }

    /// The name of the position of the record with this `id`. A partition remembers the record under that name too,
    /// and looks it up first. It equals no id, because it is not UTF-8.
    pub fn position_name(self, id: &[u8]) -> Option<Vec<u8>> {
        let position = self.position?.get().to_be_bytes();
        let request = unnumbered(str::from_utf8(id).ok()?);
        Some([b"\xff".as_slice(), &position, request.as_bytes()].concat())
    }

    /// Whether two records have positions. Then only these say whether one repeats the other, and not their ids.
    pub fn both_have_positions(first: Option<IdFingerprint>, second: Option<IdFingerprint>) -> bool {
        first.zip(second).is_some_and(|(first, second)| first.position.is_some() && second.position.is_some())
    }

    /// The fingerprint that a producer has given to a record with these headers.
    pub fn requested<'a>(headers: impl Iterator<Item = Header<'a>>) -> Option<IdFingerprint> {
        IdFingerprint::parse(last_value(headers, FINGERPRINT_HEADER)?)
    }

    /// The fingerprint of a stored record with these headers.
    pub fn stored<'a>(headers: impl Iterator<Item = Header<'a>>) -> Option<IdFingerprint> {
        IdFingerprint::parse(last_value(headers, STORED_FINGERPRINT_HEADER)?)
    }

    /// Whether two records with the same id are known to differ. Without a fingerprint, only the id counts.
    pub fn differ(first: Option<IdFingerprint>, second: Option<IdFingerprint>) -> bool {
        let Some((first, second)) = first.zip(second) else { return false };
        first.checksum != second.checksum
            || first.records.zip(second.records).is_some_and(|(first, second)| first != second)
    }

    fn parse(value: &[u8]) -> Option<IdFingerprint> {
        let text = str::from_utf8(value).ok()?;
        let (text, position) = match text.split_once('@') {
            Some((text, position)) => (text, Some(position.parse().ok()?)),
            None => (text, None),
        };
        let (checksum, records) = match text.split_once('/') {
            Some((checksum, records)) => (checksum, Some(records.parse().ok()?)),
            None => (text, None),
        };
        let checksum = NonZeroU32::new(u32::from_str_radix(checksum, 16).ok()?)?;
        Some(IdFingerprint { checksum, records, position })
    }
}

impl fmt::Display for IdFingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.checksum)?;
        self.records.map_or(Ok(()), |records| write!(f, "/{records}"))?;
        self.position.map_or(Ok(()), |position| write!(f, "@{position}"))
    }
}

/// Gives the records of one request or file their positions in their partitions.
///
/// The sender must store no record of a partition after one that has failed. Each partition then has the first
/// records of its sequence, and a changed repeat either continues that sequence or contradicts it.
#[derive(Debug, Default)]
pub struct IdPositions {
    counts: BTreeMap<Option<i32>, u64>,
}

impl IdPositions {
    /// The text of the fingerprint of the next record for `partition`. That is `None` if all records go to one
    /// partition, which the sender does not know.
    pub fn next_fingerprint(&mut self, fingerprint: IdFingerprint, partition: Option<i32>) -> String {
        let count = self.counts.entry(partition).or_default();
        *count += 1;
        IdFingerprint { position: NonZeroU64::new(*count), ..fingerprint }.to_string()
    }
}

/// The [`FINGERPRINT_HEADER`] with the text of an [`IdFingerprint`].
pub fn fingerprint_header(text: &str) -> Header<'_> {
    Header { key: FINGERPRINT_HEADER.as_bytes(), value: Some(text.as_bytes()) }
}

/// The [`STORED_FINGERPRINT_HEADER`] with the text of an [`IdFingerprint`].
pub fn stored_fingerprint_header(text: &str) -> Header<'_> {
    Header { key: STORED_FINGERPRINT_HEADER.as_bytes(), value: Some(text.as_bytes()) }
}

/// A record that was not stored, because its partition has its message id already.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Repeat {
    /// The record's index in its batch.
    pub index: u32,
    /// The offset of the first record with this id.
    pub first: Offset,
}

impl Repeat {
    /// The offset of the first write, if the record with this index is in `repeats`, which are sorted.
    pub fn find(repeats: &[Repeat], index: u32) -> Option<Offset> {
        let found = repeats.binary_search_by_key(&index, |repeat| repeat.index).ok()?;
        Some(repeats[found].first)
    }

    /// The offset of an earlier write, if a batch of `count` records repeats it record by record.
    pub fn of_whole_batch(repeats: &[Repeat], count: usize) -> Option<Offset> {
        let base = repeats.first()?.first;
        let is_in_order = |repeat: &Repeat| repeat.first == base.advance(repeat.index.into());
        (repeats.len() == count && repeats.iter().all(is_in_order)).then_some(base)
    }
}

/// The id that a producer has given to a record with these headers. The last header counts.
#[inline]
pub fn requested<'a>(headers: impl Iterator<Item = Header<'a>>) -> Result<Option<&'a str>, InvalidId> {
    let Some(value) = last_value(headers, ID_HEADER) else { return Ok(None) };
    match str::from_utf8(value) {
        Ok(id) if (1..=MAX_ID_BYTES).contains(&id.len()) => Ok(Some(id)),
        _ => Err(InvalidId),
    }
}

/// The id of a stored record, and the time of its append. `None` also for a copy, whose headers name the
/// offset of its original.
pub fn stored<'a>(record: &RecordView<'a>) -> Option<(&'a [u8], Timestamp)> {
    let (time, offset) = parse_stored_at(last_value(record.headers.iter(), STORED_AT_HEADER)?)?;
    let id = last_value(record.headers.iter(), STORED_ID_HEADER)?;
    (offset == record.offset).then_some((id, time))
}

/// Parses the value of [`STORED_AT_HEADER`].
pub fn parse_stored_at(value: &[u8]) -> Option<(Timestamp, Offset)> {
    let (time, offset) = str::from_utf8(value).ok()?.split_once('@')?;
    Some((Timestamp(time.parse().ok()?), Offset(offset.parse().ok()?)))
}

/// The value of [`STORED_AT_HEADER`].
pub(crate) fn stored_at(time: Timestamp, offset: Offset) -> String {
    format!("{time}@{offset}")
}

/// Whether this is one of the headers of this module.
pub fn is_own(header: &Header<'_>) -> bool {
    HEADERS.iter().any(|name| header.key == name.as_bytes())
}

/// The id of the record with this index, if a whole request or file has one `id`.
pub fn numbered(id: &str, index: usize) -> String {
    if index == 0 { id.to_owned() } else { format!("{id} (record {})", index + 1) }
}

/// The id of the request or file from which [`numbered`] has made `id`. Other ids stay as they are.
pub fn unnumbered(id: &str) -> &str {
    match id.strip_suffix(')').and_then(|rest| rest.rsplit_once(" (record ")) {
        Some((plain, number)) if !plain.is_empty() && number.parse::<usize>().is_ok() => plain,
        _ => id,
    }
}

/// The value of the last header with this name. A null value counts as empty.
#[inline]
fn last_value<'a>(headers: impl Iterator<Item = Header<'a>>, name: &str) -> Option<&'a [u8]> {
    let last = headers.filter(|header| header.key == name.as_bytes()).last()?;
    Some(last.value.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fingerprints_differ_by_key_value_and_number_of_records() {
        let sent = |key: Option<&str>, value: Option<&str>, records| {
            let fingerprint = IdFingerprint::of(key.map(str::as_bytes), value.map(str::as_bytes), records);
            IdFingerprint::requested([fingerprint_header(&fingerprint.to_string())].into_iter())
        };
        let first = sent(Some("k"), Some(""), Some(2));
        for same in [first, sent(Some("k"), Some(""), None), None] {
            assert!(!IdFingerprint::differ(first, same));
        }
        for other in
            [sent(Some("k"), None, None), sent(Some(""), Some("k"), None), sent(Some("k"), Some(""), Some(1))]
        {
            assert!(IdFingerprint::differ(first, other));
        }
    }

    #[test]
    fn a_position_has_the_same_name_whatever_the_number_of_its_line() {
        let mut positions = IdPositions::default();
        let mut next = |partition| {
            let text = positions.next_fingerprint(IdFingerprint::of(None, None, Some(3)), Some(partition));
            IdFingerprint::requested([fingerprint_header(&text)].into_iter()).unwrap()
        };
        let [first, second, elsewhere] = [0, 0, 1].map(&mut next);
        assert!(first.position_name(b"id").is_some());
        assert_eq!(first.position_name(b"id"), elsewhere.position_name(b"id (record 3)"));
        assert_ne!(first.position_name(b"id"), second.position_name(b"id"));
        assert_ne!(first.position_name(b"id"), first.position_name(b"other"));
        assert_eq!(first.without_position().position_name(b"id"), None);
    }

    #[test]
    fn an_id_is_short_text_and_the_last_one_counts() {
        let header = |value: Option<&'static [u8]>| Header { key: ID_HEADER.as_bytes(), value };
        assert_eq!(requested(std::iter::empty()), Ok(None));
        assert_eq!(requested([header(Some(b"a")), header(Some(b"b"))].into_iter()), Ok(Some("b")));
        for invalid in [header(None), header(Some(b"")), header(Some(b"\xff")), header(Some(&[b'x'; 250]))] {
            assert_eq!(requested([invalid].into_iter()), Err(InvalidId));
        }
    }
}
