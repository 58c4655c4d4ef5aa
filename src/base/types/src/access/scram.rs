//! What the cluster stores of a password for SCRAM (RFC 5802), with which Kafka's clients log in.

use super::Principal;
use crate::Timestamp;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::RangeInclusive;

/// How often a password may be hashed for SCRAM. Kafka has the same limits.
pub const SCRAM_ITERATIONS: RangeInclusive<u32> = 4_096..=16_384;
/// The lengths that a salt can have, in bytes.
const SALT_BYTES: RangeInclusive<usize> = 1..=256;

/// A variant of SCRAM. The Raft log stores the names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ScramMechanism {
    /// With SHA-256.
    Sha256,
    /// With SHA-512.
    Sha512,
}

impl ScramMechanism {
    /// All mechanisms.
    pub const EACH: [ScramMechanism; 2] = [ScramMechanism::Sha256, ScramMechanism::Sha512];

    /// The mechanism with this name in SASL.
    pub fn named(name: &str) -> Option<ScramMechanism> {
        ScramMechanism::EACH.into_iter().find(|mechanism| mechanism.as_str() == name)
    }

    /// Its name in SASL.
    pub const fn as_str(self) -> &'static str {
        match self {
            ScramMechanism::Sha256 => "SCRAM-SHA-256",
            ScramMechanism::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// The length of its keys, in bytes.
    pub const fn key_bytes(self) -> usize {
        match self {
            ScramMechanism::Sha256 => 32,
            ScramMechanism::Sha512 => 64,
        }
    }
}

/// The keys of one password for one mechanism.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramKeys {
    /// The mechanism.
    pub mechanism: ScramMechanism,
    /// How often the password is hashed.
    pub iterations: u32,
    /// The salt. Everyone who names the user gets it.
    pub salt: Bytes,
    /// Checks a client's proof.
    pub stored_key: Bytes,
    /// Proves to the client that the server knows these keys.
    pub server_key: Bytes,
}

impl ScramKeys {
    /// Why the keys cannot be stored, if so.
    pub fn mistake(&self) -> Option<String> {
        let len = self.mechanism.key_bytes();
        if !SCRAM_ITERATIONS.contains(&self.iterations) {
            Some(format!("use {} to {} iterations", SCRAM_ITERATIONS.start(), SCRAM_ITERATIONS.end()))
        } else if !SALT_BYTES.contains(&self.salt.len()) {
            Some(format!("a salt has {} to {} bytes", SALT_BYTES.start(), SALT_BYTES.end()))
        } else {
            (self.stored_key.len() != len || self.server_key.len() != len)
                .then(|| format!("a key has {len} bytes"))
        }
    }
}

impl fmt::Debug for ScramKeys {
    /// Shows no key: with one, weak passwords can be guessed.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ScramKeys({})", self.mechanism.as_str())
    }
}

/// A password that its owner has hashed for one mechanism. It is enough to log in.
pub struct SaltedPassword {
    /// How often the password was hashed.
    pub iterations: u32,
    /// The salt.
    pub salt: Bytes,
    /// The result.
    pub hash: Bytes,
}

impl fmt::Debug for SaltedPassword {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SaltedPassword")
    }
}

/// Sets or removes a user's keys for one mechanism, without the password.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramChange {
    /// The user.
    pub principal: Principal,
    /// The mechanism.
    pub mechanism: ScramMechanism,
    /// The new keys. `None` removes them.
    pub keys: Option<ScramKeys>,
    /// When the change was made.
    pub changed: Timestamp,
    /// Who makes the change, if that is an administrator with limited rights.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<super::Reader>,
}
