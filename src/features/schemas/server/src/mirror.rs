//! Takes the schemas of a mirror's source.

use crate::Schemas;
use crate::replica::Snapshot;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::Caller;
use thalweg_schema_rules::{Registry, SourceRegistry};

impl Schemas {
    /// Makes this registry agree with the source's. Returns what cannot be copied.
    pub fn mirror<'a>(&'a self, caller: &'a Caller, source: SourceRegistry) -> CallFuture<'a, Vec<String>> {
        Box::pin(async move {
            let plan = move |base: &Snapshot| base.registry.mirror(&source);
            self.write_in_parts(&self.replica, caller, plan).await
        })
    }

    /// Whether a mirror still copies the schemas of another cluster.
    pub(crate) fn has_source(&self) -> bool {
        let image = self.context.metadata.snapshot();
        image.mirrors().iter().any(|(_, mirror)| mirror.spec.copies_schemas && !mirror.is_promoted)
    }

    /// Keeps new schemas from getting the ids that a source may have used after its last copy.
    pub fn skip_uncopied_ids<'a>(&'a self, caller: &'a Caller) -> CallFuture<'a, ()> {
        Box::pin(async move {
            let last = if self.exists() {
                self.replica.current(caller).await?.registry.highest_possible_id()
            } else {
                Registry::default().highest_possible_id()
            };
            self.skip_ids(caller, last).await
        })
    }
}
