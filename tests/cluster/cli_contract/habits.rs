//! What users of `rpk`, `kcat` and `nats` type by habit. docs/getting-started/from-other-tools.md lists the equivalents.

use crate::harness::Dev;
use serde_json::Value;
use std::net::TcpListener;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

fn lines(text: &str) -> Vec<&str> {
    text.lines().collect()
}

fn json_lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn topic_settings_have_units_and_commands_take_several_topics() {
    let dev = Dev::start();
    let create =
        ["topic", "create", "a", "b", "--config", "retention.ms=7d", "--config", "segment.bytes=1GB"];
    let created = dev.cli(&create).run().ok().text();
    assert!(created.contains("created topic a with 1 partition"), "{created}");
    assert!(created.contains("retention.ms=604800000 (7d)"), "{created}");
    assert!(created.contains("segment.bytes=1000000000"), "{created}");
    let altered = dev.cli(&["topic", "alter", "b", "--config", "retention.ms=90m"]).run().ok().text();
    assert!(altered.contains("retention.ms=5400000 (90m)"), "{altered}");
    dev.cli(&["topic", "create", "c", "--config", "retention.ms=7 months"])
        .run()
        .refused(&["retention.ms", "7d"]);
    assert_eq!(
        dev.cli(&["topic", "delete", "a", "b"]).run().ok().text(),
        "deleted topic a\ndeleted topic b\n"
    );
}

#[test]
fn keys_null_values_and_separators_are_written() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t"]).run().ok();
    dev.cli(&["produce", "t", "--key", "user:1"]).input("hello\n").run().ok();
    dev.cli(&["produce", "t", "-k", "user:1", "--null-value"]).run().ok();
    dev.cli(&["produce", "t", "--key-separator", r"\t"]).input("k\tv\n").run().ok();
    let read = dev.cli(&["consume", "t", "--from-beginning", "-e", "-o", "json"]).run().ok().text();
    let written: Vec<_> =
        json_lines(&read).iter().map(|record| (record["key"].clone(), record["value"].clone())).collect();
    let text = |text: &str| Value::from(text);
    assert_eq!(
        written,
        [(text("user:1"), text("hello")), (text("user:1"), Value::Null), (text("k"), text("v"))]
    );
}

#[test]
fn the_last_records_are_printed_and_the_command_stops_at_the_end() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "events.a", "events.b", "other"]).run().ok();
    let many: String = (0..100).map(|n| format!("{n}\n")).collect();
    dev.cli(&["produce", "events.a"]).input(many).run().ok();
    dev.cli(&["produce", "events.b"]).input("b\n").run().ok();
    dev.cli(&["produce", "other"]).input("other\n").run().ok();
    let tail = dev.cli(&["consume", "events.a", "--tail", "3", "--until-end"]).run().ok().text();
    assert_eq!(lines(&tail), ["97", "98", "99"]);
    let all = dev.cli(&["consume", "events.b", "--tail", "1000", "--until-end"]).run().ok().text();
    assert_eq!(lines(&all), ["b"]);
    let pattern = ["consume", "--pattern", r"events\..*", "--tail", "1", "--until-end"];
    let mut found = dev.cli(&pattern).run().ok().text().lines().map(str::to_owned).collect::<Vec<_>>();
    found.sort();
    assert_eq!(found, ["99", "b"]);
    // The ends of transactions take offsets, but they are not records.
    dev.cli(&["topic", "create", "events.c"]).run().ok();
    for record in ["x", "y", "z"] {
        dev.cli(&["produce", "events.c", "--transactional-id", "t"]).input(record).run().ok();
    }
    let tail = dev.cli(&["consume", "events.c", "--tail", "2", "--until-end"]).run().ok().text();
    assert_eq!(lines(&tail), ["y", "z"]);
    // A new topic is empty: there is nothing to wait for.
    dev.cli(&["topic", "create", "empty"]).run().ok();
    assert_eq!(dev.cli(&["consume", "empty", "--from-beginning", "-e"]).run().ok().text(), "");
}

