//! What metadata costs with 10,000 to 1,000,000 partitions on 100 brokers: the real commands, snapshots and
//! comparisons of the controllers, without any records. Run it with
//! `cargo bench -p thalweg-core --bench metadata`.

use std::time::{Duration, Instant};
use thalweg_core::metadata::codec::{decode_image, encode_command, encode_image};
use thalweg_core::metadata::command::{BrokerRef, CreateTopic, InitCluster, PlacementSpec, RegisterBroker};
use thalweg_core::metadata::image::FEATURE_LEVEL;
use thalweg_core::metadata::{Command, MetadataImage, apply};
use thalweg_core::{BrokerId, ClusterId, MetadataVersion, TopicId, TopicName};

const BROKERS: i32 = 100;
const PARTITIONS_PER_TOPIC: i32 = 10;
const REPLICAS: i32 = 3;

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
    for id in 0..BROKERS {
        let endpoint = |port| format!("broker-{id}.brokers.thalweg.svc.cluster.local:{port}").parse();
        run(
            &mut image,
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
        let registered = broker(&image, id);
        run(&mut image, &Command::UnfenceBroker(registered));
    }
    image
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

fn main() {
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
