//! The clients of a run with a mirror. Both clusters have the usual producers and readers all the time, so that
//! writes also arrive at topics that are read-only. One more client commits offsets at the source.

mod jobs;
mod operator;
mod repairs;

pub use jobs::work_at_source;
pub use operator::operate;
pub use repairs::change_source;

use super::api::{Api, call};
use super::produce;
use super::read::{View, read};
use super::transactions::{drain::high_watermark, producer::plain_write, write::write};
use crate::checker::{CopiedOffset, Mirror, Partition, Promise, SourceCommit};
use crate::run_state::{Phase, RunState, partitions};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use thalweg_proto::{ApiError, v1};
use tokio::task::spawn_local;
use tokio::time::sleep;

/// Number of client machines of each cluster.
pub const CLIENTS: usize = 2;
/// The group whose offsets the mirror copies.
const GROUP: &str = "mirrored";
const PAUSE: Duration = Duration::from_millis(250);
/// The pause after a commit without a response. That commit must not arrive after the next one.
const LATE_COMMIT: Duration = Duration::from_secs(8);

/// The role of a cluster at the start of the run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// It has the original topics.
    Source,
    /// It copies them.
    Standby,
}

/// One cluster, as its clients see it.
pub struct Site {
    /// The phase and the recorded events of its clients.
    pub run_state: Rc<RunState>,
    /// The brokers' addresses for clients.
    pub bootstrap: Vec<String>,
    /// The brokers' addresses for mirrors.
    pub kafka: Vec<String>,
}

/// Both clusters, and the state that their clients share with the run.
pub struct Sites {
    /// The cluster with [`Role::Source`].
    pub source: Site,
    /// The cluster with [`Role::Standby`].
    pub standby: Site,
    /// The recorded events that concern the mirror.
    pub events: RefCell<Mirror>,
    /// Set by the operator: whether to cut the links between the clusters or to mend them.
    pub disconnect: Cell<Option<bool>>,
    /// Whether the client that commits offsets still works.
    is_committing: Cell<bool>,
    /// Set by the operator.
    must_stop_worker: Cell<bool>,
    /// Whether the worker of the source's queue has settled its last job.
    has_worker_stopped: Cell<bool>,
    /// Whether the operator has asked for the failback.
    pub is_failing_back: Cell<bool>,
    /// The operator's current step, with its last error.
    pub waits_for: RefCell<String>,
}

impl Sites {
    /// Creates the state of a new run.
    pub fn new(source: Site, standby: Site) -> Sites {
        Sites {
            source,
            standby,
            events: RefCell::default(),
            disconnect: Cell::default(),
            is_committing: Cell::new(true),
            must_stop_worker: Cell::default(),
            has_worker_stopped: Cell::default(),
            is_failing_back: Cell::default(),
            waits_for: RefCell::default(),
        }
    }
}

/// Runs the clients of one machine. Does not end.
pub async fn work(sites: Rc<Sites>, role: Role, index: usize) {
    let site = if role == Role::Source { &sites.source } else { &sites.standby };
    let (run_state, bootstrap) = (|| Rc::clone(&site.run_state), || site.bootstrap.clone());
    spawn_local(produce(run_state(), bootstrap()));
    spawn_local(write(run_state(), bootstrap(), Vec::new(), index));
    spawn_local(read(run_state(), bootstrap(), if index == 1 { View::Plain } else { View::Committed }));
    site.run_state.reached(Phase::Faults).await;
    match role {
        Role::Source if index == 1 => run_state().producing(write_and_commit(&sites)).await,
        Role::Standby if index == 1 => watch_offsets(&sites).await,
        Role::Source | Role::Standby => {}
    }
    std::future::pending::<()>().await;
}

/// Writes records to the source, and commits the offset after each one.
async fn write_and_commit(sites: &Sites) {
    let Site { run_state, bootstrap, .. } = &sites.source;
    let (api, mut dice) = (Api::new(bootstrap, 0), run_state.dice());
    let all = Vec::from_iter(partitions());
    while run_state.phase() < Phase::Finish {
        sleep(dice.time(Duration::ZERO, PAUSE)).await;
        let (partition, topic, index) = *dice.pick(&all);
        let Ok(written) = write_one(run_state, &api, partition).await else { continue };
        let offset = written + 1;
        sites.events.borrow_mut().commits.push(SourceCommit { partition, offset, acked: None });
        let next =
            v1::OffsetToCommit { topic: topic.to_owned(), partition: index, offset, ..Default::default() };
        let request = v1::CommitOffsetsRequest {
            group_id: GROUP.to_owned(),
            offsets: vec![next],
            ..Default::default()
        };
        let committed = call!(api, service.commit_offsets(request));
        if !committed.is_ok_and(|response| response.results.iter().all(|result| result.error.is_none())) {
            sleep(LATE_COMMIT).await;
        } else if let Some(commit) = sites.events.borrow_mut().commits.last_mut() {
            commit.acked = Some(run_state.now());
        }
    }
    sites.is_committing.set(false);
}

/// Writes one record without a producer id, and returns its offset.
async fn write_one(run_state: &RunState, api: &Api, partition: Partition) -> Result<i64, ApiError> {
    let (value, promise) = (run_state.value(), Promise { durable: true, once_in_order: false });
    let send = run_state.history.borrow_mut().invoke(
        run_state.now(),
        run_state.process(),
        partition,
        value,
        promise,
    );
    let offset = call!(api, producer.produce(plain_write(partition, &[value])))?.positions[0].offset;
    run_state.history.borrow_mut().ok(send, run_state.now(), Some(offset));
    Ok(offset)
}

/// Reads the copied offsets at the standby, and after each one the high watermark of its partition.
async fn watch_offsets(sites: &Sites) {
    let Site { run_state, bootstrap, .. } = &sites.standby;
    let api = Api::new(bootstrap, 1);
    while run_state.phase() < Phase::Finish {
        sleep(PAUSE).await;
        let Ok(offsets) = api.offsets(GROUP, None).await else { continue };
        for (partition, topic, index) in partitions() {
            if let Some(&offset) = offsets.get(&partition)
                && let Ok(end) = high_watermark(&api, topic, index).await
            {
                let read = CopiedOffset { at: run_state.now(), partition, offset, end };
                sites.events.borrow_mut().copied_offsets.push(read);
            }
        }
    }
}
