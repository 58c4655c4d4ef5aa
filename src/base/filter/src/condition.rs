//! [`Condition`]: one test of one part of a record.

use crate::Field;
use crate::compare::Comparison;
use crate::field;
use crate::outcome::Outcome;
use crate::text::Text;
use thalweg_proto::v1::DecodedRecord;
use thalweg_types::batch::Header;

#[derive(Debug, Clone)]
pub(crate) struct Condition {
    /// As the user has written it.
    pub(crate) text: String,
    pub(crate) part: Part,
    pub(crate) test: Test,
}

/// What a condition looks at.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Part {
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
pub(crate) enum Test {
    Contains(Box<Text>),
    Compare(Comparison),
}

/// A key or a value as the filter sees it.
pub(crate) enum Data<'a> {
    Bytes(Option<&'a [u8]>),
    /// It has decoded to a string.
    Text(String),
    /// It has decoded to other JSON.
    Json(&'a str),
}

impl<'a> Data<'a> {
    /// The key and the value of a record.
    pub(crate) fn of_record(
        (key, value): (Option<&'a [u8]>, Option<&'a [u8]>),
        decoded: Option<&'a DecodedRecord>,
    ) -> [Data<'a>; 2] {
        let [key_json, value_json] = decoded.map(DecodedRecord::json).unwrap_or_default();
        [Data::new(key, key_json), Data::new(value, value_json)]
    }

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

impl Part {
    /// Whether this is the whole key or a header. Those identify something, so `=` compares their bytes.
    pub(crate) fn is_identifier(&self) -> bool {
        match self {
            Part::Key(names) => names.is_empty(),
            Part::Header(_) => true,
            Part::Any | Part::Value(_) => false,
        }
    }
}

impl Condition {
    /// Whether it looks at the key, and whether it looks at the value.
    pub(crate) fn parts(&self) -> [bool; 2] {
        [matches!(self.part, Part::Any | Part::Key(_)), matches!(self.part, Part::Any | Part::Value(_))]
    }

    pub(crate) fn names_field(&self) -> bool {
        self.field().is_some()
    }

    pub(crate) fn field(&self) -> Option<Field<'_>> {
        match &self.part {
            Part::Key(names) if !names.is_empty() => Some(Field::OfKey(names)),
            Part::Value(names) if !names.is_empty() => Some(Field::OfValue(names)),
            _ => None,
        }
    }

    /// Whether it only asks if its part exists, as `value.note:` does.
    pub(crate) fn asks_for_presence(&self) -> bool {
        matches!(&self.test, Test::Contains(text) if text.is_empty())
    }

    /// Whether it compares a whole part with null, as `value=null` and `value!=null` do.
    pub(crate) fn asks_for_null(&self) -> bool {
        !self.names_field() && matches!(&self.test, Test::Compare(comparison) if comparison.is_with_null())
    }

    pub(crate) fn is_quick(&self) -> bool {
        self.part.is_identifier() && matches!(self.test, Test::Compare(_))
    }

    /// The operand, if the condition is `key=…`.
    pub(crate) fn only_key(&self) -> Option<&[u8]> {
        match (&self.part, &self.test) {
            (Part::Key(names), Test::Compare(comparison)) if names.is_empty() => comparison.only_text(),
            _ => None,
        }
    }

    pub(crate) fn outcome<'a, H: Iterator<Item = Header<'a>>>(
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
