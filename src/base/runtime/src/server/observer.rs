//! [`CallObserver`]: tells a service how its calls end, also those that no handler has seen.

use std::fmt::Debug;
use std::sync::Arc;

use http::{Request, Response};
use tonic::Status;
use tonic::body::Body;

/// Sees each call of a server before any limit applies to it.
pub trait CallObserver: Debug + Send + Sync + 'static {
    /// Begins to observe a call, and may add extensions to it. `None` if the call is of no interest.
    fn begin(&self, request: &mut Request<Body>) -> Option<Arc<dyn ObservedCall>>;
}

/// One call. If its client gives up, it is dropped without an answer.
pub trait ObservedCall: Send + Sync {
    /// The headers of the response are ready. They have the status of a call that has failed.
    fn answered(&self, response: &Response<Body>);

    /// A stream that was accepted ends with another status than OK.
    fn stream_failed(&self, status: &Status);
}
