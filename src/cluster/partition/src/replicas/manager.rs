//! Reconciles the partitions on this broker with each new image of the metadata.
//!
//! ```text
//!   image ──► reconcile (one at a time, blocking) ──► table (swapped as a whole) ──► lookups
//!                │ 1. removed partitions: take them out of the table, then delete their logs
//!                │ 2. changed roles: fence the log for the epoch, set the role, tell the follower side
//!                │ 3. new partitions: create their logs in large groups, then as in 2
//! ```
//! Only the differences between two images are applied, so the work depends on the number of changes.

use super::commit_hold::Holds;
use super::partition::{FollowersLog, Partition};
use super::role::Role;
use super::strays::{Verdict, judge, known_topic};
use super::table::{Replica, Table, TopicReplicas};
use super::{Assignment, Assignments, CatchUpCounts, Unreachable, deleted, fork};
use crate::errors;
use crate::recovery::PreviousMetadata;
use crate::tier::{BrokerTier, continues_tier};
use crate::topic_settings::{TopicSettings, log_config};
use crate::trace::Tracing;
use crate::write_pace::WritePace;
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use thalweg_controller_client::ClusterClock;
use thalweg_log::{AppendError, Arrival, KnownTopic, Log, LogManager, LogMode, NewLog, ReadError};
use thalweg_metadata::codec::encode_image;
use thalweg_metadata::command::BrokerRef;
use thalweg_metadata::{MetadataImage, TopicImage};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::LostCopies;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::{
    BrokerId, LeaderEpoch, MetadataVersion, Offset, PartitionEpoch, PartitionId, TopicId, TopicName,
    TopicPartition,
};
use tokio::sync::{Semaphore, watch};

/// How many logs are created before their partitions are served. The number is large, so that many logs share
/// a sync. It is limited, so that the first partitions need not wait for the last ones.
const CREATE_AT_ONCE: usize = 2_000;

/// The partitions on this broker.
#[derive(Debug)]
pub struct ReplicaManager {
    me: BrokerId,
    logs: Arc<LogManager>,
    table: ArcSwap<Table>,
    // The image that the table was made from. The lock is held while the table changes.
    applied: Mutex<Arc<MetadataImage>>,
    /// The metadata version that is saved in the data directories.
    saved: Mutex<MetadataVersion>,
    /// Metadata of another history, for as long as the data directories must keep it.
    lost: Mutex<PreviousMetadata>,
    /// Whether kept logs of deleted topics may have become unnecessary. Changes only under `applied`.
    must_purge: AtomicBool,
    version: watch::Sender<MetadataVersion>,
    assignments: Arc<Assignments>,
    tracing: Tracing,
    catch_up: Arc<CatchUpCounts>,
    unreachable: Arc<Unreachable>,
    pace: WritePace,
    id_reads: Arc<Semaphore>,
    /// The newest incarnation of each follower that has sent a ping.
    pinging: Mutex<BTreeMap<BrokerId, BrokerRef>>,
    tier: Option<Arc<BrokerTier>>,
    holds: Arc<Holds>,
}

/// What this broker has of a partition.
#[derive(Debug)]
pub enum Lookup {
    /// A replica that is served.
    Found(Arc<Partition>),
    /// A replica whose log could not be opened.
    Failed(ApiError),
    /// No replica, or one that is being opened.
    NotFound,
}

/// A partition whose log must be opened.
struct MissingReplica {
    topic: Arc<TopicImage>,
    index: PartitionId,
    // The error of the last attempt.
    failed: Option<ApiError>,
}

impl ReplicaManager {
    /// A manager without partitions.
    pub fn new(me: BrokerId, logs: Arc<LogManager>) -> ReplicaManager {
        let empty = Arc::new(MetadataImage::new());
        ReplicaManager {
            me,
            logs,
            table: ArcSwap::from_pointee(Table::default()),
            version: watch::Sender::new(empty.version()),
            applied: Mutex::new(empty),
            saved: Mutex::default(),
            lost: Mutex::default(),
            must_purge: AtomicBool::new(true),
            assignments: Arc::default(),
            tracing: Tracing::of_process(env!("CARGO_PKG_NAME")),
            catch_up: Arc::default(),
            unreachable: Arc::default(),
            pace: WritePace::default(),
            id_reads: Arc::new(Semaphore::new(crate::message_ids::DISK_READS)),
            pinging: Mutex::default(),
            tier: None,
            holds: Arc::default(),
        }
    }

