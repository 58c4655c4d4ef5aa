//! [`SchemaLog`]: the shard of `__schemas`. It puts the changes of the schema registry in order, and tells them to the
//! brokers. The brokers have the registry's rules, so this shard does not read keys or values
//! (design/schemas.md).

use crate::machine::{CallResult, Encoded, ShardMachine, ShardRequest};
use crate::mailboxes::Mailboxes;
use crate::node::Node;
use crate::serving::HostedShard;
use crate::shard::{CallId, ClusterTopics, Now, WriteId};
use crate::usage::ScarceLimit;
use bytes::Bytes;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::internal::v1::{SchemaLogCall, SchemaLogPosition, SchemaLogReply, SchemaRecord};
use thalweg_types::internal_topics::SCHEMAS_TOPIC;
use thalweg_types::shard::{RecordError, decode_lease_marker};
use thalweg_types::{LeaseEpoch, MetadataVersion, PartitionId};
use tonic_prost::prost::Message;

/// A response ends with the record that reaches this many bytes.
const PAGE_BYTES: usize = 2 << 20;
/// With more deleted keys than this, the shard forgets them, and all brokers read the whole state again.
const MAX_DELETED: usize = 100_000;

/// The last record of each key, in the order in which they were written.
#[derive(Debug, Default)]
pub struct SchemaLog {
    position: SchemaLogPosition,
    /// When the log may last have lost records. A loss renews the lease, so this value is never outdated.
    lost_at: MetadataVersion,
    records: BTreeMap<u64, SchemaRecord>,
    sequences: HashMap<Bytes, u64>,
    deleted: usize,
    /// The records of the next write, if one is needed.
    unwritten: Option<Vec<Encoded>>,
    /// The last write that was taken, and the last one that is durable.
    writes: (WriteId, WriteId),
    /// The replies that wait for a write, in order.
    waiting: VecDeque<(WriteId, CallId, SchemaLogReply)>,
    waiting_bytes: usize,
}

impl SchemaLog {
    /// An empty shard. `generation` must differ from those of all earlier owners.
    pub fn new(generation: u64) -> SchemaLog {
        SchemaLog {
            position: SchemaLogPosition { generation: generation.max(1), sequence: 0 },
            ..Default::default()
        }
    }

    fn put(&mut self, key: &[u8], value: Option<&[u8]>) {
        let record =
            SchemaRecord { key: Bytes::copy_from_slice(key), value: value.map(Bytes::copy_from_slice) };
        self.position.sequence += 1;
        let before = self.sequences.insert(record.key.clone(), self.position.sequence);
        let before = before.and_then(|sequence| self.records.remove(&sequence));
        self.deleted = self.deleted + usize::from(value.is_none())
            - usize::from(before.is_some_and(|one| one.value.is_none()));
        self.records.insert(self.position.sequence, record);
        if self.deleted > MAX_DELETED {
            self.records.retain(|_, record| record.value.is_some());
            self.sequences.retain(|_, sequence| self.records.contains_key(sequence));
            (self.deleted, self.position.generation) = (0, self.position.generation.wrapping_add(1).max(1));
        }
    }

    /// The next records for a broker with this state.
    fn page(&self, from: SchemaLogPosition) -> SchemaLogReply {
        let after = if from.generation == self.position.generation { from.sequence } else { 0 };
        let mut page = SchemaLogReply { lost_at: self.lost_at.get(), ..Default::default() };
        let mut bytes = 0;
        let mut last = after;
        for (sequence, record) in self.records.range(after.saturating_add(1)..) {
            if bytes >= PAGE_BYTES {
                page.has_more = true;
                break;
            }
            (bytes, last) = (bytes + size_of::<SchemaRecord>() + record.encoded_len(), *sequence);
            page.records.push(record.clone());
        }
        page.position = Some(if page.has_more {
            SchemaLogPosition { sequence: last, ..self.position }
        } else {
            self.position
        });
        page
    }

    fn call(&mut self, id: CallId, SchemaLogCall { position, records, needs_proof }: SchemaLogCall) {
        let is_written = !records.is_empty() && position == Some(self.position);
        let reply = if is_written {
            for SchemaRecord { key, value } in records {
                self.put(&key, value.as_deref());
                self.unwritten.get_or_insert_default().push((key.into(), value.map(Vec::from)));
            }
            SchemaLogReply { is_written, position: Some(self.position), ..Default::default() }
        } else {
            self.page(position.unwrap_or_default())
        };
        if needs_proof {
            self.unwritten.get_or_insert_default();
        }
        // No broker may learn of a record before it is durable.
        let write = WriteId(self.writes.0.0 + u64::from(self.unwritten.is_some()));
        self.waiting_bytes += size_of_val(&reply) + reply.encoded_len();
        self.waiting.push_back((write, id, reply));
    }
}

impl ShardRequest for SchemaLogCall {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.encoded_len()
    }

    fn needs_write(&self) -> bool {
        true
    }

    fn is_kept(&self) -> bool {
        false
    }
}

impl ShardMachine for SchemaLog {
    type Call = SchemaLogCall;

