//! Checks that data is a message of a type. A topic with validation does this for each record.

use super::scalars;
use super::types::{Field, Message, Shape, Types};
use super::well_known::Form;
use super::wire::{Item, Value, take_item, take_value, whole};
use crate::data::{Fault, MAX_DEPTH, Steps};
use prost_reflect::Kind;

/// The most values in one message that replace or extend an earlier value of their field. Each needs memory.
const MAX_REPEATS: usize = 10_000;

/// What the check does with a field that the schema lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Unknown {
    Refused,
    Skipped,
}

pub(super) fn check(
    types: &Types,
    message: usize,
    data: &[u8],
    unknown: Unknown,
    steps: &mut Steps,
) -> Result<(), Fault> {
    Checker { types, unknown, steps }.message(&types[message], &whole(data), 0)
}

struct Checker<'a> {
    types: &'a Types,
    unknown: Unknown,
    steps: &'a mut Steps,
}

impl Checker<'_> {
    fn message(&mut self, message: &Message, parts: &[Value<'_>], depth: usize) -> Result<(), Fault> {
        if depth >= MAX_DEPTH {
            return Err(Fault::too_deep());
        }
        let mut kept = Vec::new();
        for part in parts {
            self.part(message, part.bytes, &mut kept, depth)?;
        }
        kept.sort_by_key(|value| value.place);
        for values in kept.chunk_by(|one, next| one.place == next.place) {
            let field = &message.fields[values[0].place];
            self.values(field, values, depth).map_err(|fault| fault.in_field(&field.name))?;
        }
        message.check_required(|place| kept.binary_search_by_key(&place, |value| value.place).is_ok())?;
        if message.form == Form::Any { self.content_of_any(&kept, depth) } else { Ok(()) }
    }

    /// Checks one part of a message. Adds the values to `kept` that can only be judged when all parts are known.
    fn part<'d>(
        &mut self,
        message: &Message,
        mut data: &'d [u8],
        kept: &mut Vec<Value<'d>>,
        depth: usize,
    ) -> Result<(), Fault> {
        let mut last_place = None;
        // The index in a list. Serializers write its items in a row.
        let mut index = 0;
        while !data.is_empty() {
            match take_item(message, &mut data, self.steps)? {
                Item::One(value) if self.must_keep(message, &message.fields[value.place]) => kept.push(value),
                Item::One(value) => {
                    let field = &message.fields[value.place];
                    index = if last_place == Some(value.place) { index + 1 } else { 0 };
                    last_place = Some(value.place);
                    self.values(field, &[value], depth)
                        .map_err(|fault| if field.is_repeated() { fault.in_item(index) } else { fault })
                        .map_err(|fault| fault.in_field(&field.name))?;
                }
                Item::Packed(list) => {
                    let field = &message.fields[list.place];
                    self.packed(field, list.bytes).map_err(|fault| fault.in_field(&field.name))?;
                }
                Item::Unknown { .. } if self.unknown == Unknown::Skipped => {}
                Item::Unknown { number, .. } => {
                    return Err(Fault::new(format!("the schema has no field with the number {number}")));
                }
            }
            if kept.len() > message.fields.len() + MAX_REPEATS {
                return Err(Fault::new(format!("it repeats single fields more than {MAX_REPEATS} times")));
            }
        }
        Ok(())
    }

    fn must_keep(&self, message: &Message, field: &Field) -> bool {
        let can_have_parts = field.message.is_some() && !field.is_repeated();
        self.types.has_rules_across_fields
            && (can_have_parts || field.shape == Shape::Required || message.form == Form::Any)
    }

    /// Checks values of a field. If its type is a message, they are the parts of one message.
    #[inline]
    fn values(&mut self, field: &Field, values: &[Value<'_>], depth: usize) -> Result<(), Fault> {
        match (field.message, &field.kind) {
            (Some(inner), _) => self.message(&self.types[inner], values, depth + 1),
            (None, Kind::String) => values.iter().try_for_each(|value| scalars::text(value.bytes).map(drop)),
            (None, _) => values.iter().try_for_each(|value| scalars::check_width(field, value.bytes)),
        }
    }

    fn packed(&mut self, field: &Field, mut list: &[u8]) -> Result<(), Fault> {
        while !list.is_empty() {
            self.steps.spend(1)?;
            scalars::check_width(field, take_value(field.wire_type, &mut list)?)?;
        }
        Ok(())
    }

    /// Checks the message in an `Any`, if the schema has its type.
    fn content_of_any(&mut self, values: &[Value<'_>], depth: usize) -> Result<(), Fault> {
        let last = |place| values.iter().rfind(|value| value.place == place).map(|value| value.bytes);
        match self.types.at_url(scalars::text(last(0).unwrap_or_default())?) {
            Some(inner) => self.message(inner, &whole(last(1).unwrap_or_default()), depth + 1),
            None => Ok(()),
        }
    }
}
