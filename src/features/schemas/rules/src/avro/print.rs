//! Prints an Avro schema in the layout of Avro's Java library, which decides the GUID.

use super::digits;
use crate::compare::Budget;
use crate::json_text::sorted;
use crate::revision::Revision;
use crate::{MAX_NAME_BYTES, MAX_NESTING, invalid, too_deep};
use serde_json::{Map, Value, json};
use std::collections::{BTreeSet, HashMap};
use thalweg_proto::ApiError;

/// The attributes that give a type its meaning.
const LOGICAL: [&str; 4] = ["logicalType", "precision", "scale", "connect.name"];
const PRIMITIVES: [&str; 8] = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
const NAMED: [&str; 4] = ["record", "error", "enum", "fixed"];

type Object = Map<String, Value>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    /// Everything, without white space.
    Exact,
    /// The same with sorted attributes and aliases.
    Normal,
    /// The normal form, with each referenced type in the place of its first use.
    Inlined,
    /// Inlined, with full names, and with only that which matters for data. It has no namespaces.
    Resolved,
}

/// The named types of some schemas, each with the namespace around it.
#[derive(Debug, Default)]
pub(super) struct Definitions<'a>(HashMap<String, (&'a Object, String)>);

impl<'a> Definitions<'a> {
    pub(super) fn of(schemas: &'a [Value]) -> Result<Definitions<'a>, ApiError> {
        let (mut all, mut waiting) = (HashMap::new(), Vec::new());
        waiting.extend(schemas.iter().rev().map(|schema| (schema, std::rc::Rc::<str>::from(""))));
        while let Some((schema, around)) = waiting.pop() {
            let (mut inner, mut namespace) =
                (Vec::from_iter(schema.as_array().into_iter().flatten()), around.clone());
            if let Some(object) = schema.as_object() {
                if schema["type"].as_str().is_some_and(|kind| NAMED.contains(&kind)) {
                    let name = name_of(object, &around)?;
                    namespace = split(&name).0.into();
                    all.entry(name).or_insert((object, around.to_string()));
                }
                let fields = schema["fields"].as_array().into_iter().flatten().map(|field| &field["type"]);
                inner.extend(fields.chain(["items", "values"].iter().filter_map(|key| object.get(*key))));
            }
            waiting.extend(inner.into_iter().map(|schema| (schema, namespace.clone())));
        }
        Ok(Definitions(all))
    }
}

pub(super) fn print(
    schema: &Value,
    definitions: &Definitions<'_>,
    style: Style,
    revision: Revision,
) -> Result<Value, ApiError> {
    // The printer reports a wrong definition itself, with its field.
    let own = &Definitions::of(std::slice::from_ref(schema)).unwrap_or_default();
    let mut printer =
        Printer { definitions, own, style, revision, defined: HashMap::new(), budget: Budget::default() };
    printer.schema(schema, Place { read_in: "", printed_in: "", depth: 0, is_inlined: false })
}

/// The full names of the types that a schema defines, and of those that it only uses.
pub(crate) fn type_names(schema: &Value) -> (BTreeSet<String>, BTreeSet<String>) {
    let (mut defined, mut used) = (BTreeSet::new(), BTreeSet::new());
    let mut waiting = vec![(schema, String::new())];
    while let Some((schema, mut namespace)) = waiting.pop() {
        match schema.as_str().or(schema["type"].as_str()) {
            Some(kind) if NAMED.contains(&kind) => {
                let name = schema
                    .as_object()
                    .and_then(|object| name_of(object, &namespace).ok())
                    .unwrap_or_default();
                namespace = split(&name).0.to_owned();
                defined.insert(name);
            }
            Some(name) if !PRIMITIVES.contains(&name) && !["array", "map"].contains(&name) => {
                used.insert(full_name(name, &namespace));
            }
            _ => {}
        }
        let fields = schema["fields"].as_array().into_iter().flatten().map(|field| &field["type"]);
        let parts = ["items", "values"].into_iter().filter_map(|key| schema.get(key));
        let inner = schema.as_array().into_iter().flatten().chain(fields).chain(parts);
        waiting.extend(inner.map(|inner| (inner, namespace.clone())));
    }
    let used = &used - &defined;
    (defined, used)
}

/// Where a type stands.
#[derive(Debug, Clone, Copy)]
struct Place<'a> {
    /// The namespace around it in its source.
    read_in: &'a str,
    /// The namespace around it in the result.
    printed_in: &'a str,
    depth: usize,
    /// Whether its source is a referenced schema.
    is_inlined: bool,
}

