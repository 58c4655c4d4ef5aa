//! [`Encoder`]: has a broker encode JSON with the schemas of subjects.

use bytes::Bytes;
use std::sync::Once;
use thalweg_cli_args::records::ProduceArgs;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::hints::schema_error;
use thalweg_client::{Admin, ClientError, proto};
use thalweg_proto::schema_calls::{JsonText, TextEncoder};

/// The key and the value of a record.
pub type Parts<T> = [Option<T>; 2];

/// Encodes keys, values or both.
pub struct Encoder {
    admin: Admin,
    /// `None`: that part stays as it is.
    encoders: Parts<TextEncoder>,
    /// Whether an earlier run may have stored these records with an older version.
    can_be_repeat: bool,
}

impl Encoder {
    /// `None` if the arguments ask for no encoding.
    pub fn of(args: &ProduceArgs, admin: Admin) -> Option<Encoder> {
        let encoder =
            |part, encode: bool, subject: &Option<String>, version: Option<i32>, message: &Option<String>| {
                let is_wanted = encode || subject.is_some() || version.is_some() || message.is_some();
                let template = proto::EncodeValuesRequest {
                    subject: subject.clone().unwrap_or_else(|| format!("{}-{part}", args.topic)),
                    version,
                    message: message.clone().unwrap_or_default(),
                    for_keys: part == "key",
                    avro_base64: args.encoding.avro_base64,
                    ..Default::default()
                };
                is_wanted.then(|| TextEncoder::new(template))
            };
        let flags = &args.encoding;
        let key = encoder(
            "key",
            flags.encode_key,
            &flags.key_subject,
            flags.key_schema_version,
            &flags.key_message,
        );
        let value = encoder("value", flags.encode, &flags.subject, flags.schema_version, &flags.message);
        let can_be_repeat = args.message_id.is_some() && flags.schema_version.is_none();
        (key.is_some() || value.is_some()).then_some(Encoder { admin, encoders: [key, value], can_be_repeat })
    }

    /// Whether the keys and the values are encoded.
    pub fn parts(&self) -> [bool; 2] {
        self.encoders.each_ref().map(Option::is_some)
    }

    /// The schema of new values. `None` if the registry refuses: the first value that needs it reports that.
    pub async fn value_schema(&self, version: Option<i32>) -> Result<Option<proto::Schema>, CliError> {
        let [_, Some(encoder)] = &self.encoders else { return Ok(None) };
        let subject = encoder.subject().to_owned();
        // Unlike GetSchemaVersion, these two calls need no coordinator for a known schema.
        let found = async {
            let request = proto::EncodeValuesRequest { subject, version, ..Default::default() };
            let id = self.admin.encode_values(&request).await?.id;
            self.admin.get_schema(&proto::GetSchemaRequest { id, ..Default::default() }).await
        };
        match found.await {
            Ok(response) => Ok(response.schema),
            Err(error) if error.retriable() => Err(schema_error(error)),
            Err(_) => Ok(None),
        }
    }

    /// The keys and values to write. `place_of` names a record for people.
    pub async fn encode(
        &mut self,
        records: &[Parts<JsonText>],
        place_of: impl Fn(usize) -> String,
    ) -> Result<Vec<Parts<Bytes>>, CliError> {
        let admin = &self.admin;
        let can_be_repeat = self.can_be_repeat;
        let unchanged = |text: &Option<JsonText>| text.as_ref().map(|text| text.json.clone());
        let mut written = Vec::from_iter(records.iter().map(|parts| parts.each_ref().map(unchanged)));
        for (part, encoder) in self.encoders.iter_mut().enumerate() {
            let Some(encoder) = encoder else { continue };
            let (indexes, texts): (Vec<_>, Vec<_>) = records
                .iter()
                .enumerate()
                .filter_map(|(index, parts)| Some(index).zip(parts[part].clone()))
                .unzip();
            let call = |mut request: proto::EncodeValuesRequest| async move {
                if request.origins.iter().any(|one| one.schema_id.is_some() && one.schema_guid.is_empty()) {
                    warn_of_missing_guid();
                }
                // Without origins, a broker refuses a value that looks like a decoded record.
                request.origins.resize_with(request.json.len(), Default::default);
                admin.encode_values(&request).await
            };
            let encoded = encoder.encode(&texts, call).await.map_err(|(first, error)| {
                let find =
                    |index: usize| Some((place_of(*indexes.get(first + index)?), &texts[first + index]));
                record_error(&error, part, encoder.subject(), can_be_repeat, find)
                    .unwrap_or_else(|| schema_error(error))
            })?;
            for (index, bytes) in indexes.into_iter().zip(encoded) {
                written[index][part] = Some(bytes);
            }
        }
        Ok(written)
    }
}

fn warn_of_missing_guid() {
    static WARNING: Once = Once::new();
    WARNING.call_once(|| {
        eprintln!("warning: the input names schemas only by id; if it is from another registry, they may be other schemas here");
    });
}

/// The error for people, if it concerns one text. `find` gives the place and the text for an index in the request.
fn record_error<'t>(
    error: &ClientError,
    part: usize,
    subject: &str,
    can_be_repeat: bool,
    find: impl FnOnce(usize) -> Option<(String, &'t JsonText)>,
) -> Option<CliError> {
    let error = error.api_error()?;
    let (index, why) = error.record()?;
    let (place, text) = find(index)?;
    let (name, flag) = [("key", "--key-"), ("value", "--")][part];
    let show = format!("see the schema: thalweg schema show {subject}");
    let hint = match error.field.as_deref() {
        Some("version") => format!("{flag}schema-version N converts all {name}s to that version"),
        Some("message") => format!("{flag}message NAME makes all {name}s that message"),
        _ if name == "value" && text.json.starts_with(b"[") => {
            format!("if each element is a record, add --input array; otherwise {show}")
        }
        _ if name == "value" && can_be_repeat => format!(
            "if this repeats an import from before a new version, its records may be stored already, so repeat it \
             with the earlier --schema-version; otherwise {show}"
        ),
        _ => show,
    };
    Some(CliError::failed(format_args!("the {name} in {place}: {why}")).with_hint(hint))
}
