//! A transaction coordinator for the test cluster. Each transaction has its own producer epoch, as in Kafka's
//! newest protocol.

use super::cluster::{Cluster, State, TOPIC};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use thalweg_client::proto::transaction_service_server::TransactionService;
use thalweg_client::proto::*;
use thalweg_group_rules::Change;
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;
use tonic::{Request, Response, Status};

/// The number of entries on a page of a list.
const PAGE: usize = 2;

/// What happens to one call of the transaction service, or to one `InitProducer` with a transactional id.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum CallFault {
    None,
    /// The call is not carried out, and the connection breaks.
    Lose,
    /// The call is carried out, and its answer is lost.
    LoseAnswer,
    /// Like `LoseAnswer`, and another producer takes over the id.
    LoseAnswerAndTakeOver,
    /// Another producer takes over the id, and the call is lost.
    LoseAndTakeOver,
    /// Like `LoseAnswer`, and the coordinator loses the id.
    LoseAnswerAndId,
    Refuse(ErrorCode),
}

#[derive(Default)]
pub struct Transactions {
    pub ids: BTreeMap<String, Entry>,
    pub faults: VecDeque<CallFault>,
    pub end_calls: usize,
    lost_ids: usize,
}

/// A transactional id.
#[derive(Default)]
pub struct Entry {
    producer: i64,
    /// The epoch of the current transaction, or of the next one.
    pub epoch: i16,
    is_open: bool,
    partitions: BTreeSet<usize>,
    offsets: Vec<Change>,
    /// Whether the last transaction was committed. `None` if a new producer has taken over since.
    last: Option<bool>,
    /// What a request with an older epoch gets.
    reason: Option<ErrorCode>,
}

fn refuse<T>(code: ErrorCode) -> Result<T, ApiError> {
    Err(ApiError::new(code, "refused by the model"))
}

impl State {
    /// Gives the id a new producer epoch, and aborts its open transaction.
    pub fn take_over(&mut self, id: &str) -> (i64, i16) {
        self.finish(id, false, Some(ErrorCode::ProducerFenced));
        let next = 1_000 + (self.transactions.ids.len() + self.transactions.lost_ids) as i64;
        let entry = self.transactions.ids.entry(id.to_owned()).or_default();
        match entry.producer {
            0 => entry.producer = next,
            _ => entry.epoch += 1,
        }
        (entry.last, entry.reason) = (None, Some(ErrorCode::ProducerFenced));
        (entry.producer, entry.epoch)
    }

    /// Aborts the open transaction because of its timeout, or for an operator.
    pub fn abort_for(&mut self, id: &str, reason: ErrorCode) {
        self.finish(id, false, Some(reason));
    }

    /// Whether offsets are part of an open transaction.
    pub fn has_pending_offsets(&self) -> bool {
        self.transactions.ids.values().any(|entry| !entry.offsets.is_empty())
    }

    /// Whether the id has an open transaction.
    pub fn has_open(&self, id: &str) -> bool {
        self.transactions.ids.get(id).is_some_and(|entry| entry.is_open)
    }

    /// Ends the open transaction, if there is one. Returns the offsets that count now.
    fn finish(&mut self, id: &str, commit: bool, reason: Option<ErrorCode>) -> Vec<Change> {
        let Some(entry) = self.transactions.ids.get_mut(id).filter(|entry| entry.is_open) else {
            return Vec::new();
        };
        entry.epoch += 1;
        entry.is_open = false;
        (entry.last, entry.reason) = (Some(commit), reason);
        for partition in std::mem::take(&mut entry.partitions) {
            self.logs[partition].mark(entry.producer, entry.epoch, commit);
        }
        let offsets = std::mem::take(&mut entry.offsets);
        if commit { offsets } else { Vec::new() }
    }

