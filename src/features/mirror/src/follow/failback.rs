//! Turns a topic that the source has replaced into a mirror of its replacement.

use super::groups::{self, SourceGroup};
use super::{Link, own_groups, promoted, topics};
use crate::problem::{Findings, Problem};
use crate::source::{View, positions};
use crate::spec::wants_topic;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::logs::{
    Deadlines, Isolation, MAX_PARTITIONS, OffsetQuery, OffsetsRequest, PartitionRef,
};
use thalweg_kafka::source::{self as wire, Bound, SourceTopic};
use thalweg_metadata::TopicImage;
use thalweg_metadata::mirror::{Fork, ForkPoint, TopicChange, TopicMirror};
use thalweg_types::{Offset, PartitionId, TopicId};
use tokio::sync::OnceCell;
use tokio::time::Instant;

/// The time limit for the bounds of this cluster's logs.
const LOOKUP_TIME: Duration = Duration::from_secs(5);

/// Checks that an existing topic may become a mirror of the source's topic with its name.
pub fn check(link: Link<'_>, own: &TopicImage, source: &SourceTopic) -> Result<(), Problem> {
    let successor = own.config.replaced_by.as_ref();
    let is_replaced =
        successor.is_some_and(|one| one.cluster == link.spec.source_cluster && one.topic == source.id);
    if is_replaced && let Some(mirror) = promoted::unfenced_mirror(&link.image(), own) {
        // A topic has one origin, so the failback would end the attempts to fence that source.
        return Err(Problem::permanent(format!(
            "it is not copied, because mirror {mirror} has not fenced its earlier source; wait for that, or delete \
             that mirror with --force"
        )));
    }
    Err(Problem::permanent(match (is_replaced, link.spec.is_failback) {
        (true, true) => return Ok(()),
        (true, false) => "it is not copied, because it exists here; use `thalweg mirror failback` for it",
        (false, true) if successor.is_some_and(|one| one.cluster != link.spec.source_cluster) => {
            "it is not copied, because a third cluster has fenced it; fail back from that one, or delete the topic here"
        }
        (false, true) if successor.is_some() => {
            "it is not copied, because the source has deleted its successor, and has created another topic with its \
             name; delete the topic here"
        }
        (false, true) => {
            "it is not copied, because the source has not fenced the topic with its name here; see `thalweg mirror \
             describe` there, or exclude it"
        }
        (false, false) => {
            "it is not copied, because a topic with its name exists here; delete that, or exclude it"
        }
    }))
}

/// The topics that have moved to the source, and that it no longer has. Here, they still have their old jobs.
pub fn deleted_at_source(link: Link<'_>, view: &View) -> Findings {
    let is_deleted = |topic: &&Arc<TopicImage>| {
        link.spec.is_failback
            && topic.config.replaced_by.as_ref().is_some_and(|one| one.cluster == link.spec.source_cluster)
            && wants_topic(link.spec, topic.name.as_str())
            && !view.metadata.topics.contains_key(topic.name.as_str())
    };
    let problem = |topic: &Arc<TopicImage>| {
        Problem::permanent(format!(
            "topic {} has moved to the source, which has deleted it, or hides it from the mirror's user; delete it \
             here, or exclude it",
            topic.name
        ))
    };
    Findings { problems: link.image().topics().filter(is_deleted).map(problem).collect(), notes: Vec::new() }
}

/// The groups and queues of the source, which one round reads at most once.
pub type SourceGroups = OnceCell<Vec<SourceGroup>>;

/// What [`adopt`] has done with a topic.
pub enum Adoption {
    /// Its copy goes on from the fork.
    Continued,
    /// It is gone, and must be copied anew.
    SetAside,
}

/// Lets the replicas set their divergent records aside, and continue from the fork. If the rest of a log cannot be
/// trusted, the whole topic is set aside.
pub async fn adopt(
    link: Link<'_>,
    view: &View,
    own: &TopicImage,
    source: &SourceTopic,
    groups: &SourceGroups,
) -> Result<Adoption, Problem> {
    let own_bounds = own_bounds(link, own).await?;
    let Some(points) = fork_points(link, view, own, source, &own_bounds, groups).await? else {
        tracing::warn!(mirror = link.name, topic = %own.name, id = %own.id, "the whole topic is set aside");
        link.mirrors.change_topics(link.name, vec![(own.id, TopicChange::SetAside)]).await?;
        return Ok(Adoption::SetAside);
    };
    if points.iter().zip(&own_bounds).any(|(point, (_, end))| *end > point.offset) {
        own_groups::rewind_to_fork(link, own, &points).await?;
    }
    let origin = topics::origin(link, source);
    let successor = own.config.replaced_by.as_ref();
    let moved_state = successor.map(|one| one.moved_state.clone()).unwrap_or_default();
    let change = TopicChange::Adopt(TopicMirror {
        can_fence: true,
        caught_up_at: successor.map_or(origin.since, |one| one.since),
        fork: Some(Fork { set_aside_as: TopicId(rand::random()), points, moved_state }),
        ..origin
    });
    link.mirrors.change_topics(link.name, vec![(own.id, change)]).await?;
    Ok(Adoption::Continued)
}

