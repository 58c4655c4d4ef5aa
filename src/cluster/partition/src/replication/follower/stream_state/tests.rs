use super::*;
use std::sync::Arc;
use thalweg_log::LogPosition;
use thalweg_types::{PartitionId, TopicId};

const MIB: u64 = 1 << 20;

/// The logs by key: log end, flushed offset and last epoch.
#[derive(Default)]
struct Logs(BTreeMap<u32, (i64, i64, i32)>);

impl Logs {
    fn read(&self, key: u32) -> Followed {
        let (end, flushed, epoch) = self.0.get(&key).copied().unwrap_or_default();
        Followed {
            topic_id: TopicId([1; 16]),
            partition: PartitionId(key as i32),
            high_watermark: Offset::ZERO,
            paused: Some(Arc::new("it is full".to_owned())),
            at: LogPosition {
                log_start: Offset(0),
                stable_log_start: Offset(0),
                log_end: Offset(end),
                last_epoch: (end > 0).then_some(LeaderEpoch(epoch)),
                flushed: Offset(flushed),
            },
        }
    }
}

fn request(stream: &mut StreamState, logs: &Logs, now: Instant) -> ReplicateRequest {
    stream.next_request(now, |key| logs.read(key))
}

fn main_stream(keys: u32) -> StreamState {
    let mut stream = StreamState::new(Class::Main, FollowerConfig::default(), Throttle::new(Some(100 * MIB)));
    (0..keys).for_each(|key| stream.follow(key, LeaderEpoch(1)));
    stream
}

fn took(from: i64, to: i64, bytes: u64, high_watermark: i64) -> AppendedBatches {
    AppendedBatches {
        bytes,
        from: Offset(from),
        to: Offset(to),
        high_watermark: Offset(high_watermark),
        needs_this_stream: false,
    }
}

#[test]
fn partitions_are_followed_from_where_their_logs_end() {
    let (now, mut stream) = (Instant::now(), main_stream(2));
    let logs = Logs(BTreeMap::from([(0, (10, 7, 3))]));
    assert!(!stream.wants_to_send(now), "there is no connection");
    stream.opened();
    assert!(stream.wants_to_send(now));
    let first = request(&mut stream, &logs, now);
    assert_eq!(first.credit_bytes, 16 * MIB);
    let told: Vec<_> = first.follow.iter().map(|f| (f.slot, f.offset, f.flushed, f.last_epoch)).collect();
    assert_eq!(told, [(0, 10, 7, 3), (1, 0, 0, -1)]);
    assert!(!stream.wants_to_send(now) && stream.deadline(now).is_none(), "an idle partition costs nothing");
    assert_eq!(stream.partition_of(1), Some((1, LeaderEpoch(1))));
    assert_eq!(stream.partition_of(2), None);
}

#[test]
fn positions_are_reported_after_the_append_and_after_the_flush() {
    let (now, mut stream, mut logs) = (Instant::now(), main_stream(1), Logs::default());
    stream.opened();
    request(&mut stream, &logs, now);
    stream.received(100);
    logs.0.insert(0, (5, 0, 1));
    assert_eq!(stream.appended(0, took(0, 5, 100, 5), now), None);
    assert!(stream.wants_to_send(now));
    let said = request(&mut stream, &logs, now);
    assert_eq!((said.positions[0].log_end, said.positions[0].flushed, said.credit_bytes), (5, 0, 100));
    // A flush without a new position is not reported.
    stream.flushed(0);
    assert!(request::is_empty(&request(&mut stream, &logs, now)));
    assert!(!stream.wants_to_send(now), "otherwise the task would loop without end");
    logs.0.insert(0, (5, 5, 1));
    stream.flushed(0);
    let said = request(&mut stream, &logs, now);
    assert_eq!((said.positions.len(), said.positions[0].flushed), (1, 5));
}

#[test]
fn bytes_for_an_old_slot_are_ignored_but_returned_as_credit() {
    let (now, mut stream, logs) = (Instant::now(), main_stream(1), Logs::default());
    stream.opened();
    request(&mut stream, &logs, now);
    stream.follow(0, LeaderEpoch(2));
    assert_eq!(stream.partition_of(0), None, "a new epoch takes a new slot");
    stream.received(5 * MIB);
    let said = request(&mut stream, &logs, now);
    assert_eq!((said.unfollow, said.follow[0].slot, said.follow[0].leader_epoch), (vec![0], 1, 2));
    assert_eq!(said.credit_bytes, 5 * MIB);
    assert_eq!(stream.ended(0, End::Refused, now), None, "the end of an old slot is ignored");
    assert!(!stream.wants_to_send(now) && stream.deadline(now).is_none());
    stream.forget(0);
    assert_eq!(request(&mut stream, &logs, now).unfollow, [1]);
    assert!(stream.is_empty());
}

