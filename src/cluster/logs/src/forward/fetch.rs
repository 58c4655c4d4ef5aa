//! The unary Fetch for partitions on any broker: forwards the request to their leaders.
//!
//! If one broker leads all partitions, it gets one request and waits for data itself. If there are several
//! leaders, this broker first asks each of them for the data that it has. If that is not enough, it sends
//! each of them a request that waits for data. The first answer with data or an error ends the call, and the
//! other requests are dropped. Dropping them is safe, because a fetch changes nothing.
//!
//! If a leader changes during a forwarded call that has no data yet, this broker retries with new metadata.
//!
//! A nearer follower takes the place of a leader. If it refuses, the call is repeated with the leaders.

use super::route::{Nearest, follower_refused, nearest};
use crate::ClusterLogs;
use crate::logs::MAX_PARTITIONS;
use crate::peers::failure::{PeerError, field_without_routing};
use crate::read;
use crate::read::fetch::{DEFAULT_ANSWER_BYTES, DEFAULT_MAX_WAIT_MS, MAX_WAIT_MS};
use crate::retry::{Next, Retryable, Route};
use crate::selection::ReaderFilter;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
use thalweg_proto::v1::partition_data::Data;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::{BrokerId, ErrorCode};
use tokio::time::Instant;
use tonic_prost::prost::Message;

/// The most bytes that this broker requests from another broker at once. A client that wants more fetches
/// again.
const FORWARDED_BYTES: usize = 8 * 1024 * 1024;
/// How long to look for leaders if the call's own wait is shorter.
const LEADER_WAIT: Duration = Duration::from_secs(5);
/// Time for an answer to arrive, in addition to the wait for data.
const ANSWER_MARGIN: Duration = Duration::from_secs(5);

/// Serves one call. `deadline` is the time by which the answer must leave, if the call has a deadline. Keep
/// the charge as long as the answer.
pub async fn fetch(
    logs: &ClusterLogs,
    request: v1::FetchRequest,
    deadline: Option<Instant>,
) -> Result<(v1::FetchResponse, Charge), ApiError> {
    fetch_with(logs, request, deadline, true).await
}

/// Like [`fetch`], without the records that fail the filter. The leaders send all records to this broker.
pub async fn fetch_matching(
    logs: &ClusterLogs,
    request: v1::FetchRequest,
    filter: Option<ReaderFilter>,
    deadline: Option<Instant>,
) -> Result<(v1::FetchResponse, Charge), ApiError> {
    if filter.is_some() && request.format() == v1::RecordFormat::Batches {
        return Err(ApiError::invalid("filter", "a filter needs plain records, not RECORD_FORMAT_BATCHES"));
    }
    let (mut answer, charge) = fetch(logs, request, deadline).await?;
    if let Some(filter) = filter {
        for partition in &mut answer.partitions {
            if let Some(Data::Records(set)) = &mut partition.data {
                filter.select(&partition.topic, &mut set.records).await?;
            }
        }
        answer.is_filtered = true;
    }
    Ok((answer, charge))
}

/// Like [`fetch`]. Without `uses_followers`, all partitions are read at their leaders.
pub async fn fetch_with(
    logs: &ClusterLogs,
    mut request: v1::FetchRequest,
    deadline: Option<Instant>,
    uses_followers: bool,
) -> Result<(v1::FetchResponse, Charge), ApiError> {
    if request.routing() != v1::Routing::LeaderOnly {
        request.rack.clear();
        request.partitions.iter_mut().for_each(|wanted| wanted.accepts_follower = false);
    }
    let max_wait = Duration::from_millis(request.max_wait_ms.unwrap_or(DEFAULT_MAX_WAIT_MS).into());
    let capped = |until: Instant| deadline.map_or(until, |deadline| until.min(deadline));
    let wait_until = capped(Instant::now() + max_wait);
    if is_local(logs, &request) {
        if request.routing() == v1::Routing::LeaderOnly {
            return read::fetch::fetch(&logs.local, &logs.local.answers, request, deadline).await;
        }
        // Only a call for one partition fails as a whole if the leadership moves while it waits.
        let again = (request.partitions.len() == 1).then(|| request.clone());
        match (read::fetch::fetch(&logs.local, &logs.local.answers, request, deadline).await, again) {
            (Err(error), Some(again)) if error.code == ErrorCode::NotLeader => request = again,
            (answer, _) => {
                let (mut answer, charge) = answer?;
                answer
                    .partitions
                    .iter_mut()
                    .filter_map(|data| data.error.as_mut())
                    .for_each(field_without_routing);
                return Ok((answer, charge));
            }
        }
    }
    let until = capped(wait_until.max(Instant::now() + LEADER_WAIT));
    let mut call = ForwardedFetch { logs, request, uses_followers, wait_until, deadline };
    logs.local.retry(until, &mut call).await
}

