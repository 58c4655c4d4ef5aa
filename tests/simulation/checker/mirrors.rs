//! Checks a mirror and its promotion.
//!
//! After a planned promotion, the clients of both clusters must have seen one log, the standby's. So their events are
//! merged, and checked like those of one cluster. A forced failover allows two exceptions, in each partition:
//!
//! ```text
//!                                          end of the copy
//!   source   ── records ── open transaction ──┼── may be missing, if they are set aside and reported
//!   standby  ── the same ─ aborted, reported ─┼── the records of its own clients
//! ```

use super::anomaly::{Anomaly, Kind};
use super::check::check;
use super::history::{At, Drain, History, Outcome, Partition, Poll, Send, Value};
use super::moved_jobs::MovedJobs;
use super::repaired_mirror::RepairedMirror;
use super::transactions::{End, Readings, Transaction, Transactions};
use std::collections::{BTreeMap, BTreeSet};

/// The recorded events of one cluster's clients.
#[derive(Debug, Clone, Copy)]
pub struct SiteEvents<'a> {
    /// The events of the topics without transactions.
    pub history: &'a History,
    /// The events of the topics with transactions.
    pub transactions: &'a Transactions,
}

impl<'a> SiteEvents<'a> {
    /// Returns the acknowledged durable records of all topics.
    fn acknowledged(self) -> impl Iterator<Item = &'a Send> {
        let in_transactions = self.transactions.transactions.iter().flat_map(|one| &one.sends);
        let all = self.history.sends.iter().chain(&self.transactions.plain).chain(in_transactions);
        all.filter(|send| send.promise.durable && matches!(send.outcome, Outcome::Ok { .. }))
    }

    /// Returns the final contents, with the name of their readers.
    fn drains(self) -> [(&'static str, &'a [Drain]); 3] {
        [
            ("readers", &self.history.drains[..]),
            ("readers with read_uncommitted", &self.transactions.uncommitted.drains[..]),
            ("readers with read_committed", &self.transactions.committed.drains[..]),
        ]
    }
}

/// A commit of an offset at the source.
#[derive(Debug, Clone, Copy)]
pub struct SourceCommit {
    /// The partition.
    pub partition: Partition,
    /// The offset. It is above those of earlier commits.
    pub offset: i64,
    /// When the commit was acknowledged.
    pub acked: Option<At>,
}

/// A committed offset that was read at the standby.
#[derive(Debug, Clone, Copy)]
pub struct CopiedOffset {
    /// When it was read.
    pub at: At,
    /// The partition.
    pub partition: Partition,
    /// The offset.
    pub offset: i64,
    /// The standby's high watermark, read after the offset.
    pub end: i64,
}

/// The recorded events that concern the mirror.
#[derive(Debug, Clone, Default)]
pub struct Mirror {
    /// The commits at the source, in order.
    pub commits: Vec<SourceCommit>,
    /// The offsets that were read at the standby.
    pub copied_offsets: Vec<CopiedOffset>,
    /// Whether the promotion is a forced failover.
    pub is_forced: bool,
    /// When the operator first asked for the promotion.
    pub promotion_began: At,
    /// The standby's committed offsets after the promotion.
    pub final_offsets: Option<BTreeMap<Partition, i64>>,
    /// The end of the copied records in each promoted partition.
    pub ends: BTreeMap<Partition, i64>,
    /// The first offset of each transaction that the promotion reports as aborted.
    pub aborted: BTreeSet<(Partition, i64)>,
    /// When the standby reported that the source is fenced.
    pub fenced_at: Option<At>,
    /// The partitions whose topics had a warning about missing records then.
    pub warned: BTreeSet<Partition>,
    /// The records that the source has set aside in the failback, with their offsets.
    pub set_aside: BTreeSet<(Partition, i64, Value)>,
    /// The source's committed offsets after the failback. The group has read nothing at the standby.
    pub offsets_after_failback: BTreeMap<Partition, i64>,
    /// What both clusters have in the end, if the mirror was promoted after repairs. It has its own check.
    pub repaired: RepairedMirror,
    /// The delayed jobs of the source's queue.
    pub moved_jobs: MovedJobs,
}

