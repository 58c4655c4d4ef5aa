//! A planned promotion: no record and no commit of the source is lost.
//!
//! ```text
//!   catch up ─► fence the source, or see that it is quiet ─► wait for its transactions and its last records
//!            ─► stop the copy ─► compare the logs ─► copy the last schemas and state, commit the final offsets
//!            ─► see that the source has not moved ─► let clients write
//! ```

use super::{Closed, POLL_INTERVAL, Selection, WAIT_TIME, change_all, close, finish, what_stays_behind};
use crate::copy::MISSED_DELETIONS;
use crate::count;
use crate::follow::groups::{self, Committer, SourceGroup};
use crate::follow::promoted::{Fenced, can_fence, check_confirmable, confirm_state, fence};
use crate::follow::topics::Finder;
use crate::follow::{self, Link, ends, rules, schemas, state, topics};
use crate::problem::Problem;
use crate::source::{View, positions};
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::logs::Isolation;
use thalweg_kafka::source::{self as wire, Bound};
use thalweg_metadata::TopicImage;
use thalweg_metadata::mirror::{Phase, TopicChange};
use thalweg_offset_import::{LogEnds, OutputPresent};
use thalweg_proto::internal::v1::MirroredOffsets;
use thalweg_proto::v1;
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::{LeaderEpoch, Offset};
use tokio::time::{Instant, sleep, sleep_until};

/// A source that cannot be fenced must take no write for this long.
const QUIET_TIME: Duration = Duration::from_secs(3);

pub(super) async fn promote(
    link: Link<'_>,
    selection: &Selection<'_>,
    before: &v1::MirrorDescription,
    is_dry_run: bool,
    response: &mut v1::PromoteMirrorResponse,
) -> Result<(), Problem> {
    check_states(link, &selection.unpromoted(link))?;
    let view = topics::view_all(link).await?;
    if selection.is_all() {
        follow::failback::deleted_at_source(link, &view).into_notes()?;
    }
    let mut schemas = schemas::Reader::default();
    if !is_dry_run {
        // An earlier attempt may have stopped the copy, and the source may have moved since.
        let mut stopped = selection.unpromoted(link);
        stopped.retain(|topic| topic.mirror.as_ref().is_some_and(|origin| origin.phase != Phase::Copying));
        change_all(link, &stopped, TopicChange::Resume).await?;
        let finder = if selection.is_all() { Finder::PromotionOfAll } else { Finder::PromotionOfSome };
        let mut findings = topics::discover(link, &view, finder).await;
        if !selection.is_all() {
            // These are about other topics.
            findings.problems.retain(|problem| !problem.is_permanent);
        }
        findings.extend(follow::copy_the_rest(link, &view, &mut schemas).await);
        response.notes.extend(findings.into_notes()?);
    }
    schemas::check_no_own_change(if is_dry_run { &before.notes } else { &response.notes })?;
    let topics = selection.unpromoted(link);
    if let Some(topic) = topics.iter().find(|topic| topics::is_gone(topic, &view)) {
        let message = format!(
            "the source has deleted topic {}; delete it here, or promote it with --force",
            topic.name
        );
        return Err(Problem::permanent(message));
    }
    // The ends of the logs do not show every problem, such as damaged records before them.
    if let Some(topic) =
        before.topics.iter().find(|one| selection.has_name(&one.name) && !one.problem.is_empty())
    {
        return Err(Problem::transient(&topic.problem));
    }
    let (fenceable, others): (Vec<_>, Vec<_>) = topics.iter().cloned().partition(|topic| can_fence(topic));
    let first_ends = read_ends(link, &view, &topics, Bound::End).await?;
    let first_read_at = Instant::now();
    if !is_dry_run {
        // Producers must not be refused for all the time that a long catch-up takes.
        wait_for_copy(link, &first_ends).await?;
    }
    if !others.is_empty() {
        sleep_until(first_read_at + QUIET_TIME).await;
        check_unmoved(&first_ends, &read_ends(link, &view, &others, Bound::End).await?)?;
    }
    // All that can refuse the promotion is tried before the source becomes read-only.
    let (groups, findings) = groups::read(link, &view, false).await;
    findings.into_notes()?;
    let view = fence_all(link, view, &fenceable, true).await?;
    let carries_state = state::is_carried(link, &view.address).await?;
    let has_all_topics = selection.is_all();
    let stable = read_ends(link, &view, &topics, Bound::StableEnd).await?;
    let open = stable.first_below(&first_ends);
    if carries_state {
        check_confirmable(link)?;
        let round =
            state::Round { link, address: &view.address, topics: &topics, is_final: false, has_all_topics };
        round.check().await?;
        // Only an import shows whether this cluster can take the state.
        if let Some(problem) = before.problems.iter().find(|problem| problem.starts_with(state::SUBJECT)) {
            return Err(Problem::transient(problem));
        }
        // An open transaction or a topic that is not promoted can hold up the first import for long.
        let comes_soon = open.is_none() && has_all_topics && !topics.is_empty();
        if before.offsets_age_ms.is_none() && comes_soon && !is_dry_run {
            let first_copy = || "the first copy of the groups and queues".to_owned();
            return Err(Problem::transient(before.problems.first().cloned().unwrap_or_else(first_copy)));
        }
    }
    response.notes.push(what_stays_behind(link, carries_state, !fenceable.is_empty()));
    if is_dry_run {
        response.notes.extend(
            open.map(|name| format!("a transaction is open in topic {name}; a promotion waits for it")),
        );
        response.notes.extend(still_running(&groups, &first_ends));
        if !carries_state {
            response.notes.extend(inexact_queues(&groups, &first_ends));
        }
        response.group_count = count(groups.iter().filter(|group| reads_any(group, &first_ends)).count());
        return Ok(());
    }

    let at = link.mirrors.context.clock.now();
    let view = fence_all(link, view, &fenceable, false).await?;
    let ends = wait_for_transactions(link, &view, &topics).await?;
    wait_for_copy(link, &ends).await?;
    change_all(link, &topics, TopicChange::Stop { is_forced: false }).await?;
    let stopped = selection.unpromoted(link);
    let round =
        state::Round { link, address: &view.address, topics: &stopped, is_final: true, has_all_topics };
    let completed = complete(&round, carries_state, &view, &ends, &mut schemas, response).await;
    let completed = async { finish(link, completed?, at, true).await }.await;
    if completed.is_err() {
        // If this fails too, the topics stay read-only, and the next call resumes them.
        let _ = change_all(link, &topics, TopicChange::Resume).await;
    } else if carries_state && let Err(problem) = confirm_state(link, &view, &stopped).await {
        let note = "a failback will keep the source's delayed records as undeliverable ones";
        response.notes.push(problem.about(note).message);
    }
    completed
}

