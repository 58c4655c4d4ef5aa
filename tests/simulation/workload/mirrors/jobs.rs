//! A queue whose jobs are delayed records. The source's worker accepts and rejects them until the takeover, and the
//! standby's does the rest.

use super::operator::{Operator, require, text};
use super::{LATE_COMMIT, PAUSE, Site, Sites};
use crate::checker::Value;
use crate::run_state::{Phase, Topic};
use crate::workload::api::{Api, call};
use crate::workload::read::View;
use crate::workload::transactions::drain::read_all;
use crate::workload::transactions::producer::write_to;
use crate::workload::{admin, connect, decode};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use thalweg_proto::v1::Outcome;
use thalweg_proto::{ApiError, v1};
use thalweg_types::queue::settings;
use tokio::time::sleep;

const QUEUE: &str = "moved";
const JOBS: Topic = Topic { name: "moved-jobs", partitions: 2, min_insync: 2 };
/// The longest delay of a job that becomes due during the run, in milliseconds.
const NEAR_MS: u64 = 15_000;
/// The delay of the others. No clock is that wrong.
const FAR_MS: u64 = 300 * 86_400_000;

/// Runs the source's producer and worker. Does not end.
pub async fn work_at_source(sites: Rc<Sites>) {
    let Site { run_state, bootstrap, .. } = &sites.source;
    let client = connect(bootstrap).await;
    while !admin::create(run_state, &client, JOBS, bootstrap.len().min(3) as i32).await {
        sleep(PAUSE).await;
    }
    let set =
        [(settings::LOCK_DURATION, "6s"), (settings::MAX_DELIVERIES, "100"), (settings::FIRST_PAUSE, "0")];
    while client.admin().configure_queue(QUEUE, set, &[]).await.is_err() {
        sleep(PAUSE).await;
    }
    tokio::join!(Rc::clone(run_state).producing(write(&sites)), settle_until_stopped(&sites));
    std::future::pending::<()>().await;
}

/// Goes on after the fence, which must refuse all further writes and cancellations.
async fn write(sites: &Sites) {
    let Site { run_state, bootstrap, .. } = &sites.source;
    let (api, mut dice) = (Api::new(bootstrap, 0), run_state.dice());
    let mut written = Vec::new();
    while run_state.phase() < Phase::Finish {
        sleep(dice.time(Duration::ZERO, 2 * PAUSE)).await;
        if !written.is_empty() && dice.chance(25) {
            cancel(sites, &api, written.swap_remove(dice.below(written.len() as u64) as usize)).await;
            continue;
        }
        let (value, is_far) = (run_state.value(), dice.chance(30));
        let due = v1::delay::Due::AfterMs(if is_far { FAR_MS } else { dice.between(1, NEAR_MS) });
        let request = v1::ProduceRequest {
            delay: Some(v1::Delay { due: Some(due), id: value.0.to_string(), replace: false }),
            ..write_to(JOBS.name, dice.below(JOBS.partitions.into()) as i32, &[value])
        };
        sites.events.borrow_mut().moved_jobs.jobs.entry(value).or_default().is_far = is_far;
        let response = call!(api, producer.produce(request));
        if response.is_ok_and(|response| response.results.iter().all(|result| result.error.is_none())) {
            sites.events.borrow_mut().moved_jobs.jobs.entry(value).or_default().must_exist = true;
            written.push(value);
        }
    }
}

async fn cancel(sites: &Sites, api: &Api, value: Value) {
    let request = v1::CancelDelayedRecordsRequest {
        topic: JOBS.name.to_owned(),
        ids: vec![value.0.to_string()],
        ..Default::default()
    };
    let response = call!(api, delays.cancel_delayed_records(request));
    let mut events = sites.events.borrow_mut();
    let job = events.moved_jobs.jobs.entry(value).or_default();
    // Also a call that finds nothing can be the broker's second attempt.
    job.must_exist = false;
    job.is_cancelled = response.is_ok_and(|counts| counts.cancelled > 0);
}

async fn settle_until_stopped(sites: &Sites) {
    let Site { run_state, bootstrap, .. } = &sites.source;
    let (api, mut dice) = (Api::new(bootstrap, 1), run_state.dice());
    while !sites.must_stop_worker.get() {
        sleep(dice.time(Duration::ZERO, 4 * PAUSE)).await;
        let Ok(Some((value, settlement))) = receive(&api).await else { continue };
        let is_rejected = dice.chance(25);
        {
            let mut events = sites.events.borrow_mut();
            let job = events.moved_jobs.jobs.entry(value).or_default();
            job.may_be_settled = true;
            job.is_rejected = is_rejected;
        }
        let outcome = if is_rejected { Outcome::Reject } else { Outcome::Accept };
        if settle(&api, settlement, outcome).await.is_ok() {
            sites.events.borrow_mut().moved_jobs.jobs.entry(value).or_default().is_settled = true;
        } else {
            sleep(LATE_COMMIT).await;
        }
    }
    sites.has_worker_stopped.set(true);
}