#[test]
#[ignore = "slow"]
fn a_script_can_require_a_number_of_records() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t"]).run().ok();
    dev.cli(&["produce", "t"]).input("1\n2\n3\n").run().ok();
    let consume = ["consume", "t", "--from-beginning", "--max-records", "5", "--timeout-ms", "5000"];
    assert_eq!(dev.cli(&consume).run().ok().text(), "1\n2\n3\n");
    let strict = dev.cli(&consume).args(["--min-records", "5"]).run();
    assert_eq!((strict.code, strict.text()), (1, "1\n2\n3\n".to_owned()));
    assert!(strict.stderr.contains("3 records were printed, not 5"), "{}", strict.stderr);
}

#[test]
fn consume_ends_when_its_reader_has_enough() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t"]).run().ok();
    dev.cli(&["produce", "t"]).input("1\n2\n").run().ok();
    let (reader, writer) = std::io::pipe().unwrap();
    let program = crate::harness::program_under_test();
    let mut command = Command::new(program);
    command.args(["consume", "t", "--from-beginning", "--bootstrap", &dev.addr().to_string()]);
    let mut consume = command.stdout(writer).stderr(Stdio::null()).spawn().unwrap();
    drop(command);
    let mut head = Command::new("head").arg("-2").stdin(reader).stdout(Stdio::piped()).spawn().unwrap();
    head.wait().unwrap();
    // No further record arrives.
    let deadline = Instant::now() + Duration::from_secs(60);
    while consume.try_wait().unwrap().is_none() {
        if Instant::now() > deadline {
            consume.kill().unwrap();
            panic!("consume waits although nobody reads its output");
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn records_are_trimmed_described_and_copied() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "source", "--partitions", "2", "--config", "retention.ms=1d"]).run().ok();
    dev.cli(&["produce", "source", "--partition", "0"]).input("1\n2\n3\n").run().ok();
    dev.cli(&["produce", "source", "--partition", "1", "--header", "h=x"]).input("4\n").run().ok();
    let trimmed =
        dev.cli(&["topic", "trim", "source", "--partition", "0", "--offset", "1"]).run().ok().text();
    assert_eq!(trimmed, "source-0 begins at offset 1\n");
    let described = dev.cli(&["topic", "describe", "source"]).run().ok().text();
    assert!(described.contains("Offsets: 1-3") && described.contains("Offsets: 0-1"), "{described}");
    assert!(described.contains("Bytes: "), "{described}");

    let copied = dev.cli(&["topic", "copy", "source", "target"]).run().ok().text();
    assert_eq!(copied, "copied 3 records from source to target\n");
    let records = |topic: &str| {
        let read = dev.cli(&["consume", topic, "--from-beginning", "-e", "-o", "json"]).run().ok().text();
        let mut found = json_lines(&read);
        for record in &mut found {
            let fields = record.as_object_mut().unwrap();
            fields.remove("topic");
            fields.remove("offset");
        }
        found.sort_by_key(|record| record["value"].to_string());
        found
    };
    assert_eq!(records("target"), records("source"), "values, headers, timestamps and partitions");
    let settings = dev.cli(&["topic", "describe", "target"]).run().ok().text();
    assert!(settings.contains("retention.ms=86400000"), "{settings}");

    // To another cluster.
    let other = Dev::start();
    let address = other.addr().to_string();
    dev.cli(&["topic", "copy", "source", "source", "--to-bootstrap", &address]).run().ok();
    let read = other.cli(&["consume", "source", "--from-beginning", "-e"]).run().ok().text();
    assert_eq!(read.lines().count(), 3);
    dev.cli(&["topic", "copy", "source", "source"]).run().usage_error(&["itself"]);
    dev.cli(&["topic", "trim", "source", "--all"]).run().ok();
    assert_eq!(dev.cli(&["consume", "source", "--from-beginning", "-e"]).run().ok().text(), "");
}

