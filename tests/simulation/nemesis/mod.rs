//! The nemesis (Jepsen's term) injects faults, which it chooses with the seed.

mod damage;
mod fault;

use crate::cluster::{Cluster, Health, NodeKind};
use crate::dice::Dice;
use crate::kinds::FaultKind;
use crate::plan::{Plan, Profile};
use crate::workload::message_ids::ONCE;
use fault::{Fault, Scene};
use std::collections::BTreeMap;
use std::time::Duration;
use thalweg_sim_disk::{DiskCopy, FaultError, OpKind};
use thalweg_types::BrokerEpoch;

/// Time between two faults.
const PAUSE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(18));
/// Duration of a fault.
const LASTS: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(25));
/// Both, for profiles with frequent faults of one kind.
const EAGER: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(7));
/// A power cut during a write happens after this time at the latest, even without a write.
const WRITE_PATIENCE: Duration = Duration::from_secs(5);
/// Time until a lost disk is replaced.
const VOLUME_LASTS: Duration = Duration::from_millis(400);
/// Time until the next broker fails after a lost disk, unless the empty broker is in sync earlier.
const AFTER_VOLUME: Duration = Duration::from_secs(5);
/// Maximum latency between these two brokers during this time.
const FILLS_SLOWLY: Duration = Duration::from_secs(3);
/// How long a coordinator is disconnected from the controllers while another one takes over its shards. This
/// is longer than its session plus the time to load the shards.
const SHARD_TAKEOVER: (Duration, Duration) = (Duration::from_secs(9), Duration::from_secs(20));
/// How long all brokers are down when one of them is damaged. This is longer than their sessions.
const GIVEN_UP: (Duration, Duration) = (Duration::from_secs(12), Duration::from_secs(25));
/// Age of a disk copy that replaces a disk while all brokers are down. This is longer than the interval of
/// the checkpoints that other brokers write.
const COPY_AGE: (Duration, Duration) = (Duration::from_secs(8), Duration::from_secs(20));
/// How much later the other brokers start.
const OTHERS_LATER: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(15));
/// How long the second broker of [`Fault::Alternate`] is down. This is longer than its session.
const ALTERNATE: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(20));
/// A failing disk refuses up to this many writes to segments.
const MAX_FAILED_WRITES: u64 = 100;
/// How long the object store is up, but slow and unreliable.
const STORE_UP: (Duration, Duration) = (Duration::from_secs(15), Duration::from_secs(80));
/// Percentage of faults that ignore whether a majority remains.
const RECKLESS_PERCENT: u64 = 20;

/// An active fault.
struct Active {
    fault: Fault,
    until: Duration,
    /// When the node is taken down, for faults that do this later.
    crash_by: Option<Duration>,
    /// Or earlier: as soon as this broker has a newer registration than this epoch and is in sync.
    crash_after: Option<(String, BrokerEpoch)>,
}

/// Chooses, starts and ends faults.
pub struct Nemesis {
    dice: Dice,
    next: Duration,
    active: Vec<Active>,
    injected: u64,
    profile: Profile,
    /// Whether it only disturbs the links to the other cluster.
    is_between_clusters: bool,
    /// A topic whose segments are never damaged.
    spared_topic: Option<&'static str>,
    /// The enabled kinds of faults.
    kinds: Vec<FaultKind>,
    /// Whether the run has transactions.
    transactions: bool,
    /// Copies of brokers' disks that will replace the disks.
    copies: BTreeMap<String, DiskCopy>,
    /// The files of a broker were damaged, and its replicas are not known to be repaired yet. Until then, no
    /// other stored data is damaged or lost, so that one intact copy of everything remains.
    damaged: bool,
    /// A disk was lost, and some replicas are not in sync yet. A broker without its disk counts as alive
    /// until its session ends, so two more failures could validly make it the last in-sync replica.
    one_disk_short: bool,
    /// How the object store behaves, and until when. `None` without a store.
    store: Option<(Health, Duration)>,
}

impl Nemesis {
    /// Creates a nemesis. The first fault happens at the first call of `turn`.
    pub fn new(plan: &Plan, dice: Dice) -> Nemesis {
        Nemesis {
            dice,
            next: Duration::ZERO,
            active: Vec::new(),
            injected: 0,
            profile: plan.profile,
            is_between_clusters: false,
            spared_topic: plan.trims_message_ids().then_some(ONCE.name),
            kinds: plan.kinds.clone(),
            transactions: plan.transactions,
            copies: BTreeMap::new(),
            damaged: false,
            one_disk_short: false,
            store: (plan.tier || plan.backups).then_some((Health::Down, Duration::ZERO)),
        }
    }

