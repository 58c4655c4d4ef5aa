//! The planner's goals, in the order of their rank. Each one adds moves to the model, and so uses up the limits
//! on concurrent moves before the next one.

mod destination;
mod disk_space;
mod evacuation;
mod exchange;
mod leaders;
mod racks;
mod redirect;
mod replicas;
mod timing;

use super::Plan;
use super::measure::Measure;
use super::model::Model;

pub(super) fn plan(mut model: Model<'_>) -> Plan {
    let mut obstacles = Vec::new();
    evacuation::pause_repair_if_many_are_down(&mut model, &mut obstacles);
    let blocked = redirect::redirect(&mut model, &mut obstacles);
    let stuck_drains = evacuation::evacuate(&mut model, &blocked, &mut obstacles);
    let history = &model.loads.history;
    let mut phase = history.phase;
    if model.limits.automatic && !model.awaits_reports {
        disk_space::relieve(&mut model, &mut obstacles);
        racks::spread(&mut model);
        phase = timing::even_out_if_due(&mut model, even_out);
    }
    Plan {
        moves: model.moves(),
        obstacles,
        stuck_drains,
        awaits_reports: model.awaits_reports,
        history: history.after(&model, phase),
    }
}

/// Evens out the brokers. No step increases the imbalance of an earlier one, so the balancing ends. Traffic
/// and bytes have one imbalance together.
fn even_out(model: &mut Model<'_>) {
    leaders::even_out(model, Measure::Traffic);
    replicas::even_out(model, Measure::Traffic);
    replicas::even_out(model, Measure::Bytes);
    exchange::even_out(model);
    leaders::spread_each_topic(model);
    replicas::even_out(model, Measure::Replicas);
    // Copies change the leaders by themselves.
    if model.copies == 0 {
        leaders::even_out(model, Measure::Leaders);
    }
}
