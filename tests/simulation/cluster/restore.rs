//! Plans a restore from the simulated object store, without disturbing the run.

use super::Cluster;
use crate::checker::Restore;
use crate::run_state::{ORDERS, RESULTS, number};
use crate::workload::transactions::GROUP as COPIERS;
use std::sync::Arc;
use std::time::Duration;
use thalweg_object_store::offsets_plan::{self, Choice, SourceTopic};
use thalweg_object_store::topics::{self, SavedTopic};
use thalweg_object_store::{Folder, Listing, ObjectStore, TierError, TierReader};
use thalweg_types::PartitionId;

impl Cluster {
    /// Returns what a new cluster would get of the topics with transactions. `None` without a store.
    pub fn plan_restore(&self, at: Duration) -> Option<Restore> {
        let objects = self.store.as_ref()?.objects();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().ok()?;
        // Before its first manifest, a partition can have an incomplete upload. A restore refuses that.
        let restore = runtime.block_on(plan(objects, at)).ok()?;
        tracing::info!(target: "thalweg_simulation", ?restore, "a restore is planned");
        Some(restore)
    }
}

async fn plan(objects: Arc<dyn ObjectStore>, at: Duration) -> Result<Restore, TierError> {
    let reader = TierReader::new(Arc::clone(&objects), 256 << 20);
    let store = &*objects;
    let mut restore = Restore { at, ..Restore::default() };
    let Some(owner) = topics::owners(store).await?.pop() else { return Ok(restore) };
    let mut described = 0;
    for id in topics::topics_of(store, &owner).await? {
        let Ok((saved, _)) = SavedTopic::load(store, &owner, id).await else { continue };
        let name = saved.name.as_str();
        if name != ORDERS.name && name != RESULTS.name {
            continue;
        }
        described += 1;
        let partition = |index| number(name, index).expect("these topics never grow");
        let mut manifests = Vec::new();
        for index in 0..saved.ends.len() as i32 {
            let folder = Folder::new(&owner, id, PartitionId(index)).expect("the store has this folder");
            let listing = Listing::of(store, folder).await?;
            let manifest = listing.newest(store, &reader).await?;
            restore.ends.insert(partition(index), manifest.end().get());
            manifests.push(manifest);
        }
        let source = SourceTopic { id, saved: &saved, manifests: &manifests };
        let plan = offsets_plan::plan(store, &reader, &owner, &[source], Choice::default()).await?;
        for topic in plan.topics.iter().filter(|topic| !topic.is_unchecked) {
            let offsets = topic.groups.get(COPIERS).into_iter().flat_map(|group| &group.offsets);
            restore.offsets.extend(offsets.map(|saved| (partition(saved.partition), saved.offset)));
        }
    }
    Ok(if described == 2 { restore } else { Restore::default() })
}
