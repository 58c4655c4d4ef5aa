//! Serves the `key_encoding` and `value_encoding` of writes, before their records get a partition.

use super::Operations;
use crate::access::{Caller, CheckedRequest};
use futures_util::future::{Either, ready};
use futures_util::{StreamExt, TryStreamExt};
use std::sync::Arc;
use thalweg_cluster_logs::stream::MessageStream;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::{ApiError, v1};
use thalweg_schemas::{Part, Schemas};

/// Applies the encodings of a write to its records, and removes them from it, so that no other broker applies them too.
pub(super) async fn encode_write(
    schemas: &Schemas,
    caller: &Caller,
    write: &mut v1::ProduceRequest,
) -> Result<(), ApiError> {
    for (part, encoding) in
        [(Part::Key, write.key_encoding.take()), (Part::Value, write.value_encoding.take())]
    {
        let Some(encoding) = encoding else { continue };
        let field = format!("{part}_encoding");
        let Some(Payload::Records(set)) = &mut write.payload else {
            return Err(ApiError::invalid(field, "it needs plain records"));
        };
        let encoded = schemas.encode_records(caller, (&write.topic, part), *encoding, &mut set.records).await;
        encoded.map_err(|error| error.with_field(field))?;
    }
    Ok(())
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
