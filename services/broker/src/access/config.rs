//! The settings of access control.

use ring::digest::{SHA256, digest};
use std::fmt;
use std::sync::Arc;
use subtle::ConstantTimeEq;
use thalweg_metadata::MetadataImage;
use thalweg_oidc::Providers;
use thalweg_types::BrokerId;
use thalweg_types::access::Principal;

/// Which calls the port for clients accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum AccessMode {
    /// All calls of everyone.
    #[default]
    Off,
    /// All calls, but those that [`AccessMode::Required`] would refuse are logged.
    Permissive,
    /// Only calls with a credential, as far as rules allow them.
    Required,
}

/// The settings of access control.
#[derive(Debug, Clone, Default)]
pub struct AccessConfig {
    /// Which calls are accepted.
    pub mode: AccessMode,
    /// Callers who may do everything, whatever the rules say.
    pub super_users: Vec<Principal>,
    /// The administrator's token. Whoever sends it is the super user `user:admin`. It works without any
    /// metadata.
    pub admin_token: Option<SecretHash>,
    /// Whose tokens are accepted too, such as those of Kubernetes.
    pub oidc: Option<Arc<Providers>>,
    /// Whether the broker starts although other brokers were last registered with a stricter mode. For brokers that
    /// always start together.
    pub ignores_other_brokers: bool,
}

impl AccessConfig {
    /// A broker that requires access control, if this broker would be a way around it. A registered broker may
    /// change to [`AccessMode::Permissive`], because that is the first step to turn access control off.
    pub(crate) fn stricter_broker(&self, me: BrokerId, image: &MetadataImage) -> Option<BrokerId> {
        let is_open = match self.mode {
            AccessMode::Off => true,
            AccessMode::Permissive => image.broker(me).is_none(),
            AccessMode::Required => false,
        };
        let stricter = image.brokers().find(|broker| broker.id != me && broker.requires_access);
        stricter.filter(|_| is_open && !self.ignores_other_brokers).map(|broker| broker.id)
    }
}

/// The SHA-256 hash of a token.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SecretHash([u8; 32]);

impl SecretHash {
    /// Hashes a token.
    pub fn of(token: &str) -> SecretHash {
        let mut hash = [0; 32];
        hash.copy_from_slice(digest(&SHA256, token.as_bytes()).as_ref());
        SecretHash(hash)
    }

    /// The hash as bytes.
    pub fn bytes(self) -> [u8; 32] {
        self.0
    }

    /// Compares in constant time, so that nobody can guess a hash byte by byte.
    pub fn is(self, other: &[u8; 32]) -> bool {
        self.0.ct_eq(other).into()
    }
}

impl fmt::Debug for SecretHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretHash")
    }
}
