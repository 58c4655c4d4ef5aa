//! Converts the values that are not messages between their bytes on the wire and JSON. Numbers are read from their text, so
//! they stay exact.

use super::types::Field;
use crate::data::{Fault, parse_integer, varint};
use crate::protobuf::names::{declared, enum_value};
use crate::protobuf::print::type_name;
use crate::shortened;
use base64::engine::general_purpose::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine, alphabet};
use prost::encoding::{WireType, encode_varint};
use prost_reflect::Kind;
use serde::Serialize;
use std::str::FromStr;
use thalweg_json::number::nearest_float;

/// Whether this is the enum whose only value is `null` in JSON.
pub(super) fn is_null(kind: &Kind) -> bool {
    kind.as_enum().is_some_and(|of| of.full_name() == "google.protobuf.NullValue")
}

pub(super) fn text(bytes: &[u8]) -> Result<&str, Fault> {
    str::from_utf8(bytes).map_err(|_| Fault::new("a string is not UTF-8"))
}

/// The bits of any number.
pub(super) fn bits(field: &Field, mut bytes: &[u8]) -> Result<u64, Fault> {
    match field.wire_type {
        WireType::Varint => varint(&mut bytes),
        _ => Ok(bytes.iter().rfold(0, |bits, byte| (bits << 8) | u64::from(*byte))),
    }
}

/// The value of an integer, a boolean or an enum. As in Protobuf's libraries, a number that is too wide is cut.
pub(super) fn integer(field: &Field, bytes: &[u8]) -> Result<i128, Fault> {
    let bits = bits(field, bytes)?;
    Ok(match field.kind {
        Kind::Int32 | Kind::Sfixed32 | Kind::Enum(_) => (bits as i32).into(),
        Kind::Uint32 => (bits as u32).into(),
        Kind::Int64 | Kind::Sfixed64 => bits.cast_signed().into(),
        Kind::Sint32 => signed((bits as u32).into()),
        Kind::Sint64 => signed(bits),
        Kind::Bool => (bits != 0).into(),
        _ => bits.into(),
    })
}

/// The number whose sign is the lowest bit.
fn signed(bits: u64) -> i128 {
    i128::from(bits >> 1) ^ -i128::from(bits & 1)
}

/// Checks that a value is not wider than its field, so that no reader cuts it.
#[inline]
pub(super) fn check_width(field: &Field, bytes: &[u8]) -> Result<(), Fault> {
    let written = match field.kind {
        Kind::Int32 | Kind::Enum(_) => bits(field, bytes)?.cast_signed().into(),
        Kind::Uint32 | Kind::Bool => bits(field, bytes)?.into(),
        Kind::Sint32 => signed(bits(field, bytes)?),
        _ => return Ok(()),
    };
    let read = integer(field, bytes)?;
    if read == written {
        return Ok(());
    }
    Err(Fault::new(format!(
        "{written} does not fit {}, and would be read as {read}; write it with the types of the schema",
        type_name(&field.kind)
    )))
}

/// The reverse of [`integer`]. `None` if the type cannot hold the number.
pub(super) fn integer_bytes(field: &Field, number: i128) -> Option<Vec<u8>> {
    let bits = match field.kind {
        Kind::Sint32 | Kind::Sint64 => ((number << 1) ^ (number >> 127)) as u64,
        _ => number as u64,
    };
    let mut bytes = Vec::new();
    match field.wire_type {
        WireType::Varint => encode_varint(bits, &mut bytes),
        WireType::ThirtyTwoBit => bytes.extend((bits as u32).to_le_bytes()),
        _ => bytes.extend(bits.to_le_bytes()),
    }
    let fits = match field.kind {
        Kind::Uint32 | Kind::Fixed32 => u32::try_from(number).is_ok(),
        Kind::Uint64 | Kind::Fixed64 => u64::try_from(number).is_ok(),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => i64::try_from(number).is_ok(),
        _ => i32::try_from(number).is_ok(),
    };
    fits.then_some(bytes)
}

/// Appends a value as JSON.
pub(super) fn print(field: &Field, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), Fault> {
    match &field.kind {
        Kind::String => write(text(bytes)?, out),
        Kind::Bytes => write(STANDARD.encode(bytes), out),
        Kind::Bool => write(integer(field, bytes)? != 0, out),
        Kind::Float => write_float(f32::from_bits(bits(field, bytes)? as u32), out),
        Kind::Double => write_float(f64::from_bits(bits(field, bytes)?), out),
        Kind::Enum(of) => {
            let number = integer(field, bytes)?;
            match i32::try_from(number).ok().and_then(|number| of.get_value(number)) {
                Some(_) if number == 0 && is_null(&field.kind) => write((), out),
                Some(value) => write(declared(value.name()), out),
                None => write(number, out),
            }
        }
        _ => write(integer(field, bytes)?, out),
    }
}

