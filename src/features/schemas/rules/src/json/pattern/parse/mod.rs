//! Parses a pattern.
//!
//! A pattern means what it means in JavaScript with the flag `u`. Where that flag refuses it, the forms that people bring
//! from Java and Python count, such as `(?i)` and `\z`, and then those of JavaScript without the flag, such as `[\w-.]`.

mod characters;

use super::expression::{Count, Expression, Look, Place};
use super::{Invalid, Room, classes};
use crate::MAX_NESTING;
use std::collections::HashMap;

/// The memory for a part of a pattern, without the ranges of its class.
const BYTES_OF_TERM: usize = 128;
/// What `\R` stands for.
const LINE_BREAK: &str = r"\r\n|[\n-\r\x85\u2028\u2029]";
const PLACES: [(&str, Place); 5] = [
    (r"\b", Place::WordEdge),
    (r"\B", Place::NoWordEdge),
    (r"\A", Place::Start),
    (r"\z", Place::End),
    (r"\Z", Place::LastLineEnd),
];
const LOOKS: [(&str, Look); 5] = [
    ("?=", Look::Ahead),
    ("?!", Look::NotAhead),
    ("?<=", Look::Behind),
    ("?<!", Look::NotBehind),
    ("?>", Look::Atomic),
];

type Parsed<T = Expression> = Result<T, Invalid>;

/// What one run of the parser has found in the whole pattern.
#[derive(Default)]
pub(super) struct Survey<'a> {
    pub(super) groups: usize,
    /// A letter that means itself after a backslash. Its author has probably meant something else.
    pub(super) escaped_letter: Option<char>,
    /// Groups in different branches can have the same name.
    by_name: HashMap<&'a str, Vec<usize>>,
    may_refer_back: bool,
    /// Whether a `]` closes no class. That shows classes of Java, such as `[^]]` and `[a-z&&[^b]]`.
    has_lone_bracket: bool,
}

pub(super) fn parse<'a>(text: &'a str, room: &mut Room) -> Parsed<(Expression, Survey<'a>)> {
    let (expression, mut survey) = Parser::run(text, &Survey::default(), room)?;
    if survey.has_lone_bracket
        && let Ok((expression, of_java)) = Parser::run(text, &survey, room)
    {
        // Its references rely on the groups of the first run.
        if of_java.groups == survey.groups || !of_java.may_refer_back {
            return Ok((expression, of_java));
        }
    }
    survey.has_lone_bracket = false;
    // The meaning of `\2` and `\k` depends on all groups, also on later ones.
    if survey.may_refer_back { Parser::run(text, &survey, room) } else { Ok((expression, survey)) }
}

#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    is_multiline: bool,
    dot_matches_all: bool,
}

struct Parser<'a, 'r> {
    rest: &'a str,
    flags: Flags,
    depth: usize,
    found: Survey<'a>,
    /// The result of an earlier run.
    known: &'r Survey<'a>,
    /// Whether the parser is between `\Q` and `\E`, where each character means itself.
    is_quoting: bool,
    room: &'r mut Room,
}

impl<'a, 'r> Parser<'a, 'r> {
    fn run(text: &'a str, known: &'r Survey<'a>, room: &'r mut Room) -> Parsed<(Expression, Survey<'a>)> {
        let found = Survey::default();
        let mut parser =
            Parser { rest: text, flags: Flags::default(), depth: 0, found, known, is_quoting: false, room };
        let expression = parser.branches()?;
        if parser.rest.is_empty() { Ok((expression, parser.found)) } else { Err(Invalid("a ) has no (")) }
    }

    /// Skips this text if it comes next.
    fn eat(&mut self, text: &str) -> bool {
        let rest = self.rest.strip_prefix(text);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn take(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    fn take_while(&mut self, belongs: impl Fn(char) -> bool) -> &'a str {
        let (taken, rest) =
            self.rest.split_at(self.rest.find(|next| !belongs(next)).unwrap_or(self.rest.len()));
        self.rest = rest;
        taken
    }

    /// Consumes nothing unless `read` has a result.
    fn attempt<T>(&mut self, read: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        let before = self.rest;
        let result = read(self);
        if result.is_none() {
            self.rest = before;
        }
        result
    }

    /// A name or a number between these signs.
    fn enclosed(&mut self, open: &str, close: &str) -> Option<&'a str> {
        self.attempt(|parser| {
            parser.eat(open).then_some(())?;
            let name = parser.take_while(|next| next.is_alphanumeric() || "_$=".contains(next));
            (!name.is_empty() && parser.eat(close)).then_some(name)
        })
    }

    fn branches(&mut self) -> Parsed {
        let mut branches = vec![self.sequence()?];
        while self.eat("|") {
            branches.push(self.sequence()?);
        }
        Ok(if branches.len() == 1 { branches.remove(0) } else { Expression::Either(branches) })
    }

    fn sequence(&mut self) -> Parsed {
        self.room.take(BYTES_OF_TERM)?;
        let mut terms = Vec::new();
        while !self.rest.is_empty() && (self.is_quoting || !self.rest.starts_with(['|', ')'])) {
            terms.push(self.term()?);
        }
        Ok(if terms.len() == 1 { terms.remove(0) } else { Expression::Sequence(terms) })
    }

