//! Lost objects and a failing store, with the fixture of the other tests.

use super::*;
use crate::tier::checks::{report_overdue, retry_failed_read};
use std::fs;
use std::path::PathBuf;
use thalweg_object_store::{Folder, Key, Manifest, Segment};

impl Fixture {
    /// A partition whose records 0, 1 and 2 are only in the store, each in its own segment.
    async fn only_in_store() -> Fixture {
        let fixture = Fixture::new();
        fixture.append(4);
        fixture.step().await;
        assert_eq!(fixture.release_local().await, Offset(3));
        fixture
    }

    async fn segment(&self, index: usize) -> Segment {
        self.partition.manifest().await.unwrap().segments()[index].clone()
    }

    fn file(&self, key: &Key) -> PathBuf {
        self.directory.path().join(key.as_ref())
    }

    fn manifest_file(&self) -> PathBuf {
        let id = self.partition.tier_state().unwrap().manifest.unwrap();
        self.file(&self.partition.folder(&self.tier).manifest_key(id))
    }

    /// Makes one step of the leader after each of `count` long intervals.
    async fn run(&self, leader: &mut Leader<'_>, count: usize) {
        for _ in 0..count {
            advance(self.tier.long_interval()).await;
            self.tier.set_only_user(true, Instant::now());
            leader.step().await.unwrap();
        }
    }

    /// The messages of all problems and lasting failures.
    fn reports(&self) -> String {
        let problems = self.context.engine.problems.list(10).into_iter().map(|problem| problem.message);
        problems.chain(self.tier.lasting_failures().into_iter().map(|(_, message)| message)).collect()
    }

    #[track_caller]
    fn assert_reported(&self, words: &str) {
        assert!(self.reports().contains(words), "{}", self.reports());
    }
}

#[tokio::test(start_paused = true)]
async fn an_undeletable_object_is_reported_and_does_not_stop_uploads() {
    let fixture = Fixture::only_in_store().await;
    let unused = fixture.manifest_file();
    let mut leader = fixture.leader();
    fixture.append(1);
    leader.step().await.unwrap();
    fixture.run(&mut leader, 1).await;
    // A directory cannot be deleted like a file.
    fs::remove_file(&unused).unwrap();
    fs::create_dir(&unused).unwrap();

    fixture.append(2);
    fixture.run(&mut leader, 2).await;
    assert_eq!(fixture.tiered(), 0..6);
    fixture.assert_reported("unused objects are not deleted (t-0)");

    fs::remove_dir(&unused).unwrap();
    fixture.run(&mut leader, 1).await;
    assert_eq!(fixture.reports(), "");
}

#[tokio::test(start_paused = true)]
async fn an_idle_partition_stores_its_lost_objects_again() {
    let fixture = Fixture::new();
    fixture.append(3);
    let mut leader = fixture.leader();
    fixture.run(&mut leader, 15).await;
    fs::remove_file(fixture.file(&fixture.segment(0).await.id.log_key())).unwrap();
    fs::remove_file(fixture.file(&fixture.segment(1).await.id.bundle_key())).unwrap();
    fixture.run(&mut leader, 11).await;
    fs::write(fixture.manifest_file(), "damaged").unwrap();
    fixture.run(&mut leader, 11).await;

    let objects = fixture.tier.objects();
    let id = fixture.partition.tier_state().unwrap().manifest.unwrap();
    let stored = Manifest::load(objects, fixture.partition.folder(&fixture.tier), id).await.unwrap();
    assert_eq!(stored.end(), Offset(2));
    for segment in stored.segments() {
        segment.check(objects).await.unwrap();
    }
    assert_eq!(fixture.reports(), "");
}

#[tokio::test(start_paused = true)]
async fn a_cached_chunk_does_not_hide_a_loss_and_the_report_ends_with_the_leadership() {
    let fixture = Fixture::only_in_store().await;
    fixture.read(1).await.unwrap();
    fs::remove_file(fixture.file(&fixture.segment(1).await.id.log_key())).unwrap();
    let mut leader = fixture.leader();
    fixture.run(&mut leader, 3).await;
    fixture.assert_reported("the records 1 to 1 of t-0");
    leader.resign();
    assert_eq!(fixture.reports(), "");
}

#[tokio::test(start_paused = true)]
async fn a_loss_in_the_folder_of_another_cluster_is_reported() {
    let fixture = Fixture::only_in_store().await;
    let mut segment = fixture.segment(1).await;
    segment.id.folder = Folder::new("old", TopicId([2; 16]), thalweg_types::PartitionId(0)).unwrap();
    let mut manifest = Manifest::clone(&fixture.partition.manifest().await.unwrap());
    manifest.replace(segment).unwrap();
    let mut leader = fixture.leader();
    leader.commit(manifest, None).await.unwrap();
    fixture.run(&mut leader, 2).await;
    fixture.assert_reported("the object old/");
}

