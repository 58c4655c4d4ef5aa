//! The cluster's feature level: which levels each process supports, and how the level is raised.
//!
//! ```text
//!   registration         ─▶ refused if the process does not support the level in force
//!   heartbeat, RaftHello ─▶ stores the levels that the process supports; a new leader soon has all of them
//!   upgrade              ─▶ once every process supports the level: propose the command that raises it
//! ```

use crate::peers::Peers;
use crate::process_kind::{Brokers, Coordinators};
use crate::quorum::Quorum;
use crate::service::Voters;
use crate::session_tracker::SessionTracker;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use thalweg_core::metadata::features::{check_upgrade, finalize};
use thalweg_core::metadata::image::FEATURE_LEVEL;
use thalweg_core::metadata::{FeatureLevels, MetadataImage};
use thalweg_core::{ErrorCode, NodeId};
use thalweg_proto::ApiError;
use thalweg_proto::v1;
use tokio::sync::{RwLock, RwLockReadGuard};
use tokio::time::{Instant, sleep};

/// How long an upgrade waits for heartbeats of processes that are not fenced. A new leader has not received
/// any at first, and heartbeats come every one or two seconds.
const HEARTBEAT_WAIT: Duration = Duration::from_secs(4);
/// How often the processes are checked while waiting.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum number of processes that an error message names.
const MAX_NAMED: usize = 20;

/// Checks and raises the feature level. Runs on the leader.
pub struct Features {
    quorum: Quorum,
    peers: Arc<Peers>,
    voters: Voters,
    brokers: SessionTracker<Brokers>,
    coordinators: SessionTracker<Coordinators>,
    /// Registrations hold the read lock from the check of the level until the command is committed. An
    /// upgrade holds the write lock. Otherwise a process could be checked against the old level and
    /// registered under the new one.
    admitting: RwLock<()>,
}

/// A process and the levels that it supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Support {
    kind: v1::ProcessKind,
    id: u64,
    levels: Option<FeatureLevels>,
    fenced: bool,
}

impl Features {
    /// The supported levels come from `peers`, `brokers` and `coordinators`.
    pub fn new(
        quorum: Quorum,
        peers: Arc<Peers>,
        voters: Voters,
        brokers: SessionTracker<Brokers>,
        coordinators: SessionTracker<Coordinators>,
    ) -> Features {
        Features { quorum, peers, voters, brokers, coordinators, admitting: RwLock::default() }
    }

