//! Prepares decoded requests for the operations, which know one form of a topic's id and no defaults of clients.

use crate::access::CallOrigin;
use futures_util::{Stream, StreamExt, TryStreamExt};
use std::any::Any;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::v1::{fetch_stream_request, subscribe_request};
use thalweg_proto::{ApiError, topic_ids, v1};
use tonic::Status;

/// The request with each topic id in the form of its field. A client that names no isolation level reads committed
/// records. The choice is made here, so that every leader to which the request is forwarded gets it explicitly.
pub fn normalized<T: 'static>(source: CallOrigin, mut request: T) -> T {
    topic_ids::normalize(&mut request);
    if source == CallOrigin::Client
        && let Some(level) = isolation_level(&mut request)
        && *level == i32::from(v1::IsolationLevel::Unspecified)
    {
        *level = v1::IsolationLevel::ReadCommitted.into();
    }
    request
}

/// Applies [`normalized`] to each request of a stream.
pub fn all_normalized<T: 'static>(
    source: CallOrigin,
    requests: impl Stream<Item = Result<T, Status>>,
) -> impl Stream<Item = Result<T, Status>> {
    requests.map_ok(move |request| normalized(source, request))
}

/// The field `isolation_level` of any request that has one.
fn isolation_level(request: &mut dyn Any) -> Option<&mut i32> {
    if request.is::<v1::FetchRequest>() {
        return Some(&mut request.downcast_mut::<v1::FetchRequest>()?.isolation_level);
    }
    if request.is::<v1::TailRequest>() {
        return Some(&mut request.downcast_mut::<v1::TailRequest>()?.isolation_level);
    }
    if request.is::<v1::ListOffsetsRequest>() {
        return Some(&mut request.downcast_mut::<v1::ListOffsetsRequest>()?.isolation_level);
    }
    if request.is::<v1::SearchRequest>() {
        return Some(&mut request.downcast_mut::<v1::SearchRequest>()?.isolation_level);
    }
    if request.is::<v1::JoinRequest>() {
        return Some(&mut request.downcast_mut::<v1::JoinRequest>()?.options.as_mut()?.isolation_level);
    }
    if request.is::<v1::FetchStreamRequest>() {
        return match request.downcast_mut::<v1::FetchStreamRequest>()?.command.as_mut()? {
            fetch_stream_request::Command::Start(start) => Some(&mut start.isolation_level),
            _ => None,
        };
    }
    match request.downcast_mut::<v1::SubscribeRequest>()?.command.as_mut()? {
        subscribe_request::Command::Start(start) => Some(&mut start.options.as_mut()?.isolation_level),
        _ => None,
    }
}

/// Prepares a write. Its records to encode become its payload, and only their encodings stay in their field.
pub fn prepare_write(request: &mut v1::ProduceRequest) -> Result<(), ApiError> {
    topic_ids::normalize(request);
    if request.routing() == v1::Routing::AnyRecentBroker {
        // This broker is recent. The value must not reach an older leader.
        request.set_routing(v1::Routing::AnyBroker);
    }
    if let Some(to_encode) = &mut request.records_to_encode {
        // A broker that does not know the field must find no payload, or it would store it without the schema's id.
        if request.payload.is_some() {
            let why = "put the records into records_to_encode, and set neither records nor record_batch";
            return Err(ApiError::invalid("records_to_encode", why));
        }
        let records = std::mem::take(&mut to_encode.records);
        request.payload = Some(Payload::Records(v1::RecordSet { records }));
    }
    Ok(())
}

/// Applies [`prepare_write`] to each write of a stream.
pub fn prepared_writes(
    requests: impl Stream<Item = Result<v1::ProduceStreamRequest, Status>>,
) -> impl Stream<Item = Result<v1::ProduceStreamRequest, Status>> {
    requests.map(|request| -> Result<_, Status> {
        let mut request = request?;
        if let Some(write) = &mut request.produce {
            prepare_write(write)?;
        }
        Ok(request)
    })
}
