//! The rules of tiering, with brokers in memory.
#![allow(clippy::unwrap_used, reason = "a failed helper fails its test")]

mod cluster;
mod offsets;
mod restores;

use cluster::{Cluster, TIERED, pass_rounds, segments};
use std::collections::BTreeMap;
use std::time::Duration;
use tempfile::TempDir;
use thalweg_memory_logs::{MemoryBroker, client};
use thalweg_proto::v1;
use thalweg_types::{ErrorCode, Offset, TopicId};

const ENABLE: &str = "remote.storage.enable";

fn setting(key: &str, value: &str) -> BTreeMap<String, String> {
    BTreeMap::from([(key.to_owned(), value.to_owned())])
}

/// The request to restore a topic of the cluster `old`.
fn from_old(id: TopicId) -> v1::RestoreStoredTopicRequest {
    v1::RestoreStoredTopicRequest {
        cluster_id: "old".to_owned(),
        topic_id: id.to_string(),
        ..Default::default()
    }
}

#[tokio::test(start_paused = true)]
async fn a_broker_without_an_object_store_refuses_and_reports_tiered_topics() {
    let cluster = Cluster::of(MemoryBroker::start().await, false);
    cluster.tiering.apply_default(&mut BTreeMap::new()).unwrap();
    let error = cluster.tiering.check_settings(&setting(ENABLE, " TRUE "), "set").unwrap_err();
    assert_eq!(error.code, ErrorCode::InvalidConfig);
    assert_eq!(error.field.unwrap(), "set[remote.storage.enable]");
    assert_eq!(cluster.restore(from_old(TopicId([1; 16]))).await.unwrap_err().code, ErrorCode::Unsupported);

    pass_rounds(1).await;
    assert!(cluster.problems().is_empty());
    cluster.broker.create_topic("t", 1, &TIERED);
    pass_rounds(1).await;
    assert_eq!(cluster.problems(), ["object store"]);
}

