//! Validation with costly records, and with a coordinator that hangs.

use super::*;
use tokio::time::Instant;

#[tokio::test(start_paused = true)]
async fn a_record_that_is_valid_alone_is_valid_in_a_batch() {
    let cluster = Cluster::start().await;
    cluster.register("t-value", r#"{"type": "array", "items": "null"}"#).await.unwrap();
    // An array of 524,321 nulls.
    let costly = "\0\0\0\0\x01\u{80}\x40\0";
    let mut values = vec![costly; 12];
    cluster.validate(plain(&values)).await.unwrap();
    values.push(TRUNCATED);
    for payload in [plain(&values), Payload::RecordBatch(batch(&values))] {
        let error = cluster.validate(payload).await.unwrap_err();
        assert_eq!(error.record().map(|(index, _)| index), Some(12), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn writes_do_not_wait_for_a_coordinator_that_hangs() {
    let cluster = Cluster::with_schema().await;
    cluster.validate(plain(&[VALID])).await.unwrap();
    cluster.coordinator.log.lock().hangs = true;
    for pause_ms in [300, 300, 300, 300, 5_000, 5_000] {
        sleep(Duration::from_millis(pause_ms)).await;
        // The clock is paused, so it advances only if the write waits for a timer.
        let before = Instant::now();
        cluster.validate(plain(&[VALID])).await.unwrap();
        assert_eq!(Instant::now(), before);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deletion_through_another_broker_counts_after_a_second() {
    for is_idle in [true, false] {
        let cluster = Cluster::with_schema().await;
        let other = Schemas::new(cluster.broker.local(), cluster.coordinator.clone());
        let request = v1::DeleteSchemaVersionsRequest { subject: "t-value".into(), ..Default::default() };
        other.delete_schema_versions(&client(), request).await.unwrap();
        for _ in 0..4 {
            if !is_idle {
                let _ = cluster.validate(plain(&[VALID])).await;
            }
            sleep(Duration::from_millis(250)).await;
        }
        assert_eq!(cluster.validate(plain(&[VALID])).await.unwrap_err().code, ErrorCode::InvalidRecord);
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_coordinator_the_latest_version_encodes_for_a_while_and_a_named_one_always() {
    let cluster = Cluster::with_schema().await;
    cluster.coordinator.log.lock().is_down = true;
    let encode = async |version| {
        let json = vec!["hi".into()];
        let request =
            v1::EncodeValuesRequest { subject: "t-value".into(), version, json, ..Default::default() };
        cluster.schemas.encode_values(&client(), request).await.map(|(response, _)| response.values)
    };
    assert_eq!(encode(None).await.unwrap(), [VALID]);
    sleep(Duration::from_secs(601)).await;
    assert_eq!(encode(None).await.unwrap_err().code, ErrorCode::CoordinatorNotAvailable);
    assert_eq!(encode(Some(1)).await.unwrap(), [VALID]);
}
