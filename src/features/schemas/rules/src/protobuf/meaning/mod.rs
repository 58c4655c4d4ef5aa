//! Finds the fields whose values a reader accepts, but takes for other values than the writer has meant.
//!
//! The data has only the numbers of fields and of enum values. So a number must keep its meaning, and a name its number.

mod enums;
#[cfg(test)]
mod tests;
mod values;

use super::Linked;
use super::compare::{fields_set_together, name_in_package, own_messages};
use super::field::{Field, Fields};
use super::names::declared;
use crate::compare::Budget;
use crate::meaning::{Misreadings, ReaderIs};
use crate::shortened;
use prost_reflect::{Kind, MessageDescriptor};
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
        let read_fields = Field::all_of(reader);
        let written_fields = Field::all_of(writer);
        let previous = self.previous_fields(writer);
        self.budget.spend(STEPS_OF_MEMBER * (1 + read_fields.len() + written_fields.len()))?;
        self.budget.spend(previous.as_ref().map_or(0, Fields::len))?;
        let older = if self.is_reader_older() { reader } else { writer };
        let place = |number: u32| format!("{}#{number}", older.full_name());
        let written_by_name =
            HashMap::<_, _>::from_iter(written_fields.values().map(|one| (one.name(), one)));
        for read in read_fields.values() {
            let path = format!("{path}.{}", read.name());
            let written = written_fields.get(&read.number());
            let namesake = written_by_name.get(read.name()).filter(|one| one.number() != read.number());
            let (number, why) = match (namesake, written) {
                (Some(namesake), _) => (namesake.number(), Some(renumbered(namesake, read, &read_fields))),
                (None, Some(written)) => {
                    (read.number(), self.fields(read, written, previous.as_ref(), &path)?)
                }
                (None, None) => (read.number(), self.reserved(read, writer)?),
            };
            if let Some(why) = why {
                self.found.add(place(number), &path, why, self.budget)?;
            }
        }
        for oneof in reader.oneofs() {
            if let Some([one, other]) = fields_set_together(&oneof, writer) {
                let why = format!(
                    "only the reader has {} and {} in a oneof, so a message with both is read with one of them",
                    declared(one.name()),
                    declared(other.name())
                );
                let place = format!("{}+{}", place(one.number()), other.number());
                self.found.add(place, &format!("{path}.{}", oneof.name()), why, self.budget)?;
            }
        }
        Ok(())
    }

    /// Compares two fields with the same number. `previous` has the [previous fields](Self::previous_fields).
    fn fields(
        &mut self,
        reader: &Field,
        writer: &Field,
        previous: Option<&Fields>,
        path: &str,
    ) -> Result<Option<String>, ApiError> {
        let was_removed = previous.is_some_and(|fields| !fields.contains_key(&writer.number()));
        if reader.name() != writer.name() && was_removed {
            return Ok(Some(format!(
                "the number {} belonged to the removed field {}, whose values are read as {}",
                writer.number(),
                writer.name(),
                reader.name()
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
                self.closed_enum(reader, &read, &written, path)?;
                let previous = previous.and_then(|fields| fields.get(&writer.number())).map(Field::kind);
                self.enums(&read, &written, previous.as_ref().and_then(Kind::as_enum), path)?;
            }
            _ => {}
        }
        Ok(why)
    }

    /// The fields of a writer's message in the version before the reader, unless that version is the writer.
    fn previous_fields(&self, writer: &MessageDescriptor) -> Option<Fields> {
        let ReaderIs::Later { previous, .. } = self.reader_is else { return None };
        let message = previous.file_of_records.parent_pool().get_message_by_name(writer.full_name())?;
        Some(Field::all_of(&message))
    }

    /// Checks that a new field has no number that the writer has reserved.
    fn reserved(&mut self, reader: &Field, writer: &MessageDescriptor) -> Result<Option<String>, ApiError> {
        self.budget.spend(writer.reserved_ranges().len())?;
        let number = reader.number();
        let is_reused =
            !self.is_reader_older() && writer.reserved_ranges().any(|range| range.contains(&number));
        Ok(is_reused.then(|| {
            format!(
                "the number {number} is reserved, so values of a removed field are read as {}",
                reader.name()
            )
        }))
    }
}

/// Finds a number that has another name. Only the name in JSON can tell a renamed field from one with another meaning.
fn undeclared_rename(writer: &Field, reader: &Field) -> Option<String> {
    let old = writer.name();
    let new = reader.name();
    let keeps_old_name = [old, writer.json_name()].contains(&reader.json_name());
    if old == new || keeps_old_name {
        return None;
    }
    let to_rename = match reader {
        Field::Own(_) => format!("to rename a field, add [json_name = \"{old}\"] for one version"),
        Field::Extension(_) => "an extension cannot be renamed".to_owned(),
    };
    Some(format!(
        "the number {} has another name, so a value of {old} is read as {new} (give a new field a new number; \
         {to_rename})",
        writer.number()
    ))
}

/// Describes two fields with the same name and different numbers.
fn renumbered(writer: &Field, reader: &Field, read_fields: &Fields) -> String {
    format!(
        "the writer's number is {} and the reader's {}, so a value of {} is read as {}",
        writer.number(),
        reader.number(),
        writer.name(),
        read_fields.get(&writer.number()).map_or("not set", Field::name)
    )
}