/// A fetch that needs other brokers. Each attempt is a [`Round`].
struct ForwardedFetch<'a> {
    logs: &'a ClusterLogs,
    request: v1::FetchRequest,
    /// `false` if the caller wants the leaders, or a follower has refused.
    uses_followers: bool,
    /// The end of the wait for data.
    wait_until: Instant,
    deadline: Option<Instant>,
}

impl Retryable for ForwardedFetch<'_> {
    type Output = Result<Answer, ApiError>;

    fn attempt(&mut self) -> BoxFuture<'_, Next<Self::Output>> {
        Box::pin(async move {
            let answer_until = self.wait_until.max(Instant::now()) + ANSWER_MARGIN;
            let answer_until = self.deadline.map_or(answer_until, |deadline| answer_until.min(deadline));
            let mut round =
                Round::new(self.logs, &self.request, self.uses_followers, self.wait_until, answer_until);
            round.run().await;
            if round.has_follower_refused() {
                self.uses_followers = false;
                return Next::RetryNow;
            }
            let may_improve = round.bytes == 0 && round.has_temporary_error;
            let answer = round.answer(self.request.partitions.len() == 1);
            if may_improve { Next::Retry(answer) } else { Next::Done(answer) }
        })
    }
}

fn is_local(logs: &ClusterLogs, request: &v1::FetchRequest) -> bool {
    let any = v1::Routing::try_from(request.routing).is_ok_and(|routing| routing != v1::Routing::LeaderOnly);
    // The local Fetch rejects invalid requests.
    !any || request.partitions.len() > MAX_PARTITIONS
        || request.max_wait_ms.is_some_and(|ms| ms > MAX_WAIT_MS)
        || request.partitions.iter().all(|wanted| {
            let found = logs.local.route_by_id(&wanted.topic, &wanted.topic_id, wanted.partition);
            matches!(found, Route::Local | Route::Invalid(_))
        })
}

/// One request to each leader, according to the current metadata.
struct Round<'a> {
    logs: &'a ClusterLogs,
    request: &'a v1::FetchRequest,
    by_leader: BTreeMap<Option<BrokerId>, Vec<v1::FetchPartition>>,
    // The key `None` is this broker.
    answers: BTreeMap<Option<BrokerId>, (Vec<v1::PartitionData>, Charge)>,
    errors: Vec<(String, i32, ApiError)>,
    bytes: usize,
    // Whether an error occurred that may go away.
    has_temporary_error: bool,
    wait_until: Instant,
    answer_until: Instant,
}

impl<'a> Round<'a> {
    fn new(
        logs: &'a ClusterLogs,
        request: &'a v1::FetchRequest,
        uses_followers: bool,
        wait_until: Instant,
        answer_until: Instant,
    ) -> Self {
        let mut round = Round {
            logs,
            request,
            by_leader: BTreeMap::new(),
            answers: BTreeMap::new(),
            errors: Vec::new(),
            bytes: 0,
            has_temporary_error: false,
            wait_until,
            answer_until,
        };
        for wanted in &request.partitions {
            match logs.local.route_by_id(&wanted.topic, &wanted.topic_id, wanted.partition) {
                Route::Local => round.by_leader.entry(None).or_default().push(wanted.clone()),
                Route::Remote(leader) => {
                    let (at, accepts_follower) = match nearest(logs, &wanted.topic, wanted.partition) {
                        Nearest::Follower(follower) if uses_followers => (follower, true),
                        _ => (leader, false),
                    };
                    let at = Some(at).filter(|at| *at != logs.local.config.node_id);
                    round
                        .by_leader
                        .entry(at)
                        .or_default()
                        .push(v1::FetchPartition { accepts_follower, ..wanted.clone() });
                }
                Route::NoLeader(error) => round.add_failure(wanted, PeerError::NotDone(error)),
                Route::Invalid(error) => round.add_failure(wanted, PeerError::Rejected(error)),
            }
        }
        round
    }

