//! A replica's view of the records of its partition in the object store.

use super::BrokerTier;
use super::skip::SkipRequest;
use crate::replicas::Partition;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use thalweg_log::Log;
use thalweg_object_store::{Folder, Manifest, SegmentId, TierError};
use thalweg_proto::ApiError;
use thalweg_types::tier::{ManifestId, TierState};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, Timestamp};
use tokio::sync::mpsc;
use tokio::time::Instant;

/// The most damaged segments that a partition remembers. It finds the others again later.
const MAX_DAMAGED: usize = 1_000;

/// The tiering state of one replica: its loaded manifest and its damaged segments.
#[derive(Debug, Default)]
pub(crate) struct ReplicaTier {
    broker: OnceLock<Arc<BrokerTier>>,
    /// Boxed, because most partitions have no records in the store.
    known: Mutex<Option<Box<Known>>>,
}

#[derive(Debug, Default)]
struct Known {
    /// A committed manifest. It may not be the newest.
    manifest: Option<Arc<Manifest>>,
    loading: Option<(ManifestId, Loading)>,
    /// Segments whose objects are damaged or missing.
    damaged: Vec<SegmentId>,
    /// The offset of a read that has failed, and has not been repeated with success.
    failed_read: Option<Offset>,
    /// Since when readers have waited for the leader to find and commit a manifest.
    awaited_since: Option<Instant>,
    /// Sends requests to the replica's task.
    task: Option<mpsc::Sender<SkipRequest>>,
}

type Loading = Shared<BoxFuture<'static, Result<Arc<Manifest>, TierError>>>;

/// How far the uploads of a partition are behind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct UploadLag {
    /// The size of the segments that are not uploaded, with the active one.
    pub bytes: u64,
    /// How long ago the oldest closed one of them was last written, in milliseconds.
    pub millis: u64,
}

impl ReplicaTier {
    pub fn set_broker(&self, tier: &Arc<BrokerTier>) {
        self.broker.get_or_init(|| Arc::clone(tier));
    }

    /// The state that all replicas of this broker share.
    pub fn broker(&self) -> Result<&Arc<BrokerTier>, TierError> {
        self.broker.get().ok_or_else(|| {
            TierError::Unavailable("this broker was started without --object-store".to_owned())
        })
    }

    /// The manifest that was loaded last.
    pub fn loaded(&self) -> Option<Arc<Manifest>> {
        self.known.lock().as_ref()?.manifest.clone()
    }

    /// Keeps a committed manifest, unless a later one is here.
    pub(super) fn keep(&self, manifest: Arc<Manifest>) {
        let mut known = self.known.lock();
        let known = known.get_or_insert_default();
        if known.manifest.as_ref().is_none_or(|before| before.id() < manifest.id()) {
            known
                .damaged
                .retain(|id| manifest.segments_from(id.base).iter().take(2).any(|segment| segment.id == *id));
            known.manifest = Some(manifest);
            known.awaited_since = None;
        }
    }

    /// Notes that a reader needs a newer manifest. Returns when the first reader has needed it.
    pub fn note_awaited_manifest(&self) -> Instant {
        *self.known.lock().get_or_insert_default().awaited_since.get_or_insert_with(Instant::now)
    }

    pub(super) fn set_task(&self, task: mpsc::Sender<SkipRequest>) {
        self.known.lock().get_or_insert_default().task = Some(task);
    }

    /// `None` until the replica's task has started.
    pub(super) fn task(&self) -> Option<mpsc::Sender<SkipRequest>> {
        self.known.lock().as_ref()?.task.clone()
    }

    /// Lets the replica's task repeat a read until it succeeds, and report its failures.
    pub fn note_failed_read(&self, offset: Offset) {
        self.known.lock().get_or_insert_default().failed_read.get_or_insert(offset);
    }

    pub(super) fn failed_read(&self) -> Option<Offset> {
        self.known.lock().as_ref()?.failed_read
    }

    pub(super) fn forget_failed_read(&self) {
        self.known.lock().get_or_insert_default().failed_read = None;
    }

