//! Controllers, brokers and clients on a simulated network.

mod broker;
mod compare;
mod controller;
mod coordinator;
mod network;
mod pair;
mod restore;
mod roster;
mod store;

pub use broker::BrokerNode;
pub use roster::{NodeKind, Roster};
pub use store::{Health, SimStore};

use crate::dice::Dice;
use crate::plan::{Plan, Profile};
use crate::run_state::{Phase, RunState, TOPICS, TRANSACTION_TOPICS, Topic, UNCLEAN};
use crate::workload::{self, conditions::COUNTER, delays::LATER, message_ids::ONCE, read::View};
use controller::ControllerNode;
use coordinator::CoordinatorNode;
use network::Network;
use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use thalweg_memory_raft_store::MemDisk;
use thalweg_metadata::{MetadataImage, PartitionImage, TopicImage};
use thalweg_sim_disk::SimStorage;
use thalweg_types::BrokerEpoch;
use thalweg_types::internal_topics::{DELAYED_TOPIC, OFFSETS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC};

/// One step of simulated time. Messages arrive between steps.
pub const TICK: Duration = Duration::from_millis(5);
/// Number of client machines. Each has a producer, a reader, and a client that reads high watermarks.
const CLIENTS: usize = 3;
/// Number of coordinators in runs with groups or transactions.
const COORDINATORS: i32 = 2;

/// All machines of one cluster, with those of its clients.
pub struct Cluster {
    network: Rc<RefCell<Network>>,
    roster: Roster,
    brokers: BTreeMap<String, BrokerNode>,
    /// The controllers, each with the last copy of its disk.
    controllers: Vec<(ControllerNode, MemDisk)>,
    /// The topics that must exist, besides the internal ones.
    topics: Vec<Topic>,
    store: Option<SimStore>,
    /// The store for restore points, which all brokers share.
    backup: Rc<RefCell<Option<SimStore>>>,
    /// The brokers' addresses for clients.
    bootstrap: Vec<String>,
}

impl Cluster {
    /// Adds all machines to a new network and starts their processes.
    pub fn new(plan: &Plan, run_state: &Rc<RunState>, dice: &mut Dice) -> Cluster {
        let network = Rc::new(RefCell::new(Network::new(dice.next())));
        let mut cluster = Cluster::of_servers(plan, &network, "", dice);
        let (brokers, bootstrap) = (cluster.brokers.clone(), cluster.bootstrap.clone());
        for index in 1..=CLIENTS {
            let name = format!("client-{index}");
            if plan.profile == Profile::Replaced {
                cluster.network().sim.client(
                    name,
                    workload::replaced::write(Rc::clone(run_state), bootstrap.clone(), index - 1),
                );
                continue;
            }
            if plan.profile == Profile::CatchUp {
                let nodes = brokers.values().cloned().collect();
                cluster
                    .network()
                    .sim
                    .client(name, workload::catch_up::run(Rc::clone(run_state), bootstrap.clone(), nodes));
                break;
            }
            let work = Work {
                run_state: Rc::clone(run_state),
                bootstrap: bootstrap.clone(),
                brokers: brokers.values().cloned().collect(),
                groups: plan.groups,
                transactions: plan.transactions,
                queues: plan.queues,
                schemas: plan.schemas,
                delays: plan.delays,
                backups: plan.backups,
                recreated_topic: plan.recreates_topics(),
                kafka: plan.kafka.then(|| cluster.kafka_addresses()),
                restores: plan.profile == Profile::Restores,
                index,
            };
            cluster.network().sim.client(name.as_str(), work.run());
            cluster.roster.add(name, NodeKind::Client);
        }
        if plan.profile == Profile::Balancing {
            let nodes = Vec::from_iter(brokers.into_values());
            let last = nodes.last().expect("a cluster has brokers");
            last.joins_after.set(Some(dice.time(plan.faults_for / 5, plan.faults_for / 2)));
            cluster
                .network()
                .sim
                .client("operator", workload::balancer::operate(Rc::clone(run_state), bootstrap, nodes));
            cluster.roster.add("operator".to_owned(), NodeKind::Client);
        }
        cluster
    }