    /// Whether a partition has failed at a follower. It is then read at its leader for a while.
    fn has_follower_refused(&self) -> bool {
        if self.errors.is_empty() {
            return false;
        }
        let at_followers = self.by_leader.values().flatten().filter(|wanted| wanted.accepts_follower);
        let at_followers: HashSet<_> = at_followers.map(|wanted| (&wanted.topic, wanted.partition)).collect();
        let mut has_refused = false;
        for (topic, partition, error) in &self.errors {
            // These errors are about the request or the load, and not about the replica.
            let is_general = matches!(error.code, ErrorCode::InvalidRequest | ErrorCode::Throttled);
            if !is_general && at_followers.contains(&(topic, *partition)) {
                follower_refused(self.logs, topic, *partition);
                has_refused = true;
            }
        }
        has_refused
    }

    async fn run(&mut self) {
        let leaders: Vec<_> = self.by_leader.keys().copied().collect();
        if leaders.len() > 1 || !self.errors.is_empty() {
            self.ask(&leaders, true).await;
            let enough = self.request.min_bytes.unwrap_or(1) as usize;
            if self.bytes >= enough || !self.errors.is_empty() {
                return;
            }
        }
        if Instant::now() < self.wait_until || leaders.len() == 1 {
            self.ask(&leaders, false).await;
        }
    }

    /// Asks all leaders at the same time. With `waits_for_all`, each leader answers at once with the data
    /// that it has, and this call waits for all answers. Otherwise each leader waits for data, and the first
    /// answer with data or an error ends this call.
    async fn ask(&mut self, leaders: &[Option<BrokerId>], waits_for_all: bool) {
        let share = leaders.len().max(1);
        let mut asked: FuturesUnordered<_> = leaders
            .iter()
            .map(|leader| {
                let request = self.request_for(*leader, share, waits_for_all);
                let logs = self.logs;
                let until = self.answer_until;
                async move { (*leader, ask(logs, *leader, request, until).await) }
            })
            .collect();
        while let Some((leader, answer)) = asked.next().await {
            let has_content = self.add_answer(leader, answer);
            if has_content && !waits_for_all {
                return;
            }
        }
    }

    fn request_for(&self, leader: Option<BrokerId>, share: usize, at_once: bool) -> v1::FetchRequest {
        let most = self.logs.local.config.limits.max_fetch_bytes;
        let wanted = self.request.max_bytes.map_or(DEFAULT_ANSWER_BYTES, |bytes| bytes as usize).min(most);
        let share = (wanted / share).max(1);
        let share = if leader.is_some() { share.min(FORWARDED_BYTES) } else { share };
        let left = self.wait_until.saturating_duration_since(Instant::now()).as_millis();
        let wait = if at_once { 0 } else { u32::try_from(left).unwrap_or(MAX_WAIT_MS).min(MAX_WAIT_MS) };
        v1::FetchRequest {
            partitions: self.by_leader.get(&leader).cloned().unwrap_or_default(),
            max_wait_ms: Some(wait),
            max_bytes: u32::try_from(share).ok(),
            routing: v1::Routing::LeaderOnly as i32,
            min_bytes: self.request.min_bytes,
            isolation_level: self.request.isolation_level,
            format: self.request.format,
            with_redriven_jobs: self.request.with_redriven_jobs,
            filter: String::new(),
            decoding: None,
            rack: self.logs.local.config.rack.clone().unwrap_or_default(),
        }
    }

