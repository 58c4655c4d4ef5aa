//! The metrics of a controller. The leading controller also reports the metrics of the cluster.

use crate::balancer::Balancer;
use crate::counters::Counters;
use crate::quorum::Quorum;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::balance::Reason;
use thalweg_raft::Role;
use thalweg_runtime::observe::{Family, MetricSource, Samples};
use thalweg_types::NodeId;
use tokio::time::Instant;

static ACTIVE: Family =
    Family::gauge("thalweg_controller_active", "1 on the controller that leads; one in the cluster.", &[]);
static TERM: Family = Family::gauge("thalweg_raft_term", "The Raft term.", &[]);
static COMMIT: Family = Family::gauge(
    "thalweg_raft_commit_index",
    "The last committed entry of the Raft log that is known here.",
    &[],
);
static APPLIED: Family =
    Family::gauge("thalweg_raft_applied_index", "The last entry of the Raft log that was applied here.", &[]);
static VOTERS: Family = Family::gauge("thalweg_raft_voters", "Voters of the Raft group.", &[]);
static HEARD: Family = Family::gauge(
    "thalweg_raft_voter_heard",
    "1 for each voter that answers the leading controller, 0 for one that does not. Only the leading controller tells it.",
    &["voter"],
);
static BROKERS: Family = Family::gauge(
    "thalweg_cluster_brokers",
    "Registered brokers. Only the leading controller tells it.",
    &["state"],
);
static COORDINATORS: Family = Family::gauge(
    "thalweg_cluster_coordinators",
    "Registered coordinators. Only the leading controller tells it.",
    &["state"],
);
static TOPICS: Family =
    Family::gauge("thalweg_cluster_topics", "Topics. Only the leading controller tells it.", &[]);
static PARTITIONS: Family =
    Family::gauge("thalweg_cluster_partitions", "Partitions. Only the leading controller tells it.", &[]);
static OFFLINE: Family = Family::gauge(
    "thalweg_offline_partitions",
    "Partitions that nobody leads. Only the leading controller tells it.",
    &[],
);
static UNSERVED: Family = Family::gauge(
    "thalweg_unserved_shards",
    "Shards of consumer groups that no coordinator has. Only the leading controller tells it.",
    &[],
);
static ELECTIONS: Family = Family::counter(
    "thalweg_leader_elections_total",
    "Leaders that partitions got while this controller led; the first leader of a new partition does not count.",
    &[],
);
static UNCLEAN: Family = Family::counter(
    "thalweg_unclean_leader_elections_total",
    "Those of them that may lack records which were acknowledged: nobody was left who had them all.",
    &[],
);
static COMMITS: Family = Family::histogram(
    "thalweg_raft_commit_duration_seconds",
    "How long commands took from being proposed here until a majority had them on disk and they were applied.",
    &[],
);
static APPLIES: Family = Family::histogram(
    "thalweg_raft_apply_duration_seconds",
    "How long committed commands took to be applied to the metadata here.",
    &[],
);
static QUEUE: Family = Family::gauge(
    "thalweg_raft_queue_length",
    "What waits for the Raft node: requests of this process, messages of other controllers.",
    &["queue"],
);
static AVAILABLE: Family = Family::gauge(
    "thalweg_controller_disk_available_bytes",
    "Bytes that can still be written where the metadata lies.",
    &[],
);
static STALLED: Family = Family::gauge(
    "thalweg_controller_balancer_stalled",
    "1 while the balancer cannot start or end a necessary move. Only the leading controller tells it.",
    &[],
);
static PAUSED: Family = Family::gauge(
    "thalweg_controller_balancer_paused",
    "1 while a user has paused the balancer. Only the leading controller tells it.",
    &[],
);
static MOVES: Family = Family::gauge(
    "thalweg_controller_balancer_moves",
    "Partitions whose replicas are being moved. Only the leading controller tells it.",
    &[],
);
static STARTED: Family = Family::counter(
    "thalweg_controller_balancer_moves_started_total",
    "Moves of replicas or preferred leaders that the balancer has started in this controller.",
    &["reason"],
);
static PLANS: Family = Family::histogram(
    "thalweg_controller_balancer_plan_duration_seconds",
    "How long the balancer took to compute a plan.",
    &[],
);

