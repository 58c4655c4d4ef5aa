//! Gives the logs and the features their calls to the controllers.

use super::ControllerLink;
use std::ops::Range;
use std::time::Duration;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::local::{ControllerCalls, InternalTopic};
use thalweg_controller_client::Repeat;
use thalweg_metadata::Command;
use thalweg_metadata::backup::BackupChange;
use thalweg_metadata::mirror::MirrorCommand;
use thalweg_proto::v1;
use thalweg_types::access::AccessChange;
use thalweg_types::{BrokerId, MetadataVersion};

impl ControllerCalls for ControllerLink {
    fn current_version(&self) -> CallFuture<'_, MetadataVersion> {
        Box::pin(ControllerLink::current_version(self))
    }

    fn is_confirmed(&self) -> bool {
        ControllerLink::is_confirmed(self)
    }

    fn set_aside_data(&self, within: Duration) -> CallFuture<'_, v1::ListSetAsideResponse> {
        Box::pin(self.list_set_aside(v1::ListSetAsideRequest {}, within))
    }

    fn may_have_old_data(&self, within: Duration) -> CallFuture<'_, bool> {
        Box::pin(async move { Ok(self.describe_quorum(within).await?.may_have_old_data) })
    }

    fn create_internal_topic(
        &self,
        topic: InternalTopic,
        within: Duration,
    ) -> CallFuture<'_, MetadataVersion> {
        match topic {
            InternalTopic::Transactions => Box::pin(self.create_transactions_topic(within)),
            InternalTopic::Delayed => Box::pin(self.create_delayed_topic(within)),
            InternalTopic::Schemas { is_forced } => Box::pin(self.create_schemas_topic(is_forced, within)),
        }
    }

    fn change_backup(&self, change: BackupChange, within: Duration) -> CallFuture<'_, MetadataVersion> {
        Box::pin(self.propose(Command::Backup(change), Repeat::Safe, within))
    }

    fn change_access(&self, changes: Vec<AccessChange>, within: Duration) -> CallFuture<'_, MetadataVersion> {
        Box::pin(async move { ControllerLink::change_access(self, &changes, within).await })
    }

    fn change_mirror(&self, command: MirrorCommand, within: Duration) -> CallFuture<'_, MetadataVersion> {
        Box::pin(self.propose(Command::Mirror(command), Repeat::Safe, within))
    }

    fn allocate_producer_ids(&self, broker: BrokerId, within: Duration) -> CallFuture<'_, Range<i64>> {
        Box::pin(ControllerLink::allocate_producer_ids(self, broker, within))
    }
}
