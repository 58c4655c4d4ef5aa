//! Which records the client has processed. Automatic commits include only those.
//!
//! ```text
//!   sent ──► on the way ──► received ──► reported as processed
//! ```
//!
//! When a client that reads ahead sends a command, some records are still on the way to it. If they counted
//! as processed, a crash of the client would lose them. So the commands count as follows:
//!
//! - A credit counts for as many bytes or records as it allows, because a client that reads ahead renews its
//!   credit for what it has processed. The first credit does not count.
//! - `dealt_with` is the exact number of processed messages. After a client has sent it once, nothing else
//!   counts.
//! - A commit without offsets counts for everything that was sent.
//! - Other commands do not count.

use std::collections::{BTreeSet, VecDeque};
use thalweg_proto::v1;
use thalweg_types::TopicIdPartition;
use thalweg_types::group::positions::Position;

/// The most messages that are remembered one by one. Beyond it the older ones are merged.
const MAX_REMEMBERED: usize = 4096;

/// What was sent on one stream and is not processed yet.
#[derive(Debug, Default)]
pub struct UnprocessedRecords {
    unprocessed: VecDeque<Sent>,
    // Totals since the stream began.
    messages: u64,
    bytes: u64,
    records: u64,
    // Whether the first credit has come. It sets how far the client reads ahead. The totals below are of
    // later credits.
    has_window: bool,
    allowed_bytes: u64,
    allowed_records: u64,
    // Whether the client sends `dealt_with`.
    has_exact_count: bool,
    // The value of `messages` at the client's last command other than a credit.
    spoke_at: u64,
}

/// A partition, and the position up to which it is processed.
pub type Processed = (TopicIdPartition, Position);

#[derive(Debug)]
struct Sent {
    // The totals including this message.
    messages: u64,
    bytes: u64,
    records: u64,
    // The positions after this message. Empty if its partitions were forgotten.
    done: Vec<Processed>,
}

impl UnprocessedRecords {
    /// Whether the client is still working on records: they are not processed, and the client has sent no
    /// command since they were sent. For a client with exact counts, only the count matters.
    pub fn is_client_working(&self) -> bool {
        self.unprocessed.back().is_some_and(|last| self.has_exact_count || last.messages > self.spoke_at)
    }

    /// Notes a command other than a credit. It shows that the client is alive, but no records count as
    /// processed.
    pub fn client_spoke(&mut self) {
        self.spoke_at = self.messages;
    }

    /// Notes a message with records.
    pub fn sent(&mut self, at: TopicIdPartition, next: Position, bytes: usize, records: u64) {
        self.messages += 1;
        self.bytes = self.bytes.saturating_add(bytes as u64);
        self.records = self.records.saturating_add(records);
        let messages = self.messages;
        let bytes = self.bytes;
        let records = self.records;
        self.unprocessed.push_back(Sent { messages, bytes, records, done: vec![(at, next)] });
        if self.unprocessed.len() > MAX_REMEMBERED {
            self.merge_older();
        }
    }

    /// Notes that the position moved without records, for example after the marker of a transaction. Returns
    /// the position if it counts as processed already. Otherwise it counts when the messages before it do.
    pub fn passed(&mut self, at: TopicIdPartition, next: Position) -> Option<Processed> {
        match self.unprocessed.back_mut() {
            Some(last) => {
                last.done.retain(|(before, _)| *before != at);
                last.done.push((at, next));
                None
            }
            None => Some((at, next)),
        }
    }

    /// Notes a message that has an error or only a position. `dealt_with` includes these messages.
    pub fn sent_without_records(&mut self) {
        self.messages += 1;
    }

    /// Notes a credit. Returns what counts as processed.
    pub fn credit(&mut self, more: v1::FetchStreamCredit) -> Vec<Processed> {
        if !self.has_window {
            self.has_window = true;
            return Vec::new();
        }
        self.allowed_bytes = self.allowed_bytes.saturating_add(more.bytes);
        self.allowed_records = self.allowed_records.saturating_add(more.records.unwrap_or(0));
        if self.has_exact_count {
            return Vec::new();
        }
        let bytes = self.allowed_bytes;
        let records = self.allowed_records;
        // A client that limits records may allow any number of bytes, so only the records count.
        match more.records {
            Some(_) => self.take_while(|sent| sent.records <= records),
            None => self.take_while(|sent| sent.bytes <= bytes),
        }
    }

    /// Notes `dealt_with`: the number of messages since the stream began that the client has processed.
    /// Returns what counts as processed.
    pub fn processed(&mut self, messages: u64) -> Vec<Processed> {
        self.has_exact_count = true;
        self.take_while(|sent| sent.messages <= messages)
    }

    /// Whether the client sends `dealt_with`.
    pub fn has_exact_count(&self) -> bool {
        self.has_exact_count
    }

    /// Notes that the client has processed everything. Returns what counts as processed: nothing, if the
    /// client sends `dealt_with`.
    pub fn process_all(&mut self) -> Vec<Processed> {
        if self.has_exact_count { Vec::new() } else { self.take_while(|_| true) }
    }