    /// Starts the servers of a cluster, without clients. The names of their machines begin with `prefix`.
    fn of_servers(plan: &Plan, network: &Rc<RefCell<Network>>, prefix: &str, dice: &mut Dice) -> Cluster {
        let sim = &mut network.borrow_mut().sim;
        let mut roster = Roster::default();
        let voters: Vec<String> =
            (1..=plan.controllers).map(|id| format!("{prefix}controller-{id}")).collect();
        let endpoints: Vec<String> =
            voters.iter().map(|name| format!("{name}:{}", controller::PORT)).collect();
        let mut controllers = Vec::new();
        for (index, name) in voters.iter().enumerate() {
            let replicas = plan.brokers.min(3) as i32;
            let mut node = ControllerNode::new(index as u64 + 1, name.clone(), endpoints.clone(), replicas);
            node.balances_soon = plan.profile == Profile::Balancing;
            controllers.push((node.clone(), MemDisk::new()));
            sim.host(name.as_str(), move || node.clone().run());
            roster.add(name.clone(), NodeKind::Controller);
        }
        let (mut brokers, store) = (BTreeMap::new(), plan.tier.then(SimStore::default));
        let backup = Rc::new(RefCell::new(plan.backups.then(SimStore::default)));
        for id in 1..=plan.brokers {
            let name = format!("{prefix}broker-{id}");
            let mut node =
                BrokerNode::new(id as i32, name.clone(), endpoints.clone(), plan.kafka, dice.next());
            node.store.clone_from(&store);
            node.backup = Rc::clone(&backup);
            if plan.profile == Profile::Replaced {
                // With access control, a producer id also depends on a secret of its cluster.
                node.access = thalweg_broker::AccessMode::Off;
            }
            if plan.profile == Profile::CatchUp {
                node.throttled_rate = Some(workload::catch_up::RATE);
            }
            if plan.profile == Profile::Balancing {
                node.throttled_rate = Some(workload::balancer::RATE);
                node.disk_size = Some(workload::balancer::disk_size(id));
            }
            brokers.insert(name.clone(), node.clone());
            sim.host(name.as_str(), move || node.clone().run());
            roster.add(name, NodeKind::Broker);
        }
        let has_coordinators = plan.groups
            || plan.transactions
            || plan.queues
            || plan.schemas
            || plan.backups
            || plan.profile == Profile::CatchUp;
        for id in 1..=if has_coordinators { COORDINATORS } else { 0 } {
            let name = format!("{prefix}coordinator-{id}");
            let node = CoordinatorNode::new(id, name.clone(), endpoints.clone());
            sim.host(name.as_str(), move || node.clone().run());
            roster.add(name, NodeKind::Coordinator);
        }
        let bootstrap: Vec<String> =
            brokers.keys().map(|name| format!("{name}:{}", broker::PUBLIC_PORT)).collect();
        let with_transactions = TRANSACTION_TOPICS.into_iter().filter(|_| plan.transactions);
        let unclean = plan.side_topics().into_iter().filter(|topic| topic.name == UNCLEAN.name);
        let topics = TOPICS.into_iter().chain(with_transactions).chain(unclean).collect();
        Cluster {
            network: Rc::clone(network),
            roster,
            brokers,
            controllers,
            topics,
            store,
            backup,
            bootstrap,
        }
    }

    /// Runs one step of simulated time.
    pub fn step(&mut self) -> Result<(), String> {
        self.tick_disks();
        self.network().sim.step().map(drop).map_err(|error| error.to_string())
    }

    /// Sets the time of the brokers' disks. A cluster needs this when the other one runs the step.
    pub fn tick_disks(&self) {
        self.brokers.values().for_each(BrokerNode::tick);
    }

    /// Returns the brokers' addresses for clients.
    pub fn bootstrap(&self) -> &[String] {
        &self.bootstrap
    }

    /// Returns the brokers' addresses for Kafka's protocol.
    pub fn kafka_addresses(&self) -> Vec<String> {
        self.brokers.keys().map(|name| format!("{name}:{}", broker::KAFKA_PORT)).collect()
    }

    /// Changes how the object stores behave, if there are any.
    pub fn set_store_health(&self, health: Health) {
        self.store.iter().chain(&*self.backup.borrow()).for_each(|store| store.set_health(health));
    }

    /// Returns a copy of the store for restore points, if there is one.
    pub fn copy_backup(&self) -> Option<SimStore> {
        self.backup.borrow().as_ref().map(SimStore::copy)
    }

