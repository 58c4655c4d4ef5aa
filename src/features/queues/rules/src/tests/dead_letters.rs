//! What a queue remembers about records with a dead letter.

use super::*;

const DEAD_LETTERS: TopicIdPartition =
    TopicIdPartition { topic: TopicId([2; 16]), partition: PartitionId(0) };
const ALL: Range<i64> = 0..i64::MAX;

fn record(offset: i64) -> Place {
    Place { at: AT, offset }
}

fn dead_letter(offset: i64) -> Place {
    Place { at: DEAD_LETTERS, offset }
}

impl World {
    /// A queue whose records are all dead and copied.
    pub(super) fn with_dead_letters(count: i64) -> World {
        let mut world = World::new(&[]);
        world.configure(&[(DEAD_LETTER_TOPIC, "failed")]).unwrap();
        world.append(vec![None; count as usize]);
        world.deliver_all(Outcome::Reject(""));
        world
    }

    /// Delivers all records, settles each by itself, and copies the dead ones.
    pub(super) fn deliver_all(&mut self, outcome: Outcome<'_>) {
        loop {
            let (lock, offsets) = self.offsets(1, 1_000);
            if offsets.is_empty() {
                return;
            }
            for offset in offsets {
                self.queue.settle(AT, offset..offset + 1, Owner::Lock(lock), outcome, self.now);
            }
            self.run();
            while let Some(order) = self.copies.pop() {
                self.queue.copied(&order, Ok(i64::MAX), self.now);
                self.run();
            }
        }
    }

    /// Writes the changes, and lets another coordinator load the queue and look at the log.
    pub(super) fn reload(&mut self) {
        self.run();
        self.fail_over();
    }

    pub(super) fn fates(&self, offsets: Range<i64>) -> Vec<Fate> {
        offsets.map(|offset| self.queue.fate(record(offset))).collect()
    }
}

#[test]
fn the_fate_of_a_dead_letter_outlives_its_record() {
    use Fate::{Dead, Ended, Retried};
    let mut world = World::with_dead_letters(5);
    world.queue.retry_dead(AT, 1..2, world.now);
    world.deliver_all(Outcome::Accept);
    assert_eq!(world.queue.discard_dead(AT, 2..3, world.now), 1);
    world.queue.claim(record(3));
    world.queue.redriven(dead_letter(3), Some(record(3)), world.now);
    world.queue.retry_dead(AT, 4..5, world.now);
    assert_eq!(world.fates(0..5), [Dead, Ended, Ended, Ended, Retried]);

    world.log.start = 5;
    world.reload();
    world.reload();
    assert!(world.dead().is_empty());
    assert_eq!(world.fates(0..5), [Dead, Ended, Ended, Ended, Dead], "the retry has not run");
    assert_eq!(world.queue.only_in_dead_letters(AT, &ALL), 2);
    assert_eq!(world.queue.discard_dead(AT, ALL, world.now), 2);
    assert_eq!(world.fates(0..5), [Ended; 5]);
}

#[test]
fn records_beyond_the_list_stay_dead_and_those_beyond_the_memory_are_unknown() {
    let mut world = World::with_dead_letters(MAX_DEAD_RANGES as i64 + 500);
    world.reload();
    assert_eq!(world.queue.only_in_dead_letters(AT, &ALL), 500);
    assert!(!world.queue.limit_dead_letters(100));
    assert_eq!(world.fates(0..500), [Fate::Dead; 500]);

    assert!(world.queue.limit_dead_letters(10));
    world.reload();
    assert_eq!(world.fates(499..501), [Fate::Unknown, Fate::Dead]);
}

#[test]
fn a_redrive_from_before_a_reset_does_not_end_a_record_that_has_died_again() {
    let mut world = World::with_dead_letters(2);
    let first_pass = world.queue.pass_id(AT);
    world.queue.claim(record(0));
    world.queue.claim(record(1));
    world.queue.reset(AT, 1, world.now);
    world.reload();
    assert_ne!(world.queue.pass_id(AT), first_pass);
    world.deliver_all(Outcome::Reject(""));
    for offset in 0..2 {
        world.queue.redriven(dead_letter(offset), Some(record(offset)), world.now);
    }
    assert_eq!(world.fates(0..2), [Fate::Ended, Fate::Dead]);
}

#[test]
fn a_pass_begins_behind_the_deleted_records_that_it_has_not_run() {
    let pass_start = |world: &World| world.queue.partitions[&AT].cursor.unwrap().pass.start;
    let mut world = World::new(&[]);
    world.append(vec![None; 2]);
    world.deliver_all(Outcome::Accept);
    world.append(vec![None; 2]);
    world.log.start = 2;
    world.reload();
    assert_eq!(pass_start(&world), 0);
    world.log.start = 3;
    world.reload();
    assert_eq!(pass_start(&world), 3);
}

