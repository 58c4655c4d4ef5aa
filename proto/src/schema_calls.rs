//! Decodes and encodes any number of records, in as many calls of `SchemaService` as their size needs.

use crate::{ApiError, v1};
use bytes::Bytes;
use prost::Message;
use thalweg_types::ErrorCode;
use thalweg_types::batch::Header;

/// The most records or texts in one request, and the most bytes unless it has only one.
const PAGE: (usize, usize) = (5_000, 1 << 20);
/// The most bytes of one record. A broker takes no larger request.
const MAX_BYTES: usize = 8 << 20;

impl v1::Record {
    /// The headers as they are stored.
    pub fn stored_headers(&self) -> impl Iterator<Item = Header<'_>> {
        self.headers.iter().map(|header| Header { key: header.stored_key(), value: header.value.as_deref() })
    }
}

impl v1::DecodeRecordsRequest {
    /// Whether the keys or the values get the form of a reader's schema.
    pub fn has_reader_schema(&self) -> bool {
        !self.key_reader_schema.is_empty() || !self.value_reader_schema.is_empty()
    }
}

impl v1::ProduceRequest {
    /// Whether the broker gives its keys or values the id of a schema.
    pub fn has_encoding(&self) -> bool {
        self.records_to_encode.is_some()
    }
}

impl v1::DecodedRecord {
    /// Why data that names a schema does not decode. `parts` says whether the key and the value count.
    pub fn problem_in(&self, parts: [bool; 2]) -> Option<String> {
        let named = [("key", &self.key), ("value", &self.value)];
        named.into_iter().zip(parts).find_map(|((name, data), counts)| {
            let data = data.as_ref()?;
            // A small binary number begins like the id 0.
            let names_schema = data.schema_id.map_or(data.names_schema, |id| id != 0);
            let has_failed = counts && names_schema && !data.problem.is_empty();
            has_failed.then(|| format!("its {name} does not decode: {}", data.problem))
        })
    }

    /// The JSON of the key and of the value, where they have decoded.
    pub fn json(&self) -> [Option<&str>; 2] {
        [&self.key, &self.value]
            .map(|data| Some(data.as_ref()?.json.as_str()).filter(|json| !json.is_empty()))
    }
}

/// The first items, as many as one request takes.
fn page<T: Clone>(items: &[T], size: impl Fn(&T) -> usize) -> Vec<T> {
    let mut bytes = 0;
    let fits = |(index, item): &(usize, &T)| {
        bytes += size(item);
        *index == 0 || bytes <= PAGE.1
    };
    items.iter().take(PAGE.0).enumerate().take_while(fits).map(|(_, item)| item.clone()).collect()
}

/// The error for an answer from a broker that has ignored a part of the request.
fn too_old(task: &str) -> ApiError {
    ApiError::new(ErrorCode::IncompatibleFeatureLevel, format!("the broker is too old to {task}; upgrade it"))
}

/// Decodes records. `call` sends a request to `DecodeRecords`.
pub async fn decode_records<E, F: Future<Output = Result<v1::DecodeRecordsResponse, E>>>(
    records: &[v1::Record],
    mut call: impl FnMut(v1::DecodeRecordsRequest) -> F,
) -> Result<Vec<v1::DecodedRecord>, E> {
    let mut decoded = Vec::with_capacity(records.len());
    while let Some(rest @ [first, ..]) = records.get(decoded.len()..) {
        if first.encoded_len() > MAX_BYTES {
            decoded.push(too_large(first));
            continue;
        }
        let records = page(rest, Message::encoded_len);
        let answer = call(v1::DecodeRecordsRequest { records, ..Default::default() }).await?;
        decoded.extend(answer.records);
    }
    Ok(decoded)
}

/// Like [`decode_records`], and shows times as ISO 8601 text if `iso_times` is set.
pub async fn decode_with_times<
    E: From<ApiError>,
    F: Future<Output = Result<v1::DecodeRecordsResponse, E>>,
>(
    records: &[v1::Record],
    iso_times: bool,
    call: impl FnMut(v1::DecodeRecordsRequest) -> F,
) -> Result<Vec<v1::DecodedRecord>, E> {
    decode_with(records, v1::DecodeRecordsRequest { iso_times, ..Default::default() }, call).await
}

/// Like [`decode_records`], with the options of a request that has no records. Fails if a broker ignores them.
pub async fn decode_with<E: From<ApiError>, F: Future<Output = Result<v1::DecodeRecordsResponse, E>>>(
    records: &[v1::Record],
    options: v1::DecodeRecordsRequest,
    mut call: impl FnMut(v1::DecodeRecordsRequest) -> F,
) -> Result<Vec<v1::DecodedRecord>, E> {
    let iso_times = options.iso_times;
    let has_reader_schema = options.has_reader_schema();
    let checked_call = |request: v1::DecodeRecordsRequest| {
        let calling = call(v1::DecodeRecordsRequest { records: request.records, ..options.clone() });
        async move {
            let answer = calling.await?;
            if iso_times && !answer.iso_times {
                return Err(E::from(too_old("show times as ISO 8601 text")));
            }
            if has_reader_schema && !answer.used_reader_schemas {
                return Err(E::from(too_old("use a reader's schema")));
            }
            Ok(answer)
        }
    };
    decode_records(records, checked_call).await
}

