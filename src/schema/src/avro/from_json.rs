//! Reads JSON as a value of Avro. It accepts what [`to_json`](super::to_json) prints, and unions with or without the
//! name of their branch. Numbers are read from their text, so they stay exact.

use super::data::{Names, names_branch, type_name};
use super::print::DEFAULT;
use super::to_json::MAX_DIGITS;
use crate::data::{Fault, MAX_DEPTH, Steps};
use crate::shortened;
use apache_avro::schema::{DecimalSchema, InnerDecimalSchema, RecordSchema, UnionSchema};
use apache_avro::types::Value;
use apache_avro::{Decimal, Schema};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use num_bigint::BigInt;
use serde_json::from_str;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

type Object<'a> = BTreeMap<String, &'a RawValue>;

/// If the schema is a string, the text needs no quotes.
pub(super) fn parse<'s>(
    names: &Names<'s>,
    schema: &'s Schema,
    text: &str,
    steps: &mut Steps,
) -> Result<Value, Fault> {
    if matches!(schema, Schema::String) {
        return Ok(Value::String(from_str(text).unwrap_or_else(|_| text.to_owned())));
    }
    let json: &RawValue = from_str(text).map_err(|error| Fault::new(format!("it is not JSON: {error}")))?;
    Parser { names, steps, in_default: false }.value(schema, json.get(), 0)
}

struct Parser<'a, 's> {
    names: &'a Names<'s>,
    steps: &'a mut Steps,
    /// Whether the JSON is a field's default. There, each character of a string is one byte.
    in_default: bool,
}

impl<'s> Parser<'_, 's> {
    fn value(&mut self, schema: &'s Schema, json: &str, depth: usize) -> Result<Value, Fault> {
        // Each level reads the text again, and so does each branch of a union.
        self.steps.spend(4 + json.len() / 8)?;
        let schema = self.names.resolve(schema);
        let value = match schema {
            _ if depth > MAX_DEPTH => return Err(Fault::too_deep()),
            Schema::Union(union) => return self.union(union, json, depth),
            Schema::Record(record) => {
                from_str(json).ok().map(|given| self.record(record, given, depth)).transpose()?
            }
            Schema::Map(map) => {
                let entry =
                    |(key, json): (String, &RawValue)| match self.value(&map.types, json.get(), depth + 1) {
                        Ok(value) => Ok((key, value)),
                        Err(fault) => Err(fault.in_field(&key)),
                    };
                let given = from_str::<Object<'_>>(json).ok();
                given.map(|given| given.into_iter().map(entry).collect()).transpose()?.map(Value::Map)
            }
            Schema::Array(array) => {
                let item = |(index, json): (usize, &RawValue)| {
                    self.value(&array.items, json.get(), depth + 1).map_err(|fault| fault.in_item(index))
                };
                let given = from_str::<Vec<&RawValue>>(json).ok();
                given
                    .map(|given| given.into_iter().enumerate().map(item).collect())
                    .transpose()?
                    .map(Value::Array)
            }
            _ => self.simple(schema, json),
        };
        value.ok_or_else(|| unexpected(&expected(schema), json))
    }

    fn simple(&self, schema: &Schema, json: &str) -> Option<Value> {
        let text = || from_str::<String>(json).ok();
        let not_finite = || text().filter(|text| ["NaN", "Infinity", "-Infinity"].contains(&text.as_str()));
        let bytes = || match self.in_default {
            true => text()?.chars().map(|one| u8::try_from(one).ok()).collect(),
            false => STANDARD.decode(text()?).ok(),
        };
        Some(match schema {
            Schema::Null if json == "null" => Value::Null,
            Schema::Boolean => Value::Boolean(json.parse().ok()?),
            Schema::Int => Value::Int(json.parse().ok()?),
            Schema::Long => Value::Long(json.parse().ok()?),
            Schema::Float => Value::Float(
                json.parse().ok().filter(|n: &f32| n.is_finite()).or_else(|| not_finite()?.parse().ok())?,
            ),
            Schema::Double => Value::Double(
                json.parse().ok().filter(|n: &f64| n.is_finite()).or_else(|| not_finite()?.parse().ok())?,
            ),
            Schema::String => Value::String(text()?),
            Schema::Bytes => Value::Bytes(bytes()?),
            Schema::Fixed(fixed) => {
                Value::Fixed(fixed.size, bytes().filter(|bytes: &Vec<u8>| bytes.len() == fixed.size)?)
            }
            Schema::Enum(named) => {
                let symbol = text()?;
                Value::Enum(named.symbols.iter().position(|known| *known == symbol)?.try_into().ok()?, symbol)
            }
            // Tools write the default of a decimal as bytes, or as a number.
            Schema::Decimal(decimal) => {
                let bytes =
                    if self.in_default && json.starts_with('"') { bytes() } else { unscaled(decimal, json) }?;
                Value::Decimal(Decimal::new(bytes).ok()?)
            }
            _ => return None,
        })
    }

    fn record(
        &mut self,
        record: &'s RecordSchema,
        mut given: Object<'_>,
        depth: usize,
    ) -> Result<Value, Fault> {
        if let Some(unknown) = given.keys().find(|name| !record.lookup.contains_key(*name)) {
            return Err(Fault::new("the schema has no such field").in_field(unknown));
        }
        let mut values = Vec::with_capacity(record.fields.len());
        for field in &record.fields {
            self.steps.spend(1 + field.name.len() / 32)?;
            let value = match (given.remove(&field.name), field.custom_attributes.get(DEFAULT)) {
                (Some(json), _) => self.value(&field.schema, json.get(), depth + 1),
                (None, Some(default)) => {
                    let mut parser = Parser { names: self.names, steps: self.steps, in_default: true };
                    parser.value(&field.schema, &default.to_string(), depth + 1)
                }
                (None, None) => Err(Fault::new("it is missing, and has no default")),
            };
            values.push((field.name.clone(), value.map_err(|fault| fault.in_field(&field.name))?));
        }
        match given.keys().next() {
            Some(alias) => Err(Fault::new("this is an alias; use the name of the field").in_field(alias)),
            None => Ok(Value::Record(values)),
        }
    }

    /// Takes the first branch that fits, if possible without rounding. The fault is that of the branch that has fitted furthest.
    fn union(&mut self, union: &'s UnionSchema, json: &str, depth: usize) -> Result<Value, Fault> {
        let branches = || (0..).zip(union.variants());
        let named = from_str::<Object<'_>>(json).ok().filter(|object| object.len() == 1);
        let named = named.and_then(|object| {
            let (name, inner) = object.into_iter().next()?;
            branches().find(|(_, branch)| type_name(branch) == name).map(|branch| (branch, inner.get()))
        });
        let (first, last) = if names_branch(union) { (named, None) } else { (None, named) };
        let (mut furthest, mut rounded) = (None, None);
        for ((index, branch), json) in
            first.into_iter().chain(branches().map(|branch| (branch, json))).chain(last)
        {
            match self.value(branch, json, depth + 1) {
                Ok(value) if is_rounded(&value, json) && first.is_none() => {
                    let is_better = rounded.is_none() || matches!(value, Value::Double(_));
                    rounded = if is_better { Some(Value::Union(index, Box::new(value))) } else { rounded };
                }
                Ok(value) => return Ok(Value::Union(index, Box::new(value))),
                Err(fault) if self.steps.is_exceeded => return Err(fault),
                Err(fault) if fault.is_deeper(furthest.as_ref().unwrap_or(&Fault::new(""))) => {
                    furthest = Some(fault)
                }
                Err(_) => {}
            }
        }
        let all = || {
            Vec::from_iter(branches().take(8).map(|(_, one)| expected(self.names.resolve(one)))).join(" or ")
        };
        rounded.ok_or_else(|| furthest.unwrap_or_else(|| unexpected(&all(), json)))
    }
}