fn check_states(link: Link<'_>, topics: &[Arc<TopicImage>]) -> Result<(), Problem> {
    if link.image().mirrors().get(link.name).is_some_and(|mirror| mirror.pause.is_some()) {
        return Err(Problem::permanent("the mirror is paused; resume it, or promote it with --force"));
    }
    for topic in topics {
        let why = match topic.mirror.as_ref().map(|origin| &origin.phase) {
            Some(Phase::Failed(reason)) => {
                format!("its copy has failed ({reason}); copy it again, or use --force")
            }
            Some(Phase::Promoting { is_forced: true, .. }) => {
                "a forced failover has begun; use --force".to_owned()
            }
            _ if topic.mirror.as_ref().is_some_and(|origin| {
                origin.warnings.iter().any(|one| one.starts_with(MISSED_DELETIONS))
            }) =>
            {
                format!(
                    "{MISSED_DELETIONS}, and may still have keys that the source has deleted; copy it again, or use --force"
                )
            }
            _ => continue,
        };
        return Err(Problem::permanent(why).about(format_args!("topic {}", topic.name)));
    }
    Ok(())
}

/// Fences the sources that can be, and returns the metadata with their new epochs.
async fn fence_all(
    link: Link<'_>,
    mut view: View,
    topics: &[Arc<TopicImage>],
    is_dry_run: bool,
) -> Result<View, Problem> {
    if !topics.is_empty() {
        let now = link.mirrors.context.clock.now();
        let fenced = fence(link, &view, topics, |_| now, is_dry_run).await.and_then(Fenced::into_whole);
        let fenced = fenced.map_err(|problem| problem.about("the source cannot be fenced"))?;
        view.metadata.topics.extend(fenced.metadata.topics);
    }
    Ok(view)
}

/// Reads a bound of all partitions. It retries, because the leaders learn of a fence a moment after each other.
async fn read_ends(
    link: Link<'_>,
    view: &View,
    topics: &[Arc<TopicImage>],
    bound: Bound,
) -> Result<LogEnds, Problem> {
    let until = Instant::now() + WAIT_TIME / 2;
    loop {
        let (ends, problems) = ends::of_topics(link, view, topics, bound).await;
        match problems.into_iter().next() {
            None => return Ok(ends),
            Some(problem) if problem.is_permanent || Instant::now() >= until => return Err(problem),
            Some(_) => sleep(POLL_INTERVAL).await,
        }
    }
}

