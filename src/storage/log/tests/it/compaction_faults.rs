//! Tests of compaction together with truncation, deletion, retention, damage, and full or failing disks.

use crate::compacted::{PLENTY, compact, keyed, row, rows};
use crate::compaction::{Broker, DAY, DIR, later};
use crate::harness::{EPOCH, NOW, flush, open_log, tp};
use std::path::Path;
use thalweg_log::storage::Storage;
use thalweg_log::{CleanStep, LogConfig, LogMode};
use thalweg_sim_disk::{FaultError, OpKind};
use thalweg_types::Offset;
use thalweg_types::batch::ProducerStamp;
use thalweg_types::compression::Compression;

#[test]
fn a_cleaning_that_meets_a_truncation_a_deletion_or_a_close_leaves_the_log_alone() {
    let start = || {
        let broker = Broker::new(compact());
        for i in 0..120 {
            broker.put(&format!("k{}", i % 3), Some(&format!("{i}")));
        }
        broker.commit();
        let mut job = broker.manager.next_cleaning(NOW, PLENTY).unwrap();
        assert!(matches!(job.step(), CleanStep::More(_)));
        (broker, job)
    };
    let (broker, mut job) = start();
    broker.log.begin_epoch(EPOCH, LogMode::Following).unwrap();
    broker.log.truncate_to(Offset(10), EPOCH).unwrap();
    assert_eq!(job.step(), CleanStep::Stopped);
    assert_eq!(rows(&broker.log).len(), 10);
    drop(job);

    let (broker, mut job) = start();
    broker.manager.delete(broker.log.topic_partition()).unwrap();
    // Another log with the same name has the folder now.
    let new = open_log(&broker.manager, &broker.config).unwrap();
    assert_eq!(job.step(), CleanStep::Stopped);
    drop(job);
    assert_eq!(new.log_end_offset(), Offset(0));

    let (broker, mut job) = start();
    let before = rows(&broker.log);
    broker.manager.close(None).unwrap();
    assert_eq!(job.step(), CleanStep::Stopped);
    drop(job);
    assert_eq!(rows(&broker.log), before);

    // Retention removed some of the segments, whose files were not open.
    let (broker, mut job) = start();
    (1..4).for_each(|minutes| broker.manager.housekeeping(later(minutes * 60_000)));
    broker.log.delete_records(Offset(70)).unwrap();
    while matches!(job.step(), CleanStep::More(_)) {}
    assert_eq!(rows(&broker.log).first().map(|row| row.offset), Some(Offset(70)));
    assert!(!broker.log.is_uncleanable());
    drop(job);
    assert!(broker.clean_at(NOW));
}

#[test]
fn a_damaged_batch_makes_one_log_uncleanable_and_harms_no_other() {
    let broker = Broker::new(compact());
    let other = broker.manager.get_or_create(&tp("u", 0), None, broker.config.clone(), NOW).unwrap();
    for i in 0..100 {
        broker.put(&format!("k{}", i % 3), Some(&format!("{i}")));
        let batch = keyed(&[row("k", Some("v"))], NOW, Compression::None, ProducerStamp::NONE);
        other.append_as_leader(&batch, EPOCH, NOW).unwrap();
    }
    for log in [&broker.log, &other] {
        flush(&broker.manager, log);
        log.set_high_watermark(log.log_end_offset());
    }
    let path = Path::new(DIR).join("t-0/00000000000000000000.log");
    broker.sim.flip_bit(&path, 300, 2).unwrap();
    for _ in 0..4 {
        broker.clean_at(NOW);
    }
    assert!(broker.log.is_uncleanable() && !broker.log.log_is_failed());
    assert!(broker.log.dirty_bytes() > 0);
    assert!(other.cleaned_offset().is_some());
    assert_eq!(broker.log.cleaned_offset(), None);
    broker.put("k", Some("appends go on"));
}

#[test]
fn a_disk_that_refuses_leaves_the_log_as_it_was() {
    for (op, nth, error) in [
        (OpKind::Write, 1, FaultError::NoSpace),
        (OpKind::Write, 2, FaultError::NoSpace),
        (OpKind::SyncData, 1, FaultError::Io),
        (OpKind::SyncData, 2, FaultError::Io),
        (OpKind::Open, 1, FaultError::Io),
        (OpKind::Rename, 1, FaultError::Io),
        (OpKind::Rename, 3, FaultError::Io),
    ] {
        let broker = Broker::new(compact());
        for i in 0..100 {
            broker.put(&format!("k{}", i % 3), Some(&format!("{i}")));
        }
        broker.commit();
        let before = rows(&broker.log);
        broker.sim.fail_nth_on(".cleaned", &[op], nth, error);
        broker.clean_at(NOW);
        broker.sim.clear_faults();
        assert!(!broker.log.log_is_failed(), "{op:?} {nth}");
        assert_eq!(broker.log.is_uncleanable(), error == FaultError::Io, "{op:?} {nth}");
        if broker.log.cleaned_offset().is_none() && error == FaultError::NoSpace {
            assert!(!broker.clean_at(NOW), "others go first for now");
            assert!(broker.clean_at(later(DAY)), "there is space again");
        }
        let after = rows(&broker.log);
        assert!(after.iter().all(|row| before.contains(row)));
        let left: Vec<_> = broker.sim.list(&Path::new(DIR).join("t-0")).unwrap();
        let strays: Vec<_> = left
            .iter()
            .filter(|entry| entry.name.ends_with(".cleaned") || entry.name.ends_with(".swap"))
            .collect();
        assert!(strays.is_empty(), "{op:?} {nth}: {strays:?}");
        let broker = broker.reopen();
        assert_eq!(rows(&broker.log), after);
    }
}

#[test]
fn a_cleaning_leaves_the_last_room_on_a_disk_to_appends_and_others_their_turn() {
    let broker = Broker::new(compact());
    let small = LogConfig { segment_bytes: 500, ..compact() };
    let other = broker.manager.get_or_create(&tp("other", 0), None, small, NOW).unwrap();
    let fill = || {
        for i in 0..40 {
            let batch =
                keyed(&[row("k", Some(&format!("{i}")))], NOW, Compression::None, ProducerStamp::NONE);
            other.append_as_leader(&batch, EPOCH, NOW).unwrap();
        }
        flush(&broker.manager, &other);
        other.set_high_watermark(other.log_end_offset());
    };
    fill();
    assert!(broker.clean_at(NOW));
    fill();
    let before = other.cleaned_offset();
    for i in 0..100 {
        broker.put(&format!("k{}", i % 3), Some(&format!("{i}")));
    }
    broker.commit();
    broker.sim.set_capacity(Some(broker.sim.used_bytes() + 1_000));
    // The log with the most dirty bytes is first, but the disk has no space for it.
    assert!(!broker.clean_at(NOW));
    assert!(!broker.log.is_uncleanable());
    assert!(broker.clean_at(NOW));
    assert!(other.cleaned_offset() > before && broker.log.cleaned_offset().is_none());
    assert!(!broker.clean_at(NOW), "not again at once");
    broker.sim.set_capacity(None);
    assert!(broker.clean_at(later(DAY)));
}
