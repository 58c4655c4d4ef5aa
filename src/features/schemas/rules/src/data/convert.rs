//! Gives the keys and values of a read the form that its reader has asked for.

use super::codec::Codec;
use super::framing::{Framed, Part};
use super::reader::{Missed, NO_SCHEMA, RecordReader};
use super::{Fault, Steps, Times};
use crate::{Rights, avro};
use bytes::Bytes;
use thalweg_proto::v1;

/// The form that a reader has asked for.
struct Wanted<'a> {
    part: Part,
    form: v1::DataForm,
    decoding: &'a v1::Decoding,
}

impl RecordReader<'_> {
    /// The record with its key and its value in these forms, and with their schemas. Data that does not decode stays as
    /// it is. Use a reader for only one caller.
    pub fn convert(
        &mut self,
        rights: &dyn Rights,
        decoding: &v1::Decoding,
        stored: &v1::Record,
    ) -> v1::Record {
        let mut record = stored.clone();
        let parts = [
            (Part::Key, decoding.key(), &mut record.key, &mut record.key_schema),
            (Part::Value, decoding.value(), &mut record.value, &mut record.value_schema),
        ];
        for (part, form, data, schema) in parts {
            if form == v1::DataForm::Unspecified {
                continue;
            }
            let Some(data) = data else { continue };
            let schema = schema.get_or_insert_default();
            let converted = match Framed::of(part, data, stored.stored_headers()) {
                Some(framed) => {
                    self.convert_data(rights, Wanted { part, form, decoding }, (data, &framed), schema)
                }
                None => Err(format!("it {NO_SCHEMA}")),
            };
            match converted {
                Ok(converted) => *data = converted,
                Err(problem) => schema.problem = problem,
            }
        }
        record
    }

    /// The data in a form, or why it does not decode. Fills in `schema` as far as it is known.
    fn convert_data(
        &mut self,
        rights: &dyn Rights,
        wanted: Wanted<'_>,
        (data, framed): (&Bytes, &Framed<'_>),
        schema: &mut v1::DataSchema,
    ) -> Result<Bytes, String> {
        let (id, codec) = self.readable(rights, framed.schema).map_err(|why| {
            self.missed = Missed::Schema;
            format!("it {why}")
        })?;
        schema.id = id;
        let reader = self.reader_schemas.of(wanted.part);
        let converted =
            self.turn.run(framed.size, |steps| wanted.convert(&codec, reader, (data, framed), steps));
        let (converted, message) =
            converted.map_err(|fault| format!("{fault} (with the schema of id {id})"))?;
        schema.message = message.unwrap_or_default();
        schema.set_form(wanted.form);
        Ok(converted)
    }
}

impl Wanted<'_> {
    /// The data in this form, and for Protobuf the name of its message.
    fn convert(
        &self,
        writer: &Codec,
        reader: Option<&avro::Codec>,
        (data, framed): (&Bytes, &Framed<'_>),
        steps: &mut Steps,
    ) -> Result<(Bytes, Option<String>), Fault> {
        if self.form == v1::DataForm::Json {
            let times = Times::of_request(self.decoding.iso_times);
            let (json, message) = writer.decode_as(reader, framed, times, steps)?;
            // Other whitespace would make it another key.
            if writer.format() == v1::SchemaFormat::Json {
                return Ok((data.slice_ref(framed.payload()), message));
            }
            return Ok((json.into(), message));
        }
        if let Some(reader) = reader {
            return Ok((writer.resolve(reader, framed, steps)?.into(), None));
        }
        if writer.format() == v1::SchemaFormat::Avro && !self.decoding.avro_as_written {
            return Err(Fault::new(format!(
                "it is Avro, which another version reads as other values; set decoding.{}_reader_schema to the text \
                 of your schema",
                self.part
            )));
        }
        let (payload, message) = writer.payload(framed, steps)?;
        Ok((data.slice_ref(payload), message))
    }
}
