//! Gives the keys and values of a read the form that its reader has asked for.

use super::Times;
use super::framing::{Framed, Part};
use super::reader::{Missed, NO_SCHEMA, RecordReader};
use crate::Rights;
use bytes::Bytes;
use thalweg_proto::v1;

impl RecordReader<'_> {
    /// The record with its key and its value in these forms, and with their schemas. Data that does not decode stays as
    /// it is. Use a reader for only one caller.
    pub fn convert(
        &mut self,
        rights: &dyn Rights,
        decoding: v1::Decoding,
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
                    self.convert_data(rights, (form, decoding.iso_times), (data, &framed), schema)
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
        (form, iso_times): (v1::DataForm, bool),
        (data, framed): (&Bytes, &Framed<'_>),
        schema: &mut v1::DataSchema,
    ) -> Result<Bytes, String> {
        let (id, codec) = self.readable(rights, framed.schema).map_err(|why| {
            self.missed = Missed::Schema;
            format!("it {why}")
        })?;
        schema.id = id;
        let converted = self.turn.run(framed.size, |steps| {
            if form == v1::DataForm::Json {
                let (json, message) = codec.decode(framed, Times::of_request(iso_times), steps)?;
                // Other whitespace would make it another key.
                let is_stored_as_json = codec.format() == v1::SchemaFormat::Json;
                Ok((
                    if is_stored_as_json { data.slice_ref(framed.payload()) } else { Bytes::from(json) },
                    message,
                ))
            } else {
                codec.payload(framed, steps).map(|(payload, message)| (data.slice_ref(payload), message))
            }
        });
        let (converted, message) =
            converted.map_err(|fault| format!("{fault} (with the schema of id {id})"))?;
        schema.message = message.unwrap_or_default();
        Ok(converted)
    }
}
