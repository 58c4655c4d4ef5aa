//! Tests of offsets that are committed in transactions, over gRPC.

use crate::fake::Fake;
use crate::harness::*;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::v1;
use thalweg_types::ErrorCode;

/// A commit in the first transaction of producer 7.
fn add(group: &str, offset: i64) -> Call {
    let Call::CommitOffsets(commit) = commit(group, offset) else { unreachable!("it is a commit") };
    Call::CommitTransactionOffsets(internal::CommitTransactionOffsets {
        producer_id: 7,
        producer_epoch: 0,
        commit: Some(commit),
        last_marker: None,
        began_after: None,
    })
}

/// The marker that commits the first transaction of producer 7.
fn end(shard: i32) -> Call {
    let marker = internal::TransactionMarker {
        producer_id: 7,
        producer_epoch: 1,
        commit: true,
        coordinator_epoch: 1,
        topics: Vec::new(),
        keeps_epoch: false,
        began_after: None,
    };
    Call::EndOffsetTransactions(internal::EndOffsetTransactions { shard, markers: vec![marker] })
}

fn stable(group: &str) -> Call {
    let Call::FetchOffsets(fetch) = fetch(group) else { unreachable!("it is a read") };
    Call::FetchOffsets(v1::FetchOffsetsRequest { require_stable: Some(true), ..fetch })
}

#[tokio::test]
async fn offsets_of_a_transaction_survive_a_failover_and_readers_wait_for_them() {
    let fake = Fake::start(2).await;
    fake.create("t", 1, false);
    let first = Running::serving(&fake, 1, 2).await;
    let mut peer = first.peer().await;
    let group = group_in(1, 2, 0);
    peer.commit(&group, 3).await.unwrap();
    match peer.ask(add(&group, 5)).await {
        Ok(Reply::CommitTransactionOffsets(response)) => assert_eq!(response.results[0].error, None),
        other => panic!("{other:?}"),
    }
    let waits = peer.send_within(stable(&group), 100).await;
    assert_eq!(peer.response(waits).await, Err(ErrorCode::UnstableOffsets), "not a general timeout");
    assert_eq!(peer.committed(&group).await, Ok(Some(3)));
    assert_eq!(peer.ask(end(17)).await, Err(ErrorCode::NotCoordinator));
    let without = internal::CommitTransactionOffsets {
        producer_id: 7,
        producer_epoch: 0,
        commit: None,
        last_marker: None,
        began_after: None,
    };
    assert_eq!(peer.ask(Call::CommitTransactionOffsets(without)).await, Err(ErrorCode::InvalidRequest));
    first.stop().await.unwrap();

    let second = Running::serving(&fake, 2, 2).await;
    let mut peer = second.peer().await;
    let waits = peer.send_within(stable(&group), 20_000).await;
    assert!(!peer.has_response(waits).await);
    match peer.ask(end(1)).await {
        Ok(Reply::EndOffsetTransactions(response)) => assert_eq!(response.results[0].error, None),
        other => panic!("{other:?}"),
    }
    match peer.response(waits).await {
        Ok(Reply::FetchOffsets(response)) => assert_eq!(response.offsets[0].offset, 5),
        other => panic!("{other:?}"),
    }
    assert_eq!(peer.ask(add(&group, 9)).await, Err(ErrorCode::ProducerFenced));
}
