//! Detects timestamps that count seconds instead of milliseconds.

use std::ops::Range;
use thalweg_core::Timestamp;

/// As seconds, these are the years 2001 to 5138. As milliseconds they would be between 1970 and 1973. Smaller
/// numbers are no plausible time in either unit, and serve programs as logical times.
const SECONDS: Range<i64> = 1_000_000_000..100_000_000_000;

/// Fails with the reason if the time can only be meant as seconds.
#[inline]
pub(crate) fn refuse_seconds(time: Timestamp) -> Result<(), String> {
    match SECONDS.contains(&time.as_millis()) {
        true => {
            Err(format!("the timestamp {time} is before 1974; count milliseconds since 1970, not seconds"))
        }
        false => Ok(()),
    }
}
