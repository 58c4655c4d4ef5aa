//! [`Json`]: a value with exact numbers. `serde_json` checks the syntax, but its own values round numbers.

use super::number::Decimal;
use crate::data::Fault;
use crate::json_text::tokens;
use serde_json::Value;
use serde_json::value::RawValue;
use std::fmt;

/// The bytes of a text or a number that are compared in one step.
pub(super) const BYTES_OF_STEP: usize = 128;
/// The most levels of a record, as in `serde_json`.
const MAX_DEPTH: usize = 127;

/// Two values are equal if JSON Schema says so: `1.0` is `1`, and the order of fields does not count.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Json {
    Null,
    Bool(bool),
    Number(Decimal),
    String(String),
    Array(Box<[Json]>),
    /// In the order of the names.
    Object(Box<[(String, Json)]>),
}

/// The text of data that is JSON.
pub(super) fn checked_text(data: &[u8]) -> Result<&str, Fault> {
    serde_json::from_slice::<&RawValue>(data).map(RawValue::get).map_err(not_json)
}

fn not_json(error: serde_json::Error) -> Fault {
    Fault::new(format!("it is not JSON: {error}"))
}

impl Json {
    /// Parses a key or a value of a record.
    pub(super) fn of_record(data: &[u8]) -> Result<Json, Fault> {
        Reader { tokens: tokens(checked_text(data)?), is_record: true }.next_value(0)
    }

    /// Parses a text that `serde_json` has read as a `Value`, which limits its depth. Of two fields with the same name,
    /// the last one counts.
    pub(super) fn of_schema(text: &str) -> Result<Json, Fault> {
        Reader { tokens: tokens(text), is_record: false }.next_value(0)
    }

    pub(super) fn as_bool(&self) -> Option<bool> {
        if let Json::Bool(value) = self { Some(*value) } else { None }
    }

    pub(super) fn as_number(&self) -> Option<&Decimal> {
        if let Json::Number(number) = self { Some(number) } else { None }
    }

    pub(super) fn as_str(&self) -> Option<&str> {
        if let Json::String(text) = self { Some(text) } else { None }
    }

    pub(super) fn as_array(&self) -> Option<&[Json]> {
        if let Json::Array(items) = self { Some(items) } else { None }
    }

    pub(super) fn as_object(&self) -> Option<&[(String, Json)]> {
        if let Json::Object(fields) = self { Some(fields) } else { None }
    }

    /// Empty unless this is an array.
    pub(super) fn items(&self) -> &[Json] {
        self.as_array().unwrap_or_default()
    }

    /// Empty unless this is an object.
    pub(super) fn fields(&self) -> &[(String, Json)] {
        self.as_object().unwrap_or_default()
    }

    /// The items of an array, or the values of an object's fields.
    pub(super) fn parts(&self) -> impl Iterator<Item = &Json> {
        self.items().iter().chain(self.fields().iter().map(|(_, field)| field))
    }

    pub(super) fn get(&self, name: &str) -> Option<&Json> {
        let fields = self.fields();
        let index = fields.binary_search_by(|(own, _)| own.as_str().cmp(name)).ok()?;
        Some(&fields[index].1)
    }

    /// The field with this name, if it is a string.
    pub(super) fn text_of(&self, name: &str) -> Option<&str> {
        self.get(name)?.as_str()
    }

    /// Follows a JSON Pointer.
    pub(super) fn pointer(&self, pointer: &str) -> Option<&Json> {
        if pointer.is_empty() {
            return Some(self);
        }
        pointer.strip_prefix('/')?.split('/').try_fold(self, |value, segment| match value {
            Json::Array(items) => items.get(segment.parse::<usize>().ok()?),
            _ => value.get(&referencing::unescape_segment(segment)),
        })
    }

    /// The most steps that a comparison with another value takes.
    pub(super) fn weight(&self) -> usize {
        let bytes = match self {
            Json::Number(number) => number.digit_count(),
            Json::String(text) => text.len(),
            _ => self.fields().iter().map(|(name, _)| name.len()).sum(),
        };
        1 + bytes / BYTES_OF_STEP + self.parts().map(Json::weight).sum::<usize>()
    }
}

impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let comma = |index| if index == 0 { "" } else { "," };
        match self {
            Json::Null => f.write_str("null"),
            Json::Bool(value) => value.fmt(f),
            Json::Number(number) => number.fmt(f),
            Json::String(text) => Value::from(text.as_str()).fmt(f),
            Json::Array(items) => {
                f.write_str("[")?;
                for (index, item) in items.iter().enumerate() {
                    write!(f, "{}{item}", comma(index))?;
                }
                f.write_str("]")
            }
            Json::Object(fields) => {
                f.write_str("{")?;
                for (index, (name, field)) in fields.iter().enumerate() {
                    write!(f, "{}{}:{field}", comma(index), Value::from(name.as_str()))?;
                }
                f.write_str("}")
            }
        }
    }
}

/// Builds a value from the tokens of valid JSON.
struct Reader<I> {
    tokens: I,
    is_record: bool,
}

impl<'a, I: Iterator<Item = &'a str>> Reader<I> {
    /// The next token that begins a value or a name. `None` at the end of an array or an object.
    fn next_token(&mut self) -> Option<&'a str> {
        self.tokens.find(|token| !matches!(*token, "," | ":")).filter(|token| !matches!(*token, "]" | "}"))
    }

    fn next_value(&mut self, depth: usize) -> Result<Json, Fault> {
        let token = self.next_token().ok_or_else(Fault::ends_early)?;
        self.value(token, depth)
    }

    fn value(&mut self, token: &str, depth: usize) -> Result<Json, Fault> {
        if self.is_record && depth > MAX_DEPTH {
            return Err(Fault::new(format!("it has more than {MAX_DEPTH} levels")));
        }
        match token {
            "null" => Ok(Json::Null),
            "true" | "false" => Ok(Json::Bool(token == "true")),
            "[" => self.array(depth),
            "{" => self.object(depth),
            _ if token.starts_with('"') => serde_json::from_str(token).map(Json::String).map_err(not_json),
            _ => Decimal::of(token).map(Json::Number).ok_or_else(|| Fault::new("the exponent is too large")),
        }
    }

    fn array(&mut self, depth: usize) -> Result<Json, Fault> {
        let mut items = Vec::new();
        while let Some(token) = self.next_token() {
            items.push(self.value(token, depth + 1).map_err(|fault| fault.in_item(items.len()))?);
        }
        Ok(Json::Array(items.into()))
    }

    fn object(&mut self, depth: usize) -> Result<Json, Fault> {
        let mut fields = Vec::new();
        while let Some(token) = self.next_token() {
            let name: String = serde_json::from_str(token).map_err(not_json)?;
            let field = self.next_value(depth + 1).map_err(|fault| fault.in_field(&name))?;
            fields.push((name, field));
        }
        fields.reverse();
        fields.sort_by(|one, other| one.0.cmp(&other.0));
        // Readers differ in which of the two they take.
        if self.is_record
            && let Some(pair) = fields.windows(2).find(|pair| pair[0].0 == pair[1].0)
        {
            return Err(Fault::new("the object has two fields with the same name").in_field(&pair[0].0));
        }
        fields.dedup_by(|one, other| one.0 == other.0);
        Ok(Json::Object(fields.into()))
    }
}
