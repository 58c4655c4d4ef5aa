//! Transactions need a feature level that the released versions do not have.

use crate::harness::{Api, Cluster, Transactional, committed_values, refused, repeated};
use thalweg_core::ErrorCode;
use thalweg_proto::v1;
use tonic::Code;

const TOPIC: &str = "transactions";

/// All brokers are upgraded, but not the cluster's feature level. A transactional id is refused by every
/// broker, with an error that names the command that helps.
pub fn are_refused(cluster: &Cluster) {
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
pub fn work(cluster: &Cluster) {
    cluster.create_topic(TOPIC, 1, &[]);
    run(async {
        let api: Api = cluster.api(1).await;
        let mut producer = Transactional::open(&api, "a").await;
        producer.write(TOPIC, 0, &["committed"]).await.unwrap();
        producer.commit().await.unwrap();
        producer.write(TOPIC, 0, &["aborted"]).await.unwrap();
        producer.abort().await.unwrap();
        assert_eq!(committed_values(&api, TOPIC, 0).await, ["committed"]);
    });
}

fn run(future: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future);
}
