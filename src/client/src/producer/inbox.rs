//! [`Inbox`]: passes partitions from task to task, and wakes the task that has a partition.

use super::lane::Lane;
use super::stream_commit::Commit;
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use tokio::sync::Notify;

/// The inbox of one task. A partition is in at most one inbox, and has at most one signal waiting. So both
/// lists are bounded by the number of partitions in use.
#[derive(Debug, Default)]
pub(crate) struct Inbox {
    state: Mutex<State>,
    notify: Notify,
}

#[derive(Debug, Default)]
struct State {
    lanes: Vec<Lane>,
    signals: Vec<u32>,
    commit: Option<Commit>,
    closed: bool,
}

/// Which task has a partition's lane.
#[derive(Debug, Default)]
pub(crate) enum LaneOwner {
    /// None: the partition has never had a record.
    #[default]
    Unused,
    /// The dispatcher.
    Dispatcher(Arc<Inbox>),
    /// A sender.
    Sender {
        /// The sender's inbox.
        inbox: Arc<Inbox>,
        /// The lane's slot at the sender.
        slot: u32,
        /// Whether a signal waits in the inbox.
        signalled: bool,
        /// Whether the lane can send nothing until a batch in flight is answered. The sender checks the lane
        /// after each answer, so new batches need no signal.
        waits_for_answer: bool,
    },
}

impl Inbox {
    /// Passes a lane to the task. A closed inbox returns it.
    pub(crate) fn push(&self, lane: Lane) -> Result<(), Box<Lane>> {
        let mut state = self.lock();
        if state.closed {
            return Err(Box::new(lane));
        }
        state.lanes.push(lane);
        drop(state);
        self.notify.notify_one();
        Ok(())
    }

    /// Passes a commit to a sender. A closed inbox drops it.
    pub(crate) fn push_commit(&self, commit: Commit) {
        let mut state = self.lock();
        if !state.closed {
            state.commit = Some(commit);
            drop(state);
            self.notify.notify_one();
        }
    }

    /// Takes the waiting commit.
    pub(crate) fn take_commit(&self) -> Option<Commit> {
        self.lock().commit.take()
    }

    /// Wakes the task.
    pub(crate) fn wake(&self) {
        self.notify.notify_one();
    }

    /// Waits until a lane, signal or wake-up arrives. Cancel safe.
    pub(crate) async fn changed(&self) {
        self.notify.notified().await;
    }

    /// Takes all waiting lanes and signals.
    pub(crate) fn take(&self, lanes: &mut Vec<Lane>, signals: &mut Vec<u32>) {
        let mut state = self.lock();
        lanes.append(&mut state.lanes);
        signals.append(&mut state.signals);
    }

    /// Closes the inbox and returns the remaining lanes.
    pub(crate) fn close(&self) -> Vec<Lane> {
        let mut state = self.lock();
        (state.closed, state.commit) = (true, None);
        std::mem::take(&mut state.lanes)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl LaneOwner {
    /// Tells the task that the partition has changed.
    pub(crate) fn signal(&mut self) {
        match self {
            LaneOwner::Sender { inbox, slot, signalled: signalled @ false, .. } => {
                *signalled = true;
                inbox.lock().signals.push(*slot);
                inbox.notify.notify_one();
            }
            LaneOwner::Dispatcher(inbox) => inbox.notify.notify_one(),
            LaneOwner::Sender { .. } | LaneOwner::Unused => {}
        }
    }

    /// Wakes the task, whatever has changed.
    pub(crate) fn wake(&self) {
        match self {
            LaneOwner::Sender { inbox, .. } | LaneOwner::Dispatcher(inbox) => inbox.wake(),
            LaneOwner::Unused => {}
        }
    }

    /// The sender looks at the partition, so the next change needs a new signal. `waits` says whether the
    /// lane can send nothing until a batch in flight is answered.
    pub(crate) fn clear_signal(&mut self, waits: bool) {
        if let LaneOwner::Sender { signalled, waits_for_answer, .. } = self {
            (*signalled, *waits_for_answer) = (false, waits);
        }
    }

    /// Whether the lane can send nothing until a batch in flight is answered.
    pub(crate) fn waits_for_answer(&self) -> bool {
        matches!(self, LaneOwner::Sender { waits_for_answer: true, .. })
    }
}

/// Lets another thread run the task that was last woken or spawned on this one.
///
/// Tokio runs such a task on the same thread, when the running task yields. A task that sends in a loop
/// yields only when the buffer memory is full, and nothing would be sent until then. So this spawns an empty
/// task. Tokio then moves the earlier task to a queue from which another thread can take it.
pub(crate) fn share_woken_task() {
    if let Ok(runtime) = tokio::runtime::Handle::try_current() {
        runtime.spawn(async {});
    }
}
