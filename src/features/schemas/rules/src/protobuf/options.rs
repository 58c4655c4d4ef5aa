//! Refuses the options on which `prost-reflect` would panic. It finds an option by its name, and later takes the type of
//! its value from the first declaration with its number.

use super::declarations::{self, children, for_each, list_of, text_of};
use crate::invalid;
use prost::Message;
use prost_reflect::{
    DescriptorPool, DynamicMessage, ExtensionDescriptor, FileDescriptor, Kind, MessageDescriptor,
    ReflectMessage,
};
use std::collections::{HashMap, HashSet};
use std::mem::discriminant;
use thalweg_proto::ApiError;

/// The options that a file sets.
#[derive(Default)]
pub(super) struct UsedOptions {
    file_name: String,
    /// The file's package, between dots.
    scope: String,
    /// The names without parentheses.
    fields: HashSet<String>,
    /// The names of extensions, as they are written.
    extensions: HashSet<String>,
    /// Whether a descriptor has custom options. They have only numbers there.
    has_encoded: bool,
}

impl UsedOptions {
    /// Removes the options from a file, apart from those without which its declarations would differ.
    pub(super) fn take_from(file: &mut DynamicMessage) -> UsedOptions {
        let mut used = UsedOptions {
            file_name: text_of(file, "name").unwrap_or_default(),
            scope: format!(".{}.", text_of(file, "package").unwrap_or_default()),
            ..Default::default()
        };
        for_each(file, |options| {
            used.has_encoded |= options.take_unknown_fields().count() > 0;
            if let Some(options) = list_of(options, "uninterpreted_option") {
                options.retain_mut(|option| option.as_message_mut().is_some_and(|option| used.add(option)));
            }
        });
        used
    }

    /// Adds the names in an `UninterpretedOption`. Returns whether declarations depend on it.
    fn add(&mut self, option: &mut DynamicMessage) -> bool {
        let value = text_of(option, "aggregate_value").unwrap_or_default().replace(char::is_whitespace, "");
        let in_brackets = value.split('[').skip(1).filter_map(|rest| rest.split_once(']'));
        self.extensions.extend(in_brackets.map(|(name, _)| format!(".{name}")));
        let mut is_needed = text_of(option, "identifier_value").as_deref() == Some("true");
        for part in children(option, "name") {
            let name = text_of(part, "name_part").unwrap_or_default();
            if part.get_field_by_name("is_extension").and_then(|flag| flag.as_bool()) == Some(true) {
                is_needed = false;
                self.extensions.insert(name);
            } else if !is_needed || !["allow_alias", "map_entry"].contains(&name.as_str()) {
                is_needed = false;
                self.fields.insert(name);
            }
        }
        is_needed
    }

    pub(super) fn is_empty(&self) -> bool {
        self.fields.is_empty() && !self.has_custom()
    }

    fn has_custom(&self) -> bool {
        self.has_encoded || !self.extensions.is_empty()
    }

    /// Whether a name in the file can mean this extension.
    fn has(&self, extension: &ExtensionDescriptor) -> bool {
        let full_name = format!(".{}", extension.full_name());
        let is_own = extension.parent_file().name() == self.file_name;
        let mut splits = full_name.match_indices('.').map(|(at, _)| full_name.split_at(at + 1));
        self.extensions.contains(&full_name)
            || splits.any(|(scope, name)| {
                (is_own || self.scope.starts_with(scope)) && self.extensions.contains(name)
            })
    }

    /// Checks the options against the declarations in a pool.
    pub(super) fn check(&self, pool: &DescriptorPool) -> Result<(), ApiError> {
        for message in pool.all_messages() {
            if is_options(&message) {
                self.check_standard_numbers(&message)?;
            }
            if self.has_custom() {
                self.check_extensions(&message)?;
                check_maps(&message)?;
            }
        }
        Ok(())
    }

    /// Extensions may share a number as long as the library can mistake one for the other. Stored schemas do so.
    fn check_extensions(&self, message: &MessageDescriptor) -> Result<(), ApiError> {
        let mut by_number = HashMap::new();
        for later in message.extensions() {
            let first = &*by_number.entry(later.number()).or_insert_with(|| later.clone());
            let lists_differ = first.is_list() != later.is_list() && (later.is_list() || self.has(first));
            let maps_differ = first.is_map() != later.is_map();
            if (lists_differ || maps_differ || !are_alike(&first.kind(), &later.kind())) && self.has(&later) {
                return Err(same_number(message, later.number(), first.full_name(), later.full_name()));
            }
        }
        Ok(())
    }

    /// A schema can have its own `descriptor.proto`. The library still reads the standard options with their usual types.
    fn check_standard_numbers(&self, message: &MessageDescriptor) -> Result<(), ApiError> {
        let Some(standard) = DescriptorPool::global().get_message_by_name(message.full_name()) else {
            return Ok(());
        };
        let fields = message.fields().filter(|one| self.fields.contains(one.name()));
        let fields = fields.map(|one| (one.number(), one.kind(), one.is_list(), one.name().to_owned()));
        let extensions = message.extensions().filter(|one| self.has(one));
        let extensions =
            extensions.map(|one| (one.number(), one.kind(), one.is_list(), one.name().to_owned()));
        for (number, kind, is_list, name) in fields.chain(extensions) {
            if let Some(usual) = standard.get_field(number)
                && (usual.is_list() != is_list || !are_alike(&usual.kind(), &kind))
            {
                return Err(same_number(message, number, usual.full_name(), &name));
            }
        }
        Ok(())
    }
}

/// Checks that the options of a linked file can be read again. Two messages with one number can prevent that.
pub(super) fn check_readable(file: &FileDescriptor) -> Result<(), ApiError> {
    let mut result = Ok(());
    for_each(&mut declarations::decode(&file.encode_to_vec())?, |options| {
        if is_options(&options.descriptor())
            && let Some(declared) = file.parent_pool().get_message_by_name(options.descriptor().full_name())
            && let Err(error) = DynamicMessage::decode(declared, &options.encode_to_vec()[..])
        {
            result = Err(invalid(format!(
                "an option does not fit the first option with the same number: {error}"
            )));
        }
    });
    result
}

/// A schema can set `map_entry` on any message, and an `Any` in an option can have any message.
fn check_maps(message: &MessageDescriptor) -> Result<(), ApiError> {
    let can_be_key = |kind: Kind| kind.default_value().into_map_key().is_some();
    let has_key = || message.get_field(1).is_some_and(|key| !key.is_list() && can_be_key(key.kind()));
    let has_value = || message.get_field(2).is_some_and(|value| !value.is_list() && !value.is_map());
    if !message.is_map_entry() || (has_key() && has_value()) {
        return Ok(());
    }
    Err(invalid(format!(
        "'{}' has the option map_entry, but not the key and the value of a map",
        message.full_name()
    )))
}

fn is_options(message: &MessageDescriptor) -> bool {
    message.full_name().starts_with("google.protobuf.") && message.name().ends_with("Options")
}

/// Whether the library holds the values of two types in the same form.
fn are_alike(one: &Kind, other: &Kind) -> bool {
    discriminant(&one.default_value()) == discriminant(&other.default_value())
}

fn same_number(message: &MessageDescriptor, number: u32, first: &str, later: &str) -> ApiError {
    invalid(format!(
        "the options '{first}' and '{later}' have different types, but the same number {number} in {}; change one number",
        message.full_name()
    ))
}
