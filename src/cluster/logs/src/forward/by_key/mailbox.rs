//! The way from a shared read to one reader. The shared read never waits for it.

use crate::caller::Access;
use crate::forward::relay::Place;
use crate::read::decode::weight;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use thalweg_proto::v1;
use thalweg_runtime::byte_budget::{ByteBudget, Charge};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};

/// A mailbox with this many bytes takes no more records.
const MAX_BYTES: usize = 256 << 10;

/// What a reader learns about one partition.
#[derive(Debug, PartialEq)]
pub enum Event {
    /// The records before `next_offset` that may match. There can be none.
    Records { partition: i32, records: Vec<v1::Record>, next_offset: i64, high_watermark: i64 },
    /// The reader must continue by itself.
    Left { partition: i32, place: Place },
}

/// The side of the shared read.
#[derive(Clone)]
pub(super) struct Mailbox {
    events: UnboundedSender<(Event, Charge)>,
    bytes: Arc<AtomicUsize>,
    budget: Arc<ByteBudget>,
    /// The reader's quota.
    pub access: Access,
}

/// The side of the reader.
pub(super) struct Inbox {
    events: UnboundedReceiver<(Event, Charge)>,
    bytes: Arc<AtomicUsize>,
}

/// An empty mailbox, whose events count against `budget`.
pub(super) fn new(access: Access, budget: Arc<ByteBudget>) -> (Mailbox, Inbox) {
    let (sender, events) = mpsc::unbounded_channel();
    let bytes = Arc::new(AtomicUsize::new(0));
    (Mailbox { events: sender, bytes: Arc::clone(&bytes), budget, access }, Inbox { events, bytes })
}

impl Mailbox {
    /// Whether it takes [`Event::Records`]. It always takes [`Event::Left`], which comes once for a partition.
    pub fn has_room(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) < MAX_BYTES && self.budget.has_room()
    }

    /// Whether the reader has ended.
    pub fn is_closed(&self) -> bool {
        self.events.is_closed()
    }

    pub fn send(&self, event: Event) {
        let bytes = size_of::<Event>()
            + match &event {
                Event::Records { records, .. } => records.iter().map(weight).sum::<usize>(),
                Event::Left { .. } => 0,
            };
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        // A reader that has ended needs nothing.
        let _ = self.events.send((event, self.budget.charge(bytes)));
    }
}

impl Inbox {
    /// Waits for the next event. Cancel safe.
    pub async fn next(&mut self) -> Event {
        let Some((event, charge)) = self.events.recv().await else { return std::future::pending().await };
        self.bytes.fetch_sub(charge.bytes(), Ordering::Relaxed);
        event
    }
}