    /// Checks that a process that wants to register supports the level in force. Hold the returned guard
    /// until the registration is committed.
    ///
    /// Errors: `INCOMPATIBLE_FEATURE_LEVEL`.
    pub async fn admit(&self, who: &str, levels: FeatureLevels) -> Result<RwLockReadGuard<'_, ()>, ApiError> {
        let held = self.admitting.read().await;
        let level = self.quorum.published().image().feature_level();
        levels.admit(who, level).map_err(|refusal| {
            tracing::warn!(who, level, supports = %levels, "registration refused: incompatible feature level");
            ApiError::from(refusal)
        })?;
        Ok(held)
    }

    /// The level in force, and the levels that each process supports.
    pub async fn describe(
        &self,
        _: v1::DescribeFeaturesRequest,
    ) -> Result<v1::DescribeFeaturesResponse, ApiError> {
        let image = self.quorum.current_image().await?;
        Ok(v1::DescribeFeaturesResponse {
            level: image.feature_level().into(),
            newest_level: FEATURE_LEVEL.into(),
            processes: self.processes(&image).map(Support::to_proto).collect(),
            metadata_version: image.version().get(),
        })
    }

    /// Raises the level. Continues if the caller disconnects.
    ///
    /// Errors: `INCOMPATIBLE_FEATURE_LEVEL`, with the processes that do not support the level.
    pub async fn upgrade(
        self: &Arc<Self>,
        request: v1::UpgradeFeaturesRequest,
    ) -> Result<v1::UpgradeFeaturesResponse, ApiError> {
        let this = Arc::clone(self);
        // If the call were cancelled, the lock would be released while the command may still be committed.
        let raised = tokio::spawn(async move { this.raise(request).await });
        raised.await.map_err(|error| ApiError::new(ErrorCode::ShuttingDown, error.to_string()))?
    }

    async fn raise(
        &self,
        request: v1::UpgradeFeaturesRequest,
    ) -> Result<v1::UpgradeFeaturesResponse, ApiError> {
        let level = match request.level {
            0 => FEATURE_LEVEL,
            // A number that does not fit is higher than any level that this version knows.
            level => u16::try_from(level).unwrap_or(u16::MAX),
        };
        let _no_registration = self.admitting.write().await;
        let _no_voter_change = self.voters.lock_changes().await?;
        let deadline = Instant::now() + HEARTBEAT_WAIT;
        loop {
            let image = self.quorum.current_image().await?;
            let previous = image.feature_level();
            check_upgrade(previous, level)?;
            let blockers = find_blockers(self.processes(&image), level);
            if blockers.is_empty() || previous == level {
                let answer = v1::UpgradeFeaturesResponse {
                    level: level.into(),
                    previous_level: previous.into(),
                    metadata_version: 0,
                };
                if request.validate_only || previous == level {
                    return Ok(answer);
                }
                let (version, _) = self.quorum.propose(&finalize(&image, level)).await?;
                tracing::info!(from = previous, to = level, "feature level raised");
                return Ok(v1::UpgradeFeaturesResponse { metadata_version: version.get(), ..answer });
            }
            let may_be_heard =
                blockers.iter().all(|(support, _)| support.levels.is_none() && !support.fenced);
            if !may_be_heard || Instant::now() >= deadline {
                return Err(blockers_error(level, &blockers));
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    fn processes(&self, image: &MetadataImage) -> impl Iterator<Item = Support> {
        let members: Vec<NodeId> = {
            let status = self.quorum.status();
            let status = status.borrow();
            let mut members = [status.voters.clone(), status.learners.clone()].concat();
            members.sort_unstable();
            members.dedup();
            members
        };
        let controllers = members.into_iter().map(|id| Support {
            kind: v1::ProcessKind::Controller,
            id: id.get(),
            levels: self.peers.levels(id),
            fenced: false,
        });
        // Ids are never negative.
        let number = |id: i32| u64::try_from(id).unwrap_or_default();
        let brokers = image.brokers().map(|one| Support {
            kind: v1::ProcessKind::Broker,
            id: number(one.id.get()),
            levels: self.brokers.levels((one.id, one.epoch)),
            fenced: one.fenced,
        });
        let coordinators = image.coordinators().map(|one| Support {
            kind: v1::ProcessKind::Coordinator,
            id: number(one.id.get()),
            levels: self.coordinators.levels((one.id, one.epoch)),
            fenced: one.fenced,
        });
        controllers.chain(brokers).chain(coordinators).collect::<Vec<_>>().into_iter()
    }
}

/// The processes that prevent raising the level to `level`, with the reason.
fn find_blockers(processes: impl Iterator<Item = Support>, level: u16) -> Vec<(Support, String)> {
    let why = |support: &Support| match support.levels {
        Some(levels) if levels.contain(level) => None,
        // It has no shards, and it cannot register again if it is too old.
        _ if support.fenced && support.kind == v1::ProcessKind::Coordinator => None,
        Some(levels) => Some(format!("{support} supports {levels}")),
        None if support.fenced => Some(format!("{support} is away: start it, or unregister it")),
        None => Some(format!("{support} was not heard")),
    };
    processes.filter_map(|support| Some((support, why(&support)?))).collect()
}

fn blockers_error(level: u16, blockers: &[(Support, String)]) -> ApiError {
    let mut named: Vec<String> = blockers.iter().take(MAX_NAMED).map(|(_, why)| why.clone()).collect();
    if blockers.len() > MAX_NAMED {
        named.push(format!("and {} more", blockers.len() - MAX_NAMED));
    }
    let message = format!(
        "feature level {level} needs a newer version of every process first: {}; thalweg cluster features shows them all",
        named.join(", ")
    );
    ApiError::new(ErrorCode::IncompatibleFeatureLevel, message).with_field("level")
}

/// The feature level of a new cluster: the highest that all voters support that have connected so far. A
/// voter that connects later is refused if it does not support the level.
pub fn founding_level(heard: impl Iterator<Item = FeatureLevels>) -> u16 {
    heard.map(|levels| levels.max).fold(FEATURE_LEVEL, u16::min)
}

impl Support {
    fn to_proto(self) -> v1::FeatureSupport {
        let (min, max) = self.levels.map_or((0, 0), |levels| (levels.min, levels.max));
        v1::FeatureSupport {
            kind: self.kind.into(),
            id: self.id,
            known: self.levels.is_some(),
            min_level: min.into(),
            max_level: max.into(),
            fenced: self.fenced,
        }
    }
}

impl fmt::Display for Support {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            v1::ProcessKind::Controller => "controller",
            v1::ProcessKind::Broker => "broker",
            v1::ProcessKind::Coordinator => "coordinator",
            v1::ProcessKind::Unspecified => "process",
        };
        write!(f, "{kind} {}", self.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_incompatible_processes_block_an_upgrade() {
        let old = Some(FeatureLevels::NOT_REPORTED);
        let new = Some(FeatureLevels { min: 1, max: 2 });
        let (controller, broker, coordinator) =
            (v1::ProcessKind::Controller, v1::ProcessKind::Broker, v1::ProcessKind::Coordinator);
        for (kind, levels, fenced, expected) in [
            (controller, new, false, None),
            (controller, old, false, Some("controller 7 supports level 1")),
            (controller, None, false, Some("controller 7 was not heard")),
            (broker, new, true, None),
            (broker, old, false, Some("broker 7 supports level 1")),
            (broker, None, true, Some("broker 7 is away: start it, or unregister it")),
            (broker, None, false, Some("broker 7 was not heard")),
            (coordinator, old, false, Some("coordinator 7 supports level 1")),
            (coordinator, old, true, None),
            (coordinator, None, true, None),
        ] {
            let support = Support { kind, id: 7, levels, fenced };
            let found = find_blockers([support].into_iter(), 2).pop().map(|(_, why)| why);
            assert_eq!(found.as_deref(), expected, "{support:?}");
        }
        let many = (0..30).map(|id| Support { kind: broker, id, levels: old, fenced: false });
        let error = blockers_error(2, &find_blockers(many, 2));
        assert_eq!(error.code, ErrorCode::IncompatibleFeatureLevel);
        assert!(error.message.contains("broker 19 supports level 1, and 10 more;"), "{}", error.message);
    }

    #[test]
    fn a_cluster_is_founded_at_the_highest_level_that_all_voters_support() {
        assert_eq!(founding_level(std::iter::empty()), FEATURE_LEVEL);
        assert_eq!(founding_level([FeatureLevels::SUPPORTED, FeatureLevels::NOT_REPORTED].into_iter()), 1);
        assert_eq!(
            founding_level([FeatureLevels { min: 1, max: FEATURE_LEVEL + 1 }].into_iter()),
            FEATURE_LEVEL
        );
    }
}
