//! The copies in the object store: saves, restores and repairs.

use crate::{Cluster, LONG, STRING, VALID, plain, tier_in};
use std::collections::BTreeMap;
use std::fs;
use tempfile::TempDir;
use thalweg_cluster_logs::local::partitions::BrokerTier;
use thalweg_memory_logs::{MemoryBroker, client};
use thalweg_object_store::StoreLocation;
use thalweg_object_store::schemas::SavedCopy;
use thalweg_proto::{ApiError, v1};
use thalweg_schemas::Schemas;
use thalweg_state_transfer::{Import, Mode, Parts, Requester, RestoredSchemas, StoredCut, TopicState};
use thalweg_types::ErrorCode;
use tokio::time::{Instant, sleep};

impl Cluster {
    /// Returns the number of new schemas.
    async fn restore(&self, tier: &BrokerTier, is_dry_run: bool) -> Result<usize, ApiError> {
        let topics = BTreeMap::from([("old".to_owned(), vec!["t".to_owned()])]);
        let requester = Requester::new(client());
        let mode = if is_dry_run { Mode::Check } else { Mode::Apply };
        let import = Import { requester: Some(&requester), ..Import::of(&[], mode) };
        let (parts, mut receiver) = Parts::channel();
        self.schemas.export_stored(StoredCut { tier, topics: &topics, is_left_out: false }, parts).await?;
        while let Some(part) = receiver.recv().await {
            self.schemas.import(part, import).await?;
        }
        let restored = requester.schemas.into_inner().unwrap_or_default();
        let added_schemas = restored.added_schemas;
        assert_eq!(restored, RestoredSchemas { added_schemas, ..Default::default() });
        Ok(added_schemas)
    }

    /// Empties the log. With a `lost_at` of 0, the metadata does not know that.
    fn lose_log(&self, lost_at: u64) {
        let mut log = self.coordinator.log.lock();
        log.records.clear();
        log.restarts += 1;
        log.lost_at = lost_at;
    }

    async fn begin_empty(&self) {
        let request = v1::ConfigureSubjectRequest { begin_empty: true, ..Default::default() };
        drop(self.schemas.configure_subject(&client(), request).await.unwrap());
    }

    async fn maintain(&self, tier: &BrokerTier) -> Result<(), ApiError> {
        tier.set_only_user(true, Instant::now());
        self.schemas.maintain_copies(tier).await
    }

    /// Saves more copies than are kept.
    async fn save_six_changes(&self, tier: &BrokerTier) {
        for number in 0..6 {
            self.register(&format!("s{number}"), LONG).await.unwrap();
            self.schemas.save(tier).await.unwrap();
        }
    }
}

