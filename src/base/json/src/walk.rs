//! Visits the parts of JSON as they are written. It builds no tree, so memory does not grow with the input.

use serde::de::{Deserializer as _, Error, MapAccess, SeqAccess, Visitor};
use serde_json::Deserializer;
use serde_json::value::RawValue;
use std::fmt;

/// Calls `visit` with the name and the value of each field of an object. The first error ends the walk.
pub fn fields<'a>(
    object: &'a str,
    visit: impl FnMut(&str, &'a str) -> Result<(), String>,
) -> Result<(), String> {
    let mut json = Deserializer::from_str(object);
    let mut refusal = None;
    let walked = json.deserialize_map(Fields(visit, &mut refusal)).and_then(|()| json.end());
    walked.map_err(|error| refusal.unwrap_or_else(|| error.to_string()))
}

/// Calls `visit` with each element of an array. The first error ends the walk.
pub fn elements<'a>(array: &'a str, visit: impl FnMut(&'a str) -> Result<(), String>) -> Result<(), String> {
    let mut json = Deserializer::from_str(array);
    let mut refusal = None;
    let walked = json.deserialize_seq(Elements(visit, &mut refusal)).and_then(|()| json.end());
    walked.map_err(|error| refusal.unwrap_or_else(|| error.to_string()))
}

/// The values of a text that has any number of them, such as JSON lines. An error is the last item.
pub fn values(text: &str) -> impl Iterator<Item = Result<&str, String>> {
    let values = Deserializer::from_str(text).into_iter::<&RawValue>();
    values.map(|value| value.map(RawValue::get).map_err(|error| error.to_string()))
}

/// The function to call, and the place for its error.
struct Fields<'e, F>(F, &'e mut Option<String>);

impl<'a, F: FnMut(&str, &'a str) -> Result<(), String>> Visitor<'a> for Fields<'_, F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut fields: A) -> Result<(), A::Error> {
        while let Some((name, value)) = fields.next_entry::<String, &RawValue>()? {
            (self.0)(&name, value.get()).map_err(|why| A::Error::custom(self.1.insert(why)))?;
        }
        Ok(())
    }
}

/// The function to call, and the place for its error.
struct Elements<'e, F>(F, &'e mut Option<String>);

impl<'a, F: FnMut(&'a str) -> Result<(), String>> Visitor<'a> for Elements<'_, F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON array")
    }

    fn visit_seq<A: SeqAccess<'a>>(mut self, mut elements: A) -> Result<(), A::Error> {
        while let Some(element) = elements.next_element::<&RawValue>()? {
            (self.0)(element.get()).map_err(|why| A::Error::custom(self.1.insert(why)))?;
        }
        Ok(())
    }
}
