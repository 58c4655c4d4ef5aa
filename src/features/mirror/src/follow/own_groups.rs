//! Moves the groups and queues of this cluster back when a failback sets records aside.

use super::Link;
use crate::own_caller;
use crate::problem::Problem;
use thalweg_kafka::source::shown;
use thalweg_metadata::TopicImage;
use thalweg_metadata::mirror::ForkPoint;
use thalweg_proto::v1;

/// Moves the groups and queues that have read divergent records back to the fork. They would otherwise skip the
/// records that get the same offsets.
pub async fn rewind_to_fork(link: Link<'_>, topic: &TopicImage, points: &[ForkPoint]) -> Result<(), Problem> {
    let mut request = v1::ListGroupsRequest {
        topic: topic.name.to_string(),
        kinds: vec![v1::GroupKind::Consumer.into(), v1::GroupKind::Queue.into()],
        ..Default::default()
    };
    loop {
        let page = link.mirrors.offsets.groups().list_groups(&own_caller(), request.clone()).await?;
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
        return Err(Problem::permanent(
            "it may have read divergent records; stop its members in this cluster",
        ));
    }
    let id = &group.group_id;
    let positions: Vec<(String, i32, i64)> = if group.kind() == v1::GroupKind::Queue {
        let partitions = link.mirrors.offsets.queue_partitions(id).await?.into_iter();
        partitions.filter_map(|one| Some((one.topic, one.partition, one.start_offset?))).collect()
    } else {
        let request = v1::FetchOffsetsRequest { group_id: id.clone(), ..Default::default() };
        let response = link.mirrors.offsets.groups().fetch_offsets(&own_caller(), request).await?;
        response.offsets.into_iter().map(|one| (one.topic, one.partition, one.offset)).collect()
    };
    let is_queue = group.kind() == v1::GroupKind::Queue;
    let rewound = |(name, partition, offset): (String, i32, i64)| {
        let fork = points.get(usize::try_from(partition).ok()?)?.offset.get();
        // A queue also has the states of single records after its position.
        let is_affected = name == topic.name.as_str() && (is_queue || offset > fork);
        is_affected.then(|| v1::NewOffset { topic: name, partition, offset: offset.min(fork) })
    };
    let offsets = Vec::from_iter(positions.into_iter().filter_map(rewound));
    Ok(link.mirrors.offsets.reset(id, group.kind(), &offsets).await?)
}
