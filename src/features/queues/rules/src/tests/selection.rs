//! Filters, priorities and fairness.

use super::*;

/// The topics of a [`Site`]. Each has two partitions.
const NAMES: [&str; 2] = ["bulk", "urgent"];
pub(super) const BULK: [TopicIdPartition; 2] = [partition(0, 0), partition(0, 1)];
pub(super) const URGENT: [TopicIdPartition; 2] = [partition(1, 0), partition(1, 1)];

const fn partition(topic: u8, index: i32) -> TopicIdPartition {
    TopicIdPartition { topic: TopicId([topic; 16]), partition: PartitionId(index) }
}

struct TwoTopics;

impl TopicLookup for TwoTopics {
    fn topic(&self, wanted: &TopicName) -> Option<(TopicId, i32)> {
        let index = NAMES.iter().position(|name| *name == wanted.as_str())?;
        Some((TopicId([index as u8; 16]), 2))
    }

    fn matching(&self, _: &str) -> Arc<BTreeSet<TopicName>> {
        Arc::default()
    }

    fn may_read(&self, _: &thalweg_types::access::Reader, _: &TopicName) -> bool {
        true
    }
}

/// A record. The filter of these tests is the one kind that the queue skips.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Job {
    pub(super) key: Option<u32>,
    pub(super) tenant: u32,
    pub(super) kind: u8,
}

fn jobs_of(tenant: u32, count: usize) -> Vec<Job> {
    vec![Job { tenant, ..Job::default() }; count]
}

/// A queue that reads two topics.
pub(super) struct Site {
    pub(super) queue: Queue,
    pub(super) now: Time,
    pub(super) logs: BTreeMap<TopicIdPartition, Vec<Job>>,
    stored: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// The scans that have no result yet.
    scans: Vec<ScanOrder>,
    /// The partition whose leader does not respond.
    silent: Option<TopicIdPartition>,
    planning: Planning,
    locks: BTreeMap<(TopicIdPartition, i64), u64>,
    last_lock: u64,
}

impl Site {
    pub(super) fn new(settings: &[(&str, &str)]) -> Site {
        let mut site = Site {
            queue: Queue::new(false),
            now: Time::default(),
            logs: BULK.into_iter().chain(URGENT).map(|at| (at, Vec::new())).collect(),
            stored: Vec::new(),
            scans: Vec::new(),
            silent: None,
            planning: Planning { has_room_to_choose: true, has_room_to_count: true, ..Planning::default() },
            locks: BTreeMap::new(),
            last_lock: 0,
        };
        site.queue.start(0, site.now);
        site.configure(settings);
        site.queue.subscribe(NAMES.map(name).iter(), &TwoTopics, 10, site.now).unwrap();
        site.run();
        site
    }

    fn configure(&mut self, settings: &[(&str, &str)]) {
        let set = settings.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
        let value = self.queue.configured(&set, &[], None).unwrap();
        self.queue.configure(value, self.now);
        self.run();
    }

    pub(super) fn append(&mut self, at: TopicIdPartition, jobs: Vec<Job>) {
        self.logs.get_mut(&at).unwrap().extend(jobs);
        self.run();
    }

    /// The result of a scan. `None` while it waits.
    fn scan(&self, order: &ScanOrder) -> Option<ScanResult> {
        let ScanFrom::Offset(from, _) = order.from else { panic!("unexpected {order:?}") };
        let log = &self.logs[&order.at];
        let end = log.len() as i64;
        if self.silent == Some(order.at) || (order.waits && from == end) {
            return None;
        }
        let next = end.min(from + i64::from(order.max_records));
        let mut result = ScanResult { next, is_at_end: next == end, ..ScanResult::default() };
        for offset in from..next {
            let job = log[offset as usize];
            if order.filter.as_ref().is_some_and(|kind| *kind == job.kind.to_string()) {
                result.skipped += i64::from(offset >= order.counted_end);
                continue;
            }
            match result.records.last_mut() {
                Some(last) if last.offsets.end == offset && log[offset as usize - 1] == job => {
                    last.offsets.end += 1
                }
                _ => result.records.push(Scanned {
                    offsets: offset..offset + 1,
                    key: job.key,
                    tenant: job.tenant,
                    timestamp: Timestamp(0),
                    record_bytes: 100,
                }),
            }
        }
        Some(result)
    }

