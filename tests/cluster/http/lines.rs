//! The meaning of JSON lines, and the line numbers in errors.

use super::{JSON_LINES, start};
use serde_json::json;
use thalweg_core::partitioner::partition_for_key;

const EXPORT: &str =
    r#"{"partition":0,"offset":1,"timestamp":-1,"key":null,"value":"exported","headers":[],"topic":"old"}"#;
const DOOR: &str = r#"{"topic":"home/door","value":"open"}"#;

#[tokio::test(flavor = "multi_thread")]
async fn a_line_of_ndjson_is_stored_as_it_was_sent() {
    let (_dev, web) = start().await;
    let lines = [
        "[1]",
        DOOR,
        EXPORT,
        r#"{"key":"k","value":"short"}"#,
        r#"{"value":null}"#,
        r#"{"value":"open","timestamp":1798825001}"#,
        r#"{"partition":3,"offset":120,"value":"high"}"#,
        r#"{"error":{"code":"X","message":"","remedy":""}}"#,
    ];
    let answer = web.call("POST /topics/t/records?partition=0", &[JSON_LINES], lines.join("\n")).await;
    assert_eq!((answer.status, answer.json().get("warning")), (200, None));
    assert_eq!(web.values("").await, lines);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_array_is_not_taken_for_ndjson() {
    let (_dev, web) = start().await;
    for array in [r#"[{"a":1},{"a":2}]"#, "\u{feff}[\n  1,\n  2\n]\n"] {
        let answer = web.call("POST /topics/t/records", &[JSON_LINES], array).await;
        let error = answer.json()["error"].to_string();
        assert!(
            answer.status == 400 && error.contains("one JSON array") && error.contains("input=array"),
            "{error}"
        );
    }
    web.call("POST /topics/t/records?input=values", &[JSON_LINES], "[1,2]").await;
    assert_eq!(web.values("").await, ["[1,2]"]);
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
        json!({"key": "d", "value": "v", "timestamp": 1_798_825_001}),
        json!({"key": "d", "value": "v", "topic": "home/door"}),
        json!({"error": {"code": "X", "message": "", "remedy": ""}}),
        with_header("thalweg-delay"),
        with_header("thalweg-message-id"),
    ];
    let valid = |key: &str| json!({"key": key, "value": "v"});
    let mut wrong = Vec::new();
    for line in invalid.iter().map(ToString::to_string).chain([r#"{"cut":1"#.to_owned()]) {
        let body = format!("{}\n\n{}\n{line}\n{}", valid("a"), valid("d"), valid("d"));
        let error = web.call("POST /topics/t/records?input=json", &[], body).await.json()["error"].take();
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
    produce([EXPORT, DOOR]).args(["--input", "json"]).run().refused(&["line 2", "\"topic\""]);
}
