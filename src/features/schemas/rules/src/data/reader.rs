//! [`RecordReader`]: finds the schemas of a request's records, and decodes these records.

use super::Times;
use super::codec::Codec;
use super::codecs::Codecs;
use super::framing::{Framed, Part, SchemaName, guid_text};
use super::reader_schemas::ReaderSchemas;
use super::turn::Turn;
use super::validate::Validation;
use crate::{Registry, Rights};
use std::collections::HashMap;
use std::sync::Arc;
use thalweg_proto::{ApiError, v1};
use thalweg_types::batch::Header;

pub(super) const NO_SCHEMA: &str = "does not begin with the id of a schema";
/// The most schemas that a reader remembers.
pub(super) const MAX_REMEMBERED: usize = 64;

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

/// Validates or decodes the records of one request, with one state of the registry.
pub struct RecordReader<'a> {
    pub(super) registry: &'a Registry,
    pub(super) codecs: &'a Codecs,
    pub(super) turn: Turn,
    pub(super) missed: Missed,
    pub(super) validation: Validation,
    pub(super) reader_schemas: ReaderSchemas,
    /// The schemas for decoding, or why they cannot be used.
    readable: HashMap<SchemaName, Result<(i32, Arc<Codec>), String>>,
}

/// Says of data that its schema does not parse.
pub(super) fn unusable(id: i32, error: &ApiError) -> String {
    format!("names the schema with id {id}, which cannot be used: {}", error.message)
}

impl<'a> RecordReader<'a> {
    /// A reader for a thread that may block.
    pub fn new(registry: &'a Registry, codecs: &'a Codecs) -> RecordReader<'a> {
        RecordReader {
            registry,
            codecs,
            turn: Turn::default(),
            missed: Missed::Nothing,
            validation: Validation::default(),
            reader_schemas: ReaderSchemas::default(),
            readable: HashMap::new(),
        }
    }

    /// A reader that validates only as far as it can in a few milliseconds. It parses no schema.
    pub fn quick(registry: &'a Registry, codecs: &'a Codecs) -> RecordReader<'a> {
        RecordReader { validation: Validation::quick(), ..RecordReader::new(registry, codecs) }
    }

    /// Gives the data that is decoded from now on the form of these schemas.
    pub fn read_as(&mut self, schemas: ReaderSchemas) {
        self.reader_schemas = schemas;
    }

    /// Whether a newer state of the registry could have given another result.
    pub fn missed(&self) -> Missed {
        self.missed
    }

    /// Counts the schemas that the keys so far may name as needed.
    pub fn require_key_schemas(&mut self) {
        if self.missed == Missed::PerhapsSchema {
            self.missed = Missed::Schema;
        }
    }

    /// Notes that a result must not rest on an outdated state of the registry.
    pub fn require_current_state(&mut self) {
        self.missed = Missed::Schema;
    }

    /// Whether data names a schema that exists, and that the caller may not read.
    pub fn is_denied<'d>(
        &self,
        rights: &dyn Rights,
        part: Part,
        data: &'d [u8],
        headers: impl Iterator<Item = Header<'d>>,
    ) -> bool {
        let Some(framed) = Framed::of(part, data, headers) else { return false };
        let ids = self.ids_of(framed.schema);
        self.registry.choose_schema(&ids, rights).is_some() && self.checked(&ids, rights).is_none()
    }

    /// Whether the schema with this id is a version of the subject, and no version has a field with this path.
    pub fn subject_lacks_field(&mut self, subject: &str, id: i32, path: &[String]) -> bool {
        let lacks = |id: i32| {
            let codec = self.codecs.prepare(self.registry, id, &mut self.turn);
            codec.is_ok_and(|codec| !codec.may_have_field(path))
        };
        self.registry.has_version(subject, id)
            && [id].into_iter().chain(self.registry.ids_of_subject(subject)).all(lacks)
    }

    /// Whether the records so far have taken so much work that other requests should get the thread. Continue with
    /// a new reader: this one would at some point refuse records that are valid alone.
    pub fn should_pause(&self) -> bool {
        self.turn.is_over()
    }

    pub(super) fn ids_of(&self, name: SchemaName) -> Vec<i32> {
        match name {
            SchemaName::Id(id) => vec![id],
            SchemaName::Guid(guid) => self.registry.ids_of_guid(&guid_text(guid)).collect(),
        }
    }

    /// The first of these schemas that the caller may read with all its references.
    pub(super) fn checked(&self, ids: &[i32], rights: &dyn Rights) -> Option<i32> {
        let id = self.registry.checked_schema(ids, rights)?;
        self.registry.check_references_of(id, rights).is_ok().then_some(id)
    }

    /// The key and the value of a record as JSON. Use a reader for only one caller.
    pub fn decode<'d, H: Iterator<Item = Header<'d>>>(
        &mut self,
        rights: &dyn Rights,
        times: Times,
        (key, value): (Option<&'d [u8]>, Option<&'d [u8]>),
        headers: impl Fn() -> H,
    ) -> v1::DecodedRecord {
        let mut decode = |part, data: &'d [u8]| {
            let framed = Framed::of(part, data, headers())?;
            let decoded = self.decode_part(rights, times, part, &framed);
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

    fn decode_part(
        &mut self,
        rights: &dyn Rights,
        times: Times,
        part: Part,
        framed: &Framed<'_>,
    ) -> v1::DecodedData {
        let name = framed.schema;
        let (id, codec) = match self.readable(rights, name) {
            Ok(found) => found,
            Err(why) => {
                let schema_id = if let SchemaName::Id(id) = name { Some(id) } else { None };
                return v1::DecodedData { problem: format!("it {why}"), schema_id, ..Default::default() };
            }
        };
        let known =
            v1::DecodedData { schema_id: Some(id), format: codec.format().into(), ..Default::default() };
        let reader = self.reader_schemas.of(part);
        match self.turn.run(framed.size, |steps| codec.decode_as(reader, framed, times, steps)) {
            Ok((json, message)) => v1::DecodedData {
                json,
                schema_guid: self.registry.stored(id).map(|stored| stored.guid.clone()).unwrap_or_default(),
                message: message.unwrap_or_default(),
                ..known
            },
            Err(fault) => {
                v1::DecodedData { problem: format!("{fault} (with the schema of id {id})"), ..known }
            }
        }
    }

    pub(super) fn readable(
        &mut self,
        rights: &dyn Rights,
        name: SchemaName,
    ) -> Result<(i32, Arc<Codec>), String> {
        if let Some(known) = self.readable.get(&name) {
            return known.clone();
        }
        let found = match self.checked(&self.ids_of(name), rights) {
            Some(id) => match self.codecs.prepare(self.registry, id, &mut self.turn) {
                Ok(codec) => Ok((id, codec)),
                Err(error) => Err(unusable(id, &error)),
            },
            None => Err(format!("names a schema with {name}; there is none, or the caller may not read it")),
        };
        if self.readable.len() == MAX_REMEMBERED {
            self.readable.clear();
        }
        self.readable.insert(name, found.clone());
        found
    }
}
