//! Creates the internal topics: `__consumer_offsets` once there are a coordinator and enough brokers,
//! `__transaction_state` when the first transactional id is used, `__schemas` with the first change of the schema
//! registry, and `__delayed` with the first delayed record. If the metadata was lost, they are restored from the brokers' data.
//! Their replicas follow the number of brokers.

use crate::add_replicas;
use crate::config::{ControllerConfig, PROPOSE_TIMEOUT};
use crate::quorum::{Quorum, no_leader};
use crate::recovery::Recoveries;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use thalweg_metadata::backup::RestoreScope;
use thalweg_metadata::command::{CreateTopic, PlacementSpec};
use thalweg_metadata::more_replicas::{self, ReplicaChanges};
use thalweg_metadata::shards::FIXED_SETTINGS;
use thalweg_metadata::{Command, MetadataImage};
use thalweg_proto::ApiError;
use thalweg_types::config::Overrides;
use thalweg_types::delay::MAX_SHARDS;
use thalweg_types::internal_topics::{DELAYED_TOPIC, OFFSETS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC};
use thalweg_types::replication::default_min_insync;
use thalweg_types::{ErrorCode, MetadataVersion, TopicId, TopicName};
use tokio::sync::watch;
use tokio::time::Instant;

/// Pause before a command that the group did not accept is proposed again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Segment size in bytes. It is small because the cleaner skips the newest segment, and coordinators must
/// replay all of it.
const SEGMENT_BYTES: &str = "104857600";

/// Maximum batch size of `__consumer_offsets` in bytes. The record of a group member with all partitions must
/// fit.
const MESSAGE_BYTES: &str = "8388608";

/// How long brokers may take to report data that they have set aside, once there are enough brokers.
const REPORT_WAIT: Duration = Duration::from_secs(5);

/// The replicas of an internal topic in a cluster with as many brokers, even if it is configured with fewer.
const REDUNDANT_REPLICAS: usize = 3;

/// An internal topic and its wanted settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct InternalTopicSpec {
    name: &'static str,
    /// What the topic is for.
    users: &'static str,
    /// The number of partitions. It cannot change, because it decides to which partition a group or a
    /// transactional id belongs.
    partitions: i32,
    /// The configured replication factor. The topic is created once there are as many brokers.
    replication_factor: i32,
}

/// The internal topics that are created at their first use.
#[derive(Debug, Clone)]
pub struct TopicsOnDemand {
    /// `__transaction_state`.
    pub transactions: InternalTopic,
    /// `__schemas`.
    pub schemas: InternalTopic,
    /// `__delayed`.
    pub delayed: InternalTopic,
}

/// An internal topic that this controller creates while it leads. Cheap to clone.
#[derive(Debug, Clone)]
pub struct InternalTopic {
    wanted: InternalTopicSpec,
    /// Whether anybody needs the topic.
    is_needed: Arc<watch::Sender<bool>>,
    /// Whether it is not created after a loss of the metadata. Brokers that the controllers no longer know may have it.
    awaits_earlier: Arc<AtomicBool>,
    /// Whether the topic may get more replicas than are configured.
    auto_balance: bool,
}

impl InternalTopic {
    /// `__consumer_offsets`. It is always needed.
    pub fn offsets(config: &ControllerConfig) -> InternalTopic {
        let wanted = InternalTopicSpec {
            name: OFFSETS_TOPIC,
            users: "groups",
            partitions: config.offsets_topic_partitions,
            replication_factor: config.offsets_topic_replication_factor,
        };
        InternalTopic {
            wanted,
            is_needed: Arc::new(watch::Sender::new(true)),
            awaits_earlier: Arc::default(),
            auto_balance: config.auto_balance,
        }
    }

