//! Finds the fields whose values a reader accepts, but takes for other values than the writer has meant.
//!
//! The data has only the numbers of fields and of enum values. So a number must keep its meaning, and a name its number.

mod enums;
#[cfg(test)]
mod tests;
mod values;

use super::Linked;
use super::compare::{fields_set_together, name_in_package, own_messages};
use super::names::{declared, declared_json_name};
use crate::compare::Budget;
use crate::meaning::{Misreadings, ReaderIs};
use crate::shortened;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use std::collections::{HashMap, HashSet, VecDeque};
use thalweg_proto::ApiError;

/// The steps that the comparison of one field or enum value counts for.
const STEPS_OF_MEMBER: usize = 10;

pub(crate) fn misreadings(
    reader: &Linked,
    writer: &Linked,
    reader_is: ReaderIs<'_, Linked>,
    budget: &mut Budget,
) -> Result<Misreadings, ApiError> {
    let mut search = Search {
        reader_is,
        budget,
        seen: HashSet::new(),
        waiting: VecDeque::new(),
        found: Misreadings::default(),
    };
    for written in own_messages(&writer.file_of_records) {
        if let Some(read) = reader.file_of_records.parent_pool().get_message_by_name(written.full_name()) {
            search.add_pair(&read, &written, name_in_package(&written));
        }
    }
    while let Some(Pair { reader, writer, path }) = search.waiting.pop_front() {
        search.messages(&reader, &writer, &path)?;
    }
    Ok(search.found)
}

/// Two messages to compare, and the names that lead to them.
struct Pair {
    reader: MessageDescriptor,
    writer: MessageDescriptor,
    path: String,
}

struct Search<'a> {
    reader_is: ReaderIs<'a, Linked>,
    budget: &'a mut Budget,
    /// The full names of the pairs of messages and of enums that were reached.
    seen: HashSet<[String; 2]>,
    waiting: VecDeque<Pair>,
    found: Misreadings,
}

