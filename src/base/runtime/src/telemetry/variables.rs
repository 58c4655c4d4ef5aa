//! [`Variables`]: reads environment variables and collects warnings, at most one for each variable.

use std::fmt;
use std::ops::RangeInclusive;

/// A variable with an invalid value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// The variable's name.
    pub variable: String,
    /// The value, or a part of it if the whole may be secret.
    pub value: String,
    /// The expected values.
    pub expected: String,
    /// What is used instead.
    pub used: String,
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Warning { variable, value, expected, used } = self;
        write!(f, "{variable}={value:?} cannot be used: expected {expected}; {used} instead")
    }
}

/// The environment variables, and the warnings about them.
pub(super) struct Variables<'a> {
    get: &'a dyn Fn(&str) -> Option<String>,
    warnings: Vec<Warning>,
}

impl<'a> Variables<'a> {
    pub(super) fn new(get: &'a dyn Fn(&str) -> Option<String>) -> Self {
        Self { get, warnings: Vec::new() }
    }

    /// The warnings, in the order in which they were found.
    pub(super) fn into_warnings(self) -> Vec<Warning> {
        self.warnings
    }

    /// A variable's value without surrounding spaces. As OpenTelemetry requires, an empty value counts as not
    /// set.
    pub(super) fn text(&self, name: &str) -> Option<String> {
        (self.get)(name).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
    }

    /// The first variable that is set, with its name. The variable of one signal overrides that of all
    /// signals.
    pub(super) fn first<'n>(&self, names: [&'n str; 2]) -> Option<(&'n str, String)> {
        names.into_iter().find_map(|name| Some((name, self.text(name)?)))
    }

    /// Adds a warning about an invalid value.
    pub(super) fn warn(&mut self, variable: &str, value: &str, expected: &str, used: &str) {
        if self.warnings.iter().all(|warning| warning.variable != variable) {
            self.warnings.push(Warning {
                variable: variable.to_owned(),
                value: value.to_owned(),
                expected: expected.to_owned(),
                used: used.to_owned(),
            });
        }
    }

    /// Reads a variable that accepts only these words, in any case. `None` if it is not set or invalid.
    /// `used` describes what happens if it is invalid.
    pub(super) fn word(
        &mut self,
        names: [&str; 2],
        words: &[&'static str],
        used: &str,
    ) -> Option<&'static str> {
        let (name, value) = self.first(names)?;
        let word = words.iter().find(|word| word.eq_ignore_ascii_case(&value)).copied();
        if word.is_none() {
            self.warn(name, &value, &words.join(" or "), used);
        }
        word
    }

    /// Reads a whole number within `bounds`.
    pub(super) fn number(&mut self, names: [&str; 2], default: u64, bounds: RangeInclusive<u64>) -> u64 {
        let Some((name, value)) = self.first(names) else { return default };
        match value.parse() {
            Ok(number) if bounds.contains(&number) => number,
            _ => {
                let expected = format!("a whole number from {} to {}", bounds.start(), bounds.end());
                self.warn(name, &value, &expected, &default.to_string());
                default
            }
        }
    }

    /// Reads a number between 0 and 1.
    pub(super) fn share(&mut self, name: &str, default: f64) -> f64 {
        let Some(value) = self.text(name) else { return default };
        match value.parse() {
            Ok(share) if (0.0..=1.0).contains(&share) => share,
            _ => {
                self.warn(name, &value, "a number from 0 to 1", &default.to_string());
                default
            }
        }
    }
}

/// Parses comma-separated `name=value` pairs with percent-encoded values. The second result names the first
/// invalid entry by its number.
pub(super) fn pairs(text: &str) -> (Vec<(String, String)>, Option<String>) {
    let mut wrong = None;
    let mut pairs = Vec::new();
    for (index, pair) in text.split(',').map(str::trim).enumerate().filter(|(_, pair)| !pair.is_empty()) {
        let read = pair.split_once('=').and_then(|(name, value)| {
            let name = name.trim();
            (!name.is_empty()).then_some(())?;
            Some((name.to_owned(), percent_decoded(value.trim())?))
        });
        match read {
            Some(pair) => pairs.push(pair),
            None => {
                wrong.get_or_insert(format!("entry {}", index + 1));
            }
        }
    }
    (pairs, wrong)
}

/// `None` if a `%` is not followed by two hexadecimal digits, or if the result is not UTF-8.
fn percent_decoded(text: &str) -> Option<String> {
    let bytes = Vec::from_iter(percent_encoding::percent_decode_str(text));
    // A valid escape shortens the text by two bytes. The library keeps an invalid one as it is.
    if bytes.len() + 2 * text.matches('%').count() != text.len() {
        return None;
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs_are_decoded_and_the_first_invalid_one_is_named() {
        let of = |pairs: &[(&str, &str)]| -> Vec<(String, String)> {
            pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
        };
        assert_eq!(pairs(" a = b%20c,,d=e=f ,g="), (of(&[("a", "b c"), ("d", "e=f"), ("g", "")]), None));
        assert_eq!(pairs("a=b,=c,d"), (of(&[("a", "b")]), Some("entry 2".to_owned())));
        for wrong in ["a=%", "a=%1", "a=%+1", "a=%ff", "a=%zz"] {
            assert_eq!(pairs(wrong), (Vec::new(), Some("entry 1".to_owned())), "{wrong}");
        }
    }
}
