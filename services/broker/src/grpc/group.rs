//! `GroupService`: consumer groups.

use super::{caller, counted};
use crate::access::{Access, check_member};
use crate::coordinator::Caller;
use crate::group::member::{self, CommitKind};
use crate::group::{list, poll, reset, subscribe};
use crate::message_stream::MessageStream;
use crate::node::Node;
use futures_util::StreamExt;
use std::sync::Arc;
use thalweg_proto::v1;
use tonic::transport::server::TcpConnectInfo;
use tonic::{Request, Response, Status, Streaming};

pub struct Group(pub Arc<Node>);

impl Group {
    /// Serves one Subscribe stream of a client at `host` with these rights.
    pub fn stream(
        &self,
        host: Arc<str>,
        access: Access,
        inbound: MessageStream<v1::SubscribeRequest>,
    ) -> MessageStream<v1::SubscribeResponse> {
        let (node, caller) = (Arc::clone(&self.0), Caller::new(host, None).with_access(&access));
        check_member(access, inbound, move |checked| subscribe::serve(node, caller, checked.boxed())).boxed()
    }
}

/// The client's IP address as text, for display only. Empty if it is not known.
pub fn host(extensions: &http::Extensions) -> Arc<str> {
    let address = extensions.get::<TcpConnectInfo>().and_then(TcpConnectInfo::remote_addr);
    address.map(|address| address.ip().to_string()).unwrap_or_default().into()
}

impl Group {
    pub async fn subscribe(
        &self,
        request: Request<Streaming<v1::SubscribeRequest>>,
    ) -> Result<Response<MessageStream<v1::SubscribeResponse>>, Status> {
        let (host, access) = (caller(&request).host, Access::of(request.extensions()));
        Ok(Response::new(self.stream(host, access, Box::pin(request.into_inner()))))
    }

    pub async fn join(
        &self,
        request: Request<v1::JoinRequest>,
    ) -> Result<Response<v1::JoinResponse>, Status> {
        let caller = caller(&request);
        let warnings = super::ignored::join(&self.0, request.get_ref());
        let mut answer = Response::new(poll::join(&self.0, &caller, request.into_inner()).await?);
        super::ignored::warn(&mut answer, warnings);
        Ok(answer)
    }

    pub async fn poll(
        &self,
        request: Request<v1::PollRequest>,
    ) -> Result<Response<v1::PollResponse>, Status> {
        let caller = caller(&request);
        let (answer, mut charge) = poll::poll(&self.0, &caller, request.into_inner()).await?;
        // The cursor grows with the number of partitions of the member, so it counts too.
        charge.grow(answer.cursor.len());
        Ok(counted((answer, charge)))
    }

    pub async fn heartbeat(
        &self,
        request: Request<v1::HeartbeatRequest>,
    ) -> Result<Response<v1::HeartbeatResponse>, Status> {
        let caller = caller(&request);
        Ok(Response::new(member::heartbeat(&self.0, &caller, request.into_inner()).await?))
    }

    pub async fn leave(
        &self,
        request: Request<v1::LeaveRequest>,
    ) -> Result<Response<v1::LeaveResponse>, Status> {
        let caller = caller(&request);
        Ok(Response::new(member::leave(&self.0, &caller, request.into_inner()).await?))
    }

    pub async fn commit_offsets(
        &self,
        request: Request<v1::CommitOffsetsRequest>,
    ) -> Result<Response<v1::CommitOffsetsResponse>, Status> {
        let caller = caller(&request);
        Ok(counted(member::commit(&self.0, &caller, request.into_inner(), CommitKind::AtOnce).await?))
    }

    pub async fn fetch_offsets(
        &self,
        request: Request<v1::FetchOffsetsRequest>,
    ) -> Result<Response<v1::FetchOffsetsResponse>, Status> {
        let caller = caller(&request);
        Ok(counted(member::fetch_offsets(&self.0, &caller, request.into_inner()).await?))
    }

    pub async fn list_groups(
        &self,
        request: Request<v1::ListGroupsRequest>,
    ) -> Result<Response<v1::ListGroupsResponse>, Status> {
        let caller = caller(&request);
        Ok(counted(list::list(&self.0, &caller, request.into_inner()).await?))
    }

    pub async fn describe_groups(
        &self,
        request: Request<v1::DescribeGroupsRequest>,
    ) -> Result<Response<v1::DescribeGroupsResponse>, Status> {
        let caller = caller(&request);
        Ok(counted(list::describe(&self.0, &caller, request.into_inner()).await?))
    }

    pub async fn delete_groups(
        &self,
        request: Request<v1::DeleteGroupsRequest>,
    ) -> Result<Response<v1::DeleteGroupsResponse>, Status> {
        let caller = caller(&request);
        Ok(counted(list::delete(&self.0, &caller, request.into_inner()).await?))
    }

    pub async fn delete_offsets(
        &self,
        request: Request<v1::DeleteOffsetsRequest>,
    ) -> Result<Response<v1::DeleteOffsetsResponse>, Status> {
        let caller = caller(&request);
        Ok(counted(list::delete_offsets(&self.0, &caller, request.into_inner()).await?))
    }

    pub async fn reset_offsets(
        &self,
        request: Request<v1::ResetOffsetsRequest>,
    ) -> Result<Response<v1::ResetOffsetsResponse>, Status> {
        let caller = caller(&request);
        Ok(counted(reset::reset(&self.0, &caller, request.into_inner()).await?))
    }
}
