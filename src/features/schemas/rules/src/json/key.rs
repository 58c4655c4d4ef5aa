//! [`KeyOrder`]: gives equal keys the same JSON.
//!
//! The bytes of a key choose its partition, so this form must not change. The libraries write it too.

use super::value::Json;
use crate::json_text::tokens;
use serde_json::Value;
use std::collections::HashMap;

/// The rank of each name that a schema lists in `properties`. Most writers use this order anyway.
pub(super) struct KeyOrder(HashMap<String, usize>);

impl KeyOrder {
    /// The outermost lists come first, and then the order of the text counts.
    pub(super) fn of(schema: &str) -> KeyOrder {
        let mut names = Vec::new();
        // For each open object, whether it lists properties.
        let mut open = Vec::new();
        let mut name = String::new();
        let mut previous = "";
        for token in tokens(schema) {
            match token {
                "{" => open.push(name == "properties"),
                "}" => _ = open.pop(),
                ":" => {
                    name = serde_json::from_str(previous).unwrap_or_default();
                    if open.last() == Some(&true) {
                        names.push((open.len(), name.clone()));
                    }
                }
                _ => {}
            }
            previous = token;
        }
        names.sort_by_key(|(depth, _)| *depth);
        let mut ranks = HashMap::new();
        for (rank, (_, name)) in names.into_iter().enumerate() {
            ranks.entry(name).or_insert(rank);
        }
        KeyOrder(ranks)
    }

    /// Appends a key without white space. Names that the schema lacks come last, in the order of their bytes.
    pub(super) fn print(&self, key: &Json, out: &mut String) {
        let comma = |index| if index == 0 { "" } else { "," };
        match key {
            Json::Array(items) => {
                out.push('[');
                for (index, item) in items.iter().enumerate() {
                    out.push_str(comma(index));
                    self.print(item, out);
                }
                out.push(']');
            }
            Json::Object(fields) => {
                let mut ordered = Vec::from_iter(fields.iter());
                ordered.sort_by_cached_key(|(name, _)| self.0.get(name).copied().unwrap_or(usize::MAX));
                out.push('{');
                for (index, (name, field)) in ordered.into_iter().enumerate() {
                    out.push_str(comma(index));
                    out.push_str(&Value::from(name.as_str()).to_string());
                    out.push(':');
                    self.print(field, out);
                }
                out.push('}');
            }
            _ => out.push_str(&key.to_string()),
        }
    }
}
