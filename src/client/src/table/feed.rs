//! The task that keeps a table up to date. If its copy may be wrong, it loads a new one, which then replaces it.

use super::bounds::{Bounds, look_up};
use super::copy::{Records, TableCopy, differences};
use super::order::Order;
use super::progress::{Offsets, Outdated, Progress, has_reached};
use super::{TableChange, TableConfig, TableError};
use crate::consumer::Decoding;
use crate::reader::ReaderEvent;
use crate::{Client, ClientError, PartitionReader, ReadError, ReaderConfig, TopicChange};
use futures_util::future::{BoxFuture, OptionFuture};
use parking_lot::RwLock;
use std::convert::Infallible;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use thalweg_types::{ErrorCode, LeaderEpoch, TopicId, TopicName, TopicPartition};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior};

const LOOKUP_INTERVAL: Duration = Duration::from_secs(2);
/// The interval between two checks of the reader's health, and between two attempts of a lookup.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The most loads in a row that may miss tombstones, or leave keys undecided.
const MAX_FAILED_LOADS: u32 = 3;

/// The state that the application sees.
#[derive(Default)]
pub(super) struct Status {
    pub(super) records: Arc<RwLock<Records>>,
    /// The topic of the records. `None` until the first load has ended.
    pub(super) topic_id: Option<TopicId>,
    /// The offsets below which all changes are visible. A problem empties them.
    pub(super) visible: Offsets,
    /// The first offsets. The keys of all earlier records are gone.
    pub(super) starts: Offsets,
    pub(super) caught_up_at: Option<SystemTime>,
    pub(super) problem: Option<String>,
    pub(super) failure: Option<TableError>,
}

