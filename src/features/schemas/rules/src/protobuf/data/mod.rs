//! [`Codec`]: checks, decodes and encodes the messages of a file in Protobuf.
//!
//! The conversion to and from JSON is ours. That of `prost-reflect` changes some values, such as -0.0 and a wrapped NaN,
//! and has no place for unknown fields.

mod check;
mod content;
mod from_json;
mod scalars;
#[cfg(test)]
mod tests;
mod to_json;
mod types;
mod well_known;
mod wire;

use super::link::link;
use super::record_types::{default_message, topic_messages};
use crate::data::{Fault, Part, Steps, Times};
use crate::parsed::Referenced;
use crate::shortened;
use prost_reflect::FileDescriptor;
use thalweg_proto::ApiError;
use types::Types;

/// The member of a JSON object that has the fields which the schema does not describe, in base64.
const UNKNOWN: &str = "@unknown";
/// The member of a JSON object that has the type URL of an `Any`.
const TYPE_URL: &str = "@type";

/// A file that is prepared for data. Its methods name a message by its number in [`Types`].
pub(crate) struct Codec {
    /// The file whose messages the indexes of a record count.
    file: FileDescriptor,
    types: Types,
    /// The numbers of the file's outermost messages.
    outermost: Vec<usize>,
    /// The numbers of the messages that a topic with one type of records can have.
    topic_messages: Vec<usize>,
}

