//! Whether a reader can read a writer's data, by Avro's rules for schema resolution.
//!
//! As in Avro's Java library, logical types do not decide that. The same walk finds the [`matches()`], whose meaning is
//! checked elsewhere.

use super::meaning::misreading;
use super::simple::{self, JsonOrigin};
use super::types::{Enum, Field, Kind, ROOT, Record, Type, TypeId, Types};
use crate::compare::{Budget, Pairs, Problems};
use crate::shortened;
use std::collections::BTreeSet;
use std::mem::discriminant;
use thalweg_proto::ApiError;

pub(crate) fn compare(reader: &Types, writer: &Types, budget: &mut Budget) -> Result<Problems, ApiError> {
    Comparison::new(reader, writer, budget).types(ROOT, ROOT)
}

/// The types whose values the reader can take for other values: records, enums, and those with a [`misreading`].
pub(super) fn matches(reader: &Types, writer: &Types, budget: &mut Budget) -> Result<Vec<Match>, ApiError> {
    let mut comparison = Comparison::new(reader, writer, budget);
    comparison.types(ROOT, ROOT)?;
    Ok(comparison.matches)
}

/// A type of the writer, and the type as which it is read.
pub(super) struct Match {
    pub(super) reader: TypeId,
    pub(super) writer: TypeId,
    /// The reader's fields that lead to it, with dots between them.
    pub(super) path: String,
}

struct Comparison<'a> {
    reader: &'a Types,
    writer: &'a Types,
    /// The reader's fields that lead to the current types.
    path: Vec<&'a str>,
    pairs: Pairs<'a, [TypeId; 2]>,
    matches: Vec<Match>,
}

impl<'a> Comparison<'a> {
    fn new(reader: &'a Types, writer: &'a Types, budget: &'a mut Budget) -> Self {
        Comparison { reader, writer, path: Vec::new(), pairs: Pairs::new(budget), matches: Vec::new() }
    }

    fn types(&mut self, reader: TypeId, writer: TypeId) -> Result<Problems, ApiError> {
        if let Some(known) = self.pairs.begin(&[reader, writer])? {
            return Ok(known);
        }
        let problems = self.new_types(reader, writer)?;
        self.pairs.end([reader, writer], problems)
    }

    fn new_types(&mut self, reader_id: TypeId, writer_id: TypeId) -> Result<Problems, ApiError> {
        let reader: &'a Type = &self.reader[reader_id];
        let writer: &'a Type = &self.writer[writer_id];
        match (&reader.kind, &writer.kind) {
            (_, Kind::Union(written)) => self.each_branch(reader_id, written),
            (Kind::Union(read), _) => self.any_branch(read, writer_id),
            _ if !self.is_same_type(reader, writer)? => {
                Ok(Problems::of(format_args!("{} cannot be read as {}", describe(writer), describe(reader))))
            }
            (Kind::Array(read), Kind::Array(written)) | (Kind::Map(read), Kind::Map(written)) => {
                self.types(*read, *written)
            }
            (Kind::Record(read), Kind::Record(written)) => {
                self.add_match(reader_id, writer_id)?;
                self.records(read, written)
            }
            (Kind::Fixed(read), Kind::Fixed(written)) if read != written => {
                Ok(Problems::of(format_args!("the reader's size is {read}, and the writer's {written}")))
            }
            (Kind::Enum(read), Kind::Enum(written)) => {
                self.add_match(reader_id, writer_id)?;
                if read.default.is_some() { Ok(Problems::default()) } else { self.symbols(read, written) }
            }
            _ => {
                if misreading(reader, writer).is_some() {
                    self.add_match(reader_id, writer_id)?;
                }
                Ok(Problems::default())
            }
        }
    }

    fn is_same_type(&mut self, reader: &Type, writer: &Type) -> Result<bool, ApiError> {
        self.pairs.budget.spend(steps_of_comparison(reader))?;
        Ok(is_same_type(reader, writer))
    }

    fn each_branch(&mut self, reader: TypeId, written: &[TypeId]) -> Result<Problems, ApiError> {
        let mut problems = Problems::default();
        for branch in written {
            problems.add_within("", self.types(reader, *branch)?);
        }
        Ok(problems)
    }

    /// The problems of the branch that has the writer's type, unless another one can read it.
    fn any_branch(&mut self, branches: &[TypeId], writer_id: TypeId) -> Result<Problems, ApiError> {
        let types = self.reader;
        let writer: &'a Type = &self.writer[writer_id];
        // A reader prefers the branch with the same name or with that alias, so only that one can misread a value.
        let mut same = branches.iter().position(|id| types[*id].branch_name() == writer.branch_name());
        self.pairs.budget.spend(same.unwrap_or(branches.len()))?;
        if same.is_none() {
            self.pairs.budget.spend(branches.iter().map(|id| steps_of_comparison(&types[*id])).sum())?;
            same = branches.iter().position(|id| types[*id].has_alias_for(writer));
        }
        let mut first_problems = None;
        for branch in same.map(|position| &branches[position]).into_iter().chain(branches) {
            if self.is_same_type(&types[*branch], writer)? {
                let problems = self.types(*branch, writer_id)?;
                if problems.is_empty() {
                    return Ok(problems);
                }
                first_problems.get_or_insert(problems);
            }
        }
        let lacks = || Problems::of(format_args!("the reader's union lacks {}", describe(writer)));
        Ok(first_problems.unwrap_or_else(lacks))
    }