#[test]
fn a_diverging_log_is_repaired_before_it_is_followed_again() {
    let (now, mut stream, mut logs) = (Instant::now(), main_stream(1), Logs::default());
    stream.opened();
    logs.0.insert(0, (20, 20, 1));
    request(&mut stream, &logs, now);
    let repair = stream.ended(0, End::Diverging(LeaderEpoch(0), Offset(12)), now);
    assert_eq!(repair, Some(Repair::Cut(LeaderEpoch(0), Offset(12))));
    let said = request(&mut stream, &logs, now);
    assert!(said.unfollow == [0] && said.follow.is_empty(), "it is not followed before the cut");
    stream.flushed(0);
    stream.repaired(0, LeaderEpoch(9), Ok(true), now);
    assert!(!stream.wants_to_send(now), "that was another epoch's repair");
    logs.0.insert(0, (12, 12, 0));
    stream.repaired(0, LeaderEpoch(1), Ok(true), now);
    let said = request(&mut stream, &logs, now);
    assert_eq!((said.follow[0].slot, said.follow[0].offset, said.follow[0].last_epoch), (1, 12, 0));
    // If the repair changes nothing, the leader would give the same answer again. So there is a delay.
    stream.ended(1, End::Diverging(LeaderEpoch(0), Offset(12)), now);
    stream.repaired(0, LeaderEpoch(1), Ok(false), now);
    request(&mut stream, &logs, now);
    assert!(!stream.wants_to_send(now) && stream.deadline(now) == Some(now + RETRY_MIN));
    assert_eq!(
        {
            stream.tick(now + RETRY_MIN);
            let slot = request(&mut stream, &logs, now).follow[0].slot;
            stream.ended(slot, End::OutOfRange(Offset(40), None), now)
        },
        Some(Repair::StartOver(Offset(40), None))
    );
}

#[test]
fn refused_partitions_are_retried_with_backoff_until_the_epoch_changes() {
    let (mut now, mut stream, logs) = (Instant::now(), main_stream(1), Logs::default());
    stream.opened();
    let mut waits = Vec::new();
    for slot in 0..9 {
        request(&mut stream, &logs, now);
        stream.ended(slot, End::Refused, now);
        let at = stream.deadline(now).unwrap();
        waits.push((at - now).as_millis());
        now = at;
        stream.tick(now);
    }
    assert_eq!(waits, [20, 40, 80, 160, 320, 640, 1000, 1000, 1000]);
    request(&mut stream, &logs, now);
    stream.ended(9, End::Refused, now);
    request(&mut stream, &logs, now);
    stream.follow(0, LeaderEpoch(1));
    assert!(!stream.wants_to_send(now), "a repeated call changes nothing");
    stream.follow(0, LeaderEpoch(2));
    assert!(stream.wants_to_send(now) && stream.deadline(now).is_none());
}

#[test]
fn c12_a_failed_log_is_not_followed_again() {
    let (now, mut stream, logs) = (Instant::now(), main_stream(2), Logs::default());
    stream.opened();
    request(&mut stream, &logs, now);
    stream.failed(0, ReplicaFailure::Final, now);
    let said = request(&mut stream, &logs, now);
    assert_eq!(said.unfollow, [0]);
    stream.flushed(0);
    assert!(!stream.wants_to_send(now) && stream.deadline(now).is_none());
    // A new connection does not change this. The partition with the full disk is tried again.
    stream.failed(1, ReplicaFailure::Later, now);
    stream.closed();
    stream.opened();
    assert!(request(&mut stream, &logs, now).follow.is_empty());
    stream.tick(now + RETRY_MIN);
    assert_eq!(request(&mut stream, &logs, now).follow[0].partition, 1);
    stream.follow(0, LeaderEpoch(1));
    assert_eq!(request(&mut stream, &logs, now).follow[0].partition, 0, "a new call of follow() tries again");
}

