//! Encodes the records of a write and decodes those of a read, for clients that do not know the wire format.

use crate::Schemas;
use crate::records::PAGE_BYTES;
use crate::workers::{on_worker, with_large_stack};
use bytes::Bytes;
use std::sync::Arc;
use thalweg_cluster_logs::caller::Caller;
use thalweg_proto::{ApiError, v1};
use thalweg_schema_rules::{Part, ReaderSchemas, RecordReader, Rights};
use thalweg_types::ErrorCode;
use thalweg_types::feature_level::DECODING_LEVEL;
use tonic_prost::prost::Message;

/// The most keys or values in one step of an encoding or a decoding.
const PAGE_RECORDS: usize = 1_000;
/// The most bytes of the encoded keys or values of a write, and of the decoded records of a response.
const MAX_BYTES: usize = 64 << 20;

impl Schemas {
    /// Encodes the keys or the values that are not null, all with the same version.
    ///
    /// Errors: those of `EncodeValues`.
    pub async fn encode_records(
        &self,
        caller: &Caller,
        (topic, part): (&str, Part),
        encoding: v1::Encoding,
        records: &mut [v1::Record],
    ) -> Result<(), ApiError> {
        let form = encoding.form();
        if form == v1::DataForm::Unspecified {
            return Err(ApiError::invalid("form", "set its form, to say whether you send payloads or JSON"));
        }
        let v1::Encoding { mut subject, version, message, avro_base64, .. } = encoding;
        if subject.is_empty() {
            subject = format!("{topic}-{part}");
        }
        let for_keys = part == Part::Key;
        let mut schema = v1::EncodeValuesRequest {
            subject,
            version,
            message,
            for_keys,
            avro_base64,
            ..Default::default()
        };
        let mut all = data_to_encode(part, records)?;
        let mut rest = &mut all[..];
        let mut bytes = 0;
        while !rest.is_empty() {
            let page = Vec::from_iter(rest.iter().take(PAGE_RECORDS).map(|(_, data)| Bytes::clone(data)));
            let request = if form == v1::DataForm::Json {
                // Without origins, a value that looks like a decoded record would be refused.
                let origins = vec![v1::DataOrigin::default(); page.len()];
                v1::EncodeValuesRequest { json: page, origins, ..schema.clone() }
            } else {
                v1::EncodeValuesRequest { payloads: page, ..schema.clone() }
            };
            let encoded = self.encode_page(caller, request).await;
            let response = encoded.map_err(|error| error.renumbered(|place| Some(rest.get(place)?.0)))?;
            schema.version = Some(response.version);
            let (done, later) = rest.split_at_mut(response.values.len());
            for ((_, data), value) in done.iter_mut().zip(response.values) {
                bytes += value.len();
                **data = value;
            }
            check_size(bytes, "send fewer records at once")?;
            rest = later;
        }
        Ok(())
    }

    /// Checks a decoding before its read, so that a mistake in it costs no job an attempt.
    ///
    /// Errors: `INCOMPATIBLE_FEATURE_LEVEL`, `INVALID_SCHEMA`, `THROTTLED`.
    pub async fn check_decoding(&self, decoding: &Arc<v1::Decoding>) -> Result<(), ApiError> {
        self.check_decoding_level("decoding")?;
        if decoding.key_reader_schema.is_empty() && decoding.value_reader_schema.is_empty() {
            return Ok(());
        }
        let _admitted = self.admit(&**decoding)?;
        let decoding = Arc::clone(decoding);
        let parse = move || reader_schemas(&decoding).map(drop);
        on_worker(&self.decoders, || with_large_stack(parse)).await?
    }

    /// Refuses a field while some brokers may ignore it. A program would get other data from them.
    pub(crate) fn check_decoding_level(&self, what: &str) -> Result<(), ApiError> {
        let level = self.context.metadata.image().feature_level();
        if level >= DECODING_LEVEL {
            return Ok(());
        }
        let message = format!(
            "{what} needs feature level {DECODING_LEVEL}, and the cluster is at level {level}; upgrade all servers, \
             then run `thalweg cluster features upgrade`"
        );
        Err(ApiError::new(ErrorCode::IncompatibleFeatureLevel, message))
    }

    /// Gives the records of a response the forms that their reader has asked for.
    ///
    /// Errors: `COORDINATOR_NOT_AVAILABLE`, `MESSAGE_TOO_LARGE`.
    pub async fn decode_read(
        &self,
        caller: &Caller,
        decoding: &Arc<v1::Decoding>,
        mut records: Vec<&mut v1::Record>,
    ) -> Result<(), ApiError> {
        let mut rest = &mut records[..];
        let mut bytes = 0;
        while !rest.is_empty() {
            let page = Vec::from_iter(rest.iter().take(PAGE_RECORDS).map(|record| v1::Record::clone(record)));
            let decoding = Arc::clone(decoding);
            let converted = self
                .with_decoder(caller, move |reader, rights| convert_page(reader, rights, &decoding, &page))
                .await??;
            let (done, later) = rest.split_at_mut(converted.len());
            for (record, converted) in done.iter_mut().zip(converted) {
                bytes += converted.encoded_len();
                **record = converted;
            }
            check_size(bytes, "read fewer bytes at once, or ask for payloads")?;
            rest = later;
        }
        Ok(())
    }
}

/// The keys or the values that are not null, each with the index of its record.
fn data_to_encode(part: Part, records: &mut [v1::Record]) -> Result<Vec<(usize, &mut Bytes)>, ApiError> {
    let header = format!("__{part}_schema_id");
    let mut all = Vec::new();
    for (index, record) in records.iter_mut().enumerate() {
        // Readers would take the header's schema, and the new id for a part of the payload.
        if record.headers.iter().any(|one| one.key == header) {
            let why = format!("its header {header} names a schema already; remove the header");
            return Err(ApiError::of_record(index, &why));
        }
        let data = if part == Part::Key { &mut record.key } else { &mut record.value };
        all.extend(data.as_mut().map(|data| (index, data)));
    }
    Ok(all)
}

/// Converts at least the first record, and more until other requests should get the thread.
fn convert_page(
    reader: &mut RecordReader<'_>,
    rights: &dyn Rights,
    decoding: &v1::Decoding,
    records: &[v1::Record],
) -> Result<Vec<v1::Record>, ApiError> {
    reader.read_as(reader_schemas(decoding)?);
    let mut converted = Vec::new();
    let mut bytes = 0;
    for record in records {
        let record = reader.convert(rights, decoding, record);
        bytes += record.encoded_len();
        converted.push(record);
        if bytes >= PAGE_BYTES || reader.should_pause() {
            break;
        }
    }
    Ok(converted)
}

fn reader_schemas(decoding: &v1::Decoding) -> Result<ReaderSchemas, ApiError> {
    ReaderSchemas::parse(&decoding.key_reader_schema, &decoding.value_reader_schema)
}

fn check_size(bytes: usize, remedy: &str) -> Result<(), ApiError> {
    if bytes <= MAX_BYTES {
        return Ok(());
    }
    let message = format!("in their new form, the records have more than {} MiB; {remedy}", MAX_BYTES >> 20);
    Err(ApiError::new(ErrorCode::MessageTooLarge, message))
}
