//! [`Problem`]: why a mirror cannot do something.

use std::fmt;
use thalweg_kafka::source::Code;
use thalweg_proto::ApiError;
use thalweg_types::{ErrorCode, Retriable};

/// The most problems and the most notes that a response has.
const MAX_LISTED: usize = 100;

/// Why a step has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// A sentence for the user.
    pub message: String,
    /// Whether a retry fails too, until a user has acted.
    pub is_permanent: bool,
}

impl Problem {
    pub fn transient(message: impl Into<String>) -> Problem {
        Problem { message: message.into(), is_permanent: false }
    }

    pub fn permanent(message: impl Into<String>) -> Problem {
        Problem { message: message.into(), is_permanent: true }
    }

    /// The same problem, with what it is about before its message.
    pub fn about(self, subject: impl fmt::Display) -> Problem {
        Problem { message: format!("{subject}: {}", self.message), ..self }
    }
}

impl From<Code> for Problem {
    fn from(code: Code) -> Problem {
        Problem { message: format!("at the source, {code}"), is_permanent: code.is_denial() }
    }
}

impl From<ApiError> for Problem {
    fn from(error: ApiError) -> Problem {
        // A broker that is down for a moment makes the replication factor too high.
        let is_permanent =
            error.retriable() == Retriable::No && error.code != ErrorCode::InvalidReplicationFactor;
        Problem { message: error.message, is_permanent }
    }
}

impl From<Problem> for ApiError {
    fn from(problem: Problem) -> ApiError {
        ApiError::new(ErrorCode::PolicyViolation, problem.message)
    }
}

/// What a step could not do, and what it has left out on purpose.
#[derive(Debug, Clone, Default)]
pub struct Findings {
    pub problems: Vec<Problem>,
    pub notes: Vec<String>,
}

impl Findings {
    /// The value of a result, or `None` after its problem is added.
    pub fn ok<T>(&mut self, result: Result<T, Problem>) -> Option<T> {
        result.map_err(|problem| self.problems.push(problem)).ok()
    }

    pub fn extend(&mut self, other: Findings) {
        self.problems.extend(other.problems);
        self.notes.extend(other.notes);
    }

    /// Fails with a problem, a permanent one if there is any. Otherwise returns the notes.
    pub fn into_notes(self) -> Result<Vec<String>, Problem> {
        self.problems.into_iter().min_by_key(|problem| !problem.is_permanent).map_or(Ok(self.notes), Err)
    }
}

impl From<Problem> for Findings {
    fn from(problem: Problem) -> Findings {
        Findings { problems: vec![problem], notes: Vec::new() }
    }
}

/// The first texts of a list. The last entry says how many are left out.
pub fn shortened(mut texts: Vec<String>) -> Vec<String> {
    if texts.len() > MAX_LISTED {
        let rest = texts.len() - (MAX_LISTED - 1);
        texts.truncate(MAX_LISTED - 1);
        texts.push(format!("and {rest} more"));
    }
    texts
}