#[test]
fn exported_records_keep_their_partitions_on_request() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "a", "b", "--partitions", "3"]).run().ok();
    dev.cli(&["produce", "a", "--partition", "2"]).input("x\n").run().ok();
    let saved = dev.cli(&["consume", "a", "--from-beginning", "-e", "-o", "json"]).run().ok().text();
    for more in [&[][..], &["--keep-partitions"]] {
        // As PowerShell saves it.
        dev.cli(&["produce", "b", "--input", "json"]).args(more).input(format!("\u{feff}{saved}")).run().ok();
    }
    let read = dev.cli(&["consume", "b", "--from-beginning", "-e", "-f", "%p %s\\n"]).run().ok().text();
    assert_eq!(read, "2 x\n2 x\n");
}

#[test]
fn a_line_that_is_too_long_is_named() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t"]).run().ok();
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("notes.txt");
    std::fs::write(&path, format!("one\ntwo\n{}\nfour\n", "x".repeat(9_000_000))).unwrap();
    let path = path.to_str().unwrap();
    let refused = dev.cli(&["produce", "t", path]).run().refused(&["line 3 of", "notes.txt"]);
    assert!(refused.stderr.contains("2 records were written before it"), "{}", refused.stderr);

    // The same for the limit of the topic, which only the broker knows.
    dev.cli(&["topic", "create", "small", "--config", "max.message.bytes=10000"]).run().ok();
    let lines: String = (1..=700).map(|n| format!("{n}\n")).collect();
    std::fs::write(path, format!("{lines}{}\n", "x".repeat(20_000))).unwrap();
    let refused = dev.cli(&["produce", "small", path]).run().refused(&["line 701 of", "notes.txt", "hint: "]);
    assert!(refused.stderr.contains("700 records were written, 1 were not"), "{}", refused.stderr);
    let transaction = ["produce", "small", "--transactional-id", "x", path];
    dev.cli(&transaction).run().refused(&["line 701 of", "notes.txt"]);
}

#[test]
fn utf_16_text_is_refused() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t"]).run().ok();
    for (text, encoding) in [("\u{feff}hello\r\n", "UTF-16"), ("hello, world\r\n", "UTF-16BE")] {
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        dev.cli(&["produce", "t"]).input(utf16.clone()).run().refused(&[&format!("iconv -f {encoding} ")]);
        dev.cli(&["produce", "t", "--input", "lines"]).input(utf16).run().refused(&["UTF-16 text"]);
    }
}

#[test]
fn a_drain_without_another_broker_says_so() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t"]).run().ok();
    let begun = std::time::Instant::now();
    dev.cli(&["broker", "drain", "0"]).run().refused(&["broker 0 still holds", "hint: "]);
    assert!(begun.elapsed() < std::time::Duration::from_secs(30), "it waited for {:?}", begun.elapsed());
}

#[test]
fn a_copy_to_the_same_topic_is_refused_whatever_the_address() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t"]).run().ok();
    let other_name = format!("localhost:{}", dev.addr().port());
    for more in [&[][..], &["--to-bootstrap", &other_name]] {
        dev.cli(&["topic", "copy", "t", "t"]).args(more).run().usage_error(&["itself"]);
    }
    dev.cli(&["consume", "t", "--group", "g", "--tail", "3"]).run().usage_error(&["--tail", "--group"]);
}

#[test]
fn reading_to_the_end_ends_when_the_records_are_deleted() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t", "--partitions", "2"]).run().ok();
    dev.cli(&["produce", "t", "--partition", "1"]).input("a\nb\n").run().ok();
    dev.cli(&["topic", "trim", "t", "--all"]).run().ok();
    assert_eq!(dev.cli(&["consume", "t", "--from-beginning", "--until-end"]).run().ok().text(), "");
    let copied = dev.cli(&["topic", "copy", "t", "u"]).run().ok().text();
    assert_eq!(copied, "copied 0 records from t to u\n");
}

