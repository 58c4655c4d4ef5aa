//! Checks the keywords of a JSON Schema, and resolves its references among the given documents.

use super::{
    ANY, ARRAY, BOOLEAN, INTEGER, Id, Kinds, LIMITS, NEVER, NULL, NUMBER, Node, OBJECT, Plain, STRING, TYPES,
    Types,
};
use crate::json_text::sorted;
use crate::{MAX_NESTING, invalid, too_deep};
use percent_encoding::percent_decode_str;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, HashMap};
use thalweg_proto::ApiError;

type Object = Map<String, Value>;

/// The most schemas in a schema and its references.
const MAX_NODES: usize = 200_000;
/// The groups of keywords that are compared only for equality: those with schemas, and those with values.
const OTHER: [(&[&str], &[&str]); 5] = [
    (&["if", "then", "else"], &[]),
    (&["contains"], &["minContains", "maxContains"]),
    (&["propertyNames"], &[]),
    (&["unevaluatedProperties"], &EVALUATING),
    (&["unevaluatedItems"], &EVALUATING),
];
/// The keywords that decide which properties and items are not evaluated.
const EVALUATING: [&str; 13] = [
    "properties",
    "patternProperties",
    "additionalProperties",
    "dependentSchemas",
    "prefixItems",
    "items",
    "contains",
    "$ref",
    "allOf",
    "anyOf",
    "oneOf",
    "then",
    "else",
];

/// Where the nodes come from.
#[derive(Default)]
pub(super) struct Sources<'a> {
    /// The node of each schema that is an object.
    pub(super) ids: HashMap<*const Value, Id>,
    /// The schema of each of these nodes.
    pub(super) schemas: HashMap<Id, &'a Object>,
    /// For each schema with a reference: its target, and whether its other keywords count.
    pub(super) references: HashMap<*const Object, (Id, bool)>,
}

pub(super) fn build<'a>(
    root: &'a Value,
    others: &'a [(&'a str, Value)],
) -> Result<(Types, Sources<'a>), ApiError> {
    let nodes = vec![Node::Plain(Box::default()), Node::Either(Vec::new())];
    let mut builder = Builder {
        nodes,
        sources: Sources::default(),
        waiting: Vec::new(),
        names: HashMap::new(),
        anchors: HashMap::new(),
    };
    for (name, document) in others.iter().rev().map(|(name, value)| (*name, value)).chain([("", root)]) {
        builder.find_names(document, document);
        builder.names.extend([name, last_segment(name)].map(|name| (name, document)));
    }
    let root = builder.id(root, root)?;
    // A list of waiting schemas keeps a long chain of references off the stack.
    while let Some((id, schema, document)) = builder.waiting.pop() {
        builder.nodes[id] = builder.node(schema, document)?;
    }
    let mut heights = vec![None; builder.nodes.len()];
    (0..builder.nodes.len()).try_for_each(|id| height(&builder.nodes, id, &mut heights, 0).map(drop))?;
    Ok((Types { nodes: builder.nodes, root }, builder.sources))
}

/// The number of conditions within each other that apply to the same value. Refuses a cycle, which no value can end.
fn height(nodes: &[Node], id: Id, heights: &mut [Option<usize>], above: usize) -> Result<usize, ApiError> {
    const UNDER_WAY: usize = usize::MAX;
    match heights[id] {
        Some(UNDER_WAY) => {
            return Err(invalid("a $ref leads back to itself without a property or item in between"));
        }
        Some(known) if above + known <= MAX_NESTING => return Ok(known),
        None if above < MAX_NESTING => heights[id] = Some(UNDER_WAY),
        _ => return Err(too_deep()),
    }
    let inner = match &nodes[id] {
        Node::All(ids) | Node::Either(ids) => ids.clone(),
        Node::Not(id) => vec![*id],
        Node::Other("if", ids, _) => ids.iter().flatten().copied().collect(),
        Node::Plain(plain) => plain.dependent_schemas.values().copied().collect(),
        Node::Values(..) | Node::Other(..) => Vec::new(),
    };
    let below = inner
        .into_iter()
        .try_fold(0, |most, id| height(nodes, id, heights, above + 1).map(|one| one.max(most)))?;
    heights[id] = Some(below + 1);
    Ok(below + 1)
}

