//! [`Expression`]: a parsed pattern.

use regex_syntax::hir::{Class, ClassUnicode, Hir};
use std::ops::Range;

#[derive(Debug)]
pub(super) enum Expression {
    /// One of these characters.
    Class(ClassUnicode),
    Place(Place),
    Sequence(Vec<Expression>),
    Either(Vec<Expression>),
    /// With the groups in it, which each round forgets.
    Repeat(Box<Expression>, Count, Range<usize>),
    /// With its index, from 0 on.
    Group(Box<Expression>, usize),
    /// The text of a group again.
    Reference {
        group: usize,
        ignores_case: bool,
    },
    Look(Box<Expression>, Look),
}

/// A condition for the place between two characters.
#[derive(Debug, Clone, Copy)]
pub(super) enum Place {
    Start,
    End,
    /// The end, or before a last line feed.
    LastLineEnd,
    LineStart,
    LineEnd,
    WordEdge,
    NoWordEdge,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Count {
    pub(super) least: usize,
    /// `usize::MAX` for no limit.
    pub(super) most: usize,
    pub(super) is_greedy: bool,
}

/// A part that is matched by itself. Later parts cannot make it backtrack.
#[derive(Debug, Clone, Copy)]
pub(super) enum Look {
    Ahead,
    NotAhead,
    Behind,
    NotBehind,
    /// It consumes its text.
    Atomic,
}

impl Look {
    /// Whether the part is matched from right to left, given the direction around it.
    pub(super) fn is_backward(self, is_outer_backward: bool) -> bool {
        match self {
            Look::Ahead | Look::NotAhead => false,
            Look::Behind | Look::NotBehind => true,
            Look::Atomic => is_outer_backward,
        }
    }
}

impl Expression {
    /// The same in the syntax of the crate `regex`, if it has all that is needed.
    pub(super) fn regular(&self) -> Option<String> {
        let all = |parts: &[Expression]| parts.iter().map(Expression::regular).collect::<Option<Vec<_>>>();
        Some(match self {
            Expression::Class(class) => Hir::class(Class::Unicode(class.clone())).to_string(),
            Expression::Place(Place::Start) => "^".to_owned(),
            Expression::Place(Place::End) => "$".to_owned(),
            Expression::Place(Place::WordEdge) => r"(?-u:\b)".to_owned(),
            Expression::Sequence(parts) => all(parts)?.concat(),
            Expression::Either(branches) => format!("(?:{})", all(branches)?.join("|")),
            Expression::Repeat(inner, Count { least, most: usize::MAX, .. }, _) => {
                format!("(?:{}){{{least},}}", inner.regular()?)
            }
            Expression::Repeat(inner, Count { least, most, .. }, _) => {
                format!("(?:{}){{{least},{most}}}", inner.regular()?)
            }
            Expression::Group(inner, _) => inner.regular()?,
            Expression::Place(_) | Expression::Reference { .. } | Expression::Look(..) => return None,
        })
    }
}
