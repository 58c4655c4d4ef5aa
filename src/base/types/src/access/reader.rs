//! [`Reader`]: a caller, with what decides its rights apart from the metadata.

use super::Principal;
use serde::{Deserialize, Serialize};

/// The message of a coordinator's refusal if [`Reader::may_act_for`] is false. The broker recognises it, and writes
/// the refusal to its audit log.
pub const OWNED_BY_OTHER: &str = "a member with this id belongs to another principal; choose another id";

/// A caller, with what only its credential and its broker know. A group stores it with each member, which then
/// belongs to this principal and gets only the topics that it may read.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct Reader {
    /// Who calls.
    pub principal: Principal,
    /// The roles that the caller's identity provider gives it.
    pub roles: Vec<Principal>,
    /// Whether no rule applies to the caller.
    pub is_super_user: bool,
}

impl Reader {
    /// A caller without a credential. It has the principal `*`, which no caller can have.
    pub fn unknown() -> Reader {
        Principal::everyone().into()
    }

    /// Whether this caller may act as a member that belongs to `owner`.
    pub fn may_act_for(&self, owner: Option<&Reader>) -> bool {
        self.is_super_user || owner.is_none_or(|owner| owner.principal == self.principal)
    }
}

impl From<Principal> for Reader {
    fn from(principal: Principal) -> Reader {
        Reader { principal, roles: Vec::new(), is_super_user: false }
    }
}

/// The stored forms of a reader. The first is for a principal without roles that is not a super user.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Stored {
    Plain(Principal),
    Full { principal: Principal, roles: Vec<Principal>, is_super_user: bool },
}

impl From<Stored> for Reader {
    fn from(stored: Stored) -> Reader {
        match stored {
            Stored::Plain(principal) => principal.into(),
            Stored::Full { principal, roles, is_super_user } => Reader { principal, roles, is_super_user },
        }
    }
}

impl From<Reader> for Stored {
    fn from(Reader { principal, roles, is_super_user }: Reader) -> Stored {
        if roles.is_empty() && !is_super_user {
            return Stored::Plain(principal);
        }
        Stored::Full { principal, roles, is_super_user }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::msgpack;

    #[test]
    fn a_plain_reader_is_stored_as_its_name_and_others_keep_their_roles() {
        let plain = Reader::from(Principal::user("a").unwrap());
        let full = Reader { roles: vec![Principal::role("Domain Admins").unwrap()], ..plain.clone() };
        let stored = [plain, full].map(|reader| {
            let mut bytes = Vec::new();
            msgpack::write(&mut bytes, &reader);
            assert_eq!(msgpack::read::<Reader>(&bytes).unwrap().0, reader);
            bytes
        });
        assert_eq!(stored[0], b"\xa6user:a");
    }
}
