//! The metrics of a coordinator and of the groups that it serves.

use crate::budget::{BUDGET_UNIT, units};
use crate::counters::Counters;
use crate::lag::LagSnapshot;
use crate::node::Node;
use crate::queues::metrics as queues;
use crate::transactions::metrics as transactions;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use thalweg_runtime::observe::{Family, MetricSource, Samples};

/// Maximum number of series for groups and their topics: members, and the lag in each topic. A group that
/// does not fit has no series.
pub const MAX_GROUP_SERIES: usize = 20_000;
/// Maximum number of series for single partitions. A group that does not fit only has the sums by topic.
pub const MAX_PARTITION_SERIES: usize = 20_000;

static SHARDS: Family = Family::gauge(
    "thalweg_coordinator_shards",
    "Shards that this coordinator has, by whether they are loaded.",
    &["state"],
);
static GROUPS: Family = Family::gauge(
    "thalweg_coordinator_groups",
    "Groups that this coordinator serves, as of the last look (every 10 s).",
    &["state"],
);
static WITHOUT_SERIES: Family = Family::gauge(
    "thalweg_coordinator_groups_without_series",
    "Groups that have no series for each partition, because there are too many, by what is told of them: sums by topic, or nothing.",
    &["told"],
);
static MEMBERS: Family =
    Family::gauge("thalweg_group_members", "Members of a group, as of the last look.", &["group"]);
static LAG: Family = Family::gauge(
    "thalweg_group_lag_records",
    "Records of a topic that a group has yet to read, from its committed offsets to the high watermarks. Deleted records do not count. Absent while it is not known of each committed partition. Never 0 while another partition has records and no committed offset.",
    &["group", "topic"],
);
static PARTITION_LAG: Family = Family::gauge(
    "thalweg_group_partition_lag_records",
    "Records of a partition that a group has yet to read, from its committed offset to the high watermark. Deleted records do not count. Without news of its leader it stays for two minutes.",
    &["group", "topic", "partition"],
);

static REBALANCES: Family = Family::counter(
    "thalweg_group_rebalances_total",
    "Assignments of groups that were computed here, all groups together.",
    &[],
);
static EXPIRED: Family = Family::counter(
    "thalweg_group_members_expired_total",
    "Members that were put out of their group because they were silent, or gave partitions back too late.",
    &[],
);
static THROTTLED: Family = Family::counter(
    "thalweg_coordinator_throttled_total",
    "Calls that were answered with THROTTLED, because the group or the shard is full.",
    &[],
);
static LOADS: Family = Family::histogram(
    "thalweg_coordinator_shard_load_seconds",
    "How long it took to read a shard's log before its groups were served.",
    &[],
);
static IN_FLIGHT: Family = Family::gauge(
    "thalweg_coordinator_in_flight_bytes",
    "Bytes of calls that were read and not answered.",
    &[],
);
static IN_FLIGHT_LIMIT: Family = Family::gauge(
    "thalweg_coordinator_in_flight_limit_bytes",
    "Bytes of such calls beyond which no more is read.",
    &[],
);
static QUEUE_RANGES: Family = Family::gauge(
    "thalweg_coordinator_queue_ranges",
    "Ranges of records that the queues of this coordinator keep in memory.",
    &[],
);
static QUEUE_RANGES_LIMIT: Family = Family::gauge(
    "thalweg_coordinator_queue_ranges_limit",
    "Ranges beyond which each partition of a queue takes in only a few records.",
    &[],
);

static CLOCK: Family = Family::gauge(
    "thalweg_coordinator_clock_difference_seconds",
    "How far this machine's clock is ahead of the leading controller's; below 0 if it is behind.",
    &[],
);

/// The metrics of a coordinator.
pub static FAMILIES: [&Family; 31] = [
    &SHARDS,
    &GROUPS,
    &WITHOUT_SERIES,
    &MEMBERS,
    &LAG,
    &PARTITION_LAG,
    &REBALANCES,
    &EXPIRED,
    &THROTTLED,
    &LOADS,
    &IN_FLIGHT,
    &IN_FLIGHT_LIMIT,
    &QUEUE_RANGES,
    &QUEUE_RANGES_LIMIT,
    &CLOCK,
    &queues::RECORDS,
    &queues::BACKLOG,
    &queues::OLDEST,
    &queues::DEAD,
    &queues::ACCEPTED,
    &queues::RETRIED,
    &queues::EXPIRED,
    &queues::PAUSED,
    &queues::PROBLEM,
    &queues::WORKERS,
    &transactions::OPEN,
    &transactions::OLDEST,
    &transactions::ENDED,
    &transactions::TIMED_OUT,
    &transactions::COMPLETION,
    &transactions::PENDING_MARKERS,
];