    /// The same manager, for a broker with this object store.
    pub fn with_tier(self, tier: Option<Arc<BrokerTier>>) -> ReplicaManager {
        ReplicaManager { tier, ..self }
    }

    /// The broker's object store, if it has one.
    pub fn tier(&self) -> Option<&Arc<BrokerTier>> {
        self.tier.as_ref()
    }

    /// The logs.
    pub fn logs(&self) -> &Arc<LogManager> {
        &self.logs
    }

    /// Counts the holds on this broker's commits.
    pub(super) fn holds(&self) -> &Holds {
        &self.holds
    }

    /// Limits the disk reads of all partitions that load their message ids.
    pub(crate) fn id_reads(&self) -> &Arc<Semaphore> {
        &self.id_reads
    }

    /// Notes that a follower has sent a ping.
    pub(crate) fn pinged_by(&self, follower: BrokerRef) {
        self.pinging.lock().insert(follower.id, follower);
    }

    /// Whether a follower's version can serve readers. Only those versions send pings.
    pub fn can_serve_readers(&self, follower: BrokerRef) -> bool {
        self.pinging.lock().get(&follower.id) == Some(&follower)
    }

    /// How long to wait before asking again whether records may be appended. Zero unless too many bytes are not synced.
    pub fn write_pause(&self) -> std::time::Duration {
        self.pace.pause(self.logs.unsynced())
    }

    /// Waits until [`write_pause`](Self::write_pause) is zero.
    pub async fn room_on_disks(&self) {
        while let Some(pause) = Some(self.write_pause()).filter(|pause| !pause.is_zero()) {
            tokio::time::sleep(pause).await;
        }
    }

    /// The tracer that the process had when this manager was created.
    pub fn tracing(&self) -> &Tracing {
        &self.tracing
    }

    /// Which leader each partition follows, as this changes. For the follower side.
    pub fn assignments(&self) -> &Arc<Assignments> {
        &self.assignments
    }

    /// Pauses a replica for the reason `why`, or resumes it if `why` is `None`. A paused replica takes no
    /// records as a follower, and its leader removes it from the ISR. Repeated calls are harmless.
    pub fn pause(&self, partition: &Arc<Partition>, why: Option<&Arc<String>>) {
        if partition.set_paused(why.cloned()) {
            self.assignments.post_again(partition, self.me);
        }
    }

    /// Pauses a replica that a reassignment adds, if `bytes` more would leave too little of its disk for the other
    /// replicas. Returns whether the replica is paused for that reason.
    pub(crate) fn pause_if_move_fills_disk(&self, partition: &Arc<Partition>, bytes: u64) -> bool {
        if !partition.role().is_arriving(self.me) {
            return false;
        }
        let dir = partition.log().data_dir();
        if self.logs.room_for_moves(&dir) >= bytes {
            return false;
        }
        let why =
            format!("the disk of broker {} has no room for a new replica, at {}", self.me, dir.display());
        tracing::warn!(partition = %partition.topic_partition(), "the move is paused: {why}");
        self.pause(partition, Some(&Arc::new(why)));
        true
    }

    /// The replicas here that are not in sync, and so will grow by their backlog.
    fn arrivals(&self) -> Vec<Arrival> {
        let mut behind = self.served();
        behind.retain(|partition| !partition.role().isr.contains(&self.me));
        let arrival = |partition: &Arc<Partition>| Arrival {
            dir: partition.log().data_dir(),
            bytes: partition.traffic().backlog(),
        };
        behind.iter().map(arrival).collect()
    }

    /// Counters of the throttled catch-up.
    pub fn catch_up(&self) -> &Arc<CatchUpCounts> {
        &self.catch_up
    }

    /// The leaders that this broker cannot reach.
    pub fn unreachable(&self) -> &Arc<Unreachable> {
        &self.unreachable
    }

