//! Restores users, tokens, rules, roles and quotas from the newest metadata that a broker has saved.
//!
//! Any missing broker may have saved a later revocation. So the restore waits until all brokers that the
//! newest copy lists have reported, unless a user decides otherwise.

use super::{CHECK_INTERVAL, Recoveries};
use crate::config::PROPOSE_TIMEOUT;
use std::collections::BTreeMap;
use thalweg_metadata::access::{AccessRestore, AccessStamp, SET_ASIDE_ACCESS};
use thalweg_metadata::{Command, MetadataImage};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as wire;
use thalweg_types::access::{AccessChange, MAX_ACCESS_CHANGES};
use thalweg_types::{BrokerId, ErrorCode, MetadataVersion};
use tokio::time::{Instant, sleep};

/// The newest copy that was reported.
#[derive(Debug, PartialEq)]
struct Newest {
    /// The broker that has the copy.
    broker: BrokerId,
    stamp: AccessStamp,
    parted: MetadataVersion,
    /// The brokers that the restore waits for.
    missing: Vec<BrokerId>,
}

fn stamp(copy: &wire::SavedAccess) -> AccessStamp {
    AccessStamp { generation: copy.generation, version: MetadataVersion(copy.changed_at) }
}

/// Chooses among the copies of at least this generation. A copy that is not older than `forced` waits for no
/// broker.
fn newest(
    reports: &BTreeMap<BrokerId, &wire::AccessReport>,
    generation: u64,
    forced: Option<AccessStamp>,
) -> Option<Newest> {
    let copies = reports.iter().filter_map(|(id, report)| Some((*id, report.saved.as_ref()?)));
    let copies = copies.filter(|(_, copy)| copy.generation >= generation);
    let (broker, copy) = copies.max_by_key(|(_, copy)| (stamp(copy), copy.saved_at))?;
    let waits = forced.is_none_or(|forced| stamp(copy) < forced);
    let listed = copy.broker_ids.iter().copied().map(BrokerId);
    let missing = listed.filter(|id| waits && !reports.contains_key(id)).collect();
    Some(Newest { broker, stamp: stamp(copy), parted: MetadataVersion(copy.parted_at), missing })
}

impl Recoveries {
    fn newest_access(&self, image: &MetadataImage) -> Option<Newest> {
        let received = self.received.lock();
        let current = received.reports.iter().filter(|(id, report)| report.is_current(image, **id));
        let reports = current.filter_map(|(id, report)| Some((*id, report.access.as_ref()?))).collect();
        let forced = image.access().restoring().filter(|at| at.forced).map(|at| at.copy);
        let generation = image.access().stamp().generation;
        let mut newest = newest(&reports, generation, forced)?;
        if newest.stamp.generation > generation {
            // The copy comes from a restore into empty controllers, so the two histories may have nothing in
            // common. It is still newer than what these controllers had when they started.
            newest.parted = newest.parted.max(image.version_before_leadership());
        }
        Some(newest)
    }

    /// Begins the restore if that is safe, and tells a broker that has reported what happens next.
    pub(super) async fn answer_access(&self, broker: BrokerId) -> Result<wire::AccessAnswer, ApiError> {
        let image = self.quorum.published().image();
        let Some(newest) = self.newest_access(&image) else { return Ok(wire::AccessAnswer::default()) };
        if image.access().restoring().is_none() {
            if image.access().version() > newest.parted {
                return Ok(wire::AccessAnswer { conflict: true, ..Default::default() });
            }
            self.begin_access(&newest, false).await?;
        }
        Ok(wire::AccessAnswer {
            send: newest.missing.is_empty() && newest.broker == broker,
            missing_broker_ids: newest.missing.iter().map(|id| id.get()).collect(),
            conflict: false,
        })
    }

    /// Applies a part of the chosen copy.
    pub(super) async fn take_access_part(&self, part: wire::AccessPart) -> Result<MetadataVersion, ApiError> {
        let wire::AccessPart { generation, changed_at, index, is_last, changes, owners_key } = part;
        if changes.len() > MAX_ACCESS_CHANGES {
            return Err(ApiError::invalid(
                "changes",
                format!("a part has at most {MAX_ACCESS_CHANGES} changes"),
            ));
        }
        let copy = AccessStamp { generation, version: MetadataVersion(changed_at) };
        let newest = self.newest_access(&self.quorum.published().image());
        if !newest.is_some_and(|newest| newest.stamp == copy && newest.missing.is_empty()) {
            return Err(ApiError::new(
                ErrorCode::PolicyViolation,
                "this copy of the access data is not wanted",
            ));
        }
        let changes = changes.into_iter().map(AccessChange::try_from).collect::<Result<Vec<_>, _>>()?;
        let owners_key = owners_key[..].try_into().ok();
        let version =
            self.propose_access(AccessRestore::Part { copy, index, is_last, changes, owners_key }).await?;
        if is_last {
            tracing::info!(parts = index + 1, "users, tokens, rules, roles and quotas restored");
        }
        Ok(version)
    }

