//! Reads as a member of a consumer group. Records are committed only after they are printed.

use super::group_ends::GroupEnds;
use super::printer::{Next, Printer};
use super::standalone::print_changes;
use super::topics::PatternTopics;
use crate::open_transactions::note_held_back;
use crate::stalls::{check_object_store, end_not_reached, unread};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use thalweg_cli_args::records::{ConsumeArgs, ResetTo};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::output::check_reader;
use thalweg_cli_common::permissions;
use thalweg_client::{
    Chunk, Client, CommitError, Consumer, ConsumerConfig, ConsumerError, OffsetAndMetadata, OffsetReset,
    Rebalance, RebalanceListener,
};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, TopicPartition};
use tokio::task::yield_now;

/// Time limit of the last commit, and then of leaving the group.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);
/// With `--timeout-ms`: minimum time to wait for joining before the command fails.
const MIN_JOIN_TIME: Duration = Duration::from_secs(20);
/// A member without partitions prints a notice after this time.
const IDLE_NOTICE_AFTER: Duration = Duration::from_secs(2);
/// How often to check the group while waiting for records.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum time to print before checking the group.
const MAX_PRINT_TIME: Duration = Duration::from_secs(1);
/// After the last wanted record: maximum time to pass the markers and aborted records that follow it.
const PASS_LIMIT: Duration = Duration::from_secs(1);
/// A failure must last for this time before a warning is printed.
const WARN_AFTER: Duration = Duration::from_secs(2);

/// Runs until a signal, `--max-records`, `--until-end` or `--timeout-ms` ends the command.
pub async fn run(client: &Client, group: &str, args: &ConsumeArgs, printer: Printer) -> Result<(), CliError> {
    let only_alone = [
        ("--offset", args.offset.is_some()),
        ("--time", args.time.is_some()),
        ("--tail", args.tail.is_some()),
        ("--partition", !args.partitions.is_empty()),
    ];
    if let Some((flag, _)) = only_alone.into_iter().find(|(_, is_set)| *is_set) {
        return Err(CliError::usage(format_args!(
            "{flag} cannot be used with --group: the group assigns partitions and stores offsets"
        ))
        .with_hint(format!(
            "to change the group's offsets: thalweg group reset-offsets {group} --to-offset N"
        )));
    }
    // Before the member joins: it would keep its partitions from other members while it waits.
    let ends = ends(client, args).await?;
    let shared =
        Arc::new(SharedState { state: Mutex::new(State::new(printer)), failed: AtomicBool::new(false) });
    let config = config(group, args, &shared);
    let refuse = |error: ConsumerError| refused(error, group, args);
    let mut consumer = client.consumer(config).map_err(|error| refuse(error.into()))?;
    match &args.member.pattern {
        Some(pattern) => consumer.subscribe_pattern(pattern),
        None => consumer.subscribe(&args.topics),
    }
    .map_err(refuse)?;
    let interval = Duration::from_millis(args.member.commit_interval_ms);
    let mut member = Member { consumer, shared, interval, ends };
    let printed = tokio::select! {
        printed = member.print(client, group, args) => printed,
        stopped = super::stop_printing(args) => stopped,
    };
    let shared = Arc::clone(&member.shared);
    let left = member.leave().await;
    printed.and(left)?;
    shared.lock().printer.check_count(args)
}

/// The ends for `--until-end`.
async fn ends(client: &Client, args: &ConsumeArgs) -> Result<Option<GroupEnds>, CliError> {
    let topics = match &args.member.pattern {
        _ if !args.until_end => return Ok(None),
        Some(pattern) => PatternTopics::new(pattern)?.find_new(client).await?,
        None => args.topics.clone(),
    };
    // The group does not assign a topic that the member may not read, so its end would never be reached.
    let admin = client.admin();
    for topic in &topics {
        permissions::require(&admin, Operation::Read, Resource::topic(topic)).await?;
    }
    GroupEnds::of(client, &topics, args.isolation.into(), args.timeout_ms).await.map(Some)
}

