//! What clients and servers share about delayed records: the headers, the limits and the time. `thalweg-delay-rules`
//! has the records that wait.

mod clock;
mod request;

pub use clock::{JumpGuard, TimeRange, WRONG_CLOCK_MS};
pub use request::{
    AFTER_HEADER, AT_HEADER, DUE_HEADER, Delay, DelayError, Due, ID_HEADER, MAX_DELAY_MS, MAX_ID_BYTES,
    REPLACE_SUFFIX, TIMESTAMP_HEADER, id_hash, id_prefix,
};

use crate::Timestamp;

/// The latest time at which a record can be due, in the year 2109. The index of waiting records has 42 bits for it.
pub const MAX_DUE: Timestamp = Timestamp((1 << 42) - 1);

/// The most shards of a cluster.
pub const MAX_SHARDS: i32 = 8;

/// The most bytes of one record, without compression.
pub const MAX_RECORD_BYTES: usize = 4 << 20;
