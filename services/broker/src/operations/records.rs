//! Writes and reads records. A client's call goes to the leaders of its partitions. Another broker's call is
//! served here.

use crate::access::{Caller, Source};
use crate::byte_budget::Charge;
use crate::forward::{self, Forwarder};
use crate::local::time_left;
use crate::produce::fence::Writer;
use crate::produce::request::DEFAULT_TIMEOUT;
use crate::transaction::init_producer::init_producer;
use crate::transaction::producer_ids;
use crate::{produce, read};
use std::sync::Arc;
use thalweg_proto::{ApiError, v1};

/// The operations on records.
pub struct Records(pub(super) Arc<Forwarder>);

impl Records {
    pub async fn produce(
        &self,
        caller: &Caller,
        request: v1::ProduceRequest,
    ) -> Result<v1::ProduceResponse, ApiError> {
        match caller.source {
            Source::Client => forward::produce::produce(&self.0, request, caller.deadline).await,
            Source::Server { .. } => {
                produce::unary::produce(&self.0.writes, request, Writer::of(caller), caller.deadline).await
            }
        }
    }

    pub async fn init_producer(
        &self,
        caller: &Caller,
        request: v1::InitProducerRequest,
    ) -> Result<v1::InitProducerResponse, ApiError> {
        let transactions = &self.0.writes.transactions;
        if !request.transactional_id.is_empty() {
            return init_producer(transactions, &caller.clone().with_timeout(DEFAULT_TIMEOUT), request).await;
        }
        let within = time_left(self.0.local.until(caller.deadline));
        producer_ids::init(transactions, &caller.access, within, request).await
    }

    pub async fn fetch(
        &self,
        caller: &Caller,
        request: v1::FetchRequest,
    ) -> Result<(v1::FetchResponse, Charge), ApiError> {
        match caller.source {
            Source::Client => forward::fetch::fetch(&self.0, request, caller.deadline).await,
            Source::Server { .. } => read::fetch::fetch(&self.0.local, request, caller.deadline).await,
        }
    }

    pub async fn list_offsets(
        &self,
        caller: &Caller,
        request: v1::ListOffsetsRequest,
    ) -> Result<v1::ListOffsetsResponse, ApiError> {
        let until = self.0.local.until(caller.deadline);
        match caller.source {
            Source::Client => {
                forward::scatter::list_available_offsets(Arc::clone(&self.0), request, until).await
            }
            Source::Server { .. } => {
                read::list_offsets::list_offsets(Arc::clone(&self.0.local), request).await
            }
        }
    }
}
