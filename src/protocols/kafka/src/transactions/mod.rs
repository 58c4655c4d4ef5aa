//! Transactions in both of Kafka's protocols (design/transactions.md). The version of each request decides:
//! the older ones add their partitions themselves, and keep the producer's epoch.

mod describe;

pub(crate) use describe::{describe, describe_producers, list};

use crate::codes;
use crate::fetch::known_epoch;
use crate::groups::or_empty;
use crate::offsets::{Admitted, ByPartition};
use crate::session::Call;
use kafka_wire::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use kafka_wire::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_wire::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    EndTxnRequest, EndTxnResponse, InitProducerIdRequest, InitProducerIdResponse, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
};
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode as E;
use thalweg_types::access::{Operation, Resource};

/// From this version of EndTxn and TxnOffsetCommit on, the client uses the newer protocol (KIP-890).
const NEW_PROTOCOL: i16 = 5;

pub(crate) async fn init_producer(call: &Call, request: InitProducerIdRequest) -> InitProducerIdResponse {
    let refused = |error_code| message!(InitProducerIdResponse { error_code, producer_epoch: -1 });
    let wanted = match request.transactional_id {
        // An idempotent producer gets a new id, as in Kafka, also if it names its former one.
        None => v1::InitProducerRequest::default(),
        Some(id) if id.is_empty() => return refused(codes::INVALID_REQUEST),
        Some(id) => v1::InitProducerRequest {
            transactional_id: id.into_string(),
            transaction_timeout_ms: Some(request.transaction_timeout_ms.try_into().unwrap_or(0)),
            producer_id: Some(request.producer_id),
            producer_epoch: Some(request.producer_epoch.into()),
        },
    };
    match call.operations.init_producer(wanted).await {
        Ok(v1::InitProducerResponse { producer_id, producer_epoch }) => {
            message!(InitProducerIdResponse { producer_id, producer_epoch: epoch(producer_epoch) })
        }
        Err(error) => refused(codes::of_transaction(&error, call.header.version >= 4)),
    }
}

/// A producer epoch of the API, which always fits.
fn epoch(epoch: i32) -> i16 {
    epoch.try_into().unwrap_or(-1)
}

pub(crate) async fn add_partitions(
    call: &Call,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    // Only Kafka's brokers may send the later versions. Tools that guess Kafka's version look for them.
    if call.header.version >= 4 {
        return message!(AddPartitionsToTxnResponse { error_code: codes::CLUSTER_AUTHORIZATION_FAILED });
    }
    let topics = &request.v3_and_below_topics;
    let all = Vec::from_iter(
        topics.iter().flat_map(|topic| topic.partitions.iter().map(|index| (&*topic.name, *index))),
    );
    let of = (
        &*request.v3_and_below_transactional_id,
        request.v3_and_below_producer_id,
        request.v3_and_below_producer_epoch,
    );
    let codes = match call.operations.add_to_transaction(of, &all).await {
        Err(error) => vec![codes::of_transaction(&error, call.header.version >= 2); all.len()],
        Ok(each) if each.iter().all(Result::is_ok) => vec![codes::NONE; all.len()],
        Ok(each) => Vec::from_iter(each.iter().map(|one| match one.as_ref().map_err(|error| error.code) {
            Ok(()) => codes::OPERATION_NOT_ATTEMPTED,
            Err(E::PermissionDenied | E::PolicyViolation) => codes::TOPIC_AUTHORIZATION_FAILED,
            Err(_) => codes::UNKNOWN_TOPIC_OR_PARTITION,
        })),
    };
    let mut codes = codes.into_iter();
    let results = topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut codes).map(|(index, partition_error_code)| {
            message!(AddPartitionsToTxnPartitionResult { partition_index: *index, partition_error_code })
        });
        message!(AddPartitionsToTxnTopicResult {
            name: topic.name.clone(),
            results_by_partition: partitions.collect()
        })
    });
    message!(AddPartitionsToTxnResponse { results_by_topic_v3_and_below: results.collect() })
}

/// The code that refuses a call about a transaction and a group. The operation's error would not tell for which of
/// them a right is missing.
fn refuse_group(call: &Call, transactional_id: &str, group: &str) -> Option<i16> {
    let allowed = call.operations.check(Operation::Write, Resource::transactional_id(transactional_id));
    let allowed = allowed.map_err(|error| codes::of_transaction(&error, false));
    let of_group = || {
        call.operations
            .check(Operation::Read, Resource::group(group))
            .map_err(|error| codes::of_group(&error))
    };
    allowed.and_then(|()| of_group()).err()
}

pub(crate) async fn add_group(call: &Call, request: AddOffsetsToTxnRequest) -> AddOffsetsToTxnResponse {
    if let Some(error_code) = refuse_group(call, &request.transactional_id, &request.group_id) {
        return message!(AddOffsetsToTxnResponse { error_code });
    }
    let wanted = v1::AddOffsetsRequest {
        transactional_id: request.transactional_id.into_string(),
        producer_id: request.producer_id,
        producer_epoch: request.producer_epoch.into(),
        commit: Some(v1::CommitOffsetsRequest {
            group_id: request.group_id.into_string(),
            ..Default::default()
        }),
    };
    let refused = call.operations.add_offsets(wanted, false).await.err();
    let error_code =
        refused.map_or(codes::NONE, |error| codes::of_transaction(&error, call.header.version >= 2));
    message!(AddOffsetsToTxnResponse { error_code })
}