/// The metrics of a controller.
pub static FAMILIES: [&Family; 23] = [
    &ACTIVE,
    &TERM,
    &COMMIT,
    &APPLIED,
    &VOTERS,
    &HEARD,
    &BROKERS,
    &COORDINATORS,
    &TOPICS,
    &PARTITIONS,
    &OFFLINE,
    &UNSERVED,
    &ELECTIONS,
    &UNCLEAN,
    &COMMITS,
    &APPLIES,
    &QUEUE,
    &AVAILABLE,
    &STALLED,
    &PAUSED,
    &MOVES,
    &STARTED,
    &PLANS,
];

pub(crate) struct ControllerSource {
    pub(crate) quorum: Quorum,
    pub(crate) balancer: Arc<Balancer>,
}

impl MetricSource for ControllerSource {
    fn collect(&self, samples: &mut Samples<'_>) {
        let status = self.quorum.status().borrow().clone();
        let leads = status.role == Role::Leader && status.serving;
        samples.count(&ACTIVE, &[], leads.into());
        samples.count(&TERM, &[], status.term);
        samples.count(&COMMIT, &[], status.commit);
        samples.count(&APPLIED, &[], status.applied);
        samples.count(&VOTERS, &[], status.voters.len() as u64);
        let queued = self.quorum.queued();
        samples.count(&QUEUE, &["requests"], queued.requests as u64);
        samples.count(&QUEUE, &["messages"], queued.messages as u64);
        if let Some(bytes) = self.quorum.disk().available(Instant::now()) {
            samples.count(&AVAILABLE, &[], bytes);
        }
        collect_counters(&self.quorum.published().counters, samples);
        let started = self.balancer.started_moves();
        // A series that began with the first move would hide that move from `increase`.
        for reason in Reason::NAMES {
            samples.count(&STARTED, &[reason], started.get(reason).copied().unwrap_or(0));
        }
        if leads {
            samples.count(&STALLED, &[], u64::from(!self.balancer.obstacles().is_empty()));
            collect_voters(&self.quorum.published().counters, &status.voters, samples);
            cluster(&self.quorum.published().image(), samples);
        }
    }
}

fn collect_voters(counters: &Counters, voters: &[NodeId], samples: &mut Samples<'_>) {
    for voter in voters {
        if let Some(is_silent) = counters.is_silent(*voter) {
            samples.count(&HEARD, &[&voter.to_string()], u64::from(!is_silent));
        }
    }
}

fn collect_counters(counters: &Counters, samples: &mut Samples<'_>) {
    samples.count(&ELECTIONS, &[], counters.elections.load(Ordering::Relaxed));
    samples.count(&UNCLEAN, &[], counters.unclean.load(Ordering::Relaxed));
    samples.histogram(&COMMITS, &[], counters.commits.snapshot());
    samples.histogram(&APPLIES, &[], counters.applies.snapshot());
    samples.histogram(&PLANS, &[], counters.plans.snapshot());
}

fn cluster(image: &Arc<MetadataImage>, samples: &mut Samples<'_>) {
    let count = |active: bool| image.brokers().filter(|broker| broker.is_active() == active).count() as u64;
    samples.count(&BROKERS, &["active"], count(true));
    samples.count(&BROKERS, &["fenced"], count(false));
    let count = |active: bool| image.coordinators().filter(|one| one.is_active() == active).count() as u64;
    samples.count(&COORDINATORS, &["active"], count(true));
    samples.count(&COORDINATORS, &["fenced"], count(false));
    samples.count(&TOPICS, &[], image.topics().len() as u64);
    samples.count(&PARTITIONS, &[], image.partition_count() as u64);
    samples.count(&OFFLINE, &[], image.counts().offline as u64);
    samples.count(&PAUSED, &[], image.balancer().paused.into());
    samples.count(&MOVES, &[], image.counts().reassigning as u64);
    samples.count(
        &UNSERVED,
        &[],
        image.leases().filter(|(_, lease)| lease.coordinator.is_none()).count() as u64,
    );
}
