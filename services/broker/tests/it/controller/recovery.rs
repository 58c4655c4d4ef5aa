//! Fake controllers that lose metadata, and recover it from the brokers' reports.

use super::FakeController;
use thalweg_metadata::command::{
    BeginLeadership, BeginRecovery, ElectRecovered, RecoveredPartition, Recovery,
};
use thalweg_metadata::{Command, LeadershipId, MetadataImage};
use thalweg_proto::internal::v1 as internal;
use thalweg_types::{BrokerId, LeaderEpoch, MetadataVersion, PartitionId, TopicId};
use tonic::Status;

impl FakeController {
    /// Restores all controllers from a copy, and begins a leadership with that id.
    pub fn restore(&self, copy: MetadataImage, leadership: u8) {
        *self.state.lock().unwrap() = copy;
        self.commands.send_replace(Vec::new());
        self.begin_leadership(leadership);
    }

    /// Begins a leadership with that id.
    pub fn begin_leadership(&self, id: u8) {
        let id = LeadershipId([id; 16]);
        self.propose(Command::BeginLeadership(BeginLeadership { id })).unwrap();
    }

    /// Elects the replica of the only broker, whatever its log contains.
    pub(super) fn take_report(
        &self,
        request: internal::ReportDataRequest,
    ) -> Result<internal::ReportDataResponse, Status> {
        if let Some(outdated) = &request.outdated {
            self.answer(Command::Recovery(Recovery::Begin(BeginRecovery {
                outdated: MetadataVersion(outdated.version),
                parted: MetadataVersion(outdated.parted_at),
                skip_producer_ids: 0,
                configs: Vec::new(),
            })))?;
        }
        let elect = |held: &internal::HeldReplica| RecoveredPartition {
            topic_id: TopicId(held.topic_id.as_ref().try_into().unwrap()),
            partition: PartitionId(held.partition),
            leader: BrokerId(request.broker_id),
            leader_epoch: LeaderEpoch(held.newest_epoch + 1_000),
            may_lack_records: false,
        };
        let partitions: Vec<_> = request.replicas.iter().filter(|held| held.has_log).map(elect).collect();
        if !partitions.is_empty() {
            self.answer(Command::Recovery(Recovery::Elect(ElectRecovered { partitions })))?;
        }
        self.reports.lock().unwrap().push(request);
        Ok(internal::ReportDataResponse {
            metadata_version: self.image().version().get(),
            ..Default::default()
        })
    }
}