pub(crate) async fn commit_offsets(call: &Call, request: TxnOffsetCommitRequest) -> TxnOffsetCommitResponse {
    let refusal = refuse_group(call, &request.transactional_id, &request.group_id);
    let admitted = Admitted::new(call, Operation::Read, request.topics.iter().map(|topic| &*topic.name));
    let offsets = request.topics.iter().flat_map(|topic| {
        let possible = topic.partitions.iter().filter(|one| admitted.has(&topic.name, one.partition_index));
        possible.map(|one| v1::OffsetToCommit {
            topic: topic.name.to_string(),
            partition: one.partition_index,
            offset: one.committed_offset,
            leader_epoch: known_epoch(one.committed_leader_epoch),
            metadata: or_empty(one.committed_metadata.as_ref()),
            ..Default::default()
        })
    });
    let is_member = request.generation_id_or_member_epoch >= 0;
    let commit = v1::CommitOffsetsRequest {
        group_id: request.group_id.to_string(),
        member_id: or_empty(is_member.then_some(&request.member_id)),
        member_epoch: request.generation_id_or_member_epoch,
        instance_id: or_empty(request.group_instance_id.as_ref().filter(|_| is_member)),
        offsets: offsets.collect(),
        ..Default::default()
    };
    let mut answer = Ok(v1::AddOffsetsResponse::default());
    if refusal.is_none() && !commit.offsets.is_empty() {
        let wanted = v1::AddOffsetsRequest {
            transactional_id: request.transactional_id.to_string(),
            producer_id: request.producer_id,
            producer_epoch: request.producer_epoch.into(),
            commit: Some(commit),
        };
        answer = call.operations.add_offsets(wanted, call.header.version < NEW_PROTOCOL).await;
    }
    let results = ByPartition::new(answer.map(|answer| answer.results), |result| {
        (result.topic, result.partition, result.error, ())
    });
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|one| {
            let partition_index = one.partition_index;
            let error_code = refusal.or_else(|| admitted.refusal(&topic.name, partition_index));
            let error_code = error_code.unwrap_or_else(|| match results.get(&topic.name, partition_index) {
                Ok(Some(())) => codes::NONE,
                Ok(None) => codes::UNKNOWN_SERVER_ERROR,
                Err(error) => of_commit(error, call.header.version),
            });
            message!(TxnOffsetCommitResponsePartition { partition_index, error_code })
        });
        message!(TxnOffsetCommitResponseTopic { name: topic.name.clone(), partitions: partitions.collect() })
    });
    message!(TxnOffsetCommitResponse { topics: topics.collect() })
}

/// The code for a commit in a transaction.
fn of_commit(error: &ApiError, version: i16) -> i16 {
    match codes::of_group(error) {
        _ if error.code == E::InvalidTransactionState && version == NEW_PROTOCOL - 1 => {
            codes::TRANSACTION_ABORTABLE
        }
        codes::STALE_MEMBER_EPOCH | codes::GROUP_ID_NOT_FOUND => codes::ILLEGAL_GENERATION,
        // Kafka never answers with this code here, and clients would give up.
        codes::REBALANCE_IN_PROGRESS => codes::COORDINATOR_LOAD_IN_PROGRESS,
        codes::UNKNOWN_SERVER_ERROR | codes::COORDINATOR_LOAD_IN_PROGRESS => {
            codes::of_transaction(error, false)
        }
        code => code,
    }
}

pub(crate) async fn end(call: &Call, request: EndTxnRequest) -> EndTxnResponse {
    let version = call.header.version;
    let outcome =
        if request.committed { v1::TransactionOutcome::Commit } else { v1::TransactionOutcome::Abort };
    let wanted = v1::EndTransactionRequest {
        transactional_id: request.transactional_id.into_string(),
        producer_id: request.producer_id,
        producer_epoch: request.producer_epoch.into(),
        outcome: outcome.into(),
    };
    let is_new = version >= NEW_PROTOCOL;
    let ended =
        if is_new { call.operations.end_transaction(wanted) } else { call.operations.end_in_epoch(wanted) };
    let error_code = match ended.await {
        Ok(v1::EndTransactionResponse { producer_id, producer_epoch }) if is_new => {
            return message!(EndTxnResponse { producer_id, producer_epoch: epoch(producer_epoch) });
        }
        Ok(_) => codes::NONE,
        Err(error) if is_new && matches!(error.code, E::TransactionTimedOut | E::TransactionAborted) => {
            codes::INVALID_TXN_STATE
        }
        Err(error) => codes::of_transaction(&error, version >= 2),
    };
    message!(EndTxnResponse { error_code })
}
