//! Reports data to the controllers that their metadata does not list, and tells users what to do about it.

use super::Reports;
use super::leaderless::{LeaderlessSince, Reasons, offline_partitions, reasons_from_controllers};
use super::saved_access;
use crate::controller::ControllerLink;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use thalweg_partition::SetAside;
use thalweg_partition::problems::ProblemKind;
use thalweg_partition::recovery::{PreviousMetadata, held_replicas, set_aside_topics};
use thalweg_proto::internal::v1 as internal;
use thalweg_runtime::blocking;
use thalweg_types::{BrokerId, MetadataVersion, TopicId};
use tokio::time::Instant;

/// The time between two reports while there is something to report.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The time between two checks while there is nothing to report.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);
/// The pause after a metadata change, because further changes often follow immediately.
const METADATA_PAUSE: Duration = Duration::from_millis(50);
/// The timeout of a report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// The subject of the problem that covers all partitions that are not listed one by one.
const OTHERS: &str = "other partitions";

/// Reports at the start that the controllers' metadata is older than this broker's data. Returns the metadata
/// version in which all ISRs are empty; `None` if the report failed. Then the [`Reporter`] repeats it.
pub async fn report_outdated_metadata(
    link: &ControllerLink,
    me: BrokerId,
    outdated: &internal::OutdatedMetadata,
) -> Option<MetadataVersion> {
    let request = internal::ReportDataRequest {
        broker_id: me.get(),
        broker_epoch: link.epoch().map_or(-1, |epoch| epoch.get()),
        outdated: Some(outdated.clone()),
        ..Default::default()
    };
    match link.report_data(request, REPORT_TIMEOUT).await {
        Ok(answer) => Some(MetadataVersion(answer.metadata_version)),
        Err(error) => {
            tracing::error!(%error, "the controllers' metadata is outdated, and they did not receive the report yet");
            None
        }
    }
}

/// Sends reports for as long as there is something to report.
pub struct Reporter {
    reports: Arc<Reports>,
    /// The metadata of another history that this broker had saved.
    lost: PreviousMetadata,
    /// The report about outdated metadata, if the controllers have not received it yet.
    outdated: Option<internal::OutdatedMetadata>,
    /// How long partitions have been without a leader.
    waiting: LeaderlessSince,
    /// The partitions that no running broker can lead, from the last check. The check visits all partitions,
    /// so it does not run for every metadata change.
    offline: (Reasons, usize),
    checked_at: Option<Instant>,
    /// The partitions whose set-aside data is reported as a problem.
    reported_set_aside: BTreeSet<String>,
    /// Whether the controllers may have a report that lists set-aside data. They keep it until the next
    /// report.
    may_be_listed: bool,
    /// Whether the last report had access data and got no answer.
    is_access_unheard: bool,
}

impl Reporter {
    /// Creates the reporter of this broker. `outdated` is a report that the controllers did not receive at
    /// the start.
    pub fn new(
        reports: Arc<Reports>,
        lost: PreviousMetadata,
        outdated: Option<internal::OutdatedMetadata>,
    ) -> Reporter {
        Reporter {
            reports,
            lost,
            outdated,
            waiting: LeaderlessSince::default(),
            offline: Default::default(),
            checked_at: None,
            reported_set_aside: BTreeSet::new(),
            may_be_listed: false,
            is_access_unheard: false,
        }
    }

    /// Sends one report. The controllers should know which data the broker has set aside before the broker
    /// becomes active.
    ///
    /// A report of saved access data is repeated until the controllers answer, because their metadata may
    /// have revoked credentials until then. Returns `false` if the deadline passes or the broker stops first.
    pub async fn report_once(&mut self, deadline: Instant) -> bool {
        loop {
            self.report().await;
            if !self.is_access_unheard {
                return true;
            }
            tokio::select! {
                () = tokio::time::sleep(REPORT_INTERVAL), if Instant::now() < deadline => {}
                () = tokio::time::sleep_until(deadline) => return false,
                () = self.reports.engine.shutdown.triggered() => return false,
            }
        }
    }

