//! Runs a shard in tests, with a log, a metadata image and a clock that the test controls.

mod bounds;
mod client;
mod deleted_topics;
mod failover;
mod load;
mod members;
mod offsets;
mod random;
mod saved_offsets;
mod transactions;
mod waits;

use super::*;
use client::Client;
use std::collections::BTreeSet;
use thalweg_metadata::apply;
use thalweg_metadata::command::{
    BeginRecovery, BrokerRef, Command, CreatePartitions, CreateTopic, DeleteTopic, InitCluster,
    PlacementSpec, Recovery, RegisterBroker, TopicRef,
};
use thalweg_proto::v1;
use thalweg_types::config::Overrides;
use thalweg_types::feature_level::FEATURE_LEVEL;
use thalweg_types::{
    BrokerId, ClusterId, Endpoint, ErrorCode, MetadataVersion, Timestamp, TopicId, TopicName,
};

pub(super) struct Rig {
    pub(super) shard: Shard,
    pub(super) config: GroupConfig,
    image: MetadataImage,
    pub(super) topics: ClusterTopics,
    pub(super) now: Now,
    /// All written records, by write.
    pub(super) log: Vec<(WriteId, Vec<ShardRecord>)>,
    /// Records that earlier owners of the shard have written.
    pub(super) older: Vec<ShardRecord>,
    /// If true, writes do not become durable on their own.
    pub(super) stuck: bool,
    pub(super) replies: BTreeMap<CallId, Result<Reply, Refusal>>,
    calls: u64,
    ids: u8,
    pub(super) ticks: usize,
}

impl Rig {
    /// A shard, and a topic "t" with this number of partitions.
    pub(super) fn new(partitions: i32) -> Rig {
        Rig::with(partitions, GroupConfig::default())
    }

    pub(super) fn with(partitions: i32, config: GroupConfig) -> Rig {
        let mut image = MetadataImage::new();
        let init = InitCluster { cluster_id: ClusterId("c".into()), feature_level: FEATURE_LEVEL };
        run(&mut image, Command::InitCluster(init));
        let broker = RegisterBroker {
            id: BrokerId(1),
            cluster_id: None,
            incarnation: [1; 16],
            endpoint: Endpoint::new("b", 1).unwrap(),
            internal_endpoint: Endpoint::new("b", 2).unwrap(),
            rack: None,
            log_dirs: vec!["d".to_owned()],
            clean_shutdown_epoch: None,
            damaged: false,
            requires_access: false,
            kafka_endpoints: Vec::new(),
        };
        run(&mut image, Command::RegisterBroker(broker));
        let epoch = image.broker(BrokerId(1)).unwrap().epoch;
        run(&mut image, Command::UnfenceBroker(BrokerRef { id: BrokerId(1), epoch }));
        let mut rig = Rig {
            shard: Shard::new(PartitionId(0), config.clone()),
            config,
            topics: ClusterTopics::new(Arc::new(image.clone()), Patterns::default()),
            image,
            now: Now {
                mono: Duration::from_secs(1_000),
                wall: Timestamp(1_000_000_000_000),
                steady: Timestamp(1_000_000_000_000),
            },
            log: Vec::new(),
            older: Vec::new(),
            stuck: false,
            replies: BTreeMap::new(),
            calls: 0,
            ids: 0,
            ticks: 0,
        };
        rig.create("t", partitions);
        rig.shard.start(rig.now);
        rig.pass(0);
        rig
    }

    pub(super) fn create(&mut self, topic: &str, partitions: i32) {
        self.create_topic(topic, partitions, false);
    }

    pub(super) fn create_topic(&mut self, topic: &str, partitions: i32, internal: bool) {
        self.ids += 1;
        let create = CreateTopic {
            name: TopicName::new(topic).unwrap(),
            id: TopicId([self.ids; 16]),
            placement: PlacementSpec::Counts { partitions, replication_factor: 1 },
            overrides: Overrides::default(),
            seed: 1,
            internal,
        };
        self.command(Command::CreateTopic(create));
    }

    pub(super) fn grow(&mut self, topic: &str, new_total: i32) {
        let name = TopicName::new(topic).unwrap();
        self.command(Command::CreatePartitions(CreatePartitions {
            name,
            new_total,
            assignments: None,
            seed: 1,
        }));
    }

    pub(super) fn delete(&mut self, topic: &str) {
        let topic = TopicRef::Name(TopicName::new(topic).unwrap());
        self.command(Command::DeleteTopic(DeleteTopic { topic }));
    }

