//! [`ProtoSource`]: one file after parsing, before its names and options are resolved.

use super::declarations::{self, for_each, list_of, text_of};
use super::options::{UsedOptions, check_readable};
use super::{OWN_NAME, limits, names, text};
use crate::invalid;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, Value};
use prost_types::FileDescriptorProto;
use protox::file::File;
use std::collections::{HashMap, HashSet};
use std::fmt::Debug;
use thalweg_proto::ApiError;

/// With more declarations, errors about names and types have no line numbers. The library searches all declarations
/// for each error and each option.
const MAX_DECLARATIONS_WITH_LINES: usize = 1_000;
/// The options that decide how records are encoded, or which declarations are valid.
const ESSENTIAL_OPTIONS: [&str; 3] = ["allow_alias", "map_entry", "packed"];
/// The options of `confluent/meta.proto`. They have the scales of decimals, and the tags for the rules of clients.
const CONFLUENT_OPTIONS: [&str; 5] = [
    "confluent.file_meta",
    "confluent.message_meta",
    "confluent.field_meta",
    "confluent.enum_meta",
    "confluent.enum_value_meta",
];

#[derive(Debug, Clone)]
pub(super) struct Import {
    pub(super) path: String,
    pub(super) is_public: bool,
}

pub(super) struct ProtoSource {
    /// The descriptor, without its imports and its line numbers.
    file: DynamicMessage,
    /// An encoded descriptor that has only the line numbers.
    lines: Vec<u8>,
    pub(super) imports: Vec<Import>,
}

impl ProtoSource {
    /// Parses the text of a file, or its descriptor in base64.
    pub(super) fn parse(name: &str, text: &str) -> Result<ProtoSource, ApiError> {
        match encoded_descriptor(text) {
            Some(encoded) => ProtoSource::from_descriptor(name, &encoded),
            None => ProtoSource::from_text(name, text),
        }
    }

    fn from_text(name: &str, text: &str) -> Result<ProtoSource, ApiError> {
        if text::has_edition(text) {
            return Err(no_editions());
        }
        let text::Respelled { text, reserved_names } = text::respell(text)?;
        let mut parsed = FileDescriptorProto::from(File::from_source(name, &text).map_err(with_line)?);
        let lines =
            FileDescriptorProto { source_code_info: parsed.source_code_info.take(), ..Default::default() };
        let mut file = declarations::decode(&parsed.encode_to_vec())?;
        let has_lines = limits::check_file(&file, true)? <= MAX_DECLARATIONS_WITH_LINES;
        let lines = if has_lines { lines.encode_to_vec() } else { Vec::new() };
        restore_reserved_names(&mut file, &reserved_names);
        Ok(ProtoSource { lines, ..ProtoSource::new(file) })
    }

    fn from_descriptor(name: &str, encoded: &[u8]) -> Result<ProtoSource, ApiError> {
        let mut file = declarations::decode(encoded)?;
        // The library panics on a syntax that it does not know.
        match text_of(&file, "syntax").as_deref() {
            None | Some("proto2" | "proto3") => {}
            Some("") => file.clear_field_by_name("syntax"),
            Some(_) => return Err(no_editions()),
        }
        file.clear_field_by_name("source_code_info");
        file.set_field_by_name("name", Value::String(name.to_owned()));
        limits::check_file(&file, false)?;
        Ok(ProtoSource::new(file))
    }

    fn new(mut file: DynamicMessage) -> ProtoSource {
        names::add_suffixes(&mut file);
        let imports = take_imports(&mut file);
        ProtoSource { file, lines: Vec::new(), imports }
    }

    /// One of Confluent's options that the file uses and cannot define itself.
    pub(super) fn confluent_option(&mut self) -> Option<String> {
        let is_confluent = |name: &String| CONFLUENT_OPTIONS.contains(&name.as_str());
        let mut found = None;
        for_each(&mut self.file, |options| {
            if found.is_none() {
                let options = list_of(options, "uninterpreted_option").into_iter().flatten();
                found = options.filter_map(|option| option_name(option)).find(is_confluent);
            }
        });
        let package = text_of(&self.file, "package").unwrap_or_default();
        let defines_options = package.ends_with("confluent") && self.file.has_field_by_name("extension");
        if defines_options { None } else { found }
    }

