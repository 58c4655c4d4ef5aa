//! Transactions need a feature level that release 6632d19 does not have.

use crate::harness::{Api, Cluster, Transactional, committed_values, refused, repeated};
use thalweg_core::ErrorCode;
use thalweg_proto::v1;
use tonic::Code;

/// The first feature level with transactions.
const LEVEL: u64 = 4;

/// Checks that transactions work in a new topic if the cluster's level allows them, and are refused if not.
pub fn follow_the_level(cluster: &Cluster, level: u64, topic: &str) {
    if level < LEVEL { are_refused(cluster) } else { work(cluster, topic) }
}

/// All brokers are upgraded, but not the cluster's feature level. A transactional id is refused by every
/// broker, with an error that names the command that helps.
fn are_refused(cluster: &Cluster) {
    run(async {
        for id in cluster.broker_ids() {
            let api = cluster.api(id).await;
            let request = v1::InitProducerRequest { transactional_id: "a".into(), ..Default::default() };
            let answer = repeated(async || api.producer.clone().init_producer(request.clone()).await).await;
            let error = refused(answer, Code::FailedPrecondition, ErrorCode::IncompatibleFeatureLevel);
            assert!(error.message.contains("thalweg cluster features upgrade"), "{error}");
        }
    });
}

/// Transactions work as soon as the level is raised, without a restart.
fn work(cluster: &Cluster, topic: &str) {
    cluster.create_topic(topic, 1, &[]);
    run(async {
        let api: Api = cluster.api(1).await;
        let mut producer = Transactional::open(&api, "a").await;
        producer.write(topic, 0, &["committed"]).await.unwrap();
        producer.commit().await.unwrap();
        producer.write(topic, 0, &["aborted"]).await.unwrap();
        producer.abort().await.unwrap();
        assert_eq!(committed_values(&api, topic, 0).await, ["committed"]);
    });
}

fn run(future: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future);
}