    /// Changes the metadata and informs the shard at once.
    fn command(&mut self, command: Command) {
        run(&mut self.image, command);
        self.topics = self.topics.with_image(Arc::new(self.image.clone()));
        let mut out = Output::default();
        self.shard.topics_changed(&self.topics, self.now, &mut out);
        self.take_in(out);
    }

    /// Deletes a topic while no coordinator serves the shard.
    pub(super) fn delete_unseen(&mut self, topic: &str) {
        let topic = TopicRef::Name(TopicName::new(topic).unwrap());
        run(&mut self.image, Command::DeleteTopic(DeleteTopic { topic }));
    }

    /// Lets the metadata lose a topic, as a restore of the controllers does.
    pub(super) fn set_aside(&mut self, topic: &str) {
        self.delete_unseen(topic);
        let now = self.image.version();
        let begin = BeginRecovery { outdated: now, parted: now, skip_producer_ids: 0, configs: Vec::new() };
        run(&mut self.image, Command::Recovery(Recovery::Begin(begin)));
        self.topics = self.topics.with_image(Arc::new(self.image.clone()));
        // A coordinator starts again with metadata of another history, so it sees no deletion.
        self.shard.image = Some(Arc::clone(self.topics.image()));
    }

    pub(super) fn create_unseen(&mut self, topic: &str, partitions: i32) {
        let shard = std::mem::replace(&mut self.shard, Shard::new(PartitionId(0), self.config.clone()));
        self.create(topic, partitions);
        self.shard = shard;
    }

    pub(super) fn topic_id(&self, topic: &str) -> TopicId {
        self.image.topic(topic).unwrap().id
    }

    /// Sends a call.
    pub(super) fn call(&mut self, call: ShardCall) -> CallId {
        self.calls += 1;
        let id = CallId(self.calls);
        let mut out = Output::default();
        self.shard.handle(id, call, &self.topics, self.now, &mut out);
        self.take_in(out);
        id
    }

    /// Sends a call that must get its response at once.
    pub(super) fn ask(&mut self, call: ShardCall) -> Result<Reply, Refusal> {
        let id = self.call(call);
        self.take(id).expect("an answer at once")
    }

    pub(super) fn take(&mut self, id: CallId) -> Option<Result<Reply, Refusal>> {
        self.replies.remove(&id)
    }

    fn take_in(&mut self, out: Output) {
        for (id, reply) in out.replies {
            assert_eq!(self.replies.insert(id, reply), None, "{id:?} was answered twice");
        }
        for (write, records) in out.writes {
            assert!(!records.is_empty());
            let last = self.log.last().map_or(0, |(write, _)| write.0);
            assert_eq!(write.0, last + 1);
            self.log.push((write, records));
        }
        if !self.stuck {
            self.make_durable();
        }
    }

    /// Makes all writes durable.
    pub(super) fn make_durable(&mut self) {
        let Some((last, _)) = self.log.last() else { return };
        let mut out = Output::default();
        self.shard.durable(*last, self.now, &mut out);
        assert!(out.writes.is_empty());
        for (id, reply) in out.replies {
            assert_eq!(self.replies.insert(id, reply), None, "{id:?} was answered twice");
        }
    }

    /// Lets time pass. Calls the shard exactly when one of its timers fires.
    pub(super) fn pass(&mut self, millis: u64) {
        let end = self.now.mono + Duration::from_millis(millis);
        while let Some(wake) = self.shard.next_wake().filter(|wake| *wake <= end) {
            self.set_time(wake.max(self.now.mono));
            let mut out = Output::default();
            self.shard.tick(&self.topics, self.now, &mut out);
            self.ticks += 1;
            self.take_in(out);
            assert!(self.shard.next_wake().is_none_or(|next| next > self.now.mono), "a busy loop");
        }
        self.set_time(end);
    }

    fn set_time(&mut self, mono: Duration) {
        let millis = (mono - self.now.mono).as_millis() as i64;
        let Now { wall, steady, .. } = self.now;
        let later = |time: Timestamp| time.saturating_add_millis(millis);
        self.now = Now { mono, wall: later(wall), steady: later(steady) };
    }

    /// All written records, including those of earlier owners.
    pub(super) fn records(&self) -> Vec<ShardRecord> {
        let newer = self.log.iter().flat_map(|(_, records)| records.iter().cloned());
        self.older.iter().cloned().chain(newer).collect()
    }

