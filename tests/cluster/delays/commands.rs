//! Delayed records through the command line and HTTP, and what happens when their topic changes.

use super::{delivered, json_lines, now_ms, texts, waiting};
use crate::harness::Dev;
use crate::http::Web;
use crate::schemas::{numbered, register};
use serde_json::{Value, json};

pub(super) fn header(record: &Value, name: &str) -> String {
    let found = record["headers"].as_array().unwrap().iter().find(|header| header["key"] == name);
    found.unwrap()["value"].as_str().unwrap().to_owned()
}

#[test]
fn records_wait_across_a_kill_and_come_in_the_order_of_their_times() {
    let mut dev = Dev::start();
    dev.cli(&[
        "topic",
        "create",
        "t",
        "--partitions",
        "1",
        "--config",
        "message.timestamp.type=LogAppendTime",
    ])
    .run()
    .ok();
    assert_eq!(waiting(dev.cli(&[]), "t"), [0; 0]);
    dev.cli(&["produce", "t", "--delay", "366d", "--delay-id", "far", "--key", "k", "-H", "a=b"])
        .input("year\n")
        .run()
        .ok();
    let ids = texts(&json_lines(dev.cli(&["produce", "t", "--delay", "1h"]).input("x\ny\nz\n")), "delay_id");
    dev.cli(&["produce", "t", "--delay", "1h", "--delay-id", "pair"]).input("p\nq\n").run().ok();
    assert_eq!(texts(&waiting(dev.cli(&[]), "t"), "value"), ["x", "y", "z", "p", "q", "year"]);
    assert_eq!(texts(&json_lines(dev.cli(&["delayed", "list", "t", "--id", &ids[2]])), "value"), ["z"]);
    assert_eq!(dev.cli(&["delayed", "cancel", "t", &ids[1], "pair"]).run().ok().text(), "cancelled: 3\n");
    let at = now_ms() + 1_500;
    for (time, lines) in [(at + 1, "c\n"), (at, "a\n"), (at, "b\n")] {
        dev.cli(&["produce", "t", "--deliver-at", &time.to_string(), "--compression", "zstd"])
            .input(lines)
            .run()
            .ok();
    }
    // On a slow machine, the first record may be delivered before the others are written.
    let were_waiting = now_ms() < at;
    dev.kill();
    dev.restart();
    let records = delivered(|args| dev.cli(args), "t", 3);
    let values = texts(&records, "value");
    assert!(
        values == ["a", "b", "c"]
            || (!were_waiting && (values == ["c", "a", "b"] || values == ["a", "c", "b"])),
        "{values:?}"
    );
    assert_eq!(records[0]["offset"], 0);
    for record in &records {
        assert!(
            record["timestamp"].as_i64().unwrap() >= header(record, "thalweg-due-ms").parse().unwrap(),
            "{record}"
        );
    }
    let left = waiting(dev.cli(&[]), "t");
    assert_eq!(texts(&left, "delay_id"), [&ids[0], &ids[2], "far"]);
    assert_eq!((&left[2]["key"], header(&left[2], "a")), (&json!("k"), "b".to_owned()));
    dev.cli(&["delayed", "cancel", "t", "pair"]).run().refused(&["no record waits"]);

    dev.cli(&["produce", "t", "--delay", "367d"]).input("x\n").run().refused(&["366 days"]);
    dev.cli(&["produce", "t", "--deliver-at", "1900000000"]).input("x\n").run().usage_error(&["not seconds"]);
    dev.cli(&["produce", "t", "--delay", "1s", "--acks", "0"]).input("x\n").run().refused(&["needs acks"]);
    dev.cli(&["produce", "t", "--delay-id", "a"]).run().usage_error(&["--delay"]);
    dev.cli(&["delayed", "cancel", "t"]).run().usage_error(&["--all"]);
    for command in [&["list", "u"][..], &["describe", "u"], &["cancel", "u", "a"]] {
        dev.cli(&["delayed"]).args(command).run().refused(&["\"u\""]);
    }
    dev.cli(&["produce", "__delayed", "--key", "k", "--delay", "1s"])
        .input("x\n")
        .run()
        .refused(&["internal"]);
    dev.cli(&["topic", "alter", "__delayed", "--config", "cleanup.policy=delete"])
        .run()
        .refused(&["could lose delayed records"]);
}

