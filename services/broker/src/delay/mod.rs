//! Delayed records (ADR 52). The leader of each partition of `__delayed` serves that shard.
//!
//! ```text
//!   write ──► any broker: the topic's checks ──► shard: store ──due──► shard: delivery ──► the partition's leader
//!   list, count, cancel ──► any broker ──► all shards
//! ```

pub mod calls;
mod deliver;
pub mod inspect;
mod route;
mod shard;
pub mod store;

pub use deliver::{append_due, watch};

use crate::transaction::Transactions;
use shard::LedShard;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use thalweg_core::ErrorCode;
use thalweg_core::metadata::features::DELAYS_LEVEL;
use thalweg_core::metadata::shards::DELAYED_TOPIC;
use thalweg_partition::Engine;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::Supervisor;

/// The delayed records on one broker.
pub struct Delays {
    engine: Arc<Engine>,
    transactions: Arc<Transactions>,
    /// Runs the deliveries of each shard.
    supervisor: Supervisor,
    /// The shards that this broker leads.
    shards: Mutex<BTreeMap<i32, Arc<LedShard>>>,
    /// The records that its shards have delivered.
    pub delivered: AtomicU64,
    /// The records that were cancelled in its shards.
    pub cancelled: AtomicU64,
}

impl Delays {
    /// Starts no task.
    pub fn new(transactions: &Arc<Transactions>, supervisor: &Supervisor) -> Delays {
        Delays {
            engine: Arc::clone(&transactions.engine),
            transactions: Arc::clone(transactions),
            supervisor: supervisor.clone(),
            shards: Mutex::default(),
            delivered: AtomicU64::new(0),
            cancelled: AtomicU64::new(0),
        }
    }

    /// The counts of the shards that this broker leads, at most about a second old.
    pub fn recent_counts(&self) -> Vec<v1::TopicDelays> {
        inspect::sum(self.shards().values().flat_map(|shard| shard.counts.load().to_vec()))
    }

    /// A shard that this broker leads. The first call in a leader epoch starts its deliveries.
    ///
    /// Errors: `NOT_LEADER`, `LEADER_NOT_AVAILABLE`, `STORAGE_ERROR`.
    fn shard(self: &Arc<Self>, number: i32) -> Result<Arc<LedShard>, ApiError> {
        let partition = self.engine.led_here(DELAYED_TOPIC, number).map_err(route::of_shard)?;
        let mut shards = self.shards();
        if let Some(shard) = shards.get(&number).filter(|shard| shard.serves(&partition)) {
            return Ok(Arc::clone(shard));
        }
        let shard = Arc::new(LedShard::new(Arc::clone(&self.engine), partition)?);
        shards.insert(number, Arc::clone(&shard));
        let (delays, led) = (Arc::clone(self), Arc::clone(&shard));
        self.supervisor.spawn(format!("delay-shard-{number}"), async move {
            deliver::run(&delays, &led).await;
            // During a shutdown the shard stays, so that its last calls share one state.
            delays.shards().retain(|_, shard| shard.role().is_ok());
        });
        Ok(shard)
    }

    fn shards(&self) -> MutexGuard<'_, BTreeMap<i32, Arc<LedShard>>> {
        // The map is valid after each step.
        self.shards.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Checks that all brokers know delays and conditions. An older one would ignore them.
pub fn check_level(engine: &Engine) -> Result<(), ApiError> {
    let level = engine.metadata.image().feature_level();
    if level >= DELAYS_LEVEL {
        return Ok(());
    }
    let message = format!(
        "delayed records and conditional writes need feature level {DELAYS_LEVEL}, and the cluster is at level {level}; when \
         every process is new enough, raise it: thalweg cluster features upgrade"
    );
    Err(ApiError::new(ErrorCode::IncompatibleFeatureLevel, message))
}
