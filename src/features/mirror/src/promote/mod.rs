//! Promotes mirror topics. The metadata says how far a promotion is, so a repeated call continues it.

mod close;
mod planned;

pub use close::close_here;

use crate::follow::promoted::can_fence;
use crate::follow::{Link, rules};
use crate::problem::{Problem, shortened};
use crate::source::SourceCluster;
use crate::{Mirrors, describe, find, own_caller, peer, spec};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use thalweg_metadata::mirror::{AbortedTransaction, MirrorChange, Promotion, TopicChange};
use thalweg_metadata::{MetadataImage, TopicImage};
use thalweg_proto::internal::v1::{CloseMirrorPartitionsRequest, ClosedMirrorPartition};
use thalweg_proto::{ApiError, v1};
use thalweg_types::{Offset, PartitionId, ProducerId, Timestamp, TopicId};
use tokio::time::{Instant, sleep};

/// How long a call waits for one condition before it reports what it waits for.
const WAIT_TIME: Duration = Duration::from_secs(5);
/// The time between two looks at such a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// What a forced promotion says about the state that is as old as the group offsets.
const LOST_STATE: [&str; 3] = [
    "queues are as old as the group offsets; later jobs run again, and later changes of settings and filters are lost; \
     a queue that has begun to read a topic since starts anew there, and skips its jobs if its start is `latest`",
    "delayed records are as old as the group offsets; later ones are still at the source, and those that it has \
     delivered or cancelled since are delivered here",
    "schemas, access rules and roles are the last copied ones; repeat later changes, above all those that took rights \
     away, because a failback with --acls undoes them at the source too",
];

/// The closed partitions of each topic, by index.
type Closed = BTreeMap<TopicId, Vec<ClosedMirrorPartition>>;

pub async fn promote(
    mirrors: &Mirrors,
    request: v1::PromoteMirrorRequest,
) -> Result<v1::PromoteMirrorResponse, ApiError> {
    let image = mirrors.current_image().await?;
    let mirror = find(&image, &request.name)?;
    let members =
        BTreeSet::from_iter(image.topics_of_mirror(&request.name).map(|(topic, _)| topic.name.as_str()));
    if let Some(index) = request.topics.iter().position(|name| !members.contains(name.as_str())) {
        let name = thalweg_kafka::source::shown(&request.topics[index]);
        return Err(ApiError::invalid(format!("topics[{index}]"), format!("the mirror has no topic {name}")));
    }
    let before = describe::describe_one(mirrors, &image, &request.name, mirror).await;
    let source = SourceCluster::of_mirror(mirrors, &request.name, &mirror.spec);
    let link = Link { mirrors, name: &request.name, spec: &mirror.spec, source: &source };
    let selection = Selection(request.topics.iter().map(String::as_str).collect());

    let mut response = v1::PromoteMirrorResponse::default();
    let result = if mirror.is_promoted {
        check_not_replaced(&image, &request.name, &selection)?;
        Ok(())
    } else if request.force {
        forced(link, &selection, &before, request.dry_run, &mut response).await
    } else {
        let result = planned::promote(link, &selection, &before, request.dry_run, &mut response).await;
        // A dry run creates no topic and copies no schema, so it relies on what the last attempts have found.
        let known = before.problems.first().filter(|_| request.dry_run && selection.is_all());
        result.and_then(|()| known.map_or(Ok(()), |problem| Err(Problem::permanent(problem))))
    };
    // Applications that stay at the source may register more schemas there.
    if mirror.spec.copies_schemas
        && !(mirror.is_promoted || request.dry_run)
        && (request.force || result.is_ok())
        && let Err(error) = mirrors.destination.skip_uncopied_schema_ids(&own_caller()).await
    {
        response.notes.push(format!("new schemas may get ids that the source uses too: {}", error.message));
    }
    match result {
        Ok(()) if selection.is_all() && !request.dry_run => {
            // The mirror may have created a topic meanwhile.
            if let Err(error) = mirrors.change(&request.name, MirrorChange::SetPromoted).await {
                response.waiting_for = error.message;
            }
        }
        Ok(()) => {}
        Err(problem) if problem.is_permanent => return Err(problem.into()),
        Err(problem) => response.waiting_for = problem.message,
    }

    let is_complete = response.waiting_for.is_empty() && !request.force && !request.dry_run;
    let image = link.image();
    let mut progress =
        BTreeMap::from_iter(before.topics.into_iter().map(|topic| (topic.name.clone(), topic)));
    for (topic, origin) in image.topics_of_mirror(&request.name).filter(|(topic, _)| selection.has(topic)) {
        let before = progress.remove(topic.name.as_str());
        // An earlier promotion may have been forced.
        let was_promoted = before.as_ref().is_some_and(|topic| topic.state() == v1::MirrorState::Promoted);
        let mut described = describe::topic_of(mirror, topic, origin, before);
        if is_complete && !was_promoted {
            described.lag = Some(0);
        }
        response.topics.push(described);
    }
    Ok(v1::PromoteMirrorResponse { notes: shortened(response.notes), ..response })
}

