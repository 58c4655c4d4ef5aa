//! [`Quota`]: how much of each broker a caller may use.

use super::Principal;
use serde::{Deserialize, Serialize};

/// The lowest limit of bytes per second. With a lower one, a single large record would take minutes.
pub const MIN_BYTE_RATE: u64 = 64 * 1024;

/// The limits of a caller on each broker. 0: no limit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// A caller, or everyone: each caller without a quota of its own then has these limits.
    pub principal: Principal,
    /// Bytes that the caller sends per second.
    pub bytes_in: u64,
    /// Bytes that the caller receives per second.
    pub bytes_out: u64,
    /// Calls per second. A stream is one call.
    pub calls: u64,
    /// Open connections.
    #[serde(default)]
    pub connections: u64,
}

impl Quota {
    /// A quota without limits.
    pub fn unlimited(principal: Principal) -> Quota {
        Quota { principal, bytes_in: 0, bytes_out: 0, calls: 0, connections: 0 }
    }

    /// The limits of a quota as numbers that can be compared: no limit is the highest number.
    pub fn limits(quota: Option<&Quota>) -> [u64; 4] {
        let limits = quota.map(|quota| [quota.bytes_in, quota.bytes_out, quota.calls, quota.connections]);
        limits.unwrap_or_default().map(|limit| if limit == 0 { u64::MAX } else { limit })
    }

    /// Whether nothing is limited.
    pub fn is_unlimited(&self) -> bool {
        self.bytes_in == 0 && self.bytes_out == 0 && self.calls == 0 && self.connections == 0
    }
}
