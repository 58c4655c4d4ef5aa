//! Records that arrive while a group has no members are read by the next member. Late commits change nothing.

use crate::harness::{Api, Dev, program, within};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::io::Read;
use std::process::Stdio;
use std::time::Duration;
use thalweg_proto::v1;

const TOPIC: &str = "t";
const LATEST: [&str; 2] = ["--auto-offset-reset", "latest"];

fn consume(dev: &Dev, more: &[&str]) -> String {
    dev.cli(&["consume", TOPIC, "--group", "g", "--timeout-ms", "3000"]).args(more).run().ok().text()
}

/// The member starts at the end and prints nothing. Its position must be committed nevertheless.
#[test]
#[ignore = "slow"]
fn a_member_that_printed_nothing_commits_its_position() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", TOPIC]).run().ok();
    dev.cli(&["produce", TOPIC]).input("before\n").run().ok();
    assert_eq!(consume(&dev, &LATEST), "");
    dev.cli(&["produce", TOPIC]).input("between\n").run().ok();
    assert_eq!(consume(&dev, &LATEST), "between\n");
}

/// The reader of the output is slower than the group's `--max-poll-interval-ms`. The member must still react
/// to a stop signal, and the next member must continue at its position.
#[test]
#[ignore = "slow"]
fn a_slow_reader_of_the_output_gets_every_record_once() {
    const RECORDS: i64 = 20_000;
    let dev = Dev::start();
    dev.cli(&["topic", "create", TOPIC]).run().ok();
    dev.cli(&["produce", TOPIC]).input("x\n".repeat(RECORDS as usize)).run().ok();
    let consume = ["consume", TOPIC, "--group", "g", "--from-beginning", "--output", "json"];
    let mut member = program()
        .args(consume)
        .args(["--max-poll-interval-ms", "4000", "--session-timeout-ms", "4000"])
        .args(["--bootstrap", &dev.addr().to_string()])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut output = member.stdout.take().unwrap();
    let (mut text, mut piece) = (Vec::new(), [0; 20_000]);
    for turn in 0.. {
        if turn == 40 {
            kill_process(Pid::from_child(&member), Signal::INT).unwrap();
        }
        let len = output.read(&mut piece).unwrap();
        if len == 0 {
            break;
        }
        text.extend_from_slice(&piece[..len]);
        std::thread::sleep(Duration::from_millis(250));
    }
    assert!(member.wait().unwrap().success());
    let offsets = |text: &[u8]| -> Vec<i64> {
        let lines = text.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
        let offset = |line| serde_json::from_slice::<Value>(line).unwrap()["offset"].as_i64().unwrap();
        lines.map(offset).collect()
    };
    let mut seen = offsets(&text);
    assert!((1..RECORDS as usize).contains(&seen.len()), "{} were printed", seen.len());
    let left = (RECORDS - seen.len() as i64).to_string();
    seen.extend(offsets(dev.cli(&consume).args(["--max-records", &left]).run().ok().text().as_bytes()));
    assert!(seen.into_iter().eq(0..RECORDS), "each once, in order");
}

/// If nobody reads the output, the member cannot leave cleanly, but a second signal must end it.
#[test]
#[ignore = "slow"]
fn a_second_signal_ends_a_blocked_member() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", TOPIC]).run().ok();
    dev.cli(&["produce", TOPIC]).input("x\n".repeat(500_000)).run().ok();
    let mut member = program()
        .args(["consume", TOPIC, "--group", "g", "--from-beginning"])
        .args(["--bootstrap", &dev.addr().to_string()])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut output = member.stdout.take().unwrap();
    output.read_exact(&mut [0; 10]).unwrap();
    for _ in 0..2 {
        std::thread::sleep(Duration::from_millis(500));
        assert_eq!(member.try_wait().unwrap(), None, "the pipe is full");
        kill_process(Pid::from_child(&member), Signal::INT).unwrap();
    }
    assert_eq!(member.wait().unwrap().code(), Some(130));
    drop(output);
}

/// The unread records are deleted. The next member starts at the end, where no record arrives for now.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_lost_position_is_reset_once() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic(TOPIC, 1, &[]).await;
    assert!(api.produce_values(TOPIC, 0, &["a", "b", "c"]).await.unwrap().error.is_none());
    assert_eq!(consume(&dev, &["--from-beginning", "--max-records", "1"]), "a\n");
    let partition = v1::DeleteRecordsPartition { topic: TOPIC.into(), partition: 0, before_offset: 3 };
    let request = v1::DeleteRecordsRequest { partitions: vec![partition], ..Default::default() };
    let deleted = within("DeleteRecords", api.admin.clone().delete_records(request)).await.unwrap();
    assert_eq!(deleted.into_inner().results[0].error, None);
    assert_eq!(consume(&dev, &LATEST), "");
    assert!(api.produce_values(TOPIC, 0, &["d"]).await.unwrap().error.is_none());
    assert_eq!(consume(&dev, &LATEST), "d\n");
}

/// The commit was delayed, and the member has continued through another broker meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_late_commit_of_an_earlier_cursor_changes_nothing() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic(TOPIC, 1, &[]).await;
    assert!(api.produce_values(TOPIC, 0, &["a", "b"]).await.unwrap().error.is_none());
    let options = v1::MemberOptions {
        group_id: "g".into(),
        member_id: "m".into(),
        subscription: Some(v1::GroupSubscription { topics: vec![TOPIC.into()], ..Default::default() }),
        offset_reset: v1::OffsetReset::Earliest.into(),
        ..Default::default()
    };
    let mut groups = api.groups.clone();
    let joined = within("Join", groups.join(v1::JoinRequest { options: Some(options) })).await.unwrap();
    let mut cursor = joined.into_inner().cursor;
    let mut cursors = Vec::new();
    while cursors.len() < 2 {
        let request = v1::PollRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            cursor,
            max_records: Some(1),
            ..Default::default()
        };
        let answer = within("Poll", groups.poll(request)).await.unwrap().into_inner();
        cursor = answer.cursor;
        if answer.partitions.iter().any(|data| data.data.is_some()) {
            cursors.push(cursor.clone());
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    for cursor in cursors.into_iter().rev() {
        let commit = v1::CommitOffsetsRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            cursor,
            ..Default::default()
        };
        let answer = within("CommitOffsets", groups.commit_offsets(commit)).await.unwrap().into_inner();
        assert_eq!(answer.results[0].error, None);
    }
    let request = v1::FetchOffsetsRequest { group_id: "g".into(), ..Default::default() };
    let found = within("FetchOffsets", groups.fetch_offsets(request)).await.unwrap().into_inner();
    assert_eq!(found.offsets[0].offset, 2);
}