pub(crate) struct CoordinatorSource(Weak<Node>);

impl CoordinatorSource {
    pub(crate) fn new(node: &Arc<Node>) -> Arc<CoordinatorSource> {
        Arc::new(CoordinatorSource(Arc::downgrade(node)))
    }
}

impl MetricSource for CoordinatorSource {
    fn collect(&self, samples: &mut Samples<'_>) {
        let Some(node) = self.0.upgrade() else { return };
        let served = node.served_count();
        samples.count(&SHARDS, &["served"], served as u64);
        samples.count(&SHARDS, &["loading"], node.shard_count().saturating_sub(served) as u64);
        let limit = units(node.config.limits.in_flight_bytes);
        let used = limit.saturating_sub(node.call_budget.available_permits());
        samples.count(&IN_FLIGHT, &[], (used * BUDGET_UNIT) as u64);
        samples.count(&IN_FLIGHT_LIMIT, &[], (limit * BUDGET_UNIT) as u64);
        samples.count(&QUEUE_RANGES, &[], node.queue_budget.used() as u64);
        samples.count(&QUEUE_RANGES_LIMIT, &[], node.queue_budget.limit() as u64);
        if let Some(difference) = node.clock.difference() {
            samples.number(&CLOCK, &[], difference.ahead_ms as f64 / 1000.0);
        }
        collect_counters(&node.counters, samples);
        node.transaction_metrics.collect(node.now().wall, samples);
        collect(&node.lag.snapshot(), node.now().mono, samples);
    }
}

fn collect_counters(counters: &Counters, samples: &mut Samples<'_>) {
    let told = [
        (&REBALANCES, &counters.rebalances),
        (&EXPIRED, &counters.expired),
        (&THROTTLED, &counters.throttled),
    ];
    told.iter().for_each(|(family, count)| samples.count(family, &[], count.load(Ordering::Relaxed)));
    samples.histogram(&LOADS, &[], counters.loads.snapshot());
}