    /// Gives a producer its id and epoch. With `current`, only if no other producer has taken over.
    pub fn init(&mut self, id: &str, current: Option<(i64, i16)>) -> Result<(i64, i16), ApiError> {
        let known = self.transactions.ids.get(id).map(|entry| (entry.producer, entry.epoch));
        if current.is_some() && known.is_some() && current != known {
            return refuse(ErrorCode::ProducerFenced);
        }
        Ok(self.take_over(id))
    }

    fn join(&mut self, id: &str, producer: i64, epoch: i16) -> Result<&mut Entry, ApiError> {
        let Some(entry) = self.transactions.ids.get_mut(id) else {
            return refuse(ErrorCode::UnknownTransactionalId);
        };
        if (producer, epoch) != (entry.producer, entry.epoch) {
            return refuse(entry.reason.unwrap_or(ErrorCode::ProducerFenced));
        }
        entry.is_open = true;
        Ok(entry)
    }

    /// Adds a partition to the producer's transaction before a batch is written there.
    pub fn join_partition(&mut self, id: &str, header: (i64, i16), partition: usize) -> Result<(), ApiError> {
        self.join(id, header.0, header.1)?.partitions.insert(partition);
        Ok(())
    }

    fn end(
        &mut self,
        request: &EndTransactionRequest,
    ) -> Result<(EndTransactionResponse, Vec<Change>), ApiError> {
        let id = &request.transactional_id;
        let commit = request.outcome() == TransactionOutcome::Commit;
        let Some(entry) = self.transactions.ids.get_mut(id) else {
            return refuse(ErrorCode::UnknownTransactionalId);
        };
        let epoch = request.producer_epoch as i16;
        let mut offsets = Vec::new();
        if request.producer_id != entry.producer {
            return refuse(ErrorCode::ProducerFenced);
        } else if epoch == entry.epoch && entry.is_open {
            offsets = self.finish(id, commit, None);
        } else if epoch == entry.epoch {
            if commit {
                return refuse(ErrorCode::InvalidTransactionState);
            }
            entry.epoch += 1;
            entry.last = Some(false);
        } else if epoch + 1 != entry.epoch || entry.last.is_none() {
            return refuse(ErrorCode::ProducerFenced);
        } else if entry.last != Some(commit) {
            return refuse(entry.reason.unwrap_or(ErrorCode::InvalidTransactionState));
        }
        let entry = &self.transactions.ids[id];
        let (producer_id, producer_epoch) = (entry.producer, entry.epoch.into());
        Ok((EndTransactionResponse { producer_id, producer_epoch }, offsets))
    }
}

impl Cluster {
    /// Carries out a call with the next fault.
    pub fn with_fault<T>(
        &self,
        id: &str,
        call: impl FnOnce(&mut State) -> Result<T, ApiError>,
    ) -> Result<Response<T>, Status> {
        let mut state = self.lock();
        let lost = || Err(Status::unavailable("connection reset"));
        let fault = state.transactions.faults.pop_front().unwrap_or(CallFault::None);
        if let CallFault::LoseAndTakeOver = fault {
            state.take_over(id);
        }
        match fault {
            CallFault::Lose | CallFault::LoseAndTakeOver => return lost(),
            CallFault::Refuse(code) => return Err(ApiError::new(code, "a fault").to_status()),
            _ => {}
        }
        let answer = call(&mut state);
        if let CallFault::LoseAnswerAndTakeOver = fault {
            state.take_over(id);
        }
        if let CallFault::LoseAnswerAndId = fault {
            state.transactions.ids.remove(id);
            state.transactions.lost_ids += 1;
        }
        drop(state);
        self.changed();
        match fault {
            CallFault::None => answer.map(Response::new).map_err(|error| error.to_status()),
            _ => lost(),
        }
    }
}

pub struct Service(pub Arc<Cluster>);