struct Builder<'a> {
    nodes: Vec<Node>,
    sources: Sources<'a>,
    /// The schemas whose nodes are not built yet, each with its document.
    waiting: Vec<(Id, &'a Object, &'a Value)>,
    /// The documents by name and by `$id`, and by the last segment of these.
    names: HashMap<&'a str, &'a Value>,
    /// The schemas with an anchor, by document and name.
    anchors: HashMap<(*const Value, &'a str), &'a Value>,
}

impl<'a> Builder<'a> {
    fn find_names(&mut self, value: &'a Value, mut document: &'a Value) {
        match value["$id"].as_str().or(value["id"].as_str()).map(|id| (id, id.strip_prefix('#'))) {
            Some((_, Some(anchor))) => _ = self.anchors.insert((document, anchor), value),
            Some((id, None)) => {
                let id = id.trim_end_matches('#');
                self.names.extend([id, last_segment(id)].map(|name| (name, value)));
                document = value;
            }
            None => {}
        }
        for anchor in ["$anchor", "$dynamicAnchor"].iter().filter_map(|key| value[key].as_str()) {
            self.anchors.insert((document, anchor), value);
        }
        let inner =
            value.as_object().into_iter().flat_map(Map::values).chain(value.as_array().into_iter().flatten());
        inner.for_each(|inner| self.find_names(inner, document));
    }

