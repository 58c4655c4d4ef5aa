//! The meaning of JSON lines whose sender names no format, and the line numbers in errors.

use super::{JSON_LINES, start};
use serde_json::json;
use thalweg_core::partitioner::partition_for_key;

const EXPORT: &str =
    r#"{"partition":0,"offset":1,"timestamp":-1,"key":null,"value":"exported","headers":[],"topic":"old"}"#;
const DOOR: &str = r#"{"topic":"home/door","value":"open"}"#;

#[tokio::test(flavor = "multi_thread")]
async fn a_line_means_the_same_beside_any_other() {
    let (_dev, web) = start().await;
    let own = [
        DOOR,
        r#"{"topic":"home/heat","value":21.5}"#,
        r#"{"value":"open","timestamp":1798825001}"#,
        r#"{"value":"open","timestamp":"2027-01-03T08:00:00Z"}"#,
        r#"{"partition":3,"offset":120,"value":21.5}"#,
        r#"{"error":{"code":500}}"#,
        "[1]",
    ];
    let mut cases = Vec::from(own.map(|line| (line, line)));
    cases.extend([(EXPORT, "exported"), (r#"{"key":"k","value":"short"}"#, "short")]);
    let mut expected = Vec::new();
    for (first, first_value) in &cases {
        for (second, second_value) in &cases {
            let body = format!("{first}\n{second}");
            let answer = web.call("POST /topics/t/records?partition=0", &[JSON_LINES], &body).await.json();
            assert_eq!(answer["written"], 2, "{body}: {answer}");
            let is_mixed = (first == first_value) != (second == second_value);
            assert!(!is_mixed || answer["warning"].is_string(), "{body}");
            expected.extend([*first_value, *second_value]);
        }
    }
    assert_eq!(web.values("").await, expected);

    let named = web.call("POST /topics/t/records?input=json", &[], format!("{EXPORT}\n{DOOR}")).await.json();
    assert!(named["warning"].to_string().contains("topic of line 2 is not stored"), "{named}");
}

#[tokio::test(flavor = "multi_thread")]
async fn lines_with_and_without_keys_keep_their_order_in_a_partition() {
    let (_dev, web) = start().await;
    let key =
        ["a", "b", "c", "d"].into_iter().find(|key| partition_for_key(key.as_bytes(), 2).get() == 0).unwrap();
    let keyed = json!({"key": key, "value": "v"});
    // Both the line and the request's id can choose the partition of a record without a key.
    let id = format!("idempotency-key: {key}");
    for (header, keyless) in [("a: b", json!({"value": "v", "partition": 0})), (&id, json!({"value": "v"}))] {
        let body = format!("{keyed}\n{keyless}\n{keyed}");
        let answer = web.call("POST /topics/t/records?input=json", &[header], body).await.json();
        let places = answer["records"].as_array().unwrap();
        assert!(places.iter().all(|place| place["partition"] == 0), "{answer}");
        assert!(places.is_sorted_by_key(|place| place["offset"].as_i64()), "{answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sender_learns_that_the_topic_replaces_its_timestamp() {
    let (dev, web) = start().await;
    let write = || web.call("POST /topics/t/records", &[JSON_LINES], r#"{"value":"open","timestamp":86400}"#);
    assert!(write().await.json()["warning"].is_null());
    dev.cli(&["topic", "alter", "t", "--config", "message.timestamp.type=LogAppendTime"]).run().ok();
    let answer = write().await.json();
    assert!(answer["warning"].to_string().contains("timestamp of line 1 is replaced"), "{answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_names_its_line() {
    let (dev, web) = start().await;
    let settings = ["--config", "cleanup.policy=compact", "--config", "delay.header.enable=true"];
    dev.cli(&["topic", "alter", "t"]).args(settings).run().ok();
    let with_header = |name: &str| json!({"key": "d", "value": "v", "headers": [{"key": name, "value": ""}]});
    let invalid = [
        json!({"value": "no key"}),
        json!({"key": "d", "value": "x".repeat(3_000)}),
        json!({"key": "d", "value": "v", "timestamp": 99_999_999_999_999_i64}),
        json!({"key": "d", "value": "v", "timestamp": -5}),
        json!({"key": "d", "value": "v", "partition": 0}),
        json!({"value": "v", "partition": 7}),
        json!({"value": "v", "partition": 0, "offset": 1}),
        json!({"error": {"code": "X", "message": "", "remedy": ""}}),
        with_header("thalweg-delay"),
        with_header("thalweg-message-id"),
    ];
    let valid = |key: &str| json!({"key": key, "value": "v"});
    let mut wrong = Vec::new();
    for line in invalid.iter().map(ToString::to_string).chain([r#"{"cut":1"#.to_owned()]) {
        let body = format!("{}\n\n{}\n{line}\n{}", valid("a"), valid("d"), valid("d"));
        let error = web.call("POST /topics/t/records", &[JSON_LINES], body).await.json()["error"].take();
        if error["line"] != 4 || !error["message"].to_string().contains("line 4: ") {
            wrong.push(format!("{line}: {error}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_line_drops_no_field_because_of_the_first_line() {
    let (dev, web) = start().await;
    let produce = |lines: [&str; 2]| dev.cli(&["produce", "t", "--partition", "0"]).input(lines.join("\n"));
    let plain = produce([DOOR, EXPORT]).run().ok();
    assert!(plain.stderr.contains("warning: line 2"), "{}", plain.stderr);
    assert_eq!(web.values("").await, [DOOR, EXPORT]);
    produce([EXPORT, DOOR]).run().refused(&["line 2", "--input json"]);
    let named = produce([EXPORT, DOOR]).args(["--input", "ndjson"]).run().ok();
    assert!(named.stderr.contains("loses its field \"topic\""), "{}", named.stderr);
}
