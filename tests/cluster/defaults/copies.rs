//! `topic copy` neither doubles nor drops records, and the copy deduplicates like its source.

use crate::harness::{Commands, Dev, eventually};

#[test]
fn a_repeated_copy_needs_consent() {
    let dev = Dev::start();
    dev.ok("topic create t --partitions 2");
    dev.write("t --partition 1", "a\n");
    dev.ok("topic copy t copy");
    for line in ["topic copy t copy", "topic copy t copy --follow"] {
        dev.command(line).run().refused(&["already has records", "--append"]);
    }
    assert_eq!(dev.ok("consume copy -e"), "a\n");
    dev.ok("topic copy t copy --append");
    assert_eq!(dev.ok("consume copy -e"), "a\na\n");
}

#[test]
fn a_copy_knows_the_message_ids_of_its_source() {
    let dev = Dev::start();
    dev.ok("topic create t --partitions 2");
    dev.ok("topic create wider --partitions 7");
    dev.write("t --message-id file", "a\nb\nc\n");
    for topic in ["copy", "wider"] {
        assert_eq!(dev.ok(&format!("topic copy t {topic}")), format!("copied 3 records from t to {topic}\n"));
        dev.write(&format!("{topic} --message-id file"), "a\nb\nc\n");
        assert_eq!(dev.ok(&format!("consume {topic} -e")), "a\nb\nc\n");
    }

    // The target remembers the ids of its deleted records.
    dev.ok("topic trim copy --all");
    dev.command("topic copy t copy").run().refused(&["not all records", "--without-message-ids"]);
    dev.ok("topic copy t copy --append --without-message-ids");
    assert_eq!(dev.ok("consume copy -e"), "a\nb\nc\n");
}

#[test]
fn a_copy_keeps_all_records_with_a_message_id_that_was_used_again() {
    let dev = Dev::start();
    dev.ok("topic create t --config dedup.window.ms=1");
    dev.ok("topic create copy");
    dev.write("t --message-id daily", "monday\n");
    dev.write("t --message-id daily", "tuesday\n");
    dev.ok("topic copy t copy");
    assert_eq!(dev.ok("consume copy -e"), "monday\ntuesday\n");
}

#[test]
fn a_copy_that_would_lack_the_message_ids_of_deleted_records_is_refused() {
    let dev = Dev::start();
    for (topic, flags) in [("plain", ""), ("ids", " --message-id file")] {
        dev.ok(&format!("topic create {topic} --partitions 1"));
        dev.write(&format!("{topic}{flags}"), "a\nb\n");
        dev.ok(&format!("topic trim {topic} --offset 1"));
    }
    dev.ok("topic copy plain plain-copy");
    dev.command("topic copy ids refused").run().refused(&["ids of deleted records", "--without-message-ids"]);
    assert!(!dev.ok("topic list").contains("refused"));
    dev.ok("topic copy ids copy --without-message-ids");
    assert_eq!(dev.ok("consume copy -e"), "b\n");
}

#[test]
#[ignore = "slow"]
fn a_copy_that_would_lack_the_message_ids_of_delayed_records_is_refused() {
    let dev = Dev::start();
    let writes = [
        ("delivered", "", "--delay 0s --message-id id"),
        ("cancelled", "", "--delay 1h --message-id id"),
        ("expired", " --config dedup.window.ms=1", "--delay 100ms --message-id id"),
        ("plain", "", "--delay 0s"),
    ];
    for (topic, config, flags) in writes {
        dev.ok(&format!("topic create {topic}{config}"));
        dev.write(&format!("{topic} {flags}"), "a\n");
    }
    dev.ok("delayed cancel cancelled id");
    for (topic, ..) in writes {
        let list = format!("delayed list {topic} -o json");
        eventually("no record waits", || dev.ok(&list).is_empty().then_some(()));
    }
    for topic in ["delivered", "cancelled"] {
        let line = format!("topic copy {topic} {topic}-copy");
        dev.command(&line).run().refused(&["ids of delayed records", "--without-message-ids"]);
        dev.ok(&format!("{line} --without-message-ids"));
    }
    for topic in ["expired", "plain"] {
        dev.ok(&format!("topic copy {topic} {topic}-copy"));
    }
    for topic in ["delivered", "expired", "plain"] {
        assert_eq!(dev.ok(&format!("consume {topic}-copy -e")), "a\n");
    }
}

#[test]
#[ignore = "slow"]
fn a_copy_that_follows_fails_at_the_first_delayed_record_with_a_message_id() {
    let dev = Dev::start();
    dev.ok("topic create t");
    dev.ok("topic create copy");
    dev.write("t", "first\n");
    std::thread::scope(|scope| {
        let command = dev.command("topic copy t copy --follow");
        let copy = scope.spawn(move || command.run());
        eventually("the copy has begun", || (dev.ok("consume copy -e") == "first\n").then_some(()));
        dev.write("t --delay 0s --message-id id", "delayed\n");
        copy.join().unwrap().refused(&["ids of delayed records"]);
    });
    assert_eq!(dev.ok("consume copy -e"), "first\n");
}
