//! Mirrors of other clusters. Only super users may make these calls.

use super::Admin;
use crate::client::MAX_CONTROL_MESSAGE;
use crate::proto::mirror_service_client::MirrorServiceClient;
use crate::trace::Traced;
use crate::{ClientError, proto};
use std::time::Duration;

/// The time limit of a call in which the broker talks to a mirror's source.
const SOURCE_TIME: Duration = Duration::from_secs(120);

fn mirrors(channel: Traced) -> MirrorServiceClient<Traced> {
    MirrorServiceClient::new(channel).max_decoding_message_size(MAX_CONTROL_MESSAGE)
}

impl Admin {
    /// Creates a mirror. It fails if the broker cannot log in at the source.
    pub async fn create_mirror(
        &self,
        request: &proto::CreateMirrorRequest,
    ) -> Result<proto::CreateMirrorResponse, ClientError> {
        self.check_source(request.source.as_ref())?;
        let call = |channel| async move { mirrors(channel).create_mirror(request.clone()).await };
        self.client.call_within(SOURCE_TIME, call).await
    }

    /// Changes, pauses or resumes a mirror.
    pub async fn alter_mirror(&self, request: &proto::AlterMirrorRequest) -> Result<(), ClientError> {
        self.check_source(request.source.as_ref())?;
        let call = |channel| async move { mirrors(channel).alter_mirror(request.clone()).await };
        self.client.call_within(SOURCE_TIME, call).await.map(drop)
    }

    /// Fails if the source has a password that must not be sent to the brokers.
    fn check_source(&self, source: Option<&proto::MirrorSource>) -> Result<(), ClientError> {
        if source.is_some_and(|source| !source.password.is_empty()) {
            self.client.check_password_allowed()?;
        }
        Ok(())
    }

    /// Describes one mirror, or all.
    pub async fn describe_mirrors(
        &self,
        name: Option<&str>,
    ) -> Result<Vec<proto::MirrorDescription>, ClientError> {
        let request = &proto::DescribeMirrorsRequest { name: name.unwrap_or_default().to_owned() };
        let call = |channel| async move { mirrors(channel).describe_mirrors(request.clone()).await };
        Ok(self.client.call(call).await?.mirrors)
    }

    /// Takes the steps of a promotion that are possible now. Call it again while the response has `waiting_for`.
    pub async fn promote_mirror(
        &self,
        request: &proto::PromoteMirrorRequest,
    ) -> Result<proto::PromoteMirrorResponse, ClientError> {
        let call = |channel| async move { mirrors(channel).promote_mirror(request.clone()).await };
        self.client.call_within(SOURCE_TIME, call).await
    }

    /// Sets a mirror topic aside, so that it is copied again.
    pub async fn recopy_mirror_topic(
        &self,
        name: &str,
        topic: &str,
    ) -> Result<proto::RecopyMirrorTopicResponse, ClientError> {
        let request = &proto::RecopyMirrorTopicRequest { name: name.to_owned(), topic: topic.to_owned() };
        let call = |channel| async move { mirrors(channel).recopy_mirror_topic(request.clone()).await };
        self.client.call_once(call).await
    }

    /// Deletes a mirror. Its topics stay, and must all be promoted. Without `force`, a Thalweg source must be fenced.
    pub async fn delete_mirror(&self, name: &str, force: bool) -> Result<(), ClientError> {
        let request = &proto::DeleteMirrorRequest { name: name.to_owned(), force };
        let call = |channel| async move { mirrors(channel).delete_mirror(request.clone()).await };
        self.client.call_once(call).await.map(drop)
    }
}
