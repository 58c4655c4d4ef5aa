//! `thalweg queue`.

use super::{await_counts, json_of, start};
use crate::harness::RunningCommand;
use rustix::process::Signal;
use serde_json::json;

#[test]
fn a_queue_and_a_consumer_group_read_one_topic() {
    let dev = start("a\nb\nc\n");
    assert_eq!(dev.cli(&["queue", "work", "q", "t", "-n", "2"]).run().ok().text(), "a\nb\n");
    await_counts(&dev, [1, 0, 0, 0]);
    let consume = |group| {
        dev.cli(&["consume", "t", "--group", group, "--auto-offset-reset", "earliest", "-n", "3"]).run()
    };
    assert_eq!(consume("g").ok().text(), "a\nb\nc\n");
    assert_eq!(dev.cli(&["queue", "work", "q", "t", "--until-end"]).run().ok().text(), "c\n");

    consume("q").refused(&["is a queue"]);
    dev.cli(&["queue", "work", "g", "t"]).run().refused(&["consumer group"]);
    dev.cli(&["queue", "delete", "g"]).run().refused(&["consumer group"]);
    let listed = json_of(dev.cli(&["queue", "list"]));
    assert_eq!((listed.as_array().unwrap().len(), &listed[0]["topics"]), (1, &json!(["t"])));
    assert_eq!(json_of(dev.cli(&["group", "list"])).as_array().unwrap().len(), 1);

    dev.cli(&["queue", "reset", "q", "--topic", "t", "--to-offset", "1", "--execute"]).run().ok();
    assert_eq!(dev.cli(&["queue", "work", "q", "t", "--until-end"]).run().ok().text(), "b\nc\n");
    dev.cli(&["queue", "delete", "q"]).run().ok();
    dev.cli(&["queue", "describe", "q"]).run().refused(&["thalweg queue list"]);
    assert_eq!(dev.cli(&["queue", "work", "q", "t", "--until-end"]).run().ok().text(), "a\nb\nc\n");
}

#[test]
fn the_exit_status_settles_and_dead_records_can_be_sent_back() {
    let dev = start("0\n1\n65\n");
    dev.cli(&["topic", "create", "failed", "--partitions", "1"]).run().ok();
    dev.cli(&[
        "queue",
        "configure",
        "q",
        "--deliveries",
        "3",
        "--pause",
        "10ms",
        "--dead-letter-topic",
        "failed",
    ])
    .run()
    .ok();
    let script = "echo $QUEUE_OFFSET/$QUEUE_DELIVERY; exit $(cat)";
    let ran = dev
        .cli(&["queue", "work", "q", "t", "--until-end"])
        .args(["--", "sh", "-c", script])
        .run()
        .ok()
        .text();
    let mut ran = Vec::from_iter(ran.lines());
    ran.sort_unstable();
    assert_eq!(ran, ["0/1", "1/1", "1/2", "1/3", "2/1"]);
    let dead = json_of(dev.cli(&["queue", "dead", "q"]));
    assert_eq!(
        (&dead[0]["deliveries"], &dead[1]["reason"], &dead[1]["copied"]),
        (&json!(3), &json!("rejected: exit status: 65"), &json!(true))
    );
    let letters =
        dev.cli(&["consume", "failed", "--from-beginning", "--until-end", "-o", "json"]).run().ok().text();
    let letter = letters.lines().find(|line| line.contains("exit status: 65")).unwrap();
    for name in ["topic", "partition", "offset", "error", "group", "deliveries"] {
        assert!(letter.contains(&format!("thalweg-dead-letter-{name}")), "{letter}");
    }

    assert_eq!(json_of(dev.cli(&["queue", "retry", "q", "--topic", "t:0", "--offset", "2"]))["records"], 1);
    assert_eq!(dev.cli(&["queue", "work", "q", "t", "--until-end"]).run().ok().text(), "65\n");
    await_counts(&dev, [0, 0, 0, 1]);
    dev.cli(&[
        "produce",
        "failed",
        "-H",
        "thalweg-dead-letter-topic=failed",
        "-H",
        "thalweg-dead-letter-group=q",
    ])
    .input("forged\n")
    .run()
    .ok();
    for records in [1, 0] {
        assert_eq!(
            json_of(dev.cli(&["queue", "retry", "q", "--from-dead-letter-topic"]))["records"],
            records
        );
    }
    await_counts(&dev, [1, 0, 0, 0]);
}

