//! Fuzzes the files with the first batch and the summary of each segment: any bytes stand behind their headers.
#![no_main]

mod common;

use common::open;
use libfuzzer_sys::fuzz_target;
use std::io::IoSlice;
use std::path::Path;
use thalweg_types::batch::{BatchBuilder, Limits, ProducerStamp, ValidBatch};
use thalweg_types::compression::Compression;
use thalweg_types::{LeaderEpoch, Timestamp, crc32c};
use thalweg_log::storage::{OpenMode, Storage};
use thalweg_sim_disk::SimStorage;

const FILES: [(&str, &[u8]); 3] = [
    ("/data/first-batch-checkpoint", b"TWF1"),
    ("/data/segment-summary-checkpoint", b"TWS1"),
    ("/data/caught-up-checkpoint", b"TWC1"),
];

fuzz_target!(|data: &[u8]| {
    let sim = SimStorage::new(1);
    let (manager, log) = open(&sim);
    let mut records = BatchBuilder::new(Compression::None, 100);
    records.append(Timestamp(1), None, Some(b"value"), &[]);
    let batch = ValidBatch::check(records.finish(ProducerStamp::NONE), &Limits::default());
    log.append_as_leader(&batch.expect("the batch is valid"), LeaderEpoch(0), Timestamp(1))
        .expect("the disk has no faults");
    manager.close(None).expect("the disk has no faults");
    drop((manager, log));

    // With the right checksum, the fuzzer gets to the entries.
    for (path, magic) in FILES {
        let bytes = [magic, &crc32c::of(data).to_be_bytes()[..], data].concat();
        let file = sim.open(Path::new(path), OpenMode::Truncate).expect("the disk has no faults");
        file.write_all_at(&mut [IoSlice::new(&bytes)], 0).expect("the disk has no faults");
    }
    let (_manager, log) = open(&sim);
    log.begin_copying(LeaderEpoch(0), Timestamp(1));
    let _ = log.verify(log.log_start_offset(), 1 << 20);
});
