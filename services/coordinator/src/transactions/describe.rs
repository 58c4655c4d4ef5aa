//! Lists and describes transactional ids.

use super::TransactionShard;
use super::entry::TransactionEntry;
use crate::shard::{CallId, Now};
use std::collections::BTreeMap;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::{ApiError, v1};
use thalweg_transaction_rules::{TransactionMetadata, TransactionState};
use thalweg_types::transaction::TransactionalId;
use thalweg_types::{ErrorCode, TopicName};

/// Maximum number of ids in one list. Brokers take a list of this length for one that has a next page.
pub const MAX_LISTED: usize = 10_000;

impl TransactionShard {
    /// Responds at once, even if the log accepts no writes, so that operators can see the transactions then.
    pub(super) fn list(&mut self, call: CallId, request: &v1::ListTransactionsRequest, now: Now) {
        let is_wanted = |state: v1::TransactionState, listing: &v1::TransactionListing| {
            let is_state = request.states.is_empty() || request.states.contains(&(state as i32));
            let since = Some(listing.started_at_ms).filter(|since| *since >= 0);
            let open_ms = since.map_or(0, |since| now.wall.as_millis().saturating_sub(since));
            is_state
                && (request.min_duration_ms == 0
                    || since.is_some() && u64::try_from(open_ms).unwrap_or(0) >= request.min_duration_ms)
        };
        let page = self.ids.iter().skip_while(|(id, _)| id.as_str() <= request.page_token.as_str());
        let listed = page.filter_map(|(id, entry)| {
            let metadata = entry.state.as_ref()?;
            let listing = v1::TransactionListing {
                transactional_id: id.to_string(),
                producer_id: metadata.producer.id.get(),
                producer_epoch: metadata.producer.epoch.get().into(),
                state: state(metadata.state) as i32,
                started_at_ms: started_at_ms(metadata),
            };
            is_wanted(state(metadata.state), &listing).then_some(listing)
        });
        let transactions = listed.take(MAX_LISTED).collect();
        let reply = v1::ListTransactionsResponse { transactions, ..Default::default() };
        self.replies.push((call, Ok(Reply::ListTransactions(reply))));
    }

    pub(super) fn describe(&mut self, id: &TransactionalId, call: CallId, now: Now) {
        let entry = self.ids.get(id);
        let described = entry.and_then(|entry| Some((entry, entry.state.as_ref()?)));
        let description = match described {
            Some((entry, metadata)) => v1::TransactionDescription {
                transactional_id: id.to_string(),
                producer_id: metadata.producer.id.get(),
                producer_epoch: metadata.producer.epoch.get().into(),
                state: state(metadata.state) as i32,
                timeout_ms: u32::try_from(metadata.timeout_ms).unwrap_or(0),
                started_at_ms: started_at_ms(metadata),
                updated_at_ms: metadata.updated_at.as_millis(),
                partitions: partitions(entry, metadata),
                coordinator_id: self.coordinator.get(),
                error: None,
            },
            None => {
                let message = "the transactional id does not exist, or has expired";
                v1::TransactionDescription {
                    transactional_id: id.to_string(),
                    error: Some(ApiError::new(ErrorCode::UnknownTransactionalId, message).to_proto()),
                    ..Default::default()
                }
            }
        };
        let reply = v1::DescribeTransactionsResponse { transactions: vec![description] };
        self.reply(id, call, Ok(Reply::DescribeTransaction(reply)), now);
    }
}

/// The partitions of an open transaction, or those of a decided one that do not have their marker yet.
fn partitions(entry: &TransactionEntry, metadata: &TransactionMetadata) -> Vec<v1::TopicPartitions> {
    let mut topics: BTreeMap<&TopicName, Vec<i32>> = BTreeMap::new();
    if metadata.state.decided().is_some() {
        for at in &entry.unmarked {
            topics.entry(&at.topic).or_default().push(at.partition.get());
        }
    } else {
        let named = metadata.partitions.iter();
        topics
            .extend(named.map(|(topic, all)| (topic, all.iter().map(|partition| partition.get()).collect())));
    }
    let one = |(topic, partitions): (&TopicName, Vec<i32>)| v1::TopicPartitions {
        topic: topic.to_string(),
        partitions,
        ..Default::default()
    };
    topics.into_iter().map(one).collect()
}

/// When the open transaction began; -1 if none is open.
fn started_at_ms(metadata: &TransactionMetadata) -> i64 {
    let is_open = metadata.state == TransactionState::Ongoing || metadata.state.decided().is_some();
    if is_open { metadata.started_at.as_millis() } else { -1 }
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
