//! [`Misreadings`]: the values that a reader accepts, but takes for other values than the writer has meant.

use crate::compare::Budget;
use crate::shortened;
use std::fmt;
use thalweg_proto::ApiError;

/// The steps that one misreading counts for. It stays in memory.
const STEPS_OF_MISREADING: usize = 1_000;

/// The place of a reader's schema in the history of its subject, compared with the writer's. `T` is a schema.
#[derive(Debug)]
pub(crate) enum ReaderIs<'a, T> {
    /// Any earlier version.
    Older,
    /// The version after the writer's.
    Next,
    /// A later version. `previous` is the version before it.
    Later { previous: &'a T },
}

/// One field whose values are misread.
#[derive(Debug)]
pub(crate) struct Misreading {
    /// Identifies the field in the older of the two schemas.
    pub(crate) place: String,
    /// The field's path, the cause and an example.
    pub(crate) description: String,
}

/// The misreadings that a comparison has found.
#[derive(Debug, Default)]
pub(crate) struct Misreadings(pub(crate) Vec<Misreading>);

impl Misreadings {
    /// `path` has the names that lead to the field. It is empty for the whole value.
    pub(crate) fn add(
        &mut self,
        place: String,
        path: &str,
        why: impl fmt::Display,
        budget: &mut Budget,
    ) -> Result<(), ApiError> {
        budget.spend(STEPS_OF_MISREADING)?;
        let why = shortened(&why.to_string(), 400);
        let description = if path.is_empty() { why } else { format!("{}: {why}", shortened(path, 300)) };
        self.0.push(Misreading { place, description });
        Ok(())
    }
}