    /// Creates a nemesis for the links between two clusters.
    pub fn between_clusters(plan: &Plan, dice: Dice) -> Nemesis {
        Nemesis {
            is_between_clusters: true,
            profile: Profile::Mixed,
            store: None,
            ..Nemesis::new(plan, dice)
        }
    }

    /// Returns the number of faults so far.
    pub fn injected(&self) -> u64 {
        self.injected
    }

    /// Returns whether stored files were damaged and are not known to be repaired.
    pub fn has_damaged_files(&self) -> bool {
        self.damaged
    }

    /// Starts and ends the faults that are due. Must be called in each step of the simulation.
    pub fn turn(&mut self, now: Duration, cluster: &mut Cluster) {
        cluster.network().deliver(&mut self.dice);
        self.crash_what_is_due(now, cluster);
        self.change_store(now, cluster);
        let (over, lasting) = std::mem::take(&mut self.active).into_iter().partition(|one| one.until <= now);
        self.active = lasting;
        let over: Vec<Active> = over;
        for one in over {
            self.end(&one.fault, cluster);
            match one.fault {
                Fault::LostVolume { node: empty, next: node } => {
                    // Make the copying slow, so that faults can happen before it is complete.
                    let slow = Fault::Slow { a: empty, b: node.clone(), at_most: FILLS_SLOWLY };
                    self.begin(slow, now, now + AFTER_VOLUME, cluster);
                    let fault = Fault::PowerCut { node };
                    let crash = now + AFTER_VOLUME;
                    let until = crash + self.lasts();
                    self.active.push(Active {
                        fault,
                        until,
                        crash_by: Some(crash),
                        crash_after: one.crash_after,
                    });
                }
                Fault::ShardTakeover { successor: node, .. } | Fault::LostStateWrites { node, .. } => {
                    let until = now + self.lasts();
                    self.begin(Fault::Kill { node }, now, until, cluster);
                }
                Fault::Alternate { next: node, .. } => {
                    let until = now + self.dice.time(ALTERNATE.0, ALTERNATE.1);
                    self.begin(Fault::Kill { node }, now, until, cluster);
                }
                Fault::CopiedControllers if self.active.is_empty() && self.is_whole(cluster) => {
                    let until = now + self.lasts();
                    self.begin(Fault::ReplacedControllers { are_empty: false }, now, until, cluster);
                }
                Fault::Damaged { next: node, .. } => {
                    let crash = now + AFTER_VOLUME;
                    let until = crash + self.lasts();
                    let (crash_by, crash_after) = (Some(crash), one.crash_after);
                    self.active.push(Active { fault: Fault::Kill { node }, until, crash_by, crash_after });
                }
                // Records written since then must be on the other disks.
                Fault::Copied { node, kind, next } if self.is_whole(cluster) => {
                    let brokers = cluster.roster().of(NodeKind::Broker);
                    let fault = Fault::damaged(&mut self.dice, node, kind, next, &brokers);
                    let until = now + self.lasts_as_damage(&fault);
                    self.begin(fault, now, until, cluster);
                }
                _ => {}
            }
        }
        if self.next <= now {
            let first = self.next.is_zero();
            self.next = now + self.pause();
            if first {
                return;
            }
            // A wrong behaviour of these two nodes is visible only while clients can reach them.
            // Controllers without their disks must not be started early.
            if self.active.iter().any(|one| {
                matches!(one.fault, Fault::ShardTakeover { .. } | Fault::ReplacedControllers { .. })
            }) {
                return;
            }
            let down: Vec<String> = self.active.iter().flat_map(|one| takes_down(&one.fault)).collect();
            let calm = !self.dice.chance(RECKLESS_PERCENT);
            let whole = self.active.is_empty() && cluster.is_whole();
            self.one_disk_short &= !whole;
            if self.one_disk_short {
                return;
            }
            let whole = whole && self.is_whole(cluster);
            let busiest = cluster.busiest();
            let scene = Scene {
                roster: cluster.roster(),
                profile: self.profile,
                kinds: &self.kinds,
                transactions: self.transactions,
                down: &down,
                calm,
                whole,
                busiest: busiest.as_ref(),
            };
            let draw = if self.is_between_clusters { Fault::between_clusters } else { Fault::draw };
            let fault = draw(&mut self.dice, scene);
            let mut until = now + self.lasts();
            if let Some(fault) = fault {
                match fault {
                    Fault::LostVolume { .. } | Fault::Damaged { .. } | Fault::DamagedLast { .. } => {
                        until = now + self.lasts_as_damage(&fault);
                    }
                    Fault::ShardTakeover { .. } => {
                        until = now + self.dice.time(SHARD_TAKEOVER.0, SHARD_TAKEOVER.1)
                    }
                    Fault::Copied { kind: FaultKind::OldCopyLeads, .. } => {
                        until = now + self.dice.time(COPY_AGE.0, COPY_AGE.1);
                    }
                    _ => {}
                }
                self.begin(fault, now, until, cluster);
            }
        }
    }