    fn symbols(&mut self, reader: &Enum, writer: &Enum) -> Result<Problems, ApiError> {
        self.pairs.budget.spend(writer.symbols.len())?;
        let mut problems = Problems::default();
        for symbol in writer.symbols.iter().filter(|symbol| !reader.positions.contains_key(*symbol)) {
            problems.add("", format_args!("the reader's enum lacks the symbol {symbol}, and has no default"));
        }
        Ok(problems)
    }

    fn records(&mut self, reader: &'a Record, writer: &Record) -> Result<Problems, ApiError> {
        let mut problems = Problems::default();
        for field in &reader.fields {
            self.pairs.budget.spend(1 + field.aliases.len())?;
            self.path.push(&field.name);
            problems.add_within(&field.name, self.field(field, writer)?);
            self.path.pop();
        }
        Ok(problems)
    }

    fn field(&mut self, field: &Field, writer: &Record) -> Result<Problems, ApiError> {
        let why = match (&sources(field, writer)[..], &field.default) {
            ([written], _) => return self.types(field.type_id, written.type_id),
            ([], Some(default)) if self.has_type(default, field.type_id)? => return Ok(Problems::default()),
            ([], Some(_)) => "the writer lacks this field, and the reader's default does not have its type",
            ([], None) => "the writer lacks this field, and the reader has no default for it",
            _ => "its name and aliases match several fields of the writer",
        };
        Ok(Problems::of(format_args!("{why}")))
    }

    /// Whether a default is the right kind of value for a type of the reader. Its parts are not checked.
    fn has_type(&mut self, default: &str, id: TypeId) -> Result<bool, ApiError> {
        self.pairs.budget.spend(1 + default.len() / 32)?;
        let of: &'a Type = &self.reader[id];
        Ok(match &of.kind {
            Kind::Union(branches) => {
                for branch in branches {
                    if self.has_type(default, *branch)? {
                        return Ok(true);
                    }
                }
                false
            }
            Kind::Int | Kind::Long => default.parse::<i64>().is_ok(),
            Kind::Array(_) => default.starts_with('['),
            Kind::Map(_) | Kind::Record(_) => default.starts_with('{'),
            Kind::String | Kind::Bytes | Kind::Fixed(_) => default.starts_with('"'),
            _ => simple::encode(of, default, JsonOrigin::Default, &mut Vec::new()).is_some(),
        })
    }

    fn add_match(&mut self, reader: TypeId, writer: TypeId) -> Result<(), ApiError> {
        let path = Vec::from_iter(self.path.iter().map(|name| shortened(name, 100))).join(".");
        // The text stays in memory.
        self.pairs.budget.spend(path.len())?;
        self.matches.push(Match { reader, writer, path });
        Ok(())
    }
}

/// Whether two types are compatible apart from their content.
pub(super) fn is_same_type(reader: &Type, writer: &Type) -> bool {
    match (&reader.kind, &writer.kind) {
        (Kind::Long, Kind::Int)
        | (Kind::Float, Kind::Int | Kind::Long)
        | (Kind::Double, Kind::Int | Kind::Long | Kind::Float)
        | (Kind::String, Kind::Bytes)
        | (Kind::Bytes, Kind::String) => true,
        (read, written) if discriminant(read) != discriminant(written) => false,
        _ => match (&reader.name, &writer.name) {
            (Some(read), Some(written)) => {
                read.short() == written.short() || read.aliases.contains(&written.full)
            }
            _ => true,
        },
    }
}

/// The most steps that [`is_same_type`] takes.
pub(super) fn steps_of_comparison(reader: &Type) -> usize {
    1 + reader.name.as_ref().map_or(0, |name| name.aliases.len())
}

/// The writer's fields that a field of the reader can stand for.
pub(super) fn sources<'w>(field: &Field, writer: &'w Record) -> Vec<&'w Field> {
    // A field that has not changed stands for itself, even if another field has the name of its alias.
    if let Some(same) = writer.field(&field.name).filter(|same| same.aliases == field.aliases) {
        return vec![same];
    }
    let names = BTreeSet::from_iter(field.aliases.iter().chain([&field.name]));
    names.into_iter().filter_map(|name| writer.field(name)).collect()
}

pub(super) fn describe(of: &Type) -> String {
    match &of.name {
        Some(name) => format!("{} {}", of.kind.keyword(), name.full),
        None => of.kind.keyword().to_owned(),
    }
}