    /// Finds a partition by its name.
    pub fn find(&self, topic: &str, partition: PartitionId) -> Lookup {
        let table = self.table.load();
        match table.get(topic).and_then(|topic| topic.get(partition)) {
            Some(Replica::Serving(partition)) => Lookup::Found(Arc::clone(partition)),
            Some(Replica::Failed(error)) => Lookup::Failed(error.clone()),
            Some(Replica::Opening) | None => Lookup::NotFound,
        }
    }

    /// The partitions that this broker leads now.
    pub fn led_partitions(&self) -> Vec<Arc<Partition>> {
        let table = self.table.load();
        let served = table.topics().flat_map(|topic| topic.serving());
        served.filter(|partition| partition.leading().is_some()).map(Arc::clone).collect()
    }

    /// The partitions that are served here. Their logs are open.
    pub fn served(&self) -> Vec<Arc<Partition>> {
        self.table.load().topics().flat_map(|topic| topic.serving()).map(Arc::clone).collect()
    }

    /// The served partitions that take no records as followers.
    pub fn paused(&self) -> Vec<Arc<Partition>> {
        let table = self.table.load();
        let served = table.topics().flat_map(|topic| topic.serving());
        served.filter(|partition| partition.paused().is_some()).map(Arc::clone).collect()
    }

    /// How many partitions are served here.
    pub fn len(&self) -> usize {
        self.table.load().topics().map(|topic| topic.serving().count()).sum()
    }

    /// Whether no partition is served here.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Watches the metadata version that the partitions here have reached.
    pub fn watch(&self) -> watch::Receiver<MetadataVersion> {
        self.version.subscribe()
    }

    /// Makes the partitions here match `image`. Blocks for file I/O. If a log cannot be opened,
    /// [`find`](ReplicaManager::find) returns the error. The next image and
    /// [`retry_failed`](ReplicaManager::retry_failed) try again.
    pub fn reconcile(&self, image: &Arc<MetadataImage>, clock: &ClusterClock) {
        let mut applied = self.applied.lock();
        if image.version() < applied.version() {
            return;
        }
        let changes = image.changes_since(&applied);
        let mut table = Table::clone(&self.table.load());
        let mut gone = Vec::new();
        for topic in &changes.removed {
            if table.get(topic.name.as_str()).is_some_and(|here| here.image.id == topic.id)
                && let Some(here) = table.remove(&topic.name)
            {
                gone.extend(here.serving().map(Arc::clone));
            }
        }
        let changed: HashSet<_> = changes.changed.iter().map(|topic| topic.id).collect();
        let mut retried = topics_with_failed_logs(&table, image);
        retried.retain(|topic| !changed.contains(&topic.id));
        let mut missing = Vec::new();
        for topic in changes.changed.iter().chain(&retried) {
            self.update_topic(&mut table, topic, &mut gone, &mut missing);
        }
        // First nobody can find the partitions, then their logs are deleted.
        self.table.store(Arc::new(table.clone()));
        self.remove(&gone, image, &applied);
        self.open_missing(table, &missing, clock);
        self.must_purge.fetch_or(image.deleted_topics_may_differ(&applied), Ordering::Relaxed);
        self.purge_deleted(image);
        *applied = Arc::clone(image);
        self.version.send_replace(image.version());
    }

    /// Tries again to open the logs that could not be opened: the disk may have space again. Blocks for file
    /// I/O. Does nothing if there are none.
    pub fn retry_failed(&self, clock: &ClusterClock) {
        let applied = self.applied.lock();
        let mut table = Table::clone(&self.table.load());
        let retried = topics_with_failed_logs(&table, &applied);
        let (mut gone, mut missing) = (Vec::new(), Vec::new());
        for topic in &retried {
            self.update_topic(&mut table, topic, &mut gone, &mut missing);
        }
        if !missing.is_empty() {
            self.open_missing(table, &missing, clock);
        }
        self.purge_deleted(&applied);
    }

    /// Deletes the logs of topics whose grace period has ended.
    fn purge_deleted(&self, image: &MetadataImage) {
        if self.must_purge.load(Ordering::Relaxed) && image.cluster_id().is_some() {
            let is_done =
                self.logs.purge_deleted(|folder| deleted::is_needed(image, &self.logs, folder, self.me));
            self.must_purge.store(!is_done, Ordering::Relaxed);
        }
    }

