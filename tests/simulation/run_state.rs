//! State that all parts of a run share: the current phase, and the recorded history.

use crate::checker::{Group, History, Lives, Partition, Process, Queues, Redrives, Transactions, Value};
use crate::dice::Dice;
use crate::{checker, determinism};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::sleep;

/// Phase of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The cluster starts and the topics are created.
    Setup,
    /// Clients work, and faults happen.
    Faults,
    /// All faults have ended. Clients still work.
    Healed,
    /// Producers complete their pending records.
    Finish,
    /// Every partition is read from start to end.
    Drain,
    /// Groups catch up with the result of the drain.
    Settle,
    /// The run is complete.
    Done,
}

/// A topic of the simulation.
#[derive(Debug, Clone, Copy)]
pub struct Topic {
    /// Name of the topic.
    pub name: &'static str,
    /// Number of partitions.
    pub partitions: u32,
    /// `min.insync.replicas`, limited by the size of the cluster.
    pub min_insync: u32,
}

/// One topic that survives the loss of any single broker, and one whose ISR may shrink to one replica
/// (KIP-966).
pub const TOPICS: [Topic; 2] = [
    Topic { name: "firm", partitions: 3, min_insync: 2 },
    Topic { name: "thin", partitions: 2, min_insync: 1 },
];

/// The topics of the workload with transactions. Some producers copy all records of the first topic to the
/// second one.
pub const TRANSACTION_TOPICS: [Topic; 2] = [ORDERS, RESULTS];
/// The topic with the originals.
pub const ORDERS: Topic = Topic { name: "orders", partitions: 2, min_insync: 2 };
/// The topic with the copies.
pub const RESULTS: Topic = Topic { name: "results", partitions: 2, min_insync: 2 };

/// A topic with transactions that allows unclean elections. It has two replicas, and may lose records.
pub const UNCLEAN: Topic = Topic { name: "unclean", partitions: 3, min_insync: 1 };
/// A topic with transactions that is deleted and created again.
pub const PASSING: Topic = Topic { name: "passing", partitions: 2, min_insync: 2 };

/// A consumer group of the simulation.
#[derive(Debug, Clone, Copy)]
pub struct GroupPlan {
    /// Number of the group in the history.
    pub group: Group,
    /// Name of the group.
    pub name: &'static str,
    /// Whether the group commits automatically. The history does not contain automatic commits.
    pub auto: bool,
}

/// One group whose members commit explicitly, and one that commits automatically.
pub const GROUPS: [GroupPlan; 2] = [
    GroupPlan { group: Group(0), name: "by-hand", auto: false },
    GroupPlan { group: Group(1), name: "by-itself", auto: true },
];

/// A group with both of Kafka's protocols.
pub const KAFKA_GROUP: GroupPlan = GroupPlan { group: Group(2), name: "kafka", auto: false };

/// Returns all partitions, with consecutive numbers. A run without transactions does not have those of
/// [`TRANSACTION_TOPICS`].
pub fn all_partitions() -> impl Iterator<Item = (Partition, &'static str, i32)> {
    let each = |topic: &'static Topic| (0..topic.partitions).map(move |index| (topic.name, index as i32));
    TOPICS
        .iter()
        .chain(&TRANSACTION_TOPICS)
        .flat_map(each)
        .enumerate()
        .map(|(place, (name, index))| (Partition(place as u32), name, index))
}

/// Returns the partitions of [`TOPICS`].
pub fn partitions() -> impl Iterator<Item = (Partition, &'static str, i32)> {
    all_partitions().filter(|(_, name, _)| TOPICS.iter().any(|topic| topic.name == *name))
}

/// Returns the partitions of one topic.
pub fn partitions_of(topic: Topic) -> impl Iterator<Item = (Partition, &'static str, i32)> {
    all_partitions().filter(move |(_, name, _)| *name == topic.name)
}

/// Returns the number of a partition, or `None` for other topics.
pub fn number(topic: &str, index: i32) -> Option<Partition> {
    let found = all_partitions().find(|(_, name, number)| *name == topic && *number == index);
    found.map(|(partition, ..)| partition)
}

