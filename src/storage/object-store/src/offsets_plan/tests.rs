//! Groups read partition 0 of `input`, and write to `output`. Only `input` is restored.

use super::*;
use crate::checkpoint::{CheckpointId, CheckpointTopic, GroupFilter, PartitionEnd, Series};
use crate::encoding::Extent;
use crate::topics::SavedGroups;
use crate::{Folder, ManifestId, Segment, SegmentId};
use object_store::ObjectStoreExt;
use object_store::memory::InMemory;
use std::sync::Arc;
use thalweg_log::leader_epoch::EpochStart;
use thalweg_types::{LeaderEpoch, MetadataVersion, Offset, PartitionId};

const OWNER: &str = "old";
const INPUT: TopicId = TopicId([1; 16]);
const OUTPUT: TopicId = TopicId([2; 16]);

fn name(name: &str) -> TopicName {
    TopicName::new(name).unwrap()
}

/// Records up to `end`. The leader epoch changes from 0 to 1 at `second_epoch`.
fn manifest(topic: TopicId, end: i64, second_epoch: Option<i64>) -> Manifest {
    let folder = Folder::new(OWNER, topic, PartitionId(0)).unwrap();
    let mut manifest = Manifest::new(folder.clone(), Offset::ZERO);
    let starts = (0..).zip([0].into_iter().chain(second_epoch));
    manifest.add_epochs(
        starts.map(|(epoch, start)| EpochStart { epoch: LeaderEpoch(epoch), start: Offset(start) }),
    );
    let segment = Segment {
        id: SegmentId { folder, base: Offset::ZERO, leader_epoch: LeaderEpoch(0), attempt: 0 },
        end: Offset(end),
        bytes: 1_000,
        max_timestamp: Timestamp(1),
        last_written: Timestamp(1),
        index: Extent { position: 0, len: 0, crc: 0 },
    };
    manifest.append(segment).unwrap();
    manifest
}

fn groups(offsets: &[(&str, i64)]) -> SavedGroups {
    let saved = |offset| SavedOffset { offset, leader_epoch: Some(0), ..SavedOffset::default() };
    offsets.iter().map(|(group, offset)| (group.to_string(), vec![saved(*offset)])).collect()
}

fn taken(offsets: &[(&str, i64)], output_end: i64) -> Checkpoint {
    let end = PartitionEnd { offset: Offset(output_end), leader_epoch: LeaderEpoch(0), is_uploaded: false };
    let input = CheckpointTopic { id: INPUT, name: name("input"), groups: groups(offsets), ends: Vec::new() };
    let output =
        CheckpointTopic { id: OUTPUT, name: name("output"), groups: groups(&[]), ends: vec![Some(end)] };
    Checkpoint {
        taken_at: Timestamp(0),
        topics: vec![input, output],
        unsaved_topics: BTreeSet::new(),
        deleted_topics: BTreeSet::new(),
        lost_topics: Vec::new(),
        has_stale_descriptions: false,
        filters: BTreeMap::new(),
    }
}

struct Bucket {
    store: Arc<InMemory>,
    input: Vec<Manifest>,
    saved: SavedTopic,
    next: u32,
}

impl Bucket {
    /// A bucket with 100 records of `input`, and 25 of `output`.
    async fn new() -> Bucket {
        let json =
            r#"{"name":"input","replication_factor":1,"settings":{},"ends":[100],"bytes":1,"groups":{}}"#;
        let saved = SavedTopic::decode(json.into()).unwrap();
        let bucket =
            Bucket { store: Arc::default(), input: vec![manifest(INPUT, 100, None)], saved, next: 0 };
        bucket.upload(manifest(OUTPUT, 25, None), 1).await;
        bucket
    }

    async fn upload(&self, manifest: Manifest, number: u64) {
        let id = ManifestId { number, leader_epoch: LeaderEpoch(0), attempt: 0 };
        manifest.store(&*self.store, id).await.unwrap();
    }

