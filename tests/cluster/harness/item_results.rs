//! Calls that return the result of each item.

use thalweg_proto::error::{ITEM_ERRORS_HEADER, ITEM_ERRORS_IN_RESPONSE};
use tonic::Request;

/// A request whose caller reads the result of each item, and so gets no error status for a failed one.
pub fn with_item_results<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(ITEM_ERRORS_HEADER, ITEM_ERRORS_IN_RESPONSE.parse().unwrap());
    request
}