    /// Removes the options that mean nothing for records. Returns whether there were any.
    pub(super) fn drop_annotations(&mut self) -> bool {
        let is_needed =
            |name: String| ESSENTIAL_OPTIONS.iter().chain(&CONFLUENT_OPTIONS).any(|one| *one == name);
        let mut has_dropped = false;
        for_each(&mut self.file, |options| {
            if let Some(options) = list_of(options, "uninterpreted_option") {
                let before = options.len();
                options.retain(|option| option_name(option).is_some_and(is_needed));
                has_dropped |= options.len() < before;
            }
        });
        has_dropped
    }

    /// Checks that the library can resolve the file's options. Call it before [`add_to`](Self::add_to).
    pub(super) fn check_options(&self, pool: &DescriptorPool, visible: &[String]) -> Result<(), ApiError> {
        let mut file = self.file.clone();
        let used = UsedOptions::take_from(&mut file);
        if used.is_empty() {
            return Ok(());
        }
        let mut declares_options = text_of(&file, "package").as_deref() == Some("google.protobuf");
        for_each(&mut file, |scope| declares_options |= scope.has_field_by_name("extension"));
        let mut declared = pool.clone();
        if declares_options {
            ProtoSource { file, lines: self.lines.clone(), imports: Vec::new() }
                .add_to(&mut declared, visible)?;
        }
        used.check(&declared)
    }

    /// Resolves the file's names among the `visible` files of the pool. After an error, the pool must not be used.
    pub(super) fn add_to(&self, pool: &mut DescriptorPool, visible: &[String]) -> Result<(), ApiError> {
        let imports = FileDescriptorProto { dependency: visible.to_vec(), ..Default::default() };
        // Messages in a row are merged.
        let encoded = [&self.file.encode_to_vec()[..], &imports.encode_to_vec(), &self.lines].concat();
        pool.decode_file_descriptor_proto(&encoded[..]).map_err(with_line)?;
        match pool.get_file_by_name(&text_of(&self.file, "name").unwrap_or_default()) {
            Some(file) if pool.all_extensions().len() > 0 => check_readable(&file),
            _ => Ok(()),
        }
    }
}

/// The bytes of a text in base64. The text of a file never is one, because each statement has other characters.
pub(super) fn encoded_descriptor(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text.trim()).ok()
}

fn restore_reserved_names(file: &mut DynamicMessage, by_placeholder: &HashMap<String, String>) {
    for_each(file, |declaration| {
        for name in list_of(declaration, "reserved_name").into_iter().flatten() {
            if let Some(original) = name.as_str().and_then(|name| by_placeholder.get(name)) {
                *name = Value::String(original.clone());
            }
        }
    });
}

/// Removes the imports from a descriptor. Returns each once.
fn take_imports(file: &mut DynamicMessage) -> Vec<Import> {
    let [paths, public, _] = ["dependency", "public_dependency", "weak_dependency"]
        .map(|field| list_of(file, field).map(std::mem::take).unwrap_or_default());
    let public: HashSet<_> = public.iter().filter_map(Value::as_i32).collect();
    let mut seen = HashSet::new();
    let paths = (0..).zip(paths.iter().filter_map(Value::as_str)).filter(|(_, path)| seen.insert(*path));
    paths.map(|(index, path)| Import { path: path.to_owned(), is_public: public.contains(&index) }).collect()
}

/// Replaces the imports of a descriptor.
pub(super) fn set_imports(file: &mut DynamicMessage, imports: &[Import]) {
    let paths = imports.iter().map(|import| Value::String(import.path.clone()));
    let public =
        (0..).zip(imports).filter(|(_, import)| import.is_public).map(|(index, _)| Value::I32(index));
    file.set_field_by_name("dependency", Value::List(paths.collect()));
    file.set_field_by_name("public_dependency", Value::List(public.collect()));
}

/// The first part of the name of an `UninterpretedOption`.
fn option_name(option: &Value) -> Option<String> {
    let parts = option.as_message()?.get_field_by_name("name")?;
    let name = text_of(parts.as_list()?.first()?.as_message()?, "name_part")?;
    Some(name.trim_start_matches('.').to_owned())
}

fn no_editions() -> ApiError {
    invalid("editions are not supported; use proto2 or proto3")
}

/// The error of a library. Its debug form has the file, the line and the column.
fn with_line(error: impl Debug) -> ApiError {
    let error = format!("{error:?}");
    match error.strip_prefix(OWN_NAME).and_then(|rest| rest.strip_prefix(':')) {
        Some(rest) if rest.starts_with(' ') => invalid(rest.trim_start()),
        Some(rest) => invalid(format!("line {rest}")),
        None => invalid(error),
    }
}
