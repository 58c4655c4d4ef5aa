//! Sends changes of what is known about the object store to the controllers.

use super::ControllerLink;
use futures_util::FutureExt;
use std::sync::Arc;
use std::time::Duration;
use thalweg_controller_client::{Controllers, Repeat, timed};
use thalweg_metadata::Command;
use thalweg_metadata::codec::encode_command;
use thalweg_metadata::tier::TierChange;
use thalweg_partition::Engine;
use thalweg_partition::tier::TierContext;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_types::{ErrorCode, MetadataVersion};

/// The parts of the broker that the partition engine needs for its work with the store.
pub fn tier_context(engine: &Arc<Engine>, link: &Arc<ControllerLink>) -> TierContext {
    let (own_engine, own_link) = (Arc::clone(engine), Arc::clone(link));
    let propose = move |change| propose(Arc::clone(&own_engine), Arc::clone(&own_link), change).boxed();
    TierContext {
        engine: Arc::clone(engine),
        own_epoch: link.watch_epoch(),
        propose: Box::new(propose),
        before_upload: None,
    }
}

async fn propose(engine: Arc<Engine>, link: Arc<ControllerLink>, change: TierChange) -> Result<(), ApiError> {
    let repeat = if matches!(change, TierChange::Restore { .. }) { Repeat::IfRefused } else { Repeat::Safe };
    let within = link.intervals().controller_call;
    let version = link.propose(Command::Tier(change), repeat, within).await?;
    let mut applied = engine.replicas.watch();
    match tokio::time::timeout(within, applied.wait_for(|applied| *applied >= version)).await {
        Ok(Ok(_)) => Ok(()),
        _ => Err(ApiError::new(
            ErrorCode::RequestTimedOut,
            "the change was made, but this broker has not applied it in time",
        )),
    }
}

impl ControllerLink {
    /// Proposes a command about the object store, backups or mirrors. Returns a metadata version that has it.
    pub(super) async fn propose(
        &self,
        command: Command,
        repeat: Repeat,
        within: Duration,
    ) -> Result<MetadataVersion, ApiError> {
        let command =
            encode_command(&command).map_err(|error| ApiError::new(error.code(), error.to_string()))?;
        let request = internal::ChangeTierRequest { command: command.into() };
        let answer = self.controllers().call(repeat, within, |target| {
            let mut client = Controllers::client(&target.channel);
            let request = timed(request.clone(), within);
            async move { Ok(client.change_tier(request).await?.into_inner()) }
        });
        Ok(MetadataVersion(answer.await?.metadata_version))
    }
}