    /// Sends reports until the broker stops.
    pub async fn run(mut self) {
        let reports = Arc::clone(&self.reports);
        let mut versions = reports.engine.replicas.watch();
        loop {
            let pause = if self.report().await { REPORT_INTERVAL } else { IDLE_INTERVAL };
            let next = async {
                // Most reports depend on the metadata.
                if versions.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
                tokio::time::sleep(METADATA_PAUSE).await;
            };
            tokio::select! {
                () = next => {}
                () = tokio::time::sleep(pause) => {}
                () = reports.engine.shutdown.triggered() => return,
            }
        }
    }

    /// Sends a report if there is anything to report. Returns whether to check again soon.
    async fn report(&mut self) -> bool {
        self.update_controller_problem();
        let set_aside = self.reports.engine.replicas.logs().set_aside();
        // The last problem ends only when the controllers no longer list the data.
        if !set_aside.is_empty() {
            self.may_be_listed = true;
            self.update_set_aside_problems(&set_aside);
        }
        let image = self.reports.engine.metadata.snapshot();
        let access = saved_access::report(&self.reports, &image, self.lost.image());
        self.is_access_unheard = access.is_some();
        let lost_copies = if image.has_deleted_topics() { self.lost_copies().await } else { None };
        let has_news = image.without_isr_count() > 0
            || lost_copies.is_some()
            || self.may_be_listed
            || self.outdated.is_some()
            || access.is_some();
        if !has_news {
            self.update_leaderless_problems(Reasons::new());
            return !self.waiting.is_empty() || image.has_deleted_topics();
        }
        let (replicas, lost, me) =
            (Arc::clone(&self.reports.engine.replicas), self.lost.clone(), self.reports.config.node_id);
        let held = blocking::run(move || held_replicas(&image, &replicas, &lost, me)).await;
        let request = internal::ReportDataRequest {
            broker_id: me.get(),
            broker_epoch: self.reports.controller.epoch().map_or(-1, |epoch| epoch.get()),
            replicas: held.unwrap_or_default(),
            set_aside: set_aside_topics(&set_aside),
            outdated: self.outdated.clone(),
            access,
            access_part: None,
            lost_copies,
        };
        match self.reports.controller.report_data(request, REPORT_TIMEOUT).await {
            Ok(answer) => {
                self.outdated = None;
                self.is_access_unheard = false;
                if set_aside.is_empty() {
                    self.may_be_listed = false;
                    self.update_set_aside_problems(&[]);
                }
                self.reports.engine.problems.clear(ProblemKind::WaitingPartition, "");
                self.update_leaderless_problems(reasons_from_controllers(&answer.waiting));
                self.delete(answer.delete_set_aside).await;
                if let Some(access) = answer.access {
                    self.restore_access(&access).await;
                }
            }
            Err(error) => {
                tracing::debug!(%error, "the controllers refused or did not receive a report of this broker's data");
            }
        }
        true
    }

    async fn lost_copies(&self) -> Option<internal::LostCopies> {
        let replicas = Arc::clone(&self.reports.engine.replicas);
        blocking::run(move || replicas.lost_copies()).await.ok().flatten()
    }

    async fn restore_access(&self, answer: &internal::AccessAnswer) {
        if let Some(saved) = self.lost.image().filter(|_| answer.send) {
            match saved_access::send(&self.reports, saved, REPORT_TIMEOUT).await {
                Ok(()) => return,
                Err(error) => tracing::warn!(%error, "the saved access data is not restored yet"),
            }
        }
        saved_access::explain(&self.reports, answer);
    }

    async fn delete(&self, topics: Vec<bytes::Bytes>) {
        for id in topics.iter().filter_map(|id| <[u8; 16]>::try_from(&id[..]).ok()) {
            let logs = Arc::clone(self.reports.engine.replicas.logs());
            if let Ok(Err(error)) = blocking::run(move || logs.delete_set_aside(TopicId(id))).await {
                tracing::warn!(%error, "data that was set aside could not be deleted yet");
            }
        }
    }

