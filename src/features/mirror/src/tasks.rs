//! Starts and stops this broker's tasks for each mirror, and reports their problems to the cluster's health.

use crate::status::Status;
use crate::{Mirrors, copy, describe, follow};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::problems::ProblemKind;
use thalweg_cluster_tasks::is_task_subject;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::mirror::MirrorSpec;
use tokio::task::{AbortHandle, JoinError, JoinSet};

/// The time between two reports to the cluster's health.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The most problems of one mirror that a broker reports there.
const MAX_REPORTED: usize = 10;

/// The task of a mirror, and the state of the metadata for which it was started.
struct Running {
    spec: Arc<MirrorSpec>,
    is_paused: bool,
    task: AbortHandle,
}

impl Drop for Running {
    /// Stops the task at once. Nothing waits for the source.
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Never ends.
pub async fn run(mirrors: &Arc<Mirrors>) {
    let mut tasks = JoinSet::new();
    let mut running: BTreeMap<String, Running> = BTreeMap::new();
    let mut versions = mirrors.context.metadata.watch();
    let mut reports = tokio::time::interval(REPORT_INTERVAL);
    reports.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        let image = mirrors.context.metadata.snapshot();
        running.retain(|name, one| {
            let mirror = image.mirrors().get(name);
            mirror.is_some_and(|mirror| mirror.spec == one.spec && mirror.pause.is_some() == one.is_paused)
        });
        mirrors.statuses.lock().retain(|name, _| image.mirrors().contains_key(name));
        for (name, mirror) in image.mirrors() {
            running.entry(name.clone()).or_insert_with(|| {
                let status = Arc::clone(mirrors.statuses.lock().entry(name.clone()).or_default());
                let spec = Arc::clone(&mirror.spec);
                let is_paused = mirror.pause.is_some();
                let task =
                    Task { mirrors: Arc::clone(mirrors), name: name.clone(), spec: spec.clone(), status };
                Running { spec, is_paused, task: tasks.spawn(task.run(is_paused)) }
            });
        }
        tokio::select! {
            Ok(()) = versions.changed() => {}
            Some(ended) = tasks.join_next() => pass_on_panic(ended),
            _ = reports.tick() => report(mirrors, &image),
        }
    }
}

/// What the tasks of one mirror share.
pub struct Task {
    pub mirrors: Arc<Mirrors>,
    pub name: String,
    pub spec: Arc<MirrorSpec>,
    pub status: Arc<Status>,
}

impl Task {
    async fn run(self, is_paused: bool) {
        let task = Arc::new(self);
        tokio::join!(copy::run(&task, is_paused), follow::run(&task));
    }
}

/// Lets the broker's supervisor see the panic of a task.
pub fn pass_on_panic(ended: Result<(), JoinError>) {
    if let Err(Ok(panic)) = ended.map_err(JoinError::try_into_panic) {
        std::panic::resume_unwind(panic);
    }
}

fn report(mirrors: &Mirrors, image: &MetadataImage) {
    let mut found = BTreeMap::new();
    for (name, mirror) in image.mirrors() {
        let Some(status) = mirrors.status(name) else { continue };
        let report = status.report();
        let mut messages = report.problems;
        if mirror.pause.is_none() {
            messages
                .extend(report.topics.into_iter().map(|topic| topic.problem).filter(|text| !text.is_empty()));
        }
        if status.following.lock().is_some() {
            messages.splice(0..0, describe::stored_problems(image, name, mirror));
        }
        for (number, message) in (1..=MAX_REPORTED).zip(messages) {
            found.insert(format!("{name} ({number})"), (name, message));
        }
    }
    let problems = &mirrors.context.problems;
    problems
        .clear_except(ProblemKind::Mirror, |subject| found.contains_key(subject) || is_task_subject(subject));
    for (subject, (name, message)) in found {
        let remedy = format!("thalweg mirror describe {name} (docs/runbooks/mirrors.md)");
        problems.set(ProblemKind::Mirror, &subject, format!("mirror {name}: {message}"), remedy);
    }
}
