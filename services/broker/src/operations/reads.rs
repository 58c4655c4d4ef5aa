//! The operations whose one answer has records.

use super::delivered::DeliveryCounter;
use super::{Answer, Operations, checked};
use crate::access::Caller;
use thalweg_cluster_logs::CallFuture;
use thalweg_proto::v1;

impl Operations {
    /// Reads partitions at given offsets.
    pub fn fetch<'a>(
        &'a self,
        caller: &'a Caller,
        mut request: v1::FetchRequest,
    ) -> CallFuture<'a, Answer<v1::FetchResponse>> {
        Box::pin(async move {
            let decoding = self.checked_decoding(&mut request.decoding, &mut request.max_bytes).await?;
            let answer: Answer<v1::FetchResponse> =
                checked(caller, "fetch", request, |request| self.logs.fetch(caller, request)).await?;
            DeliveryCounter::for_response(&self.local, caller, &answer.message)
                .partitions(&answer.message.partitions);
            self.decoded(caller, decoding, answer).await
        })
    }

    /// Reads the partitions of a group's member.
    pub fn poll<'a>(
        &'a self,
        caller: &'a Caller,
        mut request: v1::PollRequest,
    ) -> CallFuture<'a, Answer<v1::PollResponse>> {
        Box::pin(async move {
            let decoding = self.checked_decoding(&mut request.decoding, &mut request.max_bytes).await?;
            let answer: Answer<v1::PollResponse> =
                checked(caller, "poll", request, |request| self.groups.poll(caller, request)).await?;
            DeliveryCounter::for_response(&self.local, caller, &answer.message)
                .partitions(&answer.message.partitions);
            self.decoded(caller, decoding, answer).await
        })
    }

    /// Locks and reads jobs of a queue.
    pub fn receive<'a>(
        &'a self,
        caller: &'a Caller,
        mut request: v1::ReceiveRequest,
    ) -> CallFuture<'a, Answer<v1::ReceiveResponse>> {
        Box::pin(async move {
            let decoding = self.checked_decoding(&mut request.decoding, &mut request.max_bytes).await?;
            let decoding = decoding.map(|decoding| decoding.of_queue(&request.group_id));
            let answer: Answer<v1::ReceiveResponse> =
                checked(caller, "receive", request, |request| self.queues.receive(caller, request)).await?;
            DeliveryCounter::new(&self.local, caller).jobs(&answer.message.deliveries);
            self.decoded(caller, decoding, answer).await
        })
    }

    /// Reads the records of a topic that match a filter.
    pub fn search<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::SearchRequest,
    ) -> CallFuture<'a, Answer<v1::SearchResponse>> {
        Box::pin(async move {
            let topic = request.topic.clone();
            let answer: Answer<v1::SearchResponse> =
                checked(caller, "search", request, |request| self.searches.search(caller, request)).await?;
            DeliveryCounter::for_response(&self.local, caller, &answer.message)
                .matches(&topic, &answer.message.results);
            Ok(answer)
        })
    }
}