/// The names of the topics to promote. None stand for all.
struct Selection<'a>(BTreeSet<&'a str>);

impl Selection<'_> {
    fn is_all(&self) -> bool {
        self.0.is_empty()
    }

    fn has(&self, topic: &TopicImage) -> bool {
        self.has_name(topic.name.as_str())
    }

    fn has_name(&self, name: &str) -> bool {
        self.is_all() || self.0.contains(name)
    }

    /// Those of the topics that are not promoted yet.
    fn unpromoted(&self, link: Link<'_>) -> Vec<Arc<TopicImage>> {
        let image = link.image();
        let topics = image.topics_of_mirror(link.name).filter(|(_, origin)| origin.phase.is_read_only());
        topics.map(|(topic, _)| topic).filter(|topic| self.has(topic)).cloned().collect()
    }
}

/// Refuses to repeat a promotion whose topics have moved on to another cluster. It could not make them writable.
fn check_not_replaced(image: &MetadataImage, name: &str, selection: &Selection<'_>) -> Result<(), ApiError> {
    let mut topics = image.topics_of_mirror(name).filter(|(topic, _)| selection.has(topic));
    let reason = topics.find_map(|(topic, _)| topic.read_only_reason());
    reason.map_or(Ok(()), |reason| {
        Err(ApiError::invalid("name", format!("the mirror was promoted earlier, and {reason}")))
    })
}

/// The note about what the operator must create in this cluster.
fn what_stays_behind(link: Link<'_>, carries_state: bool, is_from_thalweg: bool) -> String {
    let mut parts = vec!["users", "quotas"];
    if is_from_thalweg && !(carries_state && rules::copies_members(link.spec)) {
        parts.push("the members of roles");
    }
    if !link.spec.copies_rules {
        parts.push(match (carries_state, spec::matches_all(&link.spec.topics)) {
            (true, true) => "access rules that allow",
            (true, false) => "access rules, except the denials for these topics and for subjects",
            (false, _) => "access rules",
        });
    }
    if !link.spec.copies_schemas {
        parts.push("schemas");
    }
    if !carries_state {
        parts.push("the settings of queues");
    }
    if !carries_state && is_from_thalweg {
        parts.extend([
            "access rules for subjects",
            "filters",
            "waiting delayed records",
            "the lists of dead jobs",
        ]);
    }
    format!("these stay behind at the source: {}", parts.join(", "))
}

