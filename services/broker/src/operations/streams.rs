//! The operations that answer with a stream. If they also read a stream, they check each of its messages.

use super::Operations;
use crate::access::{Caller, CheckedRequest, Source, check_assignments, check_member};
use futures_util::StreamExt;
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
        self.logs.produce_stream(caller, inbound)
    }

    /// Reads the partitions that a stream of requests assigns.
    pub fn fetch_stream(
        &self,
        caller: Caller,
        inbound: MessageStream<v1::FetchStreamRequest>,
    ) -> MessageStream<v1::FetchStreamResponse> {
        let logs = Arc::clone(&self.logs);
        match caller.source {
            Source::Client => Box::pin(check_assignments(caller.access, inbound, move |allowed| {
                logs.fetch_stream(Source::Client, Box::pin(allowed))
            })),
            source @ Source::Server { .. } => logs.fetch_stream(source, inbound),
        }
    }

    /// Follows a topic.
    pub async fn tail(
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
        let (groups, caller) = (Arc::clone(&self.groups), Caller { deadline: None, ..caller });
        check_member(caller.access.clone(), inbound, move |checked| groups.subscribe(caller, checked.boxed()))
            .boxed()
    }

    /// Serves one worker of a queue.
    pub fn work(
        &self,
        caller: Caller,
        inbound: MessageStream<v1::WorkRequest>,
    ) -> MessageStream<v1::WorkResponse> {
        Arc::clone(&self.queues).work(Caller { deadline: None, ..caller }, inbound, CheckedRequest::check)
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
