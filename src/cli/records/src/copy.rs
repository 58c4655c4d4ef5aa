//! `thalweg topic copy`: copies records to another topic, also to another cluster.

use crate::consume::{CHECK_INTERVAL, Ends, print_changes};
use crate::stalls::FailureWarning;
use serde_json::json;
use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use thalweg_cli_args::records::CopyArgs;
use thalweg_cli_common::connect::{connect, refused};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::leader::change;
use thalweg_cli_common::output::{print_json, print_line};
use thalweg_cli_common::permissions;
use thalweg_cli_common::signals::stop_signal;
use thalweg_cli_common::time::now;
use thalweg_client::{
    Chunk, Client, Delivery, Header, Isolation, NewTopic, OffsetReset, Producer, ProducerConfig,
    ProducerRecord, ReaderConfig, Start, TopicChange, message_id, proto,
};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::batch::RecordView;
use thalweg_types::delay::DUE_HEADER;
use thalweg_types::message_id::{
    ID_REUSED, IdFingerprint, STORED_ID_HEADER, fingerprint_header, stored, unnumbered,
};
use thalweg_types::partitioner::{FORMER_COUNTS, partition_for_key};
use thalweg_types::successor::REPLACED_BY;
use thalweg_types::{ErrorCode, PartitionId};

/// Runs `thalweg topic copy`.
pub async fn run(global: &Global, args: CopyArgs) -> Result<(), CliError> {
    let source = connect(global).await?;
    let target = match args.to_bootstrap.is_empty() {
        true => source.clone(),
        false => {
            let target = connect(&Global {
                bootstrap: args.to_bootstrap.clone(),
                // The other cluster must not get the token of this one.
                token_file: args.to_token_file.clone(),
                ..global.clone()
            })
            .await;
            target.map_err(|error| {
                let address = args.to_bootstrap.join(",");
                error.with_hint(format!(
                    "is a broker of the other cluster running on {address}? Set another address with --to-bootstrap"
                ))
            })?
        }
    };
    // Two addresses can belong to one cluster.
    if args.from == args.to && cluster_id(&source).await? == cluster_id(&target).await? {
        return Err(CliError::usage("a topic cannot be copied to itself"));
    }
    permissions::require(&source.admin(), Operation::Read, Resource::topic(&args.from)).await?;
    permissions::require(&target.admin(), Operation::Write, Resource::topic(&args.to)).await?;
    if !args.follow && !args.without_delayed {
        refuse_delayed_records(&source, &args.from).await?;
    }
    let from = describe(&source, &args.from).await?;
    let dedup_window_ms = match args.without_message_ids {
        true => 0,
        false => setting(&source, &from, "dedup.window.ms").await?,
    };
    if dedup_window_ms > 0 {
        refuse_deleted_ids(&source, &from).await?;
        refuse_delayed_ids(&source, &args.from).await?;
    }
    let to = prepare_target(&source, &from, &target, &args).await?;
    let max_message_bytes = setting(&target, &to, "max.message.bytes").await?;
    let mut config = ProducerConfig::default().check_timestamps(false);
    config.max_request_size = config.max_request_size.max(max_message_bytes);
    config.buffer_memory = config.buffer_memory.max(config.max_request_size);
    let producer = target.producer(config).await;
    let copy = Copy {
        producer: producer.map_err(|error| refused(error, Some(&args.to)))?,
        to: args.to.clone(),
        same_partitions: from.partitions.len() == to.partitions.len(),
        dedup_window_ms,
        copied: Arc::default(),
    };
    let copied = Arc::clone(&copy.copied);
    let result = tokio::select! {
        result = copy_records(&source, &target, &args, &copy) => result,
        stopped = stop_signal() => match args.follow {
            true => stopped,
            false => Err(CliError::failed("stopped before all records were copied")),
        },
    };
    // Closing sends the last records, which can fail too.
    copy.producer.clone().close().await.map_err(CliError::failed)?;
    if let Some(error) = copy.producer.first_failure() {
        return Err(not_copied(&error, error.code()));
    }
    let copied = copied.load(Ordering::Relaxed);
    result.map_err(|error| error.with_detail(format_args!(" ({copied} records were copied)")))?;
    match global.output {
        OutputFormat::Text => {
            print_line(&format!("copied {copied} records from {} to {}", args.from, args.to))
        }
        OutputFormat::Json => print_json(&json!({"from": args.from, "to": args.to, "records": copied})),
    }
}

