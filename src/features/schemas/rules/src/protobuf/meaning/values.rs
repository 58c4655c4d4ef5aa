//! Compares the types, the defaults and the units of two fields with the same number.

use crate::protobuf::compare::{encoding, is_same_message};
use crate::protobuf::field::Field;
use crate::protobuf::print::{constant, type_name};
use prost_reflect::{Kind, MapKey, Syntax, Value};

/// The cause of a misreading, with an example. It does not look into messages, or at the names of enum values.
pub(super) fn misreading(reader: &Field, writer: &Field) -> Option<String> {
    if let Some(example) = changed_value(reader, writer) {
        let [read, written] = [reader, writer].map(|field| type_name(&field.kind()));
        return Some(format!("the writer has {written} and the reader {read}, so {example}"));
    }
    if is_repeated(writer) && !is_repeated(reader) {
        return Some("only the writer has a list, so [a, b] is read as b".to_owned());
    }
    if writer.is_list() && reader.is_map() {
        return Some(
            "the writer has a list and the reader a map, so [a: 1, a: 2] is read as {a: 2}, and the order is lost"
                .to_owned(),
        );
    }
    changed_default(reader, writer)
        .or_else(|| changed_unit(reader, writer))
        .or_else(|| lost_presence(reader, writer))
        .or_else(|| gained_presence(reader, writer))
        .or_else(|| default_as_empty_list(reader, writer))
}

/// Finds a field that no longer tells whether it is set.
fn lost_presence(reader: &Field, writer: &Field) -> Option<String> {
    (can_be_unset(writer) && omits_default(reader)).then(|| {
        let default = constant(&reader.kind(), &reader.default_value());
        format!("only the writer's field is optional, so \"not set\" is read as {default} (keep it optional)")
    })
}

/// Finds a field that begins to tell whether it is set.
fn gained_presence(reader: &Field, writer: &Field) -> Option<String> {
    (omits_default(writer) && can_be_unset(reader)).then(|| {
        let default = constant(&writer.kind(), &writer.default_value());
        format!("only the reader's field can be unset, so {default} is read as \"not set\" (add a new field)")
    })
}

/// Finds a single value that becomes a list, although the data does not have its default.
fn default_as_empty_list(reader: &Field, writer: &Field) -> Option<String> {
    let declares_default = can_be_unset(writer) && writer.declares_default();
    (reader.is_list() && (omits_default(writer) || declares_default)).then(|| {
        let default = constant(&writer.kind(), &writer.default_value());
        format!("only the reader has a list, so {default} is read as [] (add a new field)")
    })
}

fn can_be_unset(field: &Field) -> bool {
    field.supports_presence() && !field.is_required() && !field.is_in_map_entry()
}

/// Whether the data is the same for the field's default and for no value.
fn omits_default(field: &Field) -> bool {
    !field.supports_presence() && !is_repeated(field)
}

fn is_repeated(field: &Field) -> bool {
    field.is_list() || field.is_map()
}

/// A value of the writer's type that the reader's type changes.
fn changed_value(reader: &Field, writer: &Field) -> Option<String> {
    let read = reader.kind();
    let written = writer.kind();
    let garbled = || Some("a value is dropped, or read as another one".to_owned());
    match (&read, &written) {
        (Kind::Message(_), Kind::Message(_)) if is_same_message(reader, writer) => None,
        (Kind::Message(_), _) => garbled(),
        _ if encoding(&read) != encoding(&written) => garbled(),
        (Kind::String, Kind::Bytes) => {
            Some("the byte 0xff is refused, or read as the character U+FFFD".to_owned())
        }
        (Kind::Bool, Kind::Enum(of)) => {
            let last = Value::EnumNumber(of.values().last()?.number());
            Some(format!("{} is read as {}", constant(&written, &last), last.as_enum_number()? != 0))
        }
        (Kind::Enum(_), Kind::Bool) => {
            Some(format!("true is read as {}", constant(&read, &Value::EnumNumber(1))))
        }
        (Kind::Enum(of), _) if has_closed_enum(reader) && written.as_enum().is_none() => {
            let lacking = (0..).find(|number| of.get_value(*number).is_none())?;
            Some(format!("{lacking} is {}", fate_of_unknown_value(reader)))
        }
        _ => extreme_numbers(&written).into_iter().find_map(|number| {
            let taken = cast(number, &read)?;
            let shown = if read == Kind::Bool { "true".to_owned() } else { taken.to_string() };
            (taken != number).then(|| format!("{number} is read as {shown}"))
        }),
    }
}