/// Shared by everything in one simulation, which runs on one thread.
pub struct RunState {
    phase: Cell<Phase>,
    next_process: Cell<u32>,
    next_value: Cell<u64>,
    next_session: Cell<u32>,
    dice: RefCell<Dice>,
    /// All recorded events.
    pub history: RefCell<History>,
    /// The events of the topic that is deleted and created again.
    pub lives: RefCell<Lives>,
    /// The events of the topics with transactions.
    pub transactions: RefCell<Transactions>,
    /// The events of queues.
    pub queues: RefCell<Queues>,
    /// The runs of jobs that are retried and redriven.
    pub redrives: RefCell<Redrives>,
    /// The events of the schema registry.
    pub schemas: RefCell<checker::Schemas>,
    /// The events of delayed records and conditional writes.
    pub delays: RefCell<checker::Delays>,
    /// The writes with message ids.
    pub message_ids: RefCell<checker::MessageIds>,
    /// The events of the workload for backups.
    pub backups: RefCell<checker::Backups>,
    /// Whether their records are deleted during the run.
    pub trims_message_ids: bool,
    /// The topics besides [`TRANSACTION_TOPICS`] to which transactions write.
    pub side_topics: Vec<Topic>,
    /// What went wrong with the rights of the guest.
    pub rights: RefCell<Vec<checker::Anomaly>>,
    /// Whether topics can be set aside for a while, because the controllers are lost.
    pub sets_aside: Cell<bool>,
    /// Whether the topics use an object store.
    pub uses_store: Cell<bool>,
    /// Number of producers that still copy records.
    pub copying: Cell<u32>,
    /// Whether all records were copied, so that these producers can end.
    pub copied: Cell<bool>,
    /// Why groups have not caught up, at the last check.
    pub unsettled: RefCell<String>,
    /// Number of producers that still work.
    pub working: Cell<u32>,
}

impl RunState {
    /// Creates the state of a new run.
    pub fn new(dice: Dice, side_topics: Vec<Topic>, trims_message_ids: bool) -> RunState {
        RunState {
            phase: Cell::new(Phase::Setup),
            next_process: Cell::new(1),
            next_value: Cell::new(1),
            next_session: Cell::new(1),
            dice: RefCell::new(dice),
            history: RefCell::default(),
            lives: RefCell::default(),
            transactions: RefCell::default(),
            queues: RefCell::default(),
            redrives: RefCell::default(),
            schemas: RefCell::default(),
            delays: RefCell::default(),
            message_ids: RefCell::default(),
            backups: RefCell::default(),
            trims_message_ids,
            side_topics,
            rights: RefCell::default(),
            sets_aside: Cell::new(false),
            uses_store: Cell::default(),
            copying: Cell::new(0),
            copied: Cell::new(false),
            unsettled: RefCell::default(),
            working: Cell::new(0),
        }
    }

    /// Creates the state for the clients of a second cluster. Their ids and values differ from those of the first.
    pub fn of_second_cluster(dice: Dice) -> RunState {
        RunState {
            next_process: Cell::new(1_000_000),
            next_value: Cell::new(1_000_000_000),
            ..RunState::new(dice, Vec::new(), false)
        }
    }

    /// Runs a producer. The last read waits for it, and so sees all that it has written.
    pub async fn producing(self: Rc<Self>, producer: impl Future<Output = ()>) {
        self.working.set(self.working.get() + 1);
        producer.await;
        self.working.set(self.working.get() - 1);
    }

    /// Returns the current phase.
    pub fn phase(&self) -> Phase {
        self.phase.get()
    }

    /// Starts the next phase.
    pub fn enter(&self, phase: Phase) {
        tracing::info!(target: "thalweg_simulation", ?phase, "phase");
        self.phase.set(phase);
    }

    /// Waits until the run has reached `phase`.
    pub async fn reached(&self, phase: Phase) {
        while self.phase() < phase {
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Returns a new client id.
    pub fn process(&self) -> Process {
        let process = self.next_process.get();
        self.next_process.set(process + 1);
        Process(process)
    }

    /// Returns a value that was never sent before.
    pub fn value(&self) -> Value {
        let value = self.next_value.get();
        self.next_value.set(value + 1);
        Value(value)
    }

    /// Returns a unique session number for the polls of a member.
    pub fn session(&self) -> u32 {
        let session = self.next_session.get();
        self.next_session.set(session + 1);
        session
    }

    /// Returns a random generator for one client.
    pub fn dice(&self) -> Dice {
        self.dice.borrow_mut().fork()
    }

    /// Returns the simulated time.
    pub fn now(&self) -> Duration {
        determinism::now()
    }

    /// Looks at the events so far that concern restore points.
    pub fn with_recorded<T>(&self, look: impl FnOnce(checker::Recorded<'_>) -> T) -> T {
        look(checker::Recorded {
            history: &self.history.borrow(),
            transactions: &self.transactions.borrow(),
            delays: &self.delays.borrow(),
            schemas: &self.schemas.borrow(),
            backups: &self.backups.borrow(),
        })
    }

    /// Returns the anomalies of the recorded events. `reading_on`: also check readers that continue when
    /// their topic is replaced.
    pub fn check(&self, reading_on: bool) -> Vec<checker::Anomaly> {
        let mut found = checker::check(&self.history.borrow());
        found.extend(self.lives.borrow().check(reading_on));
        found.extend(self.transactions.borrow().check());
        found.extend(self.queues.borrow().check());
        found.extend(self.redrives.borrow().check());
        found.extend(self.schemas.borrow().check());
        found.extend(self.delays.borrow().check());
        found.extend(self.message_ids.borrow().check());
        found.extend(self.rights.borrow().iter().cloned());
        found
    }
}
