//! The time and the id that a producer asks for.

use super::{MAX_DUE, TimeRange};
use crate::batch::Header;
use crate::units::parse_duration;
use crate::{Timestamp, crc32c};

/// The header with a delay: a number with a unit. In a write with the delay option, a bare number counts milliseconds.
pub const AFTER_HEADER: &str = "thalweg-delay";
/// The header with a time, in milliseconds since the Unix epoch.
pub const AT_HEADER: &str = "thalweg-deliver-at";
/// The header with the id of a record. Each delivered record has it.
pub const ID_HEADER: &str = "thalweg-delay-id";
/// Ends the value of [`AFTER_HEADER`] or [`AT_HEADER`] if the record replaces the waiting records that have its key and
/// its id. It is no header of its own, because a broker that cannot replace would ignore that.
pub const REPLACE_SUFFIX: &str = ";replace";
/// The header of a delivered record that tells when it was due, in milliseconds since the Unix epoch.
pub const DUE_HEADER: &str = "thalweg-due-ms";
/// The header of a delivered record with the timestamp that its producer gave it.
pub const TIMESTAMP_HEADER: &str = "thalweg-timestamp-ms";

/// The longest delay in milliseconds: 366 days.
pub const MAX_DELAY_MS: u64 = 366 * 86_400_000;
/// The longest id, in bytes.
pub const MAX_ID_BYTES: usize = 249;

/// A time in 2001. A smaller number probably counts seconds, and would be due at once.
const MIN_TIME: Timestamp = Timestamp(1_000_000_000_000);
/// The length of an [`id_prefix`].
const PREFIX_LEN: usize = 17;

/// When a record is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Due {
    /// So many milliseconds after it is stored.
    After(u64),
    /// At this time.
    At(Timestamp),
}

/// The time and the id of a record, as far as they are named.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Delay<'a> {
    /// When it is due.
    pub due: Option<Due>,
    /// The id by which it can be cancelled.
    pub id: Option<&'a str>,
    /// Whether it replaces the waiting records that have its key and its id.
    pub replaces: bool,
}

/// Why a delay is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DelayError {
    /// The value of [`AFTER_HEADER`] is not valid.
    #[error("the header {AFTER_HEADER} must be a duration with a unit, such as 500ms, 10m or 1h30m")]
    NoDuration,
    /// The value of [`AT_HEADER`] is not valid.
    #[error("the header {AT_HEADER} must be a text with the milliseconds since the Unix epoch")]
    NoTime,
    /// A record has both headers.
    #[error("name either a delay ({AFTER_HEADER}) or a time ({AT_HEADER}), not both")]
    DelayAndTime,
    /// A record has neither, and its request has no default.
    #[error("name a delay or a time")]
    NoDelayOrTime,
    /// The id is not valid.
    #[error("the id of a delayed record is UTF-8 text of 1 to {MAX_ID_BYTES} bytes")]
    BadId,
    /// A replacing record lacks its key or its id.
    #[error("a record needs a key and a delay id to replace the waiting record that has them")]
    NoKeyOrId,
    /// The record would wait for more than [`MAX_DELAY_MS`].
    #[error("a record can be delayed by at most 366 days")]
    TooFar,
    /// The time is before 2001.
    #[error("the time {0} is before the year 2001; count milliseconds since the Unix epoch, not seconds")]
    TooOld(Timestamp),
    /// The end of a delay is not known. This may pass.
    #[error(
        "a clock in the cluster is wrong, so the end of the delay is not known; see `thalweg cluster health`"
    )]
    WrongClock,
}

impl<'a> Delay<'a> {
    /// Whether a record with these headers names a delay or a time.
    pub fn is_named(mut headers: impl Iterator<Item = Header<'a>>) -> bool {
        headers.any(|header| header.key == AFTER_HEADER.as_bytes() || header.key == AT_HEADER.as_bytes())
    }

    /// Whether the header names a delay or a time, and asks to replace records.
    pub fn asks_to_replace(header: Header<'_>) -> bool {
        let is_due = header.key == AFTER_HEADER.as_bytes() || header.key == AT_HEADER.as_bytes();
        is_due && header.value.is_some_and(|value| value.ends_with(REPLACE_SUFFIX.as_bytes()))
    }

    /// Checks that a delay among these headers has a unit. People who write `30` often mean seconds.
    pub fn check_unit(headers: impl Iterator<Item = Header<'a>>) -> Result<(), DelayError> {
        for header in headers.filter(|header| header.key == AFTER_HEADER.as_bytes()) {
            let text = String::from_utf8_lossy(header.value.unwrap_or_default());
            parse_duration(without_suffix(&text)).map_err(|_| DelayError::NoDuration)?;
        }
        Ok(())
    }