    /// `__transaction_state`. It is needed from the first call of [`create`](InternalTopic::create) on.
    pub fn transactions(config: &ControllerConfig) -> InternalTopic {
        let wanted = InternalTopicSpec {
            name: TRANSACTIONS_TOPIC,
            users: "transactions",
            partitions: config.transactions_topic_partitions,
            replication_factor: config.transactions_topic_replication_factor,
        };
        InternalTopic {
            wanted,
            is_needed: Arc::new(watch::Sender::new(false)),
            awaits_earlier: Arc::default(),
            auto_balance: config.auto_balance,
        }
    }

    /// `__schemas`, with as many replicas as `__consumer_offsets`. It is needed from the first call of
    /// [`create`](InternalTopic::create) on.
    pub fn schemas(config: &ControllerConfig) -> InternalTopic {
        let wanted = InternalTopicSpec {
            name: SCHEMAS_TOPIC,
            users: "schemas",
            partitions: 1,
            replication_factor: config.offsets_topic_replication_factor,
        };
        InternalTopic {
            wanted,
            is_needed: Arc::new(watch::Sender::new(false)),
            awaits_earlier: Arc::new(true.into()),
            auto_balance: config.auto_balance,
        }
    }

    /// `__delayed`, with as many replicas as `__consumer_offsets`. It is needed from the first call of
    /// [`create`](InternalTopic::create) on.
    pub fn delayed(config: &ControllerConfig) -> InternalTopic {
        let wanted = InternalTopicSpec {
            name: DELAYED_TOPIC,
            users: "delayed records",
            partitions: config.offsets_topic_partitions.min(MAX_SHARDS),
            replication_factor: config.offsets_topic_replication_factor,
        };
        InternalTopic {
            wanted,
            is_needed: Arc::new(watch::Sender::new(false)),
            awaits_earlier: Arc::default(),
            auto_balance: config.auto_balance,
        }
    }

    /// Allows an empty topic although the metadata was lost.
    pub fn give_up_earlier(&self) {
        self.awaits_earlier.store(false, Ordering::Relaxed);
    }

    fn next(&self, image: &MetadataImage, is_needed: bool) -> Next {
        match next(image, self.wanted, is_needed) {
            Next::Create if self.awaits_earlier.load(Ordering::Relaxed) && image.was_recovered() => {
                Next::AwaitEarlier
            }
            next => next,
        }
    }

    fn configured_replicas(&self) -> usize {
        self.wanted.replication_factor.unsigned_abs() as usize
    }

    /// The number of replicas that the topic should have in this cluster.
    fn replicas(&self, image: &MetadataImage) -> usize {
        let is_redundant = self.auto_balance && replica_takers(image) >= REDUNDANT_REPLICAS;
        if is_redundant {
            self.configured_replicas().max(REDUNDANT_REPLICAS)
        } else {
            self.configured_replicas()
        }
    }

    /// The changes that fit the replicas of the existing topic to the brokers. A drain never lowers their number below the
    /// configured one.
    fn resize(&self, image: &MetadataImage) -> ReplicaChanges {
        let Some(topic) = image.topic(self.wanted.name) else { return ReplicaChanges::default() };
        if !topic.internal || image.balancer().paused {
            return ReplicaChanges::default();
        }
        let raised = more_replicas::raise(image, &[topic.as_ref()], self.replicas(image));
        if raised.moves.is_empty() {
            return more_replicas::lower_for_drains(image, topic, self.configured_replicas());
        }
        raised
    }

