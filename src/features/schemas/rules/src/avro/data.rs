//! [`Codec`]: checks, decodes and encodes data in Avro's binary encoding.

use super::binary::{Reader, write_bytes};
use super::print::Definitions;
use super::types::{Kind, ROOT, Types};
use super::{BytesForm, build, digits, from_json, json_of, resolve, to_json};
use crate::data::{Fault, JsonOutput, Part, Steps, Times, zigzag};
use crate::parsed::Referenced;
use std::io;
use thalweg_proto::ApiError;

/// A schema that is prepared for data.
pub(crate) struct Codec {
    types: Types,
}

impl Codec {
    pub(crate) fn of(text: &str, referenced: &[Referenced<'_>]) -> Result<Codec, ApiError> {
        let schema = digits::parse(text)?;
        let others = json_of(referenced)?;
        let (types, _) = build::build(&schema, &Definitions::of(&others)?)?;
        Ok(Codec { types })
    }

    /// The full name of the schema's type, if it has one.
    pub(crate) fn record_name(&self) -> Option<&str> {
        self.types[ROOT].name.as_ref().map(|name| name.full.as_str())
    }

    /// Whether the JSON of some data can have a field with this path.
    pub(crate) fn may_have_field(&self, path: &[String]) -> bool {
        // A schema that is no record can be a text with any JSON.
        !matches!(self.types[ROOT].kind, Kind::Record(_)) || self.types.has_field(ROOT, path)
    }

    /// Whether the whole schema is bytes. Confluent's serializers then write them without their length.
    fn is_raw(&self) -> bool {
        matches!(self.types[ROOT].kind, Kind::Bytes)
    }

    /// Checks that the data is one value of the schema.
    pub(crate) fn check(&self, data: &[u8], steps: &mut Steps) -> Result<(), Fault> {
        if self.is_raw() {
            return Ok(());
        }
        let mut reader = Reader { types: &self.types, data };
        reader.skip(ROOT, 0, steps)?;
        match reader.data.len() {
            0 => Ok(()),
            left => Err(Fault::new(format!("{left} bytes are left after the last field"))),
        }
    }

    /// The data as JSON in one line.
    pub(crate) fn decode(&self, data: &[u8], times: Times, steps: &mut Steps) -> Result<String, Fault> {
        let print = |out: &mut JsonOutput<'_>| {
            let mut printer = to_json::Printer { times, out };
            let printed = if self.is_raw() {
                printer.bytes(&self.types[ROOT], data)
            } else {
                printer.value(ROOT, &mut Reader { types: &self.types, data })
            };
            printed.map_err(|fault| io::Error::other(fault.to_string()))
        };
        JsonOutput::collect(steps, |steps| self.check(data, steps), print)
    }

    /// Appends the encoding of a JSON text.
    pub(crate) fn encode(
        &self,
        part: Part,
        json: &str,
        bytes_form: BytesForm,
        steps: &mut Steps,
        out: &mut Vec<u8>,
    ) -> Result<(), Fault> {
        let encoded = from_json::encode(&self.types, part, json, bytes_form, steps)?;
        out.extend_from_slice(self.payload_of(&encoded)?);
        Ok(())
    }

    /// Turns the data of a writer's schema into data of this schema.
    pub(crate) fn resolve(&self, writer: &Codec, data: &[u8], steps: &mut Steps) -> Result<Vec<u8>, Fault> {
        writer.check(data, steps)?;
        let mut with_length = Vec::new();
        let data = if writer.is_raw() {
            write_bytes(data, &mut with_length);
            with_length.as_slice()
        } else {
            data
        };
        let resolved = resolve::resolve(&self.types, Reader { types: &writer.types, data }, steps)?;
        Ok(self.payload_of(&resolved)?.to_vec())
    }

    /// The part of an encoded value that is stored.
    fn payload_of<'d>(&self, mut encoded: &'d [u8]) -> Result<&'d [u8], Fault> {
        if self.is_raw() {
            zigzag(&mut encoded)?;
        }
        Ok(encoded)
    }
}
