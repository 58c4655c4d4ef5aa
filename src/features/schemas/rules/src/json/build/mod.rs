//! Checks the keywords of a JSON Schema, and builds its graph.

mod plain;
mod scopes;

use super::dialect::Dialect;
use super::documents::{self, Documents, REFERENCES, Target};
use super::formats::Format;
use super::graph::{
    ANY, ARRAY, Choice, Contains, Id, NEVER, Node, OBJECT, Plain, Types, Unevaluated, kind_of,
};
use super::pattern::{Pattern, Room};
use super::units::unit_of;
use super::value::Json;
use crate::compare::MAX_PROBLEMS;
use crate::revision::Revision;
use crate::{invalid, shortened};
use scopes::{ScopeId, Scopes};
use std::collections::HashMap;
use std::sync::Arc;
use std::{ptr, slice};
use thalweg_proto::ApiError;

/// The most schemas in a schema and its references.
const MAX_SCHEMAS: usize = 200_000;

/// What is wrong with a schema that still has a meaning. See [`Forms`](crate::parsed::Forms).
#[derive(Default)]
pub(super) struct Findings {
    pub(super) broken_rule: Option<ApiError>,
    pub(super) warnings: Vec<String>,
}

impl Findings {
    fn warn(&mut self, warning: &str) {
        let warning = shortened(warning, 400);
        if self.warnings.len() < MAX_PROBLEMS && !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    fn refuse(&mut self, error: ApiError) {
        self.broken_rule.get_or_insert(error);
    }
}

/// `bytes` is the size of all documents.
pub(super) fn build<'a>(
    root: &'a Json,
    documents: &'a Documents<'a>,
    bytes: usize,
    revision: Revision,
) -> Result<(Types, Findings), ApiError> {
    let nodes = vec![Node::Plain(Box::default()), Node::Either(Vec::new(), Choice::AnyOf)];
    let mut builder = Builder {
        documents,
        revision,
        types: Types { nodes, ..Types::default() },
        findings: Findings::default(),
        ids: HashMap::new(),
        waiting: Vec::new(),
        definitions: Vec::new(),
        scopes: Scopes::new(bytes),
        patterns: HashMap::new(),
        room: Room::default(),
    };
    builder.types.root = builder.id(root, Scopes::EMPTY)?;
    builder.build_waiting()?;
    builder.types.check_nesting()?;
    builder.types.pattern_bytes = builder.room.used();
    if builder.types.allows_everything() {
        let warning =
            "the schema accepts every value; describe the value with \"type\", \"properties\" or \"$ref\"";
        builder.findings.warnings.insert(0, warning.to_owned());
    }
    builder.check_unused_definitions();
    Ok((builder.types, builder.findings))
}

/// A schema that is an object, with all that decides about its meaning.
#[derive(Clone, Copy)]
struct Schema<'a> {
    json: &'a Json,
    dialect: Dialect,
    scope: ScopeId,
}

impl<'a> Schema<'a> {
    /// The value of a keyword, if the schema and its dialect have it.
    fn get(self, keyword: &str) -> Option<&'a Json> {
        let value = self.json.get(keyword)?;
        self.dialect.has(keyword).then_some(value)
    }

    /// Converts the value of a keyword. `expected` describes those for which `read` has a result.
    fn read<T>(
        self,
        keyword: &str,
        expected: &str,
        read: impl FnOnce(&'a Json) -> Option<T>,
    ) -> Result<Option<T>, ApiError> {
        let wrong = |value| invalid(format!("\"{keyword}\" must be {expected}, and not {value}"));
        self.get(keyword).map(|value| read(value).ok_or_else(|| wrong(value))).transpose()
    }
}

