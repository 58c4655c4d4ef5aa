//! Measures the broker's disks and replicas for the balancer. The rates come from the counters that the metrics use,
//! so writes and reads do no extra work.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_partition::DiskUsage;
use thalweg_partition::replicas::{Partition, ReplicaManager};
use thalweg_proto::internal::v1 as internal;
use thalweg_runtime::blocking;
use thalweg_types::{BrokerId, PartitionId, TopicId};
use tokio::sync::watch;
use tokio::time::Instant;

/// The most replicas in a report because they are not in sync.
const MAX_CATCHING_UP: usize = 1_000;
/// The most replicas in a report because of their traffic or size. The busiest ones get up to half of these places.
const MAX_HEAVIEST: usize = 1_000;
/// The time constant of the moving averages.
const SMOOTHING: Duration = Duration::from_secs(15);
/// The pause between two measurements grows by this for each replica, so that their share of a CPU stays small.
const PAUSE_PER_REPLICA: Duration = Duration::from_millis(1);
/// The longest pause. The controllers ignore a report after 30 s.
const MAX_PAUSE: Duration = Duration::from_secs(8);

/// Publishes a new report after each pause of at least `min_pause`. Ends only if a measurement panics or the runtime
/// stops.
pub(super) async fn measure(
    me: BrokerId,
    replicas: Arc<ReplicaManager>,
    min_pause: Duration,
    reports: watch::Sender<Option<internal::LoadReport>>,
) {
    let mut meter = Meter { me, replicas, at: Instant::now(), rates: HashMap::new() };
    loop {
        let now = Instant::now();
        let measured = blocking::run(move || (meter.report(now), meter)).await;
        let Ok((report, used)) = measured else { return };
        meter = used;
        let count = report.replicas.len() as u32 + report.others.as_ref().map_or(0, |others| others.count);
        reports.send_replace(Some(report));
        tokio::time::sleep((PAUSE_PER_REPLICA * count).max(min_pause).min(MAX_PAUSE)).await;
    }
}

struct Meter {
    me: BrokerId,
    replicas: Arc<ReplicaManager>,
    /// The time of the last measurement.
    at: Instant,
    /// The rates of writes and reads, for the replicas that have had any.
    rates: HashMap<(TopicId, PartitionId), (Rate, Rate)>,
}

/// An exponential moving average of the growth of a counter.
#[derive(Debug, Clone, Copy, Default)]
struct Rate {
    counter: u64,
    per_second: f64,
}

impl Rate {
    /// The rate after the counter has reached this value within `elapsed`.
    fn next(self, counter: u64, elapsed: Duration) -> Rate {
        if elapsed.is_zero() {
            return self;
        }
        let latest = counter.saturating_sub(self.counter) as f64 / elapsed.as_secs_f64();
        let weight = elapsed.div_duration_f64(elapsed + SMOOTHING);
        Rate { counter, per_second: self.per_second + (latest - self.per_second) * weight }
    }
}

/// The measurement of one replica.
#[derive(Debug, Clone, Copy, Default)]
struct Sample {
    /// The index of the replica among those that are served.
    index: usize,
    local_bytes: u64,
    write_rate: u64,
    read_rate: u64,
    is_catching_up: bool,
    is_arriving: bool,
}

impl Meter {
    /// Blocks while it reads the free space of the disks.
    fn report(&mut self, now: Instant) -> internal::LoadReport {
        let served = self.replicas.served();
        let mut samples = self.sample(&served, now);
        // The disks come last, so that their free space excludes all bytes of the replicas.
        let directory =
            |DiskUsage { capacity_bytes, free_bytes }| internal::DirectoryLoad { capacity_bytes, free_bytes };
        let directories = self.replicas.logs().disk_usages().into_iter().map(directory).collect();
        let listed = take_listed(&mut samples);
        internal::LoadReport {
            directories,
            replicas: listed.iter().map(|sample| replica_load(&served[sample.index], sample)).collect(),
            others: Some(sum(&samples)),
        }
    }

    fn sample(&mut self, served: &[Arc<Partition>], now: Instant) -> Vec<Sample> {
        let elapsed = now - std::mem::replace(&mut self.at, now);
        let before = std::mem::take(&mut self.rates);
        self.rates.reserve(before.len());
        let mut samples = Vec::with_capacity(served.len());
        for (index, partition) in served.iter().enumerate() {
            let role = partition.role();
            let mut sample = Sample {
                index,
                local_bytes: partition.log().size_bytes(),
                is_catching_up: !role.isr.contains(&self.me),
                is_arriving: role.is_arriving(self.me),
                ..Sample::default()
            };
            let traffic = partition.traffic();
            if traffic.written() > 0 || traffic.bytes_read() > 0 {
                let key = (partition.topic_id(), partition.topic_partition().partition);
                let (writes, reads) = before.get(&key).copied().unwrap_or_default();
                let writes = writes.next(traffic.written(), elapsed);
                let reads = reads.next(traffic.bytes_read(), elapsed);
                sample.write_rate = writes.per_second as u64;
                sample.read_rate = reads.per_second as u64;
                self.rates.insert(key, (writes, reads));
            }
            samples.push(sample);
        }
        samples
    }
}

