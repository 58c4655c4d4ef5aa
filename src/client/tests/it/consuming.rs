//! Tests of the members of a consumer group, with faults of the coordinator.

use super::cluster::{Cluster, TOPIC};
use super::reading::fill;
use super::rebalancing::ListenerLog;
use futures_util::StreamExt;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_client::{
    Chunk, Client, ClientConfig, ClientError, CommitError, Consumer, ConsumerConfig, ConsumerError,
    ConsumerInterceptor, ConsumerRecord, DeserializeError, OffsetAndMetadata, OffsetReset, RebalanceListener,
    Start, TopicChange, TypedConsumer, serializers,
};
use thalweg_types::batch::{BatchBuilder, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionId, Timestamp, TopicName, TopicPartition};

pub const LONG: Duration = Duration::from_secs(20);

pub fn at(partition: i32) -> TopicPartition {
    TopicPartition::new(TopicName::new(TOPIC).unwrap(), PartitionId(partition))
}

pub fn config() -> ConsumerConfig {
    let mut config = ConsumerConfig::new("g");
    config.offset_reset = OffsetReset::Earliest;
    config
}

pub async fn consumer(cluster: &Arc<Cluster>, config: ConsumerConfig) -> Consumer {
    let mut consumer = cluster.client().await.consumer(config).unwrap();
    consumer.subscribe([TOPIC]).unwrap();
    consumer
}

/// A consumer whose calls have a time limit of 300 ms.
async fn consumer_with_short_timeout(cluster: &Cluster) -> Consumer {
    let mut settings = ClientConfig::new(cluster.lock().endpoints.clone());
    settings.request_timeout = Duration::from_millis(300);
    let mut consumer = Client::connect(settings).await.unwrap().consumer(config()).unwrap();
    consumer.subscribe([TOPIC]).unwrap();
    consumer
}

pub async fn next(consumer: &mut Consumer) -> ConsumerRecord {
    tokio::time::timeout(LONG, consumer.next()).await.expect("a record comes").unwrap()
}

/// The first error. Records before it are ignored.
async fn error(consumer: &mut Consumer) -> ConsumerError {
    let failed = async {
        loop {
            if let Err(error) = consumer.next().await {
                return error;
            }
        }
    };
    tokio::time::timeout(LONG, failed).await.expect("an error comes")
}

/// Counts records by partition and offset.
#[derive(Default, Clone)]
pub struct Seen(Arc<Mutex<BTreeMap<(i32, i64), usize>>>);

impl Seen {
    pub fn note(&self, record: &ConsumerRecord) {
        let key = (record.partition.get(), record.offset.get());
        *self.0.lock().entry(key).or_default() += 1;
    }

    pub fn count(&self) -> usize {
        self.0.lock().len()
    }

    pub fn repeated(&self) -> usize {
        self.0.lock().values().filter(|count| **count > 1).count()
    }
}

#[tokio::test]
async fn a_group_continues_at_its_offsets_and_loses_nothing_over_broken_streams() {
    let cluster = Cluster::start(3).await;
    fill(&cluster, 3, 100).await;
    cluster.lock().fetch_limit = 3;
    let seen = Seen::default();
    let mut first = consumer(&cluster, config()).await;
    for _ in 0..150 {
        seen.note(&next(&mut first).await);
        // Cancels a call again and again. No record may be lost.
        if let Ok(record) = tokio::time::timeout(Duration::from_micros(200), first.next()).await {
            seen.note(&record.unwrap());
        }
        if seen.count() >= 150 {
            break;
        }
    }
    assert_eq!(first.assignment(), [at(0), at(1), at(2)]);
    assert!(first.member_epoch().is_some());
    first.close().await.unwrap();
    assert!(cluster.groups.lock().group.members.is_empty());
    let committed: i64 = cluster.groups.lock().committed().values().sum();
    assert_eq!(committed, seen.count() as i64, "all that was given is committed by closing");
    let mut second = cluster.client().await.consumer(config()).unwrap();
    second.subscribe_pattern("t.*").unwrap();
    while seen.count() < 300 {
        for record in second.poll(LONG).await.unwrap() {
            seen.note(&record);
        }
    }
    assert_eq!(seen.repeated(), 0);
    second.close().await.unwrap();
}

