//! Under skewed load, a cluster grows from three brokers to six, loses one for good, and shrinks to three. Nobody
//! reassigns a partition. With `--nocapture`, the test prints the figures of the performance page.

use crate::harness::{Cluster, Commands, IS_OPTIMISED, Setup, eventually};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use thalweg_client::{Client, Producer, ProducerConfig, Record};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

const TOPICS: [&str; 3] = ["clicks", "orders", "signups"];
const PARTITIONS: i32 = 12;
/// The time between two writes to a partition. Servers that fall behind would change the partitions' shares of the
/// load, so unoptimised ones get fewer and larger records.
const INTERVAL: Duration = Duration::from_millis(if IS_OPTIMISED { 250 } else { 500 });
/// The size of each of the first three brokers' logs when others join. The balancer ignores a difference of 1 MiB,
/// which is then a tenth of a broker's share.
const WARM_UP_BYTES: f64 = 20.0 * 1024.0 * 1024.0;
/// The limit for the busiest broker against the mean.
const MAX_UNEVENNESS: f64 = 1.15;
/// The limit for the bytes that move, against the least that reaches the same placement.
const MAX_EXCESS: f64 = 1.3;
/// The number of ended moves that the controller remembers.
const MAX_RECENT_MOVES: usize = 100;

/// The size of a partition's records. All partitions get equally many, so this is also the partition's share of the
/// bytes and of the traffic. The total is about 1.6 MiB/s.
fn record_bytes(topic: &str, partition: i32) -> usize {
    let rank = usize::try_from(partition).unwrap();
    let per_second = match topic {
        "clicks" => (400 << 10) / (rank / 2 + 2),
        "orders" => (120 << 10) / (rank + 1),
        _ => 400,
    };
    per_second * usize::try_from(INTERVAL.as_millis()).unwrap() / 1000
}

fn value(topic: &str, partition: i32, number: usize) -> String {
    format!("{number} {}", "x".repeat(record_bytes(topic, partition)))
}

/// The start and the latency of each acknowledged write to one partition.
type Writes = Vec<(Instant, Duration)>;

/// Writes to all partitions until it is stopped. A write that fails ends the test.
struct Load {
    runtime: Runtime,
    stop: Arc<AtomicBool>,
    writers: Vec<(&'static str, i32, JoinHandle<Writes>)>,
}

impl Load {
    fn start(bootstrap: &str) -> Load {
        let runtime = Runtime::new().unwrap();
        let client = runtime.block_on(Client::connect(bootstrap)).unwrap();
        let producer = Arc::new(runtime.block_on(client.producer(ProducerConfig::default())).unwrap());
        let stop = Arc::new(AtomicBool::new(false));
        let mut writers = Vec::new();
        for topic in TOPICS {
            for partition in 0..PARTITIONS {
                let writer = write(Arc::clone(&producer), topic, partition, Arc::clone(&stop));
                writers.push((topic, partition, runtime.spawn(writer)));
            }
        }
        Load { runtime, stop, writers }
    }