    /// Saves a checkpoint. Its time is its number.
    async fn save(&mut self, mut checkpoint: Checkpoint, is_partial: bool) -> CheckpointId {
        let series = Series { offsets_topic: TopicId([3; 16]), recovered_at: MetadataVersion(0) };
        let id = CheckpointId { number: self.next.into(), series, attempt: 0, is_partial };
        checkpoint.taken_at = Timestamp(self.next.into());
        checkpoint.store(&*self.store, OWNER, id).await.unwrap();
        self.next += 1;
        id
    }

    /// Saves the group `g` at 10, 20 and 30, with as much output.
    async fn with_progress() -> Bucket {
        let mut bucket = Bucket::new().await;
        for offset in [10, 20, 30] {
            bucket.save(taken(&[("g", offset)], offset), false).await;
        }
        bucket
    }

    async fn plan(&self, choice: Choice) -> OffsetsPlan {
        let reader = TierReader::new(self.store.clone(), 256 << 20);
        let source = SourceTopic { id: INPUT, saved: &self.saved, manifests: &self.input };
        plan(&*self.store, &reader, OWNER, &[source], choice).await.unwrap()
    }

    /// The planned offsets, by group and partition.
    async fn offsets_by(&self, choice: Choice) -> Vec<i64> {
        let plan = self.plan(choice).await;
        plan.topics[0].groups.values().flat_map(|group| &group.offsets).map(|saved| saved.offset).collect()
    }

    async fn offsets(&self) -> Vec<i64> {
        self.offsets_by(Choice::default()).await
    }
}

#[tokio::test]
async fn a_group_is_not_ahead_of_the_uploaded_output() {
    let bucket = Bucket::with_progress().await;
    assert_eq!(bucket.offsets().await, [20]);
    let plan = bucket.plan(Choice::default()).await;
    assert_eq!(plan.lagging_topics, BTreeSet::from([name("output")]));
    assert_eq!(plan.topics[0].groups["g"].repeated, 10);
    assert_eq!(plan.topics[0].groups["g"].saved_at, Some(Timestamp(1)));
    assert!(!plan.topics[0].is_unchecked);

    bucket.upload(manifest(OUTPUT, 30, None), 2).await;
    assert_eq!(bucket.offsets().await, [30]);
}

#[tokio::test]
async fn records_that_replace_lost_ones_are_neither_output_nor_read() {
    let mut bucket = Bucket::with_progress().await;
    bucket.upload(manifest(OUTPUT, 90, Some(15)), 2).await;
    assert_eq!(bucket.offsets().await, [10]);
    bucket.input = vec![manifest(INPUT, 100, Some(4))];
    assert_eq!(bucket.offsets().await, [4]);
}

#[tokio::test]
async fn new_groups_and_unread_partitions_start_at_the_first_record() {
    let mut bucket = Bucket::with_progress().await;
    bucket.save(taken(&[("g", 40), ("new", 40)], 80), false).await;
    bucket.input.push(manifest(INPUT, 100, None));
    bucket.input[1].raise_start(Offset(7));
    assert_eq!(bucket.offsets().await, [20, 7, 0, 7]);

    // The topic was restored before, with this offset.
    topics::store_initial_offsets(&*bucket.store, OWNER, INPUT, &groups(&[("new", 33)])).await.unwrap();
    assert_eq!(bucket.offsets().await, [20, 7, 33, 7]);
}

#[tokio::test]
async fn a_reset_and_a_deletion_count_at_once_and_earlier_generations_stay() {
    let mut bucket = Bucket::with_progress().await;
    bucket.save(taken(&[("g", 5)], 30), false).await;
    assert_eq!(bucket.offsets().await, [5]);
    bucket.save(taken(&[], 30), false).await;
    assert!(bucket.offsets().await.is_empty());
    assert_eq!(
        bucket.plan(Choice::default()).await.topics[0].deleted_groups,
        BTreeSet::from(["g".to_owned()])
    );
    assert_eq!(bucket.offsets_by(Choice { before: Some(Timestamp(3)), is_newest: false }).await, [20]);
    assert_eq!(bucket.offsets_by(Choice { before: Some(Timestamp(3)), is_newest: true }).await, [30]);
}

#[tokio::test]
async fn a_group_that_a_partial_checkpoint_lacks_keeps_its_own_covered_offsets() {
    let mut bucket = Bucket::with_progress().await;
    bucket.save(taken(&[("other", 70)], 25), true).await;
    assert_eq!(bucket.offsets().await, [20, 70]);
}