#[test]
fn a_new_connection_follows_all_partitions_again() {
    let (now, mut stream, mut logs) = (Instant::now(), main_stream(3), Logs::default());
    stream.opened();
    request(&mut stream, &logs, now);
    stream.ended(1, End::Diverging(LeaderEpoch(0), Offset(0)), now);
    stream.forget(2);
    stream.closed();
    stream.opened();
    logs.0.insert(0, (8, 8, 1));
    let said = request(&mut stream, &logs, now);
    // A new connection has no old slots to end.
    assert!(said.unfollow.is_empty() && said.positions.is_empty());
    let told: Vec<_> = said.follow.iter().map(|f| (f.slot, f.partition, f.offset)).collect();
    assert_eq!(told, [(0, 0, 8)], "a log under repair is not followed yet");
    assert_eq!(said.credit_bytes, 16 * MIB);
    stream.repaired(1, LeaderEpoch(1), Ok(true), now);
    assert_eq!(request(&mut stream, &logs, now).follow[0].slot, 1);
}

#[test]
fn ten_thousand_partitions_are_followed_in_small_requests() {
    let (now, mut stream, logs) = (Instant::now(), main_stream(10_000), Logs::default());
    stream.opened();
    let mut followed = 0;
    while stream.wants_to_send(now) {
        let said = request(&mut stream, &logs, now);
        assert!(said.follow.len() <= MAX_ITEMS);
        followed += said.follow.len();
    }
    assert_eq!(followed, 10_000);
}

#[test]
fn a_partition_far_behind_moves_to_the_catch_up_stream_and_back_when_it_is_near() {
    let (now, logs) = (Instant::now(), Logs::default());
    let mut stream = main_stream(1);
    stream.opened();
    request(&mut stream, &logs, now);
    // 1,000 records take 1 MiB. First 199,000 records are missing, then 300,000.
    assert_eq!(stream.appended(0, took(0, 1_000, MIB, 200_000), now), None);
    assert_eq!(stream.appended(0, took(1_000, 2_000, MIB, 302_000), now), Some(Class::CatchUp));
    let mut stream = StreamState::new(Class::CatchUp, FollowerConfig::default(), Throttle::new(None));
    stream.follow(0, LeaderEpoch(1));
    stream.opened();
    request(&mut stream, &logs, now);
    assert_eq!(stream.appended(0, took(0, 1_000, MIB, 18_000), now), None);
    assert_eq!(stream.appended(0, took(1_000, 2_000, MIB, 2_100), now), Some(Class::Main));
}

#[test]
fn an_outdated_log_stays_on_the_catch_up_stream_although_it_is_near() {
    let now = Instant::now();
    let mut stream = StreamState::new(Class::CatchUp, FollowerConfig::default(), Throttle::new(None));
    stream.follow(0, LeaderEpoch(1));
    stream.opened();
    request(&mut stream, &Logs::default(), now);
    let outdated = AppendedBatches { needs_this_stream: true, ..took(0, 1_000, MIB, 1_100) };
    assert_eq!(stream.appended(0, outdated, now), None);
    assert_eq!(stream.appended(0, took(1_000, 1_100, MIB / 10, 1_100), now), Some(Class::Main));
}

#[test]
fn a_low_rate_lowers_the_far_behind_limit() {
    let config = FollowerConfig { throttled_rate: Some(4 * MIB), ..FollowerConfig::default() };
    let mut stream = StreamState::new(Class::Main, config.clone(), Throttle::new(config.throttled_rate));
    stream.follow(0, LeaderEpoch(1));
    let now = Instant::now();
    assert_eq!(stream.appended(0, took(0, 1_000, MIB, 20_000), now), None);
    assert_eq!(stream.appended(0, took(1_000, 2_000, MIB, 23_000), now), Some(Class::CatchUp));
    assert!(config.far_behind(1) > config.near_bytes);
}

