//! Tests of controllers that have lost metadata which brokers or other controllers still have.

use crate::group::{Group, code, settled, until};
use std::fs;
use std::path::Path;
use thalweg_controller::{Controller, ControllerSeams};
use thalweg_metadata::{MetadataImage, PartitionImage};
use thalweg_proto::internal::v1 as wire;
use thalweg_proto::internal::v1::watch_image_response::Update;
use thalweg_proto::v1;
use thalweg_runtime::Shutdown;
use thalweg_types::{BrokerId, ClusterId, ErrorCode};

const ALL: [u64; 3] = [1, 2, 3];

fn copy_folder(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_folder(&entry.path(), &to);
        } else {
            fs::copy(entry.path(), to).unwrap();
        }
    }
}

/// Copies the folders of stopped controllers.
fn back_up(group: &Group, ids: &[u64]) {
    for id in ids {
        let folder = group.config(*id).data_dir;
        copy_folder(&folder, &folder.with_extension("copy"));
    }
}

fn restore(group: &Group, ids: &[u64]) {
    for id in ids {
        let folder = group.config(*id).data_dir;
        copy_folder(&folder.with_extension("copy"), &folder);
    }
}

async fn stop_all(group: &mut Group) {
    for id in ALL {
        group.stop(id).await;
    }
}

async fn start_all(group: &mut Group) {
    for id in ALL {
        group.boot(id).await;
    }
}

fn partition<'a>(image: &'a MetadataImage, topic: &str) -> &'a PartitionImage {
    &image.topic(topic).unwrap().partitions[0]
}

