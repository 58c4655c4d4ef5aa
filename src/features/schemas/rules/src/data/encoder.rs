//! [`Encoder`]: turns JSON or payloads into keys or values that name a schema.

use super::codec::{Codec, parse_message_label};
use super::codecs::Codecs;
use super::framing::prefix;
use super::turn::Turn;
use super::{Fault, Formats, MAX_JSON_BYTES, Part, Steps, Times};
use crate::avro::BytesForm;
use crate::registry::{can_move_keys, has_keys};
use crate::{Registry, Rights, shortened};
use bytes::Bytes;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use thalweg_json::{BETWEEN_MESSAGES, is_export};
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;

/// An answer ends with the value that reaches this many bytes.
const PAGE_BYTES: usize = 2 << 20;
/// An answer ends when its texts have had this many different origins.
const PAGE_ORIGINS: usize = 256;

/// Encodes the texts of one request.
pub struct Encoder<'a> {
    registry: &'a Registry,
    codecs: &'a Codecs,
    request: &'a v1::EncodeValuesRequest,
    rights: &'a dyn Rights,
    turn: Turn,
    response: v1::EncodeValuesResponse,
}

/// The schema and the message that a text gets.
struct Target {
    codec: Arc<Codec>,
    /// For Protobuf: the number of the message in the codec.
    message: usize,
    prefix: Vec<u8>,
    /// Equal keys must get equal bytes.
    part: Part,
    /// For Avro: the form of `bytes` in JSON.
    bytes_form: BytesForm,
    /// How an error names the schema.
    label: String,
}

