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
    /// A later version. `previous` is the version before it, and `after_writer` the one after the writer's.
    Later { previous: &'a T, after_writer: &'a T },
}

impl<'a, T> ReaderIs<'a, T> {
    /// The same place with a part of each schema. A schema without that part does not count as a version.
    pub(crate) fn with_parts<U>(self, part: impl Fn(&'a T) -> Option<&'a U>) -> ReaderIs<'a, U> {
        match self {
            ReaderIs::Older => ReaderIs::Older,
            ReaderIs::Next => ReaderIs::Next,
            ReaderIs::Later { previous, after_writer } => match part(previous) {
                Some(previous) => {
                    ReaderIs::Later { previous, after_writer: part(after_writer).unwrap_or(previous) }
                }
                None => ReaderIs::Next,
            },
        }
    }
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
