//! The faults, and how they are chosen.

use super::damage;
use crate::cluster::{NodeKind, Roster};
use crate::dice::Dice;
use crate::kinds::FaultKind;
use crate::plan::Profile;
use std::time::Duration;

/// Percentage of faults from the kinds in kinds.rs.
const KINDS_PERCENT: u64 = 12;
/// The same for the profile with many damaged files.
const FILES_PERCENT: u64 = 60;
/// Percentage of faults that replace the disks of the controllers, in the profile for these.
const RESTORES_PERCENT: u64 = 40;
/// Percentage of file damages during which all brokers are down.
const DAMAGED_LAST_PERCENT: u64 = 35;
/// Percentage of the faults of coordinators that are [`Fault::LostStateWrites`], in runs with transactions.
const LOST_STATE_WRITES_PERCENT: u64 = 40;
/// Range of the maximum latency of a slow node.
const LAG: (Duration, Duration) = (Duration::from_millis(300), Duration::from_secs(6));

/// A temporary fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// A process is killed. Its unsynced writes stay in the page cache, and the kernel closes its
    /// connections.
    Kill {
        /// The node.
        node: String,
    },
    /// A machine loses its power. Unsynced writes are lost or torn, and its connections are not closed.
    PowerCut {
        /// The node.
        node: String,
    },
    /// The same for a broker during a write: the power fails after some more calls to the disk.
    PowerCutAtWrite {
        /// The node.
        node: String,
        /// Number of calls that still succeed.
        after: u64,
    },
    /// All brokers lose their power at the same time.
    Blackout {
        /// The brokers.
        nodes: Vec<String>,
    },
    /// A broker returns with an empty disk, and soon after that, another broker loses its power.
    LostVolume {
        /// The broker whose disk is lost.
        node: String,
        /// The broker that fails next.
        next: String,
    },
    /// The network is split in two parts.
    Split {
        /// The nodes of one part.
        side: Vec<String>,
    },
    /// All links between two clusters are cut.
    Disconnected,
    /// Messages from one node are lost, but messages to it arrive.
    OneWayLoss {
        /// The sender whose messages are lost.
        from: String,
        /// The receivers.
        to: Vec<String>,
    },
    /// Messages between two nodes have a high and varying latency.
    Slow {
        /// One node.
        a: String,
        /// The other node.
        b: String,
        /// Maximum latency.
        at_most: Duration,
    },
    /// All messages to and from one node are slow. Its old messages may arrive after it was considered dead.
    Lagging {
        /// The node.
        node: String,
        /// Maximum latency.
        at_most: Duration,
    },
    /// A coordinator and a broker lose only their connection to the controllers. Another coordinator gets the
    /// shards, but these two do not learn about it. After that, the new owner is killed, so that a third
    /// coordinator loads the log.
    ShardTakeover {
        /// The old owner of the shards.
        node: String,
        /// The broker that still sends the calls of its clients to the old owner.
        broker: String,
        /// The new owner of the shards.
        successor: String,
    },
    /// A coordinator's messages to one broker are lost, and then it is killed. So its writes to the shards of
    /// that broker never count, while its markers reach the other brokers.
    LostStateWrites {
        /// The coordinator.
        node: String,
        /// The broker that gets none of its messages.
        broker: String,
    },
    /// A broker's disk has only a few bytes left.
    FullDisk {
        /// The broker.
        node: String,
        /// Free space in bytes.
        left: u64,
    },
    /// The next sync of a broker's disk fails with EIO, or its next appends do. The process is killed and
    /// started again later.
    DiskFails {
        /// The broker.
        node: String,
    },
    /// A broker is killed, its files are damaged, and it starts again at once. Soon after that, another
    /// broker is killed.
    Damaged {
        /// The broker whose files are damaged.
        node: String,
        /// The kind of damage.
        kind: FaultKind,
        /// The broker that is killed next.
        next: String,
    },
    /// All brokers are killed, until the controllers consider them dead and the last one remains in the ISR.
    /// The files of one of them are damaged, and it starts first.
    DamagedLast {
        /// The broker whose files are damaged.
        node: String,
        /// The kind of damage.
        kind: FaultKind,
        /// All other brokers.
        others: Vec<String>,
    },
    /// A broker's disk is copied when the fault begins. At its end, the copy replaces the disk, by
    /// [`Fault::Damaged`] or [`Fault::DamagedLast`].
    Copied {
        /// The broker.
        node: String,
        /// The fault that follows.
        kind: FaultKind,
        /// The broker that is killed after that.
        next: String,
    },
    /// A broker is killed, and returns at the moment when another one is killed. Partitions of these two that allow
    /// unclean elections lose what was written in between.
    Alternate {
        /// The broker that is killed first.
        node: String,
        /// The broker that is killed when the first one returns.
        next: String,
    },
    /// The disks of all controllers are copied when the fault begins. At its end the copies replace the disks, by
    /// [`Fault::ReplacedControllers`].
    CopiedControllers,
    /// All controllers are killed, and start again with other disks.
    ReplacedControllers {
        /// Whether the disks are empty. Otherwise they are the copies.
        are_empty: bool,
    },
    /// A broker's clock is wrong.
    WrongClock {
        /// The broker.
        node: String,
        /// Error in milliseconds. Negative: the clock is behind.
        by: i64,
    },
    /// A link loses packets in one direction. They are sent again until they arrive, and later packets must
    /// wait, as with TCP.
    Lossy {
        /// The sender.
        from: String,
        /// The receiver.
        to: String,
        /// Percentage of the waiting packets that arrive in each step of the simulation.
        arrive: u64,
    },
}