#[tokio::test]
async fn records_are_committed_while_their_stream_is_open() {
    let cluster = Cluster::start(1).await;
    fill(&cluster, 1, 10).await;
    let settings = config().enable_auto_commit(false).member_id("reader").max_poll_records(5);
    let mut consumer = consumer(&cluster, settings).await;
    let committer = consumer.committer();
    let mut records = std::pin::pin!(consumer.records());
    for read in 1..=10 {
        let record = tokio::time::timeout(LONG, records.next()).await.unwrap().unwrap().unwrap();
        committer.commit(&record).await.unwrap();
        assert_eq!(cluster.groups.lock().committed().values().sum::<i64>(), read);
    }
}

#[tokio::test]
async fn a_removed_member_joins_again_and_its_old_commits_are_refused() {
    let cluster = Cluster::start(1).await;
    fill(&cluster, 1, 50).await;
    let listener = Arc::new(ListenerLog::default());
    let mut config = config();
    config.listener = Some(Arc::clone(&listener) as Arc<dyn RebalanceListener>);
    config.enable_auto_commit = false;
    let mut consumer = consumer(&cluster, config).await;
    for _ in 0..20 {
        next(&mut consumer).await;
    }
    consumer.commit().await.unwrap();
    for _ in 0..10 {
        next(&mut consumer).await;
    }
    cluster.groups.expire_session(consumer.member_id());
    let refused = consumer.commit().await.unwrap_err();
    assert_eq!((refused.code(), refused.retriable()), (Some(ErrorCode::UnknownMember), false));
    let again = async {
        loop {
            let record = next(&mut consumer).await;
            if !listener.all("lost").is_empty() {
                return record;
            }
        }
    };
    let record = tokio::time::timeout(LONG, again).await.expect("it joins again");
    assert_eq!(record.offset, Offset(20), "from what was committed");
    assert_eq!(
        (listener.all("lost"), listener.all("assigned"), listener.all("revoked")),
        (vec![0], vec![0, 0], vec![])
    );
    assert_eq!(cluster.groups.lock().committed(), [(0, 20)].into());
    consumer.close().await.unwrap();
}

