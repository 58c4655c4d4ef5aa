//! [`Table`]: the latest record of each key of a topic, in memory. `docs/internals/design/tables.md` explains the rules.

mod bounds;
mod copy;
mod error;
mod feed;
mod order;
mod progress;
#[cfg(test)]
mod tests;

pub use copy::TableChange;
pub use error::TableError;

use crate::{Client, ClientError, ConfigError, ConsumerRecord, RecordMetadata};
use bounds::{Bounds, describe, look_up};
use copy::Records;
use feed::{CHECK_INTERVAL, Feed, Status};
use progress::{Offsets, has_reached};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_types::{ErrorCode, Offset, TopicId, TopicName};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;

/// The greatest age of the last round of a table that has caught up.
const MAX_AGE: Duration = Duration::from_secs(10);

type Callback = Arc<dyn Fn(TableChange) + Send + Sync>;

/// Settings of a [`Table`].
#[derive(Clone)]
pub struct TableConfig {
    /// The limit for the records. Above it, the table fails with [`TableError::Full`]. Default 256 MiB.
    pub max_bytes: usize,
    on_change: Option<Callback>,
}

impl TableConfig {
    /// Sets the field `max_bytes`.
    #[must_use]
    pub fn max_bytes(mut self, value: usize) -> Self {
        self.max_bytes = value;
        self
    }

    /// Sets a callback that gets each loaded key and each later change. It runs in the table's task, and must not
    /// block. If it panics, the table fails.
    #[must_use]
    pub fn on_change(mut self, callback: impl Fn(TableChange) + Send + Sync + 'static) -> Self {
        self.on_change = Some(Arc::new(callback));
        self
    }
}

impl Default for TableConfig {
    fn default() -> TableConfig {
        TableConfig { max_bytes: 256 << 20, on_change: None }
    }
}

impl fmt::Debug for TableConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TableConfig").field("max_bytes", &self.max_bytes).finish_non_exhaustive()
    }
}

/// The latest committed record of each key of a topic. A task follows the topic until the table is dropped.
///
/// In an outage, the table keeps its records. After a failure, all reads and waits return that error.
///
/// ```no_run
/// # async fn example(client: thalweg_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// use thalweg_client::{ProducerConfig, Record, TableConfig};
///
/// let prices = client.table("prices", TableConfig::default()).await?;
/// let producer = client.producer(ProducerConfig::default()).await?;
/// let written = producer.send(Record::new("prices").key("tea").value("3")).await?.await?;
/// prices.wait_for(&written).await?;
/// println!("{:?}", prices.get("tea")?);
/// # Ok(())
/// # }
/// ```
pub struct Table {
    client: Client,
    topic: TopicName,
    status: watch::Receiver<Status>,
    _task: AbortOnDropHandle<()>,
}

impl Client {
    /// Loads the latest record of each key into memory, and returns a table that follows the topic.
    /// The topic must be compacted, or keep its records for ever.
    pub async fn table(&self, topic: &str, config: TableConfig) -> Result<Table, TableError> {
        if config.max_bytes == 0 {
            return Err(ClientError::from(ConfigError::new("max_bytes", "it must be positive")).into());
        }
        let topic = self.refresh(topic).await?.name.clone();
        let first = look_up_patiently(self, &topic).await?;
        let (sender, status) = watch::channel(Status::default());
        let task = tokio::spawn(Feed::new(self.clone(), topic.clone(), config, sender).run(first));
        let table = Table { client: self.clone(), topic, status, _task: AbortOnDropHandle::new(task) };
        table.wait(|status| status.topic_id.is_some()).await?;
        Ok(table)
    }
}