    /// Whether the header is one of those that delay a record, or that a delivery adds.
    pub fn is_own(header: &Header<'_>) -> bool {
        let names = [AFTER_HEADER, AT_HEADER, ID_HEADER, DUE_HEADER, TIMESTAMP_HEADER];
        names.iter().any(|name| header.key == name.as_bytes())
    }

    /// The delay of a record with these headers. `self` is that of its request. If that has a time, the headers do not
    /// count: they may be left from an earlier delay. The last header of a name counts.
    /// The default id is the message id, so that a repeat is answered with the id of the first record.
    /// It has no record number, so that one cancellation reaches all records of a request.
    pub fn of(self, headers: impl Iterator<Item = Header<'a>>) -> Result<Delay<'a>, DelayError> {
        let (mut after, mut at, mut id) = (None, None, self.id);
        let mut replaces = self.replaces;
        let mut message_id = None;
        for header in headers {
            let text = || str::from_utf8(header.value?).ok();
            if header.key == crate::message_id::ID_HEADER.as_bytes() {
                message_id = text().map(crate::message_id::unnumbered);
            } else if self.due.is_some() {
                continue;
            } else if header.key == AFTER_HEADER.as_bytes() {
                let millis = text().map(without_suffix).and_then(parse_millis);
                after = Some(Due::After(millis.ok_or(DelayError::NoDuration)?));
                replaces = self.replaces || Delay::asks_to_replace(header);
            } else if header.key == AT_HEADER.as_bytes() {
                let millis = text().and_then(|text| without_suffix(text).trim().parse().ok());
                at = Some(Due::At(Timestamp(millis.ok_or(DelayError::NoTime)?)));
                replaces = self.replaces || Delay::asks_to_replace(header);
            } else if header.key == ID_HEADER.as_bytes() {
                id = Some(text().ok_or(DelayError::BadId)?);
            }
        }
        match after.and(at) {
            Some(_) => Err(DelayError::DelayAndTime),
            None => Delay { due: after.or(at).or(self.due), id: id.or(message_id), replaces }.checked(),
        }
    }

    /// Checks all that does not depend on the present time.
    pub fn checked(self) -> Result<Delay<'a>, DelayError> {
        match self.due {
            _ if self.id.is_some_and(|id| !(1..=MAX_ID_BYTES).contains(&id.len())) => Err(DelayError::BadId),
            Some(Due::After(millis)) if millis > MAX_DELAY_MS => Err(DelayError::TooFar),
            Some(Due::At(time)) if time < MIN_TIME => Err(DelayError::TooOld(time)),
            _ => Ok(self),
        }
    }

    /// Checks that a record with this key names what it replaces. Without a key, it could go to another partition
    /// than the waiting record.
    pub fn check_key(self, key: Option<&[u8]>) -> Result<(), DelayError> {
        if self.replaces && (key.is_none() || self.id.is_none()) {
            return Err(DelayError::NoKeyOrId);
        }
        Ok(())
    }

    /// When a record is due that is stored `now`.
    pub fn time(self, now: TimeRange) -> Result<Timestamp, DelayError> {
        let time = match self.checked()?.due.ok_or(DelayError::NoDelayOrTime)? {
            // By the earliest clock the record might be early, and by the latest one a year late.
            Due::After(_) if now.has_wrong_clock() || now.latest < MIN_TIME => {
                return Err(DelayError::WrongClock);
            }
            Due::After(millis) => now.latest.saturating_add_millis(millis.cast_signed()),
            Due::At(time) => time,
        };
        let is_near = time.millis_since(now.latest) <= MAX_DELAY_MS.cast_signed() && time <= MAX_DUE;
        is_near.then_some(time).ok_or(DelayError::TooFar)
    }
}

/// The delay or the time in the value of its header.
fn without_suffix(value: &str) -> &str {
    value.strip_suffix(REPLACE_SUFFIX).unwrap_or(value)
}

/// Parses milliseconds, or a duration with a unit, which is rounded up.
fn parse_millis(text: &str) -> Option<u64> {
    let with_unit = || parse_duration(text).ok()?.as_nanos().div_ceil(1_000_000).try_into().ok();
    text.trim().parse().ok().or_else(with_unit)
}

/// The start of the generated ids of one write. Each ends with its record's index in the batch.
pub fn id_prefix(write: u64) -> String {
    format!("{write:016x}-")
}

/// The hash by which an id is found. Up to 100 neighbouring generated ids have the same, so they need little memory.
pub fn id_hash(id: &[u8]) -> u32 {
    let is_generated = id.split_at_checked(PREFIX_LEN).is_some_and(|(prefix, index)| {
        prefix.ends_with(b"-")
            && index.iter().all(u8::is_ascii_digit)
            && prefix[..16].iter().all(u8::is_ascii_hexdigit)
    });
    crc32c::of(if is_generated { &id[..(id.len() - 2).max(PREFIX_LEN)] } else { id })
}
