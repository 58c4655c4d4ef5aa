//! MessagePack with field names: the encoding of metadata and of the records of groups.
//!
//! `rmp_serde` writes it. Its reader is compiled for each pair of a Rust type and a MessagePack type, which
//! would be a third of this crate's code (ADR 24). [`Reader`] reads only what the Rust type asks for. For
//! rare types and for unknown fields, it calls the reader of `rmp_serde`.

use rmp::decode;
use rmp_serde::decode::ReadReader;
use serde::Serialize;
use serde::de::value::BorrowedStrDeserializer;
use serde::de::{self, DeserializeOwned, DeserializeSeed, Error as _, Visitor};

/// Why bytes cannot be decoded.
pub(crate) type Error = de::value::Error;

/// The maximum nesting depth of unknown fields. Known types are not recursive, and need less than half of it.
const MAX_DEPTH: usize = 32;
/// The encoding of `None`.
const NIL: u8 = 0xc0;

/// Appends the encoded value to `bytes`.
pub(crate) fn write(bytes: &mut Vec<u8>, value: &impl Serialize) {
    // Without its type, so that the writer is compiled once.
    let value: &dyn erased_serde::Serialize = value;
    rmp_serde::encode::write_named(bytes, value)
        .expect("writing to memory cannot fail, and every list and map of ours knows its length");
}

/// Decodes the first value of `bytes`. Also returns the bytes after it.
pub(crate) fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8]), Error> {
    let mut reader = Reader(bytes);
    Ok((T::deserialize(&mut reader)?, reader.0))
}

/// The bytes that are not read yet.
struct Reader<'de>(&'de [u8]);

impl<'de> Reader<'de> {
    #[inline(never)]
    fn signed(&mut self) -> Result<i64, Error> {
        decode::read_int(&mut self.0).map_err(|_| expected("a number"))
    }

    #[inline(never)]
    fn unsigned(&mut self) -> Result<u64, Error> {
        decode::read_int(&mut self.0).map_err(|_| expected("a number that is not negative"))
    }

    #[inline(never)]
    fn text(&mut self) -> Result<&'de str, Error> {
        let length = decode::read_str_len(&mut self.0).map_err(|_| expected("a string"))?;
        let text = self.0.split_off(..length as usize).ok_or_else(|| expected("the rest of a string"))?;
        str::from_utf8(text).map_err(|_| expected("UTF-8"))
    }

    #[inline(never)]
    fn list(&mut self) -> Result<Elements<'_, 'de>, Error> {
        let left = decode::read_array_len(&mut self.0).map_err(|_| expected("a list"))?;
        Ok(Elements { reader: self, left })
    }

    #[inline(never)]
    fn map(&mut self) -> Result<Elements<'_, 'de>, Error> {
        let left = decode::read_map_len(&mut self.0).map_err(|_| expected("a map"))?;
        Ok(Elements { reader: self, left })
    }

    /// The name of an enum's variant. It stands alone, or is the only key of a map with the variant's
    /// content.
    #[inline(never)]
    fn variant(&mut self) -> Result<Variant<'_, 'de>, Error> {
        let mut after_map = self.0;
        let has_content = matches!(decode::read_map_len(&mut after_map), Ok(1));
        if has_content {
            self.0 = after_map;
        }
        Ok(Variant { name: self.text()?, content: has_content.then_some(self) })
    }

    /// The reader of `rmp_serde`, at the same position.
    fn general(&mut self) -> rmp_serde::Deserializer<ReadReader<&mut &'de [u8]>> {
        let mut general = rmp_serde::Deserializer::new(&mut self.0);
        general.set_max_depth(MAX_DEPTH);
        general
    }
}

#[cold]
fn expected(what: &str) -> Error {
    Error::custom(format_args!("expected {what}"))
}

/// Defines methods that pass the result of `$read` to `$visit`. serde's visitors check the range of numbers.
macro_rules! scalars {
    ($read:ident => $visit:ident: $($method:ident)+) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            visitor.$visit(self.$read()?)
        }
    )+};
}

/// Defines methods that call the reader of `rmp_serde`.
macro_rules! general {
    ($($method:ident)+) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.general().$method(visitor).map_err(Error::custom)
        }
    )+};
}

impl<'de> de::Deserializer<'de> for &mut Reader<'de> {
    type Error = Error;

    scalars!(signed => visit_i64: deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64);
    scalars!(unsigned => visit_u64: deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64);
    scalars!(text => visit_borrowed_str: deserialize_str deserialize_string deserialize_identifier);
    general!(deserialize_any deserialize_ignored_any deserialize_unit deserialize_bytes deserialize_byte_buf);
    general!(deserialize_f32 deserialize_f64 deserialize_i128 deserialize_u128 deserialize_char);

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.general().deserialize_unit_struct(name, visitor).map_err(Error::custom)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_bool(decode::read_bool(&mut self.0).map_err(|_| expected("true or false"))?)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let [NIL, rest @ ..] = self.0 else { return visitor.visit_some(self) };
        self.0 = rest;
        visitor.visit_none()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(self.list()?)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        match self.list()? {
            list if list.left as usize == length => visitor.visit_seq(list),
            list => Err(Error::invalid_length(list.left as usize, &visitor)),
        }
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_map(self.map()?)
    }

    #[inline(never)]
    fn deserialize_struct<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value, Error> {
        visitor.visit_map(self.map()?)
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value, Error> {
        visitor.visit_enum(self.variant()?)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// The remaining elements of a list, or entries of a map.
struct Elements<'a, 'de> {
    reader: &'a mut Reader<'de>,
    left: u32,
}

impl<'de> de::SeqAccess<'de> for Elements<'_, 'de> {
    type Error = Error;

    #[inline(never)]
    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        seed.deserialize(&mut *self.reader).map(Some)
    }

    /// The length in the input cannot be trusted. serde allocates at most 1 MiB before it has read the
    /// elements.
    fn size_hint(&self) -> Option<usize> {
        Some(self.reader.0.len().min(self.left as usize))
    }
}

impl<'de> de::MapAccess<'de> for Elements<'_, 'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        de::SeqAccess::next_element_seed(self, seed)
    }

    #[inline(never)]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(&mut *self.reader)
    }
}

/// A variant of an enum whose name was read.
struct Variant<'a, 'de> {
    name: &'de str,
    content: Option<&'a mut Reader<'de>>,
}

impl<'a, 'de> Variant<'a, 'de> {
    fn content(self) -> Result<&'a mut Reader<'de>, Error> {
        self.content.ok_or_else(|| expected("a variant with content"))
    }
}

impl<'de> de::EnumAccess<'de> for Variant<'_, 'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        Ok((seed.deserialize(BorrowedStrDeserializer::new(self.name))?, self))
    }
}

impl<'de> de::VariantAccess<'de> for Variant<'_, 'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        self.content.map_or(Ok(()), |_| Err(expected("a variant without content")))
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self.content()?)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        de::Deserializer::deserialize_tuple(self.content()?, length, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, _: &[&str], visitor: V) -> Result<V::Value, Error> {
        visitor.visit_map(self.content()?.map()?)
    }
}

#[cfg(test)]
mod tests;
