//! Generates the API reference `docs/reference/api.md` from the comments of the public protos.

mod markdown;

use markdown::{cell, paragraphs};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet,
    ServiceDescriptorProto,
};
use std::collections::BTreeMap;
use std::error::Error;

/// The path of the generated page.
const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/api.md");
/// The package of the public API.
const PACKAGE: &str = "thalweg.v1";

const INTRODUCTION: &str = "# API reference

This page is generated from the comments of the [protos](../../proto/thalweg/v1); do not edit it.
The [examples](../../examples/README.md) show the calls in five languages.
";

// The numbers of fields in `descriptor.proto`. A path of such numbers and of indexes identifies a comment.
const FILE_PACKAGE: i32 = 2;
const FILE_MESSAGE: i32 = 4;
const FILE_ENUM: i32 = 5;
const FILE_SERVICE: i32 = 6;
const MESSAGE_FIELD: i32 = 2;
const MESSAGE_MESSAGE: i32 = 3;
const MESSAGE_ENUM: i32 = 4;
const MESSAGE_ONEOF: i32 = 8;
const ENUM_VALUE: i32 = 2;
const SERVICE_METHOD: i32 = 2;

/// Writes the page.
pub fn write() -> Result<(), Box<dyn Error>> {
    Ok(std::fs::write(PAGE, page(&compile(crate::PROTOS.as_ref(), crate::FILES)?))?)
}

fn compile(directory: &std::path::Path, files: &[&str]) -> Result<FileDescriptorSet, protox::Error> {
    Ok(protox::Compiler::new([directory])?.include_source_info(true).open_files(files)?.file_descriptor_set())
}

fn page(protos: &FileDescriptorSet) -> String {
    let mut page = INTRODUCTION.to_owned();
    let mut sections = Sections::default();
    for file in protos.file.iter().filter(|file| file.package() == PACKAGE) {
        page += &paragraphs(Place { file, path: vec![FILE_PACKAGE] }.comment());
        let root = Place { file, path: Vec::new() };
        for (place, service) in root.children(FILE_SERVICE, &file.service) {
            sections.add_service(&place, service);
        }
        for (place, message) in root.children(FILE_MESSAGE, &file.message_type) {
            sections.add_message(&place, "", message);
        }
        for (place, enumeration) in root.children(FILE_ENUM, &file.enum_type) {
            sections.add_enum(&place, "", enumeration);
        }
    }
    let Sections { overview, services, messages, enums } = sections;
    let join = |parts: BTreeMap<String, String>| parts.into_values().collect::<String>();
    page += &format!("\n| service | RPCs |\n|---|---|\n{}", join(overview));
    page += "\nThe [messages](#messages) and [enums](#enums) follow the services, in alphabetical order.\n";
    for (title, parts) in [("Services", services), ("Messages", messages), ("Enums", enums)] {
        page += &format!("\n## {title}\n{}", join(parts));
    }
    page
}

/// The position of a definition in a proto file.
struct Place<'a> {
    file: &'a FileDescriptorProto,
    path: Vec<i32>,
}

impl<'a> Place<'a> {
    /// Returns each of `items`, which are the descriptor's field `number`, with its place.
    fn children<T>(&self, number: i32, items: &'a [T]) -> impl Iterator<Item = (Self, &'a T)> {
        (0..).zip(items).map(move |(index, item)| {
            (Self { file: self.file, path: [&self.path[..], &[number, index]].concat() }, item)
        })
    }

    /// Returns the comment above the definition.
    fn comment(&self) -> &'a str {
        let mut locations = self.file.source_code_info.iter().flat_map(|info| &info.location);
        locations.find(|location| location.path == self.path).map_or("", |found| found.leading_comments())
    }
}

/// The parts of the page, by the name of the definition.
#[derive(Default)]
struct Sections {
    /// One table row for each service.
    overview: BTreeMap<String, String>,
    services: BTreeMap<String, String>,
    messages: BTreeMap<String, String>,
    enums: BTreeMap<String, String>,
}

impl Sections {
    fn add_service(&mut self, place: &Place, service: &ServiceDescriptorProto) {
        let (name, file) = (service.name(), place.file.name());
        let mut text = format!("\n### {name}\n{}", paragraphs(place.comment()));
        text += &format!("\nSource: [{file}](../../proto/{file})\n");
        let mut links = Vec::new();
        for (place, method) in place.children(SERVICE_METHOD, &service.method) {
            let heading = format!("{name}.{}", method.name());
            let stream = |streams| if streams { "stream of " } else { "" };
            text += &format!(
                "\n#### {heading}\n\nRequest: {}{}. Response: {}{}.\n{}",
                stream(method.client_streaming()),
                type_link(method.input_type()),
                stream(method.server_streaming()),
                type_link(method.output_type()),
                paragraphs(place.comment()),
            );
            links.push(link(method.name(), &heading));
        }
        self.overview.insert(name.to_owned(), format!("| {} | {} |\n", link(name, name), links.join(", ")));
        self.services.insert(name.to_owned(), text);
    }

