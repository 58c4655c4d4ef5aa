//! An operator drains brokers and changes the throttle during the faults. Afterwards, a drain must end, and the broker
//! that joined must have its share. The other workloads check that no move loses records.

use super::connect;
use crate::cluster::BrokerNode;
use crate::run_state::{Phase, RunState};
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::{Admin, proto};
use tokio::time::{sleep, timeout};

/// The bytes per second with which a replica catches up. It is low, so that faults happen during moves.
pub const RATE: u64 = 128 << 10;
/// The time between two steps of the operator.
const STEP: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(25));
/// The time limit for the last drain.
const LAST_DRAIN_LIMIT: Duration = Duration::from_secs(110);
const PAUSE: Duration = Duration::from_millis(500);

/// The size of a broker's disk. No two are equal.
pub fn disk_size(id: usize) -> u64 {
    (256 + 64 * id as u64) << 20
}

/// The work of the operator. The last of the brokers joins during the faults.
pub async fn operate(
    run_state: Rc<RunState>,
    bootstrap: Vec<String>,
    brokers: Vec<BrokerNode>,
) -> turmoil::Result {
    run_state.reached(Phase::Faults).await;
    run_state.working.set(run_state.working.get() + 1);
    let admin = connect(&bootstrap).await.admin();
    tokio::select! {
        biased;
        () = run_state.reached(Phase::Healed) => {}
        () = drain_at_random(&run_state, &admin, &brokers) => {}
    }
    if timeout(LAST_DRAIN_LIMIT, drain_first(&admin, &brokers)).await.is_err() {
        let request = proto::DescribeBalancerRequest { dry_run: true, check_drains: true };
        let state = admin.describe_balancer(request).await;
        return Err(
            format!("not-healed: the last drain has not ended, or a broker is empty: {state:?}").into()
        );
    }
    run_state.working.set(run_state.working.get() - 1);
    Ok(())
}

/// Drains one broker after the other, and cancels each drain after a while. Ignores errors. Does not end.
async fn drain_at_random(run_state: &RunState, admin: &Admin, brokers: &[BrokerNode]) {
    let mut dice = run_state.dice();
    loop {
        let broker = dice.pick(brokers).id().get();
        for cancel in [false, true] {
            sleep(dice.time(STEP.0, STEP.1)).await;
            let result = admin.drain_broker(broker, cancel).await;
            tracing::info!(target: "thalweg_simulation", broker, cancel, ?result, "drain");
        }
        let rate = *dice.pick(&[0, RATE, 8 * RATE]);
        let request =
            proto::AlterBalancerRequest { throttle_bytes_per_second: Some(rate), ..Default::default() };
        let result = admin.alter_balancer(request).await;
        tracing::info!(target: "thalweg_simulation", rate, ?result, "throttle");
    }
}

/// Waits until the first broker is drained and all others have replicas. Repeats the calls, because one that was
/// delayed by a fault may still arrive.
async fn drain_first(admin: &Admin, brokers: &[BrokerNode]) {
    let is_done = |(index, broker): (usize, &BrokerNode)| {
        broker.running().is_some_and(|running| running.replicas.is_empty() == (index == 0))
    };
    loop {
        for (index, broker) in brokers.iter().enumerate() {
            let _ = admin.drain_broker(broker.id().get(), index > 0).await;
            sleep(PAUSE).await;
        }
        if brokers.iter().enumerate().all(is_done) {
            return;
        }
    }
}
