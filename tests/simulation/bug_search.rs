//! Proves that the checker finds each planted bug.
//!
//! A seed proves this only if its run with the bug shows the bug's anomaly, and its control run shows no
//! anomaly at all. The control run has the same plan and the same disabled safeguards, but no bug.

use crate::plan::{Outcome, Plan};
use crate::{child, planted};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::{env, iter, thread};
use thalweg_types::planted::Bug;

/// A planted bug must be found by one of the seeds from 1 to this one.
const LAST_SEED: u64 = 24;

/// The result of a plan with a bug, and of its control run.
enum Verdict {
    /// Only the run with the bug has an anomaly.
    Found,
    /// The run with the bug lacks the bug's anomaly.
    Missed,
    /// The control run has an anomaly too.
    ControlFailed,
}

/// A search for the seeds of bugs. Several threads can share it.
struct Search {
    run: fn(&Plan) -> Outcome,
    /// The outcomes of control runs, by their encoded plan. Many bugs have the same control run.
    controls: Mutex<HashMap<String, Arc<OnceLock<Outcome>>>>,
    /// The reasons why the test fails.
    failures: Mutex<Vec<String>>,
}

impl Search {
    fn new(run: fn(&Plan) -> Outcome) -> Search {
        Search { run, controls: Mutex::default(), failures: Mutex::default() }
    }

    fn fail(&self, bug: Bug, reason: &str) {
        self.failures
            .lock()
            .expect("no search panics under the lock")
            .push(format!("{}: {reason}", bug.name()));
    }

    /// Runs a plan with its bug, and then its control if the bug's anomaly appears.
    fn judge(&self, bug: Bug, plan: &Plan) -> Verdict {
        let outcome = (self.run)(plan);
        let Some(found) = outcome.anomalies.iter().find(|anomaly| planted::is_shown_by(bug, anomaly)) else {
            println!("{}, seed {}: not found", bug.name(), plan.seed);
            return Verdict::Missed;
        };
        let control = Plan { planted: None, ..plan.clone() };
        let cached = Arc::clone(
            self.controls
                .lock()
                .expect("no search panics under the lock")
                .entry(control.encode())
                .or_default(),
        );
        let Some(anomaly) = cached.get_or_init(|| (self.run)(&control)).anomalies.first() else {
            println!("{}, seed {}: {found}", bug.name(), plan.seed);
            return Verdict::Found;
        };
        println!("{}, seed {}: the control run fails: {anomaly}", bug.name(), plan.seed);
        println!("    `one_run` repeats it with {}='{}'", child::PLAN, control.encode());
        if !control.safeguards_disabled {
            self.fail(bug, &format!("seed {} has an anomaly in the unchanged product", plan.seed));
        } else if *plan == planted::stored_plan(bug) {
            self.fail(bug, "the stored seed has an anomaly without the bug");
        }
        Verdict::ControlFailed
    }

    /// Returns a plan that finds the bug. It tries the stored seed first. A change of the product can change
    /// every run, so the other seeds follow.
    fn find(&self, bug: Bug) -> Option<Plan> {
        let stored = planted::stored_plan(bug);
        let other_seeds = (1..=LAST_SEED).filter(|seed| *seed != stored.seed);
        for seed in iter::once(stored.seed).chain(other_seeds) {
            let mut plan = Plan { seed, ..stored.clone() };
            let mut verdict = self.judge(bug, &plan);
            if matches!(verdict, Verdict::ControlFailed) && plan.safeguards_disabled {
                // The product may need its safeguards for these faults, and they may not hide this bug.
                plan.safeguards_disabled = false;
                verdict = self.judge(bug, &plan);
            }
            if matches!(verdict, Verdict::Found) {
                return Some(plan);
            }
        }
        self.fail(bug, "no seed finds the bug");
        None
    }
}

/// `THALWEG_SIM_BUGS` can name some bugs, separated by commas.
#[test]
#[ignore = "long: needs a release build with the feature planted-bugs"]
fn every_planted_bug_is_found() {
    if cfg!(not(feature = "planted-bugs")) {
        panic!("this test needs `--features planted-bugs`");
    }
    let bugs = match env::var("THALWEG_SIM_BUGS") {
        Ok(names) => names.split(',').map(planted::bug_named).collect(),
        Err(_) => Bug::ALL.to_vec(),
    };
    let waiting = Mutex::new(bugs.into_iter());
    let next_bug = || waiting.lock().expect("no search panics under the lock").next();
    let search = Search::new(child::run);
    let work = || {
        while let Some(bug) = next_bug() {
            if let Some(plan) = search.find(bug)
                && plan != planted::stored_plan(bug)
            {
                let safeguards = if plan.safeguards_disabled { "without" } else { "with" };
                println!("store in planted.rs: Bug::{bug:?} => {safeguards}_safeguards({}),", plan.seed);
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    assert_eq!(search.failures.into_inner().unwrap(), [""; 0]);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::Kind;

    /// A bug whose stored plan disables the safeguards.
    const BUG: Bug = Bug::AckBeforeSync;

    fn loss_if(is_lost: bool) -> Outcome {
        let anomalies = if is_lost { vec![Kind::LostWrite.name().to_owned()] } else { Vec::new() };
        Outcome { anomalies, ..Outcome::default() }
    }

    #[test]
    fn a_loss_from_the_disabled_safeguards_does_not_count() {
        let search = Search::new(|plan| loss_if(plan.safeguards_disabled));
        assert_eq!(search.find(BUG), None);
        assert!(
            search
                .failures
                .lock()
                .expect("no search panics under the lock")
                .last()
                .unwrap()
                .contains("no seed finds")
        );
    }

    #[test]
    fn another_seed_with_a_clean_control_counts() {
        let search = Search::new(|plan| loss_if(plan.planted.is_some() && plan.seed == LAST_SEED));
        assert_eq!(search.find(BUG).unwrap().seed, LAST_SEED);
        assert_eq!(*search.failures.lock().expect("no search panics under the lock"), [""; 0]);
    }

    #[test]
    fn a_stored_seed_with_a_failing_control_is_reported_and_replaced() {
        let search = Search::new(|plan| loss_if(plan.planted.is_some() || plan.safeguards_disabled));
        assert!(!search.find(BUG).unwrap().safeguards_disabled);
        assert!(
            search.failures.lock().expect("no search panics under the lock")[0].contains("the stored seed")
        );
    }
}
