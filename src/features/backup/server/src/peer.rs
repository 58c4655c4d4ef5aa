//! The calls between brokers. Each is a step and its result, as MessagePack with field names.

use crate::Backups;
use crate::restore::{self, BrokerProgress, Room};
use crate::take::{self, CutId, MirroredTransactions, NotedLog, UploadPlan, UploadState};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use thalweg_cluster_logs::peers::failure::PeerError;
use thalweg_cluster_tasks::elected;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::backup_peer_service_client::BackupPeerServiceClient;
use thalweg_proto::{ApiError, v1};
use thalweg_types::{BrokerId, ErrorCode, MetadataVersion, msgpack};
use tokio::time::Instant;
use tonic_prost::prost::Message;

/// The largest result, in bytes.
const MAX_RESULT_BYTES: usize = 128 << 20;
/// How long a step waits for work in the background before it reports the progress.
pub const LONG_POLL: Duration = Duration::from_secs(1);
/// The time limit of a step that does not pause commits.
pub const STEP_TIME: Duration = Duration::from_secs(5);
/// How long a ping waits until the broker's partitions have the metadata.
const APPLY_TIME: Duration = Duration::from_secs(2);

/// What one broker asks of another. The comments name the type of the result.
#[derive(Debug, Serialize, Deserialize)]
enum Step {
    /// [`BrokerState`], when the partitions have this version of the metadata.
    Ping(MetadataVersion),
    /// `()`. Holds commits for at most `limit`, and notes the ends of `__consumer_offsets`.
    Hold { cut: CutId, limit: Duration },
    /// `()`. Notes the ends of the other logs.
    Note(CutId),
    /// All [`NotedLog`]s. Fails if the hold has ended before.
    Release(CutId),
    /// [`UploadState`]. A plan begins the upload.
    Upload(CutId, Option<UploadPlan>),
    /// The bytes of a `CreateRestorePointResponse`.
    Create {
        ticket: u64,
        #[serde(default)]
        accept_losses: bool,
    },
    /// [`BrokerProgress`].
    RestoreProgress { restore_id: u64 },
}

/// A broker's report about itself. A broker of 0.11 reports only its stores.
#[derive(Debug, Serialize, Deserialize)]
pub struct BrokerState {
    /// The URL of the store for new points.
    pub written: Option<String>,
    /// The URLs of the stores for restores.
    pub read: Vec<String>,
    /// Its `--backup-retention`.
    #[serde(default)]
    pub retention: Duration,
    /// The space on its disks, if that is known.
    #[serde(default)]
    pub room: Option<Room>,
    /// The transactions in the mirrored partitions that it leads.
    #[serde(default)]
    pub mirrored: MirroredTransactions,
    /// Whether it restores the state of chosen topics, and can leave out lost records.
    #[serde(default)]
    pub imports_state: bool,
}

pub async fn ping(
    backups: &Backups,
    broker: BrokerId,
    version: MetadataVersion,
) -> Result<BrokerState, ApiError> {
    call(backups, broker, Step::Ping(version), STEP_TIME).await
}

pub async fn hold(
    backups: &Backups,
    broker: BrokerId,
    cut: CutId,
    limit: Duration,
    within: Duration,
) -> Result<(), ApiError> {
    call(backups, broker, Step::Hold { cut, limit }, within).await
}

pub async fn note(backups: &Backups, broker: BrokerId, cut: CutId, within: Duration) -> Result<(), ApiError> {
    call(backups, broker, Step::Note(cut), within).await
}

pub async fn release(backups: &Backups, broker: BrokerId, cut: CutId) -> Result<Vec<NotedLog>, ApiError> {
    call(backups, broker, Step::Release(cut), STEP_TIME).await
}

pub async fn upload(
    backups: &Backups,
    broker: BrokerId,
    cut: CutId,
    plan: Option<UploadPlan>,
) -> Result<UploadState, ApiError> {
    call(backups, broker, Step::Upload(cut, plan), STEP_TIME).await
}

