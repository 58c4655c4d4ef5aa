//! [`Codec`]: checks values against a JSON Schema.
//!
//! The library gets one document in which all references are resolved, so it never loads anything. It has no limit on its
//! work, so its steps for a value are counted first, in our own graph of the schema.

use super::build::{Sources, build};
use super::{ANY, Id, NEVER, Node, Types};
use crate::data::{Fault, JsonOutput, MAX_DEPTH, Steps};
use crate::json_text::{self, tokens};
use crate::parsed::Referenced;
use boon::{
    Compiler, Draft, ErrorKind, Format, InstanceToken, SchemaIndex, Schemas, SchemeUrlLoader, ValidationError,
};
use regex::{Regex, RegexBuilder};
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};
use std::collections::{HashMap, HashSet};
use std::io::Write;
use thalweg_proto::ApiError;

/// The most schemas in a schema. The library's time grows with the square of their number.
const MAX_SCHEMAS: usize = 10_000;
/// The sizes in which a compiled pattern is counted, and the most bytes of all patterns of a schema.
const PATTERN_BYTES: ([usize; 3], usize) = ([16 << 10, 256 << 10, 4 << 20], 16 << 20);
/// For 1 to 12 digits after the point: the format that stands for a `multipleOf` with so many.
const DECIMALS: [Format; 12] = {
    macro_rules! formats {
        ($($digits:literal)*) => {
            [$(Format { name: concat!("number of ", $digits, " decimals"), func: |value| check_decimals(value, $digits) }),*]
        };
    }
    formats!(1 2 3 4 5 6 7 8 9 10 11 12)
};
/// The most bytes of a value.
const MAX_BYTES: usize = 8 << 20;
/// The most steps for one value. The library may keep an error for each.
const MAX_STEPS: usize = 1_000_000;
/// The keywords that the library does not get. As in the check of compatibility, `format` has no effect.
const LEFT_OUT: [&str; 13] = [
    "$schema",
    "$id",
    "id",
    "$anchor",
    "$dynamicAnchor",
    "$recursiveAnchor",
    "$vocabulary",
    "$ref",
    "$dynamicRef",
    "$recursiveRef",
    "definitions",
    "$defs",
    "format",
];

/// A schema that is prepared for data, or the reason why no value can be checked against it.
pub(crate) struct Codec(Result<Box<Validator>, String>);

struct Validator {
    types: Types,
    patterns: HashMap<String, Regex>,
    pattern_bytes: usize,
    compiled: (Schemas, SchemaIndex),
}

impl Codec {
    pub(crate) fn of(text: &str, referenced: &[Referenced<'_>]) -> Result<Codec, ApiError> {
        let (schema, _) = json_text::parse(text)?;
        let others = referenced.iter().map(|one| Ok((one.name, json_text::parse(one.text)?.0)));
        let others = others.collect::<Result<Vec<(&str, Value)>, ApiError>>()?;
        let (types, sources) = build(&schema, &others)?;
        Ok(Codec(
            Validator::new(types, &sources, schema["$schema"].as_str().unwrap_or_default()).map(Box::new),
        ))
    }

    /// The bytes of text that need as much memory as the compiled patterns.
    pub(crate) fn weight(&self) -> usize {
        self.0.as_ref().map_or(0, |validator| validator.pattern_bytes / 16)
    }

    /// Checks that the data is JSON, and fits the schema.
    pub(crate) fn check(&self, data: &[u8], steps: &mut Steps) -> Result<(), Fault> {
        let validator =
            self.0.as_ref().map_err(|why| Fault::new(format!("the schema cannot check values: {why}")))?;
        if data.len() > MAX_BYTES {
            return Err(Fault::new(format!("it has more than {} MiB", MAX_BYTES >> 20)));
        }
        let value = serde_json::from_slice(data).map_err(not_json)?;
        // Readers differ in which of the two they take.
        if tokens(&String::from_utf8_lossy(data)).filter(|token| *token == ":").count() != field_count(&value)
        {
            return Err(Fault::new("an object has two fields with the same name"));
        }
        let least_left = steps.left().saturating_sub(MAX_STEPS);
        validator.count(validator.types.root, &value, (steps, least_left), 0)?;
        let (schemas, root) = &validator.compiled;
        schemas.validate(&value, *root).map_err(|error| fault_of(&error))
    }

    /// The data without white space. It is not checked against the schema.
    pub(crate) fn decode(data: &[u8], steps: &mut Steps) -> Result<String, Fault> {
        let text = serde_json::from_slice::<&RawValue>(data).map_err(not_json)?.get();
        JsonOutput::collect(
            steps,
            |_| Ok(()),
            |out| tokens(text).try_for_each(|token| out.write_all(token.as_bytes())),
        )
    }
}

/// The number of fields in all objects of a value.
fn field_count(value: &Value) -> usize {
    let fields = value.as_object().into_iter().flat_map(Map::values).map(|field| 1 + field_count(field));
    fields.chain(value.as_array().into_iter().flatten().map(field_count)).sum()
}

fn not_json(error: serde_json::Error) -> Fault {
    Fault::new(format!("it is not JSON: {error}"))
}

impl Validator {
    fn new(types: Types, sources: &Sources<'_>, draft: &str) -> Result<Validator, String> {
        if sources.ids.len() > MAX_SCHEMAS {
            return Err(format!("it has more than {MAX_SCHEMAS} schemas in it"));
        }
        let (patterns, pattern_bytes) = patterns_of(&types)?;
        let targets = HashSet::from_iter(sources.references.values().map(|(id, _)| *id).chain([types.root]));
        let copier = Copier { sources, targets: &targets };
        let definitions = Map::from_iter(targets.iter().map(|id| (id.to_string(), copier.schema(*id))));
        let (mut compiler, mut schemas) = (Compiler::new(), Schemas::new());
        compiler.use_loader(Box::new(SchemeUrlLoader::new()));
        compiler.enable_format_assertions();
        DECIMALS.into_iter().for_each(|format| compiler.register_format(format));
        compiler.set_default_draft(Draft::from_url(draft).unwrap_or(Draft::V7));
        let refused = |error: boon::CompileError| format!("{error:#}").replace('\n', " ");
        compiler.add_resource("thalweg:/schema", json!({"definitions": definitions})).map_err(refused)?;
        let root = compiler
            .compile(&format!("thalweg:/schema#/definitions/{}", types.root), &mut schemas)
            .map_err(refused)?;
        Ok(Validator { types, patterns, pattern_bytes, compiled: (schemas, root) })
    }