fn collect(snapshot: &LagSnapshot, now: Duration, samples: &mut Samples<'_>) {
    let mut states = BTreeMap::from([("empty", 0), ("assigning", 0), ("reconciling", 0), ("stable", 0)]);
    for group in &snapshot.groups {
        *states.entry(group.state).or_default() += 1;
    }
    states.iter().for_each(|(state, count)| samples.count(&GROUPS, &[state], *count));
    let (mut group_series, mut partition_series) = (MAX_GROUP_SERIES, MAX_PARTITION_SERIES);
    let (mut only_sums, mut nothing) = (0, queues::collect(&snapshot.queues, samples));
    for group in &snapshot.groups {
        let (id, partitions) = (group.id.as_str(), snapshot.of(&group.id));
        let topics = snapshot.by_topic(partitions, now);
        let Some(left) = group_series.checked_sub(1 + topics.len()) else {
            nothing += 1;
            continue;
        };
        group_series = left;
        samples.count(&MEMBERS, &[id], group.members.into());
        for (topic, lag) in topics {
            if let Some(lag) = lag {
                samples.number(&LAG, &[id, topic.as_str()], lag as f64);
            }
        }
        let Some(left) = partition_series.checked_sub(partitions.len()) else {
            only_sums += 1;
            continue;
        };
        partition_series = left;
        for one in partitions {
            if let Some(lag) = one.lag(now) {
                let partition = one.at.partition.to_string();
                samples.number(&PARTITION_LAG, &[id, one.at.topic.as_str(), &partition], lag as f64);
            }
        }
    }
    samples.count(&WITHOUT_SERIES, &["sums"], only_sums);
    samples.count(&WITHOUT_SERIES, &["nothing"], nothing);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::counters::GroupCounts;
    use crate::lag::{GroupSize, KnownLag, PartitionLag};
    use thalweg_runtime::observe::{Gathered, Registry, Value};
    use thalweg_types::ErrorCode;
    use thalweg_types::group::GroupId;
    use thalweg_types::{Offset, PartitionId, TopicName, TopicPartition};

    struct Of(LagSnapshot, Duration);

    impl MetricSource for Of {
        fn collect(&self, samples: &mut Samples<'_>) {
            collect(&self.0, self.1, samples);
        }
    }

    fn group(id: &str) -> GroupSize {
        GroupSize { id: GroupId::new(id).unwrap(), state: "stable", members: 2 }
    }

    fn partition(group: &str, topic: &str, partition: i32, lag: Option<i64>) -> PartitionLag {
        PartitionLag {
            group: GroupId::new(group).unwrap(),
            at: TopicPartition::new(TopicName::new(topic).unwrap(), PartitionId(partition)),
            committed: Offset(5),
            known: lag.map(|records| KnownLag { records, learnt_at: Duration::ZERO }),
        }
    }

    fn gather(groups: Vec<GroupSize>, partitions: Vec<PartitionLag>, now: Duration) -> Gathered {
        let registry = Registry::new();
        let snapshot = LagSnapshot { groups, partitions, ..LagSnapshot::default() };
        registry.add("coordinator", 0, Arc::new(Of(snapshot, now)));
        registry.gather()
    }

    /// The series of a metric, each with the values of its own labels and its value.
    fn series(gathered: &Gathered, family: &Family) -> Vec<String> {
        let points = gathered.get(family.name).into_iter().flat_map(|(_, points)| points);
        points
            .map(|point| {
                let own = point.labels.iter().skip(2).map(|(_, value)| value.as_str());
                let Value::Number(value) = &point.value else { panic!("{} is a number", family.name) };
                format!("{} {value}", own.collect::<Vec<_>>().join(" "))
            })
            .collect()
    }

    #[test]
    fn the_counts_of_shards_are_added() {
        let counters = Counters::default();
        counters.count(GroupCounts { rebalances: 2, expired_members: 1 });
        counters.count(GroupCounts { rebalances: 1, expired_members: 0 });
        counters.refused(ErrorCode::Throttled);
        counters.refused(ErrorCode::UnknownMember);
        let counts =
            [&counters.rebalances, &counters.expired, &counters.throttled].map(|n| n.load(Ordering::Relaxed));
        assert_eq!(counts, [3, 1, 1]);
    }

    #[test]
    fn lag_is_summed_only_if_it_is_known_for_all_partitions() {
        let partitions = vec![
            partition("readers", "t", 0, Some(7)),
            partition("readers", "t", 1, Some(1)),
            partition("readers", "u", 0, Some(4)),
            partition("readers", "u", 1, None),
        ];
        let told = gather(vec![group("readers")], partitions.clone(), Duration::ZERO);
        assert_eq!(series(&told, &LAG), ["readers t 8"]);
        assert_eq!(series(&told, &PARTITION_LAG), ["readers t 0 7", "readers t 1 1", "readers u 0 4"]);
        assert_eq!(series(&told, &MEMBERS), ["readers 2"]);
        assert_eq!(series(&told, &WITHOUT_SERIES), ["sums 0", "nothing 0"]);
        assert_eq!(series(&told, &GROUPS).len(), 4);
        let later = gather(vec![group("readers")], partitions, Duration::MAX);
        assert!(series(&later, &LAG).is_empty(), "nobody has told for too long");
        assert!(series(&later, &PARTITION_LAG).is_empty());
    }

    #[test]
    fn lag_is_not_0_while_records_wait_in_a_partition_without_an_offset() {
        let lag_with = |records, with_records: &[i32]| {
            let with_records =
                with_records.iter().map(|index| partition("g", "t", *index, None).at).collect();
            let snapshot = LagSnapshot { with_records, ..LagSnapshot::default() };
            snapshot.by_topic(&[partition("g", "t", 0, Some(records))], Duration::ZERO)[0].1
        };
        assert_eq!(
            [lag_with(0, &[0]), lag_with(0, &[0, 1]), lag_with(0, &[1]), lag_with(3, &[0, 1])],
            [Some(0), None, None, Some(3)]
        );
    }

    #[test]
    fn groups_without_their_own_series_are_counted() {
        let one_too_many = i32::try_from(MAX_PARTITION_SERIES).unwrap();
        let mut partitions: Vec<_> = (0..=one_too_many).map(|n| partition("a", "t", n, Some(0))).collect();
        partitions.push(partition("b", "t", 0, Some(3)));
        let told = gather(vec![group("a"), group("b")], partitions, Duration::ZERO);
        assert_eq!(series(&told, &LAG), ["a t 0", "b t 3"]);
        assert_eq!(series(&told, &PARTITION_LAG), ["b t 0 3"]);
        assert_eq!(series(&told, &WITHOUT_SERIES), ["sums 1", "nothing 0"]);

        let groups = (0..=MAX_GROUP_SERIES).map(|n| group(&n.to_string())).collect();
        let told = gather(groups, Vec::new(), Duration::ZERO);
        assert_eq!(series(&told, &MEMBERS).len(), MAX_GROUP_SERIES);
        assert_eq!(series(&told, &WITHOUT_SERIES), ["sums 0", "nothing 1"]);
    }
}
