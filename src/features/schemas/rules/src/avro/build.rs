//! Checks a schema, and builds its [`Types`].
//!
//! It takes each schema whose data has a clear meaning, because other registries have stored such schemas.

use super::decimal::Decimal;
use super::digits;
use super::print::{self, Definitions, Style, within_field};
use super::time::TimeType;
use super::types::{Enum, Field, Kind, Logical, Name, Record, Type, TypeId, Types};
use crate::revision::Revision;
use crate::{invalid, shortened};
use serde_json::Value;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::fmt;
use thalweg_json::number::Exact;
use thalweg_proto::ApiError;

/// Also returns the first rule for new schemas that the schema breaks outside its references.
pub(super) fn build(
    schema: &Value,
    definitions: &Definitions<'_>,
) -> Result<(Types, Option<ApiError>), ApiError> {
    let resolved = print::print(schema, definitions, Style::Resolved, Revision::Current)?;
    let mut builder = Builder {
        types: Types(Vec::new()),
        named: HashMap::new(),
        own_names: print::type_names(schema).0,
        is_in_reference: false,
        broken_rule: None,
    };
    builder.add(&resolved)?;
    Ok((builder.types, builder.broken_rule))
}

/// Reads a schema in [`Style::Resolved`].
struct Builder<'a> {
    types: Types,
    named: HashMap<&'a str, TypeId>,
    /// The types that the schema defines itself.
    own_names: BTreeSet<String>,
    /// Whether the current type comes from a referenced schema.
    is_in_reference: bool,
    broken_rule: Option<ApiError>,
}

impl<'a> Builder<'a> {
    fn add(&mut self, schema: &'a Value) -> Result<TypeId, ApiError> {
        if let Some(known) = schema.as_str().and_then(|name| self.named.get(name)) {
            return Ok(*known);
        }
        let id = TypeId(self.types.0.len());
        let was_in_reference = self.is_in_reference;
        let name = self.define(schema, id);
        // A record can contain itself, so it needs its place before its content is known.
        self.types.0.push(Type { kind: Kind::Null, name, logical: None });
        let kind = self.kind(schema)?;
        self.is_in_reference = was_in_reference;

        let added = &mut self.types.0[id.0];
        added.logical = match kind {
            Kind::Bytes | Kind::Fixed(_) => Decimal::of(schema).map(Logical::Decimal),
            Kind::Int | Kind::Long => TimeType::of(schema).map(Logical::Time),
            _ => None,
        };
        added.kind = kind;
        Ok(id)
    }

    /// Enters the definition of a named type. `None` for other types.
    fn define(&mut self, schema: &'a Value, id: TypeId) -> Option<Name> {
        let full = schema["name"].as_str()?;
        self.named.insert(full, id);
        self.is_in_reference = !self.own_names.contains(full);
        full.split('.').for_each(|part| self.check_name(part));
        let aliases = strings(&schema["aliases"]).unwrap_or_default();
        Some(Name { full: full.to_owned(), aliases, needs_namespace: false })
    }

    fn kind(&mut self, schema: &'a Value) -> Result<Kind, ApiError> {
        if let Value::Array(branches) = schema {
            return self.union(branches).map(Kind::Union);
        }
        Ok(match schema.as_str().or(schema["type"].as_str()).unwrap_or_default() {
            "null" => Kind::Null,
            "boolean" => Kind::Boolean,
            "int" => Kind::Int,
            "long" => Kind::Long,
            "float" => Kind::Float,
            "double" => Kind::Double,
            "bytes" => Kind::Bytes,
            "string" => Kind::String,
            "fixed" => {
                let size = schema["size"].as_u64().and_then(|size| usize::try_from(size).ok());
                Kind::Fixed(size.ok_or_else(|| invalid("\"size\" must be a number of bytes"))?)
            }
            "enum" => Kind::Enum(Box::new(self.enumeration(schema)?)),
            "array" => Kind::Array(self.add(&schema["items"])?),
            "map" => Kind::Map(self.add(&schema["values"])?),
            "record" | "error" => Kind::Record(Box::new(self.record(schema)?)),
            other => return Err(invalid(format!("the type {other} is not known"))),
        })
    }

