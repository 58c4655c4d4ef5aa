//! Loads a shard: reads its log from the start up to this owner's lease marker. Former owners cannot write
//! after the marker.

use crate::leaders::{ChannelUse, Leader};
use crate::machine::ShardMachine;
use crate::node::Node;
use bytes::Bytes;
use std::time::Duration;
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
use thalweg_proto::{ApiError, Detail, v1};
use thalweg_types::batch::{BatchError, BatchIter};
use thalweg_types::shard::RecordError;
use thalweg_types::{ErrorCode, Offset, TopicPartition};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;
use tonic::{Request, Status};

/// Maximum uncompressed size of one batch in bytes.
const MAX_INFLATED_BYTES: usize = 64 << 20;
/// How much larger than requested a response may be, because a batch is always returned whole.
const MAX_BATCH_BYTES: usize = 64 << 20;
/// How long a fetch waits for new records, in milliseconds. A new leader may not show all committed records
/// yet.
const MAX_WAIT_MS: u32 = 500;
/// Pause before a damaged log is read again. Somebody has to repair it first.
const DAMAGED_PAUSE: Duration = Duration::from_secs(10);

/// Number of bytes after which the load yields to other shards and to the calls of this one.
const YIELD_BYTES: usize = 64 * 1024;

/// Why a log cannot be loaded.
#[derive(Debug, thiserror::Error)]
enum Damage {
    #[error("the batch at {at} cannot be read: {error}")]
    Batch { at: Offset, error: BatchError },
    #[error("the record at {at} cannot be read: {error}")]
    Record { at: Offset, error: RecordError },
}

/// How much was read.
#[derive(Debug, Default)]
struct LoadStats {
    records: u64,
    bytes: u64,
}

/// Permission to load a shard. Only a limited number of loads run at the same time.
struct LoadPermit<'a> {
    permits: &'a Semaphore,
    // `None` while the load only waits. The semaphore is never closed.
    permit: Option<SemaphorePermit<'a>>,
}

impl<'a> LoadPermit<'a> {
    async fn take(permits: &'a Semaphore) -> LoadPermit<'a> {
        LoadPermit { permits, permit: permits.acquire().await.ok() }
    }

    /// Releases the permit while the load has nothing to do, so that another load can run.
    async fn release_while(&mut self, pause: impl Future<Output = ()>) {
        self.permit = None;
        pause.await;
        self.permit = self.permits.acquire().await.ok();
    }
}

/// Loads a shard up to and including the record at `marker`. Retries until it succeeds, each time with a new
/// machine from `empty`; drop the future to cancel.
pub async fn load<M: ShardMachine>(
    node: &Node,
    at: &TopicPartition,
    marker: Offset,
    empty: impl Fn() -> M,
) -> M {
    let mut permit = LoadPermit::take(&node.load_permits).await;
    let begun = Instant::now();
    loop {
        let mut machine = empty();
        match load_log(node, at, marker, &mut machine, &mut permit).await {
            Ok(stats) => {
                let took = begun.elapsed();
                node.counters.loads.record(took);
                tracing::debug!(shard = %at, records = stats.records, bytes = stats.bytes, duration = ?took, "shard loaded");
                return machine;
            }
            Err(damage) => {
                tracing::error!(shard = %at, %damage, "the shard cannot be loaded and is not served");
                permit.release_while(tokio::time::sleep(DAMAGED_PAUSE)).await;
            }
        }
    }
}

/// Fetches the next batches while it replays the previous ones.
async fn load_log<M: ShardMachine>(
    node: &Node,
    at: &TopicPartition,
    marker: Offset,
    machine: &mut M,
    permit: &mut LoadPermit<'_>,
) -> Result<LoadStats, Damage> {
    let mut stats = LoadStats::default();
    let mut scratch = Vec::new();
    let (mut piece, mut next) = fetch(node, at, Offset(0), permit).await;
    loop {
        if next > marker {
            replay_batches(&piece, marker, machine, &mut scratch, &mut stats).await?;
            return Ok(stats);
        }
        let (taken, ahead) = futures_util::future::join(
            replay_batches(&piece, marker, machine, &mut scratch, &mut stats),
            fetch(node, at, next, permit),
        )
        .await;
        taken?;
        (piece, next) = ahead;
    }
}

async fn replay_batches<M: ShardMachine>(
    piece: &Bytes,
    marker: Offset,
    machine: &mut M,
    scratch: &mut Vec<u8>,
    stats: &mut LoadStats,
) -> Result<(), Damage> {
    stats.bytes += piece.len() as u64;
    let mut since_yield = 0;
    for batch in BatchIter::new(piece) {
        let batch = batch.map_err(|error| Damage::Batch { at: marker, error })?;
        let at = batch.header.base_offset;
        if at > marker {
            return Ok(());
        }
        let damaged = |error| Damage::Batch { at, error };
        batch.verify().map_err(damaged)?;
        if batch.header.attributes.is_control() {
            continue;
        }
        for record in batch.records(scratch, MAX_INFLATED_BYTES).map_err(damaged)? {
            let record = record.map_err(damaged)?;
            let Some(key) = record.key else { continue };
            machine.replay(key, record.value).map_err(|error| Damage::Record { at: record.offset, error })?;
            stats.records += 1;
        }
        since_yield += batch.bytes.len();
        if since_yield >= YIELD_BYTES {
            since_yield = 0;
            tokio::task::yield_now().await;
        }
    }
    Ok(())
}

/// Reads whole batches from `from` on. Retries until there are some. Returns them and the offset of the next
/// batch.
async fn fetch(
    node: &Node,
    at: &TopicPartition,
    mut from: Offset,
    permit: &mut LoadPermit<'_>,
) -> (Bytes, Offset) {
    let intervals = &node.config.intervals;
    let mut backoff = intervals.backoff();
    let mut metadata = node.topics.subscribe();
    loop {
        let error = match fetch_once(node, at, from).await {
            Ok(Some(read)) => return read,
            Ok(None) => {
                // The fetch waits for the new leader's high watermark, which can take long. Let other loads
                // run.
                permit.release_while(std::future::ready(())).await;
                continue;
            }
            Err(error) => error,
        };
        if let (ErrorCode::OffsetOutOfRange, Some(Detail::OffsetRange { log_start, .. })) =
            (error.code, &error.detail)
            && *log_start > from
        {
            from = *log_start;
            continue;
        }
        tracing::debug!(shard = %at, %from, %error, "could not read a shard's log; retrying");
        let pause = backoff.next_pause(rand::random());
        let news = async {
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                Ok(()) = metadata.changed() => {}
            }
        };
        permit.release_while(news).await;
    }
}

