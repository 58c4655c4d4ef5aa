//! What brokers report about themselves with their heartbeats.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::successors::{BrokerReport, BrokerReports};
use thalweg_proto::internal::v1 as wire;
use thalweg_types::limits::MAX_BROKERS;
use thalweg_types::{BrokerEpoch, BrokerId};

/// The latest report of each broker. It is not part of the metadata: a new leader has received all reports
/// after one heartbeat interval.
#[derive(Debug, Clone, Default)]
pub struct Reports {
    latest: Arc<Mutex<BTreeMap<BrokerId, (BrokerEpoch, BrokerReport)>>>,
}

impl Reports {
    /// Stores the report of a registered broker.
    pub fn note(&self, id: BrokerId, epoch: BrokerEpoch, report: &wire::BrokerReport) {
        let unreachable = report.unreachable_broker_ids.iter().take(MAX_BROKERS);
        let report = BrokerReport {
            has_full_disk: report.has_full_disk,
            unreachable: unreachable.copied().map(BrokerId).collect(),
            stalled: Duration::from_millis(report.stalled_ms.into()),
        };
        let before = self.latest.lock().insert(id, (epoch, report.clone()));
        let before = before.map(|(_, before)| before).unwrap_or_default();
        if before.has_full_disk != report.has_full_disk || before.unreachable != report.unreachable {
            tracing::info!(broker = %id, full_disk = report.has_full_disk, unreachable = ?report.unreachable, "a broker reports");
        }
    }

    /// The reports of the brokers that are registered and not fenced in `image`. Ignores reports of earlier
    /// registrations.
    pub fn of(&self, image: &MetadataImage) -> BrokerReports {
        let is_current = |id: BrokerId, epoch: BrokerEpoch| {
            image.broker(id).is_some_and(|broker| broker.epoch == epoch && !broker.fenced)
        };
        let latest = self.latest.lock();
        let current = latest.iter().filter(|(id, (epoch, _))| is_current(**id, *epoch));
        current.map(|(id, (_, report))| (*id, report.clone())).collect()
    }

    /// Drops all reports, because this controller does not lead.
    pub fn clear(&self) {
        self.latest.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_metadata::command::{BrokerRef, InitCluster, RegisterBroker};
    use thalweg_metadata::{Command, apply};
    use thalweg_types::feature_level::FEATURE_LEVEL;
    use thalweg_types::{ClusterId, MetadataVersion};

    #[test]
    fn a_report_counts_only_for_the_current_registration() {
        let mut image = MetadataImage::new();
        let mut run = |command: Command| {
            let version = MetadataVersion(image.version().get() + 1);
            apply(&mut image, version, &command).unwrap();
            image.clone()
        };
        let cluster_id = ClusterId("x".into());
        run(Command::InitCluster(InitCluster { cluster_id, feature_level: FEATURE_LEVEL }));
        let registered = run(Command::RegisterBroker(RegisterBroker {
            id: BrokerId(1),
            cluster_id: None,
            incarnation: [1; 16],
            endpoint: "b:1".parse().unwrap(),
            internal_endpoint: "b:2".parse().unwrap(),
            rack: None,
            log_dirs: vec!["d".to_owned()],
            clean_shutdown_epoch: None,
            damaged: false,
            requires_access: false,
            kafka_endpoints: Vec::new(),
        }));
        let broker = BrokerRef { id: BrokerId(1), epoch: registered.broker(BrokerId(1)).unwrap().epoch };
        let alive = run(Command::UnfenceBroker(broker));
        let reports = Reports::default();
        let note = |epoch, has_full_disk| {
            let report = wire::BrokerReport { has_full_disk, ..Default::default() };
            reports.note(BrokerId(1), BrokerEpoch(epoch), &report);
        };
        note(broker.epoch.get(), true);
        assert!(!reports.of(&alive).is_empty());
        assert!(reports.of(&registered).is_empty(), "it is fenced");
        note(broker.epoch.get() - 1, true);
        assert!(reports.of(&alive).is_empty(), "that was another process");
        note(broker.epoch.get(), false);
        assert!(reports.of(&alive).is_empty(), "it is well again");
    }
}
