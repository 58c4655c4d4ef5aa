//! [`Call`]: the operations on behalf of the caller of one request.

use crate::byte_budget::Charge;
use crate::caller::Caller;
use crate::operations::{Answer, Operations};
use crate::produce::request::MAX_TIMEOUT_MS;
use crate::read::ahead::ReadAhead;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use thalweg_core::stored_read::{StoredFetch, StoredPartition};
use thalweg_core::{LeaderEpoch, Offset};
use thalweg_kafka::{Appended, LogDirectory, Outcome};
use thalweg_partition::append::Acks;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::{ApiError, v1};
use tokio::time::Instant;

/// One request. It holds the memory charges of its operations until it is dropped.
pub struct Call {
    operations: Arc<Operations>,
    caller: Caller,
    ahead: Arc<ReadAhead>,
    charges: Mutex<Vec<Charge>>,
}

impl Call {
    /// A request of `caller`.
    pub fn new(operations: Arc<Operations>, caller: Caller, ahead: Arc<ReadAhead>) -> Call {
        Call { operations, caller, ahead, charges: Mutex::default() }
    }

    /// Prepares the next request of the connection. Call this when the response is sent.
    pub fn read_ahead(&self) {
        self.operations.read_ahead(&self.ahead);
    }

    /// Counts the bytes of the response in place of those of its parts.
    pub fn count_response(&self, bytes: usize) {
        *self.charges.lock().unwrap_or_else(PoisonError::into_inner) =
            vec![self.operations.charge_answer(bytes)];
    }

    /// Keeps a charge until the response is encoded.
    fn keep(&self, charge: Charge) {
        // A push is a single step, so a poisoned lock still guards valid data.
        self.charges.lock().unwrap_or_else(PoisonError::into_inner).push(charge);
    }

    fn message<T>(&self, answer: Answer<T>) -> T {
        answer.charge.into_iter().for_each(|charge| self.keep(charge));
        answer.message
    }
}

macro_rules! pass_on {
    ($($name:ident($Request:ident) -> $Answer:ident;)+) => {
        $(fn $name(&self, request: v1::$Request) -> Outcome<'_, v1::$Answer> {
            Box::pin(async move { Ok(self.message(self.operations.$name(&self.caller, request).await?)) })
        })+
    };
}

impl thalweg_kafka::Operations for Call {
    thalweg_kafka::with_api_operations!(pass_on);

    fn append(
        &self,
        topic: &str,
        partition: i32,
        batch: Bytes,
        replicated_within: Option<Duration>,
    ) -> Result<Appended, ApiError> {
        let acks = if replicated_within.is_some() { Acks::All } else { Acks::Leader };
        let (write, charge) = self.operations.append(&self.caller, topic, partition, batch, acks)?;
        Ok(Appended {
            base_offset: write.base_offset,
            log_append_time: write.log_append_time,
            log_start: write.log_start,
            replicated: replicated_within.map(|within| -> Outcome<'static, ()> {
                let until = Instant::now() + within.min(Duration::from_millis(MAX_TIMEOUT_MS.into()));
                let operations = Arc::clone(&self.operations);
                Box::pin(async move {
                    let _charge = charge;
                    operations.replicated(write, until).await
                })
            }),
        })
    }

    fn fetch_stored(&self, request: StoredFetch) -> BoxFuture<'_, Vec<Result<StoredPartition, ApiError>>> {
        Box::pin(async move {
            let (results, charge) = self.operations.fetch_stored(&self.caller, request, &self.ahead).await;
            self.keep(charge);
            results
        })
    }

    fn epoch_end(
        &self,
        topic: &str,
        partition: i32,
        current: Option<i32>,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, ApiError> {
        self.operations.epoch_end(&self.caller, (topic, partition), current, epoch)
    }

    fn log_directories(&self) -> Outcome<'_, Vec<LogDirectory>> {
        Box::pin(async move {
            let directories = self.operations.log_directories(&self.caller).await?.into_iter();
            let directories = directories.map(|(directory, logs)| LogDirectory {
                path: directory.path.display().to_string(),
                is_failed: directory.failed.is_some(),
                capacity_bytes: directory.capacity_bytes,
                available_bytes: directory.available_bytes,
                logs,
            });
            Ok(directories.collect())
        })
    }

    fn classic_group(&self, call: internal::ClassicCall) -> Outcome<'_, internal::ClassicReply> {
        Box::pin(async move { Ok(self.message(self.operations.classic_group(&self.caller, call).await?)) })
    }

    fn random(&self) -> u128 {
        rand::random()
    }
}
