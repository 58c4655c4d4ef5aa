//! Reads and writes the fields of a message in the [wire format](https://protobuf.dev/programming-guides/encoding/).

use super::types::{Field, Message};
use crate::data::{Fault, MAX_DEPTH, Steps, varint};
use prost::encoding::{MAX_TAG, WireType, encode_key, encode_varint};

/// One value of a field. If a message field occurs several times, each is a part, and a reader merges the parts.
#[derive(Debug, Clone, Copy)]
pub(super) struct Value<'d> {
    /// The place of the field in its message.
    pub(super) place: usize,
    /// The value without its key, its length, and the end of its group.
    pub(super) bytes: &'d [u8],
}

/// One key with the bytes that follow it.
pub(super) enum Item<'d> {
    One(Value<'d>),
    /// Several numbers. [`take_value`] separates them.
    Packed(Value<'d>),
    /// A field that the message lacks. The bytes include the key.
    Unknown {
        number: u32,
        bytes: &'d [u8],
    },
}

/// The parts of a message that is not within a field.
pub(super) fn whole(bytes: &[u8]) -> [Value<'_>; 1] {
    [Value { place: 0, bytes }]
}

/// Takes the next field of a message from the front of the data.
#[inline]
pub(super) fn take_item<'d>(
    message: &Message,
    data: &mut &'d [u8],
    steps: &mut Steps,
) -> Result<Item<'d>, Fault> {
    steps.spend(1)?;
    let start = *data;
    let (number, wire_type) = take_key(data)?;
    let bytes = match wire_type {
        WireType::StartGroup => take_group(number, data, steps),
        _ => take_value(wire_type, data),
    };
    let Ok(place) = message.fields.binary_search_by_key(&number, |field| field.number) else {
        return bytes.map(|_| Item::Unknown { number, bytes: &start[..start.len() - data.len()] });
    };
    let field = &message.fields[place];
    let item = if wire_type == field.wire_type {
        bytes.map(|bytes| Item::One(Value { place, bytes }))
    } else if wire_type == WireType::LengthDelimited && field.can_be_packed() {
        bytes.map(|bytes| Item::Packed(Value { place, bytes }))
    } else {
        Err(Fault::new("it is encoded as another type"))
    };
    item.map_err(|fault| fault.in_field(&field.name))
}

#[inline]
fn take_key(data: &mut &[u8]) -> Result<(u32, WireType), Fault> {
    let key = varint(data)?;
    match (u32::try_from(key >> 3), WireType::try_from(key & 7)) {
        (Ok(number @ 1..=MAX_TAG), Ok(wire_type)) => Ok((number, wire_type)),
        _ => Err(Fault::new(format!("{key} is not the tag of a field"))),
    }
}

/// Takes a value that is not a group from the front of the data.
#[inline]
pub(super) fn take_value<'d>(wire_type: WireType, data: &mut &'d [u8]) -> Result<&'d [u8], Fault> {
    let len = match wire_type {
        WireType::SixtyFourBit => 8,
        WireType::ThirtyTwoBit => 4,
        WireType::LengthDelimited => usize::try_from(varint(data)?).unwrap_or(usize::MAX),
        WireType::Varint => {
            let mut rest = *data;
            varint(&mut rest)?;
            data.len() - rest.len()
        }
        WireType::StartGroup | WireType::EndGroup => {
            return Err(Fault::new("a group ends that has not begun"));
        }
    };
    data.split_off(..len).ok_or_else(Fault::ends_early)
}

/// Takes the fields and the end of the group with this number. Returns the fields.
fn take_group<'d>(number: u32, data: &mut &'d [u8], steps: &mut Steps) -> Result<&'d [u8], Fault> {
    let start = *data;
    let mut open = vec![number];
    let mut len = 0;
    while let Some(&innermost) = open.last() {
        steps.spend(1)?;
        len = start.len() - data.len();
        match take_key(data)? {
            (_, WireType::StartGroup) if open.len() == MAX_DEPTH => return Err(Fault::too_deep()),
            (number, WireType::StartGroup) => open.push(number),
            (number, WireType::EndGroup) if number == innermost => _ = open.pop(),
            (_, wire_type) => _ = take_value(wire_type, data)?,
        }
    }
    Ok(&start[..len])
}

/// The value of a field that is missing: zero, or nothing.
pub(super) fn default_of(field: &Field) -> &'static [u8] {
    match field.wire_type {
        WireType::Varint => &[0],
        WireType::ThirtyTwoBit => &[0; 4],
        WireType::SixtyFourBit => &[0; 8],
        WireType::LengthDelimited | WireType::StartGroup | WireType::EndGroup => &[],
    }
}

/// Appends a field. The bytes are those of a [`Value`].
pub(super) fn put(number: u32, wire_type: WireType, bytes: &[u8], out: &mut Vec<u8>) {
    encode_key(number, wire_type, out);
    if wire_type == WireType::LengthDelimited {
        encode_varint(bytes.len() as u64, out);
    }
    out.extend_from_slice(bytes);
    if wire_type == WireType::StartGroup {
        encode_key(number, WireType::EndGroup, out);
    }
}
