//! Offers the users, tokens, rules, roles and quotas of this broker's saved metadata to controllers that have
//! lost them.

use super::Reports;
use std::time::Duration;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::access::SET_ASIDE_ACCESS;
use thalweg_partition::problems::ProblemKind;
use thalweg_proto::ApiError;
use thalweg_proto::access::change_to_proto;
use thalweg_proto::internal::v1 as internal;

/// The subject of the problems' messages.
const DATA: &str = "users, tokens, rules, roles and quotas";

/// The report about `saved`, the metadata of another history. `None` if there is nothing to restore.
pub fn report(
    reports: &Reports,
    now: &MetadataImage,
    saved: Option<&MetadataImage>,
) -> Option<internal::AccessReport> {
    let saved = saved.filter(|saved| now.lacks_access_of(saved));
    if saved.is_none() && now.access().restoring().is_none() {
        reports.engine.problems.clear(ProblemKind::DataSetAside, SET_ASIDE_ACCESS);
        return None;
    }
    let saved = saved.map(|saved| internal::SavedAccess {
        generation: saved.access().stamp().generation,
        changed_at: saved.access().version().get(),
        saved_at: saved.version().get(),
        parted_at: now.last_common_version(saved).get(),
        broker_ids: saved.brokers().map(|broker| broker.id.get()).collect(),
    });
    Some(internal::AccessReport { saved })
}

/// Tells users why the restore is not done.
pub fn explain(reports: &Reports, answer: &internal::AccessAnswer) {
    let restore = format!("\"thalweg cluster set-aside restore {SET_ASIDE_ACCESS}\"");
    let delete = format!("\"thalweg cluster set-aside delete {SET_ASIDE_ACCESS}\"");
    let missing: Vec<_> = answer.missing_broker_ids.iter().map(i32::to_string).collect();
    let (message, remedy) = if answer.conflict {
        (
            format!(
                "brokers have saved {DATA} that the controllers lost, and the controllers have other changes"
            ),
            format!("replace the current ones with {restore}, or keep them with {delete}"),
        )
    } else if missing.is_empty() {
        (
            format!("{DATA} are not restored yet"),
            format!("wait; if no broker has a copy any more, start without them with {delete}"),
        )
    } else {
        (
            format!("{DATA} are not restored until broker {} reports its copy", missing.join(", ")),
            format!("start the missing brokers; if they are gone for good, run {restore}"),
        )
    };
    set_problem(reports, message, remedy);
}

/// Sends the access data of `saved` to the controllers. `within` is the timeout of each part.
pub async fn send(reports: &Reports, saved: &MetadataImage, within: Duration) -> Result<(), ApiError> {
    let (stamp, mut parts) = (saved.access().stamp(), (0..).zip(saved.access().parts()).peekable());
    while let Some((index, changes)) = parts.next() {
        let part = internal::AccessPart {
            generation: stamp.generation,
            changed_at: stamp.version.get(),
            index,
            is_last: parts.peek().is_none(),
            changes: changes.iter().map(change_to_proto).collect(),
            owners_key: saved.owners_key().map(|key| key.to_vec().into()).unwrap_or_default(),
        };
        let request = internal::ReportDataRequest {
            broker_id: reports.config.node_id.get(),
            broker_epoch: reports.controller.epoch().map_or(-1, |epoch| epoch.get()),
            access_part: Some(part),
            ..Default::default()
        };
        reports.controller.report_data(request, within).await?;
    }
    Ok(())
}

fn set_problem(reports: &Reports, message: String, remedy: String) {
    reports.engine.problems.set(ProblemKind::DataSetAside, SET_ASIDE_ACCESS, message, remedy);
}
