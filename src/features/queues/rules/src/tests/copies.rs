//! One record stands for a job, whatever redrives, retries and resets there have been.

use super::*;
use proptest::prelude::*;

#[derive(Debug, Clone, Copy)]
enum Action {
    Reject,
    Redrive,
    Retry,
    /// Resets the queue to this offset or to the end, and lets it scan.
    Reset(i64),
    FailOver,
}

impl World {
    /// Writes a copy of each dead record. All records belong to the job at offset 0.
    fn redrive(&mut self) {
        for offset in self.log.clone() {
            let record = Place { at: AT, offset };
            if self.queue.fate(record) == Fate::Dead {
                self.queue.claim(record);
                self.queue.found_copy(record, self.now);
                self.append_copy_of(offset);
            }
        }
    }

    fn append_copy_of(&mut self, record: i64) {
        self.job_copies.push(JobCopy {
            offset: self.log.end,
            record,
            first: 0,
            pass_id: self.queue.pass_id(AT),
        });
        self.append([None]);
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Reject => self.deliver_all(Outcome::Reject("")),
            Action::Redrive => self.redrive(),
            Action::Retry => _ = self.queue.retry_dead(AT, 0..i64::MAX, self.now),
            Action::Reset(offset) => self.queue.reset(AT, offset.min(self.log.end), self.now),
            Action::FailOver => self.reload(),
        }
        self.run();
    }

    /// The number of records that wait, and of those that a redrive would write.
    fn waiting_and_dead(&self) -> (i64, usize) {
        let dead = self.fates(self.log.clone()).into_iter().filter(|fate| *fate == Fate::Dead);
        (self.queue.summary(AT).unwrap().counts.ready, dead.count())
    }
}

fn actions() -> impl Strategy<Value = Vec<Action>> {
    let action = prop_oneof![
        3 => Just(Action::Reject),
        3 => Just(Action::Redrive),
        1 => Just(Action::Retry),
        3 => (0..5i64).prop_map(Action::Reset),
        1 => Just(Action::FailOver),
    ];
    prop::collection::vec(action, 1..14)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn a_job_never_has_two_records(actions in actions()) {
        let mut world = World::with_dead_letters(1);
        for action in actions {
            world.act(action);
            let (waiting, dead) = world.waiting_and_dead();
            prop_assert!(waiting + dead as i64 <= 1, "{waiting} wait, {dead} are dead");
        }
    }

    #[test]
    fn resets_alone_lose_no_dead_job(actions in actions(), resets in prop::collection::vec(0..5i64, 1..4)) {
        let mut world = World::with_dead_letters(1);
        for action in actions.into_iter().chain([Action::Reject]) {
            world.act(action);
        }
        let before = world.waiting_and_dead();
        for offset in resets {
            world.act(Action::Reset(offset));
            world.act(Action::FailOver);
        }
        world.act(Action::Reset(i64::MAX));
        prop_assert_eq!(world.waiting_and_dead(), before);
    }
}

#[test]
fn a_job_that_is_retried_before_the_scan_finds_its_copy_runs_once() {
    let mut world = World::with_dead_letters(1);
    for action in [Action::Redrive, Action::Reset(0), Action::Reject] {
        world.act(action);
    }
    world.queue.reset(AT, 1, world.now);
    world.act(Action::Retry);
    assert_eq!(world.offsets(1, 10).1, [0]);
}

#[test]
fn a_copy_replaces_its_record_in_a_queue_from_before_the_redrive() {
    for action in [Action::FailOver, Action::Retry] {
        let mut world = World::with_dead_letters(1);
        world.act(action);
        world.append_copy_of(0);
        assert_eq!(world.waiting_and_dead(), (1, 0));
        assert_eq!(world.offsets(1, 10).1, [1]);
    }
}
