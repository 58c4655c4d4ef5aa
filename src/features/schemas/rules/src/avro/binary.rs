//! Avro's binary encoding.

use super::types::{Kind, TypeId, Types};
use crate::data::{Fault, MAX_DEPTH, Steps, zigzag};
use std::ops::Range;

/// Reads data from its front. It allocates nothing.
#[derive(Clone)]
pub(super) struct Reader<'a> {
    pub(super) types: &'a Types,
    /// The bytes that are left.
    pub(super) data: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Checks one value, and moves past it.
    pub(super) fn skip(&mut self, id: TypeId, depth: usize, steps: &mut Steps) -> Result<(), Fault> {
        let types = self.types;
        match &types[id].kind {
            _ if depth > MAX_DEPTH => Err(Fault::too_deep()),
            Kind::Null => Ok(()),
            Kind::Boolean => self.boolean().map(drop),
            Kind::Int => i32::try_from(self.long()?).map(drop).map_err(|_| Fault::new("an int is too large")),
            Kind::Long => self.long().map(drop),
            Kind::Float => self.take(4).map(drop),
            Kind::Double => self.take(8).map(drop),
            Kind::Bytes => self.bytes().map(drop),
            Kind::String => self.string().map(drop),
            Kind::Fixed(size) => self.take(*size).map(drop),
            Kind::Enum(of) => self.one_of(&of.symbols, "symbol").map(drop),
            Kind::Union(branches) => {
                let branch = self.one_of(branches, "branch")?;
                self.skip(*branch, depth + 1, steps)
            }
            Kind::Record(record) => record.fields.iter().try_for_each(|field| {
                steps.spend(1)?;
                self.skip(field.type_id, depth + 1, steps).map_err(|fault| fault.in_field(&field.name))
            }),
            Kind::Array(items) => self.blocks(|reader, mut indexes| {
                steps.spend(indexes.len())?;
                indexes.try_for_each(|index| {
                    reader.skip(*items, depth + 1, steps).map_err(|fault| fault.in_item(index))
                })
            }),
            Kind::Map(values) => self.blocks(|reader, mut indexes| {
                steps.spend(indexes.len())?;
                indexes.try_for_each(|_| {
                    let key = reader.string()?;
                    reader.skip(*values, depth + 1, steps).map_err(|fault| fault.in_field(key))
                })
            }),
        }
    }

    pub(super) fn take(&mut self, len: usize) -> Result<&'a [u8], Fault> {
        self.data.split_off(..len).ok_or_else(Fault::ends_early)
    }

    pub(super) fn take_array<const N: usize>(&mut self) -> Result<[u8; N], Fault> {
        self.take(N)?.try_into().map_err(Fault::new)
    }

    pub(super) fn boolean(&mut self) -> Result<bool, Fault> {
        match self.take(1)? {
            [0] => Ok(false),
            [1] => Ok(true),
            _ => Err(Fault::new("a boolean is neither 0 nor 1")),
        }
    }

    pub(super) fn long(&mut self) -> Result<i64, Fault> {
        zigzag(&mut self.data)
    }

    pub(super) fn bytes(&mut self) -> Result<&'a [u8], Fault> {
        let len = usize::try_from(self.long()?).map_err(|_| Fault::new("a length is negative"))?;
        self.take(len)
    }

    pub(super) fn string(&mut self) -> Result<&'a str, Fault> {
        str::from_utf8(self.bytes()?).map_err(|_| Fault::new("a string is not UTF-8"))
    }

    /// Reads the number of a symbol or a branch.
    pub(super) fn one_of<'t, T>(&mut self, all: &'t [T], what: &str) -> Result<&'t T, Fault> {
        let index = self.long()?;
        let found = usize::try_from(index).ok().and_then(|index| all.get(index));
        found.ok_or_else(|| Fault::new(format!("there is no {what} with the number {index}")))
    }

    /// Reads an array or a map. `block` gets the indexes of the next items, and must read these items.
    pub(super) fn blocks(
        &mut self,
        mut block: impl FnMut(&mut Self, Range<usize>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let mut done: usize = 0;
        loop {
            let count = match self.long()? {
                0 => return Ok(()),
                // The block's size follows.
                count @ ..0 => self.long().map(|_| count)?,
                count => count,
            };
            let end = done.saturating_add(usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX));
            block(self, done..end)?;
            done = end;
        }
    }
}

pub(super) fn write_long(number: i64, out: &mut Vec<u8>) {
    prost::encoding::encode_varint(((number << 1) ^ (number >> 63)).cast_unsigned(), out);
}

/// Writes a length, a count or an index.
pub(super) fn write_count(count: usize, out: &mut Vec<u8>) {
    write_long(count as i64, out);
}

pub(super) fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    write_count(bytes.len(), out);
    out.extend_from_slice(bytes);
}
