//! Flushes acks on a stream that always has more requests.

use std::task::Poll;

/// After this many appended bytes, the acks are passed to the transport even if more requests are waiting.
/// Otherwise a client that always keeps the stream full would get its acks only when its flow-control window
/// is used up.
pub(super) const FLUSH_ACKS_AFTER_BYTES: usize = 64 * 1024;

/// Returns `Pending` once, so that the transport sends what it has. Then continues immediately.
pub(super) async fn yield_to_transport() {
    let mut given = false;
    std::future::poll_fn(|context| {
        if given {
            return Poll::Ready(());
        }
        given = true;
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