    /// Lets the leader repair a segment whose objects are damaged or missing.
    pub fn note_damage(&self, id: SegmentId) {
        let mut known = self.known.lock();
        let damaged = &mut known.get_or_insert_default().damaged;
        if damaged.len() < MAX_DAMAGED && !damaged.contains(&id) {
            damaged.push(id);
        }
    }

    /// The segments whose objects were found to be damaged or missing.
    pub(super) fn damaged(&self) -> Vec<SegmentId> {
        self.known.lock().as_ref().map(|known| known.damaged.clone()).unwrap_or_default()
    }

    /// Forgets the damage of a segment that can be read again.
    pub(super) fn forget_damage(&self, id: &SegmentId) {
        self.known.lock().iter_mut().for_each(|known| known.damaged.retain(|other| other != id));
    }
}

impl Partition {
    /// The committed state of the records in the object store.
    pub fn tier_state(&self) -> Option<TierState> {
        self.role().tier.as_deref().copied()
    }

    /// The first offset of the partition, in the object store or on the disk.
    pub fn log_start(&self) -> Offset {
        // In this order: the disk loses records only after the metadata has their copies.
        let local = self.log().log_start_offset();
        match self.role().tier.as_deref() {
            Some(tier) if tier.may_have_records() => tier.start,
            Some(tier) => tier.start.max(local),
            None => local,
        }
    }

    /// The size of the partition on the disk and in the object store. A record that is in both counts once.
    pub fn total_bytes(&self) -> u64 {
        match self.tier_state() {
            // After a change of the leader, the uploaded records can end inside one of this replica's segments.
            Some(tier) if tier.has_records() => tier.bytes + self.log().estimate_bytes_from(tier.end),
            _ => self.log().size_bytes(),
        }
    }

    /// Whether [`log_start`](Partition::log_start) may be too low, because metadata was lost.
    pub fn is_log_start_unknown(&self) -> bool {
        self.tier_state().is_some_and(|tier| tier.is_outdated && tier.start < self.log().log_start_offset())
    }

    /// Whether the partition uploads its records, or has some in the object store.
    pub fn uses_tier(&self) -> bool {
        let role = self.role();
        role.settings.tier_mode.is_enabled() || role.tier.as_ref().is_some_and(|tier| tier.may_have_records())
    }

    /// Whether records on the disk or in the object store are known to be damaged or missing.
    pub fn has_damaged_records(&self) -> bool {
        !self.log().damaged().is_empty() || !self.tier().damaged().is_empty()
    }

    /// The gaps that lost segments have left among these offsets, for a reader that has just passed them.
    pub fn lost_offsets(&self, passed: Range<Offset>) -> Vec<Range<Offset>> {
        if passed.start >= self.log().log_start_offset() {
            return Vec::new();
        }
        self.tier().loaded().map_or_else(Vec::new, |manifest| manifest.gaps(passed))
    }

    /// Like [`Log::age_at`], also for the records in the store if their manifest is loaded.
    pub fn age_at(&self, offset: Offset, now: Timestamp) -> i64 {
        let manifest = self.tier().loaded().filter(|_| offset < self.log().log_start_offset());
        match manifest.as_ref().and_then(|manifest| manifest.segments_from(offset).first()) {
            Some(uploaded) => now.millis_since(uploaded.last_written).max(0),
            None => self.log().age_at(offset, now),
        }
    }

    /// How far the uploads are behind. `None` without `remote.storage.enable`.
    pub fn upload_lag(&self, now: Timestamp) -> Option<UploadLag> {
        self.role().settings.tier_mode.is_enabled().then_some(())?;
        let log = self.log();
        let from = self.tier_state().map_or(Offset::ZERO, |tier| tier.end).max(log.log_start_offset());
        let millis = log
            .next_closed(from, now)
            .map_or(0, |next| now.millis_since(next.last_written).max(0).unsigned_abs());
        Some(UploadLag { bytes: log.bytes_from(from), millis })
    }

    /// Like [`Log::epoch_end_offset`], also for the records in the store if their manifest is loaded.
    pub fn epoch_end_offset(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let log = self.log();
        let Some(older) = self.manifest_before_log() else {
            return log.epoch_end_offset(epoch);
        };
        let (end, local, mut all) = (log.log_end_offset(), log.epochs(), older.epochs().clone());
        local.entries().iter().for_each(|entry| _ = all.assign(entry.epoch, entry.start));
        all.end_offset_for(epoch, end)
    }

