//! Finds and reports the committed records that a log has lost since the last point, for example with a disk.

use super::leader::Noted;
use crate::Backups;
use thalweg_backup_format::{Committed, Point};
use thalweg_cluster_logs::problems::ProblemKind;
use thalweg_types::Offset;

/// The subject of the problem in the cluster's health.
pub const LOSSES_SUBJECT: &str = "lost records";

/// The offset from which a log has other records than before, if it no longer has the committed one.
pub fn lost_from(log: &Noted, committed: Committed) -> Option<Offset> {
    let epochs = log.partition.log().epochs();
    let later = epochs.entries().iter().find(|entry| entry.epoch > committed.epoch);
    let parted = later.map_or(log.end, |entry| entry.start.min(log.end));
    (parted < committed.end).then_some(parted)
}

/// Reports the losses that the newest point names. With `None`, this broker no longer knows that point.
pub fn report(backups: &Backups, newest: Option<&Point>) {
    let problems = &backups.context.problems;
    let mut losses = newest.into_iter().flat_map(|point| &point.losses);
    let Some(first) = losses.next() else { return problems.clear(ProblemKind::Backup, LOSSES_SUBJECT) };
    let message = match losses.count() {
        0 => first.to_string(),
        more => format!("{first}, and there are {more} more losses"),
    };
    let remedy = "restore the records with `thalweg backup restore --point`, and then run: thalweg backup create \
                  --accept-losses";
    problems.set(ProblemKind::Backup, LOSSES_SUBJECT, message, remedy);
}