/// The result for a record that does not fit into a request.
fn too_large(record: &v1::Record) -> v1::DecodedRecord {
    let problem = format!("the record has more than {} MiB", MAX_BYTES >> 20);
    let result_for = |data: &Option<Bytes>, header: &[u8]| {
        let has_prefix = matches!(data.as_deref(), Some([0 | 1, _, _, _, _, ..]));
        let names_schema = has_prefix || record.stored_headers().any(|one| one.key == header);
        v1::DecodedData { problem: problem.clone(), names_schema, ..Default::default() }
    };
    let key = result_for(&record.key, b"__key_schema_id");
    let value = result_for(&record.value, b"__value_schema_id");
    v1::DecodedRecord { key: key.names_schema.then_some(key), value: Some(value) }
}

/// Encodes texts of JSON with the schema that `with` names. Sets its version, so that later texts get the same one. `call`
/// sends a request to `EncodeValues`. An error comes with the place of that request's first text.
///
/// For texts that were decoded, use [`TextEncoder`], which keeps their schemas.
pub async fn encode_values<E, F: Future<Output = Result<v1::EncodeValuesResponse, E>>>(
    with: &mut v1::EncodeValuesRequest,
    texts: &[Bytes],
    mut call: impl FnMut(v1::EncodeValuesRequest) -> F,
) -> Result<Vec<Bytes>, (usize, E)> {
    let mut values = Vec::with_capacity(texts.len());
    while let Some(rest @ [_, ..]) = texts.get(values.len()..) {
        let answer = call(v1::EncodeValuesRequest { json: page(rest, Bytes::len), ..with.clone() }).await;
        let answer = answer.map_err(|error| (values.len(), error))?;
        with.version = Some(answer.version);
        values.extend(answer.values);
    }
    Ok(values)
}

/// A key or a value to encode.
#[derive(Debug, Clone, Default)]
pub struct JsonText {
    /// The JSON.
    pub json: Bytes,
    /// What it was decoded from. Empty if it is new.
    pub origin: v1::DataOrigin,
}

/// Encodes the keys or the values of a write.
#[derive(Debug, Clone)]
pub struct TextEncoder {
    /// The request without texts. The first answer sets its version, so that later texts get the same one.
    template: v1::EncodeValuesRequest,
    /// Whether the user has named a version. Decoded texts then get it instead of their own.
    converts: bool,
}

impl TextEncoder {
    /// An encoder for the subject, the version and the message that a user has named.
    pub fn new(template: v1::EncodeValuesRequest) -> TextEncoder {
        TextEncoder { converts: template.version.is_some(), template }
    }

    /// The subject.
    pub fn subject(&self) -> &str {
        &self.template.subject
    }

    /// Encodes texts. `call` sends a request to `EncodeValues`. An error comes with the index of that request's
    /// first text.
    pub async fn encode<E: From<ApiError>, F: Future<Output = Result<v1::EncodeValuesResponse, E>>>(
        &mut self,
        texts: &[JsonText],
        mut call: impl FnMut(v1::EncodeValuesRequest) -> F,
    ) -> Result<Vec<Bytes>, (usize, E)> {
        let mut values = Vec::with_capacity(texts.len());
        while let Some(rest @ [_, ..]) = texts.get(values.len()..) {
            let request = self.request(rest);
            let has_origins = !request.origins.is_empty();
            let answer = call(request).await.map_err(|error| (values.len(), error))?;
            if has_origins && !answer.used_origins {
                return Err((values.len(), too_old("keep the schemas of decoded records").into()));
            }
            if answer.version != 0 {
                self.template.version = Some(answer.version);
            }
            values.extend(answer.values);
        }
        Ok(values)
    }

    /// The request for the first of these texts.
    fn request(&self, texts: &[JsonText]) -> v1::EncodeValuesRequest {
        let mut request = self.template.clone();
        for JsonText { json, mut origin } in page(texts, |text| text.json.len() + text.origin.encoded_len()) {
            if self.converts {
                origin = v1::DataOrigin { message: origin.message, ..Default::default() };
            }
            request.json.push(json);
            request.origins.push(origin);
        }
        if request.origins.iter().all(|origin| *origin == v1::DataOrigin::default()) {
            request.origins.clear();
        }
        request
    }
}