    /// Gives the brokers another store for restore points, from their next start on.
    pub fn set_backup(&self, store: SimStore) {
        self.backup.replace(Some(store));
    }

    /// Adds a machine with a client, which gets the brokers' addresses.
    pub fn add_client<F: Future<Output = ()> + 'static>(
        &mut self,
        name: &str,
        client: impl FnOnce(Vec<String>) -> F,
    ) {
        let running = client(self.bootstrap.clone());
        self.roster.add(name.to_owned(), NodeKind::Client);
        self.network().sim.client(name, async move {
            running.await;
            Ok(())
        });
    }

    /// Returns how many offsets all replicas together must read from the object store.
    pub fn offsets_only_in_store(&self) -> u64 {
        let replicas = self
            .brokers
            .values()
            .filter_map(BrokerNode::running)
            .flat_map(|running| running.replicas.served());
        replicas
            .map(|one| (one.log().log_start_offset().get() - one.log_start().get()).max(0).unsigned_abs())
            .sum()
    }

    /// Returns the network.
    pub fn network(&self) -> RefMut<'_, Network> {
        self.network.borrow_mut()
    }

    /// Returns the names of all nodes.
    pub fn roster(&self) -> &Roster {
        &self.roster
    }

    /// Returns the disk of a broker.
    pub fn disk(&self, broker: &str) -> SimStorage {
        self.broker(broker).disk()
    }

    /// Replaces the disk of a broker with an empty one. The broker must be stopped.
    pub fn replace_disk(&self, broker: &str, seed: u64) {
        self.broker(broker).replace_disk(seed);
    }

    /// Copies the disks of all controllers.
    pub fn copy_controllers(&mut self) {
        self.controllers.iter_mut().for_each(|(node, copy)| *copy = node.copy_disk());
    }

    /// Kills all controllers, and replaces their disks by empty ones or by the copies.
    pub fn replace_controllers(&mut self, are_empty: bool) {
        let cluster_id = self.image().and_then(|image| image.cluster_id().cloned());
        self.roster.of(NodeKind::Controller).iter().for_each(|node| self.crash(node));
        for (node, copy) in &self.controllers {
            node.replace_disk(if are_empty { MemDisk::new() } else { copy.copy() }, cluster_id.clone());
        }
    }

    /// Replaces all servers by those of a new cluster, with the same addresses.
    pub fn replace_all(&mut self, dice: &mut Dice) {
        let servers = self.servers();
        servers.iter().for_each(|node| self.crash(node));
        self.controllers.iter().for_each(|(node, _)| node.replace_disk(MemDisk::new(), None));
        self.brokers.values().for_each(|broker| broker.replace_disk(dice.next()));
        servers.iter().for_each(|node| self.start(node));
    }

    /// Returns the names of all nodes that are no clients.
    pub fn servers(&self) -> Vec<String> {
        [NodeKind::Controller, NodeKind::Broker, NodeKind::Coordinator]
            .map(|kind| self.roster.of(kind))
            .concat()
    }

    /// Sets the error of a broker's clock in milliseconds.
    pub fn set_clock(&self, broker: &str, wrong_by: i64) {
        self.broker(broker).clock().set_wrong_by(wrong_by);
    }

    /// Returns the newest metadata that any broker has.
    fn image(&self) -> Option<Arc<MetadataImage>> {
        let images = self.brokers.values().filter_map(|broker| Some(broker.running()?.metadata.snapshot()));
        images.max_by_key(|image| image.version())
    }

    /// Returns the epoch of a broker's registration.
    pub fn epoch_of(&self, broker: &str) -> Option<BrokerEpoch> {
        self.image()?.broker(self.broker(broker).id()).map(|broker| broker.epoch)
    }

    /// Returns whether a broker has a newer registration than `since`, and is in the ISR of a partition.
    pub fn has_rejoined(&self, broker: &str, since: BrokerEpoch) -> bool {
        let (Some(image), id) = (self.image(), self.broker(broker).id()) else { return false };
        let recreated_topic = image.broker(id).is_some_and(|broker| broker.epoch > since);
        recreated_topic && partitions_of(&image).any(|partition| partition.isr.contains(&id))
    }

    /// Returns the broker that leads most partitions.
    pub fn busiest(&self) -> Option<String> {
        let image = self.image()?;
        let led = |id| partitions_of(&image).filter(|partition| partition.leader == id).count();
        self.brokers.iter().max_by_key(|(_, broker)| led(broker.id())).map(|(name, _)| name.clone())
    }

    fn broker(&self, name: &str) -> &BrokerNode {
        self.brokers.get(name).expect("the node is a broker")
    }

    /// Returns whether all brokers run, and all of them see every replica in sync.
    pub fn is_whole(&self) -> bool {
        self.brokers.values().all(|broker| {
            let Some(running) = broker.running() else { return false };
            let image = running.metadata.snapshot();
            let is_in_sync =
                |topic: &TopicImage| topic.partitions.iter().all(|one| one.isr.len() == one.replicas.len());
            let others = [
                OFFSETS_TOPIC,
                TRANSACTIONS_TOPIC,
                SCHEMAS_TOPIC,
                DELAYED_TOPIC,
                LATER.name,
                COUNTER.name,
                ONCE.name,
                workload::backups::INPUTS.name,
                workload::backups::OUTPUTS.name,
            ]
            .into_iter()
            .filter_map(|topic| image.topic(topic));
            self.topics.iter().all(|topic| image.topic(topic.name).is_some_and(|topic| is_in_sync(topic)))
                && others.into_iter().all(|topic| is_in_sync(topic))
        })
    }

    /// Kills the process of a node.
    pub fn crash(&mut self, node: &str) {
        if let Some(broker) = self.brokers.get(node) {
            broker.crashed();
        }
        self.network().sim.crash(node);
    }

    /// Starts the process of a node again.
    pub fn start(&mut self, node: &str) {
        self.network().sim.bounce(node);
    }

    /// Starts and kills the brokers as their [`BrokerNode::switch`] asks.
    pub fn apply_switches(&mut self) {
        for name in self.roster.of(NodeKind::Broker) {
            match self.broker(&name).switch.take() {
                Some(true) => self.start(&name),
                Some(false) => self.crash(&name),
                None => {}
            }
        }
    }

    /// Returns the replicas that differ below the high watermark.
    pub fn differences(&self) -> Vec<crate::checker::Anomaly> {
        let mut found = compare::differences(&self.brokers);
        found.extend(self.brokers.values().flat_map(workload::catch_up::missed_deletions));
        found
    }
}