impl Mirror {
    /// Returns all anomalies.
    pub fn check(&self, source: SiteEvents<'_>, standby: SiteEvents<'_>) -> Vec<Anomaly> {
        let exceptions = Exceptions::of(self, source, standby);
        let mut found = check(&exceptions.merge_histories(source.history, standby.history));
        found.extend(exceptions.merge_transactions(source.transactions, standby.transactions).check());
        self.compare_logs(source, standby, &mut found);
        self.check_copied_offsets(&mut found);
        found.extend(self.moved_jobs.check(self.is_forced));
        self.check_final_offsets(source, &mut found);
        for send in source.acknowledged() {
            let (partition, value) = (send.partition, send.value.0);
            if let Some(fenced_at) = self.fenced_at.filter(|at| *at < send.invoked) {
                let detail = format!("value {value} was sent at {:?}, after {fenced_at:?}", send.invoked);
                found.push(Anomaly { kind: Kind::WriteAfterFence, partition, detail });
            } else if exceptions.is_left_behind(send) && !self.warned.contains(&partition) {
                let detail = format!("value {value} is only at the source");
                found.push(Anomaly { kind: Kind::UnreportedLoss, partition, detail });
            }
        }
        found
    }

    /// Returns the end of the copied records. Without a promotion, the copy has no end.
    fn end(&self, partition: Partition) -> i64 {
        self.ends.get(&partition).copied().unwrap_or(i64::MAX)
    }

    /// Compares the final contents. A fenced source has exactly the copied records. After a failback, it has all
    /// records of the standby, and may have later ones because it was read later.
    fn compare_logs(&self, source: SiteEvents<'_>, standby: SiteEvents<'_>, found: &mut Vec<Anomaly>) {
        for ((readers, originals), (_, copies)) in source.drains().into_iter().zip(standby.drains()) {
            for (original, copy) in originals.iter().zip(copies).filter(|(_, copy)| copy.complete) {
                let partition = original.partition;
                if !original.complete {
                    let detail = format!("{readers} do not reach the end of the source");
                    found.push(Anomaly { kind: Kind::NotHealed, partition, detail });
                    continue;
                }
                let (source_end, standby_end) = if self.is_forced {
                    let own_end = copy.records.last().map_or(0, |(offset, _)| offset + 1);
                    (own_end.max(self.end(partition)), i64::MAX)
                } else {
                    (i64::MAX, self.end(partition))
                };
                let below = |drain: &Drain, end: i64| {
                    BTreeSet::from_iter(drain.records.iter().copied().filter(|(offset, _)| *offset < end))
                };
                let (at_source, at_standby) = (below(original, source_end), below(copy, standby_end));
                if let Some(record @ (offset, value)) = at_source.symmetric_difference(&at_standby).next() {
                    let only = if at_source.contains(record) { "source" } else { "standby" };
                    let detail =
                        format!("{readers} get value {} at offset {offset} only at the {only}", value.0);
                    found.push(Anomaly { kind: Kind::CopyDiffers, partition, detail });
                }
            }
        }
    }

    /// Finds the first offset of each partition that was ahead of the copied records. After a failback, such an offset
    /// would skip records of the standby.
    fn check_copied_offsets(&self, found: &mut Vec<Anomaly>) {
        for (&partition, &offset) in &self.offsets_after_failback {
            if offset > self.end(partition) {
                let detail =
                    format!("after the failback, offset {offset} is after the fork {}", self.end(partition));
                found.push(Anomaly { kind: Kind::OffsetAhead, partition, detail });
            }
        }
        let mut reported = BTreeSet::new();
        for &CopiedOffset { at, partition, offset, end } in &self.copied_offsets {
            let end = end.min(self.end(partition));
            if offset > end && reported.insert(partition) {
                let detail = format!("at {at:?} the standby has offset {offset}, and its copy ends at {end}");
                found.push(Anomaly { kind: Kind::OffsetAhead, partition, detail });
            }
        }
    }

    /// Each final offset was committed at the source. A planned promotion also keeps all commits from before the fence.
    fn check_final_offsets(&self, source: SiteEvents<'_>, found: &mut Vec<Anomaly>) {
        let Some(offsets) = &self.final_offsets else { return };
        for (&partition, &offset) in offsets {
            if offset > self.end(partition) {
                let detail = format!("the final offset {offset} is after the end {}", self.end(partition));
                found.push(Anomaly { kind: Kind::OffsetAhead, partition, detail });
            } else if !self.commits.iter().any(|one| (one.partition, one.offset) == (partition, offset)) {
                let detail = format!("nobody has committed the final offset {offset}");
                found.push(Anomaly { kind: Kind::LostCommit, partition, detail });
            }
        }
        if self.is_forced {
            return;
        }
        // The fence was not complete when a record was sent that the source has acknowledged.
        let unfenced_at = source.acknowledged().map(|send| send.invoked).fold(self.promotion_began, At::max);
        let kept = self.commits.iter().filter(|commit| commit.acked.is_some_and(|at| at < unfenced_at));
        let newest: BTreeMap<Partition, i64> = kept.map(|commit| (commit.partition, commit.offset)).collect();
        for (partition, committed) in newest {
            let offset = offsets.get(&partition);
            if offset.is_none_or(|offset| *offset < committed) {
                let detail = format!("the source had offset {committed}, and the standby has {offset:?}");
                found.push(Anomaly { kind: Kind::LostCommit, partition, detail });
            }
        }
    }
}

