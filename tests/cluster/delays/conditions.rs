//! Writes that expect an offset.

use super::json_lines;
use crate::harness::{Api, Cluster, Dev, Transactional, committed_values, eventually, within};
use crate::http::Web;
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use thalweg_client::{Client, ProducerConfig, ReaderConfig, Record, Start};
use thalweg_types::{Offset, PartitionId};

#[tokio::test(flavor = "multi_thread")]
async fn only_records_that_count_or_may_count_are_a_conflict() {
    let web = Web::free();
    let mut dev = Dev::start_with_variables(vec![("THALWEG_HTTP_LISTEN", web.0.clone())]);
    let api = Api::connect(&dev).await;
    api.create_topic("t", 1, &[("max.message.bytes", "1000")]).await;
    let write = |dev: &Dev, expected: &str, lines: &str| {
        dev.cli(&["produce", "t", "--expect-offset", expected]).input(lines)
    };
    assert_eq!(json_lines(write(&dev, "0", "a\nb\n"))[1], json!({"partition": 0, "offset": 1}));
    for wrong in ["0", "1", "3"] {
        write(&dev, wrong, "x\n").run().refused(&["ends at offset 2", "OFFSET_CONFLICT"]);
    }
    write(&dev, "2", &("x".repeat(600) + "\n").repeat(2)).run().refused(&["MESSAGE_TOO_LARGE"]);
    write(&dev, "2", "").run().refused(&["at least one record"]);
    write(&dev, "2", "x\n").args(["--acks", "1"]).run().refused(&["acks=all"]);

    let mut transaction = Transactional::open(&api, "a").await;
    transaction.write("t", 0, &["committed"]).await.unwrap();
    transaction.commit().await.unwrap();
    transaction.write("t", 0, &["aborted"]).await.unwrap();
    write(&dev, "3", "x\n").run().refused(&["ends at offset 5", "open transaction"]);
    transaction.abort().await.unwrap();
    committed_values(&api, "t", 0).await;
    dev.kill();
    dev.restart();
    write(&dev, "2", "x\n").run().refused(&["ends at offset 6"]);
    assert_eq!(json_lines(write(&dev, "3", "c\n"))[0]["offset"], 6);

    let post = async |query: &str| web.call(&format!("POST /topics/t/records?{query}"), &[], "d").await;
    assert_eq!(post("expect_offset=7&write_id=one").await.json()["records"][0]["offset"], 7);
    post("").await;
    assert_eq!(post("expect_offset=7&write_id=one").await.json()["records"][0]["offset"], 7);
    let lost = post("expect_offset=7&write_id=two").await;
    assert_eq!(
        (lost.status, &lost.json()["error"]["end_offset"], &lost.json()["maybe_written"]),
        (409, &json!(9), &json!(false))
    );
    assert_eq!(lost.json()["error"]["may_fit_later"], false);
    assert_eq!(post("expect_offset=10").await.json()["error"]["may_fit_later"], true);
    assert_eq!(post("write_id=one").await.status, 400);
    dev.cli(&["topic", "alter", "t", "--partitions", "3"]).run().ok();
    assert_eq!(post("expect_offset=9").await.status, 400);
    write(&dev, "9", "x\n").run().refused(&["one partition"]);
    assert_eq!(post("expect_offset=9&partition=0").await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_large_aborted_transaction_is_no_conflict() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic("t", 1, &[]).await;
    let (mut transaction, large) = (Transactional::open(&api, "a").await, "x".repeat(500_000));
    for _ in 0..8 {
        transaction.write("t", 0, &[&large]).await.unwrap();
    }
    transaction.abort().await.unwrap();
    committed_values(&api, "t", 0).await;
    let write = || dev.cli(&["produce", "t", "--expect-offset", "0"]).input("a\n");
    assert_eq!(json_lines(write())[0]["offset"], 9);
    write().run().refused(&["ends at offset 10;"]);
}

/// Reads the counter, and writes the next number at the next offset, until it has won `raises` times.
async fn raise(bootstrap: String, raises: u64, wins: Arc<AtomicU64>) {
    let client = Client::connect(bootstrap.as_str()).await.unwrap();
    let (producer, mut reader) = (
        client.producer(ProducerConfig::default()).await.unwrap(),
        client.reader(ReaderConfig::default()).await.unwrap(),
    );
    reader.assign("counter", PartitionId(0), Start::Earliest).await.unwrap();
    let (mut count, mut next, mut end, mut won) = (0, Offset(0), Offset(0), 0);
    while won < raises {
        while next < end {
            let chunk = reader.next().await.unwrap();
            let mut scratch = Vec::new();
            let mut records = chunk.records(&mut scratch);
            while let Some(record) = records.next_record() {
                count = str::from_utf8(record.unwrap().value.unwrap()).unwrap().parse::<u64>().unwrap();
            }
            next = chunk.next_offset;
        }
        let value = (count + 1).to_string();
        end = match producer
            .send_conditional([Record::new("counter").value(&value)], next)
            .await
            .unwrap()
            .await
        {
            Ok(written) => {
                won += 1;
                wins.fetch_add(1, Ordering::Relaxed);
                written.offset.advance(1)
            }
            Err(error) => error.end_offset().unwrap_or_else(|| panic!("{error}")),
        };
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn twenty_programs_raise_one_counter_exactly_while_its_leaders_are_killed() {
    const PROGRAMS: u64 = 20;
    const RAISES: u64 = 15;
    let mut cluster = Cluster::start();
    cluster.create_topic("counter", 1, &[]);
    let wins = Arc::new(AtomicU64::new(0));
    let programs = Vec::from_iter(
        (0..PROGRAMS).map(|_| tokio::spawn(raise(cluster.bootstrap(), RAISES, Arc::clone(&wins)))),
    );
    let mut leader = cluster.await_in_sync("counter")[0].leader;
    for kill in 1..=4 {
        eventually("the counter rises", || (wins.load(Ordering::Relaxed) >= 30 * kill).then_some(()));
        cluster.broker(leader).kill();
        cluster.broker(leader).start();
        leader = cluster.await_in_sync("counter")[0].leader;
    }
    for program in programs {
        within("a program", program).await.unwrap();
    }
    let read = cluster.cli(&["consume", "counter", "--from-beginning", "--until-end"]).run().ok().text();
    assert!(read.lines().map(|line| line.parse::<u64>().unwrap()).eq(1..=PROGRAMS * RAISES), "{read}");
}
