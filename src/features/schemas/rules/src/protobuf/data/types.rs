//! [`Types`]: the messages of a schema, in a form that is quick to look up for each value.

use super::UNKNOWN;
use super::well_known::Form;
use crate::data::{Fault, without_index};
use crate::protobuf::names::{declared, declared_json_name};
use prost::encoding::WireType;
use prost_reflect::{DescriptorPool, FileDescriptor, Kind, MessageDescriptor, Syntax};
use prost_types::FieldDescriptorProto;
use prost_types::field_descriptor_proto::{Label, Type};
use std::collections::HashMap;
use std::ops::Index;

/// The numbers of messages by their full names.
type Numbers = HashMap<String, usize>;

/// The messages of a file and of its imports. They have numbers from 0 on.
pub(super) struct Types {
    messages: Vec<Message>,
    numbers: Numbers,
    /// Whether a rule spans several fields of a message. That holds for required fields, and for an `Any`.
    pub(super) has_rules_across_fields: bool,
}

pub(super) struct Message {
    pub(super) descriptor: MessageDescriptor,
    /// With the extensions, and ordered by number. An index in this list is the place of a field.
    pub(super) fields: Vec<Field>,
    /// The places by the names that JSON can use. `None` if several fields share the name.
    pub(super) places: HashMap<String, Option<usize>>,
    /// The places of the required fields.
    pub(super) required: Vec<usize>,
    /// The numbers of the messages that are declared in it: with the entries of maps, and without them.
    pub(super) nested: [Vec<usize>; 2],
    pub(super) form: Form,
}

pub(super) struct Field {
    pub(super) number: u32,
    /// Its name in the schema. For an extension, its full name in brackets.
    pub(super) name: String,
    /// The other name that JSON can use, usually in camel case.
    json_name: Option<String>,
    pub(super) kind: Kind,
    /// The number of its type, if that is a message.
    pub(super) message: Option<usize>,
    /// The wire type of one value.
    pub(super) wire_type: WireType,
    pub(super) shape: Shape,
    pub(super) oneof: Option<i32>,
    pub(super) is_extension: bool,
}

/// How many values a field has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    /// One. Zero and the empty text are not written.
    Implicit,
    Optional,
    Required,
    List {
        /// How it is written. Readers take both forms.
        is_packed: bool,
    },
    /// Entries of the message with this number, which has a key and a value.
    Map {
        entry: usize,
    },
}

impl Types {
    pub(super) fn of(pool: &DescriptorPool) -> Types {
        let numbers = pool.all_messages().map(|message| message.full_name().to_owned()).zip(0..).collect();
        let messages = Vec::from_iter(pool.all_messages().map(|message| Message::of(message, &numbers)));
        let has_rules_across_fields =
            messages.iter().any(|message| message.form == Form::Any || !message.required.is_empty());
        Types { messages, numbers, has_rules_across_fields }
    }

    pub(super) fn named(&self, full_name: &str) -> Option<usize> {
        self.numbers.get(full_name).copied()
    }

    /// The numbers of the messages that a file declares.
    pub(super) fn declared_in(&self, file: &FileDescriptor) -> impl Iterator<Item = usize> {
        (0..self.messages.len()).filter(|number| self[*number].descriptor.parent_file() == *file)
    }

    /// Whether the JSON of a message can have a field with this path. Within a list, the path may omit the index.
    pub(super) fn has_field(&self, number: usize, path: &[String]) -> bool {
        let message = &self[number];
        let [name, rest @ ..] = path else { return true };
        if message.form != Form::Object || name == UNKNOWN {
            return true;
        }
        let Some(field) = message.fields.iter().find(|field| field.name == *name) else { return false };
        let (inner, rest) = match field.shape {
            Shape::Map { entry } => (self[entry].fields[1].message, rest.get(1..).unwrap_or_default()),
            Shape::List { .. } => (field.message, without_index(rest)),
            _ => (field.message, rest),
        };
        inner.map_or(rest.is_empty(), |inner| self.has_field(inner, rest))
    }

    /// The message that the type URL of an `Any` names.
    pub(super) fn at_url(&self, url: &str) -> Option<&Message> {
        Some(&self[self.named(url.rsplit('/').next()?)?])
    }
}

impl Index<usize> for Types {
    type Output = Message;

    fn index(&self, number: usize) -> &Message {
        &self.messages[number]
    }
}