/// Removes and returns the replicas that a report lists.
fn take_listed(samples: &mut Vec<Sample>) -> Vec<Sample> {
    // Arriving replicas come first, because the balancer redirects a move that shows no progress.
    let lag = |sample: &Sample| u64::from(sample.is_catching_up) + u64::from(sample.is_arriving);
    let mut listed = take_greatest(samples, MAX_CATCHING_UP, lag);
    let busiest = take_greatest(samples, MAX_HEAVIEST / 2, |sample| sample.write_rate + sample.read_rate);
    // Empty replicas count too, so that a small broker lists all that it has.
    let largest = take_greatest(samples, MAX_HEAVIEST - busiest.len(), |sample| sample.local_bytes + 1);
    listed.extend(busiest);
    listed.extend(largest);
    listed
}

/// Removes and returns up to `count` samples with the greatest weights above 0. Takes linear time.
fn take_greatest(samples: &mut Vec<Sample>, count: usize, weight: impl Fn(&Sample) -> u64) -> Vec<Sample> {
    let count = count.min(samples.iter().filter(|sample| weight(sample) > 0).count());
    if (1..samples.len()).contains(&count) {
        samples.select_nth_unstable_by_key(count, |sample| (Reverse(weight(sample)), sample.index));
    }
    samples.drain(..count).collect()
}

fn replica_load(partition: &Partition, sample: &Sample) -> internal::ReplicaLoad {
    internal::ReplicaLoad {
        topic_id: partition.topic_id().0.to_vec().into(),
        partition: partition.topic_partition().partition.get(),
        local_bytes: sample.local_bytes,
        bytes_in_per_second: sample.write_rate,
        bytes_out_per_second: sample.read_rate,
        log_end: partition.log().log_end_offset().get(),
        has_no_room: sample.is_arriving && partition.paused().is_some(),
    }
}

fn sum(samples: &[Sample]) -> internal::OtherReplicas {
    internal::OtherReplicas {
        count: samples.len() as u32,
        local_bytes: samples.iter().map(|sample| sample.local_bytes).sum(),
        bytes_in_per_second: samples.iter().map(|sample| sample.write_rate).sum(),
        bytes_out_per_second: samples.iter().map(|sample| sample.read_rate).sum(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn a_report_of_100_000_replicas_lists_the_arriving_the_busiest_and_the_largest() {
        let sample = |index: usize| Sample {
            index,
            local_bytes: index as u64,
            read_rate: if index < 600 { 1_000 - index as u64 } else { 0 },
            is_catching_up: (10_000..20_000).contains(&index),
            is_arriving: index == 19_999,
            ..Sample::default()
        };
        let mut samples = Vec::from_iter((0..100_000).map(sample));
        let all = sum(&samples);
        let listed = take_listed(&mut samples);
        let expected = (0..500).chain(10_000..10_999).chain([19_999]).chain(99_500..100_000);
        assert_eq!(BTreeSet::from_iter(listed.iter().map(|sample| sample.index)), expected.collect());
        assert_eq!(sum(&listed).local_bytes + sum(&samples).local_bytes, all.local_bytes);
        assert_eq!(sum(&samples).count, 98_000);
    }

    #[test]
    fn a_small_broker_lists_all_its_replicas() {
        let mut samples = vec![Sample::default(); MAX_HEAVIEST];
        assert_eq!(take_listed(&mut samples).len(), MAX_HEAVIEST);
    }

    #[test]
    fn a_rate_follows_lasting_traffic_and_damps_a_burst() {
        let second = Duration::from_secs(1);
        let steady = (1..=60).fold(Rate::default(), |rate, seconds| rate.next(seconds * 1_000, second));
        assert!((970.0..=1_000.0).contains(&steady.per_second), "{steady:?}");
        let burst = steady.next(steady.counter + 10_000, second);
        assert!(burst.per_second < 2_000.0, "{burst:?}");
        let idle = (0..60).fold(burst, |rate, _| rate.next(rate.counter, second));
        assert!(idle.per_second < 50.0, "{idle:?}");
    }
}
