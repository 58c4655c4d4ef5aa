//! Tests of offsets that come back from the object store.

use super::*;
use thalweg_group_rules::UNCHOSEN_FILTER;
use thalweg_metadata::command::{AlterTopicConfig, ElectLeaders};
use thalweg_metadata::tier::TierChange;
use thalweg_proto::internal::v1 as internal;
use thalweg_types::LeaderEpoch;
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::tier::{ManifestId, TierState};

const WAITS: Result<Vec<(i32, i64)>, ErrorCode> = Err(ErrorCode::UnstableOffsets);

fn tiered(is_enabled: bool) -> Overrides {
    Overrides::from([("remote.storage.enable".to_owned(), is_enabled.to_string())])
}

impl Rig {
    fn with_tiered_topic() -> Rig {
        let mut rig = Rig::new(2);
        rig.create_topic(OFFSETS_TOPIC, 1, true);
        rig.set_tiered(true);
        rig
    }

    fn set_tiered(&mut self, is_enabled: bool) {
        let name = TopicName::new("t").unwrap();
        self.command(Command::AlterTopicConfig(AlterTopicConfig {
            name,
            set: tiered(is_enabled),
            remove: Vec::new(),
        }));
    }

    /// Replaces `t` with a restored topic.
    fn restore_topic(&mut self) {
        self.delete("t");
        let topic = CreateTopic {
            name: TopicName::new("t").unwrap(),
            id: TopicId([99; 16]),
            placement: PlacementSpec::Counts { partitions: 2, replication_factor: 1 },
            overrides: tiered(true),
            seed: 1,
            internal: false,
        };
        let manifest = Some(ManifestId { number: 1, leader_epoch: LeaderEpoch(0), attempt: 0 });
        let partitions = vec![TierState { manifest, ..TierState::EMPTY }; 2];
        self.command(Command::Tier(TierChange::Restore { topic, partitions }));
    }

    /// The broker returns with a new disk, and leads after an unclean election. Returns the version.
    fn lose_disk(&mut self, new_disk: u8) -> MetadataVersion {
        let old = Arc::clone(self.image.broker(BrokerId(1)).unwrap());
        self.command(Command::FenceBroker(BrokerRef { id: old.id, epoch: old.epoch }));
        self.command(Command::RegisterBroker(RegisterBroker {
            id: old.id,
            cluster_id: None,
            incarnation: [new_disk; 16],
            endpoint: old.endpoint.clone(),
            internal_endpoint: old.internal_endpoint.clone(),
            rack: None,
            log_dirs: vec![new_disk.to_string()],
            clean_shutdown_epoch: None,
            damaged: false,
            requires_access: false,
            kafka_endpoints: Vec::new(),
        }));
        let epoch = self.image.broker(old.id).unwrap().epoch;
        self.command(Command::UnfenceBroker(BrokerRef { id: old.id, epoch }));
        self.command(Command::ElectLeaders(ElectLeaders { partitions: Vec::new(), unclean: true }));
        self.image.last_loss_of_offsets()
    }

    fn restore_offsets(&mut self, offsets: &[(i32, i64)]) {
        let call = restore_call(offsets, self.image.version().get());
        assert_eq!(results(self.ask(call)), Ok(vec![None; offsets.len()]));
    }

    /// The offsets at which a consumer of `g` starts. Both protocols must agree.
    fn starts(&mut self, partitions: &[i32]) -> Result<Vec<(i32, i64)>, ErrorCode> {
        let topic = v1::TopicPartitions {
            topic: "t".to_owned(),
            partitions: partitions.to_vec(),
            ..Default::default()
        };
        let request =
            v1::FetchOffsetsRequest { group_id: "g".to_owned(), topics: vec![topic], ..Default::default() };
        let of_kafka = self.ask(ShardCall::OfKafka(Box::new(read(request.clone()))));
        let own = self.ask(read(v1::FetchOffsetsRequest { require_stable: Some(true), ..request }));
        assert_eq!(own, of_kafka);
        own.map(offsets).map_err(|refusal| refusal.code)
    }
}

fn restore_call(offsets: &[(i32, i64)], metadata_version: u64) -> ShardCall {
    let v1::CommitOffsetsRequest { group_id, offsets, .. } = commit("g", "t", offsets);
    ShardCall::RestoreOffsets(internal::RestoreOffsets {
        group_id,
        offsets,
        metadata_version,
        is_queue: false,
        ..Default::default()
    })
}

#[test]
fn members_wait_for_a_restore_and_a_repeated_one_moves_nothing() {
    let mut rig = Rig::with_tiered_topic();
    Client::new("g", "a").join(&mut rig).unwrap();
    rig.restore_topic();
    assert_eq!(rig.starts(&[0]), WAITS);
    let all = v1::FetchOffsetsRequest { group_id: "g".to_owned(), ..Default::default() };
    assert!(rig.ask(ShardCall::OfKafka(Box::new(read(all.clone())))).is_err());
    assert!(rig.ask(read(all)).is_ok(), "operators can still look");
    assert_eq!(rig.commit_outside("other", &[(0, 1)]), [Some(ErrorCode::UnstableOffsets)]);

    rig.restore_offsets(&[(0, 60), (1, 7)]);
    rig.fail_over(usize::MAX);
    assert_eq!(rig.starts(&[]), WAITS);
    rig.command(Command::Tier(TierChange::OffsetsRestored(rig.topic_id("t"))));
    rig.restore_offsets(&[(0, 1), (1, 1)]);
    assert_eq!(rig.starts(&[]), Ok(vec![(0, 60), (1, 7)]));
}

