//! The metrics of a broker. They are read from its partitions at each scrape.

mod backups;
mod compaction;
mod delays;
mod message_ids;
mod mirrors;
mod schemas;
mod tier;
mod transactions;

use crate::kafka;
use crate::operations::measure;
use crate::parts::Parts;
use compaction::Compacted;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use thalweg_partition::DirState;
use thalweg_partition::engine::CrossRackBytes;
use thalweg_partition::problems::ProblemKind;
use thalweg_partition::replicas::Partition;
use thalweg_runtime::byte_budget::ByteBudget;
use thalweg_runtime::observe::{Family, MetricSource, Samples};
use thalweg_types::{Timestamp, TopicName};
use transactions::OpenTransactions;

/// How many topics get time series of their own. All further topics are reported together as
/// [`OTHER_TOPICS`], so that a cluster with many topics does not overload its monitoring.
pub const MAX_TOPICS: usize = 1_000;
/// The label that stands for all further topics. No topic can have this name.
pub const OTHER_TOPICS: &str = "(other)";

static RECORDS_IN: Family =
    Family::counter("thalweg_topic_records_in_total", "Records that producers wrote.", &["topic"]);
static BYTES_IN: Family = Family::counter(
    "thalweg_topic_bytes_in_total",
    "Bytes of batches that producers wrote, as stored.",
    &["topic"],
);
static RECORDS_OUT: Family = Family::counter(
    "thalweg_topic_records_out_total",
    "Records that this broker has sent to its consumers and workers, from any replica. A consumer of batches gets whole batches.",
    &["topic"],
);
static BYTES_OUT: Family =
    Family::counter("thalweg_topic_bytes_out_total", "Bytes of these records, as sent.", &["topic"]);
static BYTES_READ: Family = Family::counter(
    "thalweg_log_read_bytes_total",
    "Bytes that were read from the replicas on this broker for consumers, queues and searches.",
    &["topic"],
);
static LOG_BYTES: Family = Family::gauge("thalweg_log_size_bytes", "Bytes in segment files.", &["topic"]);
static SEGMENTS: Family = Family::gauge("thalweg_log_segments", "Segments.", &["topic"]);
static REPLICATED_IN: Family =
    Family::counter("thalweg_replication_bytes_in_total", "Bytes of batches that came from leaders.", &[]);
static REPLICATED_OUT: Family = Family::counter(
    "thalweg_replication_bytes_out_total",
    "Bytes of batches that were read for followers.",
    &[],
);
static CROSS_RACK: Family = Family::counter(
    "thalweg_cross_rack_bytes_total",
    "Bytes of records that went to another rack: read by a client or broker that names its rack, sent to a follower, or forwarded to a leader.",
    &["traffic"],
);
static UNSYNCED: Family = Family::gauge(
    "thalweg_log_unsynced_bytes",
    "Bytes of records that are appended and not on disk yet.",
    &[],
);
static PARTITIONS: Family = Family::gauge("thalweg_broker_partitions", "Replicas on this broker.", &["role"]);
static UNDER_REPLICATED: Family = Family::gauge(
    "thalweg_under_replicated_partitions",
    "Partitions led here of which a replica is not in sync.",
    &[],
);
static UNDER_MIN_ISR: Family = Family::gauge(
    "thalweg_under_min_isr_partitions",
    "Partitions led here that take no acks=all writes, because fewer replicas are in sync than min.insync.replicas.",
    &[],
);
static ISR_SHRINKS: Family =
    Family::counter("thalweg_isr_shrinks_total", "How often the ISR of a partition led here shrank.", &[]);
static ISR_EXPANDS: Family =
    Family::counter("thalweg_isr_expands_total", "How often the ISR of a partition led here grew.", &[]);