impl Message {
    fn of(descriptor: MessageDescriptor, numbers: &Numbers) -> Message {
        let own = descriptor.fields().map(|one| {
            Field::of(one.field_descriptor_proto(), one.kind(), one.is_packed(), &one.parent_file(), numbers)
        });
        let extensions = descriptor.extensions().map(|one| Field {
            name: one.json_name().to_owned(),
            json_name: None,
            ..Field::of(
                one.field_descriptor_proto(),
                one.kind(),
                one.is_packed(),
                &one.parent_file(),
                numbers,
            )
        });
        let mut fields = Vec::from_iter(own.chain(extensions));
        fields.sort_by_key(|field| field.number);
        fields.dedup_by_key(|field| field.number);
        let required = (0..fields.len()).filter(|place| fields[*place].shape == Shape::Required).collect();
        let nested = [true, false].map(|with_maps| {
            let counted = descriptor.child_messages().filter(|one| with_maps || !one.is_map_entry());
            counted.map(|one| numbers[one.full_name()]).collect()
        });
        let form = Form::of(descriptor.full_name(), &fields);
        Message { places: places_by_name(&fields), descriptor, fields, required, nested, form }
    }

    /// Checks that the message has its required fields. `is_set` gets the place of each.
    pub(super) fn check_required(&self, is_set: impl Fn(usize) -> bool) -> Result<(), Fault> {
        match self.required.iter().find(|place| !is_set(**place)) {
            Some(place) => Err(Fault::new("it is required, and missing").in_field(&self.fields[*place].name)),
            None => Ok(()),
        }
    }
}

/// A name that several fields can have in JSON is ambiguous, unless one of them has no other name.
fn places_by_name(fields: &[Field]) -> HashMap<String, Option<usize>> {
    let mut places = HashMap::new();
    let mut only_names = Vec::new();
    for (place, field) in fields.iter().enumerate() {
        match &field.json_name {
            Some(json_name) if *json_name != field.name => {
                for name in [&field.name, json_name] {
                    places.entry(name.clone()).and_modify(|shared| *shared = None).or_insert(Some(place));
                }
            }
            _ => only_names.push((field.name.clone(), Some(place))),
        }
    }
    places.extend(only_names);
    places
}

impl Field {
    fn of(
        proto: &FieldDescriptorProto,
        kind: Kind,
        is_packed: bool,
        file: &FileDescriptor,
        numbers: &Numbers,
    ) -> Field {
        let message = kind.as_message().map(|message| numbers[message.full_name()]);
        let is_group = proto.r#type() == Type::Group && message.is_some();
        let wire_type = if is_group { WireType::StartGroup } else { kind.wire_type() };
        let is_extension = proto.extendee.is_some();
        let is_proto3 = file.syntax() == Syntax::Proto3;
        // The library's own verdict ignores the option in a schema's text.
        let is_packed = proto.options.as_ref().and_then(|options| options.packed).unwrap_or(is_packed);
        let oneof = proto.oneof_index;
        let shape = match (proto.label(), message) {
            (Label::Repeated, Some(entry)) if kind.as_message().is_some_and(is_entry) => Shape::Map { entry },
            (Label::Repeated, _) => Shape::List { is_packed: is_packed && is_number(wire_type) },
            (Label::Required, _) => Shape::Required,
            (Label::Optional, None) if is_proto3 && oneof.is_none() && !is_extension => Shape::Implicit,
            (Label::Optional, _) => Shape::Optional,
        };
        Field {
            number: proto.number().cast_unsigned(),
            name: declared(proto.name()).to_owned(),
            json_name: Some(declared_json_name(proto.name(), proto.json_name()).to_owned()),
            kind,
            message,
            wire_type,
            shape,
            oneof,
            is_extension,
        }
    }

    pub(super) fn is_repeated(&self) -> bool {
        matches!(self.shape, Shape::List { .. } | Shape::Map { .. })
    }

    /// Whether a reader must accept its values as a packed list.
    pub(super) fn can_be_packed(&self) -> bool {
        self.is_repeated() && is_number(self.wire_type)
    }
}

fn is_number(wire_type: WireType) -> bool {
    matches!(wire_type, WireType::Varint | WireType::ThirtyTwoBit | WireType::SixtyFourBit)
}

/// Whether a message is the entry of a map. A schema can set the option `map_entry` on any message.
fn is_entry(message: &MessageDescriptor) -> bool {
    let can_be_key =
        |kind| !matches!(kind, Kind::Message(_) | Kind::Enum(_) | Kind::Float | Kind::Double | Kind::Bytes);
    let fields = message.fields().map(|field| (field.number(), field.field_descriptor_proto().label()));
    message.is_map_entry()
        && fields.eq([(1, Label::Optional), (2, Label::Optional)])
        && message.extensions().len() == 0
        && can_be_key(message.map_entry_key_field().kind())
}
