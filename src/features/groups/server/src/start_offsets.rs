//! Where a member starts to read a partition: at the group's committed offset, or where `auto.offset.reset`
//! says.

use super::options::Reset;
use super::{call, check, epochs};
use crate::Groups;
use crate::commit_check::Origin;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;
use thalweg_cluster_logs::Logs;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::errors;
use thalweg_cluster_logs::logs::{
    Deadlines, FoundOffset, Isolation, OffsetQuery, OffsetsRequest, PartitionRef,
};
use thalweg_proto::{ApiError, v1};
use thalweg_types::group::{GroupId, MemberEpoch, MemberId, Position};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionId, TopicIdPartition, TopicName};
use tokio::time::Instant;

/// A partition with the current name of its topic.
pub type NamedPartition = (TopicIdPartition, TopicName);

/// The member that reads, and how to find its start offsets.
#[derive(Debug, Clone)]
pub struct StartQuery {
    /// The group id.
    pub group: GroupId,
    /// The member id.
    pub member: MemberId,
    /// The member's epoch.
    pub epoch: MemberEpoch,
    /// The `commit_life` of the member's commits.
    pub life: Option<u64>,
    /// Where to start without a committed offset.
    pub reset: Reset,
    /// The number of a [`v1::IsolationLevel`].
    pub isolation: i32,
    /// How long to wait for the leader of a partition. Other partitions wait during this time. The lookup is
    /// repeated later.
    pub leader_timeout: Duration,
}

/// The value of `leader_timeout` if no other partition waits.
pub const LEADER_TIMEOUT: Duration = Duration::from_millis(500);

/// The start of one partition.
#[derive(Debug, Clone)]
pub struct Start {
    /// The partition.
    pub at: TopicIdPartition,
    /// Its topic's name.
    pub topic: TopicName,
    /// The committed offset, if there is one.
    pub committed: Option<i64>,
    /// The leader epoch of the records before `next`, if it is known.
    pub epoch: Option<i32>,
    /// The offset to read from. `None` if the member must seek. An error may be temporary.
    pub next: Result<Option<i64>, ApiError>,
}

impl Start {
    /// The start of a partition at a result of [`reset`].
    pub fn of_reset((at, topic): NamedPartition, found: Result<Option<Position>, ApiError>) -> Start {
        let epoch = found.as_ref().ok().and_then(|found| Some(found.as_ref()?.leader_epoch.get()));
        let next = found.map(|found| found.map(|position| position.offset.get()));
        Start { at, topic, committed: None, epoch: epoch.filter(|epoch| *epoch >= 0), next }
    }
}

/// Finds the start offsets of partitions. Errors of the whole call: `UNKNOWN_MEMBER`, `FENCED_MEMBER_EPOCH`,
/// `COORDINATOR_NOT_AVAILABLE`.
pub async fn find(
    groups: &Groups,
    caller: &Caller,
    query: &StartQuery,
    wanted: Vec<NamedPartition>,
) -> Result<Vec<Start>, ApiError> {
    let mut starts = Vec::with_capacity(wanted.len());
    for part in wanted.chunks(check::MAX_PARTITIONS) {
        let committed = committed(groups, caller, query, part).await?;
        let offset =
            |(at, topic): &NamedPartition| committed.get(&(topic.as_str(), at.partition.get())).copied();
        let open: Vec<NamedPartition> =
            part.iter().filter(|named| offset(named).is_none()).cloned().collect();
        let mut found = HashMap::new();
        for (named, offset) in open.iter().zip(reset(groups, caller, query, &open).await) {
            found.insert(named.0, offset);
        }
        starts.extend(part.iter().map(|named| match offset(named) {
            Some((offset, epoch)) => Start {
                at: named.0,
                topic: named.1.clone(),
                committed: Some(offset),
                epoch,
                next: Ok(Some(offset)),
            },
            None => Start::of_reset(named.clone(), found.remove(&named.0).unwrap_or(Ok(None))),
        }));
    }
    if query.reset == Reset::Latest {
        for part in starts.chunks_mut(check::MAX_PARTITIONS) {
            commit_new(groups, caller, query, part).await?;
        }
    }
    Ok(starts)
}