    const TOPIC: &'static str = SCHEMAS_TOPIC;
    const COMPRESSES: bool = true;

    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), RecordError> {
        if decode_lease_marker(key, value)?.is_none() {
            self.put(key, value);
        }
        Ok(())
    }

    fn start(&mut self, _: Now) {}

    fn handle(&mut self, id: CallId, call: SchemaLogCall, _: &ClusterTopics, _: Now) {
        self.call(id, call);
    }

    fn cancel(&mut self, _: CallId, _: &ClusterTopics, _: Now) {}

    fn topics_changed(&mut self, _: &Arc<ClusterTopics>, _: Now) {}

    fn next_wake(&self) -> Option<Duration> {
        None
    }

    fn tick(&mut self, _: &ClusterTopics, _: Now) {}

    fn take_replies(&mut self) -> Vec<CallResult> {
        let count = self.waiting.partition_point(|(write, ..)| *write <= self.writes.1);
        Vec::from_iter(self.waiting.drain(..count).map(|(_, id, reply)| {
            self.waiting_bytes -= size_of_val(&reply) + reply.encoded_len();
            (id, Ok(Reply::SchemaLog(reply)))
        }))
    }

    fn take_writes(&mut self) -> Option<(WriteId, Vec<Encoded>)> {
        let records = self.unwritten.take()?;
        self.writes.0.0 += 1;
        Some((self.writes.0, records))
    }

    fn has_writes(&self) -> bool {
        self.unwritten.is_some()
    }

    fn backlog_bytes(&self) -> usize {
        let unwritten = self
            .unwritten
            .iter()
            .flatten()
            .map(|(key, value)| key.len() + value.as_ref().map_or(0, Vec::len));
        self.waiting_bytes + unwritten.sum::<usize>()
    }

    fn durable(&mut self, upto: WriteId, _: Now) {
        self.writes.1 = upto;
    }
}

impl HostedShard for SchemaLog {
    fn new(_: PartitionId, _: LeaseEpoch, node: &Node) -> SchemaLog {
        let lost_at = node.metadata.image().registry_lost_at();
        // The epochs of leases begin again if the metadata is lost.
        SchemaLog { lost_at, ..SchemaLog::new(rand::random()) }
    }

    fn mailboxes(node: &Node) -> &Mailboxes<SchemaLogCall> {
        &node.schemas
    }

    /// `DescribeRegistry` tells who uses the registry.
    fn scarce_limits(&self) -> Vec<ScarceLimit> {
        Vec::new()
    }

    fn pass_on(&mut self, _: &Arc<Node>) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(key: u32, value: Option<&[u8]>) -> SchemaRecord {
        SchemaRecord { key: key.to_be_bytes().to_vec().into(), value: value.map(Bytes::copy_from_slice) }
    }

    fn ask(log: &mut SchemaLog, position: SchemaLogPosition, records: Vec<SchemaRecord>, needs_proof: bool) {
        log.call(CallId(0), SchemaLogCall { position: Some(position), records, needs_proof });
    }

    /// Makes all writes durable, and returns the replies.
    fn finish(log: &mut SchemaLog) -> Vec<SchemaLogReply> {
        log.take_writes();
        log.writes.1 = log.writes.0;
        Vec::from_iter(log.take_replies().into_iter().map(|(_, reply)| match reply {
            Ok(Reply::SchemaLog(reply)) => reply,
            other => panic!("{other:?}"),
        }))
    }

    #[test]
    fn one_of_two_changes_of_a_state_is_written_and_nobody_sees_it_before_it_is_durable() {
        let mut log = SchemaLog::new(7);
        let start = log.position;
        ask(&mut log, start, vec![record(1, Some(b"first"))], false);
        ask(&mut log, start, vec![record(1, Some(b"second"))], false);
        assert!(log.take_replies().is_empty());
        assert_eq!(log.take_writes().unwrap().1, [(vec![0, 0, 0, 1], Some(b"first".to_vec()))]);
        ask(&mut log, start, Vec::new(), false);
        assert!(log.take_replies().is_empty());
        let replies =
            Vec::from_iter(finish(&mut log).into_iter().map(|reply| (reply.is_written, reply.records)));
        let first = vec![record(1, Some(b"first"))];
        assert_eq!(replies, [(true, Vec::new()), (false, first.clone()), (false, first)]);

        ask(&mut log, start, Vec::new(), false);
        ask(&mut log, start, Vec::new(), true);
        assert_eq!((log.take_replies().len(), finish(&mut log).len(), log.backlog_bytes()), (1, 1, 0));
    }

    #[test]
    fn pages_have_all_changes_and_forgotten_deletions_begin_a_generation() {
        let (mut log, large) = (SchemaLog::new(7), vec![0; PAGE_BYTES / 2]);
        (0..3).for_each(|key| log.put(&record(key, None).key, Some(&large)));
        let first = log.page(SchemaLogPosition { generation: 6, sequence: 3 });
        assert_eq!((first.records.len(), first.has_more), (2, true));
        log.put(&record(0, None).key, None);
        let second = log.page(first.position.unwrap());
        assert!(second.records == [record(2, Some(&large)), record(0, None)] && !second.has_more);

        (0..MAX_DELETED as u32).for_each(|key| log.put(&record(key + 10, None).key, None));
        let again = log.page(second.position.unwrap());
        assert_eq!((again.records.len(), again.position.unwrap().generation, log.sequences.len()), (2, 8, 2));
    }
}