    /// Responds to the scans, and writes the queue's changes.
    pub(super) fn run(&mut self) {
        loop {
            for order in self.queue.take_orders(self.planning, self.now) {
                let Order::Scan(scan) = order else { panic!("unexpected {order:?}") };
                self.scans.push(scan);
            }
            let answered =
                self.scans.iter().enumerate().find_map(|(index, scan)| Some((index, self.scan(scan)?)));
            let Some((index, result)) = answered else { break };
            let order = self.scans.remove(index);
            self.queue.scanned(&order, Ok(result), self.now);
        }
        let record = |change| QueueRecord { group: GroupId::new("q").unwrap(), change }.encode();
        self.stored.extend(self.queue.take_changes(self.now).into_iter().map(record));
    }

    pub(super) fn fail_over(&mut self) {
        self.load();
        self.run();
    }

    /// Lets another coordinator load the queue. It orders no scans yet.
    pub(super) fn load(&mut self) {
        (self.queue, self.scans) = Default::default();
        for (key, value) in &self.stored {
            self.queue.replay(QueueRecord::decode(key, value.as_deref()).unwrap().change);
        }
        self.queue.start(self.stored.len() as u64 * 1_000, self.now);
        self.queue.follow_topics(&TwoTopics, 10, self.now);
        self.queue.tick(self.now);
    }

    pub(super) fn lock(&mut self, max_records: i64) -> Vec<(TopicIdPartition, i64)> {
        self.last_lock += 1;
        let request = LockRequest {
            holder: Holder::default(),
            lock_id: self.last_lock,
            max_records,
            max_bytes: i64::MAX / 2,
            duration: None,
            whole_batches: false,
        };
        let mut places = Vec::new();
        for Grant { at, ranges, .. } in self.queue.lock(request, |_| true, self.now) {
            places.extend(ranges.into_iter().flat_map(|range| range.offsets).map(|offset| (at, offset)));
        }
        self.locks.extend(places.iter().map(|place| (*place, request.lock_id)));
        self.run();
        places
    }

    pub(super) fn settle(&mut self, (at, offset): (TopicIdPartition, i64), outcome: Outcome<'_>) {
        let owner = Owner::Lock(self.locks.remove(&(at, offset)).unwrap());
        assert_eq!(self.queue.settle(at, offset..offset + 1, owner, outcome, self.now).matched, 1);
        self.run();
    }

    /// Locks and accepts so many records, one after the other.
    fn work(&mut self, count: usize) -> Vec<(TopicIdPartition, i64)> {
        let mut places = Vec::new();
        for _ in 0..count {
            let place = self.lock(1)[0];
            self.settle(place, Outcome::Accept);
            places.push(place);
        }
        places
    }

    fn job(&self, (at, offset): (TopicIdPartition, i64)) -> Job {
        self.logs[&at][offset as usize]
    }

    fn count_of(&self, tenant: u32, places: &[(TopicIdPartition, i64)]) -> usize {
        places.iter().filter(|place| self.job(**place).tenant == tenant).count()
    }

    pub(super) fn summary(&self, at: TopicIdPartition) -> PartitionSummary {
        self.queue.summary(at).unwrap()
    }
}

fn of_kinds(kinds: impl IntoIterator<Item = u8>) -> Vec<Job> {
    kinds.into_iter().map(|kind| Job { kind, ..Job::default() }).collect()
}

