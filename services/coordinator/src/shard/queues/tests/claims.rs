//! The claims of redrives.

use super::*;
use thalweg_proto::internal::v1::{ClaimLetters, DeadLetter, QueuedPartition};

/// Claims the record at offset 0. Returns whether it was claimed before.
fn claim(fixture: &mut Fixture) -> bool {
    let source = QueuedPartition { topic: TOPIC.into(), ..Default::default() };
    let partition = QueuedPartition { topic: "failed".into(), topic_id: vec![9; 16].into(), partition: 0 };
    let letter = DeadLetter { source: Some(source), offset: Some(0), ..Default::default() };
    let request = ClaimLetters { redrive_id: 1, partition: Some(partition), letters: vec![letter; 2] };
    !fixture.ask(call(Step::ClaimLetters(request))).unwrap().dead.unwrap().ranges.is_empty()
}

#[test]
fn an_unfinished_claim_is_reported_also_after_failovers() {
    let mut fixture = Fixture::new(1);
    let set = [(DEAD_LETTER_TOPIC.to_owned(), "failed".to_owned())].into();
    fixture.ask(call(Step::Configure(v1::ConfigureQueueRequest { set, ..Default::default() }))).unwrap();
    let lock_id = fixture.ask(lock(1)).unwrap().lock_id;
    let outcome = v1::Outcome::Reject.into();
    let settlements = vec![v1::Settlement { topic: TOPIC.into(), lock_id, outcome, ..Default::default() }];
    fixture.ask(call(Step::Settle(SettleRecords { settlements, ..Default::default() }))).unwrap();

    assert!(!claim(&mut fixture));
    for _ in 0..2 {
        fixture.fail_over();
        assert!(claim(&mut fixture));
    }
}