    /// Starts and ends the outages of the object store. They do not wait for other faults.
    fn change_store(&mut self, now: Duration, cluster: &Cluster) {
        let Some((before, _)) = self.store.filter(|(_, until)| *until <= now) else { return };
        let (health, lasts) =
            if before == Health::Down { (Health::Flaky, STORE_UP) } else { (Health::Down, LASTS) };
        tracing::info!(target: "thalweg_simulation", ?health, "object store");
        self.injected += u64::from(health == Health::Down);
        self.store = Some((health, now + self.dice.time(lasts.0, lasts.1)));
        cluster.set_store_health(health);
    }

    /// Returns whether all replicas are in sync and, after a damage, identical.
    fn is_whole(&mut self, cluster: &Cluster) -> bool {
        if !cluster.is_whole() {
            return false;
        }
        self.damaged = self.damaged && !cluster.differences().is_empty();
        !self.damaged
    }

    fn pause(&mut self) -> Duration {
        let (least, most) =
            if matches!(self.profile, Profile::Mixed | Profile::Balancing) { PAUSE } else { EAGER };
        self.dice.time(least, most)
    }

    fn lasts(&mut self) -> Duration {
        let is_long = matches!(self.profile, Profile::Mixed | Profile::Coordinators | Profile::Balancing)
            && !self.is_between_clusters;
        let (least, most) = if is_long { LASTS } else { EAGER };
        self.dice.time(least, most)
    }

    /// Returns how long a broker with a damaged disk is down.
    fn lasts_as_damage(&mut self, fault: &Fault) -> Duration {
        match fault {
            Fault::DamagedLast { .. } => self.dice.time(GIVEN_UP.0, GIVEN_UP.1),
            _ => self.dice.time(Duration::ZERO, VOLUME_LASTS),
        }
    }

    /// Ends all faults.
    pub fn heal(&mut self, cluster: &mut Cluster) {
        for one in std::mem::take(&mut self.active) {
            if one.crash_by.is_some() {
                self.crash(&one.fault, cluster);
            }
            self.end(&one.fault, cluster);
        }
        self.copies.clear();
        cluster.set_store_health(Health::Good);
    }

