//! [`Content`]: the values of one message, by field. On the wire, fields can have any order, and can occur several times.

use super::types::{Field, Message};
use super::wire::{Item, Value, default_of, take_item, take_value};
use crate::data::{Fault, MAX_VALUES, Steps};
use std::collections::BTreeMap;

pub(super) struct Content<'a> {
    pub(super) message: &'a Message,
    /// Ordered by place, and then as on the wire. Each number of a packed list is one value.
    pub(super) values: Vec<Value<'a>>,
    /// The fields that the message type lacks, as on the wire.
    pub(super) unknown: Vec<u8>,
}

impl<'a> Content<'a> {
    /// Merges the parts of a message. `count` is the number of values that have been read of the record.
    pub(super) fn read(
        message: &'a Message,
        parts: &[Value<'a>],
        count: &mut usize,
        steps: &mut Steps,
    ) -> Result<Content<'a>, Fault> {
        let mut content = Content { message, values: Vec::new(), unknown: Vec::new() };
        for part in parts {
            let mut data = part.bytes;
            while !data.is_empty() {
                match take_item(message, &mut data, steps)? {
                    Item::One(value) => content.add(value, count)?,
                    Item::Packed(list) => content.add_packed(list, count, steps)?,
                    Item::Unknown { bytes, .. } => content.unknown.extend_from_slice(bytes),
                }
            }
        }
        content.drop_replaced_members();
        content.values.sort_by_key(|value| value.place);
        message.check_required(|place| !content.at(place).is_empty())?;
        Ok(content)
    }

    fn add(&mut self, value: Value<'a>, count: &mut usize) -> Result<(), Fault> {
        *count += 1;
        if *count > MAX_VALUES {
            return Err(Fault::new(format!("it has more than {MAX_VALUES} values")));
        }
        self.values.push(value);
        Ok(())
    }

    fn add_packed(&mut self, mut list: Value<'a>, count: &mut usize, steps: &mut Steps) -> Result<(), Fault> {
        let field = &self.message.fields[list.place];
        while !list.bytes.is_empty() {
            steps.spend(1)?;
            let bytes =
                take_value(field.wire_type, &mut list.bytes).map_err(|fault| fault.in_field(&field.name))?;
            self.add(Value { place: list.place, bytes }, count)?;
        }
        Ok(())
    }

    /// A member of a oneof replaces the other members that came before it.
    fn drop_replaced_members(&mut self) {
        // For each oneof, the place of its last member, until the search from the end meets another member.
        let mut winners = BTreeMap::new();
        self.values.reverse();
        self.values.retain(|value| {
            let Some(oneof) = self.message.fields[value.place].oneof else { return true };
            let winner = winners.entry(oneof).or_insert(Some(value.place));
            winner.take_if(|place| *place != value.place);
            winner.is_some()
        });
        self.values.reverse();
    }

    /// The values of the field at this place.
    pub(super) fn at(&self, place: usize) -> &[Value<'a>] {
        let rest = &self.values[self.values.partition_point(|value| value.place < place)..];
        &rest[..rest.partition_point(|value| value.place == place)]
    }

    /// The value of the single field at this place, which is not a message.
    pub(super) fn scalar(&self, place: usize) -> &'a [u8] {
        last_or_default(&self.message.fields[place], self.at(place))
    }

    /// Checks that nothing is lost by a form of JSON that has no place for unknown fields.
    pub(super) fn check_all_known(&self) -> Result<(), Fault> {
        match self.unknown.is_empty() {
            true => Ok(()),
            false => Err(Fault::new("JSON has no form for its unknown fields")),
        }
    }
}

/// The value that counts among those of a single field.
pub(super) fn last_or_default<'a>(field: &Field, values: &[Value<'a>]) -> &'a [u8] {
    values.last().map_or(default_of(field), |value| value.bytes)
}