fn config(group: &str, args: &ConsumeArgs, shared: &Arc<SharedState>) -> ConsumerConfig {
    let member = &args.member;
    let mut config = ConsumerConfig::new(group);
    config.member_id = member.member_id.clone();
    config.instance_id = member.instance_id.clone();
    config.assignor = member.assignor.clone();
    config.session_timeout = member.session_timeout_ms.map(Duration::from_millis).unwrap_or_default();
    config.max_poll_interval = Duration::from_millis(member.max_poll_interval_ms);
    config.offset_reset = match member.auto_offset_reset {
        Some(ResetTo::Earliest) | None => OffsetReset::Earliest,
        Some(ResetTo::Latest) => OffsetReset::Latest,
        Some(ResetTo::None) => OffsetReset::None,
    };
    config.isolation = args.isolation.into();
    // Printed records are committed below, after a flush.
    config.enable_auto_commit = false;
    config.listener = Some(Arc::clone(shared) as Arc<dyn RebalanceListener>);
    config
}

struct Member {
    consumer: Consumer,
    shared: Arc<SharedState>,
    interval: Duration,
    /// With `--until-end`.
    ends: Option<GroupEnds>,
}

impl Member {
    async fn print(&mut self, client: &Client, group: &str, args: &ConsumeArgs) -> Result<(), CliError> {
        if self.shared.lock().printer.next() == Next::Stop {
            return Ok(());
        }
        let idle = args.timeout_ms.map(|ms| Duration::from_millis(ms).max(POLL_INTERVAL));
        let begun = Instant::now();
        let (mut committed, mut warnings) = (Instant::now(), Warnings::default());
        // How long no record has arrived since the last record, or since joining. `None` before joining.
        let mut quiet: Option<Duration> = None;
        loop {
            // Let signal handling run, even if there are always more records.
            yield_now().await;
            let ready = tokio::time::timeout(Duration::ZERO, self.consumer.next_chunk()).await;
            let came = match ready {
                Ok(came) => Some(came),
                Err(_) => {
                    // No record is ready: flush the output before waiting.
                    self.shared.lock().printer.flush()?;
                    check_reader()?;
                    tokio::time::timeout(POLL_INTERVAL, self.consumer.next_chunk()).await.ok()
                }
            };
            print_changes(self.consumer.take_changes());
            let mut is_check_due = came.is_none();
            match came {
                Some(Ok(mut chunk)) => {
                    warnings.warned &= warnings.failing_since.is_some();
                    let (upto, next) = self.shared.print(&chunk)?;
                    if next == Next::Stop {
                        if upto == chunk.next_offset {
                            self.pass_hidden(&chunk).await;
                            print_changes(self.consumer.take_changes());
                        }
                        return Ok(());
                    }
                    chunk.first_wanted = upto;
                    self.consumer.put_back(chunk);
                    quiet = Some(Duration::ZERO);
                }
                Some(Err(error)) if error.retriable() => {
                    warnings.warn(&error);
                    tokio::time::sleep(POLL_INTERVAL).await;
                    quiet = quiet.map(|quiet| quiet + POLL_INTERVAL);
                }
                Some(Err(error)) => return Err(refused(error, group, args)),
                None if quiet.is_some() || self.consumer.member_epoch().is_some() => {
                    quiet = Some(quiet.unwrap_or_default() + POLL_INTERVAL);
                }
                None => {}
            }
            if committed.elapsed() >= self.interval {
                self.commit()?;
                committed = Instant::now();
                is_check_due = true;
            }
            if let Some(ends) = self.ends.as_mut().filter(|_| is_check_due)
                && ends.are_reached(&mut self.consumer).await
            {
                return Ok(());
            }
            if warnings.check(&self.consumer) {
                explain_idling(client, &args.topics).await;
            }
            let Some(idle) = idle else { continue };
            match quiet {
                Some(quiet) if quiet >= idle => {
                    return match self.unread() {
                        None => {
                            let positions = self.positions();
                            check_object_store(client, positions).await?;
                            if let Some(at) = self.ends.as_ref().and_then(GroupEnds::first_unread) {
                                return Err(end_not_reached(at));
                            }
                            let partitions = self.consumer.assignment();
                            note_held_back(client, partitions, args.isolation.into()).await;
                            Ok(())
                        }
                        Some(why) => Err(unread(why)),
                    };
                }
                None if begun.elapsed() >= idle.max(MIN_JOIN_TIME) => {
                    let waited = begun.elapsed().as_secs();
                    let why = self.consumer.last_failure().map(|why| format!(": {why}")).unwrap_or_default();
                    return Err(CliError::failed(format_args!(
                        "group {group} could not be joined within {waited} s{why}"
                    ))
                    .with_hint("is a coordinator running? See: thalweg cluster describe"));
                }
                _ => {}
            }
        }
    }

