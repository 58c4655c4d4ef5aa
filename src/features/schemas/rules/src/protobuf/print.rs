//! Prints a descriptor as the text of a file.

use super::Linked;
use super::names::{declared, declared_json_name, json_name};
use crate::invalid;
use prost_reflect::{
    Cardinality, DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, Kind,
    MessageDescriptor, ServiceDescriptor, Syntax, Value,
};
use prost_types::FieldDescriptorProto;
use prost_types::field_descriptor_proto::Type;
use std::collections::HashSet;
use std::fmt::Write;
use thalweg_proto::ApiError;

/// The most bytes of the result. Full names make it longer than its source.
const MAX_BYTES: usize = 16 << 20;
/// The highest number of a field.
const MAX_FIELD: u32 = (1 << 29) - 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    /// The text gives the same descriptor again. The entries of maps keep their places among the nested messages,
    /// because some clients count them in the index of a message.
    Exact,
    /// The same with sorted imports, options, fields and values. Messages and maps are never sorted.
    Normal,
}

pub(super) fn print(linked: &Linked, style: Style) -> Result<String, ApiError> {
    let mut printer = Printer { out: String::new(), indent: 0, style, syntax: linked.file.syntax() };
    printer.file(linked);
    match printer.out.len() {
        0..=MAX_BYTES => Ok(printer.out),
        _ => Err(invalid("the schema uses too many long names")),
    }
}

struct Printer {
    out: String,
    indent: usize,
    style: Style,
    syntax: Syntax,
}

/// A field of a message, or an extension.
struct Field<'a> {
    proto: &'a FieldDescriptorProto,
    kind: Kind,
    label: &'static str,
    options: DynamicMessage,
}

impl Printer {
    fn line(&mut self, text: std::fmt::Arguments<'_>) {
        if self.out.len() <= MAX_BYTES {
            let _ = writeln!(self.out, "{:1$}{text}", "", 2 * self.indent);
        }
    }

    fn block(&mut self, head: std::fmt::Arguments<'_>, content: impl FnOnce(&mut Self)) {
        if self.indent == 0 {
            self.out.push('\n');
        }
        self.line(format_args!("{head} {{"));
        self.indent += 1;
        content(self);
        self.indent -= 1;
        self.line(format_args!("}}"));
    }

    fn in_order<T, K: Ord>(&self, items: impl Iterator<Item = T>, key: impl FnMut(&T) -> K) -> Vec<T> {
        let mut items = Vec::from_iter(items);
        if self.style == Style::Normal {
            items.sort_by_cached_key(key);
        }
        items
    }

    fn file(&mut self, Linked { file, imports, .. }: &Linked) {
        let syntax = if self.syntax == Syntax::Proto2 { "proto2" } else { "proto3" };
        self.line(format_args!("syntax = \"{syntax}\";"));
        if !file.package_name().is_empty() {
            self.line(format_args!("package {};", file.package_name()));
        }
        for import in self.in_order(imports.iter(), |import| import.path.clone()) {
            let public = if import.is_public { "public " } else { "" };
            self.line(format_args!("import {public}{};", quoted(import.path.as_bytes())));
        }
        self.options(&file.options());
        let groups = groups(file.extensions().map(|one| (one.is_group(), one.kind())));
        file.messages().filter(|one| !groups.contains(one.full_name())).for_each(|one| self.message(&one));
        file.enums().for_each(|one| self.enumeration(&one));
        file.extensions().for_each(|one| self.extension(&one));
        file.services().for_each(|one| self.service(&one));
    }

    fn message(&mut self, message: &MessageDescriptor) {
        self.block(format_args!("message {}", message.name()), |printer| printer.content(message));
    }

    fn content(&mut self, message: &MessageDescriptor) {
        self.options(&message.options());
        let declared = message.descriptor_proto().field.iter();
        let fields = declared.filter_map(|field| message.get_field(field.number().cast_unsigned()));
        let fields =
            self.in_order(fields, |one| if one.is_map() || one.is_group() { u32::MAX } else { one.number() });
        let extensions = message.child_extensions().map(|one| (one.is_group(), one.kind()));
        let groups = groups(fields.iter().map(|one| (one.is_group(), one.kind())).chain(extensions));
        let is_written_out =
            |one: &MessageDescriptor| !one.is_map_entry() && !groups.contains(one.full_name());
        let (mut nested, mut oneofs) = (message.child_messages().peekable(), HashSet::new());
        for field in &fields {
            if let Kind::Message(entry) = field.kind()
                && !is_written_out(&entry)
            {
                while let Some(before) = nested.next_if(|one| one.path() < entry.path()) {
                    Some(before).filter(is_written_out).inspect(|one| self.message(one));
                }
            }
            match field.containing_oneof().filter(|oneof| !oneof.is_synthetic()) {
                None => self.field(Field::of(field, self.syntax)),
                Some(oneof) if oneofs.insert(oneof.name().to_owned()) => {
                    self.block(format_args!("oneof {}", oneof.name()), |printer| {
                        printer.options(&oneof.options());
                        for member in printer.in_order(oneof.fields(), FieldDescriptor::number) {
                            printer.field(Field { label: "", ..Field::of(&member, printer.syntax) });
                        }
                    });
                }
                Some(_) => {}
            }
        }
        nested.filter(is_written_out).for_each(|one| self.message(&one));
        message.child_enums().for_each(|one| self.enumeration(&one));
        message.child_extensions().for_each(|one| self.extension(&one));
        let inclusive = |range: std::ops::Range<u32>| {
            (range.start.into(), range.end.saturating_sub(1).min(MAX_FIELD).into())
        };
        self.ranges("extensions", message.extension_ranges().map(inclusive));
        self.ranges("reserved", message.reserved_ranges().map(inclusive));
        self.reserved_names(message.reserved_names());
    }

