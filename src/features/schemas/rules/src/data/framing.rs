//! How a key or a value names its schema, in the forms of Confluent's serializers.
//!
//! ```text
//!   name     = 00, the id in 4 bytes  |  01, the GUID in 16 bytes
//!   in front = name, message indexes (only Protobuf), payload
//!   header   = name, message indexes (only Protobuf). The data is then the payload
//! ```

use super::{Fault, MAX_DEPTH};
use std::fmt;
use thalweg_types::batch::Header;

/// The key or the value of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The key.
    Key,
    /// The value.
    Value,
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Part::Key { "key" } else { "value" })
    }
}

/// The name of a schema in a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum SchemaName {
    Id(i32),
    Guid(u128),
}

/// The text form of a GUID.
pub(super) fn guid_text(guid: u128) -> String {
    let digits = format!("{guid:032x}");
    [0..8, 8..12, 12..16, 16..20, 20..32].map(|part| &digits[part]).join("-")
}

impl fmt::Display for SchemaName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SchemaName::Id(id) => write!(f, "id {id}"),
            SchemaName::Guid(guid) => write!(f, "GUID {}", guid_text(*guid)),
        }
    }
}

/// A key or a value that names a schema.
#[derive(Debug, Clone, Copy)]
pub(super) struct Framed<'a> {
    pub(super) schema: SchemaName,
    /// The bytes of the whole key or value.
    pub(super) size: usize,
    /// The bytes after the name.
    rest: &'a [u8],
    /// The data, if the name is in a header.
    apart: Option<&'a [u8]>,
}

impl<'a> Framed<'a> {
    /// `None` if the data names no schema.
    pub(super) fn of(
        part: Part,
        data: &'a [u8],
        headers: impl Iterator<Item = Header<'a>>,
    ) -> Option<Framed<'a>> {
        let name: &[u8] = if part == Part::Key { b"__key_schema_id" } else { b"__value_schema_id" };
        let header = headers.filter(|header| header.key == name).last().and_then(|header| header.value);
        let (schema, rest) = match header.unwrap_or(data).split_first()? {
            (0, rest) => {
                rest.split_first_chunk().map(|(id, rest)| (SchemaName::Id(i32::from_be_bytes(*id)), rest))?
            }
            (1, rest) => rest
                .split_first_chunk()
                .map(|(guid, rest)| (SchemaName::Guid(u128::from_be_bytes(*guid)), rest))?,
            _ => return None,
        };
        // Small numbers in 8 bytes begin so.
        (schema != SchemaName::Id(0)).then(|| Framed {
            schema,
            size: data.len(),
            rest,
            apart: header.map(|_| data),
        })
    }

    /// The payload, if there are no message indexes.
    pub(super) fn payload(&self) -> &'a [u8] {
        self.apart.unwrap_or(self.rest)
    }

    /// Whether the bytes after the name can be something else than message indexes. The first byte of a message is at
    /// least 8, because no field has the number 0.
    pub(super) fn may_lack_indexes(&self) -> bool {
        self.rest.first().is_none_or(|first| *first >= 8 && self.apart.is_none())
    }

    /// The message indexes and the payload in Protobuf. No indexes stand for the first message.
    pub(super) fn message(&self) -> Result<(Vec<usize>, &'a [u8]), Fault> {
        let mut rest = self.rest;
        let mut next = || zigzag(&mut rest).ok().and_then(|number| usize::try_from(number).ok());
        let count = next().filter(|count| *count <= MAX_DEPTH);
        let indexes = count.and_then(|count| (0..count).map(|_| next()).collect());
        let indexes =
            indexes.ok_or_else(|| Fault::new("the schema's id is not followed by message indexes"))?;
        Ok((indexes, self.apart.unwrap_or(rest)))
    }
}

/// The bytes in front of a payload. Only Protobuf has message indexes.
pub(super) fn prefix(id: i32, indexes: Option<&[usize]>) -> Vec<u8> {
    let mut prefix = [&[0][..], &id.to_be_bytes()].concat();
    if let Some(indexes) = indexes {
        let indexes = if indexes == [0] { &[] } else { indexes };
        for number in [indexes.len()].iter().chain(indexes) {
            prost::encoding::encode_varint(2 * *number as u64, &mut prefix);
        }
    }
    prefix
}

/// Takes a number of variable length from the front of the data.
#[inline]
pub(crate) fn varint(data: &mut &[u8]) -> Result<u64, Fault> {
    prost::encoding::decode_varint(data).map_err(|_| match data.len() {
        0..10 => Fault::ends_early(),
        _ => Fault::new("a number is too long"),
    })
}

/// The same for a number with a sign.
#[inline]
pub(crate) fn zigzag(data: &mut &[u8]) -> Result<i64, Fault> {
    varint(data).map(|bits| (bits >> 1).cast_signed() ^ -(bits & 1).cast_signed())
}
