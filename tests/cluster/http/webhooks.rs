//! The batches and the handshake of CloudEvents.

use super::start;
use serde_json::json;

const BATCH: &str = "content-type: Application/CloudEvents-Batch+JSON; charset=utf-8";
const SENDER: [&str; 2] = ["webhook-request-origin: events.example", "origin: events.example"];

#[tokio::test(flavor = "multi_thread")]
async fn a_sender_subscribes_and_delivers_batches() {
    let (_dev, web) = start().await;
    for (target, status) in
        [("t/records?id_header=x-id", 200), ("t/records?kye=1", 400), ("missing/records", 404)]
    {
        let answer = web.call(&format!("OPTIONS /topics/{target}"), &SENDER, "").await;
        let consent = answer.header("webhook-allowed-origin").zip(answer.header("webhook-allowed-rate"));
        assert_eq!((answer.status, consent), (status, (status == 200).then_some(("events.example", "*"))));
        assert_eq!(answer.header("access-control-allow-origin"), None);
    }

    let deliver = async |query: &str, body: &str| {
        web.call(&format!("POST /topics/t/records?{query}"), &[BATCH, SENDER[1]], body).await.json()
    };
    let events =
        [r#"{"specversion":"1.0","id":"1","data":{"n": 1.50}}"#, r#"{"specversion":"1.0","id":"2"}"#];
    assert_eq!(deliver("partition=0", &format!("[{}]", events.join(","))).await["written"], 2);
    assert_eq!(deliver("", "[]").await["written"], 0);
    assert_eq!(deliver("", "[{},\n7]").await["error"]["line"], 2);
    assert_eq!(web.values("").await, events);

    deliver("partition=1&input=body", "[]").await;
    for (partition, content_type) in
        [(0, "application/cloudevents+json"), (1, BATCH.split_once(' ').unwrap().1)]
    {
        let read = format!("GET /topics/t/records?partition={partition}&max_records=1");
        let record = web.call(&read, &[], "").await.json();
        assert_eq!(record["headers"], json!([{"key": "content-type", "value": content_type}]));
    }

    let binary = ["ce-specversion: 1.0", "ce-authtoken: t"];
    let answer = web.call("POST /topics/t/records", &binary, "").await.json();
    assert!(answer["warning"].to_string().contains("authtoken is not stored"), "{answer}");
    let answer = web.call("POST /topics/t/records", &["ce-id: 1"], "").await.json();
    assert!(answer["error"].to_string().contains("ce-specversion is missing"), "{answer}");
}
