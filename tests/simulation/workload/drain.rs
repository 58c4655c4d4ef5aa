//! After all faults have ended: reads every partition from start to end.

use super::connect;
use super::read::records;
use crate::checker::{Drain, Partition, Value};
use crate::run_state::{RunState, partitions};
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::{Client, Isolation, PartitionReader, ReaderConfig, Start};
use thalweg_types::{Offset, PartitionId};
use tokio::time::{sleep, timeout};

/// Time limit for reading a partition, in simulated time.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Reads everything. Partitions whose end is not reached in time are marked as incomplete.
pub async fn drain(run_state: Rc<RunState>, bootstrap: Vec<String>) {
    let client = connect(&bootstrap).await;
    for (partition, topic, index) in partitions() {
        let drain = drain_one(&client, topic, PartitionId(index), partition).await;
        run_state.history.borrow_mut().drains.push(drain);
    }
}

/// Reads one partition.
pub async fn drain_one(client: &Client, topic: &str, index: PartitionId, partition: Partition) -> Drain {
    let mut records = Vec::new();
    let complete = timeout(TIMEOUT, read_all(client, topic, index, &mut records)).await.is_ok();
    Drain { partition, records, complete }
}

async fn read_all(client: &Client, topic: &str, index: PartitionId, into: &mut Vec<(i64, Value)>) {
    loop {
        into.clear();
        match read_to_end(client, topic, index, into).await {
            Ok(()) => return,
            Err(error) => {
                tracing::info!(target: "thalweg_simulation", topic, %index, error, "drain starts again");
                sleep(Duration::from_secs(1)).await;
            }
        }
    }
}

async fn read_to_end(
    client: &Client,
    topic: &str,
    index: PartitionId,
    into: &mut Vec<(i64, Value)>,
) -> Result<(), String> {
    let text = |error: &dyn std::fmt::Display| error.to_string();
    let end = client.admin().offset_of(topic, index, Start::Latest).await.map_err(|e| text(&e))?;
    let config = ReaderConfig::default().isolation(Isolation::ReadUncommitted);
    let mut reader: PartitionReader = client.reader(config).await.map_err(|e| text(&e))?;
    reader.assign(topic, index, Start::Earliest).await.map_err(|e| text(&e))?;
    let mut next = reader.position(topic, index).unwrap_or(Offset(0));
    while next < end {
        let chunk = timeout(Duration::from_secs(20), reader.next()).await;
        let chunk = chunk.map_err(|_| format!("silence at {next} of {end}"))?.map_err(|e| text(&e))?;
        into.extend(records(&chunk));
        next = chunk.next_offset;
    }
    Ok(())
}
