//! The calls that only a Thalweg source serves. They use gRPC, on a connection that has logged in with Kafka's protocol.

use super::SourceCluster;
use crate::export::ExportedRules;
use crate::problem::Problem;
use parking_lot::Mutex;
use std::io;
use std::time::Duration;
use thalweg_kafka::source::{self as wire, shown};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::mirror_source_service_client::MirrorSourceServiceClient;
use thalweg_proto::internal::v1::{ExportRulesRequest, ExportStateRequest, ExportStateResponse};
use thalweg_runtime::Dialer;
use thalweg_state_transfer::decode_part;
use tokio::time::timeout;
use tonic::Status;
use tonic::transport::Channel;

/// The largest message of the source, in bytes.
const MAX_RESPONSE_BYTES: usize = 64 << 20;
/// The time limit for each message. The source replays a whole shard before it sends its first part.
const MESSAGE_TIME: Duration = Duration::from_secs(300);

pub(super) type Client = MirrorSourceServiceClient<Channel>;

impl SourceCluster {
    /// Whether the source serves these calls.
    pub async fn serves_grpc(&self, address: &str) -> Result<bool, Problem> {
        Ok(self.call(address, &wire::api_versions()).await?.served(&wire::begin_grpc()).is_some())
    }

    /// Passes each part of an export to `take`. Only an export that returns `Ok` is complete.
    pub async fn export_state(
        &self,
        address: &str,
        request: ExportStateRequest,
        mut take: impl FnMut(ExportStateResponse) -> Result<(), Problem>,
    ) -> Result<(), Problem> {
        let mut client = self.grpc_client(address).await?;
        let mut parts = self.awaited(client.export_state(request)).await?.into_inner();
        while let Some(part) = self.awaited(parts.message()).await? {
            take(part)?;
        }
        Ok(())
    }

    /// The access rules, and the members of roles.
    pub async fn export_rules(
        &self,
        address: &str,
        request: ExportRulesRequest,
    ) -> Result<ExportedRules, Problem> {
        let mut client = self.grpc_client(address).await?;
        let response = self.awaited(client.export_rules(request)).await?;
        Ok(decode_part(&response.into_inner().rules_and_members)?)
    }

    async fn grpc_client(&self, address: &str) -> Result<Client, Problem> {
        if let Some(client) = self.grpc.lock().clone() {
            return Ok(client);
        }
        let stream = Mutex::new(Some(self.connect(address).await?.into_grpc().await?));
        let once = Dialer::from_fn(move |_| {
            std::future::ready(
                stream.lock().take().ok_or_else(|| io::Error::other("the connection has ended")),
            )
        });
        let channel =
            once.streaming_channel(address).map_err(|error| Problem::transient(error.to_string()))?;
        let client = Client::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
        *self.grpc.lock() = Some(client.clone());
        Ok(client)
    }

    /// Waits for one message. After a failure that is not the source's refusal, the next call connects again.
    async fn awaited<T>(&self, message: impl Future<Output = Result<T, Status>>) -> Result<T, Problem> {
        let late = |_| Err(Status::deadline_exceeded("it does not answer"));
        timeout(MESSAGE_TIME, message).await.unwrap_or_else(late).map_err(|status| {
            let refusal = ApiError::from_status(&status).map(Problem::from);
            let is_permanent = refusal.is_some_and(|problem| problem.is_permanent);
            if !is_permanent {
                *self.grpc.lock() = None;
            }
            Problem { message: format!("at the source, {}", shown(status.message())), is_permanent }
        })
    }
}
