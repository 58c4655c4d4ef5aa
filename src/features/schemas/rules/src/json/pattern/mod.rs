//! [`Pattern`]: a regular expression of ECMA-262, with a limit on its work.
//!
//! Matching backtracks, and counts its steps. If a text takes many, the crate `regex` decides in linear time, unless the
//! pattern looks around or refers back.

mod backtrack;
mod classes;
mod expression;
mod parse;
mod program;
mod rust_syntax;

use crate::data::{Fault, Steps};
use crate::shortened;
use program::Program;
use regex::{Regex, RegexBuilder};
use std::fmt;

/// The most bytes of all parsed patterns of a schema.
const MAX_BYTES: usize = 32 << 20;
/// The moves of backtracking before an automaton is tried, besides [`MOVES_OF_BYTE`].
const FEW_MOVES: usize = 2_000;
/// The most moves of backtracking for a text, besides [`MOVES_OF_BYTE`].
const MAX_MOVES: usize = 2_000_000;
/// The further moves for each byte of a text.
const MOVES_OF_BYTE: usize = 24;
/// The moves that count as one step.
const MOVES_OF_STEP: usize = 4;
/// The sizes in which an automaton is counted. Its time for a byte can grow with its size.
const AUTOMATON_BYTES: [usize; 5] = [4 << 10, 16 << 10, 64 << 10, 512 << 10, 4 << 20];
/// The memory that a byte of a pattern counts for if our parser has not counted its classes.
const BYTES_OF_UNPARSED_BYTE: usize = 8 << 10;
/// The classes of ECMA-262 in the syntax of the crate `regex`.
const STORED_CLASSES: [(&str, &str); 6] = [
    (r"\d", "[0-9]"),
    (r"\D", "[^0-9]"),
    (r"\w", "[[:word:]]"),
    (r"\W", "[^[:word:]]"),
    (r"\s", r"[\t-\r\pZ\uFEFF]"),
    (r"\S", r"[^\t-\r\pZ\uFEFF]"),
];