    /// Returns whether the answer has data or an error.
    fn add_answer(&mut self, leader: Option<BrokerId>, answer: Result<Answer, PeerError>) -> bool {
        match answer {
            Ok((response, charge)) => {
                let (refused, data): (Vec<_>, Vec<_>) =
                    response.partitions.into_iter().partition(|data| data.error.is_some());
                let has_content = !refused.is_empty() || !data.is_empty();
                for data in refused {
                    let failure = data.error.as_ref().map(ApiError::from_proto).map(PeerError::of_error);
                    self.add_error(data.topic, data.partition, failure);
                }
                self.bytes += data.iter().map(size).sum::<usize>();
                if let Some((before, _)) = self.answers.insert(leader, (data, charge)) {
                    self.bytes -= before.iter().map(size).sum::<usize>();
                }
                has_content
            }
            Err(failure) => {
                for wanted in self.by_leader.get(&leader).cloned().unwrap_or_default() {
                    self.add_failure(&wanted, failure.clone());
                }
                true
            }
        }
    }

    fn add_failure(&mut self, wanted: &v1::FetchPartition, failure: PeerError) {
        self.add_error(wanted.topic.clone(), wanted.partition, Some(failure));
    }

    fn add_error(&mut self, topic: String, partition: i32, failure: Option<PeerError>) {
        let Some(failure) = failure else { return };
        // A read can be repeated without harm.
        self.has_temporary_error |= !matches!(failure, PeerError::Rejected(_));
        self.errors.push((topic, partition, failure.into_error()));
    }

    fn answer(self, is_single: bool) -> Result<Answer, ApiError> {
        if is_single && let Some((_, _, error)) = self.errors.first() {
            return Err(error.clone());
        }
        let most = self.request.max_bytes.map_or(DEFAULT_ANSWER_BYTES, |bytes| bytes as usize);
        let mut total_charge = self.logs.local.answers.charge(0);
        let mut partitions = Vec::new();
        let mut bytes = 0;
        let mut found = Vec::new();
        for (data, charge) in self.answers.into_values() {
            total_charge.grow(charge.bytes());
            found.extend(data);
        }
        // Use the order of the request. The caller rotates that order to give each partition its turn.
        if found.len() > 1 {
            let wanted = self.request.partitions.iter().enumerate();
            let places: HashMap<(&str, i32), usize> =
                wanted.map(|(at, wanted)| ((wanted.topic.as_str(), wanted.partition), at)).collect();
            found.sort_by_key(|data| places.get(&(data.topic.as_str(), data.partition)).copied());
        }
        for data in found {
            let size = size(&data);
            // The first partition is sent whatever its size. The client asks again for the partitions that
            // are left out.
            if bytes == 0 || bytes + size <= most {
                bytes += size;
                partitions.push(data);
            }
        }
        let errors = self.errors.into_iter();
        partitions.extend(
            errors.map(|(topic, partition, error)| read::partition_error(topic, partition, 0, &error)),
        );
        Ok((v1::FetchResponse { partitions, is_filtered: false }, total_charge))
    }
}

type Answer = (v1::FetchResponse, Charge);

async fn ask(
    logs: &ClusterLogs,
    leader: Option<BrokerId>,
    request: v1::FetchRequest,
    until: Instant,
) -> Result<Answer, PeerError> {
    let Some(leader) = leader else {
        return read::fetch::fetch(&logs.local, &logs.local.answers, request, Some(until))
            .await
            .map_err(PeerError::of_error);
    };
    // The first batch may be larger than the requested size.
    let most = FORWARDED_BYTES + logs.local.config.limits.max_inflated_bytes;
    let call = |channel, request| async move {
        ConsumerServiceClient::new(channel).max_decoding_message_size(most).fetch(request).await
    };
    let response = logs.local.peers.long_poll(leader, until, request, call).await?;
    let charge = logs.local.answers.charge(response.encoded_len());
    Ok((response, charge))
}

/// The size in bytes of a partition's records.
fn size(data: &v1::PartitionData) -> usize {
    match &data.data {
        Some(Data::RecordBatches(batches)) => batches.len(),
        Some(Data::Records(set)) => set.records.iter().map(read::decode::weight).sum(),
        None => 0,
    }
}
