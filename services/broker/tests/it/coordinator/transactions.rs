//! The transactional ids of the fake coordinators. They run the real rules from `core`, and send real markers
//! to the brokers.

use super::{FakeCoordinator, commit_changes};
use crate::brokers::connect;
use crate::controller::FakeController;
use crate::harness::now;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use thalweg_group_rules::Change;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::internal::v1::transaction_marker_service_client::TransactionMarkerServiceClient;
use thalweg_proto::{ApiError, v1};
use thalweg_transaction_rules::requests::{abort, end, init_producer, join, missing_write, report};
use thalweg_transaction_rules::{
    Decision, Init, Join, ProducerIdentity, TransactionMetadata, TransactionPartitions, TransactionResponse,
    TransactionState, WriteReport,
};
use thalweg_types::transaction::Outcome;
use thalweg_types::{
    ErrorCode, LeaseEpoch, MetadataVersion, PartitionId, ProducerEpoch, ProducerId, Refusal, TopicName,
    TopicPartition,
};
use tokio::sync::watch;
use tokio::time::Instant;

/// The default of the coordinators' setting for the longest timeout of a transaction.
const MAX_TIMEOUT_MS: u32 = 900_000;
/// The most bytes of partitions in one record.
const MAX_PARTITIONS_BYTES: usize = 10_000;

/// The transactional ids, shared by all coordinators of a test. They replace the records in
/// `__transaction_state`.
#[derive(Clone)]
pub struct Transactions {
    controller: FakeController,
    ids: Arc<Mutex<BTreeMap<String, TransactionMetadata>>>,
    changed: Arc<watch::Sender<u64>>,
    /// The partitions of each call that added some.
    pub joins: Arc<Mutex<Vec<Vec<String>>>>,
    /// While this is true, no markers are sent.
    pub holds_markers: Arc<watch::Sender<bool>>,
    /// While this is true, partitions are added, but the call is not answered.
    pub holds_joins: Arc<watch::Sender<bool>>,
    offsets: Arc<Mutex<Vec<PendingOffsets>>>,
}

/// Offsets that count when the transaction is committed.
struct PendingOffsets {
    producer: ProducerIdentity,
    group_id: String,
    changes: Vec<Change>,
}

impl Transactions {
    pub fn new(controller: &FakeController) -> Transactions {
        Transactions {
            controller: controller.clone(),
            ids: Arc::default(),
            changed: Arc::default(),
            joins: Arc::default(),
            holds_markers: Arc::default(),
            holds_joins: Arc::default(),
            offsets: Arc::default(),
        }
    }

    /// The state of a transactional id.
    pub fn get(&self, id: &str) -> TransactionMetadata {
        self.ids.lock().unwrap()[id].clone()
    }

    /// Changes the state of a transactional id.
    pub fn change(&self, id: &str, change: impl FnOnce(&mut TransactionMetadata)) {
        change(self.ids.lock().unwrap().get_mut(id).unwrap());
    }

    /// Forgets a transactional id, as if it had expired.
    pub fn forget(&self, id: &str) {
        self.ids.lock().unwrap().remove(id).unwrap();
    }

    /// Aborts the transaction, as if it had been open for too long.
    pub async fn time_out(&self, id: &str) {
        let next = self.get(id).time_out(now()).unwrap();
        self.store(id, next);
        self.completed(id).await;
    }

    /// Waits until all partitions have their markers.
    pub async fn completed(&self, id: &str) {
        let mut changed = self.changed.subscribe();
        while self.get(id).state.decided().is_some() {
            let _ = tokio::time::timeout(Duration::from_millis(20), changed.changed()).await;
        }
    }

    fn store(&self, id: &str, next: TransactionMetadata) {
        let is_decided = next.state.decided().is_some();
        self.ids.lock().unwrap().insert(id.to_owned(), next);
        self.changed.send_modify(|n| *n += 1);
        if is_decided {
            let (transactions, id) = (self.clone(), id.to_owned());
            tokio::spawn(async move { transactions.send_markers(&id).await });
        }
    }

