//! Serves the `records_to_encode` of writes, before they get a partition.

use super::Operations;
use crate::access::{Caller, CheckedRequest};
use futures_util::future::{Either, ready};
use futures_util::{StreamExt, TryStreamExt};
use std::sync::Arc;
use thalweg_cluster_logs::stream::MessageStream;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::{ApiError, v1};
use thalweg_schemas::{Part, Schemas};
use thalweg_types::message_id::ID_HEADER;

/// Applies the encodings of a write to its records, and removes them from it, so that no other broker applies them too.
pub(super) async fn encode_write(
    schemas: &Schemas,
    caller: &Caller,
    write: &mut v1::ProduceRequest,
) -> Result<(), ApiError> {
    let Some(encodings) = write.records_to_encode.take() else { return Ok(()) };
    let Some(Payload::Records(set)) = &mut write.payload else {
        return Err(ApiError::invalid("records_to_encode", "it needs plain records"));
    };
    let v1::RecordsToEncode { key_encoding, value_encoding, .. } = *encodings;
    if key_encoding.is_none() && value_encoding.is_none() {
        return Err(ApiError::invalid("records_to_encode", "set its value_encoding or its key_encoding"));
    }
    let is_safe_to_retry =
        write.producer.is_some() || !write.write_id.is_empty() || set.records.iter().any(has_message_id);
    for (part, encoding) in [(Part::Key, key_encoding), (Part::Value, value_encoding)] {
        let Some(encoding) = encoding else { continue };
        let field = format!("{part}_encoding");
        if is_safe_to_retry && encoding.version.is_none_or(|version| version < 0) {
            let why = "a write with a producer, a write id or message ids needs the `version` of its schema, because \
                a new version could refuse the retry of a stored record; RegisterSchema and FindSchema return it";
            return Err(ApiError::invalid(field, why));
        }
        let encoded = schemas.encode_records(caller, (&write.topic, part), encoding, &mut set.records).await;
        encoded.map_err(|error| error.with_field(field))?;
    }
    Ok(())
}

fn has_message_id(record: &v1::Record) -> bool {
    record.headers.iter().any(|header| header.key == ID_HEADER)
}

impl Operations {
    /// Applies the encodings of a stream's writes. A failure ends the stream.
    pub(super) fn encoded_writes(
        &self,
        caller: &Caller,
        requests: MessageStream<v1::ProduceStreamRequest>,
    ) -> MessageStream<v1::ProduceStreamRequest> {
        let shared = Arc::new((Arc::clone(&self.schemas), Caller { deadline: None, ..caller.clone() }));
        let encode = move |mut request: v1::ProduceStreamRequest| {
            let Some(mut write) = request.produce.take_if(|write| write.has_encoding()) else {
                return Either::Left(ready(Ok(request)));
            };
            let shared = Arc::clone(&shared);
            Either::Right(Box::pin(async move {
                let (schemas, caller) = &*shared;
                write.check(&caller.access)?;
                encode_write(schemas, caller, &mut write).await?;
                Ok(v1::ProduceStreamRequest { produce: Some(write), ..request })
            }))
        };
        requests.and_then(encode).boxed()
    }
}