/// Whether the topic keeps the latest record of each key, so that tables accept it.
fn keeps_keys(topic: &proto::Topic) -> bool {
    let setting = |key: &str| topic.configs.get(key).map(String::as_str);
    let is_compacted = setting("cleanup.policy").is_some_and(|policy| policy != "delete");
    let has_no_limit = setting("retention.ms") == Some("-1")
        && setting("retention.bytes").is_none_or(|bytes| bytes.starts_with('-'));
    is_compacted || has_no_limit
}

/// Whether the target would lose the order between the partitions of a moved key, and that order matters. Partitions
/// are copied in any order, so only a record's partition and timestamp can tell it.
fn mixes_moves(from: &proto::Topic, to: &proto::Topic) -> bool {
    let keeps_order = from.partitions.len() == to.partitions.len()
        && to.configs.get(FORMER_COUNTS) == from.configs.get(FORMER_COUNTS)
        && !has_broker_times(to);
    needs_order(from, to) && !keeps_order
}

/// Whether a key can have records in several partitions of the source, and their order matters.
fn needs_order(from: &proto::Topic, to: &proto::Topic) -> bool {
    let has_grown = from.configs.get(FORMER_COUNTS).is_some_and(|counts| !counts.is_empty());
    has_grown && (keeps_keys(from) || keeps_keys(to))
}

/// Fails if the source may have lost the latest record of a moved key. A table of the source notices that by the
/// first offsets, but those of a copy are 0.
async fn refuse_lost_moves(source: &Client, from: &proto::Topic, to: &proto::Topic) -> Result<(), CliError> {
    if !needs_order(from, to) {
        return Ok(());
    }
    let admin = source.admin();
    let name = &from.name;
    for partition in &from.partitions {
        let first = admin.offset_of(name, PartitionId(partition.partition), Start::Earliest).await;
        if first.map_err(|error| refused(error, Some(name)))?.get() > 0 {
            let error = CliError::failed(format_args!(
                "{name} has grown and has deleted its first records, so a copy could keep an outdated value of a key"
            ));
            return Err(error.with_hint(format!(
                "remove its setting {FORMER_COUNTS} once all records from before the last addition of partitions are \
                 deleted; or write the records of a table to the target"
            )));
        }
    }
    Ok(())
}

fn has_broker_times(topic: &proto::Topic) -> bool {
    topic.configs.get("message.timestamp.type").is_some_and(|kind| kind == "LogAppendTime")
}

/// Fails if the topic `name`, with the partitions and settings of `to`, could keep an outdated value of a moved key.
fn refuse_mixed_moves(from: &proto::Topic, to: &proto::Topic, name: &str) -> Result<(), CliError> {
    if !mixes_moves(from, to) {
        return Ok(());
    }
    let error = CliError::failed(format_args!(
        "{} has grown, so a key can have values in several partitions, and {name} could keep an outdated one",
        from.name
    ));
    let counts = from.configs.get(FORMER_COUNTS).map_or("", String::as_str);
    let afterwards = if has_broker_times(from) { ", and set LogAppendTime after the copy" } else { "" };
    Err(error.with_hint(format!(
        "copy to an empty topic with {} partitions, {FORMER_COUNTS}={counts} and \
         message.timestamp.type=CreateTime{afterwards}; or write the records of a table to the target",
        from.partitions.len()
    )))
}

/// Fails if the topic has delayed records. They are acknowledged, but no reader gets them before they are due.
async fn refuse_delayed_records(source: &Client, topic: &str) -> Result<(), CliError> {
    // Without the controllers, a broker cannot tell that a cluster has never had delayed records.
    let admin = source.admin();
    let delays =
        change(&admin, admin.describe_delays(Some(topic)), |error| refused(error, Some(topic))).await?;
    let count: u64 = delays.iter().map(|one| one.records).sum();
    if count == 0 {
        return Ok(());
    }
    let error = CliError::failed(format_args!("the copy would lack the delayed records of {topic}: {count}"));
    Err(error
        .with_hint("copy them when they are due with --follow, or leave them out with --without-delayed"))
}

