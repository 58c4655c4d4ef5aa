//! Looks at the groups and queues of this cluster, where their positions matter to a mirror.

use super::Link;
use crate::own_caller;
use crate::problem::Problem;
use thalweg_core::ErrorCode;
use thalweg_core::metadata::TopicImage;
use thalweg_core::metadata::mirror::ForkPoint;
use thalweg_kafka::source::shown;
use thalweg_proto::v1::reset_offsets_request::To;
use thalweg_proto::{ApiError, v1};

/// The partitions of a queue. Empty if there is no such queue.
pub async fn queue_partitions(link: Link<'_>, id: &str) -> Result<Vec<v1::QueuePartition>, ApiError> {
    let request = v1::DescribeQueueRequest { group_id: id.to_owned(), ..Default::default() };
    match link.mirrors.destination.describe_queue(&own_caller(), request).await {
        Ok(queue) => Ok(queue.partitions),
        Err(error) if error.code == ErrorCode::UnknownGroup => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// Moves a group or a queue that has no members.
pub async fn reset(
    link: Link<'_>,
    id: &str,
    kind: v1::GroupKind,
    offsets: Vec<v1::NewOffset>,
) -> Result<(), ApiError> {
    if offsets.is_empty() {
        return Ok(());
    }
    let request = v1::ResetOffsetsRequest {
        group_id: id.to_owned(),
        kind: kind.into(),
        to: Some(To::Offsets(v1::NewOffsets { offsets })),
        ..Default::default()
    };
    let response = link.mirrors.destination.reset_offsets(&own_caller(), request).await?;
    let refusal = response.results.into_iter().find_map(|result| result.error);
    refusal.map_or(Ok(()), |error| Err(ApiError::from_proto(&error)))
}

/// Moves the groups and queues that have read divergent records back to the fork. They would otherwise skip the
/// records that get the same offsets.
pub async fn rewind_to_fork(link: Link<'_>, topic: &TopicImage, points: &[ForkPoint]) -> Result<(), Problem> {
    let mut request = v1::ListGroupsRequest {
        topic: topic.name.to_string(),
        kinds: vec![v1::GroupKind::Consumer.into(), v1::GroupKind::Queue.into()],
        ..Default::default()
    };
    loop {
        let page = link.mirrors.destination.list_groups(&own_caller(), request.clone()).await?;
        for group in page.groups {
            let subject = format!("group {}", shown(&group.group_id));
            rewind_one(link, &group, topic, points).await.map_err(|problem| problem.about(subject))?;
        }
        if page.next_page_token.is_empty() {
            return Ok(());
        }
        request.page_token = page.next_page_token;
    }
}

async fn rewind_one(
    link: Link<'_>,
    group: &v1::ListedGroup,
    topic: &TopicImage,
    points: &[ForkPoint],
) -> Result<(), Problem> {
    // A member can have a position that it has not committed yet.
    if group.members > 0 {
        return Err(Problem::lasting("it may have read divergent records; stop its members in this cluster"));
    }
    let id = &group.group_id;
    let positions: Vec<(String, i32, i64)> = if group.kind() == v1::GroupKind::Queue {
        let partitions = queue_partitions(link, id).await?.into_iter();
        partitions.filter_map(|one| Some((one.topic, one.partition, one.start_offset?))).collect()
    } else {
        let request = v1::FetchOffsetsRequest { group_id: id.clone(), ..Default::default() };
        let response = link.mirrors.destination.fetch_offsets(&own_caller(), request).await?;
        response.offsets.into_iter().map(|one| (one.topic, one.partition, one.offset)).collect()
    };
    let is_queue = group.kind() == v1::GroupKind::Queue;
    let rewound = |(name, partition, offset): (String, i32, i64)| {
        let fork = points.get(usize::try_from(partition).ok()?)?.offset.get();
        // A queue also has the states of single records after its position.
        let is_affected = name == topic.name.as_str() && (is_queue || offset > fork);
        is_affected.then(|| v1::NewOffset { topic: name, partition, offset: offset.min(fork) })
    };
    Ok(reset(link, id, group.kind(), positions.into_iter().filter_map(rewound).collect()).await?)
}
