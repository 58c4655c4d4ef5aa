//! [`Session`]: the partitions that a Kafka client reads, from one request to the next (KIP-227).
//!
//! A request costs as much as the partitions that it changes, and those that have news. Only the client moves
//! an offset: a partition whose offset it does not change returns the same batches again.

use super::ahead::{Position, ReadAhead};
use super::long_poll::{Found, PollOptions, long_poll};
use super::reader::{Key, Reader, Wanted};
use crate::caller::Access;
use crate::local::LocalBroker;
use crate::logs::MAX_PARTITIONS;
use std::collections::HashMap;
use std::sync::Arc;
use thalweg_partition::read::{Batches, ends};
use thalweg_partition::{ReadBound, errors};
use thalweg_proto::ApiError;
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::stored_read::{
    Ends, PartitionName, StoredFetch, StoredPartition, TopicKey, WantedPartition,
};
use thalweg_types::{BrokerId, MetadataVersion};
use tokio::time::Instant;

/// The memory of one partition in a session, without the name of its topic, in bytes.
const ENTRY_BYTES: usize = 400;

/// The results of partitions.
pub type Results = Vec<(PartitionName, Result<StoredPartition, ApiError>)>;

/// The partitions of one reader.
pub struct Session {
    committed_only: bool,
    with_redriven_jobs: bool,
    rack: Option<String>,
    reader: Reader<PartitionName>,
    entries: HashMap<PartitionName, Entry>,
    /// The partitions that the next request must look at, because they have changed or failed.
    to_check: Vec<PartitionName>,
    /// The metadata at the last request.
    version: MetadataVersion,
    bytes: usize,
}

struct Entry {
    wanted: WantedPartition,
    /// `None` if the partition is not in the reader.
    key: Option<Key>,
    /// Whether it is in `to_check`.
    must_check: bool,
    /// What the client was told last.
    sent: Ends,
}

fn weight(partition: &PartitionName) -> usize {
    let (topic, _) = partition;
    ENTRY_BYTES + if let TopicKey::Name(name) = topic { name.len() } else { 0 }
}

impl Session {
    /// A session without partitions, with the settings of a request.
    pub fn new(local: &Arc<LocalBroker>, request: &StoredFetch, ahead: &Arc<ReadAhead>) -> Session {
        let bound = if request.committed_only { ReadBound::StoredStable } else { ReadBound::Stored };
        let mut reader = Reader::with_read_ahead(Arc::clone(local), bound, Arc::clone(ahead));
        reader.set_rack(request.rack.as_deref().unwrap_or_default());
        reader.set_with_redriven_jobs(request.with_redriven_jobs);
        Session {
            committed_only: request.committed_only,
            with_redriven_jobs: request.with_redriven_jobs,
            rack: request.rack.clone(),
            reader,
            entries: HashMap::with_capacity(request.partitions.len()),
            to_check: Vec::new(),
            version: local.engine.metadata.image().version(),
            bytes: request.rack.as_ref().map_or(0, String::len),
        }
    }

    /// Whether a request has the settings of the first one.
    pub fn fits(&self, request: &StoredFetch) -> bool {
        self.committed_only == request.committed_only
            && self.with_redriven_jobs == request.with_redriven_jobs
            && self.rack == request.rack
    }

    /// About how much memory the session uses.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether there are no partitions.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Adds, changes and removes the partitions that a request names.
    pub fn update(&mut self, request: &StoredFetch) {
        for (name, wanted) in &request.partitions {
            let entry = self.entries.entry(name.clone()).or_insert_with(|| {
                self.bytes += weight(name);
                Entry { wanted: *wanted, key: None, must_check: false, sent: Ends::UNKNOWN }
            });
            if entry.wanted.leader_epoch != wanted.leader_epoch
                && let Some(key) = entry.key.take()
            {
                self.reader.remove(key);
            }
            entry.wanted = *wanted;
            entry.key.inspect(|key| self.reader.seek(*key, wanted.offset));
            self.check_next_time(name);
        }
        for name in &request.forgotten {
            let Some(entry) = self.entries.remove(name) else { continue };
            self.bytes -= weight(name);
            if let Some(key) = entry.key {
                self.reader.remove(key);
            }
        }
    }

    fn check_next_time(&mut self, name: &PartitionName) {
        if self.entries.get_mut(name).is_some_and(|entry| !std::mem::replace(&mut entry.must_check, true)) {
            self.to_check.push(name.clone());
        }
    }

    /// Takes a partition out of the reader, so that the next request looks it up again.
    fn put_back(&mut self, name: &PartitionName) {
        let Some(entry) = self.entries.get_mut(name) else { return };
        entry.sent = Ends::UNKNOWN;
        if let Some(key) = entry.key.take() {
            self.reader.remove(key);
        }
        self.check_next_time(name);
    }

