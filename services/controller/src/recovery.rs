//! Recovers data that brokers hold and the metadata does not know, from the brokers' reports to the leading
//! controller.
//!
//! ```text
//!   a broker reports newer metadata         ─▶ added partitions return, and the ISR of every partition is cleared
//!   brokers report where their logs end     ─▶ once enough have: elect the replica that has every record
//!   brokers report data that they set aside ─▶ at a user's request: restore the topic, or delete the data
//!   brokers report saved access data        ─▶ once all have: restore the newest copy
//!   brokers lack copies of deleted topics   ─▶ an undelete no longer counts on them
//! ```
//! Reports are not stored. Brokers repeat them every second, so a new leader soon has them.

mod access;
mod plan;
mod report;

use crate::config::PROPOSE_TIMEOUT;
use crate::quorum::{Quorum, no_leader};
use parking_lot::Mutex;
use plan::{choose_leaders, plan_added_partitions, plan_restore};
use report::{Report, SetAsideTopic};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use thalweg_metadata::access::SET_ASIDE_ACCESS;
use thalweg_metadata::command::{
    BeginRecovery, BrokerRef, ElectRecovered, Recovery, RefreshedConfig, RestoreTopic,
};
use thalweg_metadata::{Command, MetadataImage, Response as Applied};
use thalweg_proto::internal::v1 as wire;
use thalweg_proto::{ApiError, v1};
use thalweg_types::internal_topics::{DELAYED_TOPIC, SCHEMAS_TOPIC};
use thalweg_types::limits::MAX_PARTITION_CHANGES;
use thalweg_types::{BrokerEpoch, BrokerId, ErrorCode, MetadataVersion, TopicId, TopicName, TopicPartition};
use tokio::time::{Instant, sleep};

/// How long a new leader waits for reports before it answers that no data was set aside.
const REPORT_WAIT: Duration = Duration::from_secs(3);
/// How often reports are checked while waiting.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of topics in one request.
const MAX_TOPICS_PER_REQUEST: usize = 1_000;
/// Recovery skips a random number of producer ids from this range: more than a cluster allocates between two
/// recoveries. Ids stay below 2^53 for dozens of recoveries, so that readers of JSON do not round them.
const SKIPPED_PRODUCER_IDS: Range<i64> = 1 << 32..1 << 47;
/// Maximum size in bytes of the topic configurations in one command.
const MAX_CONFIG_BYTES: usize = 2 << 20;

/// The reports that the leading controller has received, and the recovery from them.
#[derive(Clone)]
pub struct Recoveries {
    quorum: Quorum,
    received: Arc<Mutex<Received>>,
}

struct Received {
    since: Instant,
    reports: BTreeMap<BrokerId, Report>,
    /// Topics whose set-aside data a user wants to delete.
    deletions: BTreeSet<TopicId>,
    /// Whether the restore of a topic has skipped producer ids. Once is enough for all topics.
    has_skipped_ids: bool,
}

impl Received {
    fn new() -> Received {
        Received {
            since: Instant::now(),
            reports: BTreeMap::new(),
            deletions: BTreeSet::new(),
            has_skipped_ids: false,
        }
    }

    /// Data that brokers have set aside, by topic. Ignores reports of brokers that have registered again
    /// since.
    fn set_aside<'a>(
        &'a self,
        image: &MetadataImage,
    ) -> BTreeMap<TopicId, Vec<(BrokerId, &'a SetAsideTopic)>> {
        let mut topics: BTreeMap<TopicId, Vec<(BrokerId, &SetAsideTopic)>> = BTreeMap::new();
        for (id, report) in self.reports.iter().filter(|(id, report)| report.is_current(image, **id)) {
            for topic in &report.set_aside {
                topics.entry(topic.id).or_default().push((*id, topic));
            }
        }
        topics
    }
}

impl Recoveries {
    /// No report was received yet.
    pub fn new(quorum: Quorum) -> Recoveries {
        Recoveries { quorum, received: Arc::new(Mutex::new(Received::new())) }
    }

    /// Drops all reports, because a leadership begins or has ended.
    pub fn clear(&self) {
        *self.received.lock() = Received::new();
    }