/// The state of the cluster in which a fault is chosen.
#[derive(Debug, Clone, Copy)]
pub struct Scene<'a> {
    /// All nodes.
    pub roster: &'a Roster,
    /// Which faults are frequent.
    pub profile: Profile,
    /// The enabled kinds of faults.
    pub kinds: &'a [FaultKind],
    /// Whether the run has transactions.
    pub transactions: bool,
    /// Nodes that are down because of other faults.
    pub down: &'a [String],
    /// Keep a majority of the brokers and of the controllers running.
    pub calm: bool,
    /// All replicas are in sync, so one may be lost.
    pub whole: bool,
    /// The broker that leads most partitions.
    pub busiest: Option<&'a String>,
}

impl Fault {
    /// Chooses a random fault.
    pub fn draw(dice: &mut Dice, scene: Scene<'_>) -> Option<Fault> {
        let Scene { roster, profile, kinds, transactions, down, calm, whole, busiest } = scene;
        if profile == Profile::Restores && whole && dice.chance(RESTORES_PERCENT) {
            let kind = *dice.pick(&[FaultKind::LostControllers, FaultKind::OldControllers]);
            let lost = Fault::ReplacedControllers { are_empty: true };
            return kinds.contains(&kind).then_some(if kind == FaultKind::LostControllers {
                lost
            } else {
                Fault::CopiedControllers
            });
        }
        let share = if profile == Profile::Files { FILES_PERCENT } else { KINDS_PERCENT };
        if !kinds.is_empty() && dice.chance(share) {
            let kind = *dice.pick(kinds);
            if let Some(fault) = Fault::of_kind(dice, kind, scene) {
                return Some(fault);
            }
        }
        let brokers = roster.of(NodeKind::Broker);
        let controllers = roster.of(NodeKind::Controller);
        let coordinators = roster.of(NodeKind::Coordinator);
        let servers: Vec<String> = brokers.iter().chain(&controllers).chain(&coordinators).cloned().collect();
        let all = roster.all();
        let spare = |group: &[String]| {
            let away = group.iter().filter(|node| down.contains(node)).count();
            // One coordinator is enough.
            let least = if group == coordinators { 1 } else { group.len() / 2 + 1 };
            !calm || away + least < group.len() || (group.len() == 1 && away == 0)
        };
        let group = match dice.below(100) {
            0..70 if coordinators.is_empty() => &brokers,
            _ if coordinators.is_empty() => &controllers,
            0..50 => &brokers,
            50..68 => &controllers,
            _ => &coordinators,
        };
        let victim = dice.pick(group).clone();
        let crashable = spare(group) && !down.contains(&victim);
        let is_broker = brokers.contains(&victim);
        let favourite = dice.chance(60);
        match profile {
            Profile::Blackouts if favourite && down.is_empty() => {
                return Some(Fault::Blackout { nodes: brokers });
            }
            Profile::Coordinators if favourite && !coordinators.is_empty() => {
                let crashable = spare(&coordinators);
                let node = dice.pick(&coordinators).clone();
                let crashable = crashable && !down.contains(&node);
                if transactions && crashable && dice.chance(LOST_STATE_WRITES_PERCENT) {
                    return Some(Fault::LostStateWrites { node, broker: dice.pick(&brokers).clone() });
                }
                let there = |other: &&String| **other != node && !down.contains(other);
                let successors: Vec<String> = coordinators.iter().filter(there).cloned().collect();
                // A coordinator that is down has no shards to take over.
                let successors = if down.contains(&node) { Vec::new() } else { successors };
                return Some(Fault::of_coordinator(dice, node, roster, crashable, &successors));
            }
            Profile::Volumes if favourite => return Fault::lost_volume(dice, &brokers, whole, busiest),
            _ => {}
        }
        match dice.below(100) {
            0..20 if crashable => Some(Fault::Kill { node: victim }),
            20..38 if crashable => Some(Fault::PowerCut { node: victim }),
            38..48 if crashable && is_broker => {
                Some(Fault::PowerCutAtWrite { node: victim, after: dice.below(60) })
            }
            48..50 => Fault::lost_volume(dice, &brokers, whole, busiest),
            50..53 if !calm && down.is_empty() => Some(Fault::Blackout { nodes: brokers }),
            50..58 => Some(Fault::Split { side: vec![victim] }),
            58..66 => {
                let mut side: Vec<String> = all.iter().filter(|_| dice.chance(50)).cloned().collect();
                if side.is_empty() || side.len() == all.len() {
                    side = vec![victim];
                }
                Some(Fault::Split { side })
            }
            66..74 => {
                let from = dice.pick(&servers).clone();
                let mut to: Vec<String> =
                    all.iter().filter(|node| **node != from && dice.chance(50)).cloned().collect();
                if to.is_empty() {
                    to = all.iter().filter(|node| **node != from).cloned().collect();
                }
                Some(Fault::OneWayLoss { from, to })
            }
            74..84 => {
                let a = dice.pick(&servers).clone();
                let others: Vec<String> = all.into_iter().filter(|node| *node != a).collect();
                let b = dice.pick(&others).clone();
                let at_most = dice.time(Duration::from_millis(200), Duration::from_secs(4));
                Some(Fault::Slow { a, b, at_most })
            }
            84..92 => Some(Fault::FullDisk { node: dice.pick(&brokers).clone(), left: dice.below(64 << 10) }),
            92..96 if crashable && is_broker => Some(Fault::DiskFails { node: victim }),
            96..100 if coordinators.contains(&victim) => {
                Some(Fault::Lagging { node: victim, at_most: dice.time(LAG.0, LAG.1) })
            }
            _ => None,
        }
    }