static BUDGET: Family = Family::gauge(
    "thalweg_broker_budget_bytes",
    "Bytes held: of produce requests not acknowledged, of responses not sent, of fetch sessions, of reads from disks, of messages that are being received.",
    &["budget"],
);
static BUDGET_LIMIT: Family = Family::gauge(
    "thalweg_broker_budget_limit_bytes",
    "Bytes beyond which a budget has no more room.",
    &["budget"],
);
static THROTTLED: Family = Family::counter(
    "thalweg_broker_throttled_total",
    "Requests without room in their budget: refused with THROTTLED, or held back until there was some. Reclaimed counts the stalled readers that had to give up their memory.",
    &["budget", "how"],
);
static CATCH_UP: Family = Family::counter(
    "thalweg_replication_catch_up_bytes_total",
    "Bytes that were asked of leaders to catch up, within replication.throttled.rate.",
    &[],
);
static CATCH_UP_HELD: Family = Family::counter(
    "thalweg_replication_throttled_total",
    "How often catching up had to wait for replication.throttled.rate.",
    &[],
);
static FENCED: Family = Family::gauge(
    "thalweg_broker_fenced",
    "1 while the controllers hold this broker for gone, or it is not registered.",
    &[],
);
static PROBLEMS: Family = Family::gauge(
    "thalweg_broker_problems",
    "What is wrong on this broker, by kind; thalweg cluster health names each.",
    &["kind"],
);
static SCANNED: Family = Family::counter(
    "thalweg_log_scanned_bytes_total",
    "Bytes of stored records that were checked for damage in the background.",
    &[],
);
static CLOCK: Family = Family::gauge(
    "thalweg_broker_clock_difference_seconds",
    "How far this machine's clock is ahead of the leading controller's; below 0 if it is behind.",
    &[],
);
static METADATA_VERSION: Family =
    Family::gauge("thalweg_metadata_version", "The version of the metadata that is applied here.", &[]);
static DIRECTORIES: Family =
    Family::gauge("thalweg_log_directories", "Log directories, by whether they can be written.", &["state"]);
static AVAILABLE: Family = Family::gauge(
    "thalweg_log_directory_available_bytes",
    "Bytes that can still be written to a log directory.",
    &["directory"],
);
static CAPACITY: Family = Family::gauge(
    "thalweg_log_directory_capacity_bytes",
    "Bytes that the file system of a log directory holds in all.",
    &["directory"],
);
static FLUSH: Family = Family::histogram(
    "thalweg_log_flush_duration_seconds",
    "How long each fdatasync of records took, of a segment or of the commit journal.",
    &["directory"],
);
static FLUSH_QUEUE: Family =
    Family::gauge("thalweg_log_flush_queue_length", "Partitions that wait for an fdatasync.", &["directory"]);
static RECOVERY: Family = Family::gauge(
    "thalweg_log_recovery_seconds",
    "How long it took to open the logs of a directory when the broker started, recovery included.",
    &["directory"],
);
static RECOVERED: Family = Family::gauge(
    "thalweg_log_recovered_partitions",
    "Partitions whose log had to be scanned then, because the broker had not stopped in good order.",
    &["directory"],
);

static REFUSED_CREDENTIALS: Family = Family::counter(
    "thalweg_access_refused_credentials_total",
    "Calls and logins without a valid credential. With --access-control permissive, the calls are served anyway.",
    &[],
);
static DENIED: Family = Family::counter(
    "thalweg_access_denied_total",
    "How often a caller lacked a right. With --access-control permissive, most such calls are served anyway.",
    &[],
);