/// Why a pass has ended.
#[derive(Debug, thiserror::Error)]
enum Interruption {
    #[error(transparent)]
    Outdated(#[from] Outdated),
    #[error(transparent)]
    Failed(#[from] TableError),
}

/// A running lookup. It also returns the offsets from before its start.
type Lookup = BoxFuture<'static, (Result<Bounds, ClientError>, Offsets)>;

/// One pass over the topic.
struct Pass {
    copy: TableCopy,
    progress: Progress,
    reader: PartitionReader,
    is_served: bool,
    lookup: Option<Lookup>,
}

pub(super) struct Feed {
    client: Client,
    topic: TopicName,
    config: TableConfig,
    status: watch::Sender<Status>,
    failed_loads: u32,
}

impl Feed {
    pub(super) fn new(
        client: Client,
        topic: TopicName,
        config: TableConfig,
        status: watch::Sender<Status>,
    ) -> Feed {
        Feed { client, topic, config, status, failed_loads: 0 }
    }

    pub(super) async fn run(mut self, first: Bounds) {
        let Err(failure) = self.follow(first).await;
        if self.status.borrow().topic_id.is_some() {
            tracing::error!(topic = %self.topic, %failure, "a table has failed");
        }
        self.status.send_replace(Status { failure: Some(failure), ..Status::default() });
    }

    /// Makes one pass over the topic after the other.
    async fn follow(&mut self, mut bounds: Bounds) -> Result<Infallible, TableError> {
        loop {
            let reason = match self.read(bounds).await {
                Err(Interruption::Outdated(reason)) => reason,
                Err(Interruption::Failed(failure)) => return Err(failure),
            };
            self.failed_loads +=
                u32::from(matches!(reason, Outdated::MissedTombstones | Outdated::UnknownOrder(_)));
            if self.failed_loads > MAX_FAILED_LOADS {
                return Err(match reason {
                    Outdated::UnknownOrder(message) => TableError::UnknownOrder { message },
                    _ => TableError::SlowLoad { topic: self.topic.clone() },
                });
            }
            tracing::warn!(topic = %self.topic, %reason, "a table loads again");
            self.status.send_modify(|status| {
                status.problem = Some(format!("it loads again: {reason}"));
                status.visible.clear();
            });
            bounds = self.look_up_again().await?;
        }
    }

    async fn look_up_again(&self) -> Result<Bounds, ClientError> {
        let mut unknown_since = None;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let error = match look_up(&self.client, self.topic.as_str()).await {
                Err(error) if error.retriable() => error,
                outcome => return outcome,
            };
            if error.code() != Some(ErrorCode::UnknownTopic) {
                unknown_since = None;
            } else if unknown_since.get_or_insert_with(Instant::now).elapsed()
                > self.client.config().request_timeout
            {
                return Err(error);
            }
        }
    }

    /// Reads the topic from its beginning into a new copy, until that is outdated.
    async fn read(&mut self, first: Bounds) -> Result<Infallible, Interruption> {
        // The cache may still have a deleted topic.
        self.client.cache().forget_topic(self.topic.as_str());
        let mut pass = Pass {
            copy: TableCopy::new(self.topic.clone(), self.config.max_bytes, Order::new(&first)),
            progress: Progress::new(&first),
            reader: self.client.reader(ReaderConfig::default()).await.map_err(TableError::from)?,
            is_served: false,
            lookup: None,
        };
        for (partition, start) in &first.starts {
            let at = TopicPartition::new(self.topic.clone(), *partition);
            pass.reader.read_from(&at, Some(first.topic_id), *start, LeaderEpoch::NONE);
        }
        self.take_bounds(&mut pass, first, &Offsets::new()).await?;
        let mut checks = tokio::time::interval(CHECK_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            self.end_round(&mut pass).await?;
            tokio::select! {
                biased;
                _ = checks.tick() => self.check(&mut pass),
                Some((found, read)) = OptionFuture::from(pass.lookup.as_mut()) => {
                    pass.lookup = None;
                    match found {
                        Ok(bounds) => self.take_bounds(&mut pass, bounds, &read).await?,
                        // The reader reports a topic that stays unknown.
                        Err(error) if error.retriable() => self.note_problem(&mut pass, error.to_string()),
                        Err(error) => return Err(TableError::from(error).into()),
                    }
                }
                event = pass.reader.next_event() => self.take_event(&mut pass, event).await?,
            }
        }
    }

    /// Notes a failure of the reader, and starts a lookup if one is due.
    fn check(&self, pass: &mut Pass) {
        let failure = pass.reader.last_failure();
        let is_recovering =
            failure.is_none() && pass.progress.round.is_none() && self.status.borrow().problem.is_some();
        if let Some(failure) = failure {
            self.note_problem(pass, failure);
        }
        let is_recent = pass.progress.bounds.at.elapsed().is_ok_and(|age| age < LOOKUP_INTERVAL);
        if pass.lookup.is_some() || (is_recent && !is_recovering) {
            return;
        }
        if pass.progress.round.is_none() {
            pass.copy.begin_round(&pass.progress.offsets);
        }
        let client = self.client.clone();
        let topic = self.topic.clone();
        let read = pass.progress.offsets.clone();
        pass.lookup = Some(Box::pin(async move { (look_up(&client, topic.as_str()).await, read) }));
    }

    fn note_problem(&self, pass: &mut Pass, problem: String) {
        pass.progress.round = None;
        self.status.send_modify(|status| {
            if status.problem.replace(problem).is_none() {
                status.visible.clear();
                // Only a lookup from after the failure can show that the table has recovered.
                pass.lookup = None;
            }
        });
    }

    async fn take_bounds(&self, pass: &mut Pass, bounds: Bounds, read: &Offsets) -> Result<(), Interruption> {
        let has_deletions = !has_reached(&pass.progress.bounds.starts, &bounds.starts);
        pass.progress.note_bounds(bounds, read)?;
        let starts = &pass.progress.bounds.starts;
        let gone = if has_deletions { pass.copy.drop_before(starts) } else { Vec::new() };
        if pass.is_served {
            self.call(gone).await?;
            self.status.send_modify(|status| status.starts.clone_from(&pass.progress.bounds.starts));
        }
        Ok(())
    }

    async fn take_event(
        &self,
        pass: &mut Pass,
        event: Result<ReaderEvent, ReadError>,
    ) -> Result<(), Interruption> {
        let (partition, next, records) = match event {
            Ok(ReaderEvent::Chunk(chunk)) => {
                let partition = chunk.partition;
                let offset = chunk.first_wanted;
                let next = chunk.next_offset;
                let mut decoding = Decoding::new(chunk);
                let records: Result<Vec<_>, _> = std::iter::from_fn(|| decoding.next_record()).collect();
                let corrupt =
                    |source| ReadError::Corrupt { topic: self.topic.clone(), partition, offset, source };
                (partition, next, records.map_err(|source| TableError::Read(corrupt(source)))?)
            }
            Ok(ReaderEvent::Move(moved)) => (moved.at.partition, moved.to, Vec::new()),
            Ok(ReaderEvent::Reset(_)) => return Err(Outdated::Recreated.into()),
            Err(ReadError::OffsetOutOfRange { .. } | ReadError::Parted { .. }) => {
                return Err(Outdated::Truncated.into());
            }
            Err(error) => return Err(TableError::Read(error).into()),
        };
        if let Some(TopicChange::RecordsDeleted { at, next, .. }) = pass.reader.take_changes().pop() {
            return Err(TableError::RecordsLost { at, next }.into());
        }
        pass.progress.note_read(partition, next, records.len())?;
        let mut changes = Vec::new();
        pass.copy
            .apply(records, (pass.is_served && self.config.on_change.is_some()).then_some(&mut changes))?;
        if pass.is_served {
            self.call(changes).await?;
            pass.copy.order.check()?;
            self.status.send_modify(|status| status.visible.extend([(partition, next)]));
        }
        Ok(())
    }

    /// Serves a copy that has become complete.
    async fn end_round(&mut self, pass: &mut Pass) -> Result<(), Interruption> {
        if pass.progress.round.is_none() || pass.reader.last_failure().is_some() {
            return Ok(());
        }
        let Some(caught_up_at) = pass.progress.end_round() else { return Ok(()) };
        pass.copy.end_round();
        if !std::mem::replace(&mut pass.is_served, true) {
            pass.copy.order.note_loaded(&pass.copy.records.read(), &pass.progress.bounds.starts);
            pass.copy.order.check()?;
            let mut old = Arc::clone(&pass.copy.records);
            self.status.send_modify(|status| std::mem::swap(&mut status.records, &mut old));
            if self.config.on_change.is_some() {
                let changes = differences(&old.read(), &pass.copy.records.read());
                self.call(changes).await?;
            }
        }
        self.failed_loads = 0;
        self.status.send_modify(|status| {
            status.topic_id = Some(pass.progress.bounds.topic_id);
            status.visible.clone_from(&pass.progress.offsets);
            status.starts.clone_from(&pass.progress.bounds.starts);
            (status.caught_up_at, status.problem) = (Some(caught_up_at), None);
        });
        Ok(())
    }

    async fn call(&self, changes: Vec<TableChange>) -> Result<(), TableError> {
        let Some(on_change) = &self.config.on_change else { return Ok(()) };
        for change in changes {
            catch_unwind(AssertUnwindSafe(|| on_change(change)))
                .map_err(|_| TableError::CallbackPanicked { topic: self.topic.clone() })?;
            tokio::task::coop::consume_budget().await;
        }
        Ok(())
    }
}