struct Builder<'a> {
    documents: &'a Documents<'a>,
    revision: Revision,
    types: Types,
    findings: Findings,
    ids: HashMap<(*const Json, ScopeId), Id>,
    /// The schemas whose nodes are not built yet. This list keeps a long chain of references off the stack.
    waiting: Vec<(Id, Schema<'a>)>,
    /// The definitions in the schema's own text.
    definitions: Vec<(&'a Json, ScopeId)>,
    scopes: Scopes<'a>,
    patterns: HashMap<&'a str, Arc<Pattern>>,
    room: Room,
}

impl<'a> Builder<'a> {
    fn build_waiting(&mut self) -> Result<(), ApiError> {
        while let Some((id, schema)) = self.waiting.pop() {
            if self.documents.is_own(schema.json) {
                self.review(schema)?;
            }
            if schema.json.get("default").is_some() {
                self.types.defaults.insert(id);
            }
            if !schema.dialect.is_only_reference(schema.json)
                && let Some(format) = schema.json.text_of("format").and_then(Format::named)
            {
                self.types.formats.insert(id, format);
            }
            self.types.units.extend(unit_of(schema.json).map(|unit| (id, unit)));
            self.types.nodes[id] = self.node(schema)?;
        }
        Ok(())
    }

    /// Warns about the keywords of a schema, and notes its definitions.
    fn review(&mut self, schema: Schema<'a>) -> Result<(), ApiError> {
        for (keyword, value) in schema.json.fields() {
            if let Some(warning) = schema.dialect.warning(schema.json, keyword) {
                self.findings.warn(&warning);
            }
            if keyword == "definitions" || keyword == "$defs" {
                schema.read(keyword, "an object with schemas", Json::as_object)?;
                self.definitions.extend(value.parts().map(|definition| (definition, schema.scope)));
            }
        }
        Ok(())
    }

    /// Other tools accept a fault in a definition that nothing uses, so it is only a warning. The graph stays as it is.
    fn check_unused_definitions(&mut self) {
        let used = self.types.nodes.len();
        let broken_rule = self.findings.broken_rule.take();
        if let Some(error) = self.build_definitions().err().or(self.findings.broken_rule.take()) {
            self.findings.warn(&format!("in a definition that the schema does not use: {}", error.message));
        }
        self.findings.broken_rule = broken_rule;
        self.types.nodes.truncate(used);
    }

    fn build_definitions(&mut self) -> Result<(), ApiError> {
        while let Some((definition, scope)) = self.definitions.pop() {
            self.id(definition, scope)?;
            self.build_waiting()?;
        }
        self.types.check_nesting()
    }

    fn add(&mut self, node: Node) -> Id {
        self.types.nodes.push(node);
        self.types.nodes.len() - 1
    }

    /// The node of a schema that is reached from this scope. It is built later.
    fn id(&mut self, json: &'a Json, outer: ScopeId) -> Result<Id, ApiError> {
        match json {
            Json::Object(_) => {}
            Json::Bool(allows) => return Ok(if *allows { ANY } else { NEVER }),
            _ => return Err(invalid(format!("{json} is not a schema: expected an object, true or false"))),
        }
        let scope = self.scopes.enter(outer, json, self.documents).unwrap_or_else(|| {
            self.findings.refuse(invalid("the schema combines its dynamic anchors in too many ways"));
            outer
        });
        let key = (ptr::from_ref(json), scope);
        if let Some(id) = self.ids.get(&key) {
            return Ok(*id);
        } else if self.ids.len() >= MAX_SCHEMAS {
            return Err(invalid(format!("the schema has more than {MAX_SCHEMAS} schemas in it")));
        }
        let id = self.add(Node::All(Vec::new()));
        self.ids.insert(key, id);
        self.waiting.push((id, Schema { json, dialect: self.documents.dialect_of(json), scope }));
        Ok(id)
    }

    /// The node to which one of the [`REFERENCES`] leads.
    fn target(&mut self, schema: Schema<'a>, keyword: &str) -> Result<Option<Id>, ApiError> {
        let Some(reference) = schema.read(keyword, "a string", Json::as_str)? else { return Ok(None) };
        let target = match self.documents.target(reference, schema.json)? {
            Target::Found(target) => target,
            Target::Guessed(target) if self.documents.is_own(schema.json) => {
                self.findings.refuse(documents::unknown(reference));
                target
            }
            Target::Guessed(target) => {
                self.findings
                    .warn(&format!("the $ref {reference} is matched only by the end of its address"));
                target
            }
            Target::Standard => {
                self.findings.warn(&format!("the $ref {reference} is not known, and accepts every value"));
                return Ok(Some(ANY));
            }
        };
        let anchor = documents::split(reference).1;
        let is_dynamic = match keyword {
            "$dynamicRef" => target.text_of("$dynamicAnchor") == Some(anchor),
            "$recursiveRef" => documents::has_recursive_anchor(target),
            _ => false,
        };
        let target =
            if is_dynamic { self.scopes.anchor(schema.scope, anchor).unwrap_or(target) } else { target };
        self.id(target, schema.scope).map(Some)
    }

    fn one(&mut self, schema: Schema<'a>, keyword: &str) -> Result<Option<Id>, ApiError> {
        let as_schema = |value: &'a Json| matches!(value, Json::Object(_) | Json::Bool(_)).then_some(value);
        schema.read(keyword, "a schema", as_schema)?.map(|inner| self.id(inner, schema.scope)).transpose()
    }

    fn list(&mut self, schema: Schema<'a>, keyword: &str) -> Result<Option<Vec<Id>>, ApiError> {
        let list = schema.read(keyword, "a list of schemas", Json::as_array)?;
        list.map(|list| list.iter().map(|inner| self.id(inner, schema.scope)).collect()).transpose()
    }

    fn node(&mut self, schema: Schema<'a>) -> Result<Node, ApiError> {
        let mut parts = Vec::new();
        for keyword in REFERENCES {
            parts.extend(self.target(schema, keyword)?);
        }
        if schema.dialect.is_only_reference(schema.json) {
            return Ok(Node::All(parts));
        }
        parts.extend(self.list(schema, "allOf")?.unwrap_or_default());
        let nodes = self.conditions(schema)?;
        let mut plain = self.plain(schema)?;
        let is_plain = parts.is_empty() && nodes.is_empty() && plain.dependent_schemas.is_empty();
        let mut unevaluated = Vec::new();
        for (keyword, kind, other) in [
            ("unevaluatedItems", ARRAY, &mut plain.other_items),
            ("unevaluatedProperties", OBJECT, &mut plain.other_properties),
        ] {
            match self.one(schema, keyword)? {
                // Here it means the same as the simpler keyword, which allows more changes.
                Some(rest) if is_plain => {
                    other.get_or_insert(rest);
                    plain.described |= kind;
                }
                Some(rest) => unevaluated.push((kind, rest)),
                None => {}
            }
        }
        let mut node = self.joined(plain, nodes, parts);
        for (kind, rest) in unevaluated {
            node = Node::Unevaluated(Unevaluated { kind, inner: self.add(node), rest });
        }
        Ok(node)
    }

    /// One node for all conditions of a schema.
    fn joined(&mut self, plain: Plain, mut nodes: Vec<Node>, parts: Vec<Id>) -> Node {
        if !plain.is_empty() || (nodes.is_empty() && parts.is_empty()) {
            nodes.insert(0, Node::Plain(Box::new(plain)));
        }
        if nodes.len() == 1 && parts.is_empty() {
            return nodes.remove(0);
        }
        Node::All(nodes.into_iter().map(|node| self.add(node)).chain(parts).collect())
    }

    /// The keywords that have a node of their own.
    fn conditions(&mut self, schema: Schema<'a>) -> Result<Vec<Node>, ApiError> {
        let mut nodes = Vec::new();
        let listed = schema.read("enum", "a list", Json::as_array)?;
        for values in listed.into_iter().chain(schema.get("const").map(slice::from_ref)) {
            let kinds = values.iter().fold(0, |kinds, value| kinds | kind_of(value));
            nodes.push(Node::Values(values.iter().cloned().collect(), kinds));
        }
        for (keyword, choice) in [("anyOf", Choice::AnyOf), ("oneOf", Choice::OneOf)] {
            nodes.extend(self.list(schema, keyword)?.map(|branches| Node::Either(branches, choice)));
        }
        nodes.extend(self.one(schema, "not")?.map(Node::Not));
        if let Some(condition) = self.one(schema, "if")? {
            let then = self.one(schema, "then")?.unwrap_or(ANY);
            let otherwise = self.one(schema, "else")?.unwrap_or(ANY);
            nodes.push(Node::If([condition, then, otherwise]));
        }
        if let Some(item) = self.one(schema, "contains")? {
            let count = |keyword| Some(schema.get(keyword)?.as_number()?.rounded() as usize);
            nodes.push(Node::Contains(Contains {
                item,
                least: count("minContains").unwrap_or(1),
                most: count("maxContains").unwrap_or(usize::MAX),
                // Both came with draft 2020-12.
                evaluates: schema.dialect.has("prefixItems"),
            }));
        }
        nodes.extend(self.one(schema, "propertyNames")?.map(Node::Names));
        Ok(nodes)
    }
}
