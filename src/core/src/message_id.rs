//! Message ids, by which a leader recognises repeated records (ADR 59).
//!
//! A producer sends [`ID_HEADER`]. The leader replaces it with [`STORED_ID_HEADER`] and [`STORED_AT_HEADER`].
//! So a copy of a stored record, such as a dead letter, is never taken for a repeat.

use crate::batch::{Header, RecordView};
use crate::{Offset, Timestamp};

/// The header with which a producer asks for deduplication.
pub const ID_HEADER: &str = "thalweg-message-id";
/// The header with the message id of a stored record.
pub const STORED_ID_HEADER: &str = "thalweg-stored-id";
/// The header with the time and offset at which the id was stored: `MILLISECONDS@OFFSET`.
pub const STORED_AT_HEADER: &str = "thalweg-stored-at";
/// The longest id, in bytes. A message id also serves as the id of a delayed record.
pub const MAX_ID_BYTES: usize = crate::delay::MAX_ID_BYTES;

/// The value of [`ID_HEADER`] is not valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a message id ({ID_HEADER}) is UTF-8 text of 1 to {MAX_ID_BYTES} bytes")]
pub struct InvalidId;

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

/// Whether this is one of the three headers of this module.
pub(crate) fn is_own(header: &Header<'_>) -> bool {
    [ID_HEADER, STORED_ID_HEADER, STORED_AT_HEADER].iter().any(|name| header.key == name.as_bytes())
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
    fn an_id_is_short_text_and_the_last_one_counts() {
        let header = |value: Option<&'static [u8]>| Header { key: ID_HEADER.as_bytes(), value };
        assert_eq!(requested(std::iter::empty()), Ok(None));
        assert_eq!(requested([header(Some(b"a")), header(Some(b"b"))].into_iter()), Ok(Some("b")));
        for invalid in [header(None), header(Some(b"")), header(Some(b"\xff")), header(Some(&[b'x'; 250]))] {
            assert_eq!(requested([invalid].into_iter()), Err(InvalidId));
        }
    }
}
