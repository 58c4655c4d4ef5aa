//! What metadata costs with 10,000 to 1,000,000 partitions on 100 brokers: the real commands, snapshots and
//! comparisons of the controllers, and one plan of the balancer, without any records. Run it with
//! `cargo bench -p thalweg-metadata`.

use std::time::{Duration, Instant};
use thalweg_metadata::balance::{BalanceLimits, BrokerLoad, BrokerUsage, Directory, Loads, Usage, plan};
use thalweg_metadata::codec::{decode_image, encode_command, encode_image};
use thalweg_metadata::command::{
    BrokerRef, CreateTopic, DrainBroker, InitCluster, PlacementSpec, RegisterBroker,
};
use thalweg_metadata::{Command, MetadataImage, apply};
use thalweg_types::feature_level::FEATURE_LEVEL;
use thalweg_types::{BrokerId, ClusterId, MetadataVersion, TopicId, TopicIdPartition, TopicName};

const BROKERS: i32 = 100;
const PARTITIONS_PER_TOPIC: i32 = 10;
const REPLICAS: i32 = 3;
/// The number of replicas that a broker's report lists.
const LISTED: usize = 1_000;

fn run(image: &mut MetadataImage, command: &Command) {
    let version = MetadataVersion(image.version().get() + 1);
    apply(image, version, command).expect("the commands of this benchmark are valid");
}

fn broker(image: &MetadataImage, id: i32) -> BrokerRef {
    let id = BrokerId(id);
    BrokerRef { id, epoch: image.broker(id).expect("the broker is registered").epoch }
}

fn cluster() -> MetadataImage {
    let mut image = MetadataImage::new();
    let init = InitCluster { cluster_id: ClusterId("bench".into()), feature_level: FEATURE_LEVEL };
    run(&mut image, &Command::InitCluster(init));
    add_brokers(&mut image, 0..BROKERS);
    image
}

fn add_brokers(image: &mut MetadataImage, ids: std::ops::Range<i32>) {
    for id in ids {
        let endpoint = |port| format!("broker-{id}.brokers.thalweg.svc.cluster.local:{port}").parse();
        run(
            image,
            &Command::RegisterBroker(RegisterBroker {
                id: BrokerId(id),
                cluster_id: None,
                incarnation: [1; 16],
                endpoint: endpoint(9292).expect("a valid address"),
                internal_endpoint: endpoint(9392).expect("a valid address"),
                rack: Some(format!("zone-{}", id % 3)),
                log_dirs: vec![format!("disk-{id}")],
                clean_shutdown_epoch: None,
                damaged: false,
                requires_access: false,
                kafka_endpoints: Vec::new(),
            }),
        );
        let registered = broker(image, id);
        run(image, &Command::UnfenceBroker(registered));
    }
}

fn create(number: u64) -> Command {
    let mut id = [1; 16];
    id[..8].copy_from_slice(&number.to_be_bytes());
    Command::CreateTopic(CreateTopic {
        name: TopicName::new(&format!("orders-of-customer-{number:07}")).expect("a valid name"),
        id: TopicId(id),
        placement: PlacementSpec::Counts { partitions: PARTITIONS_PER_TOPIC, replication_factor: REPLICAS },
        overrides: Default::default(),
        seed: number,
        internal: false,
    })
}

/// The resident memory of this process, in bytes. 0 if it is not known.
fn resident() -> usize {
    let pages = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
    pages.split(' ').nth(1).and_then(|pages| pages.parse::<usize>().ok()).unwrap_or(0) * 4096
}

fn timed<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let begun = Instant::now();
    (work(), begun.elapsed())
}