#[tokio::test(start_paused = true)]
async fn a_refused_object_is_reported_without_a_reader_and_cannot_be_skipped() {
    let fixture = Fixture::only_in_store().await;
    let file = fixture.file(&fixture.segment(1).await.id.log_key());
    let bytes = fs::read(&file).unwrap();
    // A link to itself exists, but cannot be opened.
    fs::remove_file(&file).unwrap();
    std::os::unix::fs::symlink(&file, &file).unwrap();
    fixture.partition.tier().note_failed_read(Offset(1));
    for _ in 0..2 {
        advance(fixture.tier.interval()).await;
        retry_failed_read(&fixture.tier, &fixture.partition, "t-0").await;
    }
    fixture.assert_reported("old records cannot be read");
    let error = fixture.leader().skip(Offset(1)).await.unwrap_err();
    assert!(error.message.contains("nothing was skipped"), "{error}");

    fs::remove_file(&file).unwrap();
    fs::write(&file, bytes).unwrap();
    retry_failed_read(&fixture.tier, &fixture.partition, "t-0").await;
    assert_eq!(fixture.reports(), "");
}

#[tokio::test(start_paused = true)]
async fn only_a_lost_segment_is_skipped_and_its_gap_is_repaired_like_any_object() {
    let fixture = Fixture::only_in_store().await;
    fs::remove_file(fixture.file(&fixture.segment(1).await.id.log_key())).unwrap();
    let mut leader = fixture.leader();
    for offset in [-1, 0, 2, 3] {
        assert_eq!(leader.skip(Offset(offset)).await.unwrap_err().code, ErrorCode::InvalidRequest);
    }
    let gap = Offset(1)..Offset(2);
    for _ in 0..2 {
        assert_eq!(leader.skip(Offset(1)).await.unwrap(), gap);
    }
    assert_eq!(fixture.partition.lost_offsets(Offset(0)..Offset(4)), [gap]);
    assert!(fixture.partition.lost_offsets(Offset(0)..Offset(1)).is_empty());

    fs::remove_file(fixture.file(&fixture.segment(1).await.id.log_key())).unwrap();
    fixture.run(&mut leader, 2).await;
    assert_eq!(fixture.reports(), "");
    assert_eq!(fixture.read(0).await, Ok(Offset(1)));
    assert_eq!(fixture.read(1).await, Ok(Offset(3)));
}

#[tokio::test(start_paused = true)]
async fn the_batches_of_a_skipped_segment_stay_in_the_store_until_they_expire() {
    let fixture = Fixture::only_in_store().await;
    let id = fixture.segment(1).await.id;
    fs::remove_file(fixture.file(&id.bundle_key())).unwrap();
    let mut leader = fixture.leader();
    leader.skip(Offset(1)).await.unwrap();
    fixture.run(&mut leader, 12).await;
    assert!(fixture.file(&id.log_key()).exists());

    crate::tier::raise_start(&fixture.context, &fixture.partition, Offset(2)).await.unwrap();
    fixture.run(&mut leader, 12).await;
    assert!(!fixture.file(&id.log_key()).exists());
}

#[tokio::test]
async fn a_segment_that_a_replica_has_is_uploaded_again_instead_of_skipped() {
    let fixture = Fixture::new();
    fixture.append(2);
    fixture.step().await;
    fs::remove_file(fixture.file(&fixture.segment(0).await.id.log_key())).unwrap();
    let error = fixture.leader().skip(Offset(0)).await.unwrap_err();
    assert!(error.message.contains("uploaded again"), "{error}");
    assert_eq!(fixture.release_local().await, Offset(1));
    assert_eq!(fixture.read(0).await, Ok(Offset(1)));
}

#[tokio::test(start_paused = true)]
async fn uploads_are_overdue_after_the_maximum_lag_unless_they_are_paused() {
    let fixture = Fixture::new();
    fixture.append(2);
    let reports_after = async |minutes: i64| {
        for _ in 0..2 {
            advance(fixture.tier.interval()).await;
            report_overdue(
                &fixture.tier,
                std::slice::from_ref(&fixture.partition),
                Timestamp(NOW.0 + minutes * 60_000),
            );
        }
        fixture.reports()
    };
    assert_eq!(reports_after(61).await, "");
    assert!(reports_after(62).await.contains("uploads are overdue (t-0)"));
    change_role(&fixture.partition, |role| role.settings.tier_mode = TierMode::Paused);
    assert_eq!(reports_after(62).await, "");
}