    /// The partitions of deleted topics that this broker lacks, although the metadata counts on its copy.
    /// Blocks while metadata is applied.
    pub fn lost_copies(&self) -> Option<LostCopies> {
        let image = Arc::clone(&self.applied.lock());
        deleted::lost_copies(&image, &self.logs, self.me)
    }

    /// Removes the logs that `image` does not place on this broker. `known` is the metadata that this broker
    /// had before it started. A log is deleted if its topic was deleted since then, or its replica was moved
    /// away. All other logs are set aside. Blocks for file I/O.
    pub fn remove_strays(&self, image: &MetadataImage, known: Option<&MetadataImage>) {
        let mut deleted = Vec::new();
        for log in self.logs.logs() {
            let (partition, topic_id) = (log.topic_partition(), log.topic_id());
            match judge((partition, topic_id), image, known, self.me) {
                Verdict::Keep => {}
                Verdict::Delete if !topic_id.is_some_and(|id| image.must_set_aside(id)) => {
                    deleted.push(partition.clone())
                }
                Verdict::Delete | Verdict::SetAside => {
                    let known = known.and_then(|known| known_topic(known, partition, topic_id));
                    self.set_aside(partition, known.or_else(|| known_topic(image, partition, topic_id)));
                }
            }
        }
        self.delete_logs(&deleted, image);
    }

    fn set_aside(&self, partition: &TopicPartition, topic: Option<KnownTopic>) {
        if let Err(error) = self.logs.set_log_aside(partition, topic) {
            tracing::error!(%partition, %error, "data that the metadata does not know could not be set aside");
        }
    }

    /// Keeps `lost` in the data directories until the controllers have its users, tokens, rules, roles and
    /// quotas, or a user has given them up.
    pub(crate) fn protect_saved_access(&self, lost: PreviousMetadata) {
        *self.lost.lock() = lost;
    }

    /// Saves the metadata that the partitions here have reached, unless it is saved already. Blocks for file
    /// I/O. Returns the number of partitions in that metadata.
    pub fn save_metadata(&self) -> usize {
        let image = Arc::clone(&self.applied.lock());
        let mut saved = self.saved.lock();
        let mut lost = self.lost.lock();
        if image.version() > *saved && !lost.image().is_some_and(|lost| image.lacks_access_of(lost)) {
            *lost = PreviousMetadata::default();
            match self.logs.save_metadata(&encode_image(&image)) {
                Ok(()) => *saved = image.version(),
                Err(error) => tracing::warn!(%error, "the metadata could not be saved beside the logs"),
            }
        }
        image.partition_count()
    }

    /// Updates the partitions of one topic in the table. Adds partitions that must be opened to `missing`,
    /// and partitions that must be removed to `gone`; the caller does the rest.
    fn update_topic(
        &self,
        table: &mut Table,
        topic: &Arc<TopicImage>,
        gone: &mut Vec<Arc<Partition>>,
        missing: &mut Vec<MissingReplica>,
    ) {
        let mut before = table.get(topic.name.as_str()).cloned();
        if let Some(other) = before.take_if(|before| before.image.id != topic.id) {
            gone.extend(other.serving().map(Arc::clone));
        }
        let settings = TopicSettings::of(topic);
        let config = match &before {
            Some(before) if before.image.config == topic.config && before.image.mirror == topic.mirror => {
                None
            }
            _ => Some(log_config(topic)),
        };
        let partitions: Vec<_> = topic
            .partitions()
            .map(|(index, state)| {
                let known = before.as_ref().and_then(|before| before.get(index).cloned());
                if !state.replicas.contains(&self.me) {
                    if let Some(Replica::Serving(partition)) = known {
                        gone.push(partition);
                    }
                    return None;
                }
                let failed = match known {
                    Some(Replica::Serving(partition)) => {
                        if let Some(config) = &config {
                            partition.log().update_config(config.clone());
                            self.logs.apply_retention_soon();
                        }
                        let old = before.as_ref().and_then(|before| before.image.partition(index));
                        let same = config.is_none() && old.is_some_and(|old| Arc::ptr_eq(old, state));
                        return Some(if same {
                            Replica::Serving(partition)
                        } else {
                            self.with_role(partition, topic, Role::of(state, &settings))
                        });
                    }
                    Some(Replica::Failed(error)) => Some(error),
                    Some(Replica::Opening) | None => None,
                };
                let partition = TopicPartition::new(topic.name.clone(), index);
                if state.isr.is_empty() && !self.has_data(topic, &partition) {
                    // An empty log would count as a replica that has everything.
                    return Some(Replica::Failed(errors::replicas_not_compared(&partition)));
                }
                let opening = failed.clone().map_or(Replica::Opening, Replica::Failed);
                missing.push(MissingReplica { topic: Arc::clone(topic), index, failed });
                Some(opening)
            })
            .collect();
        if partitions.iter().any(Option::is_some) {
            table.insert(TopicReplicas { image: Arc::clone(topic), partitions });
        } else {
            table.remove(&topic.name);
        }
    }

