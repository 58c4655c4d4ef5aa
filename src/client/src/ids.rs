//! Random ids that differ between the children of a forked process.
//!
//! `rand::random` uses a generator of the thread, whose state a fork copies: all children would draw the same
//! numbers. It is good enough only for jitter. These functions ask the operating system each time.

use rand::TryRng;
use rand::rngs::SysRng;

/// A random number.
pub(crate) fn random_number() -> u64 {
    SysRng.try_next_u64().expect("the operating system has a random generator")
}

/// A random id of 32 hexadecimal digits.
pub(crate) fn random_id() -> String {
    format!("{:016x}{:016x}", random_number(), random_number())
}