/// The next job, and its settlement without an outcome.
async fn receive(api: &Api) -> Result<Option<(Value, v1::Settlement)>, ApiError> {
    let request = v1::ReceiveRequest {
        group_id: QUEUE.to_owned(),
        topics: vec![JOBS.name.to_owned()],
        max_wait_ms: Some(500),
        ..Default::default()
    };
    let delivery = call!(api, queues.receive(request))?.deliveries.pop();
    Ok(delivery.map(|v1::Delivery { topic, partition, lock_id, records, .. }| {
        let settlement =
            v1::Settlement { topic, partition, offset: records[0].offset, lock_id, ..Default::default() };
        (decode(records[0].value.as_deref()), settlement)
    }))
}

async fn settle(api: &Api, settlement: v1::Settlement, outcome: Outcome) -> Result<(), String> {
    let settlements = vec![v1::Settlement { outcome: outcome.into(), ..settlement }];
    let request = v1::SettleRequest { group_id: QUEUE.to_owned(), settlements };
    let response = call!(api, queues.settle(request)).map_err(text)?;
    require(response.failures.is_empty(), "the lock has ended")
}

/// The records that wait for the topic, and those that are undeliverable.
async fn list_waiting(api: &Api) -> Result<(Vec<Value>, BTreeSet<Value>), String> {
    let mut request = v1::ListDelayedRecordsRequest { topic: JOBS.name.to_owned(), ..Default::default() };
    let (mut waiting, mut undeliverable) = (Vec::new(), BTreeSet::new());
    loop {
        let page = call!(api, delays.list_delayed_records(request.clone())).map_err(text)?;
        for listed in page.records {
            let value = decode(listed.record.unwrap_or_default().value.as_deref());
            if listed.undeliverable {
                undeliverable.insert(value);
            } else {
                waiting.push(value);
            }
        }
        if page.next_page_token.is_empty() {
            waiting.sort();
            return Ok((waiting, undeliverable));
        }
        request.page_token = page.next_page_token;
    }
}

impl Operator {
    /// Waits until the standby has the queue.
    pub async fn await_copied_queue(&self) {
        self.until("the copy of the queue", &self.standby, async |api| {
            let request = v1::DescribeQueueRequest { group_id: QUEUE.to_owned(), ..Default::default() };
            let queue = call!(api, queues.describe_queue(request)).map_err(text)?;
            require(!queue.partitions.is_empty(), "it has no topic")
        })
        .await;
    }

    /// The guide says to stop the workers before a switch and a failback.
    pub async fn stop_worker(&self) {
        self.sites.waits_for.replace("the source's worker".to_owned());
        self.sites.must_stop_worker.set(true);
        while !self.sites.has_worker_stopped.get() {
            sleep(PAUSE).await;
        }
    }

    /// Runs all jobs that are left at the standby, and completes the ledger.
    pub async fn finish_jobs(&self, has_failed_back: bool) {
        let events = &self.sites.events;
        let waiting = self.until("the last due job", &self.standby, async |api| {
            let (waiting, _) = list_waiting(api).await?;
            let jobs = &events.borrow().moved_jobs.jobs;
            require(waiting.iter().all(|value| jobs[value].is_far), "some still wait").map(|()| waiting)
        });
        let waiting = waiting.await;
        let mut in_topic = Vec::new();
        for index in 0..JOBS.partitions as i32 {
            read_all(&self.standby, (JOBS.name, &[]), index, View::Committed, &mut in_topic).await;
        }
        let run = self.run_jobs().await;
        self.until("the retry of dead jobs", &self.standby, async |api| {
            let request = v1::RetryDeadRecordsRequest { group_id: QUEUE.to_owned(), ..Default::default() };
            call!(api, queues.retry_dead_records(request)).map_err(text)
        })
        .await;
        let retried = self.run_jobs().await;
        let mut set_aside = BTreeSet::new();
        if has_failed_back {
            let equal = self.until("the failback of the delayed jobs", &self.source, async |api| {
                let (own, undeliverable) = list_waiting(api).await?;
                require(own == waiting, "the source has others").map(|()| undeliverable)
            });
            set_aside = equal.await;
        }
        let ledger = &mut events.borrow_mut().moved_jobs;
        ledger.in_topic = in_topic.into_iter().map(|(_, value)| value).collect();
        ledger.waiting = waiting;
        ledger.set_aside = set_aside;
        ledger.run = run;
        ledger.retried = retried;
        ledger.is_complete = true;
    }

    /// Accepts jobs at the standby until its queue has none, and returns them.
    async fn run_jobs(&self) -> BTreeSet<Value> {
        let api = &self.standby;
        let mut run = BTreeSet::new();
        loop {
            if let Ok(Some((value, settlement))) = receive(api).await {
                run.insert(value);
                // After a failure, the job comes again.
                let _ = settle(api, settlement, Outcome::Accept).await;
                continue;
            }
            let request = v1::DescribeQueueRequest { group_id: QUEUE.to_owned(), ..Default::default() };
            let described = call!(api, queues.describe_queue(request)).map(|queue| queue.partitions);
            let is_idle = |one: &v1::QueuePartition| {
                one.log_end_offset.is_some() && one.start_offset == one.log_end_offset
            };
            if described.as_ref().is_ok_and(|all| !all.is_empty() && all.iter().all(is_idle)) {
                return run;
            }
            self.sites.waits_for.replace(format!("the standby's queue: {described:?}"));
            sleep(PAUSE).await;
        }
    }
}
