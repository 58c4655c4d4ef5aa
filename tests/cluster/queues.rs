//! Queues. `tools/check-conformance` tests the libraries' workers, and `tools/kafka-suites` Kafka's share consumers.

mod commands;
mod compaction;
mod dead_jobs;
mod faults;
mod figures;
mod http;
mod job_control;
mod ledger;
mod logs;
mod other_readers;
mod records;
mod retention;
mod selection;
mod selection_commands;
mod workers;

use crate::harness::{Api, Cli, Dev, eventually, repeated, within};
use serde_json::Value;
use thalweg_proto::v1::queue_service_client::QueueServiceClient;
use thalweg_proto::v1::{self, Outcome};
use tonic::Status;
use tonic::transport::Channel;

/// Starts `dev` with the topic `t`, which has one partition and these lines.
fn start(lines: &str) -> Dev {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t", "--partitions", "1"]).run().ok();
    dev.cli(&["produce", "t"]).input(lines).run().ok();
    dev
}

/// Runs a command, and parses its output.
pub fn json_of(command: Cli) -> Value {
    serde_json::from_slice(&command.args(["-o", "json"]).run().ok().stdout).unwrap()
}

/// Waits until the queue `q` has so many waiting, locked, retrying and dead records.
#[track_caller]
fn await_counts(dev: &Dev, wanted: [i64; 4]) {
    eventually(&format!("the counts are {wanted:?}"), || {
        let queue = json_of(dev.cli(&["queue", "describe", "q"]));
        (["waiting", "locked", "retrying", "dead"].map(|name| &queue[name])
            == wanted.each_ref().map(|count| Value::from(*count)).each_ref())
        .then_some(())
    });
}

/// One delivered record.
#[derive(Debug, Clone)]
struct Held {
    value: String,
    delivery_count: u32,
    /// Accepts the record.
    settlement: v1::Settlement,
}

/// The unary calls for the queue `q` and the topic `t`.
#[derive(Clone)]
struct Queue(QueueServiceClient<Channel>);

impl Queue {
    fn at(api: &Api) -> Queue {
        Queue(QueueServiceClient::new(api.channel.clone()))
    }

    async fn configure(&self, settings: &[(&str, &str)]) {
        let set = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let request = v1::ConfigureQueueRequest { group_id: "q".into(), set, ..Default::default() };
        repeated(async || self.0.clone().configure_queue(request.clone()).await).await.unwrap();
    }

    async fn poll(&self, max_records: u32, max_wait_ms: u32) -> Result<Vec<Held>, Status> {
        let request = v1::ReceiveRequest {
            group_id: "q".into(),
            topics: vec!["t".into()],
            max_records: Some(max_records),
            max_wait_ms: Some(max_wait_ms),
            ..Default::default()
        };
        let deliveries = within("Receive", self.0.clone().receive(request)).await?.into_inner().deliveries;
        let held = |delivery: &v1::Delivery, record: &v1::Record| Held {
            value: String::from_utf8(record.value.as_deref().unwrap().to_vec()).unwrap(),
            delivery_count: delivery.delivery_count,
            settlement: v1::Settlement {
                topic: delivery.topic.clone(),
                partition: delivery.partition,
                offset: record.offset,
                lock_id: delivery.lock_id,
                ..Default::default()
            },
        };
        Ok(deliveries
            .iter()
            .flat_map(|one| one.records.iter().map(move |record| held(one, record)))
            .collect())
    }

    /// Receives until it has exactly these values.
    async fn expect(&self, values: &[&str]) -> Vec<Held> {
        let mut all = Vec::new();
        let receiving = async {
            while all.len() < values.len() {
                let poll = async || {
                    self.poll((values.len() - all.len()) as u32, 1_000).await.map(tonic::Response::new)
                };
                all.extend(repeated(poll).await.unwrap());
            }
        };
        within(&format!("receiving {values:?}"), receiving).await;
        assert_eq!(Vec::from_iter(all.iter().map(|one| one.value.as_str())), values);
        all
    }

    async fn expect_nothing(&self) {
        let held = repeated(async || self.poll(100, 300).await.map(tonic::Response::new)).await.unwrap();
        assert!(held.is_empty(), "{held:?}");
    }

    async fn settle(&self, held: &Held, outcome: Outcome) -> Result<v1::SettleResponse, Status> {
        let request = v1::SettleRequest {
            group_id: "q".into(),
            settlements: vec![v1::Settlement { outcome: outcome.into(), ..held.settlement.clone() }],
        };
        repeated(async || self.0.clone().settle(request.clone()).await).await
    }

    async fn accept(&self, all: &[Held]) {
        for held in all {
            self.settle(held, Outcome::Accept).await.unwrap();
        }
    }
}
