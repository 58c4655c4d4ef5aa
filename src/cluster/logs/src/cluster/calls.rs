//! The calls and streams about records that arrive at a broker's ports.
//!
//! A client's call goes to the leaders of its partitions. Another server's call is served here or refused.
//! The broker checks a client's permissions before these calls, except where a method says that it does so
//! itself.

use super::ClusterLogs;
use crate::caller::{CallOrigin, Caller};
use crate::logs::Deadlines;
use crate::produce::batch::BatchResult;
use crate::produce::fence::Writer;
use crate::selection::Decoding;
use crate::stream::MessageStream;
use crate::transaction::Transaction;
use crate::{CallFuture, forward, produce, read};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use std::sync::Arc;
use thalweg_partition::append::Acks;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::ErrorCode;
use thalweg_types::limits::MAX_PARTITIONS;
use thalweg_types::transaction::{BatchToWrite, TransactionalWrite};

impl ClusterLogs {
    /// Serves Produce.
    pub fn produce(
        &self,
        caller: &Caller,
        request: v1::ProduceRequest,
    ) -> CallFuture<'_, v1::ProduceResponse> {
        match caller.source {
            CallOrigin::Client => {
                Box::pin(forward::produce::produce_as(self, caller.access.clone(), request, caller.deadline))
            }
            CallOrigin::Server { .. } => {
                Box::pin(produce::unary::produce(&self.writes, request, Writer::of(caller), caller.deadline))
            }
        }
    }

    /// Serves ProduceStream. Checks the permissions for each request.
    pub fn produce_stream(
        self: &Arc<Self>,
        caller: Caller,
        inbound: MessageStream<v1::ProduceStreamRequest>,
    ) -> MessageStream<v1::ProduceStreamResponse> {
        match caller.source {
            CallOrigin::Client => forward::produce_stream::serve(Arc::clone(self), caller.access, inbound),
            CallOrigin::Server { .. } => {
                produce::stream::serve(Arc::clone(&self.writes), inbound, Writer::of(&caller))
            }
        }
    }

    /// Serves a coordinator's stream of appends to the internal topics.
    pub fn coordinator_appends(
        &self,
        inbound: MessageStream<internal::AppendRequest>,
    ) -> MessageStream<internal::AppendResponse> {
        produce::group_log::serve(Arc::clone(&self.writes), inbound)
    }

    /// Appends the batches of a Kafka client to partitions that this broker leads, and does not wait for
    /// replicas. Checks the permissions for each batch. Keep each charge until its write is acknowledged.
    pub fn append_batches<'a>(
        &'a self,
        caller: &'a Caller,
        batches: Vec<BatchToWrite<'a>>,
        acks: Acks,
    ) -> BoxFuture<'a, Vec<BatchResult>> {
        Box::pin(produce::batch::append(&self.writes, &caller.access, batches, acks))
    }

    /// Like [`append_batches`](Self::append_batches), for the batches of a transaction.
    pub fn append_in_transaction<'a>(
        &'a self,
        caller: &'a Caller,
        write: TransactionalWrite<'a>,
    ) -> BoxFuture<'a, Vec<BatchResult>> {
        Box::pin(produce::shared_epoch::append(&self.writes, caller, write))
    }

    /// Adds partitions to the transaction of a Kafka client: all or none. Checks the permissions for each
    /// topic, and returns for each partition why it cannot be added.
    pub fn add_to_transaction<'a>(
        &'a self,
        caller: &'a Caller,
        transaction: &'a Transaction,
        partitions: &'a [(&'a str, i32)],
    ) -> CallFuture<'a, Vec<Result<(), ApiError>>> {
        Box::pin(produce::shared_epoch::add_partitions(&self.writes, caller, transaction, partitions))
    }

    /// Serves Fetch. Keep the charge as long as the response.
    pub fn fetch(
        &self,
        caller: &Caller,
        request: v1::FetchRequest,
    ) -> CallFuture<'_, (v1::FetchResponse, Charge)> {
        match caller.source {
            CallOrigin::Client => {
                let metadata = &self.context.metadata;
                let filter = self.selector().for_reader(metadata, caller, &request.filter, Decoding::STORED);
                let deadline = caller.deadline;
                Box::pin(
                    async move { forward::fetch::fetch_matching(self, request, filter?, deadline).await },
                )
            }
            CallOrigin::Server { .. } => Box::pin(read::fetch::fetch(
                &self.local,
                &self.local.answers_internal,
                request,
                caller.deadline,
            )),
        }
    }

    /// Serves FetchStream.
    pub fn fetch_stream(
        self: &Arc<Self>,
        source: CallOrigin,
        inbound: MessageStream<v1::FetchStreamRequest>,
    ) -> MessageStream<v1::FetchStreamResponse> {
        match source {
            CallOrigin::Client => forward::fetch_stream::serve(Arc::clone(self), inbound),
            // Another broker may read more partitions on one stream than a client, because a group member can
            // have that many here.
            CallOrigin::Server { .. } => {
                let budget = Arc::clone(&self.local.answers_internal);
                read::fetch_stream::serve(Arc::clone(&self.local), budget, inbound, MAX_PARTITIONS)
            }
        }
    }

    /// Serves Tail.
    pub fn tail<'a>(
        self: &'a Arc<Self>,
        caller: &'a Caller,
        request: v1::TailRequest,
    ) -> CallFuture<'a, MessageStream<v1::TailResponse>> {
        Box::pin(async move {
            if caller.source != CallOrigin::Client {
                return Err(ApiError::new(
                    ErrorCode::Unsupported,
                    "Tail is served only on the port for clients",
                ));
            }
            Ok(forward::tail::tail(Arc::clone(self), caller, request).await?.boxed())
        })
    }

    /// Serves ListOffsets.
    pub fn list_offsets(
        &self,
        caller: &Caller,
        request: v1::ListOffsetsRequest,
    ) -> CallFuture<'_, v1::ListOffsetsResponse> {
        let deadlines = Deadlines::of_listing(request.partitions.len(), self.local.until(caller.deadline));
        match caller.source {
            CallOrigin::Client => Box::pin(forward::offsets::list_offsets(&self.local, request, deadlines)),
            CallOrigin::Server { .. } => {
                Box::pin(read::list_offsets::list_offsets(Arc::clone(&self.local), request))
            }
        }
    }

    /// Serves DeleteRecords.
    pub fn delete_records(
        &self,
        caller: &Caller,
        request: v1::DeleteRecordsRequest,
    ) -> CallFuture<'_, v1::DeleteRecordsResponse> {
        let until = self.local.until(caller.deadline);
        match caller.source {
            CallOrigin::Client => Box::pin(forward::offsets::delete_records(&self.local, request, until)),
            CallOrigin::Server { .. } => {
                Box::pin(read::list_offsets::delete_records(Arc::clone(&self.local), request))
            }
        }
    }
}
