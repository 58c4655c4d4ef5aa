//! Users of the HTTP API: a script that writes single records and repeats nothing, and a page that follows a topic.

use super::{decode, encode};
use crate::checker::{Poll, Promise};
use crate::credentials::ADMIN_TOKEN;
use crate::net;
use crate::run_state::{Phase, RunState, number, partitions};
use std::rc::Rc;
use std::time::Duration;
use thalweg_tests::http;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::time::{Instant, sleep, timeout, timeout_at};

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

/// Follows a topic as `EventSource` does, through one broker after another. The checker sees whether it misses or
/// repeats a record when it goes on from the id of its last event.
pub async fn follow(run_state: Rc<RunState>, brokers: Vec<String>) {
    let (mut dice, process) = (run_state.dice(), run_state.process());
    let (_, topic, _) = partitions().next().expect("there is a partition");
    let (line, mut last_id) =
        (format!("GET /topics/{topic}/records?access_token={ADMIN_TOKEN}"), String::new());
    run_state.reached(Phase::Faults).await;
    while run_state.phase() < Phase::Finish {
        sleep(dice.time(Duration::from_millis(100), Duration::from_secs(3))).await;
        let end = Instant::now() + dice.time(Duration::from_secs(1), PATIENCE);
        let Ok(Ok(mut stream)) = timeout_at(end, net::connect(dice.pick(&brokers).clone())).await else {
            continue;
        };
        let headers = ["accept: text/event-stream", &format!("last-event-id: {last_id}")];
        let _ = timeout_at(end, http::send(&mut stream, &line, &headers, b"")).await;
        let (mut lines, mut id, mut data) = (BufReader::new(stream).lines(), None, String::new());
        while let Ok(Ok(Some(line))) = timeout_at(end, lines.next_line()).await {
            match line.split_once(": ") {
                Some(("id", text)) => id = Some(text.to_owned()),
                Some(("data", text)) => data = text.to_owned(),
                // Only a complete event counts.
                _ if line.is_empty() => {
                    last_id = id.take().unwrap_or(last_id);
                    let event = std::mem::take(&mut data);
                    let Ok(record) = thalweg_json::parse(event.as_bytes()) else { continue };
                    let offset = serde_json::from_str::<serde_json::Value>(&event)
                        .ok()
                        .and_then(|json| json["offset"].as_i64());
                    let partition = record
                        .partition
                        .and_then(|index| number(topic, index))
                        .expect("the partition is known");
                    let records =
                        vec![(offset.expect("a record has an offset"), decode(record.value.as_deref()))];
                    let poll = Poll { process, session: 0, partition, at: run_state.now(), records };
                    run_state.history.borrow_mut().polls.push(poll);
                }
                _ => {}
            }
        }
    }
}