/// The metrics of a broker.
pub static FAMILIES: [&Family; 82] = [
    &measure::REQUESTS,
    &measure::ERRORS,
    &measure::OUTCOMES,
    &measure::DURATION,
    &RECORDS_IN,
    &BYTES_IN,
    &RECORDS_OUT,
    &BYTES_OUT,
    &BYTES_READ,
    &LOG_BYTES,
    &SEGMENTS,
    &compaction::DIRTY_BYTES,
    &compaction::UNCLEANABLE,
    &compaction::CLEANINGS,
    &compaction::BYTES_READ,
    &compaction::BYTES_WRITTEN,
    &compaction::BUSY,
    &tier::BYTES,
    &tier::LAG_BYTES,
    &tier::LAG_SECONDS,
    &tier::UPLOADED,
    &tier::DOWNLOADED,
    &tier::FAILURES,
    &tier::CACHE,
    &transactions::MARKERS,
    &transactions::UNDECIDED,
    &transactions::IDLE,
    &delays::RECORDS,
    &delays::BYTES,
    &delays::UNDELIVERABLE,
    &delays::LATENESS,
    &delays::LIMIT_RATIO,
    &delays::DELIVERED,
    &delays::CANCELLED,
    &backups::AGE,
    &backups::INTERVAL,
    &backups::UPLOADED,
    &backups::PAUSE,
    &mirrors::COPIED,
    &mirrors::LAG,
    &mirrors::LAG_TIME,
    &mirrors::OFFSETS_AGE,
    &mirrors::TOPICS,
    &schemas::SCHEMAS,
    &schemas::VERSIONS,
    &schemas::BYTES,
    &schemas::LIMIT,
    &schemas::REFUSALS,
    &REPLICATED_IN,
    &REPLICATED_OUT,
    &CROSS_RACK,
    &PARTITIONS,
    &UNDER_REPLICATED,
    &UNDER_MIN_ISR,
    &ISR_SHRINKS,
    &ISR_EXPANDS,
    &BUDGET,
    &BUDGET_LIMIT,
    &THROTTLED,
    &CATCH_UP,
    &CATCH_UP_HELD,
    &FENCED,
    &PROBLEMS,
    &SCANNED,
    &CLOCK,
    &METADATA_VERSION,
    &DIRECTORIES,
    &AVAILABLE,
    &CAPACITY,
    &FLUSH,
    &FLUSH_QUEUE,
    &UNSYNCED,
    &message_ids::IDS,
    &message_ids::LIMIT,
    &message_ids::REPEATS,
    &message_ids::REFUSALS,
    &RECOVERY,
    &RECOVERED,
    &REFUSED_CREDENTIALS,
    &DENIED,
    &kafka::metrics::CONNECTIONS,
    &kafka::metrics::DURATION,
];

/// Reports the metrics of one broker for as long as the broker exists.
pub(crate) struct BrokerSource {
    parts: Weak<Parts>,
}

impl BrokerSource {
    pub(crate) fn new(parts: &Arc<Parts>) -> Arc<BrokerSource> {
        Arc::new(BrokerSource { parts: Arc::downgrade(parts) })
    }
}

#[derive(Default)]
struct Topic {
    records_in: u64,
    bytes_in: u64,
    records_out: u64,
    bytes_out: u64,
    bytes_read: u64,
    log_bytes: u64,
    segments: u64,
    /// Only for a compacted topic.
    compacted: Option<Compacted>,
    /// Only for a topic that uses the object store.
    in_store: Option<tier::InStore>,
    /// Only if there are some.
    open_transactions: Option<OpenTransactions>,
}

#[derive(Default)]
struct Totals {
    leaders: u64,
    followers: u64,
    replicated_in: u64,
    replicated_out: u64,
    under_replicated: u64,
    under_min_isr: u64,
    isr_shrinks: u64,
    isr_expands: u64,
}

impl Topic {
    fn add(&mut self, partition: &Partition, now: Timestamp) {
        let (traffic, log) = (partition.traffic(), partition.log());
        self.records_in += traffic.records_in();
        self.bytes_in += traffic.bytes_in();
        self.bytes_read += traffic.bytes_read();
        self.log_bytes += log.size_bytes();
        self.segments += log.segment_count() as u64;
        if log.config().cleanup_compact {
            self.compacted.get_or_insert_default().add(partition);
        }
        if partition.uses_tier() && partition.leading().is_some() {
            self.in_store.get_or_insert_default().add(partition, now);
        }
        if let Some(open) = OpenTransactions::of(partition, now) {
            self.open_transactions.get_or_insert_default().add(open);
        }
    }

