//! [`Groups`]: what consumer groups need.

use crate::byte_budget::ByteBudget;
use crate::config::BrokerConfig;
use crate::coordinator::Coordinators;
use crate::forward::Forwarder;
use crate::group::member_streams::MemberStreams;
use crate::group::watches::Watches;
use crate::transaction::Transactions;
use std::sync::Arc;
use thalweg_partition::Engine;

/// What consumer groups need.
pub struct Groups {
    /// The broker's configuration.
    pub config: Arc<BrokerConfig>,
    /// The partition engine.
    pub engine: Arc<Engine>,
    /// Limits the bytes of answers.
    pub answers: Arc<ByteBudget>,
    /// The calls to the coordinators.
    pub coordinators: Arc<Coordinators>,
    /// The transactions.
    pub transactions: Arc<Transactions>,
    /// Reads from the leaders of partitions.
    pub forwarder: Arc<Forwarder>,
    /// The members that have a Subscribe stream here.
    pub member_streams: MemberStreams,
    /// The watched partitions of members that poll.
    pub watches: Arc<Watches>,
}
