//! Queues through HTTP.

use crate::harness::Dev;
use crate::http::Web;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_receives_and_settles() {
    let web = Web::free();
    let dev = Dev::start_with_variables(vec![("THALWEG_HTTP_LISTEN", web.0.clone())]);
    web.call("PUT /topics/t?partitions=1", &[], "").await;
    let settings = web.call("PATCH /queues/q", &[], r#"{"share.retry.backoff.ms": "1h"}"#).await.json();
    assert_eq!(settings["settings"]["share.retry.backoff.ms"], "3600000");
    assert_eq!(web.call("POST /queues/q/receive?topic=t&wait=100ms", &[], "").await.status, 204);
    web.call("POST /topics/t/records?input=lines", &[], "a\nb\nc\n").await;
    let lines = web.call("POST /queues/q/receive?topic=t&limit=5", &[], "").await.body;
    let receipts = Vec::from_iter(
        serde_json::Deserializer::from_slice(&lines)
            .into_iter::<Value>()
            .map(|line| line.unwrap()["receipt"].as_str().unwrap().to_owned()),
    );
    let settle =
        async |query: &str, body: &str| web.call(&format!("POST /queues/q/settle?{query}"), &[], body).await;
    assert_eq!(settle(&format!("receipt={}", receipts[0]), "").await.status, 200);
    assert_eq!(settle("outcome=reject&reason=no+address", &receipts[1]).await.status, 200);
    assert_eq!(settle("outcome=release&pause=0s", &receipts[2]).await.status, 200);
    let again = web.call("POST /queues/q/receive?topic=t", &[], "").await.json();
    assert_eq!((&again["value"], &again["delivery_count"]), (&json!("c"), &json!(2)));
    let late =
        settle("outcome=renew", &format!("{}\r\n{}", receipts[2], again["receipt"].as_str().unwrap())).await;
    assert_eq!(
        (late.status, &late.json()["settled"], &late.json()["failed"][0]["code"]),
        (409, &json!(1), &json!("LOCK_LOST"))
    );
    assert_eq!(late.json()["error"]["code"], "LOCK_LOST");
    let queue = web.call("GET /queues/q", &[], "").await.json();
    assert_eq!([&queue["waiting"], &queue["locked"], &queue["dead"]], [0, 1, 1]);
    for (line, status) in [
        ("POST /queues/q/receive", 400),
        ("POST /queues/q/receive?topic=t&wait=20", 400),
        ("POST /queues/q/receive?topic=t&lock=30", 400),
        ("POST /queues/q/receive?topic=u", 404),
        ("POST /queues/q/settle?receipt=x", 400),
        ("GET /queues/other", 404),
        ("GET /queues/q/receive?topic=t", 405),
    ] {
        assert_eq!(web.call(line, &[], "").await.status, status, "{line}");
    }

    for is_enabled in [false, true] {
        let setting = format!("delay.header.enable={is_enabled}");
        dev.cli(&["topic", "alter", "t", "--config", &setting]).run().ok();
        let produced = dev.cli(&["produce", "t", "-H", "thalweg-delay=1h30m"]).input("later").run();
        assert_eq!(produced.stderr.contains("has no effect"), !is_enabled);
        let written = web.call("POST /topics/t/records?header=thalweg-delay:PT10M", &[], "later").await;
        assert_eq!(written.status, if is_enabled { 200 } else { 400 }, "{}", written.json());
    }
}
