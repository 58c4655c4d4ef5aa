//! Conditional writes whose expected offset is only in the store.

use super::{AT_ONCE, await_empty_disk, create, start};
use crate::harness::{Store, Transactional, committed_values, records, refused};
use thalweg_proto::v1::{self, produce_request::Payload};
use thalweg_types::ErrorCode;
use tonic::Code;

#[tokio::test(flavor = "multi_thread")]
async fn markers_and_aborted_records_in_the_store_are_no_conflict() {
    let store = Store::folder();
    let cluster = start(&store, 1);
    create(&cluster, 1, &AT_ONCE);
    let api = cluster.api(1).await;
    let mut transaction = Transactional::open(&api, "a").await;
    transaction.write("t", 0, &["committed"]).await.unwrap();
    transaction.commit().await.unwrap();
    for _ in 0..3 {
        transaction.write("t", 0, &[&"x".repeat(100_000)]).await.unwrap();
    }
    transaction.abort().await.unwrap();
    committed_values(&api, "t", 0).await;

    // A single call, because a plain gRPC client does not retry.
    let write = async |expected| {
        await_empty_disk(cluster.endpoint(1), 0);
        let request = v1::ProduceRequest {
            topic: "t".to_owned(),
            partition: Some(0),
            payload: Some(Payload::Records(records(&["new"]))),
            acks: v1::Acks::All.into(),
            expected_offset: Some(expected),
            ..Default::default()
        };
        api.produce(request).await.map(|response| response.results[0].base_offset)
    };
    refused(write(0).await, Code::Aborted, ErrorCode::OffsetConflict);
    assert_eq!(write(1).await.unwrap(), 6);
    for expected in [1, 3, 6] {
        refused(write(expected).await, Code::Aborted, ErrorCode::OffsetConflict);
    }
}
