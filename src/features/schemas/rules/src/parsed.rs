//! [`Parsed`]: a checked schema of any format.

use crate::compare::{Budget, Problems};
use crate::meaning::{Misreading, ReaderIs};
use crate::revision::Revision;
use crate::{avro, json, protobuf};
use thalweg_proto::ApiError;
use thalweg_proto::v1::{SchemaFormat, SchemaReference};

/// A schema that another one uses.
#[derive(Debug, Clone, Copy, Default)]
pub struct Referenced<'a> {
    /// The name by which it is used.
    pub name: &'a str,
    /// Its text.
    pub text: &'a str,
    /// Its subject and version.
    pub version: (&'a str, i32),
    /// Its own references. In JSON Schema, two schemas can use the same name for different ones.
    pub references: &'a [SchemaReference],
}

/// The forms in which a schema is stored and recognised.
#[derive(Debug)]
pub(crate) struct Forms {
    /// The text to store.
    pub(crate) stored: String,
    /// The text in a fixed layout.
    pub(crate) exact: String,
    /// The text to store if the request asks for the normal form.
    pub(crate) normal: String,
    /// Only for Avro: the normal form with its references written out.
    pub(crate) inlined: Option<String>,
    /// Whether the text was generated from code, which loses the order of the source.
    pub(crate) is_generated: bool,
    /// Why the schema is refused as a new one. Stored and imported schemas may break such a rule.
    pub(crate) broken_rule: Option<ApiError>,
    /// Likely mistakes in the schema.
    pub(crate) warnings: Vec<String>,
}

#[derive(Debug)]
enum Types {
    Avro(avro::Types),
    Protobuf(protobuf::Linked),
    Json(json::Types),
}

/// A schema that is valid, with all that it uses.
#[derive(Debug)]
pub struct Parsed {
    types: Types,
    pub(crate) forms: Forms,
}

impl Parsed {
    /// Parses a schema. `referenced` has all schemas that it uses, also through others. Of two with the same name, the
    /// first one counts.
    ///
    /// Errors: `INVALID_SCHEMA`.
    pub fn new(format: SchemaFormat, text: &str, referenced: &[Referenced<'_>]) -> Result<Parsed, ApiError> {
        let (text, referenced) = without_marks(text, referenced);
        if text.trim().is_empty() {
            return Err(crate::invalid("the schema is empty"));
        }
        let (types, forms) = match format {
            SchemaFormat::Unspecified | SchemaFormat::Avro => {
                avro::parse(text, &referenced).map(|(types, forms)| (Types::Avro(types), forms))?
            }
            SchemaFormat::Protobuf => {
                protobuf::parse(text, &referenced).map(|(file, forms)| (Types::Protobuf(file), forms))?
            }
            SchemaFormat::Json => {
                json::parse(text, &referenced).map(|(types, forms)| (Types::Json(types), forms))?
            }
        };
        Ok(Parsed { types, forms })
    }

    /// Parses an Avro schema, and prints its names as releases up to 0.10 did.
    pub(crate) fn of_earlier_avro(text: &str, referenced: &[Referenced<'_>]) -> Result<Parsed, ApiError> {
        let (text, referenced) = without_marks(text, referenced);
        let (types, forms) = avro::parse_as(Revision::First, text, &referenced)?;
        Ok(Parsed { types: Types::Avro(types), forms })
    }

    /// The text that the registry stores.
    pub fn text(&self) -> &str {
        &self.forms.stored
    }

    /// The first reasons why a reader with this schema cannot read the data of `writer`. Empty if it can.
    ///
    /// Errors: `INVALID_SCHEMA` if the comparison takes too many steps.
    pub fn problems_reading(&self, writer: &Parsed) -> Result<Vec<String>, ApiError> {
        Ok(self.compare(writer, &mut Budget::default())?.0.iter().map(ToString::to_string).collect())
    }

    pub(crate) fn compare(&self, writer: &Parsed, budget: &mut Budget) -> Result<Problems, ApiError> {
        match (&self.types, &writer.types) {
            (Types::Avro(reader), Types::Avro(writer)) => avro::compare(reader, writer, budget),
            (Types::Protobuf(reader), Types::Protobuf(writer)) => protobuf::compare(reader, writer, budget),
            (Types::Json(reader), Types::Json(writer)) => json::compare(reader, writer, budget),
            _ => Ok(Problems::of(format_args!("the schemas have different formats"))),
        }
    }

    /// Whether [`misreadings`](Self::misreadings) can find any. JSON has its names and numbers as they were meant, but
    /// not their units.
    pub(crate) fn can_misread(&self) -> bool {
        if let Types::Json(types) = &self.types { json::has_units(types) } else { true }
    }

    /// The fields of `writer` whose values a reader with this schema takes for other values.
    pub(crate) fn misreadings(
        &self,
        writer: &Parsed,
        reader_is: ReaderIs<'_, Parsed>,
        budget: &mut Budget,
    ) -> Result<Vec<Misreading>, ApiError> {
        match (&self.types, &writer.types) {
            (Types::Avro(reader), Types::Avro(writer)) => {
                let reader_is = reader_is.with_parts(|other| match &other.types {
                    Types::Avro(types) => Some(types),
                    _ => None,
                });
                Ok(avro::misreadings(reader, writer, reader_is, budget)?.0)
            }
            (Types::Protobuf(reader), Types::Protobuf(writer)) => {
                let reader_is = reader_is.with_parts(|other| match &other.types {
                    Types::Protobuf(file) => Some(file),
                    _ => None,
                });
                Ok(protobuf::misreadings(reader, writer, reader_is, budget)?.0)
            }
            (Types::Json(reader), Types::Json(writer)) => Ok(json::misreadings(reader, writer, budget)?.0),
            _ => Ok(Vec::new()),
        }
    }

    /// For Protobuf: the full name of the message that a writer of the subject gets if it names none.
    pub(crate) fn default_message(&self, subject: &str) -> Option<String> {
        if let Types::Protobuf(file) = &self.types { protobuf::default_message(file, subject) } else { None }
    }

    /// For Protobuf: the full names of the messages that full validation accepts under a subject `TOPIC-value`.
    pub(crate) fn topic_messages(&self) -> Vec<String> {
        if let Types::Protobuf(file) = &self.types { protobuf::topic_messages(file) } else { Vec::new() }
    }

    /// For a schema from another registry: the text that its clients send, if the registry has changed its meaning.
    pub(crate) fn as_sent(&self) -> Option<String> {
        if let Types::Protobuf(file) = &self.types { protobuf::with_maps(file) } else { None }
    }

    /// A Protobuf schema as a `FileDescriptorProto` in base64.
    pub fn descriptor(&self) -> Option<String> {
        match &self.types {
            Types::Protobuf(file) => Some(protobuf::descriptor(file)),
            Types::Avro(_) | Types::Json(_) => None,
        }
    }
}

/// The texts of a schema and of those that it uses, without their byte-order marks.
pub(crate) fn without_marks<'a>(
    text: &'a str,
    referenced: &[Referenced<'a>],
) -> (&'a str, Vec<Referenced<'a>>) {
    let plain = |text: &'a str| text.trim_start_matches('\u{feff}');
    (plain(text), referenced.iter().map(|one| Referenced { text: plain(one.text), ..*one }).collect())
}
