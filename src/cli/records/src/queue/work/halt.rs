//! [`Halt`]: lets a handler end the whole worker.

use parking_lot::Mutex;
use std::sync::Arc;
use thalweg_cli_common::error::CliError;
use thalweg_client::JobError;
use tokio::sync::Notify;

/// The first error that ends the worker. Clones share it.
#[derive(Clone, Default)]
pub struct Halt {
    failed: Arc<Notify>,
    error: Arc<Mutex<Option<CliError>>>,
}

impl Halt {
    /// Ends the worker. Returns the error that gives the handler's record back.
    pub fn fail(&self, error: CliError) -> JobError {
        self.error.lock().get_or_insert(error);
        self.failed.notify_one();
        JobError::not_begun()
    }

    /// Waits until `done` ends, or [`fail`](Self::fail) is called.
    pub async fn wait(&self, done: impl Future<Output = Result<(), CliError>>) {
        tokio::select! {
            () = self.failed.notified() => {}
            result = done => drop(result.map_err(|error| self.fail(error))),
        }
    }

    /// The result of the worker.
    pub fn result(&self) -> Result<(), CliError> {
        self.error.lock().take().map_or(Ok(()), Err)
    }
}
