//! [`RecordReader`]: validates and decodes the records of one request.

use super::Steps;
use super::codecs::{Codec, Codecs};
use super::framing::{Framed, Part, SchemaName, guid_text};
use crate::compare::Budget;
use crate::{Registry, Rights};
use std::collections::HashMap;
use std::sync::Arc;
use thalweg_core::batch::Header;
use thalweg_core::config::SchemaValidation;
use thalweg_proto::v1;

const NO_SCHEMA: &str = "does not begin with the id of a schema";
/// The most schemas that a reader remembers.
const MAX_REMEMBERED: usize = 64;

/// Why a key or a value is not accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// It is not valid, for this reason.
    Invalid(String),
    /// A [quick](RecordReader::quick) reader cannot tell.
    NeedsTime,
}

/// What a reader has not found in its state of the registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Missed {
    /// It has found all.
    Nothing,
    /// A key to decode may name a schema. Keys that are binary numbers look so too.
    PerhapsSchema,
    /// A schema that is needed.
    Schema,
}

/// A schema that data may use: its id, and its codec if that is needed.
type Found = (i32, Option<Arc<Codec>>);

/// Validates or decodes the records of one request, with one state of the registry. Its work grows no faster than their size.
pub struct RecordReader<'a> {
    registry: &'a Registry,
    codecs: &'a Codecs,
    is_quick: bool,
    /// For keys and for values: the last schema that was valid.
    last_valid: [Option<(SchemaName, Found)>; 2],
    /// The schemas for decoding, or why they cannot be used.
    readable: HashMap<SchemaName, Result<(i32, Arc<Codec>), String>>,
    budget: Budget,
    steps: Steps,
    missed: Missed,
}