    /// Chooses a random fault of the links between this cluster's brokers and those of the other cluster.
    pub fn between_clusters(dice: &mut Dice, scene: Scene<'_>) -> Option<Fault> {
        let (own, remote) = (scene.roster.of(NodeKind::Broker), scene.roster.of(NodeKind::Remote));
        let (senders, receivers) = if dice.chance(65) { (own, remote) } else { (remote, own) };
        let (from, to) = (dice.pick(&senders).clone(), dice.pick(&receivers).clone());
        match dice.below(100) {
            0..50 => Some(Fault::OneWayLoss { from, to: receivers }),
            50..70 => Some(Fault::Slow { a: from, b: to, at_most: dice.time(LAG.0, LAG.1) }),
            70..85 => Some(Fault::Disconnected),
            _ => {
                let fault = Fault::Lossy { from, to, arrive: dice.between(1, 20) };
                scene.kinds.contains(&FaultKind::LossyLink).then_some(fault)
            }
        }
    }

    /// Returns a fault of an enabled kind, if it is possible now.
    fn of_kind(dice: &mut Dice, kind: FaultKind, scene: Scene<'_>) -> Option<Fault> {
        let brokers = scene.roster.of(NodeKind::Broker);
        let minutes = |minutes: u64| (minutes * 60_000) as i64;
        let clock = |dice: &mut Dice, by: i64| {
            let by = if dice.chance(50) { by } else { -by };
            Some(Fault::WrongClock { node: dice.pick(&brokers).clone(), by })
        };
        match kind {
            FaultKind::ClockDrift => {
                let by = minutes(dice.between(1, 40));
                clock(dice, by)
            }
            FaultKind::WrongClock => {
                let by = minutes(dice.between(8, 400) * 24 * 60);
                clock(dice, by)
            }
            FaultKind::LossyLink => {
                let all = scene.roster.all();
                let from = dice.pick(&all).clone();
                let others: Vec<String> = all.into_iter().filter(|node| *node != from).collect();
                Some(Fault::Lossy { from, to: dice.pick(&others).clone(), arrive: dice.between(1, 20) })
            }
            // The workload deletes and creates the topics itself.
            FaultKind::RecreatedTopic | FaultKind::ReadingOn => None,
            // These have their own share.
            FaultKind::LostControllers | FaultKind::OldControllers => None,
            FaultKind::UncleanElection => {
                let (node, next) = Fault::one_and_next(dice, &brokers, None)?;
                scene.down.is_empty().then_some(Fault::Alternate { node, next })
            }
            kind => {
                debug_assert!(damage::KINDS.contains(&kind));
                // Otherwise the damaged files could be the only copy.
                if !scene.whole || !scene.down.is_empty() {
                    return None;
                }
                let (node, next) = Fault::one_and_next(dice, &brokers, scene.busiest)?;
                match kind {
                    FaultKind::OldCopy | FaultKind::OldCopyLeads => Some(Fault::Copied { node, kind, next }),
                    kind => Some(Fault::damaged(dice, node, kind, next, &brokers)),
                }
            }
        }
    }

