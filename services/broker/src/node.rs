//! The state that all request handlers of one broker share.

use crate::access::{AccessControl, Passwords};
use crate::byte_budget::ByteBudget;
use crate::config::BrokerConfig;
use crate::controller::ControllerLink;
use crate::coordinator::CoordinatorStreams;
use crate::flush_times::FlushTimes;
use crate::forward::Peers;
use crate::member_streams::MemberStreams;
use crate::produce::fence::SeenLeases;
use crate::producer_ids::ProducerIds;
use crate::stopping::Stopping;
use crate::transaction::marker_counts::MarkerCounts;
use crate::transaction::producers::TransactionalProducers;
use crate::warnings::OtherCertificates;
use std::sync::Arc;
use std::time::Duration;
use thalweg_partition::Engine;
use thalweg_partition::upkeep::CleanerCounts;
use thalweg_runtime::Dialer;
use tokio::time::Instant;

/// How long to wait until this broker's metadata has the version that the controllers reported.
const METADATA_TIMEOUT: Duration = Duration::from_millis(500);

/// The parts of one broker.
pub struct Node {
    /// The broker's configuration.
    pub config: BrokerConfig,
    /// The partition engine: the replicas on this broker and their logs.
    pub engine: Arc<Engine>,
    /// Limits the bytes of produce requests that are appended and not yet acknowledged.
    pub in_flight: Arc<ByteBudget>,
    /// Limits the bytes of unary answers to Fetch, Poll and calls about groups.
    pub answers: Arc<ByteBudget>,
    /// Limits the bytes of incomplete messages on the public port.
    pub half_received: Arc<ByteBudget>,
    /// Limits the bytes of incomplete messages on the internal port.
    pub half_received_internal: Arc<ByteBudget>,
    /// How long the syncs of each log directory take.
    pub flushes: FlushTimes,
    /// The counters of each log cleaner.
    pub cleaners: Vec<Arc<CleanerCounts>>,
    /// The link to the controllers.
    pub controller: Arc<ControllerLink>,
    /// Who may do what on the port for clients.
    pub access: Arc<AccessControl>,
    /// Hashes and checks the passwords of users.
    pub passwords: Passwords,
    /// Opens connections to other services.
    pub dialer: Dialer,
    /// The connections to the other brokers.
    pub peers: Peers,
    /// The connections to the coordinators.
    pub coordinators: CoordinatorStreams,
    /// The members of consumer groups that have a Subscribe stream here.
    pub member_streams: MemberStreams,
    /// The newest lease epochs that coordinators have written with.
    pub leases: SeenLeases,
    /// Counts the markers that ended transactions.
    pub marker_counts: MarkerCounts,
    /// The producer ids that this broker hands out.
    pub producer_ids: ProducerIds,
    /// The transactional ids of the producers that write here.
    pub transactional_producers: TransactionalProducers,
    /// When the certificates of controllers and coordinators end.
    pub other_certificates: OtherCertificates,
}

impl Node {
    /// When a call must give up waiting. `deadline` is the time by which its answer must be sent, if it has a
    /// deadline.
    pub fn until(&self, deadline: Option<Instant>) -> Instant {
        let most = Instant::now() + self.config.intervals.metadata_wait;
        deadline.map_or(most, |deadline| most.min(deadline))
    }

    /// Waits until this broker's metadata is as new as that of the controllers was when this call began.
    /// Returns `false` if that cannot be confirmed. Takes at most two seconds, whatever the controllers do.
    pub async fn wait_for_current_metadata(&self) -> bool {
        match self.controller.current_version().await {
            Ok(Some(version)) => {
                let mut versions = self.engine.metadata.watch();
                let here = versions.wait_for(|here| *here >= version);
                matches!(tokio::time::timeout(METADATA_TIMEOUT, here).await, Ok(Ok(_)))
            }
            // The controllers have an older version that does not answer this question, as during an upgrade.
            // Answered heartbeats prove less. But without this fallback, no reader would ever learn that its
            // offset is beyond the end.
            Ok(None) => self.controller.is_confirmed(),
            Err(error) => {
                tracing::debug!(%error, "the controllers do not confirm the metadata");
                false
            }
        }
    }

    /// Watches the shutdown for one stream.
    pub fn stopping(&self) -> Stopping {
        Stopping::new(self.engine.shutdown.clone())
    }
}
