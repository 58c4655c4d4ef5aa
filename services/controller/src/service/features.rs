//! The cluster's feature level: which levels each process supports, and how the level is raised.
//!
//! ```text
//!   registration         ─▶ refused if the process does not support the level in force
//!   heartbeat, RaftHello ─▶ stores the levels that the process supports; a new leader soon has all of them
//!   upgrade              ─▶ once every process supports the level: propose the command that raises it
//!   a new leader         ─▶ raises the level to MIN_SERVING_LEVEL once every running process supports it
//! ```

use crate::peers::Peers;
use crate::process_kind::{Brokers, Coordinators};
use crate::quorum::Quorum;
use crate::service::Voters;
use crate::session_tracker::SessionTracker;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::features::{check_upgrade, finalize};
use thalweg_proto::{ApiError, v1};
use thalweg_types::feature_level::{FEATURE_LEVEL, FeatureLevels, MIN_SERVING_LEVEL};
use thalweg_types::{ErrorCode, NodeId};
use tokio::sync::{RwLock, RwLockReadGuard};
use tokio::time::{Instant, sleep};

/// How long an upgrade waits for heartbeats of processes that are not fenced. A new leader has not received
/// any at first, and heartbeats come every one or two seconds.
const HEARTBEAT_WAIT: Duration = Duration::from_secs(4);
/// How often the processes are checked while waiting.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Pause between two attempts of the automatic raise.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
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

    /// Raises a lower level to [`MIN_SERVING_LEVEL`], as soon as every running process supports it.
    ///
    /// A process that is down does not block this raise. It may never return, or its successor may be waiting for
    /// the level. If it returns with a version that is too old, it is refused.
    pub async fn raise_to_serving_level(&self) {
        let all_heard_at = Instant::now() + HEARTBEAT_WAIT;
        let mut logged = None;
        loop {
            let image = self.quorum.published().image();
            let level = image.feature_level();
            if level >= MIN_SERVING_LEVEL {
                return;
            }
            let has_waited = Instant::now() >= all_heard_at;
            let blocker = self.processes(&image).find(|one| one.blocks_automatic_raise(level, has_waited));
            let reason = match blocker {
                Some(Support { levels: None, .. }) => None,
                Some(old) => Some(format!("{old} is too old; upgrade it to 0.11 first, or stop it")),
                None => match self.quorum.propose(&finalize(&image, MIN_SERVING_LEVEL)).await {
                    Ok(_) => {
                        tracing::info!(from = level, to = MIN_SERVING_LEVEL, "feature level raised");
                        return;
                    }
                    Err(error) => Some(error.to_string()),
                },
            };
            if let Some(reason) = reason.filter(|reason| logged.as_ref() != Some(reason)) {
                tracing::warn!(level, needed = MIN_SERVING_LEVEL, %reason, "the feature level cannot be raised yet");
                logged = Some(reason);
            }
            sleep(RETRY_PAUSE).await;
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
    /// Whether the process may be running in a cluster at `level` without support for [`MIN_SERVING_LEVEL`].
    /// `has_waited`: each running process has had the time to report its levels.
    fn blocks_automatic_raise(&self, level: u16, has_waited: bool) -> bool {
        match self.levels {
            _ if self.fenced => false,
            Some(levels) => levels.contain(level) && !levels.contain(MIN_SERVING_LEVEL),
            None => !has_waited,
        }
    }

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
        let old = Some(FeatureLevels { min: 1, max: 1 });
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
    fn only_running_old_processes_block_the_automatic_raise() {
        let up_to = |max| Some(FeatureLevels { min: 1, max });
        for (levels, fenced, has_waited, blocks) in [
            (up_to(MIN_SERVING_LEVEL), false, false, false),
            (up_to(18), false, true, true),
            (up_to(18), true, false, false),
            // The cluster refuses this process already.
            (up_to(6), false, false, false),
            (None, false, false, true),
            (None, false, true, false),
            (None, true, false, false),
        ] {
            let support = Support { kind: v1::ProcessKind::Broker, id: 7, levels, fenced };
            assert_eq!(support.blocks_automatic_raise(11, has_waited), blocks, "{support:?}, {has_waited}");
        }
    }

    #[test]
    fn a_cluster_is_founded_at_the_highest_level_that_all_voters_support() {
        assert_eq!(founding_level(std::iter::empty()), FEATURE_LEVEL);
        let previous = FeatureLevels { min: 1, max: MIN_SERVING_LEVEL };
        assert_eq!(founding_level([FeatureLevels::SUPPORTED, previous].into_iter()), MIN_SERVING_LEVEL);
        assert_eq!(
            founding_level([FeatureLevels { min: 1, max: FEATURE_LEVEL + 1 }].into_iter()),
            FEATURE_LEVEL
        );
    }
}