/// Why a text is no pattern.
#[derive(Debug, Clone, Copy)]
struct Invalid(&'static str);

/// Counts the memory of a schema's patterns. A few bytes, such as `\p{L}`, can need many.
#[derive(Default)]
pub(super) struct Room(usize);

impl Room {
    pub(super) fn used(&self) -> usize {
        self.0.min(MAX_BYTES)
    }

    fn take(&mut self, bytes: usize) -> Result<(), Invalid> {
        self.0 = self.0.saturating_add(bytes);
        if self.0 > MAX_BYTES {
            Err(Invalid("the schema has too many or too large patterns"))
        } else {
            Ok(())
        }
    }
}

#[derive(Debug)]
pub(super) struct Pattern {
    text: String,
    matcher: Matcher,
    escaped_letter: Option<char>,
}

#[derive(Debug)]
enum Matcher {
    /// With the same in the syntax of the crate `regex`, if that has all that the pattern needs.
    Valid(Program, Option<String>),
    /// A valid pattern that a release up to 0.10 has stored. Its automaton takes the long texts that passed there.
    Stored(Program, Automaton),
    /// Releases up to 0.10 have stored patterns in the syntax of that crate. These still have their automaton.
    Invalid(Invalid, Option<Automaton>),
}

impl Pattern {
    pub(super) fn new(text: &str, room: &mut Room) -> Pattern {
        let (matcher, escaped_letter) = match parse::parse(text, room) {
            Ok((expression, survey)) => {
                let regular = expression.regular();
                (Matcher::Valid(Program::of(expression, survey.groups), regular), survey.escaped_letter)
            }
            Err(why) => (Matcher::Invalid(why, Automaton::of_stored(text, room)), None),
        };
        Pattern { text: text.to_owned(), matcher, escaped_letter }
    }

    /// A pattern that a release up to 0.10 has stored. Syntax that ECMA-262 lacks keeps the meaning that it had there.
    pub(super) fn of_earlier_release(text: &str, room: &mut Room) -> Pattern {
        let pattern = Pattern::new(text, room);
        let has_rust_syntax = rust_syntax::is_in(text);
        let matcher = match pattern.matcher {
            Matcher::Valid(program, regular) => {
                let source = match &regular {
                    Some(regular) if !has_rust_syntax => regular.clone(),
                    _ => with_stored_classes(text),
                };
                // The other half of the room is for the patterns themselves.
                match Automaton::new(&source, |bytes| room.used() < MAX_BYTES / 2 && room.take(bytes).is_ok())
                {
                    Some(automaton) if has_rust_syntax => {
                        Matcher::Invalid(Invalid("it has the syntax of Rust"), Some(automaton.at_flat_cost()))
                    }
                    Some(automaton) => Matcher::Stored(program, automaton.at_flat_cost()),
                    None => Matcher::Valid(program, regular),
                }
            }
            Matcher::Invalid(why, automaton) => Matcher::Invalid(why, automaton.map(Automaton::at_flat_cost)),
            stored @ Matcher::Stored(..) => stored,
        };
        Pattern { matcher, ..pattern }
    }

    /// Whether a text is a pattern.
    pub(super) fn is_valid(text: &str, room: &mut Room) -> bool {
        parse::parse(text, room).is_ok()
    }

    /// Why a new schema cannot have this pattern.
    pub(super) fn problem(&self) -> Option<String> {
        let Matcher::Invalid(Invalid(why), _) = &self.matcher else { return None };
        Some(format!("the pattern {self} is not valid: {why}"))
    }

    pub(super) fn warning(&self) -> Option<String> {
        self.escaped_letter.map(|letter| format!("in the pattern {self}, \\{letter} means just {letter}"))
    }

    /// Whether a part of the text matches. Fails if that takes too many steps, or the pattern has no meaning.
    pub(super) fn is_match(&self, text: &str, steps: &mut Steps) -> Result<bool, Fault> {
        let is_match = match &self.matcher {
            Matcher::Valid(program, None) => run(program, text, MAX_MOVES, steps),
            Matcher::Valid(program, Some(regular)) => run(program, text, FEW_MOVES, steps)
                .or_else(|| scan(regular, text, steps))
                .or_else(|| run(program, text, MAX_MOVES, steps)),
            Matcher::Stored(program, automaton) => {
                run(program, text, FEW_MOVES, steps).or_else(|| automaton.is_match(text, steps))
            }
            Matcher::Invalid(_, Some(automaton)) => automaton.is_match(text, steps),
            Matcher::Invalid(_, None) => return Err(Fault::new(self.problem().unwrap_or_default())),
        };
        is_match.ok_or_else(|| {
            Fault::new(format!(
                "the pattern {self} takes too many steps for this text; it may backtrack too much"
            ))
        })
    }
}

/// Matches by backtracking. `None` if the moves or the steps are used up.
fn run(program: &Program, text: &str, moves: usize, steps: &mut Steps) -> Option<bool> {
    let allowed = (moves + MOVES_OF_BYTE * text.len()).min(steps.left().saturating_mul(MOVES_OF_STEP));
    let mut left = allowed;
    let is_match = backtrack::is_match(program, text, &mut left);
    steps.spend(2 + (allowed - left) / MOVES_OF_STEP).ok()?;
    is_match
}

/// Matches with a new automaton. Few texts need one, so it is not kept.
fn scan(regular: &str, text: &str, steps: &mut Steps) -> Option<bool> {
    Automaton::new(regular, |bytes| steps.spend(2 * regular.len() + bytes / 8).is_ok())?.is_match(text, steps)
}

#[derive(Debug)]
struct Automaton {
    regex: Regex,
    /// The steps for each byte of a text.
    steps_of_byte: usize,
}

impl Automaton {
    /// `may_take` is asked for each size that is tried.
    fn new(regular: &str, mut may_take: impl FnMut(usize) -> bool) -> Option<Automaton> {
        for bytes in AUTOMATON_BYTES.into_iter().take_while(|bytes| may_take(*bytes)) {
            match RegexBuilder::new(regular).size_limit(bytes).build() {
                Ok(regex) => return Some(Automaton { regex, steps_of_byte: bytes >> 10 }),
                Err(regex::Error::CompiledTooBig(_)) => {}
                Err(_) => break,
            }
        }
        None
    }

    fn of_stored(pattern: &str, room: &mut Room) -> Option<Automaton> {
        let regular = with_stored_classes(pattern);
        Automaton::new(&regular, |bytes| room.take(bytes + pattern.len() * BYTES_OF_UNPARSED_BYTE).is_ok())
    }

    /// Releases up to 0.10 did not count the size of an automaton in its steps.
    fn at_flat_cost(self) -> Automaton {
        Automaton { steps_of_byte: 1, ..self }
    }

    fn is_match(&self, text: &str, steps: &mut Steps) -> Option<bool> {
        steps.spend((1 + text.len()).saturating_mul(self.steps_of_byte)).ok()?;
        Some(self.regex.is_match(text))
    }
}

/// A pattern in the syntax of the crate `regex`, with the [`STORED_CLASSES`].
fn with_stored_classes(pattern: &str) -> String {
    let parts = pattern.split(r"\\").map(|part| {
        STORED_CLASSES.iter().fold(part.to_owned(), |part, (escape, class)| part.replace(escape, class))
    });
    Vec::from_iter(parts).join(r"\\")
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Pattern) -> bool {
        self.text == other.text
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&shortened(&self.text, 150))
    }
}

#[cfg(test)]
mod tests;
