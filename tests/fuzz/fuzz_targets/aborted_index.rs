//! Fuzzes the index of aborted transactions: any bytes stand in the `.txnindex` file of a closed log.
#![no_main]

use libfuzzer_sys::fuzz_target;
use std::io::IoSlice;
use std::path::Path;
use std::sync::{Arc, LazyLock};
use thalweg_types::batch::{BatchBuilder, Limits, ProducerStamp, ValidBatch};
use thalweg_types::compression::Compression;
use thalweg_types::transaction::{EndMarker, Outcome};
use thalweg_types::{
    BrokerId, ClusterId, LeaderEpoch, Offset, PartitionId, ProducerEpoch, ProducerId, Sequence, Timestamp,
    TopicName, TopicPartition,
};
use thalweg_sim_disk::{DiskCopy, SimStorage};
use thalweg_log::storage::{OpenMode, Storage};
use thalweg_log::{CommitMode, Log, LogConfig, LogManager, LogManagerConfig, ReadBound, dump};

const FILE: &str = "/data/t-0/00000000000000000000.txnindex";

/// The disk of a log with two aborted transactions. Its index has 68 bytes.
static CLOSED: LazyLock<DiskCopy> = LazyLock::new(|| {
    let sim = SimStorage::new(1);
    let (manager, log) = open(&sim);
    for epoch in 0..4 {
        let mut records = BatchBuilder::new(Compression::None, 100);
        records.append(Timestamp(1), None, Some(b"value"), &[]);
        let bytes = records.finish(ProducerStamp {
            producer_id: ProducerId(7),
            producer_epoch: ProducerEpoch(epoch),
            base_sequence: Sequence(0),
            transactional: true,
        });
        let batch = ValidBatch::check(bytes, &Limits::default()).expect("the batch is valid");
        log.append_as_leader(&batch, LeaderEpoch(0), Timestamp(1)).expect("the disk has no faults");
        let outcome = if epoch % 2 == 0 { Outcome::Abort } else { Outcome::Commit };
        let (producer_id, producer_epoch) = (ProducerId(7), ProducerEpoch(epoch + 1));
        let marker = EndMarker { producer_id, producer_epoch, outcome, coordinator_epoch: 0, keeps_epoch: false, began_after: None };
        log.append_marker(&marker, LeaderEpoch(0), Timestamp(1)).expect("the disk has no faults");
    }
    log.request_flush();
    manager.run_committers();
    log.set_high_watermark(log.log_end_offset());
    manager.close(None).expect("the disk has no faults");
    sim.copy()
});

fn open(sim: &SimStorage) -> (LogManager, Arc<Log>) {
    let mut config = LogManagerConfig::new(vec!["/data".into()], ClusterId(Arc::from("fuzz")), BrokerId(1));
    config.commit_mode = CommitMode::Manual;
    let storage: Arc<dyn Storage> = Arc::new(sim.clone());
    let manager = LogManager::open(storage, config, Timestamp(1), &|_| LogConfig::default());
    let manager = manager.expect("a damaged index does not prevent the start");
    let partition = TopicPartition::new(TopicName::new("t").expect("the name is valid"), PartitionId(0));
    let log = manager.get_or_create(&partition, None, LogConfig::default(), Timestamp(1));
    (manager, log.expect("the log opens"))
}

fuzz_target!(|data: &[u8]| {
    let sim = SimStorage::new(1);
    sim.restore(&CLOSED);
    let file = sim.open(Path::new(FILE), OpenMode::Truncate).expect("the file exists");
    file.write_all_at(&mut [IoSlice::new(data)], 0).expect("the disk has no faults");
    let _ = dump::verify(&sim, Path::new(FILE), 1 << 20);
    let (_manager, log) = open(&sim);
    let mut from = Offset::ZERO;
    while from < log.last_stable_offset() {
        let read = log.read(from, 200, ReadBound::LastStable, true).expect("the records are undamaged");
        assert!(read.next_offset > from, "a read stands still at {from}");
        from = read.next_offset;
    }
});
