//! The settings of the follower side.

use super::throttle::PIECE_BYTES;

/// How many bytes of batches a leader may send ahead on the main stream.
pub const WINDOW_BYTES: u64 = 16 << 20;
/// How many bytes of batches a leader may send ahead on the catch-up stream, at most.
pub const CATCH_UP_WINDOW_BYTES: u64 = 16 << 20;
/// The window has at most the bytes of this time at the throttled rate, in milliseconds. An idle stream
/// collects credit up to the window, and every leader can use all of it at once when there are records again.
const CATCH_UP_WINDOW_MS: u64 = 250;
/// The default of `replication.throttled.rate`: bytes per second for all catch-up streams of a broker
/// together.
pub const THROTTLED_RATE: u64 = 50 << 20;
/// A partition that is more bytes behind than this moves to the catch-up stream, so that it does not slow
/// down the partitions that keep up.
pub const FAR_BEHIND_BYTES: u64 = 256 << 20;
/// The same limit as a time in seconds: the bytes of this time at the throttled rate, if they are less.
const FAR_BEHIND_SECONDS: u64 = 5;
/// A partition on the catch-up stream moves back to the main stream when it is at most this many bytes
/// behind. The main stream has no rate limit.
pub const NEAR_BYTES: u64 = 256 << 10;

/// The settings of the follower side.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FollowerConfig {
    /// See `WINDOW_BYTES`, which is the default.
    pub window_bytes: u64,
    /// See `CATCH_UP_WINDOW_BYTES`, which is the default.
    pub catch_up_window_bytes: u64,
    /// `replication.throttled.rate`, in bytes per second. `None`: no limit. The default is `THROTTLED_RATE`.
    pub throttled_rate: Option<u64>,
    /// See `FAR_BEHIND_BYTES`, which is the default.
    pub far_behind_bytes: u64,
    /// See `NEAR_BYTES`, which is the default.
    pub near_bytes: u64,
}

impl Default for FollowerConfig {
    fn default() -> FollowerConfig {
        FollowerConfig {
            window_bytes: WINDOW_BYTES,
            catch_up_window_bytes: CATCH_UP_WINDOW_BYTES,
            throttled_rate: Some(THROTTLED_RATE),
            far_behind_bytes: FAR_BEHIND_BYTES,
            near_bytes: NEAR_BYTES,
        }
    }
}

impl FollowerConfig {
    /// How many bytes of batches a leader may send ahead on the catch-up stream.
    pub fn catch_up_window(&self) -> u64 {
        let at_rate =
            self.throttled_rate.map_or(u64::MAX, |rate| rate.saturating_mul(CATCH_UP_WINDOW_MS) / 1000);
        self.catch_up_window_bytes.min(at_rate.max(PIECE_BYTES))
    }

    /// A partition that is more bytes behind than this moves to the catch-up stream.
    pub fn far_behind(&self) -> u64 {
        let at_rate = self.throttled_rate.map_or(u64::MAX, |rate| rate.saturating_mul(FAR_BEHIND_SECONDS));
        // Well above `near_bytes`, so that a partition does not move back and forth.
        self.far_behind_bytes.min(at_rate).max(self.near_bytes.saturating_mul(2))
    }
}