#[test]
#[ignore = "slow"]
fn a_command_keeps_its_lock_and_finishes_after_a_signal() {
    let dev = start("a\nb\n");
    let folder = tempfile::tempdir().unwrap();
    let (go, address) = (folder.path().join("go"), dev.addr().to_string());
    let script = r#"cat; echo; until [ -e "$0" ]; do sleep 0.05; done"#;
    let mut worker = RunningCommand::start(&[
        "queue",
        "work",
        "q",
        "t",
        "--lock",
        "2s",
        "--bootstrap",
        &address,
        "--",
        "sh",
        "-c",
        script,
        go.to_str().unwrap(),
    ]);
    assert_eq!(worker.line().trim_ascii(), b"a");
    worker.signal(Signal::TERM);
    dev.cli(&["queue", "delete", "q"]).run().refused(&["worker"]);
    assert_eq!(dev.cli(&["queue", "work", "q", "t", "--timeout-ms", "4000"]).run().ok().text(), "b\n");
    std::fs::write(go, "").unwrap();
    assert!(worker.wait().success());
    await_counts(&dev, [0; 4]);
}

#[test]
fn settings_are_checked() {
    let dev = start("a\n");
    dev.cli(&["queue", "work", "q", "t"])
        .args(["--", "/no/such/program"])
        .run()
        .refused(&["cannot run /no/such/program"]);
    assert_eq!(json_of(dev.cli(&["queue", "work", "q", "t", "-n", "1"]))["delivery_count"], 1);
    dev.cli(&["queue", "dead", "q", "--topic", "missing"]).run().refused(&["missing"]);
    dev.cli(&["queue", "retry", "q", "--topic", "t:7"]).run().refused(&["no partition 7"]);
    for (flag, value, words) in [
        ("--lock", "10ms", "from 1000"),
        ("--deliveries", "0", "from 1 to 100"),
        ("--dead-letter-topic", "t", "for ever"),
        ("--dead-letter-topic", "missing", "missing"),
        ("--config", "a=b", "share."),
    ] {
        dev.cli(&["queue", "configure", "q", flag, value]).run().refused(&[words]);
    }
}

#[test]
fn no_command_removes_dead_jobs_as_a_side_effect() {
    let dev = start("dead\nwaiting\n");
    let run = |line: &str| dev.cli(&Vec::from_iter(line.split(' '))).run();
    dev.cli(&["queue", "work", "q", "t", "-n", "1"]).args(["--", "sh", "-c", "exit 65"]).run().ok();
    await_counts(&dev, [1, 0, 0, 1]);
    run("queue reset q --to-latest --execute").ok();
    await_counts(&dev, [0, 0, 0, 1]);
    for line in [
        "queue reset q --to-earliest --execute",
        "queue delete q",
        "group delete q",
        "group delete-offsets q --topic t",
    ] {
        run(line).refused(&["dead records", "thalweg queue discard"]);
    }
    run("queue retry q").ok();
    assert_eq!(run("queue work q t --until-end").ok().text(), "dead\n");
    run("queue delete q").ok();
}

#[test]
fn the_dead_jobs_of_a_deleted_topic_are_kept_until_they_are_discarded() {
    let dev = start("dead\n");
    let run = |line: &str| dev.cli(&Vec::from_iter(line.split(' '))).run();
    dev.cli(&["queue", "work", "q", "t", "-n", "1"]).args(["--", "sh", "-c", "exit 65"]).run().ok();
    await_counts(&dev, [0, 0, 0, 1]);
    run("topic delete t").ok();
    for line in ["queue delete q", "group delete q"] {
        run(line).refused(&[
            "topic that was deleted",
            "queue discard QUEUE --all",
            "thalweg queue describe q",
        ]);
    }
    run("queue discard q --all").ok();
    run("queue delete q").ok();
}