    fn add(&mut self, node: Node) -> Id {
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    /// The node of a schema. It is built later.
    fn id(&mut self, schema: &'a Value, document: &'a Value) -> Result<Id, ApiError> {
        match (schema, self.sources.ids.get(&std::ptr::from_ref(schema))) {
            (_, Some(id)) => Ok(*id),
            _ if self.sources.ids.len() >= MAX_NODES => {
                Err(invalid(format!("the schema has more than {MAX_NODES} schemas in it")))
            }
            (Value::Bool(allows), _) => Ok(if *allows { ANY } else { NEVER }),
            (Value::Object(object), _) => {
                let id = self.add(Node::All(Vec::new()));
                self.sources.ids.insert(schema, id);
                self.sources.schemas.insert(id, object);
                self.waiting.push((id, object, document));
                Ok(id)
            }
            _ => Err(invalid(format!("{schema} is not a schema: expected an object, true or false"))),
        }
    }

    fn target(&mut self, reference: &'a str, from: &'a Value) -> Result<Id, ApiError> {
        let (name, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let known = [name, last_segment(name)]
            .into_iter()
            .find_map(|name| self.names.get(name).filter(|_| !name.is_empty()));
        let document = match known {
            Some(document) => *document,
            None if name.is_empty() => from,
            None if name.split('/').nth(2) == Some("json-schema.org") => return Ok(ANY),
            None => {
                return Err(invalid(format!(
                    "the $ref {reference} is not known, and nothing is fetched; add a reference for it"
                )));
            }
        };
        let pointed = document.pointer(&percent_decode_str(fragment).decode_utf8_lossy());
        match pointed.or(self.anchors.get(&(std::ptr::from_ref(document), fragment)).copied()) {
            Some(schema) => self.id(schema, document),
            None => Err(invalid(format!("the $ref {reference} leads nowhere"))),
        }
    }

    fn one(&mut self, schema: &'a Object, key: &str, document: &'a Value) -> Result<Option<Id>, ApiError> {
        let inner = keyword(schema, key, "a schema", |value| {
            Some(value).filter(|_| value.is_object() || value.is_boolean())
        })?;
        inner.map(|inner| self.id(inner, document)).transpose()
    }

    fn list(
        &mut self,
        schema: &'a Object,
        key: &str,
        document: &'a Value,
    ) -> Result<Option<Vec<Id>>, ApiError> {
        let list = keyword(schema, key, "a list of schemas", Value::as_array)?;
        list.map(|list| list.iter().map(|inner| self.id(inner, document)).collect()).transpose()
    }

    fn by_name(
        &mut self,
        schema: &'a Object,
        key: &str,
        document: &'a Value,
    ) -> Result<BTreeMap<String, Id>, ApiError> {
        let all = keyword(schema, key, "an object with schemas", Value::as_object)?.into_iter().flatten();
        all.map(|(name, inner)| Ok((name.clone(), self.id(inner, document)?))).collect()
    }

    fn node(&mut self, schema: &'a Object, document: &'a Value) -> Result<Node, ApiError> {
        let mut parts = Vec::new();
        for key in ["$ref", "$dynamicRef", "$recursiveRef"] {
            parts.extend(
                keyword(schema, key, "a string", Value::as_str)?
                    .map(|to| self.target(to, document))
                    .transpose()?,
            );
        }
        self.by_name(schema, "definitions", document)?;
        self.by_name(schema, "$defs", document)?;
        // Up to draft 7, the keywords beside a reference have no effect.
        let do_others_count = document["$schema"].as_str().is_some_and(|draft| draft.contains("/draft/20"));
        self.sources
            .references
            .extend(parts.first().map(|target| (std::ptr::from_ref(schema), (*target, do_others_count))));
        if !parts.is_empty() && !do_others_count {
            return Ok(Node::All(parts));
        }
        let mut nodes = Vec::new();
        let listed = keyword(schema, "enum", "a list", Value::as_array)?.map(Vec::as_slice);
        for values in listed.into_iter().chain(schema.get("const").map(std::slice::from_ref)) {
            let kinds = values.iter().fold(0, |kinds, value| kinds | kind_of(value));
            nodes.push(Node::Values(
                values.iter().map(|value| sorted(value.clone()).to_string()).collect(),
                kinds,
            ));
        }
        parts.extend(self.list(schema, "allOf", document)?.into_iter().flatten());
        nodes.extend(
            [self.list(schema, "anyOf", document)?, self.list(schema, "oneOf", document)?]
                .into_iter()
                .flatten()
                .map(Node::Either),
        );
        nodes.extend(self.one(schema, "not", document)?.map(Node::Not));
        for (schemas, values) in OTHER.into_iter().filter(|(schemas, _)| schema.contains_key(schemas[0])) {
            let ids = schemas.iter().map(|key| self.one(schema, key, document)).collect::<Result<_, _>>()?;
            let values = sorted(values.iter().map(|key| schema.get(*key).cloned()).collect());
            nodes.push(Node::Other(schemas[0], ids, values.to_string()));
        }
        let plain = self.plain(schema, document)?;
        if plain.kinds.is_some() || plain.described != 0 || (nodes.is_empty() && parts.is_empty()) {
            nodes.insert(0, Node::Plain(Box::new(plain)));
        }
        if nodes.len() == 1 && parts.is_empty() {
            return Ok(nodes.remove(0));
        }
        Ok(Node::All(nodes.into_iter().map(|node| self.add(node)).chain(parts).collect()))
    }

    fn plain(&mut self, schema: &'a Object, document: &'a Value) -> Result<Plain, ApiError> {
        let mut plain = Plain {
            kinds: keyword(
                schema,
                "type",
                "null, boolean, integer, number, string, array, object, or a list of these",
                kinds_of,
            )?,
            multiple_of: keyword(schema, "multipleOf", "a number above 0", |value| {
                value.as_f64().filter(|step| *step > 0.0)
            })?,
            pattern: keyword(schema, "pattern", "a string", Value::as_str)?.map(str::to_owned),
            has_unique_items: keyword(schema, "uniqueItems", "true or false", Value::as_bool)? == Some(true),
            properties: self.by_name(schema, "properties", document)?,
            pattern_properties: self.by_name(schema, "patternProperties", document)?,
            other_properties: self.one(schema, "additionalProperties", document)?.unwrap_or(ANY),
            dependent_schemas: self.by_name(schema, "dependentSchemas", document)?,
            ..Plain::default()
        };
        for (limit, (key, kinds)) in plain.limits.iter_mut().zip(LIMITS) {
            *limit = limit_of(schema, key)?;
            plain.described |= if limit.is_some() { kinds } else { 0 };
        }
        let is_tuple = schema.get("items").is_some_and(Value::is_array);
        let (first, other) = if is_tuple { ("items", "additionalItems") } else { ("prefixItems", "items") };
        plain.first_items = self.list(schema, first, document)?.unwrap_or_default();
        let other = self.one(schema, other, document)?;
        plain.other_items = other.or(self.one(schema, "additionalItems", document)?).unwrap_or(ANY);
        for name in keyword(schema, "required", "a list of names", names_of)?.into_iter().flatten() {
            let has_default = schema.get("properties").is_some_and(|all| all[name].get("default").is_some());
            plain.required.insert(name.to_owned(), has_default);
        }
        for key in ["dependencies", "dependentRequired"] {
            for (name, needs) in keyword(schema, key, "an object", Value::as_object)?.into_iter().flatten() {
                match names_of(needs) {
                    Some(_) if name.len() > 1_000 => {
                        return Err(invalid(format!("a name in \"{key}\" has at most 1000 bytes")));
                    }
                    Some(others) => plain
                        .dependent_required
                        .extend(others.into_iter().map(|other| (name.clone(), other.to_owned()))),
                    None => {
                        let (id, other) = (self.id(needs, document)?, plain.dependent_schemas.get(name));
                        let both = other.map_or(id, |other| self.add(Node::All(vec![*other, id])));
                        plain.dependent_schemas.insert(name.clone(), both);
                    }
                }
            }
        }
        let described: [(Kinds, &[&str]); 4] = [
            (NUMBER, &["multipleOf"]),
            (STRING, &["pattern"]),
            (ARRAY, &["items", "prefixItems", "additionalItems", "uniqueItems"]),
            (
                OBJECT,
                &[
                    "properties",
                    "patternProperties",
                    "additionalProperties",
                    "required",
                    "dependencies",
                    "dependentRequired",
                    "dependentSchemas",
                ],
            ),
        ];
        for (kinds, _) in
            described.iter().filter(|(_, keys)| keys.iter().any(|key| schema.contains_key(*key)))
        {
            plain.described |= kinds;
        }
        Ok(plain)
    }
}

/// The value of a keyword, if the schema has it. `expected` describes those for which `read` has a result.
fn keyword<'a, T>(
    schema: &'a Object,
    key: &str,
    expected: &str,
    read: impl FnOnce(&'a Value) -> Option<T>,
) -> Result<Option<T>, ApiError> {
    let wrong = |value| invalid(format!("\"{key}\" must be {expected}, and not {value}"));
    schema.get(key).map(|value| read(value).ok_or_else(|| wrong(value))).transpose()
}

/// One of the [`LIMITS`]. Of an inclusive and an exclusive one, the stricter counts.
fn limit_of(schema: &Object, key: &str) -> Result<Option<(f64, bool)>, ApiError> {
    let limit = keyword(schema, key, "a number", Value::as_f64)?;
    let (exclusive, sign) = match key {
        "minimum" => ("exclusiveMinimum", 1.0),
        "maximum" => ("exclusiveMaximum", -1.0),
        _ => return Ok(limit.map(|limit| (limit, false))),
    };
    // In draft 4, it tells whether the other limit is exclusive.
    if let Some(Value::Bool(is_exclusive)) = schema.get(exclusive) {
        return Ok(limit.map(|limit| (limit, *is_exclusive)));
    }
    let exclusive = keyword(schema, exclusive, "a number", Value::as_f64)?;
    let exclusive = exclusive.filter(|exclusive| limit.is_none_or(|limit| sign * exclusive >= sign * limit));
    Ok(exclusive.map(|limit| (limit, true)).or(limit.map(|limit| (limit, false))))
}

fn names_of(value: &Value) -> Option<Vec<&str>> {
    value.as_array()?.iter().map(Value::as_str).collect()
}

fn kinds_of(value: &Value) -> Option<Kinds> {
    let names = value.as_str().map(|name| vec![name]).or_else(|| names_of(value))?;
    names
        .into_iter()
        .try_fold(0, |kinds, name| Some(kinds | TYPES.iter().find(|(known, _)| *known == name)?.1))
}

fn kind_of(value: &Value) -> Kinds {
    match value {
        Value::Null => NULL,
        Value::Bool(_) => BOOLEAN,
        Value::Number(number) if number.as_f64().is_some_and(|number| number.fract() == 0.0) => INTEGER,
        Value::Number(_) => NUMBER,
        Value::String(_) => STRING,
        Value::Array(_) => ARRAY,
        Value::Object(_) => OBJECT,
    }
}

/// Relative addresses end like the address that they mean.
fn last_segment(address: &str) -> &str {
    address.rsplit('/').next().unwrap_or(address)
}
