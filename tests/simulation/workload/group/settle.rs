//! After all faults have ended: every group must receive and commit all records, and become stable.

use crate::checker::behind;
use crate::run_state::{GROUPS, GroupPlan, KAFKA_GROUP, Phase, RunState};
use crate::workload::api::{Api, deadline};
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::proto;
use tokio::time::sleep;

/// Waits until every group has received and committed the records that the drain found and is stable, or
/// until the time limit.
pub async fn settle(run_state: &Rc<RunState>, bootstrap: &[String]) {
    let api = Api::new(bootstrap, 0);
    while run_state.phase() < Phase::Done {
        let mut why = Vec::new();
        for ((group, partition), (count, first)) in behind(&run_state.history.borrow()) {
            why.push(format!("group {} lacks {count} records of {} from {first} on", group.0, partition.0));
        }
        if why.is_empty() {
            let has_kafka = run_state.history.borrow().groups.groups.contains(&(KAFKA_GROUP.group, true));
            for group in GROUPS.into_iter().chain(has_kafka.then_some(KAFKA_GROUP)) {
                why.extend(unsettled(run_state, &api, group).await);
            }
        }
        if why.is_empty() {
            return;
        }
        *run_state.unsettled.borrow_mut() = why.join("; ");
        sleep(Duration::from_millis(500)).await;
    }
}

/// Returns the members of a group and their partitions.
async fn members(api: &Api, group: GroupPlan) -> String {
    let mut service = api.service();
    let request = proto::DescribeGroupsRequest { group_ids: vec![group.name.to_owned()] };
    let call = async move { service.describe_groups(deadline(request)).await };
    let answer = api.within(Duration::ZERO, call).await;
    let groups = answer.map(|answer| answer.groups).unwrap_or_default();
    let members = groups.into_iter().filter_map(|found| found.group).flat_map(|group| group.members);
    members.map(|member| format!("{member:?}")).collect::<Vec<_>>().join(", ")
}

/// Returns why a group has not caught up.
async fn unsettled(run_state: &RunState, api: &Api, group: GroupPlan) -> Option<String> {
    let asked = run_state.now();
    let offsets = match api.offsets(group.name, None).await {
        Ok(offsets) => offsets,
        Err(error) => return Some(format!("the offsets of {}: {error}", group.name)),
    };
    super::note(run_state, group, asked, &offsets);
    let drains = run_state.history.borrow().drains.clone();
    for drain in &drains {
        let end = drain.records.last().map(|(offset, _)| offset + 1);
        if offsets.get(&drain.partition).copied() < end {
            let committed = offsets.get(&drain.partition);
            let why =
                format!("{} has committed {committed:?} of {end:?} in {}", group.name, drain.partition.0);
            return Some(format!("{why}; {}", members(api, group).await));
        }
    }
    let mut service = api.service();
    let request = proto::DescribeGroupsRequest { group_ids: vec![group.name.to_owned()] };
    let call = async move { service.describe_groups(deadline(request)).await };
    match api.within(Duration::ZERO, call).await {
        Ok(answer) => {
            let described = answer.groups.into_iter().next()?;
            let state = described.group.as_ref().map(proto::GroupDescription::state);
            let stable = state == Some(proto::GroupState::Stable);
            (!stable).then(|| format!("{} is {state:?}, {:?}", group.name, described.error))
        }
        Err(error) => Some(format!("the state of {}: {error}", group.name)),
    }
}
