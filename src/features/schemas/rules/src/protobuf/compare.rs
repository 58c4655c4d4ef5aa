//! Whether a reader can read a writer's messages. Fields are matched by their numbers, and messages by their names.

use super::Linked;
use super::field::Field;
use super::names::declared;
use super::print::{label, type_name};
use crate::compare::{Budget, Pairs, Problems};
use prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, OneofDescriptor};
use std::collections::HashSet;
use thalweg_proto::ApiError;

pub(crate) fn compare(reader: &Linked, writer: &Linked, budget: &mut Budget) -> Result<Problems, ApiError> {
    let reader = &reader.file_of_records;
    let writer = &writer.file_of_records;
    let (read, written) = (reader.package_name(), writer.package_name());
    if read != written {
        return Ok(Problems::of(format_args!(
            "the reader's package is {read:?}, and the writer's {written:?}"
        )));
    }
    let (mut pairs, mut problems) = (Pairs::new(budget), Problems::default());
    for written in own_messages(writer) {
        let name = name_in_package(&written);
        match reader
            .parent_pool()
            .get_message_by_name(written.full_name())
            .filter(|one| one.parent_file() == *reader)
        {
            Some(read) => problems.add_within(name, messages(&read, &written, &mut pairs)?),
            None => problems.add(name, format_args!("the reader lacks this message")),
        }
    }
    Ok(problems)
}

type MessagePairs<'a> = Pairs<'a, [String; 2]>;

/// The messages that a file declares, also the nested ones.
pub(super) fn own_messages(file: &FileDescriptor) -> impl Iterator<Item = MessageDescriptor> {
    file.parent_pool().all_messages().filter(move |one| one.parent_file() == *file && !one.is_map_entry())
}

pub(super) fn name_in_package(message: &MessageDescriptor) -> &str {
    message.full_name()[message.package_name().len()..].trim_start_matches('.')
}

fn oneof_of(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field.containing_oneof().filter(|oneof| !oneof.is_synthetic())
}

fn messages(
    reader: &MessageDescriptor,
    writer: &MessageDescriptor,
    pairs: &mut MessagePairs<'_>,
) -> Result<Problems, ApiError> {
    let pair = [reader, writer].map(|message| message.full_name().to_owned());
    pairs.budget.spend(pair[0].len() / 8)?;
    if let Some(known) = pairs.begin(&pair)? {
        return Ok(known);
    }
    pairs.budget.spend(reader.fields().len() + writer.fields().len())?;
    let mut problems = Problems::default();
    let oneofs = HashSet::<String>::from_iter(reader.oneofs().map(|oneof| oneof.name().to_owned()));
    for written in writer.fields() {
        let read = reader.get_field(written.number());
        let kept = oneof_of(&written).filter(|oneof| oneofs.contains(oneof.name()));
        if let Some(oneof) =
            kept.filter(|oneof| read.as_ref().and_then(oneof_of).is_none_or(|now| now.name() != oneof.name()))
        {
            problems.add(
                declared(written.name()),
                format_args!("the reader's oneof {} lacks this field", oneof.name()),
            );
        }
        match read {
            Some(read) => problems.add_within(declared(read.name()), fields(&read, &written, pairs)?),
            None if written.is_required() => {
                problems.add(declared(written.name()), format_args!("the reader lacks this required field"))
            }
            None => {}
        }
    }
    for read in reader.fields().filter(|read| read.is_required() && writer.get_field(read.number()).is_none())
    {
        problems.add(declared(read.name()), format_args!("the writer lacks this required field"));
    }
    for oneof in reader.oneofs() {
        if let Some([one, other]) = fields_set_together(&oneof, writer) {
            problems.add(
                oneof.name(),
                format_args!(
                    "this oneof joins the fields {} and {}, which the writer can both set",
                    declared(one.name()),
                    declared(other.name())
                ),
            );
        }
    }
    pairs.end(pair, problems)
}

/// Two fields of a reader's oneof that the writer can set at once, because it does not have them in one oneof.
pub(super) fn fields_set_together(
    oneof: &OneofDescriptor,
    writer: &MessageDescriptor,
) -> Option<[FieldDescriptor; 2]> {
    let written = Vec::from_iter(oneof.fields().filter_map(|read| writer.get_field(read.number())));
    let two = written
        .windows(2)
        .find(|two| oneof_of(&two[0]).is_none() || oneof_of(&two[0]) != oneof_of(&two[1]))?;
    Some([two[0].clone(), two[1].clone()])
}

/// Whether the types of two fields are versions of one message, with the same encoding.
pub(super) fn is_same_message(reader: &Field, writer: &Field) -> bool {
    let (Kind::Message(read), Kind::Message(written)) = (reader.kind(), writer.kind()) else { return false };
    let is_same = name_in_package(&read) == name_in_package(&written) || (reader.is_map() && writer.is_map());
    is_same && reader.is_group() == writer.is_group()
}

fn fields(
    reader: &FieldDescriptor,
    writer: &FieldDescriptor,
    pairs: &mut MessagePairs<'_>,
) -> Result<Problems, ApiError> {
    if reader.is_required() && !writer.is_required() {
        return Ok(Problems::of(format_args!("only the reader requires this field")));
    }
    let (read, written) = (reader.kind(), writer.kind());
    let is_same = match (&read, &written) {
        (Kind::Message(read), Kind::Message(written)) => {
            let is_own = |message: &MessageDescriptor| message.parent_file().name() == super::OWN_NAME;
            match is_same_message(&Field::Own(reader.clone()), &Field::Own(writer.clone())) {
                // The messages of the file itself are compared under their own names.
                true if is_own(read) && is_own(written) && !writer.is_map() => return Ok(Problems::default()),
                true => return messages(read, written, pairs),
                false => false,
            }
        }
        _ => encoding(&read) == encoding(&written),
    };
    if !is_same {
        return Ok(Problems::of(format_args!(
            "{} cannot be read as {}",
            type_name(&written),
            type_name(&read)
        )));
    }
    if writer.is_packed() && !reader.is_list() {
        return Ok(Problems::of(format_args!("the writer has a list of numbers, and the reader one number")));
    }
    let [read_as, written_as] = [reader, writer].map(|field| match oneof_of(field) {
        Some(_) => "",
        None => {
            label(field.field_descriptor_proto(), field.cardinality(), field.parent_file().syntax()).trim()
        }
    });
    let is_number = !matches!(read, Kind::String | Kind::Bytes);
    Ok(match is_number && read_as != written_as && !read_as.is_empty() && !written_as.is_empty() {
        true => Problems::of(format_args!("the writer's number is {written_as}, and the reader's {read_as}")),
        false => Problems::default(),
    })
}

/// Types with the same result can read each other.
pub(super) fn encoding(kind: &Kind) -> &'static str {
    match kind {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => "varint",
        Kind::Sint32 | Kind::Sint64 => "zigzag",
        Kind::Fixed32 | Kind::Sfixed32 => "fixed32",
        Kind::Fixed64 | Kind::Sfixed64 => "fixed64",
        Kind::String | Kind::Bytes => "bytes",
        Kind::Float => "float",
        Kind::Double => "double",
        Kind::Message(_) => "message",
    }
}
