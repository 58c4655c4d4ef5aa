//! [`Encoder`]: turns JSON into keys or values that name a schema.

use super::codecs::{Codec, Codecs};
use super::framing::prefix;
use super::{Fault, MAX_JSON_BYTES, Steps};
use crate::compare::Budget;
use crate::{Registry, Rights};
use bytes::Bytes;
use std::sync::Arc;
use thalweg_proto::{ApiError, v1};

/// An answer ends with the value that reaches this many bytes.
const PAGE_BYTES: usize = 2 << 20;

/// Encodes with one version of a subject.
pub struct Encoder {
    codec: Arc<Codec>,
    /// For Protobuf: the number of the message in the codec.
    message: usize,
    prefix: Vec<u8>,
    steps: Steps,
}

impl Encoder {
    /// Serves `EncodeValues`.
    pub fn serve(
        registry: &Registry,
        codecs: &Codecs,
        request: &v1::EncodeValuesRequest,
        rights: &dyn Rights,
    ) -> Result<v1::EncodeValuesResponse, ApiError> {
        let (subject, version) = (request.subject.clone(), request.version);
        let wanted = v1::GetSchemaVersionRequest { subject, version, ..Default::default() };
        let v1::SchemaVersion { id, version, .. } =
            registry.get_version(&wanted, rights)?.version.unwrap_or_default();
        registry.check_references_of(id, rights)?;
        let mut encoder =
            Encoder::new(codecs.prepare(registry, id, &mut Budget::default())?, id, &request.message)?;
        let (mut values, mut bytes) = (Vec::new(), 0);
        for (index, json) in request.json.iter().enumerate() {
            if bytes >= PAGE_BYTES {
                break;
            }
            let value = encoder.encode(json).map_err(|fault| {
                let why = format!(
                    "the JSON does not fit version {version} of subject {:?}: {fault}",
                    request.subject
                );
                ApiError::of_record(index, &why).with_field("json")
            })?;
            bytes += size_of::<Bytes>() + value.len();
            values.push(value);
        }
        Ok(v1::EncodeValuesResponse { values, id, version })
    }

    fn new(codec: Arc<Codec>, id: i32, message: &str) -> Result<Encoder, ApiError> {
        let (message, prefix) = match &*codec {
            Codec::Protobuf(codec) => {
                let (number, indexes) =
                    codec.message_named(message).map_err(|why| ApiError::invalid("message", why))?;
                (number, prefix(id, Some(&indexes)))
            }
            _ if message.is_empty() => (0, prefix(id, None)),
            _ => return Err(ApiError::invalid("message", "only a schema in Protobuf has messages")),
        };
        Ok(Encoder { codec, message, prefix, steps: Steps::default() })
    }

    fn encode(&mut self, json: &[u8]) -> Result<Bytes, Fault> {
        let (steps, mut out) = (&mut self.steps, self.prefix.clone());
        steps.allow_for(json.len());
        let text =
            str::from_utf8(json).map_err(|_| Fault::new("it is not UTF-8"))?.trim_start_matches('\u{feff}');
        match &*self.codec {
            Codec::Avro(codec) => codec.encode(text, steps, &mut out)?,
            Codec::Protobuf(codec) => codec.encode(self.message, text, steps, &mut out)?,
            Codec::Json(codec) => {
                codec.check(text.as_bytes(), steps)?;
                out.extend_from_slice(text.trim().as_bytes());
            }
        }
        if out.len() > MAX_JSON_BYTES { Err(Fault::new("it is too large")) } else { Ok(out.into()) }
    }
}