/// Waits until the source has no open transaction. Returns its ends then.
async fn wait_for_transactions(
    link: Link<'_>,
    view: &View,
    topics: &[Arc<TopicImage>],
) -> Result<LogEnds, Problem> {
    let until = Instant::now() + WAIT_TIME;
    loop {
        let stable = read_ends(link, view, topics, Bound::StableEnd).await?;
        let ends = read_ends(link, view, topics, Bound::End).await?;
        let Some(name) = stable.first_below(&ends) else { return Ok(ends) };
        if Instant::now() >= until {
            return Err(Problem::transient(format!("a transaction is open in topic {name} at the source")));
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn wait_for_copy(link: Link<'_>, ends: &LogEnds) -> Result<(), Problem> {
    let until = Instant::now() + WAIT_TIME;
    loop {
        let behind = link.mirrors.offsets.behind(ends, Isolation::ReadUncommitted).await;
        let Some((name, lag)) = behind.iter().max_by_key(|(_, lag)| **lag) else { return Ok(()) };
        if Instant::now() >= until {
            let others = if behind.len() > 1 {
                format!(", and {} other topics are behind", behind.len() - 1)
            } else {
                String::new()
            };
            return Err(Problem::transient(format!("topic {name} lacks {lag} offsets{others}")));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Fails if a topic of `later` has other ends than before.
fn check_unmoved(before: &LogEnds, later: &LogEnds) -> Result<(), Problem> {
    match later.0.iter().find(|(name, topic)| before.0.get(*name) != Some(topic)) {
        Some((name, _)) => Err(Problem::permanent(format!(
            "the source still takes writes to topic {name}; stop its producers or revoke their rights"
        ))),
        None => Ok(()),
    }
}

/// The steps after the copy has stopped. Returns the closed partitions.
async fn complete(
    round: &state::Round<'_>,
    carries_state: bool,
    view: &View,
    ends: &LogEnds,
    schemas: &mut schemas::Reader,
    response: &mut v1::PromoteMirrorResponse,
) -> Result<Closed, Problem> {
    let state::Round { link, topics, .. } = *round;
    let (closed, result) = close(link, topics, false).await;
    result?;
    if link.spec.copies_schemas {
        // The last records may have schemas that were registered during the promotion.
        let findings = schemas.copy(link, view).await.map_err(|problem| problem.about("schemas"))?;
        for note in findings.into_notes()? {
            if !response.notes.contains(&note) {
                response.notes.push(note);
            }
        }
        schemas::check_no_own_change(&response.notes)?;
    }
    let (groups, findings) = groups::read(link, view, true).await;
    response.notes.extend(findings.into_notes()?);
    // The source takes no more writes, and the copy has reached its ends.
    let mut committed = groups.clone();
    if carries_state {
        response.notes.extend(round.copy(|_| async { ends.clone() }).await?.into_notes()?);
        rules::copy(link, view).await?.into_notes()?;
        committed.retain(|group| !group.listed.is_queue);
    }
    let output = OutputPresent::CHECKED_BY_CALLER;
    let findings = Committer::default().commit(link, &committed, ends, MirroredOffsets::Final, output).await;
    response.notes.extend(findings.into_notes()?);
    response.notes.extend(still_running(&groups, ends));
    response.notes.extend(inexact_queues(&committed, ends));
    response.group_count = count(groups.iter().filter(|group| reads_any(group, ends)).count());

    // New metadata, because a topic may have got partitions.
    let names = Vec::from_iter(topics.iter().map(|topic| topic.name.as_str()).chain([OFFSETS_TOPIC]));
    let view = link.source.view_at(&view.address, Some(&names)).await?;
    check_all_groups_listed(link, &view, &groups).await?;
    let is_hidden = matches!(view.metadata.topics.get(OFFSETS_TOPIC), Some(Err(code)) if code.is_denial());
    if is_hidden && !topics.iter().any(|topic| can_fence(topic)) {
        response.notes.push(format!(
            "it is not checked that every group has a coordinator, because the mirror's user may not describe {OFFSETS_TOPIC}"
        ));
    }
    check_unmoved(ends, &read_ends(link, &view, topics, Bound::End).await?)?;
    compare_logs(link, &view, ends, &closed).await?;
    // Only a transaction whose marker has expired at the source can be open here.
    let (closed, result) = close(link, topics, true).await;
    result.and_then(|()| check_ends(ends, &closed))?;
    Ok(closed)
}

/// A list of groups lacks those whose coordinator is offline or is moving, and does not say so.
async fn check_all_groups_listed(link: Link<'_>, view: &View, groups: &[SourceGroup]) -> Result<(), Problem> {
    let shards = view.topic(OFFSETS_TOPIC).into_iter().flat_map(|topic| positions(OFFSETS_TOPIC, topic));
    let is_offline = Vec::from_iter(shards).iter().any(|at| view.leader(at).is_none());
    let (again, findings) = groups::read(link, view, false).await;
    findings.into_notes()?;
    if is_offline
        || !again.iter().map(|group| &group.listed.id).eq(groups.iter().map(|group| &group.listed.id))
    {
        return Err(Problem::transient("the coordinators of the source are changing"));
    }
    Ok(())
}

/// Checks that each log ends exactly where its source does.
fn check_ends(ends: &LogEnds, closed: &Closed) -> Result<(), Problem> {
    for (name, topic) in &ends.0 {
        let own = closed.get(&topic.id).into_iter().flatten().map(|partition| Offset(partition.end));
        // The source has lost records, or an earlier attempt has aborted a transaction here.
        if own.clone().zip(&topic.offsets).any(|(own, end)| own > *end) {
            let message = format!("topic {name} is longer than its source; copy it again, or use --force");
            return Err(Problem::permanent(message));
        }
        if !own.eq(topic.offsets.iter().copied()) {
            return Err(Problem::transient(format!("topic {name} does not end where its source does")));
        }
    }
    Ok(())
}

/// Checks that the source still has the last record of each log. It may have lost records a moment ago.
async fn compare_logs(link: Link<'_>, view: &View, ends: &LogEnds, closed: &Closed) -> Result<(), Problem> {
    check_ends(ends, closed)?;
    let (mut asked, mut own_ends) = (Vec::new(), Vec::new());
    for (name, topic) in &ends.0 {
        let partitions = view.topic(name).into_iter().flat_map(|source| positions(name, source));
        for (at, own) in partitions.zip(&closed[&topic.id]).filter(|(_, own)| own.last_epoch >= 0) {
            asked.push((at, LeaderEpoch(own.last_epoch)));
            own_ends.push(Offset(own.end));
        }
    }
    let found = link.source.locate(view, &asked, wire::epoch_ends).await;
    for (((at, own_epoch), own_end), found) in asked.into_iter().zip(own_ends).zip(found) {
        let (end, epoch) = found?;
        if epoch != own_epoch || end < own_end {
            return Err(Problem::transient(format!("{}-{} differs from its source", at.topic, at.partition)));
        }
    }
    Ok(())
}

fn reads_any(group: &SourceGroup, ends: &LogEnds) -> bool {
    group.offsets.iter().any(|offset| ends.0.contains_key(&*offset.topic))
}

/// A note for each group that may commit more at the source.
fn still_running(groups: &[SourceGroup], ends: &LogEnds) -> Vec<String> {
    let running = groups.iter().filter(|group| group.listed.has_members && reads_any(group, ends));
    running
        .map(|group| format!("{} still runs at the source; its later commits stay there", group.subject()))
        .collect()
}

/// Notes for the queues that may run jobs here which they would not run at the source.
fn inexact_queues(groups: &[SourceGroup], ends: &LogEnds) -> Vec<String> {
    let mut notes = Vec::new();
    for queue in groups.iter().filter(|group| group.listed.is_queue) {
        let promoted = queue.offsets.iter().filter(|one| ends.0.contains_key(&*one.topic));
        let (unknown, known): (Vec<_>, Vec<_>) = promoted.partition(|one| one.offset < Offset::ZERO);
        if known.iter().any(|one| !one.is_drained) {
            notes.push(format!(
                "{} continues at the source's start offsets; finished jobs after them run again",
                queue.subject()
            ));
        }
        if let Some(first) = unknown.first() {
            notes.push(format!(
                "the source has no start offset of {} in {} partitions, such as {}-{}; it begins at their first \
                 records here; to skip these, run `thalweg queue reset` after the promotion",
                queue.subject(),
                unknown.len(),
                first.topic,
                first.partition
            ));
        }
    }
    notes
}
