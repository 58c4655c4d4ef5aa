//! Pauses, snoozes, job timeouts, late acceptances and totals, through the command line and HTTP.

use super::{await_counts, json_of};
use crate::harness::{Dev, eventually};
use crate::http::Web;
use serde_json::Value;

async fn receive(web: &Web) -> Value {
    web.call("POST /queues/q/receive?topic=t", &[], "").await.json()
}

/// Returns the status of the response.
async fn settle(web: &Web, job: &Value, query: &str) -> u16 {
    web.call(&format!("POST /queues/q/settle?{query}"), &[], job["receipt"].as_str().unwrap()).await.status
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn jobs_are_paused_snoozed_timed_out_and_counted() {
    let web = Web::free();
    let dev = Dev::start_with_variables(vec![("THALWEG_HTTP_LISTEN", web.0.clone())]);
    dev.cli(&["topic", "create", "t", "--partitions", "1"]).run().ok();
    dev.cli(&["produce", "t"]).input("a\n").run().ok();
    dev.cli(&["queue", "pause", "q"]).run().refused(&["queue"]);
    dev.cli(&["queue", "configure", "q", "--deliveries", "2", "--pause", "0", "--lock", "1h"]).run().ok();
    dev.cli(&["queue", "pause", "q"]).run().ok();
    assert_eq!(web.call("POST /queues/q/receive?topic=t&wait=100ms", &[], "").await.status, 204);
    dev.cli(&["queue", "resume", "q"]).run().ok();

    let snoozed = receive(&web).await;
    assert!(snoozed["timeout_ms"].is_null());
    assert_eq!(settle(&web, &snoozed, "outcome=snooze").await, 400);
    assert_eq!(settle(&web, &snoozed, "outcome=snooze&pause=10ms").await, 200);

    dev.cli(&["queue", "configure", "q", "--job-timeout", "1s"]).run().ok();
    let slow = receive(&web).await;
    assert_eq!(slow["delivery_count"], 1);
    assert!(slow["timeout_ms"].as_u64().unwrap() <= 1_000);
    assert_eq!(receive(&web).await["delivery_count"], 2);
    await_counts(&dev, [0, 0, 0, 1]);
    assert!(dev.cli(&["queue", "dead", "q"]).run().ok().text().contains("the job has timed out"));
    assert_eq!(settle(&web, &slow, "outcome=accept").await, 200);
    await_counts(&dev, [0; 4]);

    dev.cli(&["produce", "t"]).input("b\nc\nd\n").run().ok();
    dev.cli(&["topic", "trim", "t", "--offset", "4"]).run().ok();
    eventually("all jobs are counted", || {
        let queue = json_of(dev.cli(&["queue", "describe", "q"]));
        let totals = ["accepted_total", "retried_total", "expired_total"].map(|name| queue[name].as_i64());
        (totals == [1, 1, 3].map(Some)).then_some(())
    });
}