#[test]
#[ignore = "slow"]
fn the_checks_of_a_topic_apply_at_the_write_and_its_deletion_leaves_a_trace() {
    let dev = Dev::start();
    let alter = |setting: &str| dev.cli(&["topic", "alter", "t", "--config", setting]).run().ok();
    let write = |delay: &str, lines: &str| dev.cli(&["produce", "t", "--delay", delay]).input(lines).run();
    dev.cli(&[
        "topic",
        "create",
        "t",
        "--partitions",
        "1",
        "--config",
        "delay.max.records=12",
        "--config",
        "delay.max.rate=10",
    ])
    .run()
    .ok();
    register(dev.cli(&[]), "t-value", &numbered(1));
    write("1d", "stays\n").ok();
    write("1d", &"x\n".repeat(12)).refused(&["delay.max.records is 12", "DELAY_LIMIT_REACHED"]);
    let (begun, large) = (now_ms(), "x".repeat(2_000) + "\n");
    write("500ms", &large.repeat(10)).ok();
    for (setting, refusal) in [
        ("delay.max.bytes=100", "delay.max.bytes is 100"),
        ("max.message.bytes=1000", "MESSAGE_TOO_LARGE"),
        ("value.schema.validation=id", "--encode"),
    ] {
        alter(setting);
        write("1s", &large).refused(&[refusal]);
    }
    alter("cleanup.policy=compact");
    assert_eq!(delivered(|args| dev.cli(args), "t", 1).len(), 10);
    assert!(now_ms() - begun >= 1_400, "ten records a second were allowed");

    dev.cli(&["topic", "delete", "t"]).run().ok();
    assert_eq!(texts(&waiting(dev.cli(&[]), "t"), "value"), ["stays"]);
    dev.cli(&["topic", "create", "t", "--partitions", "1"]).run().ok();
    write("1d", "new\n").ok();
    let counts = &json_lines(dev.cli(&["delayed", "describe"]))[0][0];
    assert_eq!([&counts["records"], &counts["undeliverable_records"]], [2, 1]);
    assert_eq!(dev.cli(&["delayed", "cancel", "t", "--undeliverable"]).run().ok().text(), "cancelled: 1\n");
    assert_eq!(texts(&waiting(dev.cli(&[]), "t"), "value"), ["new"]);
}

#[test]
fn the_repeat_of_a_cancelled_write_is_told_to_use_another_id() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t", "--partitions", "1"]).run().ok();
    let write = |id: &str| {
        dev.cli(&["produce", "t", "--delay", "1h", "--delay-id", "r", "--message-id", id]).input("x\n").run()
    };
    write("first").ok();
    dev.cli(&["delayed", "cancel", "t", "r"]).run().ok();
    write("first").refused(&["cancelled or replaced", "another --message-id"]);
    write("second").ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn http_delays_lists_and_cancels() {
    let web = Web::free();
    let dev = Dev::start_with_variables(vec![("THALWEG_HTTP_LISTEN", web.0.clone())]);
    web.call("PUT /topics/t?partitions=5", &[], "").await;
    let lines = String::from_iter((0..30).map(|n| format!("{{\"key\":\"k{n}\",\"value\":\"{n}\"}}\n")));
    let written = web.call("POST /topics/t/records?input=json&delay=10m", &[], lines).await.json();
    let ids = texts(written["records"].as_array().unwrap(), "delay_id");
    let (mut listed, mut token) = (Vec::new(), json!(""));
    while let Some(text) = token.as_str() {
        let mut page =
            web.call(&format!("GET /topics/t/delayed?limit=7&page_token={text}"), &[], "").await.json();
        assert_eq!(page["records"], 30);
        listed.append(page["next"].as_array_mut().unwrap());
        token = page["next_page_token"].take();
    }
    assert!(listed.len() == 30 && listed.is_sorted_by_key(|one| one["due_ms"].as_i64()));
    assert!(
        listed
            .iter()
            .all(|one| one["delay_id"] == ids[one["value"].as_str().unwrap().parse::<usize>().unwrap()])
    );
    let cancel =
        async |query: &str| web.call(&format!("DELETE /topics/t/delayed?{query}"), &[], "").await.json();
    assert_eq!(
        cancel(&format!("id={}&id={}", ids[3], ids[4])).await,
        json!({"cancelled": 2, "too_late": 0, "missing_ids": []})
    );
    assert_eq!(cancel("all").await["cancelled"], 28);

    let past = web
        .call("POST /topics/t/records?deliver_at=2020-01-01T00:00:00Z&delay_id=a+b&partition=2", &[], "old")
        .await;
    assert_eq!(past.json()["records"], json!([{"partition": 2, "delay_id": "a b"}]));
    assert_eq!(header(&delivered(|args| dev.cli(args), "t", 0)[0], "thalweg-delay-id"), "a b");
    for (line, status) in [
        ("POST /topics/t/records?delay=10", 400),
        ("POST /topics/t/records?delay=2y", 400),
        ("POST /topics/t/records?delay=400d", 400),
        ("POST /topics/t/records?delay_id=a", 400),
        ("POST /topics/t/records?delay=1s&header=thalweg-delay:1h", 400),
        ("POST /topics/t/records?delay=1s&partition=0&expect_offset=0", 400),
        ("POST /topics/t/records?delay=1s&partition=9", 404),
        ("POST /topics/u/records?delay=1s", 404),
        ("GET /topics/u/delayed", 404),
        ("GET /topics/t/delayed?page_token=x", 400),
        ("DELETE /topics/t/delayed", 400),
    ] {
        assert_eq!(web.call(line, &[], "x").await.status, status, "{line}");
    }
}