#[tokio::test]
async fn paused_and_deleted_topics_hold_nothing_back_but_unknown_ends_do() {
    let mut bucket = Bucket::with_progress().await;
    let mut checkpoint = taken(&[("g", 40)], 40);
    checkpoint.topics[1].ends = vec![None];
    bucket.save(checkpoint.clone(), false).await;
    assert_eq!(bucket.offsets().await, [20]);

    checkpoint.unsaved_topics.insert(name("output"));
    bucket.save(checkpoint, false).await;
    assert_eq!(bucket.offsets().await, [40]);
    assert_eq!(bucket.plan(Choice::default()).await.unsaved_topics, BTreeSet::from([name("output")]));

    let mut bucket = Bucket::with_progress().await;
    let mut checkpoint = taken(&[("g", 40)], 40);
    checkpoint.topics.pop();
    checkpoint.topics[0].ends = vec![None];
    bucket.save(checkpoint, false).await;
    assert_eq!(bucket.offsets().await, [30]);
}

#[tokio::test]
async fn a_damaged_checkpoint_is_passed_over() {
    let mut bucket = Bucket::with_progress().await;
    let id = bucket.save(taken(&[("g", 25)], 25), false).await;
    bucket.store.put(&id.key(OWNER), "damaged".into()).await.unwrap();
    assert_eq!(bucket.offsets().await, [20]);
}

#[tokio::test]
async fn without_checkpoints_the_offsets_of_the_description_are_used_with_a_warning() {
    let mut bucket = Bucket::new().await;
    bucket.saved.groups =
        serde_json::from_str(r#"{"g":[{"partition":0,"offset":120,"metadata":""}]}"#).unwrap();
    assert_eq!(bucket.offsets().await, [100]);
    let plan = bucket.plan(Choice::default()).await;
    assert!(plan.topics[0].is_unchecked);
    assert_eq!(plan.topics[0].groups["g"].partitions_ahead, 1);
}

#[test]
fn stored_checkpoints_stay_readable() {
    let json = r#"{"taken_at":0,"unsaved_topics":[],"topics":[
        {"id":[1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1],"name":"input","ends":[],
         "groups":{"g":[{"partition":0,"offset":7,"metadata":"","leader_epoch":0}]}},
        {"id":[2,2,2,2,2,2,2,2,2,2,2,2,2,2,2,2],"name":"output","groups":{},
         "ends":[{"offset":9,"leader_epoch":0,"is_uploaded":false}]}]}"#;
    assert_eq!(Checkpoint::decode(json.into()), Some(taken(&[("g", 7)], 9)));
}

#[tokio::test]
async fn restored_groups_survive_a_loss_before_the_first_whole_checkpoint() {
    let mut bucket = Bucket::new().await;
    topics::store_initial_offsets(&*bucket.store, OWNER, INPUT, &groups(&[("g", 20)])).await.unwrap();
    assert_eq!(bucket.offsets().await, [20]);
    bucket.save(taken(&[], 0), true).await;
    assert_eq!(bucket.offsets().await, [20]);
    bucket.save(taken(&[], 0), false).await;
    assert!(bucket.offsets().await.is_empty());
}

#[tokio::test]
async fn a_checkpoint_without_a_topic_that_was_undeleted_later_is_not_covered() {
    let mut bucket = Bucket::with_progress().await;
    let mut checkpoint = taken(&[("g", 30)], 30);
    checkpoint.topics.pop();
    checkpoint.deleted_topics.insert(OUTPUT);
    bucket.save(checkpoint, false).await;
    assert_eq!(bucket.offsets().await, [30]);
    bucket.save(taken(&[("g", 30)], 30), false).await;
    assert_eq!(bucket.offsets().await, [20]);
}

