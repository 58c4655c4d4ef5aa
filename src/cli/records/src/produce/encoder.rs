//! [`Encoder`]: has a broker encode JSON with the schemas of subjects.

use bytes::Bytes;
use thalweg_cli_args::records::{EncodingArgs, ProduceArgs};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::hints::schema_error;
use thalweg_client::{Admin, proto};
use thalweg_proto::schema_calls::encode_values;

/// The key and the value of a record.
pub type Parts = [Option<Bytes>; 2];

/// Encodes keys, values or both.
pub struct Encoder {
    admin: Admin,
    /// The schemas of the keys and of the values. `None`: they stay as they are.
    with: [Option<proto::EncodeValuesRequest>; 2],
}

impl Encoder {
    /// `None` if the arguments ask for no encoding.
    pub fn of(args: &ProduceArgs, admin: Admin) -> Option<Encoder> {
        let EncodingArgs { encode, subject, schema_version, message, encode_key, key_subject } =
            &args.encoding;
        let request = |subject: &Option<String>, part| proto::EncodeValuesRequest {
            subject: subject.clone().unwrap_or_else(|| format!("{}-{part}", args.topic)),
            ..Default::default()
        };
        let key = (*encode_key || key_subject.is_some()).then(|| request(key_subject, "key"));
        let value =
            (*encode || subject.is_some() || schema_version.is_some() || message.is_some()).then(|| {
                let message = message.clone().unwrap_or_default();
                proto::EncodeValuesRequest { version: *schema_version, message, ..request(subject, "value") }
            });
        (key.is_some() || value.is_some()).then_some(Encoder { admin, with: [key, value] })
    }

    /// Whether the keys and the values are encoded.
    pub fn parts(&self) -> [bool; 2] {
        self.with.each_ref().map(Option::is_some)
    }

    /// Replaces the JSON in the records. `place_of` names a record for people.
    pub async fn encode(
        &mut self,
        records: &mut [Parts],
        place_of: impl Fn(usize) -> String,
    ) -> Result<(), CliError> {
        let admin = &self.admin;
        for (part, with) in self.with.iter_mut().enumerate() {
            let Some(with) = with else { continue };
            let (indexes, texts): (Vec<_>, Vec<_>) = records
                .iter()
                .enumerate()
                .filter_map(|(index, parts)| Some(index).zip(parts[part].clone()))
                .unzip();
            let encoded =
                encode_values(with, &texts, |request| async move { admin.encode_values(&request).await })
                    .await;
            let encoded = encoded.map_err(|(first, error)| {
                let record = error.api_error().and_then(|error| error.record());
                match record.and_then(|(index, why)| indexes.get(first + index).zip(Some(why))) {
                    Some((index, why)) => CliError::failed(format_args!(
                        "the {} in {}: {why}",
                        ["key", "value"][part],
                        place_of(*index)
                    ))
                    .with_hint(format!("see the schema: thalweg schema show {}", with.subject)),
                    None => schema_error(error),
                }
            })?;
            indexes.into_iter().zip(encoded).for_each(|(index, bytes)| records[index][part] = Some(bytes));
        }
        Ok(())
    }
}
