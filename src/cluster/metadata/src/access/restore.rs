//! Restores the access data (users, tokens, rules, roles and quotas) from a broker's saved metadata, after
//! the controllers were lost or were restored from an older copy.
//!
//! ```text
//!   begin     a broker has newer access data: the controllers' data is cleared, and changes are refused
//!   part      the newest copy arrives in parts. The last part starts the next generation
//!   discard   a user gives the copies up. This also starts the next generation
//! ```
//! A copy of an earlier generation is never used, so a broker that returns late changes nothing.

use super::AccessImage;
use crate::{Continuity, MetadataImage};
use serde::{Deserialize, Serialize};
use thalweg_types::access::{AccessChange, MAX_ACCESS_CHANGES};
use thalweg_types::{ErrorCode, MetadataVersion, Refusal};

/// The name of the brokers' copies in `thalweg cluster set-aside`. No topic can have this name.
pub const SET_ASIDE_ACCESS: &str = "@access";

/// Why access data cannot be used or changed during a restore.
pub const BEING_RESTORED: &str =
    "users, tokens, rules, roles and quotas are being restored from the brokers; see: thalweg cluster health";

/// The age of access data. Newer data has a greater stamp, also in another history of the metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub struct AccessStamp {
    /// Rises with each restore.
    pub generation: u64,
    /// The metadata version of the last change.
    pub version: MetadataVersion,
}

/// A restore in progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restoring {
    /// The copy with which the restore began, or whose parts arrive.
    pub copy: AccessStamp,
    /// The number of parts that have arrived.
    pub parts: u32,
    /// Whether a user has decided not to wait for missing brokers.
    pub forced: bool,
}

/// A step of a restore.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum AccessRestore {
    /// Clears the access data, because it may contain revoked rights and credentials.
    Begin {
        /// The newest known copy.
        copy: AccessStamp,
        /// The newest version that the copy's history and this history have in common. If the access data has
        /// changed since, the step is refused unless it is forced.
        parted: MetadataVersion,
        /// Whether a user has asked for the restore.
        forced: bool,
    },
    /// Adds one of [`AccessImage::parts`]. Part 0 starts again with empty data.
    Part {
        /// The copy that the part belongs to.
        copy: AccessStamp,
        /// The number of the part, from 0.
        index: u32,
        /// Whether the part ends the restore.
        is_last: bool,
        /// The content.
        changes: Vec<AccessChange>,
        /// The copy's [`MetadataImage::owners_key`], so that running producers keep their ids.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        owners_key: Option<[u8; 16]>,
    },
    /// Gives up all copies, and the parts that have arrived.
    Discard {
        /// The generation of the newest known copy.
        generation: u64,
    },
}

impl MetadataImage {
    /// Whether `saved` has access data that this metadata has lost, and that is neither restored nor given
    /// up. This image must be up to date.
    pub fn lacks_access_of(&self, saved: &MetadataImage) -> bool {
        let copy = saved.access();
        copy.restoring.is_none()
            && copy.generation >= self.access().generation
            && self.cluster_id() == saved.cluster_id()
            && self.continues(saved.position()) == Continuity::OtherHistory
            && copy.version > self.last_common_version(saved)
    }
}

impl AccessImage {
    /// The age of this data.
    pub fn stamp(&self) -> AccessStamp {
        AccessStamp { generation: self.generation, version: self.version }
    }

    /// The restore in progress, if there is one.
    pub fn restoring(&self) -> Option<Restoring> {
        self.restoring
    }

    /// The changes that build this data, in at least one part. Each part fits into a command.
    ///
    /// Limits and denials come first, so the first parts never allow more than all parts. Logins are left
    /// out, because two copies with the same stamp can have different logins.
    pub fn parts(&self) -> Vec<Vec<AccessChange>> {
        let rules = |deny| self.rules().iter().filter(move |rule| rule.deny == deny);
        let mut changes = (self.quotas().cloned().map(AccessChange::SetQuota))
            .chain(self.members().map(AccessChange::AddMember))
            .chain(rules(true).chain(rules(false)).map(AccessChange::AddRule))
            .chain(self.users().map(|user| AccessChange::AddUser((**user).clone())))
            .chain(self.tokens().map(|token| AccessChange::AddToken((**token).clone())))
            .peekable();
        let mut parts = Vec::new();
        while parts.is_empty() || changes.peek().is_some() {
            parts.push(changes.by_ref().take(MAX_ACCESS_CHANGES).collect());
        }
        parts
    }

    /// Applies a change of a user. It is refused during a restore, which would undo it.
    pub(crate) fn change(
        &mut self,
        version: MetadataVersion,
        changes: &[AccessChange],
    ) -> Result<(), Refusal> {
        if self.restoring.is_some() {
            return Err(Refusal::new(ErrorCode::ControllerNotAvailable, BEING_RESTORED));
        }
        self.apply(version, changes)
    }

    /// Applies a step of a restore. A step for a copy of an earlier generation does nothing.
    pub(crate) fn restore(&mut self, version: MetadataVersion, step: &AccessRestore) -> Result<(), Refusal> {
        let refuse = |message: &str| Err(Refusal::new(ErrorCode::PolicyViolation, message));
        let mut next = match *step {
            AccessRestore::Begin { copy, .. } | AccessRestore::Part { copy, .. }
                if copy.generation < self.generation =>
            {
                return Ok(());
            }
            AccessRestore::Begin { forced: false, .. } if self.restoring.is_some() => return Ok(()),
            AccessRestore::Begin { forced: false, parted, .. } if self.version > parted => {
                return refuse("the access data has changed since the brokers saved their copies");
            }
            AccessRestore::Begin { copy, forced, .. } => {
                self.emptied(Some(Restoring { copy, parts: 0, forced }))
            }
            AccessRestore::Part { copy, index, is_last, ref changes, .. } => {
                let is_due = |at: &Restoring| index == 0 || (at.copy, at.parts) == (copy, index);
                let Some(at) = self.restoring.filter(is_due) else {
                    return refuse("this part of the access data is not the next one");
                };
                let mut next = if index == 0 { self.emptied(None) } else { self.clone() };
                next.apply(version, changes)?;
                next.restoring = Some(Restoring { copy, parts: index.saturating_add(1), ..at });
                if is_last {
                    (next.restoring, next.generation) = (None, copy.generation.saturating_add(1));
                }
                next
            }
            AccessRestore::Discard { generation } => {
                let mut next = if self.restoring.is_some() { self.emptied(None) } else { self.clone() };
                next.generation = generation.max(self.generation).saturating_add(1);
                next
            }
        };
        next.version = version;
        *self = next;
        Ok(())
    }

    /// Removes all users, tokens, rules, roles and quotas.
    pub(crate) fn clear(&mut self, version: MetadataVersion) {
        *self = self.emptied(self.restoring);
        self.version = version;
    }

    fn emptied(&self, restoring: Option<Restoring>) -> AccessImage {
        let mut empty = AccessImage::default();
        (empty.generation, empty.restoring) = (self.generation, restoring);
        empty
    }
}