#[tokio::test]
async fn a_group_that_goes_back_gets_the_filter_that_it_had_there() {
    for (newest_offset, expected) in [(30, ("early", Some("late"))), (20, ("late", None))] {
        let mut bucket = Bucket::new().await;
        for (offset, output_end, filter) in [(20, 20, "early"), (newest_offset, 30, "late")] {
            let mut checkpoint = taken(&[("g", offset)], output_end);
            checkpoint.topics[0].groups.get_mut("g").unwrap()[0].filter = filter.to_owned();
            bucket.save(checkpoint, false).await;
        }
        let plan = bucket.plan(Choice::default()).await;
        let group = &plan.topics[0].groups["g"];
        assert_eq!(group.offsets[0].offset, 20);
        assert_eq!((group.filter(), group.later_filter.as_deref()), expected);
    }
}

#[tokio::test]
async fn a_group_that_begins_again_gets_its_first_filter() {
    let mut bucket = Bucket::new().await;
    bucket.save(taken(&[], 20), false).await;
    for (offset, filter) in [(10, "early"), (20, "late")] {
        let mut checkpoint = taken(&[("g", offset)], 30);
        checkpoint.topics[0].groups.get_mut("g").unwrap()[0].filter = filter.to_owned();
        bucket.save(checkpoint, false).await;
    }
    bucket.saved.groups = groups(&[("g", 20)]);
    bucket.saved.groups.get_mut("g").unwrap()[0].filter = "late".to_owned();
    for before in [None, Some(Timestamp(1))] {
        let plan = bucket.plan(Choice { before, is_newest: false }).await;
        let group = &plan.topics[0].groups["g"];
        assert_eq!(group.offsets[0].offset, 0);
        assert_eq!((group.filter(), group.later_filter.as_deref()), ("early", Some("late")));
    }
}

#[test]
fn a_filter_that_goes_back_in_one_topic_does_so_in_all() {
    let topic = |filter: &str, later: Option<&str>| {
        let offsets = vec![SavedOffset { filter: filter.to_owned(), ..SavedOffset::default() }];
        let group =
            PlannedGroup { offsets, later_filter: later.map(str::to_owned), ..PlannedGroup::default() };
        TopicOffsets { groups: [("g".to_owned(), group)].into(), ..TopicOffsets::default() }
    };
    let mut topics = [topic("late", None), topic("early", Some("late"))];
    share_earlier_filters(&mut topics);
    assert!(topics.iter().all(|topic| topic.groups["g"].filter() == "early"));
}

/// Gives the group `g` a filter.
fn with_filter(mut checkpoint: Checkpoint, text: &str, is_changed: bool) -> Checkpoint {
    if let Some(offsets) = checkpoint.topics[0].groups.get_mut("g") {
        offsets[0].filter = text.to_owned();
    }
    checkpoint.filters.insert("g".to_owned(), GroupFilter { text: text.to_owned(), is_changed });
    checkpoint
}

#[tokio::test]
async fn a_group_that_begins_again_needs_the_filter_that_it_had_before_its_first_offsets() {
    let mut before_topic = with_filter(taken(&[], 20), "late", true);
    before_topic.topics.remove(0);
    for (covered, expected) in [
        (with_filter(taken(&[], 20), "early", false), ("early", false)),
        // The group has changed its filter while it read only other topics.
        (with_filter(taken(&[], 20), "late", true), ("late", false)),
        (before_topic, ("late", false)),
        (taken(&[], 20), ("late", true)),
    ] {
        let mut bucket = Bucket::new().await;
        bucket.save(covered, false).await;
        bucket.save(with_filter(taken(&[("g", 10)], 30), "late", true), false).await;
        let plan = bucket.plan(Choice::default()).await;
        let group = &plan.topics[0].groups["g"];
        assert_eq!(group.offsets[0].offset, 0);
        assert_eq!((group.filter(), group.lacks_earlier_filter), expected);
    }
}

#[tokio::test]
async fn before_the_first_checkpoint_groups_begin_at_the_first_record() {
    let mut bucket = Bucket::with_progress().await;
    bucket.saved.groups = groups(&[("g", 30)]);
    let choice = Choice { before: Some(Timestamp(0)), is_newest: false };
    assert_eq!(bucket.offsets_by(choice).await, [0]);
    let plan = bucket.plan(choice).await;
    assert!(plan.topics[0].lacks_earlier_offsets && !plan.topics[0].is_unchecked);
}