    /// Spends at least the steps that the library needs for a value. At least `least_left` must remain.
    fn count(
        &self,
        id: Id,
        value: &Value,
        (steps, least_left): (&mut Steps, usize),
        depth: usize,
    ) -> Result<(), Fault> {
        let (items, fields) =
            (value.as_array().into_iter().flatten(), value.as_object().into_iter().flatten());
        let node = &self.types.nodes[id];
        steps.spend(match node {
            Node::Values(values, _) => 1 + values.len() / 8,
            Node::Plain(plain) => {
                let text = value
                    .as_str()
                    .map_or(0, |text| text.len() / if plain.pattern.is_some() { 4 } else { 256 });
                let names =
                    plain.required.len() + plain.dependent_required.len() + plain.dependent_schemas.len();
                let parts = value.as_array().map_or(0, Vec::len) + value.as_object().map_or(0, Map::len);
                // The library may compare each list or object with all others.
                let containers = items
                    .clone()
                    .filter(|item| plain.has_unique_items && (item.is_array() || item.is_object()))
                    .count();
                let pairs =
                    if containers > 1 { value.to_string().len() / 16 * (1 + containers / 64) } else { 0 };
                1 + text + pairs + names / 8 + parts * (1 + plain.pattern_properties.len()) / 8
            }
            _ => 1,
        })?;
        if depth > 2 * MAX_DEPTH {
            return Err(Fault::new(format!("more than {} schemas apply within each other", 2 * MAX_DEPTH)));
        } else if steps.left() < least_left {
            return Err(Fault::new(format!("its check takes more than {MAX_STEPS} steps")));
        }
        let mut count = |id: &Id, value: &Value| match *id {
            ANY => Ok(()),
            id => self.count(id, value, (steps, least_left), depth + 1),
        };
        match node {
            Node::Values(..) => Ok(()),
            Node::Not(id) => count(id, value),
            Node::All(ids) | Node::Either(ids) => ids.iter().try_for_each(|id| count(id, value)),
            Node::Other("if", ids, _) => ids.iter().flatten().try_for_each(|id| count(id, value)),
            Node::Other(_, ids, _) => {
                let mut parts = items.chain(fields.map(|(_, field)| field));
                parts.try_for_each(|part| ids.iter().flatten().try_for_each(|id| count(id, part)))
            }
            Node::Plain(plain) => {
                for (index, item) in items.enumerate() {
                    plain
                        .first_items
                        .get(index)
                        .into_iter()
                        .chain([&plain.other_items])
                        .try_for_each(|id| count(id, item))?;
                }
                for (name, field) in fields {
                    let may_match =
                        |pattern: &String| !name.is_ascii() || self.patterns[pattern].is_match(name);
                    let matching = plain.pattern_properties.iter().filter(|(pattern, _)| may_match(pattern));
                    let own = plain.properties.get(name).unwrap_or(&plain.other_properties);
                    matching.map(|(_, id)| id).chain([own]).try_for_each(|id| count(id, field))?;
                    plain.dependent_schemas.get(name).map_or(Ok(()), |id| count(id, value))?;
                }
                Ok(())
            }
        }
    }
}

/// Compiles all patterns of a schema, and returns their size too. The library would take any time and memory for them.
fn patterns_of(types: &Types) -> Result<(HashMap<String, Regex>, usize), String> {
    let plain =
        types.nodes.iter().filter_map(|node| if let Node::Plain(plain) = node { Some(plain) } else { None });
    let (mut compiled, mut bytes) = (HashMap::new(), 0);
    for pattern in plain.flat_map(|plain| plain.pattern.iter().chain(plain.pattern_properties.keys())) {
        // In JSON Schema, these have only ASCII.
        let plain =
            pattern.split(r"\\").map(|part| part.replace(r"\w", "[[:word:]]").replace(r"\d", "[0-9]"));
        let plain = Vec::from_iter(plain).join(r"\\");
        let build = |size| Some((RegexBuilder::new(&plain).size_limit(size).build().ok()?, size));
        let (regex, size) = (PATTERN_BYTES.0.into_iter().find_map(build)).ok_or_else(|| {
            format!("the pattern {pattern} is too large, looks around, or refers back to a group")
        })?;
        bytes += size;
        if bytes > PATTERN_BYTES.1 {
            return Err("it has too many or too large patterns".to_owned());
        }
        compiled.insert(pattern.clone(), regex);
    }
    Ok((compiled, bytes))
}

/// The digits of a number after its point.
fn decimals(number: f64) -> usize {
    number.to_string().split_once('.').map_or(0, |(_, fraction)| fraction.len())
}

fn check_decimals(value: &Value, most: usize) -> Result<(), Box<dyn std::error::Error>> {
    if value.as_f64().is_none_or(|number| decimals(number) <= most) {
        Ok(())
    } else {
        Err("it does not fit multipleOf".into())
    }
}

/// Copies schemas into the library's document. There, each target of a reference is a definition with the name of its node.
struct Copier<'a> {
    sources: &'a Sources<'a>,
    targets: &'a HashSet<Id>,
}

