//! `ConsumerService`: reads records and offsets.

use super::{Listener, deadline};
use crate::access::{Access, check_assignments};
use crate::message_stream::MessageStream;
use crate::node::Node;
use crate::{forward, read};
use std::sync::Arc;
use thalweg_core::metadata::limits::MAX_PARTITIONS;
use thalweg_proto::v1;
use tonic::{Request, Response, Status, Streaming};

pub struct Consumer {
    pub node: Arc<Node>,
    pub listener: Listener,
}

impl Consumer {
    /// Serves one FetchStream of a client with these rights.
    pub fn stream(
        &self,
        access: Access,
        inbound: MessageStream<v1::FetchStreamRequest>,
    ) -> MessageStream<v1::FetchStreamResponse> {
        let node = Arc::clone(&self.node);
        match self.listener {
            Listener::Public => Box::pin(check_assignments(access, inbound, move |allowed| {
                forward::fetch_stream::serve(node, Box::pin(allowed))
            })),
            // Another broker may read more partitions on one stream than a client, because a group member can
            // have that many here.
            Listener::Internal => read::fetch_stream::serve(node, inbound, MAX_PARTITIONS),
        }
    }

    pub async fn fetch(
        &self,
        request: Request<v1::FetchRequest>,
    ) -> Result<Response<v1::FetchResponse>, Status> {
        let deadline = deadline(&request);
        let request = request.into_inner();
        let (answer, charge) = match self.listener {
            Listener::Public => forward::fetch::fetch(&self.node, request, deadline).await?,
            Listener::Internal => read::fetch::fetch(&self.node, request, deadline).await?,
        };
        let mut response = Response::new(answer);
        // The server keeps this extension until the body is sent, and the charge with it.
        response.extensions_mut().insert(Arc::new(charge));
        Ok(response)
    }

    pub async fn fetch_stream(
        &self,
        request: Request<Streaming<v1::FetchStreamRequest>>,
    ) -> Result<Response<MessageStream<v1::FetchStreamResponse>>, Status> {
        Ok(Response::new(self.stream(Access::of(request.extensions()), Box::pin(request.into_inner()))))
    }

    pub async fn tail(
        &self,
        request: Request<v1::TailRequest>,
    ) -> Result<Response<MessageStream<v1::TailResponse>>, Status> {
        let deadline = deadline(&request);
        let (node, request) = (Arc::clone(&self.node), request.into_inner());
        Ok(Response::new(match self.listener {
            Listener::Public => Box::pin(forward::tail::tail(node, request, deadline).await?),
            Listener::Internal => Box::pin(read::tail::tail(node, request).await?),
        }))
    }

    pub async fn list_offsets(
        &self,
        request: Request<v1::ListOffsetsRequest>,
    ) -> Result<Response<v1::ListOffsetsResponse>, Status> {
        let until = self.node.until(deadline(&request));
        let (node, request) = (Arc::clone(&self.node), request.into_inner());
        let answer = match self.listener {
            Listener::Public => forward::scatter::list_available_offsets(node, request, until).await?,
            Listener::Internal => read::list_offsets::list_offsets(node, request).await?,
        };
        Ok(Response::new(answer))
    }
}
