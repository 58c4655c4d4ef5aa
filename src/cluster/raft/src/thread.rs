//! Runs a node in its own thread, so that its syncs do not block other tasks.

use crate::error::RaftFailure;
use crate::machine::StateMachine;
use crate::node::RaftNode;
use crate::store::RaftStore;
use crate::transport::Transport;
use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread;
use tokio::sync::oneshot;

/// A node that runs in its own thread. Dropping this does not stop the node. It still ends when it is shut
/// down.
#[derive(Debug)]
pub struct RaftThread {
    end: oneshot::Receiver<Result<(), RaftFailure>>,
}

impl RaftThread {
    /// Waits for the end of the node. Returns `Ok` after a shutdown, and otherwise the failure. The owner
    /// must wait for this, because a node that has ended no longer takes part in the group.
    pub async fn join(self) -> Result<(), RaftFailure> {
        match self.end.await {
            Ok(end) => end,
            Err(_) => Err(RaftFailure::Panicked { message: "the thread ended without a result".to_owned() }),
        }
    }
}

impl<S: RaftStore, M: StateMachine, T: Transport> RaftNode<S, M, T> {
    /// Runs the node in a new thread with a single-threaded runtime.
    pub fn spawn_thread(self) -> Result<RaftThread, RaftFailure> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()
            .map_err(RaftFailure::Spawn)?;
        let (tell, end) = oneshot::channel();
        let run = move || {
            // After a panic the node is not used again, so an inconsistent state does no harm.
            let result = catch_unwind(AssertUnwindSafe(|| runtime.block_on(self.run())));
            let result =
                result.unwrap_or_else(|panic| Err(RaftFailure::Panicked { message: message_of(&*panic) }));
            if let Err(failure) = &result {
                tracing::error!(%failure, "raft node ended");
            }
            // The owner may not wait for the result.
            let _ = tell.send(result);
        };
        thread::Builder::new().name("raft".to_owned()).spawn(run).map_err(RaftFailure::Spawn)?;
        Ok(RaftThread { end })
    }
}

fn message_of(panic: &(dyn Any + Send)) -> String {
    panic
        .downcast_ref::<&str>()
        .map(|message| (*message).to_owned())
        .or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "no message".to_owned())
}
