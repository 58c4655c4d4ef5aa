//! [`Codec`]: a schema of any format that is prepared for data.

use super::framing::{Framed, Part};
use super::validate::Rule;
use super::{Fault, MAX_DEPTH, Steps, Times};
use crate::parsed::{Referenced, without_marks};
use crate::revision::Revision;
use crate::{avro, json, protobuf};
use thalweg_json::BETWEEN_MESSAGES;
use thalweg_proto::{ApiError, v1};
use thalweg_types::config::SubjectStrategy;

/// A schema that is prepared for data.
pub(super) enum Codec {
    Avro(Box<avro::Codec>),
    Protobuf(Box<protobuf::Codec>),
    Json(Box<json::Codec>),
}

impl Codec {
    /// Parses a schema, with all that it references.
    pub(super) fn of(
        schema: &v1::Schema,
        used: &[Referenced<'_>],
        revision: Revision,
    ) -> Result<Codec, ApiError> {
        let (text, used) = without_marks(&schema.text, used);
        Ok(match schema.format() {
            v1::SchemaFormat::Unspecified | v1::SchemaFormat::Avro => {
                Codec::Avro(Box::new(avro::Codec::of(text, &used)?))
            }
            v1::SchemaFormat::Protobuf => Codec::Protobuf(Box::new(protobuf::Codec::of(text, &used)?)),
            v1::SchemaFormat::Json => Codec::Json(Box::new(json::Codec::of(text, &used, revision)?)),
        })
    }

    pub(super) fn format(&self) -> v1::SchemaFormat {
        match self {
            Codec::Avro(_) => v1::SchemaFormat::Avro,
            Codec::Protobuf(_) => v1::SchemaFormat::Protobuf,
            Codec::Json(_) => v1::SchemaFormat::Json,
        }
    }

    /// The bytes that the codec counts in a cache, besides those of its text.
    pub(super) fn extra_weight(&self) -> usize {
        if let Codec::Json(codec) = self { codec.weight() } else { 0 }
    }

    /// Checks that the data fits the schema, with no bytes left.
    pub(super) fn check(
        &self,
        (topic, rule): (&str, Rule),
        (part, data): (Part, &Framed<'_>),
        steps: &mut Steps,
    ) -> Result<(), Fault> {
        match self {
            Codec::Avro(codec) => codec.check(data.payload(), steps),
            Codec::Protobuf(codec) => {
                // Most consumers cannot read data without message indexes.
                let (message, payload) = indexed_message(codec, data, steps)?;
                // With another strategy, the subject has the name of the message.
                if rule.strategy == SubjectStrategy::Topic {
                    codec.check_topic_message(message, topic, part)?;
                }
                codec.check(message, payload, steps)
            }
            Codec::Json(codec) => codec.check(data.payload(), rule.formats, steps),
        }
    }

    /// The data as JSON in one line, and for Protobuf the [label](message_label) of its message.
    pub(super) fn decode(
        &self,
        data: &Framed<'_>,
        times: Times,
        steps: &mut Steps,
    ) -> Result<(String, Option<String>), Fault> {
        match self {
            Codec::Avro(codec) => Ok((codec.decode(data.payload(), times, steps)?, None)),
            Codec::Protobuf(codec) => {
                let (message, payload) = message_of(codec, data, steps)?;
                let label = message_label(codec, message, data, steps);
                Ok((codec.decode(message, payload, times, steps)?, Some(label)))
            }
            Codec::Json(_) => Ok((json::Codec::decode(data.payload(), steps)?, None)),
        }
    }

    /// Like [`Self::decode`], in the form of a reader's schema if there is one.
    pub(super) fn decode_as(
        &self,
        reader: Option<&avro::Codec>,
        data: &Framed<'_>,
        times: Times,
        steps: &mut Steps,
    ) -> Result<(String, Option<String>), Fault> {
        let Some(reader) = reader else { return self.decode(data, times, steps) };
        let payload = self.resolve(reader, data, steps)?;
        Ok((reader.decode(&payload, times, steps)?, None))
    }

    /// The payload in the form of a reader's schema.
    pub(super) fn resolve(
        &self,
        reader: &avro::Codec,
        data: &Framed<'_>,
        steps: &mut Steps,
    ) -> Result<Vec<u8>, Fault> {
        match self {
            Codec::Avro(writer) => reader.resolve(writer, data.payload(), steps),
            _ => Err(Fault::new("it is not Avro, but the reader's schema is")),
        }
    }

    /// The data without the name of its schema, and for Protobuf the [label](message_label) of its message.
    pub(super) fn payload<'d>(
        &self,
        data: &Framed<'d>,
        steps: &mut Steps,
    ) -> Result<(&'d [u8], Option<String>), Fault> {
        let Codec::Protobuf(codec) = self else { return Ok((data.payload(), None)) };
        let (message, payload) = message_of(codec, data, steps)?;
        Ok((payload, Some(message_label(codec, message, data, steps))))
    }

    /// The full name of the data's type, as a subject has it.
    pub(super) fn record_name(&self, data: &Framed<'_>, steps: &mut Steps) -> Result<&str, Fault> {
        match self {
            Codec::Avro(codec) => codec.record_name().ok_or_else(|| Fault::new("its type has no name")),
            Codec::Protobuf(codec) => Ok(codec.message_name(message_of(codec, data, steps)?.0)),
            Codec::Json(codec) => codec.record_name().ok_or_else(|| Fault::new("the schema has no title")),
        }
    }

    /// Whether the JSON of some data can have a field with this path.
    pub(super) fn may_have_field(&self, path: &[String]) -> bool {
        match self {
            Codec::Avro(codec) => codec.may_have_field(path),
            Codec::Protobuf(codec) => codec.may_have_field(path),
            // Such data is read as its writer has made it, whatever the schema lists.
            Codec::Json(_) => true,
        }
    }

    /// Whether data can have this [record name](Self::record_name).
    pub(super) fn has_record_name(&self, name: &str) -> bool {
        match self {
            Codec::Avro(codec) => codec.record_name() == Some(name),
            Codec::Protobuf(codec) => codec.message_named(&format!(".{name}")).is_ok(),
            Codec::Json(codec) => codec.record_name() == Some(name),
        }
    }
}

/// The number of the message that the data's indexes name, and the payload.
fn indexed_message<'d>(
    codec: &protobuf::Codec,
    data: &Framed<'d>,
    steps: &mut Steps,
) -> Result<(usize, &'d [u8]), Fault> {
    let (indexes, payload) = data.message()?;
    Ok((codec.message_at(&indexes, payload, steps)?, payload))
}

