//! Fences the sources of promoted topics, and reports the records that these have taken meanwhile.

use super::topics::{is_gone, read_settings, source_of};
use super::{Link, ends};
use crate::problem::{Findings, Problem};
use crate::source::View;
use crate::spec::{moved_state, wants_topic};
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_kafka::source::{self as wire, Bound, Code};
use thalweg_metadata::mirror::{Phase, Promotion, TopicChange};
use thalweg_metadata::{MetadataImage, TopicImage};
use thalweg_offset_import::LogEnds;
use thalweg_types::successor::{MAX_MOVED_STATE_LEN, MovedState, REPLACED_BY, Successor};
use thalweg_types::{Offset, Timestamp};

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

/// Whether a topic is promoted, and its source may still take writes. This ends when it has moved back to its source.
fn is_watched(image: &MetadataImage, topic: &TopicImage) -> bool {
    let mirror = topic.mirror.as_ref().and_then(|origin| image.mirrors().get(&origin.mirror));
    let source = mirror.map(|mirror| &mirror.spec.source_cluster);
    promotion(topic).is_some_and(|promotion| !promotion.is_source_fenced)
        && topic.config.replaced_by.as_ref().is_none_or(|successor| Some(&successor.cluster) != source)
}

fn watched(image: &MetadataImage, mirror: &str) -> Vec<Arc<TopicImage>> {
    let topics = image.topics_of_mirror(mirror).map(|(topic, _)| topic);
    topics.filter(|topic| is_watched(image, topic)).cloned().collect()
}

/// The name of the mirror that still has to fence the source of this topic, if there is one.
pub fn unfenced_mirror<'a>(image: &MetadataImage, topic: &'a TopicImage) -> Option<&'a str> {
    let origin = topic.mirror.as_ref().filter(|origin| origin.can_fence && is_watched(image, topic));
    origin.map(|origin| origin.mirror.as_str())
}

/// Whether the source of a promoted topic may still take writes.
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
    let image = link.image();
    let mirror = image.mirrors().get(link.name).filter(|mirror| mirror.is_promoted);
    // A topic that is gone stays watched, because an undelete or a restore can bring it back.
    for topic in topics.iter().filter(|topic| can_fence(topic) && is_gone(topic, view)) {
        let has_another = view.topic(topic.name.as_str()).is_some();
        let what = if has_another { "has another topic with this name" } else { "has deleted it" };
        let message = format!("topic {} is not fenced, because the source {what}", topic.name);
        // Only a mirror that has ended can be deleted, which ends the problem.
        if has_another && mirror.is_some() {
            findings.problems.push(Problem::permanent(message));
        } else {
            findings.notes.push(message);
        }
    }
    topics.retain(|topic| source_of(topic, view).is_ok());
    let (fenceable, others): (Vec<_>, Vec<_>) = topics.into_iter().partition(|topic| can_fence(topic));
    if !fenceable.is_empty() {
        let problems = fence_late(link, view, fenceable).await.unwrap_or_else(|problem| vec![problem]);
        findings
            .problems
            .extend(problems.into_iter().map(|problem| problem.about("the source is not fenced")));
    }
    let (ends, _) = ends::of_topics(link, view, &others, Bound::End).await;
    for topic in &others {
        if let Some(text) = left_behind(topic, &ends) {
            findings.problems.push(Problem::permanent(format!("topic {}: {text}", topic.name)));
        }
    }
    if let Some(mirror) = mirror {
        for (name, _) in
            view.metadata.topics.iter().filter(|(_, topic)| topic.as_ref().is_ok_and(|one| !one.is_internal))
        {
            if wants_topic(link.spec, name)
                && image.topic(name).is_none()
                && !mirror.promoted.contains(name.as_str())
            {
                let message = format!("the source has a topic {name} that was not copied, and is not fenced");
                findings.problems.push(Problem::permanent(message));
            }
        }
    }
    findings
}

/// Fences the sources of a forced failover, and stores how many records they have taken. Returns the problems of
/// the topics that are left.
async fn fence_late(
    link: Link<'_>,
    view: &View,
    mut topics: Vec<Arc<TopicImage>>,
) -> Result<Vec<Problem>, Problem> {
    let since = |topic: &TopicImage| promotion(topic).map_or(Timestamp(0), |promotion| promotion.at);
    let fenced = fence(link, view, &topics, since, false).await?;
    topics.retain(|topic| !fenced.failures.contains_key(topic.name.as_str()));
    let (ends, problems) = ends::of_topics(link, &fenced.view, &topics, Bound::End).await;
    let mut changes = Vec::new();
    for topic in topics.iter().filter(|topic| ends.0.contains_key(topic.name.as_str())) {
        let warning =
            left_behind(topic, &ends).map(|text| format!("{text}; a failback there sets them aside"));
        let warnings = warning.into_iter().chain(perhaps_committed(topic));
        changes.extend(warnings.map(|warning| (topic.id, TopicChange::Warn(warning))));
        changes.push((topic.id, TopicChange::SourceFenced));
    }
    link.mirrors.change_topics(link.name, changes).await?;
    Ok(fenced.failures.into_values().chain(problems).collect())
}

/// Says how much the source has beyond the copy, if anything.
fn left_behind(topic: &TopicImage, ends: &LogEnds) -> Option<String> {
    let copied = promotion(topic)?.ends.iter().copied().chain(std::iter::repeat(Offset::ZERO));
    let source = &ends.0.get(topic.name.as_str())?.offsets;
    let more = source
        .iter()
        .zip(copied)
        .map(|(end, own)| (end.get() - own.get()).max(0))
        .fold(0, i64::saturating_add);
    (more > 0).then(|| format!("the source has {more} offsets that were not copied before the promotion"))
}