/// The records of the source that the standby need not have. A planned promotion has none.
#[derive(Default)]
struct Exceptions {
    /// From these offsets on, the logs differ.
    forks: BTreeMap<Partition, i64>,
    /// The values that are set aside from there on.
    set_aside: BTreeSet<Value>,
    /// The values that the failover has aborted and reported.
    aborted: BTreeSet<Value>,
}

impl Exceptions {
    fn of(mirror: &Mirror, source: SiteEvents<'_>, standby: SiteEvents<'_>) -> Exceptions {
        if !mirror.is_forced {
            return Exceptions::default();
        }
        let divergent = mirror.set_aside.iter().filter(|(partition, at, _)| *at >= mirror.end(*partition));
        let mut first_aborted = BTreeSet::new();
        for drain in &standby.transactions.uncommitted.drains {
            let listed =
                drain.records.iter().filter(|(at, _)| mirror.aborted.contains(&(drain.partition, *at)));
            first_aborted.extend(listed.map(|(_, value)| *value));
        }
        let mut aborted = BTreeSet::new();
        for Transaction { sends, .. } in &source.transactions.transactions {
            for first in sends.iter().filter(|send| first_aborted.contains(&send.value)) {
                aborted.extend(
                    sends.iter().filter(|send| send.partition == first.partition).map(|send| send.value),
                );
            }
        }
        let set_aside = divergent.map(|(_, _, value)| *value).collect();
        Exceptions { forks: mirror.ends.clone(), set_aside, aborted }
    }

    fn is_divergent(&self, partition: Partition, offset: i64) -> bool {
        self.forks.get(&partition).is_some_and(|fork| offset >= *fork)
    }

    /// Returns whether a record is set aside, and was not acknowledged with an offset that the copy has.
    fn is_left_behind(&self, send: &Send) -> bool {
        let is_copied = matches!(send.outcome, Outcome::Ok { offset: Some(at), .. } if !self.is_divergent(send.partition, at));
        self.set_aside.contains(&send.value) && !is_copied
    }

    /// Returns a send of the source as it counts at the standby.
    fn send(&self, send: &Send) -> Send {
        if self.is_left_behind(send) { Send { outcome: Outcome::Unknown, ..*send } } else { *send }
    }

    /// Returns the standby's polls, and those of the source without the divergent records and the `hidden` ones.
    fn merge_polls(&self, source: &[Poll], standby: &[Poll], hidden: &BTreeSet<Value>) -> Vec<Poll> {
        let mut polls = source.to_vec();
        for Poll { partition, records, .. } in &mut polls {
            records
                .retain(|(offset, value)| !self.is_divergent(*partition, *offset) && !hidden.contains(value));
        }
        polls.extend_from_slice(standby);
        polls
    }

    fn merge_histories(&self, source: &History, standby: &History) -> History {
        History {
            sends: source
                .sends
                .iter()
                .map(|send| self.send(send))
                .chain(standby.sends.iter().copied())
                .collect(),
            polls: self.merge_polls(&source.polls, &standby.polls, &BTreeSet::new()),
            drains: standby.drains.clone(),
            ..History::default()
        }
    }

    fn merge_transactions(&self, source: &Transactions, standby: &Transactions) -> Transactions {
        let readings = |source: &Readings, standby: &Readings, hidden: &BTreeSet<Value>| Readings {
            polls: self.merge_polls(&source.polls, &standby.polls, hidden),
            drains: standby.drains.clone(),
        };
        let parts = source.transactions.iter().flat_map(|transaction| self.parts(transaction));
        Transactions {
            transactions: parts.chain(standby.transactions.iter().cloned()).collect(),
            plain: source
                .plain
                .iter()
                .map(|send| self.send(send))
                .chain(standby.plain.iter().copied())
                .collect(),
            committed: readings(&source.committed, &standby.committed, &self.aborted),
            uncommitted: readings(&source.uncommitted, &standby.uncommitted, &BTreeSet::new()),
            ..Transactions::default()
        }
    }

    /// A failover can tear a transaction of the source. Each record of such a transaction counts by itself.
    fn parts(&self, transaction: &Transaction) -> Vec<Transaction> {
        let is_aborted = |send: &Send| self.aborted.contains(&send.value);
        if !transaction.sends.iter().any(|send| is_aborted(send) || self.is_left_behind(send)) {
            return vec![transaction.clone()];
        }
        let part = |send: &Send| Transaction {
            sends: vec![self.send(send)],
            end: if is_aborted(send) { End::Aborted } else { transaction.end },
            ..*transaction
        };
        transaction.sends.iter().map(part).collect()
    }
}