/// How many bytes come in `seconds` from so many leaders. Each leader has `partitions` partitions of `size`
/// bytes. They begin on the catch-up streams and end on the main streams. With `grows`, producers write as
/// many bytes as are copied.
fn caught_up(leaders: usize, partitions: u32, size: u64, grows: bool, seconds: u64) -> u64 {
    let config = FollowerConfig { throttled_rate: Some(4 * MIB), ..FollowerConfig::default() };
    let (throttle, logs, start) = (Throttle::new(config.throttled_rate), Logs::default(), Instant::now());
    let mut streams: Vec<(StreamState, Vec<(u64, u64)>)> = Vec::new();
    for _ in 0..leaders {
        let mut stream = StreamState::new(Class::CatchUp, config.clone(), throttle.clone());
        (0..partitions).for_each(|key| stream.follow(key, LeaderEpoch(1)));
        stream.opened();
        streams.push((stream, vec![(0, size); partitions as usize]));
    }
    let (mut now, mut came) = (start, 0);
    while now < start + Duration::from_secs(seconds) {
        for (stream, copies) in &mut streams {
            let credit = request(stream, &logs, now).credit_bytes;
            stream.received(credit);
            came += credit;
            let Some(key) = copies.iter().position(|(has, all)| has < all).filter(|_| credit > 0) else {
                continue;
            };
            let (has, all) = &mut copies[key];
            let from = *has;
            *has = (*has + credit).min(*all);
            if grows {
                *all += credit;
            }
            // Each record has one byte.
            let took = took(from as i64, *has as i64, *has - from, *all as i64);
            if stream.appended(key as u32, took, now) == Some(Class::Main) {
                came += *all - *has;
                *has = *all;
                stream.forget(key as u32);
            }
        }
        now += Duration::from_millis(1);
    }
    came
}

#[test]
fn bytes_that_were_written_since_a_slot_began_are_not_throttled() {
    let mut stream = StreamState::new(Class::CatchUp, FollowerConfig::default(), Throttle::new(Some(1)));
    let (now, logs) = (Instant::now(), Logs::default());
    stream.follow(0, LeaderEpoch(1));
    stream.opened();
    let first = request(&mut stream, &logs, now).credit_bytes;
    stream.received(first);
    stream.written(0, 500 * MIB);
    assert!(!stream.wants_to_send(now), "earlier writes are the backlog");
    stream.written(0, 503 * MIB);
    assert_eq!(request(&mut stream, &logs, now).credit_bytes, 3 * MIB);
    stream.closed();
    stream.opened();
    request(&mut stream, &logs, now);
    stream.written(0, 900 * MIB);
    assert!(!stream.wants_to_send(now), "so are the writes while there was no connection");
}

#[test]
fn the_rate_limit_holds_for_all_leaders_together() {
    for (leaders, partitions, size, grows) in
        [(1, 1, 1 << 40, false), (1, 1, 1 << 40, true), (3, 4, 1 << 40, false), (2, 100, MIB, false)]
    {
        let came = caught_up(leaders, partitions, size, grows, 20);
        let allowed = 20 * 4 * MIB;
        assert!(
            came <= allowed + 2 * MIB && came >= allowed - 4 * MIB,
            "{} MiB from {leaders} leaders with {partitions} partitions each",
            came / MIB
        );
    }
}

#[test]
fn a_slot_that_the_leader_ended_is_unfollowed_once() {
    let (now, mut stream, logs) = (Instant::now(), main_stream(2), Logs::default());
    stream.opened();
    request(&mut stream, &logs, now);
    stream.ended(0, End::Refused, now);
    stream.ended(0, End::Refused, now);
    stream.forget(0);
    assert!(stream.wants_to_send(now));
    assert_eq!(request(&mut stream, &logs, now).unfollow, [0], "once, although the partition is gone");
}

#[test]
fn a_paused_partition_is_reported_once_on_each_connection() {
    let (now, mut stream, logs) = (Instant::now(), main_stream(2), Logs::default());
    stream.opened();
    request(&mut stream, &logs, now);
    stream.pause(1, LeaderEpoch(1));
    assert!(stream.wants_to_send(now));
    let said = request(&mut stream, &logs, now);
    assert_eq!(
        (said.unfollow, said.follow[0].slot, said.follow[0].paused.as_str()),
        (vec![1], 2, "it is full")
    );
    assert_eq!(stream.partition_of(2), None);
    stream.pause(1, LeaderEpoch(1));
    assert!(!stream.wants_to_send(now), "the leader was told already");

    stream.closed();
    stream.opened();
    let said = request(&mut stream, &logs, now);
    let told: Vec<_> = said.follow.iter().map(|f| (f.partition, !f.paused.is_empty())).collect();
    assert_eq!(told, [(0, false), (1, true)]);
    stream.pause(1, LeaderEpoch(2));
    assert_eq!(
        request(&mut stream, &logs, now).follow[0].leader_epoch,
        2,
        "another leader has to hear of it"
    );
    stream.follow(1, LeaderEpoch(2));
    let said = request(&mut stream, &logs, now);
    assert_eq!((said.follow.len(), said.follow[0].paused.as_str()), (1, ""));
}
