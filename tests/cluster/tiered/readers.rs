//! Each kind of reader: how much it downloads, and what it learns while the store fails.

use super::*;
use crate::harness::{Dev, StoreFault, StoreProxy, StoreRequest, fetch_request, with_item_results};
use crate::http::Web;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use thalweg_proto::ApiError;
use thalweg_proto::v1::queue_service_client::QueueServiceClient;
use thalweg_tests::kafka;
use thalweg_types::ErrorCode;
use thalweg_types::batch::BatchIter;

/// With a cache of 8 MiB, each has as much of it as each of 1,000 partitions has by default.
const PARTITIONS: i32 = 32;
/// The records of each partition.
const RECORDS: i64 = 72;
const RECORD_BYTES: usize = 10_000;
const KAFKA_STORAGE_ERROR: i16 = 56;

/// A broker whose topic `t` is only in the store.
struct Fixture {
    dev: Dev,
    api: Api,
    web: Web,
    proxy: StoreProxy,
    _store: Store,
}

impl Fixture {
    async fn start(partitions: i32) -> Fixture {
        let mut store = Store::s3();
        let proxy = StoreProxy::before(&mut store);
        let web = Web::free();
        let mut variables =
            Vec::from_iter(store.variables().into_iter().map(|(name, value)| (&*name.leak(), value)));
        variables.push(("THALWEG_HTTP_LISTEN", web.0.clone()));
        variables.push(("THALWEG_OBJECT_STORE_CACHE", "8MiB".to_owned()));
        variables.push(("THALWEG_OBJECT_STORE_INTERVAL", "500ms".to_owned()));
        let dev = Dev::start_with_variables(variables);
        let api = Api::connect(&dev).await;
        api.create_topic("t", partitions, &[("write.caching", "true")]).await;
        let value = "x".repeat(RECORD_BYTES);
        for partition in 0..partitions {
            for _ in 0..RECORDS / 6 {
                api.produce_values("t", partition, &[value.as_str(); 6]).await.unwrap();
            }
        }
        dev.cli(&["topic", "alter", "t"]).args(AT_ONCE.iter().flat_map(|config| ["-c", config])).run().ok();
        (0..partitions).for_each(|partition| await_empty_disk(&dev.addr().to_string(), partition));
        Fixture { dev, api, web, proxy, _store: store }
    }

    /// Runs a command, and counts the lines that it prints.
    fn lines_of(&self, command: &str) -> i64 {
        self.dev.cli(&Vec::from_iter(command.split(' '))).run().ok().text().lines().count() as i64
    }

    /// Reads all partitions with the unary Fetch. The first partition changes with each call, as in a poll.
    async fn fetch_all(&self) {
        let mut open =
            Vec::from_iter((0..PARTITIONS).flat_map(|index| fetch_request("t", index, 0).partitions));
        while !open.is_empty() {
            open.rotate_left(1);
            let request =
                v1::FetchRequest { partitions: open.clone(), max_bytes: Some(200_000), ..Default::default() };
            for data in self.api.consumer.clone().fetch(request).await.unwrap().into_inner().partitions {
                assert_eq!(data.error, None);
                open.iter_mut().find(|one| one.partition == data.partition).unwrap().offset =
                    data.next_offset;
            }
            open.retain(|one| one.offset < RECORDS);
        }
    }

    async fn fetch_all_with_kafka(&self) {
        let mut connection = crate::kafka::connect(&self.api).await;
        let mut request = kafka::fetch_request("t", 0, 0);
        let wanted = |index| kafka::fetch_request("t", index, 0).topics.remove(0).partitions;
        request.topics[0].partitions = (0..PARTITIONS).flat_map(wanted).collect();
        while request.topics[0].partitions.iter().any(|one| one.fetch_offset < RECORDS) {
            for data in connection.call(12, &request).await.unwrap().responses.remove(0).partitions {
                assert_eq!(data.error_code, 0);
                let wanted = &mut request.topics[0].partitions[data.partition_index as usize];
                if let Some(last) = BatchIter::new(&data.records.unwrap_or_default()).last() {
                    wanted.fetch_offset = last.unwrap().header.next_offset().get();
                }
            }
        }
    }

    /// Searches so many partitions to their ends, for a value that no record has.
    async fn search(&self, partitions: i32, backwards: bool) -> Result<(), ErrorCode> {
        let mut ranges = Vec::from_iter(
            (0..partitions).map(|partition| v1::SearchRange { partition, ..Default::default() }),
        );
        while !ranges.is_empty() {
            ranges.rotate_left(1);
            let request = v1::SearchRequest {
                topic: "t".into(),
                ranges: std::mem::take(&mut ranges),
                filter: "nowhere".into(),
                backwards,
                ..Default::default()
            };
            for result in self
                .api
                .consumer
                .clone()
                .search(with_item_results(request))
                .await
                .unwrap()
                .into_inner()
                .results
            {
                if let Some(error) = &result.error {
                    return Err(ApiError::from_proto(error).code);
                }
                ranges.extend(result.rest.filter(|rest| rest.end_offset != Some(rest.first_offset)));
            }
        }
        Ok(())
    }

