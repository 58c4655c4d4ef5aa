//! Asks the controllers for ISR changes of all partitions that this broker leads. Changes are batched, with
//! one request at a time. A change takes effect when the metadata contains it.

use super::Reports;
use std::collections::HashMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use thalweg_partition::replicas::leader_state::{JOIN_HOLD, Outcome};
use thalweg_partition::replicas::{IsrProposal, Partition};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_runtime::blocking;
use thalweg_types::limits::MAX_PARTITION_CHANGES;
use thalweg_types::{BrokerId, ErrorCode, PartitionId, TopicId};
use tokio::time::Instant;

/// The pause before a failed change is requested again.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The periodic round checks this many partitions at a time, and then pauses, so that requests do not wait
/// for it.
const CHECKED_AT_ONCE: usize = 256;
/// The pause between two parts of a round.
const ROUND_PAUSE: Duration = Duration::from_millis(1);

type Key = (TopicId, PartitionId);
type Partitions = HashMap<Key, Arc<Partition>>;

fn key(partition: &Partition) -> Key {
    (partition.topic_id(), partition.topic_partition().partition)
}

type Change = (Arc<Partition>, IsrProposal);
type Sending = Pin<Box<dyn Future<Output = Vec<(Change, Outcome)>> + Send>>;

/// Keeps the ISR of each partition that this broker leads up to date, until the broker stops.
pub async fn run(reports: Arc<Reports>) {
    let every = (reports.config.replication.lag_time_max / 2).max(Duration::from_millis(1));
    let mut updater = IsrUpdater {
        waiting: HashMap::new(),
        reports: Arc::clone(&reports),
        retry_at: None,
        sending: None,
        backoff_until: None,
    };
    let mut applied = reports.engine.replicas.watch();
    let mut next_round = Instant::now() + every;
    // The partitions that the current round has not checked yet, and when it continues.
    let (mut unchecked, mut next_part) = (Vec::new(), Instant::now());
    loop {
        let retry_at = updater.retry_at;
        let partitions = tokio::select! {
            requested = reports.engine.isr_checks.next() => requested,
            // A replica's broker may have become active, or a requested change may be in effect.
            changed = applied.changed(), if !updater.waiting.is_empty() => match changed {
                Ok(()) => std::mem::take(&mut updater.waiting),
                Err(_) => return,
            },
            () = tokio::time::sleep_until(if unchecked.is_empty() { next_round } else { next_part }) => {
                if unchecked.is_empty() {
                    next_round = Instant::now() + every;
                    let replicas = Arc::clone(&reports.engine.replicas);
                    match blocking::run(move || replicas.led_partitions()).await {
                        Ok(led) => unchecked = led,
                        Err(error) => tracing::error!(%error, "could not list the partitions for the isr check"),
                    }
                }
                next_part = Instant::now() + ROUND_PAUSE;
                let part = unchecked.drain(unchecked.len().saturating_sub(CHECKED_AT_ONCE)..);
                part.map(|led| (key(&led), led)).collect()
            }
            () = tokio::time::sleep_until(retry_at.unwrap_or(next_round)), if retry_at.is_some() => {
                updater.retry_at = None;
                std::mem::take(&mut updater.waiting)
            }
            answers = async { updater.sending.as_mut().expect("polled only while there is one").await },
                if updater.sending.is_some() =>
            {
                updater.sending = None;
                updater.answered(answers);
                std::mem::take(&mut updater.waiting)
            }
            () = reports.engine.shutdown.triggered() => return,
        };
        updater.check(partitions);
    }
}

struct IsrUpdater {
    reports: Arc<Reports>,
    // Partitions whose ISR lacks a replica, as far as this broker knows.
    waiting: Partitions,
    retry_at: Option<Instant>,
    sending: Option<Sending>,
    // Set after a failed attempt. If the controllers refuse connections, the next attempt would fail too.
    backoff_until: Option<Instant>,
}

