//! The elected broker's part of a mirror: everything but the records.

pub mod ends;
pub mod failback;
pub mod groups;
mod orphans;
mod own_groups;
pub mod promoted;
mod revoked;
pub mod rules;
pub mod schemas;
pub mod state;
pub mod topics;

use crate::Mirrors;
use crate::problem::{Findings, Problem};
use crate::source::{SourceCluster, View};
use crate::status::Following;
use crate::tasks::Task;
use ends::CatchUps;
use groups::{Committer, SourceGroup};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::problems::ProblemKind;
use thalweg_cluster_tasks::{ClusterTask, DEFAULT_TOLERANCE, Demand, TaskSpec, elected};
use thalweg_metadata::MetadataImage;
use thalweg_metadata::mirror::{MirrorChange, MirrorSpec, SOURCE_BROKERS_LEVEL};
use thalweg_offset_import::{LogEnds, OutputPresent};
use thalweg_proto::internal::v1::MirroredOffsets;
use thalweg_types::planted::{Bug, planted};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// The shortest pause between two rounds.
const MIN_PAUSE: Duration = Duration::from_millis(500);
/// The longest one. In between, rounds take a fifth of the time.
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// The time between two looks at settings, schemas, access rules and promoted topics.
const SLOW_INTERVAL: Duration = Duration::from_secs(3);
/// The most addresses of a source that the metadata holds.
const MAX_STORED_ADDRESSES: usize = 32;

/// One mirror, with the connections to its source.
#[derive(Clone, Copy)]
pub struct Link<'a> {
    pub mirrors: &'a Mirrors,
    pub name: &'a str,
    pub spec: &'a MirrorSpec,
    pub source: &'a SourceCluster,
}

impl Link<'_> {
    pub fn image(&self) -> Arc<MetadataImage> {
        self.mirrors.context.metadata.snapshot()
    }

    /// Whether the mirror is neither paused nor promoted.
    fn is_active(&self) -> bool {
        self.image()
            .mirrors()
            .get(self.name)
            .is_some_and(|mirror| mirror.pause.is_none() && !mirror.is_promoted)
    }
}

/// Runs the cluster's task for one mirror. Never ends.
pub async fn run(task: &Task) {
    let Task { mirrors, name, spec, status } = task;
    let cluster_task = &mirrors.tasks.add(TaskSpec {
        name: format!("mirror {name}"),
        kind: ProblemKind::Mirror,
        consequence: format!("mirror {name}: new topics and group offsets are not copied"),
        remedy: "see docs/runbooks/cluster-tasks.md",
        tolerance: DEFAULT_TOLERANCE,
        settings: BTreeMap::new(),
    });
    let work = || async move {
        status.following.lock().get_or_insert_with(Following::new);
        let source = SourceCluster::of_mirror(mirrors, name, spec);
        let link = Link { mirrors, name, spec, source: &source };
        let (reached, awaited) = watch::channel(None);
        tokio::join!(
            follow_topics_and_groups(task, link, cluster_task, reached),
            state::follow(task, link, awaited),
            follow_the_rest(task, link),
            follow_brokers(link)
        );
    };
    let forget = || *status.following.lock() = None;
    // The status outlives a change of the mirror, which restarts this function.
    if elected(&mirrors.context.metadata.snapshot()) != Some(mirrors.context.me) {
        forget();
    }
    cluster_task.run(|_| Demand::Continuous, work, forget).await;
}

fn publish(task: &Task, work: &'static str, findings: Findings) {
    if let Some(following) = &mut *task.status.following.lock() {
        following.set(work, findings);
    }
}

/// Pauses after a round that began at this time.
async fn pause(begun: Instant, least: Duration) {
    sleep((begun.elapsed() * 4).clamp(least, MAX_PAUSE)).await;
}

/// Offsets of groups, and the ends that the source's logs had after they were read. When the copy has reached
/// these ends, it has all that the groups have read, and all that they have written before their commits.
struct PendingOffsets {
    /// `None` if some groups could not be read. Their offsets then grow older.
    read_at: Option<Instant>,
    groups: Vec<SourceGroup>,
    ends: LogEnds,
    /// A time before the list of topics and their ends were read.
    ends_read_at: Instant,
}

/// The state between two rounds of [`follow_topics_and_groups`].
#[derive(Default)]
struct Rounds {
    pending: Option<PendingOffsets>,
    committer: Committer,
    catch_ups: CatchUps,
    reached: watch::Sender<state::Reached>,
}

/// Never ends.
async fn follow_topics_and_groups(
    task: &Task,
    link: Link<'_>,
    cluster_task: &ClusterTask<'_>,
    reached: watch::Sender<state::Reached>,
) {
    let mut rounds = Rounds { reached, ..Rounds::default() };
    loop {
        let begun = Instant::now();
        if link.is_active() {
            // This needs no source, so offsets that were read before an outage still arrive.
            rounds.commit_if_reached(task, link).await;
            let findings = rounds.read(task, link).await.unwrap_or_else(Findings::from);
            if findings.problems.iter().any(|problem| !problem.is_permanent) {
                link.source.ask_another();
            }
            publish(task, "topics", findings);
            rounds.commit_if_reached(task, link).await;
        } else {
            ["topics", "groups", "commits"]
                .into_iter()
                .for_each(|work| publish(task, work, Findings::default()));
        }
        // The status of the mirror has the problems of the round.
        cluster_task.end_attempt(&Ok::<(), String>(()));
        pause(begun, MIN_PAUSE).await;
    }
}

