//! Reconciles Topic resources: resolve references, validate, plan, apply, update the status.

mod plan;
mod reconcile;
mod validate;

pub use crate::status::StatusReason;
pub use plan::{Change, Decision, Plan, RecordedStatus, decide};
pub use reconcile::reconcile;
pub use validate::{DesiredTopic, older_duplicate, topic_name, validate};