impl<'a> RecordReader<'a> {
    /// A reader for a thread that may block.
    pub fn new(registry: &'a Registry, codecs: &'a Codecs) -> RecordReader<'a> {
        RecordReader {
            registry,
            codecs,
            is_quick: false,
            last_valid: [None, None],
            readable: HashMap::new(),
            budget: Budget::default(),
            steps: Steps::default(),
            missed: Missed::Nothing,
        }
    }

    /// A reader that validates only as far as it can in a few milliseconds. It parses no schema.
    pub fn quick(registry: &'a Registry, codecs: &'a Codecs) -> RecordReader<'a> {
        RecordReader { is_quick: true, ..RecordReader::new(registry, codecs) }
    }

    /// Whether a newer state of the registry could have given another result.
    pub fn missed(&self) -> Missed {
        self.missed
    }

    /// Checks the key or the value of a record of a topic. Use a reader for only one topic and level.
    pub fn validate<'d>(
        &mut self,
        (topic, level): (&str, SchemaValidation),
        (part, data): (Part, Option<&'d [u8]>),
        headers: impl Iterator<Item = Header<'d>>,
    ) -> Result<(), Refusal> {
        let Some(data) = data.filter(|_| level != SchemaValidation::Off) else { return Ok(()) };
        let invalid = |why: std::fmt::Arguments<'_>| Refusal::Invalid(format!("the {part} {why}"));
        let framed = Framed::of(part, data, headers).ok_or_else(|| invalid(format_args!("{NO_SCHEMA}")))?;
        if self.last_valid[part as usize].as_ref().is_none_or(|(name, _)| *name != framed.schema) {
            let found = self.find_in_subject(&format!("{topic}-{part}"), framed.schema, level);
            let found = found.map_err(|refusal| match refusal {
                Refusal::Invalid(why) => invalid(format_args!("{why}")),
                other => other,
            })?;
            self.last_valid[part as usize] = Some((framed.schema, found));
        }
        let Some((_, (id, Some(codec)))) = &self.last_valid[part as usize] else { return Ok(()) };
        if !self.is_quick {
            self.steps.allow_for(data.len());
        }
        codec.check(&framed, &mut self.steps).map_err(|fault| match self.is_quick && self.steps.is_exceeded {
            true => Refusal::NeedsTime,
            false => invalid(format_args!("does not fit the schema with id {id}: {fault}")),
        })
    }

    fn find_in_subject(
        &mut self,
        subject: &str,
        name: SchemaName,
        level: SchemaValidation,
    ) -> Result<Found, Refusal> {
        let Some(id) = self.ids_of(name).into_iter().find(|id| self.registry.has_version(subject, *id))
        else {
            self.missed = Missed::Schema;
            return Err(Refusal::Invalid(format!(
                "names the schema with {name}, which is not in subject {subject:?}"
            )));
        };
        let codec = match level {
            SchemaValidation::Off | SchemaValidation::Id => None,
            SchemaValidation::Full if self.is_quick => {
                let known = self.registry.stored(id).ok().and_then(|stored| self.codecs.known(id, stored));
                // Patterns make the steps of JSON Schema too slow.
                Some(known.filter(|codec| !matches!(**codec, Codec::Json(_))).ok_or(Refusal::NeedsTime)?)
            }
            SchemaValidation::Full => Some(self.prepare(id).map_err(Refusal::Invalid)?),
        };
        Ok((id, codec))
    }

    fn ids_of(&self, name: SchemaName) -> Vec<i32> {
        match name {
            SchemaName::Id(id) => vec![id],
            SchemaName::Guid(guid) => self.registry.ids_of_guid(&guid_text(guid)).collect(),
        }
    }

    /// The first of these schemas that the caller may read with all its references.
    fn checked(&self, ids: &[i32], rights: &dyn Rights) -> Option<i32> {
        let id = self.registry.checked_schema(ids, rights)?;
        self.registry.check_references_of(id, rights).is_ok().then_some(id)
    }

    /// Whether the caller may see the reason of the last refusal, which can name fields of its schemas.
    pub fn may_explain(&self, rights: &dyn Rights) -> bool {
        self.last_valid.iter().flatten().all(|(_, (id, _))| self.checked(&[*id], rights).is_some())
    }

    fn prepare(&mut self, id: i32) -> Result<Arc<Codec>, String> {
        let prepared = self.codecs.prepare(self.registry, id, &mut self.budget);
        prepared.map_err(|error| {
            format!("names the schema with id {id}, which cannot be used: {}", error.message)
        })
    }

    /// The key and the value of a record as JSON. Use a reader for only one caller.
    pub fn decode<'d, H: Iterator<Item = Header<'d>>>(
        &mut self,
        rights: &dyn Rights,
        (key, value): (Option<&'d [u8]>, Option<&'d [u8]>),
        headers: impl Fn() -> H,
    ) -> v1::DecodedRecord {
        let mut decode = |part, data: &'d [u8]| {
            let framed = Framed::of(part, data, headers())?;
            self.steps.allow_for(data.len());
            let decoded = self.decode_part(rights, &framed);
            if decoded.format == 0 {
                self.missed =
                    self.missed.max(if part == Part::Key { Missed::PerhapsSchema } else { Missed::Schema });
            }
            Some(v1::DecodedData { names_schema: true, ..decoded })
        };
        let without_schema = || v1::DecodedData { problem: format!("it {NO_SCHEMA}"), ..Default::default() };
        v1::DecodedRecord {
            key: key.and_then(|key| decode(Part::Key, key)),
            value: value.map(|value| decode(Part::Value, value).unwrap_or_else(without_schema)),
        }
    }

    fn decode_part(&mut self, rights: &dyn Rights, framed: &Framed<'_>) -> v1::DecodedData {
        let name = framed.schema;
        let (id, codec) = match self.readable(rights, name) {
            Ok(found) => found,
            Err(why) => {
                let schema_id = if let SchemaName::Id(id) = name { Some(id) } else { None };
                return v1::DecodedData { problem: format!("it {why}"), schema_id, ..Default::default() };
            }
        };
        let format = match *codec {
            Codec::Avro(_) => v1::SchemaFormat::Avro,
            Codec::Protobuf(_) => v1::SchemaFormat::Protobuf,
            Codec::Json(_) => v1::SchemaFormat::Json,
        };
        let (json, problem) = match codec.decode(framed, &mut self.steps) {
            Ok(json) => (json, String::new()),
            Err(fault) => (String::new(), format!("{fault} (with the schema of id {id})")),
        };
        v1::DecodedData { json, problem, schema_id: Some(id), format: format.into(), ..Default::default() }
    }

    fn readable(&mut self, rights: &dyn Rights, name: SchemaName) -> Result<(i32, Arc<Codec>), String> {
        if let Some(known) = self.readable.get(&name) {
            return known.clone();
        }
        let id = self.checked(&self.ids_of(name), rights);
        let unknown = || format!("names a schema with {name}; there is none, or the caller may not read it");
        let found = id.ok_or_else(unknown).and_then(|id| Ok((id, self.prepare(id)?)));
        if self.readable.len() == MAX_REMEMBERED {
            self.readable.clear();
        }
        self.readable.insert(name, found.clone());
        found
    }
}