    fn begin(&mut self, fault: Fault, now: Duration, until: Duration, cluster: &mut Cluster) {
        tracing::info!(target: "thalweg_simulation", ?fault, for_ms = (until - now).as_millis() as u64, "fault");
        self.injected += 1;
        let (mut crash_by, mut crash_after) = (None, None);
        match &fault {
            Fault::CopiedControllers => cluster.copy_controllers(),
            Fault::ReplacedControllers { are_empty } => cluster.replace_controllers(*are_empty),
            Fault::Kill { .. }
            | Fault::Alternate { .. }
            | Fault::PowerCut { .. }
            | Fault::Blackout { .. } => self.crash(&fault, cluster),
            Fault::LostVolume { node, .. } => {
                crash_after = cluster.epoch_of(node).map(|epoch| (node.clone(), epoch));
                self.crash(&fault, cluster);
                self.one_disk_short = true;
                cluster.replace_disk(node, self.dice.next());
            }
            Fault::PowerCutAtWrite { node, after } => {
                cluster.disk(node).cut_after_ops(*after);
                crash_by = Some(now + WRITE_PATIENCE);
            }
            Fault::DiskFails { node } => {
                let disk = cluster.disk(node);
                if self.dice.below(2) == 0 {
                    disk.fail_next_sync();
                } else {
                    let writes = 1..=1 + self.dice.below(MAX_FAILED_WRITES);
                    writes.for_each(|nth| disk.fail_nth_on(".log", &[OpKind::Write], nth, FaultError::Io));
                }
                crash_by = Some(until);
            }
            Fault::Split { side } => {
                let pairs = crossing(cluster, side);
                cluster.network().cut(&pairs);
            }
            Fault::OneWayLoss { from, to } => {
                let pairs: Vec<_> = to.iter().map(|to| (from.clone(), to.clone())).collect();
                cluster.network().cut(&pairs);
            }
            Fault::Slow { a, b, at_most } => cluster.network().slow(a, b, *at_most),
            Fault::Lagging { node, at_most } => {
                for other in others(cluster, node) {
                    cluster.network().slow(node, &other, *at_most);
                }
            }
            Fault::ShardTakeover { node, broker, .. } => {
                let pairs = to_controllers(cluster, &[node, broker]);
                cluster.network().cut(&pairs);
            }
            Fault::LostStateWrites { node, broker } => {
                cluster.network().cut(&[(node.clone(), broker.clone())])
            }
            Fault::FullDisk { node, left } => {
                let disk = cluster.disk(node);
                disk.set_capacity(Some(disk.used_bytes() + left));
            }
            Fault::Damaged { node, kind, .. } | Fault::DamagedLast { node, kind, .. } => {
                if let Fault::DamagedLast { others, .. } = &fault {
                    for other in others {
                        let until = until + self.dice.time(OTHERS_LATER.0, OTHERS_LATER.1);
                        self.begin(Fault::Kill { node: other.clone() }, now, until, cluster);
                    }
                }
                crash_after = cluster.epoch_of(node).map(|epoch| (node.clone(), epoch));
                self.crash(&fault, cluster);
                let (disk, copy) = (cluster.disk(node), self.copies.remove(node));
                let done = damage::damage(&disk, *kind, copy.as_ref(), self.spared_topic, &mut self.dice);
                tracing::info!(target: "thalweg_simulation", node, kind = kind.name(), ?done, "files damaged");
                self.damaged |= done.is_some();
                self.one_disk_short = true;
            }
            Fault::Copied { node, .. } => {
                self.copies.insert(node.clone(), cluster.disk(node).copy());
            }
            Fault::Disconnected => cluster.set_disconnected(true),
            Fault::WrongClock { node, by } => cluster.set_clock(node, *by),
            Fault::Lossy { from, to, arrive } => {
                cluster.network().lose_packets(from, to, *arrive);
            }
        }
        // The crash happens at the latest just before the end of the fault.
        let until = crash_by.map_or(until, |crash| until.max(crash + Duration::from_millis(500)));
        self.active.push(Active { fault, until, crash_by, crash_after });
    }

    fn crash_what_is_due(&mut self, now: Duration, cluster: &mut Cluster) {
        for place in 0..self.active.len() {
            let Some(crash_by) = self.active[place].crash_by else { continue };
            let fault = self.active[place].fault.clone();
            let off = matches!(&fault, Fault::PowerCutAtWrite { node, .. } if cluster.disk(node).is_off());
            let rejoined = match &self.active[place].crash_after {
                Some((node, epoch)) => cluster.has_rejoined(node, *epoch),
                None => false,
            };
            if off || rejoined || crash_by <= now {
                self.active[place].crash_by = None;
                self.crash(&fault, cluster);
            }
        }
    }

    fn crash(&mut self, fault: &Fault, cluster: &mut Cluster) {
        match fault {
            // A process that loses its disk closes its connections, so that it can register again soon.
            Fault::Kill { node }
            | Fault::Alternate { node, .. }
            | Fault::DiskFails { node }
            | Fault::LostVolume { node, .. }
            | Fault::Damaged { node, .. }
            | Fault::DamagedLast { node, .. } => cluster.crash(node),
            Fault::PowerCut { node } | Fault::PowerCutAtWrite { node, .. } => self.cut_power(node, cluster),
            Fault::Blackout { nodes } => nodes.iter().for_each(|node| self.cut_power(node, cluster)),
            _ => {}
        }
    }

    fn cut_power(&mut self, node: &String, cluster: &mut Cluster) {
        // Cut the links first: a machine without power does not close its connections.
        cluster.network().cut(&crossing(cluster, std::slice::from_ref(node)));
        cluster.crash(node);
        if cluster.roster().kind(node) == Some(NodeKind::Broker) {
            cluster.disk(node).power_cut();
        }
    }

