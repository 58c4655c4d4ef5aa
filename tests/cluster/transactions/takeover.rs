//! A coordinator is killed while transactions are open. Measures how long `read_committed` readers wait for
//! them. The figure is only printed. `just transaction-takeover` uses a release build with many transactions.

use crate::harness::{Cluster, Transactional, committed_values};
use futures_util::future::join_all;
use std::time::Instant;

const TOPIC: &str = "t";
const PARTITIONS: i32 = 20;
/// Default of `THALWEG_OPEN_TRANSACTIONS`.
const OPEN: usize = 50;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn open_transactions_are_committed_by_the_next_coordinator() {
    let open =
        std::env::var("THALWEG_OPEN_TRANSACTIONS").map_or(OPEN, |number| number.parse().expect("a number"));
    let mut cluster = Cluster::with_groups();
    cluster.create_topic(TOPIC, PARTITIONS.unsigned_abs(), &[]);
    let api = cluster.api(1).await;
    let opening = (0..open).map(|number| {
        let api = &api;
        async move {
            let mut producer = Transactional::open(api, &format!("id-{number}")).await;
            producer.write(TOPIC, number as i32 % PARTITIONS, &[&number.to_string()]).await.unwrap();
            producer
        }
    });
    let producers = join_all(opening).await;

    let killed = cluster.coordinator_ids()[0];
    cluster.coordinator(killed).kill();
    let begun = Instant::now();
    let committing = producers.into_iter().map(async |mut producer| producer.commit().await.unwrap());
    let reading = (0..PARTITIONS).map(|partition| committed_values(&api, TOPIC, partition));
    let reading = async {
        let values = join_all(reading).await;
        println!(
            "{open} open transactions: readers of all partitions went on {:.2?} after the kill",
            begun.elapsed()
        );
        values
    };
    let (_, values) = tokio::join!(join_all(committing), reading);
    let mut values: Vec<usize> = values.into_iter().flatten().map(|value| value.parse().unwrap()).collect();
    values.sort_unstable();
    assert_eq!(values, (0..open).collect::<Vec<_>>());
}
