//! Prepares decoded requests for the operations, which know one form of a topic's id and no headers.

use super::failed_items::OnFailedItem;
use futures_util::{Stream, TryStreamExt};
use thalweg_proto::{topic_ids, v1};
use tonic::Status;

/// The request with each topic id in the form of its field.
pub fn normalized<T: 'static>(mut request: T) -> T {
    topic_ids::normalize(&mut request);
    request
}

/// Applies [`normalized`] to each request of a stream.
pub fn all_normalized<T: 'static>(
    requests: impl Stream<Item = Result<T, Status>>,
) -> impl Stream<Item = Result<T, Status>> {
    requests.map_ok(normalized)
}

/// Prepares a write. Its operation builds the status itself, because it knows which records may be written.
pub fn prepare_write(request: &mut v1::ProduceRequest, on_failed: OnFailedItem) {
    request.fail_on_any_error |= on_failed == OnFailedItem::Fail;
    topic_ids::normalize(request);
    if request.routing() == v1::Routing::AnyRecentBroker {
        // This broker is recent. The value must not reach an older leader.
        request.set_routing(v1::Routing::AnyBroker);
    }
}

/// Applies [`prepare_write`] to each write of a stream.
pub fn prepared_writes(
    requests: impl Stream<Item = Result<v1::ProduceStreamRequest, Status>>,
    on_failed: OnFailedItem,
) -> impl Stream<Item = Result<v1::ProduceStreamRequest, Status>> {
    requests.map_ok(move |mut request| {
        if let Some(write) = &mut request.produce {
            prepare_write(write, on_failed);
        }
        request
    })
}