#[tonic::async_trait]
impl TransactionService for Service {
    async fn add_offsets(
        &self,
        request: Request<AddOffsetsRequest>,
    ) -> Result<Response<AddOffsetsResponse>, Status> {
        let request = request.into_inner();
        let id = &request.transactional_id;
        self.0.with_fault(id, |state| {
            let entry = state.join(id, request.producer_id, request.producer_epoch as i16)?;
            let checked = self.0.groups.lock().check_commit(request.commit.as_ref().unwrap())?;
            let result = |(partition, change): (i32, Result<Change, ApiError>)| {
                let error = match change {
                    Ok(change) => {
                        entry.offsets.push(change);
                        None
                    }
                    Err(error) => Some(error.to_proto()),
                };
                CommitResult { topic: TOPIC.into(), partition, error }
            };
            Ok(AddOffsetsResponse { results: checked.into_iter().map(result).collect() })
        })
    }

    async fn end_transaction(
        &self,
        request: Request<EndTransactionRequest>,
    ) -> Result<Response<EndTransactionResponse>, Status> {
        let request = request.into_inner();
        self.0.with_fault(&request.transactional_id, |state| {
            state.transactions.end_calls += 1;
            let (answer, offsets) = state.end(&request)?;
            self.0.groups.lock().replay(&offsets);
            Ok(answer)
        })
    }

    async fn list_transactions(
        &self,
        request: Request<ListTransactionsRequest>,
    ) -> Result<Response<ListTransactionsResponse>, Status> {
        let state = self.0.lock();
        let listing = |(id, entry): (&String, &Entry)| TransactionListing {
            transactional_id: id.clone(),
            producer_id: entry.producer,
            producer_epoch: entry.epoch.into(),
            ..Default::default()
        };
        let rest = state.transactions.ids.iter().filter(|(id, _)| **id > request.get_ref().page_token);
        let transactions: Vec<_> = rest.take(PAGE).map(listing).collect();
        let last = transactions.get(PAGE - 1);
        let next_page_token = last.map(|last| last.transactional_id.clone()).unwrap_or_default();
        Ok(Response::new(ListTransactionsResponse { transactions, next_page_token, ..Default::default() }))
    }

    async fn describe_transactions(
        &self,
        request: Request<DescribeTransactionsRequest>,
    ) -> Result<Response<DescribeTransactionsResponse>, Status> {
        let state = self.0.lock();
        let describe = |id: &String| TransactionDescription {
            transactional_id: id.clone(),
            error: (!state.transactions.ids.contains_key(id))
                .then(|| ApiError::new(ErrorCode::UnknownTransactionalId, "no such id").to_proto()),
            ..Default::default()
        };
        let transactions = request.get_ref().transactional_ids.iter().map(describe).collect();
        Ok(Response::new(DescribeTransactionsResponse { transactions }))
    }

    async fn resolve_transaction(
        &self,
        _: Request<ResolveTransactionRequest>,
    ) -> Result<Response<ResolveTransactionResponse>, Status> {
        Err(Status::unimplemented("tested with real brokers"))
    }

    async fn abort_transaction(
        &self,
        request: Request<AbortTransactionRequest>,
    ) -> Result<Response<AbortTransactionResponse>, Status> {
        let id = request.into_inner().transactional_id;
        self.0.with_fault(&id, |state| {
            if !state.has_open(&id) {
                return refuse(ErrorCode::InvalidTransactionState);
            }
            state.abort_for(&id, ErrorCode::TransactionAborted);
            Ok(AbortTransactionResponse {})
        })
    }

    async fn describe_producers(
        &self,
        request: Request<DescribeProducersRequest>,
    ) -> Result<Response<DescribeProducersResponse>, Status> {
        // Every partition has the producers 0 to 4.
        let page = |wanted: ProducersPartition| {
            let ids = (wanted.from_producer_id()..5).take(PAGE);
            let producers: Vec<_> =
                ids.map(|producer_id| ProducerState { producer_id, ..Default::default() }).collect();
            PartitionProducers { truncated: producers.len() == PAGE, producers, ..Default::default() }
        };
        let partitions = request.into_inner().partitions.into_iter().map(page).collect();
        Ok(Response::new(DescribeProducersResponse { partitions }))
    }
}