/// Appends a value of Rust as JSON.
pub(super) fn write(value: impl Serialize, out: &mut Vec<u8>) -> Result<(), Fault> {
    serde_json::to_writer(out, &value).map_err(Fault::new)
}

fn write_float<F: Serialize + Into<f64> + Copy>(number: F, out: &mut Vec<u8>) -> Result<(), Fault> {
    let wide: f64 = number.into();
    match wide {
        f64::INFINITY => write("Infinity", out),
        f64::NEG_INFINITY => write("-Infinity", out),
        _ if wide.is_nan() => write("NaN", out),
        _ => write(number, out),
    }
}

/// The bytes for a value in JSON.
pub(super) fn parse(field: &Field, json: &str) -> Result<Vec<u8>, Fault> {
    bytes_of(field, json).ok_or_else(|| unexpected(&expected(&field.kind), json))
}

fn bytes_of(field: &Field, json: &str) -> Option<Vec<u8>> {
    let quoted = string(json);
    let number = quoted.as_deref().unwrap_or(json);
    match &field.kind {
        Kind::String => quoted.map(String::into_bytes),
        Kind::Bytes => from_base64(json),
        Kind::Bool => Some(vec![json.parse::<bool>().ok()?.into()]),
        Kind::Float => Some(parse_float::<f32>(number)?.to_le_bytes().into()),
        Kind::Double => Some(parse_float::<f64>(number)?.to_le_bytes().into()),
        kind if json == "null" && is_null(kind) => Some(vec![0]),
        Kind::Enum(of) if quoted.is_some() => integer_bytes(field, enum_value(of, number)?.number().into()),
        _ => integer_bytes(field, parse_integer(number)?),
    }
}

/// The text of a JSON string. `None` for other JSON.
pub(super) fn string(json: &str) -> Option<String> {
    if json.starts_with('"') { serde_json::from_str(json).ok() } else { None }
}

/// The bytes of a JSON string in either alphabet of base64, with or without padding.
pub(super) fn from_base64(json: &str) -> Option<Vec<u8>> {
    const CONFIG: GeneralPurposeConfig = GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent);
    static ENGINES: [GeneralPurpose; 2] =
        [GeneralPurpose::new(&alphabet::STANDARD, CONFIG), GeneralPurpose::new(&alphabet::URL_SAFE, CONFIG)];
    let text = string(json)?;
    ENGINES.iter().find_map(|engine| engine.decode(&text).ok())
}

/// Also takes the words for NaN and infinity.
fn parse_float<F: FromStr + Into<f64> + Copy>(text: &str) -> Option<F> {
    if text.contains(|one: char| one.is_ascii_digit()) { nearest_float(text) } else { text.parse().ok() }
}

/// The JSON that a type needs, for people.
fn expected(kind: &Kind) -> String {
    match kind {
        Kind::Bytes => "bytes in base64".to_owned(),
        Kind::Enum(of) => {
            let names = Vec::from_iter(of.values().take(20).map(|value| declared(value.name()).to_owned()));
            format!("one of {}", shortened(&names.join(", "), 150))
        }
        Kind::Float | Kind::Double => format!("a number that a {} can hold", type_name(kind)),
        _ => type_name(kind),
    }
}

pub(super) fn unexpected(expected: &str, json: &str) -> Fault {
    Fault::new(format!("expected {expected}, and not {}", shortened(json, 40)))
}

/// The key of a map. Entries are printed and written in the order of their keys, so equal maps give equal bytes.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    Bool(bool),
    Number(i128),
    Text(String),
}

impl Key {
    pub(super) fn of(field: &Field, bytes: &[u8]) -> Result<Key, Fault> {
        Ok(match field.kind {
            Kind::String => Key::Text(text(bytes)?.to_owned()),
            Kind::Bool => Key::Bool(integer(field, bytes)? != 0),
            _ => Key::Number(integer(field, bytes)?),
        })
    }

    /// The name of the entry in a JSON object.
    pub(super) fn into_name(self) -> String {
        match self {
            Key::Bool(value) => value.to_string(),
            Key::Number(value) => value.to_string(),
            Key::Text(text) => text,
        }
    }
}
