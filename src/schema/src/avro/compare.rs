//! Whether a reader can read a writer's data, by Avro's rules for schema resolution. The check of `apache_avro` ignores
//! the aliases of types, and compares referenced types only by name.

use super::Types;
use super::print::{ALIASES, DEFAULT, NO_NAMESPACE};
use crate::compare::{Budget, Pairs, Problems};
use crate::invalid;
use apache_avro::Schema;
use apache_avro::schema::{Name, NamesRef, RecordSchema, ResolvedSchema, SchemaKind};
use serde_json::Value;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::mem::discriminant;
use thalweg_proto::ApiError;

pub(crate) fn compare(reader: &Types, writer: &Types, budget: &mut Budget) -> Result<Problems, ApiError> {
    let [of_reader, of_writer] = [reader, writer].map(|types| ResolvedSchema::new(&types.0).map_err(invalid));
    let (of_reader, of_writer) = (of_reader?, of_writer?);
    let names = [of_reader.get_names(), of_writer.get_names()];
    Comparison { names, pairs: Pairs::new(budget) }.types(&reader.0, &writer.0)
}

struct Comparison<'a> {
    /// The named types of the reader and of the writer.
    names: [&'a NamesRef<'a>; 2],
    pairs: Pairs<'a, [*const Schema; 2]>,
}

impl<'a> Comparison<'a> {
    fn types(&mut self, reader: &'a Schema, writer: &'a Schema) -> Result<Problems, ApiError> {
        let (reader, writer) = (self.resolved(0, reader), self.resolved(1, writer));
        let pair = [reader, writer].map(std::ptr::from_ref);
        if let Some(known) = self.pairs.begin(&pair)? {
            return Ok(known);
        }
        let problems = self.new_types(reader, writer)?;
        self.pairs.end(pair, problems)
    }

