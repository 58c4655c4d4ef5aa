//! The types that all streaming calls use.

use futures_util::FutureExt;
use futures_util::stream::BoxStream;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use thalweg_partition::Engine;
use thalweg_runtime::Shutdown;
use tonic::Status;

/// One direction of a streaming call, wherever its messages come from.
pub type MessageStream<T> = BoxStream<'static, Result<T, Status>>;

/// One stream's view of the broker's shutdown. The stream can check it for each message: only the first
/// check allocates memory.
pub struct Stopping {
    triggered: Pin<Box<dyn Future<Output = ()> + Send + Sync>>,
    done: bool,
}

impl Stopping {
    /// Watches the shutdown of a broker.
    pub fn of(engine: &Engine) -> Stopping {
        Stopping::new(engine.shutdown.clone())
    }

    /// Watches `shutdown`.
    pub fn new(shutdown: Shutdown) -> Stopping {
        Stopping { triggered: Box::pin(async move { shutdown.triggered().await }), done: false }
    }

    /// Waits until the broker is told to stop. Cancel safe.
    pub async fn wait(&mut self) {
        if !self.done {
            self.triggered.as_mut().await;
            self.done = true;
        }
    }

    /// Whether the broker was told to stop. Does not wait, so a stream that always has data to send can call
    /// it too.
    pub fn is_triggered(&mut self) -> bool {
        self.done || self.wait().now_or_never().is_some()
    }
}

impl fmt::Debug for Stopping {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stopping").field("done", &self.done).finish_non_exhaustive()
    }
}
