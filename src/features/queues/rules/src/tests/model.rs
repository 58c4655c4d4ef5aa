//! Compares the deliveries of a queue with a simple model, for all combinations of its filter, priorities, fairness and
//! order by key.

use super::selection::{BULK, Job, Site, URGENT};
use super::*;
use proptest::prelude::*;

/// The kind of record that the filter skips.
const SKIPPED_KIND: u8 = 0;

type Place = (TopicIdPartition, i64);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    New,
    Locked,
    Paused,
    /// It waits for a further delivery.
    Again,
}

/// The settings, and a list of all unfinished jobs.
#[derive(Default)]
struct Model {
    has_filter: bool,
    has_priority: bool,
    is_fair: bool,
    is_ordered: bool,
    jobs: BTreeMap<Place, (Job, State)>,
    skipped: i64,
}

impl Model {
    fn settings(&self) -> [(&'static str, &'static str); 7] {
        let if_set = |is_set, value| if is_set { value } else { "" };
        [
            (FILTER, if_set(self.has_filter, "0")),
            (PRIORITY, if_set(self.has_priority, "urgent,bulk")),
            (FAIR_BY, if_set(self.is_fair, "header.tenant")),
            (ORDER_BY_KEY, if self.is_ordered { "true" } else { "false" }),
            (MAX_DELIVERIES, "100"),
            (LONGEST_PAUSE, "1s"),
            (LOCK_DURATION, "1h"),
        ]
    }

    fn add(&mut self, place: Place, job: Job) {
        if self.has_filter && job.kind == SKIPPED_KIND {
            self.skipped += 1;
            return;
        }
        let job = Job {
            key: job.key.filter(|_| self.is_ordered),
            tenant: if self.is_fair { job.tenant } else { NO_TENANT },
            ..job
        };
        self.jobs.insert(place, (job, State::New));
    }

    /// The waiting jobs that are the first of their key in their partition.
    fn deliverable(&self) -> Vec<Place> {
        let mut keys = BTreeSet::new();
        let mut places = Vec::new();
        for (place, (job, state)) in &self.jobs {
            let is_first = job.key.is_none_or(|key| keys.insert((place.0, key)));
            if is_first && matches!(state, State::New | State::Again) {
                places.push(*place);
            }
        }
        places
    }

    fn level(&self, place: &Place) -> u8 {
        u8::from(self.has_priority && BULK.contains(&place.0))
    }

    fn tenant(&self, place: &Place) -> u32 {
        self.jobs[place].0.tenant
    }

    fn locks_of(&self, tenant: u32) -> usize {
        self.jobs.values().filter(|(job, state)| job.tenant == tenant && *state == State::Locked).count()
    }

    /// Checks the records that a request for `wanted` records has got.
    fn deliver(&mut self, wanted: usize, got: &[Place]) {
        let deliverable = self.deliverable();
        assert_eq!(got.len(), wanted.min(deliverable.len()));
        for place in got {
            assert!(deliverable.contains(place), "{place:?} must not be delivered");
            for left in deliverable.iter().filter(|other| !got.contains(other)) {
                // Urgent jobs that come back take turns with lower topics.
                if self.jobs[left].1 == State::New {
                    assert!(
                        self.level(place) <= self.level(left),
                        "{place:?} has overtaken the urgent {left:?}"
                    );
                }
                let (tenant, other) = (self.tenant(place), self.tenant(left));
                if wanted == 1 && self.level(place) == self.level(left) {
                    assert!(
                        self.locks_of(tenant) <= self.locks_of(other),
                        "tenant {other} has fewer workers"
                    );
                }
                let are_new = [place, left].iter().all(|one| self.jobs[*one].1 == State::New);
                if are_new && tenant == other && place.0 == left.0 {
                    assert!(place < left, "{place:?} has overtaken the older {left:?}");
                }
            }
        }
        for place in got {
            self.set(*place, State::Locked);
        }
    }

    fn set(&mut self, place: Place, state: State) {
        self.jobs.get_mut(&place).unwrap().1 = state;
    }

    fn in_state(&self, wanted: State) -> Vec<Place> {
        self.jobs.iter().filter(|(_, (_, state))| *state == wanted).map(|(place, _)| *place).collect()
    }
}

#[derive(Debug, Clone)]
enum Action {
    Append(TopicIdPartition, Job, usize),
    Lock(usize),
    Settle(prop::sample::Index, Outcome<'static>),
    EndPauses,
    Trim,
    FailOver,
}

fn action() -> impl Strategy<Value = Action> {
    let job = (prop::option::of(0..4u32), 0..4u32, 0..3u8).prop_map(|(key, tenant, kind)| Job {
        key,
        tenant,
        kind,
    });
    let partition = prop::sample::select([BULK, URGENT].concat());
    let outcome = prop::sample::select(vec![
        Outcome::Accept,
        Outcome::Reject(""),
        Outcome::Return,
        Outcome::Release(None, ""),
        Outcome::Snooze(Duration::from_secs(1)),
    ]);
    prop_oneof![
        5 => (partition, job, 1..6usize).prop_map(|(at, job, count)| Action::Append(at, job, count)),
        4 => Just(Action::Lock(1)),
        1 => (2..12usize).prop_map(Action::Lock),
        5 => (any::<prop::sample::Index>(), outcome).prop_map(|(index, outcome)| Action::Settle(index, outcome)),
        1 => Just(Action::EndPauses),
        1 => Just(Action::Trim),
        1 => Just(Action::FailOver),
    ]
}

fn act(action: Action, site: &mut Site, model: &mut Model) {
    match action {
        Action::Append(at, job, count) => {
            let end = site.logs[&at].len() as i64;
            (end..end + count as i64).for_each(|offset| model.add((at, offset), job));
            site.append(at, vec![job; count]);
        }
        Action::Lock(wanted) => model.deliver(wanted, &site.lock(wanted as i64)),
        Action::Settle(index, outcome) => {
            let locked = model.in_state(State::Locked);
            if locked.is_empty() {
                return;
            }
            let place = *index.get(&locked);
            site.settle(place, outcome);
            match outcome {
                Outcome::Accept | Outcome::Reject(_) => _ = model.jobs.remove(&place),
                Outcome::Return => model.set(place, State::Again),
                _ => model.set(place, State::Paused),
            }
        }
        Action::EndPauses => {
            site.now.steady += Duration::from_secs(1);
            site.now.wall = site.now.wall.saturating_add_millis(1_000);
            site.queue.tick(site.now);
            site.run();
            model.in_state(State::Paused).into_iter().for_each(|place| model.set(place, State::Again));
        }
        Action::Trim => {
            // Only a partition without a waiting scan is trimmed, as after a load.
            site.load();
            site.queue.trim_all_lookahead(1, site.now);
            site.run();
        }
        Action::FailOver => site.fail_over(),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn deliveries_follow_the_model(
        [has_filter, has_priority, is_fair, is_ordered] in any::<[bool; 4]>(),
        actions in prop::collection::vec(action(), 1..90),
    ) {
        let mut model = Model { has_filter, has_priority, is_fair, is_ordered, ..Model::default() };
        let mut site = Site::new(&model.settings());
        for action in actions {
            act(action, &mut site, &mut model);
            let summaries = Vec::from_iter(site.logs.keys().map(|at| site.summary(*at)));
            let unfinished = summaries.iter().map(|one| one.counts.ready + one.counts.locked + one.counts.paused);
            prop_assert_eq!(unfinished.sum::<i64>(), model.jobs.len() as i64);
            prop_assert_eq!(summaries.iter().map(|one| one.totals.skipped).sum::<i64>(), model.skipped);
        }
    }
}