/// Fails if the topic remembers the message ids of deleted records. Only a record can carry an id to the target, which
/// would store the repeat of a deleted record after the newer records of its key.
async fn refuse_deleted_ids(source: &Client, topic: &proto::Topic) -> Result<(), CliError> {
    let admin = source.admin();
    let name = &topic.name;
    for partition in &topic.partitions {
        let start =
            admin.list_offset(name, PartitionId(partition.partition), proto::OffsetSpec::Earliest, 0).await;
        if start.map_err(|error| refused(error, Some(name)))?.has_deleted_message_ids {
            return Err(lacks_ids("deleted", name));
        }
    }
    Ok(())
}

/// Fails if the topic remembers the message ids of delayed writes. The target checks a delayed write only against
/// other delayed writes, and the copy of a delivered record is an ordinary write.
async fn refuse_delayed_ids(source: &Client, topic: &str) -> Result<(), CliError> {
    let admin = source.admin();
    let has_ids =
        change(&admin, admin.has_delayed_message_ids(topic), |error| refused(error, Some(topic))).await?;
    if has_ids { Err(lacks_ids("delayed", topic)) } else { Ok(()) }
}

/// The error for the message ids of `kind` records, which cannot be copied.
fn lacks_ids(kind: &str, topic: &str) -> CliError {
    let error = CliError::failed(format_args!(
        "the copy would lack the message ids of {kind} records of {topic}, and would store their repeats"
    ));
    error.with_hint(
        "copy the topic when these ids are older than its dedup.window.ms; or, if no producer will repeat a write at \
         the target, add --without-message-ids",
    )
}

async fn describe(client: &Client, topic: &str) -> Result<proto::Topic, CliError> {
    let described = client.admin().describe_topics(&[topic.to_owned()]).await;
    let described = described.map_err(|error| refused(error, Some(topic)))?;
    described.into_iter().next().ok_or_else(|| CliError::failed(format_args!("topic {topic} does not exist")))
}

/// Creates the target topic if it does not exist, with the partitions and settings of the source. Returns its
/// description.
async fn prepare_target(
    source: &Client,
    from: &proto::Topic,
    target: &Client,
    args: &CopyArgs,
) -> Result<proto::Topic, CliError> {
    let known = match target.admin().describe_topics(std::slice::from_ref(&args.to)).await {
        Ok(known) => known.into_iter().next(),
        Err(error) if error.code() == Some(ErrorCode::UnknownTopic) => None,
        Err(error) => return Err(refused(error, Some(&args.to))),
    };
    if let Some(to) = known {
        if !args.append {
            refuse_records(target, &to).await?;
        }
        refuse_mixed_moves(from, &to, &args.to)?;
        refuse_lost_moves(source, from, &to).await?;
        return Ok(to);
    }
    refuse_mixed_moves(from, from, &args.to)?;
    refuse_lost_moves(source, from, from).await?;
    let topic = NewTopic {
        name: args.to.clone(),
        partitions: i32::try_from(from.partitions.len()).ok(),
        replication_factor: None,
        // The copy of a topic that a mirror has replaced must take writes.
        configs: from.configs.clone().into_iter().filter(|(key, _)| key != REPLACED_BY).collect(),
    };
    let admin = target.admin();
    let to = change(&admin, admin.create_topic(topic), |error| refused(error, Some(&args.to))).await?;
    to.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
    Ok(to)
}

/// Fails if the target topic has records, because a repeated copy would write its records twice.
async fn refuse_records(target: &Client, topic: &proto::Topic) -> Result<(), CliError> {
    let admin = target.admin();
    let name = &topic.name;
    for partition in &topic.partitions {
        let offset_of = async |at| {
            let offset = admin.offset_of(name, PartitionId(partition.partition), at).await;
            offset.map_err(|error| refused(error, Some(name)))
        };
        if offset_of(Start::Earliest).await? < offset_of(Start::Latest).await? {
            let error = CliError::failed(format_args!("the target topic {name} already has records"));
            return Err(error.with_hint(
                "to repeat a copy, delete the target topic first; to add to its records, use --append",
            ));
        }
    }
    Ok(())
}

async fn cluster_id(client: &Client) -> Result<String, CliError> {
    Ok(client.admin().describe_cluster().await.map_err(|error| refused(error, None))?.cluster_id)
}

/// A numeric setting of the topic. Asking for the topic's settings would need a further permission.
async fn setting<T: FromStr>(client: &Client, topic: &proto::Topic, name: &str) -> Result<T, CliError> {
    let defaults = client.admin().describe_configs("").await.map_err(|error| refused(error, None))?;
    let default = defaults.iter().find(|config| config.name == name).map(|config| &config.value);
    let value = topic.configs.get(name).or(default).and_then(|value| value.parse().ok());
    value.ok_or_else(|| CliError::failed(format_args!("the broker does not tell {name} of {}", topic.name)))
}