/// Whether a floating-point number lacks digits of its JSON that another type may keep.
fn is_rounded(value: &Value, json: &str) -> bool {
    match value {
        Value::Float(number) => {
            json.parse::<f64>().is_ok_and(|given| number.to_string().parse() != Ok(given))
        }
        Value::Double(number) => json.parse::<i64>().is_ok() && number.to_string() != json,
        _ => false,
    }
}

/// The bytes of a decimal, from a number with or without quotes. `None` if it does not fit.
fn unscaled(decimal: &DecimalSchema, json: &str) -> Option<Vec<u8>> {
    let number = json.trim_matches('"');
    let (number, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let (sign, whole) = whole.strip_prefix('-').map_or(("", whole), |whole| ("-", whole));
    let digits = format!("{whole}{fraction}");
    if !(1..=2 * MAX_DIGITS).contains(&digits.len()) || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let kept = digits.trim_end_matches('0');
    let zeros =
        (decimal.scale.saturating_add(digits.len() - kept.len()).checked_add_signed(exponent.parse().ok()?))
            .and_then(|zeros| zeros.checked_sub(fraction.len()))
            .filter(|zeros| *zeros <= 2 * MAX_DIGITS);
    let zeros = if kept.is_empty() { 1 } else { zeros? };
    let unscaled: BigInt = format!("{sign}{kept}{}", "0".repeat(zeros)).parse().ok()?;
    let bytes = unscaled.to_signed_bytes_be();
    let has_room = match &decimal.inner {
        InnerDecimalSchema::Bytes => true,
        InnerDecimalSchema::Fixed(fixed) => (bytes.len()..=MAX_DIGITS).contains(&fixed.size),
    };
    (has_room && unscaled.magnitude().to_string().len() <= decimal.precision.get()).then_some(bytes)
}

/// The JSON that a type needs, for people.
fn expected(schema: &Schema) -> String {
    match schema {
        Schema::Bytes => "bytes in base64".to_owned(),
        Schema::Fixed(fixed) => format!("{} bytes in base64", fixed.size),
        Schema::Enum(named) => {
            format!("one of {}", shortened(&named.symbols[..named.symbols.len().min(20)].join(", "), 150))
        }
        Schema::Decimal(DecimalSchema { precision, scale, .. }) => {
            format!("a decimal of at most {precision} digits, {scale} of them after the point")
        }
        Schema::Record(_) => format!("an object for {}", type_name(schema)),
        _ => type_name(schema),
    }
}

fn unexpected(expected: &str, json: &str) -> Fault {
    Fault::new(format!("expected {expected}, and not {}", shortened(json, 40)))
}