#[test]
fn a_retry_leaves_claimed_records_to_their_redrive() {
    let mut world = World::with_dead_letters(3);
    world.queue.claim(record(1));
    world.reload();
    assert_eq!(world.queue.retry_dead(AT, ALL, world.now), 2);
    assert_eq!(world.queue.only_in_dead_letters(AT, &ALL), 1);
    world.queue.unclaim(record(1));
    assert_eq!(world.queue.retry_dead(AT, ALL, world.now), 1);
}

#[test]
fn no_cut_off_write_of_a_redrive_lets_a_record_run_twice_or_stay_claimed_without_its_dead_letter() {
    for kept in 0..6 {
        let mut world = World::with_dead_letters(1);
        world.queue.claim(record(0));
        world.run();
        let before = world.stored.len();
        world.queue.redriven(dead_letter(0), Some(record(0)), world.now);
        world.run();
        world.stored.truncate(before + kept);
        world.fail_over();
        assert_eq!(world.queue.retry_dead(AT, ALL, world.now), 0);
        assert!(world.fates(0..1) == [Fate::Ended] || !world.queue.is_handled(dead_letter(0)));
    }
}

#[test]
fn a_reset_keeps_the_dead_letters_before_its_offset_dead() {
    let mut world = World::with_dead_letters(2);
    world.queue.reset(AT, 1, world.now);
    assert_eq!(world.fates(0..2), [Fate::Dead, Fate::Retried]);
    world.run();
    world.deliver_all(Outcome::Accept);
    assert_eq!(world.fates(0..2), [Fate::Dead, Fate::Ended]);
}

#[test]
fn the_next_redrive_begins_at_the_first_dead_letter_that_is_still_needed() {
    let mut world = World::with_dead_letters(0);
    assert_eq!(world.queue.pass_dead_letters(DEAD_LETTERS, 0..2), 2);
    assert_eq!(world.queue.pass_dead_letters(DEAD_LETTERS, 3..9), 2);
    world.queue.redriven(dead_letter(3), None, world.now);
    world.reload();
    assert_eq!([1, 2, 3].map(|offset| world.queue.is_handled(dead_letter(offset))), [true, false, true]);

    let deletion = std::mem::take(&mut world.queue).into_deletion();
    world.store(deletion);
    assert!(world.compacted().is_empty());
}

#[test]
fn in_a_log_without_marks_only_the_dead_letters_of_deleted_records_are_unknown() {
    let mut world = World::with_dead_letters(3);
    world.queue.retry_dead(AT, 1..2, world.now);
    world.deliver_all(Outcome::Accept);
    world.log.start = 1;
    world.append([None]);
    world.run();
    world.stored.retain(|(key, value)| {
        let record = QueueRecord::decode(key, value.as_deref()).unwrap();
        !matches!(record.change, QueueChange::Marks(..))
    });
    world.fail_over();
    world.log.start = 3;
    world.reload();
    assert_eq!(world.fates(0..3), [Fate::Unknown, Fate::Ended, Fate::Dead]);
}

#[test]
fn a_scan_ends_a_claimed_record_when_it_finds_its_copy() {
    let mut world = World::with_dead_letters(2);
    world.queue.claim(record(0));
    let order = world.waiting_scan.take().unwrap();
    let result = ScanResult { replaced: vec![0, 1], ..world.scan(&order) };
    world.queue.scanned(&order, Ok(result), world.now);
    world.reload();
    assert_eq!(world.fates(0..2), [Fate::Ended, Fate::Dead]);
    assert!(!world.queue.is_claimed(record(0)));
}

#[test]
fn only_what_a_queue_has_lost_is_taken_from_the_saved_state_of_the_same_topic() {
    let mut world = World::with_dead_letters(2);
    let saved =
        world.stored.iter().map(|(key, value)| QueueRecord::decode(key, value.as_deref()).unwrap().change);
    let jobs = name("jobs");
    let topic = ImportedTopic {
        source_name: jobs.clone(),
        source_id: AT.topic,
        name: jobs,
        id: AT.topic,
        ends: vec![2],
    };
    let import = QueueImport::new(saved.collect(), vec![topic], false);
    world.queue.discard_dead(AT, 0..1, world.now);
    world.configure(&[(DEAD_LETTER_TOPIC, "later")]).unwrap();

    for (mut queue, fate, letters) in
        [(world.queue, Fate::Ended, "later"), (Queue::new(false), Fate::Dead, "failed")]
    {
        queue.import(&import, queue.imported_value(&import, false, 10).unwrap(), world.now);
        assert_eq!([queue.fate(record(0)), queue.fate(record(1))], [fate, Fate::Dead]);
        assert_eq!(queue.settings().dead_letter_topic, Some(name(letters)));
        queue.follow_topics(&Topics(Some((AT.topic, 1))), 10, world.now);
        assert!(queue.value().recovering.is_empty());
    }
}
