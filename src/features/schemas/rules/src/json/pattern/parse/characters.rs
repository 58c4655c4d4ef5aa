//! Parses the parts of a pattern that match one character.

use super::{Parsed, Parser};
use crate::MAX_NESTING;
use crate::json::pattern::expression::Expression;
use crate::json::pattern::{Invalid, classes};
use regex_syntax::hir::ClassUnicode;

/// The memory for a range of a class.
const BYTES_OF_RANGE: usize = 16;

/// A character or an escape.
enum Item {
    CodePoint(u32),
    Class(ClassUnicode),
}

impl Item {
    fn into_class(self) -> ClassUnicode {
        match self {
            Item::CodePoint(point) => classes::between(point, point),
            Item::Class(class) => class,
        }
    }
}

impl Parser<'_, '_> {
    /// A dot, a class in brackets, an escape or a character.
    pub(super) fn characters(&mut self) -> Parsed {
        if self.eat(".") {
            let line_ends = classes::LINE_ENDS.map(|end| (end, end));
            let excluded = classes::of_ranges(if self.flags.dot_matches_all { &[] } else { &line_ends });
            Ok(Expression::Class(classes::negated(&excluded)))
        } else if self.eat("[") {
            self.brackets(0).map(Expression::Class)
        } else {
            self.found.has_lone_bracket |= self.rest.starts_with(']');
            let class = self.item()?.into_class();
            self.class(class)
        }
    }

    pub(super) fn class(&mut self, class: ClassUnicode) -> Parsed {
        self.with_cases(class).map(Expression::Class)
    }

    /// Adds the other cases of the letters, if the flags ask for it.
    fn with_cases(&mut self, mut class: ClassUnicode) -> Parsed<ClassUnicode> {
        if self.flags.ignores_case {
            // The library looks at each character.
            self.room.take(class.iter().map(|range| range.len()).sum::<usize>() / 2)?;
            class.case_fold_simple();
        }
        Ok(class)
    }

    /// The content of brackets, and the `]`.
    fn brackets(&mut self, depth: usize) -> Parsed<ClassUnicode> {
        let is_negated = self.eat("^");
        let members = self.members(depth)?;
        let class = self.with_cases(members)?;
        Ok(if is_negated { classes::negated(&class) } else { class })
    }

    fn members(&mut self, depth: usize) -> Parsed<ClassUnicode> {
        if depth > MAX_NESTING {
            return Err(Invalid("it has too many classes within each other"));
        }
        let is_java = self.known.has_lone_bracket;
        let mut ranges = Vec::new();
        while (is_java && ranges.is_empty()) || !self.eat("]") {
            if is_java && self.eat("&&") {
                let mut both = self.members(depth + 1)?;
                both.intersect(&ClassUnicode::new(ranges));
                return Ok(both);
            }
            let class = if is_java && self.eat("[") { self.inner_class(depth + 1)? } else { self.range()? };
            self.room.take(class.ranges().len() * BYTES_OF_RANGE)?;
            ranges.extend_from_slice(class.ranges());
        }
        Ok(ClassUnicode::new(ranges))
    }

    /// What follows a `[` within brackets.
    fn inner_class(&mut self, depth: usize) -> Parsed<ClassUnicode> {
        match self.attempt(|parser| classes::posix(parser.enclosed(":", ":]")?)) {
            Some(class) => Ok(class),
            None => self.brackets(depth),
        }
    }

    /// An item, or two with a hyphen between them.
    fn range(&mut self) -> Parsed<ClassUnicode> {
        let first = self.item()?;
        if self.rest.starts_with("-]") || !self.eat("-") {
            return Ok(first.into_class());
        }
        match (first, self.item()?) {
            (Item::CodePoint(first), Item::CodePoint(last)) if first <= last => {
                Ok(classes::between(first, last))
            }
            (Item::CodePoint(_), Item::CodePoint(_)) => Err(Invalid("a range in [] is in the wrong order")),
            (first, last) => {
                let mut class = classes::of_ranges(&[('-', '-')]);
                class.union(&first.into_class());
                class.union(&last.into_class());
                Ok(class)
            }
        }
    }

    fn item(&mut self) -> Parsed<Item> {
        let first = self.take().ok_or(Invalid("a [ has no ]"))?;
        if first != '\\' {
            return Ok(Item::CodePoint(first.into()));
        } else if let Some(point) = self.attempt(Self::code_point) {
            return Ok(Item::CodePoint(point));
        } else if self.rest.starts_with('c') {
            return Ok(Item::CodePoint(first.into()));
        }
        let letter = self.take().ok_or(Invalid("it ends with a backslash"))?;
        let class = match letter.to_ascii_lowercase() {
            'd' => classes::of_ranges(classes::DIGIT),
            'h' => classes::horizontal_space(),
            's' => classes::of_ranges(classes::SPACE),
            'w' => self.with_cases(classes::of_ranges(classes::WORD))?,
            'p' if self.rest.starts_with(['{', 'C', 'L', 'M', 'N', 'P', 'S', 'Z']) => {
                self.property().ok_or(Invalid(r"a \p names no known property of Unicode"))?
            }
            _ => {
                if letter.is_ascii_alphabetic() {
                    self.found.escaped_letter = Some(letter);
                }
                return Ok(Item::CodePoint(letter.into()));
            }
        };
        self.room.take(class.ranges().len() * BYTES_OF_RANGE)?;
        Ok(Item::Class(if letter.is_ascii_uppercase() { classes::negated(&class) } else { class }))
    }

    fn property(&mut self) -> Option<ClassUnicode> {
        match self.enclosed("{", "}") {
            Some(name) => classes::property(name),
            None => classes::property(&self.take()?.to_string()),
        }
    }

    /// What follows a backslash, if it stands for another character.
    fn code_point(&mut self) -> Option<u32> {
        match self.take()? {
            'a' => Some(0x07),
            'b' => Some(0x08),
            't' => Some(0x09),
            'n' => Some(0x0a),
            'v' => Some(0x0b),
            'f' => Some(0x0c),
            'r' => Some(0x0d),
            'e' => Some(0x1b),
            'c' => self.take().filter(char::is_ascii_alphabetic).map(|letter| u32::from(letter) % 32),
            'u' | 'x' if self.rest.starts_with('{') => u32::from_str_radix(self.enclosed("{", "}")?, 16).ok(),
            'x' => self.hexadecimal(2),
            'u' => self.utf16(),
            'U' => self.hexadecimal(8),
            other => other.to_digit(8).map(|first| self.octal(first)),
        }
        .filter(|point| *point <= u32::from(char::MAX))
    }

    fn hexadecimal(&mut self, digits: usize) -> Option<u32> {
        (0..digits).try_fold(0, |number, _| Some(number * 16 + self.take()?.to_digit(16)?))
    }

    /// Up to two more digits of a byte.
    fn octal(&mut self, mut number: u32) -> u32 {
        for _ in 0..2 {
            if number < 0o40
                && let Some(digit) = self.attempt(|parser| parser.take()?.to_digit(8))
            {
                number = number * 8 + digit;
            }
        }
        number
    }

    /// What follows `\u`. Two surrogates are one character.
    fn utf16(&mut self) -> Option<u32> {
        let high = self.hexadecimal(4)?;
        let pair = self.attempt(|parser| {
            let low = if parser.eat(r"\u") { parser.hexadecimal(4)? } else { return None };
            let is_pair = (0xd800..0xdc00).contains(&high) && (0xdc00..0xe000).contains(&low);
            is_pair.then(|| 0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00))
        });
        pair.or(Some(high))
    }
}
