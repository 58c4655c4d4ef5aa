//! Readers that each want one key share one read of a topic's newest records (design/filters.md).
//!
//! ```text
//!   Tail: its own relay ── has reached the end: join ─► task: one relay ─► partition: looks up each key
//!           ▲                                                                   │
//!           └── Left: the reader is slow, or something is unusual ◄── mailbox ◄─┘
//! ```
//!
//! The task only preselects records, and handles no error. A reader applies its whole filter, and continues with its
//! own relay whenever it is sent away.

mod mailbox;
mod partition;
mod task;

pub(super) use mailbox::Event;

use super::relay::Place;
use crate::ClusterLogs;
use crate::caller::Access;
use bytes::Bytes;
use mailbox::{Inbox, Mailbox};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use thalweg_types::TopicId;
use tokio::sync::mpsc::{self, UnboundedSender, WeakUnboundedSender};

/// The shared reads of a broker, by topic and isolation level. Each ends with its last reader.
#[derive(Default)]
pub struct SharedReads(Mutex<BTreeMap<(TopicId, i32), WeakUnboundedSender<Join>>>);

/// A reader asks for one partition. It does so again only after it has left.
struct Join {
    partition: i32,
    place: Place,
    key: Bytes,
    mailbox: Mailbox,
}

/// One reader of a shared read.
pub(super) struct KeyReader {
    topic_id: TopicId,
    key: Bytes,
    joins: UnboundedSender<Join>,
    mailbox: Mailbox,
    inbox: Inbox,
    /// The partitions that it gets from the shared read.
    partitions: BTreeSet<i32>,
}

impl KeyReader {
    /// A reader without partitions. Starts the shared read if necessary.
    pub fn new(
        logs: &Arc<ClusterLogs>,
        (topic, topic_id): (&str, TopicId),
        isolation_level: i32,
        key: &[u8],
        access: Access,
    ) -> KeyReader {
        let mut all = logs.shared_reads.0.lock();
        all.retain(|_, joins| joins.strong_count() > 0);
        let running = all.get(&(topic_id, isolation_level)).and_then(WeakUnboundedSender::upgrade);
        let joins = running.unwrap_or_else(|| {
            let (joins, requests) = mpsc::unbounded_channel();
            tokio::spawn(task::run(Arc::clone(logs), topic.to_owned(), isolation_level, requests));
            all.insert((topic_id, isolation_level), joins.downgrade());
            joins
        });
        let (mailbox, inbox) = mailbox::new(access, Arc::clone(&logs.local.answers));
        let key = Bytes::copy_from_slice(key);
        KeyReader { topic_id, key, joins, mailbox, inbox, partitions: BTreeSet::new() }
    }

    /// Gets a partition from the shared read from now on. Returns `false` if that is not possible.
    pub fn join(&mut self, partition: i32, place: Place) -> bool {
        let join = Join { partition, place, key: self.key.clone(), mailbox: self.mailbox.clone() };
        place.topic == self.topic_id && self.joins.send(join).is_ok() && self.partitions.insert(partition)
    }

    /// Whether the reader gets this partition from the shared read.
    pub fn has(&self, partition: i32) -> bool {
        self.partitions.contains(&partition)
    }

    /// Waits for the next event. Cancel safe.
    pub async fn next(&mut self) -> Event {
        let event = self.inbox.next().await;
        if let Event::Left { partition, .. } = &event {
            self.partitions.remove(partition);
        }
        event
    }
}
