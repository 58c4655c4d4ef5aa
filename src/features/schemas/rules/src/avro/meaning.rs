//! The changes that Avro's rules resolve, although the reader gets other values than the writer has meant.

use super::compare::{Match, matches, sources};
use super::decimal::Decimal;
use super::fields;
use super::time::TimeType;
use super::types::{Enum, Field, Kind, Logical, Record, Type, Types};
use crate::compare::Budget;
use crate::meaning::{Misreadings, ReaderIs};
use crate::shortened;
use num_bigint::BigInt;
use std::collections::HashMap;
use thalweg_proto::ApiError;

/// The most digits of a number in an example.
const EXAMPLE_DIGITS: usize = 100;

/// The fields that the reader can read, but whose values it takes for other values.
pub(crate) fn misreadings(
    reader: &Types,
    writer: &Types,
    reader_is: ReaderIs<'_, Types>,
    budget: &mut Budget,
) -> Result<Misreadings, ApiError> {
    let is_reader_older = matches!(reader_is, ReaderIs::Older);
    let matched = matches(reader, writer, budget)?;
    let mut found = Misreadings::default();
    for Match { reader: read, writer: written, path } in &matched {
        let older = if is_reader_older { read.0 } else { written.0 };
        if let Some(why) = misreading(&reader[*read], &writer[*written]) {
            found.add(older.to_string(), path, why, budget)?;
        }
        // An enum has its default so that older readers can take symbols that are added later.
        if !is_reader_older
            && let (Kind::Enum(read), Kind::Enum(written)) = (&reader[*read].kind, &writer[*written].kind)
        {
            budget.spend(written.symbols.len())?;
            for (symbol, why) in lost_symbols(read, written) {
                found.add(format!("{older}#{symbol}"), path, why, budget)?;
            }
        }
        let (Kind::Record(read), Kind::Record(written)) = (&reader[*read].kind, &writer[*written].kind)
        else {
            continue;
        };
        for (source, why) in shared_sources(read, written, budget)? {
            found.add(format!("{older}#{}#shared", source.name), &source.path_in(path), why, budget)?;
        }
        if is_reader_older {
            for field in &written.fields {
                budget.spend(1 + field.aliases.len())?;
                let [before] = sources(field, read)[..] else { continue };
                budget.spend(before.aliases.len())?;
                if let Some(why) = lost_by_rename(before, field, written) {
                    found.add(format!("{older}#{}", before.name), &before.path_in(path), why, budget)?;
                }
            }
        }
    }
    if let ReaderIs::Later { previous, after_writer } = reader_is {
        let schemas = |earlier| fields::Schemas { reader, earlier, writer };
        schemas(previous).find_changes(&matched, "previous", &mut found, budget)?;
        // A field or its default can be removed, and return in a later version.
        if !std::ptr::eq(previous, after_writer) {
            schemas(after_writer).find_changes(&matched, "first", &mut found, budget)?;
        }
    }
    Ok(found)
}

/// The writer's fields that two fields of the reader stand for, each with a description.
fn shared_sources<'w>(
    reader: &Record,
    writer: &'w Record,
    budget: &mut Budget,
) -> Result<Vec<(&'w Field, String)>, ApiError> {
    let mut shared = Vec::new();
    if reader.aliases.is_empty() {
        return Ok(shared);
    }
    let mut read_as = HashMap::new();
    for field in &reader.fields {
        budget.spend(1 + field.aliases.len())?;
        let [source] = sources(field, writer)[..] else { continue };
        if let Some(other) = read_as.insert(&source.name, &field.name) {
            let why = format!(
                "two fields have this name or alias, so a value of {} is read as {other}, as {}, or not at all \
                 (remove the alias)",
                source.name, field.name
            );
            shared.push((source, why));
        }
    }
    Ok(shared)
}

/// Finds an older reader's field that the writer has renamed. A reader applies only its own aliases.
fn lost_by_rename(before: &Field, renamed: &Field, writer: &Record) -> Option<String> {
    if !sources(before, writer).is_empty() {
        return None;
    }
    Some(format!(
        "only the writer knows the name {0}, so a value of {0} is read as the default {1} (keep the name, or use the \
         compatibility backward and upgrade the readers first)",
        renamed.name,
        shortened(before.default.as_ref()?, 60)
    ))
}

