//! The size of a part of a log.

use crate::harness::{EPOCH, NOW, manager_config, plain, small, tp};
use std::path::PathBuf;
use std::sync::Arc;
use thalweg_log::LogManager;
use thalweg_sim_disk::SimStorage;
use thalweg_types::Offset;

#[test]
fn the_estimated_size_from_any_offset_is_exact_for_records_of_equal_size() {
    let config = manager_config(&[PathBuf::from("/data")]);
    let manager = LogManager::open(Arc::new(SimStorage::new(3)), config, NOW, &|_| small()).unwrap();
    let log = manager.get_or_create(&tp("t", 0), None, small(), NOW).unwrap();
    assert_eq!(log.estimate_bytes_from(Offset(1)), 0);
    for _ in 0..10 {
        log.append_as_leader(&plain(0, 300), EPOCH, NOW).unwrap();
    }
    assert!((2..10).contains(&log.segment_count()));
    let record_bytes = log.size_bytes() / 10;
    for from in 0..12_u32 {
        let records = 10_u64.saturating_sub(from.into());
        assert_eq!(log.estimate_bytes_from(Offset(from.into())), records * record_bytes, "from {from}");
    }
}
