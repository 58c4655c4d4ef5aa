//! The meaning of JSON lines, and the line numbers in errors.

use super::{JSON_LINES, start};
use crate::harness::Api;
use serde_json::json;
use thalweg_proto::v1;
use thalweg_types::partitioner::partition_for_key;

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
async fn the_command_line_takes_an_exported_record_as_a_value_unless_asked() {
    let (dev, web) = start().await;
    let produce = |lines: [&str; 2]| dev.cli(&["produce", "t", "--partition", "0"]).input(lines.join("\n"));
    let plain = produce([EXPORT, DOOR]).run().ok();
    assert!(plain.stderr.contains("--input json"), "{}", plain.stderr);
    produce([DOOR, EXPORT]).run().ok();
    assert_eq!(web.values("").await, [EXPORT, DOOR, DOOR, EXPORT]);
    produce([EXPORT, DOOR]).args(["--input", "json"]).run().refused(&["line 2", "\"topic\""]);
}

#[tokio::test(flavor = "multi_thread")]
async fn utf_16_is_not_cut_into_lines() {
    let (_dev, web) = start().await;
    for text in ["\u{feff}one\r\ntwo\r\n", "one\ntwo\n"] {
        let body = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
        let answer = web.call("POST /topics/t/records?input=lines", &[], body).await;
        let message = answer.json()["error"]["message"].to_string();
        assert!(answer.status == 400 && message.contains("UTF-16"), "{message}");
    }
    assert_eq!(web.values("").await, [0; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_oversized_record_fails_no_record_without_a_key() {
    let large = "x".repeat(3_000);
    let body = ["a", "b", &large, "c", "d", &large, "e", "f"].join("\n");
    for query in ["", "&partition=1"] {
        let (_dev, web) = start().await;
        let answer = web.call(&format!("POST /topics/t/records?input=lines{query}"), &[], &body).await;
        let json = answer.json();
        assert_eq!((answer.status, &json["written"]), (413, &json!(6)), "{json}");
        let failed = json["failed"].as_array().unwrap().iter();
        let failed = Vec::from_iter(failed.map(|failure| json!([failure["line"], failure["records"]])));
        assert_eq!(failed, [json!([3, [2]]), json!([6, [5]])], "{json}");
        assert_eq!(web.values("").await, ["a", "b", "c", "d", "e", "f"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_without_a_key_stay_together_and_in_order_around_oversized_ones() {
    let (dev, web) = start().await;
    dev.cli(&["topic", "create", "wide", "--partitions", "16", "--config", "max.message.bytes=2000"])
        .run()
        .ok();
    let line = |index: usize| if index.is_multiple_of(3) { "x".repeat(3_000) } else { index.to_string() };
    let body = Vec::from_iter((0..24).map(line)).join("\n");
    let json = web.call("POST /topics/wide/records?input=lines", &[], body).await.json();
    let written = Vec::from_iter(json["records"].as_array().unwrap().iter().filter(|place| !place.is_null()));
    let partition = &written[0]["partition"];
    let expected = Vec::from_iter((0..16).map(|offset| json!({"partition": partition, "offset": offset})));
    assert_eq!(json!(written), json!(expected));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_oversized_record_fails_the_later_records_with_its_key() {
    let large = "x".repeat(3_000);
    let records = [
        json!({"key": "k", "value": "old"}),
        json!({"key": "k", "value": large}),
        json!({"key": "other", "value": "other"}),
        json!({"key": "k", "value": null}),
        json!({"value": "keyless"}),
    ];
    for query in ["", "&partition=1"] {
        let (dev, web) = start().await;
        let path = format!("POST /topics/t/records?input=json{query}");
        let response = web.call(&path, &[], json!(records).to_string()).await;
        let json = response.json();
        assert_eq!((response.status, &json["written"]), (413, &json!(3)), "{json}");
        let failed = Vec::from_iter(json["failed"].as_array().unwrap().iter().map(|one| &one["records"]));
        assert_eq!(json!(failed), json!([[1], [3]]), "{json}");
        assert!(json["failed"][1]["message"].to_string().contains("same key"), "{json}");

        dev.cli(&["topic", "alter", "t", "--config", "max.message.bytes=10000"]).run().ok();
        let failed = json!([records[1], records[3]]).to_string();
        assert_eq!(web.call(&path, &[], failed).await.status, 200);
        let mut values = web.values("").await;
        values.retain(|value| *value != "other" && *value != "keyless");
        assert_eq!(json!(values), json!(["old", large, null]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn with_an_id_an_oversized_record_fails_the_later_records_of_its_partition() {
    let (_dev, web) = start().await;
    let body = ["a", "b", &"x".repeat(3_000), "c"].join("\n");
    let response = web.call("POST /topics/t/records?input=lines&message_id=m", &[], body).await;
    let json = response.json();
    assert_eq!((response.status, &json["written"]), (413, &json!(2)), "{json}");
    assert_eq!(
        (&json["failed"][0]["line"], &json["failed"][1]["records"]),
        (&json!(3), &json!([3])),
        "{json}"
    );
    assert!(json["failed"][1]["message"].to_string().contains("same partition"), "{json}");
    assert_eq!(web.values("").await, ["a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn with_an_id_exported_lines_of_missing_partitions_are_no_repeats_of_others() {
    let (_dev, web) = start().await;
    let lines = [7, 0, 1].map(|partition| json!({"partition": partition, "offset": 5, "value": "equal"}));
    for _repeat in 0..2 {
        let path = "POST /topics/t/records?input=json&message_id=m";
        assert_eq!(web.call(path, &[], json!(lines).to_string()).await.status, 200);
    }
    assert_eq!(web.values("").await, ["equal"; 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_line_writes_nothing_to_a_partition_after_a_refused_record() {
    let (dev, web) = start().await;
    let oversized = json!({"key": "k", "value": "x".repeat(3_000)});
    let too_late = json!({"key": "k", "value": "v", "timestamp": 99_999_999_999_999_i64});
    let old = json!({"key": "k", "value": "old"});
    let tombstones = format!("{}\n", json!({"key": "k", "value": null})).repeat(100);
    let produce = |input: String| dev.cli(&["produce", "t", "--input", "json"]).input(input);
    // With the small size, the later records are in flight when the refusal arrives.
    for batch_size in ["256KiB", "100B"] {
        let command = produce(format!("{old}\n{oversized}\n{tombstones}")).args(["--batch-size", batch_size]);
        command.run().refused(&["line 2", "(1 records were written"]);
    }
    let command = produce(format!("{too_late}\n{tombstones}")).args(["--batch-size", "100B"]);
    command.run().refused(&["(0 records were written"]);
    assert_eq!(web.values("").await, ["old", "old"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn grpc_writes_nothing_to_a_partition_after_an_oversized_record() {
    let (dev, web) = start().await;
    let record = |value| v1::Record { key: Some("k".into()), value, ..Default::default() };
    let records = vec![record(Some("x".repeat(3_000).into())), record(None)];
    let request = v1::ProduceRequest {
        topic: "t".into(),
        payload: Some(v1::produce_request::Payload::Records(v1::RecordSet { records })),
        ..Default::default()
    };
    let error = Api::connect(&dev).await.produce(request).await.unwrap_err();
    assert!(format!("{error:?}").contains("max.message.bytes"), "{error:?}");
    assert_eq!(web.values("").await, [0; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_failed_records_of_a_write_are_not_taken_for_its_repeat() {
    let (dev, web) = start().await;
    let large = "x".repeat(3_000);
    let write = async |key: &str, body: &str| {
        web.call(
            "POST /topics/t/records?input=lines&partition=0",
            &[&format!("idempotency-key: {key}")],
            body,
        )
        .await
    };
    let failed = write("first", &format!("a\n{large}\nb")).await.json();
    assert!(failed["error"].to_string().contains("with a new key"), "{failed}");
    dev.cli(&["topic", "alter", "t", "--config", "max.message.bytes=10000"]).run().ok();
    let response = write("first", &large).await;
    assert_eq!((response.status, &response.json()["written"]), (400, &json!(0)));
    assert!(response.json()["error"]["message"].to_string().contains("already used for other records"));
    assert_eq!(write("second", &format!("{large}\nb")).await.status, 200);
    assert_eq!(web.values("").await, ["a", large.as_str(), "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_repeat_of_a_partly_failed_write_with_an_id_stores_each_record_once() {
    let (dev, web) = start().await;
    let large = "x".repeat(3_000);
    let write = async || {
        web.call("POST /topics/t/records?input=lines&message_id=m", &[], format!("a\n{large}\nb")).await
    };
    let failed = write().await.json();
    assert!(failed["error"].to_string().contains("repeat the first request"), "{failed}");
    dev.cli(&["topic", "alter", "t", "--config", "max.message.bytes=10000"]).run().ok();
    assert_eq!(write().await.status, 200);
    assert_eq!(web.values("").await, ["a", large.as_str(), "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_conditional_write_with_an_oversized_record_stores_nothing() {
    let (_dev, web) = start().await;
    let body = format!("a\n{}", "x".repeat(3_000));
    let answer = web.call("POST /topics/t/records?input=lines&partition=0&expect_offset=0", &[], body).await;
    assert_eq!((answer.status, &answer.json()["written"]), (413, &json!(0)));
    assert_eq!(web.values("").await, [0; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_in_which_all_partitions_fail_is_retriable_if_one_is() {
    let (mut dev, web) = start().await;
    dev.kill();
    dev.set_variable("THALWEG_MAX_MESSAGE_IDS", "2");
    dev.restart();
    let oversized = json!({"key": "a", "value": "x".repeat(3_000)}).to_string();
    let too_many_ids = json!({"key": "d", "value": "v"}).to_string().repeat(3);
    let answer =
        web.call("POST /topics/t/records?input=json&message_id=m", &[], oversized + &too_many_ids).await;
    let json = answer.json();
    let failed = json["failed"].as_array().unwrap().iter();
    let codes = Vec::from_iter(failed.map(|failure| failure["code"].as_str().unwrap()));
    assert_eq!((answer.status, codes), (429, vec!["MESSAGE_TOO_LARGE", "THROTTLED"]), "{json}");
}
