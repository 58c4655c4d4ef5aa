//! Protobuf schemas. Clients send either the text of a file, or its `FileDescriptorProto` in base64.

mod compare;
mod data;
mod known_files;
mod limits;
mod print;

pub(crate) use compare::compare;
pub(crate) use data::Codec;

use crate::invalid;
use crate::parsed::{Forms, Referenced};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use print::{Style, print};
use prost::Message;
use prost_reflect::FileDescriptor;
use prost_types::FileDescriptorProto;
use prost_types::field_descriptor_proto::Label;
use protox::file::{File, FileResolver, GoogleFileResolver};
use protox::{Compiler, Error};
use std::collections::{HashMap, HashSet};
use thalweg_proto::ApiError;

/// The name of the file that is being parsed, as in Confluent's registry.
const OWN_NAME: &str = "default";

pub(crate) fn parse(text: &str, referenced: &[Referenced<'_>]) -> Result<(FileDescriptor, Forms), ApiError> {
    let (mut file, mut stored) = (compile(text, referenced)?, text.to_owned());
    let is_generated = encoded_descriptor(text).is_some();
    if is_generated {
        stored = print(&file, Style::Exact)?;
        // A descriptor can have what no text can say.
        file = compile(&stored, referenced)?;
    }
    let (exact, normal) = (print(&file, Style::Exact)?, print(&file, Style::Normal)?);
    Ok((file, Forms { stored, exact, normal, inlined: None, is_generated }))
}

/// The paths of the files that a file imports, apart from those that need no reference.
pub(crate) fn imports(text: &str) -> Vec<String> {
    let file = limits::from_text(OWN_NAME, text).ok();
    let paths = file.iter().flat_map(|file| &file.file_descriptor_proto().dependency);
    paths.filter(|path| Files(HashMap::new()).open_file(path).is_err()).cloned().collect()
}

/// The descriptor in base64 of the file with maps in the place of their entries, if it has such entries. Karapace stores the
/// maps of generated code so.
pub(crate) fn with_maps(file: &FileDescriptor) -> Option<String> {
    let (original, mut changed) = (file.file_descriptor_proto(), file.file_descriptor_proto().clone());
    let mut waiting = Vec::from_iter(&mut changed.message_type);
    while let Some(message) = waiting.pop() {
        let lists = message.field.iter().filter(|field| field.label() == Label::Repeated);
        let listed: HashSet<_> = lists.filter_map(|field| field.type_name().rsplit('.').next()).collect();
        for entry in &mut message.nested_type {
            let fields = entry.field.iter().map(|field| (field.name(), field.number()));
            if entry.name().ends_with("Entry")
                && fields.eq([("key", 1), ("value", 2)])
                && listed.contains(entry.name())
            {
                entry.options.get_or_insert_default().map_entry = Some(true);
            }
        }
        waiting.extend(&mut message.nested_type);
    }
    (changed != *original)
        .then(|| STANDARD.encode(FileDescriptorProto { source_code_info: None, ..changed }.encode_to_vec()))
}

/// The file's descriptor in base64, with its custom options and without its comments.
pub(crate) fn descriptor(file: &FileDescriptor) -> String {
    let encoded = file.encode_to_vec();
    let message = limits::decode(&encoded);
    STANDARD.encode(message.map_or(encoded.clone(), |mut message| {
        message.clear_field_by_name("source_code_info");
        message.encode_to_vec()
    }))
}

/// The bytes of a text in base64. The text of a file never is one, because each statement has other characters.
fn encoded_descriptor(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text.trim()).ok()
}

fn compile(text: &str, referenced: &[Referenced<'_>]) -> Result<FileDescriptor, ApiError> {
    let files = referenced.iter().rev().map(|one| (one.name, one.text)).chain([(OWN_NAME, text)]);
    let files = files.map(|(name, text)| (name.to_owned(), text.to_owned()));
    let mut compiler = Compiler::with_file_resolver(Files(files.collect()));
    // The debug form has the line and the column.
    compiler.open_file(OWN_NAME).map_err(|error| match format!("{error:?}") {
        why if error.is_file_not_found() => {
            invalid(format!("{}; add a reference for it", without_own_name(&why)))
        }
        // The debug form of our own errors has quotes.
        why if why.starts_with('"') => invalid(error),
        why => invalid(without_own_name(&why)),
    })?;
    compiler.descriptor_pool().get_file_by_name(OWN_NAME).ok_or_else(|| invalid("the schema has no file"))
}

fn without_own_name(error: &str) -> String {
    match error.strip_prefix(OWN_NAME).and_then(|rest| rest.strip_prefix(':')) {
        Some(rest) if rest.starts_with(' ') => rest.trim_start().to_owned(),
        Some(rest) => format!("line {rest}"),
        None => error.to_owned(),
    }
}

/// The texts of all files by name. Nothing is read from a disk.
struct Files(HashMap<String, String>);

impl FileResolver for Files {
    fn open_file(&self, name: &str) -> Result<File, Error> {
        let Some(text) = self.0.get(name) else {
            return match known_files::source(name) {
                Some(source) => File::from_source(name, &source),
                None => GoogleFileResolver::new().open_file(name),
            };
        };
        match encoded_descriptor(text) {
            Some(encoded) => limits::from_descriptor(name, &encoded),
            None => limits::from_text(name, text),
        }
    }
}
