//! The restore of several topics as one job.

use crate::cluster::{Cluster, TIERED, files, pass_rounds, segments};
use crate::setting;
use std::fs;
use std::time::Duration;
use tempfile::TempDir;
use thalweg_memory_logs::{client, client_denied};
use thalweg_proto::ApiError;
use thalweg_proto::v1::{
    RestoreState, RestoreStoredTopicsRequest as Request, RestoreStoredTopicsResponse as Response,
};
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Resource};

fn all() -> Request {
    Request { all: true, ..Default::default() }
}

/// A store with the topics of a lost cluster, and a new cluster. `t` has two segments, and `u` none.
async fn disaster() -> (TempDir, Cluster) {
    let folder = TempDir::new().unwrap();
    let old = Cluster::start("old", &folder).await;
    let new = Cluster::start("new", &folder).await;
    old.broker.create_topic("u", 2, &TIERED);
    old.commit(1);
    old.create(&["a", "b"]).await;
    tokio::time::sleep(Duration::from_secs(200)).await;
    old.upload(&["c"]).await;
    old.stop();
    (folder, new)
}

/// Repeats the call until the job has ended.
async fn run(cluster: &Cluster, mut request: Request) -> Response {
    loop {
        let response = cluster.tiering.restore_stored_topics(&client(), request.clone()).await.unwrap();
        if response.progress.is_none() {
            return response;
        }
        request.job_id = response.job_id;
    }
}

#[track_caller]
fn states(response: &Response) -> Vec<RestoreState> {
    assert_eq!(response.error, None);
    response.topics.iter().map(|topic| topic.state()).collect()
}

/// The fields that the refusals name.
fn refusals(response: &Response) -> Vec<String> {
    let errors = response.topics.iter().flat_map(|topic| &topic.refusals);
    errors.map(|error| ApiError::from_proto(error).field.unwrap()).collect()
}

fn has_topic(cluster: &Cluster, name: &str) -> bool {
    cluster.broker.local().context.metadata.snapshot().topic(name).is_some()
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_changes_nothing_and_has_the_result_of_the_restore() {
    let (folder, new) = disaster().await;
    let mut planned = run(&new, Request { validate_only: true, ..all() }).await;
    assert_eq!(states(&planned), [RestoreState::Planned; 2]);
    assert!(!has_topic(&new, "t") && !folder.path().join("new").exists());
    planned.topics.iter_mut().for_each(|topic| topic.set_state(RestoreState::Restored));
    assert_eq!(run(&new, all()).await.topics, planned.topics);
}

#[tokio::test(start_paused = true)]
async fn all_problems_are_found_before_the_first_change() {
    let (folder, new) = disaster().await;
    let denied = client_denied(Operation::Read, Resource::topic("u"));
    let error = new.tiering.restore_stored_topics(&denied, all()).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::PermissionDenied);
    new.broker.create_topic("u", 1, &[]);
    assert_eq!(refusals(&run(&new, all()).await), ["name"]);

    fs::write(&segments(folder.path())[0], "").unwrap();
    let planned = run(&new, Request { validate_only: true, replication_factor: Some(2), ..all() }).await;
    assert_eq!(refusals(&planned), ["replication_factor", "allow_missing", "name"]);
    assert!(!has_topic(&new, "t") && !folder.path().join("new").exists());

    let restored =
        run(&new, Request { allow_missing: true, except_topics: vec!["u".to_owned()], ..all() }).await;
    assert_eq!(states(&restored), [RestoreState::Restored]);
    assert_eq!(restored.topics[0].partitions[0].missing_segments, [0]);
}

#[tokio::test(start_paused = true)]
async fn expiring_records_cause_a_warning_and_need_consent_if_none_would_remain() {
    let (_folder, new) = disaster().await;
    let by_size =
        run(&new, Request { configs: setting("retention.bytes", "1"), validate_only: true, ..all() }).await;
    assert!(by_size.topics[0].warnings[0].contains("2 offsets exceed its retention.bytes"), "{by_size:?}");

    tokio::time::sleep(Duration::from_secs(450)).await;
    let by_time = run(&new, Request { validate_only: true, ..all() }).await;
    assert_eq!(by_time.error, None);
    assert!(by_time.topics[0].warnings[0].contains("2 offsets exceed its retention.ms"), "{by_time:?}");

    tokio::time::sleep(Duration::from_secs(250)).await;
    assert_eq!(refusals(&run(&new, all()).await), ["allow_expiry"]);
    let restored = run(&new, Request { allow_expiry: true, ..all() }).await;
    assert_eq!(states(&restored), [RestoreState::Restored; 2]);
    assert_eq!(restored.topics[0].partitions[0].expired_offset_count, 3);
}

