//! Brokers and controllers are killed and frozen at random while a producer writes continuously. Checks that
//! no acknowledged record is lost or duplicated, that the order holds, and that the replicas are identical
//! byte for byte.

use crate::harness::{Cluster, ContinuousProducer, Namespaces, Pace, Random, Setup};
use crate::kill_rounds::rounds;
use std::thread;
use std::time::Duration;

const TOPIC: &str = "kills";
const PARTITIONS: u32 = 6;
/// Default of `THALWEG_KILL_ROUNDS`.
const ROUNDS: u64 = 4;
/// Minimum number of acknowledgements between two faults.
const ACKS_BETWEEN: usize = 300;
/// Maximum duration of a freeze or a disconnection in milliseconds. It can end before or after the broker's
/// session expires.
const GONE_MS: u64 = 14_000;

/// A fault.
#[derive(Debug)]
enum Fault {
    /// Kills these processes at the same time.
    Kill { brokers: Vec<i32>, controllers: Vec<u64> },
    /// Freezes a broker for this time.
    Freeze { broker: i32, time: Duration },
    /// Disconnects a broker for this time.
    Cut { broker: i32, time: Duration },
}

impl Fault {
    /// Usually affects one process; sometimes two, or all of them, like a power failure.
    fn any(random: &mut Random, cluster: &Cluster) -> Fault {
        let (brokers, controllers) = (cluster.broker_ids(), cluster.controller_ids());
        match random.below(16) {
            0..=6 => Fault::Kill { brokers: vec![random.choose(&brokers)], controllers: Vec::new() },
            7..=9 => Fault::Kill { brokers: Vec::new(), controllers: vec![random.choose(&controllers)] },
            10 | 11 => Fault::Kill {
                brokers: vec![random.choose(&brokers)],
                controllers: vec![random.choose(&controllers)],
            },
            12 => {
                let spared = random.choose(&brokers);
                let two = brokers.into_iter().filter(|broker| *broker != spared).collect();
                Fault::Kill { brokers: two, controllers: Vec::new() }
            }
            13 => Fault::Kill { brokers, controllers },
            _ => Fault::Freeze {
                broker: random.choose(&brokers),
                time: Duration::from_millis(random.below(GONE_MS)),
            },
        }
    }

    /// Returns whether the cluster must keep working during the fault, if all replicas were in sync before.
    fn is_survived(&self) -> bool {
        match self {
            Fault::Kill { brokers, controllers } => brokers.len() <= 1 && controllers.len() <= 1,
            Fault::Freeze { .. } | Fault::Cut { .. } => true,
        }
    }
}

#[test]
#[ignore = "slow"]
fn random_kills_lose_nothing() {
    torture(
        Cluster::start(),
        None,
        &["segment.bytes=1048576", "segment.ms=10000"],
        rounds(ROUNDS),
        Fault::any,
    );
}

#[test]
#[ignore = "needs root and ip, for network namespaces"]
fn random_disconnections_lose_nothing() {
    let namespaces = Namespaces::make(&[1, 2, 3]);
    let cluster = Cluster::start_in(Setup::default(), namespaces.places());
    torture(cluster, Some(&namespaces), &[], rounds(ROUNDS) / 2, |random, cluster| match random.below(3) {
        0 => Fault::any(random, cluster),
        _ => Fault::Cut {
            broker: random.choose(&cluster.broker_ids()),
            time: Duration::from_millis(random.below(GONE_MS)),
        },
    });
}

/// With `write.caching`, an acknowledgement means that two brokers have the record in memory, so only one
/// broker at a time may fail.
#[test]
#[ignore = "slow"]
fn with_write_caching_single_failures_lose_nothing() {
    torture(Cluster::start(), None, &["write.caching=true"], rounds(ROUNDS) / 2, |random, cluster| {
        Fault::Kill { brokers: vec![random.choose(&cluster.broker_ids())], controllers: Vec::new() }
    });
}

fn torture(
    mut cluster: Cluster,
    cables: Option<&Namespaces>,
    configs: &[&str],
    rounds: u64,
    next: impl Fn(&mut Random, &Cluster) -> Fault,
) {
    let mut random = Random::from_env("THALWEG_KILL_SEED");
    cluster.create_topic(TOPIC, PARTITIONS, configs);
    let namespace = cluster.namespace();
    let mut producer = ContinuousProducer::start(
        &cluster.bootstrap(),
        namespace.as_deref(),
        TOPIC,
        PARTITIONS,
        "steady",
        Pace::EVEN,
    );
    let partitions = producer.partitions();
    producer.await_acks(ACKS_BETWEEN);
    let cached = configs.contains(&"write.caching=true");
    for round in 0..rounds {
        // If all replicas are in sync, the cluster must keep working without any one broker. During a
        // recovery, it may have to wait for the killed broker.
        let whole = cached || random.below(3) > 0;
        if whole {
            cluster.await_in_sync(TOPIC);
        }
        let fault = next(&mut random, &cluster);
        println!("round {round}: {fault:?}, in sync before: {whole}");
        match &fault {
            Fault::Kill { brokers, controllers } => {
                brokers.iter().for_each(|broker| cluster.broker(*broker).kill());
                controllers.iter().for_each(|controller| cluster.controller(*controller).kill());
            }
            Fault::Freeze { broker, .. } => cluster.broker(*broker).freeze(),
            Fault::Cut { broker, .. } => cables.expect("the brokers have cables").cut(*broker),
        }
        if whole && fault.is_survived() {
            producer.next_acks(&partitions);
        } else {
            thread::sleep(Duration::from_millis(random.below(1_500)));
        }
        match fault {
            Fault::Kill { brokers, controllers } => {
                controllers.iter().for_each(|controller| cluster.controller(*controller).spawn());
                brokers.iter().for_each(|broker| cluster.broker(*broker).spawn());
                controllers.iter().for_each(|controller| drop(cluster.controller(*controller).await_ready()));
                brokers.iter().for_each(|broker| drop(cluster.broker(*broker).await_ready()));
            }
            Fault::Freeze { broker, time } => {
                thread::sleep(time);
                cluster.broker(broker).thaw();
            }
            Fault::Cut { broker, time } => {
                thread::sleep(time);
                cables.expect("the brokers have cables").mend(broker);
            }
        }
        producer.next_acks(&partitions);
        producer.await_acks(producer.acknowledged() + ACKS_BETWEEN);
    }
    let sent = producer.finish(false);
    println!("{} lines sent and acknowledged over {rounds} rounds", sent.acks());

    cluster.check_stored(TOPIC, &sent, &cluster.broker_ids());
    for controller in cluster.controller_ids() {
        cluster.controller(controller).stop();
    }
}