    /// Moves the position past the markers and aborted records after the last printed chunk, which would
    /// count as lag. Stops at the next record.
    async fn pass_hidden(&mut self, last: &Chunk) {
        let at = TopicPartition::new(last.topic.0.clone(), last.partition);
        let begun = Instant::now();
        while self.consumer.position(&at).is_some_and(|position| position < last.high_watermark)
            && begun.elapsed() < PASS_LIMIT
        {
            match tokio::time::timeout(POLL_INTERVAL, self.consumer.next_chunk()).await {
                Ok(Ok(unprinted)) => return self.consumer.put_back(unprinted),
                Ok(Err(_)) => return,
                Err(_) => {}
            }
        }
    }

    /// The positions of the assigned partitions.
    fn positions(&self) -> Vec<(TopicPartition, Offset)> {
        let partitions = self.consumer.assignment().into_iter();
        partitions.filter_map(|at| self.consumer.position(&at).map(|offset| (at, offset))).collect()
    }

    /// Returns why there may be unread records.
    fn unread(&self) -> Option<String> {
        let consumer = &self.consumer;
        let nowhere = || {
            let mut partitions = consumer.assignment().into_iter();
            let at = partitions.find(|at| consumer.position(at).is_none())?;
            Some(format!("the start offset of {at} is not known yet"))
        };
        let outside =
            || consumer.member_epoch().is_none().then(|| "the group has removed this member".to_owned());
        consumer.last_failure().or_else(outside).or_else(nowhere)
    }

    /// Commits the records printed since the last commit, after a flush.
    fn commit(&mut self) -> Result<(), CliError> {
        let offsets = {
            let mut state = self.shared.lock();
            state.update_positions(&self.consumer);
            if self.shared.failed.swap(false, Ordering::Relaxed) {
                state.dirty = state.printed.keys().cloned().collect();
            }
            if state.dirty.is_empty() {
                return Ok(());
            }
            state.printer.flush()?;
            state.take_dirty()
        };
        let shared = Arc::clone(&self.shared);
        self.consumer.commit_offsets_async(offsets, move |outcome| {
            if let Err(error) = outcome {
                shared.failed.store(true, Ordering::Relaxed);
                eprintln!("warning: not committed: {error}");
            }
        });
        Ok(())
    }

    /// Commits all printed records, and leaves the group.
    async fn leave(mut self) -> Result<(), CliError> {
        let flushed = {
            let mut state = self.shared.lock();
            state.update_positions(&self.consumer);
            state.has_left = true;
            let flushed = state.printer.flush();
            let printed = std::mem::take(&mut state.printed);
            state.dirty.clear();
            flushed.map(|()| printed)
        };
        let committed = match flushed {
            Err(error) => Err(error),
            Ok(printed) if printed.is_empty() => Ok(()),
            Ok(printed) => {
                let commit = self.consumer.commit_offsets(printed);
                match tokio::time::timeout(LEAVE_TIMEOUT, commit).await {
                    Ok(Ok(())) => Ok(()),
                    // Other members already have its partitions. They continue from its last commit.
                    Ok(Err(CommitError::NotMember)) => {
                        eprintln!(
                            "warning: the last printed records are not committed: the group has removed this member"
                        );
                        Ok(())
                    }
                    Ok(Err(error)) => Err(not_committed(&error)),
                    Err(_) => {
                        Err(not_committed(&format_args!("no answer within {} s", LEAVE_TIMEOUT.as_secs())))
                    }
                }
            }
        };
        let left = tokio::time::timeout(LEAVE_TIMEOUT, self.consumer.close()).await;
        let left = match left {
            Ok(closed) => closed.map_err(CliError::failed),
            Err(_) => Err(CliError::failed(
                "the coordinator did not confirm that the member left; the group removes it when its session expires",
            )),
        };
        committed.and(left)
    }
}

