//! Short transactions of the SDK that follow each other without a pause.

use crate::harness::{Api, Dev, committed_values};
use futures_util::future::try_join_all;
use thalweg_client::{Client, ProducerConfig, Record, TransactionalProducerConfig};

const TOPIC: &str = "t";
/// Number of producers. Each has its own partition.
const PRODUCERS: i32 = 4;
const TRANSACTIONS: usize = 500;

/// Readers must get exactly the committed records, including the last one, whose marker no later transaction
/// brings.
#[tokio::test(flavor = "multi_thread", worker_threads = 8)]
#[ignore = "slow"]
async fn every_transaction_is_committed_or_aborted_as_its_producer_said() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic(TOPIC, PRODUCERS, &[]).await;
    let client = Client::connect(dev.addr().to_string().as_str()).await.unwrap();
    let is_committed = |number: &usize| number % 10 != 3;
    let producers = (0..PRODUCERS).map(|partition| {
        let client = client.clone();
        tokio::spawn(async move {
            let mut producer = client.transactional_producer(format!("p{partition}").as_str()).await.unwrap();
            for number in 0..TRANSACTIONS {
                let (mut transaction, value) = (producer.begin().await.unwrap(), number.to_string());
                let delivery = transaction.send(Record::new(TOPIC).partition(partition).value(&value)).await;
                if is_committed(&number) {
                    transaction.commit().await.unwrap();
                } else {
                    delivery.unwrap().await.unwrap();
                    transaction.abort().await.unwrap();
                }
            }
        })
    });
    try_join_all(producers).await.unwrap();
    let expected: Vec<String> =
        (0..TRANSACTIONS).filter(is_committed).map(|number| number.to_string()).collect();
    for partition in 0..PRODUCERS {
        assert_eq!(committed_values(&api, TOPIC, partition).await, expected);
    }
}

/// Each transaction has several batches in two partitions, and is filled while the previous one is committed.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "slow"]
async fn transactions_that_are_committed_in_the_background_stay_apart() {
    const RECORDS: usize = 20;
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic(TOPIC, 2, &[]).await;
    let client = Client::connect(dev.addr().to_string().as_str()).await.unwrap();
    let config = TransactionalProducerConfig::new("p").producer(ProducerConfig::default().batch_size(200));
    let mut producer = client.transactional_producer(config).await.unwrap();
    let mut expected = Vec::new();
    for row in 0..20 {
        let mut transaction = producer.begin().await.unwrap();
        for number in 0..5 {
            let values = (0..RECORDS).map(|index| format!("{row}-{number}-{index}"));
            for value in values.clone() {
                for partition in 0..2 {
                    drop(
                        transaction
                            .send(Record::new(TOPIC).partition(partition).value(&value))
                            .await
                            .unwrap(),
                    );
                }
            }
            // The last transaction of a row is dropped while the previous one is being committed.
            if number < 4 {
                transaction.commit_and_begin().await.unwrap();
                expected.extend(values);
            }
        }
    }
    producer.close().await.unwrap();
    for partition in 0..2 {
        assert_eq!(committed_values(&api, TOPIC, partition).await, expected);
    }
}
