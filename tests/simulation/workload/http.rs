//! A script that writes single records through the HTTP API of any broker. It repeats nothing.

use super::encode;
use crate::checker::Promise;
use crate::credentials::ADMIN_TOKEN;
use crate::net;
use crate::run_state::{Phase, RunState, partitions};
use std::rc::Rc;
use std::time::Duration;
use thalweg_tests::http;
use tokio::time::{sleep, timeout};

/// How long the script waits for an answer.
const PATIENCE: Duration = Duration::from_secs(12);

/// Writes until the run must finish. The checker sees whether 200 and `maybe_written` keep their promises.
pub async fn produce(run_state: Rc<RunState>, brokers: Vec<String>) {
    let (mut dice, credential) = (run_state.dice(), format!("authorization: Bearer {ADMIN_TOKEN}"));
    run_state.reached(Phase::Faults).await;
    while run_state.phase() < Phase::Finish {
        sleep(dice.time(Duration::from_millis(100), Duration::from_secs(2))).await;
        let Ok(Ok(stream)) = timeout(PATIENCE, net::connect(dice.pick(&brokers).clone())).await else {
            continue;
        };
        let ((partition, topic, index), value) =
            (*dice.pick(&Vec::from_iter(partitions())), run_state.value());
        let send = run_state.history.borrow_mut().invoke(
            run_state.now(),
            run_state.process(),
            partition,
            value,
            Promise::FULL,
        );
        let line = format!("POST /topics/{topic}/records?partition={index}");
        let Ok(Ok(answer)) =
            timeout(PATIENCE, http::call(stream, &line, &[&credential], &encode(value, 60))).await
        else {
            continue;
        };
        let (json, mut history) = (answer.json(), run_state.history.borrow_mut());
        match answer.status {
            200 => history.ok(send, run_state.now(), json["records"][0]["offset"].as_i64()),
            _ if json["maybe_written"] == false => history.fail(send, run_state.now()),
            _ => {}
        }
    }
}
