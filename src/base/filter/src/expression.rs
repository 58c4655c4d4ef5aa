//! [`Expression`]: joins conditions, in a logic that has the third value "open".

use crate::Verdict;
use crate::condition::Condition;
use crate::outcome::{Doubt, Outcome};

/// Conditions with the words between them. The parser limits the depth.
#[derive(Debug, Clone)]
pub(crate) enum Expression {
    One(Condition),
    Not(Box<Expression>),
    All(Vec<Expression>),
    Any(Vec<Expression>),
}

/// The result of an expression.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Decision<'a> {
    Known(bool),
    /// The result depends on this condition, which is open.
    Open(&'a Condition, Doubt),
}

impl Default for Expression {
    fn default() -> Expression {
        Expression::All(Vec::new())
    }
}

impl Expression {
    /// Evaluates the conditions from the left, until the result is known. `test` is told whether an odd number of
    /// `NOT` is around its condition.
    pub(crate) fn decide(
        &self,
        is_negated: bool,
        test: &impl Fn(&Condition, bool) -> Outcome,
    ) -> Decision<'_> {
        match self {
            Expression::One(condition) => match test(condition, is_negated) {
                Outcome::Holds => Decision::Known(true),
                Outcome::Fails => Decision::Known(false),
                Outcome::Open(doubt) => Decision::Open(condition, doubt),
            },
            Expression::Not(inner) => match inner.decide(!is_negated, test) {
                Decision::Known(holds) => Decision::Known(!holds),
                open @ Decision::Open(..) => open,
            },
            Expression::All(parts) => {
                decide_by(false, parts.iter().map(|part| part.decide(is_negated, test)))
            }
            Expression::Any(parts) => decide_by(true, parts.iter().map(|part| part.decide(is_negated, test))),
        }
    }

    /// Whether one of the conditions is of this kind.
    pub(crate) fn has(&self, is_meant: &impl Fn(&Condition) -> bool) -> bool {
        match self {
            Expression::One(condition) => is_meant(condition),
            Expression::Not(inner) => inner.has(is_meant),
            Expression::All(parts) | Expression::Any(parts) => parts.iter().any(|part| part.has(is_meant)),
        }
    }

    /// The conditions, from the left.
    pub(crate) fn conditions(&self) -> Vec<&Condition> {
        match self {
            Expression::One(condition) => vec![condition],
            Expression::Not(inner) => inner.conditions(),
            Expression::All(parts) | Expression::Any(parts) => {
                parts.iter().flat_map(Expression::conditions).collect()
            }
        }
    }

    /// See [`Filter::only_key`](crate::Filter::only_key).
    pub(crate) fn only_key(&self) -> Option<&[u8]> {
        match self {
            Expression::One(condition) => condition.only_key(),
            Expression::All(parts) => parts.iter().find_map(Expression::only_key),
            Expression::Not(_) | Expression::Any(_) => None,
        }
    }
}

/// The result of parts among which one with the result `decisive` decides.
fn decide_by<'a>(decisive: bool, parts: impl Iterator<Item = Decision<'a>>) -> Decision<'a> {
    let mut first_open = None;
    for part in parts {
        match part {
            Decision::Known(holds) if holds == decisive => return Decision::Known(decisive),
            Decision::Known(_) => {}
            open @ Decision::Open(..) => first_open = first_open.or(Some(open)),
        }
    }
    first_open.unwrap_or(Decision::Known(!decisive))
}

impl Decision<'_> {
    pub(crate) fn verdict(self) -> Verdict {
        match self {
            Decision::Known(true) => Verdict::Match,
            Decision::Known(false) => Verdict::Miss,
            Decision::Open(condition, doubt) => Verdict::Open(format!("{} {doubt}", condition.text)),
        }
    }
}
