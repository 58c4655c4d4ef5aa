//! Parses a filter. What is not a condition on a part of the record is text to find anywhere.
//!
//! ```text
//!   any     = all { " OR " all }
//!   all     = operand { " AND " operand }
//!   operand = "NOT " operand  |  "(" any ")"  |  condition
//! ```

use crate::MAX_BYTES;
use crate::compare::{Comparison, Holds, OPERATORS};
use crate::condition::{Condition, Part, Test};
use crate::expression::Expression;
use crate::text::Text;

const AND: &str = " AND ";
const OR: &str = " OR ";
/// The most conditions of a filter.
const MAX_CONDITIONS: usize = 16;
/// The most parentheses and `NOT` around a condition.
const MAX_DEPTH: usize = 16;
/// The most names in the path to a field.
const MAX_NAMES: usize = 16;
const HOW_TO_FIND_TEXT: &str = "to find a text, write text: before it";
/// What a strict filter may have without quotes in a name, beside letters and digits.
const NAME_SIGNS: &str = "-_.";
/// The same for an operand or a text. It includes the signs of numbers and times.
const WORD_SIGNS: &str = "-_.:+/@";

/// How much the parser accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rules {
    /// All that a person may type to find something, except what is nearly certainly a mistake.
    Search,
    /// Nothing that is probably a mistake.
    Strict,
}

pub(crate) fn expression(text: &str, rules: Rules) -> Result<Expression, String> {
    if text.len() > MAX_BYTES {
        return Err(format!("a filter has at most {MAX_BYTES} bytes"));
    }
    if text.is_empty() {
        return Ok(Expression::default());
    }
    let mut parser = Parser { rest: text, rules, conditions: 0, open_parentheses: 0 };
    let expression = parser.any(0)?;
    match parser.rest.trim() {
        "" => Ok(expression),
        more => Err(format!("write AND or OR before {more}; {HOW_TO_FIND_TEXT}")),
    }
}

struct Parser<'a> {
    rest: &'a str,
    rules: Rules,
    /// The number of conditions so far.
    conditions: usize,
    open_parentheses: usize,
}

impl<'a> Parser<'a> {
    fn any(&mut self, depth: usize) -> Result<Expression, String> {
        let mut parts = vec![self.all(depth)?];
        while self.take_word(OR) {
            parts.push(self.all(depth)?);
        }
        Ok(join(parts, Expression::Any))
    }

    fn all(&mut self, depth: usize) -> Result<Expression, String> {
        let mut parts = vec![self.operand(depth)?];
        while self.take_word(AND) && (self.rules == Rules::Strict || !self.rest.is_empty()) {
            parts.push(self.operand(depth)?);
        }
        Ok(join(parts, Expression::All))
    }

    fn operand(&mut self, depth: usize) -> Result<Expression, String> {
        if depth > MAX_DEPTH {
            return Err(format!("a condition has at most {MAX_DEPTH} parentheses and NOT around it"));
        }
        let start = self.rest.trim_start();
        if let Some(after) = start.strip_prefix("NOT").filter(|after| after.starts_with([' ', '('])) {
            self.rest = after.trim_start();
            return Ok(Expression::Not(Box::new(self.operand(depth + 1)?)));
        }
        let Some(inner) = start.strip_prefix('(') else { return self.condition().map(Expression::One) };
        self.rest = inner.trim_start();
        self.open_parentheses += 1;
        let expression = self.any(depth + 1)?;
        self.open_parentheses -= 1;
        let after = self.rest.trim_start().strip_prefix(')');
        self.rest = after.ok_or_else(|| format!("a parenthesis is not closed; {HOW_TO_FIND_TEXT}"))?;
        Ok(expression)
    }

    /// Takes [`AND`] or [`OR`], if it comes next.
    fn take_word(&mut self, word: &str) -> bool {
        let after = self.rest.trim_start().strip_prefix(word.trim_start());
        self.rest = after.unwrap_or(self.rest);
        after.is_some()
    }