    /// Forgets partitions that were given back or are read from another offset.
    pub fn forget(&mut self, partitions: &BTreeSet<TopicIdPartition>) {
        for sent in &mut self.unprocessed {
            sent.done.retain(|(at, _)| !partitions.contains(at));
        }
    }

    fn take_while(&mut self, is_processed: impl Fn(&Sent) -> bool) -> Vec<Processed> {
        let mut all = Vec::new();
        while self.unprocessed.front().is_some_and(&is_processed) {
            all.extend(self.unprocessed.pop_front().into_iter().flat_map(|sent| sent.done));
        }
        all
    }

    /// Merges the older half into one entry. It counts as processed when its last message is processed.
    fn merge_older(&mut self) {
        let half = self.unprocessed.len() / 2;
        let mut done = std::collections::BTreeMap::new();
        let mut last = None;
        for sent in self.unprocessed.drain(..half) {
            done.extend(sent.done);
            last = Some((sent.messages, sent.bytes, sent.records));
        }
        if let Some((messages, bytes, records)) = last {
            let done = done.into_iter().collect();
            self.unprocessed.push_front(Sent { messages, bytes, records, done });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_types::{Offset, PartitionId, TopicId};

    fn p(n: i32) -> TopicIdPartition {
        TopicIdPartition { topic: TopicId([1; 16]), partition: PartitionId(n) }
    }

    fn to(offset: i64) -> Position {
        Position::at(Offset(offset))
    }

    fn credit(bytes: u64, records: Option<u64>) -> v1::FetchStreamCredit {
        v1::FetchStreamCredit { bytes, records }
    }

    fn sent(count: i64) -> UnprocessedRecords {
        let mut progress = UnprocessedRecords::default();
        assert_eq!(progress.credit(credit(1000, None)), []);
        (1..=count).for_each(|n| progress.sent(p(0), to(n * 10), 100, 10));
        progress
    }

    #[test]
    fn a_credit_counts_for_as_much_as_it_allows() {
        let mut progress = sent(3);
        assert_eq!(progress.credit(credit(99, None)), []);
        assert_eq!(progress.credit(credit(1, None)), [(p(0), to(10))]);
        assert_eq!(progress.credit(credit(u64::MAX, Some(20))), [(p(0), to(20))]);
        assert!(progress.is_client_working());
        assert_eq!(progress.process_all(), [(p(0), to(30))]);
        assert!(!progress.is_client_working());
    }

    #[test]
    fn a_command_ends_the_work_but_nothing_counts_as_processed() {
        let mut progress = sent(2);
        assert!(progress.is_client_working());
        progress.client_spoke();
        assert!(!progress.is_client_working());
        progress.sent(p(0), to(30), 100, 10);
        assert!(progress.is_client_working());
        assert_eq!(
            progress.credit(credit(200, None)),
            [(p(0), to(10)), (p(0), to(20))],
            "only the credit counts"
        );
        progress.processed(2);
        progress.client_spoke();
        assert!(progress.is_client_working(), "with exact counts only the count matters");
    }

    #[test]
    fn exact_counts_replace_credits_and_commits() {
        let mut progress = sent(3);
        assert_eq!(progress.processed(1), [(p(0), to(10))]);
        assert_eq!(progress.process_all(), []);
        assert_eq!(progress.credit(credit(u64::MAX, None)), []);
        assert_eq!(progress.processed(7), [(p(0), to(20)), (p(0), to(30))]);
    }

    #[test]
    fn positions_without_records_count_with_the_messages_before() {
        let mut progress = sent(2);
        assert_eq!(progress.passed(p(0), to(21)), None);
        assert_eq!(progress.passed(p(1), to(5)), None);
        assert_eq!(progress.processed(1), [(p(0), to(10))]);
        assert_eq!(progress.processed(2), [(p(0), to(21)), (p(1), to(5))]);
        assert!(!progress.is_client_working());
        assert_eq!(progress.passed(p(0), to(22)), Some((p(0), to(22))));
    }

    #[test]
    fn errors_count_as_messages() {
        let mut progress = UnprocessedRecords::default();
        progress.sent_without_records();
        progress.sent(p(0), to(10), 100, 10);
        progress.sent_without_records();
        progress.sent(p(0), to(20), 100, 10);
        assert_eq!(progress.processed(1), []);
        assert_eq!(progress.processed(3), [(p(0), to(10))]);
        assert_eq!(progress.processed(4), [(p(0), to(20))]);
    }

    #[test]
    fn forgotten_partitions_never_count_as_processed() {
        let mut progress = sent(2);
        progress.sent(p(1), to(7), 100, 1);
        progress.forget(&BTreeSet::from([p(0)]));
        assert_eq!(progress.process_all(), [(p(1), to(7))]);
    }

    #[test]
    fn memory_is_bounded_and_nothing_counts_too_early() {
        let mut progress = sent(3 * MAX_REMEMBERED as i64);
        assert!(progress.unprocessed.len() <= MAX_REMEMBERED);
        let done = progress.processed(2 * MAX_REMEMBERED as u64);
        assert!(done.iter().all(|(_, next)| next.offset.get() <= 20 * MAX_REMEMBERED as i64));
        let all = progress.processed(u64::MAX);
        assert_eq!(all.last(), Some(&(p(0), to(30 * MAX_REMEMBERED as i64))));
    }
}