    /// Waits until the topic exists. Returns the version of metadata that contains it. Call this on the
    /// leader.
    ///
    /// Errors: `COORDINATOR_NOT_AVAILABLE` if no coordinator or too few brokers run,
    /// `POLICY_VIOLATION`, `CONTROLLER_NOT_AVAILABLE`, `REQUEST_TIMED_OUT`.
    pub async fn create(&self, quorum: &Quorum) -> Result<MetadataVersion, ApiError> {
        let (mut changed, mut status) = (quorum.published().feed.version(), quorum.status());
        let created = async {
            loop {
                changed.borrow_and_update();
                let image = quorum.published().image();
                match self.next(&image, true) {
                    Next::Nothing => return Ok(image.version()),
                    Next::Create => _ = self.is_needed.send_replace(true),
                    // The cluster is being founded.
                    _ if image.cluster_id().is_none() => {}
                    waits => return Err(self.wanted.refusal(waits, &image)),
                }
                if changed.changed().await.is_err() {
                    return Err(no_leader());
                }
            }
        };
        tokio::select! {
            created = created => created,
            _ = status.wait_for(|status| !status.serving) => Err(no_leader()),
            () = tokio::time::sleep(PROPOSE_TIMEOUT + REPORT_WAIT) => {
                let message = format!("the topic {} was not created in time; try again", self.wanted.name);
                Err(ApiError::new(ErrorCode::RequestTimedOut, message))
            }
        }
    }

    /// Creates and resizes the topic while this controller leads. `may_have_old_data`: the cluster was founded with a
    /// given id, so brokers may hold its earlier data.
    pub async fn run(&self, quorum: &Quorum, recoveries: &Recoveries, may_have_old_data: bool) {
        let wanted = self.wanted;
        let (mut changed, mut needed) = (quorum.published().feed.version(), self.is_needed.subscribe());
        let mut logged = None;
        // Since when the topic could be created.
        let mut possible = None;
        loop {
            changed.borrow_and_update();
            let is_needed = *needed.borrow_and_update();
            let image = quorum.published().image();
            // If the metadata was lost, restore the topic from the brokers' data instead of creating an empty
            // one.
            let lost =
                image.topic(wanted.name).is_none().then(|| recoveries.internal_topic(&image, wanted.name));
            if let Some(lost) = lost.flatten() {
                let restored = match lost {
                    Ok(topic) => recoveries.restore_internal(topic).await,
                    Err(error) => Err(error),
                };
                if let Err(error) = restored {
                    tracing::warn!(topic = wanted.name, %error, "could not restore the internal topic; retrying");
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                continue;
            }
            if self.next(&image, true) == Next::Create {
                possible.get_or_insert_with(Instant::now);
            } else if wanted.has_users_data() {
                possible = None;
            }
            let next = self.next(&image, is_needed);
            if logged.replace(next) != Some(next) {
                log_wait(next, &image, wanted);
            }
            let reported = possible.unwrap_or_else(Instant::now) + REPORT_WAIT;
            let may_have_old_data = may_have_old_data || (wanted.has_users_data() && image.was_recovered());
            if next == Next::Create && may_have_old_data && Instant::now() < reported {
                // Brokers report within a few seconds that they have set the topic aside. A new topic would
                // take its name, so wait for the reports first.
                tokio::time::sleep_until(reported).await;
                continue;
            }
            if next == Next::Create {
                let replication_factor = i32::try_from(self.replicas(&image)).unwrap_or(i32::MAX);
                let spec = InternalTopicSpec { replication_factor, ..wanted };
                match quorum.propose(&create(spec, rand::random(), rand::random())).await {
                    Ok(_) => tracing::info!(
                        topic = wanted.name,
                        partitions = wanted.partitions,
                        replication_factor,
                        "internal topic created"
                    ),
                    Err(error) => {
                        tracing::warn!(topic = wanted.name, %error, "could not create the internal topic; retrying");
                        tokio::time::sleep(RETRY_PAUSE).await;
                        continue;
                    }
                }
            }
            let changes = self.resize(&image);
            if !changes.moves.is_empty() {
                match add_replicas::start(quorum, &changes).await {
                    Ok(()) => tracing::info!(
                        topic = wanted.name,
                        partitions = changes.moves.len(),
                        "the replicas of the internal topic follow the number of brokers"
                    ),
                    Err(error) => {
                        tracing::warn!(topic = wanted.name, %error, "could not change the replicas of the internal topic; retrying");
                        tokio::time::sleep(RETRY_PAUSE).await;
                    }
                }
                continue;
            }
            tokio::select! {
                Ok(()) = needed.changed() => {}
                Ok(()) = changed.changed() => {}
                // Brokers may report that they have set the topic aside. Its transactions must not stay open,
                // even if nobody begins another one.
                () = tokio::time::sleep(REPORT_WAIT), if image.topic(wanted.name).is_none() => {}
                // The Raft node has ended. This task ends with the leadership.
                else => return std::future::pending().await,
            }
        }
    }
}

/// What to do about the topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Next {
    /// The topic exists, or nobody needs it.
    Nothing,
    /// No coordinator is registered.
    AwaitCoordinator,
    /// Too few brokers could hold a replica.
    AwaitBrokers,
    /// Brokers that are down may have all replicas of an earlier topic, which the metadata has lost.
    AwaitReports,
    /// The metadata was lost, and a user has not said that there is no earlier topic.
    AwaitEarlier,
    /// A whole cluster is being restored from a backup, which may bring the topic.
    AwaitRestore,
    /// A user's topic has the name. It was created before the name was reserved.
    NameTaken,
    /// Create the topic.
    Create,
}

