//! Carries the features' state from a Thalweg source. It does not know what that state means.

use super::topics::{source_of, view_all};
use super::{Link, MAX_PAUSE, publish};
use crate::problem::{Findings, Problem};
use crate::tasks::Task;
use crate::{chain, spec};
use std::sync::Arc;
use std::time::Duration;
use thalweg_kafka::source::shown;
use thalweg_metadata::TopicImage;
use thalweg_metadata::mirror::TopicChange;
use thalweg_offset_import::LogEnds;
use thalweg_proto::internal::v1::{ExportStateRequest, ExportStateResponse};
use thalweg_state_transfer::{LiveCut, Mirrored, StateKind, TopicCopy};
use thalweg_types::Offset;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// The shortest pause between two rounds.
const MIN_PAUSE: Duration = Duration::from_secs(1);
/// The longest pause that the size of the state causes.
const MAX_PAUSE_FOR_SIZE: Duration = Duration::from_secs(60);
/// Each round moves the whole state, so a larger one is copied less often.
const BYTES_PER_SECOND: usize = 1 << 20;
/// The start of each problem with the state.
pub const SUBJECT: &str = "queues, filters and delayed records";

/// Ends of all copied topics that this cluster has reached, and a time before they were read.
pub type Reached = Option<(Instant, LogEnds)>;

/// The topics whose state one round carries.
pub struct Round<'a> {
    pub link: Link<'a>,
    /// A broker of the source.
    pub address: &'a str,
    pub topics: &'a [Arc<TopicImage>],
    /// Whether they are being promoted.
    pub is_final: bool,
    /// Whether they are all topics that the mirror still copies.
    pub has_all_topics: bool,
}

/// Whether the mirror carries the state with this module. Otherwise queues get only their start offsets.
pub async fn is_carried(link: Link<'_>, address: &str) -> Result<bool, Problem> {
    Ok(link.mirrors.carries_state() && link.source.serves_grpc(address).await?)
}

/// Never ends.
pub async fn follow(task: &Task, link: Link<'_>, mut reached: watch::Receiver<Reached>) {
    let mut earlier_lags = Vec::new();
    loop {
        let begun = Instant::now();
        let mut pause = MIN_PAUSE;
        let mut findings = Findings::default();
        let is_due = task.status.following.lock().as_ref().is_some_and(|following| following.carries_state);
        if is_due && link.is_active() {
            match run_round(link, &mut reached, &mut pause).await {
                Ok(found) => {
                    findings = found;
                    earlier_lags = findings.notes.extract_if(.., |note| chain::is_note(note)).collect();
                }
                Err(problem) => findings.problems.push(problem),
            }
            if let Some(following) = &mut *task.status.following.lock()
                && findings.problems.is_empty()
            {
                following.state_read_at = Some(begun);
            }
        }
        // A failover needs these notes most when the source is gone.
        if link.image().mirrors().get(link.name).is_some_and(|mirror| !mirror.is_promoted) {
            findings.notes.splice(..0, earlier_lags.iter().cloned());
        }
        publish(task, "state", findings);
        if is_due {
            sleep(pause).await;
        } else {
            // The first round of the groups tells whether the source has state.
            tokio::select! {
                Ok(()) = reached.changed() => {}
                () = sleep(pause) => {}
            }
        }
    }
}

/// Copies the state once. Raises `pause` to what the work of the source calls for.
async fn run_round(
    link: Link<'_>,
    reached: &mut watch::Receiver<Reached>,
    pause: &mut Duration,
) -> Result<Findings, Problem> {
    let begun = Instant::now();
    let view = view_all(link).await?;
    let image = link.image();
    // The state of a topic that the source has deleted stays, like its records.
    let is_copied =
        |topic: &&Arc<TopicImage>| topic.takes_mirrored(false).is_some() && source_of(topic, &view).is_ok();
    let topics =
        Vec::from_iter(image.topics_of_mirror(link.name).map(|(topic, _)| topic).filter(is_copied).cloned());
    let round =
        Round { link, address: &view.address, topics: &topics, is_final: false, has_all_topics: true };
    let await_records = |bytes: usize| async move {
        let for_size = Duration::from_secs((bytes / BYTES_PER_SECOND) as u64).min(MAX_PAUSE_FOR_SIZE);
        *pause = (begun.elapsed() * 4).clamp(MIN_PAUSE, MAX_PAUSE).max(for_size);
        let exported_at = Instant::now();
        let later =
            reached.wait_for(|reached| reached.as_ref().is_some_and(|(at, _)| *at >= exported_at)).await;
        later.ok().and_then(|reached| Some(reached.as_ref()?.1.clone())).unwrap_or_default()
    };
    round.copy(await_records).await
}