    /// Whether this broker has the partition's log, also under another name.
    fn has_data(&self, topic: &TopicImage, partition: &TopicPartition) -> bool {
        self.logs.get(partition).is_some()
            || self.logs.has_set_aside(Some(topic.id), partition)
            || self.logs.keeps_deleted(topic.id, partition.partition)
    }

    /// Gives a partition a new role. After an error its log stays, and the next image tries again.
    fn with_role(&self, partition: Arc<Partition>, topic: &TopicImage, role: Role) -> Replica {
        let changed = fork::set_divergent_aside(&self.logs, partition.log(), topic)
            .and_then(|()| self.change_role(&partition, role).map_err(|error| errors::of_append(&error)));
        match changed {
            Ok(()) => Replica::Serving(partition),
            Err(error) => {
                tracing::error!(partition = %partition.topic_partition(), %error, "the partition could not change its role");
                partition.retire();
                self.assignments.post(Assignment::none(&partition));
                Replica::Failed(error)
            }
        }
    }

    /// Starts to lead a partition after its log has got back the records that it lacked. Returns whether this
    /// broker leads. It does not if the role has changed since `epoch`.
    pub fn lead_after_repair(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
    ) -> Result<bool, AppendError> {
        let _applied = self.applied.lock();
        let role = Role::clone(&partition.role());
        if role.leader != self.me || role.leader_epoch != epoch || partition.is_retired() {
            return Ok(false);
        }
        if role.settings.takes_copies() {
            partition.log().set_complete();
        } else {
            partition.log().lead_when_complete(epoch)?;
        }
        partition.set_role(role);
        Ok(true)
    }

    /// Call this when a follower begins to follow. Returns whether this broker led from a log that lacks
    /// records of the follower ([`Partition::resign`]). Then the partition has no leader until the records
    /// are copied. Records that this broker has appended in their place were never committed, and are cut
    /// off.
    pub fn resign_if_incomplete(
        &self,
        partition: &Arc<Partition>,
        follower: &FollowersLog,
    ) -> Result<bool, AppendError> {
        let _applied = self.applied.lock();
        let role = Role::clone(&partition.role());
        let log = partition.log();
        if role.leader != self.me || !log.may_lead() || !partition.resign(follower) {
            return Ok(false);
        }
        let begun = log.begin_epoch(role.leader_epoch, LogMode::Following);
        if begun.is_ok() {
            log.mark_end_missing(follower.committed);
        }
        partition.set_role(role);
        begun.map(|_| true)
    }

    /// Sets aside a copy of the committed records that the log is about to cut off, because the leader does
    /// not have them. The copy gets a topic id of its own: the id of the partition's topic with every bit
    /// inverted. So the copies of several replicas get the same id. Blocks for file I/O.
    pub fn keep_committed(
        &self,
        partition: &Partition,
        leaders: (LeaderEpoch, Offset),
    ) -> Result<(), ReadError> {
        let Some(from) = partition.log().cuts_committed(leaders) else { return Ok(()) };
        let image = Arc::clone(&self.applied.lock());
        let (name, id) = (partition.topic_partition(), partition.topic_id());
        // With the lowest version, the copy never replaces data of the topic itself.
        let topic = known_topic(&image, name, Some(id));
        let topic = topic.map(|topic| KnownTopic { known_at: MetadataVersion(0), internal: false, ..topic });
        self.logs.set_records_aside(partition.log(), from, TopicId(id.0.map(|byte| !byte)), topic)
    }