    fn give_power(&mut self, node: &String, cluster: &mut Cluster) {
        cluster.network().mend(&crossing(cluster, std::slice::from_ref(node)));
        cluster.start(node);
    }

    fn end(&mut self, fault: &Fault, cluster: &mut Cluster) {
        tracing::info!(target: "thalweg_simulation", ?fault, "fault ends");
        match fault {
            Fault::Kill { node }
            | Fault::Alternate { node, .. }
            | Fault::LostVolume { node, .. }
            | Fault::Damaged { node, .. }
            | Fault::DamagedLast { node, .. } => cluster.start(node),
            Fault::Copied { .. } | Fault::CopiedControllers => {}
            Fault::ReplacedControllers { .. } => {
                cluster.roster().of(NodeKind::Controller).iter().for_each(|node| cluster.start(node));
            }
            Fault::Disconnected => cluster.set_disconnected(false),
            Fault::WrongClock { node, .. } => cluster.set_clock(node, 0),
            Fault::Lossy { from, to, .. } => cluster.network().lose_no_packets(from, to),
            Fault::DiskFails { node } => {
                cluster.disk(node).clear_faults();
                cluster.start(node);
            }
            Fault::PowerCut { node } | Fault::PowerCutAtWrite { node, .. } => self.give_power(node, cluster),
            Fault::Blackout { nodes } => nodes.iter().for_each(|node| self.give_power(node, cluster)),
            Fault::Split { side } => {
                let pairs = crossing(cluster, side);
                cluster.network().mend(&pairs);
            }
            Fault::OneWayLoss { from, to } => {
                let pairs: Vec<_> = to.iter().map(|to| (from.clone(), to.clone())).collect();
                cluster.network().mend(&pairs);
            }
            Fault::Slow { a, b, .. } => cluster.network().end_slow(a, b),
            Fault::Lagging { node, .. } => {
                for other in others(cluster, node) {
                    cluster.network().end_slow(node, &other);
                }
            }
            Fault::ShardTakeover { node, broker, .. } => {
                let pairs = to_controllers(cluster, &[node, broker]);
                cluster.network().mend(&pairs);
            }
            Fault::LostStateWrites { node, broker } => {
                cluster.network().mend(&[(node.clone(), broker.clone())])
            }
            Fault::FullDisk { node, .. } => cluster.disk(node).set_capacity(None),
        }
    }
}

fn takes_down(fault: &Fault) -> Vec<String> {
    match fault {
        Fault::Kill { node }
        | Fault::PowerCut { node }
        | Fault::PowerCutAtWrite { node, .. }
        | Fault::DiskFails { node }
        | Fault::LostStateWrites { node, .. }
        | Fault::DamagedLast { node, .. } => vec![node.clone()],
        Fault::Blackout { nodes } => nodes.clone(),
        Fault::LostVolume { node, next }
        | Fault::Alternate { node, next }
        | Fault::Damaged { node, next, .. }
        | Fault::Copied { node, next, .. } => vec![node.clone(), next.clone()],
        // Other faults must not kill these nodes: one must keep running, and the other must take over.
        Fault::ShardTakeover { node, successor, .. } => vec![node.clone(), successor.clone()],
        _ => Vec::new(),
    }
}

/// Returns all nodes except one.
fn others(cluster: &Cluster, node: &str) -> Vec<String> {
    cluster.roster().all().into_iter().filter(|other| other != node).collect()
}

/// Returns the links between the nodes of one part and all others, in both directions.
fn crossing(cluster: &Cluster, side: &[String]) -> Vec<(String, String)> {
    let others: Vec<String> =
        cluster.roster().all().into_iter().filter(|node| !side.contains(node)).collect();
    both_ways(&side.iter().collect::<Vec<_>>(), &others)
}

/// Returns the links between some nodes and the controllers, in both directions.
fn to_controllers(cluster: &Cluster, nodes: &[&String]) -> Vec<(String, String)> {
    both_ways(nodes, &cluster.roster().of(NodeKind::Controller))
}

fn both_ways(some: &[&String], others: &[String]) -> Vec<(String, String)> {
    let ways = |a: &String, b: &String| [(a.clone(), b.clone()), (b.clone(), a.clone())];
    some.iter().flat_map(|a| others.iter().flat_map(move |b| ways(a, b))).collect()
}