pub async fn restore_progress(
    backups: &Backups,
    broker: BrokerId,
    restore_id: u64,
) -> Result<BrokerProgress, ApiError> {
    call(backups, broker, Step::RestoreProgress { restore_id }, STEP_TIME).await
}

/// Asks the elected broker for a point.
pub async fn create(
    backups: &Backups,
    request: v1::CreateRestorePointRequest,
) -> Result<v1::CreateRestorePointResponse, ApiError> {
    let Some(broker) = elected(&backups.context.metadata.snapshot()) else {
        return Err(ApiError::new(ErrorCode::LeaderNotAvailable, "no broker is active at the moment; retry"));
    };
    let step = Step::Create { ticket: request.ticket, accept_losses: request.accept_losses };
    let bytes: Vec<u8> = call(backups, broker, step, STEP_TIME).await?;
    v1::CreateRestorePointResponse::decode(&bytes[..]).map_err(malformed)
}

async fn call<T: DeserializeOwned>(
    backups: &Backups,
    broker: BrokerId,
    step: Step,
    within: Duration,
) -> Result<T, ApiError> {
    decode(&send(backups, broker, step, within).await?)
}

fn send(
    backups: &Backups,
    broker: BrokerId,
    step: Step,
    within: Duration,
) -> BoxFuture<'_, Result<Bytes, ApiError>> {
    if broker == backups.context.me {
        return take_step(backups, step).boxed();
    }
    let request = internal::TakeStepRequest { step: encode(&step) };
    let take_step = |channel, request| async move {
        let mut client = BackupPeerServiceClient::new(channel).max_decoding_message_size(MAX_RESULT_BYTES);
        client.take_step(request).await
    };
    let call = backups.local.peers.call(broker, Instant::now() + within, request, take_step);
    call.map(|response| response.map(|response| response.result).map_err(PeerError::into_error)).boxed()
}

/// Serves TakeStep.
pub async fn serve(
    backups: &Backups,
    request: internal::TakeStepRequest,
) -> Result<internal::TakeStepResponse, ApiError> {
    Ok(internal::TakeStepResponse { result: take_step(backups, decode(&request.step)?).await? })
}

async fn take_step(backups: &Backups, step: Step) -> Result<Bytes, ApiError> {
    let cuts = &backups.cuts;
    Ok(match step {
        Step::Ping(version) => {
            if backups.local.wait_applied(version.get(), Instant::now() + APPLY_TIME).await.is_err() {
                let message =
                    format!("broker {} has not applied the newest metadata; retry", backups.context.me);
                return Err(ApiError::new(ErrorCode::RequestTimedOut, message));
            }
            encode(&own_state(backups))
        }
        Step::Hold { cut, limit } => {
            cuts.hold(&backups.local.partitions, cut, limit);
            encode(&())
        }
        Step::Note(cut) => encode(&cuts.note(&backups.local.partitions, cut)?),
        Step::Release(cut) => encode(&cuts.release(cut, &backups.counts)?),
        Step::Upload(cut, plan) => encode(&cuts.upload(backups, cut, plan).await?),
        Step::Create { ticket, accept_losses } => {
            encode(&take::request(backups, ticket, accept_losses).await?.encode_to_vec())
        }
        Step::RestoreProgress { restore_id } => encode(&restore::progress_here(backups, restore_id)),
    })
}

fn own_state(backups: &Backups) -> BrokerState {
    BrokerState {
        written: backups.settings.store.as_ref().map(|store| store.location.to_string()),
        read: backups.stores().iter().flatten().map(|store| store.location.to_string()).collect(),
        retention: backups.settings.retention,
        room: Room::here(backups),
        mirrored: MirroredTransactions::here(&backups.local.partitions),
        imports_state: true,
    }
}

fn encode(value: &impl Serialize) -> Bytes {
    let mut bytes = Vec::new();
    msgpack::write(&mut bytes, value);
    bytes.into()
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ApiError> {
    msgpack::read(bytes).map(|(value, _)| value).map_err(malformed)
}

fn malformed(error: impl std::fmt::Display) -> ApiError {
    ApiError::new(ErrorCode::Unsupported, format!("a message about backups is not understood: {error}"))
}
