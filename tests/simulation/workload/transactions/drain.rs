//! After all faults have ended: waits until all records are copied, and reads the topics with transactions
//! from start to end, with both isolation levels.

use super::{GROUP, side};
use crate::checker::{Drain, Partition, Value};
use crate::run_state::{ORDERS, RESULTS, RunState, Topic, partitions_of};
use crate::workload::api::{Api, deadline};
use crate::workload::read::View;
use crate::workload::records_of;
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::proto;
use thalweg_proto::ApiError;
use tokio::time::{Instant, sleep, timeout};

/// Time limit for reading a partition. It is longer than the timeout of any transaction.
pub(super) const READ_LIMIT: Duration = Duration::from_secs(60);
/// Time limit for copying all records.
const COPY_LIMIT: Duration = Duration::from_secs(90);
/// Time between two attempts.
const RETRY: Duration = Duration::from_millis(500);
/// Time limit of one fetch without records, in milliseconds.
const FETCH_MS: u32 = 500;

/// Reads everything, and records the final offsets of the group that copies.
pub async fn drain(run_state: &Rc<RunState>, bootstrap: &[String]) {
    let api = Api::new(bootstrap, 0);
    let ends = drain_topic(run_state, &api, ORDERS).await;
    let limit = Instant::now() + COPY_LIMIT;
    let offsets = loop {
        let offsets = api.offsets(GROUP, None).await.unwrap_or_default();
        let behind = ends.iter().any(|(partition, end)| offsets.get(partition).unwrap_or(&0) < end);
        if !behind || Instant::now() > limit {
            break offsets;
        }
        sleep(RETRY).await;
    };
    run_state.copied.set(true);
    while run_state.copying.get() > 0 {
        sleep(RETRY).await;
    }
    let of_originals = partitions_of(ORDERS)
        .map(|(partition, ..)| (partition, offsets.get(&partition).copied().unwrap_or(0)));
    run_state.transactions.borrow_mut().offsets = of_originals.collect();
    drain_topic(run_state, &api, RESULTS).await;
    side::drain(run_state, bootstrap).await;
}

/// Reads a topic. Returns the offset after the last committed record of each partition.
pub async fn drain_topic(run_state: &RunState, api: &Api, topic: Topic) -> Vec<(Partition, i64)> {
    let mut ends = Vec::new();
    for (partition, name, index) in partitions_of(topic) {
        for view in [View::Uncommitted, View::Committed] {
            let mut records = Vec::new();
            let complete =
                timeout(READ_LIMIT, read_all(api, (name, &[]), index, view, &mut records)).await.is_ok();
            if view == View::Committed {
                ends.push((partition, records.last().map_or(0, |(offset, _)| offset + 1)));
            }
            let mut events = run_state.transactions.borrow_mut();
            let readings =
                if view == View::Committed { &mut events.committed } else { &mut events.uncommitted };
            readings.drains.push(Drain { partition, records, complete });
        }
    }
    ends
}

/// Reads up to the high watermark at the time of the call. The topic's id may be empty.
pub async fn read_all(
    api: &Api,
    (topic, id): (&str, &[u8]),
    index: i32,
    view: View,
    into: &mut Vec<(i64, Value)>,
) {
    let end = loop {
        match high_watermark(api, topic, index).await {
            Ok(end) => break end,
            Err(error) => {
                tracing::info!(target: "thalweg_simulation", topic, index, %error, "no end yet");
                sleep(RETRY).await;
            }
        }
    };
    let mut next = 0;
    while next < end {
        match fetch(api, (topic, id), index, view, next).await {
            Ok(Some(data)) => {
                into.extend(records_of(&data));
                next = data.next_offset;
            }
            Ok(None) => {}
            Err(error) => {
                tracing::info!(target: "thalweg_simulation", topic, index, ?view, %error, "not drained yet");
                sleep(RETRY).await;
            }
        }
    }
}

/// Reads the high watermark of a partition.
pub async fn high_watermark(api: &Api, topic: &str, index: i32) -> Result<i64, ApiError> {
    let place = proto::ListOffsetsPartition {
        topic: topic.to_owned(),
        partition: index,
        spec: proto::OffsetSpec::Latest.into(),
        ..Default::default()
    };
    let isolation_level = proto::IsolationLevel::ReadUncommitted.into();
    let request =
        proto::ListOffsetsRequest { partitions: vec![place], isolation_level, ..Default::default() };
    let mut service = api.consumer();
    let call = async move { service.list_offsets(deadline(request)).await };
    let found = api.within(Duration::ZERO, call).await?.results.pop().unwrap_or_default();
    checked(api, found.error.as_ref())?;
    Ok(found.offset)
}

/// Uses another broker after an error of a partition.
fn checked(api: &Api, error: Option<&proto::Error>) -> Result<(), ApiError> {
    let Some(error) = error else { return Ok(()) };
    api.turn();
    Err(ApiError::from_proto(error))
}

async fn fetch(
    api: &Api,
    (topic, id): (&str, &[u8]),
    index: i32,
    view: View,
    offset: i64,
) -> Result<Option<proto::PartitionData>, ApiError> {
    let request = proto::FetchRequest {
        partitions: vec![proto::FetchPartition {
            topic: topic.to_owned(),
            partition: index,
            offset,
            topic_id: id.to_vec().into(),
            ..Default::default()
        }],
        max_wait_ms: Some(FETCH_MS),
        isolation_level: proto::IsolationLevel::from(view.isolation()).into(),
        ..Default::default()
    };
    let mut service = api.consumer();
    let call = async move { service.fetch(deadline(request)).await };
    let data = api.within(Duration::ZERO, call).await?.partitions.pop();
    checked(api, data.as_ref().and_then(|data| data.error.as_ref()))?;
    Ok(data)
}