/// Returns the partitions of the simulation's topics.
fn partitions_of(image: &MetadataImage) -> impl Iterator<Item = &PartitionImage> {
    let topics = TOPICS.iter().filter_map(|topic| image.topic(topic.name));
    topics.flat_map(|topic| topic.partitions.iter().map(AsRef::as_ref))
}

/// The clients on one machine.
struct Work {
    run_state: Rc<RunState>,
    bootstrap: Vec<String>,
    brokers: Vec<BrokerNode>,
    groups: bool,
    transactions: bool,
    queues: bool,
    schemas: bool,
    delays: bool,
    backups: bool,
    /// Whether a topic is deleted and created again.
    recreated_topic: bool,
    /// Whether controllers are lost or restored.
    restores: bool,
    /// The addresses for Kafka's protocol, if the brokers serve it.
    kafka: Option<Vec<String>>,
    index: usize,
}

impl Work {
    async fn run(self) -> turmoil::Result {
        let Work {
            run_state,
            bootstrap,
            brokers,
            groups,
            transactions,
            queues,
            schemas,
            delays,
            backups,
            recreated_topic,
            restores,
            kafka,
            index,
        } = self;
        let (first, nodes, brokers) = (index == 1, brokers.clone(), brokers.len());
        let extras = workload::queue::Extras { transactions, recreated_topic };
        if first {
            workload::create_topics(&run_state, &bootstrap, brokers, transactions).await;
            if queues {
                workload::queue::create(&run_state, &bootstrap, extras).await;
                workload::redrives::start(&run_state, &bootstrap).await;
            }
            if schemas {
                workload::schemas::create(&run_state, &bootstrap).await;
            }
            if delays {
                workload::delays::create(&run_state, &bootstrap, brokers).await;
                workload::message_ids::create(&run_state, &bootstrap, brokers).await;
            }
            if backups {
                workload::backups::create(&run_state, &bootstrap).await;
            }
            run_state.enter(Phase::Faults);
        }
        let producing = tokio::task::spawn_local(workload::produce(Rc::clone(&run_state), bootstrap.clone()));
        let reading = workload::read(Rc::clone(&run_state), bootstrap.clone(), View::Plain);
        let reading = tokio::task::spawn_local(reading);
        let asking = tokio::task::spawn_local(workload::ask_ends(Rc::clone(&run_state), bootstrap.clone()));
        if groups {
            workload::consume(&run_state, &bootstrap, index);
        }
        if queues {
            workload::queue::start(&run_state, &bootstrap, kafka.as_deref(), extras, index);
        }
        let mut others = Vec::new();
        if backups && index == CLIENTS {
            others.extend(workload::backups::start(&run_state, &bootstrap));
        }
        if delays {
            others.extend(workload::message_ids::start(&run_state, &bootstrap, transactions, index));
            others.extend(workload::delays::start(
                &run_state,
                &bootstrap,
                kafka.as_deref(),
                transactions,
                index,
            ));
        }
        if schemas {
            others.push(tokio::task::spawn_local(workload::schemas::work(
                Rc::clone(&run_state),
                bootstrap.clone(),
                index,
            )));
        }
        if first {
            let view = if transactions { View::Uncommitted } else { View::Plain };
            others.push(tokio::task::spawn_local(workload::search(
                Rc::clone(&run_state),
                bootstrap.clone(),
                view,
            )));
        }
        if first && restores {
            tokio::task::spawn_local(workload::restore_topics(Rc::clone(&run_state), bootstrap.clone()));
        } else if first {
            let rights = workload::rights::change_and_use(Rc::clone(&run_state), bootstrap.clone(), nodes);
            others.push(tokio::task::spawn_local(rights));
        }
        if transactions {
            others.extend(workload::transactions::start(
                &run_state,
                &bootstrap,
                kafka.as_deref().unwrap_or_default(),
                index,
            ));
        }
        if let Some(brokers) = &kafka {
            if groups && first {
                workload::watch_kafka_group(&run_state, &bootstrap);
            }
            others.extend(workload::kafka::start(&run_state, brokers, groups, transactions));
            let with_port =
                |kafka: &String| Some(format!("{}:{}", kafka.rsplit_once(':')?.0, broker::HTTP_PORT));
            let brokers = Vec::from_iter(brokers.iter().filter_map(with_port));
            let writing = workload::http::produce(Rc::clone(&run_state), brokers.clone());
            others.push(tokio::task::spawn_local(Rc::clone(&run_state).producing(writing)));
            if first {
                others.push(tokio::task::spawn_local(workload::http::follow(Rc::clone(&run_state), brokers)));
            }
        }
        if recreated_topic {
            let (run_state, bootstrap) = (|| Rc::clone(&run_state), || bootstrap.clone());
            others
                .push(tokio::task::spawn_local(workload::recreated_topic::produce(run_state(), bootstrap())));
            others.push(tokio::task::spawn_local(workload::recreated_topic::read(run_state(), bootstrap())));
            if first {
                let replacing =
                    workload::recreated_topic::create_and_delete(run_state(), bootstrap(), brokers);
                others.push(tokio::task::spawn_local(replacing));
            }
        }
        producing.await?;
        reading.await?;
        asking.await?;
        for task in others {
            task.await?;
        }
        run_state.reached(Phase::Drain).await;
        if first {
            workload::drain(Rc::clone(&run_state), bootstrap.clone()).await;
            if recreated_topic {
                workload::recreated_topic::drain(&run_state, &bootstrap).await;
            }
            if transactions {
                workload::transactions::drain(&run_state, &bootstrap).await;
            }
            if schemas {
                workload::schemas::drain(&run_state, &bootstrap).await;
            }
            if delays {
                workload::delays::drain(&run_state, &bootstrap).await;
                workload::message_ids::drain(&run_state, &bootstrap).await;
            }
            if backups {
                workload::backups::drain(&run_state, &bootstrap).await;
            }
            run_state.enter(Phase::Settle);
            if groups {
                workload::settle(&run_state, &bootstrap).await;
            }
            if queues {
                workload::queue::settle(&run_state, &bootstrap, extras).await;
                workload::redrives::settle(&run_state, &bootstrap).await;
            }
            run_state.enter(Phase::Done);
        }
        run_state.reached(Phase::Done).await;
        Ok(())
    }
}