/// Reports of skewed topics, whose sizes and rates differ by a factor of 1,000.
fn reports(image: &MetadataImage) -> Loads {
    let mut replicas: Vec<Vec<(TopicIdPartition, Usage)>> = vec![Vec::new(); image.brokers().len()];
    for (number, topic) in image.topics().enumerate() {
        let bytes = (50 << 30) / (1 + number as u64 % 1_000);
        for (partition, state) in topic.partitions() {
            for id in &state.replicas {
                let rate = if *id == state.leader { bytes / 10_000 } else { 0 };
                let usage = Usage { bytes, write_rate: rate, read_rate: rate };
                replicas[id.get() as usize].push((TopicIdPartition { topic: topic.id, partition }, usage));
            }
        }
    }
    let mut loads = Loads::default();
    for (id, mut replicas) in (0..).zip(replicas) {
        replicas.sort_by_key(|(_, usage)| std::cmp::Reverse(usage.bytes));
        let mut rest = Usage::default();
        for (_, usage) in replicas.split_off(replicas.len().min(LISTED)) {
            rest.bytes += usage.bytes;
            rest.write_rate += usage.write_rate;
            rest.read_rate += usage.read_rate;
        }
        let directories = vec![Directory { capacity: 100 << 40, free: 80 << 40 }];
        let usage = Some(BrokerUsage { directories, replicas, rest });
        loads.brokers.insert(BrokerId(id), BrokerLoad { usage, ..BrokerLoad::default() });
    }
    loads
}

fn print_plan(case: &str, image: &MetadataImage) {
    let loads = reports(image);
    let (planned, took) = timed(|| plan(image, &loads, &BalanceLimits::default(), Instant::now()));
    println!("{case:>24} {:>8} {:>7.0} ms", planned.moves.len(), took.as_secs_f64() * 1e3);
}

fn print_plans() {
    println!("\n{:>24} {:>8} {:>10}", "100,000 partitions", "moves", "one plan");
    let mut image = cluster();
    for number in 0..100_000 / PARTITIONS_PER_TOPIC as u64 {
        run(&mut image, &create(number));
    }
    print_plan("no change", &image);
    add_brokers(&mut image, BROKERS..BROKERS + 10);
    print_plan("10 new brokers", &image);
    for id in 0..BROKERS / 2 {
        run(&mut image, &Command::DrainBroker(DrainBroker { id: BrokerId(id), cancel: false }));
    }
    print_plan("50 draining brokers", &image);
}

fn main() {
    print_commands();
    print_plans();
}

fn print_commands() {
    println!(
        "{:>10} {:>10} {:>8} {:>8} {:>10} {:>10} {:>10} {:>10} {:>10}",
        "partitions", "B/part.", "create", "delta", "fence", "compare", "encode", "decode", "snapshot"
    );
    for partitions in [10_000u64, 100_000, 1_000_000] {
        let before = resident();
        let mut image = cluster();
        let topics = partitions / PARTITIONS_PER_TOPIC as u64;
        // Other threads hold the former image while a command is applied, so nothing is changed in place.
        let mut published = image.clone();
        let (last, rest) = (topics / 10, topics - topics / 10);
        for number in 0..rest {
            run(&mut image, &create(number));
            published = image.clone();
        }
        let ((), created) = timed(|| {
            for number in rest..topics {
                run(&mut image, &create(number));
                published = image.clone();
            }
        });
        let bytes = resident().saturating_sub(before) as u64 / partitions;
        let delta = encode_command(&create(topics)).expect("a small command").len();
        let killed = broker(&image, 7);
        let ((), fenced) = timed(|| run(&mut image, &Command::FenceBroker(killed)));
        let (changes, compared) = timed(|| image.changes_since(&published));
        assert!(!changes.changed.is_empty() && changes.removed.is_empty());
        let (encoded, encoding) = timed(|| encode_image(&image));
        let (decoded, decoding) = timed(|| decode_image(&encoded).expect("an image that was just encoded"));
        assert_eq!(decoded.partition_count(), image.partition_count());
        let millis = |took: Duration| format!("{:.1} ms", took.as_secs_f64() * 1e3);
        println!(
            "{partitions:>10} {bytes:>10} {:>8} {:>8} {:>10} {:>10} {:>10} {:>10} {:>10}",
            format!("{:.0} us", created.as_secs_f64() * 1e6 / last as f64),
            format!("{delta} B"),
            millis(fenced),
            millis(compared),
            millis(encoding),
            millis(decoding),
            format!("{:.1} MB", encoded.len() as f64 / 1e6),
        );
    }
}