impl Encoder<'_> {
    /// Serves `EncodeValues`.
    pub fn serve(
        registry: &Registry,
        codecs: &Codecs,
        request: &v1::EncodeValuesRequest,
        rights: &dyn Rights,
    ) -> Result<v1::EncodeValuesResponse, ApiError> {
        if !request.payloads.is_empty() && !request.json.is_empty() {
            return Err(ApiError::invalid("payloads", "give JSON or payloads, not both"));
        }
        let used_origins = !request.origins.is_empty();
        if used_origins && request.origins.len() != request.json.len() {
            return Err(ApiError::invalid("origins", "give one origin for each text, or none"));
        }
        let response = v1::EncodeValuesResponse { used_origins, ..Default::default() };
        Encoder { registry, codecs, request, rights, turn: Turn::default(), response }.encode_page()
    }

    fn encode_page(mut self) -> Result<v1::EncodeValuesResponse, ApiError> {
        let request = self.request;
        let no_origin = v1::DataOrigin::default();
        let has_payloads = !request.payloads.is_empty();
        let (inputs, field) =
            if has_payloads { (&request.payloads, "payloads") } else { (&request.json, "json") };
        if inputs.is_empty() {
            // The answer still tells the version.
            self.target(0, &no_origin)?;
        }
        let mut targets = HashMap::new();
        let mut bytes = 0;
        for (index, input) in inputs.iter().enumerate() {
            if !has_payloads && request.origins.is_empty() && is_line_with_origin(input) {
                let why =
                    "it is a whole decoded record of a newer version; upgrade the program that writes it";
                return Err(ApiError::of_record(index, why).with_field("json"));
            }
            let origin = request.origins.get(index).unwrap_or(&no_origin);
            let target = match targets.entry(origin) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(self.target(index, origin)?),
            };
            let encode = if has_payloads { Target::with_prefix } else { Target::encode };
            let value =
                self.turn.run(input.len(), |steps| encode(target, input, steps)).map_err(|fault| {
                    let form = if has_payloads { "payload" } else { "JSON" };
                    let why = format!("the {form} does not fit {}: {fault}", target.label);
                    ApiError::of_record(index, &why).with_field(field)
                })?;
            bytes += size_of::<Bytes>() + value.len();
            self.response.values.push(value);
            if bytes >= PAGE_BYTES || targets.len() == PAGE_ORIGINS || self.turn.is_over() {
                break;
            }
        }
        Ok(self.response)
    }

    /// The target of the text at `index`.
    fn target(&mut self, index: usize, origin: &v1::DataOrigin) -> Result<Target, ApiError> {
        let (id, label) = if names_schema(origin) {
            let id = self.original_schema(index, origin)?;
            (id, format!("the schema with id {id}, from which it was decoded"))
        } else {
            let v1::SchemaVersion { id, version, .. } = self.requested_version()?;
            self.check_keys_stay(version)?;
            self.response.id = id;
            self.response.version = version;
            (id, format!("version {version} of subject {:?}{}", self.request.subject, self.version_advice()))
        };
        self.registry.check_references_of(id, self.rights)?;
        let codec = self.codecs.prepare(self.registry, id, &mut self.turn)?;
        if !self.request.payloads.is_empty() {
            self.check_type_is_named(&codec)?;
        }
        let (message, prefix) = match &*codec {
            Codec::Protobuf(file) => {
                let (number, indexes) = self.message(index, origin, file)?;
                (number, prefix(id, Some(&indexes)))
            }
            _ if self.request.message.is_empty() => (0, prefix(id, None)),
            _ => return Err(ApiError::invalid("message", "only a schema in Protobuf has messages")),
        };
        let is_key = self.request.for_keys || has_keys(&self.request.subject);
        let part = if is_key { Part::Key } else { Part::Value };
        Ok(Target { codec, message, prefix, part, bytes_form: self.bytes_form(origin), label })
    }

    fn bytes_form(&self, origin: &v1::DataOrigin) -> BytesForm {
        // The JSON of a copy comes from our decoding, and so does that of a key's payload.
        let is_decoded = !origin.schema_guid.is_empty() || !self.request.payloads.is_empty();
        if self.request.avro_base64 || is_decoded { BytesForm::Base64 } else { BytesForm::Unknown }
    }

    /// Refuses a version that would move keys without the writer's choice.
    fn check_keys_stay(&self, version: i32) -> Result<(), ApiError> {
        let v1::EncodeValuesRequest { subject, for_keys, .. } = self.request;
        if !for_keys || self.names_version() || !can_move_keys(subject, version) {
            return Ok(());
        }
        let why = format!(
            "subject {subject:?} has had several versions, and each puts a key into another partition; name the version \
             of the topic's keys (--key-schema-version on the command line, key_schema_version over HTTP)"
        );
        Err(ApiError::invalid("version", why))
    }

    fn names_version(&self) -> bool {
        self.request.version.is_some_and(|version| version >= 0)
    }

    /// What an error adds to the name of a schema that payloads get only because it is the latest.
    fn version_advice(&self) -> &'static str {
        if self.request.payloads.is_empty() || self.names_version() {
            return "";
        }
        " (the latest; if the payload was written with another one, name that as `version`)"
    }

    /// A payload does not tell its type, and can fit another one by chance.
    fn check_type_is_named(&self, codec: &Codec) -> Result<(), ApiError> {
        match codec {
            Codec::Avro(_) if !self.names_version() => Err(ApiError::invalid(
                "version",
                "an Avro payload needs the version with which it was written; RegisterSchema and FindSchema return it",
            )),
            Codec::Protobuf(file) if self.request.message.is_empty() && !file.has_one_message() => {
                let advice = self.version_advice();
                let why = format!("the schema{advice} has several messages; name that of the payloads");
                Err(ApiError::invalid("message", why))
            }
            _ => Ok(()),
        }
    }

    fn requested_version(&self) -> Result<v1::SchemaVersion, ApiError> {
        let wanted = v1::GetSchemaVersionRequest {
            subject: self.request.subject.clone(),
            version: self.request.version,
            ..Default::default()
        };
        Ok(self.registry.get_version(&wanted, self.rights)?.version.unwrap_or_default())
    }

    /// The id in this registry of the schema from which a text was decoded.
    fn original_schema(&self, index: usize, origin: &v1::DataOrigin) -> Result<i32, ApiError> {
        let subject = &self.request.subject;
        let guid = origin.schema_guid.to_ascii_lowercase();
        let (mut ids, name) = match origin.schema_id {
            Some(id) if guid.is_empty() => (vec![id], format!("id {id}")),
            _ => (self.registry.ids_of_guid(&guid).collect(), format!("GUID {}", shortened(&guid, 40))),
        };
        // Equal schemas can have several ids.
        ids.sort_by_key(|id| Some(*id) != origin.schema_id);
        let lack = match self.requested_version() {
            Ok(v1::SchemaVersion { id, .. }) if guid.is_empty() && origin.schema_id != Some(id) => {
                let why = format!(
                    "it names its schema only by {name}, which in another registry can mean another version of \
                     subject {subject:?}; name the version"
                );
                return Err(ApiError::of_record(index, &why).with_field("version"));
            }
            Ok(_) => {
                ids.retain(|id| self.registry.versions_with(*id).any(|(other, _)| **other == **subject));
                format!("subject {subject:?} does not have")
            }
            // The topic's subjects may be named after its records. Only a GUID cannot mean another schema here.
            Err(error) if error.code == ErrorCode::UnknownSubject && !guid.is_empty() => {
                "the registry lacks, or the caller may not read".to_owned()
            }
            Err(error) => return Err(error),
        };
        self.registry.checked_schema(&ids, self.rights).ok_or_else(|| {
            let why = format!(
                "it was decoded with the schema with {name}, which {lack}; register that schema, or name a version to \
                 convert it"
            );
            ApiError::of_record(index, &why).with_field("version")
        })
    }

    /// The number and the indexes of a text's message.
    fn message(
        &self,
        index: usize,
        origin: &v1::DataOrigin,
        file: &crate::protobuf::Codec,
    ) -> Result<(usize, Vec<usize>), ApiError> {
        let requested = &self.request.message;
        let refusal = |why: &str| ApiError::of_record(index, why).with_field("message");
        if requested.is_empty() && origin.message.contains(BETWEEN_MESSAGES) {
            return Err(refusal(&format!("it can be {}; name the message", shortened(&origin.message, 200))));
        }
        if requested.is_empty() && !origin.message.is_empty() {
            let (name, theirs) = parse_message_label(&origin.message)
                .ok_or_else(|| refusal("its message indexes are malformed"))?;
            let (number, ours) = file.message_named(&format!(".{name}")).map_err(|why| refusal(&why))?;
            return match theirs {
                None => Ok((number, ours)),
                Some(theirs) if file.messages_at(&theirs).contains(&Some(number)) => Ok((number, theirs)),
                Some(_) => Err(refusal("its message has other indexes in this schema; name the message")),
            };
        }
        if requested.is_empty() && names_schema(origin) && !file.has_one_message() {
            return Err(refusal("it does not tell which message of its schema it is; name the message"));
        }
        let found = match requested.as_str() {
            "" => file.default_message(&self.request.subject),
            name => file.message_named(name),
        };
        found.map_err(|why| ApiError::invalid("message", why))
    }
}

