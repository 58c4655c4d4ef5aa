//! Decides when the load is evened out: at once after a change of the brokers, and otherwise after a lasting
//! drift.

use crate::balance::history::Phase;
use crate::balance::measure::Measure;
use crate::balance::model::Model;
use std::time::Duration;

/// Balancing lasts at least this long, because its first plans may rely on outdated reports.
const MIN_DURATION: Duration = Duration::from_secs(30);

/// Calls `even_out` if it is due, and returns the next phase.
pub(super) fn even_out_if_due(model: &mut Model<'_>, even_out: fn(&mut Model<'_>)) -> Phase {
    let phase = model.loads.history.phase;
    // A former controller may have been balancing.
    let resumes = phase == Phase::Unknown && model.copies > 0;
    // A drain, a repair, or the rack goal has changed the brokers' shares.
    let has_forced_moves = model.assignments > 0;
    let began = match phase {
        _ if resumes || has_forced_moves || has_new_broker(model) => model.now,
        Phase::Balancing(began) => began,
        _ if !has_drifted(model, even_out) => return Phase::Even,
        Phase::Drifting(since) if model.has_passed(Some(since), model.limits.drift_after) => model.now,
        Phase::Drifting(since) => return Phase::Drifting(since),
        Phase::Unknown | Phase::Even if model.limits.drift_after.is_zero() => model.now,
        Phase::Unknown | Phase::Even => return Phase::Drifting(model.now),
    };
    even_out(model);
    // Changes of leaders take no time, so this plan completes them. With noise, there would always be more.
    let is_idle = model.copies == 0 && model.may_change();
    if is_idle && model.has_passed(Some(began), MIN_DURATION) { Phase::Even } else { Phase::Balancing(began) }
}

/// Whether a broker has joined that lacks most of its share. The brokers of a new cluster do not.
fn has_new_broker(model: &Model<'_>) -> bool {
    let most = model.peers().map(|broker| model.total(broker, Measure::Replicas)).fold(0.0, f64::max);
    model.peers().any(|broker| {
        let is_short = |measure: Measure| model.total(broker, measure) * 2.0 <= model.band(measure).mean;
        !model.loads.history.members.contains(&model.brokers[broker].id)
            && Measure::ALL.into_iter().all(is_short)
            && model.total(broker, Measure::Replicas) + 2.0 <= most
    })
}

/// Whether a move would be worthwhile even with the larger tolerance.
fn has_drifted(model: &Model<'_>, even_out: fn(&mut Model<'_>)) -> bool {
    let mut trial = model.with_start_tolerance();
    even_out(&mut trial);
    trial.assignments > model.assignments
}
