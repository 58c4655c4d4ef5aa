//! The parts that the compatibility checks of all formats share: their results, and the limit on their work.

use crate::{invalid, shortened};
use std::collections::HashMap;
use std::fmt;
use std::hash::Hash;
use thalweg_proto::ApiError;

/// The most problems that are reported, and the most warnings.
pub(crate) const MAX_PROBLEMS: usize = 10;
/// The most steps for one request.
const MAX_STEPS: usize = 20_000_000;
/// The most pairs of types that are compared within each other.
const MAX_DEPTH: usize = 200;
/// The steps that one pair of types counts for. Its result stays in memory.
const STEPS_OF_PAIR: usize = 50;

/// The work that a request may still do.
#[derive(Debug)]
pub(crate) struct Budget {
    steps: usize,
}

impl Default for Budget {
    fn default() -> Budget {
        Budget { steps: MAX_STEPS }
    }
}

impl Budget {
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), ApiError> {
        self.steps = self.steps.saturating_sub(steps);
        if self.is_spent() { Err(too_complex()) } else { Ok(()) }
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.steps == 0
    }
}

fn too_complex() -> ApiError {
    invalid("the schemas are too complex to be compared; simplify them, or use the compatibility NONE")
}

/// Why a reader cannot read the data of a writer.
#[derive(Debug, Clone)]
pub(crate) struct Problem {
    /// The names of the fields that lead to it, with dots between them.
    path: String,
    why: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.path.as_str() {
            "" => f.write_str(&self.why),
            path => write!(f, "{path}: {}", self.why),
        }
    }
}

/// The first problems of a comparison.
#[derive(Debug, Clone, Default)]
pub(crate) struct Problems(pub(crate) Vec<Problem>);

impl Problems {
    pub(crate) fn of(why: fmt::Arguments<'_>) -> Problems {
        let mut problems = Problems::default();
        problems.add("", why);
        problems
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether one of the problems is within a field.
    pub(crate) fn names_a_field(&self) -> bool {
        self.0.iter().any(|problem| !problem.path.is_empty())
    }

    /// Adds a problem of the field with this name, or without a name of the type itself.
    pub(crate) fn add(&mut self, name: &str, why: fmt::Arguments<'_>) {
        if self.0.len() < MAX_PROBLEMS {
            self.0.push(Problem { path: shortened(name, 100), why: shortened(&why.to_string(), 400) });
        }
    }

    /// Adds the problems that were found within a field.
    pub(crate) fn add_within(&mut self, name: &str, inner: Problems) {
        for Problem { path, why } in inner.0.into_iter().take(MAX_PROBLEMS - self.0.len()) {
            let dot = if name.is_empty() || path.is_empty() { "" } else { "." };
            self.0
                .push(Problem { path: shortened(&format!("{}{dot}{path}", shortened(name, 100)), 300), why });
        }
    }
}

/// The pairs of types that were compared. A pair that is being compared counts as compatible, so recursive types end.
pub(crate) struct Pairs<'a, K> {
    pub(crate) budget: &'a mut Budget,
    results: HashMap<K, Problems>,
    /// The compatible pairs among them, in the order in which they were found.
    compatible: Vec<K>,
    /// The pairs that are being compared: how many compatible ones were known at their start, and whether another
    /// pair has relied on them.
    under_way: HashMap<K, (usize, bool)>,
}

impl<'a, K: Hash + Eq + Clone> Pairs<'a, K> {
    pub(crate) fn new(budget: &'a mut Budget) -> Self {
        Pairs { budget, results: HashMap::new(), compatible: Vec::new(), under_way: HashMap::new() }
    }

    /// Returns the result of a pair if it is known. Otherwise compare it, and call [`end`](Self::end).
    pub(crate) fn begin(&mut self, pair: &K) -> Result<Option<Problems>, ApiError> {
        self.budget.spend(STEPS_OF_PAIR)?;
        if let Some(known) = self.results.get(pair) {
            self.budget.spend(STEPS_OF_PAIR * known.0.len())?;
            return Ok(Some(known.clone()));
        }
        if let Some((_, was_relied_on)) = self.under_way.get_mut(pair) {
            *was_relied_on = true;
            return Ok(Some(Problems::default()));
        }
        self.under_way.insert(pair.clone(), (self.compatible.len(), false));
        if self.under_way.len() > MAX_DEPTH { Err(too_complex()) } else { Ok(None) }
    }

    pub(crate) fn end(&mut self, pair: K, problems: Problems) -> Result<Problems, ApiError> {
        self.budget.spend(2 * STEPS_OF_PAIR * problems.0.len())?;
        match self.under_way.remove(&pair) {
            _ if problems.is_empty() => self.compatible.push(pair.clone()),
            // These may be compatible only because this one counted as compatible.
            Some((before, true)) => {
                self.compatible.drain(before..).for_each(|doubtful| _ = self.results.remove(&doubtful))
            }
            _ => {}
        }
        self.results.insert(pair, problems.clone());
        Ok(problems)
    }
}