    /// Gives a partition a new role. Before anyone sees the role, appends of the old role have ended, and
    /// later ones are refused.
    fn change_role(&self, partition: &Arc<Partition>, role: Role) -> Result<(), AppendError> {
        let before = Arc::clone(&partition.role());
        if *before == role {
            return Ok(());
        }
        // The leader has added a new replica to the ISR, and so confirmed its end. An unclean election proves
        // nothing.
        let has_arrived = before.is_arriving(self.me) && role.isr.contains(&self.me);
        if has_arrived && !role.may_follow_unclean_election(&before) {
            partition.log().confirm_end();
        }
        self.fence(partition.log(), &role)?;
        let follows = |role: &Role| (role.leader, role.leader_epoch, role.adding.contains(&self.me));
        let moved = follows(&before) != follows(&role);
        partition.set_role(role);
        if moved {
            self.assignments.post(Assignment::of(partition, self.me));
        }
        Ok(())
    }

    fn fence(&self, log: &Log, role: &Role) -> Result<(), AppendError> {
        // The metadata went back in time. A follower of a leader with an older epoch would cut off records
        // that were committed since.
        if let Some(newest) = log.latest_epoch()
            && newest > role.leader_epoch
            && role.leader != BrokerId::NONE
        {
            return Err(AppendError::StaleEpoch { current: newest, found: role.leader_epoch });
        }
        // If the log lacks its end, this broker follows first: it copies records of earlier leaders from
        // other replicas, and leads after that. A single replica has nobody to copy from.
        if role.replicas.len() == 1 {
            log.confirm_end();
        }
        // Only an unclean election or a lost disk leaves a leader without the records that were uploaded.
        if let Some(tier) =
            role.tier.as_deref().filter(|tier| role.leader == self.me && !continues_tier(log, tier))
        {
            log.mark_end_missing(tier.end);
        }
        let leads = role.leader == self.me && log.may_lead() && !role.settings.takes_copies();
        let mode = if leads { LogMode::Leading } else { LogMode::Following };
        log.begin_epoch(role.leader_epoch, mode)?;
        if planted(Bug::TruncateToHighWatermark) && mode == LogMode::Following {
            // If this fails, the log stays correct and the planted bug has no effect.
            let _ = log.truncate_to(log.high_watermark(), role.leader_epoch);
        }
        Ok(())
    }

    /// Opens logs, creates those that are new, and serves their partitions.
    fn open_missing(&self, mut table: Table, missing: &[MissingReplica], clock: &ClusterClock) {
        for some in missing.chunks(CREATE_AT_ONCE) {
            let wanted: Vec<NewLog> = some.iter().map(MissingReplica::log).collect();
            let known: Vec<bool> =
                wanted.iter().map(|wanted| self.logs.get(&wanted.partition).is_some()).collect();
            let logs = self.logs.get_or_create_many(&wanted, || self.arrivals(), clock.steady());
            let mut opened_replicas: BTreeMap<&TopicName, Vec<(PartitionId, Replica)>> = BTreeMap::new();
            for (((missing, wanted), log), is_known) in some.iter().zip(wanted).zip(logs).zip(known) {
                let opened = log.map_err(|error| errors::of_open(&error));
                if let Ok(log) = &opened
                    && !is_known
                    && !missing.is_new()
                {
                    log.require_confirmation();
                }
                let replica = match opened.and_then(|log| self.serve(missing, wanted, log)) {
                    Ok(partition) => Replica::Serving(partition),
                    Err(error) => {
                        // Log an error only once for as long as it stays the same.
                        if missing.failed.as_ref() != Some(&error) {
                            tracing::error!(topic = %missing.topic.name, partition = %missing.index, %error, "partition could not be opened");
                        }
                        Replica::Failed(error)
                    }
                };
                opened_replicas.entry(&missing.topic.name).or_default().push((missing.index, replica));
            }
            for (topic, replicas) in opened_replicas {
                table.set(topic, replicas);
            }
            self.table.store(Arc::new(table.clone()));
        }
    }

