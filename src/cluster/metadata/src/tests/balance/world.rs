//! A cluster with disks, traffic and a clock, in which plans are carried out.

use super::*;
use std::time::{Duration, Instant};

pub(super) const MB: u64 = 1 << 20;
pub(super) const GB: u64 = 1 << 30;
/// The size of a disk unless a test sets it.
const LARGE_DISK: u64 = 100_000 * GB;

/// A seeded generator of numbers.
pub(super) struct Random(pub(super) u64);

impl Random {
    pub(super) fn between(&mut self, low: f64, high: f64) -> f64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        low + (high - low) * (mixed >> 11) as f64 / (1u64 << 53) as f64
    }

    pub(super) fn choose<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.between(0.0, values.len() as f64) as usize]
    }
}

pub(super) struct World {
    pub(super) cluster: Cluster,
    pub(super) limits: BalanceLimits,
    pub(super) loads: Loads,
    pub(super) now: Instant,
    /// The true load of each partition.
    pub(super) usage: BTreeMap<TopicIdPartition, Usage>,
    pub(super) capacities: BTreeMap<i32, u64>,
    /// The brokers on which new replicas make no progress.
    pub(super) stalling: BTreeSet<i32>,
    /// The brokers that send no reports.
    pub(super) silent: BTreeSet<i32>,
    /// The number of replicas that a report lists.
    pub(super) listed: usize,
    /// Each reported number is wrong by up to this part.
    pub(super) noise: f64,
    pub(super) random: Random,
    /// All moves that have begun.
    pub(super) begun: Vec<Move>,
    pub(super) copied_replicas: usize,
    pub(super) copied_bytes: u64,
}

impl World {
    pub(super) fn with_brokers(ids: &[i32]) -> World {
        World {
            cluster: Cluster::with_brokers(ids),
            limits: BalanceLimits::default(),
            loads: Loads::default(),
            now: Instant::now(),
            usage: BTreeMap::new(),
            capacities: BTreeMap::new(),
            stalling: BTreeSet::new(),
            silent: BTreeSet::new(),
            listed: usize::MAX,
            noise: 0.0,
            random: Random(0),
            begun: Vec::new(),
            copied_replicas: 0,
            copied_bytes: 0,
        }
    }

    pub(super) fn start(&mut self, id: i32, rack: Option<&str>) {
        let rack = rack.map(str::to_owned);
        self.cluster.run(Command::RegisterBroker(RegisterBroker { rack, ..registration(id, 1) })).unwrap();
        self.cluster.unfence(id);
    }

    pub(super) fn drain(&mut self, id: i32) {
        self.cluster.run(Command::DrainBroker(DrainBroker { id: BrokerId(id), cancel: false })).unwrap();
    }

    /// Creates a topic whose partitions have this size, and no traffic.
    pub(super) fn create(&mut self, text: &str, placement: PlacementSpec, bytes: u64) {
        self.cluster.run(create(text, placement)).unwrap();
        for index in 0..self.cluster.image.topic(text).unwrap().partitions.len() {
            self.usage.insert(key(text, index as i32), Usage { bytes, ..Usage::default() });
        }
    }

    pub(super) fn set_write_rate(&mut self, text: &str, partition: i32, rate: u64) {
        self.usage.get_mut(&key(text, partition)).unwrap().write_rate = rate;
    }

    pub(super) fn pass(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
    }