async fn fetch_once(
    node: &Node,
    at: &TopicPartition,
    from: Offset,
) -> Result<Option<(Bytes, Offset)>, ApiError> {
    let leader = node.leaders.leader_of(at)?;
    let channel = node.leaders.channel(&leader, ChannelUse::Reads)?;
    let most = node.config.limits.load_fetch_bytes;
    let bytes = u32::try_from(most).unwrap_or(u32::MAX);
    let within = node.config.intervals.leader_call;
    let mut request = Request::new(v1::FetchRequest {
        partitions: vec![v1::FetchPartition {
            topic: at.topic.as_str().to_owned(),
            partition: at.partition.get(),
            offset: from.get(),
            max_bytes: Some(bytes),
            ..Default::default()
        }],
        max_wait_ms: Some(MAX_WAIT_MS),
        max_bytes: Some(bytes),
        format: v1::RecordFormat::Batches as i32,
        routing: v1::Routing::LeaderOnly as i32,
        ..Default::default()
    });
    request.set_timeout(within);
    let mut client = ConsumerServiceClient::new(channel).max_decoding_message_size(most + MAX_BATCH_BYTES);
    let response = match tokio::time::timeout(within, client.fetch(request)).await {
        Ok(Ok(response)) => response.into_inner(),
        Ok(Err(status)) => return Err(failed(&leader, &status)),
        Err(_) => {
            let message = format!("broker {}, the leader, gave no answer in time", leader.id);
            return Err(ApiError::new(ErrorCode::RequestTimedOut, message));
        }
    };
    let Some(data) = response.partitions.into_iter().next() else { return Ok(None) };
    if let Some(error) = &data.error {
        return Err(ApiError::from_proto(error));
    }
    match data.data {
        Some(v1::partition_data::Data::RecordBatches(batches)) if data.next_offset > from.get() => {
            Ok(Some((batches, Offset(data.next_offset))))
        }
        _ => Ok(None),
    }
}

/// The broker's error, or an error that the broker cannot be reached.
pub fn failed(leader: &Leader, status: &Status) -> ApiError {
    ApiError::from_status(status).unwrap_or_else(|| {
        let message = format!("broker {}, the leader, cannot be reached: {}", leader.id, status.message());
        ApiError::new(ErrorCode::LeaderNotAvailable, message)
    })
}