    /// Another coordinator loads the shard from the first `keep` of all records.
    pub(super) fn fail_over(&mut self, keep: usize) {
        let mut records = self.records();
        records.truncate(keep);
        self.shard = load(&records, &self.config, self.now);
        self.older = records;
        self.log.clear();
        self.replies.clear();
        self.pass(0);
    }

    pub(super) fn group(&self, id: &str) -> &Group {
        self.shard.groups().find(|(name, _)| name.as_str() == id).map(|(_, group)| group).expect("the group")
    }

    pub(super) fn has_group(&self, id: &str) -> bool {
        self.shard.groups().any(|(name, _)| name.as_str() == id)
    }

    pub(super) fn state(&mut self, group: &str) -> v1::GroupState {
        let request = v1::DescribeGroupsRequest { group_ids: vec![group.to_owned()] };
        match self.ask(ShardCall::DescribeGroup(request)) {
            Ok(Reply::DescribeGroup(response)) => response.groups[0].group.as_ref().unwrap().state(),
            other => panic!("{other:?}"),
        }
    }

    /// Commits offsets of "t" as a consumer that is not a member.
    pub(super) fn commit_outside(&mut self, group: &str, offsets: &[(i32, i64)]) -> Vec<Option<ErrorCode>> {
        let call = self.call(ShardCall::CommitOffsets(commit(group, "t", offsets)));
        results(self.take(call).expect("an answer at once")).unwrap()
    }

    /// The committed offsets of "t".
    pub(super) fn committed(&mut self, group: &str) -> Vec<(i32, i64)> {
        let request = v1::FetchOffsetsRequest { group_id: group.to_owned(), ..Default::default() };
        let reply = self.ask(read(request)).unwrap();
        offsets(reply)
    }
}

pub(super) fn offsets(reply: Reply) -> Vec<(i32, i64)> {
    match reply {
        Reply::FetchOffsets(response) => {
            response.offsets.iter().map(|at| (at.partition, at.offset)).collect()
        }
        other => panic!("{other:?}"),
    }
}

/// A read of offsets without a time limit.
pub(super) fn read(request: v1::FetchOffsetsRequest) -> ShardCall {
    ShardCall::FetchOffsets { request, until: None }
}

/// The result of a commit for each partition.
pub(super) fn results(reply: Result<Reply, Refusal>) -> Result<Vec<Option<ErrorCode>>, ErrorCode> {
    match reply.map_err(|refusal| refusal.code)? {
        Reply::CommitOffsets(response) | Reply::CommitTransactionOffsets(response) => {
            let code = |error: &v1::Error| ErrorCode::from_number(error.code).unwrap();
            Ok(response.results.iter().map(|result| result.error.as_ref().map(code)).collect())
        }
        other => panic!("{other:?}"),
    }
}

pub(super) fn commit(group: &str, topic: &str, offsets: &[(i32, i64)]) -> v1::CommitOffsetsRequest {
    let one = |(partition, offset): &(i32, i64)| v1::OffsetToCommit {
        topic: topic.to_owned(),
        partition: *partition,
        offset: *offset,
        ..Default::default()
    };
    v1::CommitOffsetsRequest {
        group_id: group.to_owned(),
        offsets: offsets.iter().map(one).collect(),
        ..Default::default()
    }
}

/// Loads a shard from encoded records.
pub(super) fn load(records: &[ShardRecord], config: &GroupConfig, now: Now) -> Shard {
    let mut shard = Shard::new(PartitionId(0), config.clone());
    for record in records {
        let (key, value) = record.encode();
        shard.replay(&key, value.as_deref()).unwrap();
    }
    shard.start(now);
    shard
}

/// The records that are left after compaction: the latest of each key, in order. Includes tombstones if
/// `tombstones` is true.
pub(super) fn compacted(records: &[ShardRecord], tombstones: bool) -> Vec<ShardRecord> {
    let mut seen = BTreeSet::new();
    let mut kept: Vec<ShardRecord> = Vec::new();
    for record in records.iter().rev() {
        let (key, value) = record.encode();
        if seen.insert(key) && (tombstones || value.is_some()) {
            kept.push(record.clone());
        }
    }
    kept.reverse();
    kept
}

fn run(image: &mut MetadataImage, command: Command) {
    let next = MetadataVersion(image.version().get() + 1);
    apply(image, next, &command).unwrap();
}
