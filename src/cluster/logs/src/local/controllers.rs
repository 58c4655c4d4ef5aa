//! [`ControllerCalls`]: the calls to the controllers that the logs and the features make.

use crate::CallFuture;
use std::ops::Range;
use std::time::Duration;
use thalweg_metadata::backup::BackupChange;
use thalweg_metadata::mirror::MirrorCommand;
use thalweg_proto::v1;
use thalweg_types::access::AccessChange;
use thalweg_types::{BrokerId, MetadataVersion};

/// A broker's calls to the controllers. `within` is the timeout of a call.
pub trait ControllerCalls: Send + Sync {
    /// The metadata version at some time after this call began, confirmed by a majority of the controllers.
    fn current_version(&self) -> CallFuture<'_, MetadataVersion>;

    /// Whether the controllers have answered the last heartbeat, and count this broker as alive.
    fn is_confirmed(&self) -> bool;

    /// The data that all brokers have set aside.
    fn set_aside_data(&self, within: Duration) -> CallFuture<'_, v1::ListSetAsideResponse>;

    /// Whether the controllers were given the cluster's id, as they are after all of them were lost.
    fn may_have_old_data(&self, within: Duration) -> CallFuture<'_, bool>;

    /// Creates an internal topic unless it exists. Returns a metadata version that has it.
    fn create_internal_topic(
        &self,
        topic: InternalTopic,
        within: Duration,
    ) -> CallFuture<'_, MetadataVersion>;

    /// Notes a restore point, or takes a step of a restore. Returns a metadata version that has the change.
    fn change_backup(&self, change: BackupChange, within: Duration) -> CallFuture<'_, MetadataVersion>;

    /// Changes the access data. Returns a metadata version that has the changes.
    fn change_access(&self, changes: Vec<AccessChange>, within: Duration) -> CallFuture<'_, MetadataVersion>;

    /// Changes a mirror or its topics. Returns a metadata version that has the change.
    fn change_mirror(&self, command: MirrorCommand, within: Duration) -> CallFuture<'_, MetadataVersion>;

    /// Allocates a block of producer ids for a broker.
    fn allocate_producer_ids(&self, broker: BrokerId, within: Duration) -> CallFuture<'_, Range<i64>>;
}

/// An internal topic that is created when it is first needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InternalTopic {
    /// `__transaction_state`.
    Transactions,
    /// `__delayed`.
    Delayed,
    /// `__schemas`.
    Schemas {
        /// Whether to create it although the controllers may have lost an earlier registry.
        is_forced: bool,
    },
}
