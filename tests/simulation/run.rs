//! One run, from an empty cluster to the final check.

use crate::checker::{Outcome as SendOutcome, Promise};
use crate::cluster::Cluster;
use crate::dice::Dice;
use crate::drill::Drill;
use crate::kinds::FaultKind;
use crate::nemesis::Nemesis;
use crate::plan::{Outcome, Plan, Profile};
use crate::run_state::{Phase, RunState};
use crate::trace::{self, Detail, Listener};
use crate::{determinism, mirror_run, planted};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use thalweg_runtime::blocking;
use tracing::level_filters::LevelFilter;

/// Stack size. Futures of an unoptimised build are large.
const STACK_BYTES: usize = 256 << 20;
/// Time limit for the creation of the topics.
const SETUP_LIMIT: Duration = Duration::from_secs(180);
/// How long clients continue after all faults have ended: a quarter of the time with faults, within these
/// limits. The lower one is longer than a broker's session.
const HEALED_FOR: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(30));
/// Time limit after that for producers to complete.
const FINISH_LIMIT: Duration = Duration::from_secs(120);
/// Time limit after that for reading everything.
const DRAIN_LIMIT: Duration = Duration::from_secs(900);
/// Time limit after that for repairing damaged replicas.
const REPAIR_LIMIT: Duration = Duration::from_secs(600);
/// How often the repair is checked.
const REPAIR_LOOK: Duration = Duration::from_secs(5);
/// How long the run continues after that, so that members end and note the last calls of their listeners.
const LAST_CALLS: Duration = Duration::from_secs(1);
/// Time limit after that for groups to become stable and read everything.
const SETTLE_LIMIT: Duration = Duration::from_secs(90);
/// How often a restore from the object store is planned.
const RESTORE_EVERY: Duration = Duration::from_secs(7);

/// All panics, even if they were caught.
static PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Runs a plan. The process should not do anything else, because some random numbers of tokio depend on
/// earlier work.
pub fn run(plan: &Plan, show: LevelFilter) -> Outcome {
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("{panic}");
        let said = panic.to_string().replace('\n', " ");
        PANICS.lock().unwrap_or_else(PoisonError::into_inner).push(said);
    }));
    let plan = plan.clone();
    let work = move || {
        determinism::begin(plan.seed);
        blocking::run_inline_on_this_thread();
        planted::plant(&plan);
        let listener = Listener::new(Detail { network: plan.trace_network, show });
        tracing::subscriber::with_default(listener, || match plan.mirror {
            Some(takeover) => mirror_run::drive(&plan, takeover),
            None => drive(&plan),
        })
    };
    let thread = std::thread::Builder::new().name("simulation".to_owned()).stack_size(STACK_BYTES);
    let ended = thread.spawn(work).expect("the thread can be started").join();
    let mut outcome = ended.unwrap_or_default();
    let panics = PANICS.lock().unwrap_or_else(PoisonError::into_inner);
    outcome.anomalies.extend(panics.iter().map(|said| format!("panicked: {said}")));
    outcome
}

