//! [`Leader`]: what the leader of a partition does with the object store. It does one thing at a time, so it never
//! deletes what it is about to commit.

use super::BrokerTier;
use super::repair::LostSegment;
use super::sweep::Sweeps;
use super::task::{StepError, TierContext};
use super::work::{OF_LEADER, REPAIRING};
use crate::replicas::Partition;
use crate::topic_settings::TierMode;
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_metadata::tier::TierChange;
use thalweg_object_store::Manifest;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::tier::{ManifestId, TierState};
use thalweg_types::{LeaderEpoch, Offset, Retriable};

/// The leader of a partition in one epoch.
pub(super) struct Leader<'a> {
    pub context: &'a TierContext,
    pub tier: &'a BrokerTier,
    pub partition: &'a Arc<Partition>,
    pub epoch: LeaderEpoch,
    /// The highest number of a manifest that was seen in the folder.
    pub last_number: u64,
    /// The partition's name in reports.
    pub subject: String,
    pub sweeps: Sweeps,
    /// The segments that could not be repaired, by their first offset.
    pub lost: BTreeMap<Offset, LostSegment>,
}

impl<'a> Leader<'a> {
    pub fn new(
        context: &'a TierContext,
        tier: &'a BrokerTier,
        partition: &'a Arc<Partition>,
        epoch: LeaderEpoch,
    ) -> Self {
        Leader {
            context,
            tier,
            partition,
            epoch,
            last_number: 0,
            subject: partition.topic_partition().to_string(),
            sweeps: Sweeps::new(tier),
            lost: BTreeMap::new(),
        }
    }

    /// Ends this leader's reports. The next leader makes its own.
    pub fn resign(mut self) {
        self.lost.clear();
        self.report_losses();
        for work in OF_LEADER {
            self.tier.forget_failure(work, &self.subject);
        }
    }

    /// The committed state.
    pub fn state(&self) -> TierState {
        self.partition.tier_state().unwrap_or(TierState::EMPTY)
    }

    /// Does what is due. Returns whether more can be uploaded at once, or the error that prevents uploads.
    /// Repairs and sweeps report their own failures.
    pub async fn step(&mut self) -> Result<bool, StepError> {
        if !self.partition.uses_tier() && self.state().manifest.is_none() {
            return Ok(false);
        }
        if planted(Bug::SweepAfterRestore) && self.state().is_outdated && self.state().manifest.is_none() {
            thalweg_object_store::topics::purge(
                self.tier.objects(),
                self.tier.owner(),
                self.partition.topic_id(),
            )
            .await?;
        }
        self.prepare().await?;
        let repaired = self.repair().await;
        self.tier.report(REPAIRING, &self.subject, &repaired);
        self.sweep().await;
        if self.partition.role().settings.tier_mode != TierMode::Uploading || self.state().is_outdated {
            return Ok(false);
        }
        let manifest = self.partition.manifest().await?;
        self.upload(&manifest).await
    }

    /// Returns a committed manifest that has no deleted records, and reaches to the records on the disk.
    pub async fn prepare(&mut self) -> Result<Arc<Manifest>, StepError> {
        let mut manifest = self.current_manifest().await?;
        let mode = self.partition.role().settings.tier_mode;
        if mode == TierMode::Deleting && self.state().has_records() {
            let start = self.partition.log().log_start_offset().max(self.state().start);
            manifest = self.commit(Manifest::new(manifest.folder().clone(), start), None).await?;
        }
        if manifest.start() < self.state().start {
            manifest = self.commit(Manifest::clone(&manifest), None).await?;
        }
        self.close_gap(manifest).await
    }

    /// Stores a manifest and commits it. `last_epoch` replaces what it says about its last record.
    pub async fn commit(
        &mut self,
        mut manifest: Manifest,
        last_epoch: Option<LeaderEpoch>,
    ) -> Result<Arc<Manifest>, StepError> {
        let before = self.state();
        manifest.raise_start(before.start);
        let number = self.last_number.max(before.manifest.map_or(0, |id| id.number)).saturating_add(1);
        let id = ManifestId { number, leader_epoch: self.epoch, attempt: rand::random() };
        let manifest = Arc::new(manifest.store(self.tier.objects(), id).await?);
        let mut state = manifest.state();
        let as_before = (state.end == before.end && before.has_records()).then_some(before.last_epoch);
        state.last_epoch = last_epoch.or(as_before).unwrap_or(state.last_epoch);
        // Go on until the outcome is known. A later sweep would delete the objects of a commit that is still under way.
        loop {
            let by = self.context.leader(self.partition, self.epoch)?;
            let Err(error) =
                (self.context.propose)(TierChange::Commit { by, replaces: before.manifest, state }).await
            else {
                break;
            };
            let leads = self.partition.leading().is_some_and(|role| role.leader_epoch == self.epoch);
            if error.retriable() == Retriable::No || !leads {
                return Err(error.into());
            }
            tokio::time::sleep(self.tier.interval()).await;
        }
        self.partition.tier().keep(Arc::clone(&manifest));
        self.sweeps.after_commit(self.tier);
        Ok(manifest)
    }
}