impl IsrUpdater {
    fn check(&mut self, partitions: Partitions) {
        let Some(own_epoch) = self.reports.controller.epoch() else {
            self.waiting.extend(partitions);
            return;
        };
        let image = self.reports.engine.metadata.snapshot();
        let max_lag = self.reports.config.replication.lag_time_max;
        let mut changes: Vec<Change> = Vec::new();
        let mut holding = false;
        let in_backoff = self.backoff_until.is_some_and(|until| Instant::now() < until);
        for (key, partition) in partitions {
            if partition.leading().is_none() {
                self.waiting.remove(&key);
                continue;
            }
            // Do this even while a request is pending: the request can take long, and nothing else gives up
            // on followers that do not join.
            holding |= partition.release_high_watermark();
            // There is one request at a time. The other partitions are checked again after its answer.
            let free = self.sending.is_none() && !in_backoff && changes.len() < MAX_PARTITION_CHANGES;
            if !free {
                self.waiting.insert(key, partition);
                continue;
            }
            let metadata = image.topic_by_id(key.0).and_then(|topic| Some((topic, topic.partition(key.1)?)));
            let member_epoch = |id: BrokerId| {
                let is_left_out =
                    metadata.is_some_and(|(topic, now)| image.leaves_out_of_isr(topic, now, id));
                image
                    .broker(id)
                    .filter(|broker| broker.is_active() && !is_left_out)
                    .map(|broker| broker.epoch)
            };
            if let Some(proposal) = partition.propose_isr(own_epoch, max_lag, member_epoch) {
                changes.push((Arc::clone(&partition), proposal));
            }
            holding |= partition.is_high_watermark_held();
            let complete = {
                let role = partition.role();
                role.isr.len() == role.replicas.len()
            };
            if complete {
                self.waiting.remove(&key);
            } else {
                self.waiting.insert(key, partition);
            }
        }
        if holding {
            self.retry_in(JOIN_HOLD);
        }
        if changes.is_empty() {
            return;
        }
        for (partition, proposal) in &changes {
            let isr: Vec<_> = proposal.isr.iter().map(|member| member.id.get()).collect();
            tracing::info!(
                partition = %partition.topic_partition(), before = ?partition.role().isr, wanted = ?isr,
                "asking for an isr change"
            );
        }
        self.sending = Some(Box::pin(send(Arc::clone(&self.reports), own_epoch.get(), changes)));
    }

    fn retry_in(&mut self, pause: Duration) {
        let at = Instant::now() + pause;
        self.retry_at = Some(self.retry_at.map_or(at, |before| before.min(at)));
    }

    fn answered(&mut self, answers: Vec<(Change, Outcome)>) {
        for ((partition, proposal), outcome) in answers {
            if partition.isr_proposal_ended(&proposal, outcome) {
                self.waiting.insert(key(&partition), partition);
                self.backoff_until = Some(Instant::now() + RETRY_PAUSE);
                self.retry_in(RETRY_PAUSE);
            }
        }
    }
}

async fn send(reports: Arc<Reports>, own_epoch: i64, changes: Vec<Change>) -> Vec<(Change, Outcome)> {
    let request = internal::AlterPartitionsRequest {
        broker_id: reports.config.node_id.get(),
        broker_epoch: own_epoch,
        changes: changes.iter().map(|(partition, proposal)| change(partition, proposal)).collect(),
    };
    let results =
        match reports.controller.alter_partitions(request, reports.config.intervals.controller_call).await {
            Ok(answer) if answer.results.len() == changes.len() => answer.results,
            Ok(_) => {
                tracing::error!("a controller answered for other partitions than those in the request");
                Vec::new()
            }
            Err(error) => {
                tracing::warn!(%error, partitions = changes.len(), "an isr change got no answer; retrying");
                Vec::new()
            }
        };
    let mut results = results.into_iter();
    changes
        .into_iter()
        .map(|change| {
            let outcome = match results.next() {
                None => Outcome::Unknown,
                Some(result) => outcome(&change.0, result.error.as_ref().map(ApiError::from_proto)),
            };
            (change, outcome)
        })
        .collect()
}

fn change(partition: &Partition, proposal: &IsrProposal) -> internal::PartitionChange {
    let member = |member: &thalweg_metadata::command::BrokerRef| internal::IsrMember {
        broker_id: member.id.get(),
        broker_epoch: member.epoch.get(),
    };
    internal::PartitionChange {
        topic_id: partition.topic_id().0.to_vec().into(),
        partition: partition.topic_partition().partition.get(),
        leader_epoch: proposal.leader_epoch.get(),
        partition_epoch: proposal.partition_epoch.get(),
        isr: proposal.isr.iter().map(member).collect(),
    }
}

fn outcome(partition: &Partition, error: Option<ApiError>) -> Outcome {
    let Some(error) = error else { return Outcome::Wait };
    tracing::info!(partition = %partition.topic_partition(), %error, "an isr change was refused");
    match error.code {
        // The request had the current epochs, so no earlier change with these epochs can be in effect.
        ErrorCode::InvalidRequest => Outcome::Refused,
        // The controllers have newer metadata, which will arrive here soon.
        ErrorCode::InvalidPartitionEpoch
        | ErrorCode::FencedLeaderEpoch
        | ErrorCode::NotLeader
        | ErrorCode::UnknownTopic
        | ErrorCode::UnknownPartition => Outcome::Wait,
        _ => Outcome::Unknown,
    }
}