    /// Checks that the commands with a time limit fail, and name the store.
    fn assert_commands_fail(&self) {
        for command in
            ["consume t --from-beginning", "consume t --from-beginning --group g", "queue work q t"]
        {
            // On a busy machine, the time can be over before a member knows its offsets.
            eventually(command, || {
                let cli = self.dev.cli(&Vec::from_iter(command.split(' '))).args(["--timeout-ms", "1500"]);
                cli.run()
                    .refused(&["some records may be unread"])
                    .stderr
                    .contains("object store")
                    .then_some(())
            });
        }
    }
}

/// The size of the range that a request downloads.
fn range_bytes(request: &StoreRequest) -> Option<u64> {
    let (first, last) = request.header("range")?.strip_prefix("bytes=")?.split_once('-')?;
    Some(last.parse::<u64>().ok()? + 1 - first.parse::<u64>().ok()?)
}

fn reads_records(request: &StoreRequest) -> bool {
    request.method == "GET" && request.path.ends_with(".log")
}

#[tokio::test]
#[ignore = "slow"]
async fn readers_of_many_partitions_download_little_more_than_they_read() {
    let fixture = Fixture::start(PARTITIONS).await;
    let downloaded = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&downloaded);
    fixture.proxy.inject(move |request| {
        counter.fetch_add(range_bytes(request).unwrap_or(0), Ordering::Relaxed);
        None
    });
    let records = i64::from(PARTITIONS) * RECORDS;
    let check = |reader: &str, limit: f64| {
        let times = downloaded.swap(0, Ordering::Relaxed) as f64 / (records as f64 * RECORD_BYTES as f64);
        // The cache still has a part of the topic from the reader before.
        assert!((0.7..=limit).contains(&times), "{reader} downloads the topic {times} times");
    };

    assert_eq!(fixture.lines_of("consume t --from-beginning --until-end -f %o\\n"), records);
    check("a stream", 1.2);
    assert!(fixture.web.values("from=earliest&filter=nowhere").await.is_empty());
    check("HTTP", 1.2);
    fixture.fetch_all().await;
    check("Fetch", 1.2);
    fixture.fetch_all_with_kafka().await;
    check("Kafka's Fetch", 1.2);
    for backwards in [false, true] {
        fixture.search(PARTITIONS, backwards).await.unwrap();
        check("a search", 1.2);
    }
    assert_eq!(fixture.lines_of("queue work q t --until-end"), records);
    check("a queue", 1.5);
}

#[tokio::test]
#[ignore = "slow"]
async fn each_reader_learns_that_the_store_refuses_its_records() {
    let fixture = Fixture::start(1).await;
    fixture.proxy.inject(|request| reads_records(request).then_some(StoreFault::ARCHIVED));
    let code = |status| ApiError::from_status(&status).unwrap().code;

    // A client without a backoff does not reach the store with each call.
    for _ in 0..200 {
        assert_eq!(code(fixture.api.fetch("t", 0, 0).await.unwrap_err()), ErrorCode::StorageError);
    }
    assert!(fixture.proxy.count(reads_records) < 100);
    let mut connection = crate::kafka::connect(&fixture.api).await;
    let response = connection.call(12, &kafka::fetch_request("t", 0, 0)).await.unwrap();
    assert_eq!(response.responses[0].partitions[0].error_code, KAFKA_STORAGE_ERROR);
    assert_eq!(fixture.web.call("GET /topics/t/records?from=earliest", &[], "").await.status, 503);
    assert_eq!(fixture.search(1, false).await, Err(ErrorCode::StorageError));
    fixture.assert_commands_fail();
    let request = v1::ReceiveRequest {
        group_id: "q".into(),
        topics: vec!["t".into()],
        max_wait_ms: Some(2_000),
        ..Default::default()
    };
    let received = QueueServiceClient::new(fixture.api.channel.clone()).receive(request).await;
    assert_eq!(code(received.unwrap_err()), ErrorCode::StorageError);
    eventually("the health check has the store's message", || {
        fixture.dev.cli(&["cluster", "health"]).run().text().contains("InvalidObjectState").then_some(())
    });

    fixture.proxy.heal();
    assert_eq!(fixture.lines_of("consume t --from-beginning --until-end --group g"), RECORDS);
    assert_eq!(fixture.lines_of("queue work q t --until-end"), RECORDS);
    assert_eq!(fixture.lines_of("consume t --timeout-ms 200"), 0);
    assert_eq!(fixture.lines_of("queue work q t --timeout-ms 200"), 0);
}

#[tokio::test]
#[ignore = "slow"]
async fn no_reader_takes_a_store_without_responses_for_the_end_of_the_topic() {
    let fixture = Fixture::start(1).await;
    fixture.proxy.inject(|request| reads_records(request).then_some(StoreFault::Stall));
    fixture.assert_commands_fail();
    assert_eq!(fixture.web.call("GET /topics/t/records?from=earliest", &[], "").await.status, 503);
}