    fn field(&mut self, Field { proto, kind, label, options }: Field<'_>) {
        let mut all = Vec::new();
        if let Some(default) = &proto.default_value {
            all.push(match kind {
                Kind::String => format!("default = {}", quoted(default.as_bytes())),
                // The descriptor has them with escapes.
                Kind::Bytes => format!("default = \"{default}\""),
                Kind::Float | Kind::Double => default
                    .parse()
                    .map_or(format!("default = {default}"), |number| format!("default = {}", float(number))),
                _ => format!("default = {default}"),
            });
        }
        let name = declared(proto.name());
        let in_json = declared_json_name(proto.name(), proto.json_name());
        if in_json != json_name(name) {
            all.push(format!("json_name = {}", quoted(in_json.as_bytes())));
        }
        all.extend(assignments(&options));
        let number = proto.number();
        let options = in_brackets(&all);
        match kind {
            Kind::Message(group) if proto.r#type() == Type::Group => {
                let head = format!("{label}group {} = {number}{options}", group.name());
                self.block(format_args!("{head}"), |printer| printer.content(&group));
            }
            Kind::Message(entry) if entry.is_map_entry() => {
                let [key, value] =
                    [1, 2].map(|number| entry.get_field(number).map(|one| type_name(&one.kind())));
                let [key, value] = [key, value].map(Option::unwrap_or_default);
                self.line(format_args!("map<{key}, {value}> {name} = {number}{options};"));
            }
            kind => self.line(format_args!("{label}{} {name} = {number}{options};", type_name(&kind))),
        }
    }

    fn enumeration(&mut self, of: &EnumDescriptor) {
        self.block(format_args!("enum {}", of.name()), |printer| {
            printer.options(&of.options());
            // The first value is the default, so it stays the first.
            let values = of.enum_descriptor_proto().value.iter().enumerate();
            for (_, value) in printer.in_order(values, |(index, value)| (*index > 0, value.number())) {
                let options = of.get_value_by_name(value.name()).map(|value| assignments(&value.options()));
                let options = in_brackets(&options.unwrap_or_default());
                printer.line(format_args!("{} = {}{options};", declared(value.name()), value.number()));
            }
            printer.ranges(
                "reserved",
                of.reserved_ranges().map(|range| ((*range.start()).into(), (*range.end()).into())),
            );
            printer.reserved_names(of.reserved_names());
        });
    }

    fn extension(&mut self, of: &ExtensionDescriptor) {
        let proto = of.field_descriptor_proto();
        let field = Field {
            proto,
            kind: of.kind(),
            label: label(proto, of.cardinality(), self.syntax),
            options: of.options(),
        };
        self.block(format_args!("extend .{}", of.containing_message().full_name()), |printer| {
            printer.field(field)
        });
    }

    fn service(&mut self, of: &ServiceDescriptor) {
        self.block(format_args!("service {}", of.name()), |printer| {
            printer.options(&of.options());
            for method in of.methods() {
                let sides = [
                    (method.is_client_streaming(), method.input()),
                    (method.is_server_streaming(), method.output()),
                ];
                let [input, output] = sides.map(|(streams, of)| {
                    format!("{}.{}", if streams { "stream " } else { "" }, of.full_name())
                });
                let head = format!("rpc {}({input}) returns ({output})", method.name());
                printer.block(format_args!("{head}"), |printer| printer.options(&method.options()));
            }
        });
    }

    fn options(&mut self, options: &DynamicMessage) {
        assignments(options).iter().for_each(|option| self.line(format_args!("option {option};")));
    }

    fn ranges(&mut self, word: &str, ranges: impl Iterator<Item = (i64, i64)>) {
        for (first, last) in self.in_order(ranges, |range| *range) {
            match first == last {
                true => self.line(format_args!("{word} {first};")),
                false => self.line(format_args!("{word} {first} to {last};")),
            }
        }
    }

    fn reserved_names<'a>(&mut self, names: impl Iterator<Item = &'a str>) {
        for name in self.in_order(names, |name| *name) {
            self.line(format_args!("reserved {};", quoted(name.as_bytes())));
        }
    }
}

