//! Searches the newest records of a partition in small steps, forwards or backwards.

use super::api::{Api, deadline};
use super::decode;
use super::read::View;
use crate::checker::Poll;
use crate::run_state::{Phase, RunState};
use std::rc::Rc;
use std::time::Duration;
use thalweg_proto::v1::{self, RecordOutcome};
use tokio::time::sleep;

/// How far before the newest record that was read a search begins.
const OFFSETS: i64 = 150;
/// The most calls of one search.
const MAX_STEPS: usize = 8;

/// Searches until the run must finish. The checker sees whether a search skips or repeats records. Those that it calls
/// committed also count as read with `read_committed`.
pub async fn search(run_state: Rc<RunState>, bootstrap: Vec<String>, view: View) {
    let (mut dice, api) = (run_state.dice(), Api::new(&bootstrap, 0));
    run_state.reached(Phase::Faults).await;
    while run_state.phase() < Phase::Finish {
        sleep(dice.time(Duration::from_secs(1), Duration::from_secs(5))).await;
        let (partition, topic, index) = *dice.pick(&view.partitions());
        let newest = view.polls(&run_state, |polls| {
            polls
                .iter()
                .rev()
                .filter(|poll| poll.partition == partition)
                .find_map(|poll| poll.records.last().copied())
        });
        let first_offset = newest.map_or(0, |(offset, _)| (offset - OFFSETS).max(0));
        let mut request = v1::SearchRequest {
            topic: topic.to_owned(),
            ranges: vec![v1::SearchRange { partition: index, first_offset, end_offset: None }],
            isolation_level: v1::IsolationLevel::from(view.isolation()).into(),
            backwards: dice.below(2) == 0,
            max_records: Some(dice.between(10, 100) as u32),
            max_searched_bytes: Some(dice.between(1, 100_000) as u32),
            ..Default::default()
        };
        let mut found = Vec::new();
        for _ in 0..MAX_STEPS {
            let (mut service, sent) = (api.consumer(), deadline(request.clone()));
            let Ok(mut answer) = api.within(Duration::ZERO, async move { service.search(sent).await }).await
            else {
                break;
            };
            let result = answer.results.pop().expect("each range has a result");
            // A leader that is cut off knows an earlier end.
            if result.end_offset < request.ranges[0].end_offset {
                break;
            }
            found.extend(result.records);
            request.ranges =
                Vec::from_iter(result.rest.filter(|rest| Some(rest.first_offset) < rest.end_offset));
            if request.ranges.is_empty() {
                break;
            }
        }
        if request.backwards {
            found.reverse();
        }
        let note = |view: View, found: &mut dyn Iterator<Item = &v1::FoundRecord>| {
            let records = found.flat_map(|found| &found.record);
            let records = records.map(|record| (record.offset, decode(record.value.as_deref()))).collect();
            let poll =
                Poll { process: run_state.process(), session: 0, partition, at: run_state.now(), records };
            view.polls(&run_state, |polls| polls.push(poll));
        };
        note(view, &mut found.iter());
        if view == View::Uncommitted {
            let decided = found.iter().take_while(|found| found.outcome() != RecordOutcome::Pending);
            note(View::Committed, &mut decided.filter(|found| found.outcome() != RecordOutcome::Aborted));
        }
    }
}