    /// Makes a decision. If the previous transaction is being completed, waits for that first.
    async fn decide(
        &self,
        id: &str,
        within: Duration,
        rule: impl Fn(Option<&TransactionMetadata>) -> Result<Decision, Refusal>,
    ) -> Result<ProducerIdentity, ApiError> {
        let until = Instant::now() + within - (within / 10).min(Duration::from_millis(50));
        let mut changed = self.changed.subscribe();
        loop {
            changed.mark_unchanged();
            let decision = rule(self.ids.lock().unwrap().get(id)).map_err(ApiError::from)?;
            if let Some(next) = decision.next {
                self.store(id, next);
            }
            match decision.response {
                TransactionResponse::Producer(identity) => return Ok(identity),
                TransactionResponse::WhenComplete => {}
            }
            if tokio::time::timeout_at(until, changed.changed()).await.is_err() {
                let message = "the previous transaction is still being completed";
                return Err(ApiError::new(ErrorCode::ConcurrentTransactions, message));
            }
        }
    }

    async fn send_markers(&self, id: &str) {
        self.holds_markers.subscribe().wait_for(|holds| !holds).await.unwrap();
        let decided = self.get(id);
        let end = decided.marker(LeaseEpoch(1)).unwrap();
        let mut open: Vec<TopicPartition> = decided.each_partition().collect();
        while !open.is_empty() {
            let mut by_leader: BTreeMap<String, Vec<TopicPartition>> = BTreeMap::new();
            for at in std::mem::take(&mut open) {
                let image = self.controller.image();
                let Some(partition) = image.partition(&at) else { continue };
                match image.broker(partition.leader) {
                    Some(leader) => {
                        by_leader.entry(leader.internal_endpoint.to_string()).or_default().push(at);
                    }
                    None => open.push(at),
                }
            }
            for (leader, partitions) in by_leader {
                let topics = partitions.iter().map(|at| v1::TopicPartitions {
                    topic: at.topic.to_string(),
                    partitions: vec![at.partition.get()],
                    ..Default::default()
                });
                let marker = internal::TransactionMarker {
                    producer_id: end.producer_id.get(),
                    producer_epoch: end.producer_epoch.get().into(),
                    commit: end.outcome == Outcome::Commit,
                    coordinator_epoch: end.coordinator_epoch,
                    topics: topics.collect(),
                    keeps_epoch: false,
                    began_after: None,
                };
                let mut client = TransactionMarkerServiceClient::new(connect(&leader).await);
                let request = internal::WriteMarkersRequest { markers: vec![marker] };
                let results = match client.write_markers(request).await {
                    Ok(answer) => answer.into_inner().results,
                    Err(_) => return,
                };
                let failed = partitions.into_iter().zip(results).filter(|(_, result)| result.error.is_some());
                open.extend(failed.map(|(at, _)| at));
            }
            if !open.is_empty() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        if let Some(next) = self.get(id).complete(now()) {
            self.store(id, next);
        }
    }
}

/// The answers to the brokers' calls.
impl FakeCoordinator {
    pub(super) async fn init_producer(
        &self,
        call: internal::InitTransactionalProducer,
        within: Duration,
    ) -> Result<v1::InitProducerResponse, ApiError> {
        let request = call.request.unwrap();
        let timeout_ms = request.transaction_timeout_ms.unwrap_or(60_000);
        if !(1..=MAX_TIMEOUT_MS).contains(&timeout_ms) {
            return Err(ApiError::invalid("transaction_timeout_ms", format!("1 to {MAX_TIMEOUT_MS}")));
        }
        let named = request.producer_id.filter(|id| *id >= 0);
        let init = Init {
            named: named.map(|id| identity(id, request.producer_epoch())),
            timeout_ms: timeout_ms.cast_signed(),
            fresh: ProducerId(call.fresh_producer_id),
        };
        let rule = |known: Option<&TransactionMetadata>| init_producer(known, init, now());
        let got = self.groups.transactions.decide(&request.transactional_id, within, rule).await?;
        Ok(v1::InitProducerResponse { producer_id: got.id.get(), producer_epoch: got.epoch.get().into() })
    }

