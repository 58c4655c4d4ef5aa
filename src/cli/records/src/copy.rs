//! `thalweg topic copy`: copies records to another topic, also to another cluster.

use crate::consume::{CHECK_INTERVAL, Ends, print_changes};
use crate::stalls::FailureWarning;
use serde_json::json;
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
use thalweg_client::{
    Chunk, Client, DeliveryError, Header, Isolation, NewTopic, OffsetReset, Producer, ProducerConfig,
    ProducerRecord, ReaderConfig, Start, proto,
};
use thalweg_core::ErrorCode;
use thalweg_core::access::{Operation, Resource};
use thalweg_core::metadata::mirror::REPLACED_BY;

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
    let (from, to) = prepare_target(&source, &target, &args).await?;
    let mut config = ProducerConfig::default().check_timestamps(false);
    config.max_request_size = config.max_request_size.max(max_message_bytes(&target, &to).await?);
    config.buffer_memory = config.buffer_memory.max(config.max_request_size);
    let producer = target.producer(config).await;
    let copy = Copy {
        producer: producer.map_err(|error| refused(error, Some(&args.to)))?,
        to: args.to.clone(),
        same_partitions: from.partitions.len() == to.partitions.len(),
        copied: Arc::default(),
    };
    let copied = Arc::clone(&copy.copied);
    let result = tokio::select! {
        result = copy_records(&source, &args, &copy) => result,
        stopped = stop_signal() => match args.follow {
            true => stopped,
            false => Err(CliError::failed("stopped before all records were copied")),
        },
    };
    // Closing sends the last records, which can fail too.
    copy.producer.clone().close().await.map_err(CliError::failed)?;
    if let Some(error) = copy.producer.first_failure() {
        return Err(not_copied(&error));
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

/// Creates the target topic if it does not exist, with the partitions and settings of the source. Returns
/// the descriptions of the source and of the target.
async fn prepare_target(
    source: &Client,
    target: &Client,
    args: &CopyArgs,
) -> Result<(proto::Topic, proto::Topic), CliError> {
    let described = source.admin().describe_topics(std::slice::from_ref(&args.from)).await;
    let described = described.map_err(|error| refused(error, Some(&args.from)))?;
    let Some(from) = described.into_iter().next() else {
        return Err(CliError::failed(format_args!("topic {} does not exist", args.from)));
    };
    let known = match target.admin().describe_topics(std::slice::from_ref(&args.to)).await {
        Ok(known) => known.into_iter().next(),
        Err(error) if error.code() == Some(ErrorCode::UnknownTopic) => None,
        Err(error) => return Err(refused(error, Some(&args.to))),
    };
    if let Some(to) = known {
        return Ok((from, to));
    }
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
    Ok((from, to))
}

async fn cluster_id(client: &Client) -> Result<String, CliError> {
    Ok(client.admin().describe_cluster().await.map_err(|error| refused(error, None))?.cluster_id)
}

/// The largest batch that the topic accepts. Asking for the topic's settings would need a further permission.
async fn max_message_bytes(client: &Client, topic: &proto::Topic) -> Result<usize, CliError> {
    const SETTING: &str = "max.message.bytes";
    let defaults = client.admin().describe_configs("").await.map_err(|error| refused(error, None))?;
    let default = defaults.iter().find(|config| config.name == SETTING).map(|config| &config.value);
    Ok(topic.configs.get(SETTING).or(default).and_then(|limit| limit.parse().ok()).unwrap_or_default())
}

async fn copy_records(source: &Client, args: &CopyArgs, copy: &Copy) -> Result<(), CliError> {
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
        print_changes(changes);
        warning.update(reader.last_failure());
        let Ok(chunk) = chunk else { continue };
        let chunk = chunk.map_err(CliError::failed)?;
        copy.chunk(&chunk, &mut scratch).await?;
        if let Some(ends) = &mut ends {
            ends.read(&chunk);
        }
    }
    Ok(())
}

struct Copy {
    producer: Producer,
    to: String,
    same_partitions: bool,
    copied: Arc<AtomicU64>,
}

impl Copy {
    async fn chunk(&self, chunk: &Chunk, scratch: &mut Vec<u8>) -> Result<(), CliError> {
        let mut records = chunk.records(scratch);
        while let Some(record) = records.next_record() {
            let record = record.map_err(CliError::failed)?;
            let headers: Vec<Header<'_>> = record.headers.iter().collect();
            let copied = ProducerRecord {
                topic: &self.to,
                partition: self.same_partitions.then_some(chunk.partition.get()),
                key: record.key,
                value: record.value,
                headers: &headers,
                timestamp: Some(record.timestamp),
            };
            let count = Arc::clone(&self.copied);
            let sent = self.producer.send_with(copied, move |outcome| {
                if outcome.is_ok() {
                    count.fetch_add(1, Ordering::Relaxed);
                }
            });
            sent.await.map_err(CliError::failed)?;
            if let Some(error) = self.producer.first_failure() {
                return Err(not_copied(&error));
            }
        }
        Ok(())
    }
}

fn not_copied(error: &DeliveryError) -> CliError {
    let failed = CliError::failed(format_args!("not all records were copied: {error}"));
    match error.code() {
        Some(ErrorCode::InvalidRecord) => {
            failed.with_hint("the target validates records; register their schemas in its subjects, or turn its validation off")
        }
        _ => failed,
    }
}