    /// An atom with its quantifier.
    fn term(&mut self) -> Parsed {
        self.room.take(BYTES_OF_TERM)?;
        let first_group = self.found.groups;
        let atom = self.atom()?;
        self.is_quoting = self.is_quoting && !self.eat(r"\E");
        if self.is_quoting {
            return Ok(atom);
        }
        let Some((least, most)) = self.attempt(Self::quantifier) else { return Ok(atom) };
        if least > most {
            return Err(Invalid("the numbers in {} are in the wrong order"));
        }
        self.room.take(2 * BYTES_OF_TERM)?;
        let count = Count { least, most, is_greedy: !self.eat("?") };
        let repeat = Expression::Repeat(Box::new(atom), count, first_group..self.found.groups);
        let is_possessive = count.is_greedy && self.eat("+");
        Ok(if is_possessive { Expression::Look(Box::new(repeat), Look::Atomic) } else { repeat })
    }

    /// The least and the most rounds.
    fn quantifier(&mut self) -> Option<(usize, usize)> {
        match self.take()? {
            '*' => Some((0, usize::MAX)),
            '+' => Some((1, usize::MAX)),
            '?' => Some((0, 1)),
            '{' => {
                let least = self.number()?;
                let most =
                    if self.eat(", ") || self.eat(",") { self.number().unwrap_or(usize::MAX) } else { least };
                self.eat("}").then_some((least, most))
            }
            _ => None,
        }
    }

    fn number(&mut self) -> Option<usize> {
        let digits = self.take_while(|next| next.is_ascii_digit());
        (!digits.is_empty()).then(|| digits.parse().unwrap_or(usize::MAX))
    }

    fn atom(&mut self) -> Parsed {
        if self.is_quoting {
            let next = self.take().unwrap_or_default();
            return self.class(classes::of_ranges(&[(next, next)]));
        }
        if self.attempt(Self::quantifier).is_some() {
            Err(Invalid("a quantifier has nothing to repeat"))
        } else if let Some(place) = self.place() {
            Ok(Expression::Place(place))
        } else if let Some(groups) = self.attempt(Self::referred_groups) {
            self.reference(groups)
        } else if self.eat(r"\Q") {
            self.is_quoting = true;
            Ok(Expression::Sequence(Vec::new()))
        } else if self.eat(r"\R") {
            Ok(Parser::run(LINE_BREAK, self.known, self.room)?.0)
        } else if self.eat("(") {
            self.group()
        } else {
            self.characters()
        }
    }

    fn place(&mut self) -> Option<Place> {
        let ends = match self.flags.is_multiline {
            true => [("^", Place::LineStart), ("$", Place::LineEnd)],
            false => [("^", Place::Start), ("$", Place::End)],
        };
        ends.into_iter().chain(PLACES).find(|(sign, _)| self.eat(sign)).map(|(_, place)| place)
    }

    /// If a reference comes next: the groups that it means.
    fn referred_groups(&mut self) -> Option<Vec<usize>> {
        if let Some(name) = self.enclosed(r"\k<", ">") {
            self.found.may_refer_back = true;
            let names = &self.known.by_name;
            return (!names.is_empty()).then(|| names.get(name).cloned().unwrap_or_default());
        } else if !self.eat(r"\") || self.rest.starts_with('0') {
            return None;
        }
        let number = self.number()?;
        self.found.may_refer_back = true;
        (number <= self.known.groups).then(|| vec![number - 1])
    }

    fn reference(&mut self, groups: Vec<usize>) -> Parsed {
        if groups.is_empty() {
            return Err(Invalid(r"a \k names no group"));
        }
        self.room.take(groups.len() * BYTES_OF_TERM)?;
        let ignores_case = self.flags.ignores_case;
        // A group that has not matched stands for the empty text.
        Ok(Expression::Sequence(
            groups.into_iter().map(|group| Expression::Reference { group, ignores_case }).collect(),
        ))
    }

    /// What follows a `(`.
    fn group(&mut self) -> Parsed {
        if let Some((_, look)) = LOOKS.into_iter().find(|(sign, _)| self.eat(sign)) {
            return Ok(Expression::Look(Box::new(self.inside(self.flags)?), look));
        }
        let index = self.found.groups;
        if let Some(name) = self.enclosed("?<", ">").or_else(|| self.enclosed("?P<", ">")) {
            self.found.by_name.entry(name).or_default().push(index);
        } else if self.eat("?") {
            return self.with_flags();
        }
        self.found.groups += 1;
        Ok(Expression::Group(Box::new(self.inside(self.flags)?), index))
    }

    /// What follows a `(?`: flags for a group, or for the rest of the outer group.
    fn with_flags(&mut self) -> Parsed {
        let mut flags = self.flags;
        let mut is_on = true;
        loop {
            match self.take() {
                Some('i') => flags.ignores_case = is_on,
                Some('m') => flags.is_multiline = is_on,
                Some('s') => flags.dot_matches_all = is_on,
                Some('u') if is_on => {}
                Some('-') if is_on => is_on = false,
                Some(':') => return self.inside(flags),
                Some(')') => break,
                _ => return Err(Invalid("a (? begins no known kind of group")),
            }
        }
        self.flags = flags;
        Ok(Expression::Sequence(Vec::new()))
    }

    /// The content of a group, and its `)`.
    fn inside(&mut self, flags: Flags) -> Parsed {
        if self.depth >= MAX_NESTING {
            return Err(Invalid("it has too many groups within each other"));
        }
        let outer = std::mem::replace(&mut self.flags, flags);
        self.depth += 1;
        let inner = self.branches()?;
        self.depth -= 1;
        self.flags = outer;
        if self.eat(")") { Ok(inner) } else { Err(Invalid("a ( has no )")) }
    }
}