/// Says that the failover has aborted transactions whose outcome it did not know, if it has.
fn perhaps_committed(topic: &TopicImage) -> Option<String> {
    let first = promotion(topic)?.aborted.first()?;
    Some(format!(
        "the source may have committed the transactions that the failover has aborted, such as that in {}-{} from \
         offset {}; read them there before a failback, which aborts them there too",
        topic.name, first.partition, first.first_offset
    ))
}

/// The result of [`fence`].
pub struct Fenced {
    /// The metadata with the new leader epochs. A leader that answers in such an epoch takes no more writes.
    view: View,
    /// Why some topics are not fenced, by their names.
    failures: BTreeMap<String, Problem>,
}

impl Fenced {
    /// The metadata, if all topics are fenced.
    pub fn into_whole(self) -> Result<View, Problem> {
        Findings { problems: self.failures.into_values().collect(), notes: Vec::new() }.into_notes()?;
        Ok(self.view)
    }
}

/// Makes the sources of these topics read-only, as far as that is possible. `since` tells from when on a topic may
/// have taken writes.
pub async fn fence(
    link: Link<'_>,
    view: &View,
    topics: &[Arc<TopicImage>],
    since: impl Fn(&TopicImage) -> Timestamp,
    is_dry_run: bool,
) -> Result<Fenced, Problem> {
    let cluster = link.image().cluster_id().map(|id| id.0.to_string()).unwrap_or_default();
    let names = Vec::from_iter(topics.iter().map(|topic| topic.name.as_str()));
    let mut failures = BTreeMap::new();
    let mut fail = |name: &str, problem: Problem| {
        failures.entry(name.to_owned()).or_insert_with(|| problem.about(format_args!("topic {name}")));
    };
    let mut values = Vec::new();
    for (topic, successor) in topics.iter().zip(read_successors(link, view, &names).await) {
        match successor {
            Err(problem) => fail(topic.name.as_str(), problem),
            Ok(Some(known)) if known.topic == topic.id => {}
            // If it names this cluster, a copy that was set aside has fenced it.
            Ok(Some(known)) if known.cluster != cluster => {
                let message = format!("cluster {} has replaced it already", known.cluster);
                fail(topic.name.as_str(), Problem::permanent(message));
            }
            Ok(_) => {
                let successor = Successor {
                    cluster: cluster.clone(),
                    topic: topic.id,
                    since: since(topic),
                    moved_state: MovedState::Unknown,
                };
                values.push((topic.name.as_str(), successor.to_string()));
            }
        }
    }
    for some in values.chunks(FENCES_PER_REQUEST) {
        let mut response =
            link.source.call(&view.address, &wire::set_configs(REPLACED_BY, some, is_dry_run)).await?;
        for (name, value) in some {
            match response.remove(*name) {
                Some(Ok(())) => {}
                Some(Err(code)) => fail(name, refusal(name, value, code)),
                None => fail(name, Problem::transient("the source has not answered")),
            }
        }
    }
    if !is_dry_run {
        // Only a broker that shows the setting is sure to have the new epochs.
        for (topic, successor) in topics.iter().zip(read_successors(link, view, &names).await) {
            match successor {
                Ok(Some(known)) if known.topic == topic.id => {}
                Ok(_) => {
                    fail(topic.name.as_str(), Problem::transient("the source does not show its fence yet"))
                }
                Err(problem) => fail(topic.name.as_str(), problem),
            }
        }
    }
    Ok(Fenced { view: link.source.view_at(&view.address, Some(&names)).await?, failures })
}

/// Fails if [`confirm_state`] cannot name the groups and queues that the mirror moves.
pub fn check_confirmable(link: Link<'_>) -> Result<(), Problem> {
    if moved_state(link.spec).to_string().len() <= MAX_MOVED_STATE_LEN {
        return Ok(());
    }
    Err(Problem::permanent(format!(
        "the fence must name the patterns of --group, and has room for {MAX_MOVED_STATE_LEN} bytes; use fewer patterns \
         with *, by `thalweg mirror alter`"
    )))
}

/// Notes in the fences that these promoted topics have got their state. A failback then need not keep what they no longer have.
pub async fn confirm_state(link: Link<'_>, view: &View, topics: &[Arc<TopicImage>]) -> Result<(), Problem> {
    let names = Vec::from_iter(topics.iter().map(|topic| topic.name.as_str()));
    let mut values = Vec::new();
    for (topic, successor) in topics.iter().zip(read_successors(link, view, &names).await) {
        if let Some(successor) = successor?.filter(|known| known.topic == topic.id) {
            let confirmed = Successor { moved_state: moved_state(link.spec), ..successor };
            values.push((topic.name.as_str(), confirmed.to_string()));
        }
    }
    for some in values.chunks(FENCES_PER_REQUEST) {
        let response = link.source.call(&view.address, &wire::set_configs(REPLACED_BY, some, false)).await?;
        response.into_values().collect::<Result<(), Code>>()?;
    }
    Ok(())
}

/// What has replaced each of these topics at the source.
async fn read_successors(
    link: Link<'_>,
    view: &View,
    names: &[&str],
) -> Vec<Result<Option<Successor>, Problem>> {
    let all = read_settings(link, view, names).await;
    all.into_iter().map(|settings| Ok(Successor::parse(settings?.replaced_by()))).collect()
}

/// Says what to do if the source refuses to give a topic's fence this value.
fn refusal(name: &str, value: &str, code: Code) -> Problem {
    let message = format!(
        "{code}. If the source is a standby itself, promote it first. Otherwise it needs feature level 19, and the \
         mirror's user needs alter-configs. Or run there: thalweg topic alter {name} --config {REPLACED_BY}={value}"
    );
    Problem { message, is_permanent: code.is_denial() || code.is_refused_setting() }
}
