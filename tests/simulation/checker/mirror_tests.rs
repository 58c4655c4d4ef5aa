//! Each anomaly of a mirror in a minimal history, and the losses that a forced failover may have.

use super::history::*;
use super::transactions::Transactions;
use super::{CopiedOffset, Kind, Mirror, SiteEvents, SourceCommit};
use std::time::Duration;

const PLAIN: Partition = Partition(0);
const ORDERS: Partition = Partition(1);

fn at(second: u64) -> At {
    Duration::from_secs(second)
}

fn drain(partition: Partition, records: &[(i64, u64)]) -> Vec<Drain> {
    let records = records.iter().map(|(offset, value)| (*offset, Value(*value))).collect();
    vec![Drain { partition, records, complete: true }]
}

#[derive(Default)]
struct Site {
    history: History,
    transactions: Transactions,
}

impl Site {
    fn write(&mut self, second: u64, offset: i64, value: u64) {
        let send = self.history.invoke(at(second), Process(value as u32), PLAIN, Value(value), Promise::FULL);
        self.history.ok(send, at(second), Some(offset));
    }

    fn events(&self) -> SiteEvents<'_> {
        SiteEvents { history: &self.history, transactions: &self.transactions }
    }
}

#[derive(Default)]
struct Run {
    mirror: Mirror,
    source: Site,
    standby: Site,
}

impl Run {
    /// The source has the values 1 and 2. The standby has copied them, and has added 3.
    fn planned() -> Run {
        let mut run = Run::default();
        run.source.write(1, 0, 1);
        run.source.write(2, 1, 2);
        run.standby.write(6, 2, 3);
        run.source.history.drains = drain(PLAIN, &[(0, 1), (1, 2)]);
        run.standby.history.drains = drain(PLAIN, &[(0, 1), (1, 2), (2, 3)]);
        run.mirror.commits =
            [1, 2].map(|offset| SourceCommit { partition: PLAIN, offset, acked: Some(at(3)) }).into();
        run.mirror.promotion_began = at(4);
        run.mirror.fenced_at = Some(at(5));
        run.mirror.ends.insert(PLAIN, 2);
        run.mirror.final_offsets = Some([(PLAIN, 2)].into());
        run
    }

    /// The source also had the value 4, and has replaced it by the standby's 3 in a failback.
    fn forced() -> Run {
        let mut run = Run::planned();
        run.source.write(4, 2, 4);
        run.source.history.drains.clone_from(&run.standby.history.drains);
        run.mirror.is_forced = true;
        run.mirror.set_aside.insert((PLAIN, 2, Value(4)));
        run.mirror.warned.insert(PLAIN);
        run
    }

    /// Returns the kinds of anomalies after a change.
    fn kinds_after(mut self, change: impl FnOnce(&mut Run)) -> Vec<Kind> {
        change(&mut self);
        let found = self.mirror.check(self.source.events(), self.standby.events());
        let mut kinds: Vec<Kind> = found.iter().map(|anomaly| anomaly.kind).collect();
        kinds.sort_unstable();
        kinds.dedup();
        kinds
    }
}

#[test]
fn correct_takeovers_have_no_anomaly() {
    assert_eq!(Run::planned().kinds_after(|_| {}), []);
    assert_eq!(Run::forced().kinds_after(|_| {}), []);
}

#[test]
fn a_gap_in_the_copy_is_found() {
    for run in [Run::planned(), Run::forced()] {
        let kinds = run.kinds_after(|run| {
            run.standby.history.drains = drain(PLAIN, &[(0, 1), (2, 3)]);
            // This is no excuse for a record below the end of the copy.
            run.mirror.set_aside.insert((PLAIN, 1, Value(2)));
        });
        assert_eq!(kinds, [Kind::LostWrite, Kind::CopyDiffers]);
    }
}

#[test]
fn an_offset_ahead_of_the_copy_is_found() {
    let read = CopiedOffset { at: at(3), partition: PLAIN, offset: 2, end: 1 };
    assert_eq!(Run::planned().kinds_after(|run| run.mirror.copied_offsets.push(read)), [Kind::OffsetAhead]);
    let kinds = Run::forced().kinds_after(|run| run.mirror.final_offsets = Some([(PLAIN, 3)].into()));
    assert_eq!(kinds, [Kind::OffsetAhead]);
    let kinds = Run::forced().kinds_after(|run| run.mirror.offsets_after_failback = [(PLAIN, 3)].into());
    assert_eq!(kinds, [Kind::OffsetAhead]);
}

#[test]
fn only_a_failover_may_lose_a_commit() {
    let lose = |run: &mut Run| run.mirror.final_offsets = Some([(PLAIN, 1)].into());
    assert_eq!(Run::planned().kinds_after(lose), [Kind::LostCommit]);
    assert_eq!(Run::forced().kinds_after(lose), []);
}

#[test]
fn a_write_to_a_fenced_source_is_found() {
    let kinds = Run::forced().kinds_after(|run| {
        run.source.write(6, 3, 5);
        run.mirror.set_aside.insert((PLAIN, 3, Value(5)));
    });
    assert_eq!(kinds, [Kind::WriteAfterFence]);
}

#[test]
fn a_record_that_stays_behind_must_be_set_aside_and_reported() {
    assert!(Run::forced().kinds_after(|run| run.mirror.set_aside.clear()).contains(&Kind::LostWrite));
    assert_eq!(Run::forced().kinds_after(|run| run.mirror.warned.clear()), [Kind::UnreportedLoss]);
}

#[test]
fn only_a_failover_that_reports_it_may_abort_a_committed_transaction() {
    let abort = |run: &mut Run, is_reported: bool| {
        let events = &mut run.source.transactions;
        let id = events.begin(Process(9));
        let write = events.send(id, at(1), ORDERS, Value(9));
        events.written(write, at(1), Some(0));
        events.asks_for_commit(id, at(2));
        events.committed(id, at(2));
        run.standby.transactions.uncommitted.drains = drain(ORDERS, &[(0, 9)]);
        run.standby.transactions.committed.drains = drain(ORDERS, &[]);
        run.mirror.ends.insert(ORDERS, 1);
        run.mirror.aborted.extend(is_reported.then_some((ORDERS, 0)));
    };
    assert_eq!(Run::forced().kinds_after(|run| abort(run, true)), []);
    assert_eq!(Run::forced().kinds_after(|run| abort(run, false)), [Kind::Unseen]);
    assert_eq!(Run::planned().kinds_after(|run| abort(run, true)), [Kind::Unseen]);
}
