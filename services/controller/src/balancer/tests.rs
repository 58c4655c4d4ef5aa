//! Tests of the times and the moves that the balancer remembers, and a Raft group without a network.

use super::*;
use crate::quorum::ProposeResult;
use crate::state_machine::MetadataStateMachine;
use std::cell::{Cell, RefCell};
use std::time::Duration;
use thalweg_metadata::balance::StuckDrain;
use thalweg_metadata::command::{
    AlterPartition, BrokerRef, CreateTopic, InitCluster, PartitionMove, PlacementSpec, ReassignPartitions,
    RegisterBroker,
};
use thalweg_metadata::{Command, PartitionImage, Response, codec};
use thalweg_raft::StateMachine;
use thalweg_types::feature_level::FEATURE_LEVEL;
use thalweg_types::{ClusterId, MetadataVersion, PartitionId, TopicId, TopicName};
use tokio::time::advance;

pub const GIB: u64 = 1 << 30;
pub const AT: TopicIdPartition = TopicIdPartition { topic: TopicId([7; 16]), partition: PartitionId(0) };

fn named() -> TopicPartition {
    TopicPartition::new(TopicName::new("a").unwrap(), AT.partition)
}

/// A Raft group that can refuse some commands at first.
pub struct Group {
    machine: RefCell<MetadataStateMachine>,
    version: Cell<u64>,
    pub published: Arc<Published>,
    pub balancer: Arc<Balancer>,
    pub refusals: Cell<usize>,
}

impl Group {
    /// Three active brokers, and topic `a` with one partition on the first two.
    pub fn new() -> Group {
        let published = Published::new(None);
        let limits = BalanceLimits { automatic: false, ..BalanceLimits::default() };
        let group = Group {
            machine: RefCell::new(MetadataStateMachine::new(published.clone())),
            version: Cell::new(0),
            balancer: Balancer::new(published.clone(), Reports::default(), limits),
            published,
            refusals: Cell::new(0),
        };
        let cluster_id = ClusterId("x".into());
        group.run(&Command::InitCluster(InitCluster { cluster_id, feature_level: FEATURE_LEVEL }));
        for id in 1..=3 {
            group.run(&Command::RegisterBroker(RegisterBroker {
                id: BrokerId(id),
                cluster_id: None,
                incarnation: [id as u8; 16],
                endpoint: "b:1".parse().unwrap(),
                internal_endpoint: "b:2".parse().unwrap(),
                rack: None,
                log_dirs: vec![format!("disk-of-{id}")],
                clean_shutdown_epoch: None,
                damaged: false,
                requires_access: false,
                kafka_endpoints: Vec::new(),
            }));
            group.run(&Command::UnfenceBroker(group.broker(id)));
        }
        group.run(&Command::CreateTopic(CreateTopic {
            name: named().topic,
            id: AT.topic,
            placement: PlacementSpec::Explicit(vec![vec![BrokerId(1), BrokerId(2)]]),
            overrides: Default::default(),
            seed: 1,
            internal: false,
        }));
        group
    }

    pub fn run(&self, command: &Command) -> Response {
        self.version.set(self.version.get() + 1);
        let encoded = codec::encode_command(command).unwrap();
        self.machine.borrow_mut().apply(self.version.get(), &encoded).unwrap()
    }

    pub async fn propose(&self, command: Command) -> ProposeResult {
        if let Some(left) = self.refusals.get().checked_sub(1) {
            self.refusals.set(left);
            return Err(ApiError::new(ErrorCode::RequestTimedOut, "nobody agrees"));
        }
        let response = self.run(&command);
        Ok((MetadataVersion(self.version.get()), response))
    }

    pub fn broker(&self, id: i32) -> BrokerRef {
        let epoch = self.published.image().broker(BrokerId(id)).unwrap().epoch;
        BrokerRef { id: BrokerId(id), epoch }
    }

    pub fn partition(&self) -> PartitionImage {
        self.published.image().partition(&named()).unwrap().as_ref().clone()
    }

    pub fn in_sync(&self, isr: &[i32]) {
        let now = self.partition();
        self.run(&Command::AlterPartition(AlterPartition {
            broker: self.broker(now.leader.get()),
            topic_id: AT.topic,
            partition: AT.partition,
            leader_epoch: now.leader_epoch,
            partition_epoch: now.partition_epoch,
            isr: isr.iter().map(|id| self.broker(*id)).collect(),
        }));
    }

    pub fn reassign(&self, replicas: &[i32]) {
        let replicas = Some(replicas.iter().copied().map(BrokerId).collect());
        let moves = vec![PartitionMove { partition: named(), replicas }];
        self.run(&Command::ReassignPartitions(ReassignPartitions { moves }));
    }