    fn serve(
        &self,
        missing: &MissingReplica,
        wanted: NewLog,
        log: Arc<Log>,
    ) -> Result<Arc<Partition>, ApiError> {
        let topic = &missing.topic;
        let state = topic.partition(missing.index).ok_or_else(|| {
            errors::internal("a partition that does not exist was opened", &wanted.partition)
        })?;
        // A log that was found on disk may have been opened with an older configuration.
        log.update_config(wanted.config);
        // Every replica begins there by itself, so that none in the ISR is below the leader's start.
        let first_mirrored = || topic.unpromoted_mirror()?.first_offset(missing.index);
        if let Some(first) = topic.first_restored_offset(missing.index).or_else(first_mirrored)
            && log.log_end_offset() < first
        {
            let begun = log.truncate_fully_and_start_at(first, state.leader_epoch);
            begun.map_err(|error| errors::of_read(&error, first))?;
        }
        fork::set_divergent_aside(&self.logs, &log, topic)?;
        let role = Role::of(state, &TopicSettings::of(topic));
        self.fence(&log, &role).map_err(|error| errors::of_append(&error))?;
        tracing::debug!(
            partition = %wanted.partition, end = %log.log_end_offset(), is_confirmed = !log.is_unconfirmed(),
            leader = %state.leader, leader_epoch = %state.leader_epoch, partition_epoch = %state.partition_epoch, isr = ?state.isr,
            "partition opened"
        );
        let partition = Partition::new(wanted.partition, topic.id, self.me, log, role, self.tracing.clone());
        partition.obey_holds(&self.holds);
        self.tier.iter().for_each(|tier| partition.tier().set_broker(tier));
        self.assignments.post(Assignment::of(&partition, self.me));
        Ok(partition)
    }

    fn remove(&self, gone: &[Arc<Partition>], image: &MetadataImage, before: &MetadataImage) {
        // First stop all uses of the partitions, then delete the files.
        for partition in gone {
            partition.retire();
            self.assignments.post(Assignment::none(partition));
        }
        let mut names = Vec::new();
        for partition in gone {
            let (name, id) = (partition.topic_partition(), partition.topic_id());
            if image.must_set_aside(id) {
                self.set_aside(name, known_topic(before, name, Some(id)));
            } else {
                names.push(name.clone());
            }
        }
        self.delete_logs(&names, image);
    }

    /// Deletes logs. Those of topics that can be undeleted are kept under another name.
    fn delete_logs(&self, names: &[TopicPartition], image: &MetadataImage) {
        if names.is_empty() {
            return;
        }
        let kept = names.iter().filter_map(|name| deleted::log_to_keep(image, self.logs.get(name)?, self.me));
        self.logs.keep_deleted(&Vec::from_iter(kept));
        for (name, deleted) in names.iter().zip(self.logs.delete_many(names)) {
            match deleted {
                Ok(_) => tracing::info!(partition = %name, "partition removed"),
                Err(error) => tracing::warn!(partition = %name, %error, "partition could not be removed"),
            }
        }
    }
}

impl MissingReplica {
    /// Whether the partition has not changed since it was created. Otherwise other replicas may have records.
    /// This broker may have had them too, before its disk was replaced by an older copy.
    fn is_new(&self) -> bool {
        self.topic.partition(self.index).is_none_or(|state| {
            // A restored or mirrored partition begins above the epochs of its records.
            let is_first_epoch = state.leader_epoch == LeaderEpoch(0)
                || self.topic.is_restoring()
                || self.topic.mirror.is_some();
            is_first_epoch && state.partition_epoch == PartitionEpoch(0)
        })
    }

    fn log(&self) -> NewLog {
        NewLog {
            partition: TopicPartition::new(self.topic.name.clone(), self.index),
            topic_id: (!planted(Bug::TopicKnownByName)).then_some(self.topic.id),
            config: log_config(&self.topic),
            has_backlog: !self.is_new(),
        }
    }
}

/// The topics that have a log that could not be opened.
fn topics_with_failed_logs(table: &Table, image: &MetadataImage) -> Vec<Arc<TopicImage>> {
    table.failed().filter_map(|name| image.topic(name.as_str()).cloned()).collect()
}
