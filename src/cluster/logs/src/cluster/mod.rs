//! [`ClusterLogs`]: the logs of a real cluster, as one of its brokers reaches them.

mod calls;
mod for_features;

use crate::forward::by_key::SharedReads;
use crate::hooks::WriteHooks;
use crate::produce::Writes;
use crate::read::nearby::LeaderReads;
use crate::selection::Selector;
use crate::{BrokerContext, LocalBroker};
use parking_lot::Mutex;
use std::sync::Arc;

/// The logs of all partitions. A call is served by this broker's replica if possible, and is forwarded
/// otherwise.
///
/// Features use the trait [`Logs`](crate::Logs), and a [`Relay`](crate::relay::Relay) to follow partitions.
/// The methods of this type serve the broker's ports.
pub struct ClusterLogs {
    context: BrokerContext,
    pub(crate) local: Arc<LocalBroker>,
    pub(crate) writes: Arc<Writes>,
    /// The partitions whose nearest follower has refused a read a moment ago.
    pub(crate) leader_reads: Mutex<LeaderReads>,
    pub(crate) shared_reads: SharedReads,
    selector: Selector,
}

impl ClusterLogs {
    /// The logs as this broker reaches them. Starts no task.
    pub fn new(local: Arc<LocalBroker>, hooks: WriteHooks) -> ClusterLogs {
        let writes = Writes { local: Arc::clone(&local), hooks, leases: Default::default() };
        ClusterLogs {
            context: local.context.clone(),
            local,
            writes: Arc::new(writes),
            leader_reads: Mutex::default(),
            shared_reads: SharedReads::default(),
            selector: Selector::default(),
        }
    }

    /// The same logs, whose filters use this selector.
    pub fn with_selector(self, selector: Selector) -> ClusterLogs {
        ClusterLogs { selector, ..self }
    }

    /// Applies filters to records.
    pub fn selector(&self) -> &Selector {
        &self.selector
    }
}
