//! Compares a partition's objects with its manifest: finds the lost ones, and deletes the unused ones.

use super::BrokerTier;
use super::leader::Leader;
use super::task::StepError;
use super::work::{DELETING, SCANNING};
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_object_store::{Key, Listing, Manifest, TierError};
use thalweg_types::Offset;
use tokio::time::Instant;

/// The schedule of a leader's scans and deletions.
pub(super) struct Sweeps {
    scan_at: Instant,
    /// The objects that the last scan has found to be unused.
    unused: Vec<Key>,
    delete_at: Instant,
}

impl Sweeps {
    /// The first scan is early, because a new leader does not know which losses its predecessor has found.
    pub fn new(tier: &BrokerTier) -> Sweeps {
        let now = Instant::now();
        Sweeps { scan_at: now + tier.long_interval(), unused: Vec::new(), delete_at: now }
    }

    /// Schedules a scan for the objects that a commit has replaced.
    pub fn after_commit(&mut self, tier: &BrokerTier) {
        self.scan_at = self.scan_at.min(Instant::now() + tier.scan_interval());
    }

    /// Keeps all objects until the next scan.
    pub fn cancel_deletions(&mut self) {
        self.unused.clear();
    }
}

impl Leader<'_> {
    /// Deletes and scans if that is due, and reports the results.
    pub(super) async fn sweep(&mut self) {
        self.delete_unused().await;
        if Instant::now() < self.sweeps.scan_at {
            return;
        }
        let scanned = self.scan().await;
        let pause = if scanned.is_ok() { self.tier.idle_scan_interval() } else { self.tier.long_interval() };
        self.sweeps.scan_at = Instant::now() + pause;
        self.tier.report(SCANNING, &self.subject, &scanned);
    }

    async fn delete_unused(&mut self) {
        let tier = self.tier;
        if self.sweeps.unused.is_empty() {
            tier.forget_failure(DELETING, &self.subject);
            return;
        }
        if Instant::now() < self.sweeps.delete_at || !tier.may_delete() {
            return;
        }
        let _turn = tier.turn().await;
        if !tier.may_delete() {
            return;
        }
        let deleted = thalweg_object_store::delete(tier.objects(), self.sweeps.unused.clone()).await;
        tier.report(DELETING, &self.subject, &deleted);
        match deleted {
            Ok(()) => self.sweeps.unused.clear(),
            Err(_) => self.sweeps.delete_at = Instant::now() + tier.long_interval(),
        }
    }

    /// Lists the folders that the manifest depends on. Stores the manifest again if it is lost.
    async fn scan(&mut self) -> Result<(), StepError> {
        let tier = self.tier;
        let manifest = self.partition.manifest().await?;
        if manifest.id().is_none() || self.state().is_outdated {
            return Ok(());
        }
        let turn = tier.turn().await;
        let listing = Listing::of(tier.objects(), manifest.folder().clone()).await?;
        self.note_incomplete(&listing, &manifest);
        let is_stored = listing.has(&manifest) && self.is_intact(&manifest).await?;
        let checked = self.check_other_folders(&manifest).await;
        self.check_oldest_segment(&manifest).await;
        drop(turn);
        if is_stored {
            // After a loss of metadata, a replica may need later segments until they are uploaded again.
            let kept_from = if self.partition.uses_tier() { manifest.end() } else { Offset(i64::MAX) };
            self.sweeps.unused = listing.unused(&manifest, self.epoch, kept_from);
            // Readers need time to learn of the manifest.
            self.sweeps.delete_at = Instant::now() + tier.long_interval();
        } else {
            tracing::warn!(partition = self.subject, "the manifest is damaged or missing; storing it again");
            let mut again = Arc::unwrap_or_clone(manifest);
            again.forget_pages();
            self.commit(again, None).await?;
        }
        Ok(checked?)
    }

    fn note_incomplete(&self, listing: &Listing, manifest: &Manifest) {
        for id in listing.incomplete(manifest) {
            self.partition.tier().note_damage(id.clone());
        }
    }

    /// Checks whether the store has an undamaged copy of the manifest.
    async fn is_intact(&self, manifest: &Manifest) -> Result<bool, TierError> {
        let Some(id) = manifest.id() else { return Ok(false) };
        match Manifest::load(self.tier.objects(), manifest.folder().clone(), id).await {
            Ok(_) => Ok(true),
            Err(error) if error.is_loss() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Looks for the segments that a restored topic has taken over.
    async fn check_other_folders(&self, manifest: &Manifest) -> Result<(), TierError> {
        let mut folders = BTreeMap::new();
        for segment in manifest.segments() {
            folders.insert(segment.id.folder.as_str(), &segment.id.folder);
        }
        folders.remove(manifest.folder().as_str());
        for folder in folders.into_values() {
            let listing = Listing::of(self.tier.objects(), folder.clone()).await?;
            self.note_incomplete(&listing, manifest);
        }
        Ok(())
    }

    /// A listing also shows objects that are archived, or encrypted with a disabled key. The oldest segment
    /// is the first one that a lifecycle rule or an old key affects.
    async fn check_oldest_segment(&self, manifest: &Manifest) {
        if let Some(oldest) = manifest.segments().first()
            && oldest.check(self.tier.objects()).await.is_err()
        {
            self.partition.tier().note_failed_read(manifest.start());
        }
    }
}