    /// Checks that [`epoch_end_offset`](Partition::epoch_end_offset) knows where an epoch ends. Without the manifest, it
    /// would name the first offset on the disk for an epoch that has ended in the store.
    ///
    /// Errors: `LEADER_NOT_AVAILABLE`. The download of the manifest has then begun.
    pub fn check_epoch_known(self: &Arc<Self>, epoch: LeaderEpoch) -> Result<(), ApiError> {
        let log = self.log();
        let has_ended_in_store = self.tier_state().is_some_and(|tier| {
            tier.has_records() && tier.start < log.log_start_offset() && epoch < tier.last_epoch
        });
        let is_on_disk = || log.epochs().entries().first().is_some_and(|first| first.epoch <= epoch);
        if !has_ended_in_store || is_on_disk() || self.manifest_before_log().is_some() {
            return Ok(());
        }
        let _ = self.manifest().now_or_never();
        let message = format!(
            "the leader epochs of {} are being read from the object store; retry",
            self.topic_partition()
        );
        Err(ApiError::new(ErrorCode::LeaderNotAvailable, message))
    }

    /// The loaded manifest, if it reaches the first record on the disk.
    fn manifest_before_log(&self) -> Option<Arc<Manifest>> {
        self.tier().loaded().filter(|older| older.end() >= self.log().log_start_offset())
    }

    /// Like [`Log::epoch_of_record`], also for the records in the store if their manifest is loaded.
    pub fn epoch_of_record(&self, offset: Offset) -> Option<LeaderEpoch> {
        let in_tier = || self.tier().loaded().filter(|older| offset < older.end())?.epochs().epoch_at(offset);
        self.log().epoch_of_record(offset).or_else(in_tier)
    }

    /// The partition's folder in the store.
    pub(super) fn folder(&self, tier: &BrokerTier) -> Folder {
        Folder::new(tier.owner(), self.topic_id(), self.topic_partition().partition)
            .expect("a cluster's id is short, and not empty")
    }

    /// The committed manifest, or a later one. If the future is dropped, the download goes on for the next call.
    pub(crate) async fn manifest(self: &Arc<Self>) -> Result<Arc<Manifest>, TierError> {
        let (tier, state) = (self.tier().broker()?, self.tier_state().unwrap_or(TierState::EMPTY));
        let Some(id) = state.manifest else {
            return Ok(Arc::new(Manifest::new(self.folder(tier), state.start)));
        };
        let loading = {
            let mut known = self.tier().known.lock();
            let known = known.get_or_insert_default();
            match (&known.manifest, &known.loading) {
                (Some(manifest), _) if manifest.id() >= Some(id) => return Ok(Arc::clone(manifest)),
                (_, Some((of, loading))) if *of == id => loading.clone(),
                _ => known.loading.insert((id, self.begin_loading(Arc::clone(tier), id))).1.clone(),
            }
        };
        loading.await
    }

    fn begin_loading(self: &Arc<Self>, tier: Arc<BrokerTier>, id: ManifestId) -> Loading {
        let partition = Arc::clone(self);
        let task = tokio::spawn(async move {
            let loaded = Manifest::load(tier.objects(), partition.folder(&tier), id).await.map(Arc::new);
            loaded.iter().for_each(|manifest| partition.tier().keep(Arc::clone(manifest)));
            partition
                .tier()
                .known
                .lock()
                .iter_mut()
                .for_each(|known| _ = known.loading.take_if(|(of, _)| *of == id));
            loaded
        });
        task.map(|done| done.unwrap_or_else(|error| Err(TierError::Unavailable(error.to_string()))))
            .boxed()
            .shared()
    }
}

/// Whether a log continues the records in the store: it reaches their end, and has the same last record.
pub(crate) fn continues_tier(log: &Log, tier: &TierState) -> bool {
    let is_comparable = tier.has_records() && tier.last_epoch > LeaderEpoch::NONE;
    let own = is_comparable.then(|| log.epoch_of_record(Offset(tier.end.get() - 1))).flatten();
    log.log_end_offset() >= tier.end && own.is_none_or(|own| own == tier.last_epoch)
}