fn next(image: &MetadataImage, wanted: InternalTopicSpec, is_needed: bool) -> Next {
    let replicas = usize::try_from(wanted.replication_factor).unwrap_or(usize::MAX);
    match image.topic(wanted.name) {
        _ if !is_needed => Next::Nothing,
        Some(topic) if topic.internal => Next::Nothing,
        Some(_) => Next::NameTaken,
        None if wanted.has_users_data() && restores_cluster(image) => Next::AwaitRestore,
        None if image.coordinators().len() == 0 && wanted.name != DELAYED_TOPIC => Next::AwaitCoordinator,
        None if replica_takers(image) < replicas => Next::AwaitBrokers,
        None if wanted.has_users_data()
            && image.brokers().filter(|broker| broker.fenced).count() >= replicas =>
        {
            Next::AwaitReports
        }
        None => Next::Create,
    }
}

fn restores_cluster(image: &MetadataImage) -> bool {
    image.running_restore().is_some_and(|restore| matches!(restore.spec.scope, RestoreScope::Cluster { .. }))
}

/// The number of brokers that can take a replica.
fn replica_takers(image: &MetadataImage) -> usize {
    image.brokers().filter(|broker| broker.takes_replicas()).count()
}

/// Logs why the topic cannot be created.
fn log_wait(next: Next, image: &MetadataImage, wanted: InternalTopicSpec) {
    match next {
        Next::AwaitBrokers => tracing::warn!(
            topic = wanted.name,
            brokers = replica_takers(image),
            needed = wanted.replication_factor,
            "{} wait for more brokers: their topic needs one for each replica; start them, or set a smaller replication factor for it",
            wanted.users
        ),
        Next::NameTaken => tracing::error!(
            topic = wanted.name,
            "{} cannot be served: a user's topic has the name of the cluster's own; delete it",
            wanted.users
        ),
        Next::Nothing
        | Next::AwaitCoordinator
        | Next::AwaitReports
        | Next::AwaitEarlier
        | Next::AwaitRestore
        | Next::Create => {}
    }
}

impl InternalTopicSpec {
    /// Whether a new topic must not take the name of an earlier one. An empty registry would give its ids again, and
    /// delayed records would never be delivered.
    fn has_users_data(self) -> bool {
        [SCHEMAS_TOPIC, DELAYED_TOPIC].contains(&self.name)
    }

