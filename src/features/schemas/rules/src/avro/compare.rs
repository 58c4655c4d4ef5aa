//! Whether a reader can read a writer's data, by Avro's rules for schema resolution.
//!
//! As in Avro's Java library, logical types do not decide that. A change of their meaning causes a warning.

use super::simple::{self, JsonOrigin};
use super::types::{Enum, Field, Kind, Logical, ROOT, Record, Type, TypeId, Types};
use crate::compare::{Budget, Pairs, Problems};
use crate::shortened;
use std::collections::BTreeSet;
use std::mem::discriminant;
use thalweg_proto::ApiError;

pub(crate) fn compare(reader: &Types, writer: &Types, budget: &mut Budget) -> Result<Problems, ApiError> {
    Comparison { reader, writer, path: Vec::new(), pairs: Pairs::new(budget) }.types(ROOT, ROOT)
}

struct Comparison<'a> {
    reader: &'a Types,
    writer: &'a Types,
    /// The reader's fields that lead to the current types.
    path: Vec<&'a str>,
    pairs: Pairs<'a, [TypeId; 2]>,
}

impl<'a> Comparison<'a> {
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
            (Kind::Record(read), Kind::Record(written)) => self.records(read, written),
            (Kind::Fixed(read), Kind::Fixed(written)) if read != written => {
                Ok(Problems::of(format_args!("the reader's size is {read}, and the writer's {written}")))
            }
            (Kind::Enum(read), Kind::Enum(written)) if !read.has_default => self.symbols(read, written),
            _ => self.warn_of_change(reader, writer).map(|()| Problems::default()),
        }
    }

    /// Whether two types are compatible apart from their content.
    fn is_same_type(&mut self, reader: &Type, writer: &Type) -> Result<bool, ApiError> {
        self.pairs.budget.spend(1)?;
        Ok(match (&reader.kind, &writer.kind) {
            (Kind::Long, Kind::Int)
            | (Kind::Float, Kind::Int | Kind::Long)
            | (Kind::Double, Kind::Int | Kind::Long | Kind::Float)
            | (Kind::String, Kind::Bytes)
            | (Kind::Bytes, Kind::String) => true,
            (read, written) if discriminant(read) != discriminant(written) => false,
            _ => match (&reader.name, &writer.name) {
                (Some(read), Some(written)) if read.short() != written.short() => {
                    self.pairs.budget.spend(read.aliases.len())?;
                    read.aliases.contains(&written.full)
                }
                _ => true,
            },
        })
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
        // A reader prefers the branch with the same name, so only that one may cause a warning.
        let same = branches.iter().position(|id| types[*id].branch_name() == writer.branch_name());
        self.pairs.budget.spend(same.unwrap_or(branches.len()))?;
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

    fn warn_of_change(&mut self, reader: &Type, writer: &Type) -> Result<(), ApiError> {
        let Some(change) = change_of_meaning(reader, writer) else { return Ok(()) };
        self.pairs.budget.spend(self.path.len())?;
        let path = Vec::from_iter(self.path.iter().map(|name| shortened(name, 100))).join(".");
        if path.is_empty() {
            self.pairs.budget.warn(format_args!("{change}"));
        } else {
            self.pairs.budget.warn(format_args!("field {}: {change}", shortened(&path, 200)));
        }
        Ok(())
    }
}

/// The writer's fields that a field of the reader can stand for.
fn sources<'w>(field: &Field, writer: &'w Record) -> Vec<&'w Field> {
    // A field that has not changed stands for itself, even if another field has the name of its alias.
    if let Some(same) = writer.field(&field.name).filter(|same| same.aliases == field.aliases) {
        return vec![same];
    }
    let names = BTreeSet::from_iter(field.aliases.iter().chain([&field.name]));
    names.into_iter().filter_map(|name| writer.field(name)).collect()
}

/// Why the reader gets other values than the writer has meant, although it can read the data.
fn change_of_meaning(reader: &Type, writer: &Type) -> Option<String> {
    use Logical::{Decimal, Time};
    Some(match (reader.logical, writer.logical) {
        (Some(Decimal(read)), Some(Decimal(written))) if read.scale != written.scale => format!(
            "the writer's scale is {} and the reader's {}, so the reader can get wrong numbers",
            written.scale, read.scale
        ),
        (Some(Decimal(read)), Some(Decimal(written))) if read.precision < written.precision => format!(
            "the writer's precision is {} and the reader's {}, so the reader can round or refuse numbers",
            written.precision, read.precision
        ),
        (Some(Decimal(_)), None) => {
            format!("the reader takes the writer's {} for the bytes of a decimal", describe(writer))
        }
        (None, Some(Decimal(_))) => "the reader gets only the bytes of the writer's decimal".to_owned(),
        (Some(Time(read)), Some(Time(written))) if read != written => {
            format!("the writer has {written} and the reader {read}, so the reader can get wrong times")
        }
        _ => return None,
    })
}

fn describe(of: &Type) -> String {
    match &of.name {
        Some(name) => format!("{} {}", of.kind.keyword(), name.full),
        None => of.kind.keyword().to_owned(),
    }
}
