//! Serves FetchStream and sends its batches [without a copy](super::zero_copy_body).

use super::Handler;
use super::messages::Messages;
use super::method_override::MethodOverride;
use super::requests::all_normalized;
use super::zero_copy_body::{self, Batches, ZeroCopyMessage, take_batches};
use std::sync::Arc;
use thalweg_proto::v1;
use thalweg_runtime::byte_budget::ByteBudget;

/// The gRPC method that this module serves.
pub const PATH: &str = "/thalweg.v1.ConsumerService/FetchStream";

/// Serves FetchStream. `max_message_bytes` limits the requests. Incomplete requests count against `budget`.
pub(super) fn wrap<S>(
    inner: S,
    handler: Handler,
    budget: Arc<ByteBudget>,
    max_message_bytes: usize,
) -> MethodOverride<S> {
    MethodOverride::new(inner, PATH, move |request| {
        let caller = match handler.caller(request.headers(), request.extensions()) {
            Ok(caller) => caller,
            Err(error) => return error.to_status().into_http(),
        };
        let inbound = Messages::new(request.into_body(), &budget, max_message_bytes);
        let inbound = Box::pin(all_normalized(caller.source, inbound));
        let charge = handler.operations.answer_budget(caller.source).charge(0);
        zero_copy_body::respond_counted(handler.operations.fetch_stream(caller, inbound), charge)
    })
}

impl ZeroCopyMessage for v1::FetchStreamResponse {
    type Message = Self;
    type Inner = v1::PartitionData;
    // `data`: field 1, length-delimited.
    const TAG_INNER: u8 = (1 << 3) | 2;
    // `record_batches`: field 10, length-delimited.
    const TAG_BATCHES: u8 = (10 << 3) | 2;

    fn take_batches(&mut self) -> Option<(Batches, &v1::PartitionData)> {
        take_batches(self.data.as_mut()?)
    }

    fn message(&self) -> &Self {
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grpc::zero_copy_body::{COPY_BELOW, assert_same_wire};
    use thalweg_proto::v1::partition_data::Data;

    fn message(data: Option<Data>, error: Option<v1::Error>) -> v1::FetchStreamResponse {
        let data = v1::PartitionData {
            topic: "t".into(),
            partition: 3,
            next_offset: 300,
            high_watermark: 1 << 40,
            last_stable_offset: 7,
            log_start_offset: 0,
            tag: 9,
            error,
            last_leader_epoch: Some(6),
            skipped: Some(v1::SkippedRecords { topic: "t".into(), next_offset: 290, ..Default::default() }),
            lost: vec![v1::SkippedRecords { next_offset: 295, ..Default::default() }],
            data,
        };
        v1::FetchStreamResponse { data: Some(data) }
    }

    #[test]
    fn encoding_matches_the_generated_encoder() {
        let sizes = [0, 1, 127, 128, COPY_BELOW - 1, COPY_BELOW, 1 << 20];
        let batches = sizes.map(|size| message(Some(Data::RecordBatches(vec![7; size].into())), None));
        let record = v1::Record { value: Some("v".into()), ..Default::default() };
        let others = [
            message(None, Some(v1::Error { code: 4, ..Default::default() })),
            message(Some(Data::Records(v1::RecordSet { records: vec![record] })), None),
            v1::FetchStreamResponse { data: None },
        ];
        for message in batches.into_iter().chain(others) {
            assert_same_wire(&message);
        }
    }
}
