//! The loop of a worker: starts handlers, renews their locks, and sends their settlements. Handlers and locks outlive a
//! stream.

use super::link::Link;
use super::{Job, JobError, Worker};
use crate::proto::work_response::Event;
use crate::{ClientError, proto};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, OptionFuture};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use thalweg_core::queue::{MAX_PAUSE, MAX_REASON_BYTES};
use thalweg_core::{PartitionId, Retriable};
use thalweg_proto::ApiError;
use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::{Instant, sleep_until};
use tonic::Status;

/// The most settlements in one message. With long names and reasons, it stays below the broker's limit.
const MAX_SETTLEMENTS: usize = 1_000;
/// While this many messages with settlements have no answer, the worker collects its next settlements and credit.
/// Neighbouring records then share one settlement.
const MAX_UNANSWERED: usize = 2;

/// A locked record. The order puts the records of one lock together.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Locked {
    lock_id: u64,
    topic: Arc<str>,
    partition: i32,
    offset: i64,
}

struct Run<'a> {
    worker: &'a Worker,
    link: Option<Link>,
    /// The streams that have ended without a message, in a row.
    failures: u32,
    /// The credit that the present stream has not used.
    credit: usize,
    /// How many more jobs may begin.
    jobs_left: u64,
    tasks: JoinSet<Result<(), JobError>>,
    running: HashMap<Id, Locked>,
    /// The outcomes that are not sent yet. `None` accepts.
    finished: Vec<(Locked, Option<JobError>)>,
    /// The settlements that are not answered, by their id. A new stream sends them again.
    unanswered: BTreeMap<u64, Vec<proto::Settlement>>,
    last_settle_id: u64,
    /// The settlements up to this id were first sent on an earlier stream, where they may have worked.
    resent_upto: u64,
    renew_every: Duration,
    renew_at: Option<Instant>,
}

pub(super) async fn run<F>(
    worker: &Worker,
    stop: impl Future<Output = ()>,
    mut handler: impl FnMut(Job) -> F,
) -> Result<(), ClientError>
where
    F: Future<Output = Result<(), JobError>> + Send + 'static,
{
    let (tasks, running, finished, unanswered) = Default::default();
    let jobs_left = worker.config.max_jobs.unwrap_or(u64::MAX);
    let mut run = Run {
        worker,
        link: None,
        failures: 0,
        credit: 0,
        jobs_left,
        tasks,
        running,
        finished,
        unanswered,
        last_settle_id: 0,
        resent_upto: 0,
        renew_every: Duration::ZERO,
        renew_at: None,
    };
    let mut opening: Option<BoxFuture<'_, _>> = None;
    let (mut stop, mut give_up_at) = (std::pin::pin!(stop.fuse()), None);
    loop {
        run.send();
        let is_done = run.jobs_left == 0 && run.running.is_empty();
        let is_settled = run.finished.is_empty() && run.unanswered.is_empty();
        match &mut run.link {
            None if is_done && is_settled => return Ok(()),
            None => drop(opening.get_or_insert_with(|| Link::open(worker, run.failures).boxed())),
            Some(link) if is_done && is_settled => link.close(),
            Some(_) => {}
        }
        give_up_at = give_up_at.or(is_done.then(|| Instant::now() + worker.client.config().request_timeout));
        tokio::select! {
            biased;
            () = &mut stop, if run.jobs_left > 0 => run.jobs_left = 0,
            Some(()) = OptionFuture::from(run.renew_at.map(sleep_until)) => run.renew(),
            Some(ended) = run.tasks.join_next_with_id() => {
                // Handlers that end at the same time share a message.
                tokio::task::yield_now().await;
                run.finish(ended);
                while let Some(ended) = run.tasks.try_join_next_with_id() {
                    run.finish(ended);
                }
            }
            Some(event) = OptionFuture::from(run.link.as_mut().map(Link::next)) => run.receive(event, &mut handler)?,
            Some(opened) = OptionFuture::from(opening.as_mut()) => {
                opening = None;
                run.begin(opened?);
            }
            Some(()) = OptionFuture::from(give_up_at.map(sleep_until)) => {
                let lost = Status::deadline_exceeded("the last settlements got no answer, so their records may be delivered again");
                return if is_settled { Ok(()) } else { Err(lost.into()) };
            }
        }
    }
}

