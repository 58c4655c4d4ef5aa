//! The states of mirrors and of their topics.

use super::*;
use crate::codec::{decode_command, decode_image, encode_command, encode_image};
use crate::mirror::{
    MirrorChange, MirrorCommand, MirrorSpec, Phase, Promotion, SourceAccess, SourceLogin, TopicChange,
    TopicMirror,
};
use std::sync::Arc;
use thalweg_types::successor::{REPLACED_BY, Successor};

fn command(change: MirrorChange) -> Command {
    Command::Mirror(MirrorCommand { mirror: "m".to_owned(), change })
}

fn change(change: TopicChange) -> Command {
    command(MirrorChange::Topics(vec![(topic_id("t"), change)]))
}

fn create_mirror() -> Command {
    let login =
        SourceLogin { mechanism: "PLAIN".to_owned(), user: "u".to_owned(), password: "secret".to_owned() };
    let access = SourceAccess { login: Some(login), ..Default::default() };
    command(MirrorChange::Create(Arc::new(MirrorSpec {
        access,
        source_cluster: "old".to_owned(),
        ..Default::default()
    })))
}

fn add_topic() -> Command {
    let origin = TopicMirror {
        mirror: "m".to_owned(),
        source: topic_id("source"),
        can_fence: true,
        since: Timestamp(1),
        caught_up_at: Timestamp(1),
        first_offsets: vec![Offset(5)],
        fork: None,
        phase: Phase::Copying,
        warnings: Vec::new(),
    };
    let topic = topic("t", explicit(&[&[1, 2]]), &[]);
    command(MirrorChange::AddTopic { topic, origin: Box::new(origin), epochs: vec![LeaderEpoch(100)] })
}

fn finish(leader_epochs: i64) -> Command {
    let promotion =
        Promotion { at: Timestamp(2), ends: vec![Offset(9)], is_source_fenced: true, aborted: Vec::new() };
    change(TopicChange::Finish { leader_epochs, promotion })
}

/// A cluster whose mirror `m` copies the topic `t`.
fn copying() -> Cluster {
    let mut cluster = Cluster::with_brokers(&[1, 2]);
    cluster.run(create_mirror()).unwrap();
    cluster.run(add_topic()).unwrap();
    cluster
}

fn is_writable(cluster: &Cluster) -> bool {
    cluster.image.topic("t").unwrap().read_only_reason().is_none()
}

#[test]
fn each_step_can_be_stored_and_repeated_and_shows_no_password() {
    let mut cluster = Cluster::with_brokers(&[1, 2]);
    let steps = [
        create_mirror(),
        add_topic(),
        change(TopicChange::Warn("a gap".to_owned())),
        change(TopicChange::Stop { is_forced: false }),
        finish(1_100),
        command(MirrorChange::SetPromoted),
        command(MirrorChange::Delete),
    ];
    for step in steps {
        assert_eq!(decode_command(&encode_command(&step).unwrap()).unwrap(), step);
        cluster.run(step.clone()).unwrap();
        let once = cluster.image.clone();
        cluster.run(step.clone()).unwrap();
        assert_eq!(MetadataImage { version: once.version, ..cluster.image.clone() }, once, "{step:?}");
        assert_eq!(decode_image(&encode_image(&once)).unwrap(), once);
        assert!(!format!("{step:?} {once:?}").contains("secret"));
    }
    assert!(is_writable(&cluster));
}

#[test]
fn a_promotion_finishes_only_with_the_leaders_that_have_closed_the_logs() {
    let mut cluster = copying();
    assert_eq!(cluster.refused(finish(100)).0, ErrorCode::FencedLeaderEpoch);
    cluster.run(change(TopicChange::Stop { is_forced: false })).unwrap();
    cluster.fence(1);
    assert_eq!(cluster.refused(finish(1_100)).0, ErrorCode::FencedLeaderEpoch);
    cluster.run(change(TopicChange::Resume)).unwrap();
    assert_eq!(cluster.refused(finish(1_101)).0, ErrorCode::FencedLeaderEpoch);
    assert!(!is_writable(&cluster));
}

#[test]
fn only_the_present_leader_fails_a_copy_and_only_force_promotes_it() {
    let mut cluster = copying();
    let fail = |epoch| {
        let reason = "it differs".to_owned();
        change(TopicChange::Fail { partition: PartitionId(0), leader_epoch: LeaderEpoch(epoch), reason })
    };
    cluster.run(fail(99)).unwrap();
    assert_eq!(cluster.image.topic("t").unwrap().mirror.as_ref().unwrap().phase, Phase::Copying);
    cluster.run(fail(100)).unwrap();
    assert!(cluster.refused(change(TopicChange::Stop { is_forced: false })).1.contains("it differs"));
    cluster.run(change(TopicChange::Stop { is_forced: true })).unwrap();
    cluster.run(finish(1_100)).unwrap();
    assert!(is_writable(&cluster));
}

#[test]
fn settings_that_were_read_before_a_copy_grew_leave_its_former_counts() {
    let mut cluster = copying();
    cluster.run(change(TopicChange::Extend { first_offsets: vec![Offset(5), Offset(0)], seed: 0 })).unwrap();
    let settings = [("cleanup.policy".to_owned(), "compact".to_owned())];
    cluster.run(change(TopicChange::Configure(settings.into()))).unwrap();
    assert_eq!(cluster.image.topic("t").unwrap().config.former_partition_counts, [1]);

    let first_offsets = vec![Offset(5), Offset(0), Offset(0)];
    cluster.run(change(TopicChange::Extend { first_offsets, seed: 0 })).unwrap();
    for (wanted, kept) in [("1", "1,2"), ("12,2", "12,2"), ("1", "1"), ("", "")] {
        let settings = [("former.partition.counts".to_owned(), wanted.to_owned())];
        cluster.run(change(TopicChange::Configure(settings.into()))).unwrap();
        assert_eq!(cluster.image.topic("t").unwrap().overrides["former.partition.counts"], kept);
    }
}

#[test]
fn users_change_nothing_that_follows_the_source() {
    let mut cluster = copying();
    for refused in [grow("t", 2), alter("t", &[("retention.ms", "1")], &[]), command(MirrorChange::Delete)] {
        assert_eq!(cluster.refused(refused).0, ErrorCode::PolicyViolation);
    }
    cluster.run(alter("t", &[("backup.enable", "false")], &[])).unwrap();
}

#[test]
fn a_fence_raises_the_leader_epochs_and_can_be_removed() {
    let mut cluster = Cluster::with_brokers(&[1]);
    cluster.run(create("t", counts(1, 1))).unwrap();
    let successor = Successor {
        cluster: "a/b".to_owned(),
        topic: topic_id("copy"),
        since: Timestamp(7),
        moved_state: thalweg_types::successor::MovedState::All,
    };
    assert_eq!(Successor::parse(&successor.to_string()).as_ref(), Some(&successor));
    cluster.run(alter("t", &[(REPLACED_BY, &successor.to_string())], &[])).unwrap();
    assert_eq!((is_writable(&cluster), cluster.image.topic("t").unwrap().leader_epochs()), (false, 1));
    cluster.run(alter("t", &[], &[REPLACED_BY])).unwrap();
    assert!(is_writable(&cluster));
}
