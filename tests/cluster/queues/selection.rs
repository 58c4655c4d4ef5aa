//! Filters, priorities and fairness.

use super::{Queue, await_counts, json_of, start};
use crate::harness::{Api, Cluster, repeated, within};
use std::time::Duration;
use thalweg_proto::v1::{self, Outcome};
use thalweg_types::queue::settings::{FAIR_BY, FILTER, LOCK_DURATION, ORDER_BY_KEY, PRIORITY};

impl Queue {
    async fn change(
        &self,
        name: &str,
        value: &str,
        topics: &[&str],
    ) -> tonic::Result<v1::ConfigureQueueResponse> {
        let request = v1::ConfigureQueueRequest {
            group_id: "q".into(),
            set: [(name.to_owned(), value.to_owned())].into(),
            topics: topics.iter().map(|topic| (*topic).to_owned()).collect(),
            ..Default::default()
        };
        repeated(async || self.0.clone().configure_queue(request.clone()).await).await
    }

    /// Waits until the queue has scanned all records, and its description meets a condition.
    async fn described_when(
        &self,
        is_met: impl Fn(&v1::DescribeQueueResponse) -> bool,
    ) -> v1::DescribeQueueResponse {
        let request =
            v1::DescribeQueueRequest { group_id: "q".into(), with_tenants: true, ..Default::default() };
        let waiting = async {
            loop {
                let queue =
                    repeated(async || self.0.clone().describe_queue(request.clone()).await).await.unwrap();
                let has_all =
                    queue.partitions.iter().all(|one| one.log_end_offset == Some(one.scanned_offset));
                if has_all && is_met(&queue) {
                    return queue;
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        within("the expected description", waiting).await
    }

    /// Receives from the topics `urgent` and `bulk` until it has so many records. Returns their values.
    async fn values_of_both_topics(&self, count: usize) -> Vec<String> {
        let mut values = Vec::new();
        let receiving = async {
            while values.len() < count {
                let request = v1::ReceiveRequest {
                    group_id: "q".into(),
                    topics: vec!["bulk".into(), "urgent".into()],
                    ..Default::default()
                };
                let response =
                    repeated(async || self.0.clone().receive(request.clone()).await).await.unwrap();
                let records = response.deliveries.iter().flat_map(|delivery| &delivery.records);
                values.extend(records.map(|record| String::from_utf8(record.value().to_vec()).unwrap()));
            }
        };
        within("receiving from both topics", receiving).await;
        values
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_filter_skips_records_and_a_change_names_its_offset() {
    let dev = start("no header\n");
    let produce = |header: &str, lines: &str| {
        dev.cli(&["produce", "t", "--header", header]).input(lines).run().ok();
    };
    produce("kind=mail", "first\n");
    produce("kind=bill", "skipped at first\n");
    let queue = Queue::at(&Api::connect(&dev).await);
    for (name, value) in [(FILTER, "(header.kind=mail"), (FAIR_BY, "tenant"), (PRIORITY, "a:2,b")] {
        assert!(queue.change(name, value, &[]).await.unwrap_err().message().contains(name));
    }
    queue.change(FILTER, "header.kind=mail", &["t"]).await.unwrap();
    queue.accept(&queue.expect(&["first"]).await).await;
    let described = queue.described_when(|queue| queue.backlog == Some(0)).await;
    assert_eq!(
        (described.partitions[0].skipped_total, described.partitions[0].start_offset),
        (Some(2), Some(3))
    );

    let changed = queue.change(FILTER, "header.kind=bill", &[]).await.unwrap();
    assert_eq!(changed.filter_starts, [v1::QueueFilterStart { topic: "t".into(), partition: 0, offset: 2 }]);
    queue.accept(&queue.expect(&["skipped at first"]).await).await;
    produce("kind=mail", "skipped\n");
    produce("kind=bill", "second\n");
    queue.accept(&queue.expect(&["second"]).await).await;
    await_counts(&dev, [0, 0, 0, 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_small_tenant_overtakes_a_large_backlog_also_after_a_kill() {
    let mut dev = start("");
    dev.cli(&["produce", "t", "--header", "tenant=big"]).input("big\n".repeat(200_000).as_str()).run().ok();
    dev.cli(&["produce", "t", "--header", "tenant=small"]).input("a\nb\nc\n").run().ok();
    let queue = Queue::at(&Api::connect(&dev).await);
    queue.configure(&[(LOCK_DURATION, "1h")]).await;
    queue.change(FAIR_BY, "header.tenant", &["t"]).await.unwrap();
    let described = queue.described_when(|queue| queue.tenants.iter().all(|one| one.name.is_some())).await;
    let tenants = Vec::from_iter(described.tenants.iter().map(|one| (one.name(), one.waiting)));
    assert_eq!(tenants, [(&b"big"[..], 200_000), (&b"small"[..], 3)]);
    let held = queue.expect(&["big", "a"]).await;
    queue.settle(&held[1], Outcome::Accept).await.unwrap();

    dev.kill();
    dev.restart();
    let queue = Queue::at(&Api::connect(&dev).await);
    // The big tenant still has a worker.
    queue.accept(&queue.expect(&["b"]).await).await;
    queue.expect(&["c"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn urgent_jobs_overtake_across_brokers_and_a_failover() {
    let mut cluster = Cluster::with_groups();
    for topic in ["bulk", "urgent"] {
        cluster.create_topic(topic, 3, &[]);
        cluster.await_in_sync(topic);
        for partition in ["0", "1", "2"] {
            let lines = format!("{topic}\n").repeat(4);
            cluster.cli(&["produce", topic, "--partition", partition]).input(lines.as_str()).run().ok();
        }
    }
    let queue = Queue::at(&cluster.api(1).await);
    queue.configure(&[(ORDER_BY_KEY, "true"), (FAIR_BY, "key"), (LOCK_DURATION, "1h")]).await;
    queue.change(PRIORITY, "urgent,bulk", &["bulk", "urgent"]).await.unwrap();
    let described = queue.described_when(|queue| queue.backlog == Some(24)).await;
    let priorities = Vec::from_iter(described.priorities().into_iter().map(|one| (one.topics, one.backlog)));
    assert_eq!(priorities, [(vec!["urgent"], Some(12)), (vec!["bulk"], Some(12))]);
    assert_eq!(queue.values_of_both_topics(6).await, ["urgent"; 6]);

    let coordinator = json_of(cluster.cli(&["queue", "describe", "q"]))["coordinator"].as_i64().unwrap();
    cluster.coordinator(coordinator as i32).kill();
    assert_eq!(queue.values_of_both_topics(6).await, ["urgent"; 6]);
    assert_eq!(queue.values_of_both_topics(1).await, ["bulk"]);
}