#[test]
fn a_coordinator_with_older_metadata_lets_the_broker_retry() {
    let mut rig = Rig::with_tiered_topic();
    let call = restore_call(&[(0, 1)], rig.image.version().get() + 1);
    assert_eq!(results(rig.ask(call)), Err(ErrorCode::CoordinatorNotAvailable));
}

#[test]
fn after_a_loss_saved_offsets_fill_only_the_gaps() {
    let mut rig = Rig::with_tiered_topic();
    rig.commit_outside("g", &[(0, 90)]);
    rig.lose_disk(2);
    assert_eq!(rig.starts(&[0]), Ok(vec![(0, 90)]));
    assert_eq!(rig.starts(&[0, 1]), WAITS);
    assert_eq!(rig.commit_outside("g", &[(0, 90), (1, 90)]), [None, Some(ErrorCode::UnstableOffsets)]);
    rig.restore_offsets(&[(0, 60), (1, 7)]);
    assert_eq!(rig.starts(&[0, 1]), Ok(vec![(0, 90), (1, 7)]));
}

#[test]
fn a_group_whose_first_filter_is_lost_takes_no_member_until_it_gets_one() {
    let configure = |rig: &mut Rig, filter: &str| {
        let request = v1::ConfigureGroupRequest { group_id: "g".to_owned(), filter: Some(filter.to_owned()) };
        rig.ask(ShardCall::ConfigureGroup(request)).unwrap();
    };
    let join = |rig: &mut Rig| {
        let request = v1::HeartbeatRequest { applies_filter: true, ..Client::new("g", "a").request(0) };
        let call = rig.call(ShardCall::Heartbeat { request, client: "h".into() });
        rig.pass(100);
        rig.take(call).unwrap().map(drop).map_err(|refusal| refusal.message.to_string())
    };
    for (has_offset, present_filter, must_choose) in
        [(false, None, true), (false, Some("value=first"), false), (true, Some("value=later"), true)]
    {
        let mut rig = Rig::with_tiered_topic();
        if has_offset {
            rig.commit_outside("g", &[(0, 90)]);
        }
        if let Some(filter) = present_filter {
            configure(&mut rig, filter);
        }
        rig.lose_disk(2);
        let ShardCall::RestoreOffsets(mut request) = restore_call(&[(0, 0), (1, 0)], 0) else {
            unreachable!()
        };
        request.filter = Some(format!("{UNCHOSEN_FILTER}value=later"));
        rig.ask(ShardCall::RestoreOffsets(request.clone())).unwrap();
        rig.fail_over(usize::MAX);
        if must_choose {
            assert!(join(&mut rig).unwrap_err().ends_with(r#"its later one was "value=later""#));
            configure(&mut rig, "value=later");
        }
        rig.ask(ShardCall::RestoreOffsets(request)).unwrap();
        assert_eq!(join(&mut rig), Ok(()));
    }
}

#[test]
fn offsets_that_return_later_do_not_bring_back_a_removed_filter() {
    let mut rig = Rig::with_tiered_topic();
    rig.lose_disk(2);
    for (partition, filter) in [(0, format!("{UNCHOSEN_FILTER}value=later")), (1, "value=later".to_owned())] {
        let ShardCall::RestoreOffsets(mut request) = restore_call(&[(partition, 0)], 0) else {
            unreachable!()
        };
        request.filter = Some(filter);
        rig.ask(ShardCall::RestoreOffsets(request)).unwrap();
        if partition == 0 {
            let request = v1::ConfigureGroupRequest { group_id: "g".to_owned(), filter: Some(String::new()) };
            rig.ask(ShardCall::ConfigureGroup(request)).unwrap();
        }
    }
    // Kafka's clients could not read a group with a filter.
    assert_eq!(rig.starts(&[0, 1]), Ok(vec![(0, 0), (1, 0)]));
}

#[test]
fn each_loss_needs_its_own_recovery() {
    let mut rig = Rig::with_tiered_topic();
    let first = rig.lose_disk(2);
    let second = rig.lose_disk(3);
    for (lost_at, expected) in [(first, WAITS), (second, Ok(Vec::new()))] {
        rig.command(Command::Tier(TierChange::OffsetsRecovered { topics: vec![rig.topic_id("t")], lost_at }));
        assert_eq!(rig.starts(&[0]), expected);
    }
}

#[test]
fn turning_the_store_off_ends_the_wait_for_good() {
    let mut rig = Rig::with_tiered_topic();
    rig.restore_topic();
    rig.lose_disk(2);
    for is_enabled in [false, true] {
        rig.set_tiered(is_enabled);
        assert_eq!(rig.starts(&[0]), Ok(Vec::new()));
    }
}

#[test]
fn a_kafka_member_of_a_lost_group_is_told_to_join_again() {
    let mut rig = Rig::with_tiered_topic();
    let mut member = Client::new("g", "a");
    member.join(&mut rig).unwrap();
    rig.fail_over(0);
    let client = ClientOfCall { rules: Rules::Kafka, ..ClientOfCall::from("host") };
    let heartbeat = ShardCall::Heartbeat { request: member.request(0), client };
    assert_eq!(rig.ask(heartbeat).unwrap_err().code, ErrorCode::UnknownMember);
}
