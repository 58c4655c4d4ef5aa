//! Filters, start offsets, heartbeats, server-sent events, and the search on the server.

use super::{Web, start};
use crate::harness::{Api, Transactional, within};
use serde_json::{Value, json};
use std::collections::HashMap;
use thalweg_proto::v1::{self, RecordOutcome};
use thalweg_tests::http;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::TcpStream;

const EVENTS: &str = "accept: text/event-stream";

/// A stream of server-sent events.
struct Events(Lines<BufReader<TcpStream>>);

impl Events {
    async fn open(web: &Web, query: &str, last_id: &str) -> Events {
        let mut stream = TcpStream::connect(&web.0).await.unwrap();
        let headers = [EVENTS, &format!("last-event-id: {last_id}")];
        http::send(&mut stream, &format!("GET /topics/t/records?{query}"), &headers, b"").await.unwrap();
        let mut events = Events(BufReader::new(stream).lines());
        assert_eq!(events.next().await["content-type"], "text/event-stream");
        events
    }

    /// The fields up to the next empty line.
    async fn next(&mut self) -> HashMap<String, String> {
        let mut fields = HashMap::new();
        loop {
            let line = within("an event", self.0.next_line()).await.unwrap().unwrap();
            if line.is_empty() {
                return fields;
            }
            fields.extend(line.split_once(": ").map(|(name, value)| (name.to_owned(), value.to_owned())));
        }
    }

    /// The value and the id of the next record.
    async fn record(&mut self) -> (Value, String) {
        loop {
            let event = self.next().await;
            if event.get("event").is_none_or(|name| name != "heartbeat") {
                return (
                    serde_json::from_str::<Value>(&event["data"]).unwrap()["value"].take(),
                    event["id"].clone(),
                );
            }
        }
    }
}