async fn report(group: &Group, request: wire::ReportDataRequest) -> wire::ReportDataResponse {
    settled(|| async { group.internal(1).report_data(request.clone()).await }).await.unwrap().into_inner()
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_restore_the_replica_with_the_longest_log_leads() {
    let mut group = Group::start(&ALL).await;
    group.register(1, 1).await;
    group.create_in_the_end(1, "old").await;
    stop_all(&mut group).await;
    back_up(&group, &ALL);
    start_all(&mut group).await;
    group.create_in_the_end(1, "lost").await;
    let known = group.image_in_the_end(1).await;
    let position = known.position();
    stop_all(&mut group).await;
    restore(&group, &ALL);
    start_all(&mut group).await;

    // Create topics until the version is higher than the watcher's.
    for n in 0.. {
        group.create_in_the_end(1, &format!("new-{n}")).await;
        if group.image_in_the_end(1).await.version() > position.version {
            break;
        }
    }
    let from = wire::WatchImageRequest {
        from_version: position.version.get(),
        leadership_id: position.leadership.unwrap().0.to_vec().into(),
        ..Default::default()
    };
    let mut watch =
        settled(|| async { group.internal(1).watch_image(from.clone()).await }).await.unwrap().into_inner();
    let first = watch.message().await.unwrap().unwrap().update;
    assert!(matches!(first, Some(Update::Snapshot(_))), "changes would be applied to another history");

    // A broker with the lost history comes back.
    let epoch = group.register(1, 1).await;
    let image = group.image_in_the_end(1).await;
    assert!(image.needs_recovery(&known));
    let outdated = wire::OutdatedMetadata {
        version: image.version().get(),
        parted_at: image.last_common_version(&known).get(),
        ..Default::default()
    };
    let told = wire::ReportDataRequest {
        broker_id: 1,
        broker_epoch: epoch,
        outdated: Some(outdated),
        ..Default::default()
    };
    let begun = report(&group, told.clone()).await.metadata_version;
    let image = group.image_in_the_end(1).await;
    assert!(image.version().get() >= begun && image.without_isr_count() == image.partition_count());

    let held = |topic: &str, newest_epoch| wire::HeldReplica {
        topic_id: image.topic(topic).unwrap().id.0.to_vec().into(),
        has_log: true,
        last_epoch: newest_epoch,
        log_end: 90,
        newest_epoch,
        ..Default::default()
    };
    let replicas = wire::ReportDataRequest { outdated: None, replicas: vec![held("old", 7)], ..told.clone() };
    report(&group, replicas).await;
    let image = group.image_in_the_end(1).await;
    let old = partition(&image, "old");
    assert_eq!((old.leader, old.isr.as_slice()), (BrokerId(1), &[BrokerId(1)][..]));
    assert!(old.leader_epoch.get() > 7, "the log has epoch 7 already");
    assert_eq!(partition(&image, "new-0").leader, BrokerId::NONE, "nobody told of it");

    // The same report again has no effect.
    report(&group, told).await;
    assert!(partition(&group.image_in_the_end(1).await, "old").is_online());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_controller_with_metadata_that_its_group_has_lost_stops() {
    let mut group = Group::start(&ALL).await;
    group.register(1, 1).await;
    stop_all(&mut group).await;
    back_up(&group, &[1, 2]);
    start_all(&mut group).await;
    group.create_in_the_end(1, "lost").await;
    until("controller 3 to know it", || async { group.image(3).await.ok()?.topic("lost").map(drop) }).await;
    stop_all(&mut group).await;
    restore(&group, &[1, 2]);
    for id in [1, 2] {
        group.boot(id).await;
    }
    for n in 0..20 {
        group.create_in_the_end(1, &format!("new-{n}")).await;
    }
    group.boot(3).await;
    // The controller cannot undo what it has applied, so it stops. If it had not yet stored an entry as
    // committed, Raft replaces the entry, and the controller ends up with the group's metadata.
    let ended = until("controller 3 to leave what was lost", || async {
        if group.has_ended(3) {
            return Some(true);
        }
        let image = group.image(3).await.ok()?;
        (image.topic("lost").is_none() && image.topic("new-19").is_some()).then_some(false)
    });
    if ended.await {
        let error = group.end_of(3).await;
        assert!(error.contains("remove-voter 3"), "{error}");
    }
    assert!(group.image_in_the_end(1).await.topic("lost").is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_that_brokers_have_set_aside_are_restored_or_deleted() {
    let group = Group::start(&[1]).await;
    let epoch = group.register(1, 1).await;
    let aside = |name: &str, id: u8, partitions: i32| wire::SetAsideTopic {
        topic_id: vec![id; 16].into(),
        name: name.into(),
        overrides: [("retention.ms".to_owned(), "77".to_owned())].into(),
        partition_count: partitions,
        known_at: 5,
        partitions: (0..partitions)
            .map(|partition| wire::SetAsidePartition {
                partition,
                replicas: vec![1],
                path: format!("/data/{name}-{partition}.ab-set-aside"),
                log_bytes: 10,
            })
            .collect(),
        ..Default::default()
    };
    let of = |set_aside| wire::ReportDataRequest {
        broker_id: 1,
        broker_epoch: epoch,
        set_aside,
        ..Default::default()
    };
    let offsets = wire::SetAsideTopic { internal: true, ..aside("__consumer_offsets", 9, 2) };
    let transactions = wire::SetAsideTopic { internal: true, ..aside("__transaction_state", 8, 2) };
    report(&group, of(vec![aside("a", 1, 2), aside("b", 2, 1), offsets, transactions])).await;
    let listed = group.admin(1).list_set_aside(v1::ListSetAsideRequest {}).await.unwrap().into_inner().data;
    let found: Vec<_> = listed.iter().map(|one| (one.topic.as_str(), one.partition)).collect();
    assert_eq!(found[found.len() - 3..], [("a", 0), ("a", 1), ("b", 0)], "{found:?}");
    assert_eq!(listed.last().unwrap().path, "/data/b-0.ab-set-aside");

    let request = v1::RestoreSetAsideRequest {
        topics: vec!["a".into()],
        new_name: "a-again".into(),
        ..Default::default()
    };
    let restored = group.admin(1).restore_set_aside(request).await.unwrap().into_inner();
    assert_eq!((restored.results[0].topic.as_str(), restored.results[0].partition_count), ("a-again", 2));
    let image = group.image_in_the_end(1).await;
    let topic = image.topic("a-again").unwrap();
    assert_eq!((topic.id.0, topic.config.retention_ms), ([1; 16], Some(77)));
    assert!(topic.partitions.iter().all(|partition| partition.isr.is_empty()), "its replicas tell first");

    let delete = |topic: &str| v1::DeleteSetAsideRequest { topics: vec![topic.into()] };
    let unknown = group.admin(1).delete_set_aside(delete("c")).await.unwrap_err();
    assert_eq!(code(&unknown), ErrorCode::UnknownTopic);
    let mut admin = group.admin(1);
    let deletion = tokio::spawn(async move { admin.delete_set_aside(delete("b")).await });
    let told = until("the broker to be told", || async {
        let answer = report(&group, of(vec![aside("b", 2, 1)])).await;
        Some(answer.delete_set_aside).filter(|told| !told.is_empty())
    })
    .await;
    assert_eq!(told, [vec![2; 16]]);
    report(&group, of(Vec::new())).await;
    assert_eq!(deletion.await.unwrap().unwrap().into_inner().deleted, 1);

    // The offsets of groups and the transactions are restored without a command from a user.
    for (name, id) in [("__consumer_offsets", 9), ("__transaction_state", 8)] {
        until("the internal topics to be back", || async {
            let image = group.image(1).await.ok()?;
            let topic = image.topic(name)?;
            assert_eq!((topic.id.0, topic.internal), ([id; 16], true));
            Some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_can_be_founded_again_with_its_id_but_not_on_a_folder_of_another_cluster() {
    let mut group =
        Group::start_tuned(&ALL, |config| config.cluster_id = Some(ClusterId("the-old-one".into()))).await;
    let image = group.image_in_the_end(2).await;
    assert_eq!(image.cluster_id().unwrap().to_string(), "the-old-one");
    group.stop(2).await;
    let mut config = group.config(2);
    config.cluster_id = Some(ClusterId("another".into()));
    let seams = ControllerSeams::real(config.listen).unwrap();
    let refused = Controller::start_with(config, seams, Shutdown::new()).await.err().unwrap().to_string();
    assert!(refused.contains("belongs to cluster the-old-one"), "{refused}");
}
