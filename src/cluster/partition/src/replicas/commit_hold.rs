//! [`CommitHold`]: stops all high watermarks of a broker, so that a restore point can note the logs' ends
//! (design/backup.md).

use super::ReplicaManager;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering, fence};

/// The number of holds on a broker.
#[derive(Debug, Default)]
pub(crate) struct Holds(AtomicUsize);

impl Holds {
    /// Whether a high watermark must stay. Compute its new value first: if this returns false, that value is
    /// then not above a log end that is read during a later hold.
    pub(super) fn is_held(&self) -> bool {
        fence(Ordering::SeqCst);
        self.0.load(Ordering::Relaxed) > 0
    }
}

/// While this exists, the partitions that the broker leads commit nothing. They still append and replicate.
#[derive(Debug)]
pub struct CommitHold(Arc<ReplicaManager>);

impl CommitHold {
    /// Begins a hold. Keep it short, because producers and consumers wait for it.
    pub fn begin(replicas: &Arc<ReplicaManager>) -> CommitHold {
        replicas.holds().0.fetch_add(1, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        CommitHold(Arc::clone(replicas))
    }
}

impl Drop for CommitHold {
    fn drop(&mut self) {
        if self.0.holds().0.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.0.served().iter().for_each(|partition| partition.resume_commits());
        }
    }
}
