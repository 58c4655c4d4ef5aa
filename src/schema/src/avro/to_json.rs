//! Prints a value of Avro as JSON.
//!
//! It differs from Avro's own JSON in three ways: a union with one branch besides null is just its value, bytes are
//! base64, and a decimal is a number.

use super::data::{Names, names_branch, type_name};
use apache_avro::Schema;
use apache_avro::types::Value;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use num_bigint::BigInt;
use serde_json::to_writer;
use std::io::{self, Write};

/// The most digits of a decimal on each side of its point. The conversion of more would take long.
pub(super) const MAX_DIGITS: usize = 1_000;

pub(super) fn print<'s, W: Write>(
    names: &Names<'s>,
    schema: &'s Schema,
    value: &Value,
    out: &mut W,
) -> io::Result<()> {
    let field = |name: &str, schema, value, out: &mut W| {
        to_writer(&mut *out, name)?;
        out.write_all(b":")?;
        print(names, schema, value, out)
    };
    match (names.resolve(schema), value) {
        (Schema::Union(union), Value::Union(index, value)) => {
            let branch = &union.variants()[*index as usize];
            match names_branch(union) && **value != Value::Null {
                true => list(*b"{}", [()], out, |(), out| field(&type_name(branch), branch, value, out)),
                false => print(names, branch, value, out),
            }
        }
        (Schema::Record(record), Value::Record(values)) => {
            let fields = record.fields.iter().zip(values);
            list(*b"{}", fields, out, |(of, (_, value)), out| field(&of.name, &of.schema, value, out))
        }
        (Schema::Map(map), Value::Map(entries)) => {
            let mut entries = Vec::from_iter(entries);
            entries.sort_unstable_by_key(|(key, _)| *key);
            list(*b"{}", entries, out, |(key, value), out| field(key, &map.types, value, out))
        }
        (Schema::Array(array), Value::Array(items)) => {
            list(*b"[]", items, out, |item, out| print(names, &array.items, item, out))
        }
        (Schema::Decimal(decimal), Value::Decimal(number)) => {
            print_decimal(&number.clone().into(), decimal.scale, out)
        }
        (_, value) => print_simple(value, out),
    }
}

fn list<T, W: Write>(
    [open, close]: [u8; 2],
    items: impl IntoIterator<Item = T>,
    out: &mut W,
    mut print: impl FnMut(T, &mut W) -> io::Result<()>,
) -> io::Result<()> {
    out.write_all(&[open])?;
    for (index, item) in items.into_iter().enumerate() {
        out.write_all(if index == 0 { b"" } else { b"," })?;
        print(item, out)?;
    }
    out.write_all(&[close])
}

fn print_simple(value: &Value, out: &mut impl Write) -> io::Result<()> {
    let not_finite = |number: f64| match number {
        f64::INFINITY => "Infinity",
        f64::NEG_INFINITY => "-Infinity",
        _ => "NaN",
    };
    Ok(match value {
        Value::Null => to_writer(out, &()),
        Value::Boolean(flag) => to_writer(out, flag),
        Value::Int(number) => to_writer(out, number),
        Value::Long(number) => to_writer(out, number),
        Value::Float(number) if number.is_finite() => to_writer(out, number),
        Value::Double(number) if number.is_finite() => to_writer(out, number),
        Value::Float(number) => to_writer(out, not_finite((*number).into())),
        Value::Double(number) => to_writer(out, not_finite(*number)),
        Value::String(text) | Value::Enum(_, text) => to_writer(out, text),
        Value::Bytes(bytes) | Value::Fixed(_, bytes) => to_writer(out, &STANDARD.encode(bytes)),
        _ => return Err(io::Error::other("a value has an unexpected type")),
    }?)
}

fn print_decimal(unscaled: &BigInt, scale: usize, out: &mut impl Write) -> io::Result<()> {
    // A digit has less than 4 bits.
    if scale > MAX_DIGITS || unscaled.bits() > 8 * MAX_DIGITS as u64 {
        return Err(io::Error::other("a decimal has too many digits"));
    }
    let sign = if *unscaled < BigInt::ZERO { "-" } else { "" };
    let digits = format!("{:0>1$}", unscaled.magnitude().to_string(), scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    write!(out, "{sign}{whole}{}{fraction}", if scale == 0 { "" } else { "." })
}
