//! Reads the keywords of [`Plain`].

use super::{Builder, Schema};
use crate::invalid;
use crate::json::graph::{ARRAY, Id, Kinds, LIMITS, Limit, NUMBER, Node, OBJECT, Plain, STRING, TYPES};
use crate::json::number::Decimal;
use crate::json::pattern::Pattern;
use crate::json::value::Json;
use crate::revision::Revision;
use std::collections::BTreeSet;
use std::sync::Arc;
use thalweg_proto::ApiError;

/// The keywords that apply to one kind of values, apart from the [`LIMITS`].
const DESCRIBING: [(Kinds, &[&str]); 5] = [
    (NUMBER, &["multipleOf"]),
    (STRING, &["pattern"]),
    (ARRAY, &["items", "prefixItems", "additionalItems", "uniqueItems"]),
    (OBJECT, &["properties", "patternProperties", "additionalProperties", "required"]),
    (OBJECT, &["dependencies", "dependentRequired", "dependentSchemas"]),
];

impl<'a> Builder<'a> {
    pub(super) fn plain(&mut self, schema: Schema<'a>) -> Result<Plain, ApiError> {
        let types = "null, boolean, integer, number, string, array, object, or a list of these";
        let as_positive = |value: &Json| value.as_number().filter(|number| number.is_positive()).cloned();
        let mut plain = Plain {
            kinds: schema.read("type", types, kinds_of)?,
            multiple_of: schema.read("multipleOf", "a number above 0", as_positive)?,
            pattern: schema.read("pattern", "a string", Json::as_str)?.map(|text| self.pattern(text)),
            ..Plain::default()
        };
        for (keyword, kinds) in LIMITS {
            if let Some(limit) = limit_of(schema, keyword, kinds)? {
                plain.limits.push(limit);
                plain.described |= kinds;
            }
        }
        for (kinds, keywords) in DESCRIBING {
            if keywords.iter().any(|keyword| schema.get(keyword).is_some()) {
                plain.described |= kinds;
            }
        }
        self.add_items(schema, &mut plain)?;
        self.add_properties(schema, &mut plain)?;
        self.add_dependencies(schema, &mut plain)?;
        Ok(plain)
    }

    fn add_items(&mut self, schema: Schema<'a>, plain: &mut Plain) -> Result<(), ApiError> {
        let is_tuple = matches!(schema.get("items"), Some(Json::Array(_)));
        let (first, other) = if is_tuple { ("items", "additionalItems") } else { ("prefixItems", "items") };
        plain.first_items = self.list(schema, first)?.unwrap_or_default();
        plain.other_items = self.one(schema, other)?;
        plain.additional_items = self.one(schema, "additionalItems")?;
        plain.has_unique_items = schema.read("uniqueItems", "true or false", Json::as_bool)? == Some(true);
        Ok(())
    }

    fn add_properties(&mut self, schema: Schema<'a>, plain: &mut Plain) -> Result<(), ApiError> {
        for (name, id) in self.by_name(schema, "properties")? {
            plain.properties.insert(name.to_owned(), id);
        }
        for (text, id) in self.by_name(schema, "patternProperties")? {
            plain.pattern_properties.insert(text.to_owned(), (self.pattern(text), id));
        }
        plain.other_properties = self.one(schema, "additionalProperties")?;
        plain.required = schema.read("required", "a list of names", names_of)?.unwrap_or_default();
        Ok(())
    }

    fn add_dependencies(&mut self, schema: Schema<'a>, plain: &mut Plain) -> Result<(), ApiError> {
        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
            for (name, needs) in schema.read(keyword, "an object", Json::as_object)?.unwrap_or_default() {
                if let Some(others) = names_of(needs) {
                    plain.dependent_required.entry(name.clone()).or_default().extend(others);
                } else {
                    let id = self.id(needs, schema.scope)?;
                    let other = plain.dependent_schemas.get(name);
                    let both = other.map_or(id, |other| self.add(Node::All(vec![*other, id])));
                    plain.dependent_schemas.insert(name.clone(), both);
                }
            }
        }
        Ok(())
    }

    fn by_name(&mut self, schema: Schema<'a>, keyword: &str) -> Result<Vec<(&'a str, Id)>, ApiError> {
        let all = schema.read(keyword, "an object with schemas", Json::as_object)?.unwrap_or_default();
        all.iter().map(|(name, inner)| Ok((name.as_str(), self.id(inner, schema.scope)?))).collect()
    }

    fn pattern(&mut self, text: &'a str) -> Arc<Pattern> {
        let pattern = self.patterns.entry(text).or_insert_with(|| match self.revision {
            Revision::First => Arc::new(Pattern::of_earlier_release(text, &mut self.room)),
            Revision::Current => Arc::new(Pattern::new(text, &mut self.room)),
        });
        if let Some(problem) = pattern.problem() {
            self.findings.refuse(invalid(problem));
        } else if let Some(warning) = pattern.warning() {
            self.findings.warn(&warning);
        }
        Arc::clone(pattern)
    }
}

/// One of the [`LIMITS`]. Of an inclusive and an exclusive one, the stricter counts.
fn limit_of(schema: Schema<'_>, keyword: &'static str, kinds: Kinds) -> Result<Option<Limit>, ApiError> {
    let read = |from: &str, is_exclusive| {
        let limit = |value: &Decimal| Limit {
            keyword,
            kinds,
            value: value.clone(),
            rounded: value.rounded(),
            is_exclusive,
        };
        schema.read(from, "a number", |value| value.as_number().map(limit))
    };
    let exclusive = match keyword {
        "minimum" => "exclusiveMinimum",
        "maximum" => "exclusiveMaximum",
        _ => return read(keyword, false),
    };
    // In draft 4, it tells whether the other limit is exclusive.
    if let Some(Json::Bool(is_exclusive)) = schema.get(exclusive) {
        return read(keyword, *is_exclusive);
    }
    let both = read(keyword, false)?.into_iter().chain(read(exclusive, true)?);
    Ok(both.reduce(|one, other| if one.is_stricter_than(&other) { one } else { other }))
}

fn names_of(value: &Json) -> Option<BTreeSet<String>> {
    value.as_array()?.iter().map(|name| name.as_str().map(str::to_owned)).collect()
}

fn kinds_of(value: &Json) -> Option<Kinds> {
    let names = value.as_array().unwrap_or(std::slice::from_ref(value));
    names.iter().try_fold(0, |kinds, name| {
        let (_, kind) = TYPES.iter().find(|(known, _)| Some(*known) == name.as_str())?;
        Some(kinds | kind)
    })
}