/// Promotes topics without a call to their source.
async fn forced(
    link: Link<'_>,
    selection: &Selection<'_>,
    before: &v1::MirrorDescription,
    is_dry_run: bool,
    response: &mut v1::PromoteMirrorResponse,
) -> Result<(), Problem> {
    response.notes.push(match before.offsets_age_ms {
        Some(age) => {
            format!("the group offsets are {:.1} s old; groups read later records again", age as f64 / 1e3)
        }
        None => "the age of the group offsets is not known; groups read later records again".to_owned(),
    });
    let is_from_thalweg = selection.unpromoted(link).iter().any(|topic| can_fence(topic));
    if is_from_thalweg {
        response.notes.extend(LOST_STATE.map(str::to_owned));
    }
    response.notes.push(what_stays_behind(
        link,
        is_from_thalweg && link.mirrors.carries_state(),
        is_from_thalweg,
    ));
    response.notes.extend(before.notes.iter().cloned());
    // After the promotion, the mirror no longer reports what it has not copied.
    let of_topics = before.topics.iter().filter(|topic| selection.has_name(&topic.name));
    let problems = before.problems.iter().chain(of_topics.map(|topic| &topic.problem));
    let problems = problems.filter(|problem| !problem.is_empty());
    response.notes.extend(problems.map(|problem| format!("a problem before the promotion: {problem}")));
    if is_dry_run {
        return Ok(());
    }
    let at = link.mirrors.context.clock.now();
    let topics = selection.unpromoted(link);
    change_all(link, &topics, TopicChange::Stop { is_forced: true }).await?;
    let (closed, result) = close(link, &topics, true).await;
    finish(link, closed, at, false).await?;
    result
}

async fn change_all(link: Link<'_>, topics: &[Arc<TopicImage>], change: TopicChange) -> Result<(), Problem> {
    let changes = topics.iter().map(|topic| (topic.id, change.clone()));
    Ok(link.mirrors.change_topics(link.name, changes.collect()).await?)
}

/// Has the leaders commit all that they have. Returns the topics whose partitions are all closed, and an error if
/// others are left.
async fn close(link: Link<'_>, topics: &[Arc<TopicImage>], abort: bool) -> (Closed, Result<(), Problem>) {
    let until = Instant::now() + WAIT_TIME;
    let mut closed = Closed::new();
    let mut open = Vec::from_iter(topics.iter().map(|topic| topic.id));
    loop {
        let image = link.image();
        let topic_ids = open.iter().map(|id| id.0.to_vec().into()).collect();
        let request =
            CloseMirrorPartitionsRequest { topic_ids, metadata_version: image.version().get(), abort };
        let mut found: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        for partition in peer::close(link.mirrors, &request).await {
            found.entry(partition.topic_id.clone()).or_default().insert(partition.partition, partition);
        }
        // Another call may have promoted or deleted a topic.
        let mut left = Vec::from_iter(open.iter().filter_map(|id| image.topic_by_id(*id)));
        left.retain(|topic| {
            let partitions = found.remove(&topic.id.0[..]).filter(|all| all.len() == topic.partitions.len());
            closed.extend(partitions.map(|all| (topic.id, all.into_values().collect())));
            !closed.contains_key(&topic.id) && topic.unpromoted_mirror().is_some()
        });
        let Some(first) = left.first() else { return (closed, Ok(())) };
        if Instant::now() >= until {
            let message = format!(
                "topic {} has a partition without a leader or without enough replicas here",
                first.name
            );
            return (closed, Err(Problem::transient(message)));
        }
        open = left.iter().map(|topic| topic.id).collect();
        sleep(POLL_INTERVAL).await;
    }
}

/// Lets clients write to closed topics.
async fn finish(link: Link<'_>, closed: Closed, at: Timestamp, has_fenced: bool) -> Result<(), Problem> {
    let image = link.image();
    let change = |(id, partitions): (TopicId, Vec<ClosedMirrorPartition>)| {
        let aborted =
            partitions.iter().flat_map(|partition| &partition.aborted).map(|one| AbortedTransaction {
                partition: PartitionId(one.partition),
                producer_id: ProducerId(one.producer_id),
                first_offset: Offset(one.first_offset),
            });
        let can_fence = image.topic_by_id(id).is_some_and(|topic| can_fence(topic));
        let promotion = Promotion {
            at,
            ends: partitions.iter().map(|partition| Offset(partition.end)).collect(),
            is_source_fenced: has_fenced && can_fence,
            aborted: aborted.collect(),
        };
        let leader_epochs = partitions.iter().map(|partition| i64::from(partition.leader_epoch)).sum();
        (id, TopicChange::Finish { leader_epochs, promotion })
    };
    Ok(link.mirrors.change_topics(link.name, closed.into_iter().map(change).collect()).await?)
}