fn not_committed(why: &dyn std::fmt::Display) -> CliError {
    CliError::failed(format_args!("the last printed records are not committed: {why}"))
        .with_hint("the next owner of the partitions will read them again")
}

/// Prints each warning and notice about a stalled member only once.
#[derive(Default)]
struct Warnings {
    warned: bool,
    failing_since: Option<Instant>,
    empty_since: Option<Instant>,
    idles: bool,
}

impl Warnings {
    fn warn(&mut self, why: &dyn std::fmt::Display) {
        if !self.warned {
            eprintln!("warning: {why}; retrying");
            self.warned = true;
        }
    }

    /// Warns of a lasting failure. Returns `true` once when the member has been without partitions for a while.
    fn check(&mut self, consumer: &Consumer) -> bool {
        match consumer.last_failure() {
            None => self.warned &= self.failing_since.take().is_none(),
            Some(why) if self.failing_since.get_or_insert_with(Instant::now).elapsed() >= WARN_AFTER => {
                self.warn(&why);
            }
            Some(_) => {}
        }
        if !consumer.assignment().is_empty() || consumer.member_epoch().is_none() {
            (self.empty_since, self.idles) = (None, false);
            return false;
        }
        let since = *self.empty_since.get_or_insert_with(Instant::now);
        since.elapsed() >= IDLE_NOTICE_AFTER && !std::mem::replace(&mut self.idles, true)
    }
}

/// Prints why a member has no partitions.
async fn explain_idling(client: &Client, topics: &[String]) {
    let admin = client.admin();
    for topic in topics {
        let check = permissions::may(&admin, Operation::Read, Resource::topic(topic));
        let Ok(Ok(may_read)) = tokio::time::timeout(WARN_AFTER, check).await else { break };
        if !may_read {
            eprintln!("warning: this member has no right to read topic {topic}; it waits until it has");
            return;
        }
    }
    eprintln!(
        "idle: there are more members than partitions; this member gets partitions when another member leaves or partitions are added: \
         see thalweg topic list"
    );
}

/// The printer and the printed positions, shared with the rebalance listener.
struct SharedState {
    state: Mutex<State>,
    /// A commit failed: commit all positions again.
    failed: AtomicBool,
}

struct State {
    printer: Printer,
    /// For each assigned partition, the offset after the last printed record, or the start offset.
    printed: BTreeMap<TopicPartition, OffsetAndMetadata>,
    /// Partitions whose position has changed since the last commit.
    dirty: BTreeSet<TopicPartition>,
    /// The partition whose current chunk is not fully printed.
    unfinished: Option<TopicPartition>,
    /// The last commit is done.
    has_left: bool,
    scratch: Vec<u8>,
}

impl State {
    fn new(printer: Printer) -> State {
        let (printed, dirty, scratch) = (BTreeMap::new(), BTreeSet::new(), Vec::new());
        State { printer, printed, dirty, unfinished: None, has_left: false, scratch }
    }

    /// Updates the positions from the consumer.
    fn update_positions(&mut self, consumer: &Consumer) {
        for at in consumer.assignment() {
            self.set_position(&at, consumer.given(&at));
        }
    }

    /// Stores the consumer's position of a partition. The position is committed even if nothing was printed:
    /// with `--auto-offset-reset latest`, the next owner would otherwise miss the records written meanwhile.
    fn set_position(&mut self, at: &TopicPartition, given: Option<OffsetAndMetadata>) {
        let Some(given) = given.filter(|_| self.unfinished.as_ref() != Some(at)) else { return };
        if self.printed.get(at).is_none_or(|printed| printed.offset != given.offset) {
            self.printed.insert(at.clone(), given);
            self.dirty.insert(at.clone());
        }
    }

