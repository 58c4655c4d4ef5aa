//! Parts of the retry loops of clients.

use std::any::Any;
use std::error::Error;
use tonic::{ConnectError, Status};

/// The response of any method. With it, all methods share one copy of a retry loop.
pub type AnyResponse = Box<dyn Any + Send>;

/// Takes a response out of its box. `T` must be the type that the call returns.
pub fn downcast<T: 'static>(response: AnyResponse) -> T {
    *response.downcast().expect("the call returns this type")
}

/// Whether a call was never sent, because there was no connection, or because the connection had closed
/// before the call's turn.
pub fn was_not_sent(status: &Status) -> bool {
    let mut source = status.source();
    while let Some(error) = source {
        // Hyper reports a request as canceled if it has not begun to send it.
        let is_unsent = |error: &hyper::Error| error.is_canceled();
        if error.is::<ConnectError>() || error.downcast_ref().is_some_and(is_unsent) {
            return true;
        }
        source = error.source();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::was_not_sent;
    use hyper::client::conn::http2;
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use tonic::Status;
    use tonic::body::Body;

    #[tokio::test]
    async fn a_call_on_a_closed_connection_was_not_sent() {
        let (ours, _theirs) = tokio::io::duplex(1024);
        let (mut calls, connection) =
            http2::handshake(TokioExecutor::new(), TokioIo::new(ours)).await.unwrap();
        let answer = calls.send_request(hyper::Request::new(Body::empty()));
        drop(connection);
        let status = Status::from_error(Box::new(answer.await.unwrap_err()));
        assert!(was_not_sent(&status), "{status:?}");
        assert!(!was_not_sent(&Status::cancelled("by the other side")));
    }
}