    /// The error for a caller that needs the topic.
    fn refusal(self, waits: Next, image: &MetadataImage) -> ApiError {
        let InternalTopicSpec { name, users, replication_factor, .. } = self;
        match waits {
            Next::NameTaken => {
                let message =
                    format!("a user's topic has the name {name}, which the cluster needs; delete it");
                ApiError::new(ErrorCode::PolicyViolation, message)
            }
            Next::AwaitReports => {
                let message = format!(
                    "{name} is not created while brokers are down that may have an earlier one; start or unregister them"
                );
                ApiError::new(ErrorCode::CoordinatorNotAvailable, message)
            }
            Next::AwaitRestore => {
                let message = format!("{users} wait until the restore from a backup has ended; retry");
                ApiError::new(ErrorCode::CoordinatorNotAvailable, message)
            }
            Next::AwaitEarlier => {
                let message = "the controllers were lost or restored, and brokers that are down may have the registry; start them. \
                    If there is no registry to wait for: thalweg schema configure --begin-empty";
                ApiError::new(ErrorCode::CoordinatorNotAvailable, message)
            }
            Next::AwaitBrokers => {
                let flag = if name == TRANSACTIONS_TOPIC { "transactions" } else { "offsets" };
                let message = format!(
                    "{users} need {replication_factor} brokers, and {} can take replicas; start more, or start the \
                     controllers with a smaller --{flag}-topic-replication-factor",
                    replica_takers(image)
                );
                ApiError::new(ErrorCode::CoordinatorNotAvailable, message)
            }
            Next::AwaitCoordinator | Next::Nothing | Next::Create => {
                let message = format!("{users} need a coordinator, and none is registered; start one");
                ApiError::new(ErrorCode::CoordinatorNotAvailable, message)
            }
        }
    }
}

