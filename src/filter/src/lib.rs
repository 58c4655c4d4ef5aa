//! The filter for records: conditions on their text, key, value, headers and fields of JSON.
//!
//! It runs no scripts, and its time grows no faster than a record's size. `docs/reference/filter.md` has the syntax.
#![forbid(unsafe_code)]

mod compare;
mod field;
mod number;
mod outcome;
mod parse;
#[cfg(test)]
mod tests;
mod text;

use compare::Comparison;
use outcome::Outcome;
use text::Text;
use thalweg_core::batch::Header;
use thalweg_proto::v1::DecodedRecord;

/// The longest filter, in bytes.
pub const MAX_BYTES: usize = 1_024;

/// Why a text is no filter.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidFilter(String);

/// Conditions that a record must all meet. The default has none.
#[derive(Debug, Clone, Default)]
pub struct Filter(Vec<Condition>);

/// What a filter says about a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// It meets all conditions.
    Match,
    /// It fails a condition.
    Miss,
    /// It might match if it decoded. The text says why it does not.
    Undecoded(String),
    /// It might match, but a condition has no answer, as with unlike types. The text says why, and is the same
    /// for all such records.
    Open(String),
}

impl Verdict {
    /// Why the record is left out although it might match. The reader must be told.
    pub fn into_problem(self) -> Option<String> {
        match self {
            Verdict::Match | Verdict::Miss => None,
            Verdict::Undecoded(problem) | Verdict::Open(problem) => Some(problem),
        }
    }
}

#[derive(Debug, Clone)]
struct Condition {
    /// As the user has written it.
    text: String,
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
    fn parts(&self) -> [bool; 2] {
        let key = self.0.iter().any(|condition| matches!(condition.part, Part::Any | Part::Key(_)));
        let value = self.0.iter().any(|condition| matches!(condition.part, Part::Any | Part::Value(_)));
        [key, value]
    }

    /// Tests a record. Where its key or value has decoded, the JSON takes the place of the bytes. JSON that is only a
    /// string counts as its text.
    pub fn judge<'a, H: Iterator<Item = Header<'a>>>(
        &self,
        (key, value): (Option<&[u8]>, Option<&[u8]>),
        decoded: Option<&DecodedRecord>,
        headers: impl Fn() -> H,
    ) -> Verdict {
        let [key_json, value_json] = decoded.map(DecodedRecord::json).unwrap_or_default();
        let key = Data::new(key, key_json);
        let value = Data::new(value, value_json);
        let undecoded = || decoded?.problem_in(self.parts()).map(Verdict::Undecoded);
        let ambiguous = || thalweg_json::ambiguity_in(decoded?, self.parts()).map(Verdict::Open);
        let mut first_open = None;
        for condition in &self.0 {
            match condition.outcome(&key, &value, &headers) {
                Outcome::Holds => {}
                Outcome::Fails => return undecoded().or_else(ambiguous).unwrap_or(Verdict::Miss),
                Outcome::Open(doubt) => first_open = first_open.or(Some((&condition.text, doubt))),
            }
        }
        let Some((condition, doubt)) = first_open else { return Verdict::Match };
        undecoded().unwrap_or_else(|| Verdict::Open(format!("{condition} {doubt}")))
    }
}

/// A key or a value as the filter sees it.
enum Data<'a> {
    Bytes(Option<&'a [u8]>),
    /// It has decoded to a string.
    Text(String),
    /// It has decoded to other JSON.
    Json(&'a str),
}

impl<'a> Data<'a> {
    fn new(bytes: Option<&'a [u8]>, json: Option<&'a str>) -> Data<'a> {
        match json {
            Some(json) if json.starts_with('"') => {
                serde_json::from_str(json).map_or(Data::Json(json), Data::Text)
            }
            Some(json) => Data::Json(json),
            None => Data::Bytes(bytes),
        }
    }

    fn bytes(&self) -> Option<&[u8]> {
        match self {
            Data::Bytes(bytes) => *bytes,
            Data::Text(text) => Some(text.as_bytes()),
            Data::Json(json) => Some(json.as_bytes()),
        }
    }
}

impl Condition {
    fn outcome<'a, H: Iterator<Item = Header<'a>>>(
        &self,
        key: &Data<'_>,
        value: &Data<'_>,
        headers: impl Fn() -> H,
    ) -> Outcome {
        let test = &self.test;
        match &self.part {
            Part::Any => {
                let has = |data: Option<&[u8]>| data.is_some() && test.on_bytes(data) == Outcome::Holds;
                let is_in_header = || headers().any(|header| has(header.value) || has(Some(header.key)));
                Outcome::from(has(value.bytes()) || has(key.bytes()) || is_in_header())
            }
            Part::Key(names) => test.on_data(key, names),
            Part::Value(names) => test.on_data(value, names),
            Part::Header(name) => headers()
                .filter(|header| header.key == name.as_bytes())
                .fold(Outcome::Fails, |outcome, header| outcome.or(|| test.on_bytes(header.value))),
        }
    }
}

impl Test {
    fn on_data(&self, data: &Data<'_>, names: &[String]) -> Outcome {
        let has_schema = matches!(data, Data::Json(_));
        match data {
            _ if !names.is_empty() => {
                field::any(data.bytes().unwrap_or_default(), names, &|json| self.on_json(json, has_schema))
            }
            // `value=null` finds only records without a value, and a whole array is not one of its elements.
            Data::Json(json) if !json.starts_with(['n', '[']) => self.on_json(json, has_schema),
            _ => self.on_bytes(data.bytes()),
        }
    }

    fn on_json(&self, json: &str, has_schema: bool) -> Outcome {
        match self {
            Test::Contains(text) => text.is_in(json.as_bytes()).into(),
            Test::Compare(comparison) => comparison.test_json(json, has_schema),
        }
    }

    fn on_bytes(&self, data: Option<&[u8]>) -> Outcome {
        match self {
            Test::Contains(text) => text.is_in(data.unwrap_or_default()).into(),
            Test::Compare(comparison) => comparison.test_bytes(data),
        }
    }
}

/// Whether people see these bytes as hexadecimal digits or as a number, and not as text. The control
/// characters from the bell on occur in text.
fn is_binary(data: &[u8]) -> bool {
    str::from_utf8(data).is_err() || data.iter().any(|byte| *byte < 7)
}
