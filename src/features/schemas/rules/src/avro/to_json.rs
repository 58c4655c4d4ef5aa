//! Prints data in Avro as JSON.
//!
//! It differs from Avro's own JSON in three ways: a union with one branch besides null is just its value, bytes are
//! base64, and a decimal is a number.

use super::binary::Reader;
use super::types::{Kind, Logical, Record, Type, TypeId};
use crate::data::{Fault, JsonOutput, Times};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use std::collections::BTreeMap;
use std::io::Write;

/// The data must have passed [`Reader::skip`], which limits its depth and the number of its values.
pub(super) struct Printer<'a, 's> {
    pub(super) times: Times,
    pub(super) out: &'a mut JsonOutput<'s>,
}

impl Printer<'_, '_> {
    pub(super) fn value(&mut self, id: TypeId, reader: &mut Reader<'_>) -> Result<(), Fault> {
        let types = reader.types;
        let of = &types[id];
        match &of.kind {
            Kind::Null => self.raw("null"),
            Kind::Boolean => self.json(reader.boolean()?),
            Kind::Int | Kind::Long => self.whole_number(of, reader.long()?),
            Kind::Float => self.float(f32::from_le_bytes(reader.take_array()?)),
            Kind::Double => self.float(f64::from_le_bytes(reader.take_array()?)),
            Kind::Bytes => self.bytes(of, reader.bytes()?),
            Kind::Fixed(size) => self.bytes(of, reader.take(*size)?),
            Kind::String => self.json(reader.string()?),
            Kind::Enum(of) => self.json(reader.one_of(&of.symbols, "symbol")?),
            Kind::Union(branches) => self.union(branches, reader),
            Kind::Record(record) => self.record(record, reader),
            Kind::Array(items) => self.array(*items, reader),
            Kind::Map(values) => self.map(*values, reader),
        }
    }

    fn union(&mut self, branches: &[TypeId], reader: &mut Reader<'_>) -> Result<(), Fault> {
        let types = reader.types;
        let branch = *reader.one_of(branches, "branch")?;
        if types[branch].is_null() || !types.names_branch(branches) {
            return self.value(branch, reader);
        }
        self.raw("{")?;
        self.member(types[branch].branch_name(), branch, reader)?;
        self.raw("}")
    }

    fn record(&mut self, record: &Record, reader: &mut Reader<'_>) -> Result<(), Fault> {
        self.raw("{")?;
        for (index, field) in record.fields.iter().enumerate() {
            self.comma_before(index)?;
            self.member(&field.name, field.type_id, reader)?;
        }
        self.raw("}")
    }

    fn array(&mut self, items: TypeId, reader: &mut Reader<'_>) -> Result<(), Fault> {
        self.raw("[")?;
        reader.blocks(|reader, indexes| {
            for index in indexes {
                self.comma_before(index)?;
                self.value(items, reader).map_err(|fault| fault.in_item(index))?;
            }
            Ok(())
        })?;
        self.raw("]")
    }

    /// Prints the keys in order. If one is repeated, its last value counts, as in Avro's libraries.
    fn map(&mut self, values: TypeId, reader: &mut Reader<'_>) -> Result<(), Fault> {
        let mut entries = BTreeMap::new();
        reader.blocks(|reader, indexes| {
            for _ in indexes {
                let key = reader.string()?;
                entries.insert(key, reader.clone());
                reader.skip(values, 0, self.out.steps())?;
            }
            Ok(())
        })?;
        self.raw("{")?;
        for (index, (key, mut at_value)) in entries.into_iter().enumerate() {
            self.comma_before(index)?;
            self.member(key, values, &mut at_value)?;
        }
        self.raw("}")
    }

    fn member(&mut self, name: &str, id: TypeId, reader: &mut Reader<'_>) -> Result<(), Fault> {
        self.json(name)?;
        self.raw(":")?;
        self.value(id, reader).map_err(|fault| fault.in_field(name))
    }

    /// A time that has no text stays a number.
    fn whole_number(&mut self, of: &Type, number: i64) -> Result<(), Fault> {
        if let (Times::Iso, Some(Logical::Time(time))) = (self.times, of.logical)
            && let Some(text) = time.text(number)
        {
            return self.json(text);
        }
        self.json(number)
    }

    fn float(&mut self, number: impl Into<f64> + Serialize + Copy) -> Result<(), Fault> {
        match number.into() {
            f64::INFINITY => self.json("Infinity"),
            f64::NEG_INFINITY => self.json("-Infinity"),
            wide if wide.is_nan() => self.json("NaN"),
            _ => self.json(number),
        }
    }

    pub(super) fn bytes(&mut self, of: &Type, bytes: &[u8]) -> Result<(), Fault> {
        let Some(Logical::Decimal(decimal)) = of.logical else {
            return self.json(STANDARD.encode(bytes));
        };
        self.raw(&decimal.text(bytes).ok_or_else(|| Fault::new("a decimal has too many digits"))?)
    }

    fn comma_before(&mut self, index: usize) -> Result<(), Fault> {
        self.raw(if index == 0 { "" } else { "," })
    }

    fn json(&mut self, value: impl Serialize) -> Result<(), Fault> {
        serde_json::to_writer(&mut *self.out, &value).map_err(Fault::new)
    }

    fn raw(&mut self, json: &str) -> Result<(), Fault> {
        self.out.write_all(json.as_bytes()).map_err(Fault::new)
    }
}
