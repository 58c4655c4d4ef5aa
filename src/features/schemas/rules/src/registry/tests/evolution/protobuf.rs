//! Histories of one Protobuf message and its enum. `prost-reflect` writes and reads the values.

use super::*;
use proptest::prelude::*;
use proptest::sample::select;
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, Value,
};
use prost_types::FileDescriptorProto;

const TYPES: [&str; 14] = [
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
    "optional int32",
];

/// Pairs of types whose data is the same for most values.
const SIMILAR_TYPES: [&str; 4] = ["int32", "optional int32", ENTRIES, "map<int32, int32>"];
/// Stands for a list of the messages that a map consists of.
const ENTRIES: &str = "repeated Entry";

/// One edit of a file. It replaces the field or the enum value that has the same name or number.
#[derive(Debug, Clone, Copy)]
enum Edit {
    SetField {
        number: u32,
        name: &'static str,
        of: &'static str,
    },
    RemoveField(u32),
    /// Gives a field another name, and keeps the old one as its name in JSON.
    RenameField {
        number: u32,
        name: &'static str,
    },
    SetValue {
        number: u32,
        name: &'static str,
    },
    RemoveValue(u32),
}

fn edits() -> impl Strategy<Value = Edit> {
    prop_oneof![
        4 => (1..3_u32, select(&["a", "b", "c"][..]), prop_oneof![4 => select(&TYPES[..]), 1 => Just("E")])
            .prop_map(|(number, name, of)| Edit::SetField { number, name, of }),
        3 => select(&SIMILAR_TYPES[..]).prop_map(|of| Edit::SetField { number: 3, name: "d", of }),
        1 => (1..3_u32).prop_map(Edit::RemoveField),
        1 => (1..3_u32, select(&["a", "b", "c"][..])).prop_map(|(number, name)| Edit::RenameField { number, name }),
        2 => (1..3_u32, select(&["X", "Y"][..])).prop_map(|(number, name)| Edit::SetValue { number, name }),
        1 => (1..3_u32).prop_map(Edit::RemoveValue),
    ]
}

#[derive(Debug, Clone, Copy)]
struct Field {
    name: &'static str,
    json_name: &'static str,
    of: &'static str,
}

impl Field {
    fn declaration(self, number: u32) -> String {
        let Field { name, json_name, of } = self;
        let rest = format!("{name} = {number} [json_name = '{json_name}'];");
        if of != ENTRIES {
            return format!("{of} {rest}");
        }
        let entry = format!("{}Entry", name.to_uppercase());
        format!("message {entry} {{ int32 key = 1; int32 value = 2; }} repeated {entry} {rest}")
    }
}

/// The fields and the names of the enum's values, by their numbers.
#[derive(Debug, Clone, Default)]
struct File {
    fields: BTreeMap<u32, Field>,
    values: BTreeMap<u32, &'static str>,
}

impl File {
    fn apply(&mut self, edit: Edit) {
        match edit {
            Edit::SetField { number, name, of } => {
                self.set_field(number, Field { name, json_name: name, of })
            }
            Edit::RenameField { number, name } => {
                if let Some(&old) = self.fields.get(&number) {
                    self.set_field(number, Field { name, json_name: old.name, of: old.of });
                }
            }
            Edit::RemoveField(number) => _ = self.fields.remove(&number),
            Edit::SetValue { number, name } => {
                self.values.retain(|_, other| *other != name);
                self.values.insert(number, name);
            }
            Edit::RemoveValue(number) => _ = self.values.remove(&number),
        }
    }

    fn set_field(&mut self, number: u32, field: Field) {
        self.fields.retain(|_, other| other.name != field.name && other.json_name != field.json_name);
        self.fields.insert(number, field);
    }

    fn schema(&self) -> v1::Schema {
        let fields = self.fields.iter().map(|(number, field)| field.declaration(*number));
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

fn entry(of: &MessageDescriptor, key: i32, value: i32) -> Value {
    let mut entry = DynamicMessage::new(of.clone());
    entry.set_field_by_number(1, Value::I32(key));
    entry.set_field_by_number(2, Value::I32(value));
    Value::Message(entry)
}

fn values_of(field: &FieldDescriptor) -> Vec<Value> {
    match field.kind() {
        Kind::Message(_) if field.is_map() => vec![Value::Map([(MapKey::I32(1), Value::I32(2))].into())],
        Kind::Message(of) => vec![Value::List(vec![entry(&of, 1, 2), entry(&of, 1, 3)])],
        _ if field.is_list() => vec![Value::List(vec![Value::String("a".into()), Value::String("b".into())])],
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => [0, 1, i32::MIN, i32::MAX].map(Value::I32).into(),
        Kind::Int64 | Kind::Sint64 => [1, i64::MIN, i64::MAX].map(Value::I64).into(),
        Kind::Uint32 | Kind::Fixed32 => [1, u32::MAX].map(Value::U32).into(),
        Kind::Uint64 => [1, u64::MAX].map(Value::U64).into(),
        Kind::Bool => vec![Value::Bool(true)],
        Kind::Enum(of) => of.values().skip(1).map(|value| Value::EnumNumber(value.number())).collect(),
        Kind::String => ["", "a"].map(|text| Value::String(text.into())).into(),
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
        Value::Message(entry) => entry.fields().map(|(_, part)| content(part)).collect(),
        Value::Map(entries) => {
            entries.iter().map(|(key, value)| content(&key.clone().into()) + &content(value)).collect()
        }
        other => panic!("{other:?}"),
    }
}

fn symbol(field: &FieldDescriptor, value: &Value) -> Option<String> {
    Some(field.kind().as_enum()?.get_value(value.as_enum_number()?)?.name().to_owned())
}

/// Whether a number belongs to the same field in the first and the last of these versions. A rename keeps the
/// old name in JSON. After a field's removal, only its name tells that it has returned.
fn is_same_field(versions: &[File], number: u32) -> bool {
    let field_in = |file: &File| file.fields.get(&number).copied();
    let Some(first) = field_in(&versions[0]) else { return false };
    let mut later: Option<Field> = None;
    for field in versions.iter().rev().map_while(field_in) {
        let follows = |later: Field| {
            later.name == field.name || [field.name, field.json_name].contains(&later.json_name)
        };
        if !later.is_none_or(follows) {
            return false;
        }
        if field.name == first.name {
            return true;
        }
        later = Some(field);
    }
    false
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
        if field.supports_presence() {
            assert!(read.has_field(&field), "{value:?} of {} is read as not set", written.name());
        }
        if let Some((taken, meant)) = symbol(&field, &taken).zip(symbol(written, &value)) {
            assert_eq!(taken, meant);
        }
    }
}

proptest! {
    #![proptest_config(seeded(150))]

    #[test]
    fn a_closed_enum_has_all_values_that_it_can_meet(
        level in select(&LEVELS[..]),
        field in select(vec!["optional E e = 1;", "extensions 1; extend M { optional E e = 1; }"]),
        enums in prop::collection::vec(prop::sample::subsequence(vec!["X = 1;", "Y = 2;"], 0..=2), 4),
    ) {
        let mut history = History::new(level);
        for values in enums {
            let text = format!("syntax = 'proto2'; message M {{ {field} }} enum E {{ OK = 0; {} }}", values.concat());
            history.offer(values, v1::Schema { text, ..proto("") });
        }
        for (writer, reader) in history.pairs() {
            let [written, known] = [writer, reader].map(|index| &history.versions[index]);
            assert!(written.iter().all(|value| known.contains(value)), "{known:?} reads {written:?}");
        }
    }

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