    /// Stores a broker's report and does what has become possible with it: start a recovery, or elect
    /// leaders.
    ///
    /// Errors: `CONTROLLER_NOT_AVAILABLE`, `BROKER_NOT_REGISTERED`, `STALE_BROKER_EPOCH`.
    pub async fn report(
        &self,
        mut request: wire::ReportDataRequest,
    ) -> Result<wire::ReportDataResponse, ApiError> {
        if !self.quorum.is_serving() {
            return Err(no_leader());
        }
        let (id, epoch) = (BrokerId(request.broker_id), BrokerEpoch(request.broker_epoch));
        let image = self.quorum.published().image();
        match image.broker(id) {
            None => {
                let message = format!("broker {id} is not registered; register again");
                return Err(ApiError::new(ErrorCode::BrokerNotRegistered, message));
            }
            Some(known) if known.epoch != epoch => {
                let message = format!("broker {id} is registered under epoch {}, not {epoch}", known.epoch);
                return Err(ApiError::new(ErrorCode::StaleBrokerEpoch, message));
            }
            Some(_) => {}
        }
        if let Some(part) = request.access_part.take() {
            let metadata_version = self.take_access_part(part).await?.get();
            return Ok(wire::ReportDataResponse { metadata_version, ..Default::default() });
        }
        if let Some(lost) = request.lost_copies.take() {
            self.quorum.propose(&report::lose_copies(BrokerRef { id, epoch }, lost)?).await?;
        }
        let (outdated, has_access) = (request.outdated.clone(), request.access.is_some());
        let report = Report::read(epoch, request)?;
        let mut version = image.version();
        if let Some(outdated) = outdated {
            version = self.begin(id, outdated).await?;
        }
        let delete_set_aside = {
            let mut received = self.received.lock();
            let wanted = report.set_aside.iter().map(|topic| topic.id);
            let wanted: Vec<_> = wanted.filter(|id| received.deletions.contains(id)).collect();
            received.reports.insert(id, report);
            wanted
        };
        let access = if has_access { Some(self.answer_access(id).await?) } else { None };
        let (elected_at, waiting) = self.elect(id).await?;
        Ok(wire::ReportDataResponse {
            metadata_version: version.max(elected_at).get(),
            waiting,
            access,
            delete_set_aside: delete_set_aside.into_iter().map(|id| id.0.to_vec().into()).collect(),
        })
    }

    /// Starts a recovery, because a broker has newer metadata than this group.
    async fn begin(
        &self,
        broker: BrokerId,
        outdated: wire::OutdatedMetadata,
    ) -> Result<MetadataVersion, ApiError> {
        // These come first. With fewer partitions, keys would move and readers would miss records.
        let image = self.quorum.published().image();
        for topic in plan_added_partitions(&image, &outdated.added_partitions) {
            self.propose_topic(topic).await?;
        }
        let mut left = MAX_CONFIG_BYTES;
        let mut configs = Vec::new();
        for config in outdated.configs {
            let pairs = config.overrides.iter();
            let bytes =
                pairs.map(|(key, value)| key.len() + value.len()).sum::<usize>() + size_of::<TopicId>();
            let Some(rest) = left.checked_sub(bytes) else {
                tracing::error!(
                    "some topics did not get their latest configuration from the brokers; compare them"
                );
                break;
            };
            left = rest;
            configs.push(RefreshedConfig {
                topic_id: report::topic_id(&config.topic_id)?,
                overrides: config.overrides,
            });
        }
        let begin = BeginRecovery {
            outdated: MetadataVersion(outdated.version),
            parted: MetadataVersion(outdated.parted_at),
            skip_producer_ids: skip_producer_ids(),
            configs,
        };
        let (version, _) = self.quorum.propose(&Command::Recovery(Recovery::Begin(begin))).await?;
        tracing::warn!(
            %broker, parted_at = outdated.parted_at,
            "a broker knows newer metadata than the controllers have: they were restored from an older copy; the replicas of all \
             partitions are compared before any leads"
        );
        Ok(version)
    }

