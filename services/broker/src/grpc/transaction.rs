//! `TransactionService`: ends transactions, adds consumer offsets to them, and describes them. The leaders of
//! partitions serve it on the internal port too, for other brokers.

use super::{Listener, caller, counted};
use crate::node::Node;
use crate::transaction::{self, list, offsets, partition, resolve};
use crate::{forward, produce};
use std::sync::Arc;
use thalweg_proto::{ApiError, v1};
use tonic::{Request, Response, Status};
use tonic_prost::prost::Message;

pub struct Transaction {
    pub node: Arc<Node>,
    pub listener: Listener,
}

impl Transaction {
    pub async fn add_offsets(
        &self,
        request: Request<v1::AddOffsetsRequest>,
    ) -> Result<Response<v1::AddOffsetsResponse>, Status> {
        let caller = caller(&request).with_timeout(produce::request::DEFAULT_TIMEOUT);
        Ok(counted(offsets::add(&self.node, &caller, request.into_inner()).await?))
    }

    pub async fn end_transaction(
        &self,
        request: Request<v1::EndTransactionRequest>,
    ) -> Result<Response<v1::EndTransactionResponse>, Status> {
        let caller = caller(&request).with_timeout(produce::request::DEFAULT_TIMEOUT);
        Ok(Response::new(transaction::end(&self.node, &caller, request.into_inner(), None).await?))
    }

    pub async fn list_transactions(
        &self,
        request: Request<v1::ListTransactionsRequest>,
    ) -> Result<Response<v1::ListTransactionsResponse>, Status> {
        let caller = caller(&request);
        Ok(counted(list::list(&self.node, &caller, request.into_inner()).await?))
    }

    pub async fn describe_transactions(
        &self,
        request: Request<v1::DescribeTransactionsRequest>,
    ) -> Result<Response<v1::DescribeTransactionsResponse>, Status> {
        let caller = caller(&request);
        Ok(counted(list::describe(&self.node, &caller, request.into_inner()).await?))
    }

    pub async fn abort_transaction(
        &self,
        request: Request<v1::AbortTransactionRequest>,
    ) -> Result<Response<v1::AbortTransactionResponse>, Status> {
        let caller = caller(&request);
        let until = self.node.until(caller.deadline);
        let v1::AbortTransactionRequest { transactional_id, partition } = request.into_inner();
        match (partition, self.listener) {
            (Some(_), _) if !transactional_id.is_empty() => {
                let message = "name either the transactional id or the partition, not both";
                return Err(ApiError::invalid("partition", message).to_status());
            }
            (Some(wanted), Listener::Public) => {
                forward::transactions::abort(&self.node, wanted, until).await?;
            }
            (Some(wanted), Listener::Internal) => partition::abort(&self.node, &wanted, until).await?,
            (None, _) => transaction::abort(&self.node, &caller, &transactional_id).await?,
        }
        Ok(Response::new(v1::AbortTransactionResponse {}))
    }

    pub async fn resolve_transaction(
        &self,
        request: Request<v1::ResolveTransactionRequest>,
    ) -> Result<Response<v1::ResolveTransactionResponse>, Status> {
        let caller = caller(&request);
        Ok(Response::new(match self.listener {
            Listener::Public => resolve::everywhere(&self.node, &caller, request.into_inner()).await?,
            Listener::Internal => resolve::here(&self.node, &caller, request.into_inner()).await?,
        }))
    }

    pub async fn describe_producers(
        &self,
        request: Request<v1::DescribeProducersRequest>,
    ) -> Result<Response<v1::DescribeProducersResponse>, Status> {
        let until = self.node.until(caller(&request).deadline);
        let request = request.into_inner();
        let answer = match self.listener {
            Listener::Public => {
                forward::transactions::describe_producers(Arc::clone(&self.node), request, until).await?
            }
            Listener::Internal => partition::describe_producers(&self.node, request)?,
        };
        let charge = self.node.answers.charge(answer.encoded_len());
        Ok(counted((answer, charge)))
    }
}