impl Codec {
    pub(crate) fn of(text: &str, referenced: &[Referenced<'_>]) -> Result<Codec, ApiError> {
        let file = link(text, referenced)?.file_of_records;
        let types = Types::of(file.parent_pool());
        let outermost = file.messages().filter_map(|message| types.named(message.full_name())).collect();
        let of_topic = topic_messages(&file);
        let mut topic_messages =
            Vec::from_iter(of_topic.filter_map(|message| types.named(message.full_name())));
        topic_messages.dedup();
        Ok(Codec { file, types, outermost, topic_messages })
    }

    /// The messages that these indexes name: if the entries of maps are counted, and if not.
    pub(crate) fn messages_at(&self, indexes: &[usize]) -> [Option<usize>; 2] {
        let (first, further) = indexes.split_first().unwrap_or((&0, &[]));
        let find = |way: usize| {
            let inner = |outer: usize, index: &usize| self.types[outer].nested[way].get(*index).copied();
            let found = further.iter().try_fold(*self.outermost.get(*first)?, inner);
            found.filter(|found| further.is_empty() || !self.types[*found].descriptor.is_map_entry())
        };
        [0, 1].map(find)
    }

    /// The number of the message with these indexes. Confluent's serializers for Python, Go and .NET count the entries
    /// of maps among the nested messages. That for JavaScript does not, and in Java it depends on the settings. If that
    /// makes a difference, the data decides.
    pub(crate) fn message_at(
        &self,
        indexes: &[usize],
        data: &[u8],
        steps: &mut Steps,
    ) -> Result<usize, Fault> {
        match self.messages_at(indexes) {
            [Some(one), Some(other)] if one != other => {
                Ok(self.best_fits([one, other], data, steps).first().copied().unwrap_or(one))
            }
            [one, other] => one
                .or(other)
                .ok_or_else(|| Fault::new(format!("the schema has no message with the indexes {indexes:?}"))),
        }
    }

    /// A second message that the indexes can name, and that the data fits as well as [the first](Self::message_at).
    pub(crate) fn other_message_at(
        &self,
        indexes: &[usize],
        data: &[u8],
        steps: &mut Steps,
    ) -> Option<usize> {
        match self.messages_at(indexes) {
            [Some(one), Some(other)] if one != other => {
                self.best_fits([one, other], data, steps).get(1).copied()
            }
            _ => None,
        }
    }

    /// Those of two messages that the data fits, if possible without unknown fields.
    fn best_fits(&self, messages: [usize; 2], data: &[u8], steps: &mut Steps) -> Vec<usize> {
        for unknown in [check::Unknown::Refused, check::Unknown::Skipped] {
            let mut fitting = messages.to_vec();
            fitting.retain(|message| check::check(&self.types, *message, data, unknown, steps).is_ok());
            if !fitting.is_empty() {
                return fitting;
            }
        }
        Vec::new()
    }

    /// The number and the indexes of a message of the file. The empty name stands for the first one. The package can be
    /// left out, unless the name begins with a dot.
    pub(crate) fn message_named(&self, name: &str) -> Result<(usize, Vec<usize>), String> {
        let own = |full_name: &str| {
            let number = self.types.named(full_name)?;
            let message = &self.types[number].descriptor;
            (message.parent_file() == self.file && !message.is_map_entry()).then_some(number)
        };
        let number = match name.strip_prefix('.') {
            Some(full_name) => own(full_name),
            None if name.is_empty() => self.outermost.first().copied(),
            None => own(&format!("{}.{name}", self.file.package_name())).or_else(|| own(name)),
        };
        let Some(number) = number else {
            let known = Vec::from_iter(self.file.messages().take(20).map(|one| one.name().to_owned()));
            let name = shortened(name, 200);
            return Err(format!("the schema has no message {name:?}; it has: {}", known.join(", ")));
        };
        // The path has the number of a field of the descriptor before each index.
        let indexes = self.types[number].descriptor.path().iter().skip(1).step_by(2);
        Ok((number, indexes.map(|index| index.unsigned_abs() as usize).collect()))
    }

    /// Like [`Self::message_named`], for the message that a writer of the subject gets if it names none.
    pub(crate) fn default_message(&self, subject: &str) -> Result<(usize, Vec<usize>), String> {
        let message = default_message(&self.file, subject);
        self.message_named(&message.map(|message| format!(".{}", message.full_name())).unwrap_or_default())
    }

    /// Checks that a message is the type of a topic with the subject `TOPIC-key` or `TOPIC-value`.
    pub(crate) fn check_topic_message(&self, message: usize, topic: &str, part: Part) -> Result<(), Fault> {
        if self.topic_messages.contains(&message) {
            return Ok(());
        }
        let expected = Vec::from_iter(self.topic_messages.iter().map(|one| self.message_name(*one)));
        let name = self.message_name(message);
        Err(Fault::new(format!(
            "it is a {name}, and the topic takes {}; to choose its message, set {part}.subject.name.strategy=topic-record \
             and register the schema as {topic}-{name}",
            expected.join(" or ")
        )))
    }

    /// The full name of a message.
    pub(crate) fn message_name(&self, message: usize) -> &str {
        self.types[message].descriptor.full_name()
    }

    /// Whether the JSON of one of the file's messages can have a field with this path.
    pub(crate) fn may_have_field(&self, path: &[String]) -> bool {
        let mut messages = self.types.declared_in(&self.file);
        messages.any(|message| self.types.has_field(message, path))
    }

    /// Whether all records of this schema have the same message type.
    pub(crate) fn has_one_message(&self) -> bool {
        matches!(self.outermost[..], [only] if self.types[only].nested[1].is_empty())
    }

    /// Checks that the data is a message of this type, without fields that the type lacks.
    pub(crate) fn check(&self, message: usize, data: &[u8], steps: &mut Steps) -> Result<(), Fault> {
        check::check(&self.types, message, data, check::Unknown::Refused, steps)
    }

    /// The data in Protobuf's JSON, with default values, and with the names that the fields have in the schema.
    pub(crate) fn decode(
        &self,
        message: usize,
        data: &[u8],
        times: Times,
        steps: &mut Steps,
    ) -> Result<String, Fault> {
        to_json::print(&self.types, message, data, times, steps)
    }

    /// Appends the encoding of a text in Protobuf's JSON.
    pub(crate) fn encode(
        &self,
        message: usize,
        part: Part,
        json: &str,
        steps: &mut Steps,
        out: &mut Vec<u8>,
    ) -> Result<(), Fault> {
        out.extend(from_json::parse(&self.types, message, part, json, steps)?);
        Ok(())
    }
}