    fn condition(&mut self) -> Result<Condition, String> {
        self.conditions += 1;
        if self.conditions > MAX_CONDITIONS {
            return Err(format!("a filter has at most {MAX_CONDITIONS} conditions"));
        }
        let start = self.rest;
        let (part, test) = match self.on_part()? {
            Some(found) => found,
            None => (Part::Any, self.bare_text()?),
        };
        Ok(Condition { text: start[..start.len() - self.rest.len()].trim().to_owned(), part, test })
    }

    /// Takes a condition if it begins with the name of a part.
    fn on_part(&mut self) -> Result<Option<(Part, Test)>, String> {
        let mut after = self.rest.trim_start();
        let Some(part) = part(&mut after, self.rules) else { return Ok(None) };
        if matches!(&part, Part::Key(names) | Part::Value(names) if names.len() > MAX_NAMES) {
            return Err(format!("the path to a field has at most {MAX_NAMES} names"));
        }
        if let Some(text) = after.strip_prefix(':') {
            self.rest = text;
            return Ok(Some((part, Test::Contains(self.text_to_find()?.into()))));
        }
        let operator =
            OPERATORS.iter().find_map(|(sign, holds)| Some((after.trim_start().strip_prefix(sign)?, holds)));
        let Some((operand, holds)) = operator else { return Ok(None) };
        if part == Part::Any {
            return Ok(None);
        }
        self.rest = operand;
        let comparison = self.comparison(*holds)?;
        let comparison = if part.is_identifier() { comparison.of_identifier() } else { comparison };
        Ok(Some((part, Test::Compare(comparison))))
    }

    fn bare_text(&mut self) -> Result<Test, String> {
        match self.take_text() {
            "" => Err("a condition is missing".to_owned()),
            text if self.rules == Rules::Strict => Err(format!(
                "{text} is no condition; write header.NAME=VALUE, header.NAME!=VALUE, or header.NAME: for any value, \
                 with AND or OR between conditions; put a name in double quotes if it has spaces or unusual signs; \
                 {HOW_TO_FIND_TEXT}"
            )),
            text if text.starts_with("headers.") && text.contains('=') => {
                Err(format!("{text} is no condition; write header.NAME=VALUE; {HOW_TO_FIND_TEXT}"))
            }
            text => Ok(Test::Contains(Text::new(text).into())),
        }
    }

    /// Takes the text after the colon of a condition.
    fn text_to_find(&mut self) -> Result<Text, String> {
        if let Some(text) = self.take_quoted_text() {
            return Ok(Text::new(&text));
        }
        let text = self.take_text().trim_start_matches(' ');
        let is_operator = text == AND.trim() || text == OR.trim();
        if self.rules == Rules::Strict && (is_operator || !is_plain(text, WORD_SIGNS)) {
            return Err(needs_quotes(text));
        }
        Ok(Text::new(text))
    }

    /// Takes a string of JSON if the condition ends with it. So `"id": 7` keeps its quotes.
    fn take_quoted_text(&mut self) -> Option<String> {
        let mut after = self.rest.trim_start();
        if !after.starts_with('"') {
            return None;
        }
        let text = quoted(&mut after)?;
        let next = after.trim_start();
        let is_joined = [AND, OR].iter().any(|word| next.starts_with(word.trim_start()));
        let is_closed = self.open_parentheses > 0 && next.starts_with(')');
        if !(next.is_empty() || is_joined || is_closed) {
            return None;
        }
        self.rest = after;
        Some(text)
    }

    /// Takes the operand of a comparison.
    fn comparison(&mut self, holds: Holds) -> Result<Comparison, String> {
        if self.rest.trim_start().starts_with('"') {
            let text = quoted(&mut self.rest)
                .ok_or("a text in quotes must be a string of JSON, with \\\" for a quote")?;
            return Ok(Comparison::with_text(holds, text));
        }
        let word = self.take_text().trim();
        let is_refused = match self.rules {
            Rules::Search => is_in_single_quotes(word) || hides_condition(word),
            Rules::Strict => word.is_empty() || !is_plain(word, WORD_SIGNS),
        };
        if is_refused {
            return Err(needs_quotes(word));
        }
        Ok(Comparison::with_word(holds, word))
    }

