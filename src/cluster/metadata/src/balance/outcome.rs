//! The planner's output: moves with their reasons, and the obstacles to other moves.

use super::History;
use crate::command::PartitionMove;
use std::collections::BTreeMap;
use std::fmt;
use thalweg_types::{BrokerId, TopicPartition};

/// The result of [`plan`](super::plan).
#[derive(Debug, Clone, Default)]
pub struct Plan {
    /// The moves to start now, in addition to those in progress. They fit into one `ReassignPartitions`
    /// command, and no partition occurs twice.
    pub moves: Vec<Move>,
    /// The problems that moves cannot solve at the moment, except for those of drains.
    pub obstacles: Vec<Obstacle>,
    /// The draining brokers with replicas that cannot leave. Replicas that only wait for their turn do not
    /// count.
    pub stuck_drains: BTreeMap<BrokerId, StuckDrain>,
    /// Whether moves are missing, because a broker's first report should arrive soon.
    pub awaits_reports: bool,
    /// The input for the next plan.
    pub history: History,
}

/// New replicas for one partition, or a new order of its replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    /// The partition.
    pub partition: TopicPartition,
    /// The replicas after the move. The first one should lead as soon as it is in sync.
    pub replicas: Vec<BrokerId>,
    /// The reason for the move. If there are several, the most important one.
    pub reason: Reason,
    /// The estimated bytes to copy.
    pub bytes: u64,
}

impl From<&Move> for PartitionMove {
    fn from(planned: &Move) -> PartitionMove {
        PartitionMove { partition: planned.partition.clone(), replicas: Some(planned.replicas.clone()) }
    }
}

/// The reason for a move. The broker is the one that gives up a replica or a leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// An earlier move to the broker cannot finish.
    Redirect(BrokerId),
    /// The broker is being drained.
    Drain(BrokerId),
    /// The broker has been down for too long.
    Repair(BrokerId),
    /// The broker's disks are nearly full.
    DiskSpace(BrokerId),
    /// The partition can be spread over more racks.
    Racks,
    /// The broker has more traffic than others.
    Traffic(BrokerId),
    /// The broker stores more bytes than others.
    Bytes(BrokerId),
    /// The broker has more replicas than others.
    ReplicaCount(BrokerId),
    /// The broker leads more partitions than others, in total or of this topic.
    LeaderCount(BrokerId),
}

impl Reason {
    /// All values of [`Reason::name`].
    pub const NAMES: [&str; 9] = [
        "redirect",
        "drain",
        "repair",
        "disk_space",
        "racks",
        "traffic",
        "bytes",
        "replica_count",
        "leader_count",
    ];

    /// A name for the label of a metric.
    pub fn name(&self) -> &'static str {
        match self {
            Reason::Redirect(_) => "redirect",
            Reason::Drain(_) => "drain",
            Reason::Repair(_) => "repair",
            Reason::DiskSpace(_) => "disk_space",
            Reason::Racks => "racks",
            Reason::Traffic(_) => "traffic",
            Reason::Bytes(_) => "bytes",
            Reason::ReplicaCount(_) => "replica_count",
            Reason::LeaderCount(_) => "leader_count",
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::Redirect(id) => write!(f, "the move to broker {id} could not finish"),
            Reason::Drain(id) => write!(f, "broker {id} is being drained"),
            Reason::Repair(id) => write!(f, "broker {id} has been down for too long"),
            Reason::DiskSpace(id) => write!(f, "broker {id} is low on disk space"),
            Reason::Racks => write!(f, "the replicas can be spread over more racks"),
            Reason::Traffic(id) => write!(f, "broker {id} has more traffic than others"),
            Reason::Bytes(id) => write!(f, "broker {id} stores more bytes than others"),
            Reason::ReplicaCount(id) => write!(f, "broker {id} has more replicas than others"),
            Reason::LeaderCount(id) => write!(f, "broker {id} leads more partitions than others"),
        }
    }
}

/// A problem that needs an operator. Its text has the remedy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    /// So many brokers are down that a network or a zone has probably failed. No replicas are rebuilt.
    RepairPaused {
        /// The brokers that are down and not draining.
        down: Vec<BrokerId>,
    },
    /// Some replicas of a broker that has been down for too long cannot be rebuilt.
    RepairStuck {
        /// The broker.
        broker: BrokerId,
        /// The replicas, by cause.
        replicas: StuckDrain,
    },
    /// The broker's disks are nearly full, and no other broker has room for any of its replicas.
    NoRoom(BrokerId),
    /// A reassignment makes no progress, and the planner has no other destination for it.
    Stalled {
        /// The partition.
        partition: TopicPartition,
        /// The broker that should get a replica.
        broker: BrokerId,
    },
}

impl Obstacle {
    /// A name for the label of a metric.
    pub fn name(&self) -> &'static str {
        match self {
            Obstacle::RepairPaused { .. } => "repair_paused",
            Obstacle::RepairStuck { .. } => "repair_stuck",
            Obstacle::NoRoom(_) => "no_room",
            Obstacle::Stalled { .. } => "stalled",
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::RepairPaused { down } => {
                let down: Vec<String> = down.iter().map(ToString::to_string).collect();
                write!(
                    f,
                    "no replicas are rebuilt, because too many brokers are down ({}); start them, or drain \
                     those that will not return",
                    down.join(", ")
                )
            }
            Obstacle::RepairStuck { broker, replicas } => {
                write!(f, "broker {broker} is down, and {}", replicas.obstacles().join("; "))
            }
            Obstacle::NoRoom(broker) => write!(
                f,
                "broker {broker} is low on disk space, and no other broker can take its replicas; add a \
                 broker or a disk, or shorten the retention"
            ),
            Obstacle::Stalled { partition, broker } => write!(
                f,
                "the move of {partition} to broker {broker} makes no progress; check that broker, or cancel \
                 the move"
            ),
        }
    }
}

/// The replicas that must leave a broker and cannot, by cause.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StuckDrain {
    /// All brokers that accept replicas already have one of the partition. The cluster needs more brokers.
    pub nowhere_to_go: usize,
    /// The brokers that could take the replica lack the disk space.
    pub no_room: usize,
    /// The partition has no leader to copy from. A replica that was in sync must come back.
    pub offline: usize,
    /// Without the replica, too few would be in sync, because another one is on a broker that is down.
    pub waiting: usize,
}

impl StuckDrain {
    /// The number of replicas that cannot leave the broker.
    pub fn replicas(&self) -> usize {
        self.nowhere_to_go + self.no_room + self.offline + self.waiting
    }

    /// One sentence for each cause, with a remedy.
    pub fn obstacles(&self) -> Vec<String> {
        let causes = [
            (
                self.nowhere_to_go,
                "no other broker can take them: each one is down, is being drained, or already has the partition; \
                 add a broker, start one that is down, or cancel a drain",
            ),
            (
                self.no_room,
                "no other broker has room for them and up to a minute of their writes; add a broker or a disk, \
                 purge deleted topics, or shorten the retention; they move by themselves when there is room",
            ),
            (
                self.offline,
                "their partitions have no leader to copy from; start the brokers that are down, or return their missing data directories",
            ),
            (
                self.waiting,
                "another replica of the partition is on a broker that is down; start that broker, or drain it too",
            ),
        ];
        let told = causes.into_iter().filter(|(count, _)| *count > 0);
        told.map(|(count, why)| {
            format!("{count} replica{} cannot leave: {why}", if count == 1 { "" } else { "s" })
        })
        .collect()
    }
}