impl Field<'_> {
    fn of(field: &FieldDescriptor, syntax: Syntax) -> Field<'_> {
        let proto = field.field_descriptor_proto();
        Field {
            proto,
            kind: field.kind(),
            label: label(proto, field.cardinality(), syntax),
            options: field.options(),
        }
    }
}

/// The label of a field outside of a oneof, with a space. Empty if its text has none.
pub(super) fn label(field: &FieldDescriptorProto, cardinality: Cardinality, syntax: Syntax) -> &'static str {
    match cardinality {
        Cardinality::Repeated => "repeated ",
        Cardinality::Required => "required ",
        Cardinality::Optional if syntax == Syntax::Proto2 || field.proto3_optional() => "optional ",
        Cardinality::Optional => "",
    }
}

/// The full names of the messages that are groups. Their fields have their text.
fn groups(fields: impl Iterator<Item = (bool, Kind)>) -> HashSet<String> {
    fields
        .filter_map(|(is_group, kind)| Some(kind.as_message().filter(|_| is_group)?.full_name().to_owned()))
        .collect()
}

pub(super) fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(of) => format!(".{}", of.full_name()),
        Kind::Enum(of) => format!(".{}", of.full_name()),
        // The debug form of a scalar is its name.
        scalar => format!("{scalar:?}"),
    }
}

/// Each option as `name = value`, in the order of their numbers.
fn assignments(options: &DynamicMessage) -> Vec<String> {
    let own = options.fields().map(|(field, value)| (declared(field.name()).to_owned(), field.kind(), value));
    let custom =
        options.extensions().map(|(field, value)| (format!("({})", field.full_name()), field.kind(), value));
    let mut all = Vec::new();
    for (name, kind, value) in own.chain(custom) {
        let values = value.as_list().unwrap_or(std::slice::from_ref(value));
        all.extend(values.iter().map(|value| format!("{name} = {}", constant(&kind, value))));
    }
    all
}

/// A value in the text format. Unlike the library's, it has the entries of maps in a fixed order.
pub(super) fn constant(kind: &Kind, value: &Value) -> String {
    match value {
        Value::Bool(value) => value.to_string(),
        Value::I32(value) => value.to_string(),
        Value::I64(value) => value.to_string(),
        Value::U32(value) => value.to_string(),
        Value::U64(value) => value.to_string(),
        Value::F32(value) => float(f64::from(*value)),
        Value::F64(value) => float(*value),
        Value::String(text) => quoted(text.as_bytes()),
        Value::Bytes(bytes) => quoted(bytes),
        Value::EnumNumber(number) => {
            let known = kind.as_enum().and_then(|of| of.get_value(*number));
            known.map_or(number.to_string(), |value| declared(value.name()).to_owned())
        }
        Value::List(values) => {
            format!("[{}]", Vec::from_iter(values.iter().map(|one| constant(kind, one))).join(", "))
        }
        Value::Map(entries) => {
            let of_value =
                kind.as_message().and_then(|entry| entry.get_field(2)).map_or(Kind::Bytes, |one| one.kind());
            let mut entries = Vec::from_iter(entries.iter().map(|(key, value)| {
                format!(
                    "{{ key: {} value: {} }}",
                    constant(kind, &key.clone().into()),
                    constant(&of_value, value)
                )
            }));
            entries.sort_unstable();
            format!("[{}]", entries.join(", "))
        }
        Value::Message(message) => {
            let own = message
                .fields()
                .map(|(field, value)| (declared(field.name()).to_owned(), field.kind(), value));
            let custom = message
                .extensions()
                .map(|(field, value)| (format!("[{}]", field.full_name()), field.kind(), value));
            let fields =
                own.chain(custom).map(|(name, kind, value)| format!(" {name}: {}", constant(&kind, value)));
            format!("{{{} }}", String::from_iter(fields))
        }
    }
}

fn float(number: f64) -> String {
    format!("{number:?}").to_ascii_lowercase()
}

fn in_brackets(options: &[String]) -> String {
    if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) }
}

/// A string constant. Text stays readable.
fn quoted(bytes: &[u8]) -> String {
    let mut out = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for one in chunk.valid().chars() {
            let _ = match one {
                '"' | '\\' => write!(out, "\\{one}"),
                _ if one.is_ascii_control() => write!(out, "\\{:03o}", u32::from(one)),
                _ => out.write_char(one),
            };
        }
        chunk.invalid().iter().for_each(|byte| _ = write!(out, "\\{byte:03o}"));
    }
    out + "\""
}
