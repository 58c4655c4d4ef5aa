//! Counts the messages of streams as requests, and the records in them.

use super::Operations;
use super::delivered::DeliveryCounter;
use super::measure::{Meter, worst_item};
use crate::access::{CallOrigin, Caller};
use futures_util::{StreamExt, TryStreamExt};
use thalweg_cluster_logs::api::has_no_answer;
use thalweg_cluster_logs::stream::MessageStream;
use thalweg_proto::v1::produce_stream_ack::Outcome;
use thalweg_proto::{ApiError, v1};
use tokio::sync::mpsc;
use tokio::time::Instant;

impl Operations {
    /// The meter of a stream. `None` for the stream of another server.
    fn meter(&self, caller: &Caller, operation: &str) -> Option<Meter> {
        if caller.source != CallOrigin::Client {
            return None;
        }
        let meter = self.requests.meter(caller.protocol, Some(operation), caller.address);
        meter.identify(&caller.access);
        Some(meter)
    }

    /// Counts each message that a reader gets.
    pub(super) fn measure_reads<T: ReadMessage>(
        &self,
        caller: &Caller,
        messages: MessageStream<T>,
    ) -> MessageStream<T> {
        let Some(meter) = self.meter(caller, T::OPERATION) else { return messages };
        let counter = DeliveryCounter::new(&self.local, caller);
        let count = move |message: &T| {
            message.count_records(&counter);
            meter.count(None, message.error().as_ref());
        };
        messages.inspect_ok(count).boxed()
    }

    /// Counts each request that `serve` gets, with the time until its acknowledgement.
    pub(super) fn measure_writes(
        &self,
        caller: &Caller,
        inbound: MessageStream<v1::ProduceStreamRequest>,
        serve: impl FnOnce(MessageStream<v1::ProduceStreamRequest>) -> MessageStream<v1::ProduceStreamResponse>,
    ) -> MessageStream<v1::ProduceStreamResponse> {
        let Some(meter) = self.meter(caller, "ProduceStream") else { return serve(inbound) };
        // The stream limits its open requests, and answers them in their order.
        let (arrived, mut open) = mpsc::unbounded_channel();
        let without_acks = meter.clone();
        let begin = move |request: &v1::ProduceStreamRequest| {
            if request.commit.is_none() && request.produce.as_ref().is_some_and(has_no_answer) {
                without_acks.count(None, None);
            } else {
                let _ = arrived.send(Instant::now());
            }
        };
        let end = move |response: &v1::ProduceStreamResponse| {
            if let Some(v1::produce_stream_response::Event::Ack(ack)) = &response.event {
                meter.count(open.try_recv().ok(), error_of_ack(ack).as_ref());
            }
        };
        serve(inbound.inspect_ok(begin).boxed()).inspect_ok(end).boxed()
    }
}

fn error_of_ack(ack: &v1::ProduceStreamAck) -> Option<ApiError> {
    match ack.outcome.as_ref()? {
        Outcome::Error(error) => Some(ApiError::from_proto(error)),
        Outcome::Response(response) => worst_item(response.results.iter().flat_map(|result| &result.error)),
    }
}

/// A message to a reader, which may have records or errors.
pub(super) trait ReadMessage: Send + 'static {
    /// The method of the stream.
    const OPERATION: &'static str;

    fn count_records(&self, counter: &DeliveryCounter);

    fn error(&self) -> Option<ApiError>;
}

impl ReadMessage for v1::FetchStreamResponse {
    const OPERATION: &'static str = "FetchStream";

    fn count_records(&self, counter: &DeliveryCounter) {
        counter.partitions(self.data.as_slice());
    }

    fn error(&self) -> Option<ApiError> {
        worst_item(&self.data.as_ref()?.error)
    }
}

impl ReadMessage for v1::SubscribeResponse {
    const OPERATION: &'static str = "Subscribe";

    fn count_records(&self, counter: &DeliveryCounter) {
        if let Some(v1::subscribe_response::Event::Records(data)) = &self.event {
            counter.partitions(std::slice::from_ref(data));
        }
    }

    fn error(&self) -> Option<ApiError> {
        use v1::subscribe_response::Event;
        match self.event.as_ref()? {
            Event::Records(data) => worst_item(&data.error),
            Event::Lost(lost) => worst_item(&lost.error),
            Event::Committed(commit) => {
                worst_item(commit.failures.iter().flat_map(|failure| &failure.error).chain(&commit.error))
            }
            Event::Joined(_) | Event::Assigned(_) | Event::Revoke(_) | Event::Heartbeat(_) => None,
        }
    }
}

impl ReadMessage for v1::WorkResponse {
    const OPERATION: &'static str = "Work";

    fn count_records(&self, counter: &DeliveryCounter) {
        if let Some(v1::work_response::Event::Delivered(delivered)) = &self.event {
            counter.jobs(&delivered.deliveries);
        }
    }

    fn error(&self) -> Option<ApiError> {
        use v1::work_response::Event;
        match self.event.as_ref()? {
            Event::Settled(settled) => {
                worst_item(settled.failures.iter().flat_map(|failure| &failure.error).chain(&settled.error))
            }
            Event::Started(_) | Event::Delivered(_) => None,
        }
    }
}