#[test]
fn topics_are_changed_with_short_flags() {
    let dev = Dev::start();
    let create = ["topic", "create", "a", "b", "-p", "2", "--if-not-exists"];
    dev.cli(&create).run().ok();
    let again = dev.cli(&create).run().ok().text();
    assert_eq!(again, "topic a exists already\ntopic b exists already\n");
    let again = dev.cli(&create).args(["-o", "json"]).run().ok().text();
    let again: Value = serde_json::from_str(&again).unwrap();
    assert_eq!(again[1]["partitions"].as_array().unwrap().len(), 2);

    dev.cli(&["topic", "alter", "a", "-c", "retention.ms=1h", "-p", "3"]).run().ok();
    let described = dev.cli(&["topic", "describe", "b", "a"]).run().ok().text();
    let topics: Vec<_> = described.lines().filter(|line| line.starts_with("Topic: ")).collect();
    assert!(topics[0].starts_with("Topic: b\tPartitionCount: 2\t"), "{described}");
    assert!(topics[1].starts_with("Topic: a\tPartitionCount: 3\t"), "{described}");
    dev.cli(&["topic", "describe", "a", "b", "--all-configs"]).run().usage_error(&["one topic"]);

    dev.cli(&["produce", "a", "-p", "2"]).input("x\ny\n").run().ok();
    let trimmed = dev.cli(&["topic", "trim", "a", "-p", "2", "--offset", "1"]).run().ok().text();
    assert_eq!(trimmed, "a-2 begins at offset 1\n");
}

#[test]
fn consume_takes_named_offsets_and_several_partitions() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t", "-p", "3"]).run().ok();
    for partition in ["0", "1", "2"] {
        dev.cli(&["produce", "t", "-p", partition]).input(format!("{partition}\n")).run().ok();
    }
    let consume = |args: &[&str]| {
        let read = dev.cli(&["consume", "t", "--until-end"]).args(args).run().ok().text();
        let mut found: Vec<_> = read.lines().map(str::to_owned).collect();
        found.sort();
        found.concat()
    };
    assert_eq!(consume(&["--offset", "beginning"]), "012");
    assert_eq!(consume(&["--offset", "end"]), "");
    assert_eq!(consume(&["--offset", "0", "-p", "0,2"]), "02");
    assert_eq!(consume(&["--from-beginning", "-p", "1", "-p", "2"]), "12");
    dev.cli(&["consume", "t", "-p", "0,7"]).run().refused(&["no partition 7"]);
    dev.cli(&["consume", "t", "--offset", "middle"]).run().usage_error(&["beginning or end"]);
    dev.cli(&["consume", "t", "--offset", "-5"]).run().usage_error(&["--tail"]);
}

#[test]
fn a_group_can_read_to_the_end() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t", "empty", "-p", "2"]).run().ok();
    dev.cli(&["produce", "t", "-p", "0"]).input("1\n2\n").run().ok();
    // The end of a transaction takes an offset too.
    dev.cli(&["produce", "t", "-p", "1", "--transactional-id", "x"]).input("3\n").run().ok();
    let consume = ["consume", "t", "empty", "--group", "g", "--from-beginning", "--until-end"];
    let read = dev.cli(&consume).run().ok().text();
    let mut found = lines(&read);
    found.sort();
    assert_eq!(found, ["1", "2", "3"]);
    dev.cli(&["produce", "t", "-p", "1"]).input("4\n").run().ok();
    assert_eq!(dev.cli(&consume).run().ok().text(), "4\n", "the group continues where it was");
    assert_eq!(dev.cli(&consume).run().ok().text(), "");
}

#[test]
#[ignore = "slow"]
fn hints_name_the_flag_that_helps() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "events"]).run().ok();
    for pattern in ["ev*", "ev.*"] {
        dev.cli(&["consume", pattern]).run().refused(&["hint: ", "thalweg consume --pattern 'ev.*'"]);
    }
    for offset in ["beginning", "-10", "@-10m"] {
        dev.cli(&["consume", "events", "-o", offset]).run().usage_error(&["--offset beginning"]);
    }
    let long = format!("{{\"value\":\"{}\"}}\n", "x".repeat(2_000_000));
    dev.cli(&["produce", "events", "--input", "json"]).input(long).run().refused(&["--max-request-size"]);
    // Bind a port and close it again, so that nobody listens on it.
    let gone = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let copy = ["topic", "copy", "events", "copy", "--to-bootstrap", &gone];
    dev.cli(&copy).run().refused(&["hint: ", &gone, "--to-bootstrap"]);
}
