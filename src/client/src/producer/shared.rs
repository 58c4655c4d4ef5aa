//! The state that a producer's callers and tasks share.

use super::config::ProducerConfig;
use super::inbox::Inbox;
use super::lane::Lane;
use super::memory::Memory;
use super::stream_commit::{CommitIdentities, CommitRoute};
use super::topics::Topics;
use super::tracker::{Outcomes, Tracker};
use super::window::Identity;
use crate::Client;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub(crate) struct Shared {
    pub(crate) client: Client,
    pub(crate) config: ProducerConfig,
    /// The name under which the producer uses transactions. `None`: it does not use them.
    pub(crate) transactional_id: Option<Arc<str>>,
    pub(crate) commit_route: CommitRoute,
    pub(crate) memory: Arc<Memory>,
    pub(crate) tracker: Arc<Tracker>,
    pub(crate) topics: Topics,
    /// The dispatcher's inbox.
    pub(crate) dispatch: Arc<Inbox>,
    /// The producer's current id and epoch. Each window takes them over when it is empty. `None`: the
    /// producer is not idempotent, or no transaction is open.
    identity: Mutex<Option<Identity>>,
    /// Held while a transaction begins, and while records of the last one are failed.
    transaction_change: Mutex<()>,
    /// Cancelled when the producer accepts no more records. Buffered records are still sent.
    pub(crate) closing: CancellationToken,
    /// Cancelled when the senders must end.
    pub(crate) stop: CancellationToken,
    pub(crate) tasks: TaskTracker,
    /// Runs the renewals of leases. Records may be sent from any thread.
    pub(crate) runtime: Handle,
    /// Whether there are neither interceptors nor a tracer, so that records need no extra work.
    pub(crate) plain: bool,
    /// Set when the buffer memory is used up, to send all open batches.
    memory_pressure: AtomicBool,
}

/// The producer uses transactions, and none is open, or the open one cannot be committed any more.
#[derive(Debug)]
pub(crate) struct NoTransaction;

impl Shared {
    pub(crate) fn new(
        client: Client,
        config: ProducerConfig,
        identity: Option<Identity>,
        transactional_id: Option<Arc<str>>,
    ) -> Shared {
        Shared {
            plain: config.interceptors.is_empty() && !client.tracing().is_on(),
            tracker: Arc::new(Tracker::new(client.producers().failure_log())),
            client,
            memory: Memory::new(config.buffer_memory, config.effective_batch_size()),
            config,
            transactional_id,
            commit_route: CommitRoute::default(),
            topics: Topics::default(),
            dispatch: Arc::default(),
            identity: Mutex::new(identity),
            transaction_change: Mutex::default(),
            closing: CancellationToken::new(),
            stop: CancellationToken::new(),
            tasks: TaskTracker::new(),
            runtime: Handle::current(),
            memory_pressure: AtomicBool::new(false),
        }
    }

    pub(crate) fn identity(&self) -> Option<Identity> {
        *self.identity.lock()
    }

    pub(crate) fn set_identity(&self, identity: Option<Identity>) {
        *self.identity.lock() = identity;
    }

    /// The producer id and epoch for new batches. An error means that nothing may be sent.
    pub(crate) fn identity_to_send(&self) -> Result<Option<Identity>, NoTransaction> {
        let identity = self.identity();
        let has_failed = || self.tracker.outcomes().failed_records() > 0;
        if self.transactional_id.is_some() && (identity.is_none() || has_failed()) {
            return Err(NoTransaction);
        }
        Ok(identity)
    }

    /// Lets records be sent with this identity. Returns the outcomes of the new transaction.
    pub(crate) fn begin_transaction(&self, identity: Identity) -> Arc<Outcomes> {
        let _change = self.transaction_change.lock();
        let outcomes = self.tracker.begin_transaction();
        self.set_identity(Some(identity));
        outcomes
    }

    /// Lets the held records be sent with this identity.
    pub(crate) fn release_held(&self, identity: Identity) {
        let change = self.transaction_change.lock();
        let expected = self.identity().and_then(CommitIdentities::of);
        if expected.is_some_and(|expected| expected.next != identity) {
            // Some of them may have the expected epoch already.
            self.tracker.fail_held();
        }
        self.set_identity(Some(identity));
        self.tracker.release_held();
        drop(change);
        self.topics.signal_all();
    }

    /// Fails the records of these lanes if nothing may be sent. Returns whether it did. The next transaction
    /// cannot begin meanwhile: its first records would be failed too.
    pub(crate) fn abandon_if_no_transaction<'a>(&self, lanes: impl Iterator<Item = &'a mut Lane>) -> bool {
        if self.transactional_id.is_none() {
            return false;
        }
        let _change = self.transaction_change.lock();
        let is_over = self.identity_to_send().is_err();
        if is_over {
            lanes.for_each(Lane::abandon);
        }
        is_over
    }

    /// Asks the dispatcher to send all open batches before their linger ends, to free memory.
    pub(crate) fn signal_memory_pressure(&self) {
        if !self.memory_pressure.swap(true, Ordering::AcqRel) {
            self.dispatch.wake();
        }
    }

    pub(crate) fn take_memory_pressure(&self) -> bool {
        self.memory_pressure.swap(false, Ordering::AcqRel)
    }
}