    /// Forgets a partition that the member no longer has. Returns its last position.
    fn forget(&mut self, at: &TopicPartition) -> Option<OffsetAndMetadata> {
        self.unfinished.take_if(|unfinished| unfinished == at);
        self.dirty.remove(at);
        self.printed.remove(at)
    }

    fn take_dirty(&mut self) -> Vec<(TopicPartition, OffsetAndMetadata)> {
        let dirty = std::mem::take(&mut self.dirty);
        dirty.into_iter().filter_map(|at| Some((at.clone(), self.printed.get(&at)?.clone()))).collect()
    }
}

impl SharedState {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Prints a chunk, but at most for `MAX_PRINT_TIME`. Returns the offset at which to continue.
    fn print(&self, chunk: &Chunk) -> Result<(Offset, Next), CliError> {
        let mut state = self.lock();
        let at = TopicPartition::new(chunk.topic.0.clone(), chunk.partition);
        let State { printer, printed, dirty, unfinished, scratch, .. } = &mut *state;
        *unfinished = Some(at.clone());
        let (upto, next) = printer.chunk(chunk, scratch, MAX_PRINT_TIME)?;
        if upto == chunk.next_offset {
            *unfinished = None;
        }
        let printed_of =
            chunk.batches().map_while(Result::ok).take_while(|batch| batch.header.base_offset < upto);
        let epoch = printed_of.last().map_or(LeaderEpoch::NONE, |batch| batch.header.leader_epoch);
        printed.insert(
            at.clone(),
            OffsetAndMetadata { offset: upto, leader_epoch: epoch, metadata: String::new() },
        );
        dirty.insert(at);
        Ok((upto, next))
    }
}

impl RebalanceListener for SharedState {
    fn on_assigned(&self, rebalance: &mut Rebalance<'_>) {
        print_rebalance("assigned", rebalance.partitions(), "");
    }

    fn on_revoked(&self, rebalance: &mut Rebalance<'_>) {
        let partitions = rebalance.partitions().to_vec();
        print_rebalance("revoked", &partitions, "");
        let mut state = self.lock();
        // Do not commit records that could not be flushed: the next owner prints them.
        let out = state.printer.flush().is_ok();
        for at in &partitions {
            if !state.has_left {
                state.set_position(at, rebalance.given(at));
            }
            if let Some(offset) = state.forget(at)
                && out
            {
                rebalance.commit(at, offset);
            }
        }
    }

    fn on_lost(&self, partitions: &[TopicPartition]) {
        print_rebalance(
            "lost",
            partitions,
            "; other members may already read them, from the last committed offset",
        );
        let mut state = self.lock();
        for at in partitions {
            state.forget(at);
        }
    }
}

fn print_rebalance(what: &str, partitions: &[TopicPartition], more: &str) {
    if partitions.is_empty() {
        return;
    }
    let names: Vec<String> = partitions.iter().map(ToString::to_string).collect();
    eprintln!("{what}: {}{more}", names.join(", "));
}

/// Converts an error that ends the command, and adds a hint.
fn refused(error: ConsumerError, group: &str, args: &ConsumeArgs) -> CliError {
    let topic = args.topics.first().map_or("TOPIC", String::as_str);
    let hint = match (&error, error.code()) {
        (ConsumerError::NoOffset { at }, _) => Some(format!(
            "set a start offset: thalweg group reset-offsets {group} --to-earliest --topic {at} --execute",
            at = at.topic
        )),
        (_, Some(ErrorCode::FencedInstance)) => {
            Some(format!("see which member has the instance id: thalweg group describe {group}"))
        }
        (_, Some(code)) => CliError::hint_for(code, Some(topic)),
        _ => None,
    };
    let failed = match error {
        ConsumerError::Client(thalweg_client::ClientError::Config(error)) => CliError::usage(error),
        error => CliError::failed(error),
    };
    match hint {
        Some(hint) => failed.with_hint(hint),
        None => failed,
    }
}
