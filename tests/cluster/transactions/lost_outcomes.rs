//! Markers and records of the coordinator that get lost.

use crate::harness::{Api, Dev, Transactional, eventually, repeated};
use std::fs;
use std::time::Duration;
use thalweg_proto::v1;

/// Waits until readers of committed records get exactly these lines.
#[track_caller]
pub fn await_committed(dev: &Dev, topic: &str, expected: &str) {
    let args = ["consume", topic, "--from-beginning", "--until-end", "--isolation", "read_committed"];
    eventually(&format!("{topic} has {expected:?}"), || {
        (dev.cli(&args).run().text() == expected).then_some(())
    });
}

/// Starts `dev` again without the controller's data, and without the partitions whose names begin with `lost`.
pub fn lose_controller(dev: &mut Dev, lost: Option<&str>) {
    dev.stop();
    fs::remove_dir_all(dev.data_dir().join("controller")).unwrap();
    for folder in fs::read_dir(dev.data_dir().join("logs")).unwrap().map(Result::unwrap) {
        if lost.is_some_and(|lost| folder.file_name().to_string_lossy().starts_with(lost)) {
            fs::remove_dir_all(folder.path()).unwrap();
        }
    }
    dev.restart_on_same_port();
}

async fn add_offset(api: &Api, producer: &Transactional, offset: i64) {
    let offsets = vec![v1::OffsetToCommit { topic: "t".into(), offset, ..Default::default() }];
    let request = v1::AddOffsetsRequest {
        transactional_id: producer.transactional_id.clone(),
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        commit: Some(v1::CommitOffsetsRequest { group_id: "g".into(), offsets, ..Default::default() }),
    };
    repeated(async || api.transactions.clone().add_offsets(request.clone()).await).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_restored_topic_learns_the_outcomes_that_it_has_missed() {
    let mut dev = Dev::start();
    dev.cli(&["topic", "create", "t"]).run().ok();
    dev.cli(&["topic", "create", "other"]).run().ok();
    let api = Api::connect(&dev).await;
    let (mut commits, mut aborts) =
        (Transactional::open(&api, "a").await, Transactional::open(&api, "b").await);
    commits.write("t", 0, &["committed"]).await.unwrap();
    aborts.write("t", 0, &["aborted"]).await.unwrap();
    dev.cli(&["produce", "t"]).input("plain\n").run().ok();
    lose_controller(&mut dev, None);
    eventually("the other topic is restored", || {
        (dev.cli(&["cluster", "set-aside", "restore", "other"]).run().code == 0).then_some(())
    });
    commits.commit().await.unwrap();
    aborts.abort().await.unwrap();
    // The next transactions have the other outcomes.
    commits.write("other", 0, &["x"]).await.unwrap();
    commits.abort().await.unwrap();
    aborts.write("other", 0, &["y"]).await.unwrap();
    aborts.commit().await.unwrap();
    dev.cli(&["cluster", "set-aside", "restore", "t"]).run().ok();
    await_committed(&dev, "t", "committed\nplain\n");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_outcome_that_nobody_knows_is_reported_and_resolved_with_one_command() {
    let mut dev = Dev::start();
    dev.cli(&["topic", "create", "t", "--partitions", "2"]).run().ok();
    let api = Api::connect(&dev).await;
    let mut producer = Transactional::open_for(&api, "a", Duration::from_secs(600)).await.unwrap();
    producer.write("t", 0, &["one"]).await.unwrap();
    producer.write("t", 1, &["one"]).await.unwrap();
    add_offset(&api, &producer, 1).await;
    let (id, epoch) = (producer.producer_id.to_string(), producer.producer_epoch.to_string());
    let resolve =
        ["transaction", "resolve", "--producer-id", &id, "--producer-epoch", &epoch, "--outcome", "commit"];
    dev.cli(&resolve).run().refused(&["belongs to a"]);

    lose_controller(&mut dev, Some("__transaction_state"));
    eventually("the topic is restored", || {
        (dev.cli(&["cluster", "set-aside", "restore", "t"]).run().code == 0).then_some(())
    });
    eventually("health names the transaction", || {
        let health = dev.cli(&["cluster", "health"]).run();
        let said = health.text() + &health.stderr;
        (said.contains(&format!("thalweg {}", resolve.join(" "))) && said.contains("__consumer_offsets"))
            .then_some(())
    });
    let ended = dev.cli(&resolve).run().ok().text();
    assert_eq!(ended.lines().filter(|line| line.starts_with("committed")).count(), 3, "{ended}");
    await_committed(&dev, "t", "one\none\n");
    let request = v1::FetchOffsetsRequest { group_id: "g".into(), ..Default::default() };
    let offsets =
        repeated(async || api.groups.clone().fetch_offsets(request.clone()).await).await.unwrap().offsets;
    assert_eq!(offsets.iter().map(|found| found.offset).collect::<Vec<_>>(), [1]);
    dev.cli(&["cluster", "health", "--timeout-ms", "30000"]).run().ok();
    dev.cli(&resolve).run().refused(&["not open"]);
}
