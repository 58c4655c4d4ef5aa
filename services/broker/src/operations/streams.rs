//! The operations that answer with a stream. If they also read a stream, they check each of its messages.

use super::Operations;
use crate::access::{Caller, CheckedRequest, Source, check_assignments, check_member};
use crate::group::subscribe;
use crate::produce::fence::Writer;
use crate::stream::MessageStream;
use crate::{forward, produce, queue, read};
use futures_util::StreamExt;
use std::sync::Arc;
use thalweg_core::metadata::limits::MAX_PARTITIONS;
use thalweg_proto::{ApiError, v1};

impl Operations {
    /// Writes the records of a stream of requests.
    pub fn produce_stream(
        &self,
        caller: Caller,
        inbound: MessageStream<v1::ProduceStreamRequest>,
    ) -> MessageStream<v1::ProduceStreamResponse> {
        match caller.source {
            Source::Client => {
                forward::produce_stream::serve(Arc::clone(&self.forwarder), caller.access, inbound)
            }
            Source::Server { .. } => {
                produce::stream::serve(Arc::clone(&self.writes), inbound, Writer::of(&caller))
            }
        }
    }

    /// Reads the partitions that a stream of requests assigns.
    pub fn fetch_stream(
        &self,
        caller: Caller,
        inbound: MessageStream<v1::FetchStreamRequest>,
    ) -> MessageStream<v1::FetchStreamResponse> {
        let forwarder = Arc::clone(&self.forwarder);
        match caller.source {
            Source::Client => Box::pin(check_assignments(caller.access, inbound, move |allowed| {
                forward::fetch_stream::serve(forwarder, Box::pin(allowed))
            })),
            // Another broker may read more partitions on one stream than a client, because a group member can
            // have that many here.
            Source::Server { .. } => {
                read::fetch_stream::serve(Arc::clone(&self.local), inbound, MAX_PARTITIONS)
            }
        }
    }

    /// Follows a topic.
    pub async fn tail(
        &self,
        caller: &Caller,
        request: v1::TailRequest,
    ) -> Result<MessageStream<v1::TailResponse>, ApiError> {
        request.check(&caller.access)?;
        Ok(match caller.source {
            Source::Client => {
                Box::pin(forward::tail::tail(Arc::clone(&self.forwarder), request, caller.deadline).await?)
            }
            Source::Server { .. } => Box::pin(read::tail::tail(Arc::clone(&self.local), request).await?),
        })
    }

    /// Serves one member of a group.
    pub fn subscribe(
        &self,
        caller: Caller,
        inbound: MessageStream<v1::SubscribeRequest>,
    ) -> MessageStream<v1::SubscribeResponse> {
        // The stream's deadline does not shorten its calls to the coordinator.
        let (groups, caller) = (Arc::clone(&self.groups), Caller { deadline: None, ..caller });
        check_member(caller.access.clone(), inbound, move |checked| {
            subscribe::serve(groups, caller, checked.boxed())
        })
        .boxed()
    }

    /// Serves one worker of a queue.
    pub fn work(
        &self,
        caller: Caller,
        inbound: MessageStream<v1::WorkRequest>,
    ) -> MessageStream<v1::WorkResponse> {
        queue::work::serve(Arc::clone(&self.queues), Caller { deadline: None, ..caller }, inbound)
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
