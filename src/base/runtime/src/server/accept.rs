//! Accepts connections up to the limit, and drains them at the end.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use tokio::sync::Semaphore;
use tokio_util::task::TaskTracker;

use super::addresses::{Addresses, Admitted};
use super::connection::Shared;
use super::refusals::Refusals;
use crate::Shutdown;
use crate::net::Connection;
use crate::net::Incoming;
use crate::tls::PortTls;

/// The pause after an accept that failed because of this machine, for example because too many files are
/// open. Without the pause, the next accept would fail at once.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(500);

/// The limits on the connections of a port.
pub(super) struct Gate<'a> {
    pub(super) max_connections: usize,
    pub(super) addresses: &'a Arc<Addresses>,
    pub(super) refusals: &'a Refusals,
}

/// Serves the connections of `incoming` until `shutdown`. `serve` gets the port's TLS, the connection, its place
/// in the limits and its number. Does not wait for the connections to end.
pub(super) async fn accept<F: Future<Output = ()> + Send + 'static>(
    mut incoming: Incoming,
    gate: Gate<'_>,
    connections: &TaskTracker,
    shutdown: &Shutdown,
    mut serve: impl FnMut(Option<Arc<PortTls>>, Connection, Admitted, u64) -> F,
) {
    let permits = Arc::new(Semaphore::new(gate.max_connections.min(Semaphore::MAX_PERMITS)));
    let mut number = 0;
    let tls = incoming.tls.take().map(Arc::new);
    let serving = async {
        loop {
            if permits.available_permits() == 0 {
                tracing::warn!(
                    max_connections = gate.max_connections,
                    "connection limit reached, new ones wait"
                );
            }
            let permit = Arc::clone(&permits).acquire_owned().await.expect("the semaphore is never closed");
            match incoming.next().await {
                None => return tracing::debug!("no more connections come"),
                Some(Ok(accepted)) => {
                    let address = accepted.remote.map(|remote| remote.ip());
                    let admitted = match gate.addresses.admit(address) {
                        Ok(admitted) => admitted,
                        Err(limit) => {
                            // Dropping the connection closes it.
                            gate.refusals.refused(limit, address);
                            continue;
                        }
                    };
                    number += 1;
                    let serve = serve(tls.clone(), accepted, admitted, number);
                    connections.spawn(async move {
                        serve.await;
                        drop(permit);
                    });
                }
                Some(Err(error)) if is_peer_error(&error) => {
                    tracing::debug!(%error, "connection lost while accepting it");
                }
                Some(Err(error)) => {
                    tracing::warn!(%error, "cannot accept connections, trying again");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    };
    tokio::select! {
        biased;
        () = shutdown.triggered() => return,
        () = serving => {}
    }
    // If the listener ends by itself, its connections continue.
    connections.close();
    tokio::select! {
        () = shutdown.triggered() => {}
        () = connections.wait() => {}
    }
}

/// Lets connections end after their calls, and closes the remaining ones at the deadline. Returns the number
/// of connections closed at the deadline.
pub(super) async fn drain(shared: &Shared, connections: &TaskTracker) -> usize {
    connections.close();
    shared.drain.trigger();
    let deadline = shared.config.drain_deadline;
    if tokio::time::timeout(deadline, connections.wait()).await.is_ok() {
        return 0;
    }
    let left = connections.len();
    shared.cut.trigger();
    connections.wait().await;
    left
}

/// Whether an accept failed only because of this connection.
fn is_peer_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::BrokenPipe
            | io::ErrorKind::Interrupted
            | io::ErrorKind::InvalidInput
            | io::ErrorKind::NotConnected
    )
}