/// Like [`indexed_message`], but data without indexes is the first message. If another message could be meant, the
/// data must fit the first one exactly.
fn message_of<'d>(
    codec: &protobuf::Codec,
    data: &Framed<'d>,
    steps: &mut Steps,
) -> Result<(usize, &'d [u8]), Fault> {
    let indexed = indexed_message(codec, data, steps);
    if indexed.is_ok() || !data.may_lack_indexes() {
        return indexed;
    }
    let payload = data.payload();
    let first = codec.message_at(&[], payload, steps)?;
    if !codec.has_one_message() {
        codec.check(first, payload, steps).map_err(|fault| {
            Fault::new(format!("it has no message indexes, and is not the first message: {fault}"))
        })?;
    }
    Ok((first, payload))
}

/// The full name of the data's message. If its writer numbers nested messages differently from us, its indexes follow,
/// as in `Outer.Inner@0.1`. A copy needs them, because that writer's consumers take ours for another message.
/// If the data does not tell the numbering, the label has both names.
fn message_label(codec: &protobuf::Codec, message: usize, data: &Framed<'_>, steps: &mut Steps) -> String {
    let name = codec.message_name(message);
    if let Ok((indexes, payload)) = data.message()
        && let Some(other) = codec.other_message_at(&indexes, payload, steps)
    {
        return [name, codec.message_name(other)].join(BETWEEN_MESSAGES);
    }
    if let Ok((indexes, _)) = data.message()
        && indexes.len() > 1
        && let Ok((_, ours)) = codec.message_named(&format!(".{name}"))
        // Data without indexes has a message that is not nested.
        && ours.len() == indexes.len()
        && ours != indexes
    {
        return format!("{name}@{}", Vec::from_iter(indexes.iter().map(usize::to_string)).join("."));
    }
    name.to_owned()
}

/// The name and the indexes in a [label](message_label). `None` if the indexes are malformed.
pub(super) fn parse_message_label(label: &str) -> Option<(&str, Option<Vec<usize>>)> {
    let Some((name, indexes)) = label.split_once('@') else { return Some((label, None)) };
    let indexes = indexes.splitn(MAX_DEPTH, '.').map(|index| index.parse::<u16>().ok().map(usize::from));
    Some((name, Some(indexes.collect::<Option<_>>()?)))
}