    /// Takes the text up to the next `AND` or `OR`, or up to the parenthesis that closes an open one.
    fn take_text(&mut self) -> &'a str {
        let rest = self.rest;
        let end = [AND, OR].iter().filter_map(|word| rest.find(word)).min().unwrap_or(rest.len());
        let closing = if self.open_parentheses > 0 { unmatched_parenthesis(&rest[..end]) } else { None };
        let text = closing.map_or(&rest[..end], |at| rest[..at].trim_end());
        self.rest = &rest[text.len()..];
        text
    }
}

/// Whether a text has only letters, digits and these signs.
fn is_plain(text: &str, signs: &str) -> bool {
    text.chars().all(|one| one.is_alphanumeric() || signs.contains(one))
}

fn is_in_single_quotes(operand: &str) -> bool {
    operand.strip_prefix('\'').is_some_and(|rest| rest.ends_with('\''))
}

/// Whether an operand goes on with another condition after a word in small letters, as in `a or key=b`.
fn hides_condition(operand: &str) -> bool {
    [" and ", " or "].into_iter().any(|word| operand.split(word).skip(1).any(begins_with_condition))
}

fn begins_with_condition(text: &str) -> bool {
    let mut rest = text.trim_start();
    part(&mut rest, Rules::Strict).is_some() && rest.trim_start().starts_with([':', '=', '!', '<', '>'])
}

fn needs_quotes(text: &str) -> String {
    format!(
        "write {text:?} with these double quotes if you mean exactly this text; otherwise compare with \
         =, !=, <, <=, > or >=, write key:TEXT for a part of a text, and give each value its own condition, \
         with AND or OR in capital letters between spaces"
    )
}

fn join(mut parts: Vec<Expression>, kind: fn(Vec<Expression>) -> Expression) -> Expression {
    if parts.len() == 1 { parts.remove(0) } else { kind(parts) }
}

/// The position of the first closing parenthesis that the text has not opened.
fn unmatched_parenthesis(text: &str) -> Option<usize> {
    let mut open = 0_usize;
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            b'(' => open += 1,
            b')' if open == 0 => return Some(at),
            b')' => open -= 1,
            _ => {}
        }
    }
    None
}

/// Takes the name of a part, such as `value.customer.id`.
fn part(rest: &mut &str, rules: Rules) -> Option<Part> {
    if let Some(after) = rest.strip_prefix("header.") {
        *rest = after;
        return name(rest, ":=!<>", rules).map(Part::Header);
    }
    let (word, after) =
        ["key", "value", "text"].iter().find_map(|word| Some((*word, rest.strip_prefix(word)?)))?;
    *rest = after;
    let mut names = Vec::new();
    while let Some(after) = rest.strip_prefix('.') {
        *rest = after;
        names.push(name(rest, ":=!<>.", rules)?);
    }
    match word {
        "key" => Some(Part::Key(names)),
        "value" => Some(Part::Value(names)),
        _ => names.is_empty().then_some(Part::Any),
    }
}

/// Takes a name in quotes, or up to one of these signs.
fn name(rest: &mut &str, ends: &str, rules: Rules) -> Option<String> {
    if rest.starts_with('"') {
        return quoted(rest);
    }
    let name = rest[..rest.find(|sign| ends.contains(sign))?].trim_end();
    if rules == Rules::Strict && !is_plain(name, NAME_SIGNS) {
        return None;
    }
    *rest = &rest[name.len()..];
    (!name.is_empty() && !name.contains(AND) && !name.contains(OR)).then(|| name.to_owned())
}

/// Takes a string of JSON.
fn quoted(rest: &mut &str) -> Option<String> {
    let mut strings = serde_json::Deserializer::from_str(rest).into_iter();
    let text = strings.next()?.ok()?;
    *rest = &rest[strings.byte_offset()..];
    Some(text)
}
