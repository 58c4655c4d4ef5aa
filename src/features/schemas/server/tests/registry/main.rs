//! The rules of the registry, with a broker and a coordinator in memory.
#![allow(clippy::unwrap_used, reason = "a failed helper fails its test")]

mod coordinator;
mod copies;
mod load;

use coordinator::Coordinator;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use thalweg_cluster_logs::caller::Access;
use thalweg_cluster_logs::hooks::RecordValidator;
use thalweg_cluster_logs::local::partitions::BrokerTier;
use thalweg_cluster_logs::selection::{Decoding, Filter, SchemaJudge, TopicFilter, Verdict};
use thalweg_memory_logs::{MemoryBroker, batch, client, client_denied, records};
use thalweg_object_store::StoreLocation;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::{ApiError, v1};
use thalweg_schemas::Schemas;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::{ClusterId, ErrorCode};
use tokio::time::sleep;

const STRING: &str = r#""string""#;
const LONG: &str = r#""long""#;
/// The Avro string "hi", with the schema id 1.
const VALID: &str = "\0\0\0\0\x01\x04hi";
/// The same without its last byte.
const TRUNCATED: &str = "\0\0\0\0\x01\x04h";
/// The same string with the schema id 2.
const UNKNOWN_ID: &str = "\0\0\0\0\x02\x04hi";

struct Cluster {
    broker: MemoryBroker,
    coordinator: Arc<Coordinator>,
    schemas: Schemas,
}

impl Cluster {
    /// A cluster without a registry. Its topic `t` validates values.
    async fn start() -> Cluster {
        Cluster::of(MemoryBroker::start().await)
    }

    fn of(broker: MemoryBroker) -> Cluster {
        broker.create_topic("t", 1, &[("value.schema.validation", "full")]);
        let coordinator =
            Arc::new(Coordinator { context: broker.local().context.clone(), log: Default::default() });
        let schemas = Schemas::new(broker.local(), coordinator.clone());
        Cluster { broker, coordinator, schemas }
    }

    /// A cluster in which the values of `t` are strings.
    async fn with_schema() -> Cluster {
        let cluster = Cluster::start().await;
        assert_eq!(cluster.register("t-value", STRING).await.unwrap(), 1);
        cluster
    }

    /// Returns the schema's id.
    async fn register(&self, subject: &str, text: &str) -> Result<i32, ApiError> {
        let (response, _) = self.schemas.register_schema(&client(), registration(subject, text)).await?;
        Ok(response.version.unwrap().id)
    }

    async fn text_of(&self, id: i32) -> Result<String, ApiError> {
        let request = v1::GetSchemaRequest { id, ..Default::default() };
        let (response, _) = self.schemas.get_schema(&client(), request).await?;
        Ok(response.schema.unwrap().text)
    }

    async fn validate(&self, payload: Payload) -> Result<(), ApiError> {
        self.schemas.validate(&Access::Unlimited, "t", &payload).await
    }
}

fn registration(subject: &str, text: &str) -> v1::RegisterSchemaRequest {
    let schema =
        v1::Schema { format: v1::SchemaFormat::Avro.into(), text: text.to_owned(), ..Default::default() };
    v1::RegisterSchemaRequest { subject: subject.to_owned(), schema: Some(schema), ..Default::default() }
}

fn plain(values: &[&str]) -> Payload {
    Payload::Records(v1::RecordSet { records: records(values) })
}

fn tier_in(folder: &TempDir) -> Arc<BrokerTier> {
    let objects = StoreLocation::Folder(folder.path().to_owned()).open().unwrap();
    BrokerTier::new(objects, ClusterId("old".into()), 256 << 20, Duration::from_secs(1))
}

#[tokio::test(start_paused = true)]
async fn only_a_change_creates_the_registry() {
    let cluster = Cluster::start().await;
    assert_eq!(cluster.text_of(1).await.unwrap_err().code, ErrorCode::UnknownSchema);
    assert!(!cluster.schemas.exists());
    cluster.register("a", STRING).await.unwrap();
    assert!(cluster.schemas.exists());
    assert_eq!(cluster.text_of(1).await.unwrap(), STRING);
}

