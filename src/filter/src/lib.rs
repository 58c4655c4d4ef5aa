//! The filter for records: conditions on their text, key, value, headers and fields of JSON.
//!
//! It runs no scripts, and its time grows no faster than a record's size. `docs/reference/filter.md` has the syntax.
#![forbid(unsafe_code)]

mod compare;
mod field;
mod parse;
#[cfg(test)]
mod tests;
mod text;

use compare::Comparison;
use text::Text;
use thalweg_core::batch::Header;

/// The longest filter, in bytes.
pub const MAX_BYTES: usize = 1_024;

/// Why a text is no filter.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidFilter(String);

/// Conditions that a record must all meet. The default has none.
#[derive(Debug, Clone, Default)]
pub struct Filter(Vec<Condition>);

#[derive(Debug, Clone)]
struct Condition {
    part: Part,
    test: Test,
}

/// What a condition looks at.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    /// The key, the value, and the names and values of the headers.
    Any,
    /// The key or, with names, a field in its JSON.
    Key(Vec<String>),
    /// The value or, with names, a field in its JSON.
    Value(Vec<String>),
    /// The headers with this name.
    Header(String),
}

#[derive(Debug, Clone)]
enum Test {
    Contains(Box<Text>),
    Compare(Comparison),
}

impl std::str::FromStr for Filter {
    type Err = InvalidFilter;

    fn from_str(text: &str) -> Result<Filter, InvalidFilter> {
        parse::conditions(text).map(Filter).map_err(InvalidFilter)
    }
}

impl Filter {
    /// Whether the filter has no condition, so that all records match.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a condition looks at the key, and whether one looks at the value.
    pub fn parts(&self) -> [bool; 2] {
        let key = self.0.iter().any(|condition| matches!(condition.part, Part::Any | Part::Key(_)));
        let value = self.0.iter().any(|condition| matches!(condition.part, Part::Any | Part::Value(_)));
        [key, value]
    }

    /// Like [`matches`](Self::matches), with JSON in the place of the key and of the value where they have some. JSON
    /// that is only a string counts as its text.
    pub fn matches_decoded<'a, H: Iterator<Item = Header<'a>>>(
        &self,
        (key, value): (Option<&[u8]>, Option<&[u8]>),
        json: [Option<&str>; 2],
        headers: impl Fn() -> H,
    ) -> bool {
        let texts =
            json.map(|json| serde_json::from_str::<String>(json.filter(|json| json.starts_with('"'))?).ok());
        let shown = |part: usize| texts[part].as_deref().or(json[part]).map(str::as_bytes);
        self.matches(shown(0).or(key), shown(1).or(value), headers)
    }

    /// Whether a record with these parts matches.
    pub fn matches<'a, H: Iterator<Item = Header<'a>>>(
        &self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: impl Fn() -> H,
    ) -> bool {
        self.0.iter().all(|Condition { part, test }| match part {
            Part::Any => {
                let has = |data: Option<&[u8]>| data.is_some() && test.holds_for_bytes(data);
                has(value) || has(key) || headers().any(|header| has(header.value) || has(Some(header.key)))
            }
            Part::Key(names) => test.holds_in(key, names),
            Part::Value(names) => test.holds_in(value, names),
            Part::Header(name) => {
                headers().any(|header| header.key == name.as_bytes() && test.holds_for_bytes(header.value))
            }
        })
    }
}

impl Test {
    fn holds_in(&self, data: Option<&[u8]>, names: &[String]) -> bool {
        if names.is_empty() {
            return self.holds_for_bytes(data);
        }
        field::any(data.unwrap_or_default(), names, &|json| match self {
            Test::Contains(text) => text.is_in(json.as_bytes()),
            Test::Compare(comparison) => comparison.holds_for_json(json),
        })
    }

    fn holds_for_bytes(&self, data: Option<&[u8]>) -> bool {
        match self {
            Test::Contains(text) => text.is_in(data.unwrap_or_default()),
            Test::Compare(comparison) => comparison.holds_for_bytes(data),
        }
    }
}

/// Whether people see these bytes as hexadecimal digits or as a number, and not as text. The control
/// characters from the bell on occur in text.
fn is_binary(data: &[u8]) -> bool {
    str::from_utf8(data).is_err() || data.iter().any(|byte| *byte < 7)
}