    pub(super) async fn join(
        &self,
        call: internal::JoinTransaction,
        within: Duration,
    ) -> Result<internal::JoinTransactionReply, ApiError> {
        let mut partitions = TransactionPartitions::new();
        for topic in &call.topics {
            let name = TopicName::new(&topic.topic).unwrap();
            partitions.entry(name).or_default().extend(topic.partitions.iter().copied().map(PartitionId));
        }
        let names = partitions.iter().flat_map(|(topic, partitions)| {
            partitions.iter().map(move |partition| format!("{topic}-{partition}"))
        });
        let transactions = &self.groups.transactions;
        transactions.joins.lock().unwrap().push(names.collect());
        let wanted = Join {
            who: identity(call.producer_id, call.producer_epoch),
            partitions,
            topic_ids: Default::default(),
            metadata_version: MetadataVersion(call.metadata_version),
        };
        let rule = |known: Option<&TransactionMetadata>| join(known, &wanted, MAX_PARTITIONS_BYTES, now());
        transactions.decide(&call.transactional_id, within, rule).await?;
        transactions.holds_joins.subscribe().wait_for(|holds| !holds).await.unwrap();
        Ok(internal::JoinTransactionReply::default())
    }

    pub(super) async fn report_writes(
        &self,
        call: internal::ReportWrites,
        within: Duration,
    ) -> Result<internal::ReportWritesReply, ApiError> {
        let who = call.producer_id.map(|id| identity(id, call.producer_epoch));
        let writes = WriteReport {
            refused: call.refused.into_iter().map(Into::into).collect(),
            accepted: call.accepted.into_iter().map(Into::into).collect(),
        };
        let rule =
            |known: Option<&TransactionMetadata>| report(known, who, &writes, MAX_PARTITIONS_BYTES, now());
        self.groups.transactions.decide(&call.transactional_id, within, rule).await?;
        Ok(internal::ReportWritesReply {})
    }

    pub(super) async fn end_transaction(
        &self,
        call: internal::EndTransaction,
        within: Duration,
    ) -> Result<Reply, ApiError> {
        let request = call.request.unwrap();
        let who = identity(request.producer_id, request.producer_epoch);
        let outcome = match request.outcome() {
            v1::TransactionOutcome::Commit => Outcome::Commit,
            _ => Outcome::Abort,
        };
        let known = self.groups.transactions.ids.lock().unwrap().get(&request.transactional_id).cloned();
        if call.needs_all_writes
            && outcome == Outcome::Commit
            && let Some(cause) = missing_write(known.as_ref(), who)
        {
            return Ok(Reply::RefusedWrites(internal::RefusedWrites { cause }));
        }
        let fresh = ProducerId(call.fresh_producer_id);
        let rule = |known: Option<&TransactionMetadata>| end(known, who, outcome, fresh, now());
        let next = self.groups.transactions.decide(&request.transactional_id, within, rule).await?;
        Ok(Reply::EndTransaction(v1::EndTransactionResponse {
            producer_id: next.id.get(),
            producer_epoch: next.epoch.get().into(),
        }))
    }

    pub(super) async fn abort_transaction(
        &self,
        request: v1::AbortTransactionRequest,
        within: Duration,
    ) -> Result<v1::AbortTransactionResponse, ApiError> {
        let rule = |known: Option<&TransactionMetadata>| abort(known, now());
        self.groups.transactions.decide(&request.transactional_id, within, rule).await?;
        Ok(v1::AbortTransactionResponse {})
    }

