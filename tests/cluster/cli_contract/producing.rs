//! `thalweg produce`: files, standard input, partitions, headers, acks.

use crate::harness::{Dev, consumed, dump_format, eventually};

fn values(dev: &Dev, topic: &str) -> Vec<Vec<u8>> {
    let args = ["consume", topic, "--from-beginning", "--until-end", "-f", dump_format()];
    consumed(&dev.cli(&args).run().ok().stdout).into_iter().map(|record| record.sent.value).collect()
}

#[test]
fn only_the_final_newline_is_removed() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t"]).run().ok();
    dev.cli(&["produce", "t"]).input(*b"\r\n\n \xff\xfe\0\r\r\nlast").run().ok();
    assert_eq!(values(&dev, "t"), [&b"\r"[..], b"", b" \xff\xfe\0\r\r", b"last"]);
    let nothing = dev.cli(&["produce", "t", "-o", "json"]).input("").run().ok();
    assert!(nothing.stdout.is_empty(), "no line, no record");
}

#[test]
fn files_and_standard_input_are_read_in_order() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t"]).run().ok();
    let folder = tempfile::tempdir().unwrap();
    let (one, two) = (folder.path().join("one"), folder.path().join("two"));
    std::fs::write(&one, "1\n2").unwrap();
    std::fs::write(&two, "5\n6\n").unwrap();
    let produce = dev
        .cli(&["produce", "t", "-o", "json"])
        .args([one.as_path(), "-".as_ref(), two.as_path()])
        .input("3\n4\n");
    let acks = produce.run().ok().text();
    let expected: String =
        (0..6).map(|offset| format!("{{\"partition\":0,\"offset\":{offset}}}\n")).collect();
    assert_eq!(acks, expected);
    assert_eq!(values(&dev, "t"), [b"1", b"2", b"3", b"4", b"5", b"6"]);
    dev.cli(&["produce", "t", "no-such-file"]).run().refused(&["no-such-file"]);
    dev.cli(&["produce", "t"]).args([folder.path()]).run().refused(&["folder"]);
    assert_eq!(values(&dev, "t").len(), 6, "nothing is sent if an input file is missing");
}

#[test]
fn keys_partitions_and_headers_are_kept() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t", "--partitions", "3"]).run().ok();
    let headers = ["--header", "from=test", "--header", "from=twice", "--header", "empty="];
    let args = ["produce", "t", "--partition", "1", "--key-separator", ":"];
    dev.cli(&args).args(headers).input("k:v:w\n:no key text\nno separator\n").run().ok();
    let args = ["consume", "t", "--partition", "1", "--from-beginning", "--max-records", "3"];
    let output = dev.cli(&args).args(["-f", "%p/%o %K:%k %S:%s %h\\n"]).run().ok();
    assert_eq!(
        output.text(),
        "1/0 1:k 3:v:w from=test,from=twice,empty=\n\
         1/1 0: 11:no key text from=test,from=twice,empty=\n\
         1/2 -1: 12:no separator from=test,from=twice,empty=\n"
    );
}

#[test]
fn every_acks_setting_writes_and_acks_0_returns_no_offset() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t"]).run().ok();
    for acks in ["1", "all"] {
        let output = dev.cli(&["produce", "t", "--acks", acks, "-o", "json"]).input("x\n").run().ok();
        assert!(output.text().starts_with("{\"partition\":0,\"offset\":"), "acks={acks}: {}", output.text());
    }
    dev.cli(&["produce", "t", "--acks", "0"]).input("x\n").run().ok();
    // The command does not wait for the fsync, and only then is the record readable.
    eventually("all three records are readable", || (values(&dev, "t").len() == 3).then_some(()));
}

#[test]
fn refused_commands_exit_with_1_and_a_hint() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "small", "--config", "max.message.bytes=1000"]).run().ok();
    dev.cli(&["produce", "none"]).input("x\n").run().refused(&[
        "none",
        "hint: ",
        "thalweg topic create none",
    ]);
    dev.cli(&["produce", "small", "--partition", "9"])
        .input("x\n")
        .run()
        .refused(&["9", "topic describe small"]);
    dev.cli(&["produce", "small", "--partition", "-2"]).input("x\n").run().refused(&["-2"]);
    let large = "y".repeat(5000);
    let output = dev.cli(&["produce", "small", "-o", "json"]).input(format!("{large}\n")).run();
    output.refused(&["hint: ", "max.message.bytes", "thalweg topic alter small"]);
    assert!(values(&dev, "small").is_empty());
    dev.cli(&["produce", "small"]).input("fits\n").run().ok();
    assert_eq!(values(&dev, "small"), [b"fits"]);
}

#[test]
#[ignore = "slow"]
fn exported_json_records_can_be_written_again() {
    let dev = Dev::start();
    let exported = |topic: &str| {
        let args = ["consume", topic, "--from-beginning", "--until-end", "-o", "json"];
        dev.cli(&args).run().ok().text()
    };
    // Compare without topic, partition and offset, which differ in the copy.
    let records = |export: &str| -> Vec<serde_json::Value> {
        let record = |line: &str| {
            let mut record: serde_json::Value = serde_json::from_str(line).unwrap();
            ["topic", "offset"].iter().for_each(|place| record[place] = serde_json::Value::Null);
            record
        };
        export.lines().map(record).collect()
    };
    for topic in ["events", "copy", "plain"] {
        dev.cli(&["topic", "create", topic]).run().ok();
    }
    let by_hand = r#"{"key": "user:1", "value": "two\nlines", "headers": [{"key": "source", "value": "shop"}], "timestamp": 1500000000000}
{"key": {"base64": "/wA="}, "value": {"base64": "/w=="}, "headers": [{"key": "none", "value": null}], "timestamp": 1500000000001}

{"key": "gone", "value": null, "timestamp": 1500000000002}
"#;
    dev.cli(&["produce", "events", "--input", "json"]).input(by_hand).run().ok();
    let saved = exported("events");
    assert_eq!(records(&saved)[2]["value"], serde_json::Value::Null);
    assert_eq!(records(&saved)[1]["key"]["base64"], "/wA=");
    dev.cli(&["produce", "copy", "--input", "json"]).input(saved.clone()).run().ok();
    assert_eq!(records(&exported("copy")), records(&saved));
    dev.cli(&["produce", "plain"]).input(saved.clone()).run().ok();
    assert_eq!(values(&dev, "plain").len(), 3);
    assert_eq!(values(&dev, "plain")[0], saved.lines().next().unwrap().as_bytes());
    let wrong = dev.cli(&["produce", "copy", "--input", "json"]).input("{\"value\": \"v\"}\nplain\n").run();
    wrong.refused(&["line 2", "hint: ", "--input lines"]);
}
