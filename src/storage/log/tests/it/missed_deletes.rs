//! A follower of a compacted log that was away while the leader removed tombstones.

use crate::compacted::{clean, compact, keyed, keys_and_values, row};
use crate::harness::{EPOCH, NOW, read_from, tp};
use crate::transacted::Server;
use thalweg_log::{AppendError, LogConfig, ReadBound};
use thalweg_types::batch::ProducerStamp;
use thalweg_types::compression::Compression;
use thalweg_types::{LeaderEpoch, Offset, Timestamp, TopicId};

const RETENTION_MS: i64 = 60_000;

fn after(retentions: i64) -> Timestamp {
    NOW.saturating_add_millis(retentions * RETENTION_MS)
}

fn write(server: &Server, value: Option<&str>) {
    let batch = keyed(&[row("deleted", value)], NOW, Compression::None, ProducerStamp::NONE);
    server.log.append_as_leader(&batch, EPOCH, NOW).unwrap();
}

/// A replica with a topic id, under which the checkpoint stores when it has caught up.
fn replica() -> Server {
    let server = Server::new(LogConfig { delete_retention_ms: RETENTION_MS, ..compact() });
    server.manager.get_or_create(&tp("t", 0), Some(TopicId([7; 16])), server.config.clone(), NOW).unwrap();
    server
}

/// A leader, and a follower that has the value of a key whose tombstone only the leader has.
fn replicas() -> (Server, Server) {
    let leader = replica();
    let follower = replica();
    write(&leader, Some("old"));
    leader.replicate_to(&follower);
    follower.log.note_leaders_end(Offset(1), || NOW);
    write(&leader, None);
    (leader, follower)
}

/// Cleans at two times, of which the second is after the horizon of the first.
fn clean_twice(leader: &Server) {
    for now in [after(0), after(2)] {
        (0..2).for_each(|_| leader.plain_with_key());
        leader.commit();
        clean(&leader.manager, now, 1 << 16).unwrap();
    }
}

fn follow(leader: &Server, follower: &Server, now: Timestamp) -> Result<Offset, AppendError> {
    follower.log.begin_copying(EPOCH, now);
    let batches = read_from(&leader.log, follower.log.log_end_offset(), ReadBound::LogEnd);
    follower.log.append_as_follower(&batches, EPOCH, now)
}

fn has_key(server: &Server) -> bool {
    keys_and_values(&server.log).iter().any(|(_, key, _)| key == "deleted")
}

#[test]
fn a_follower_that_was_away_for_too_long_must_copy_again() {
    let (leader, follower) = replicas();
    clean_twice(&leader);
    assert!(!has_key(&leader) && has_key(&follower));
    assert!(matches!(follow(&leader, &follower, after(3)), Err(AppendError::MissedDeletes)));
    follower.log.truncate_fully_and_start_at(Offset::ZERO, EPOCH).unwrap();
    follow(&leader, &follower, after(3)).unwrap();
    assert_eq!(keys_and_values(&follower.log), keys_and_values(&leader.log));
}

#[test]
fn a_follower_goes_on_if_it_cannot_have_missed_anything() {
    // The leader has compacted nothing.
    let (leader, follower) = replicas();
    follow(&leader, &follower, after(9)).unwrap();
    // The follower was away for a short time.
    let (leader, follower) = replicas();
    (0..2).for_each(|_| leader.plain_with_key());
    leader.commit();
    clean(&leader.manager, NOW, 1 << 16).unwrap();
    follow(&leader, &follower, NOW.saturating_add_millis(RETENTION_MS - 1)).unwrap();
}

#[test]
fn the_leader_keeps_tombstones_for_a_follower_that_is_on_its_way() {
    let (leader, follower) = replicas();
    let stream = leader.log.tail_reader(follower.log.log_end_offset());
    clean_twice(&leader);
    assert!(has_key(&leader));
    drop(stream);
    clean_twice(&leader);
    assert!(!has_key(&leader));
}

#[test]
fn young_records_before_the_gap_do_not_hide_it() {
    let (leader, follower) = replicas();
    follower.log.begin_copying(EPOCH, after(3));
    leader.plain();
    let next = leader.log.read(Offset(1), 1, ReadBound::LogEnd, true).unwrap();
    follower.log.append_as_follower(&next.data, EPOCH, after(3)).unwrap();
    clean_twice(&leader);
    assert!(matches!(follow(&leader, &follower, after(3)), Err(AppendError::MissedDeletes)));
}

#[test]
fn a_leader_with_a_damaged_segment_lets_no_follower_drop_its_copy() {
    let (leader, follower) = replicas();
    clean_twice(&leader);
    let stream = leader.log.tail_reader(follower.log.log_end_offset());
    leader.log.report_damage(Offset(0), "a test says so");
    assert!(stream.read(follower.log.log_end_offset(), 1 << 20).is_err());
}

#[test]
fn a_restart_or_a_new_stream_does_not_make_a_partial_copy_current() {
    for (restart, copied_at) in
        [(Some(true), after(3)), (Some(false), after(3)), (None, after(3)), (None, NOW)]
    {
        let (leader, mut follower) = replicas();
        follower.log.begin_copying(EPOCH, copied_at);
        follower.sim.set_time(after(3));
        let next = leader.log.read(Offset(1), 1, ReadBound::LogEnd, true).unwrap();
        follower.log.append_as_follower(&next.data, EPOCH, after(3)).unwrap();
        follower.commit();
        write(&leader, None);
        clean_twice(&leader);
        if let Some(is_clean) = restart {
            follower = follower.restart(is_clean);
        }
        assert!(
            matches!(follow(&leader, &follower, after(3)), Err(AppendError::MissedDeletes)),
            "{restart:?}"
        );
    }
}

#[test]
fn leaders_and_followers_know_after_a_restart_when_they_had_caught_up() {
    let (leader, follower) = replicas();
    assert!(leader.log.is_outdated(NOW), "nothing is committed");
    for server in [leader, follower] {
        server.commit();
        let server = server.restart(true);
        assert!(!server.log.is_outdated(after(1).saturating_add_millis(-1)));
        assert!(server.log.is_outdated(after(1)));
        assert!(server.log.is_outdated(after(-1)), "the clock is wrong");
    }
}

#[test]
fn a_log_that_was_cut_has_not_caught_up() {
    let (leader, follower) = replicas();
    leader.replicate_to(&follower);
    follower.log.note_leaders_end(Offset(2), || after(3));
    follower.log.truncate_to(Offset(1), EPOCH).unwrap();
    clean_twice(&leader);
    assert!(matches!(follow(&leader, &follower, after(3)), Err(AppendError::MissedDeletes)));
}

#[test]
fn a_first_copy_continues_after_a_restart_but_only_from_the_same_leader() {
    let (leader, _) = replicas();
    let follower = replica();
    follow(&leader, &follower, NOW).unwrap();
    let follower = follower.restart(true);
    follower.log.begin_copying(EPOCH, NOW);
    assert!(!follower.log.is_outdated(NOW));
    follower.log.begin_copying(LeaderEpoch(EPOCH.get() + 1), NOW);
    assert!(follower.log.is_outdated(NOW));
}
