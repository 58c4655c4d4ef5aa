//! The unary writes that can belong to a transaction. It learns of each refusal, also for a missing right.

use super::encoding::encode_write;
use super::{Answer, Operations, checked};
use crate::access::Caller;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::transaction::TransactionalRecords;
use thalweg_proto::{ApiError, v1};
use thalweg_transactions::WatchedWrite;

impl Operations {
    /// Serves a [`v1::ProduceRequest`], if the caller has the rights for it.
    pub fn produce<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::ProduceRequest,
    ) -> CallFuture<'a, Answer<v1::ProduceResponse>> {
        Box::pin(async move {
            let records = TransactionalRecords::of(&request);
            let watched =
                records.and_then(|records| WatchedWrite::of_records(&self.transactions, caller, records));
            let write = |mut request: v1::ProduceRequest| async move {
                if request.has_encoding() {
                    Box::pin(encode_write(&self.schemas, caller, &mut request)).await?;
                }
                self.logs.produce(caller, request).await
            };
            let answer = checked(caller, "produce", request, write).await;
            if let Some(watched) = watched {
                let outcome = answer.as_ref().map(|answer| &answer.message);
                Box::pin(watched.report_records(outcome)).await?;
            }
            answer
        })
    }

    /// Serves a [`v1::AddOffsetsRequest`], if the caller has the rights for it.
    pub fn add_offsets<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::AddOffsetsRequest,
    ) -> CallFuture<'a, Answer<v1::AddOffsetsResponse>> {
        Box::pin(async move {
            let watched = WatchedWrite::of_offsets(&self.transactions, caller, &request);
            let work = |request| self.groups.add_offsets(caller, request);
            let answer = checked(caller, "add_offsets", request, work).await;
            if let Some(watched) = watched {
                watched.report_offsets(answer.as_ref().map(|answer| &answer.message)).await?;
            }
            answer
        })
    }

    /// Tells the transaction that a front end refuses its offsets with `error`. Returns the error for the client.
    pub async fn refuse_offsets(
        &self,
        caller: &Caller,
        request: &v1::AddOffsetsRequest,
        error: ApiError,
    ) -> ApiError {
        let Some(watched) = WatchedWrite::of_offsets(&self.transactions, caller, request) else {
            return error;
        };
        let reported = watched.report_offsets(Err(&error)).await;
        reported.err().unwrap_or(error)
    }
}