#[tokio::test(start_paused = true)]
async fn a_schema_of_another_broker_is_valid_at_once() {
    let cluster = Cluster::start().await;
    assert_eq!(cluster.validate(plain(&[VALID])).await.unwrap_err().code, ErrorCode::InvalidRecord);
    let other = Schemas::new(cluster.broker.local(), cluster.coordinator.clone());
    other.register_schema(&client(), registration("t-value", STRING)).await.unwrap();
    cluster.validate(plain(&[VALID])).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_change_is_planned_again_after_a_conflict() {
    let winner = Cluster::with_schema().await;
    let cluster = Cluster::start().await;
    cluster.coordinator.log.lock().competing = winner.coordinator.log.lock().records.clone();
    assert_eq!(cluster.register("a", LONG).await.unwrap(), 2);
    assert_eq!(cluster.text_of(1).await.unwrap(), STRING);
}

#[tokio::test(start_paused = true)]
async fn a_lost_reply_is_an_unknown_outcome_and_a_retry_finds_the_schema() {
    let cluster = Cluster::start().await;
    cluster.coordinator.log.lock().loses_write_replies = true;
    let error = cluster.register("a", STRING).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::RequestTimedOut);
    assert!(error.message.contains("may or may not have happened"), "{error}");
    assert_eq!(cluster.register("a", STRING).await.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_new_generation_replaces_the_copy() {
    let cluster = Cluster::with_schema().await;
    cluster.coordinator.log.lock().records.clear();
    cluster.coordinator.log.lock().restarts += 1;
    sleep(Duration::from_secs(2)).await;
    assert_eq!(cluster.text_of(1).await.unwrap_err().code, ErrorCode::UnknownSchema);
}

#[tokio::test(start_paused = true)]
async fn only_unknown_schemas_need_the_coordinator() {
    let cluster = Cluster::with_schema().await;
    cluster.coordinator.log.lock().is_down = true;
    sleep(Duration::from_secs(2)).await;
    assert_eq!(cluster.text_of(1).await.unwrap(), STRING);
    cluster.validate(plain(&[VALID])).await.unwrap();
    assert_eq!(cluster.text_of(2).await.unwrap_err().code, ErrorCode::CoordinatorNotAvailable);
    let error = cluster.validate(plain(&[UNKNOWN_ID])).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::CoordinatorNotAvailable);
}

#[tokio::test(start_paused = true)]
async fn only_a_filter_on_keys_waits_for_the_schema_of_a_key() {
    let cluster = Cluster::with_schema().await;
    cluster.coordinator.log.lock().is_down = true;
    sleep(Duration::from_secs(2)).await;
    let caller = client();
    let judge = |filter: &str| {
        let record =
            v1::Record { key: Some(UNKNOWN_ID.into()), value: Some(VALID.into()), ..Default::default() };
        let topic_filter = TopicFilter {
            topic: "t".to_owned(),
            filter: Arc::new(Filter::strict(filter).unwrap()),
            decoding: Decoding::STORED,
            owner: None,
        };
        cluster.schemas.judge(&caller, topic_filter, vec![record])
    };
    assert_eq!(judge("key=hi").await.unwrap_err().code, ErrorCode::CoordinatorNotAvailable);
    assert_eq!(judge("value=hi").await.unwrap(), [Verdict::Match]);
}

#[tokio::test(start_paused = true)]
async fn validation_names_the_first_invalid_record() {
    let cluster = Cluster::with_schema().await;
    for invalid in [TRUNCATED, UNKNOWN_ID, "no schema"] {
        let values = [VALID, invalid, invalid];
        for payload in [plain(&values), Payload::RecordBatch(batch(&values))] {
            let error = cluster.validate(payload).await.unwrap_err();
            assert_eq!(error.record().map(|(index, _)| index), Some(1), "{error}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn validation_is_required_only_by_a_setting() {
    let cluster = Cluster::start().await;
    cluster.broker.create_topic("keys", 1, &[("key.schema.validation", "id")]);
    cluster.broker.create_topic("plain", 1, &[]);
    let required = ["t", "keys", "plain", "absent"].map(|topic| cluster.schemas.is_required(topic));
    assert_eq!(required, [true, true, false, false]);
}

#[tokio::test(start_paused = true)]
async fn validation_and_registration_check_permissions() {
    let cluster = Cluster::with_schema().await;
    let caller = client_denied(Operation::Write, Resource::topic("t"));
    let error = cluster.schemas.validate(&caller.access, "t", &plain(&[TRUNCATED])).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::PermissionDenied);

    let caller = client_denied(Operation::Write, Resource::subject("a"));
    let error = cluster.schemas.register_schema(&caller, registration("a", LONG)).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::PermissionDenied);
}

#[tokio::test(start_paused = true)]
async fn json_is_encoded_and_decoded() {
    let cluster = Cluster::with_schema().await;
    let json = r#""hi""#;
    let request = v1::EncodeValuesRequest {
        subject: "t-value".to_owned(),
        json: vec![json.into()],
        ..Default::default()
    };
    let (encoded, _) = cluster.schemas.encode_values(&client(), request).await.unwrap();
    assert_eq!(encoded.values, [VALID.as_bytes()]);

    let request = v1::DecodeRecordsRequest { records: records(&[VALID]), ..Default::default() };
    let (decoded, _) = cluster.schemas.decode_records(&client(), request).await.unwrap();
    assert_eq!(decoded.records[0].value.as_ref().unwrap().json, json);
}

#[tokio::test(start_paused = true)]
async fn a_failing_save_blocks_uploads_only_for_a_while() {
    let folder = TempDir::new().unwrap();
    let tier = tier_in(&folder);
    let cluster = Cluster::with_schema().await;
    // The success at the end of the first outage resets the wait.
    for _ in 0..2 {
        cluster.coordinator.log.lock().is_down = true;
        assert_eq!(cluster.schemas.save(&tier).await.unwrap_err().code, ErrorCode::CoordinatorNotAvailable);
        sleep(tier.long_interval() * 6).await;
        cluster.schemas.save(&tier).await.unwrap();
        cluster.coordinator.log.lock().is_down = false;
        cluster.schemas.save(&tier).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn refused_writes_are_counted_for_each_validated_topic() {
    let cluster = Cluster::with_schema().await;
    cluster.broker.create_topic("plain", 1, &[]);
    cluster.validate(plain(&[VALID])).await.unwrap();
    cluster.validate(plain(&[TRUNCATED, TRUNCATED])).await.unwrap_err();
    let refused = thalweg_schemas::RefusedWrites { invalid: 1, undecided: 0 };
    assert_eq!(cluster.schemas.refused_writes(), [("t".to_owned(), refused)]);
    assert_eq!(cluster.schemas.totals().schemas, 1);
}