#[test]
fn skipped_records_are_finished_also_behind_a_large_backlog() {
    let mut site = Site::new(&[(FILTER, "1")]);
    site.append(BULK[0], of_kinds([1; 7]));
    site.append(BULK[0], of_kinds((0..60_000).map(|offset| (offset / 100 % 2) as u8)));
    let summary = site.summary(BULK[0]);
    assert_eq!((summary.start, summary.counts.ready, summary.totals.skipped), (Some(7), 30_000, 30_007));
    assert_eq!(site.queue.needed_offsets(BULK[0].topic).next().unwrap().1.get(), 7);
}

#[test]
fn a_new_filter_begins_behind_the_last_delivered_record() {
    let mut site = Site::new(&[(FILTER, "1")]);
    site.append(BULK[0], of_kinds([0, 1, 0, 1, 0]));
    let first = site.lock(1)[0];
    site.configure(&[(FILTER, "0")]);
    site.fail_over();
    assert_eq!(site.summary(BULK[0]).filter_start, 1);
    site.settle(first, Outcome::Return);
    assert_eq!(site.lock(10), [(BULK[0], 0), (BULK[0], 1), (BULK[0], 3)]);
}

#[test]
fn a_corrected_filter_finds_the_skipped_records_but_none_before_a_reset() {
    let mut site = Site::new(&[(FILTER, "1")]);
    site.append(BULK[0], of_kinds([1; 5]));
    site.queue.reset(BULK[0], 2, site.now);
    site.run();
    let skipped = site.summary(BULK[0]).totals.skipped;
    site.configure(&[(FILTER, "0")]);
    site.configure(&[(FILTER, "1")]);
    assert_eq!(site.summary(BULK[0]).totals.skipped, skipped, "no record counts again");
    site.configure(&[(FILTER, "0")]);
    assert_eq!(site.summary(BULK[0]).filter_start, 2);
    assert_eq!(site.lock(10), [2, 3, 4].map(|offset| (BULK[0], offset)));
}

#[test]
fn lower_topics_wait_for_the_scan_of_an_urgent_one_unless_it_fails() {
    let mut site = Site::new(&[(PRIORITY, "urgent")]);
    site.append(BULK[0], jobs_of(1, 10));
    site.silent = Some(URGENT[1]);
    site.append(URGENT[1], jobs_of(1, 1));
    site.fail_over();
    assert_eq!(site.lock(1), []);
    let scan = site.scans.iter().find(|scan| scan.at == URGENT[1]).cloned().unwrap();
    site.scans.retain(|other| *other != scan);
    site.queue.scanned(&scan, Err("no leader".to_owned()), site.now);
    assert_eq!(site.lock(1), [(BULK[0], 0)]);
    site.silent = None;
    site.run();
    assert_eq!(site.lock(2), [(URGENT[1], 0), (BULK[0], 1)]);
}

#[test]
fn snoozed_urgent_records_take_turns_with_lower_topics_and_new_ones_do_not() {
    let mut site = Site::new(&[(PRIORITY, "urgent,bulk")]);
    site.append(BULK[0], jobs_of(1, 3));
    site.append(URGENT[0], jobs_of(2, 10));
    for place in site.lock(10) {
        site.settle(place, Outcome::Snooze(Duration::from_secs(1)));
    }
    site.now.steady += Duration::from_secs(1);
    site.queue.tick(site.now);
    assert_eq!(site.work(3), [(URGENT[0], 0), (BULK[0], 0), (URGENT[0], 1)]);

    site.append(URGENT[1], jobs_of(2, 1));
    assert_eq!(site.work(1), [(URGENT[1], 0)]);
    assert_eq!(site.lock(3), [(BULK[0], 1), (BULK[0], 2), (URGENT[0], 2)]);
}

#[test]
fn an_urgent_record_behind_a_busy_key_overtakes() {
    let mut site = Site::new(&[(PRIORITY, "urgent"), (ORDER_BY_KEY, "true")]);
    site.append(BULK[0], jobs_of(1, 10));
    let with_key = |key| Job { key: Some(key), ..Job::default() };
    site.append(URGENT[0], [vec![with_key(1); 30_000], vec![with_key(2)]].concat());
    assert_eq!([site.lock(1), site.lock(1)].concat(), [(URGENT[0], 0), (URGENT[0], 30_000)]);
}