    /// The new controller knows nothing.
    pub(super) fn change_controller(&mut self) {
        self.loads = Loads::default();
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = (TopicIdPartition, &PartitionImage)> {
        self.cluster.image.topics().flat_map(|topic| {
            topic
                .partitions()
                .map(move |(partition, image)| (TopicIdPartition { topic: topic.id, partition }, &**image))
        })
    }

    fn usage_of(&self, key: TopicIdPartition) -> Usage {
        self.usage.get(&key).copied().unwrap_or_default()
    }

    /// The bytes on a broker if all its new replicas were complete.
    pub(super) fn bytes(&self, id: i32) -> u64 {
        let held = self.partitions().filter(|(_, now)| now.replicas.contains(&BrokerId(id)));
        held.map(|(key, _)| self.usage_of(key).bytes).sum()
    }

    /// The traffic of a broker after the election of the preferred leaders.
    pub(super) fn traffic(&self, id: i32) -> u64 {
        let led = self.partitions().filter(|(_, now)| now.preferred_leader() == BrokerId(id));
        led.map(|(key, _)| self.usage_of(key).write_rate + self.usage_of(key).read_rate).sum()
    }

    pub(super) fn replicas(&self, id: i32) -> usize {
        self.cluster.image.replicas_of(BrokerId(id))
    }

    /// The number of preferred leaderships in topics whose names begin with `prefix`.
    pub(super) fn preferred(&self, id: i32, prefix: &str) -> usize {
        let topics = self.cluster.image.topics().filter(|topic| topic.name.as_str().starts_with(prefix));
        topics
            .flat_map(|topic| &topic.partitions)
            .filter(|now| now.preferred_leader() == BrokerId(id))
            .count()
    }

    pub(super) fn racks(&self, partition: &PartitionImage) -> usize {
        let racks = partition.replicas.iter().map(|id| &self.cluster.image.broker(*id).unwrap().rack);
        racks.collect::<BTreeSet<_>>().len()
    }

    fn capacity(&self, id: i32) -> u64 {
        self.capacities.get(&id).copied().unwrap_or(LARGE_DISK)
    }

    fn report_of(&mut self, id: BrokerId) -> BrokerUsage {
        let mut replicas = Vec::new();
        for (key, now) in self.partitions() {
            let usage = self.usage_of(key);
            if now.leader == id {
                replicas.push((key, usage));
            } else if now.settled_replicas().any(|replica| replica == id) || now.isr.contains(&id) {
                replicas.push((key, Usage { bytes: usage.bytes, ..Usage::default() }));
            }
        }
        let capacity = self.capacity(id.get());
        let free = capacity.saturating_sub(replicas.iter().map(|(_, usage)| usage.bytes).sum());
        for (_, usage) in &mut replicas {
            for number in [&mut usage.bytes, &mut usage.write_rate, &mut usage.read_rate] {
                *number = (*number as f64 * self.random.between(1.0 - self.noise, 1.0 + self.noise)) as u64;
            }
        }
        replicas.sort_by_key(|(_, usage)| std::cmp::Reverse(usage.bytes));
        let mut rest = Usage::default();
        for (_, usage) in replicas.split_off(replicas.len().min(self.listed)) {
            rest.bytes += usage.bytes;
            rest.write_rate += usage.write_rate;
            rest.read_rate += usage.read_rate;
        }
        BrokerUsage { directories: vec![Directory { capacity, free }], replicas, rest }
    }

    /// Collects reports and times, as the controller does.
    pub(super) fn report(&mut self) {
        let image = self.cluster.image.clone();
        for broker in image.brokers() {
            let reports = !broker.fenced && !self.silent.contains(&broker.id.get());
            let usage = reports.then(|| self.report_of(broker.id));
            let load = self.loads.brokers.entry(broker.id).or_default();
            load.has_full_disk = usage.as_ref().is_some_and(|usage| usage.directories[0].free == 0);
            load.usage = usage;
            load.down_since = broker.fenced.then_some(load.down_since.unwrap_or(self.now));
        }
        let before = std::mem::take(&mut self.loads.progressed);
        for (topic, partition, _) in image.reassignments() {
            let key = TopicIdPartition { topic: topic.id, partition };
            self.loads.progressed.insert(key, before.get(&key).copied().unwrap_or(self.now));
        }
    }

    pub(super) fn plan(&mut self) -> Plan {
        self.report();
        self.plan_without_new_reports()
    }

    pub(super) fn plan_without_new_reports(&mut self) -> Plan {
        let planned = plan(&self.cluster.image, &self.loads, &self.limits, self.now);
        self.loads.history = planned.history.clone();
        planned
    }

    /// The number of partitions that the next plan copies.
    pub(super) fn planned_copies(&mut self) -> usize {
        self.plan().moves.iter().filter(|one| !self.added(one).is_empty()).count()
    }

    fn added(&self, planned: &Move) -> Vec<BrokerId> {
        let now = self.cluster.image.partition(&planned.partition).unwrap();
        planned.replicas.iter().copied().filter(|id| !now.replicas.contains(id)).collect()
    }

    /// Begins the moves, and checks what must hold for every plan.
    pub(super) fn begin(&mut self, planned: &Plan) {
        let mut destinations = BTreeSet::new();
        for one in &planned.moves {
            let now = self.cluster.image.partition(&one.partition).unwrap();
            assert_eq!(one.replicas.len(), now.target_replicas().count(), "{one:?}");
            let key = key(one.partition.topic.as_str(), one.partition.partition.get());
            let added = self.added(one);
            self.copied_replicas += added.len();
            self.copied_bytes += added.len() as u64 * self.usage_of(key).bytes;
            destinations.extend(added);
            self.loads.progressed.remove(&key);
        }
        self.begun.extend(planned.moves.iter().cloned());
        let moves = planned.moves.iter().map(PartitionMove::from).collect();
        let outcome = self.cluster.run(Command::ReassignPartitions(ReassignPartitions { moves }));
        let Ok(Response::Moves(outcomes)) = outcome else { panic!("{outcome:?}") };
        assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
        for id in destinations.into_iter().map(BrokerId::get) {
            assert!(self.bytes(id) as f64 <= self.capacity(id) as f64 * 0.9, "the disk of broker {id} fills");
        }
    }

    /// The replicas of the partitions that are being reassigned catch up, if they can.
    pub(super) fn catch_up(&mut self) {
        let image = self.cluster.image.clone();
        for (topic, id, now) in image.reassignments().filter(|(_, _, now)| now.is_online()) {
            let is_stalled = |id: &BrokerId| now.adding.contains(id) && self.stalling.contains(&id.get());
            let in_sync =
                now.replicas.iter().filter(|id| image.broker(**id).unwrap().is_active() && !is_stalled(id));
            let isr: Vec<i32> = in_sync.map(|id| id.get()).collect();
            self.cluster.set_isr(topic.name.as_str(), id.get(), &isr);
        }
    }

    /// Carries out one plan. Returns whether it had moves.
    pub(super) fn step(&mut self) -> bool {
        let planned = self.plan();
        self.begin(&planned);
        let copying = self.cluster.image.reassignments().filter(|(_, _, now)| {
            now.adding
                .iter()
                .any(|id| !now.isr.contains(id) && self.cluster.image.broker(*id).unwrap().is_active())
        });
        assert!(copying.count() <= self.limits.max_moves);
        self.catch_up();
        self.pass(5);
        !planned.moves.is_empty()
    }

    /// Carries out plans until nothing has moved for longer than the wait for a drift, but not for as long as
    /// the wait for a repair. Returns the number of copied replicas.
    pub(super) fn settle(&mut self) -> usize {
        let before = self.copied_replicas;
        let mut quiet = 0;
        for _ in 0..500 {
            if self.step() {
                quiet = 0;
                continue;
            }
            quiet += 1;
            if quiet == 6 {
                return self.copied_replicas - before;
            }
            self.pass(100);
        }
        panic!("the moves never end: {:?}", self.begun.last());
    }
}

pub(super) fn key(topic: &str, partition: i32) -> TopicIdPartition {
    TopicIdPartition { topic: topic_id(topic), partition: PartitionId(partition) }
}

/// The largest value divided by the mean.
pub(super) fn unevenness(values: impl Iterator<Item = u64>) -> f64 {
    let values: Vec<u64> = values.collect();
    *values.iter().max().unwrap() as f64 * values.len() as f64 / values.iter().sum::<u64>() as f64
}
