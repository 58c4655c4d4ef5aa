//! JSON Schema, from draft 4 to 2020-12. A schema becomes a graph of conditions.

mod build;
mod compare;
mod data;

pub(crate) use compare::compare;
pub(crate) use data::Codec;

use crate::json_text;
use crate::parsed::{Forms, Referenced};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use thalweg_proto::ApiError;

/// The index of a [`Node`].
type Id = usize;
/// The node that allows all values.
const ANY: Id = 0;
/// The node that allows none.
const NEVER: Id = 1;

/// A set of kinds of values, with one bit for each.
type Kinds = u8;
const NULL: Kinds = 1;
const BOOLEAN: Kinds = 2;
const INTEGER: Kinds = 4;
const NUMBER: Kinds = INTEGER | 8;
const STRING: Kinds = 16;
const ARRAY: Kinds = 32;
const OBJECT: Kinds = 64;
const ALL_KINDS: Kinds = 127;
/// The values of `type`. A name comes before those of its subsets.
const TYPES: [(&str, Kinds); 7] = [
    ("null", NULL),
    ("boolean", BOOLEAN),
    ("number", NUMBER),
    ("integer", INTEGER),
    ("string", STRING),
    ("array", ARRAY),
    ("object", OBJECT),
];

/// The keywords that are limits, with the kinds to which they apply. Those that begin with `min` are lower limits.
const LIMITS: [(&str, Kinds); 8] = [
    ("minimum", NUMBER),
    ("maximum", NUMBER),
    ("minLength", STRING),
    ("maxLength", STRING),
    ("minItems", ARRAY),
    ("maxItems", ARRAY),
    ("minProperties", OBJECT),
    ("maxProperties", OBJECT),
];

/// The conditions of a schema and of all that it uses.
#[derive(Debug)]
pub(crate) struct Types {
    nodes: Vec<Node>,
    root: Id,
}

/// A condition for a value.
#[derive(Debug)]
enum Node {
    /// The keywords about the value and its parts.
    Plain(Box<Plain>),
    /// Each of these: `allOf`, `$ref`, or several keywords of one schema.
    All(Vec<Id>),
    /// One of these: `anyOf` or `oneOf`.
    Either(Vec<Id>),
    Not(Id),
    /// One of these values, as normal JSON text: `enum` or `const`. With their kinds.
    Values(BTreeSet<String>, Kinds),
    /// Keywords that are compatible only if they stay the same: the first keyword, and each schema or value.
    Other(&'static str, Vec<Option<Id>>, String),
}

#[derive(Debug, Default)]
struct Plain {
    /// `type`.
    kinds: Option<Kinds>,
    /// The kinds to which the other keywords apply.
    described: Kinds,
    /// For each of the [`LIMITS`]: its value, and whether that value itself is excluded.
    limits: [Option<(f64, bool)>; LIMITS.len()],
    multiple_of: Option<f64>,
    pattern: Option<String>,
    has_unique_items: bool,
    first_items: Vec<Id>,
    other_items: Id,
    properties: BTreeMap<String, Id>,
    pattern_properties: BTreeMap<String, Id>,
    other_properties: Id,
    /// The required properties, and whether each has a default.
    required: BTreeMap<String, bool>,
    /// For each property: those that must be there with it.
    dependent_required: BTreeSet<(String, String)>,
    dependent_schemas: BTreeMap<String, Id>,
}

/// The addresses of the other documents that a schema uses.
pub(crate) fn imports(schema: &Value) -> BTreeSet<String> {
    let (mut found, mut waiting) = (BTreeSet::new(), vec![schema]);
    while let Some(value) = waiting.pop() {
        let address = value["$ref"].as_str().and_then(|reference| reference.split('#').next());
        found.extend(address.filter(|address| !address.is_empty()).map(str::to_owned));
        waiting.extend(value.as_object().into_iter().flat_map(|all| all.values()));
        waiting.extend(value.as_array().into_iter().flatten());
    }
    found
}

pub(crate) fn parse(text: &str, referenced: &[Referenced<'_>]) -> Result<(Types, Forms), ApiError> {
    let (schema, exact) = json_text::parse(text)?;
    let others = referenced.iter().map(|one| Ok((one.name, json_text::parse(one.text)?.0)));
    let others = others.collect::<Result<Vec<(&str, Value)>, ApiError>>()?;
    let types = build::build(&schema, &others)?.0;
    let normal = json_text::sorted(schema).to_string();
    Ok((types, Forms { stored: exact.clone(), exact, normal, inlined: None, is_generated: false }))
}
