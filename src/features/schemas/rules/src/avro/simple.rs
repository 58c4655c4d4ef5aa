//! Encodes the JSON of values that have no parts. Numbers are read from their text, so they stay exact.

use super::binary::{write_bytes, write_count, write_long};
use super::types::{Kind, Logical, Type};
use super::{decimal, digits};
use crate::data::parse_integer;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use std::str::FromStr;
use thalweg_json::number::{Exact, nearest_float};

/// Where JSON comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum JsonOrigin {
    /// The writer of a record.
    Writer,
    /// The default of a field. It is read as Avro's libraries read it: each character of a string is one byte, and a
    /// union has its first branch that fits.
    Default,
}

/// Appends the encoding of a value. `None` if it does not fit the type.
pub(super) fn encode(of: &Type, json: &str, source: JsonOrigin, out: &mut Vec<u8>) -> Option<()> {
    match &of.kind {
        Kind::Null if json == "null" => {}
        Kind::Boolean => out.push(json.parse::<bool>().ok()?.into()),
        Kind::Int => write_long(i32::try_from(whole_number(of, json, source)?).ok()?.into(), out),
        Kind::Long => write_long(whole_number(of, json, source)?, out),
        Kind::Float => out.extend(float::<f32>(json, source)?.to_le_bytes()),
        Kind::Double => out.extend(float::<f64>(json, source)?.to_le_bytes()),
        Kind::String => write_bytes(string(json)?.as_bytes(), out),
        Kind::Enum(of) => write_count(*of.positions.get(&string(json)?)?, out),
        Kind::Bytes => write_bytes(&bytes(of, json, source)?, out),
        Kind::Fixed(size) if of.logical.is_some() => {
            out.extend(decimal::padded(&bytes(of, json, source)?, *size)?);
        }
        Kind::Fixed(size) => out.extend(bytes(of, json, source).filter(|bytes| bytes.len() == *size)?),
        _ => return None,
    }
    Some(())
}

fn string(json: &str) -> Option<String> {
    serde_json::from_str(json).ok()
}

fn whole_number(of: &Type, json: &str, source: JsonOrigin) -> Option<i64> {
    match of.logical {
        Some(Logical::Time(time)) if json.starts_with('"') => time.number(&string(json)?),
        _ if source == JsonOrigin::Default => json.parse().ok(),
        _ => parse_integer(json)?.try_into().ok(),
    }
}

/// Whether a number in a schema can have lost digits. Other registries and releases up to 0.10 store it as a `double`,
/// unless it is a `long`.
fn may_be_rounded(json: &str) -> bool {
    let is_too_long = |number: Exact| number.point.max(number.digits.len() as i64) > i64::from(f64::DIGITS);
    json.parse::<i64>().is_err() && !digits::is_long(json) && Exact::parse(json).is_some_and(is_too_long)
}

fn bytes(of: &Type, json: &str, source: JsonOrigin) -> Option<Vec<u8>> {
    match of.logical {
        _ if source == JsonOrigin::Default && json.starts_with('"') => {
            string(json)?.chars().map(|one| u8::try_from(one).ok()).collect()
        }
        Some(Logical::Decimal(_)) if source == JsonOrigin::Default && may_be_rounded(json) => None,
        // A string is refused. In Avro's own JSON it has the bytes, so "09" can mean 9 or 123.45.
        Some(Logical::Decimal(decimal)) => decimal.bytes(json),
        _ => STANDARD.decode(string(json)?).ok(),
    }
}

fn float<F: FromStr + ToString + Into<f64> + Copy>(json: &str, source: JsonOrigin) -> Option<F> {
    if json.starts_with('"') {
        let name = string(json)?;
        let is_special = ["NaN", "Infinity", "-Infinity"].contains(&name.as_str());
        return if is_special { name.parse().ok() } else { None };
    }
    match source {
        JsonOrigin::Writer => nearest_float(json),
        JsonOrigin::Default => json.parse().ok(),
    }
}

/// How much of a number a type loses. The least comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rounding {
    None,
    /// Only the form: 12.0 becomes 12.
    ToInteger,
    ToDouble,
    ToFloat,
}

/// How a type that takes this JSON rounds it. `None` unless the JSON is a number, and the type takes it as a plain one.
pub(super) fn rounding(of: &Type, json: &str) -> Option<Rounding> {
    let given = Exact::parse(json)?;
    let (stored, rounding) = match (&of.kind, of.logical) {
        (_, Some(Logical::Time(_))) => return None,
        (Kind::Float, _) => (f64::from(json.parse::<f32>().ok()?), Rounding::ToFloat),
        (Kind::Double, _) => (json.parse::<f64>().ok()?, Rounding::ToDouble),
        (Kind::Int | Kind::Long, _) if json.contains(['.', 'e', 'E']) => return Some(Rounding::ToInteger),
        _ => return Some(Rounding::None),
    };
    // A whole number needs all its digits, because a `long` would keep them.
    let printed = if stored.fract() == 0.0 { format!("{stored:.0}") } else { stored.to_string() };
    Some(if Exact::parse(&printed)? == given { Rounding::None } else { rounding })
}
