//! `ProducerService`: writes records and hands out producer ids.

use super::{Listener, caller, deadline};
use crate::access::Access;
use crate::message_stream::MessageStream;
use crate::node::Node;
use crate::produce::fence::Writer;
use crate::transaction::init_producer::init_producer;
use crate::{forward, produce, trace};
use http::{Extensions, HeaderMap};
use opentelemetry::trace::FutureExt;
use std::sync::Arc;
use thalweg_proto::v1;
use tokio::time::Instant;
use tonic::{Request, Response, Status, Streaming};

pub struct Producer {
    pub node: Arc<Node>,
    pub listener: Listener,
}

impl Producer {
    /// Serves one ProduceStream whose call had these headers and extensions.
    pub fn stream(
        &self,
        inbound: MessageStream<v1::ProduceStreamRequest>,
        headers: &HeaderMap,
        extensions: &Extensions,
    ) -> MessageStream<v1::ProduceStreamResponse> {
        let node = Arc::clone(&self.node);
        match self.listener {
            Listener::Public => forward::produce_stream::serve(node, Access::of(extensions), inbound),
            Listener::Internal => produce::stream::serve(node, inbound, Writer::of(headers)),
        }
    }

    pub async fn produce(
        &self,
        request: Request<v1::ProduceRequest>,
    ) -> Result<Response<v1::ProduceResponse>, Status> {
        let deadline = deadline(&request);
        let writer = Writer::of(request.metadata().as_ref());
        let tracing = self.node.engine.replicas.tracing();
        let context = trace::of_call(tracing, request.metadata().as_ref(), request.get_ref());
        let request = request.into_inner();
        let answer = async {
            match self.listener {
                Listener::Public => forward::produce::produce(&self.node, request, deadline).await,
                Listener::Internal => produce::unary::produce(&self.node, request, writer, deadline).await,
            }
        };
        let answer = match context {
            Some(context) => answer.with_context(context).await?,
            None => answer.await?,
        };
        Ok(Response::new(answer))
    }

    pub async fn produce_stream(
        &self,
        request: Request<Streaming<v1::ProduceStreamRequest>>,
    ) -> Result<Response<MessageStream<v1::ProduceStreamResponse>>, Status> {
        let (metadata, extensions, inbound) = request.into_parts();
        Ok(Response::new(self.stream(Box::pin(inbound), metadata.as_ref(), &extensions)))
    }

    pub async fn init_producer(
        &self,
        request: Request<v1::InitProducerRequest>,
    ) -> Result<Response<v1::InitProducerResponse>, Status> {
        let node = &self.node;
        if !request.get_ref().transactional_id.is_empty() {
            let caller = caller(&request).with_timeout(produce::request::DEFAULT_TIMEOUT);
            return Ok(Response::new(init_producer(node, &caller, request.into_inner()).await?));
        }
        let within = node.config.intervals.metadata_wait;
        let left = |deadline: Instant| deadline.saturating_duration_since(Instant::now());
        let within = deadline(&request).map_or(within, |deadline| within.min(left(deadline)));
        let access = Access::of(request.extensions());
        let answer = crate::producer_ids::init(node, &access, within, request.into_inner()).await?;
        Ok(Response::new(answer))
    }
}