    /// Elects leaders for the partitions that a broker holds, if enough replicas have reported. Returns the
    /// metadata version, and what the other partitions wait for.
    async fn elect(
        &self,
        broker: BrokerId,
    ) -> Result<(MetadataVersion, Vec<wire::WaitingPartition>), ApiError> {
        let image = self.quorum.published().image();
        if image.without_isr_count() == 0 {
            return Ok((image.version(), Vec::new()));
        }
        let (elected, waiting) = choose_leaders(
            &image,
            &self.received.lock().reports,
            |_, partition| partition.replicas.contains(&broker),
            false,
        );
        let version = self.propose_leaders(elected).await?.0;
        // Only one broker logs each waiting partition.
        let is_reported_here =
            |(_, reporter, _): &(TopicPartition, BrokerId, Vec<BrokerId>)| *reporter == broker;
        let waiting =
            waiting.into_iter().filter(is_reported_here).map(|(at, _, brokers)| wire::WaitingPartition {
                topic: at.topic.to_string(),
                partition: at.partition.get(),
                brokers: brokers.iter().map(|id| id.get()).collect(),
            });
        Ok((version.max(image.version()), waiting.collect()))
    }

    /// Elects the best of the replicas that have reported for partitions without an ISR, even if other
    /// replicas may have more records. If `named` is empty, elects for all of them.
    pub async fn elect_unclean(&self, named: &[TopicPartition]) -> Result<Vec<TopicPartition>, ApiError> {
        let image = self.quorum.published().image();
        if image.without_isr_count() == 0 {
            return Ok(Vec::new());
        }
        let is_named = |at: &TopicPartition| named.is_empty() || named.contains(at);
        let (elected, _) = choose_leaders(&image, &self.received.lock().reports, |at, _| is_named(at), true);
        Ok(self.propose_leaders(elected).await?.1)
    }

    async fn propose_leaders(
        &self,
        elected: Vec<thalweg_metadata::command::RecoveredPartition>,
    ) -> Result<(MetadataVersion, Vec<TopicPartition>), ApiError> {
        let (mut version, mut all) = (MetadataVersion(0), Vec::new());
        for partitions in elected.chunks(MAX_PARTITION_CHANGES) {
            let elect = ElectRecovered { partitions: partitions.to_vec() };
            let (at, applied) = self.quorum.propose(&Command::Recovery(Recovery::Elect(elect))).await?;
            version = at;
            if let Applied::Elected(elected) = applied {
                tracing::info!(partitions = elected.len(), "leaders elected after comparing the replicas");
                all.extend(elected);
            }
        }
        Ok((version, all))
    }

    /// Lists the data that was set aside, by topic, partition and broker.
    pub async fn list(&self) -> Result<v1::ListSetAsideResponse, ApiError> {
        let image = self.quorum.current_image().await?;
        self.wait_for_reports(|received| !received.set_aside(&image).is_empty()).await;
        let received = self.received.lock();
        let mut data = Vec::new();
        for (id, topics) in received.set_aside(&image) {
            for (broker, topic) in topics {
                data.extend(topic.partitions.iter().map(|partition| v1::SetAsideData {
                    topic: topic.name.to_string(),
                    topic_id: id.to_string(),
                    partition: partition.partition.get(),
                    broker_id: broker.get(),
                    path: partition.path.clone(),
                    log_bytes: partition.log_bytes,
                    // Only such a copy has replicas without the version of their metadata.
                    removed_records: topic.known_at.get() == 0 && !partition.replicas.is_empty(),
                }));
            }
        }
        data.sort_by(|a, b| {
            (&a.topic, &a.topic_id, a.partition, a.broker_id).cmp(&(
                &b.topic,
                &b.topic_id,
                b.partition,
                b.broker_id,
            ))
        });
        Ok(v1::ListSetAsideResponse { data })
    }

