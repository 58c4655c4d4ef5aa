//! The loop of a worker: hands out jobs, renews their locks, and sends their settlements. Jobs and locks
//! outlive a stream.

use super::held::{Ended, HeldJobs, TIMED_OUT};
use super::link::Link;
use super::session::Application;
use super::settlements::{Finished, Locked, ranges, renewals};
use super::{Job, JobError, JobId, Worker, WorkerEvent, WorkerNotice};
use crate::ClientError;
use crate::proto::work_response::Event;
use crate::proto::{self, Settlement};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, OptionFuture};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_types::queue::MAX_PAUSE;
use thalweg_types::{ErrorCode, PartitionId, Retriable};
use tokio::time::{Instant, sleep_until};
use tonic::Status;

/// The most settlements in one message. With long names and reasons, it stays below the broker's limit.
const MAX_SETTLEMENTS: usize = 1_000;
/// While this many messages with settlements have no answer, the worker collects its next settlements and
/// credit. Neighbouring records then share one settlement.
const MAX_UNANSWERED: usize = 2;
/// The shortest time between two renewals. A record can arrive with almost nothing left of its lock.
const MIN_RENEWAL_INTERVAL: Duration = Duration::from_millis(100);

struct Run<'a> {
    worker: &'a Worker,
    application: &'a mut Application,
    link: Option<Link>,
    /// The streams that have ended without a message, in a row.
    failures: u32,
    /// The credit that the present stream has not used.
    credit: usize,
    /// How many more jobs may begin.
    jobs_left: u64,
    held: HeldJobs,
    /// The outcomes that are not sent yet.
    finished: Vec<Finished>,
    /// The settlements that are not answered, by their id. A new stream sends them again.
    unanswered: BTreeMap<u64, Vec<Settlement>>,
    /// The renewals that are not answered, by their id. The broker answers them or the stream ends.
    renewing: BTreeMap<u64, Vec<Settlement>>,
    last_settle_id: u64,
    /// The settlements up to this id were first sent on an earlier stream, where they may have worked.
    resent_upto: u64,
    renew_every: Duration,
    renew_at: Option<Instant>,
}

pub(super) async fn run(worker: &Worker, application: &mut Application) -> Result<(), ClientError> {
    let mut stop = std::pin::pin!(application.stop.clone().cancelled_owned());
    let mut run = Run::new(worker, application);
    let mut opening: Option<BoxFuture<'_, _>> = None;
    let mut give_up_at = None;
    loop {
        run.send();
        let is_done = run.jobs_left == 0 && run.held.count() == 0;
        let is_settled = run.finished.is_empty() && run.unanswered.is_empty();
        match &mut run.link {
            None if is_done && is_settled => return Ok(()),
            None => drop(opening.get_or_insert_with(|| Link::open(worker, run.failures).boxed())),
            Some(link) if is_done && is_settled => link.close(),
            Some(_) => {}
        }
        give_up_at = give_up_at.or(is_done.then(|| Instant::now() + worker.client.config().request_timeout));
        let next_deadline = run.held.next_deadline();
        tokio::select! {
            biased;
            () = &mut stop, if run.jobs_left > 0 => run.jobs_left = 0,
            Some(()) = OptionFuture::from(next_deadline.map(sleep_until)) => run.time_out(),
            Some(()) = OptionFuture::from(run.renew_at.map(sleep_until)) => run.renew(),
            Some(ended) = run.application.outcomes.recv() => {
                // Jobs that end at the same time share a message.
                tokio::task::yield_now().await;
                run.finish(ended);
            }
            Some(event) = OptionFuture::from(run.link.as_mut().map(Link::next)) => run.receive(event)?,
            Some(opened) = OptionFuture::from(opening.as_mut()) => {
                opening = None;
                run.begin(opened?);
            }
            Some(()) = OptionFuture::from(give_up_at.map(sleep_until)) => {
                let message = "the last settlements got no answer, so their records may be delivered again";
                return if is_settled { Ok(()) } else { Err(Status::deadline_exceeded(message).into()) };
            }
        }
    }
}