    /// Reports a disk of 100 GiB, and the size and the log end of the broker's replica.
    pub fn report(&self, id: i32, free_bytes: u64, replica: Option<(u64, i64)>) {
        let replica = replica.map(|(local_bytes, log_end)| wire::ReplicaLoad {
            topic_id: AT.topic.0.to_vec().into(),
            local_bytes,
            log_end,
            ..Default::default()
        });
        let report = wire::LoadReport {
            directories: vec![wire::DirectoryLoad { capacity_bytes: 100 * GIB, free_bytes }],
            replicas: replica.into_iter().collect(),
            others: None,
        };
        self.balancer.note_report(BrokerId(id), self.broker(id).epoch, &report);
    }

    fn view(&self) -> View {
        self.balancer.view(Instant::now().into_std())
    }

    /// Starts a user's move of the replica on broker 2 to broker 3.
    fn move_manually(&self) {
        let view = self.view();
        let to = [BrokerId(1), BrokerId(3)];
        let (at, change) = Move::of(&view.image, &view.reports, &named(), &to, Cause::Manual).unwrap();
        self.reassign(&[1, 3]);
        self.balancer.note_move(at, change);
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_report_counts_as_missing() {
    let group = Group::new();
    group.report(1, GIB, None);
    group.report(2, GIB, None);
    group.run(&Command::FenceBroker(group.broker(2)));
    assert_eq!(group.view().reports.keys().collect::<Vec<_>>(), [&BrokerId(1)]);
    advance(Duration::from_secs(31)).await;
    assert!(group.view().loads.brokers.values().all(|load| load.usage.is_none()));
}

#[tokio::test(start_paused = true)]
async fn a_move_progresses_only_while_its_new_replica_grows() {
    let group = Group::new();
    group.move_manually();
    let idle_after = async |log_end: Option<i64>| {
        advance(Duration::from_secs(40)).await;
        if let Some(log_end) = log_end {
            group.report(3, 90 * GIB, Some((GIB, log_end)));
        }
        let view = group.view();
        (view.now - view.loads.progressed[&AT]).as_secs()
    };
    assert_eq!(idle_after(Some(5)).await, 0);
    assert_eq!(idle_after(Some(5)).await, 40);
    assert_eq!(idle_after(Some(6)).await, 0);
    assert_eq!(idle_after(None).await, 0, "a broker without reports may be copying");
    group.run(&Command::FenceBroker(group.broker(3)));
    assert_eq!(idle_after(None).await, 40);
}

#[tokio::test(start_paused = true)]
async fn a_move_shows_its_size_and_is_remembered_after_its_end() {
    let group = Group::new();
    group.report(1, 50 * GIB, Some((10 * GIB, 100)));
    group.report(3, 88 * GIB, Some((2 * GIB, 20)));
    group.move_manually();
    let running = group.balancer.running_moves();
    assert_eq!((running[0].size_bytes, running[0].copied_bytes), (10 * GIB, 2 * GIB));
    group.in_sync(&[1, 2, 3]);
    group.view();
    assert!(group.balancer.running_moves().is_empty());
    assert_eq!(group.balancer.ended_moves()[0].reason(), v1::MoveReason::Manual);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_holds_the_moves_that_it_finds() {
    let group = Group::new();
    group.reassign(&[1, 3]);
    group.view();
    group.in_sync(&[1, 2, 3]);
    assert!(group.view().loads.assigned.contains_key(&AT));
}

#[tokio::test(start_paused = true)]
async fn a_manual_move_is_held_from_its_end_on() {
    let group = Group::new();
    let rest = BalanceLimits::default().rest;
    group.move_manually();
    advance(rest * 2).await;
    group.in_sync(&[1, 2, 3]);
    assert!(group.view().loads.assigned.contains_key(&AT));
    advance(rest / 2).await;
    assert!(group.view().loads.assigned.contains_key(&AT));
    advance(rest).await;
    assert!(group.view().loads.assigned.is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_obstacles_of_a_cancelled_drain_vanish_before_the_next_plan() {
    // Broker 1 was draining at the time of the plan, and is not any more.
    let group = Group::new();
    let stuck = StuckDrain { nowhere_to_go: 1, ..StuckDrain::default() };
    let plan = Plan {
        stuck_drains: BTreeMap::from([(BrokerId(1), stuck)]),
        obstacles: vec![Obstacle::NoRoom(BrokerId(2))],
        ..Plan::default()
    };
    group.balancer.note_plan(&plan, false);
    let brokers = Vec::from_iter(group.balancer.obstacles().into_iter().map(|one| one.broker_id));
    assert_eq!(brokers, [Some(2)]);
}
