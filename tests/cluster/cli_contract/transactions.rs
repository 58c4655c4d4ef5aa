//! `thalweg transaction`, and transactions of `produce` and `consume`.

use crate::harness::{Cli, Dev, RunningCommand, eventually};
use rustix::process::Signal;
use serde_json::Value;
use thalweg_types::batch::{BatchBuilder, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_types::{ProducerEpoch, ProducerId, Sequence, Timestamp};

const OPEN: &str = r#"{"partition":0,"offset":"#;

/// What readers of committed records get when the open transactions have ended.
fn committed(dev: &Dev, topic: &str) -> String {
    dev.cli(&["consume", topic, "--until-end"]).run().ok().text()
}

/// What readers of committed records get while a transaction is open.
fn committed_so_far(dev: &Dev, topic: &str) -> String {
    let read = dev.cli(&["consume", topic, "--from-beginning", "--timeout-ms", "1000"]).run().ok();
    assert!(read.stderr.contains("an open transaction holds back the records"), "{}", read.stderr);
    read.text()
}

fn json(dev: &Dev, args: &[&str]) -> Value {
    serde_json::from_str(&dev.cli(args).args(["-o", "json"]).run().ok().text()).unwrap()
}

/// Waits until the topic has no open transaction. Markers are written after a commit or abort is answered.
#[track_caller]
fn await_markers(dev: &Dev, topic: &str) {
    eventually("all transactions have their markers", || {
        (json(dev, &["transaction", "list", "--topic", topic]) == Value::Array(Vec::new())).then_some(())
    });
}

#[test]
fn the_input_counts_when_it_is_committed() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t"]).run().ok();
    let whole =
        dev.cli(&["produce", "t", "--transactional-id", "a", "-o", "json"]).input("1\n2\n3\n").run().ok();
    let lines: Vec<String> = whole.text().lines().map(str::to_owned).collect();
    assert_eq!(lines.len(), 4, "{lines:?}");
    assert_eq!(lines[3], r#"{"transaction":"committed","records":3}"#);
    let args = ["produce", "t", "--transactional-id", "a", "--transaction-records", "2", "-o", "json"];
    let parts = dev.cli(&args).input("4\n5\n6\n").run().ok().text();
    assert_eq!(parts.matches("committed").count(), 2, "{parts}");
    assert_eq!(committed(&dev, "t"), "1\n2\n3\n4\n5\n6\n");
    // A line that is too long aborts the transaction of the lines before it.
    let long = format!("7\n{}\n", "x".repeat(5_000));
    let args = ["produce", "t", "--transactional-id", "a", "--max-request-size", "1000B"];
    dev.cli(&args).input(long).run().refused(&["line 2", "committed before it: 0 records"]);
    await_markers(&dev, "t");
    assert_eq!(committed(&dev, "t"), "1\n2\n3\n4\n5\n6\n");
    let all = dev.cli(&["consume", "t", "--until-end", "--isolation", "read_uncommitted"]).run().ok().text();
    assert!(all.starts_with("1\n2\n3\n4\n5\n6\n"), "{all}");
}

#[test]
fn an_open_transaction_is_listed_and_can_be_aborted() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t", "--partitions", "2"]).run().ok();
    let bootstrap = dev.addr().to_string();
    let args = [
        "produce",
        "t",
        "--partition",
        "1",
        "--transactional-id",
        "a",
        "-o",
        "json",
        "--bootstrap",
        &bootstrap,
    ];
    let mut producer = RunningCommand::start(&args);
    producer.write(b"open\n");
    assert!(String::from_utf8(producer.line()).unwrap().starts_with(r#"{"partition":1,"offset":0"#));
    assert_eq!(committed_so_far(&dev, "t"), "");

    let listed = json(&dev, &["transaction", "list", "--state", "ongoing"]);
    assert_eq!((&listed[0]["id"], listed.as_array().map(Vec::len)), (&Value::from("a"), Some(1)), "{listed}");
    assert_eq!(json(&dev, &["transaction", "list", "--open-for", "1h"]), Value::Array(Vec::new()));
    let described = json(&dev, &["transaction", "describe", "a"]);
    assert_eq!(
        described["partitions"],
        serde_json::json!([{"topic": "t", "partitions": [1]}]),
        "{described}"
    );
    let text =
        dev.cli(&["txn", "describe", "a", "none"]).run().refused(&["hint: ", "thalweg transaction list"]);
    assert!(text.text().contains("State: ongoing"), "{}", text.text());
    let long = json(&dev, &["transaction", "list", "--topic", "t", "--open-for", "1h"]);
    assert_eq!(long, Value::Array(Vec::new()));
    dev.cli(&["transaction", "list", "--topic", "t:9"]).run().refused(&["topic t has no partition 9"]);
    let open = json(&dev, &["transaction", "list", "--topic", "t"]);
    assert_eq!((&open[0]["id"], &open[0]["hangs"]), (&Value::from("a"), &Value::from(false)), "{open}");
    assert_eq!(
        (&open[0]["partition"], &open[0]["first_offset"]),
        (&Value::from(1), &Value::from(0)),
        "{open}"
    );
    assert_eq!(json(&dev, &["transaction", "list", "--topic", "t:0"]), Value::Array(Vec::new()));

    // It does not hang, so it cannot be aborted in one partition.
    let producer_id = open[0]["producer_id"].to_string();
    let args =
        ["transaction", "abort", "--partition", "t:1", "--producer-id", &producer_id, "--first-offset", "0"];
    dev.cli(&args).run().refused(&["belongs to a", "hint: ", "thalweg transaction abort a"]);

    // An id without a transaction does not keep the others from being aborted.
    let aborted = dev.cli(&["transaction", "abort", "none", "a"]).run().refused(&["(none)", "hint: "]);
    assert_eq!(aborted.text(), "aborted the transaction of a\n");
    dev.cli(&["transaction", "abort", "a"]).run().ok();
    dev.cli(&["produce", "t", "--partition", "0", "--transactional-id", "b"]).input("").run().ok();
    dev.cli(&["transaction", "abort", "b"]).run().refused(&["hint: ", "thalweg transaction describe b"]);
    producer.write(b"late\n");
    producer.close_stdin();
    assert_eq!(producer.wait().code(), Some(1));
    let error = producer.stderr_text();
    assert!(error.contains("aborted") && error.contains("hint: run the command again"), "{error}");
    await_markers(&dev, "t");
    assert_eq!(committed(&dev, "t"), "");
}

#[test]
#[ignore = "slow"]
fn a_transaction_that_no_coordinator_knows_is_aborted_in_its_partition() {
    let mut dev = Dev::start();
    dev.cli(&["topic", "create", "t", "--partitions", "1"]).run().ok();
    dev.cli(&["produce", "t"]).input("before\n").run().ok();
    // The server cannot cause such a transaction, so its batch is written to the log directly.
    dev.kill();
    let path = dev.data_dir().join("logs/t-0/00000000000000000000.log");
    let log = std::fs::read(&path).unwrap();
    let mut builder = BatchBuilder::new(Compression::None, 100);
    builder.append(Timestamp(1_700_000_000_000), None, Some(b"hangs"), &[]);
    let batch = builder.finish(ProducerStamp {
        producer_id: ProducerId(777_777),
        producer_epoch: ProducerEpoch(0),
        base_sequence: Sequence(0),
        transactional: true,
    });
    // The offset and the leader epoch are not part of the checksum.
    let batch = [&1_i64.to_be_bytes(), &batch[8..12], &log[12..16], &batch[16..]].concat();
    std::fs::write(&path, [log, batch].concat()).unwrap();
    dev.restart();
    dev.cli(&["produce", "t", "--transactional-id", "a"]).input("after\n").run().ok();
    assert_eq!(committed_so_far(&dev, "t"), "before\n");

    let abort = "transaction abort --partition t:0 --producer-id 777777 --first-offset 1";
    let listed = dev.cli(&["transaction", "list", "--topic", "t"]).run().ok().text();
    assert!(listed.contains("transaction resolve --producer-id 777777 --producer-epoch 0"), "{listed}");
    let abort: Vec<&str> = abort.split(' ').collect();
    dev.cli(&abort).run().ok();
    eventually("readers get the later records", || (committed(&dev, "t") == "before\nafter\n").then_some(()));
    dev.cli(&abort).run().refused(&["hint: "]);

    dev.stop();
    let dump = |path: &std::path::Path| {
        Cli::new(&["log", "dump", "--records", path.to_str().unwrap()]).run().ok().text()
    };
    let records = dump(&path);
    assert!(records.contains("endTxnMarker: COMMIT") && records.contains("endTxnMarker: ABORT"), "{records}");
    let aborted = dump(&path.with_extension("txnindex"));
    assert!(aborted.contains("producerId: 777777 firstOffset: 1 lastOffset: "), "{aborted}");
}

#[test]
#[ignore = "slow"]
fn a_transaction_is_committed_after_its_time_while_the_input_waits() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t"]).run().ok();
    let bootstrap = dev.addr().to_string();
    let args =
        ["produce", "t", "--transactional-id", "a", "--transaction-ms", "50", "--bootstrap", &bootstrap];
    let mut producer = RunningCommand::start(&args);
    producer.write(b"x\n");
    eventually("the record is committed", || (committed(&dev, "t") == "x\n").then_some(()));
    assert!(producer.is_running());
}

#[test]
#[ignore = "slow"]
fn a_transaction_is_committed_after_its_time_while_the_input_is_ready() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t"]).run().ok();
    // With 0 ms, the time is over after each record, on a machine of any speed.
    let args = ["produce", "t", "--transactional-id", "a", "--transaction-ms", "0", "-o", "json"];
    let text = dev.cli(&args).input("1\n2\n3\n").run().ok().text();
    assert_eq!(text.matches(r#"{"transaction":"committed","records":1}"#).count(), 3, "{text}");
}

#[test]
fn a_command_whose_output_is_closed_reports_the_abort() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t"]).run().ok();
    let bootstrap = dev.addr().to_string();
    let args = ["produce", "t", "--transactional-id", "a", "-o", "json", "--bootstrap", &bootstrap];
    let mut producer = RunningCommand::start(&args);
    producer.close_stdout();
    eventually("the command stops reading", || (!producer.write(b"x\n")).then_some(()));
    assert_eq!(producer.wait().code(), Some(1));
    let told = producer.stderr_text();
    assert!(told.contains("the transaction is aborted, because standard output"), "{told}");
    assert_eq!(json(&dev, &["transaction", "list", "--state", "ongoing"]), Value::Array(Vec::new()));
    await_markers(&dev, "t");
    assert_eq!(committed(&dev, "t"), "");
}

/// An open transaction would hold back readers until its timeout.
#[test]
fn a_stopped_command_ends_its_transaction() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t"]).run().ok();
    let bootstrap = dev.addr().to_string();
    let stopped = |flags: &[&str]| {
        let args = ["produce", "t", "--transactional-id", "a", "-o", "json", "--bootstrap", &bootstrap];
        let mut producer = RunningCommand::start(&[&args[..], flags].concat());
        producer.write(b"x\n");
        assert!(String::from_utf8(producer.line()).unwrap().starts_with(r#"{"partition":0"#));
        producer.signal(Signal::INT);
        (producer.wait().code(), producer.stderr_text())
    };
    let (code, told) = stopped(&[]);
    assert!(code == Some(1) && told.contains("the transaction is aborted"), "{told}");
    assert_eq!(json(&dev, &["transaction", "list", "--state", "ongoing"]), Value::Array(Vec::new()));
    await_markers(&dev, "t");
    assert_eq!(committed(&dev, "t"), "");
    // With several transactions, what was read counts.
    assert_eq!(stopped(&["--transaction-ms", "60000"]).0, Some(0));
    assert_eq!(committed(&dev, "t"), "x\n");
}

#[test]
fn a_second_command_with_the_same_id_replaces_the_first() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t"]).run().ok();
    let bootstrap = dev.addr().to_string();
    let args = ["produce", "t", "--transactional-id", "a", "-o", "json", "--bootstrap", &bootstrap];
    let mut first = RunningCommand::start(&args);
    first.write(b"old\n");
    assert!(String::from_utf8(first.line()).unwrap().starts_with(OPEN));
    dev.cli(&["produce", "t", "--transactional-id", "a"]).input("new\n").run().ok();
    first.close_stdin();
    assert_eq!(first.wait().code(), Some(1));
    assert!(first.stderr_text().contains("taken over the transactional id a"));
    assert_eq!(committed(&dev, "t"), "new\n");
}

#[test]
#[ignore = "slow"]
fn commands_say_what_an_open_transaction_changes() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t"]).run().ok();
    dev.cli(&["produce", "t"]).input("before\n").run().ok();
    let told = |line: &str| dev.cli(&line.split(' ').collect::<Vec<_>>()).run().ok().stderr;
    let read = "consume t --from-beginning --timeout-ms 200";
    assert!(!told(read).contains("transaction"));
    let bootstrap = dev.addr().to_string();
    let args = ["produce", "t", "--transactional-id", "a", "-o", "json", "--bootstrap", &bootstrap];
    let mut producer = RunningCommand::start(&args);
    producer.write(b"open\n");
    assert!(String::from_utf8(producer.line()).unwrap().starts_with(OPEN));
    let held_back = "an open transaction holds back the records from offset 1 in t-0";
    for (line, words) in [
        (read, held_back),
        ("group reset-offsets g --topic t --to-latest", "begins at offset 1 in t-0; the new offset is there"),
        ("group reset-offsets g --topic t --to-offset 2", "from offset 2, the group misses a part of it"),
    ] {
        let told = told(line);
        assert!(told.contains(words), "{line}: {told}");
    }
}

