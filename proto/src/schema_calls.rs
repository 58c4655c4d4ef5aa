//! Decodes and encodes any number of records, in as many calls of `SchemaService` as their size needs.

use crate::v1;
use bytes::Bytes;
use prost::Message;
use thalweg_core::batch::Header;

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

/// Decodes records. `call` sends a request to `DecodeRecords`.
pub async fn decode_records<E, F: Future<Output = Result<v1::DecodeRecordsResponse, E>>>(
    records: &[v1::Record],
    mut call: impl FnMut(v1::DecodeRecordsRequest) -> F,
) -> Result<Vec<v1::DecodedRecord>, E> {
    let mut decoded = Vec::with_capacity(records.len());
    while let Some(rest @ [first, ..]) = records.get(decoded.len()..) {
        if first.encoded_len() > MAX_BYTES {
            let problem = format!("the record has more than {} MiB", MAX_BYTES >> 20);
            decoded.push(v1::DecodedRecord {
                key: None,
                value: Some(v1::DecodedData { problem, ..Default::default() }),
            });
        } else {
            decoded.extend(
                call(v1::DecodeRecordsRequest { records: page(rest, Message::encoded_len) }).await?.records,
            );
        }
    }
    Ok(decoded)
}

/// Encodes texts of JSON with the schema that `with` names. Sets its version, so that later texts get the same one. `call`
/// sends a request to `EncodeValues`. An error comes with the place of that request's first text.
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
