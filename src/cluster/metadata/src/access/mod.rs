//! The cluster's access rules, credentials and quotas, and the [`Authorizer`] that evaluates the rules.

mod authorizer;
#[cfg(test)]
mod authorizer_tests;
mod copy;
mod image;
mod logins;
mod reach;
#[cfg(test)]
mod reach_tests;
mod restore;
mod rules;
#[cfg(test)]
mod tests;

pub use authorizer::{Authorizer, Revision};
pub use image::AccessImage;
pub(crate) use image::StoredAccess;
pub use reach::Overreach;
pub use restore::{AccessRestore, AccessStamp, BEING_RESTORED, Restoring, SET_ASIDE_ACCESS};
pub use rules::AccessRules;
