//! Tells which writes may be sent to a leader again.

use thalweg_proto::v1;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_types::batch::BatchHeader;

/// Whether the leader writes the request once, however often it arrives.
pub fn is_idempotent(request: &v1::ProduceRequest) -> bool {
    match &request.payload {
        Some(Payload::RecordBatch(batch)) => {
            BatchHeader::parse(batch).is_ok_and(|header| header.producer_id.is_some())
        }
        _ => request.producer.is_some() || !request.write_id.is_empty(),
    }
}