    fn report(&self, name: &str, samples: &mut Samples<'_>) {
        samples.count(&RECORDS_IN, &[name], self.records_in);
        samples.count(&BYTES_IN, &[name], self.bytes_in);
        samples.count(&RECORDS_OUT, &[name], self.records_out);
        samples.count(&BYTES_OUT, &[name], self.bytes_out);
        samples.count(&BYTES_READ, &[name], self.bytes_read);
        samples.count(&LOG_BYTES, &[name], self.log_bytes);
        samples.count(&SEGMENTS, &[name], self.segments);
        if let Some(compacted) = &self.compacted {
            compacted.report(name, samples);
        }
        if let Some(in_store) = &self.in_store {
            in_store.report(name, samples);
        }
        if let Some(open) = &self.open_transactions {
            open.report(name, samples);
        }
    }
}

impl Totals {
    fn add(&mut self, partition: &Partition) {
        let traffic = partition.traffic();
        self.replicated_in += traffic.replicated_in();
        self.replicated_out += traffic.replicated_out();
        self.isr_shrinks += traffic.isr_shrinks();
        self.isr_expands += traffic.isr_expands();
        let Some(role) = partition.leading() else {
            self.followers += 1;
            return;
        };
        self.leaders += 1;
        // A replica that a reassignment is still adding does not count as missing.
        let wanted = role.replicas.iter().filter(|id| !role.adding.contains(id));
        self.under_replicated += u64::from(wanted.into_iter().any(|id| !role.isr.contains(id)));
        self.under_min_isr += u64::from(role.isr.len() < role.min_isr());
    }

    fn report(&self, samples: &mut Samples<'_>) {
        samples.count(&REPLICATED_IN, &[], self.replicated_in);
        samples.count(&REPLICATED_OUT, &[], self.replicated_out);
        samples.count(&PARTITIONS, &["leader"], self.leaders);
        samples.count(&PARTITIONS, &["follower"], self.followers);
        samples.count(&UNDER_REPLICATED, &[], self.under_replicated);
        samples.count(&UNDER_MIN_ISR, &[], self.under_min_isr);
        samples.count(&ISR_SHRINKS, &[], self.isr_shrinks);
        samples.count(&ISR_EXPANDS, &[], self.isr_expands);
    }
}

/// The first [`MAX_TOPICS`] topics by their names, and the sum of the others.
#[derive(Default)]
struct Topics {
    named: BTreeMap<TopicName, Topic>,
    others: Topic,
}

impl Topics {
    fn entry(&mut self, name: &TopicName) -> &mut Topic {
        if self.named.len() < MAX_TOPICS || self.named.contains_key(name) {
            self.named.entry(name.clone()).or_default()
        } else {
            &mut self.others
        }
    }
}

/// Reports the topics that have a replica or readers on this broker.
fn report_topics(parts: &Parts, samples: &mut Samples<'_>) {
    let mut topics = Topics::default();
    let mut totals = Totals::default();
    let now = parts.engine.clock.steady();
    for partition in parts.engine.replicas.served() {
        totals.add(&partition);
        topics.entry(&partition.topic_partition().topic).add(&partition, now);
    }
    let image = parts.engine.metadata.snapshot();
    for (id, volume) in parts.local.deliveries.by_topic() {
        let Some(known) = image.topic_by_id(id) else { continue };
        let topic = topics.entry(&known.name);
        topic.records_out += volume.records;
        topic.bytes_out += volume.bytes;
    }
    topics.named.iter().for_each(|(name, topic)| topic.report(name.as_str(), samples));
    if topics.named.len() == MAX_TOPICS {
        topics.others.report(OTHER_TOPICS, samples);
    }
    totals.report(samples);
}

