//! Compares the values of two enums. A name is all that a value means, so only an alias can rename it.

use super::values::{fate_of_unknown_value, has_closed_enum};
use super::{STEPS_OF_MEMBER, Search};
use crate::protobuf::field::Field;
use crate::protobuf::names::{declared, enum_value};
use prost_reflect::{EnumDescriptor, EnumValueDescriptor};
use std::collections::HashSet;
use thalweg_proto::ApiError;

impl Search<'_> {
    /// Finds the writer's values that a closed enum lacks. `reader` is the enum of `field`.
    pub(super) fn closed_enum(
        &mut self,
        field: &Field,
        reader: &EnumDescriptor,
        writer: &EnumDescriptor,
        path: &str,
    ) -> Result<(), ApiError> {
        let pair = [reader, writer].map(|of| format!("closed {}", of.full_name()));
        if !has_closed_enum(field) || !self.seen.insert(pair) {
            return Ok(());
        }
        self.budget.spend(STEPS_OF_MEMBER * writer.values().len())?;
        let older = if self.is_reader_older() { reader } else { writer };
        for written in writer.values().filter(|value| reader.get_value(value.number()).is_none()) {
            let why = format!(
                "the reader's enum of proto2 lacks the number {}, so {} is {}",
                written.number(),
                declared(written.name()),
                fate_of_unknown_value(field)
            );
            let place = format!("{}#{}#closed", older.full_name(), written.number());
            self.found.add(place, path, why, self.budget)?;
        }
        Ok(())
    }

    /// `path` leads to the first field that has these types. `previous` is that field's enum in the version before the
    /// reader, unless that version is the writer.
    pub(super) fn enums(
        &mut self,
        reader: &EnumDescriptor,
        writer: &EnumDescriptor,
        previous: Option<&EnumDescriptor>,
        path: &str,
    ) -> Result<(), ApiError> {
        // These changes are found when the newer version reads the older one.
        if self.is_reader_older() || !self.seen.insert([reader, writer].map(|of| of.full_name().to_owned())) {
            return Ok(());
        }
        let values = [reader, writer].into_iter().chain(previous).map(|of| of.values().len());
        self.budget.spend(STEPS_OF_MEMBER * values.sum::<usize>())?;
        let place = |number: i32| format!("{}#{number}", writer.full_name());
        let is_kept = |written: &EnumValueDescriptor| {
            enum_value(reader, declared(written.name())).is_some_and(|read| read.number() == written.number())
        };
        let mut kept = HashSet::<i32>::from_iter(writer.values().filter(is_kept).map(|value| value.number()));
        // The comparison with the previous version decides about the names of its numbers.
        kept.extend(previous.iter().flat_map(|of| of.values()).map(|value| value.number()));
        for written in writer.values() {
            if let Some(why) = changed_value(reader, &written, &kept) {
                self.found.add(place(written.number()), path, why, self.budget)?;
            }
        }
        for read in reader.values() {
            self.budget.spend(writer.reserved_ranges().len())?;
            let number = read.number();
            if writer.reserved_ranges().any(|range| range.contains(&number)) {
                let name = declared(read.name());
                let why =
                    format!("the enum's number {number} is reserved, so a removed value is read as {name}");
                self.found.add(place(number), path, why, self.budget)?;
            }
        }
        Ok(())
    }
}

/// `kept` has the numbers that have kept their meaning, whatever their names are.
fn changed_value(
    reader: &EnumDescriptor,
    written: &EnumValueDescriptor,
    kept: &HashSet<i32>,
) -> Option<String> {
    let name = declared(written.name());
    let number = written.number();
    let taken_for = reader.get_value(number).map(|read| declared(read.name()).to_owned());
    if let Some(moved) = enum_value(reader, name).filter(|read| read.number() != number) {
        return Some(format!(
            "the writer's number of {name} is {number} and the reader's {}, so {name} is read as {}",
            moved.number(),
            taken_for.as_deref().unwrap_or("an unknown value")
        ));
    }
    let taken_for = taken_for.filter(|_| !kept.contains(&number))?;
    Some(format!(
        "the enum's number {number} has another name, so {name} is read as {taken_for} (to rename a value, keep \
             its old name with allow_alias)"
    ))
}