/// The writer's symbols that the reader takes for its default, each with a description.
fn lost_symbols<'a>(reader: &'a Enum, writer: &'a Enum) -> impl Iterator<Item = (&'a String, String)> {
    writer.symbols.iter().filter(|symbol| !reader.positions.contains_key(*symbol)).filter_map(|symbol| {
        let default = reader.default.as_ref()?;
        Some((
            symbol,
            format!("the reader's enum lacks a symbol, so {symbol} is read as {default} (keep the symbol)"),
        ))
    })
}

/// The cause of a misreading, with an example. `None` if all values keep their meaning.
pub(super) fn misreading(reader: &Type, writer: &Type) -> Option<String> {
    of_namespaces(reader, writer).or_else(|| of_values(reader, writer))
}

/// Avro ignores namespaces when it matches types, even if a union has two that differ in nothing else.
pub(super) fn of_namespaces(reader: &Type, writer: &Type) -> Option<String> {
    let read = reader.name.as_ref()?;
    let written = writer.name.as_ref()?;
    let is_ambiguous = read.needs_namespace || written.needs_namespace;
    (is_ambiguous && read.full != written.full && !reader.has_alias_for(writer)).then(|| {
        format!(
            "a union has several types named {}, so a {} is read as a {} (keep the type, or name it in an alias)",
            written.short(),
            written.full,
            read.full
        )
    })
}

fn of_values(reader: &Type, writer: &Type) -> Option<String> {
    match (reader.logical, writer.logical) {
        (Some(Logical::Decimal(read)), Some(Logical::Decimal(written))) => of_decimals(read, written),
        (Some(Logical::Decimal(read)), _) => Some(format!(
            "only the reader has a decimal, so the bytes of the text \"09\" are read as {}",
            number(read, 0x3039)
        )),
        (_, Some(Logical::Decimal(written))) => Some(format!(
            "only the writer has a decimal, so {} is read as the bytes of the text \"1\"",
            number(written, 0x31)
        )),
        (Some(Logical::Time(read)), Some(Logical::Time(written))) if read != written => {
            Some(of_times(read, written))
        }
        (Some(Logical::Time(read)), None) => Some(of_plain_number(read, &writer.kind)),
        _ => of_promotion(&reader.kind, &writer.kind),
    }
}

fn of_decimals(read: Decimal, written: Decimal) -> Option<String> {
    if read.scale != written.scale {
        let unscaled = if written.precision < 4 { 1 } else { 1234 };
        return Some(format!(
            "the writer's scale is {} and the reader's {}, so {} is read as {}",
            written.scale,
            read.scale,
            number(written, unscaled),
            number(read, unscaled)
        ));
    }
    if read.precision >= written.precision {
        return None;
    }
    let cause =
        format!("the writer's precision is {} and the reader's {}", written.precision, read.precision);
    if read.precision > EXAMPLE_DIGITS {
        return Some(format!("{cause}, so long numbers can be rounded"));
    }
    let rounded = BigInt::from(10).pow(read.precision as u32);
    Some(format!("{cause}, so {} can be read as {}", number(written, &rounded + 1), number(read, rounded)))
}

/// The number that a decimal has with these digits.
fn number(of: Decimal, unscaled: impl Into<BigInt>) -> String {
    let unscaled = unscaled.into();
    if of.scale <= EXAMPLE_DIGITS
        && let Some(text) = of.text(&unscaled.to_signed_bytes_be())
    {
        return text;
    }
    format!("{unscaled}e-{}", of.scale)
}

fn of_times(read: TimeType, written: TimeType) -> String {
    let [meant, taken] = [written, read]
        .map(|time| time.text(written.example()).unwrap_or_else(|| "a time that is out of range".to_owned()));
    format!("the writer has {written} and the reader {read}, so {meant} is read as {taken}")
}

fn of_plain_number(read: TimeType, written: &Kind) -> String {
    // The first number is too large for a date, and for a time of day in milliseconds.
    let example = |number| Some(format!("{number} is read as {}", read.text(number)?));
    let example = [1_800_000_000_i64, 3_600].into_iter().find_map(example).unwrap_or_default();
    format!("the writer has a plain {} and the reader {read}, so {example}", written.keyword())
}

fn of_promotion(read: &Kind, written: &Kind) -> Option<String> {
    let example = match (read, written) {
        (Kind::Float, Kind::Int | Kind::Long) => "16777217 is read as 16777216",
        (Kind::Double, Kind::Long) => "9007199254740993 is read as 9007199254740992",
        (Kind::String, Kind::Bytes) => "the byte 0xff is read as the character U+FFFD",
        _ => return None,
    };
    Some(format!("the writer has {} and the reader {}, so {example}", written.keyword(), read.keyword()))
}