#[tokio::test]
async fn offsets_from_before_a_lost_session_are_not_committed() {
    let cluster = Cluster::start(1).await;
    fill(&cluster, 1, 600).await;
    let mut config = config();
    config.enable_auto_commit = false;
    let mut consumer = consumer(&cluster, config).await;
    for _ in 0..130 {
        next(&mut consumer).await;
    }
    let before = consumer.member_epoch().unwrap();
    // The consumer was stopped for longer than its session. Another member has read up to offset 500. The
    // consumer's heartbeats continue before the application does.
    cluster.groups.take_over(consumer.member_id(), 0, 500);
    let member = consumer.member_id().to_owned();
    let back = async {
        while consumer.member_epoch().is_none_or(|epoch| epoch <= before)
            || cluster.groups.lock().group.owners.values().all(|owner| owner.as_str() != member)
        {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(LONG, back).await.expect("it joins again");
    let refused = consumer.commit().await.unwrap_err();
    assert_eq!(refused.code(), Some(ErrorCode::StaleMemberEpoch), "{refused}");
    let named = [(at(0), OffsetAndMetadata::from(Offset(130)))];
    assert!(consumer.commit_offsets(named.clone()).await.is_err());
    assert_eq!(cluster.groups.lock().committed(), [(0, 500)].into());
    // After the application has learnt about the loss, it continues at the other member's offset and can
    // commit.
    let again = async {
        loop {
            let record = next(&mut consumer).await;
            if record.offset >= Offset(500) {
                return record;
            }
        }
    };
    assert_eq!(tokio::time::timeout(LONG, again).await.unwrap().offset, Offset(500));
    consumer.commit().await.unwrap();
    assert_eq!(cluster.groups.lock().committed(), [(0, 501)].into());
    // The consumer does not have this partition.
    let others = consumer.commit_offsets([(at(7), OffsetAndMetadata::from(Offset(1)))]).await.unwrap_err();
    assert_eq!(others.code(), Some(ErrorCode::StaleMemberEpoch));
    consumer.committed(&[at(0)]).await.unwrap();
    assert_eq!(cluster.groups.lock().fetched_by_name, 0, "a topic is asked for by its id");
    consumer.close().await.unwrap();
}

#[tokio::test]
async fn an_error_does_not_count_as_no_committed_offset() {
    let cluster = Cluster::start(1).await;
    fill(&cluster, 1, 60).await;
    let admin = cluster.client().await.admin();
    let offset =
        OffsetAndMetadata { leader_epoch: LeaderEpoch(3), metadata: "mine".into(), ..Offset(40).into() };
    admin.commit_offsets("g", &[(at(0), offset.clone())]).await.unwrap();
    assert_eq!(admin.committed_offsets("g", &[]).await.unwrap(), [(at(0), offset)].into());
    {
        let mut state = cluster.groups.lock();
        let passing =
            [ErrorCode::CoordinatorNotAvailable, ErrorCode::UnknownMember, ErrorCode::FencedMemberEpoch];
        state.fetch_faults.extend(passing.map(Some));
    }
    let mut first = consumer(&cluster, config()).await;
    assert_eq!(next(&mut first).await.offset, Offset(40));
    let busy = admin.commit_offsets("g", &[(at(0), Offset(1).into())]).await.unwrap_err();
    assert_eq!(busy.code(), Some(ErrorCode::GroupNotEmpty));
    first.close().await.unwrap();
    // A permanent error is reported, and nothing is read until a seek.
    cluster.groups.lock().fetch_faults.push_back(Some(ErrorCode::Internal));
    let mut second = consumer(&cluster, config()).await;
    let failure = error(&mut second).await;
    assert!(
        matches!(&failure, ConsumerError::NoPosition { at, .. } if at.partition == PartitionId(0)),
        "{failure}"
    );
    assert!(!failure.is_fatal() && second.position(&at(0)).is_none());
    assert!(second.poll(Duration::from_millis(100)).await.unwrap().is_empty());
    second.seek(&at(0), Start::Offset(Offset(50))).await.unwrap();
    assert_eq!(next(&mut second).await.offset, Offset(50));
    second.close().await.unwrap();
}

#[tokio::test]
async fn without_a_reset_a_partition_without_an_offset_waits_for_a_seek() {
    let cluster = Cluster::start(1).await;
    fill(&cluster, 1, 10).await;
    let mut strict = config();
    strict.offset_reset = OffsetReset::None;
    let mut consumer = consumer(&cluster, strict).await;
    let failure = error(&mut consumer).await;
    assert!(matches!(failure, ConsumerError::NoOffset { .. }), "{failure}");
    consumer.seek(&at(0), Start::Earliest).await.unwrap();
    assert_eq!(next(&mut consumer).await.offset, Offset(0));
    let foreign = consumer.seek(&at(7), Start::Earliest).await.unwrap_err();
    assert!(matches!(foreign, ConsumerError::NotAssigned { .. }));
    consumer.close().await.unwrap();
}

#[tokio::test]
async fn a_member_joins_again_after_the_poll_interval_has_passed() {
    let cluster = Cluster::start(1).await;
    fill(&cluster, 1, 10).await;
    let listener = Arc::new(ListenerLog::default());
    let mut config = config();
    config.max_poll_interval = Duration::from_secs(1);
    config.listener = Some(Arc::clone(&listener) as Arc<dyn RebalanceListener>);
    let mut consumer = consumer(&cluster, config).await;
    next(&mut consumer).await;
    let gone = async {
        while !cluster.groups.lock().group.members.is_empty() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(LONG, gone).await.expect("it leaves");
    let away = error(&mut consumer).await;
    assert!(matches!(away, ConsumerError::PollInterval { .. }) && away.retriable(), "{away}");
    assert_eq!(listener.all("lost"), [0]);
    assert_eq!(next(&mut consumer).await.offset, Offset(0), "what was given was not committed");
    consumer.close().await.unwrap();
}

#[tokio::test]
async fn polling_without_waiting_joins_again_too() {
    let cluster = Cluster::start(1).await;
    fill(&cluster, 1, 10).await;
    let mut config = config();
    config.max_poll_interval = Duration::from_secs(1);
    let mut consumer = consumer(&cluster, config).await;
    next(&mut consumer).await;
    let polls = async {
        while !cluster.groups.lock().group.members.is_empty() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        while !matches!(consumer.poll(Duration::ZERO).await, Ok(records) if !records.is_empty()) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(LONG, polls).await.expect("records come again");
}

/// Unread records are deleted, and no new ones arrive. The first member reports the missed records. The next
/// one must not report them again.
#[tokio::test]
async fn the_offset_after_deleted_records_is_committed_without_new_records() {
    let cluster = Cluster::start(1).await;
    fill(&cluster, 1, 100).await;
    let mut first = consumer(&cluster, config()).await;
    next(&mut first).await;
    first.close().await.unwrap();
    assert_eq!(cluster.groups.lock().committed(), [(0, 1)].into());
    {
        let mut state = cluster.lock();
        state.logs[0].start = state.logs[0].end;
    }
    let mut latest = config();
    latest.offset_reset = OffsetReset::Latest;
    let mut quiet = consumer(&cluster, latest).await;
    let found = async {
        while quiet.position(&at(0)) != Some(Offset(100)) {
            assert_eq!(quiet.poll(Duration::from_millis(10)).await.unwrap().len(), 0);
        }
    };
    tokio::time::timeout(LONG, found).await.expect("it stands at the end");
    let missed = TopicChange::RecordsDeleted { at: at(0), first: Offset(1), next: Offset(100) };
    assert_eq!(quiet.take_changes(), [missed]);
    quiet.close().await.unwrap();
    assert_eq!(cluster.groups.lock().committed(), [(0, 100)].into());
}

#[tokio::test]
async fn automatic_commits_run_while_a_chunk_is_read_record_by_record() {
    let cluster = Cluster::start(1).await;
    let mut batch = BatchBuilder::new(Compression::None, 1 << 16);
    for _ in 0..100 {
        batch.append(Timestamp(5), None, Some(b"one of many"), &[]);
    }
    cluster.lock().logs[0].append(&batch.finish(ProducerStamp::NONE)).unwrap();
    let mut config = config();
    config.auto_commit_interval = Duration::from_millis(20);
    let mut consumer = consumer(&cluster, config).await;
    // These records all belong to the first chunk.
    for _ in 0..5 {
        next(&mut consumer).await;
        tokio::time::sleep(Duration::from_millis(30)).await;
    }
    let committed = async {
        // The start offset is committed before any record arrives.
        while cluster.groups.lock().committed().get(&0).is_none_or(|offset| *offset == 0) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(LONG, committed).await.expect("a commit comes");
}

#[tokio::test]
async fn a_broker_that_cannot_reach_the_coordinator_is_skipped() {
    for cut_off in 0..2 {
        let cluster = Cluster::start(1).await;
        fill(&cluster, 1, 1).await;
        cluster.lock().cut_off = Some(cut_off);
        let mut consumer = consumer(&cluster, config()).await;
        next(&mut consumer).await;
    }
}

#[tokio::test]
async fn commits_stay_in_order_and_failures_do_not_move_offsets_back() {
    let cluster = Cluster::start(1).await;
    fill(&cluster, 1, 100).await;
    let mut config = config();
    config.enable_auto_commit = false;
    let mut consumer = consumer(&cluster, config).await;
    let outcomes: Arc<Mutex<Vec<Result<(), CommitError>>>> = Arc::default();
    for index in 0..100 {
        next(&mut consumer).await;
        if index % 5 == 0 {
            let fault =
                [None, Some(ErrorCode::CoordinatorNotAvailable), Some(ErrorCode::Internal)][index % 3];
            cluster.groups.lock().commit_faults.push_back(fault);
        }
        let outcomes = Arc::clone(&outcomes);
        consumer.commit_async(move |outcome| outcomes.lock().push(outcome));
    }
    cluster.groups.lock().commit_faults.clear();
    consumer.commit().await.unwrap();
    assert_eq!(outcomes.lock().len(), 100, "each gets its result before a later awaited commit");
    {
        let state = cluster.groups.lock();
        assert_eq!(state.committed(), [(0, 100)].into());
        assert!(state.commits.windows(2).all(|pair| pair[0].1 <= pair[1].1), "{:?}", state.commits);
        assert!(state.commit_calls < 100, "those that wait are one");
    }
    let foreign = consumer.commit_offsets([(at(5), Offset(1).into())]).await.unwrap_err();
    assert!(matches!(&foreign, CommitError::Partitions(refused) if refused.len() == 1), "{foreign}");
    assert_eq!((foreign.code(), foreign.retriable()), (Some(ErrorCode::StaleMemberEpoch), false));
    // The application may move the committed offset back.
    consumer.commit_offsets([(at(0), Offset(30).into())]).await.unwrap();
    let known = consumer.committed(&[at(0)]).await.unwrap();
    assert_eq!(known[&at(0)].offset, Offset(30));
    consumer.close().await.unwrap();
}

#[tokio::test]
async fn chunks_seeks_and_pauses_keep_the_position() {
    let cluster = Cluster::start(2).await;
    fill(&cluster, 2, 100).await;
    let mut config = config();
    config.max_chunk_bytes = 300;
    let mut consumer = consumer(&cluster, config).await;
    let chunk = tokio::time::timeout(LONG, consumer.next_chunk()).await.unwrap().unwrap();
    let (this, other) = (chunk.partition.get(), 1 - chunk.partition.get());
    assert_eq!((chunk.first_wanted, consumer.position(&at(this))), (Offset(0), Some(chunk.next_offset)));
    consumer.pause(&[at(this)]);
    assert_eq!(consumer.paused(), [at(this)]);
    for offset in 0..100 {
        let record = next(&mut consumer).await;
        assert_eq!((record.partition.get(), record.offset.get()), (other, offset));
    }
    consumer.resume(&[at(this)]);
    assert_eq!(next(&mut consumer).await.offset, chunk.next_offset, "nothing was lost by the pause");
    // `next_chunk` in the middle of a chunk returns its rest.
    let record = next(&mut consumer).await;
    let rest = consumer.next_chunk().await.unwrap();
    assert_eq!(rest.first_wanted, record.offset.advance(1));
    consumer.seek(&at(this), Start::Offset(Offset(7))).await.unwrap();
    let mut records = Box::pin(consumer.records());
    for offset in 7..100 {
        assert_eq!(records.next().await.unwrap().unwrap().offset, Offset(offset));
    }
    drop(records);
    assert_eq!(consumer.lag(&at(this)), Some(0));
    consumer.close().await.unwrap();
    assert_eq!(cluster.groups.lock().committed(), [(0, 100), (1, 100)].into());
}

#[tokio::test]
async fn the_rest_of_a_chunk_can_be_put_back() {
    let cluster = Cluster::start(1).await;
    fill(&cluster, 1, 10).await;
    let mut consumer = consumer(&cluster, config()).await;
    let mut seen = Vec::new();
    while seen.len() < 10 {
        let mut chunk = tokio::time::timeout(LONG, consumer.next_chunk()).await.unwrap().unwrap();
        assert_eq!(chunk.first_wanted, Offset(seen.len() as i64));
        // Processes one record of each chunk, and puts back the rest. Sometimes the partition is paused
        // meanwhile.
        seen.push(chunk.first_wanted);
        chunk.first_wanted = chunk.first_wanted.advance(1);
        let is_paused = seen.len() % 3 == 0;
        if is_paused {
            consumer.pause(&[at(0)]);
        }
        consumer.put_back(chunk.clone());
        assert_eq!(consumer.position(&at(0)), Some(chunk.first_wanted));
        if is_paused {
            consumer.resume(&[at(0)]);
        }
        if seen.len() == 5 {
            consumer.seek(&at(0), Start::Offset(Offset(5))).await.unwrap();
            consumer.put_back(Chunk { first_wanted: Offset(1), ..chunk });
            assert_eq!(consumer.position(&at(0)), Some(Offset(5)));
        }
    }
    consumer.close().await.unwrap();
    assert_eq!(cluster.groups.lock().committed(), [(0, 10)].into());
}

#[tokio::test]
async fn last_failure_explains_why_no_records_arrive() {
    let cluster = Cluster::start(1).await;
    fill(&cluster, 1, 1).await;
    cluster.groups.lock().heartbeat_faults = vec![Some(ErrorCode::Throttled); 1_000].into();
    let mut consumer = consumer_with_short_timeout(&cluster).await;
    let heard = async {
        while consumer.last_failure().is_none_or(|why| !why.contains("a fault")) {
            assert_eq!(consumer.poll(Duration::from_millis(10)).await.unwrap(), []);
        }
    };
    tokio::time::timeout(LONG, heard).await.expect("the refusal is reported");
    {
        let mut groups = cluster.groups.lock();
        groups.heartbeat_faults.clear();
        groups.fetch_faults = vec![Some(ErrorCode::CoordinatorNotAvailable); 1_000].into();
    }
    let heard = async {
        while consumer.last_failure().is_none_or(|why| !why.contains("t-0 begins")) {
            assert_eq!(consumer.poll(Duration::from_millis(10)).await.unwrap(), []);
        }
    };
    tokio::time::timeout(LONG, heard).await.expect("the unknown start offset is reported");
    cluster.groups.lock().fetch_faults.clear();
    next(&mut consumer).await;
    assert_eq!(consumer.last_failure(), None);
}

#[tokio::test]
async fn a_member_waits_for_brokers_that_do_not_know_its_partitions_yet() {
    let cluster = Cluster::start(1).await;
    fill(&cluster, 1, 1).await;
    cluster.lock().is_behind = true;
    let mut consumer = consumer_with_short_timeout(&cluster).await;
    assert_eq!(consumer.poll(Duration::from_secs(2)).await.unwrap(), []);
    cluster.lock().is_behind = false;
    next(&mut consumer).await;
}

#[tokio::test]
async fn a_new_subscription_after_a_refusal_replaces_the_old_one() {
    let cluster = Cluster::start(1).await;
    fill(&cluster, 1, 10).await;
    let mut consumer = consumer(&cluster, config()).await;
    next(&mut consumer).await;
    // The member ends without leaving, so the group still has it.
    cluster.groups.lock().heartbeat_faults.push_back(Some(ErrorCode::InvalidRequest));
    assert!(error(&mut consumer).await.is_fatal());
    consumer.unsubscribe().await.unwrap();
    consumer.subscribe_pattern("t.*").unwrap();
    let heard = async {
        while !cluster
            .groups
            .lock()
            .group
            .members
            .values()
            .any(|member| member.subscription.pattern.is_some())
        {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(LONG, heard).await.expect("the group knows the pattern");
}

#[tokio::test]
async fn a_static_member_keeps_its_partitions_over_a_restart() {
    let cluster = Cluster::start(2).await;
    fill(&cluster, 2, 10).await;
    let named = || {
        let mut config = config();
        config.instance_id = Some("i".into());
        config
    };
    let mut first = consumer(&cluster, named()).await;
    next(&mut first).await;
    let epoch = cluster.groups.lock().group.epoch;
    // A second process with the same instance id, while the first is still running.
    let mut twin = consumer(&cluster, named()).await;
    let rejected = error(&mut twin).await;
    assert_eq!((rejected.code(), rejected.is_fatal()), (Some(ErrorCode::FencedInstance), true));
    assert!(error(&mut twin).await.is_fatal(), "again and again");
    drop(twin);
    first.close().await.unwrap();
    let mut second = consumer(&cluster, named()).await;
    next(&mut second).await;
    assert_eq!(second.assignment().len(), 2);
    assert_eq!(cluster.groups.lock().group.epoch, epoch, "nothing moved");
    second.close().await.unwrap();
}

#[derive(Default)]
struct Interceptor {
    committed: Mutex<Vec<i64>>,
}

impl ConsumerInterceptor for Interceptor {
    fn on_consume(&self, records: Vec<ConsumerRecord>) -> Vec<ConsumerRecord> {
        records.into_iter().filter(|record| record.offset.get() % 2 == 0).collect()
    }

    fn on_commit(&self, offsets: &[(TopicPartition, OffsetAndMetadata)]) {
        self.committed.lock().extend(offsets.iter().map(|(_, offset)| offset.offset.get()));
    }
}

#[tokio::test]
async fn interceptors_see_records_and_commits() {
    let cluster = Cluster::start(1).await;
    fill(&cluster, 1, 10).await;
    let interceptor = Arc::new(Interceptor::default());
    let mut config = config();
    config.interceptors = vec![Arc::clone(&interceptor) as Arc<dyn ConsumerInterceptor>];
    let bytes = consumer(&cluster, config).await;
    let mut typed: TypedConsumer<i64, String> =
        TypedConsumer::new(bytes, serializers::BigEndian, serializers::Utf8);
    for offset in [0, 2, 4] {
        let record = typed.next().await.unwrap();
        assert_eq!((record.key, record.value), (None, Some(format!("0/{offset}"))));
    }
    typed.consumer().commit().await.unwrap();
    assert_eq!(*interceptor.committed.lock(), [5]);
    let mut wrong: TypedConsumer<i64, i64> = {
        typed.close().await.unwrap();
        let bytes = consumer(&cluster, self::config()).await;
        TypedConsumer::new(bytes, serializers::BigEndian, serializers::BigEndian)
    };
    let failed = wrong.next().await.unwrap_err();
    assert!(
        matches!(&failed, ConsumerError::Deserialize { offset: Offset(5), part: "value", .. }),
        "{failed}"
    );
    assert!(matches!(wrong.next().await, Err(ConsumerError::Deserialize { offset: Offset(6), .. })));
    wrong.close().await.unwrap();
}

/// The number after the slash, except 3.
fn index(bytes: &[u8]) -> Result<i64, DeserializeError> {
    let text = String::from_utf8_lossy(bytes);
    let index = text.rsplit('/').next().and_then(|index| index.parse::<i64>().ok());
    index.filter(|index| *index != 3).ok_or_else(|| DeserializeError("not a number that we like".to_owned()))
}

#[tokio::test]
async fn a_record_that_cannot_be_deserialized_hides_no_others() {
    let cluster = Cluster::start(1).await;
    fill(&cluster, 1, 10).await;
    let mut config = config();
    config.max_poll_records = 4;
    let bytes = consumer(&cluster, config).await;
    let mut typed: TypedConsumer<Vec<u8>, i64> = TypedConsumer::new(bytes, serializers::Raw, index);
    let mut values = Vec::new();
    while values.len() < 4 {
        let polled = typed.poll(LONG).await.unwrap();
        values.extend(polled.into_iter().map(|record| record.ok().and_then(|record| record.value)));
    }
    let mut records = Box::pin(typed.records());
    while values.len() < 10 {
        values.push(records.next().await.unwrap().unwrap().value);
    }
    drop(records);
    let expected: Vec<Option<i64>> = (0..10).map(|index| (index != 3).then_some(index)).collect();
    assert_eq!(values, expected);
    typed.close().await.unwrap();
}

#[tokio::test]
async fn groups_can_be_managed_and_settings_are_checked() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client().await;
    let admin = client.admin();
    assert_eq!(admin.list_groups(&[]).await.unwrap()[0].group_id, "g");
    assert_eq!(admin.describe_group("g").await.unwrap().group_id, "g");
    assert_eq!(admin.describe_group("x").await.unwrap_err().code(), Some(ErrorCode::UnknownGroup));
    admin.commit_offsets("g", &[(at(0), Offset(3).into())]).await.unwrap();
    admin.delete_group("g").await.unwrap();
    assert!(admin.committed_offsets("g", &[at(0)]).await.unwrap().is_empty());
    let wrong = client.consumer(ConsumerConfig::new("")).err().unwrap();
    assert!(matches!(wrong, ClientError::Config(_)), "{wrong}");
    let mut nothing = client.consumer(config()).unwrap();
    assert!(nothing.subscribe([""; 0]).is_err() && nothing.subscribe(["no/topic"]).is_err());
    assert!(matches!(nothing.next().await, Err(ConsumerError::NotSubscribed)));
    nothing.close().await.unwrap();
}
