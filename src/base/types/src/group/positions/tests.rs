use super::*;

fn at(offset: i64) -> Position {
    Position::new(Offset(offset), LeaderEpoch(4))
}

#[test]
fn delivered_records_are_committed_after_the_next_poll() {
    let mut progress: Positions<u8> = Positions::default();
    progress.assign(1, at(10), Some(Offset(10)));
    progress.assign(2, at(5), None);
    assert_eq!(progress.to_commit(), vec![(2, at(5))], "where it begins is to be durable too");
    progress.committed(&2, Offset(5));
    progress.fetched(&1, Offset(40));
    assert!(progress.given(&1, at(20)));
    assert_eq!(progress.to_commit(), vec![]);
    progress.all_done();
    assert!(progress.given(&1, at(30)));
    assert_eq!(progress.to_commit(), vec![(1, at(20))]);
    progress.committed(&1, Offset(20));
    assert_eq!(progress.to_commit(), vec![]);
    progress.done(&1);
    assert_eq!(progress.to_commit(), vec![(1, at(30))]);
    let last = progress.remove(&1).unwrap();
    assert_eq!((last.fetched, last.given, last.committed), (Offset(40), at(30), Some(Offset(20))));
    assert_eq!(progress.len(), 1);
}

#[test]
fn late_records_are_not_delivered_twice_and_a_seek_can_commit_an_earlier_offset() {
    let mut progress: Positions<u8> = Positions::default();
    progress.assign(1, at(0), Some(Offset(0)));
    assert!(progress.given(&1, at(20)));
    assert!(!progress.given(&1, at(20)) && !progress.given(&1, at(19)) && !progress.given(&2, at(1)));
    progress.all_done();
    progress.committed(&1, Offset(20));
    assert!(progress.seek(&1, Offset(3)) && !progress.seek(&2, Offset(3)));
    assert_eq!(progress.to_commit(), vec![(1, Position::at(Offset(3)))]);
    assert_eq!(progress.get(&1).unwrap().fetched, Offset(3));
}

#[test]
fn a_partition_without_a_position_commits_nothing_until_it_has_one() {
    let mut progress: Positions<u8> = Positions::default();
    progress.assign(1, Position::at(Offset::NONE), None);
    assert_eq!(progress.to_commit(), vec![]);
    progress.seek(&1, Offset(0));
    assert_eq!(progress.to_commit(), vec![(1, Position::at(Offset(0)))]);
    assert!(progress.pause(&1, true) && progress.get(&1).unwrap().paused && !progress.pause(&2, true));
}