/// The warning for the copy that replaces a set-aside topic, unless a planned promotion has moved all that it had.
pub fn warning_of_new_copy(set_aside: &TopicImage) -> Option<String> {
    let text = "the failback has set the former topic aside, with any records and delayed records that the source has \
        never got; see `thalweg cluster set-aside list` and `thalweg delayed list`";
    set_aside.config.replaced_by.as_ref()?.moved_state.is_unknown().then(|| text.to_owned())
}

/// Where each log differs from the source's. `None` if the topic must be copied anew.
async fn fork_points(
    link: Link<'_>,
    view: &View,
    own: &TopicImage,
    source: &SourceTopic,
    own_bounds: &[(Offset, Offset)],
    groups: &SourceGroups,
) -> Result<Option<Vec<ForkPoint>>, Problem> {
    let name = own.name.as_str();
    // A promotion has raised the source's epochs above those of this topic. So its fork is where they end there.
    let epochs = own.partitions.iter().map(|partition| partition.leader_epoch);
    let asked = Vec::from_iter(positions(name, source).zip(epochs));
    if asked.len() < own.partitions.len() || asked.iter().any(|(at, own_epoch)| at.leader_epoch <= *own_epoch)
    {
        return Ok(None);
    }
    let forks = link.source.locate(view, &asked, wire::epoch_ends).await;
    let source_starts = link.source.bounds(view, &[(name, source)], Bound::Start).await.remove(0)?;
    let mut points = Vec::new();
    for (index, (fork, partition)) in forks.into_iter().zip(&own.partitions).enumerate() {
        let (offset, _) = fork?;
        let (start, end) = own_bounds[index];
        if partition.tier.as_ref().is_some_and(|tier| tier.is_outdated) {
            return Err(Problem::transient("it is looking for its records in the object store"));
        }
        // The source forgets the epochs of deleted records, and then names its log start.
        let is_fork_unknown = offset > Offset::ZERO && offset <= source_starts[index] && start < end;
        let is_uploaded = partition.tier.as_ref().is_some_and(|tier| tier.end > offset);
        // Divergent records may have removed earlier ones with their keys.
        let is_compacted = own.config.cleanup_policy.compact && end > offset;
        if is_fork_unknown || is_uploaded || is_compacted || start > offset {
            return Ok(None);
        }
        points.push(ForkPoint { offset, last_epoch: partition.leader_epoch });
    }
    let own_starts = own.partitions().zip(own_bounds).map(|((index, _), (start, _))| (index, *start));
    let later_starts = own_starts.zip(source_starts).filter(|((_, own), of_source)| own > of_source);
    let later_starts = BTreeMap::from_iter(later_starts.map(|(own, _)| own));
    if !later_starts.is_empty()
        && source_needs_earlier_records(link, view, own, &later_starts, groups).await?
    {
        return Ok(None);
    }
    Ok(Some(points))
}

/// Whether the source means to keep the records that retention has deleted here, below these log starts. Otherwise
/// they have expired there too, and only wait for the rest of their segments.
async fn source_needs_earlier_records(
    link: Link<'_>,
    view: &View,
    own: &TopicImage,
    starts: &BTreeMap<PartitionId, Offset>,
    groups: &SourceGroups,
) -> Result<bool, Problem> {
    let name = own.name.as_str();
    if topics::read_settings(link, view, &[name]).await.remove(0)?.keeps_more_than(&own.config) {
        return Ok(true);
    }
    let read = || async {
        let (groups, findings) = groups::read(link, view, false).await;
        findings.into_notes().map(|_| groups)
    };
    let queues = groups.get_or_try_init(read).await?.iter().filter(|group| group.listed.is_queue);
    let mut first_jobs = queues.flat_map(|queue| &queue.offsets).filter(|job| *job.topic == *name);
    Ok(first_jobs.any(|job| starts.get(&job.partition).is_some_and(|start| job.offset < *start)))
}

/// The log start and the high watermark of each partition.
async fn own_bounds(link: Link<'_>, own: &TopicImage) -> Result<Vec<(Offset, Offset)>, Problem> {
    let at = |(index, _)| PartitionRef { topic: own.name.to_string(), topic_id: Some(own.id), index };
    let mut bounds = Vec::new();
    for some in Vec::from_iter(own.partitions().map(at)).chunks(MAX_PARTITIONS) {
        let request = OffsetsRequest {
            partitions: some.to_vec(),
            query: OffsetQuery::Latest,
            isolation: Isolation::ReadUncommitted,
            deadlines: Deadlines::at(Instant::now() + LOOKUP_TIME),
        };
        for found in link.mirrors.logs.offsets(request).await? {
            let found = found?;
            bounds.push((found.log_start.unwrap_or(Offset::ZERO), found.required()?));
        }
    }
    Ok(bounds)
}