/// Commits the start of the partitions without a committed offset. Otherwise a member that reconnects would
/// look up the end again, and skip what was written in between.
async fn commit_new(
    groups: &Groups,
    caller: &Caller,
    query: &StartQuery,
    starts: &mut [Start],
) -> Result<(), ApiError> {
    let mut new = Vec::new();
    for start in starts {
        if let (None, Ok(Some(offset))) = (start.committed, &start.next) {
            new.push((*offset, start));
        }
    }
    if new.is_empty() {
        return Ok(());
    }
    let to_commit = |(offset, start): &(i64, &mut Start)| v1::OffsetToCommit {
        topic: start.topic.to_string(),
        partition: start.at.partition.get(),
        offset: *offset,
        topic_id: start.at.topic.0.to_vec().into(),
        ..Default::default()
    };
    let request = v1::CommitOffsetsRequest {
        group_id: query.group.to_string(),
        member_id: query.member.to_string(),
        member_epoch: query.epoch.0,
        offsets: new.iter().map(to_commit).collect(),
        // If it arrives after another commit of the member, it changes nothing.
        commit_life: query.life,
        commit_number: Some(0),
        ..Default::default()
    };
    let answer = call::commit(groups, caller, &query.group, request, Origin::Reads).await?;
    for ((offset, start), result) in new.into_iter().zip(answer.results) {
        match result.error {
            None => start.committed = Some(offset),
            // The shard has no room for more offsets. The member can read nevertheless.
            Some(error) if error.code() == v1::ErrorCode::Throttled => {}
            Some(error) => start.next = Err(ApiError::from_proto(&error)),
        }
    }
    Ok(())
}

async fn committed<'a>(
    groups: &Groups,
    caller: &Caller,
    query: &StartQuery,
    wanted: &'a [NamedPartition],
) -> Result<HashMap<(&'a str, i32), (i64, Option<i32>)>, ApiError> {
    let request = v1::FetchOffsetsRequest {
        group_id: query.group.to_string(),
        member_id: query.member.to_string(),
        member_epoch: query.epoch.0,
        topics: by_topic(wanted),
        require_stable: Some(true),
    };
    let (answer, _charge) = call::fetch_offsets(groups, caller, &query.group, request).await?;
    let offset =
        |found: v1::CommittedOffset| ((found.topic, found.partition), (found.offset, found.leader_epoch));
    let offsets: HashMap<_, _> = answer.offsets.into_iter().map(offset).collect();
    let known = wanted.iter().filter_map(|(at, topic)| {
        let offset = offsets.get(&(topic.to_string(), at.partition.get()))?;
        Some(((topic.as_str(), at.partition.get()), *offset))
    });
    Ok(known.collect())
}

/// The start offsets by `auto.offset.reset`, in the order of `wanted`. `None` if the reset is `none`.
pub async fn reset(
    groups: &Groups,
    caller: &Caller,
    query: &StartQuery,
    wanted: &[NamedPartition],
) -> Vec<Result<Option<Position>, ApiError>> {
    if wanted.is_empty() {
        return Vec::new();
    }
    let Some(position) = query.reset.query() else { return vec![Ok(None); wanted.len()] };
    match look_up(groups, caller, query, position, wanted).await {
        Ok(results) => {
            let start = |(result, (at, topic)): (Result<FoundOffset, ApiError>, &NamedPartition)| {
                let found = result?;
                // A member that starts at the end must notice if the records before it are lost.
                let has_epoch = position == OffsetQuery::Latest
                    && epochs::known_epoch(groups, topic.as_str(), at.partition.get()).is_some();
                let epoch = if has_epoch { found.leader_epoch } else { LeaderEpoch::NONE };
                Ok(Some(Position::new(found.offset.unwrap_or(Offset::NONE), epoch)))
            };
            let mut found: Vec<_> = results.into_iter().zip(wanted).map(start).collect();
            let missing = || Err(errors::internal("a partition was left out", "a short answer"));
            found.resize_with(wanted.len(), missing);
            found
        }
        Err(error) => vec![Err(error); wanted.len()],
    }
}