#[tokio::test(start_paused = true)]
async fn the_default_skips_compacted_topics_and_explicit_settings() {
    let folder = TempDir::new().unwrap();
    let old = Cluster::start("old", &folder).await;
    for (mut settings, expected) in [
        (BTreeMap::new(), Some("true")),
        (setting(ENABLE, "false"), Some("false")),
        (setting("cleanup.policy", "delete,compact"), None),
    ] {
        old.tiering.apply_default(&mut settings).unwrap();
        assert_eq!(settings.get(ENABLE).map(String::as_str), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_keeps_the_last_offsets_while_the_groups_cannot_be_read() {
    let folder = TempDir::new().unwrap();
    let old = Cluster::start("old", &folder).await;
    old.commit(1);
    let id = old.create(&["a", "b"]).await;
    assert_eq!(old.saved(id).await.ends, [Some(2)]);

    old.stop_coordinator();
    old.upload(&["c"]).await;
    let saved = old.saved(id).await;
    assert_eq!(saved.ends, [Some(3)]);
    assert_eq!(saved.groups["g"][0].offset, 1);
}

#[tokio::test(start_paused = true)]
async fn a_listing_filters_by_cluster_and_continues_after_its_token() {
    let folder = TempDir::new().unwrap();
    let old = Cluster::start("old", &folder).await;
    let new = Cluster::start("new", &folder).await;
    old.create(&["a"]).await;
    let first = new.create(&["a"]).await;
    for (cluster_id, page_token, expected) in [
        ("", String::new(), vec!["new/t", "old/t"]),
        ("new", String::new(), vec!["new/t"]),
        ("", format!("new/{first}"), vec!["old/t"]),
    ] {
        let request = v1::ListStoredTopicsRequest { cluster_id: cluster_id.to_owned(), page_token };
        let listed = new.tiering.list_stored_topics(&client(), request).await.unwrap();
        let names = listed.topics.iter().map(|topic| format!("{}/{}", topic.cluster_id, topic.name));
        assert_eq!(Vec::from_iter(names), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_limits_group_offsets_to_the_restored_records() {
    let folder = TempDir::new().unwrap();
    let old = Cluster::start("old", &folder).await;
    let new = Cluster::start("new", &folder).await;
    old.commit(7);
    let id = old.create(&["a", "b"]).await;
    let restored = new.restore(from_old(id)).await.unwrap();
    assert_eq!(restored.schema_count, 1);
    assert_eq!(restored.partitions[0].end_offset, 2);
    assert_eq!(restored.groups[0].partitions_ahead, 1);
    assert_eq!(new.committed(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_refused_restore_writes_no_object() {
    let folder = TempDir::new().unwrap();
    let old = Cluster::start("old", &folder).await;
    let new = Cluster::start("new", &folder).await;
    let id = old.create(&["a"]).await;
    assert!(old.restore(from_old(id)).await.unwrap_err().message.contains("still has the topic"));
    assert_eq!(new.restore(from_old(TopicId([1; 16]))).await.unwrap_err().code, ErrorCode::UnknownTopic);
    let internal = v1::RestoreStoredTopicRequest { name: "__schemas".to_owned(), ..from_old(id) };
    assert_eq!(new.restore(internal).await.unwrap_err().field.unwrap(), "name");
    new.broker.create_topic("t", 1, &[]);
    assert_eq!(new.restore(from_old(id)).await.unwrap_err().code, ErrorCode::TopicAlreadyExists);
    assert!(!folder.path().join("new").exists());
}

#[tokio::test(start_paused = true)]
async fn a_restore_needs_its_schemas_but_not_its_groups() {
    let folder = TempDir::new().unwrap();
    let old = Cluster::start("old", &folder).await;
    let new = Cluster::start("new", &folder).await;
    let mut request = from_old(old.create(&["a"]).await);
    new.stop_coordinator();
    assert_eq!(new.restore(request.clone()).await.unwrap_err().field.unwrap(), "without_schemas");
    request.without_schemas = true;
    assert!(new.restore(request).await.unwrap().groups[0].error.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_restore_reports_expired_records_and_missing_segments() {
    let folder = TempDir::new().unwrap();
    let old = Cluster::start("old", &folder).await;
    let new = Cluster::start("new", &folder).await;
    let mut request = from_old(old.create(&["a", "b"]).await);
    old.upload(&["c"]).await;
    old.stop();
    tokio::time::sleep(Duration::from_secs(700)).await;
    assert!(new.restore(request.clone()).await.unwrap_err().message.contains("would expire at once"));

    std::fs::remove_file(&segments(folder.path())[1]).unwrap();
    request.configs = setting("retention.ms", "-1");
    assert_eq!(new.restore(request).await.unwrap().partitions[0].missing_segments, [2]);
}

#[tokio::test(start_paused = true)]
async fn a_restored_topic_is_not_copied_and_its_deletion_leaves_the_original() {
    let folder = TempDir::new().unwrap();
    let old = Cluster::start("old", &folder).await;
    let new = Cluster::start("new", &folder).await;
    let id = old.create(&["a", "b"]).await;
    let original = segments(folder.path());
    assert_eq!(original.len(), 1);
    new.restore(from_old(id)).await.unwrap();
    pass_rounds(1).await;
    assert_eq!(new.read().await, ["a", "b"]);
    assert_eq!(segments(folder.path()), original);

    let local = new.broker.local();
    let partition = local.partitions.led("t", 0).unwrap();
    local.partitions.delete_before(&partition, Offset(2)).await.unwrap();
    pass_rounds(16).await;
    new.broker.delete_topic("t");
    pass_rounds(4).await;
    assert!(local.context.metadata.snapshot().topics_to_purge().is_empty());
    assert_eq!(segments(folder.path()), original);
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_is_created_again_has_none_of_the_old_objects() {
    let folder = TempDir::new().unwrap();
    let old = Cluster::start("old", &folder).await;
    let id = old.create(&["a", "b"]).await;
    assert_eq!(old.read().await, ["a", "b"]);
    let objects = folder.path().join(format!("old/{id}"));
    assert!(objects.exists());

    old.broker.delete_topic("t");
    old.create(&["c"]).await;
    pass_rounds(1).await;
    assert!(!objects.exists());
    assert_eq!(old.read().await, ["c"]);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_deleted_in_a_shared_folder_until_it_is_claimed() {
    let folder = TempDir::new().unwrap();
    let old = Cluster::start("old", &folder).await;
    old.create(&["a"]).await;
    old.stop();
    let copy = Cluster::start("old", &folder).await;
    let id = copy.create(&["b"]).await;
    let objects = folder.path().join(format!("old/{id}"));
    copy.broker.delete_topic("t");
    pass_rounds(4).await;
    assert_eq!(copy.problems(), ["folder in the object store"]);
    assert_eq!(segments(&objects).len(), 1);

    let claimed = copy.tiering.claim_store(&client(), v1::ClaimStoreRequest {}).await.unwrap();
    assert_eq!(claimed.other_users, 1);
    pass_rounds(4).await;
    assert!(copy.problems().is_empty());
    assert!(!objects.exists());
}