/// Whether a text is a decoded record with fields that releases up to 0.10 lack. Their `produce` takes it for a value.
/// A caller that really means it as a value sends an empty origin with it.
fn is_line_with_origin(json: &[u8]) -> bool {
    let is_new = |origin: &v1::DataOrigin| !origin.schema_guid.is_empty() || !origin.message.is_empty();
    is_export(json) && thalweg_json::parse(json).is_ok_and(|line| line.origins.iter().flatten().any(is_new))
}

fn names_schema(origin: &v1::DataOrigin) -> bool {
    origin.schema_id.is_some() || !origin.schema_guid.is_empty()
}

impl Target {
    /// Checks a payload, and puts the schema's id before it.
    fn with_prefix(&self, payload: &[u8], steps: &mut Steps) -> Result<Bytes, Fault> {
        match &*self.codec {
            Codec::Avro(codec) => codec.check(payload, steps)?,
            Codec::Protobuf(codec) => codec.check(self.message, payload, steps)?,
            Codec::Json(_) => return self.encode(payload, steps),
        }
        // A library can write a key's maps and fields in any order. The encoding of JSON has only one.
        let json = match &*self.codec {
            Codec::Avro(codec) if self.part == Part::Key => codec.decode(payload, Times::Plain, steps)?,
            Codec::Protobuf(codec) if self.part == Part::Key => {
                codec.decode(self.message, payload, Times::Plain, steps)?
            }
            _ => return Ok([&self.prefix, payload].concat().into()),
        };
        self.encode(json.as_bytes(), steps)
    }

    fn encode(&self, json: &[u8], steps: &mut Steps) -> Result<Bytes, Fault> {
        let mut out = self.prefix.clone();
        let text =
            str::from_utf8(json).map_err(|_| Fault::new("it is not UTF-8"))?.trim_start_matches('\u{feff}');
        match &*self.codec {
            Codec::Avro(codec) => codec.encode(self.part, text, self.bytes_form, steps, &mut out)?,
            Codec::Protobuf(codec) => codec.encode(self.message, self.part, text, steps, &mut out)?,
            Codec::Json(codec) => {
                codec.check(text.as_bytes(), Formats::Ignored, steps)?;
                if self.part == Part::Key {
                    out.extend_from_slice(codec.key(text.as_bytes())?.as_bytes());
                } else {
                    out.extend_from_slice(text.trim().as_bytes());
                }
            }
        }
        if out.len() > MAX_JSON_BYTES { Err(Fault::new("it is too large")) } else { Ok(out.into()) }
    }
}
