//! Reconciles User resources: resolve references, validate, plan, apply, write the token into a Secret,
//! update the status.

mod plan;
mod reconcile;
mod secret;
mod validate;

pub use plan::{Plan, decide};
pub use reconcile::reconcile;
pub use validate::{DesiredUser, validate};
