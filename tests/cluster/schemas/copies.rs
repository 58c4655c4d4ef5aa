//! JSON as input: decoded copies, and files as people keep them.

use super::records::start;
use super::{decoded, register};
use crate::harness::Dev;
use serde_json::{Value, json};

const EVENTS: &str =
    r#"syntax = "proto3"; package shop; message Placed { string id = 1; } message Paid { string id = 1; }"#;

fn register_protobuf(dev: &Dev, subject: &str, text: &str) {
    dev.cli(&["schema", "register", subject, "-", "--format", "protobuf"]).input(text).run().ok();
}

fn stored(dev: &Dev, topic: &str) -> Vec<u8> {
    dev.cli(&["consume", topic, "--from-beginning", "--until-end"]).run().ok().stdout
}

#[tokio::test(flavor = "multi_thread")]
async fn a_decoded_copy_keeps_the_version_and_the_message_of_each_record() {
    let (dev, api, web) = start(&[]).await;
    api.create_topic("events", 1, &[]).await;
    let settings = [("value.schema.validation", "full"), ("value.subject.name.strategy", "record")];
    api.create_topic("copy", 1, &settings).await;
    let newer = EVENTS.replace("= 1;", "= 1; int32 n = 2;");
    for (message, text) in [("shop.Paid", EVENTS), ("shop.Placed", &newer)] {
        register_protobuf(&dev, message, text);
        dev.cli(&["produce", "events", "--subject", message, "--message", message])
            .input(r#"{"id": "a"}"#)
            .run()
            .ok();
    }

    let lines = decoded(dev.cli(&["-o", "json"]), "events").text();
    let records = Value::from_iter(lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()));
    dev.cli(&["produce", "copy", "--encode", "--input", "json"])
        .input(&*format!("{lines}{records:#}"))
        .run()
        .ok();
    let answer = web.call("POST /topics/copy/records?encode&input=json", &[], &lines).await;
    assert_eq!(answer.status, 200);
    assert_eq!(stored(&dev, "copy"), stored(&dev, "events").repeat(3));

    let convert = |topic: &str, flags: &[&str]| {
        dev.cli(&["produce", topic, "--subject", "shop.Placed", "--input", "json"])
            .args(flags)
            .input(&*lines)
            .run()
    };
    convert("t", &[]).refused(&["line 1", "does not have", "--schema-version"]);
    convert("copy", &["--schema-version", "1"]).refused(&["not in subject \"shop.Paid\""]);
    convert("t", &["--schema-version", "1"]).ok();
    let first = web.call("GET /topics/t/records?decode&max_records=1", &[], "").await.json();
    assert_eq!(first["value"], json!({"id": "a", "n": 0}));
    assert_eq!(first["value_message"], "shop.Paid");
}

#[tokio::test(flavor = "multi_thread")]
async fn input_can_be_formatted_be_an_array_and_have_any_line_end() {
    let (dev, api, web) = start(&[]).await;
    let produce = |topic: &str, flags: &[&str], input: &str| {
        dev.cli(&["produce", topic, "--encode"]).args(flags).input(input).run()
    };
    produce("t", &[], "\u{feff}{\r\n \"id\": 1\r\n}\r{\"id\": 2}\r[\n{\"id\": 3},\n{\"id\": 4}\n]").ok();
    produce("t", &[], "[\r{\"id\": 5},\r{\"di\":\r6}]").refused(&["line 3", "field di"]);
    produce("t", &[], "[{\"id\": 5").refused(&["ends inside an array"]);
    assert_eq!(web.values("decode").await, [1, 2, 3, 4].map(|id| json!({"id": id, "note": ""})));

    api.create_topic("days", 1, &[]).await;
    register(
        dev.cli(&[]),
        "days-value",
        r#"{"type": "array", "items": {"type": "int", "logicalType": "date"}}"#,
    );
    produce("days", &[], "[1,\n\"1970-01-03\"]").ok();
    produce("days", &["--input", "array"], "[[3], []]").ok();
    assert_eq!(decoded(dev.cli(&[]), "days").text(), "[1,2]\n[3]\n[]\n");
    let days = json!(["1970-01-02", "1970-01-03"]);
    let printed =
        dev.cli(&["consume", "days", "--from-beginning", "--max-records", "1", "--iso-times"]).run().ok();
    assert_eq!(printed.text().trim(), days.to_string());
    assert_eq!(
        web.call("GET /topics/days/records?iso_times&max_records=1", &[], "").await.json()["value"],
        days
    );

    api.create_topic("files", 1, &[]).await;
    register(dev.cli(&[]), "files-value", r#""bytes""#);
    let base64 = r#""dGVzdA==""#;
    produce("files", &[], base64).refused(&["--avro-base64"]);
    produce("files", &["--avro-base64"], base64).ok();
    assert_eq!(web.call("POST /topics/files/records?encode", &[], base64).await.status, 400);
    assert_eq!(web.call("POST /topics/files/records?encode&avro_base64", &[], base64).await.status, 200);
    assert_eq!(decoded(dev.cli(&[]), "files").text(), format!("{base64}\n").repeat(2));

    api.create_topic("log", 1, &[]).await;
    register(dev.cli(&[]), "log-value", r#""string""#);
    let undecoded = r#"{"value": "bytes", "value_problem": "why"}"#;
    produce("log", &["--input", "json"], undecoded).refused(&["has not decoded"]);
    assert_eq!(web.call("POST /topics/log/records?encode&input=json", &[], undecoded).await.status, 400);
    produce("log", &[], "[info] a {\r\nb\r\n").ok();
    assert_eq!(decoded(dev.cli(&[]), "log").text(), "\"[info] a {\"\n\"b\"\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_is_recognised_although_a_newer_schema_encodes_it() {
    let (dev, api, web) = start(&[]).await;
    api.create_topic("events", 1, &[]).await;
    let first = r#"syntax = "proto3"; message Paid { string id = 1; }"#;
    let lines = "{\"id\": \"a\"}\n{\"id\": \"b\"}\n";
    for schema in [first, &first.replace("= 1;", "= 1; int32 n = 2;")] {
        register_protobuf(&dev, "events-value", schema);
        dev.cli(&["produce", "events", "--encode", "--message-id", "file"]).input(lines).run().ok();
        let request = "POST /topics/events/records?encode&input=lines&message_id=request";
        assert_eq!(web.call(request, &[], lines).await.status, 200);
    }

    // After a version that the records do not fit, a repeat needs the earlier one.
    register_protobuf(&dev, "events-value", &first.replace("string id = 1;", "int32 n = 2;"));
    let import = ["produce", "events", "--encode", "--message-id", "file", "--schema-version", "1"];
    dev.cli(&import[..5]).input(lines).run().refused(&["may be stored already", "--schema-version"]);
    dev.cli(&import).input(lines).run().ok();
    let request = "POST /topics/events/records?encode&input=lines&message_id=request";
    assert_eq!(web.call(request, &[], lines).await.status, 400);
    assert_eq!(web.call(&format!("{request}&schema_version=1"), &[], lines).await.status, 200);
    assert_eq!(decoded(dev.cli(&[]), "events").text().lines().count(), 4);
}