    /// Restores topics. Each topic succeeds or fails on its own.
    pub async fn restore(
        &self,
        request: v1::RestoreSetAsideRequest,
    ) -> Result<v1::RestoreSetAsideResponse, ApiError> {
        let v1::RestoreSetAsideRequest { topics, new_name, without_missing } = request;
        check_count(topics.len())?;
        if topics == [SET_ASIDE_ACCESS] {
            let metadata_version = self.force_access().await?.get();
            return Ok(v1::RestoreSetAsideResponse { results: Vec::new(), metadata_version });
        }
        let new_name = Some(new_name).filter(|name| !name.is_empty());
        if new_name.is_some() && topics.len() != 1 {
            return Err(ApiError::invalid("new_name", "a new name is for exactly one topic"));
        }
        let new_name = new_name.map(|name| TopicName::new(&name)).transpose();
        let new_name = new_name.map_err(|error| {
            ApiError::new(ErrorCode::InvalidTopicName, error.to_string()).with_field("new_name")
        })?;
        let image = self.quorum.current_image().await?;
        let planned = {
            let wanted = self.find(&image, &topics).await?;
            let received = self.received.lock();
            let all = received.set_aside(&image);
            // If several topics had the same name, restore the latest.
            let mut newest: BTreeMap<&TopicName, (MetadataVersion, TopicId)> = BTreeMap::new();
            for id in wanted {
                for (_, topic) in all.get(&id).into_iter().flatten() {
                    let known = newest.entry(&topic.name).or_insert((topic.known_at, id));
                    *known = (*known).max((topic.known_at, id));
                }
            }
            let plan = |(name, (_, id)): (&TopicName, (MetadataVersion, TopicId))| {
                let holders = all.get(&id).map(Vec::as_slice).unwrap_or_default();
                (name.clone(), plan_restore(&image, id, holders, new_name.clone(), without_missing))
            };
            newest.into_iter().map(plan).collect::<Vec<_>>()
        };
        let single = planned.len() == 1;
        let (mut results, mut metadata_version) = (Vec::new(), 0);
        for (name, planned) in planned {
            let name = new_name.as_ref().unwrap_or(&name).to_string();
            let outcome = match planned {
                Ok(topic) => self.propose_topic(topic).await,
                Err(error) => Err(error),
            };
            let mut result = v1::RestoreSetAsideResult { topic: name, ..Default::default() };
            match outcome {
                Ok((version, partitions)) => {
                    metadata_version = version.get();
                    result.partition_count = partitions;
                }
                Err(error) if single => return Err(error),
                Err(error) => result.error = Some(error.to_proto()),
            }
            results.push(result);
        }
        Ok(v1::RestoreSetAsideResponse { results, metadata_version })
    }

    async fn propose_topic(&self, topic: RestoreTopic) -> Result<(MetadataVersion, u32), ApiError> {
        let skipped = if self.received.lock().has_skipped_ids { 0 } else { skip_producer_ids() };
        let topic = RestoreTopic { skip_producer_ids: skipped, ..topic };
        let (name, partitions) = (topic.name.clone(), topic.replicas.len());
        let (version, _) = self.quorum.propose(&Command::Recovery(Recovery::Restore(topic))).await?;
        self.received.lock().has_skipped_ids = true;
        tracing::info!(topic = %name, partitions, "topic restored from data that brokers had set aside");
        Ok((version, u32::try_from(partitions).unwrap_or(u32::MAX)))
    }

    /// Lets brokers delete data that they have set aside, and waits until they have done so.
    pub async fn delete(
        &self,
        request: v1::DeleteSetAsideRequest,
    ) -> Result<v1::DeleteSetAsideResponse, ApiError> {
        check_count(request.topics.len())?;
        if request.topics == [SET_ASIDE_ACCESS] {
            return self.discard_access().await.map(|()| v1::DeleteSetAsideResponse { deleted: 0 });
        }
        if request.topics.is_empty() {
            return Err(ApiError::invalid("topics", "name at least one topic"));
        }
        let image = self.quorum.current_image().await?;
        let wanted = self.find(&image, &request.topics).await?;
        let left = |received: &Received| {
            let topics = received.set_aside(&image);
            let holders = wanted.iter().filter_map(|id| topics.get(id)).flatten();
            holders.map(|(_, topic)| topic.partitions.len()).sum::<usize>()
        };
        let folders = {
            let mut received = self.received.lock();
            received.deletions.extend(&wanted);
            left(&received)
        };
        tracing::warn!(topics = ?request.topics, folders, "a user deletes data that was set aside");
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        while left(&self.received.lock()) > 0 && Instant::now() < deadline {
            sleep(CHECK_INTERVAL).await;
        }
        let mut received = self.received.lock();
        received.deletions.retain(|id| !wanted.contains(id));
        match left(&received) {
            0 => Ok(v1::DeleteSetAsideResponse { deleted: u32::try_from(folders).unwrap_or(u32::MAX) }),
            left => {
                let topics = received.set_aside(&image);
                let holders = wanted.iter().filter_map(|id| topics.get(id)).flatten();
                let brokers: BTreeSet<_> = holders.map(|(broker, _)| broker.to_string()).collect();
                let brokers = Vec::from_iter(brokers).join(", ");
                let message = format!(
                    "{left} of {folders} folders are not deleted yet, on broker {brokers}; start each that is down, \
                     look at the logs of the others, and try again"
                );
                Err(ApiError::new(ErrorCode::RequestTimedOut, message))
            }
        }
    }