    fn update_controller_problem(&self) {
        let problems = &self.reports.engine.problems;
        match self.reports.engine.metadata.refusal() {
            Some(reason) => {
                let remedy = "if all controllers were lost, found new ones with this cluster's id; see \"All controllers are lost\" in \
                              the manual";
                problems.set(ProblemKind::Unreachable, "controllers", reason.as_str(), remedy);
            }
            None => problems.clear(ProblemKind::Unreachable, "controllers"),
        }
    }

    fn update_set_aside_problems(&mut self, set_aside: &[SetAside]) {
        let mut told: BTreeMap<String, Vec<&SetAside>> = BTreeMap::new();
        for one in set_aside {
            told.entry(one.partition.to_string()).or_default().push(one);
        }
        let (problems, image) = (&self.reports.engine.problems, self.reports.engine.metadata.snapshot());
        for subject in self.reported_set_aside.iter().filter(|subject| !told.contains_key(*subject)) {
            problems.clear(ProblemKind::DataSetAside, subject);
        }
        for (subject, folders) in &told {
            let paths: Vec<String> = folders.iter().map(|one| one.path.display().to_string()).collect();
            let message = format!(
                "data of {subject} that the cluster no longer has is set aside in {}",
                paths.join(" and ")
            );
            let topic = folders[0].partition.topic.as_str();
            let has_topic_id = folders.iter().any(|one| one.topic_id.is_some());
            let remedy = set_aside_remedy(topic, has_topic_id, image.topic(topic).is_some());
            problems.set(ProblemKind::DataSetAside, subject, message, remedy);
        }
        self.reported_set_aside = told.into_keys().collect();
    }

    /// Reports partitions that have had no leader for a long time. `from_controllers` has the reasons that
    /// the controllers gave.
    fn update_leaderless_problems(&mut self, from_controllers: Reasons) {
        if self.checked_at.is_none_or(|checked_at| checked_at.elapsed() >= REPORT_INTERVAL) {
            self.offline =
                offline_partitions(&self.reports.engine.metadata.snapshot(), self.reports.config.node_id);
            self.checked_at = Some(Instant::now());
        }
        let (mut reasons, more) = self.offline.clone();
        reasons.extend(from_controllers);
        let problems = &self.reports.engine.problems;
        for over in self.waiting.update(&reasons) {
            problems.clear(ProblemKind::WaitingPartition, &over.to_string());
        }
        let long: Vec<_> = reasons.iter().filter(|(partition, _)| self.waiting.is_long(partition)).collect();
        let metadata = &self.reports.engine.metadata;
        for (partition, reason) in &long {
            let (message, mut remedy) = reason.describe(partition);
            if metadata.image().topic(partition.topic.as_str()).is_some_and(|topic| topic.uses_tier()) {
                remedy.insert_str(0, "the uploaded records return from the object store with any leader; ");
            }
            problems.set(ProblemKind::WaitingPartition, &partition.to_string(), message, remedy);
        }
        if more > 0 && !long.is_empty() {
            let message = format!("{more} more partitions have no leader");
            let remedy = "start the missing brokers; thalweg topic describe shows the replicas";
            problems.set(ProblemKind::WaitingPartition, OTHERS, message, remedy);
        } else {
            problems.clear(ProblemKind::WaitingPartition, OTHERS);
        }
    }
}

/// What a user can do with data of `topic` that is set aside. The commands know only folders that have a
/// topic id. The name is in use if the topic was created again, or if only a part of it was set aside.
fn set_aside_remedy(topic: &str, has_topic_id: bool, is_name_in_use: bool) -> String {
    if !has_topic_id {
        return "its topic id is unreadable; stop the broker, and delete the folder or take it back as the \
                recovery guide says under \"Data that was set aside\""
            .to_owned();
    }
    let new_name = if is_name_in_use { " --as NEW-NAME" } else { "" };
    format!(
        "take it back with \"thalweg cluster set-aside restore {topic}{new_name}\", or delete it with \"thalweg cluster set-aside delete {topic}\""
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_suggested_only_for_folders_that_they_know() {
        assert!(set_aside_remedy("t", true, true).contains("set-aside restore t --as NEW-NAME"));
        assert!(!set_aside_remedy("t", false, true).contains("thalweg cluster"));
    }
}