    /// Adds a message and the definitions in it. `scope` is the prefix of a nested message's name.
    fn add_message(&mut self, place: &Place, scope: &str, message: &DescriptorProto) {
        let name = format!("{scope}{}", message.name());
        let mut text = format!("\n### {name}\n{}", paragraphs(place.comment()));
        text += match message.field.is_empty() {
            true => "\nThis message has no fields.\n",
            false => "\n| field | number | type | description |\n|---|---|---|---|\n",
        };
        for (place, field) in place.children(MESSAGE_FIELD, &message.field) {
            let (kind, comment) = (field_type(message, field), cell(place.comment()));
            text += &format!("| `{}` | {} | {kind} | {comment} |\n", field.name(), field.number());
        }
        for (index, (place, oneof)) in (0..).zip(place.children(MESSAGE_ONEOF, &message.oneof_decl)) {
            // The compiler also makes a oneof for each `optional` field.
            let members: Vec<_> = (message.field.iter())
                .filter(|field| field.oneof_index == Some(index) && !field.proto3_optional())
                .map(|field| format!("`{}`", field.name()))
                .collect();
            if !members.is_empty() {
                let (members, comment) = (members.join(", "), cell(place.comment()));
                text += &format!("\nOneof `{}`: {comment} At most one of {members} is set.\n", oneof.name());
            }
        }
        let scope = format!("{name}.");
        for (place, nested) in place.children(MESSAGE_MESSAGE, &message.nested_type) {
            if !is_map_entry(nested) {
                self.add_message(&place, &scope, nested);
            }
        }
        for (place, nested) in place.children(MESSAGE_ENUM, &message.enum_type) {
            self.add_enum(&place, &scope, nested);
        }
        self.messages.insert(name, text);
    }

    fn add_enum(&mut self, place: &Place, scope: &str, enumeration: &EnumDescriptorProto) {
        let name = format!("{scope}{}", enumeration.name());
        let mut text = format!("\n### {name}\n{}", paragraphs(place.comment()));
        text += "\n| value | number | description |\n|---|---|---|\n";
        for (place, value) in place.children(ENUM_VALUE, &enumeration.value) {
            text += &format!("| `{}` | {} | {} |\n", value.name(), value.number(), cell(place.comment()));
        }
        self.enums.insert(name, text);
    }
}

fn is_map_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|options| options.map_entry())
}

/// Returns the type of a field of `message`, with its label.
fn field_type(message: &DescriptorProto, field: &FieldDescriptorProto) -> String {
    let entry = message.nested_type.iter().find(|nested| {
        is_map_entry(nested) && field.type_name().ends_with(&format!(".{}.{}", message.name(), nested.name()))
    });
    match entry.map(|entry| &entry.field[..]) {
        Some([key, value]) => format!("map from {} to {}", value_type(key), value_type(value)),
        _ if field.label() == Label::Repeated => format!("repeated {}", value_type(field)),
        _ if field.proto3_optional() => format!("optional {}", value_type(field)),
        _ => value_type(field),
    }
}

fn value_type(field: &FieldDescriptorProto) -> String {
    match field.r#type() {
        Type::Message | Type::Enum => type_link(field.type_name()),
        scalar => scalar.as_str_name().trim_start_matches("TYPE_").to_lowercase(),
    }
}

/// Returns a link to the section of a message or an enum. A type of another package has no section.
fn type_link(full_name: &str) -> String {
    match full_name.strip_prefix(&format!(".{PACKAGE}.")) {
        Some(name) => link(name, name),
        None => format!("`{}`", full_name.trim_start_matches('.')),
    }
}

fn link(text: &str, heading: &str) -> String {
    format!("[{text}](#{})", heading.replace('.', "").to_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn current_page() -> String {
        page(&compile(crate::PROTOS.as_ref(), crate::FILES).unwrap())
    }

    #[test]
    fn the_committed_page_matches_the_protos() {
        assert!(
            std::fs::read_to_string(PAGE).unwrap_or_default() == current_page(),
            "docs/reference/api.md is out of date: run `cargo run -p thalweg-proto-generator`"
        );
    }

    /// If two headings had the same anchor, links to the second one would lead to the first.
    #[test]
    fn each_heading_has_its_own_anchor() {
        let mut anchors = BTreeSet::new();
        for heading in current_page().lines().filter(|line| line.starts_with('#')) {
            assert!(anchors.insert(link("", heading.trim_start_matches(['#', ' ']))), "{heading}");
        }
    }

    #[test]
    fn the_page_shows_every_kind_of_definition() {
        let proto = r#"
            syntax = "proto3";
            package thalweg.v1;
            service Shop {
              // Sells <b>.
              rpc Sell(stream Order) returns (Order.Line);
            }
            message Order {
              message Line {}
              enum State {
                // Not set.
                STATE_UNSPECIFIED = 0;
              }
              // A | B.
              optional int64 id = 1;
              repeated Line lines = 2;
              map<string, State> states = 3;
              // The payment.
              oneof payment {
                string card = 4;
                bool cash = 5;
              }
            }"#;
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("shop.proto"), proto).unwrap();
        let page = page(&compile(directory.path(), &["shop.proto"]).unwrap());
        for line in [
            "| [Shop](#shop) | [Sell](#shopsell) |",
            "Request: stream of [Order](#order). Response: [Order.Line](#orderline).",
            r"Sells \<b\>.",
            r"| `id` | 1 | optional int64 | A \| B. |",
            "| `lines` | 2 | repeated [Order.Line](#orderline) |  |",
            "| `states` | 3 | map from string to [Order.State](#orderstate) |  |",
            "Oneof `payment`: The payment. At most one of `card`, `cash` is set.",
            "### Order.Line",
            "| `STATE_UNSPECIFIED` | 0 | Not set. |",
        ] {
            assert!(page.lines().any(|found| found == line), "{line} is not in {page}");
        }
        assert!(!page.contains("StatesEntry") && !page.contains("`_id`"), "{page}");
    }
}
