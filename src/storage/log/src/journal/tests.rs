use super::*;
use thalweg_sim_disk::{FaultError, OpKind, SimStorage};
use thalweg_types::{Offset, PartitionId, TopicName};

const DIR: &str = "/data";

fn tp(partition: i32) -> TopicPartition {
    TopicPartition::new(TopicName::new("t").unwrap(), PartitionId(partition))
}

fn journal(sim: &SimStorage) -> Journal {
    sim.create_dir_all(Path::new(DIR)).unwrap();
    Journal::new(Arc::new(sim.clone()), Path::new(DIR), 7, u64::MAX)
}

fn frame(pieces: &[(i32, i64, &[u8])]) -> Frame {
    let mut frame = Frame::default();
    for (partition, from, bytes) in pieces {
        let read = |to: &mut [u8]| {
            to.copy_from_slice(bytes);
            Ok(())
        };
        frame.add(&tp(*partition), Offset(*from), bytes.len(), read).unwrap();
    }
    frame
}

/// A partition, and the offset and bytes of each of its entries.
type Known = (i32, Vec<(i64, Vec<u8>)>);

fn found(sim: &SimStorage) -> Vec<Known> {
    let found = journal(sim).read().unwrap();
    assert!(!found.is_damaged);
    let pieces = |pieces: Vec<JournaledRecords>| {
        pieces.into_iter().map(|piece| (piece.from.get(), piece.batches)).collect()
    };
    found.logs.into_iter().map(|(at, all)| (at.partition.get(), pieces(all))).collect()
}

fn overwrite(sim: &SimStorage, at: u64, bytes: &[u8]) {
    let file = sim.open(&Path::new(DIR).join(FILES[0]), OpenMode::ReadWrite).unwrap();
    file.write_all_at(&mut [IoSlice::new(bytes)], at).unwrap();
    file.sync_data().unwrap();
}

#[test]
fn what_was_written_is_found_after_a_power_cut_and_nothing_that_was_forgotten() {
    let sim = SimStorage::new(1);
    let journal = journal(&sim);
    assert!(found(&sim).is_empty());
    journal.write(&mut frame(&[(0, 5, b"abc"), (1, 0, b"x")])).unwrap();
    journal.write(&mut frame(&[(0, 6, b"d"), (2, 9, b"")])).unwrap();
    let all = vec![
        (0, vec![(5, b"abc".to_vec()), (6, b"d".to_vec())]),
        (1, vec![(0, b"x".to_vec())]),
        (2, vec![(9, vec![])]),
    ];
    assert_eq!(found(&sim), all);
    let file_len = || sim.open(&Path::new(DIR).join(FILES[0]), OpenMode::Read).unwrap().len().unwrap();
    let before = file_len();
    journal.forget(&[&tp(7)]).unwrap();
    assert_eq!(file_len(), before, "what it does not know costs nothing");
    journal.forget(&[&tp(0), &tp(2)]).unwrap();
    journal.write(&mut frame(&[(2, 1, b"new")])).unwrap();
    sim.restart();
    assert_eq!(found(&sim), [(1, vec![(0, b"x".to_vec())]), (2, vec![(1, b"new".to_vec())])]);
}

#[test]
fn frames_find_their_blocks_made_and_need_no_room_for_more_than_themselves() {
    let write = |journal: &Journal, frames: i64| {
        (0..frames).for_each(|n| journal.write(&mut frame(&[(0, n, &[1; 1_000])])).unwrap());
    };
    let sim = SimStorage::new(6);
    let journal = journal(&sim);
    write(&journal, 1);
    let len = || sim.open(&Path::new(DIR).join(FILES[0]), OpenMode::Read).unwrap().len().unwrap();
    let before = len();
    write(&journal, 200);
    assert_eq!(len(), before, "a sync has no new length to write down");
    write(&journal, 100);
    assert!(len() > before);
    let sim = SimStorage::new(6);
    sim.set_capacity(Some(50_000));
    write(&self::journal(&sim), 40);
    assert_eq!(found(&sim)[0].1.len(), 40);
}

#[test]
fn a_half_is_used_again_when_no_log_needs_it() {
    let sim = SimStorage::new(2);
    let journal = journal(&sim);
    assert!(!journal.switch_half(), "it is empty");
    journal.write(&mut frame(&[(0, 0, &[7; 500]), (1, 0, &[8; 500])])).unwrap();
    assert!(journal.switch_half() && journal.unsynced_logs(9) == [tp(0), tp(1)]);
    journal.write(&mut frame(&[(0, 1, b"b"), (2, 0, b"c")])).unwrap();
    assert!(journal.switch_half(), "the first half is not free yet");
    journal.segments_synced(&tp(0));
    journal.segments_synced(&tp(1));
    let zero = |from: i64, bytes: &[u8]| (from, bytes.to_vec());
    let both = [
        (0, vec![zero(0, &[7; 500]), zero(1, b"b")]),
        (1, vec![zero(0, &[8; 500])]),
        (2, vec![zero(0, b"c")]),
    ];
    assert_eq!(found(&sim), both, "older records first");
    assert!(journal.switch_half() && journal.unsynced_logs(9) == [tp(2)]);
    assert_eq!(found(&sim), both, "until something is written");
    // The half is started again in place. The old frames after the new ones no longer count, and forgotten
    // logs are forgotten in both halves.
    journal.forget(&[&tp(2)]).unwrap();
    journal.write(&mut frame(&[(3, 4, b"d")])).unwrap();
    sim.restart();
    assert_eq!(found(&sim), [(0, vec![zero(1, b"b")]), (3, vec![zero(4, b"d")])]);
    let journal = self::journal(&sim);
    journal.clear().unwrap();
    assert!(found(&sim).is_empty());
}