struct Printer<'a> {
    /// Those of the referenced schemas.
    definitions: &'a Definitions<'a>,
    /// Those of the schema itself.
    own: &'a Definitions<'a>,
    style: Style,
    revision: Revision,
    /// The definitions that are printed.
    defined: HashMap<String, &'a Object>,
    /// Counts the bytes of full names, which can be much longer than the names in the source.
    budget: Budget,
}

impl<'a> Printer<'a> {
    fn schema(&mut self, schema: &'a Value, around: Place<'_>) -> Result<Value, ApiError> {
        let place = Place { depth: around.depth + 1, ..around };
        let (object, kind) = match schema {
            _ if place.depth > MAX_NESTING => return Err(too_deep()),
            Value::String(name) => return self.used(name, place),
            Value::Array(branches) => return branches.iter().map(|one| self.schema(one, place)).collect(),
            Value::Object(object) => (object, text(object, "type")?),
            other => {
                return Err(invalid(format!("{other} is not a type: expected a name, an object or a list")));
            }
        };
        let mut out = Object::from_iter([("type".to_owned(), json!(kind))]);
        let inner = match kind {
            "array" => "items",
            "map" => "values",
            _ if NAMED.contains(&kind) => return self.named(object, place),
            _ if PRIMITIVES.contains(&kind) => "type",
            name => return self.used(name, place),
        };
        if inner != "type" {
            out.insert(inner.to_owned(), self.schema(required(object, inner)?, place)?);
        }
        self.add_attributes(&mut out, object, &["type", inner]);
        Ok(if out.len() == 1 { json!(kind) } else { out.into() })
    }

    /// A type that is given by its name.
    fn used(&mut self, name: &str, place: Place<'_>) -> Result<Value, ApiError> {
        if PRIMITIVES.contains(&name) {
            return Ok(json!(name));
        }
        let definitions = self.definitions;
        let is_known = |name: &String| self.is_known(name);
        let Some(name) = [full_name(name, place.read_in), name.to_owned()].into_iter().find(is_known) else {
            return self.defined_later(name, place);
        };
        match definitions.0.get(&name) {
            Some((object, read_in)) if matches!(self.style, Style::Inlined | Style::Resolved) => {
                self.named(object, Place { read_in, is_inlined: true, ..place })
            }
            _ => self.reference(&name, place.printed_in),
        }
    }

    /// A type that is used before its definition. The definition moves here, so that each library can read the result.
    fn defined_later(&mut self, name: &str, place: Place<'_>) -> Result<Value, ApiError> {
        let own = self.own;
        match own.0.get(&full_name(name, place.read_in)) {
            Some((object, read_in)) => self.named(object, Place { read_in, ..place }),
            None => Err(invalid(format!("the type {name} is not known; define it, or add a reference"))),
        }
    }

    /// Whether a full name can be used here without a definition.
    fn is_known(&self, name: &str) -> bool {
        self.defined.contains_key(name) || self.definitions.0.contains_key(name)
    }

    /// A use of a named type. It keeps its dot if the short name would mean another type.
    fn reference(&mut self, name: &str, printed_in: &str) -> Result<Value, ApiError> {
        let usual = self.name(name, printed_in)?;
        if self.style == Style::Resolved || self.revision == Revision::First {
            return Ok(usual);
        }
        let (namespace, short) = split(name);
        let read_as = full_name(name, printed_in);
        let is_ambiguous = PRIMITIVES.contains(&short) || (read_as != name && self.is_known(&read_as));
        Ok(if is_ambiguous { json!(format!("{namespace}.{short}")) } else { usual })
    }

