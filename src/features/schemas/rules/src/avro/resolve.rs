//! Turns data of a writer's schema into data of a reader's schema.
//!
//! The rules are those by which [`compare`](super::compare) judges the two schemas. They apply to each value, so data is
//! refused only if it has a value that the reader cannot read, or would take for another one.

use super::binary::{Reader, write_bytes, write_count};
use super::compare::{describe, is_same_type, sources, steps_of_comparison};
use super::from_json::encode_default;
use super::meaning::{misreading, of_namespaces};
use super::types::{Enum, Field, Kind, ROOT, Record, Type, TypeId, Types};
use crate::data::{Fault, Steps};

/// The most bytes of the result. Defaults can make it much longer than the writer's data.
const MAX_BYTES: usize = 64 << 20;

/// The data must have passed [`Reader::skip`], which limits its depth and the number of its values.
pub(super) fn resolve(types: &Types, mut input: Reader<'_>, steps: &mut Steps) -> Result<Vec<u8>, Fault> {
    let mut resolver = Resolver { types, steps, out: Vec::new() };
    resolver.value(ROOT, ROOT, &mut input)?;
    Ok(resolver.out)
}

struct Resolver<'a> {
    /// The reader's types. The input has those of the writer.
    types: &'a Types,
    steps: &'a mut Steps,
    out: Vec<u8>,
}