    /// The internal topic `name`, if brokers have set it aside. It is restored automatically, because users
    /// cannot create internal topics.
    pub fn internal_topic(
        &self,
        image: &MetadataImage,
        name: &str,
    ) -> Option<Result<RestoreTopic, ApiError>> {
        let received = self.received.lock();
        let all = received.set_aside(image);
        // A broker may have stopped before it saved metadata with the topic. A new one must not replace its data.
        let is_internal = |topic: &SetAsideTopic| {
            topic.internal || ([SCHEMAS_TOPIC, DELAYED_TOPIC].contains(&name) && topic.known_at.get() == 0)
        };
        let mut found = all.into_iter().filter(|(_, holders)| {
            holders.iter().any(|(_, topic)| is_internal(topic) && topic.name.as_str() == name)
        });
        let newest =
            |holders: &Vec<(BrokerId, &SetAsideTopic)>| holders.iter().map(|(_, topic)| topic.known_at).max();
        let first = found.next()?;
        let (id, holders) = found.fold(first, |a, b| if newest(&b.1) > newest(&a.1) { b } else { a });
        Some(plan_restore(image, id, &holders, None, false))
    }

    /// Restores a topic that [`internal_topic`](Recoveries::internal_topic) has returned.
    pub async fn restore_internal(&self, topic: RestoreTopic) -> Result<(), ApiError> {
        self.propose_topic(topic).await.map(drop)
    }

    /// The set-aside topics with these names or ids. If `names` is empty, all of them.
    async fn find(&self, image: &MetadataImage, names: &[String]) -> Result<BTreeSet<TopicId>, ApiError> {
        let is_meant = |name: &String, topic: &SetAsideTopic| {
            topic.name.as_str() == name || topic.id.to_string() == *name
        };
        let find = |received: &Received| -> Result<BTreeSet<TopicId>, String> {
            let topics = received.set_aside(image);
            let all = || topics.values().flatten().map(|(_, topic)| *topic);
            let missing = names.iter().find(|name| !all().any(|topic| is_meant(name, topic)));
            if let Some(name) = missing {
                return Err(name.chars().take(TopicName::MAX_LEN).collect());
            }
            let meant =
                |topic: &&SetAsideTopic| names.is_empty() || names.iter().any(|name| is_meant(name, topic));
            Ok(all().filter(meant).map(|topic| topic.id).collect())
        };
        self.wait_for_reports(|received| find(received).is_ok_and(|found| !found.is_empty())).await;
        find(&self.received.lock()).map_err(|name| {
            let message = format!("no broker that is alive has set data of topic \"{name}\" aside");
            ApiError::new(ErrorCode::UnknownTopic, message).with_field("topics")
        })
    }

    /// Waits until `is_enough` returns true, or until brokers have had enough time to report.
    async fn wait_for_reports(&self, is_enough: impl Fn(&Received) -> bool) {
        let is_done = |received: &Received| received.since.elapsed() >= REPORT_WAIT || is_enough(received);
        while !is_done(&self.received.lock()) {
            sleep(CHECK_INTERVAL).await;
        }
    }
}

fn check_count(topics: usize) -> Result<(), ApiError> {
    if topics <= MAX_TOPICS_PER_REQUEST {
        return Ok(());
    }
    Err(ApiError::invalid("topics", format!("a request names at most {MAX_TOPICS_PER_REQUEST} topics")))
}

fn skip_producer_ids() -> i64 {
    rand::random_range(SKIPPED_PRODUCER_IDS)
}