impl Copier<'_> {
    fn schema(&self, id: Id) -> Value {
        let Some(schema) = self.sources.schemas.get(&id) else {
            return if id == NEVER { json!({"not": {}}) } else { json!({}) };
        };
        let (mut copy, do_others_count) = match self.sources.references.get(&std::ptr::from_ref(*schema)) {
            Some((target, do_others_count)) => (reference(*target), *do_others_count),
            None => (json!({}), true),
        };
        for (key, value) in
            schema.iter().filter(|(key, _)| do_others_count && !LEFT_OUT.contains(&key.as_str()))
        {
            // The library divides in binary, so that 19.99 would be no multiple of 0.01.
            match value.as_f64().filter(|step| key == "multipleOf" && (step * 1024.0).fract() != 0.0) {
                Some(step) => DECIMALS
                    .get(decimals(step) - 1)
                    .into_iter()
                    .for_each(|format| copy["format"] = json!(format.name)),
                None => copy[key] = self.value(value),
            }
        }
        copy
    }

    fn value(&self, value: &Value) -> Value {
        match (value, self.sources.ids.get(&std::ptr::from_ref(value))) {
            (_, Some(id)) if self.targets.contains(id) => reference(*id),
            (_, Some(id)) => self.schema(*id),
            (Value::Array(items), None) => items.iter().map(|item| self.value(item)).collect(),
            (Value::Object(fields), None) => {
                fields.iter().map(|(key, field)| (key.clone(), self.value(field))).collect()
            }
            (simple, None) => simple.clone(),
        }
    }
}

fn reference(target: Id) -> Value {
    json!({"$ref": format!("#/definitions/{target}")})
}

/// The fault that lies deepest in the value. Of the branches of `anyOf`, that one has fitted furthest.
fn fault_of(error: &ValidationError<'_, '_>) -> Fault {
    let (mut deepest, mut waiting) = (None::<&ValidationError<'_, '_>>, vec![error]);
    while let Some(error) = waiting.pop() {
        let is_leaf = error.causes.is_empty() || matches!(error.kind, ErrorKind::PropertyName { .. });
        let depth = error.instance_location.tokens.len();
        if !is_leaf {
            waiting.extend(error.causes.iter().rev());
        } else if deepest.is_none_or(|other| depth > other.instance_location.tokens.len()) {
            deepest = Some(error);
        }
    }
    let error = deepest.unwrap_or(error);
    error.instance_location.tokens.iter().rfold(Fault::new(&error.kind), |fault, token| match token {
        InstanceToken::Prop(name) => fault.in_field(name),
        InstanceToken::Item(index) => fault.in_item(*index),
    })
}
