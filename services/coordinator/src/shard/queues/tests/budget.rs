//! The budget that the queues of all shards share.

use super::*;
use thalweg_types::queue::settings::{FAIR_BY, ORDER_BY_KEY};

const LIMIT: usize = 2_000;
const RECORDS: i64 = 1_500;

/// A shard with an ordered queue that has no workers. The records will have this many keys.
fn ordered_queue(budget: &Arc<QueueBudget>, keys: u32) -> Fixture {
    queue_with(budget, keys, (ORDER_BY_KEY, "true"))
}

fn queue_with(budget: &Arc<QueueBudget>, keys: u32, (name, value): (&str, &str)) -> Fixture {
    let mut fixture = Fixture::new(0);
    fixture.keys = Some(keys);
    fixture.budget = Arc::clone(budget);
    fixture.fail_over();
    let set = [(name.to_owned(), value.to_owned())].into();
    let topics = vec![TOPIC.to_owned()];
    fixture
        .ask(call(Step::Configure(v1::ConfigureQueueRequest { set, topics, ..Default::default() })))
        .unwrap();
    fixture
}

/// Accepts all records, and checks that each key has its records once and in order.
fn work_off(fixture: &mut Fixture, keys: u32) {
    let mut next_of_key = Vec::from_iter(0..i64::from(keys));
    while next_of_key.iter().any(|next| *next < RECORDS) {
        let poll = fixture.send(lock_in(TOPIC, 1, 50));
        let offsets = Vec::from_iter(fixture.delivered(poll).into_iter().flat_map(|(offsets, _)| offsets));
        assert!(!offsets.is_empty());
        for offset in offsets {
            let next = &mut next_of_key[(offset % i64::from(keys)) as usize];
            assert_eq!(offset, *next);
            *next += i64::from(keys);
            assert_eq!(failure(fixture.ask(settle(1, offset, v1::Outcome::Accept))), None);
        }
    }
}

#[test]
fn the_backlogs_of_all_shards_share_one_budget_and_each_queue_is_served_in_order() {
    let budget = Arc::new(QueueBudget::new(LIMIT));
    // The first queues order their scans while they are alone.
    let mut shards = Vec::from_iter((0..20).map(|_| ordered_queue(&budget, 7)));
    for shard in &mut shards {
        shard.produce_batch(RECORDS);
        assert!(budget.used() < LIMIT, "{}", budget.used());
    }
    for shard in shards.iter_mut().step_by(19) {
        work_off(shard, 7);
        assert!(budget.used() < LIMIT, "{}", budget.used());
    }
    drop(shards);
    assert_eq!(budget.used(), 0);
}

#[test]
fn a_coordinator_that_takes_over_larger_backlogs_keeps_its_limit() {
    let mut shards = Vec::from_iter((0..40).map(|_| ordered_queue(&Arc::default(), 7)));
    let budget = Arc::new(QueueBudget::new(10 * LIMIT));
    for shard in &mut shards {
        shard.produce_batch(RECORDS);
        assert_eq!(shard.budget.used(), RECORDS as usize);
        shard.sync();
        shard.budget = Arc::clone(&budget);
        shard.load();
    }
    assert!(budget.used() < budget.limit() + budget.limit() / 4, "{}", budget.used());
    // The regular check takes back what the first queues got while there was room.
    shards.iter_mut().for_each(|shard| shard.pass(11_000));
    assert!(budget.used() < budget.limit(), "{}", budget.used());
    let last = shards.last_mut().unwrap();
    last.sync();
    last.fail_over();
    work_off(last, 7);
}

#[test]
fn a_fair_queue_leaves_most_of_the_budget_to_others_and_shows_its_limit() {
    let budget = Arc::new(QueueBudget::new(100 * LIMIT));
    let mut fixture = queue_with(&budget, 7, (FAIR_BY, "key"));
    fixture.produce_batch(budget.limit() as i64);
    assert!((budget.limit() / 4..budget.limit() / 3).contains(&budget.used()), "{}", budget.used());
    let request = v1::DescribeQueueRequest { with_tenants: true, ..Default::default() };
    let description = fixture.ask(call(Step::Describe(request))).unwrap().description.unwrap();
    assert!(description.partitions[0].is_lookahead_full);
    assert_eq!(description.tenants.len(), 7);
}
