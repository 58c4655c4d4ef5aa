//! Fuzzes the search for intact batches in a file that a recovery has cut off: any bytes stand around one
//! batch.
#![no_main]

mod common;

use common::open;
use libfuzzer_sys::fuzz_target;
use std::io::IoSlice;
use std::path::Path;
use thalweg_types::batch::{BatchIter, empty_batch};
use thalweg_types::{LeaderEpoch, Offset};
use thalweg_log::storage::{OpenMode, Storage};
use thalweg_sim_disk::SimStorage;

const FILE: &str = "/data/t-0/00000000000000000000.1000.cut";

fuzz_target!(|data: &[u8]| {
    let sim = SimStorage::new(1);
    drop(open(&sim));
    let (before, after) = data.split_at(data.len() / 2);
    let bytes = [before, &empty_batch(Offset(5), Offset(9), LeaderEpoch(0)), after].concat();
    let file = sim.open(Path::new(FILE), OpenMode::Truncate).expect("the folder exists");
    file.write_all_at(&mut [IoSlice::new(&bytes)], 0).expect("the disk has no faults");

    let (_manager, log) = open(&sim);
    let mut next = Some(Offset::ZERO);
    while let Some(from) = next {
        let batches = log.read_cut(from).expect("the disk has no faults");
        for batch in BatchIter::new(&batches) {
            let batch = batch.expect("only whole batches are returned");
            assert!(batch.header.base_offset >= from);
        }
        next = log.next_cut_offset(from).expect("the disk has no faults");
    }
});
