//! The part of the balancer's state that is in the metadata: its settings, users' choices of replicas, and the brokers
//! that new partitions avoid.

use crate::command::Response;
use crate::image::MetadataImage;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use thalweg_types::{BrokerId, PartitionId, TopicId};

/// The state that survives a change of the leading controller.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct BalancerState {
    /// Whether a user has paused the balancer. It then starts no move.
    pub paused: bool,
    /// The rate at which each broker copies the backlog of its replicas.
    pub throttle: Throttle,
    /// The brokers that are short of disk space. `apply` places new partitions, so it needs them in the metadata.
    pub short_of_space: BTreeMap<BrokerId, Shortage>,
    /// The partitions whose replicas a user has chosen recently. The leading controller decides when a choice ends.
    pub chosen: BTreeSet<(TopicId, PartitionId)>,
}

impl BalancerState {
    pub(crate) fn is_default(&self) -> bool {
        *self == BalancerState::default()
    }
}

/// The rate at which each broker copies the backlog of its replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Throttle {
    /// Each broker uses its own setting.
    #[default]
    OfBroker,
    /// No limit.
    Unlimited,
    /// This many bytes per second. Never 0.
    BytesPerSecond(u64),
}

impl Throttle {
    /// The limit in bytes per second for a broker whose own setting is `own`. `None`: no limit.
    pub fn rate(self, own: Option<u64>) -> Option<u64> {
        match self {
            Throttle::OfBroker => own,
            Throttle::Unlimited => None,
            Throttle::BytesPerSecond(rate) => Some(rate),
        }
    }
}

/// How short of disk space a broker is. A greater value is worse.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Shortage {
    /// The broker has too little room for new replicas, or is too slow for them.
    Low,
    /// The broker refuses records.
    Full,
}

/// See [`Command::Balancer`](crate::Command::Balancer).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BalancerChange {
    /// Changes the settings. `None` keeps a setting.
    Settings {
        /// See [`BalancerState::paused`].
        paused: Option<bool>,
        /// See [`BalancerState::throttle`].
        throttle: Option<Throttle>,
    },
    /// Replaces [`BalancerState::short_of_space`].
    ShortOfSpace(BTreeMap<BrokerId, Shortage>),
    /// Changes [`BalancerState::chosen`].
    Chosen {
        /// The partitions whose replicas a user has chosen.
        added: Vec<(TopicId, PartitionId)>,
        /// The partitions that the balancer may move again.
        removed: Vec<(TopicId, PartitionId)>,
    },
}

pub(crate) fn change(image: &mut MetadataImage, change: &BalancerChange) -> Response {
    let state = Arc::make_mut(&mut image.balancer);
    match change {
        BalancerChange::Settings { paused, throttle } => {
            state.paused = paused.unwrap_or(state.paused);
            state.throttle = throttle.unwrap_or(state.throttle);
        }
        BalancerChange::ShortOfSpace(brokers) => state.short_of_space.clone_from(brokers),
        BalancerChange::Chosen { added, removed } => {
            state.chosen.extend(added.iter().copied());
            for partition in removed {
                state.chosen.remove(partition);
            }
        }
    }
    Response::Done
}
