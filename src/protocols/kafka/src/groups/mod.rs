//! Consumer groups. Any broker serves any group, and passes the calls on to its coordinator.

mod classic;
mod consumer;
mod describe;
mod offsets;

pub(crate) use classic::{heartbeat, join, leave, sync};
pub(crate) use consumer::{LastMember, consumer_heartbeat, uuid};
pub(crate) use describe::{delete, describe, describe_consumers, for_each, list};
pub(crate) use offsets::{commit_offsets, delete_offsets, fetch_offsets};

use crate::session::Call;
use kafka_wire_core::StrBytes;

/// The most bytes of a client's id that a group keeps. With a random number, they fit into a member's id.
const MAX_NAME_BYTES: usize = 200;

/// A name, as far as a member can have it.
fn shortened(name: &str) -> String {
    let mut short = String::new();
    for character in name.chars().filter(|character| !character.is_control()) {
        if short.len() + character.len_utf8() > MAX_NAME_BYTES {
            break;
        }
        short.push(character);
    }
    short
}

pub(crate) fn client_id(call: &Call) -> String {
    shortened(&call.header.client_id)
}

/// An id for a new member: its instance id or its client's id, and a random number in the form of a UUID. By
/// that beginning, a static member that returns can tell that it was the leader.
fn new_member_id(call: &Call, instance: Option<&StrBytes>) -> String {
    let (name, hex) =
        (shortened(instance.unwrap_or(&call.header.client_id)), format!("{:032x}", call.operations.random()));
    [&name, &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

/// A text of the API, where the empty one stands for null.
pub(crate) fn or_empty(text: Option<&StrBytes>) -> String {
    text.map(ToString::to_string).unwrap_or_default()
}
