//! Fences the sources of promoted topics, and reports the records that these have taken meanwhile.

use super::topics::{is_gone, read_settings, source_of};
use super::{Ends, Link};
use crate::problem::{Findings, Problem};
use crate::source::View;
use crate::spec::wants_topic;
use std::sync::Arc;
use thalweg_core::metadata::features::MIRROR_LEVEL;
use thalweg_core::metadata::mirror::{Phase, Promotion, REPLACED_BY, Successor, TopicChange};
use thalweg_core::metadata::{MetadataImage, TopicImage};
use thalweg_core::{Offset, Timestamp};
use thalweg_kafka::source::{self as wire, Bound};

/// The most topics that one request fences.
const FENCES_PER_REQUEST: usize = 200;

fn promotion(topic: &TopicImage) -> Option<&Promotion> {
    match &topic.mirror.as_ref()?.phase {
        Phase::Promoted(promotion) => Some(promotion),
        _ => None,
    }
}

/// Whether the source of a topic is a Thalweg cluster that can be made read-only.
pub fn can_fence(topic: &TopicImage) -> bool {
    topic.mirror.as_ref().is_some_and(|origin| origin.can_fence)
}

/// The promoted topics whose source may still take writes. A topic that was replaced itself is left out.
fn watched(image: &MetadataImage, mirror: &str) -> Vec<Arc<TopicImage>> {
    let is_watched = |topic: &&Arc<TopicImage>| {
        promotion(topic).is_some_and(|promotion| !promotion.is_source_fenced)
            && topic.config.replaced_by.is_none()
    };
    image.topics_of_mirror(mirror).map(|(topic, _)| topic).filter(is_watched).cloned().collect()
}

pub fn has_any(link: Link<'_>) -> bool {
    !watched(&link.image(), link.name).is_empty()
}

/// Whether a source is still to be fenced.
pub fn must_fence(image: &MetadataImage, mirror: &str) -> bool {
    watched(image, mirror).iter().any(|topic| can_fence(topic))
}

/// Looks at the sources of the promoted topics once.
pub async fn watch(link: Link<'_>, view: &View) -> Findings {
    let mut findings = Findings::default();
    let mut topics = watched(&link.image(), link.name);
    // A deleted topic takes no writes either.
    let gone = topics.iter().filter(|topic| can_fence(topic) && is_gone(topic, view));
    let changes = gone.map(|topic| (topic.id, TopicChange::SourceFenced)).collect();
    findings.ok(link.mirrors.change_topics(link.name, changes).await.map_err(Problem::from));
    topics.retain(|topic| source_of(topic, view).is_ok());
    let (fenceable, others): (Vec<_>, Vec<_>) = topics.into_iter().partition(|topic| can_fence(topic));
    if !fenceable.is_empty() {
        findings.ok(fence_late(link, view, &fenceable)
            .await
            .map_err(|problem| problem.about("the source is not fenced")));
    }
    let (ends, _) = Ends::read(link, view, &others, Bound::End).await;
    for topic in &others {
        if let Some(text) = left_behind(topic, &ends) {
            findings.problems.push(Problem::lasting(format!("topic {}: {text}", topic.name)));
        }
    }
    let image = link.image();
    if let Some(mirror) = image.mirrors().get(link.name).filter(|mirror| mirror.is_promoted) {
        for (name, _) in
            view.metadata.topics.iter().filter(|(_, topic)| topic.as_ref().is_ok_and(|one| !one.is_internal))
        {
            if wants_topic(link.spec, name)
                && image.topic(name).is_none()
                && !mirror.promoted.contains(name.as_str())
            {
                findings.notes.push(format!("the source has a topic {name} that this cluster lacks"));
            }
        }
    }
    findings
}

