//! The background tasks of the leading controller. Each task consists of pure functions over the image and a loop
//! that calls them. All tasks end with the leadership.

mod addresses;
mod balance;
mod fencing;
pub mod internal_topics;
mod preferred_leaders;
mod purge_topics;
mod slow_brokers;
mod unreachable_leaders;
mod unregister_coordinators;
mod voter_health;

use crate::balancer::Balancer;
use crate::config::ControllerConfig;
use crate::peers::Peers;
use crate::process_kind::{Brokers, Coordinators};
use crate::producer_ids;
use crate::quorum::Quorum;
use crate::recovery::Recoveries;
use crate::reports::Reports;
use crate::service::features::founding_level;
use crate::service::{Features, Voters};
use crate::session_tracker::SessionTracker;
use crate::sessions::SessionTimeouts;
use data_encoding::HEXLOWER;
use internal_topics::{InternalTopic, TopicsOnDemand};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use thalweg_metadata::Command;
use thalweg_metadata::command::InitCluster;
use thalweg_raft::RaftStatus;
use thalweg_runtime::Shutdown;
use thalweg_types::ClusterId;
use tokio::sync::watch;

/// Pause before a command that the group did not accept is proposed again.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The background tasks of a controller, with their dependencies.
pub struct BackgroundTasks {
    quorum: Quorum,
    peers: Arc<Peers>,
    brokers: SessionTracker<Brokers>,
    coordinators: SessionTracker<Coordinators>,
    reports: Reports,
    balancer: Arc<Balancer>,
    voters: Voters,
    features: Arc<Features>,
    recoveries: Recoveries,
    on_demand: TopicsOnDemand,
    config: ControllerConfig,
}

impl BackgroundTasks {
    /// The background tasks of this controller. They run whenever it leads.
    #[allow(
        clippy::too_many_arguments,
        reason = "each is a different thing, and the only caller has them at hand"
    )]
    pub fn new(
        quorum: Quorum,
        peers: Arc<Peers>,
        brokers: SessionTracker<Brokers>,
        coordinators: SessionTracker<Coordinators>,
        reports: Reports,
        balancer: Arc<Balancer>,
        voters: Voters,
        features: Arc<Features>,
        recoveries: Recoveries,
        on_demand: TopicsOnDemand,
        config: ControllerConfig,
    ) -> BackgroundTasks {
        BackgroundTasks {
            quorum,
            peers,
            brokers,
            coordinators,
            reports,
            balancer,
            voters,
            features,
            recoveries,
            on_demand,
            config,
        }
    }

    /// Runs until the controller stops.
    pub async fn run(self, shutdown: Shutdown) -> Result<(), Infallible> {
        let mut status = self.quorum.status();
        // Whether the cluster has had a leader since this process started.
        let had_leader = AtomicBool::new(false);
        loop {
            let leads = |status: &RaftStatus| {
                let follows = status.leader.is_some_and(|leader| leader != status.node_id);
                had_leader.fetch_or(follows, Ordering::Relaxed);
                status.serving
            };
            tokio::select! {
                () = shutdown.triggered() => return Ok(()),
                node_ended = wait_until(&mut status, leads) => if node_ended {
                    // The Raft node has ended. Its own task reports why.
                    shutdown.triggered().await;
                    return Ok(());
                },
            }
            tracing::info!(term = status.borrow().term, "this controller leads the cluster");
            tokio::select! {
                () = shutdown.triggered() => return Ok(()),
                _ = wait_until(&mut status, |status| !status.serving) => {}
                () = self.lead(&had_leader) => {}
            }
            // The next leadership starts all sessions again.
            self.brokers.clear();
            self.coordinators.clear();
            self.recoveries.clear();
            self.reports.clear();
            self.balancer.clear();
        }
    }

    async fn lead(&self, had_leader: &AtomicBool) {
        self.found().await;
        let grace = self.config.session_grace;
        let brokers = SessionTimeouts { session: self.config.broker_session, grace };
        let coordinators = SessionTimeouts { session: self.config.coordinator_session, grace };
        // Fencing does not wait for the feature level: an old process blocks the raise until it is fenced.
        tokio::join!(
            fencing::run(&self.brokers, brokers),
            fencing::run(&self.coordinators, coordinators),
            self.run_at_serving_level(had_leader),
        );
    }

    /// Raises the feature level to the one at which clients are served, and then runs the tasks that need it.
    async fn run_at_serving_level(&self, had_leader: &AtomicBool) {
        self.features.raise_to_serving_level().await;
        while !had_leader.load(Ordering::Relaxed) {
            match producer_ids::skip_after_start(&self.quorum).await {
                Ok(()) => had_leader.store(true, Ordering::Relaxed),
                Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
            }
        }
        let offsets_topic = InternalTopic::offsets(&self.config);
        let may_have_old_data = self.config.cluster_id.is_some();
        tokio::join!(
            balance::run(&self.quorum, &self.reports, &self.balancer),
            slow_brokers::run(&self.quorum, &self.reports, self.config.broker_session),
            unregister_coordinators::run(&self.quorum, self.config.coordinator_forget_after),
            purge_topics::run(&self.quorum, self.config.deleted_topic_retention),
            offsets_topic.run(&self.quorum, &self.recoveries, may_have_old_data),
            self.on_demand.transactions.run(&self.quorum, &self.recoveries, may_have_old_data),
            self.on_demand.schemas.run(&self.quorum, &self.recoveries, may_have_old_data),
            self.on_demand.delayed.run(&self.quorum, &self.recoveries, may_have_old_data),
            addresses::run(&self.quorum, &self.peers, &self.voters),
            unreachable_leaders::run(&self.quorum, &self.reports),
            voter_health::run(&self.quorum, &self.voters),
            preferred_leaders::run(
                &self.quorum,
                &self.reports,
                self.config.leader_balance_interval,
                self.config.leader_imbalance_percent
            ),
        );
    }

    /// Gives a new cluster its id: the configured one, or a random one. If another leader has already set an
    /// id, that one stays.
    async fn found(&self) {
        while self.quorum.published().image().cluster_id().is_none() {
            let drawn = HEXLOWER.encode(&rand::random::<[u8; 16]>());
            let known = self.quorum.published().cluster_id().cloned();
            let cluster_id = known.or_else(|| self.config.cluster_id.clone());
            let cluster_id = cluster_id.unwrap_or_else(|| ClusterId(drawn.into()));
            let voters = self.quorum.status().borrow().voters.clone();
            let heard = voters.iter().filter_map(|voter| self.peers.levels(*voter));
            let init = InitCluster { cluster_id: cluster_id.clone(), feature_level: founding_level(heard) };
            match self.quorum.propose(&Command::InitCluster(init)).await {
                Ok(_) => tracing::info!(cluster = %cluster_id, "cluster founded"),
                Err(error) => {
                    tracing::warn!(cluster = %cluster_id, %error, "the cluster could not be founded; retrying");
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        }
    }
}

/// Waits until the status meets a condition. Returns `true` if the Raft node has ended instead.
async fn wait_until(
    status: &mut watch::Receiver<RaftStatus>,
    holds: impl FnMut(&RaftStatus) -> bool,
) -> bool {
    status.wait_for(holds).await.is_err()
}
