//! Serves Subscribe and sends its batches [without a copy](super::zero_copy_body).

use super::Handler;
use super::messages::Messages;
use super::method_override::MethodOverride;
use super::requests::all_normalized;
use super::zero_copy_body::{self, Batches, ZeroCopyMessage, take_batches};
use std::sync::Arc;
use thalweg_proto::v1;
use thalweg_proto::v1::subscribe_response::Event;
use thalweg_runtime::byte_budget::ByteBudget;

/// The gRPC method that this module serves.
pub const PATH: &str = "/thalweg.v1.GroupService/Subscribe";

/// Serves Subscribe. `max_message_bytes` limits the requests. Incomplete requests count against `budget`.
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
        let inbound = Messages::new(request.into_body(), &budget, max_message_bytes).reporting_cancel();
        let inbound = Box::pin(all_normalized(caller.source, inbound));
        let charge = handler.operations.answer_budget(caller.source).charge(0);
        zero_copy_body::respond_counted(handler.operations.subscribe(caller, inbound), charge)
    })
}

impl ZeroCopyMessage for v1::SubscribeResponse {
    type Message = Self;
    type Inner = v1::PartitionData;
    // `records`: field 5, length-delimited.
    const TAG_INNER: u8 = (5 << 3) | 2;
    // `record_batches`: field 10, length-delimited.
    const TAG_BATCHES: u8 = (10 << 3) | 2;

    fn take_batches(&mut self) -> Option<(Batches, &v1::PartitionData)> {
        let Some(Event::Records(data)) = &mut self.event else { return None };
        take_batches(data)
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

    #[test]
    fn encoding_matches_the_generated_encoder() {
        let records = |data| {
            let data = v1::PartitionData {
                topic: "t".into(),
                partition: 3,
                next_offset: 300,
                high_watermark: 1 << 40,
                tag: 9,
                data,
                ..Default::default()
            };
            v1::SubscribeResponse { event: Some(Event::Records(data)) }
        };
        for size in [0, 1, 127, 128, COPY_BELOW - 1, COPY_BELOW, 1 << 20] {
            assert_same_wire(&records(Some(Data::RecordBatches(vec![7; size].into()))));
        }
        let record = v1::Record { value: Some("v".into()), ..Default::default() };
        assert_same_wire(&records(Some(Data::Records(v1::RecordSet { records: vec![record] }))));
        assert_same_wire(&records(None));
        let joined = v1::SubscribeJoined { member_id: "m".into(), member_epoch: 1 };
        assert_same_wire(&v1::SubscribeResponse { event: Some(Event::Joined(joined)) });
        assert_same_wire(&v1::SubscribeResponse::default());
    }
}
