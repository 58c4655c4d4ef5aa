//! The settings of the follower side.

/// How many bytes of batches a leader may send ahead on one stream.
pub const WINDOW_BYTES: u64 = 16 << 20;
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
    /// `replication.throttled.rate`, in bytes per second, unless the cluster has a rate of its own. `None`: no limit.
    /// The default is `THROTTLED_RATE`.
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
            throttled_rate: Some(THROTTLED_RATE),
            far_behind_bytes: FAR_BEHIND_BYTES,
            near_bytes: NEAR_BYTES,
        }
    }
}

impl FollowerConfig {
    /// A partition that is more bytes behind than this moves to the catch-up stream. `rate` is the throttle's.
    pub fn far_behind(&self, rate: u64) -> u64 {
        let at_rate = rate.saturating_mul(FAR_BEHIND_SECONDS);
        // Well above `near_bytes`, so that a partition does not move back and forth.
        self.far_behind_bytes.min(at_rate).max(self.near_bytes.saturating_mul(2))
    }
}