    /// Reads the partitions with news, for a caller with these rights. `redirect` returns the follower at
    /// which a caller in a rack should go on. Also returns what to read ahead.
    pub async fn read(
        &mut self,
        access: &Access,
        mut options: PollOptions,
        mut redirect: impl FnMut(&str, &Position) -> Option<BrokerId>,
    ) -> (Results, Charge, Vec<(Position, usize)>) {
        // Rights and replicas change with the metadata.
        let version = self.reader.local().engine.metadata.image().version();
        if std::mem::replace(&mut self.version, version) != version {
            let names = Vec::from_iter(self.reader.keys().map(|key| self.reader.value(key).clone()));
            names.iter().for_each(|name| self.check_next_time(name));
        }
        let mut results = self.check_all(access, &mut redirect);
        if !results.is_empty() || self.is_empty() {
            options.until = Instant::now();
        }
        self.reader.sort_by_turn();
        let entries = &self.entries;
        let budget = Arc::clone(&self.reader.local().answers);
        let polled =
            long_poll(&mut self.reader, options, &budget, |name| entries[name].wanted.max_bytes).await;
        let mut planned = Vec::new();
        let mut left = options.max_bytes;
        for Found { key, from, result } in polled.partitions {
            let name = self.reader.value(key).clone();
            let at = self.reader.position(key);
            let has_batches = result.as_ref().is_ok_and(|batches| !batches.pieces.is_empty());
            // The caller may have lost the right while it waited.
            let topic = Resource::topic(at.partition.topic_partition().topic.as_str());
            let batches = match access.check(Operation::Read, topic).and(result) {
                Ok(batches) => batches,
                Err(error) => {
                    self.put_back(&name);
                    results.push((name, Err(error)));
                    continue;
                }
            };
            let Some(entry) = self.entries.get_mut(&name) else { continue };
            if has_batches || batches.has_more() {
                self.reader.seek(key, from);
            }
            let age_ms = (has_batches && self.with_redriven_jobs).then(|| {
                at.partition
                    .age_at(batches.next_offset.advance(-1), self.reader.local().engine.clock.steady())
            });
            // Plan to read as much again from the partitions that have more.
            if has_batches && batches.has_more() && left > 0 {
                planned.push((at, entry.wanted.max_bytes.min(left)));
                left = left.saturating_sub(entry.wanted.max_bytes);
            }
            if std::mem::replace(&mut entry.sent, batches.ends) != batches.ends || has_batches {
                results.push((name, Ok(StoredPartition { age_ms, ..stored(batches, self.committed_only) })));
            }
        }
        (results, polled.held, planned)
    }

    /// Adds the partitions of `to_check` to the reader. Returns the answers for those that are not read here.
    fn check_all(
        &mut self,
        access: &Access,
        redirect: &mut impl FnMut(&str, &Position) -> Option<BrokerId>,
    ) -> Results {
        let mut results = Results::new();
        let mut last: Option<(TopicKey, Result<Arc<str>, ApiError>)> = None;
        for name in std::mem::take(&mut self.to_check) {
            if !self.entries.get_mut(&name).is_some_and(|entry| std::mem::take(&mut entry.must_check)) {
                continue;
            }
            last.take_if(|(topic, _)| *topic != name.0);
            let (_, topic) =
                last.get_or_insert_with(|| (name.0.clone(), self.readable_topic(access, &name.0)));
            let result = match topic.clone().and_then(|topic| self.add(&topic, &name)) {
                Ok(key) => {
                    let Some(rack) = &self.rack else { continue };
                    let at = self.reader.position(key);
                    let Some(follower) = redirect(rack, &at) else { continue };
                    let ends = ends(&at.partition);
                    Ok(StoredPartition {
                        ends,
                        preferred_replica: Some(follower),
                        ..StoredPartition::unknown()
                    })
                }
                Err(error) => Err(error),
            };
            results.push((name, result));
        }
        results.iter().for_each(|(name, _)| self.put_back(name));
        results
    }

    /// The name of a topic, if the caller may read it.
    fn readable_topic(&self, access: &Access, topic: &TopicKey) -> Result<Arc<str>, ApiError> {
        let name = match topic {
            TopicKey::Name(name) => Arc::clone(name),
            TopicKey::Id(id) => match self.reader.local().engine.metadata.image().topic_by_id(*id) {
                Some(found) => found.name.as_str().into(),
                None => return Err(errors::unknown_topic(&id.to_string())),
            },
        };
        access.check(Operation::Read, Resource::topic(&name)).map(|()| name)
    }

    /// Adds a partition to the reader, unless it is there.
    fn add(&mut self, topic: &str, name: &PartitionName) -> Result<Key, ApiError> {
        let entry = self.entries.get_mut(name).expect("only entries are checked");
        if let Some(key) = entry.key {
            return Ok(key);
        }
        if self.reader.len() >= MAX_PARTITIONS {
            return Err(ApiError::invalid("partitions", format!("name at most {MAX_PARTITIONS} partitions")));
        }
        let wanted = Wanted {
            topic,
            topic_id: if let TopicKey::Id(id) = &name.0 { &id.0 } else { &[] },
            partition: name.1,
            offset: entry.wanted.offset,
            leader_epoch: entry.wanted.leader_epoch,
            last_epoch: None,
            accepts_follower: self.rack.is_some(),
        };
        Ok(*entry.key.insert(self.reader.add(wanted, name.clone())?))
    }
}

fn stored(Batches { pieces, mut aborted, ends, .. }: Batches, committed_only: bool) -> StoredPartition {
    // Some clients need this order.
    aborted.sort_unstable_by_key(|(producer, first_offset)| (*first_offset, *producer));
    aborted.dedup();
    StoredPartition {
        batches: pieces,
        aborted: committed_only.then_some(aborted),
        ends,
        preferred_replica: None,
        age_ms: None,
    }
}