    fn union(&mut self, branches: &'a [Value]) -> Result<Vec<TypeId>, ApiError> {
        if branches.iter().any(Value::is_array) {
            return Err(invalid("a union cannot have another union as a branch"));
        }
        let ids = branches.iter().map(|branch| self.add(branch)).collect::<Result<Vec<_>, _>>()?;
        let mut seen = HashSet::new();
        let repeated = ids.iter().map(|id| self.types[*id].branch_name()).find(|name| !seen.insert(*name));
        if let Some(name) = repeated.map(str::to_owned) {
            self.note_broken_rule(format_args!("a union has two branches of the type {name}"));
        }
        self.mark_namesakes(&ids);
        Ok(ids)
    }

    /// Marks the branches of a union that only their namespaces tell apart.
    fn mark_namesakes(&mut self, branches: &[TypeId]) {
        let mut by_short_name = HashMap::<String, HashSet<TypeId>>::new();
        for id in branches {
            if let Some(name) = &self.types[*id].name {
                by_short_name.entry(name.short().to_owned()).or_default().insert(*id);
            }
        }
        for id in by_short_name.into_values().filter(|ids| ids.len() > 1).flatten() {
            if let Some(name) = &mut self.types.0[id.0].name {
                name.needs_namespace = true;
            }
        }
    }

    fn enumeration(&mut self, schema: &Value) -> Result<Enum, ApiError> {
        let symbols =
            strings(&schema["symbols"]).ok_or_else(|| invalid("\"symbols\" must be a list of names"))?;
        let positions = self.positions("symbol", symbols.iter())?;
        let default = &schema["default"];
        let symbol = default.as_str().filter(|symbol| positions.contains_key(*symbol)).map(str::to_owned);
        if default.is_string() && symbol.is_none() {
            self.note_broken_rule(format_args!("the default {default} is not a symbol of its enum"));
        }
        Ok(Enum { symbols, positions, default: symbol })
    }

    fn record(&mut self, schema: &'a Value) -> Result<Record, ApiError> {
        let listed = schema["fields"].as_array().ok_or_else(|| invalid("\"fields\" must be a list"))?;
        let fields = listed.iter().map(|field| self.field(field)).collect::<Result<Vec<_>, _>>()?;
        let positions = self.positions("field", fields.iter().map(|field| &field.name))?;
        let aliases = fields.iter().flat_map(|field| &field.aliases).cloned().collect();
        Ok(Record { fields, positions, aliases })
    }

    fn field(&mut self, field: &'a Value) -> Result<Field, ApiError> {
        let name = field["name"].as_str().unwrap_or_default();
        let type_id = self.add(&field["type"]).map_err(|error| within_field(error, name))?;
        let is_float = matches!(self.types[type_id].kind, Kind::Float | Kind::Double);
        let default = field.get("default").map(|default| match default {
            // Avro's Java library takes such a number in quotes.
            Value::String(number) if is_float && Exact::parse(number).is_some() => number.clone(),
            _ => digits::to_text(default),
        });
        Ok(Field {
            name: name.to_owned(),
            aliases: strings(&field["aliases"]).unwrap_or_default(),
            type_id,
            default,
        })
    }

    /// Checks the names of fields or symbols, and returns the position of each.
    fn positions<'n>(
        &mut self,
        what: &str,
        names: impl Iterator<Item = &'n String>,
    ) -> Result<HashMap<String, usize>, ApiError> {
        let mut positions = HashMap::new();
        for (position, name) in names.enumerate() {
            self.check_name(name);
            if positions.insert(name.clone(), position).is_some() {
                return Err(invalid(format!("the {what} {name} is defined twice")));
            }
        }
        Ok(positions)
    }

    /// Like Avro's Java library, this takes the letters of all languages.
    fn check_name(&mut self, name: &str) {
        let begins_well = name.starts_with(|first: char| first.is_alphabetic() || first == '_');
        if !begins_well || !name.chars().all(|one| one.is_alphanumeric() || one == '_') {
            self.note_broken_rule(format_args!(
                "{:?} is not a valid name: use letters, digits and _, and do not begin with a digit",
                shortened(name, 100)
            ));
        }
    }

    fn note_broken_rule(&mut self, why: fmt::Arguments<'_>) {
        if !self.is_in_reference && self.broken_rule.is_none() {
            self.broken_rule = Some(invalid(why));
        }
    }
}

fn strings(list: &Value) -> Option<Vec<String>> {
    list.as_array()?.iter().map(|item| item.as_str().map(str::to_owned)).collect()
}
