//! Finds the manifest of a partition if the metadata does not know it, or names one that is gone.

use super::continues_tier;
use super::leader::Leader;
use super::task::StepError;
use std::sync::Arc;
use thalweg_object_store::{Listing, Manifest, TierError};
use thalweg_types::Offset;
use thalweg_types::tier::TierState;

impl Leader<'_> {
    /// The committed manifest. If the store may have a better one, that is committed first.
    pub(super) async fn current_manifest(&mut self) -> Result<Arc<Manifest>, StepError> {
        let (state, local_start) = (self.state(), self.partition.log().log_start_offset());
        let has_gap = state.end < local_start && self.partition.uses_tier();
        let is_loaded = self.partition.tier().loaded().and_then(|loaded| loaded.id()) == state.manifest;
        let _turn = if is_loaded && !has_gap && !state.is_outdated { None } else { self.tier.turn().await };
        let committed = match self.partition.manifest().await {
            Ok(manifest) if !state.is_outdated && !has_gap => return Ok(manifest),
            Err(error) if !error.is_loss() => return Err(error.into()),
            committed => committed,
        };
        let listing = Listing::of(self.tier.objects(), self.partition.folder(self.tier)).await?;
        self.last_number = listing.manifests().next().map_or(0, |newest| newest.number);
        self.sweeps.cancel_deletions();
        let found = match (self.search(&listing, state, local_start).await?, committed) {
            (Some(found), _) => found,
            (None, _) if !state.has_records() || local_start <= state.start => {
                Manifest::new(self.partition.folder(self.tier), local_start.max(state.start))
            }
            // The gap is closed later.
            (None, Ok(committed)) if !state.is_outdated => return Ok(committed),
            (None, Ok(committed)) => Arc::unwrap_or_clone(committed),
            (None, Err(error)) => return Err(error.into()),
        };
        self.commit(found, None).await
    }

    /// The newest manifest that has all records before those on the disk. It is cut to what is needed or was committed,
    /// because the disk knows best what comes after that, unless the disk has less than the store.
    async fn search(
        &self,
        listing: &Listing,
        state: TierState,
        local_start: Offset,
    ) -> Result<Option<Manifest>, TierError> {
        let fit = |mut manifest: Manifest| {
            let log = self.partition.log();
            manifest.raise_start(state.start);
            // Disks were lost together with the metadata. The log begins again at the end of this manifest.
            let at = log.position();
            let before_end = manifest.epochs().epoch_at(Offset(at.log_end.get() - 1));
            let is_prefix = log.size_bytes() == 0
                || at
                    .last_epoch
                    .is_some_and(|own| own < self.epoch && before_end.is_none_or(|stored| stored == own));
            if state.is_outdated && is_prefix && manifest.end() > at.log_end {
                return Some(manifest);
            }
            if manifest.start() >= local_start.max(state.start.advance(1)) {
                // Retention has deleted all that the disk lacks.
                return Some(Manifest::new(manifest.folder().clone(), local_start));
            }
            (manifest.end() >= local_start).then_some(())?;
            [local_start.max(state.end), local_start].into_iter().find_map(|needed| {
                manifest.keep_below(needed);
                continues_tier(log, &manifest.state()).then(|| manifest.clone())
            })
        };
        let (objects, mut is_any_lost) = (self.tier.objects(), state.has_records());
        for id in Vec::from_iter(listing.manifests()) {
            match Manifest::load(objects, self.partition.folder(self.tier), id).await.map(fit) {
                Ok(Some(found)) => return Ok(Some(found)),
                Ok(None) => {}
                Err(error) if error.is_loss() => is_any_lost = true,
                Err(error) => return Err(error),
            }
        }
        if !is_any_lost || local_start <= state.start {
            return Ok(None);
        }
        Ok(listing.rebuild(objects, self.tier.reads(), state.start, local_start).await?.and_then(fit))
    }
}