async fn write(web: &Web, partition: i32, lines: &str) {
    assert_eq!(
        web.call(&format!("POST /topics/t/records?input=lines&partition={partition}"), &[], lines)
            .await
            .status,
        200
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn events_go_on_without_a_gap_after_a_restart_a_new_partition_and_a_new_topic() {
    let (mut dev, web) = start().await;
    write(&web, 0, "old").await;
    // The page loses its connection before any record has arrived.
    let id = Events::open(&web, "", "").await.next().await["id"].clone();
    write(&web, 1, "first\nsecond").await;
    let (value, id) = Events::open(&web, "", &id).await.record().await;
    assert_eq!(value, "first");
    dev.kill();
    dev.restart();
    let mut events = Events::open(&web, "heartbeat=1s", &id).await;
    let (value, id) = events.record().await;
    let beat = events.next().await;
    assert_eq!((value, &*beat["event"], &beat["id"]), (json!("second"), "heartbeat", &id));

    dev.cli(&["topic", "alter", "t", "--partitions", "3"]).run().ok();
    write(&web, 2, "in a new partition").await;
    assert_eq!(Events::open(&web, "", &id).await.record().await.0, "in a new partition");
    assert_eq!(events.record().await.0, "in a new partition");

    web.call("DELETE /topics/t", &[], "").await;
    assert_eq!(Events::open(&web, "", &id).await.next().await["event"], "failure");
    web.call("PUT /topics/t?partitions=1", &[], "").await;
    write(&web, 0, "in a new topic").await;
    while events.next().await["event"] != "failure" {}
    let mut events = Events::open(&web, "max_records=1", &id).await;
    assert_eq!(events.record().await.0, "in a new topic");
    let end = format!("last-event-id: {}", events.next().await["id"]);
    assert_eq!(web.call("GET /topics/t/records?max_records=1", &[EVENTS, &end], "").await.status, 204);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_has_a_start_for_each_partition_and_the_filter_of_the_command_line() {
    let (dev, web) = start().await;
    let order = |id| format!(r#"{{"id":{id},"city":"Z\u00fcrich"}}"#);
    write(&web, 0, &[0, 1, 2, 3].map(order).join("\n")).await;
    write(&web, 1, "a\nb").await;
    assert_eq!(web.values("from=0:4,1:1").await, ["b"]);
    assert_eq!(web.values("from=0:4").await, ["a", "b"]);
    let printed = dev
        .cli(&["consume", "t", "--from-beginning", "-e", "-n", "2", "--filter", "zürich AND value.id>=1"])
        .run();
    assert_eq!(printed.ok().text(), format!("{}\n{}\n", order(1), order(2)));
    let query = "filter=z%C3%BCrich+AND+value.id>=1&max_records=2".replace('>', "%3E");
    assert_eq!(web.values(&query).await, [order(1), order(2)]);

    let answer = web.call(&format!("GET /topics/t/records?{query}&partition=0&heartbeat=1m"), &[], "").await;
    let last: Value =
        serde_json::from_str(str::from_utf8(&answer.body).unwrap().lines().last().unwrap()).unwrap();
    assert_eq!(
        web.values(&format!("partition=0&from={}", last["heartbeat"]["from"].as_str().unwrap())).await,
        [order(3)]
    );

    dev.cli(&["topic", "trim", "t", "--partition", "1", "--offset", "1"]).run().ok();
    let answer = web.call("GET /topics/t/records?from=0:4,1:0", &[], "").await;
    assert!(
        answer.body.starts_with(br#"{"skipped":{"partition":1,"first_offset":0,"next_offset":1}}"#),
        "{answer:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_complete_read_has_the_last_chunk() {
    const LAST_CHUNK: &str = "\r\n0\r\n\r\n";
    let (mut dev, web) = start().await;
    write(&web, 0, "one").await;
    let mut read = async |query: &str, stops_broker: bool| {
        let mut stream = BufReader::new(TcpStream::connect(&web.0).await.unwrap());
        let request =
            format!("GET /topics/t/records?{query} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut text = String::new();
        while !text.contains(r#""value":"one""#) {
            assert_ne!(within("a line", stream.read_line(&mut text)).await.unwrap(), 0, "{text}");
        }
        if stops_broker {
            dev.stop();
        }
        within("the end of the response", stream.read_to_string(&mut text)).await.unwrap();
        text
    };
    assert!(read("from=earliest", false).await.ends_with(LAST_CHUNK));
    let failed = read("from=earliest&follow", true).await;
    assert!(failed.contains("SHUTTING_DOWN") && !failed.ends_with(LAST_CHUNK), "{failed}");
}

/// Searches partition 0 to its end. Returns the value and the outcome of each match, and the number of calls.
async fn search_all(web: &Web, mut request: v1::SearchRequest) -> (Vec<(String, RecordOutcome)>, usize) {
    (request.topic, request.ranges) = ("t".into(), vec![v1::SearchRange::default()]);
    let (mut found, mut calls) = (Vec::new(), 0);
    while !request.ranges.is_empty() {
        let mut answer: v1::SearchResponse =
            web.grpc("ConsumerService/Search", &[], request.clone()).await.unwrap();
        let result = answer.results.pop().unwrap();
        assert!(result.error.is_none() && result.rest != Some(request.ranges[0]), "{result:?}");
        let value = |found: &v1::FoundRecord| {
            String::from_utf8_lossy(found.record.as_ref().unwrap().value()).into_owned()
        };
        found.extend(result.records.iter().map(|found| (value(found), found.outcome())));
        request.ranges = Vec::from_iter(result.rest.filter(|rest| rest.first_offset < rest.end_offset()));
        calls += 1;
    }
    if request.backwards {
        found.reverse();
    }
    (found, calls)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_finds_each_match_once_within_any_limits_and_tells_its_outcome() {
    let (dev, web) = start().await;
    let mut producer = Transactional::open(&Api::connect(&dev).await, "a").await;
    let mut expected = Vec::new();
    for round in 0..6 {
        let filler = format!("{}\n", "x".repeat(10 + 300 * round)).repeat(60);
        write(&web, 0, &format!("hit {round}\n{filler}hit again")).await;
        expected.extend(
            [format!("hit {round}"), "hit again".to_owned()].map(|value| (value, RecordOutcome::Unspecified)),
        );
        producer.write("t", 0, &["hit a", "miss", "hit b"]).await.unwrap();
        let outcome = match round {
            5 => RecordOutcome::Pending,
            0 | 3 => producer.commit().await.map(|_| RecordOutcome::Committed).unwrap(),
            _ => producer.abort().await.map(|_| RecordOutcome::Aborted).unwrap(),
        };
        expected.extend(["hit a", "hit b"].map(|value| (value.to_owned(), outcome)));
    }
    for backwards in [false, true] {
        let all = v1::SearchRequest {
            filter: "HIT".into(),
            backwards,
            max_time_ms: Some(10_000),
            isolation_level: v1::IsolationLevel::ReadUncommitted.into(),
            ..Default::default()
        };
        assert_eq!(search_all(&web, all.clone()).await, (expected.clone(), 1));
        for limited in [
            v1::SearchRequest { max_records: Some(1), ..all.clone() },
            v1::SearchRequest { max_records: Some(3), ..all.clone() },
            v1::SearchRequest { max_bytes: Some(1), ..all.clone() },
            v1::SearchRequest { max_searched_bytes: Some(1), ..all.clone() },
        ] {
            let (found, calls) = search_all(&web, limited.clone()).await;
            assert!(found == expected && calls > 3, "{limited:?}: {calls} calls, {found:?}");
        }
        let committed =
            v1::SearchRequest { isolation_level: v1::IsolationLevel::ReadCommitted.into(), ..all };
        let counts =
            |(_, outcome): &&(_, _)| matches!(outcome, RecordOutcome::Unspecified | RecordOutcome::Committed);
        assert_eq!(
            search_all(&web, committed).await.0,
            Vec::from_iter(expected.iter().filter(counts).cloned())
        );
    }
}
