//! Transactions for administrators: ListTransactions, DescribeTransactions and DescribeProducers.

use super::epoch;
use crate::cluster::OwnShare;
use crate::codes;
use crate::groups::for_each;
use crate::offsets::Admitted;
use crate::session::Call;
use kafka_wire::describe_producers_response::{PartitionResponse, ProducerState, TopicResponse};
use kafka_wire::describe_transactions_response::{TopicData, TransactionState as Described};
use kafka_wire::list_transactions_response::TransactionState as Listed;
use kafka_wire::{
    DescribeProducersRequest, DescribeProducersResponse, DescribeTransactionsRequest,
    DescribeTransactionsResponse, ListTransactionsRequest, ListTransactionsResponse,
};
use regex::{Regex, RegexBuilder};
use std::collections::HashSet;
use thalweg_proto::v1::{self, TransactionState as State};
use thalweg_types::access::Operation;
use thalweg_types::pattern::from_re2;
use thalweg_types::{ErrorCode, TopicName};

/// Kafka's names of the states. No transaction here is ever in the last two.
const STATES: [(&str, State); 8] = [
    ("Empty", State::Empty),
    ("Ongoing", State::Ongoing),
    ("PrepareCommit", State::Committing),
    ("PrepareAbort", State::Aborting),
    ("CompleteCommit", State::Committed),
    ("CompleteAbort", State::Aborted),
    ("PrepareEpochFence", State::Unspecified),
    ("Dead", State::Unspecified),
];

fn state_name(state: State) -> &'static str {
    STATES.into_iter().find(|(_, known)| *known == state).map_or("", |(name, _)| name)
}

/// The most memory for a compiled pattern, in bytes.
const MAX_PATTERN_BYTES: usize = 1 << 20;

/// Compiles a pattern that must match a whole id.
fn compile(pattern: &str) -> Result<Regex, regex::Error> {
    let build = |text: &str| RegexBuilder::new(text).size_limit(MAX_PATTERN_BYTES).build();
    let pattern = from_re2(pattern);
    // Compile the pattern alone first, so that a pattern like `a)(b` cannot close the group.
    build(&pattern).and_then(|_| build(&format!("^(?:{pattern})$")))
}

pub(crate) async fn list(call: &Call, request: ListTransactionsRequest) -> ListTransactionsResponse {
    let Ok(pattern) =
        request.transactional_id_pattern.as_deref().filter(|text| !text.is_empty()).map(compile).transpose()
    else {
        return message!(ListTransactionsResponse { error_code: codes::INVALID_REGULAR_EXPRESSION });
    };
    let is_named = |name: &str| request.state_filters.iter().any(|wanted| &**wanted == name);
    let states = STATES.into_iter().filter(|(name, state)| is_named(name) && *state != State::Unspecified);
    let mut page = v1::ListTransactionsRequest {
        states: states.map(|(_, state)| state.into()).collect(),
        min_duration_ms: request.duration_filter.try_into().unwrap_or(0),
        ..Default::default()
    };
    let is_unknown = |wanted: &&kafka_wire_core::StrBytes| STATES.iter().all(|(name, _)| *name != &***wanted);
    let mut response = message!(ListTransactionsResponse {
        unknown_state_filters: request.state_filters.iter().filter(is_unknown).cloned().collect()
    });
    if page.states.is_empty() && !request.state_filters.is_empty() {
        return response;
    }
    let (own, producers) = (OwnShare::of(call).await, HashSet::<i64>::from_iter(request.producer_id_filters));
    loop {
        let answer = match call.operations.list_transactions(page.clone()).await {
            Ok(answer) => answer,
            Err(error) => {
                return message!(ListTransactionsResponse {
                    error_code: codes::of_transaction(&error, false)
                });
            }
        };
        let listed = answer.transactions.iter().filter(|one| own.has(&one.transactional_id));
        let listed = listed.filter(|one| producers.is_empty() || producers.contains(&one.producer_id));
        let listed = listed
            .filter(|one| pattern.as_ref().is_none_or(|pattern| pattern.is_match(&one.transactional_id)));
        response.transaction_states.extend(listed.map(|one| {
            message!(Listed {
                transactional_id: one.transactional_id.as_str().into(),
                producer_id: one.producer_id,
                transaction_state: state_name(one.state()).into(),
            })
        }));
        page.page_token = answer.next_page_token;
        if page.page_token.is_empty() {
            return response;
        }
    }
}

pub(crate) async fn describe(
    call: &Call,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let described = for_each(request.transactional_ids, async |transactional_id| {
        let wanted =
            v1::DescribeTransactionsRequest { transactional_ids: vec![transactional_id.to_string()] };
        let error_code = match call.operations.describe_transactions(wanted).await {
            Ok(mut answer) => {
                let found = answer.transactions.pop().unwrap_or_default();
                let topic = |one: &v1::TopicPartitions| {
                    message!(TopicData {
                        topic: one.topic.as_str().into(),
                        partitions: one.partitions.clone()
                    })
                };
                return message!(Described {
                    transactional_id,
                    transaction_state: state_name(found.state()).into(),
                    transaction_timeout_ms: found.timeout_ms.try_into().unwrap_or(i32::MAX),
                    transaction_start_time_ms: found.started_at_ms,
                    producer_id: found.producer_id,
                    producer_epoch: epoch(found.producer_epoch),
                    topics: found.partitions.iter().map(topic).collect(),
                });
            }
            Err(error) if error.code == ErrorCode::UnknownTransactionalId => {
                codes::TRANSACTIONAL_ID_NOT_FOUND
            }
            Err(error) => codes::of_transaction(&error, false),
        };
        message!(Described { transactional_id, error_code })
    });
    message!(DescribeTransactionsResponse { transaction_states: described.await })
}

pub(crate) async fn describe_producers(
    call: &Call,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let admitted = Admitted::new(call, Operation::Read, request.topics.iter().map(|topic| &*topic.name));
    let (mut topics, mut seen) = (Vec::new(), HashSet::new());
    for topic in &request.topics {
        let mut partitions = Vec::new();
        for &partition_index in
            topic.partition_indexes.iter().filter(|index| seen.insert((&*topic.name, **index)))
        {
            let (error_code, active_producers) = match admitted.refusal(&topic.name, partition_index) {
                _ if TopicName::new(&topic.name).is_err() => (codes::INVALID_TOPIC_EXCEPTION, Vec::new()),
                Some(code) => (code, Vec::new()),
                None => producers_of(call, &topic.name, partition_index),
            };
            partitions.push(message!(PartitionResponse { partition_index, error_code, active_producers }));
        }
        topics.push(message!(TopicResponse { name: topic.name.clone(), partitions }));
    }
    message!(DescribeProducersResponse { topics })
}

/// The error code and all producers of this broker's replica of a partition.
fn producers_of(call: &Call, topic: &str, partition: i32) -> (i16, Vec<ProducerState>) {
    let found = call.operations.producers_of_replica(topic, partition);
    let producers = found.iter().flatten().map(|one| {
        message!(ProducerState {
            producer_id: one.producer_id,
            producer_epoch: one.producer_epoch,
            last_sequence: one.last_sequence,
            last_timestamp: one.last_timestamp_ms,
            coordinator_epoch: one.coordinator_epoch,
            current_txn_start_offset: one.transaction_first_offset.unwrap_or(-1),
        })
    });
    (codes::of(&found, codes::of_read).0, producers.collect())
}
