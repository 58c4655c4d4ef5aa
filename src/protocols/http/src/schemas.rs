//! Decodes the records of a read, and encodes those of a write.

use crate::error::HttpError;
use crate::line::Line;
use crate::query::Query;
use crate::upstream::Upstream;
use bytes::Bytes;
use thalweg_proto::schema_calls::{JsonText, TextEncoder, decode_with_times};
use thalweg_proto::v1;
use thalweg_proto::v1::schema_service_client::SchemaServiceClient;

fn schemas(upstream: &Upstream) -> SchemaServiceClient<Upstream> {
    SchemaServiceClient::new(upstream.clone()).max_decoding_message_size(usize::MAX)
}

/// How a read decodes its records.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Decoding {
    pub(crate) iso_times: bool,
}

impl Decoding {
    /// `None` if the records stay as they are.
    pub(crate) fn parse(query: &mut Query) -> Result<Option<Decoding>, HttpError> {
        let decode = query.flag("decode")?;
        let iso_times = query.flag("iso_times")?.unwrap_or(false);
        if iso_times && decode == Some(false) {
            return Err(HttpError::invalid("iso_times is set, but decoding is off", "leave one of them out"));
        }
        Ok(decode.unwrap_or(iso_times).then_some(Decoding { iso_times }))
    }

    /// The key and the value of each record as JSON.
    pub(crate) async fn apply(
        self,
        upstream: Upstream,
        records: &[v1::Record],
    ) -> Result<Vec<v1::DecodedRecord>, HttpError> {
        let call = move |request| {
            let mut client = schemas(&upstream);
            async move { Ok(client.decode_records(request).await?.into_inner()) }
        };
        decode_with_times(records, self.iso_times, call).await
    }
}

/// The schemas with which a write encodes its keys and its values. `None`: they stay as they are.
#[derive(Debug, Clone)]
pub(crate) struct Encoding([Option<v1::EncodeValuesRequest>; 2]);

impl Encoding {
    pub(crate) fn parse(query: &mut Query) -> Result<Encoding, HttpError> {
        let key = parse_part(query, ["encode_key", "key_subject", "key_schema_version", "key_message"])?;
        let value = parse_part(query, ["encode", "subject", "schema_version", "message"])?;
        let avro_base64 = query.flag("avro_base64")?.unwrap_or(false);
        let mut templates = [key, value];
        if avro_base64 && templates.iter().all(Option::is_none) {
            return Err(HttpError::invalid(
                "avro_base64 is set, but encoding is off",
                "add encode or encode_key",
            ));
        }
        for template in templates.iter_mut().flatten() {
            template.avro_base64 = avro_base64;
        }
        Ok(Encoding(templates))
    }

    /// Whether the keys and the values are encoded.
    pub(crate) fn parts(&self) -> [bool; 2] {
        self.0.each_ref().map(Option::is_some)
    }

    /// Replaces the JSON in the records with its encoding.
    pub(crate) async fn apply(
        &self,
        upstream: Upstream,
        topic: &str,
        lines: &mut [Line],
    ) -> Result<(), HttpError> {
        for (part, name) in ["key", "value"].into_iter().enumerate() {
            let Some(mut template) = self.0[part].clone() else { continue };
            if template.subject.is_empty() {
                template.subject = format!("{topic}-{name}");
            }
            template.for_keys = name == "key";
            encode_part(upstream.clone(), TextEncoder::new(template), part, lines).await?;
        }
        Ok(())
    }
}

/// Reads the parameters with these names. An empty subject stands for that of the topic.
fn parse_part(
    query: &mut Query,
    [encode, subject, version, message]: [&'static str; 4],
) -> Result<Option<v1::EncodeValuesRequest>, HttpError> {
    let template = v1::EncodeValuesRequest {
        subject: query.text(subject)?,
        version: query.number(version)?,
        message: query.text(message)?,
        ..Default::default()
    };
    let names_schema = template != v1::EncodeValuesRequest::default();
    let is_wanted = query.flag(encode)?.unwrap_or(names_schema);
    if names_schema && !is_wanted {
        return Err(HttpError::invalid("a schema is named, but encoding is off", "leave one of them out"));
    }
    Ok(is_wanted.then_some(template))
}

/// The key (`part` 0) or the value (`part` 1) of a line.
fn data_of(line: &mut Line, part: usize) -> &mut Option<Bytes> {
    if part == 0 { &mut line.record.key } else { &mut line.record.value }
}

/// Encodes the keys or the values that are not null.
async fn encode_part(
    upstream: Upstream,
    mut encoder: TextEncoder,
    part: usize,
    lines: &mut [Line],
) -> Result<(), HttpError> {
    let mut indexes = Vec::new();
    let mut texts = Vec::new();
    for (index, line) in lines.iter_mut().enumerate() {
        if let Some(json) = data_of(line, part).clone() {
            indexes.push(index);
            texts.push(JsonText {
                json,
                origin: line.origins[part].take().map(|origin| *origin).unwrap_or_default(),
            });
        }
    }
    let call = move |mut request: v1::EncodeValuesRequest| {
        // Without origins, a broker refuses a value that looks like a decoded record.
        request.origins.resize_with(request.json.len(), Default::default);
        let mut client = schemas(&upstream);
        async move { Ok::<_, HttpError>(client.encode_values(request).await?.into_inner()) }
    };
    let encoded = encoder.encode(&texts, call).await;
    let encoded =
        encoded.map_err(|(first, error)| error.renumbered(|index| indexes.get(first + index).copied()))?;
    for (index, bytes) in indexes.into_iter().zip(encoded) {
        *data_of(&mut lines[index], part) = Some(bytes);
    }
    Ok(())
}