impl MetricSource for BrokerSource {
    fn collect(&self, samples: &mut Samples<'_>) {
        let Some(parts) = self.parts.upgrade() else { return };
        report_topics(&parts, samples);
        parts.operations.requests().collect(samples);
        let CrossRackBytes { read, replication, forwarded_writes } = &parts.engine.cross_rack;
        for (traffic, bytes) in
            [("read", read), ("replication", replication), ("forwarded_write", forwarded_writes)]
        {
            samples.count(&CROSS_RACK, &[traffic], bytes.load(Ordering::Relaxed));
        }
        samples.count(&UNSYNCED, &[], parts.engine.replicas.logs().unsynced().bytes());
        message_ids::report(parts.engine.replicas.logs(), samples);
        transactions::report_markers(&parts.features.transactions, samples);
        parts.engine.replicas.tier().iter().for_each(|store| tier::report(store, samples));
        delays::report(&parts.features.delays, samples);
        backups::report(&parts.features.backups, samples);
        mirrors::report(&parts.features.mirrors, samples);
        schemas::report(&parts.features.schemas, samples);
        budgets(&parts, samples);
        samples.count(&REFUSED_CREDENTIALS, &[], parts.access.audit().refused_credentials());
        samples.count(&DENIED, &[], parts.access.audit().denials());
        let catch_up = parts.engine.replicas.catch_up();
        samples.count(&CATCH_UP, &[], catch_up.given_bytes());
        samples.count(&CATCH_UP_HELD, &[], catch_up.held_back());
        let image = parts.engine.metadata.image();
        let fenced = image.broker(parts.config.node_id).is_none_or(|broker| broker.fenced);
        samples.count(&FENCED, &[], fenced.into());
        for kind in ProblemKind::ALL {
            samples.count(&PROBLEMS, &[kind.label()], parts.engine.problems.count(kind));
        }
        samples.count(&SCANNED, &[], parts.engine.scanned.bytes());
        if let Some(difference) = parts.engine.clock.difference() {
            samples.number(&CLOCK, &[], difference.ahead_ms as f64 / 1000.0);
        }
        samples.count(&METADATA_VERSION, &[], image.version().get());
        let dirs = parts.engine.replicas.logs().dir_states();
        let failed = dirs.iter().filter(|dir| dir.failed.is_some()).count();
        samples.count(&DIRECTORIES, &["good"], (dirs.len() - failed) as u64);
        samples.count(&DIRECTORIES, &["failed"], failed as u64);
        dirs.iter().for_each(|dir| directory(dir, samples));
        for (dir, histogram) in parts.flushes.iter() {
            samples.histogram(&FLUSH, &[&dir.to_string_lossy()], histogram.snapshot());
        }
        for (number, cleaner) in parts.cleaners.iter().enumerate() {
            compaction::report_cleaner(cleaner, &number.to_string(), samples);
        }
    }
}

fn directory(dir: &DirState, samples: &mut Samples<'_>) {
    let path = dir.path.to_string_lossy();
    if let Some(bytes) = dir.available_bytes {
        samples.count(&AVAILABLE, &[&path], bytes);
    }
    if let Some(bytes) = dir.capacity_bytes {
        samples.count(&CAPACITY, &[&path], bytes);
    }
    samples.count(&FLUSH_QUEUE, &[&path], dir.waiting_for_sync as u64);
    samples.number(&RECOVERY, &[&path], dir.opened_in.as_secs_f64());
    samples.count(&RECOVERED, &[&path], dir.recovered_logs as u64);
}

fn budgets(parts: &Parts, samples: &mut Samples<'_>) {
    let all: [(&str, &ByteBudget); 7] = [
        ("produce", &parts.local.in_flight),
        ("fetch", &parts.local.answers),
        ("fetch_internal", &parts.local.answers_internal),
        ("fetch_sessions", parts.local.session_memory.budget()),
        ("disk_reads", &parts.local.disk_reads),
        ("receive", &parts.half_received),
        ("receive_internal", &parts.half_received_internal),
    ];
    for (name, budget) in all {
        samples.count(&BUDGET, &[name], budget.used() as u64);
        samples.count(&BUDGET_LIMIT, &[name], budget.limit() as u64);
        samples.count(&THROTTLED, &[name, "refused"], budget.refused());
        samples.count(&THROTTLED, &[name, "held_back"], budget.held_back());
        samples.count(&THROTTLED, &[name, "reclaimed"], budget.reclaimed());
    }
}