    /// Creates a fault that damages a broker's files: either another broker fails next, or all brokers are
    /// down.
    pub fn damaged(
        dice: &mut Dice,
        node: String,
        kind: FaultKind,
        next: String,
        brokers: &[String],
    ) -> Fault {
        let is_last = match kind {
            FaultKind::OldCopy => false,
            FaultKind::OldCopyLeads => true,
            _ => dice.chance(DAMAGED_LAST_PERCENT),
        };
        if !is_last {
            return Fault::Damaged { node, kind, next };
        }
        let others = brokers.iter().filter(|broker| **broker != node).cloned().collect();
        Fault::DamagedLast { node, kind, others }
    }

    /// Creates a fault of a coordinator: a crash, or a takeover while it still runs. `successors` could take
    /// over its shards.
    fn of_coordinator(
        dice: &mut Dice,
        node: String,
        roster: &Roster,
        crashable: bool,
        successors: &[String],
    ) -> Fault {
        let brokers = roster.of(NodeKind::Broker);
        match dice.below(100) {
            0..30 if crashable => Fault::Kill { node },
            30..38 if crashable => Fault::PowerCut { node },
            38..50 => Fault::OneWayLoss { from: node, to: vec![dice.pick(&brokers).clone()] },
            50..62 => Fault::Lagging { node, at_most: dice.time(LAG.0, LAG.1) },
            62..74 => Fault::OneWayLoss { to: roster.of(NodeKind::Controller), from: node },
            74..88 if !successors.is_empty() => {
                let (broker, successor) = (dice.pick(&brokers).clone(), dice.pick(successors).clone());
                Fault::ShardTakeover { node, broker, successor }
            }
            _ => Fault::Split { side: vec![node] },
        }
    }

    /// Only possible while all replicas are in sync, because losing two disks may lose records.
    fn lost_volume(
        dice: &mut Dice,
        brokers: &[String],
        whole: bool,
        busiest: Option<&String>,
    ) -> Option<Fault> {
        let (node, next) = Fault::one_and_next(dice, brokers, busiest)?;
        whole.then_some(Fault::LostVolume { node, next })
    }

    /// Returns a broker that fails, and another one that fails soon after. `None` if no third broker would
    /// remain.
    fn one_and_next(
        dice: &mut Dice,
        brokers: &[String],
        busiest: Option<&String>,
    ) -> Option<(String, String)> {
        let at = dice.below(brokers.len() as u64) as usize;
        let mut next = (at + dice.between(1, (brokers.len() as u64 - 1).max(1)) as usize) % brokers.len();
        // Usually choose the broker that leads most partitions.
        if let Some(leader) = brokers.iter().position(|broker| Some(broker) == busiest)
            && leader != at
            && dice.chance(75)
        {
            next = leader;
        }
        (brokers.len() > 2).then(|| (brokers[at].clone(), brokers[next].clone()))
    }
}