impl Run<'_> {
    /// Continues on a new stream.
    fn begin(&mut self, link: Link) {
        for (settle_id, settlements) in &self.unanswered {
            link.send(proto::WorkRequest {
                settle_id: *settle_id,
                settlements: settlements.clone(),
                ..Default::default()
            });
        }
        (self.link, self.credit, self.failures) = (Some(link), 0, self.failures.saturating_add(1));
        self.resent_upto = self.last_settle_id;
        self.renew();
    }

    fn receive<F>(
        &mut self,
        event: Result<Option<Event>, ClientError>,
        handler: &mut impl FnMut(Job) -> F,
    ) -> Result<(), ClientError>
    where
        F: Future<Output = Result<(), JobError>> + Send + 'static,
    {
        match event {
            Ok(Some(Event::Delivered(delivered))) => {
                delivered.deliveries.into_iter().for_each(|delivery| self.start(delivery, handler))
            }
            Ok(Some(Event::Settled(settled))) => self.answered(settled)?,
            Ok(Some(Event::Started(_))) => {}
            Err(error) if !error.retriable() => return Err(error),
            Err(error) if error.code() == Some(thalweg_core::ErrorCode::StorageError) => {
                tracing::warn!(%error, "records of a queue cannot be read; retrying");
                self.link = None;
            }
            Ok(None) | Err(_) => self.link = None,
        }
        self.failures = if self.link.is_some() { 0 } else { self.failures.max(1) };
        Ok(())
    }

    fn start<F>(&mut self, delivery: proto::Delivery, handler: &mut impl FnMut(Job) -> F)
    where
        F: Future<Output = Result<(), JobError>> + Send + 'static,
    {
        let proto::Delivery { topic, partition, records, lock_id, lock_ms, delivery_count, is_last_delivery } =
            delivery;
        let topic = Arc::<str>::from(topic);
        self.credit = self.credit.saturating_sub(records.len());
        // The queue's setting may change while older locks are held.
        let third = Duration::from_millis(lock_ms.into()) / 3;
        self.renew_every = if self.renew_at.is_none() { third } else { third.min(self.renew_every) };
        self.renew_at = self.renew_at.into_iter().chain([Instant::now() + third]).min();
        for record in records {
            let locked = Locked { lock_id, topic: Arc::clone(&topic), partition, offset: record.offset };
            let Some(left) = self.jobs_left.checked_sub(1) else {
                self.finished.push((locked, Some(JobError::not_begun())));
                continue;
            };
            self.jobs_left = left;
            let job = Job {
                topic: Arc::clone(&topic),
                partition: PartitionId(partition),
                record,
                delivery_count,
                is_last_delivery,
            };
            self.running.insert(self.tasks.spawn(handler(job)).id(), locked);
        }
    }

    fn finish(&mut self, ended: Result<(Id, Result<(), JobError>), JoinError>) {
        let (id, result) = ended.unwrap_or_else(|panic| (panic.id(), Err(JobError::failed(panic))));
        self.finished.extend(self.running.remove(&id).map(|locked| (locked, result.err())));
    }

    fn answered(
        &mut self,
        proto::WorkSettled { settle_id, failures, error }: proto::WorkSettled,
    ) -> Result<(), ClientError> {
        match error.as_ref().map(ApiError::from_proto) {
            Some(error) if error.retriable() == Retriable::No => return Err(error.into()),
            // Another broker may reach the coordinator.
            Some(_) => self.link = None,
            None if settle_id <= self.resent_upto => drop(self.unanswered.remove(&settle_id)),
            None => {
                let settlements = self.unanswered.remove(&settle_id).unwrap_or_default();
                for (one, error) in failures
                    .iter()
                    .filter_map(|failure| settlements.get(failure.index as usize).zip(failure.error.as_ref()))
                {
                    let (group, topic) = (&self.worker.config.group, &one.topic);
                    tracing::warn!(
                        group,
                        topic,
                        one.partition,
                        one.offset,
                        error = error.message,
                        "a record could not be settled"
                    );
                }
            }
        }
        Ok(())
    }

    /// Sends the new settlements, and credit for the free handlers.
    fn send(&mut self) {
        let Some(link) = self.link.as_ref().filter(|_| self.unanswered.len() < MAX_UNANSWERED) else {
            return;
        };
        let free = (self.worker.config.concurrency.saturating_sub(self.running.len()) as u64)
            .min(self.jobs_left) as usize;
        let mut credit = free.saturating_sub(self.credit);
        self.credit += credit;
        for some in ranges(std::mem::take(&mut self.finished)).chunks(MAX_SETTLEMENTS) {
            self.last_settle_id += 1;
            self.unanswered.insert(self.last_settle_id, some.to_vec());
            let credit = std::mem::take(&mut credit) as u32;
            link.send(proto::WorkRequest {
                credit,
                settle_id: self.last_settle_id,
                settlements: some.to_vec(),
                ..Default::default()
            });
        }
        if credit > 0 {
            link.send(proto::WorkRequest { credit: credit as u32, ..Default::default() });
        }
    }

    /// Renews the locks that have no settlement yet. The answers do not matter: a lost lock fails its settlement too.
    fn renew(&mut self) {
        let held = self.running.values().chain(self.finished.iter().map(|(locked, _)| locked));
        let renewal = JobError { outcome: proto::Outcome::Renew, ..JobError::failed("") };
        let renewals = ranges(held.map(|locked| (locked.clone(), Some(renewal.clone()))).collect());
        self.renew_at = (!renewals.is_empty()).then(|| Instant::now() + self.renew_every);
        for (link, some) in
            self.link.iter().flat_map(|link| renewals.chunks(MAX_SETTLEMENTS).map(move |some| (link, some)))
        {
            link.send(proto::WorkRequest { settlements: some.to_vec(), ..Default::default() });
        }
    }
}

/// One settlement for each run of neighbouring records with the same lock and outcome.
fn ranges(mut outcomes: Vec<(Locked, Option<JobError>)>) -> Vec<proto::Settlement> {
    outcomes.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
    let runs = outcomes.chunk_by(|(one, outcome), (next, next_outcome)| {
        (one.lock_id, &one.topic, one.partition, one.offset + 1, outcome)
            == (next.lock_id, &next.topic, next.partition, next.offset, next_outcome)
    });
    Vec::from_iter(runs.map(|run| {
        let (first, error) = &run[0];
        proto::Settlement {
            topic: first.topic.to_string(),
            partition: first.partition,
            offset: first.offset,
            last_offset: Some(first.offset + run.len() as i64 - 1),
            lock_id: first.lock_id,
            outcome: error.as_ref().map_or(proto::Outcome::Accept, |error| error.outcome) as i32,
            duration_ms: error
                .as_ref()
                .and_then(|error| error.pause)
                .map(|pause| pause.min(MAX_PAUSE).as_millis() as u32),
            reason: error.iter().flat_map(|error| error.reason.chars()).take(MAX_REASON_BYTES).collect(),
        }
    }))
}
