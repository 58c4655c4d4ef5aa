//! [`User`]: a person who logs in with a password. The password itself is never stored.

use super::{Principal, Token};
use crate::Timestamp;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The hash of a password. The code that computes it fixes the costs (Argon2id with 19 MiB of memory, 2
/// passes and 1 lane), so no stored value and no message can change them.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PasswordHash {
    /// Random. Each new password gets another salt, so the salt also tells which password was checked.
    pub salt: [u8; 16],
    /// The hash of the password with this salt.
    pub hash: [u8; 32],
}

impl fmt::Debug for PasswordHash {
    /// Shows nothing: with the hash, weak passwords can be guessed.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordHash")
    }
}

/// A user with a password.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// The name: `user:NAME`.
    pub principal: Principal,
    /// The hash of the password.
    pub password: PasswordHash,
    /// When the password was set.
    pub changed: Timestamp,
}

/// The token of a user who has logged in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// The token. It expires soon.
    pub token: Token,
    /// The salt of the password that was checked. If the user has another password by now, the login is
    /// refused.
    pub salt: [u8; 16],
}
