//! The operations that answer with a stream. If they also read a stream, they check each of its messages.

use super::Operations;
use super::decoding::{StreamDecoding, take_from_member, take_from_worker};
use super::delivered::DeliveryCounter;
use crate::access::{CallOrigin, Caller, CheckedRequest, check_assignments, check_member};
use futures_util::{StreamExt, TryStreamExt};
use std::sync::Arc;
use thalweg_cluster_logs::stream::MessageStream;
use thalweg_proto::{ApiError, v1};

impl Operations {
    /// Writes the records of a stream of requests.
    pub fn produce_stream(
        &self,
        caller: Caller,
        inbound: MessageStream<v1::ProduceStreamRequest>,
    ) -> MessageStream<v1::ProduceStreamResponse> {
        let write = |inbound| self.logs.produce_stream(caller.clone(), self.encoded_writes(&caller, inbound));
        self.measure_writes(&caller, inbound, |inbound| {
            self.transactions.watch_stream(&caller, inbound, write)
        })
    }

    /// Reads the partitions that a stream of requests assigns.
    pub fn fetch_stream(
        &self,
        caller: Caller,
        inbound: MessageStream<v1::FetchStreamRequest>,
    ) -> MessageStream<v1::FetchStreamResponse> {
        let logs = Arc::clone(&self.logs);
        match caller.source {
            CallOrigin::Client => {
                let messages = check_assignments(caller.access.clone(), inbound, move |allowed| {
                    logs.fetch_stream(CallOrigin::Client, Box::pin(allowed))
                });
                self.measure_reads(&caller, messages.boxed())
            }
            source @ CallOrigin::Server { .. } => logs.fetch_stream(source, inbound),
        }
    }

    /// Follows a topic.
    pub async fn tail(
        &self,
        caller: &Caller,
        mut request: v1::TailRequest,
    ) -> Result<MessageStream<v1::TailResponse>, ApiError> {
        let decoding = self.checked_decoding(&mut request.decoding, &mut None).await?;
        let topic = request.topic.clone();
        let counter = DeliveryCounter::new(&self.local, caller);
        let messages = self.uncounted_tail(caller, request).await?;
        let messages = messages.inspect_ok(move |message| counter.records(&topic, &message.records)).boxed();
        Ok(match decoding {
            Some(decoding) => self.decoded_stream(caller, Arc::new(decoding.into()), messages),
            None => messages,
        })
    }

    /// Follows a topic for a front end that sends only some of the records to its client.
    pub async fn uncounted_tail(
        &self,
        caller: &Caller,
        request: v1::TailRequest,
    ) -> Result<MessageStream<v1::TailResponse>, ApiError> {
        request.check(&caller.access)?;
        self.logs.tail(caller, request).await
    }

    /// Serves one member of a group.
    pub fn subscribe(
        &self,
        caller: Caller,
        inbound: MessageStream<v1::SubscribeRequest>,
    ) -> MessageStream<v1::SubscribeResponse> {
        // The stream's deadline does not shorten its calls to the coordinator.
        let member = Caller { deadline: None, ..caller.clone() };
        let groups = Arc::clone(&self.groups);
        let decoding = StreamDecoding::default();
        let inbound = take_from_member(inbound, Arc::clone(&decoding));
        let messages = check_member(caller.access.clone(), inbound, move |checked| {
            groups.subscribe(member, checked.boxed())
        });
        self.decoded_stream(&caller, decoding, self.measure_reads(&caller, messages.boxed()))
    }

    /// Serves one worker of a queue.
    pub fn work(
        &self,
        caller: Caller,
        inbound: MessageStream<v1::WorkRequest>,
    ) -> MessageStream<v1::WorkResponse> {
        let worker = Caller { deadline: None, ..caller.clone() };
        let decoding = StreamDecoding::default();
        let inbound = take_from_worker(inbound, Arc::clone(&decoding));
        let messages = Arc::clone(&self.queues).work(worker, inbound, CheckedRequest::check);
        self.decoded_stream(&caller, decoding, self.measure_reads(&caller, messages))
    }

    /// Follows the changes of brokers and topics.
    pub fn watch_metadata(
        &self,
        caller: &Caller,
        request: v1::WatchMetadataRequest,
    ) -> Result<MessageStream<v1::WatchMetadataResponse>, ApiError> {
        request.check(&caller.access)?;
        self.cluster.watch_metadata(caller, request)
    }
}
