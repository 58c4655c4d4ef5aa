//! [`Decision`]: the result of a check, with its reason.

use super::AccessRule;
use crate::internal_topics::OpenTo;
use std::fmt;

/// Whether a caller may do something, and why. Its text is the reason, as the audit log and `acl check` give it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// The caller is a super user, to whom no rule applies.
    SuperUser,
    /// The rule allows it or something that implies it, and none denies it.
    Allowed(AccessRule),
    /// The rule denies it; `None`: no rule allows it.
    Denied(Option<AccessRule>),
    /// The resource is an internal topic, which is open only to these callers.
    InternalTopic(OpenTo),
}

/// A [`Decision`] without its reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The caller may do it.
    Allowed,
    /// No rule allows it, and none denies it.
    NoRule,
    /// It is forbidden, whatever else the caller may do.
    Denied,
}

impl Decision {
    /// The decision without its reason.
    pub const fn verdict(&self) -> Verdict {
        match self {
            Decision::SuperUser | Decision::Allowed(_) => Verdict::Allowed,
            Decision::Denied(None) => Verdict::NoRule,
            Decision::Denied(Some(_)) | Decision::InternalTopic(_) => Verdict::Denied,
        }
    }

    /// Whether the operation is allowed.
    pub fn is_allowed(&self) -> bool {
        self.verdict() == Verdict::Allowed
    }

    /// The rule that has decided, if there is one.
    pub const fn rule(&self) -> Option<&AccessRule> {
        match self {
            Decision::Allowed(rule) | Decision::Denied(Some(rule)) => Some(rule),
            Decision::SuperUser | Decision::Denied(None) | Decision::InternalTopic(_) => None,
        }
    }
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Decision::SuperUser => f.write_str("super user"),
            Decision::Allowed(rule) | Decision::Denied(Some(rule)) => rule.fmt(f),
            Decision::Denied(None) => f.write_str("no rule allows it"),
            Decision::InternalTopic(OpenTo::SuperUsers) => {
                f.write_str("only a super user may read this internal topic")
            }
            Decision::InternalTopic(OpenTo::NamedInRule) => {
                f.write_str("an internal topic needs a rule with its exact name")
            }
        }
    }
}

/// A subject that a caller is denied, and that others can read through a reference.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeniedReference {
    /// The subject whose schema has the reference, directly or through other schemas.
    pub referrer: String,
    /// The denied subject.
    pub denied: String,
}