/// Fences the sources of a forced failover, and stores how many records they have taken.
async fn fence_late(link: Link<'_>, view: &View, topics: &[Arc<TopicImage>]) -> Result<(), Problem> {
    let since = |topic: &TopicImage| promotion(topic).map_or(Timestamp(0), |promotion| promotion.at);
    let fenced = fence(link, view, topics, since, false).await?;
    let (ends, problems) = Ends::read(link, &fenced, topics, Bound::End).await;
    let mut changes = Vec::new();
    for topic in topics.iter().filter(|topic| ends.0.contains_key(topic.name.as_str())) {
        let warning =
            left_behind(topic, &ends).map(|text| format!("{text}; a failback there sets them aside"));
        changes.extend(warning.map(|warning| (topic.id, TopicChange::Warn(warning))));
        changes.push((topic.id, TopicChange::SourceFenced));
    }
    link.mirrors.change_topics(link.name, changes).await?;
    problems.into_iter().next().map_or(Ok(()), Err)
}

/// Says how much the source has beyond the copy, if anything.
fn left_behind(topic: &TopicImage, ends: &Ends) -> Option<String> {
    let copied = promotion(topic)?.ends.iter().copied().chain(std::iter::repeat(Offset::ZERO));
    let source = &ends.0.get(topic.name.as_str())?.offsets;
    let more = source
        .iter()
        .zip(copied)
        .map(|(end, own)| (end.get() - own.get()).max(0))
        .fold(0, i64::saturating_add);
    (more > 0).then(|| format!("the source has {more} offsets that were not copied before the promotion"))
}

/// Makes the sources of these topics read-only. `since` tells from when on a topic may have taken writes.
///
/// The result has their new leader epochs. A leader that answers in such an epoch takes no more writes.
pub async fn fence(
    link: Link<'_>,
    view: &View,
    topics: &[Arc<TopicImage>],
    since: impl Fn(&TopicImage) -> Timestamp,
    is_dry_run: bool,
) -> Result<View, Problem> {
    let cluster = link.image().cluster_id().map(|id| id.0.to_string()).unwrap_or_default();
    let names = Vec::from_iter(topics.iter().map(|topic| topic.name.as_str()));
    let mut values = Vec::new();
    for (topic, settings) in topics.iter().zip(read_settings(link, view, &names).await) {
        match Successor::parse(settings?.replaced_by()) {
            Some(known) if known.topic == topic.id => {}
            // A copy that was set aside has fenced it earlier.
            Some(known) if known.cluster != cluster => {
                let message = format!("cluster {} has replaced topic {} already", known.cluster, topic.name);
                return Err(Problem::lasting(message));
            }
            _ => {
                let successor = Successor { cluster: cluster.clone(), topic: topic.id, since: since(topic) };
                values.push((topic.name.as_str(), successor.to_string()));
            }
        }
    }
    for some in values.chunks(FENCES_PER_REQUEST) {
        let mut response =
            link.source.call(&view.address, &wire::set_configs(REPLACED_BY, some, is_dry_run)).await?;
        for (name, value) in some {
            let result =
                response.remove(*name).ok_or_else(|| Problem::passing("the source has not answered"))?;
            result.map_err(|code| {
                let by_hand = format!("thalweg topic alter {name} --config {REPLACED_BY}={value}");
                let message = format!(
                    "topic {name}: {code}. The source needs feature level {MIRROR_LEVEL}, and the mirror's user needs \
                     alter-configs. Or run there: {by_hand}"
                );
                Problem { message, is_lasting: code.is_denial() || code.is_refused_setting() }
            })?;
        }
    }
    // Only a broker that shows the setting is sure to have the new epochs.
    for (topic, settings) in topics.iter().zip(read_settings(link, view, &names).await) {
        if !is_dry_run
            && Successor::parse(settings?.replaced_by()).is_none_or(|known| known.topic != topic.id)
        {
            return Err(Problem::passing(format!(
                "the source does not show yet that topic {} is fenced",
                topic.name
            )));
        }
    }
    link.source.view_at(&view.address, Some(&names)).await
}
