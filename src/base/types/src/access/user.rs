//! [`User`]: a person who logs in with a password. The password itself is never stored.

use super::{Principal, ScramChange, ScramKeys, ScramMechanism, Token};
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
    /// The hash of the password. `None` if only keys for SCRAM were given.
    pub password: Option<PasswordHash>,
    /// The keys for SCRAM, at most one set for each mechanism.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scram: Vec<ScramKeys>,
    /// When the password was set.
    pub changed: Timestamp,
    /// The administrators with limited rights who have set the password or the keys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub issuers: Vec<super::Reader>,
}

impl User {
    /// The keys for a mechanism.
    pub fn keys(&self, mechanism: ScramMechanism) -> Option<&ScramKeys> {
        self.scram.iter().find(|keys| keys.mechanism == mechanism)
    }

    /// A value that changes with the password: the salt of its hash, or the salts of its keys.
    pub fn salt(&self) -> [u8; 16] {
        let mut folded = [0; 16];
        for (at, byte) in self.scram.iter().flat_map(|keys| &keys.salt).enumerate() {
            folded[at % 16] ^= byte;
        }
        self.password.as_ref().map_or(folded, |password| password.salt)
    }

    /// A user after a change of keys; `None` if no way to log in is left. `before` is `None` for a new user.
    ///
    /// The hash of the password is dropped. Otherwise the old password would stay valid after it was replaced or
    /// removed with Kafka's tools. For the same reason, new keys replace all that were stored together with a hash.
    pub fn with_keys(before: Option<&User>, change: &ScramChange) -> Option<User> {
        let before = before.filter(|user| user.password.is_none() || change.keys.is_none());
        let others =
            before.iter().flat_map(|user| &user.scram).filter(|keys| keys.mechanism != change.mechanism);
        let mut scram = Vec::from_iter(others.chain(&change.keys).cloned());
        scram.sort_by_key(|keys| keys.mechanism);
        let mut issuers = Vec::from_iter(change.issuer.clone());
        if scram.iter().any(|keys| keys.mechanism != change.mechanism) {
            let earlier = before.iter().flat_map(|user| &user.issuers);
            issuers.extend(earlier.filter(|issuer| Some(*issuer) != change.issuer.as_ref()).cloned());
        }
        let user = User {
            principal: change.principal.clone(),
            password: None,
            scram,
            changed: change.changed,
            issuers,
        };
        Some(user).filter(|user| !user.scram.is_empty())
    }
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