    /// A full name as it is written in a namespace.
    fn name(&mut self, name: &str, printed_in: &str) -> Result<Value, ApiError> {
        self.budget.spend(name.len()).map_err(|_| invalid("the schema uses too many long names"))?;
        Ok(match split(name) {
            (namespace, short) if namespace == printed_in && self.style != Style::Resolved => json!(short),
            _ => json!(name),
        })
    }

    /// A record, an enum or a fixed type.
    fn named(&mut self, object: &'a Object, around: Place<'_>) -> Result<Value, ApiError> {
        let (name, kind) = (name_of(object, around.read_in)?, text(object, "type")?);
        let (namespace, short) = split(&name);
        if let Some(first) = self.defined.get(&name) {
            if around.is_inlined || std::ptr::eq(*first, object) || *first == object {
                return self.reference(&name, around.printed_in);
            }
            return Err(invalid(format!("the type {name} is defined twice")));
        }
        self.defined.insert(name.clone(), object);
        let mut out = Object::new();
        out.insert("type".to_owned(), json!(kind));
        out.insert("name".to_owned(), self.name(&name, namespace)?);
        if namespace != around.printed_in && self.style != Style::Resolved {
            out.insert("namespace".to_owned(), json!(namespace));
        }
        self.add_doc(&mut out, object);
        let own: &[&str] = match kind {
            "enum" => &["symbols", "default"],
            "fixed" => &["size"],
            _ => &["fields"],
        };
        let content = match required(object, own[0])? {
            Value::Array(fields) if own[0] == "fields" => {
                let place = Place { read_in: namespace, printed_in: namespace, ..around };
                fields.iter().map(|field| self.field(field, place)).collect::<Result<_, _>>()?
            }
            content => content.clone(),
        };
        out.insert(own[0].to_owned(), content);
        if let Some(default) = object.get("default").filter(|default| kind == "enum" && !default.is_null()) {
            out.insert("default".to_owned(), default.clone());
        }
        self.add_attributes(
            &mut out,
            object,
            &[&["type", "name", "namespace", "doc", "aliases"], own].concat(),
        );
        let aliases =
            self.aliases(object)?.into_iter().map(|alias| self.name(&full_name(alias, namespace), namespace));
        let aliases = aliases.collect::<Result<Vec<_>, _>>()?;
        if !aliases.is_empty() {
            out.insert("aliases".to_owned(), aliases.into());
        }
        if PRIMITIVES.contains(&short) && namespace.is_empty() {
            return Err(invalid(format!("a type cannot have the name {short}")));
        }
        Ok(out.into())
    }

    fn field(&mut self, field: &'a Value, place: Place<'_>) -> Result<Value, ApiError> {
        let field =
            field.as_object().ok_or_else(|| invalid(format!("the field {field} is not an object")))?;
        let (name, mut out) = (text(field, "name")?, Object::new());
        let kind = required(field, "type").and_then(|kind| self.schema(kind, place));
        out.insert("name".to_owned(), json!(name));
        out.insert("type".to_owned(), kind.map_err(|error| within_field(error, name))?);
        self.add_doc(&mut out, field);
        if let Some(default) = field.get("default") {
            let exact = self.attribute(default);
            let default = if has_only_floats(&out["type"]) { digits::rounded(exact) } else { exact };
            out.insert("default".to_owned(), default);
        }
        match field
            .get("order")
            .map(|order| order.as_str().unwrap_or_default().to_ascii_lowercase())
            .as_deref()
        {
            None | Some("ascending") => {}
            Some(order @ ("descending" | "ignore")) => _ = out.insert("order".to_owned(), json!(order)),
            Some(_) => {
                return Err(invalid(format!(
                    "field {name}: the order must be ascending, descending or ignore"
                )));
            }
        }
        let aliases = self.aliases(field)?;
        if !aliases.is_empty() {
            out.insert("aliases".to_owned(), json!(aliases));
        }
        self.add_attributes(&mut out, field, &["name", "type", "doc", "default", "order", "aliases"]);
        Ok(out.into())
    }