impl Round<'_> {
    /// Replaces the topics' state. After the export, `await_records` gets its size in bytes. It returns ends of the source
    /// that are not older than the export, when this cluster has reached them.
    pub async fn copy<F: Future<Output = LogEnds>>(
        &self,
        await_records: impl FnOnce(usize) -> F,
    ) -> Result<Findings, Problem> {
        let Link { mirrors, name, spec, source } = self.link;
        let copies = Vec::from_iter(self.topics.iter().filter_map(|topic| copy_of(topic)));
        let is_whole = self.has_all_topics && stands_for_cluster(self.link);
        let mirrored = Mirrored { mirror: name, topics: &copies, is_final: self.is_final, is_whole };
        let has_reader = |id: &str| Ok(spec::matches_any(&spec.groups, id));
        let own = LiveCut::new(&*mirrors.logs, mirrors.current_image().await?).with_readers(&has_reader);
        let mut replacements = Vec::new();
        for kind in StateKind::ALL {
            let replacement = mirrors.states.of(kind).replacement(&own, mirrored).await;
            let replacement = replacement.map_err(|error| Problem::from(error).about(SUBJECT))?;
            replacements.extend(replacement.map(|replacement| (kind.name(), replacement)));
        }

        let request = self.request(replacements.iter().map(|(kind, _)| *kind));
        let mut bytes = 0;
        let mut findings = Findings::default();
        let add = |ExportStateResponse { kind, part, earlier_lags }| {
            if !earlier_lags.is_empty() {
                findings.notes = earlier_lags.iter().take(chain::MAX_NOTES).map(|note| shown(note)).collect();
                return Ok(());
            }
            bytes += part.len();
            let found = replacements.iter_mut().find(|(own, _)| *own == kind);
            let (_, replacement) =
                found.ok_or_else(|| Problem::permanent("the source has sent another kind"))?;
            Ok(replacement.add(part)?)
        };
        source.export_state(self.address, request, add).await.map_err(|problem| problem.about(SUBJECT))?;

        let ends = await_records(bytes).await;
        let mut with_ends = copies.clone();
        for topic in &mut with_ends {
            let found = ends.0.get(topic.name.as_str()).filter(|ends| ends.id == topic.id);
            let changed = || Problem::transient(format!("{SUBJECT}: topic {} has changed", topic.name));
            topic.ends = found.ok_or_else(changed)?.offsets.clone();
        }
        for (_, replacement) in replacements {
            let replaced = replacement.apply(&with_ends).await;
            let warnings =
                replaced.warnings.into_iter().map(|(topic, text)| (topic, TopicChange::Warn(text)));
            findings.ok(mirrors.change_topics(name, warnings.collect()).await.map_err(Problem::from));
            findings
                .problems
                .extend(replaced.errors.into_iter().map(|error| Problem::from(error).about(SUBJECT)));
            findings.notes.extend(replaced.notes.iter().map(|note| shown(note)));
        }
        Ok(findings)
    }

    /// Fails if the source refuses the export. Changes nothing.
    pub async fn check(&self) -> Result<(), Problem> {
        // Only groups and queues need further permissions.
        let request = self.request([StateKind::Groups, StateKind::Queues].into_iter().map(StateKind::name));
        let exported = self.link.source.export_state(self.address, request, |_| Ok(())).await;
        exported.map_err(|problem| problem.about(SUBJECT))
    }

    fn request<'k>(&self, kinds: impl Iterator<Item = &'k str>) -> ExportStateRequest {
        let origins = self.topics.iter().filter_map(|topic| topic.mirror.as_ref());
        ExportStateRequest {
            topic_ids: origins.map(|origin| origin.source.0.to_vec().into()).collect(),
            groups: self.link.spec.groups.clone(),
            kinds: kinds.map(str::to_owned).collect(),
            is_final: self.is_final,
        }
    }
}

/// Whether the groups and queues without a topic are the source's. With a further mirror here, or with a mirror in the
/// opposite direction, two clusters would overwrite each other's. The latter must exclude this cluster's own topics.
fn stands_for_cluster(link: Link<'_>) -> bool {
    let image = link.image();
    let is_excluded = |topic: &Arc<TopicImage>| {
        let excluded = &link.spec.excluded_topics;
        !topic.internal
            && !topic.is_read_only()
            && !excluded.is_empty()
            && spec::matches_any(excluded, topic.name.as_str())
    };
    spec::matches_all(&link.spec.topics)
        && image.mirrors().iter().all(|(name, mirror)| name == link.name || mirror.is_promoted)
        && !image.topics().any(is_excluded)
}

fn copy_of(topic: &TopicImage) -> Option<TopicCopy> {
    Some(TopicCopy {
        source_name: topic.name.clone(),
        source_id: topic.mirror.as_ref()?.source,
        name: topic.name.clone(),
        id: topic.id,
        ends: vec![Offset::ZERO; topic.partitions.len()],
    })
}
