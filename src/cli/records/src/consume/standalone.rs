//! Reads topics, or one partition, without a consumer group.

use super::ends::Ends;
use super::last_records;
use super::printer::{Next, Printer};
use super::topics::PatternTopics;
use crate::open_transactions::note_held_back;
use crate::stalls::{FailureWarning, check_object_store, end_not_reached, unread};
use std::time::Duration;
use thalweg_cli_args::records::ConsumeArgs;
use thalweg_cli_common::connect::refused;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::output::check_reader;
use thalweg_cli_common::permissions;
use thalweg_cli_common::time::now;
use thalweg_client::{Chunk, Client, PartitionReader, ReadError, ReaderConfig, Start, TopicChange};
use thalweg_types::topic_changes::Skipped;
use thalweg_types::{Offset, PartitionId, TopicName, TopicPartition};
use tokio::task::yield_now;
use tokio::time::Instant;

/// How often to check, while waiting, whether the output is still read and the brokers are reachable.
pub const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Time limit of a search for new topics. Reading waits for it.
const SEARCH_LIMIT: Duration = Duration::from_secs(2);

/// Reads partitions, and prints their records.
pub struct Reader {
    client: Client,
    reader: PartitionReader,
    topics: Vec<String>,
    pattern: Option<PatternTopics>,
    /// With `--until-end`.
    ends: Option<Ends>,
    warning: FailureWarning,
    /// When the reader was last asked for its failure.
    checked_at: Instant,
}

impl Reader {
    /// Creates a reader at the start position of the arguments.
    pub async fn start(client: &Client, args: &ConsumeArgs) -> Result<Reader, CliError> {
        let start = match (args.from_beginning, args.offset, args.time) {
            (true, ..) => Start::Earliest,
            (_, Some(start), _) => start,
            (_, _, Some(time)) => Start::Timestamp(time.resolve(now())),
            _ if args.until_end && args.tail.is_none() => Start::Earliest,
            _ => Start::Latest,
        };
        let mut pattern = args.member.pattern.as_deref().map(PatternTopics::new).transpose()?;
        let topics = match &mut pattern {
            Some(pattern) => {
                let topics = pattern.find_new(client).await?;
                if topics.is_empty() {
                    let visible = permissions::topic_qualifier(&client.admin()).await?;
                    eprintln!("no topic{visible} matches the pattern");
                }
                topics
            }
            None => args.topics.clone(),
        };
        let isolation = args.isolation.into();
        let config = ReaderConfig::default().isolation(isolation);
        let mut reader = client.reader(config).await.map_err(|error| refused(error, None))?;
        for topic in &topics {
            check_partitions(client, topic, &args.partitions).await?;
            assign(&mut reader, topic, &args.partitions, start).await?;
        }
        let mut ends = match args.until_end {
            true => Some(Ends::of(client, &mut reader, &topics, isolation, args.timeout_ms).await?),
            false => None,
        };
        if let (Some(ends), Start::Offset(offset)) = (&ends, start) {
            ends.check_start(offset)?;
        }
        if let Some(count) = args.tail {
            last_records::start_there(client, &mut reader, &topics, count, isolation, ends.as_ref()).await?;
        }
        if let Some(ends) = &mut ends {
            ends.follow(&reader, &[]);
        }
        Ok(Reader {
            client: client.clone(),
            reader,
            topics,
            pattern,
            ends,
            warning: FailureWarning::default(),
            checked_at: Instant::now(),
        })
    }

    /// Prints until `--max-records` or `--until-end` is reached, or no record has arrived for `--timeout-ms`.
    pub async fn print(&mut self, printer: &mut Printer, args: &ConsumeArgs) -> Result<(), CliError> {
        let idle = args.timeout_ms.map(Duration::from_millis);
        if printer.next() == Next::Stop {
            return Ok(());
        }
        let mut scratch = Vec::new();
        while self.ends.as_ref().is_none_or(|ends| !ends.are_reached()) {
            // Let signal handling run, even if there are always more records.
            yield_now().await;
            let ready = tokio::time::timeout(Duration::ZERO, self.reader.next()).await;
            let chunk = match ready {
                Ok(chunk) => chunk,
                Err(_) => {
                    // No record is ready: flush the output before waiting.
                    printer.flush()?;
                    match self.wait(idle, args).await? {
                        Some(chunk) => chunk,
                        None if self.ends.is_some() => return Ok(()),
                        None => {
                            let partitions = self.partitions().await;
                            note_held_back(&self.client, partitions, args.isolation.into()).await;
                            return Ok(());
                        }
                    }
                }
            };
            self.warn_of_failure(args);
            self.follow_changes(false);
            self.add_new_topics(args).await?;
            let chunk = match chunk {
                Ok(chunk) => chunk,
                Err(error) => {
                    skip_deleted_records(&mut self.reader, error, args.offset).await?;
                    continue;
                }
            };
            let end = match &self.ends {
                None => Offset(i64::MAX),
                // Records after the end were written while the command ran.
                Some(ends) => {
                    let at = TopicPartition::new(chunk.topic.0.clone(), chunk.partition);
                    ends.end_of(&at).unwrap_or(Offset::ZERO)
                }
            };
            if printer.chunk_until(&chunk, &mut scratch, end, Duration::MAX)?.1 == Next::Stop {
                return Ok(());
            }
            if let Some(ends) = &mut self.ends {
                ends.read(&chunk);
            }
        }
        Ok(())
    }

    /// The partitions that are read, without those of deleted topics.
    async fn partitions(&mut self) -> Vec<TopicPartition> {
        let mut all = Vec::new();
        for topic in &self.topics {
            let (Ok(name), Ok(metadata)) = (TopicName::new(topic), self.client.metadata(topic).await) else {
                continue;
            };
            let known = metadata.partitions.iter().map(|known| known.partition);
            let read = known.filter(|partition| self.reader.position(topic, *partition).is_some());
            all.extend(read.map(|partition| TopicPartition::new(name.clone(), partition)));
        }
        all
    }