fn drive(plan: &Plan) -> Outcome {
    let mut dice = Dice::new(plan.seed);
    let run_state = Rc::new(RunState::new(dice.fork(), plan.side_topics(), plan.trims_message_ids()));
    run_state.uses_store.set(plan.tier);
    let mut cluster = Cluster::new(plan, &run_state, &mut dice);
    let mut nemesis = Nemesis::new(plan, dice.fork());
    let healed_for = (plan.faults_for / 4).clamp(HEALED_FOR.0, HEALED_FOR.1);
    let mut anomalies = Vec::new();
    let mut now = Duration::ZERO;
    let mut entered = (Phase::Setup, now);
    let mut restores = Vec::new();
    let mut next_restore = RESTORE_EVERY;
    let mut drill = Drill::new(plan);
    loop {
        determinism::set_now(now);
        if let Err(error) = cluster.step() {
            anomalies.push(format!("the simulation failed: {error}"));
            break;
        }
        now += crate::cluster::TICK;
        if now >= next_restore {
            restores.extend(cluster.plan_restore(now));
            next_restore += RESTORE_EVERY;
        }
        if run_state.phase() < Phase::Drain {
            drill.watch_store(now, &cluster);
        }
        if run_state.phase() != entered.0 {
            entered = (run_state.phase(), now);
        }
        let lasts = now - entered.1;
        match run_state.phase() {
            Phase::Setup if lasts > SETUP_LIMIT => {
                anomalies.push(format!("not-healed: no topics after {lasts:?}"));
                break;
            }
            Phase::Faults if plan.profile == Profile::Replaced => {
                cluster.replace_all(&mut dice);
                run_state.message_ids.borrow_mut().may_undo_trims = true;
                run_state.enter(Phase::Healed);
            }
            Phase::Faults if plan.profile == Profile::CatchUp && lasts < DRAIN_LIMIT => {
                cluster.apply_switches()
            }
            Phase::Faults if lasts >= plan.faults_for => {
                nemesis.heal(&mut cluster);
                run_state.enter(Phase::Healed);
            }
            Phase::Faults => {
                nemesis.turn(now, &mut cluster);
                run_state.message_ids.borrow_mut().may_undo_trims |=
                    nemesis.has_damaged_files() || plan.profile == Profile::Restores;
            }
            Phase::Healed if lasts >= healed_for => run_state.enter(Phase::Finish),
            Phase::Finish if run_state.working.get() == 0 => run_state.enter(Phase::Drain),
            Phase::Finish if lasts > FINISH_LIMIT => {
                anomalies.push(format!("not-healed: producers still wait after {lasts:?}"));
                run_state.enter(Phase::Drain);
            }
            Phase::Drain if lasts > DRAIN_LIMIT => {
                anomalies.push(format!("not-healed: not drained after {lasts:?}"));
                break;
            }
            Phase::Settle if lasts > SETTLE_LIMIT => {
                let why = run_state.unsettled.borrow();
                anomalies.push(format!("not-healed: groups have not caught up after {lasts:?}: {why}"));
                run_state.enter(Phase::Done);
            }
            Phase::Done if lasts >= LAST_CALLS => break,
            Phase::Setup | Phase::Healed | Phase::Finish | Phase::Drain | Phase::Settle | Phase::Done => {}
        }
    }
    anomalies
        .extend(run_state.check(plan.kinds.contains(&FaultKind::ReadingOn)).iter().map(ToString::to_string));
    if run_state.phase() == Phase::Done {
        let skipped = restores.iter().find_map(|restore| restore.check(&run_state.transactions.borrow()));
        anomalies.extend(skipped.as_ref().map(ToString::to_string));
        anomalies.extend(compare_replicas(&mut cluster, &nemesis, &mut now));
        if plan.tier && cluster.offsets_only_in_store() == 0 {
            anomalies
                .push("not-healed: no replica has deleted records that are in the object store".to_owned());
        }
    }
    let simulated = now;
    let mut restored = 0;
    if run_state.phase() == Phase::Done {
        drill.keep_newest(now, &cluster);
        let (count, found) = drill.run(plan, &run_state, &mut cluster, &mut now);
        restored = count;
        anomalies.extend(found);
    }
    let history = run_state.history.borrow();
    let transactions = run_state.transactions.borrow();
    trace::add(&format!(
        "{history:?}{:?}{transactions:?}{:?}{:?}{:?}",
        run_state.lives.borrow(),
        run_state.queues.borrow(),
        run_state.schemas.borrow(),
        run_state.delays.borrow()
    ));
    let (digest, events) = trace::digest();
    let acknowledged = |send: &&crate::checker::Send| matches!(send.outcome, SendOutcome::Ok { .. });
    let durable =
        history.sends.iter().filter(|send| send.promise == Promise::FULL).filter(acknowledged).count();
    Outcome {
        simulated,
        faults: nemesis.injected(),
        sent: history.sends.len() as u64,
        acknowledged: durable as u64,
        read: history.polls.iter().map(|poll| poll.records.len() as u64).sum(),
        commits: history.groups.commits.iter().filter(|commit| commit.acked.is_some()).count() as u64,
        transactions: transactions.commits() as u64,
        deliveries: run_state.queues.borrow().deliveries.len() as u64,
        schemas: BTreeSet::from_iter(&run_state.schemas.borrow().named).len() as u64,
        delayed: run_state.delays.borrow().end.as_ref().map_or(0, |end| end.delivered.len() as u64),
        conditions: run_state.delays.borrow().end.as_ref().map_or(0, |end| end.written.len() as u64),
        restores: restored,
        anomalies,
        digest,
        events,
    }
}

/// Returns the differences between replicas. If files were damaged, it first gives the repair some time.
pub fn compare_replicas(cluster: &mut Cluster, nemesis: &Nemesis, now: &mut Duration) -> Vec<String> {
    let mut anomalies = Vec::new();
    let mut differences = cluster.differences();
    let until = *now + REPAIR_LIMIT;
    while !differences.is_empty() && nemesis.has_damaged_files() && *now < until {
        let next = *now + REPAIR_LOOK;
        while *now < next {
            determinism::set_now(*now);
            if let Err(error) = cluster.step() {
                anomalies.push(format!("the simulation failed: {error}"));
            }
            *now += crate::cluster::TICK;
        }
        differences = cluster.differences();
    }
    anomalies.extend(differences.iter().map(ToString::to_string));
    anomalies
}
