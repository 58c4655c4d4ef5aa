//! Which brokers report that they are in sync. Kubernetes evicts a pod only while enough others are ready.

use super::MetadataImage;
use thalweg_types::BrokerId;

/// With two pods that are not ready, a budget of one allows no eviction, not even of one of the two.
const MAX_REPORTED: usize = 2;

impl MetadataImage {
    /// Whether a broker reports that it is in sync: it is active, and in the ISR of each of its partitions that
    /// has a leader.
    ///
    /// Only the lagging brokers with the lowest ids report that they lag, and never all active brokers. A
    /// Service sends clients to ready pods alone, so some must stay ready even if every broker lags somewhere.
    pub fn reports_in_sync(&self, broker: BrokerId) -> bool {
        let active = || self.active_brokers().map(|active| active.id);
        let reported = MAX_REPORTED.min(active().count().saturating_sub(1));
        let mut lagging = active().filter(|id| self.counts().of(*id).lagging > 0).take(reported);
        active().any(|id| id == broker) && !lagging.any(|id| id == broker)
    }
}