    fn finish(self) -> BTreeMap<(&'static str, i32), Writes> {
        self.stop.store(true, Ordering::Relaxed);
        let mut writes = BTreeMap::new();
        for (topic, partition, writer) in self.writers {
            writes.insert((topic, partition), self.runtime.block_on(writer).unwrap());
        }
        writes
    }
}

async fn write(
    producer: Arc<Producer>,
    topic: &'static str,
    partition: i32,
    stop: Arc<AtomicBool>,
) -> Writes {
    // The partitions of a topic take turns.
    tokio::time::sleep(INTERVAL * partition.cast_unsigned() / PARTITIONS.cast_unsigned()).await;
    let mut ticks = tokio::time::interval(INTERVAL);
    let mut writes = Writes::new();
    while !stop.load(Ordering::Relaxed) {
        ticks.tick().await;
        let value = value(topic, partition, writes.len());
        let begun = Instant::now();
        let delivery = producer.send(Record::new(topic).partition(partition).value(&value)).await.unwrap();
        delivery.await.unwrap();
        writes.push((begun, begun.elapsed()));
    }
    writes
}

/// The load of each broker, measured without the reports that the balancer uses.
struct Spread {
    /// The size of the logs.
    bytes: BTreeMap<i32, f64>,
    /// The bytes that the producer writes to the broker in each [`INTERVAL`].
    traffic: BTreeMap<i32, f64>,
    /// The bytes that the broker stores in each [`INTERVAL`].
    growth: BTreeMap<i32, f64>,
}

impl Spread {
    fn of(cluster: &Cluster) -> Spread {
        let mut bytes = BTreeMap::new();
        for broker in items(&cluster.json("broker list")) {
            let sizes = items(&broker["log_directories"]).map(|directory| number(&directory["log_bytes"]));
            bytes.insert(i32::try_from(broker["id"].as_i64().unwrap()).unwrap(), sizes.sum());
        }
        let mut traffic = BTreeMap::from_iter(bytes.keys().map(|id| (*id, 0.0)));
        let mut growth = traffic.clone();
        for topic in TOPICS {
            for partition in cluster.await_in_sync(topic) {
                let size = record_bytes(topic, partition.partition) as f64;
                *traffic.get_mut(&partition.leader).unwrap() += size;
                for id in &partition.replicas {
                    *growth.get_mut(id).unwrap() += size;
                }
            }
        }
        Spread { bytes, traffic, growth }
    }
}

/// The largest value divided by the mean.
fn unevenness(values: &BTreeMap<i32, f64>) -> f64 {
    let mean = values.values().sum::<f64>() / values.len() as f64;
    values.values().copied().fold(0.0, f64::max) / mean
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn number(value: &Value) -> f64 {
    value.as_f64().unwrap()
}

/// Waits until the load is even among exactly these brokers, and no move is in progress or due.
fn await_balance(cluster: &Cluster, brokers: &[i32]) -> Spread {
    eventually("the load is even", || {
        let balancer = cluster.json("cluster balancer plan");
        if items(&balancer["moves"]).chain(items(&balancer["planned_moves"])).next().is_some() {
            return None;
        }
        let spread = Spread::of(cluster);
        let bytes = unevenness(&spread.bytes);
        let traffic = unevenness(&spread.traffic);
        println!(
            "{} brokers: the busiest has {bytes:.2} times the mean bytes and {traffic:.2} times the mean traffic",
            spread.bytes.len()
        );
        (spread.bytes.keys().eq(brokers) && bytes.max(traffic) <= MAX_UNEVENNESS).then_some(spread)
    })
}

/// Checks that the moves so far had the balancer's reasons, and copied little more than the new brokers now hold.
fn check_moves(cluster: &Cluster, spread: &Spread, new_brokers: &[i32]) {
    let balancer = cluster.json("cluster balancer");
    assert!(items(&balancer["recent_moves"]).count() < MAX_RECENT_MOVES, "too many moves: {balancer}");
    let mut copied_bytes = 0.0;
    let mut moved_growth = 0.0;
    for one in items(&balancer["recent_moves"]) {
        assert!(["disk", "traffic", "counts"].contains(&one["reason"].as_str().unwrap()), "{one}");
        let added = items(&one["to"]).filter(|id| items(&one["from"]).all(|old| old != *id)).count() as f64;
        let partition = i32::try_from(one["partition"].as_i64().unwrap()).unwrap();
        copied_bytes += added * number(&one["size_bytes"]);
        // The logs grow during the moves, so compare their shares instead of their sizes.
        moved_growth += added * record_bytes(one["topic"].as_str().unwrap(), partition) as f64;
    }
    let excess = moved_growth / new_brokers.iter().map(|id| spread.growth[id]).sum::<f64>();
    println!(
        "{} moves copied {:.1} MB, {excess:.2} times the least",
        items(&balancer["recent_moves"]).count(),
        copied_bytes / 1e6
    );
    assert!((1.0..=MAX_EXCESS).contains(&excess), "{balancer}");
}

/// The 99th percentile of the latency of the writes that began in this period.
fn p99<'a>(writes: impl Iterator<Item = &'a Writes>, period: std::ops::Range<Instant>) -> Duration {
    let within = writes.flatten().filter(|(begun, _)| period.contains(begun));
    let mut latencies = Vec::from_iter(within.map(|(_, latency)| *latency));
    latencies.sort();
    latencies[latencies.len() * 99 / 100]
}

#[test]
#[ignore = "slow"]
fn a_cluster_grows_loses_a_broker_and_shrinks_by_itself() {
    let mut cluster = Cluster::start_with(Setup {
        controllers: 1,
        controller_flags: vec!["--repair-after", "3s", "--rebalance-after", "2s"],
        ..Setup::default()
    });
    for topic in TOPICS {
        cluster.create_topic(topic, PARTITIONS.cast_unsigned(), &[]);
    }
    let load = Load::start(&cluster.bootstrap());
    let started = Instant::now();
    eventually("the logs have grown", || {
        Spread::of(&cluster).bytes.values().all(|bytes| *bytes >= WARM_UP_BYTES).then_some(())
    });

    let growing = Instant::now();
    let new_brokers = [4, 5, 6];
    // A broker that is ready seconds before the others would get a quarter of the load, and pass some of it on.
    cluster.ok("cluster balancer pause");
    for id in new_brokers {
        cluster.new_broker(id, &[]);
        cluster.broker(id).spawn();
    }
    for id in new_brokers {
        cluster.broker(id).await_ready();
    }
    cluster.ok("cluster balancer resume");
    let spread = await_balance(&cluster, &[1, 2, 3, 4, 5, 6]);
    let grown = Instant::now();
    check_moves(&cluster, &spread, &new_brokers);

    cluster.broker(2).kill();
    std::fs::remove_dir_all(cluster.broker_dir(2)).unwrap();
    for topic in TOPICS {
        cluster.await_topic(topic, "rebuilt on other brokers", |partitions| {
            partitions.iter().all(|one| !one.replicas.contains(&2) && one.isr.len() == 3)
        });
    }
    cluster.ok("broker unregister 2");
    let repaired = Instant::now();

    for id in [3, 6] {
        assert!(cluster.ok(&format!("broker drain {id}")).contains("safe to stop"));
        cluster.broker(id).stop();
        cluster.ok(&format!("broker unregister {id}"));
    }
    await_balance(&cluster, &[1, 4, 5]);
    cluster.ok("cluster health --timeout-ms 60000");
    println!(
        "growing took {:.1?}, the repair {:.1?}, and shrinking {:.1?}",
        grown - growing,
        repaired - grown,
        repaired.elapsed()
    );

    let writes = load.finish();
    println!(
        "p99 of writes: {:.1?} before the moves, {:.1?} during them",
        p99(writes.values(), started + (growing - started) / 4..growing),
        p99(writes.values(), growing..grown)
    );
    for topic in TOPICS {
        let described = cluster.await_in_sync(topic);
        assert!(described.iter().all(|one| one.replicas.len() == 3), "{described:?}");
        let stored = cluster.read_all(topic);
        for partition in 0..PARTITIONS {
            let acknowledged = (0..writes[&(topic, partition)].len()).map(|n| value(topic, partition, n));
            assert!(
                acknowledged.eq(stored[&partition].iter().cloned()),
                "{topic}-{partition} has other records"
            );
        }
    }
}