impl Table {
    /// The record of a key.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Arc<ConsumerRecord>>, TableError> {
        self.read(|records| records.get(key.as_ref()).cloned())
    }

    /// A snapshot of the records, in no order.
    pub fn records(&self) -> Result<Vec<Arc<ConsumerRecord>>, TableError> {
        self.read(|records| records.values().cloned().collect())
    }

    /// The number of keys.
    pub fn count(&self) -> Result<usize, TableError> {
        self.read(Records::len)
    }

    /// Whether the table follows its topic, and has every write that was acknowledged 10 s ago.
    pub fn is_caught_up(&self) -> bool {
        let status = self.status.borrow();
        let is_recent = status.caught_up_at.is_some_and(|at| at.elapsed().unwrap_or_default() < MAX_AGE);
        is_recent && status.problem.is_none() && self.status.has_changed().is_ok()
    }

    /// Waits until the table has all writes and commits that were acknowledged before this call. Fails with a
    /// retriable error after the client's `request_timeout`.
    pub async fn catch_up(&self) -> Result<(), TableError> {
        let deadline = Instant::now() + self.client.config().request_timeout;
        self.read(|_| ())?;
        let bounds = look_up_patiently(&self.client, &self.topic).await?;
        self.reach(bounds.topic_id, &bounds.starts, &bounds.ends, deadline).await
    }

    /// Waits until the table has this write. The time limit is that of [`catch_up`](Self::catch_up).
    pub async fn wait_for(&self, written: &RecordMetadata) -> Result<(), TableError> {
        if written.topic != self.topic {
            let reason = format!("the table of {} cannot wait for a write to {}", self.topic, written.topic);
            return Err(ClientError::from(ApiError::invalid("topic", reason)).into());
        }
        if written.offset == Offset::NONE {
            return self.catch_up().await;
        }
        let deadline = Instant::now() + self.client.config().request_timeout;
        self.read(|_| ())?;
        // The table may still have a deleted topic.
        let (topic_id, starts) = match look_up(&self.client, self.topic.as_str()).await {
            Ok(bounds) => (bounds.topic_id, bounds.starts),
            // Another partition may be offline, which must not hold up this wait.
            Err(error) if error.retriable() && Instant::now() < deadline => {
                let (topic_id, _) = describe(&self.client, self.topic.as_str()).await?;
                (topic_id, Offsets::new())
            }
            Err(error) => return Err(error.into()),
        };
        let ends = Offsets::from([(written.partition, written.offset.advance(1))]);
        self.reach(topic_id, &starts, &ends, deadline).await
    }

    async fn reach(
        &self,
        topic_id: TopicId,
        starts: &Offsets,
        ends: &Offsets,
        deadline: Instant,
    ) -> Result<(), TableError> {
        let reached = self.wait(|status| {
            status.topic_id == Some(topic_id)
                && has_reached(&status.starts, starts)
                && has_reached(&status.visible, ends)
        });
        timeout_at(deadline, reached).await.unwrap_or_else(|_| {
            let problem = self.status.borrow().problem.clone();
            let cause =
                problem.unwrap_or_else(|| "it is behind, or an open transaction hides records".to_owned());
            Err(TableError::TimedOut { topic: self.topic.clone(), cause })
        })
    }

    async fn wait(&self, holds: impl FnMut(&Status) -> bool) -> Result<(), TableError> {
        // The wait also ends with the task, and the read then returns the reason.
        drop(self.status.clone().wait_for(holds).await);
        self.read(|_| ())
    }

    fn read<T>(&self, take: impl FnOnce(&Records) -> T) -> Result<T, TableError> {
        let has_ended = self.status.has_changed().is_err();
        let status = self.status.borrow();
        match &status.failure {
            Some(failure) => Err(failure.clone()),
            None if has_ended => Err(TableError::Closed),
            None => Ok(take(&status.records.read())),
        }
    }
}

impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Table").field("topic", &self.topic).finish_non_exhaustive()
    }
}

/// Retries a lookup until the client's `request_timeout`.
async fn look_up_patiently(client: &Client, topic: &TopicName) -> Result<Bounds, ClientError> {
    let deadline = Instant::now() + client.config().request_timeout;
    let may_pass = |error: &ClientError| error.retriable() && error.code() != Some(ErrorCode::UnknownTopic);
    loop {
        match look_up(client, topic.as_str()).await {
            Err(error) if may_pass(&error) && Instant::now() < deadline => {
                tokio::time::sleep(CHECK_INTERVAL).await
            }
            outcome => return outcome,
        }
    }
}