    /// Restores the newest reported copy at a user's request, and waits until it is in force.
    pub(super) async fn force_access(&self) -> Result<MetadataVersion, ApiError> {
        let (_, newest) = self.await_access_reports().await?;
        self.begin_access(&newest.ok_or_else(no_copy)?, true).await?;
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        while Instant::now() < deadline {
            let image = self.quorum.published().image();
            if image.access().restoring().is_none() {
                return Ok(image.version());
            }
            sleep(CHECK_INTERVAL).await;
        }
        let message = "the restore has begun and continues; see: thalweg cluster health";
        Err(ApiError::new(ErrorCode::RequestTimedOut, message))
    }

    /// Gives the copies up at a user's request.
    pub(super) async fn discard_access(&self) -> Result<(), ApiError> {
        let (restoring, newest) = self.await_access_reports().await?;
        let copy = restoring.max(newest.map(|newest| newest.stamp)).ok_or_else(no_copy)?;
        tracing::warn!("a user gives up the brokers' copies of users, tokens, rules, roles and quotas");
        self.propose_access(AccessRestore::Discard { generation: copy.generation }).await.map(drop)
    }

    /// Waits until all running brokers have had time to report. Returns the copy of the restore in progress,
    /// and the newest copy.
    async fn await_access_reports(&self) -> Result<(Option<AccessStamp>, Option<Newest>), ApiError> {
        self.wait_for_reports(|_| false).await;
        let image = self.quorum.current_image().await?;
        Ok((image.access().restoring().map(|at| at.copy), self.newest_access(&image)))
    }

    async fn begin_access(&self, newest: &Newest, forced: bool) -> Result<(), ApiError> {
        self.propose_access(AccessRestore::Begin { copy: newest.stamp, parted: newest.parted, forced })
            .await?;
        tracing::warn!(
            broker = %newest.broker, forced,
            "a broker has saved newer users, tokens, rules, roles and quotas; none are valid until they are restored"
        );
        Ok(())
    }

    async fn propose_access(&self, step: AccessRestore) -> Result<MetadataVersion, ApiError> {
        Ok(self.quorum.propose(&Command::RestoreAccess(step)).await?.0)
    }
}

fn no_copy() -> ApiError {
    let message = format!("no broker that is alive has set {SET_ASIDE_ACCESS} aside");
    ApiError::new(ErrorCode::UnknownTopic, message).with_field("topics")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn saved(generation: u64, changed_at: u64, brokers: &[i32]) -> wire::AccessReport {
        let broker_ids = brokers.to_vec();
        let saved = wire::SavedAccess { generation, changed_at, broker_ids, ..Default::default() };
        wire::AccessReport { saved: Some(saved) }
    }

    /// The chosen broker and the missing ones. The reports are those of brokers 1, 2 and so on.
    fn choice(
        reports: &[&wire::AccessReport],
        generation: u64,
        forced: Option<&wire::AccessReport>,
    ) -> Option<(i32, Vec<i32>)> {
        let reports = (1..).map(BrokerId).zip(reports.iter().copied()).collect();
        let newest = newest(&reports, generation, forced.and_then(|one| one.saved.as_ref()).map(stamp))?;
        Some((newest.broker.get(), newest.missing.iter().map(|id| id.get()).collect()))
    }

    #[test]
    fn the_newest_copy_waits_for_all_brokers_that_it_lists() {
        let (old, new, none) = (saved(0, 5, &[1, 2]), saved(0, 9, &[1, 2, 3]), wire::AccessReport::default());
        assert_eq!(choice(&[&old], 0, None), Some((1, vec![2])));
        assert_eq!(choice(&[&old, &new], 0, None), Some((2, vec![3])));
        assert_eq!(choice(&[&old, &new, &none], 0, None), Some((2, vec![])));
        assert_eq!(choice(&[&saved(1, 2, &[1]), &new], 0, None), Some((1, vec![])));
        assert_eq!(choice(&[&old, &new], 1, None), None);
    }

    #[test]
    fn a_forced_restore_does_not_take_an_older_copy_after_a_change_of_leader() {
        let (old, new) = (saved(0, 5, &[1, 2, 3]), saved(0, 9, &[1, 2, 3]));
        assert_eq!(choice(&[&old], 0, Some(&new)), Some((1, vec![2, 3])));
        assert_eq!(choice(&[&old, &new], 0, Some(&new)), Some((2, vec![])));
    }
}