#[test]
#[ignore = "slow"]
fn a_member_that_stops_at_the_last_record_leaves_no_lag() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t"]).run().ok();
    dev.cli(&["produce", "t"]).input("last\n").run().ok();
    let bootstrap = dev.addr().to_string();
    let args = ["produce", "t", "--transactional-id", "a", "-o", "json", "--bootstrap", &bootstrap];
    let mut producer = RunningCommand::start(&args);
    // The aborted transaction is longer than one read.
    for _ in 0..4 {
        producer.write(format!("{}\n", "x".repeat(600_000)).as_bytes());
        assert!(String::from_utf8(producer.line()).unwrap().starts_with(OPEN));
    }
    producer.signal(Signal::INT);
    assert_eq!(producer.wait().code(), Some(1));
    await_markers(&dev, "t");
    // The command passes aborted records only for a limited time, so a slow machine may need another group.
    let mut groups = (0..).map(|number| format!("g{number}"));
    eventually("a group has no lag", || {
        let group = groups.next()?;
        let args = ["consume", "t", "--group", &group, "--from-beginning", "--isolation", "read_committed"];
        assert_eq!(dev.cli(&args).args(["--max-records", "1"]).run().ok().text(), "last\n");
        (json(&dev, &["group", "describe", &group])["lag"] == 0).then_some(())
    });
}

#[test]
fn wrong_usage_is_refused() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t"]).run().ok();
    let produce = |args: &[&str]| dev.cli(&["produce", "t"]).args(args).input("x\n").run();
    produce(&["--transaction-records", "2"]).usage_error(&["--transactional-id"]);
    produce(&["--transactional-id", "a", "--acks", "1"]).usage_error(&["acks"]);
    produce(&["--transactional-id", "a", "--transaction-timeout-ms", "0"]).usage_error(&["timeout"]);
    produce(&["--transactional-id", "a", "--transaction-timeout-ms", "24h"])
        .refused(&["900000 ms", "--transaction-timeout-ms"]);
    dev.cli(&["transaction", "abort"]).run().usage_error(&["ID"]);
    dev.cli(&["transaction", "abort", "--partition", "t:0"]).run().usage_error(&["--producer-id"]);
    let args = ["transaction", "abort", "--partition", "t:0", "--producer-id", "7", "--first-offset", "0"];
    dev.cli(&args).run().refused(&["hint: ", "thalweg transaction list --topic t"]);
    dev.cli(&["consume", "t", "--isolation", "dirty"]).run().usage_error(&["read_committed"]);
}