    fn add_doc(&self, out: &mut Object, object: &Object) {
        let doc = object.get("doc").filter(|doc| doc.is_string() && self.style != Style::Resolved);
        out.extend(doc.map(|doc| ("doc".to_owned(), doc.clone())));
    }

    /// Adds the keys of an object other than `known`.
    fn add_attributes(&self, out: &mut Object, object: &Object, known: &[&str]) {
        let is_wanted = |key: &&String| match self.style {
            Style::Resolved => LOGICAL.contains(&key.as_str()),
            _ => !known.contains(&key.as_str()),
        };
        let mut keys = Vec::from_iter(object.keys().filter(is_wanted));
        if self.style != Style::Exact {
            keys.sort_unstable();
        }
        out.extend(keys.into_iter().map(|key| (key.clone(), self.attribute(&object[key]))));
    }

    fn attribute(&self, value: &Value) -> Value {
        if self.style == Style::Exact { value.clone() } else { sorted(value.clone()) }
    }

    fn aliases<'o>(&self, object: &'o Object) -> Result<Vec<&'o str>, ApiError> {
        let Some(aliases) = object.get("aliases") else { return Ok(Vec::new()) };
        let names =
            aliases.as_array().and_then(|all| all.iter().map(Value::as_str).collect::<Option<Vec<_>>>());
        let mut names = names.ok_or_else(|| invalid("\"aliases\" must be a list of names"))?;
        if self.style != Style::Exact {
            names.sort_unstable();
        }
        Ok(names)
    }
}

/// Whether each number of a type is a `float` or a `double`, so that more digits do not change its value.
fn has_only_floats(schema: &Value) -> bool {
    match schema.as_str().or(schema["type"].as_str()) {
        Some("array") => has_only_floats(&schema["items"]),
        Some("map") => has_only_floats(&schema["values"]),
        Some(kind) => ["null", "boolean", "string", "float", "double"].contains(&kind),
        None => schema.as_array().is_some_and(|branches| branches.iter().all(has_only_floats)),
    }
}

/// Whether a printed schema may have a name that [`Revision::First`] prints differently, such as `n.int` or `.Top`.
pub(crate) fn may_have_ambiguous_name(printed: &str) -> bool {
    printed.contains("\".") || PRIMITIVES.iter().any(|primitive| printed.contains(&format!(".{primitive}\"")))
}

/// Names the innermost field in an error.
pub(super) fn within_field(error: ApiError, name: &str) -> ApiError {
    if error.message.starts_with("field ") {
        error
    } else {
        invalid(format!("field {name}: {}", error.message))
    }
}

fn required<'a>(object: &'a Object, key: &str) -> Result<&'a Value, ApiError> {
    object.get(key).ok_or_else(|| invalid(format!("\"{key}\" is missing")))
}

fn text<'a>(object: &'a Object, key: &str) -> Result<&'a str, ApiError> {
    required(object, key)?.as_str().ok_or_else(|| invalid(format!("\"{key}\" must be a string")))
}

/// The full name of a named type.
fn name_of(object: &Object, around: &str) -> Result<String, ApiError> {
    let name =
        full_name(text(object, "name")?, object.get("namespace").and_then(Value::as_str).unwrap_or(around));
    match name.len() {
        0..=MAX_NAME_BYTES => Ok(name),
        _ => Err(invalid(format!("a name has at most {MAX_NAME_BYTES} bytes with its namespace"))),
    }
}

fn full_name(name: &str, namespace: &str) -> String {
    match name.contains('.') || namespace.is_empty() {
        true => name.strip_prefix('.').unwrap_or(name).to_owned(),
        false => format!("{namespace}.{name}"),
    }
}

/// The namespace of a full name, and the rest.
fn split(name: &str) -> (&str, &str) {
    name.rsplit_once('.').unwrap_or(("", name))
}
