//! Abstracts over brokers and coordinators: both register, send heartbeats and are fenced.

use std::fmt::{Debug, Display};
use thalweg_metadata::command::{BrokerRef, CoordinatorRef};
use thalweg_metadata::{Command, MetadataImage};
use thalweg_types::{BrokerEpoch, BrokerId, CoordinatorEpoch, CoordinatorId};

/// A kind of process that the leader fences when it stops sending heartbeats.
pub trait ProcessKind: Sized + Send + Sync + 'static {
    /// The process id. It stays the same after a restart.
    type Id: Copy + Ord + Debug + Display + Send + Sync;
    /// The epoch of the registration. Each start of the process gets a new one.
    type Epoch: Copy + Ord + Debug + Display + Send + Sync;

    /// The name in messages and logs.
    const NAME: &'static str;
    /// The request field that contains the process id.
    const ID_FIELD: &'static str;

    /// The members that are not fenced.
    fn alive(image: &MetadataImage) -> impl Iterator<Item = Incarnation<Self>>;
    /// The command that fences a process.
    fn fencing(of: Incarnation<Self>) -> Command;
}

/// One run of a process: its id and epoch.
pub type Incarnation<K> = (<K as ProcessKind>::Id, <K as ProcessKind>::Epoch);

/// Brokers.
pub enum Brokers {}

/// Coordinators.
pub enum Coordinators {}

// === impl Brokers ===

impl ProcessKind for Brokers {
    type Id = BrokerId;
    type Epoch = BrokerEpoch;

    const NAME: &'static str = "broker";
    const ID_FIELD: &'static str = "broker_id";

    fn alive(image: &MetadataImage) -> impl Iterator<Item = Incarnation<Self>> {
        image.brokers().filter(|broker| !broker.fenced).map(|broker| (broker.id, broker.epoch))
    }

    fn fencing((id, epoch): Incarnation<Self>) -> Command {
        Command::FenceBroker(BrokerRef { id, epoch })
    }
}

// === impl Coordinators ===

impl ProcessKind for Coordinators {
    type Id = CoordinatorId;
    type Epoch = CoordinatorEpoch;

    const NAME: &'static str = "coordinator";
    const ID_FIELD: &'static str = "coordinator_id";

    fn alive(image: &MetadataImage) -> impl Iterator<Item = Incarnation<Self>> {
        image.coordinators().filter(|one| !one.fenced).map(|one| (one.id, one.epoch))
    }

    fn fencing((id, epoch): Incarnation<Self>) -> Command {
        Command::FenceCoordinator(CoordinatorRef { id, epoch })
    }
}
