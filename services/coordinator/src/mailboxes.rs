//! The mailboxes of the shards that this coordinator loads or serves. Each shard's task takes its messages
//! from one. The task that sends markers has a mailbox too.

use crate::reply_queue::Responder;
use crate::shard::CallId;
use crate::transactions::MarkerOrder;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use thalweg_types::{LeaseEpoch, PartitionId};
use tokio::sync::mpsc;
use tokio::time::Instant;

/// A call to a shard.
#[derive(Debug)]
pub struct Call<C> {
    /// The id of the call.
    pub id: CallId,
    /// The request.
    pub what: C,
    /// Sends the reply.
    pub responder: Responder,
    /// When the call must get its response. `None`: no deadline.
    pub until: Option<Instant>,
}

/// A message to a shard's task. The call budget limits the bytes of all waiting messages.
#[derive(Debug)]
pub enum Message<C> {
    /// Calls that arrived together.
    Calls(Vec<Call<C>>),
    /// The callers of these calls are gone.
    Cancel(Vec<CallId>),
    /// A notification from another part of this coordinator. Nobody waits for a response.
    Notice(C),
}

/// Sends messages to the task of one shard.
#[derive(Debug)]
pub struct ShardMailbox<C> {
    /// The epoch of the lease that the task serves.
    pub epoch: LeaseEpoch,
    messages: mpsc::UnboundedSender<Message<C>>,
    served: Arc<AtomicBool>,
}

impl<C> ShardMailbox<C> {
    /// A mailbox, and the receiving end for the shard's task.
    pub fn new(epoch: LeaseEpoch) -> (ShardMailbox<C>, mpsc::UnboundedReceiver<Message<C>>) {
        let (messages, inbox) = mpsc::unbounded_channel();
        (ShardMailbox { epoch, messages, served: Arc::default() }, inbox)
    }
}

/// The mailboxes of the shards of one topic that are loaded or served here.
#[derive(Debug)]
pub struct Mailboxes<C> {
    mailboxes: RwLock<BTreeMap<PartitionId, ShardMailbox<C>>>,
}

impl<C> Default for Mailboxes<C> {
    fn default() -> Mailboxes<C> {
        Mailboxes { mailboxes: RwLock::default() }
    }
}

impl<C> Mailboxes<C> {
    /// Sends a message to a shard. Returns the message if the shard is not here.
    pub fn send(&self, shard: PartitionId, message: Message<C>) -> Result<(), Message<C>> {
        let mailboxes = self.mailboxes.read();
        match mailboxes.get(&shard) {
            Some(mailbox) => mailbox.messages.send(message).map_err(|error| error.0),
            None => Err(message),
        }
    }

    /// Adds the mailbox of a shard. Replaces an earlier one.
    pub fn open(&self, shard: PartitionId, mailbox: ShardMailbox<C>) {
        self.mailboxes.write().insert(shard, mailbox);
    }

    /// Removes the mailbox of that lease, unless another lease has replaced it.
    pub fn close(&self, shard: PartitionId, epoch: LeaseEpoch) {
        let mut mailboxes = self.mailboxes.write();
        if mailboxes.get(&shard).is_some_and(|mailbox| mailbox.epoch == epoch) {
            mailboxes.remove(&shard);
        }
    }

    /// Whether the shard is loaded or served here under that lease.
    pub fn is_open(&self, shard: PartitionId, epoch: LeaseEpoch) -> bool {
        let mailboxes = self.mailboxes.read();
        mailboxes.get(&shard).is_some_and(|mailbox| mailbox.epoch == epoch)
    }

    /// Marks the shard of that lease as loaded.
    pub fn set_served(&self, shard: PartitionId, epoch: LeaseEpoch) {
        let mailboxes = self.mailboxes.read();
        if let Some(mailbox) = mailboxes.get(&shard).filter(|mailbox| mailbox.epoch == epoch) {
            mailbox.served.store(true, Ordering::Release);
        }
    }

    /// The shards that are loaded and served.
    pub fn list_served(&self) -> Vec<PartitionId> {
        let mailboxes = self.mailboxes.read();
        let served = mailboxes.iter().filter(|(_, mailbox)| mailbox.served.load(Ordering::Acquire));
        served.map(|(shard, _)| *shard).collect()
    }

    /// The number of shards that are loaded or served here.
    pub fn len(&self) -> usize {
        self.mailboxes.read().len()
    }

    /// The number of shards that are loaded and served.
    pub fn served(&self) -> usize {
        self.list_served().len()
    }
}

/// The mailbox of the task that sends markers. The number of transactional ids bounds its orders.
#[derive(Debug, Clone)]
pub struct MarkerSender(mpsc::UnboundedSender<MarkerOrder>);

impl MarkerSender {
    /// The sender, and the receiving end for [`markers::run`](crate::markers::run).
    pub fn new() -> (MarkerSender, mpsc::UnboundedReceiver<MarkerOrder>) {
        let (orders, queued) = mpsc::unbounded_channel();
        (MarkerSender(orders), queued)
    }

    /// Sends the markers until every partition has its own, or the shard's lease ends.
    pub fn send(&self, order: MarkerOrder) {
        // The receiver only ends with the coordinator.
        let _ = self.0.send(order);
    }
}