impl Search<'_> {
    fn add_pair(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor, path: &str) {
        if self.seen.insert([reader, writer].map(|message| message.full_name().to_owned())) {
            let path = shortened(path, 300);
            self.waiting.push_back(Pair { reader: reader.clone(), writer: writer.clone(), path });
        }
    }

    fn is_reader_older(&self) -> bool {
        matches!(self.reader_is, ReaderIs::Older)
    }

    fn messages(
        &mut self,
        reader: &MessageDescriptor,
        writer: &MessageDescriptor,
        path: &str,
    ) -> Result<(), ApiError> {
        self.budget.spend(STEPS_OF_MEMBER * (1 + reader.fields().len() + writer.fields().len()))?;
        let older = if self.is_reader_older() { reader } else { writer };
        let place = |number: u32| format!("{}#{number}", older.full_name());
        let written_by_name = HashMap::<_, _>::from_iter(writer.fields().map(|one| (name_of(&one), one)));
        for read in reader.fields() {
            let path = format!("{path}.{}", name_of(&read));
            let written = writer.get_field(read.number());
            let namesake = written_by_name.get(&name_of(&read)).filter(|one| one.number() != read.number());
            let (number, why) = match (namesake, &written) {
                (Some(namesake), _) => (namesake.number(), Some(renumbered(namesake, &read))),
                (None, Some(written)) => (read.number(), self.fields(&read, written, &path)?),
                (None, None) => (read.number(), self.reserved(&read, writer)?),
            };
            if let Some(why) = why {
                self.found.add(place(number), &path, why, self.budget)?;
            }
        }
        for oneof in reader.oneofs() {
            if let Some([one, other]) = fields_set_together(&oneof, writer) {
                let why = format!(
                    "only the reader has {} and {} in a oneof, so a message with both is read with one of them",
                    name_of(&one),
                    name_of(&other)
                );
                let place = format!("{}+{}", place(one.number()), other.number());
                self.found.add(place, &format!("{path}.{}", oneof.name()), why, self.budget)?;
            }
        }
        Ok(())
    }

    /// Compares two fields with the same number.
    fn fields(
        &mut self,
        reader: &FieldDescriptor,
        writer: &FieldDescriptor,
        path: &str,
    ) -> Result<Option<String>, ApiError> {
        if name_of(reader) != name_of(writer) && self.was_removed(writer) {
            return Ok(Some(format!(
                "the number {} belonged to the removed field {}, whose values are read as {}",
                writer.number(),
                name_of(writer),
                name_of(reader)
            )));
        }
        let mut why = values::misreading(reader, writer);
        // Each rename is checked once, between the version that makes it and the one before.
        if matches!(self.reader_is, ReaderIs::Next) {
            why = why.or_else(|| undeclared_rename(writer, reader));
        }
        match (reader.kind(), writer.kind()) {
            _ if why.is_some() => {}
            (Kind::Message(read), Kind::Message(written)) => self.add_pair(&read, &written, path),
            (Kind::Enum(read), Kind::Enum(written)) => {
                let previous =
                    self.previous_message(writer).and_then(|message| message.get_field(writer.number()));
                let previous = previous.map(|field| field.kind());
                self.enums(&read, &written, previous.as_ref().and_then(Kind::as_enum), path)?;
            }
            _ => {}
        }
        Ok(why)
    }

    /// The message of a writer's field in the version before the reader, unless that version is the writer.
    fn previous_message(&self, field: &FieldDescriptor) -> Option<MessageDescriptor> {
        let ReaderIs::Later { previous, .. } = self.reader_is else { return None };
        previous.file_of_records.parent_pool().get_message_by_name(field.parent_message().full_name())
    }

    /// Whether the version before the reader lacks the number of a writer's field.
    fn was_removed(&self, field: &FieldDescriptor) -> bool {
        self.previous_message(field).is_some_and(|message| message.get_field(field.number()).is_none())
    }

    /// Checks that a new field has no number that the writer has reserved.
    fn reserved(
        &mut self,
        reader: &FieldDescriptor,
        writer: &MessageDescriptor,
    ) -> Result<Option<String>, ApiError> {
        self.budget.spend(writer.reserved_ranges().len())?;
        let number = reader.number();
        let is_reused =
            !self.is_reader_older() && writer.reserved_ranges().any(|range| range.contains(&number));
        Ok(is_reused.then(|| {
            format!(
                "the number {number} is reserved, so values of a removed field are read as {}",
                name_of(reader)
            )
        }))
    }
}

fn name_of(field: &FieldDescriptor) -> String {
    declared(field.name()).to_owned()
}

fn json_name_of(field: &FieldDescriptor) -> &str {
    declared_json_name(field.name(), field.json_name())
}

/// Finds a number that has another name. Only the name in JSON can tell a renamed field from one with another meaning.
fn undeclared_rename(writer: &FieldDescriptor, reader: &FieldDescriptor) -> Option<String> {
    let old = name_of(writer);
    let new = name_of(reader);
    let keeps_old_name = [old.as_str(), json_name_of(writer)].contains(&json_name_of(reader));
    if old == new || keeps_old_name {
        return None;
    }
    Some(format!(
        "the number {} has another name, so a value of {old} is read as {new} (give a new field a new number; to \
         rename a field, add [json_name = \"{old}\"] for one version)",
        writer.number()
    ))
}

/// Describes two fields with the same name and different numbers.
fn renumbered(writer: &FieldDescriptor, reader: &FieldDescriptor) -> String {
    let taken_for = reader.parent_message().get_field(writer.number());
    format!(
        "the writer's number is {} and the reader's {}, so a value of {} is read as {}",
        writer.number(),
        reader.number(),
        name_of(writer),
        taken_for.map_or("not set".to_owned(), |other| name_of(&other))
    )
}