/// Whether a field has an enum, and takes no number that the enum lacks. In Java and C++, that also holds for an enum of
/// proto3 in a field of proto2.
pub(super) fn has_closed_enum(field: &Field) -> bool {
    let Kind::Enum(of) = field.kind() else { return false };
    [of.parent_file(), field.parent_file()].iter().any(|file| file.syntax() == Syntax::Proto2)
}

/// What a field with a closed enum does with a number that the enum lacks.
pub(super) fn fate_of_unknown_value(field: &Field) -> String {
    if field.is_list() || field.is_in_map_entry() {
        return "dropped".to_owned();
    }
    format!("read as {}", constant(&field.kind(), &field.default_value()))
}

/// Numbers of an integer type. Another type that keeps these keeps all its numbers.
fn extreme_numbers(kind: &Kind) -> Vec<i128> {
    match kind {
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => vec![2, -1],
        Kind::Uint32 | Kind::Fixed32 => vec![2, 3_000_000_000],
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => vec![2, 5_000_000_000, -1],
        Kind::Uint64 | Kind::Fixed64 => vec![2, 5_000_000_000, 10_000_000_000_000_000_000],
        // The values are ordered by their numbers.
        Kind::Enum(of) => Vec::from_iter(of.values().next().map(|lowest| lowest.number().into())),
        _ => Vec::new(),
    }
}

/// The number that an integer type reads for a number with the same encoding.
fn cast(number: i128, kind: &Kind) -> Option<i128> {
    Some(match kind {
        Kind::Bool => (number != 0).into(),
        Kind::Int32 | Kind::Sfixed32 | Kind::Enum(_) => (number as i32).into(),
        // The sign is the lowest bit.
        Kind::Sint32 => number.signum() * (number.abs() % (1 << 31)),
        Kind::Uint32 | Kind::Fixed32 => (number as u32).into(),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => (number as i64).into(),
        Kind::Uint64 | Kind::Fixed64 => (number as u64).into(),
        _ => return None,
    })
}

/// A default is not stored, so the reader uses its own.
fn changed_default(reader: &Field, writer: &Field) -> Option<String> {
    if is_repeated(reader) || reader.kind().as_message().is_some() || writer.is_required() {
        return None;
    }
    let defaults = [reader, writer].map(|field| (field.kind(), field.default_value()));
    let [read, written] = defaults.each_ref().map(|(kind, value)| match value {
        Value::Bool(value) => u8::from(*value).to_string(),
        Value::EnumNumber(number) => number.to_string(),
        _ => constant(kind, value),
    });
    (read != written).then(|| {
        let [read, written] = defaults.each_ref().map(|(kind, value)| constant(kind, value));
        format!("the default is another one, so an omitted {written} is read as {read}")
    })
}

/// Finds another scale of a decimal, or another logical type, such as another unit of time.
fn changed_unit(reader: &Field, writer: &Field) -> Option<String> {
    let changed =
        |name| parameter(reader, name).zip(parameter(writer, name)).filter(|(one, other)| one != other);
    if let Some((read, written)) = changed("scale") {
        return Some(format!(
            "the writer's scale is {written} and the reader's {read}, so 1e-{written} is read as 1e-{read}"
        ));
    }
    if parameter(writer, "connect.name").is_none() && !extreme_numbers(&writer.kind()).is_empty() {
        let time = parameter(reader, "connect.name").filter(|name| name.starts_with("io.debezium.time."))?;
        return Some(format!(
            "only the reader has a type of time, so a plain 1000 is read as the {time} 1000"
        ));
    }
    let (read, written) = changed("connect.name")?;
    Some(format!("the connect.name is another one, so the {written} 1000 is read as the {read} 1000"))
}

/// A parameter of a field, as Kafka Connect declares it.
fn parameter(field: &Field, name: &str) -> Option<String> {
    let option = field.parent_file().parent_pool().get_extension_by_name("confluent.field_meta")?;
    let options = field.options();
    let (_, meta) = options.extensions().find(|(extension, _)| *extension == option)?;
    let parameters = meta.as_message()?.get_field_by_name("params")?;
    parameters.as_map()?.get(&MapKey::String(name.to_owned()))?.as_str().map(str::to_owned)
}