async fn copy_records(
    source: &Client,
    target: &Client,
    args: &CopyArgs,
    copy: &Copy,
) -> Result<(), CliError> {
    // The copies belong to no transaction, so those of aborted records would count.
    let isolation = Isolation::ReadCommitted;
    let config = ReaderConfig::default().offset_reset(OffsetReset::Earliest).isolation(isolation);
    let reader = source.reader(config).await;
    let mut reader = reader.map_err(|error| refused(error, Some(&args.from)))?;
    reader.assign_topic(&args.from, Start::Earliest).await.map_err(CliError::failed)?;
    let mut ends = match args.follow {
        true => None,
        false => {
            let topics = std::slice::from_ref(&args.from);
            let mut ends = Ends::of(source, &mut reader, topics, isolation, args.timeout_ms).await?;
            ends.follow(&reader, &[]);
            Some(ends)
        }
    };
    let mut scratch = Vec::new();
    let mut warning = FailureWarning::default();
    while ends.as_ref().is_none_or(|ends| !ends.are_reached()) {
        let chunk = tokio::time::timeout(CHECK_INTERVAL, reader.next()).await;
        let changes = reader.take_changes();
        if let Some(ends) = ends.as_mut().filter(|_| chunk.is_err() || !changes.is_empty()) {
            ends.follow(&reader, &changes);
        }
        if changes.iter().any(|change| matches!(change, TopicChange::PartitionsAdded { .. })) {
            let from = describe(source, &args.from).await?;
            refuse_mixed_moves(&from, &describe(target, &args.to).await?, &args.to)?;
        }
        print_changes(changes);
        warning.update(reader.last_failure());
        let Ok(chunk) = chunk else { continue };
        let chunk = chunk.map_err(CliError::failed)?;
        // Delayed writes can also begin during the copy.
        if copy.dedup_window_ms > 0 && has_delivered_id(&chunk, &mut scratch)? {
            refuse_delayed_ids(source, &args.from).await?;
        }
        copy.chunk(&chunk, &mut scratch).await?;
        if let Some(ends) = &mut ends {
            ends.read(&chunk);
        }
    }
    Ok(())
}

/// Whether the chunk has a record that was delayed and has a message id.
fn has_delivered_id(chunk: &Chunk, scratch: &mut Vec<u8>) -> Result<bool, CliError> {
    let mut records = chunk.records(scratch);
    while let Some(record) = records.next_record() {
        let record = record.map_err(CliError::failed)?;
        let has_header = |name: &str| record.headers.iter().any(|header| header.key == name.as_bytes());
        if has_header(DUE_HEADER) && has_header(STORED_ID_HEADER) {
            return Ok(true);
        }
    }
    Ok(false)
}

struct Copy {
    producer: Producer,
    to: String,
    same_partitions: bool,
    /// How long the source remembers a message id. Older ids are not carried over, because a later record
    /// may have them again.
    dedup_window_ms: i64,
    copied: Arc<AtomicU64>,
}

impl Copy {
    async fn chunk(&self, chunk: &Chunk, scratch: &mut Vec<u8>) -> Result<(), CliError> {
        let mut records = chunk.records(scratch);
        let mut with_ids = Vec::new();
        while let Some(record) = records.next_record() {
            let record = record.map_err(CliError::failed)?;
            let id = self.message_id_of(&record);
            let fingerprint = self.fingerprint_of(&record);
            let mut headers: Vec<Header<'_>> = record.headers.iter().collect();
            if let Some(id) = id {
                headers.push(message_id(id));
                headers.extend(fingerprint.as_deref().map(fingerprint_header));
            }
            let copied = ProducerRecord {
                topic: &self.to,
                partition: self.partition_of(chunk, &record, id).await?,
                key: record.key,
                value: record.value,
                headers: &headers,
                timestamp: Some(record.timestamp),
            };
            if id.is_some() {
                with_ids.push(
                    self.producer.send(copied).await.map_err(|error| not_copied(&error, error.code()))?,
                );
            } else {
                let count = Arc::clone(&self.copied);
                let sent = self.producer.send_with(copied, move |outcome| {
                    if outcome.is_ok() {
                        count.fetch_add(1, Ordering::Relaxed);
                    }
                });
                sent.await.map_err(|error| not_copied(&error, error.code()))?;
            }
            if let Some(error) = self.producer.first_failure() {
                return Err(not_copied(&error, error.code()));
            }
        }
        self.confirm_stored(with_ids).await
    }

