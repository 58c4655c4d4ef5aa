//! A member that uses the SDK's consumer, like an application.

use super::member_slot::{MemberSlot, Place, Places, REBALANCE, SESSION};
use crate::checker::{CommitId, HoldId, Partition, Process, Value};
use crate::determinism;
use crate::dice::Dice;
use crate::run_state::{Phase, TOPICS, number};
use crate::workload::decode;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use thalweg_client::{
    Consumer, ConsumerConfig, ConsumerRecord, OffsetAndMetadata, OffsetReset, Rebalance, RebalanceListener,
};
use thalweg_types::{Offset, PartitionId, TopicName, TopicPartition};
use tokio::time::{Instant, sleep, timeout};

/// Time limit of one poll.
const POLL: Duration = Duration::from_millis(700);
/// Time limit of a commit.
const COMMIT: Duration = Duration::from_secs(9);
/// How long the application processes records: often longer than its `max.poll.interval.ms`.
const HANG: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(14));

/// A call of the rebalance listener, and its time.
#[derive(Debug)]
struct ListenerCall {
    at: Duration,
    partitions: Vec<Partition>,
    what: CallKind,
}

#[derive(Debug)]
enum CallKind {
    Assigned,
    /// Partitions were revoked. Contains the commits that the listener made.
    Revoked(Vec<(Partition, i64)>),
    Lost,
}

struct Listener {
    commits: bool,
    told: Arc<Mutex<Vec<ListenerCall>>>,
}

impl Listener {
    fn tell(&self, partitions: &[TopicPartition], what: CallKind) {
        let partitions = partitions.iter().filter_map(named).collect();
        let told = ListenerCall { at: determinism::now(), partitions, what };
        self.told.lock().unwrap_or_else(PoisonError::into_inner).push(told);
    }
}

impl RebalanceListener for Listener {
    fn on_assigned(&self, rebalance: &mut Rebalance<'_>) {
        self.tell(rebalance.partitions(), CallKind::Assigned);
    }

    fn on_revoked(&self, rebalance: &mut Rebalance<'_>) {
        let mut commits = Vec::new();
        for at in rebalance.partitions().to_vec() {
            let position = rebalance.position(&at).filter(|_| self.commits);
            let Some((partition, offset)) = named(&at).zip(position) else { continue };
            rebalance.commit(&at, OffsetAndMetadata::from(offset));
            commits.push((partition, offset.get()));
        }
        self.tell(rebalance.partitions(), CallKind::Revoked(commits));
    }

    fn on_lost(&self, partitions: &[TopicPartition]) {
        self.tell(partitions, CallKind::Lost);
    }
}

fn named(at: &TopicPartition) -> Option<Partition> {
    number(at.topic.as_str(), at.partition.get())
}

/// Runs a member until `life` or the run ends.
pub async fn live(slot: &MemberSlot, dice: &mut Dice, life: Duration) {
    let (process, id) = slot.process();
    let told = Arc::<Mutex<Vec<ListenerCall>>>::default();
    let mut config = ConsumerConfig::new(slot.group.name);
    config.member_id = Some(id.clone());
    config.session_timeout = SESSION;
    config.max_poll_interval = REBALANCE;
    config.enable_auto_commit = slot.group.auto;
    config.auto_commit_interval = Duration::from_millis(1_500);
    config.offset_reset = OffsetReset::Earliest;
    config.max_poll_records = 20;
    config.listener = Some(Arc::new(Listener { commits: !slot.group.auto, told: Arc::clone(&told) }));
    let Ok(mut consumer) = slot.client.consumer(config) else { return };
    if consumer.subscribe(TOPICS.map(|topic| topic.name)).is_err() {
        return;
    }
    let mut member = Member { slot, process, id, told, places: Places::new() };
    // A call can last longer than the run. The history must still contain what the listener did meanwhile.
    tokio::select! {
        biased;
        () = member.work(consumer, dice, Instant::now() + life) => {}
        () = slot.run_state.reached(Phase::Done) => {}
    }
    member.follow();
    member.places.values().for_each(|place| slot.end_hold(place.hold));
}