impl<'a> Run<'a> {
    fn new(worker: &'a Worker, application: &'a mut Application) -> Run<'a> {
        Run {
            worker,
            application,
            link: None,
            failures: 0,
            credit: 0,
            jobs_left: worker.config.max_jobs.unwrap_or(u64::MAX),
            held: HeldJobs::default(),
            finished: Vec::new(),
            unanswered: BTreeMap::new(),
            renewing: BTreeMap::new(),
            last_settle_id: 0,
            resent_upto: 0,
            renew_every: Duration::ZERO,
            renew_at: None,
        }
    }

    /// Continues on a new stream.
    fn begin(&mut self, link: Link) {
        for (settle_id, settlements) in &self.unanswered {
            link.send(*settle_id, settlements, 0);
        }
        self.link = Some(link);
        self.credit = 0;
        self.failures = self.failures.saturating_add(1);
        self.resent_upto = self.last_settle_id;
        self.renewing.clear();
        self.renew();
    }

    fn receive(&mut self, event: Result<Option<Event>, ClientError>) -> Result<(), ClientError> {
        match event {
            Ok(Some(Event::Delivered(delivered))) => {
                for delivery in delivered.deliveries {
                    self.start(delivery);
                }
            }
            Ok(Some(Event::Settled(settled))) => self.answered(settled)?,
            Ok(Some(Event::Started(_))) => {}
            Err(error) if !error.retriable() => return Err(error),
            Err(error) if error.code() == Some(ErrorCode::StorageError) => {
                self.worker.notify(WorkerNotice::Unreadable(error));
                self.link = None;
            }
            Ok(None) | Err(_) => self.link = None,
        }
        self.failures = if self.link.is_some() { 0 } else { self.failures.max(1) };
        Ok(())
    }

    fn start(&mut self, delivery: proto::Delivery) {
        let now = Instant::now();
        let topic = Arc::<str>::from(delivery.topic);
        let deadline = delivery.timeout_ms.map(|ms| now + Duration::from_millis(ms.into()));
        self.credit = self.credit.saturating_sub(delivery.records.len());
        // The queue's setting may change while older locks are held.
        let third = (Duration::from_millis(delivery.lock_ms.into()) / 3).max(MIN_RENEWAL_INTERVAL);
        self.renew_every = if self.renew_at.is_none() { third } else { third.min(self.renew_every) };
        self.renew_at = self.renew_at.into_iter().chain([now + third]).min();
        for record in delivery.records {
            let job = Job {
                topic: Arc::clone(&topic),
                partition: PartitionId(delivery.partition),
                record,
                delivery_count: delivery.delivery_count,
                is_last_delivery: delivery.is_last_delivery,
            };
            let locked = Locked { lock_id: delivery.lock_id, at: job.position() };
            if self.jobs_left == 0 {
                self.finished.push((locked, Err(JobError::not_begun())));
            } else {
                self.jobs_left -= 1;
                if let Some(id) = self.held.add(&job, locked, deadline) {
                    self.application.give(id, job);
                }
            }
        }
    }

    /// Takes this outcome, and all others that have arrived.
    fn finish(&mut self, first: (JobId, Ended)) {
        let others = std::iter::from_fn(|| self.application.outcomes.try_recv().ok());
        for (id, ended) in std::iter::once(first).chain(others) {
            let Some((locked, result)) = self.held.end(id, ended) else { continue };
            if result.as_ref().is_err_and(|error| error.pause > Some(MAX_PAUSE)) {
                self.worker.notify(WorkerNotice::PauseShortened(locked.at.clone()));
            }
            self.finished.push((locked, result));
        }
    }

    /// Reports the overdue jobs. Each is released when the application has ended it.
    fn time_out(&mut self) {
        for (id, job) in self.held.time_out(Instant::now()) {
            self.application.tell(WorkerEvent::TimedOut(id));
            self.worker.notify(WorkerNotice::TimedOut(job));
        }
    }

    fn answered(&mut self, answer: proto::WorkSettled) -> Result<(), ClientError> {
        if let Some(error) = &answer.error {
            return self.message_failed(ApiError::from_proto(error));
        }
        if let Some(sent) = self.renewing.remove(&answer.settle_id) {
            let lost = failures(&answer, &sent).filter(|(_, error)| error.code == ErrorCode::LockLost);
            self.renewals_failed(lost.map(|(renewal, _)| renewal));
        } else if let Some(sent) = self.unanswered.remove(&answer.settle_id) {
            let may_have_worked = answer.settle_id <= self.resent_upto;
            for (settlement, error) in failures(&answer, &sent) {
                let is_expected = may_have_worked || settlement.reason == TIMED_OUT;
                if !is_expected || error.code != ErrorCode::LockLost {
                    self.settlement_failed(settlement, &error);
                }
            }
        }
        Ok(())
    }

    /// Handles an error that concerns all settlements of a message.
    fn message_failed(&mut self, error: ApiError) -> Result<(), ClientError> {
        if error.retriable() == Retriable::No {
            return Err(error.into());
        }
        // Another broker may reach the coordinator.
        self.link = None;
        Ok(())
    }

    fn settlement_failed(&self, settlement: &Settlement, error: &ApiError) {
        for locked in Locked::all_of(settlement) {
            self.worker.notify(WorkerNotice::NotSettled(locked.at, error.clone().into()));
        }
    }

    /// Gives up the jobs whose locks are lost. The renewal of a range also fails if only one of its records
    /// is lost, or was settled meanwhile. So these records are renewed again, one by one.
    fn renewals_failed<'s>(&mut self, failed: impl Iterator<Item = &'s Settlement>) {
        let mut lost = BTreeSet::new();
        let mut singles = Vec::new();
        for renewal in failed {
            if renewal.last_offset == Some(renewal.offset) {
                lost.extend(Locked::all_of(renewal));
            } else {
                singles.extend(Locked::all_of(renewal).flat_map(|locked| renewals([locked])));
            }
        }
        self.send_renewals(&singles);
        for (id, job) in self.held.lose(&lost) {
            self.application.tell(WorkerEvent::LockLost(id));
            self.worker.notify(WorkerNotice::LockLost(job));
        }
    }

    /// Sends the new settlements, and credit for further jobs.
    fn send(&mut self) {
        let Some(link) = self.link.as_ref().filter(|_| self.unanswered.len() < MAX_UNANSWERED) else {
            return;
        };
        let idle = self.worker.config.concurrency.saturating_sub(self.held.count());
        let free = (idle as u64).min(self.jobs_left) as usize;
        let mut credit = free.saturating_sub(self.credit);
        self.credit += credit;
        for some in ranges(std::mem::take(&mut self.finished)).chunks(MAX_SETTLEMENTS) {
            self.last_settle_id += 1;
            self.unanswered.insert(self.last_settle_id, some.to_vec());
            link.send(self.last_settle_id, some, std::mem::take(&mut credit));
        }
        if credit > 0 {
            link.send(0, &[], credit);
        }
    }

    /// Renews the locks that have no settlement yet.
    fn renew(&mut self) {
        let held = self.held.locks().chain(self.finished.iter().map(|(locked, _)| locked));
        let renewals = renewals(held.cloned());
        let late_by = self.renew_at.take().map_or(Duration::ZERO, |due| due.elapsed());
        if renewals.is_empty() {
            return;
        }
        if late_by > 2 * self.renew_every {
            self.worker.notify(WorkerNotice::Stalled(late_by));
        }
        self.renew_at = Some(Instant::now() + self.renew_every);
        self.send_renewals(&renewals);
    }

    fn send_renewals(&mut self, renewals: &[Settlement]) {
        let Some(link) = &self.link else { return };
        for some in renewals.chunks(MAX_SETTLEMENTS) {
            self.last_settle_id += 1;
            self.renewing.insert(self.last_settle_id, some.to_vec());
            link.send(self.last_settle_id, some, 0);
        }
    }
}

/// The settlements of a message that have failed, with their errors.
fn failures<'a>(
    answer: &'a proto::WorkSettled,
    sent: &'a [Settlement],
) -> impl Iterator<Item = (&'a Settlement, ApiError)> {
    answer.failures.iter().filter_map(|failure| {
        sent.get(failure.index as usize).zip(failure.error.as_ref().map(ApiError::from_proto))
    })
}