    /// The record's message id, if the source still remembers it.
    fn message_id_of<'a>(&self, record: &RecordView<'a>) -> Option<&'a str> {
        let (id, stored_at) = stored(record)?;
        // The source's clock may be ahead.
        let age_ms = now().millis_since(stored_at).max(0);
        if age_ms < self.dedup_window_ms { str::from_utf8(id).ok() } else { None }
    }

    /// The text of the fingerprint of a copy.
    fn fingerprint_of(&self, record: &RecordView<'_>) -> Option<String> {
        let stored = IdFingerprint::stored(record.headers.iter())?;
        let copied = if self.same_partitions { stored } else { stored.without_position() };
        Some(copied.to_string())
    }

    /// The partition of a copy. `None` if the producer chooses it.
    async fn partition_of(
        &self,
        chunk: &Chunk,
        record: &RecordView<'_>,
        id: Option<&str>,
    ) -> Result<Option<i32>, CliError> {
        if self.same_partitions {
            return Ok(Some(chunk.partition.get()));
        }
        let (None, Some(id)) = (record.key, id) else { return Ok(None) };
        // The repeat of a request with several records goes to the partition of the request's id.
        let count = self.producer.partition_count(&self.to).await.map_err(CliError::failed)?;
        Ok(Some(partition_for_key(unnumbered(id).as_bytes(), count).get()))
    }

    /// Waits for records with message ids. Fails if the target has dropped one as a repeat: it also remembers
    /// the ids of deleted records.
    async fn confirm_stored(&self, deliveries: Vec<Delivery>) -> Result<(), CliError> {
        for mut delivery in deliveries {
            (&mut delivery).await.map_err(|error| not_copied(&error, error.code()))?;
            if delivery.is_repeat() {
                let error = CliError::failed(format_args!(
                    "not all records were copied: {} already knows the message id of one",
                    self.to
                ));
                return Err(error.with_hint("copy to a new topic, or add --without-message-ids"));
            }
            self.copied.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }
}

fn not_copied(error: impl Display, code: Option<ErrorCode>) -> CliError {
    let failed = CliError::failed(format_args!("not all records were copied: {error}"));
    if code == Some(ErrorCode::InvalidRecord) {
        failed.with_hint("the target validates records; register their schemas in its subjects, or turn its validation off")
    } else if error.to_string().contains(ID_REUSED) {
        failed.with_hint("copy to a new topic, with --without-message-ids")
    } else {
        failed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROWN: (&str, &str) = (FORMER_COUNTS, "2");
    const COMPACT: (&str, &str) = ("cleanup.policy", "compact");
    const FOR_EVER: (&str, &str) = ("retention.ms", "-1");
    const BROKER_TIMES: (&str, &str) = ("message.timestamp.type", "LogAppendTime");

    fn topic(partitions: usize, configs: &[(&str, &str)]) -> proto::Topic {
        proto::Topic {
            partitions: vec![Default::default(); partitions],
            configs: configs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn moved_keys_need_their_order_if_tables_accept_either_topic() {
        assert!(mixes_moves(&topic(3, &[GROWN, COMPACT]), &topic(3, &[])));
        assert!(mixes_moves(&topic(3, &[GROWN, FOR_EVER]), &topic(1, &[])));
        assert!(mixes_moves(&topic(3, &[GROWN]), &topic(4, &[GROWN, COMPACT])));
        assert!(!mixes_moves(&topic(3, &[GROWN]), &topic(1, &[])));
        assert!(!mixes_moves(&topic(3, &[COMPACT]), &topic(1, &[COMPACT, BROKER_TIMES])));
    }

    #[test]
    fn moved_keys_need_their_timestamps() {
        let stamping = topic(3, &[GROWN, COMPACT, BROKER_TIMES]);
        let keeping = topic(3, &[GROWN, COMPACT]);
        assert!(mixes_moves(&stamping, &stamping));
        assert!(mixes_moves(&keeping, &stamping));
        assert!(!mixes_moves(&stamping, &keeping));
    }
}
