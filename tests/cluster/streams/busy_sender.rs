//! A task that sends with the SDK and does not yield.

use crate::harness::{Api, Dev};
use futures_util::FutureExt;
use std::time::{Duration, Instant};
use thalweg_client::{Client, ProducerConfig, Record};

/// How long the test waits before it gives up.
const GIVES_UP_AFTER: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_batches_are_sent_while_the_task_that_filled_them_keeps_its_thread() {
    let dev = Dev::start();
    Api::connect(&dev).await.create_topic("t", 1, &[]).await;
    let client = Client::connect(dev.addr().to_string().as_str()).await.unwrap();
    let producer = client.producer(ProducerConfig::default().batch_size(1_500)).await.unwrap();
    let task = tokio::spawn(async move {
        let value = [7_u8; 1_000];
        let record = || Record::new("t").value(&value);
        producer.send(record()).await.unwrap().await.unwrap();
        // Let the producer's own tasks become idle.
        tokio::time::sleep(Duration::from_millis(100)).await;
        // Each record closes the batch of the one before it. Some are sent while others are in flight.
        let mut deliveries = Vec::new();
        for _ in 0..50 {
            deliveries.push(producer.try_send(record()).unwrap());
            std::thread::sleep(Duration::from_micros(100));
        }
        deliveries.pop();
        let begun = Instant::now();
        for mut delivery in deliveries {
            while (&mut delivery).now_or_never().is_none() {
                assert!(begun.elapsed() < GIVES_UP_AFTER, "a full batch was not delivered");
                std::thread::sleep(Duration::from_millis(1));
            }
        }
    });
    task.await.unwrap();
}
