//! The rules of ResetOffsets and Poll, with one broker in memory and a coordinator with fixed replies.
#![allow(clippy::unwrap_used, reason = "helpers outside of test functions are tests too")]

use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::Arc;
use thalweg_coordinator_client::testing::from_fn;
use thalweg_groups::Groups;
use thalweg_memory_logs::{MemoryBroker, append_values, client, client_denied, no_hooks};
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::v1::partition_data::Data;
use thalweg_proto::v1::reset_offsets_request::To;
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::{ErrorCode, TopicId};

const GROUP: &str = "billing";
const TOPIC: &str = "orders";

/// The coordinator's state of the group.
#[derive(Default)]
struct Group {
    members: usize,
    /// The committed offset of the topic's only partition.
    committed: Option<i64>,
}

impl Group {
    fn reply(&mut self, topic_id: TopicId, call: Call) -> Reply {
        match call {
            Call::DescribeGroup(_) => {
                let members = vec![Default::default(); self.members];
                let group = Some(v1::GroupDescription { members, ..Default::default() });
                let result = v1::GroupResult { group_id: GROUP.into(), group, error: None };
                Reply::DescribeGroup(v1::DescribeGroupsResponse { groups: vec![result] })
            }
            Call::FetchOffsets(_) => {
                let entry =
                    |offset| v1::CommittedOffset { topic: TOPIC.into(), offset, ..Default::default() };
                let offsets = self.committed.into_iter().map(entry).collect();
                Reply::FetchOffsets(v1::FetchOffsetsResponse { offsets })
            }
            Call::CommitOffsets(request) => {
                self.committed = Some(request.offsets[0].offset);
                let result = v1::CommitResult { topic: TOPIC.into(), partition: 0, error: None };
                Reply::CommitOffsets(v1::CommitOffsetsResponse { results: vec![result] })
            }
            Call::Heartbeat(_) => {
                let topic = v1::TopicPartitions { topic_id: topic_id.0.to_vec().into(), ..only_partition() };
                let assignment = Some(v1::AssignedPartitions { topics: vec![topic] });
                Reply::Heartbeat(v1::HeartbeatResponse { member_epoch: 1, assignment, ..Default::default() })
            }
            other => panic!("unexpected call: {other:?}"),
        }
    }
}

/// A broker with one partition of five records.
struct Fixture {
    groups: Groups,
    group: Arc<Mutex<Group>>,
    _broker: MemoryBroker,
}

impl Fixture {
    async fn start(group: Group) -> Fixture {
        let broker = MemoryBroker::start().await;
        let topic_id = broker.create_topic(TOPIC, 1, &[]);
        let logs = broker.logs(no_hooks());
        append_values(&*logs, TOPIC, 0, &["a", "b", "c", "d", "e"]).await;
        let group = Arc::new(Mutex::new(group));
        let shared = Arc::clone(&group);
        let coordinators =
            from_fn(broker.local().context.clone(), move |call| Ok(shared.lock().reply(topic_id, call)));
        let groups = Groups::new(broker.local(), logs, coordinators, no_hooks().transactions);
        Fixture { groups, group, _broker: broker }
    }

    fn committed(&self) -> Option<i64> {
        self.group.lock().committed
    }

    async fn reset(&self, request: v1::ResetOffsetsRequest) -> Result<v1::ResetResult, ApiError> {
        let (mut response, _) = self.groups.reset_offsets(&client(), request).await?;
        Ok(response.results.pop().unwrap())
    }

    async fn poll_three(&self, member_id: &str, cursor: &Bytes) -> v1::PollResponse {
        let request = v1::PollRequest {
            group_id: GROUP.into(),
            member_id: member_id.into(),
            cursor: cursor.clone(),
            max_records: Some(3),
            ..Default::default()
        };
        let (response, _) = self.groups.poll(&client(), request).await.unwrap();
        response
    }
}