impl Rounds {
    /// Reads the groups, then the topics, and then their ends. The order matters: see [`PendingOffsets`].
    async fn read(&mut self, task: &Task, link: Link<'_>) -> Result<Findings, Problem> {
        let mut read_at = Some(Instant::now());
        let groups = if self.pending.is_none() {
            let brokers = link.source.view(Some(&[])).await?;
            let carries_state = state::is_carried(link, &brokers.address).await?;
            if let Some(following) = &mut *task.status.following.lock() {
                following.carries_state = carries_state;
            }
            let (mut groups, findings) = groups::read(link, &brokers, false).await;
            groups.retain(|group| !(carries_state && group.listed.is_queue));
            if !findings.problems.is_empty() {
                read_at = None;
            }
            publish(task, "groups", findings);
            Some(groups)
        } else {
            None
        };
        let ends_read_at = Instant::now();
        let view = topics::view_all(link).await?;
        let mut findings = topics::discover(link, &view, topics::Finder::Task).await;
        if findings.problems.iter().any(|problem| problem.is_permanent) {
            findings.notes.push("group offsets wait until all topics are copied or excluded".to_owned());
        }
        let (ends, missing) = ends::of_mirror(link, &view).await;
        findings.problems.extend(missing);
        let is_complete = findings.problems.is_empty();
        findings.ok(self.catch_ups.note(link, &ends).await);

        self.pending.take_if(|pending| !ends.has_topics_of(&pending.ends));
        if is_complete && let Some(groups) = groups {
            self.pending = Some(PendingOffsets { read_at, groups, ends, ends_read_at });
        }
        Ok(findings)
    }

    async fn commit_if_reached(&mut self, task: &Task, link: Link<'_>) {
        let Some(pending) = &self.pending else { return };
        let output = match link.mirrors.offsets.output_present(&pending.ends).await {
            Some(output) => output,
            None if planted(Bug::MirrorOffsetsAhead) => OutputPresent::CHECKED_BY_CALLER,
            None => return,
        };
        self.reached.send_replace(Some((pending.ends_read_at, pending.ends.clone())));
        let stage = MirroredOffsets::Running;
        let findings = self.committer.commit(link, &pending.groups, &pending.ends, stage, output).await;
        if let Some(following) = &mut *task.status.following.lock()
            && findings.problems.is_empty()
        {
            following.offsets_read_at = pending.read_at.or(following.offsets_read_at);
        }
        publish(task, "commits", findings);
        self.pending = None;
    }
}

/// Never ends.
async fn follow_the_rest(task: &Task, link: Link<'_>) {
    let mut schemas = schemas::Reader::default();
    loop {
        let begun = Instant::now();
        let is_active = link.is_active();
        let mut findings = Findings::default();
        // A pause does not hold back the fencing of a source.
        let view = if is_active || promoted::has_any(link) {
            findings.ok(topics::view_all(link).await)
        } else if link.image().mirrors().get(link.name).is_some_and(|mirror| mirror.is_promoted) {
            // A fenced source can still get new topics. It may also have ended the mirror's login.
            topics::view_all(link).await.ok()
        } else {
            None
        };
        if let Some(view) = view {
            findings.extend(promoted::watch(link, &view).await);
            if is_active {
                findings.extend(copy_the_rest(link, &view, &mut schemas).await);
                findings.extend(failback::deleted_at_source(link, &view));
            }
        }
        // A source that is switched off after a migration is no problem.
        if !is_active && !promoted::must_fence(&link.image(), link.name) {
            findings.problems.retain(|problem| problem.is_permanent);
        }
        publish(task, "rest", findings);
        pause(begun, SLOW_INTERVAL).await;
    }
}

/// Stores the addresses of the source's brokers, also during a pause. Never ends. The other loops report failures.
async fn follow_brokers(link: Link<'_>) {
    loop {
        let begun = Instant::now();
        if link.image().feature_level() >= SOURCE_BROKERS_LEVEL
            && let Ok(view) = link.source.view(Some(&[])).await
        {
            let addresses = Vec::from_iter(view.metadata.brokers.into_values().take(MAX_STORED_ADDRESSES));
            if !addresses.is_empty() && addresses != link.source.stored_addresses() {
                let list = addresses.join(", ");
                if link.mirrors.change(link.name, MirrorChange::SetSourceBrokers(addresses)).await.is_ok() {
                    tracing::info!(mirror = link.name, "stored the source's brokers: {list}");
                }
            }
        }
        pause(begun, SLOW_INTERVAL).await;
    }
}

/// Copies the settings of topics, the schemas and the access rules.
pub async fn copy_the_rest(link: Link<'_>, view: &View, schemas: &mut schemas::Reader) -> Findings {
    let mut findings = topics::copy_settings(link, view).await;
    if link.spec.copies_schemas {
        findings
            .extend(schemas.copy(link, view).await.unwrap_or_else(|problem| problem.about("schemas").into()));
    }
    findings.extend(rules::copy(link, view).await.unwrap_or_else(Findings::from));
    findings
}