#[tokio::test(start_paused = true)]
async fn a_repeated_restore_does_the_rest_and_moves_no_group_back() {
    let (_folder, new) = disaster().await;
    new.stop_coordinator();
    let first = Request { topics: vec!["t".to_owned()], without_schemas: true, ..Default::default() };
    assert!(run(&new, first).await.topics[0].groups[0].error.is_some());

    new.start_coordinator();
    new.upload(&["d"]).await;
    let resumed = run(&new, all()).await;
    assert_eq!(states(&resumed), [RestoreState::Restored; 2]);
    assert_eq!(resumed.topics[0].partitions[0].end_offset, 3);
    assert_eq!(new.committed(), 1);

    new.commit(3);
    assert_eq!(states(&run(&new, all()).await), [RestoreState::RestoredBefore; 2]);
    assert_eq!(new.committed(), 3);

    new.broker.delete_topic("t");
    assert_eq!(states(&run(&new, all()).await), [RestoreState::Restored, RestoreState::RestoredBefore]);
}

#[tokio::test(start_paused = true)]
async fn a_job_outlives_its_call() {
    let (_folder, new) = disaster().await;
    let caller = client().within(Duration::ZERO);
    drop(new.tiering.restore_stored_topics(&caller, all()).await.unwrap());
    pass_rounds(1).await;
    assert_eq!(new.read().await, ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn two_jobs_for_the_same_topics_both_succeed() {
    let (_folder, new) = disaster().await;
    let (first, second) = tokio::join!(run(&new, all()), run(&new, Request { allow_expiry: true, ..all() }));
    assert_eq!([first.error, second.error], [None, None]);
    assert_eq!(new.committed(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_second_restore_takes_the_latest_cluster_and_checks_the_folder_of_the_first() {
    let (folder, new) = disaster().await;
    let third = Cluster::start("third", &folder).await;
    run(&new, all()).await;
    pass_rounds(1).await;
    new.upload(&["d"]).await;
    new.stop();

    let bundle = &files(&folder.path().join("old"), "bundle")[1];
    let content = fs::read(bundle).unwrap();
    fs::write(bundle, &content[..content.len() - 1]).unwrap();
    let refused = run(&third, all()).await;
    assert_eq!(refusals(&refused), ["allow_missing"]);
    assert_eq!(refused.topics[0].partitions[0].missing_segments, [2]);

    fs::write(bundle, content).unwrap();
    let restored = run(&third, all()).await;
    assert_eq!(restored.topics[0].cluster_id, "new");
    assert_eq!(restored.topics[0].partitions[0].end_offset, 4);
    pass_rounds(1).await;
    assert_eq!(third.read().await, ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_damaged_manifest_hides_no_segment() {
    let (folder, new) = disaster().await;
    let segment = &segments(folder.path())[0];
    let manifests = files(segment.parent().unwrap(), "manifest");
    assert!(manifests.len() > 1);
    fs::write(manifests.last().unwrap(), "damaged").unwrap();
    let restored = run(&new, all()).await;
    assert_eq!(restored.topics[0].partitions[0].end_offset, 3);
    assert!(restored.topics[0].warnings[0].contains("manifest of partition 0 is lost"));
}

#[tokio::test(start_paused = true)]
async fn vanished_manifests_and_folders_are_noticed() {
    let (folder, new) = disaster().await;
    let segment = &segments(folder.path())[0];
    let partition = segment.parent().unwrap();
    fs::remove_file(files(partition, "manifest").last().unwrap()).unwrap();
    let planned = run(&new, Request { validate_only: true, ..all() }).await;
    assert_eq!(planned.topics[0].partitions[0].end_offset, 3);

    fs::remove_dir_all(partition).unwrap();
    assert_eq!(refusals(&run(&new, all()).await), ["allow_missing"]);
}