fn only_partition() -> v1::TopicPartitions {
    v1::TopicPartitions { topic: TOPIC.into(), partitions: vec![0], ..Default::default() }
}

fn reset_to(to: To) -> v1::ResetOffsetsRequest {
    v1::ResetOffsetsRequest {
        group_id: GROUP.into(),
        topics: vec![only_partition()],
        to: Some(to),
        ..Default::default()
    }
}

fn position(spec: v1::OffsetSpec, timestamp_ms: i64) -> To {
    To::Position(v1::ListOffsetsPartition { spec: spec.into(), timestamp_ms, ..Default::default() })
}

fn values(response: &v1::PollResponse) -> Vec<Bytes> {
    let Some(Data::Records(set)) = &response.partitions[0].data else { panic!("no records: {response:?}") };
    set.records.iter().map(|record| record.value.clone().unwrap()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_reset_commits_an_offset_within_the_log() {
    let fixture = Fixture::start(Group::default()).await;
    let steps = [
        (position(v1::OffsetSpec::Latest, 0), 5),
        (position(v1::OffsetSpec::Earliest, 0), 0),
        (position(v1::OffsetSpec::Timestamp, i64::MAX), 5),
        (position(v1::OffsetSpec::Timestamp, 1), 0),
        (To::Offset(2), 2),
        (To::ShiftBy(99), 5),
        (To::ShiftBy(-2), 3),
        (To::ShiftBy(-99), 0),
    ];
    for (to, expected) in steps {
        let result = fixture.reset(reset_to(to.clone())).await.unwrap();
        assert_eq!(result.after, expected, "{to:?}");
        assert_eq!(fixture.committed(), Some(expected), "{to:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_reset_to_an_offset_beyond_the_end_is_refused() {
    let fixture = Fixture::start(Group { members: 0, committed: Some(1) }).await;
    let error = fixture.reset(reset_to(To::Offset(6))).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::OffsetOutOfRange);
    assert_eq!(fixture.committed(), Some(1));
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_commits_nothing() {
    let fixture = Fixture::start(Group { members: 0, committed: Some(1) }).await;
    let request = v1::ResetOffsetsRequest { dry_run: true, ..reset_to(To::Offset(4)) };
    let result = fixture.reset(request).await.unwrap();
    assert_eq!(result.before, Some(1));
    assert_eq!(result.after, 4);
    assert_eq!(fixture.committed(), Some(1));
}

#[tokio::test(start_paused = true)]
async fn a_shift_needs_a_committed_offset() {
    let fixture = Fixture::start(Group::default()).await;
    let error = fixture.reset(reset_to(To::ShiftBy(1))).await.unwrap_err();
    assert_eq!(error.field.as_deref(), Some("shift_by"));
    assert_eq!(fixture.committed(), None);
}

#[tokio::test(start_paused = true)]
async fn a_group_with_members_refuses_a_reset_and_its_dry_run() {
    let fixture = Fixture::start(Group { members: 1, committed: Some(1) }).await;
    for dry_run in [false, true] {
        let request = v1::ResetOffsetsRequest { dry_run, ..reset_to(To::Offset(4)) };
        assert_eq!(fixture.reset(request).await.unwrap_err().code, ErrorCode::GroupNotEmpty);
    }
    assert_eq!(fixture.committed(), Some(1));
}

#[tokio::test(start_paused = true)]
async fn only_topics_that_the_caller_may_read_are_reset() {
    let fixture = Fixture::start(Group { members: 0, committed: Some(1) }).await;
    let caller = client_denied(Operation::Read, Resource::topic(TOPIC));
    let error = fixture.groups.reset_offsets(&caller, reset_to(To::Offset(4))).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::PermissionDenied);

    let all_topics = v1::ResetOffsetsRequest { topics: Vec::new(), ..reset_to(To::Offset(4)) };
    let error = fixture.groups.reset_offsets(&caller, all_topics.clone()).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::PermissionDenied);
    assert_eq!(fixture.committed(), Some(1));

    fixture.reset(all_topics).await.unwrap();
    assert_eq!(fixture.committed(), Some(4));
}

#[tokio::test(start_paused = true)]
async fn a_poll_continues_at_its_cursor_and_can_be_repeated() {
    let fixture = Fixture::start(Group::default()).await;
    let options = v1::MemberOptions {
        group_id: GROUP.into(),
        subscription: Some(v1::GroupSubscription { topics: vec![TOPIC.into()], ..Default::default() }),
        offset_reset: v1::OffsetReset::Earliest.into(),
        ..Default::default()
    };
    let joined = fixture.groups.join(&client(), v1::JoinRequest { options: Some(options) }).await.unwrap();

    let first = fixture.poll_three(&joined.member_id, &joined.cursor).await;
    assert_eq!(values(&first), ["a", "b", "c"]);
    assert_eq!(first.partitions[0].next_offset, 3);
    assert_eq!(first.partitions[0].high_watermark, 5);
    for _ in 0..2 {
        let second = fixture.poll_three(&joined.member_id, &first.cursor).await;
        assert_eq!(values(&second), ["d", "e"]);
    }
}

/// The replies of a coordinator whose group reads two partitions, and wants the value `wanted`.
fn reply_with_filter(topic_id: TopicId, call: Call) -> Reply {
    match call {
        Call::Heartbeat(_) => {
            let topic_id = topic_id.0.to_vec().into();
            let topic = v1::TopicPartitions { topic_id, partitions: vec![0, 1], ..only_partition() };
            Reply::Heartbeat(v1::HeartbeatResponse {
                member_epoch: 1,
                assignment: Some(v1::AssignedPartitions { topics: vec![topic] }),
                filter: "value=wanted".into(),
                ..Default::default()
            })
        }
        Call::CommitOffsets(request) => {
            let result = |offset: &v1::OffsetToCommit| v1::CommitResult {
                topic: TOPIC.into(),
                partition: offset.partition,
                error: None,
            };
            let results = request.offsets.iter().map(result).collect();
            Reply::CommitOffsets(v1::CommitOffsetsResponse { results })
        }
        other => Group::default().reply(topic_id, other),
    }
}

#[tokio::test(start_paused = true)]
async fn skipped_records_do_not_keep_other_partitions_waiting() {
    let broker = MemoryBroker::start().await;
    let topic_id = broker.create_topic(TOPIC, 2, &[]);
    let logs = broker.logs(no_hooks());
    // Each of these fills the read of a poll.
    let skipped = "x".repeat(100 << 10);
    for _ in 0..10 {
        append_values(&*logs, TOPIC, 0, &[&skipped]).await;
    }
    append_values(&*logs, TOPIC, 1, &["wanted"]).await;
    let coordinators =
        from_fn(broker.local().context.clone(), move |call| Ok(reply_with_filter(topic_id, call)));
    let groups = Groups::new(broker.local(), logs, coordinators, no_hooks().transactions);
    let options = v1::MemberOptions {
        group_id: GROUP.into(),
        subscription: Some(v1::GroupSubscription { topics: vec![TOPIC.into()], ..Default::default() }),
        offset_reset: v1::OffsetReset::Earliest.into(),
        auto_commit_interval_ms: Some(5_000),
        ..Default::default()
    };
    let joined = groups.join(&client(), v1::JoinRequest { options: Some(options) }).await.unwrap();

    let mut request = v1::PollRequest {
        group_id: GROUP.into(),
        member_id: joined.member_id,
        cursor: joined.cursor,
        max_records: Some(1),
        max_wait_ms: Some(0),
        ..Default::default()
    };
    let mut found = Vec::new();
    for _ in 0..3 {
        let (response, _) = groups.poll(&client(), request.clone()).await.unwrap();
        if !response.partitions.is_empty() {
            found.extend(values(&response));
        }
        request.cursor = response.cursor;
    }
    assert_eq!(found, ["wanted"]);
}
