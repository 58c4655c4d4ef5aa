//! [`Coordinators`]: what calls to the coordinators need.

use super::CoordinatorStreams;
use crate::byte_budget::ByteBudget;
use std::sync::Arc;
use thalweg_partition::Engine;

/// What calls to the coordinators need.
pub struct Coordinators {
    /// The partition engine.
    pub engine: Arc<Engine>,
    /// Limits the bytes of answers.
    pub answers: Arc<ByteBudget>,
    /// The connections to the coordinators.
    pub streams: CoordinatorStreams,
}