    fn resolved(&self, side: usize, schema: &'a Schema) -> &'a Schema {
        match schema {
            Schema::Ref { name } => self.names[side].get(name).copied().unwrap_or(schema),
            _ => schema,
        }
    }

    fn new_types(&mut self, reader: &'a Schema, writer: &'a Schema) -> Result<Problems, ApiError> {
        use Schema as S;
        let mut problems = Problems::default();
        match (reader, writer) {
            (_, S::Union(written)) => {
                for branch in written.variants() {
                    problems.add_within("", self.types(reader, branch)?);
                }
            }
            (S::Union(read), _) => return self.any_branch(read.variants(), writer),
            _ if !self.is_same_type(reader, writer)? => {
                problems.add("", format_args!("{} cannot be read as {}", describe(writer), describe(reader)));
            }
            (S::Array(read), S::Array(written)) => return self.types(&read.items, &written.items),
            (S::Map(read), S::Map(written)) => return self.types(&read.types, &written.types),
            (S::Record(read), S::Record(written)) => return self.records(read, written),
            (S::Fixed(read), S::Fixed(written)) if read.size != written.size => {
                problems.add(
                    "",
                    format_args!("the reader's size is {}, and the writer's {}", read.size, written.size),
                );
            }
            (S::Enum(read), S::Enum(written)) if read.default.is_none() => {
                self.pairs.budget.spend(read.symbols.len() + written.symbols.len())?;
                let known = HashSet::<&String>::from_iter(&read.symbols);
                for symbol in written.symbols.iter().filter(|symbol| !known.contains(symbol)) {
                    problems.add(
                        "",
                        format_args!("the reader's enum lacks the symbol {symbol}, and has no default"),
                    );
                }
            }
            _ => {}
        }
        Ok(problems)
    }

    /// Whether two types are compatible apart from their content.
    fn is_same_type(&mut self, reader: &Schema, writer: &Schema) -> Result<bool, ApiError> {
        use Schema as S;
        self.pairs.budget.spend(1)?;
        Ok(match (reader, writer) {
            (S::Long, S::Int) | (S::Float, S::Int | S::Long) | (S::Double, S::Int | S::Long | S::Float) => {
                true
            }
            (S::String, S::Bytes) | (S::Bytes, S::String) => true,
            _ if discriminant(reader) != discriminant(writer) => false,
            _ => match named(reader).zip(named(writer)) {
                Some(((read, attributes), (written, _))) if read.name() != written.name() => {
                    let aliases =
                        attributes.get(ALIASES).and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
                    self.pairs.budget.spend(aliases.len())?;
                    !aliases.is_empty() && aliases.contains(&written.fullname(None).into())
                }
                _ => true,
            },
        })
    }

    /// The problems of the branch that has the writer's type, unless another one can read it.
    fn any_branch(&mut self, branches: &'a [Schema], writer: &'a Schema) -> Result<Problems, ApiError> {
        let mut problems = Problems::of(format_args!("the reader's union lacks {}", describe(writer)));
        for branch in branches {
            if !problems.is_empty() && self.is_same_type(self.resolved(0, branch), writer)? {
                problems = self.types(branch, writer)?;
            }
        }
        Ok(problems)
    }

    /// Whether a default is the right kind of value for a type of the reader. Its parts are not checked.
    fn has_type(&self, default: &Value, schema: &'a Schema) -> bool {
        use Schema as S;
        match self.resolved(0, schema) {
            S::Union(union) => union.variants().iter().any(|branch| self.has_type(default, branch)),
            S::Null => default.is_null(),
            S::Boolean => default.is_boolean(),
            S::Int | S::Long => default.is_i64(),
            S::Float | S::Double => {
                default.is_number() || ["NaN", "Infinity", "-Infinity"].iter().any(|name| default == name)
            }
            S::Array(_) => default.is_array(),
            S::Map(_) | S::Record(_) => default.is_object(),
            S::Enum(of) => of.symbols.iter().any(|symbol| default == symbol),
            _ => default.is_string(),
        }
    }

    fn records(&mut self, reader: &'a RecordSchema, writer: &'a RecordSchema) -> Result<Problems, ApiError> {
        self.pairs.budget.spend(writer.fields.len())?;
        let written =
            HashMap::<_, _>::from_iter(writer.fields.iter().map(|field| (&field.name, &field.schema)));
        let mut problems = Problems::default();
        for field in &reader.fields {
            self.pairs.budget.spend(1 + field.aliases.len())?;
            let default = field.custom_attributes.get(DEFAULT);
            let names = HashSet::<&String>::from_iter(field.aliases.iter().chain([&field.name]));
            match Vec::from_iter(names.into_iter().filter_map(|name| written.get(name).copied()))[..] {
                [] if default.is_some_and(|default| self.has_type(default, &field.schema)) => {}
                [] if default.is_some() => problems.add(
                    &field.name,
                    format_args!(
                        "the writer lacks this field, and the reader's default does not have its type"
                    ),
                ),
                [] => problems.add(
                    &field.name,
                    format_args!("the writer lacks this field, and the reader has no default for it"),
                ),
                [schema] => problems.add_within(&field.name, self.types(&field.schema, schema)?),
                _ => problems.add(
                    &field.name,
                    format_args!("its name and aliases match several fields of the writer"),
                ),
            }
        }
        Ok(problems)
    }
}

/// The name and the attributes of a named type.
fn named(schema: &Schema) -> Option<(&Name, &BTreeMap<String, Value>)> {
    match schema {
        Schema::Record(one) => Some((&one.name, &one.attributes)),
        Schema::Enum(one) => Some((&one.name, &one.attributes)),
        Schema::Fixed(one) => Some((&one.name, &one.attributes)),
        _ => None,
    }
}

fn describe(schema: &Schema) -> String {
    let kind = format!("{:?}", SchemaKind::from(schema)).to_ascii_lowercase();
    match named(schema) {
        Some((name, _)) if name.namespace() == Some(NO_NAMESPACE) => format!("{kind} {}", name.name()),
        Some((name, _)) => format!("{kind} {name}"),
        None => kind,
    }
}