struct Member<'a> {
    slot: &'a MemberSlot,
    process: Process,
    id: String,
    told: Arc<Mutex<Vec<ListenerCall>>>,
    places: Places,
}

impl Member<'_> {
    /// Reads and commits until `end`. Near the end of the run, members must stay, and go on until it is over.
    async fn work(&mut self, mut consumer: Consumer, dice: &mut Dice, end: Instant) {
        let slot = self.slot;
        while slot.run_state.phase() < Phase::Done && (slot.is_calm() || Instant::now() < end) {
            let polled = consumer.poll(POLL).await;
            self.follow();
            match polled {
                Ok(records) => self.take(&records),
                Err(error) => {
                    slot.say(&self.id, "not polled", &error);
                    if error.is_fatal() {
                        break;
                    }
                    sleep(Duration::from_millis(200)).await;
                }
            }
            if !slot.group.auto && dice.chance(50) {
                self.commit(&mut consumer).await;
            }
            if !slot.is_calm() && dice.chance(1) {
                sleep(dice.time(HANG.0, HANG.1)).await;
            }
        }
        if slot.is_calm() || dice.chance(50) {
            // Dropping the consumer leaves the group without a last commit.
            drop(consumer);
        } else {
            let _ = timeout(COMMIT, consumer.close()).await;
        }
    }

    /// Records the calls of the listener.
    fn follow(&mut self) {
        let all = std::mem::take(&mut *self.told.lock().unwrap_or_else(PoisonError::into_inner));
        for ListenerCall { at, partitions, what } in all {
            if let CallKind::Revoked(commits) = &what {
                for (partition, offset) in commits {
                    let Some(place) = self.places.get(partition) else { continue };
                    self.slot.run_state.history.borrow_mut().groups.commit(place.hold, *offset, at);
                }
            }
            for partition in partitions {
                if let Some(place) = self.places.remove(&partition) {
                    self.slot.run_state.history.borrow_mut().groups.ends(place.hold, at);
                }
                if matches!(what, CallKind::Assigned) {
                    let (hold, session) = self.slot.begin_hold(self.process, partition, None, false);
                    self.places.insert(partition, Place { hold, session, next: None, committed: None });
                }
            }
        }
    }

    fn take(&mut self, records: &[ConsumerRecord]) {
        let mut found: BTreeMap<Partition, Vec<(i64, Value)>> = BTreeMap::new();
        for record in records {
            let Some(partition) = named(&record.at()) else { continue };
            found.entry(partition).or_default().push((record.offset.get(), decode(record.value.as_deref())));
        }
        for (partition, records) in found {
            let Some(place) = self.places.get_mut(&partition) else { continue };
            place.next = records.last().map(|(offset, _)| offset + 1);
            self.slot.note_poll(self.process, place.session, partition, records);
        }
    }

    /// Commits the received records.
    async fn commit(&mut self, consumer: &mut Consumer) {
        let mut commits: Vec<(Partition, HoldId, CommitId, i64)> = Vec::new();
        let mut offsets = Vec::new();
        for (partition, topic, index) in crate::run_state::partitions() {
            let Some(place) = self.places.get(&partition) else { continue };
            let Some(next) = place.next.filter(|next| Some(*next) != place.committed) else { continue };
            commits.push((partition, place.hold, self.slot.begin_commit(place.hold, next), next));
            let topic = TopicName::new(topic).expect("the names of the topics are valid");
            offsets.push((TopicPartition::new(topic, PartitionId(index)), Offset(next).into()));
        }
        if offsets.is_empty() {
            return;
        }
        match timeout(COMMIT, consumer.commit_offsets(offsets)).await {
            Ok(Ok(())) => {
                for (partition, hold, commit, offset) in commits {
                    self.slot.end_commit(commit);
                    if let Some(place) = self.places.get_mut(&partition).filter(|place| place.hold == hold) {
                        place.committed = Some(offset);
                    }
                }
            }
            Ok(Err(error)) => self.slot.say(&self.id, "not committed", &error),
            Err(late) => self.slot.say(&self.id, "not committed", &late),
        }
    }
}
