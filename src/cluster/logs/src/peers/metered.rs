//! Counts the answers of other brokers while they arrive, so that many large answers at once cannot exceed
//! their memory budget.

use crate::peers::map_frames::map_frames;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use http_body::Frame;
use std::sync::Arc;
use std::task::{Context, Poll};
use thalweg_proto::ApiError;
use thalweg_runtime::byte_budget::ByteBudget;
use thalweg_trace::inject;
use thalweg_types::ErrorCode;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::transport::Channel;

/// Answers up to this size in bytes are always accepted. So readers cannot make a forwarded write fail.
const ALWAYS_ALLOWED: usize = 16 * 1024;

/// A connection whose answers count against a byte budget until they are decoded.
#[derive(Debug, Clone)]
pub struct MeteredChannel {
    channel: Channel,
    budget: Arc<ByteBudget>,
}

impl MeteredChannel {
    /// Counts the answers of `channel` against `budget`.
    pub fn new(channel: Channel, budget: Arc<ByteBudget>) -> MeteredChannel {
        MeteredChannel { channel, budget }
    }
}

impl Service<Request<Body>> for MeteredChannel {
    type Response = Response<Body>;
    type Error = tonic::transport::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, tonic::transport::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Service::<Request<Body>>::poll_ready(&mut self.channel, context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        // Send the trace context of this call along.
        inject(request.headers_mut());
        let answer = self.channel.call(request);
        let mut charge = self.budget.charge(0);
        Box::pin(async move {
            let count = move |frame: Frame<Bytes>| {
                if let Some(data) = frame.data_ref() {
                    if charge.bytes() + data.len() > ALWAYS_ALLOWED && !charge.budget().has_room() {
                        charge.budget().refuse();
                        let message = "the memory limit for answers is reached; retry after a pause";
                        return Err(ApiError::new(ErrorCode::Throttled, message).to_status());
                    }
                    charge.grow(data.len());
                }
                Ok(frame)
            };
            Ok(answer.await?.map(|body| map_frames(body, count)))
        })
    }
}