    /// Waits for data. Returns `None` if nothing arrived within `idle`. If the brokers are unreachable, fails
    /// after `idle`, or, without a time limit, prints a warning and keeps trying.
    async fn wait(
        &mut self,
        idle: Option<Duration>,
        args: &ConsumeArgs,
    ) -> Result<Option<Result<Chunk, ReadError>>, CliError> {
        let begun = Instant::now();
        loop {
            let left = idle.map_or(CHECK_INTERVAL, |idle| idle.saturating_sub(begun.elapsed()));
            if let Ok(chunk) = tokio::time::timeout(left.min(CHECK_INTERVAL), self.reader.next()).await {
                return Ok(Some(chunk));
            }
            self.follow_changes(true);
            if self.ends.as_ref().is_some_and(Ends::are_reached) {
                return Ok(None);
            }
            check_reader()?;
            self.add_new_topics(args).await?;
            if idle.is_some_and(|idle| begun.elapsed() >= idle) {
                return self.check_all_read().await.map(|()| None);
            }
            self.warn_of_failure(args);
        }
    }

    /// Warns of a lasting failure, also while other partitions have records. With `--timeout-ms`, the failure
    /// ends the command instead.
    fn warn_of_failure(&mut self, args: &ConsumeArgs) {
        if args.timeout_ms.is_none() && self.checked_at.elapsed() >= CHECK_INTERVAL {
            self.checked_at = Instant::now();
            self.warning.update(self.reader.last_failure());
        }
    }

    /// Fails if records have stopped arriving for another reason than the end of their partition.
    async fn check_all_read(&mut self) -> Result<(), CliError> {
        if let Some(why) = self.reader.last_failure() {
            return Err(unread(why));
        }
        let mut positions = Vec::new();
        for at in self.partitions().await {
            positions
                .extend(self.reader.position(at.topic.as_str(), at.partition).map(|offset| (at, offset)));
        }
        check_object_store(&self.client, positions).await?;
        self.ends.as_ref().and_then(Ends::first_unread).map_or(Ok(()), |at| Err(end_not_reached(at)))
    }

    /// Starts to read topics that were created since the last check and match `--pattern`, from their
    /// beginning.
    async fn add_new_topics(&mut self, args: &ConsumeArgs) -> Result<(), CliError> {
        let Some(pattern) = self.pattern.as_mut().filter(|pattern| Instant::now() >= pattern.next_check())
        else {
            return Ok(());
        };
        // If no broker answers, the reader reports that, and the next check finds the topics.
        let found = tokio::time::timeout(SEARCH_LIMIT, pattern.find_new(&self.client)).await;
        for topic in found.ok().and_then(Result::ok).unwrap_or_default() {
            assign(&mut self.reader, &topic, &args.partitions, Start::Earliest).await?;
            self.topics.push(topic);
        }
        Ok(())
    }

    /// Prints changes of the topics. `is_idle`: no record is ready, so the reader may have passed an end
    /// without one.
    fn follow_changes(&mut self, is_idle: bool) {
        let changes = self.reader.take_changes();
        if let Some(ends) = self.ends.as_mut().filter(|_| is_idle || !changes.is_empty()) {
            ends.follow(&self.reader, &changes);
        }
        print_changes(changes);
    }
}

/// Starts to read these partitions of a topic. Without partitions, reads all, also those that are added
/// later.
async fn assign(
    reader: &mut PartitionReader,
    topic: &str,
    partitions: &[i32],
    start: Start,
) -> Result<(), CliError> {
    if partitions.is_empty() {
        return reader.assign_topic(topic, start).await.map_err(CliError::failed);
    }
    for partition in partitions {
        reader.assign(topic, PartitionId(*partition), start).await.map_err(CliError::failed)?;
    }
    Ok(())
}

async fn check_partitions(client: &Client, topic: &str, partitions: &[i32]) -> Result<(), CliError> {
    let metadata = client.metadata(topic).await.map_err(|error| refused(error, Some(topic)))?;
    let exists = |partition| metadata.partitions.iter().any(|known| known.partition.get() == partition);
    let Some(missing) = partitions.iter().find(|partition| !exists(**partition)) else { return Ok(()) };
    let count = metadata.partitions.len();
    let error = CliError::failed(format_args!("topic {topic} has no partition {missing}; it has {count}"));
    Err(error.with_hint(format!("list the partitions: thalweg topic describe {topic}")))
}

/// Continues after deleted records. Any other error ends the command. So does an offset of `--offset` that
/// does not exist.
async fn skip_deleted_records(
    reader: &mut PartitionReader,
    error: ReadError,
    asked: Option<Start>,
) -> Result<(), CliError> {
    let ReadError::OffsetOutOfRange { topic, partition, requested, log_start, .. } = &error else {
        return Err(CliError::failed(error));
    };
    let Some(skipped) =
        Skipped::before(*requested, *log_start).filter(|_| asked != Some(Start::Offset(*requested)))
    else {
        return Err(CliError::failed(error));
    };
    let at = TopicPartition::new(topic.clone(), *partition);
    print_changes(vec![TopicChange::RecordsDeleted { at, first: skipped.first, next: skipped.next }]);
    reader.assign(topic.as_str(), *partition, Start::Offset(skipped.next)).await.map_err(CliError::failed)
}

/// Prints changes of the topics to standard error.
pub fn print_changes(changes: Vec<TopicChange>) {
    for change in changes {
        eprintln!("{change}");
    }
}
