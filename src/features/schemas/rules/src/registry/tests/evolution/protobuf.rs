//! Histories of one Protobuf message and its enum. `prost-reflect` writes and reads the values.

use super::*;
use proptest::prelude::*;
use proptest::sample::select;
use prost_reflect::{DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value};
use prost_types::FileDescriptorProto;

const TYPES: [&str; 13] = [
    "int32",
    "int64",
    "uint32",
    "uint64",
    "bool",
    "E",
    "sint32",
    "sint64",
    "fixed32",
    "sfixed32",
    "string",
    "bytes",
    "repeated string",
];

/// One edit of a file. It replaces the field or the enum value that has the same name or number.
#[derive(Debug, Clone, Copy)]
enum Edit {
    SetField { number: u32, name: &'static str, of: &'static str },
    RemoveField(u32),
    SetValue { number: u32, name: &'static str },
    RemoveValue(u32),
}

fn edits() -> impl Strategy<Value = Edit> {
    prop_oneof![
        4 => (1..3_u32, select(&["a", "b", "c"][..]), prop_oneof![4 => select(&TYPES[..]), 1 => Just("E")])
            .prop_map(|(number, name, of)| Edit::SetField { number, name, of }),
        1 => (1..3_u32).prop_map(Edit::RemoveField),
        2 => (1..3_u32, select(&["X", "Y"][..])).prop_map(|(number, name)| Edit::SetValue { number, name }),
        1 => (1..3_u32).prop_map(Edit::RemoveValue),
    ]
}

/// The fields with their names and types, and the names of the enum's values, all by their numbers.
#[derive(Debug, Clone, Default)]
struct File {
    fields: BTreeMap<u32, (&'static str, &'static str)>,
    values: BTreeMap<u32, &'static str>,
}

impl File {
    fn apply(&mut self, edit: Edit) {
        match edit {
            Edit::SetField { number, name, of } => {
                self.fields.retain(|_, (other, _)| *other != name);
                self.fields.insert(number, (name, of));
            }
            Edit::RemoveField(number) => _ = self.fields.remove(&number),
            Edit::SetValue { number, name } => {
                self.values.retain(|_, other| *other != name);
                self.values.insert(number, name);
            }
            Edit::RemoveValue(number) => _ = self.values.remove(&number),
        }
    }

    fn schema(&self) -> v1::Schema {
        let fields = self.fields.iter().map(|(number, (name, of))| format!("{of} {name} = {number};"));
        let values = self.values.iter().map(|(number, name)| format!("{name} = {number};"));
        proto(&format!(
            "message M {{ {} }} enum E {{ NONE = 0; {} }}",
            String::from_iter(fields),
            String::from_iter(values)
        ))
    }
}

fn message_of(registry: &Logged, index: usize) -> MessageDescriptor {
    let descriptor = STANDARD.decode(registry.get(index as i32 + 1, true, ALL).unwrap().text).unwrap();
    let mut pool = DescriptorPool::new();
    pool.add_file_descriptor_proto(FileDescriptorProto::decode(&descriptor[..]).unwrap()).unwrap();
    pool.get_message_by_name("M").unwrap()
}

fn values_of(field: &FieldDescriptor) -> Vec<Value> {
    match field.kind() {
        _ if field.is_list() => vec![Value::List(vec![Value::String("a".into()), Value::String("b".into())])],
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => [1, i32::MIN, i32::MAX].map(Value::I32).into(),
        Kind::Int64 | Kind::Sint64 => [1, i64::MIN, i64::MAX].map(Value::I64).into(),
        Kind::Uint32 | Kind::Fixed32 => [1, u32::MAX].map(Value::U32).into(),
        Kind::Uint64 => [1, u64::MAX].map(Value::U64).into(),
        Kind::Bool => vec![Value::Bool(true)],
        Kind::Enum(of) => of.values().skip(1).map(|value| Value::EnumNumber(value.number())).collect(),
        Kind::String => vec![Value::String("a".into())],
        _ => vec![Value::Bytes(vec![0xff].into())],
    }
}

/// A value without its type: a number, or the bytes of each element.
fn content(value: &Value) -> String {
    match value {
        Value::Bool(value) => u8::from(*value).to_string(),
        Value::I32(value) | Value::EnumNumber(value) => value.to_string(),
        Value::I64(value) => value.to_string(),
        Value::U32(value) => value.to_string(),
        Value::U64(value) => value.to_string(),
        Value::String(text) => format!("{:?}", text.as_bytes()),
        Value::Bytes(bytes) => format!("{:?}", &bytes[..]),
        Value::List(values) => values.iter().map(content).collect(),
        other => panic!("{other:?}"),
    }
}

fn symbol(field: &FieldDescriptor, value: &Value) -> Option<String> {
    Some(field.kind().as_enum()?.get_value(value.as_enum_number()?)?.name().to_owned())
}

/// Whether a number belongs to the same field in the first and the last of these versions. A field can be renamed
/// from one version to the next. After its removal, only its name tells that it has returned.
fn is_same_field(versions: &[File], number: u32) -> bool {
    let name_in = |file: &File| Some(file.fields.get(&number)?.0);
    versions.iter().rev().map_while(name_in).any(|name| Some(name) == name_in(&versions[0]))
}

fn assert_keeps_values(written: &FieldDescriptor, reader: &MessageDescriptor, may_be_renamed: bool) {
    for value in values_of(written) {
        let mut message = DynamicMessage::new(written.parent_message().clone());
        message.set_field(written, value.clone());
        let read = DynamicMessage::decode(reader.clone(), &message.encode_to_vec()[..]).unwrap();
        let renamed = reader.get_field(written.number()).filter(|_| may_be_renamed);
        let Some(field) = reader.get_field_by_name(written.name()).or(renamed) else {
            assert_eq!(read.fields().count(), 0, "{value:?} of {} is read as another field", written.name());
            continue;
        };
        let taken = read.get_field(&field);
        assert_eq!(content(&taken), content(&value), "field {}", written.name());
        if let Some((taken, meant)) = symbol(&field, &taken).zip(symbol(written, &value)) {
            assert_eq!(taken, meant);
        }
    }
}

proptest! {
    #![proptest_config(seeded(150))]

    #[test]
    fn no_accepted_version_changes_a_value(
        level in select(&LEVELS[..]),
        changes in prop::collection::vec(prop::collection::vec(edits(), 1..3), 8),
    ) {
        let mut history = History::<File>::new(level);
        for change in changes {
            let mut file = history.versions.last().cloned().unwrap_or_default();
            change.into_iter().for_each(|edit| file.apply(edit));
            history.offer(file.clone(), file.schema());
        }
        let messages = Vec::from_iter((0..history.versions.len()).map(|index| message_of(&history.registry, index)));
        for (writer, reader) in history.pairs() {
            let between = &history.versions[writer.min(reader)..=writer.max(reader)];
            for field in messages[writer].fields() {
                assert_keeps_values(&field, &messages[reader], is_same_field(between, field.number()));
            }
        }
    }
}