async fn look_up(
    groups: &Groups,
    caller: &Caller,
    query: &StartQuery,
    position: OffsetQuery,
    wanted: &[NamedPartition],
) -> Result<Vec<Result<FoundOffset, ApiError>>, ApiError> {
    let partition = |(at, topic): &NamedPartition| PartitionRef {
        topic: topic.to_string(),
        topic_id: Some(at.topic),
        index: at.partition,
    };
    let partitions = wanted.iter().map(partition).collect();
    let isolation = Isolation::from_field(query.isolation)?;
    let respond = caller.until();
    let find_leaders = respond.min(Instant::now() + query.leader_timeout);
    let deadlines = Deadlines { find_leaders, respond };
    groups.logs.offsets(OffsetsRequest { partitions, query: position, isolation, deadlines }).await
}

/// The error of a partition without a start offset.
pub fn no_start_offset() -> ApiError {
    let message =
        "the group has committed no offset that is still there, and offset_reset is none; seek first";
    ApiError::new(ErrorCode::OffsetOutOfRange, message)
}

/// Groups partitions by topic, sorted by topic and partition.
pub fn by_topic(partitions: &[NamedPartition]) -> Vec<v1::TopicPartitions> {
    let mut topics: BTreeMap<&TopicName, v1::TopicPartitions> = BTreeMap::new();
    for (at, name) in partitions {
        let topic = topics.entry(name).or_insert_with(|| v1::TopicPartitions {
            topic_id: at.topic.0.to_vec().into(),
            topic: name.to_string(),
            partitions: Vec::new(),
        });
        topic.partitions.push(at.partition.get());
    }
    let mut topics: Vec<_> = topics.into_values().collect();
    topics.iter_mut().for_each(|topic| topic.partitions.sort_unstable());
    topics
}

/// Groups partitions by topic and keeps their order. The name is empty if the topic was deleted.
pub fn group_by_topic<'a>(
    partitions: impl IntoIterator<Item = &'a TopicIdPartition>,
    name: impl Fn(&TopicIdPartition) -> Option<TopicName>,
) -> Vec<v1::TopicPartitions> {
    let mut topics: Vec<v1::TopicPartitions> = Vec::new();
    for at in partitions {
        match topics.last_mut().filter(|topic| topic.topic_id[..] == at.topic.0) {
            Some(topic) => topic.partitions.push(at.partition.get()),
            None => topics.push(v1::TopicPartitions {
                topic_id: at.topic.0.to_vec().into(),
                topic: name(at).map(|name| name.to_string()).unwrap_or_default(),
                partitions: vec![at.partition.get()],
            }),
        }
    }
    topics
}

/// The partitions of a member, as a heartbeat has them.
pub fn assigned_partitions<'a>(
    partitions: impl IntoIterator<Item = &'a TopicIdPartition>,
) -> v1::AssignedPartitions {
    v1::AssignedPartitions { topics: group_by_topic(partitions, |_| None) }
}

/// The partitions in a heartbeat's answer.
pub fn parse_assignment(assigned: &v1::AssignedPartitions) -> Result<BTreeSet<TopicIdPartition>, ApiError> {
    let mut all = BTreeSet::new();
    for topic in &assigned.topics {
        let id = check::topic_id(&topic.topic_id, "assignment.topics.topic_id")?;
        all.extend(
            topic
                .partitions
                .iter()
                .map(|index| TopicIdPartition { topic: id, partition: PartitionId(*index) }),
        );
    }
    Ok(all)
}
