//! Consumer groups. Members join, read, commit, hang, freeze, crash, leave and return, with each API for
//! groups.

mod heartbeat_member;
mod member_slot;
mod sdk;
mod settle;
mod stream;
mod unary;

pub use settle::settle;

use crate::checker::OffsetRead;
use crate::run_state::{GROUPS, GroupPlan, KAFKA_GROUP, Phase, RunState, partitions};
use crate::workload::api::Api;
use member_slot::MemberSlot;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::sleep;

/// How long a member exists.
const LIFE: (Duration, Duration) = (Duration::from_secs(8), Duration::from_secs(70));
/// Time between two members.
const PAUSE: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(4));

/// Starts a member of each group on a client machine. On two of the machines, also starts a client that reads
/// the offsets of a group.
pub fn consume(run_state: &Rc<RunState>, bootstrap: &[String], index: usize) {
    for (place, group) in GROUPS.into_iter().enumerate() {
        tokio::task::spawn_local(member(Rc::clone(run_state), bootstrap.to_vec(), group, index));
        if index == place + 1 {
            run_state.history.borrow_mut().groups.groups.push((group.group, !group.auto));
            tokio::task::spawn_local(look(Rc::clone(run_state), bootstrap.to_vec(), group));
        }
    }
}

/// Has the checker look at the group of Kafka's clients, and reads its offsets over gRPC.
pub fn watch_kafka_group(run_state: &Rc<RunState>, bootstrap: &[String]) {
    run_state.history.borrow_mut().groups.groups.push((KAFKA_GROUP.group, true));
    tokio::task::spawn_local(look(Rc::clone(run_state), bootstrap.to_vec(), KAFKA_GROUP));
}

/// Runs one member after another until the end of the run. After all faults have ended, the last member
/// stays.
async fn member(run_state: Rc<RunState>, bootstrap: Vec<String>, group: GroupPlan, index: usize) {
    let mut dice = run_state.dice();
    run_state.reached(Phase::Faults).await;
    let slot = MemberSlot::open(&run_state, &bootstrap, group, index, dice.next() as usize).await;
    while run_state.phase() < Phase::Done {
        let life = dice.time(LIFE.0, LIFE.1);
        match dice.below(5) {
            0 => stream::live(&slot, &mut dice, life).await,
            1 => unary::live(&slot, &mut dice, life).await,
            2 => sdk::live(&slot, &mut dice, life).await,
            _ => heartbeat_member::live(&slot, &mut dice, life).await,
        }
        sleep(dice.time(PAUSE.0, PAUSE.1)).await;
    }
}

/// Reads the group's committed offsets repeatedly, without being a member.
async fn look(run_state: Rc<RunState>, bootstrap: Vec<String>, group: GroupPlan) {
    let mut dice = run_state.dice();
    run_state.reached(Phase::Faults).await;
    let api = Api::new(&bootstrap, dice.next() as usize);
    while run_state.phase() < Phase::Done {
        let asked = run_state.now();
        match api.offsets(group.name, None).await {
            Ok(offsets) => note(&run_state, group, asked, &offsets),
            Err(error) => {
                tracing::debug!(target: "thalweg_simulation", group = group.name, %error, "no offsets received");
            }
        }
        if dice.chance(20) {
            api.turn();
        }
        sleep(dice.time(Duration::from_millis(100), Duration::from_secs(2))).await;
    }
}

/// Records the committed offsets of a group.
fn note(
    run_state: &RunState,
    group: GroupPlan,
    asked: Duration,
    offsets: &BTreeMap<crate::checker::Partition, i64>,
) {
    let at = run_state.now();
    for (partition, topic, _) in partitions() {
        // A topic that is set aside has no offsets. Members that start after its restore show that they are back.
        let has_offsets = partitions().any(|(other, of, _)| of == topic && offsets.contains_key(&other));
        if run_state.sets_aside.get() && !has_offsets {
            continue;
        }
        let offset = offsets.get(&partition).copied();
        let read = OffsetRead { group: group.group, partition, asked, at, offset };
        run_state.history.borrow_mut().groups.reads.push(read);
    }
}