fn create(wanted: InternalTopicSpec, id: [u8; 16], seed: u64) -> Command {
    let InternalTopicSpec { name, partitions, replication_factor, .. } = wanted;
    let min_insync = default_min_insync(replication_factor.unsigned_abs() as usize).to_string();
    let mut overrides: Overrides = [
        ("cleanup.policy", "compact"),
        ("min.insync.replicas", min_insync.as_str()),
        ("segment.bytes", SEGMENT_BYTES),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()))
    .into();
    let own: &[_] = match name {
        TRANSACTIONS_TOPIC => {
            &[("compression.type", "uncompressed"), ("unclean.leader.election.enable", "false")]
        }
        SCHEMAS_TOPIC | DELAYED_TOPIC => &FIXED_SETTINGS,
        _ => &[("compression.type", "producer"), ("max.message.bytes", MESSAGE_BYTES)],
    };
    overrides.extend(own.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
    Command::CreateTopic(CreateTopic {
        name: TopicName::new(name).expect("the constant is a valid topic name"),
        id: TopicId(id),
        placement: PlacementSpec::Counts { partitions, replication_factor },
        overrides,
        seed,
        internal: true,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_metadata::apply;
    use thalweg_metadata::backup::{BackupChange, RestoreSpec};
    use thalweg_metadata::command::{
        BrokerRef, DrainBroker, InitCluster, RegisterBroker, RegisterCoordinator,
    };
    use thalweg_types::feature_level::FEATURE_LEVEL;
    use thalweg_types::{BrokerEpoch, BrokerId, ClusterId, CoordinatorId, MetadataVersion, Timestamp};

    const WANTED: InternalTopicSpec =
        InternalTopicSpec { name: OFFSETS_TOPIC, users: "groups", partitions: 5, replication_factor: 3 };

    fn run(image: &mut MetadataImage, command: Command) {
        let version = MetadataVersion(image.version().get() + 1);
        apply(image, version, &command).unwrap();
    }

    fn founded() -> MetadataImage {
        let mut image = MetadataImage::new();
        let init = InitCluster { cluster_id: ClusterId("x".into()), feature_level: FEATURE_LEVEL };
        run(&mut image, Command::InitCluster(init));
        image
    }

    fn broker(image: &mut MetadataImage, id: i32) {
        let id = BrokerId(id);
        let register = RegisterBroker {
            id,
            cluster_id: None,
            incarnation: [1; 16],
            endpoint: "b:1".parse().unwrap(),
            internal_endpoint: "b:2".parse().unwrap(),
            rack: None,
            log_dirs: vec![format!("disk-of-{id}")],
            clean_shutdown_epoch: None,
            damaged: false,
            requires_access: false,
            kafka_endpoints: Vec::new(),
        };
        run(image, Command::RegisterBroker(register));
        let epoch = BrokerEpoch(image.version().get() as i64);
        run(image, Command::UnfenceBroker(BrokerRef { id, epoch }));
    }

    fn coordinator(image: &mut MetadataImage) {
        let register = RegisterCoordinator {
            id: CoordinatorId(0),
            cluster_id: None,
            incarnation: [1; 16],
            endpoint: "c:1".parse().unwrap(),
            rack: None,
        };
        run(image, Command::RegisterCoordinator(register));
    }

    #[test]
    fn the_registry_is_not_created_while_the_brokers_that_are_down_could_have_all_its_replicas() {
        let wanted =
            InternalTopicSpec { name: SCHEMAS_TOPIC, partitions: 1, replication_factor: 2, ..WANTED };
        let mut image = founded();
        coordinator(&mut image);
        (0..4).for_each(|id| broker(&mut image, id));
        for (id, expected) in [(BrokerId(0), Next::Create), (BrokerId(1), Next::AwaitReports)] {
            let epoch = image.broker(id).unwrap().epoch;
            run(&mut image, Command::FenceBroker(BrokerRef { id, epoch }));
            assert_eq!(next(&image, wanted, true), expected);
        }
    }

    /// A request that was noted then would create the topic after a cancellation, and prevent the next restore.
    #[test]
    fn a_restore_of_the_cluster_holds_back_the_topics_that_it_may_bring() {
        let mut image = founded();
        coordinator(&mut image);
        (0..3).for_each(|id| broker(&mut image, id));
        let restore = RestoreSpec {
            id: 1,
            request_hash: 0,
            resolved_hash: 0,
            begun_at: Timestamp(0),
            point: String::new(),
            source_cluster: String::new(),
            scope: RestoreScope::Cluster { except: Vec::new(), with_access: true },
            with_groups: true,
            without_schemas: false,
            skips_lost_records: false,
            min_internal_replicas: 1,
            min_replicas: 1,
            max_replicas: 1,
        };
        run(&mut image, Command::Backup(BackupChange::BeginRestore(restore)));
        for name in [SCHEMAS_TOPIC, DELAYED_TOPIC] {
            assert_eq!(next(&image, InternalTopicSpec { name, ..WANTED }, true), Next::AwaitRestore);
        }
        assert_eq!(next(&image, WANTED, true), Next::Create);
    }

    #[test]
    fn the_topic_waits_for_a_coordinator_and_for_brokers() {
        let mut image = founded();
        (0..3).for_each(|id| broker(&mut image, id));
        assert_eq!(next(&image, WANTED, true), Next::AwaitCoordinator);
        coordinator(&mut image);
        run(&mut image, Command::DrainBroker(DrainBroker { id: BrokerId(1), cancel: false }));
        assert_eq!(next(&image, WANTED, true), Next::AwaitBrokers, "one that is drained takes nothing");
        broker(&mut image, 7);
        assert_eq!(next(&image, WANTED, true), Next::Create);
        run(&mut image, create(WANTED, [1; 16], 2));
        assert_eq!(next(&image, WANTED, true), Next::Nothing);
        let topic = image.topic(OFFSETS_TOPIC).unwrap();
        assert!(topic.internal);
        assert_eq!((topic.partitions.len(), topic.replication_factor()), (5, 3));
        assert_eq!((topic.config.min_insync_replicas, topic.config.segment_bytes), (Some(2), 100 << 20));
        assert_eq!(topic.overrides["cleanup.policy"], "compact");
        assert_eq!(topic.config.max_message_bytes, 8 << 20);
        assert!(image.leases().all(|(_, lease)| lease.coordinator == Some(CoordinatorId(0))));
        assert_eq!(image.leases().len(), 5);
    }

    #[test]
    fn one_broker_is_enough_for_one_replica() {
        let wanted = InternalTopicSpec { partitions: 1, replication_factor: 1, ..WANTED };
        let mut image = founded();
        broker(&mut image, 0);
        coordinator(&mut image);
        run(&mut image, create(wanted, [1; 16], 2));
        let topic = image.topic(OFFSETS_TOPIC).unwrap();
        assert_eq!((topic.config.min_insync_replicas, topic.replication_factor()), (Some(1), 1));
    }

    #[test]
    fn a_topic_grows_to_the_configured_factor_and_to_three_replicas_with_three_brokers() {
        for (configured, auto_balance, expected) in
            [(1, true, [1, 3, 3]), (1, false, [1, 1, 1]), (3, false, [2, 3, 3]), (5, true, [2, 3, 4])]
        {
            let mut config = ControllerConfig::new(thalweg_types::NodeId(1), Vec::new(), "x".into());
            config.offsets_topic_replication_factor = configured;
            config.auto_balance = auto_balance;
            let topic = InternalTopic::offsets(&config);
            let mut image = founded();
            broker(&mut image, 0);
            run(&mut image, create(InternalTopicSpec { replication_factor: 1, ..WANTED }, [1; 16], 2));
            let factors = [1, 2, 3].map(|id| {
                broker(&mut image, id);
                for command in topic.resize(&image).commands() {
                    run(&mut image, command);
                }
                assert!(topic.resize(&image).moves.is_empty());
                image.topic(OFFSETS_TOPIC).unwrap().replication_factor()
            });
            assert_eq!(factors, expected, "configured: {configured}, auto_balance: {auto_balance}");
        }
    }

    #[test]
    fn a_users_topic_is_left_alone() {
        let mut image = founded();
        broker(&mut image, 0);
        let Command::CreateTopic(topic) = create(WANTED, [1; 16], 2) else { unreachable!() };
        let placement = PlacementSpec::Counts { partitions: 1, replication_factor: 1 };
        let users = CreateTopic { internal: false, placement, overrides: Overrides::new(), ..topic };
        run(&mut image, Command::CreateTopic(users));
        assert_eq!(next(&image, WANTED, true), Next::NameTaken);
    }

    #[test]
    fn the_topic_of_transactions_is_created_when_somebody_needs_it() {
        let config = ControllerConfig::new(thalweg_types::NodeId(1), Vec::new(), "x".into());
        let wanted = InternalTopic::transactions(&config).wanted;
        let refusal = |image: &MetadataImage| wanted.refusal(next(image, wanted, true), image);
        let mut image = founded();
        assert_eq!(refusal(&image).code, ErrorCode::CoordinatorNotAvailable);
        coordinator(&mut image);
        broker(&mut image, 0);
        let few = refusal(&image);
        assert!(few.message.contains("need 3 brokers, and 1 can"), "{few}");
        (1..3).for_each(|id| broker(&mut image, id));
        assert_eq!([false, true].map(|needed| next(&image, wanted, needed)), [Next::Nothing, Next::Create]);
        run(&mut image, create(wanted, [1; 16], 2));
        assert_eq!(next(&image, wanted, true), Next::Nothing);
        let topic = image.topic(TRANSACTIONS_TOPIC).unwrap();
        assert_eq!((topic.partitions.len(), topic.replication_factor()), (50, 3));
        assert_eq!((topic.config.min_insync_replicas, topic.config.segment_bytes), (Some(2), 100 << 20));
        assert_eq!(topic.overrides["cleanup.policy"], "compact");
        assert_eq!(topic.overrides["compression.type"], "uncompressed");
        assert!(!topic.config.unclean_leader_election_enable);
        assert_eq!(image.leases().len(), 50);
    }
}