async fn copies(tier: &BrokerTier) -> Vec<SavedCopy> {
    SavedCopy::list(tier.objects(), "old").await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_restore_adds_missing_schemas_and_refuses_conflicting_ids() {
    let folder = TempDir::new().unwrap();
    let tier = tier_in(&folder);
    Cluster::with_schema().await.schemas.save(&tier).await.unwrap();

    let new = Cluster::start().await;
    assert_eq!(new.restore(&tier, true).await.unwrap(), 1);
    assert!(!new.schemas.exists());
    assert_eq!(new.restore(&tier, false).await.unwrap(), 1);
    assert_eq!(new.restore(&tier, false).await.unwrap(), 0);
    new.validate(plain(&[VALID])).await.unwrap();

    let conflicting = Cluster::start().await;
    conflicting.register("a", LONG).await.unwrap();
    for is_dry_run in [true, false] {
        assert_eq!(
            conflicting.restore(&tier, is_dry_run).await.unwrap_err().code,
            ErrorCode::PolicyViolation
        );
    }
}

#[tokio::test(start_paused = true)]
async fn older_copies_are_deleted_only_by_the_only_user_of_the_folder() {
    let folder = TempDir::new().unwrap();
    let tier = tier_in(&folder);
    let cluster = Cluster::start().await;
    cluster.save_six_changes(&tier).await;
    cluster.schemas.maintain_copies(&tier).await.unwrap();
    let all = copies(&tier).await;
    assert_eq!(all.len(), 6);
    cluster.maintain(&tier).await.unwrap();
    assert_eq!(copies(&tier).await, all[2..]);
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_is_gone_or_damaged_is_saved_again() {
    let folder = TempDir::new().unwrap();
    let tier = tier_in(&folder);
    let cluster = Cluster::with_schema().await;
    cluster.maintain(&tier).await.unwrap();
    SavedCopy::delete(tier.objects(), copies(&tier).await).await.unwrap();
    cluster.maintain(&tier).await.unwrap();
    cluster.maintain(&tier).await.unwrap();

    let key = copies(&tier).await[0].key.to_string();
    fs::write(folder.path().join(&key), "damaged").unwrap();
    let new = Cluster::start().await;
    assert!(new.restore(&tier, false).await.unwrap_err().message.contains(&key));
    sleep(tier.long_interval() * 10).await;
    cluster.maintain(&tier).await.unwrap();
    assert_eq!(new.restore(&tier, false).await.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_lost_registry_gives_no_id_and_is_not_saved_until_it_is_repaired() {
    let folder = TempDir::new().unwrap();
    let tier = tier_in(&folder);
    let cluster = Cluster::with_schema().await;
    cluster.lose_log(7);
    assert_eq!(cluster.register("a", LONG).await.unwrap_err().code, ErrorCode::CoordinatorNotAvailable);
    assert_eq!(cluster.text_of(2).await.unwrap_err().code, ErrorCode::CoordinatorNotAvailable);
    cluster.maintain(&tier).await.unwrap_err();
    assert_eq!(copies(&tier).await, []);
    cluster.validate(plain(&[VALID])).await.unwrap();

    cluster.begin_empty().await;
    assert!(cluster.register("a", LONG).await.unwrap() > 100_001);
    assert_eq!(cluster.text_of(1).await.unwrap(), STRING, "the broker's memory is a copy too");
}

#[tokio::test(start_paused = true)]
async fn saved_schemas_return_after_an_unnoticed_loss_and_after_giving_up() {
    for lost_at in [0, 7] {
        let folder = TempDir::new().unwrap();
        let tier = tier_in(&folder);
        let mut cluster = Cluster::with_schema().await;
        cluster.schemas.save(&tier).await.unwrap();
        cluster.lose_log(lost_at);
        cluster.schemas = Schemas::new(cluster.broker.local(), cluster.coordinator.clone());
        cluster.begin_empty().await;
        let error = cluster.schemas.maintain_copies(&tier).await.unwrap_err();
        assert!(error.message.contains("only user"), "{error}");
        assert!(cluster.register("a", LONG).await.unwrap() > 100_000);
        cluster.maintain(&tier).await.unwrap();
        assert_eq!(cluster.text_of(1).await.unwrap(), STRING);
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_whose_id_was_used_again_is_kept_and_reported() {
    let folder = TempDir::new().unwrap();
    let tier = tier_in(&folder);
    let cluster = Cluster::with_schema().await;
    cluster.schemas.save(&tier).await.unwrap();
    cluster.maintain(&tier).await.unwrap();
    let first = copies(&tier).await.remove(0);
    cluster.lose_log(0);
    cluster.save_six_changes(&tier).await;
    let error = cluster.maintain(&tier).await.unwrap_err();
    assert!(error.message.contains(&format!("{} has for the id 1", first.key)), "{error}");
    assert_eq!(copies(&tier).await[0], first);
}

#[tokio::test(start_paused = true)]
async fn the_first_schema_after_a_return_to_a_snapshot_gets_no_saved_id() {
    let folder = TempDir::new().unwrap();
    let tier = tier_in(&folder);
    let objects = StoreLocation::Folder(folder.path().to_owned()).open().unwrap();
    let cluster = Cluster::of(MemoryBroker::start_with_store("old", objects).await);
    assert_eq!(cluster.register("a", STRING).await.unwrap(), 1);
    cluster.schemas.save(&tier).await.unwrap();
    let snapshot = cluster.coordinator.log.lock().records.clone();

    cluster.coordinator.log.lock().restarts += 1;
    assert_eq!(cluster.register("b", LONG).await.unwrap(), 2, "a restart skips no ids");
    cluster.schemas.save(&tier).await.unwrap();

    cluster.lose_log(0);
    cluster.coordinator.log.lock().records = snapshot;
    assert!(cluster.register("c", r#""int""#).await.unwrap() > 100_002);
    cluster.maintain(&tier).await.unwrap();
    assert_eq!(cluster.text_of(2).await.unwrap(), LONG);
}