impl Resolver<'_> {
    fn value(&mut self, reader_id: TypeId, writer_id: TypeId, input: &mut Reader<'_>) -> Result<(), Fault> {
        let reader = &self.types[reader_id];
        let writer = &input.types[writer_id];
        self.steps.spend(steps_of_comparison(reader))?;
        if let Kind::Union(branches) = &writer.kind {
            let branch = *input.one_of(branches, "branch")?;
            return self.value(reader_id, branch, input);
        }
        if let Kind::Union(branches) = &reader.kind {
            let position = self.branch_for(branches, writer)?;
            write_count(position, &mut self.out);
            return self.value(branches[position], writer_id, input);
        }
        check_types(reader, writer)?;
        match (&reader.kind, &writer.kind) {
            (Kind::Record(read), Kind::Record(written)) => self.record(read, written, input)?,
            (Kind::Array(read), Kind::Array(written)) => self.array(*read, *written, input)?,
            (Kind::Map(read), Kind::Map(written)) => self.map(*read, *written, input)?,
            (Kind::Enum(read), Kind::Enum(written)) => {
                self.symbol(read, input.one_of(&written.symbols, "symbol")?.as_str())?;
            }
            (Kind::Float | Kind::Double, Kind::Int | Kind::Long) => {
                self.float(&reader.kind, input.long()?)?
            }
            (Kind::Double, Kind::Float) => {
                let number = f32::from_le_bytes(input.take_array()?);
                self.out.extend(f64::from(number).to_le_bytes());
            }
            (Kind::String, Kind::Bytes) => write_bytes(input.string()?.as_bytes(), &mut self.out),
            _ => self.copy(writer_id, input)?,
        }
        self.check_size()
    }

    /// The position of the branch that has the writer's type, or else its name as an alias, or else of the first one
    /// that can read it.
    fn branch_for(&mut self, branches: &[TypeId], writer: &Type) -> Result<usize, Fault> {
        let mut with_alias = None;
        let mut first = None;
        for (position, id) in branches.iter().enumerate() {
            let branch = &self.types[*id];
            self.steps.spend(steps_of_comparison(branch))?;
            if is_same_type(branch, writer) {
                if branch.branch_name() == writer.branch_name() {
                    return Ok(position);
                }
                if branch.has_alias_for(writer) {
                    with_alias.get_or_insert(position);
                }
                first.get_or_insert(position);
            }
        }
        with_alias
            .or(first)
            .ok_or_else(|| Fault::new(format!("the reader's union lacks {}", describe(writer))))
    }

    fn record(&mut self, reader: &Record, writer: &Record, input: &mut Reader<'_>) -> Result<(), Fault> {
        self.steps.spend(writer.fields.len())?;
        let mut starts = Vec::new();
        for field in &writer.fields {
            starts.push(input.clone());
            input.skip(field.type_id, 0, self.steps)?;
        }
        for field in &reader.fields {
            self.field(field, writer, &starts).map_err(|fault| fault.in_field(&field.name))?;
        }
        Ok(())
    }

    /// `starts` has the input at each field of the writer.
    fn field(&mut self, field: &Field, writer: &Record, starts: &[Reader<'_>]) -> Result<(), Fault> {
        self.steps.spend(1 + field.aliases.len())?;
        match sources(field, writer)[..] {
            [written] => {
                let mut input = starts[writer.positions[&written.name]].clone();
                self.value(field.type_id, written.type_id, &mut input)
            }
            [] => {
                self.out.extend(encode_default(self.types, field, self.steps)?);
                self.check_size()
            }
            _ => Err(Fault::new("its name and aliases match several fields of the writer")),
        }
    }

    fn array(&mut self, reader: TypeId, writer: TypeId, input: &mut Reader<'_>) -> Result<(), Fault> {
        input.blocks(|input, mut indexes| {
            write_count(indexes.len(), &mut self.out);
            indexes
                .try_for_each(|index| self.value(reader, writer, input).map_err(|fault| fault.in_item(index)))
        })?;
        write_count(0, &mut self.out);
        Ok(())
    }

    fn map(&mut self, reader: TypeId, writer: TypeId, input: &mut Reader<'_>) -> Result<(), Fault> {
        input.blocks(|input, mut indexes| {
            write_count(indexes.len(), &mut self.out);
            indexes.try_for_each(|_| {
                let key = input.string()?;
                write_bytes(key.as_bytes(), &mut self.out);
                self.value(reader, writer, input).map_err(|fault| fault.in_field(key))
            })
        })?;
        write_count(0, &mut self.out);
        Ok(())
    }

    fn symbol(&mut self, reader: &Enum, symbol: &str) -> Result<(), Fault> {
        let default = || reader.positions.get(reader.default.as_ref()?);
        let Some(position) = reader.positions.get(symbol).or_else(default) else {
            return Err(Fault::new(format!(
                "the reader's enum lacks the symbol {symbol}, and has no default"
            )));
        };
        write_count(*position, &mut self.out);
        Ok(())
    }

    /// Writes an integer as a float or a double.
    fn float(&mut self, reader: &Kind, number: i64) -> Result<(), Fault> {
        let read = if matches!(reader, Kind::Float) {
            self.out.extend((number as f32).to_le_bytes());
            number as f32 as i128
        } else {
            self.out.extend((number as f64).to_le_bytes());
            number as f64 as i128
        };
        if read != i128::from(number) {
            return Err(Fault::new(format!("a {} cannot hold {number}", reader.keyword())));
        }
        Ok(())
    }

    /// Writes a value that has the same bytes in both types.
    fn copy(&mut self, writer: TypeId, input: &mut Reader<'_>) -> Result<(), Fault> {
        let start = input.data;
        input.skip(writer, 0, self.steps)?;
        self.out.extend_from_slice(&start[..start.len() - input.data.len()]);
        Ok(())
    }

    fn check_size(&self) -> Result<(), Fault> {
        if self.out.len() > MAX_BYTES {
            return Err(Fault::new("it is too large with the reader's schema"));
        }
        Ok(())
    }
}

/// Refuses two types, none of them a union, unless some of the writer's values keep their meaning.
fn check_types(reader: &Type, writer: &Type) -> Result<(), Fault> {
    if !is_same_type(reader, writer) {
        return Err(Fault::new(format!("{} cannot be read as {}", describe(writer), describe(reader))));
    }
    if let (Kind::Fixed(read), Kind::Fixed(written)) = (&reader.kind, &writer.kind)
        && read != written
    {
        return Err(Fault::new(format!("the reader's size is {read}, and the writer's {written}")));
    }
    // A promotion between plain types changes only some values.
    let are_plain = reader.logical.is_none() && writer.logical.is_none();
    let why = if are_plain { of_namespaces(reader, writer) } else { misreading(reader, writer) };
    why.map_or(Ok(()), |why| Err(Fault::new(why)))
}