#[test]
fn what_is_forgotten_stays_so_when_the_power_goes_while_it_is_emptied() {
    for cut in 0..6 {
        for opened in [false, true] {
            let sim = SimStorage::new(cut);
            let journal = journal(&sim);
            for n in 0..2 {
                journal.write(&mut frame(&[(n, 0, b"a")])).unwrap();
                journal.segments_synced(&tp(n));
                journal.switch_half();
            }
            // The first half is the current one again.
            journal.write(&mut frame(&[(2, 0, b"b")])).unwrap();
            journal.forget(&[&tp(1)]).unwrap();
            let journal = if opened { self::journal(&sim) } else { journal };
            if opened {
                journal.read().unwrap();
            }
            sim.cut_after_ops(cut);
            let cleared = journal.clear().is_ok();
            sim.restart();
            let found = found(&sim);
            assert!(found.iter().all(|(partition, _)| *partition == 2), "cut {cut}: {found:?}");
            assert!(!cleared || found.is_empty());
        }
    }
}

#[test]
fn a_half_that_is_begun_again_and_torn_is_not_taken_for_damaged() {
    for seed in 0..300 {
        let sim = SimStorage::new(seed);
        let journal = journal(&sim);
        for n in 0..40 {
            journal.write(&mut frame(&[(0, 0, &[n; 300])])).unwrap();
        }
        journal.segments_synced(&tp(0));
        journal.switch_half();
        journal.write(&mut frame(&[(1, 0, b"a")])).unwrap();
        journal.segments_synced(&tp(1));
        journal.switch_half();
        sim.cut_after_ops(seed % 5);
        // This frame overwrites many old frames.
        let written = journal.write(&mut frame(&[(2, 0, &[7; 6_000])])).is_ok();
        sim.restart();
        let found = found(&sim);
        assert!(!written || found.iter().any(|(partition, _)| *partition == 2), "seed {seed}");
    }
}

#[test]
fn a_frame_that_is_full_is_read_back() {
    let sim = SimStorage::new(4);
    let journal = journal(&sim);
    let mut frame = Frame::default();
    let mut pieces = 0;
    while frame.add(&tp(1_000_000 + pieces), Offset(0), 4_000, |_| Ok(())).is_ok() {
        pieces += 1;
    }
    while frame.add(&tp(9_000_000), Offset(0), 1, |_| Ok(())).is_ok() {}
    journal.write(&mut frame).unwrap();
    assert_eq!(found(&sim).len() as i32, pieces + 1);
}

#[test]
fn a_disk_that_refuses_is_left_alone_until_it_is_tried_again() {
    let sim = SimStorage::new(5);
    let journal = journal(&sim);
    journal.write(&mut frame(&[(0, 0, b"a")])).unwrap();
    sim.fail_nth(&[OpKind::Write], 1, FaultError::NoSpace);
    assert!(matches!(journal.write(&mut frame(&[(1, 0, b"b")])), Err(WriteError::Refused(_))));
    assert!(!journal.is_open());
    journal.switch_half();
    assert!(journal.is_open());
    // `forget` tries a second time, because a truncation waits for it.
    journal.segments_synced(&tp(0));
    journal.write(&mut frame(&[(0, 1, b"a")])).unwrap();
    journal.segments_synced(&tp(0));
    sim.fail_nth(&[OpKind::Write], 1, FaultError::NoSpace);
    journal.forget(&[&tp(0)]).unwrap();
    sim.restart();
    assert!(found(&sim).is_empty());
}

#[test]
fn a_torn_frame_ends_it_and_a_damaged_one_is_told() {
    let sim = SimStorage::new(3);
    let journal = journal(&sim);
    let mut ends = Vec::new();
    for n in 0..3 {
        journal.write(&mut frame(&[(0, n, &[n as u8; 100])])).unwrap();
        ends.push(journal.state.lock().halves[0].position);
    }
    overwrite(&sim, ends[1] + 50, b"!");
    assert_eq!(
        found(&sim),
        [(0, vec![(0, vec![0; 100]), (1, vec![1; 100])])],
        "as a crash leaves the last one"
    );
    overwrite(&sim, ends[0] + 50, b"!");
    let read = self::journal(&sim).read().unwrap();
    assert!(!read.is_damaged, "nothing good is behind it");
    overwrite(&sim, ends[1] + 50, &[2]);
    let read = self::journal(&sim).read().unwrap();
    assert!(read.is_damaged && read.logs[&tp(0)].len() == 1);
}

#[test]
fn a_power_cut_at_any_call_keeps_what_was_stable() {
    for seed in 0..200 {
        let sim = SimStorage::new(seed);
        let journal = journal(&sim);
        sim.cut_after_ops(seed % 12);
        let mut written = 0;
        for n in 0..6 {
            if journal.write(&mut frame(&[(0, n, &[n as u8; 700])])).is_err() {
                break;
            }
            written += 1;
        }
        assert!(sim.is_off() || written == 6);
        sim.restart();
        let found = found(&sim).pop().map_or(0, |(_, pieces)| pieces.len());
        assert!(found == written || found == written + 1, "seed {seed}: {written} stable, {found} found");
    }
}
