//! Consumer offsets in transactions.

use super::*;
use crate::group::{options, subscription};
use thalweg_proto::v1::group_service_client::GroupServiceClient;
use thalweg_types::ErrorCode;

fn adding(producer: &Producer, commit: v1::CommitOffsetsRequest) -> v1::AddOffsetsRequest {
    v1::AddOffsetsRequest {
        transactional_id: producer.id.clone(),
        producer_id: producer.producer_id,
        producer_epoch: producer.epoch,
        commit: Some(commit),
    }
}

fn offsets(offsets: &[i64]) -> v1::CommitOffsetsRequest {
    let offset = |(partition, offset): (i32, &i64)| v1::OffsetToCommit {
        topic: "t".into(),
        partition,
        offset: *offset,
        ..Default::default()
    };
    v1::CommitOffsetsRequest {
        group_id: "g".into(),
        offsets: (0..).zip(offsets).map(offset).collect(),
        ..Default::default()
    }
}

#[tokio::test]
async fn offsets_count_when_their_transaction_is_committed() {
    let setup = setup().await;
    let transactions = &setup.groups.transactions;
    let mut producer = setup.producer("p").await;
    for partition in [0, 1] {
        setup.cluster.produce(produce_batch("t", partition, batch(&["a"; 8]), v1::Acks::All)).await.unwrap();
    }
    for (offset, commits) in [(7, false), (8, true)] {
        let before = setup.groups.committed("g", "t", 1);
        let add = adding(&producer, offsets(&[offset, offset]));
        let added = within(setup.service().add_offsets(add.clone())).await.unwrap();
        assert_eq!(added.results.iter().map(|result| result.partition).collect::<Vec<_>>(), [0, 1]);
        within(setup.service().add_offsets(add)).await.expect("the call may be repeated");
        assert_eq!(setup.groups.committed("g", "t", 1), before);
        if commits {
            producer.commit().await.unwrap();
        } else {
            producer.abort().await.unwrap();
        }
        transactions.completed("p").await;
        assert_eq!(setup.groups.committed("g", "t", 1), if commits { offset } else { before });
    }
}

#[tokio::test]
async fn the_cursor_of_a_poll_can_be_committed_in_a_transaction() {
    let setup = setup().await;
    setup.cluster.produce(produce_batch("t", 0, batch(&["a", "b"]), v1::Acks::All)).await.unwrap();
    let mut groups = GroupServiceClient::new(setup.cluster.channel.clone());
    let joining = v1::JoinRequest { options: Some(options("m")) };
    let mut cursor = within(groups.join(joining)).await.unwrap().cursor;
    loop {
        let request = v1::PollRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            cursor,
            subscription: Some(subscription(&["t"])),
            ..Default::default()
        };
        let polled = within(groups.poll(request)).await.unwrap();
        cursor = polled.cursor;
        if !polled.partitions.is_empty() {
            break;
        }
    }
    let mut producer = setup.producer("p").await;
    let commit = v1::CommitOffsetsRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        cursor,
        ..Default::default()
    };
    let added = within(setup.service().add_offsets(adding(&producer, commit))).await.unwrap();
    assert_eq!(added.results.len(), 3);
    assert_eq!(setup.groups.committed("g", "t", 0), -1);
    producer.commit().await.unwrap();
    setup.groups.transactions.completed("p").await;
    assert_eq!(setup.groups.committed("g", "t", 0), 2);
}

#[tokio::test]
async fn what_is_wrong_with_added_offsets_is_named() {
    let setup = setup().await;
    let producer = setup.producer("p").await;
    setup.cluster.produce(produce_batch("t", 0, batch(&["a"]), v1::Acks::All)).await.unwrap();
    let refused = async |request| {
        let error = within(setup.service().add_offsets(request)).await.unwrap_err();
        (error.code, error.field.unwrap_or_default())
    };
    let invalid = |field: &str| (ErrorCode::InvalidRequest, field.to_owned());
    let good = adding(&producer, offsets(&[1]));
    assert_eq!(refused(v1::AddOffsetsRequest { commit: None, ..good.clone() }).await, invalid("commit"));
    assert_eq!(refused(adding(&producer, offsets(&[]))).await, invalid("commit.offsets"));
    let no_id = v1::AddOffsetsRequest { transactional_id: String::new(), ..good.clone() };
    assert_eq!(refused(no_id).await, invalid("transactional_id"));
    let no_producer = v1::AddOffsetsRequest { producer_id: -1, ..good.clone() };
    assert_eq!(refused(no_producer).await, invalid("producer_id"));
    // A member that is not in the group cannot commit, and the transaction has no offsets then.
    let stranger = v1::CommitOffsetsRequest { member_id: "m".into(), member_epoch: 1, ..offsets(&[1]) };
    assert_eq!(refused(adding(&producer, stranger)).await.0, ErrorCode::UnknownMember);
    let other = v1::AddOffsetsRequest { transactional_id: "nobody".into(), ..good };
    assert_eq!(refused(other).await.0, ErrorCode::UnknownTransactionalId);
}