    pub(super) fn list_transactions(&self) -> v1::ListTransactionsResponse {
        let ids = self.groups.transactions.ids.lock().unwrap();
        let listing = |(id, known): (&String, &TransactionMetadata)| v1::TransactionListing {
            transactional_id: id.clone(),
            producer_id: known.producer.id.get(),
            producer_epoch: known.producer.epoch.get().into(),
            state: state(known.state) as i32,
            started_at_ms: known.started_at.as_millis(),
        };
        // As for groups: two coordinators list different ids.
        let mine = ids.iter().filter(|(id, _)| id.len() % 2 == usize::try_from(self.id % 2).unwrap());
        v1::ListTransactionsResponse { transactions: mine.map(listing).collect(), ..Default::default() }
    }

    pub(super) fn describe_transaction(
        &self,
        request: &v1::DescribeTransactionsRequest,
    ) -> v1::DescribeTransactionsResponse {
        let id = request.transactional_ids[0].clone();
        let ids = self.groups.transactions.ids.lock().unwrap();
        let mut described = v1::TransactionDescription { transactional_id: id.clone(), ..Default::default() };
        match ids.get(&id) {
            Some(known) => {
                described.state = state(known.state) as i32;
                described.coordinator_id = self.id;
                described.partitions = known
                    .partitions
                    .iter()
                    .map(|(topic, partitions)| v1::TopicPartitions {
                        topic: topic.to_string(),
                        partitions: partitions.iter().map(|partition| partition.get()).collect(),
                        ..Default::default()
                    })
                    .collect();
            }
            None => {
                let error = ApiError::new(ErrorCode::UnknownTransactionalId, "no such id");
                described.error = Some(error.to_proto());
            }
        }
        v1::DescribeTransactionsResponse { transactions: vec![described] }
    }

    /// Keeps the offsets until the transaction ends.
    pub(super) fn commit_in_transaction(
        &self,
        call: internal::CommitTransactionOffsets,
    ) -> Result<v1::CommitOffsetsResponse, Refusal> {
        let producer = identity(call.producer_id, call.producer_epoch);
        let (commit, world) = (call.commit.unwrap(), self.groups.world());
        let group_id = commit.group_id.clone();
        self.groups.change(&group_id, |group| {
            let (changes, answer) = commit_changes(group, &world, commit.clone())?;
            let pending = PendingOffsets { producer, group_id: group_id.clone(), changes };
            self.groups.transactions.offsets.lock().unwrap().push(pending);
            Ok((Vec::new(), answer))
        })
    }

    pub(super) fn end_offset_transactions(
        &self,
        call: &internal::EndOffsetTransactions,
    ) -> internal::EndOffsetTransactionsReply {
        for marker in &call.markers {
            let end = identity(marker.producer_id, marker.producer_epoch);
            let is_ended = |pending: &mut PendingOffsets| {
                pending.producer.id == end.id && pending.producer.epoch < end.epoch
            };
            let ended: Vec<_> =
                self.groups.transactions.offsets.lock().unwrap().extract_if(.., is_ended).collect();
            for PendingOffsets { group_id, changes, .. } in ended.into_iter().filter(|_| marker.commit) {
                self.groups.change(&group_id, |_| Ok((changes.clone(), ()))).unwrap();
            }
        }
        let results = call.markers.iter().map(|_| internal::MarkerResult { error: None }).collect();
        internal::EndOffsetTransactionsReply { results }
    }
}

fn identity(id: i64, epoch: i32) -> ProducerIdentity {
    ProducerIdentity { id: ProducerId(id), epoch: ProducerEpoch(i16::try_from(epoch).unwrap()) }
}

fn state(state: TransactionState) -> v1::TransactionState {
    match state {
        TransactionState::Empty => v1::TransactionState::Empty,
        TransactionState::Ongoing => v1::TransactionState::Ongoing,
        TransactionState::PrepareCommit => v1::TransactionState::Committing,
        TransactionState::PrepareAbort => v1::TransactionState::Aborting,
        TransactionState::CompleteCommit => v1::TransactionState::Committed,
        TransactionState::CompleteAbort => v1::TransactionState::Aborted,
    }
}
