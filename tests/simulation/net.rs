//! Connects the product's network interfaces to the simulated network.

use std::future::Future;
use std::io;
use std::net::Ipv4Addr;
use std::pin::Pin;
use std::time::Duration;
use thalweg_client::{BoxedIo, Connector};
use thalweg_runtime::dial::Dialer;
use thalweg_runtime::{Connection, Incoming};
use tokio::time::{Instant, sleep};
use turmoil::net::{TcpListener, TcpStream};

/// Listen address of a simulated machine.
pub const ADDRESS: Ipv4Addr = Ipv4Addr::UNSPECIFIED;

/// How long a system tries to connect to an unreachable address.
const SILENCE: Duration = Duration::from_secs(60);

/// Listens on a port of the current host.
pub async fn listen(port: u16) -> io::Result<Incoming> {
    let listener = TcpListener::bind(("0.0.0.0", port)).await?;
    let connections = futures_util::stream::unfold(listener, |listener| async move {
        let accepted = listener.accept().await.map(|(stream, remote)| Connection {
            local: stream.local_addr().ok(),
            io: Box::new(stream) as _,
            remote: Some(remote),
        });
        Some((accepted, listener))
    });
    Ok(Incoming::from_stream(connections))
}

/// Returns the dialer for connections between services.
pub fn dialer() -> Dialer {
    Dialer::from_fn(connect)
}

/// Opens a connection. The simulated network refuses unreachable addresses at once. A real network would not
/// answer, so this waits for the caller's timeout.
pub async fn connect(endpoint: String) -> io::Result<TcpStream> {
    let begun = Instant::now();
    let opened = TcpStream::connect(endpoint).await;
    if opened.is_err() && begun.elapsed() < Duration::from_millis(1) {
        sleep(SILENCE).await;
        return Err(io::ErrorKind::TimedOut.into());
    }
    opened
}

/// The connector for clients.
pub struct SimConnector;

impl Connector for SimConnector {
    fn connect(&self, endpoint: &str) -> Pin<Box<dyn Future<Output = io::Result<BoxedIo>> + Send>> {
        let endpoint = endpoint.to_owned();
        Box::pin(async move { Ok(BoxedIo::new(connect(endpoint).await?)) })
    }
}