#[test]
fn weights_divide_the_deliveries_and_an_idle_topic_saves_nothing_up() {
    let mut site = Site::new(&[(PRIORITY, "urgent:4,bulk:1")]);
    BULK.into_iter().for_each(|at| site.append(at, jobs_of(1, 500)));
    site.work(100);
    URGENT.into_iter().for_each(|at| site.append(at, jobs_of(2, 500)));
    for places in [site.work(100), site.lock(100)] {
        assert!((19..=21).contains(&site.count_of(1, &places)), "{places:?}");
    }
    let places = site.work(20);
    assert!(site.logs.keys().all(|at| places.iter().any(|(other, _)| other == at)), "{places:?}");
}

#[test]
fn a_small_tenant_overtakes_200_000_records_also_after_a_failover() {
    let mut site = Site::new(&[(FAIR_BY, "key")]);
    site.append(BULK[0], jobs_of(1, 200_000));
    assert_eq!(site.lock(500).len(), 500, "a lone tenant gets all workers");
    site.append(BULK[0], jobs_of(2, 3));
    site.fail_over();
    let largest = site.queue.largest_tenants(10).into_iter();
    let largest = Vec::from_iter(largest.map(|one| (one.tenant, one.counts.ready, one.example.offset)));
    assert_eq!(largest, [(1, 199_500, 0), (2, 3, 200_000)]);
    assert_eq!(site.work(3), [200_000, 200_001, 200_002].map(|offset| (BULK[0], offset)));
    assert!(site.queue.range_count() < 1_000 && !site.summary(BULK[0]).is_lookahead_full);
}

#[test]
fn tenants_get_equal_parts_however_many_partitions_they_fill() {
    let mut site = Site::new(&[(FAIR_BY, "key")]);
    BULK.into_iter().for_each(|at| site.append(at, jobs_of(1, 100)));
    site.append(BULK[1], jobs_of(2, 100));
    for places in [site.work(40), site.lock(40)] {
        assert_eq!(site.count_of(2, &places), 20);
    }
}

#[test]
fn a_fair_queue_shows_when_it_cannot_look_further() {
    let mut site = Site::new(&[(FAIR_BY, "key")]);
    site.planning.has_room_to_choose = false;
    site.append(BULK[0], [jobs_of(1, 50_000), jobs_of(2, 1)].concat());
    assert!(site.summary(BULK[0]).is_lookahead_full && !site.summary(BULK[1]).is_lookahead_full);
    site.planning.has_room_to_choose = true;
    site.queue.check_logs();
    site.run();
    assert!(!site.summary(BULK[0]).is_lookahead_full);
    assert!(site.work(2).contains(&(BULK[0], 50_000)));
}

#[test]
#[ignore = "slow"]
fn interleaved_tenants_use_a_bounded_number_of_ranges() {
    let mut site = Site::new(&[(FAIR_BY, "key")]);
    site.append(BULK[0], (0..300_000).map(|tenant| Job { tenant, ..Job::default() }).collect());
    assert!((200_000..MAX_RANGES).contains(&site.queue.range_count()));
    assert!(site.summary(BULK[0]).is_lookahead_full);
}

#[test]
fn fairness_can_be_turned_on_and_off_while_records_are_locked() {
    let mut site = Site::new(&[]);
    site.append(BULK[0], [jobs_of(1, 10), jobs_of(2, 1)].concat());
    let first = site.lock(1)[0];
    site.configure(&[(FAIR_BY, "key")]);
    assert_eq!(site.lock(2), [(BULK[0], 1), (BULK[0], 10)]);
    site.configure(&[(FAIR_BY, "")]);
    site.settle(first, Outcome::Accept);
    assert_eq!(site.lock(100), Vec::from_iter((2..10).map(|offset| (BULK[0], offset))));
}
