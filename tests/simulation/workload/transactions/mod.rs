//! Transactions. Producers write to several partitions and commit, abort, hang or die. Others copy records
//! from one topic to another, together with the offsets of a group. Often, two producers use the same
//! transactional id at the same time.

mod copy;
pub(super) mod drain;
mod kafka;
pub(super) mod producer;
pub(super) mod sdk;
pub(super) mod side;
pub(super) mod write;

pub use drain::drain;

use super::read::{View, read};
use crate::run_state::RunState;
use std::rc::Rc;
use tokio::task::{JoinHandle, spawn_local};

/// The group whose members copy records.
pub const GROUP: &str = "copiers";

/// Starts the clients of one machine: a producer, and a reader or a member that copies. Returns the tasks
/// that end when the run must finish. `kafka` has the brokers' addresses for Kafka's protocol, if they serve it.
pub fn start(
    run_state: &Rc<RunState>,
    bootstrap: &[String],
    kafka: &[String],
    index: usize,
) -> Vec<JoinHandle<()>> {
    let (run_state, bootstrap) = (|| Rc::clone(run_state), || bootstrap.to_vec());
    if index < 3 {
        spawn_local(copy::copy(run_state(), bootstrap(), kafka.to_vec(), index));
    }
    if index == 1 {
        spawn_local(side::replace_topic(run_state(), bootstrap()));
    }
    let view = if index == 1 { View::Uncommitted } else { View::Committed };
    vec![
        spawn_local(write::write(run_state(), bootstrap(), kafka.to_vec(), index)),
        spawn_local(read(run_state(), bootstrap(), view)),
    ]
}
