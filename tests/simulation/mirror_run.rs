//! One run with two clusters: a source, and a standby that mirrors it and then takes over.
//!
//! ```text
//!   clients ──► source ══ mirror ══► standby ◄── clients, and the operator
//!                 ▲          ▲          ▲
//!              nemesis    nemesis    nemesis
//! ```
//! The phase of the standby's clients is the phase of the run.

use crate::checker::{History, Outcome as SendOutcome, Promise, SiteEvents};
use crate::cluster::{Cluster, TICK};
use crate::dice::Dice;
use crate::nemesis::Nemesis;
use crate::plan::{Outcome, Plan, Profile, Takeover};
use crate::run::compare_replicas;
use crate::run_state::{Phase, RunState};
use crate::workload::mirrors::{self, Role, Site, Sites};
use crate::{determinism, trace};
use std::rc::Rc;
use std::time::Duration;

/// Time limit for the steps before the faults, and for those after them.
const TIME_LIMIT: Duration = Duration::from_secs(300);
/// How often the records that are set aside are read. Reading them only at the end would miss those on lost disks.
const SET_ASIDE_LOOK: Duration = Duration::from_secs(1);

/// Runs a plan with a mirror.
pub fn drive(plan: &Plan, takeover: Takeover) -> Outcome {
    let mut dice = Dice::new(plan.seed);
    let (mut source, mut standby) = Cluster::pair(plan, &mut dice);
    let sites = add_clients(plan, takeover, &mut source, &mut standby, &mut dice);
    let mut at_source = Nemesis::new(plan, dice.fork());
    let mut at_standby = Nemesis::new(plan, dice.fork());
    let mut between = Nemesis::between_clusters(plan, dice.fork());
    let run_state = &sites.standby.run_state;
    let mut anomalies = Vec::new();
    let (mut now, mut next_look) = (Duration::ZERO, Duration::ZERO);
    let mut entered = (Phase::Setup, now);
    while run_state.phase() != Phase::Done {
        determinism::set_now(now);
        standby.tick_disks();
        if let Err(error) = source.step() {
            anomalies.push(format!("the simulation failed: {error}"));
            break;
        }
        now += TICK;
        if let Some(is_disconnected) = sites.disconnect.take() {
            standby.set_disconnected(is_disconnected);
        }
        if sites.is_failing_back.get() && now >= next_look {
            next_look = now + SET_ASIDE_LOOK;
            sites.events.borrow_mut().set_aside.extend(source.set_aside_records());
        }
        if run_state.phase() != entered.0 {
            entered = (run_state.phase(), now);
        }
        let lasts = now - entered.1;
        match run_state.phase() {
            Phase::Faults if lasts >= plan.faults_for => {
                at_source.heal(&mut source);
                at_standby.heal(&mut standby);
                between.heal(&mut standby);
                run_state.enter(Phase::Healed);
            }
            Phase::Faults => {
                at_source.turn(now, &mut source);
                at_standby.turn(now, &mut standby);
                between.turn(now, &mut standby);
            }
            _ if lasts > TIME_LIMIT => {
                let step = sites.waits_for.borrow();
                anomalies.push(format!("not-healed: after {lasts:?} the operator still waits for {step}"));
                break;
            }
            _ => {}
        }
    }
    sites.events.borrow_mut().ends = standby.copied_ends();
    let mut outcome = check(&sites, takeover);
    if run_state.phase() == Phase::Done {
        anomalies.extend(compare_replicas(&mut source, &at_source, &mut now));
        anomalies.extend(compare_replicas(&mut standby, &at_standby, &mut now));
    }
    outcome.anomalies.extend(anomalies);
    let (digest, events) = trace::digest();
    let faults = at_source.injected() + at_standby.injected() + between.injected();
    Outcome { simulated: now, faults, digest, events, ..outcome }
}

fn add_clients(
    plan: &Plan,
    takeover: Takeover,
    source: &mut Cluster,
    standby: &mut Cluster,
    dice: &mut Dice,
) -> Rc<Sites> {
    let site = |cluster: &Cluster, run_state| Site {
        run_state: Rc::new(run_state),
        bootstrap: cluster.bootstrap().to_vec(),
        kafka: cluster.kafka_addresses(),
    };
    let sites = Rc::new(Sites::new(
        site(source, RunState::new(dice.fork(), plan.side_topics(), false)),
        site(standby, RunState::of_second_cluster(dice.fork())),
    ));
    // After a failback, divergent records could be only in the source's object store, where the checker does not look.
    sites.source.run_state.uses_store.set(plan.tier && takeover != Takeover::Forced);
    sites.standby.run_state.uses_store.set(plan.tier);
    for index in 1..=mirrors::CLIENTS {
        let work = |role| mirrors::work(Rc::clone(&sites), role, index);
        source.add_client(&format!("source-client-{index}"), |_| work(Role::Source));
        // A repair replaces the standby's topics, and the checker of its clients could not follow that.
        if takeover != Takeover::AfterRepairs {
            standby.add_client(&format!("standby-client-{index}"), |_| work(Role::Standby));
        }
    }
    if takeover == Takeover::AfterRepairs {
        let restores = plan.profile == Profile::Restores;
        source.add_client("source-operator", |_| mirrors::change_source(Rc::clone(&sites), restores));
    } else {
        source.add_client("source-jobs", |_| mirrors::work_at_source(Rc::clone(&sites)));
    }
    standby.add_client("operator", |_| mirrors::operate(Rc::clone(&sites), takeover, plan.faults_for));
    sites
}

/// Checks and counts the recorded events.
fn check(sites: &Sites, takeover: Takeover) -> Outcome {
    let states = [&sites.source.run_state, &sites.standby.run_state];
    let histories = states.map(|state| state.history.borrow());
    let transactions = states.map(|state| state.transactions.borrow());
    let events = sites.events.borrow();
    trace::add(&format!("{histories:?}{transactions:?}{events:?}"));
    let of_site = |at: usize| SiteEvents { history: &histories[at], transactions: &transactions[at] };
    let sum = |count: fn(&History) -> usize| (count(&histories[0]) + count(&histories[1])) as u64;
    let anomalies = match takeover {
        Takeover::Planned | Takeover::Forced => events.check(of_site(0), of_site(1)),
        Takeover::AfterRepairs => events.repaired.check(),
    };
    Outcome {
        sent: sum(|history| history.sends.len()),
        acknowledged: sum(|history| {
            let durable = history.sends.iter().filter(|send| send.promise == Promise::FULL);
            durable.filter(|send| matches!(send.outcome, SendOutcome::Ok { .. })).count()
        }),
        read: sum(|history| history.polls.iter().map(|poll| poll.records.len()).sum()),
        commits: events.commits.iter().filter(|commit| commit.acked.is_some()).count() as u64,
        transactions: transactions.iter().map(|one| one.commits() as u64).sum(),
        anomalies: anomalies.iter().map(ToString::to_string).collect(),
        ..Outcome::default()
    }
}
