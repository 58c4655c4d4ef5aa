//! Reads the partitions of one stream in turns. It reads a partition after a notification that the high
//! watermark moved, and does not poll.

use super::confirm_leader::is_beyond_end;
use super::{Amount, Chunk, ReadOptions, read};
use crate::local::Local;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use thalweg_core::{LeaderEpoch, Offset};
use thalweg_partition::replicas::{Partition, Registration, Waiter};
use thalweg_proto::ApiError;

/// The partitions of one stream.
#[derive(Debug)]
pub struct Reader {
    options: ReadOptions,
    waiter: Arc<Waiter>,
    slots: Vec<Option<Assigned>>,
    free: Vec<u32>,
    by_name: HashMap<(String, i32), u32>,
    // The slots that may have new data, in the order in which they are read. Each is listed at most once.
    ready: VecDeque<u32>,
    marked: Vec<u32>,
    scratch: Vec<u8>,
}

#[derive(Debug)]
struct Assigned {
    topic: String,
    index: i32,
    tag: u64,
    next: Offset,
    until: Option<Offset>,
    is_ready: bool,
    registration: Registration,
}

/// The result of reading one partition.
#[derive(Debug)]
pub struct PartitionRead {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub index: i32,
    /// The tag of its assignment.
    pub tag: u64,
    /// The data, or the error. After an error, the partition is not assigned any more.
    pub outcome: Result<Chunk, ApiError>,
    /// Set if the error says that the offset is beyond the end. Then the caller must [confirm the
    /// leadership](super::confirm_leader::confirm_leader) before it returns the error. Contains the
    /// partition, and the epoch in which this broker led it.
    pub unconfirmed: Option<(Arc<Partition>, LeaderEpoch)>,
}

impl Reader {
    /// A reader without partitions.
    pub fn new(options: ReadOptions) -> Reader {
        Reader {
            options,
            waiter: Waiter::new(),
            slots: Vec::new(),
            free: Vec::new(),
            by_name: HashMap::new(),
            ready: VecDeque::new(),
            marked: Vec::new(),
            scratch: Vec::new(),
        }
    }

    /// The number of assigned partitions.
    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    /// Whether this partition is assigned.
    pub fn has(&self, topic: &str, index: i32) -> bool {
        self.by_name.contains_key(&(topic.to_owned(), index))
    }

    /// Assigns a partition and reads it from offset `next`, up to `until` if that is given. A partition that
    /// is assigned already continues at the new offset.
    pub fn assign(&mut self, partition: &Arc<Partition>, tag: u64, next: Offset, until: Option<Offset>) {
        let tp = partition.topic_partition();
        let (topic, index) = (tp.topic.as_str().to_owned(), tp.partition.get());
        self.unassign(&topic, index);
        let at = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            u32::try_from(self.slots.len() - 1).expect("a stream has at most 10,000 partitions")
        });
        // The slot starts as ready, because existing data sends no notification.
        let registration = partition.register(self.waiter.slot(at));
        self.by_name.insert((topic.clone(), index), at);
        self.slots[at as usize] =
            Some(Assigned { topic, index, tag, next, until, is_ready: true, registration });
        self.ready.push_back(at);
    }

    /// Stops reading a partition. Does nothing if it is not assigned.
    pub fn unassign(&mut self, topic: &str, index: i32) {
        if let Some(at) = self.by_name.remove(&(topic.to_owned(), index)) {
            self.forget(at);
        }
    }

    fn forget(&mut self, at: u32) {
        if let Some(assigned) = self.slots[at as usize].take() {
            if assigned.is_ready {
                self.ready.retain(|other| *other != at);
            }
            self.free.push(at);
        }
    }

    /// Waits until a partition may have new data. Cancel safe.
    pub async fn marked(&self) {
        self.waiter.marked().await;
    }

    /// Reads the next partition that has data or an error; `None` if there is none at the moment. If this
    /// broker no longer leads the partition, returns that error and stops reading the partition.
    pub fn read_next(&mut self, local: &Local, amount: Amount) -> Option<PartitionRead> {
        self.take_marks();
        while let Some(at) = self.ready.pop_front() {
            let Some(assigned) = &mut self.slots[at as usize] else { continue };
            assigned.is_ready = false;
            assigned.registration.acknowledge();
            let partition = assigned.registration.partition();
            let mut unconfirmed = None;
            let leading = partition.leading().map(|role| role.leader_epoch);
            let outcome = match leading {
                None => Err(local.engine.not_led_here(&assigned.topic, assigned.index)),
                Some(epoch) => {
                    let amount = Amount { until: assigned.until, ..amount };
                    let outcome = read(partition, assigned.next, &self.options, amount, &mut self.scratch);
                    let needs_confirmation = outcome.as_ref().is_err_and(is_beyond_end);
                    unconfirmed = needs_confirmation.then(|| (Arc::clone(partition), epoch));
                    outcome
                }
            };
            let outcome = match outcome {
                Ok(None) => continue,
                Ok(Some(chunk)) => {
                    assigned.next = chunk.next_offset;
                    // More data is left, so the partition queues behind the others.
                    if chunk.next_offset < chunk.readable_end {
                        assigned.is_ready = true;
                        self.ready.push_back(at);
                    }
                    Ok(chunk)
                }
                Err(error) => Err(error),
            };
            let (topic, index, tag) = (assigned.topic.clone(), assigned.index, assigned.tag);
            let result = PartitionRead { topic, index, tag, outcome, unconfirmed };
            if result.outcome.is_err() {
                self.unassign(&result.topic, result.index);
            }
            return Some(result);
        }
        None
    }

    fn take_marks(&mut self) {
        self.waiter.take_ready(&mut self.marked);
        for at in self.marked.drain(..) {
            if let Some(Some(assigned)) = self.slots.get_mut(at as usize)
                && !assigned.is_ready
            {
                assigned.is_ready = true;
                self.ready.push_back(at);
            }
        }
    }
}
