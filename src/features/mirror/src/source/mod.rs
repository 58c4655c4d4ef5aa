//! [`SourceCluster`]: the cluster that a mirror copies.

mod connection;
mod grpc;
mod login;

pub use connection::Connection;

use crate::Mirrors;
use crate::problem::Problem;
use futures_util::future::join_all;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use thalweg_cluster_logs::BrokerContext;
use thalweg_kafka::source::{self as wire, Bound, Located, Metadata, Position, Request, SourceTopic};
use thalweg_metadata::mirror::{MirrorSpec, SourceLogin};
use thalweg_runtime::Dialer;
use thalweg_tls::ForeignTls;
use thalweg_types::{LeaderEpoch, Offset, PartitionId};

/// The most topics or partitions that one request names. With the longest names, it has less than 1 MiB.
pub const MAX_NAMED: usize = 2_000;

/// The connections to a source.
pub struct SourceCluster {
    dialer: Dialer,
    tls: Option<Result<ForeignTls, Problem>>,
    login: Option<SourceLogin>,
    /// The id that the cluster must have. Empty while a mirror is created.
    cluster: String,
    bootstrap: Vec<String>,
    /// The metadata and the name of the mirror, for its stored addresses. `None` while new settings are tried.
    mirror: Option<(BrokerContext, String)>,
    /// The addresses to ask for metadata, the preferred one first.
    addresses: Mutex<Vec<String>>,
    /// At most one unused connection for each address.
    idle: Mutex<BTreeMap<String, Connection>>,
    /// The connection that speaks gRPC, until a call on it fails.
    grpc: Mutex<Option<grpc::Client>>,
}

/// The metadata of a source, and the broker that has told it.
#[derive(Debug, Default)]
pub struct View {
    pub address: String,
    pub metadata: Metadata,
}

impl View {
    /// The topic with this name, if the source has described it.
    pub fn topic(&self, name: &str) -> Option<&SourceTopic> {
        self.metadata.topics.get(name)?.as_ref().ok()
    }

    /// The address of a partition's leader.
    pub fn leader(&self, at: &Position<'_>) -> Option<&String> {
        let partition = self.topic(at.topic)?.partitions.get(usize::try_from(at.partition.get()).ok()?)?;
        self.metadata.brokers.get(&partition.leader)
    }
}

/// The partitions of a topic, by index.
pub fn positions<'a>(name: &'a str, topic: &'a SourceTopic) -> impl Iterator<Item = Position<'a>> {
    (0..).zip(&topic.partitions).map(|(index, partition)| Position {
        topic: name,
        topic_id: topic.id,
        partition: PartitionId(index),
        leader_epoch: partition.epoch,
    })
}

/// The result for one partition in a response.
pub fn located(response: &Located, at: &Position<'_>) -> Result<(Offset, LeaderEpoch), Problem> {
    match response.get(at.topic).and_then(|topic| topic.get(&at.partition)) {
        Some(Ok((offset, epoch))) if *offset >= Offset::ZERO => Ok((*offset, *epoch)),
        Some(Err(code)) => Err((*code).into()),
        _ => Err(Problem::transient("the source has not told the offset")),
    }
}

impl SourceCluster {
    /// Opens no connection yet.
    pub fn new(dialer: &Dialer, spec: &MirrorSpec) -> SourceCluster {
        let tls = spec.access.tls.as_ref().map(|files| {
            ForeignTls::new(&files.ca, &files.certificate, &files.key)
                .map_err(|error| Problem::permanent(error.to_string()))
        });
        SourceCluster {
            dialer: dialer.clone(),
            tls,
            login: spec.access.login.clone(),
            cluster: spec.source_cluster.clone(),
            bootstrap: spec.access.bootstrap.clone(),
            mirror: None,
            addresses: Mutex::new(spec.access.bootstrap.clone()),
            idle: Mutex::default(),
            grpc: Mutex::default(),
        }
    }

    /// Like [`SourceCluster::new`], for an existing mirror. It also tries the addresses that the mirror has stored.
    pub fn of_mirror(mirrors: &Mirrors, name: &str, spec: &MirrorSpec) -> SourceCluster {
        let mirror = Some((mirrors.context.clone(), name.to_owned()));
        SourceCluster { mirror, ..SourceCluster::new(&mirrors.dialer, spec) }
    }

    /// The addresses that the source has last advertised to the elected broker.
    pub fn stored_addresses(&self) -> Vec<String> {
        let Some((context, name)) = &self.mirror else { return Vec::new() };
        let image = context.metadata.snapshot();
        image.mirrors().get(name).map(|mirror| mirror.source_brokers.clone()).unwrap_or_default()
    }

    /// Connects to a broker, logs in, and checks that it belongs to the mirrored cluster.
    pub async fn connect(&self, address: &str) -> Result<Connection, Problem> {
        let tls = self.tls.clone().transpose()?;
        let mut connection = Connection::open(&self.dialer, tls.as_ref(), address).await?;
        if let Some(login) = &self.login {
            login::log_in(&mut connection, login).await?;
        }
        let found =
            connection.call(&wire::metadata(Some(&[]))).await.map_err(|problem| match self.login {
                None => Problem { message: format!("{}; does it need a login?", problem.message), ..problem },
                Some(_) => problem,
            })?;
        if !self.cluster.is_empty() && found.cluster_id != self.cluster {
            return Err(Problem::permanent(format!(
                "{address} belongs to cluster {}, and the mirror copies cluster {}",
                found.cluster_id, self.cluster
            )));
        }
        Ok(connection)
    }

    /// Sends a request that may be repeated to one broker.
    pub async fn call<T>(&self, address: &str, request: &Request<T>) -> Result<T, Problem> {
        let idle = self.idle.lock().remove(address);
        // A failure here is not reported, because the broker may have closed the connection or ended its login.
        if let Some(mut connection) = idle.filter(Connection::is_fresh)
            && let Ok(response) = connection.call(request).await
        {
            self.keep(connection);
            return Ok(response);
        }
        let mut connection = self.connect(address).await?;
        let response = connection.call(request).await?;
        self.keep(connection);
        Ok(response)
    }

    /// Keeps a connection for the next request.
    fn keep(&self, connection: Connection) {
        let mut idle = self.idle.lock();
        idle.retain(|_, other| other.is_fresh());
        idle.insert(connection.address().to_owned(), connection);
    }

    /// The metadata of these topics, or of all, from the first broker that answers.
    pub async fn view(&self, topics: Option<&[&str]>) -> Result<View, Problem> {
        let mut failure: Option<Problem> = None;
        let mut addresses = self.addresses.lock().clone();
        for stored in self.stored_addresses() {
            if !addresses.contains(&stored) {
                addresses.push(stored);
            }
        }
        for address in addresses {
            match self.view_at(&address, topics).await {
                Ok(view) => return Ok(view),
                Err(problem)
                    if failure.as_ref().is_none_or(|first| problem.is_permanent && !first.is_permanent) =>
                {
                    failure = Some(problem)
                }
                Err(_) => {}
            }
        }
        Err(failure.unwrap_or_else(|| Problem::permanent("the mirror has no address")))
    }

    /// Like [`SourceCluster::view`], from one broker.
    pub async fn view_at(&self, address: &str, topics: Option<&[&str]>) -> Result<View, Problem> {
        let mut parts = topics.into_iter().flat_map(|names| names.chunks(MAX_NAMED));
        let first = topics.map(|_| parts.next().unwrap_or_default());
        let rest = Vec::from_iter(parts);
        let mut metadata = self.call(address, &wire::metadata(first)).await?;
        for names in rest {
            metadata.topics.extend(self.call(address, &wire::metadata(Some(names))).await?.topics);
        }
        self.remember(address, &metadata);
        Ok(View { address: address.to_owned(), metadata })
    }

    /// Prefers the broker that has answered, and keeps the order of the others.
    fn remember(&self, answered: &str, metadata: &Metadata) {
        let mut addresses = self.addresses.lock();
        let current = Vec::from_iter(metadata.brokers.values().chain(&self.bootstrap));
        addresses.retain(|address| current.contains(&address));
        for address in current {
            if !addresses.contains(address) {
                addresses.push(address.clone());
            }
        }
        let place = addresses.iter().position(|address| address == answered);
        addresses.rotate_left(place.unwrap_or(0));
    }

    /// Lets the next broker tell the metadata, because the last one's may be outdated.
    pub fn ask_another(&self) {
        self.addresses.lock().rotate_left(1);
    }

    /// Asks the leaders of partitions. `make` builds the request for some of them. The results are in their order.
    pub async fn locate<'a, T: Copy>(
        &self,
        view: &View,
        wanted: &[(Position<'a>, T)],
        make: impl Fn(&[(Position<'a>, T)]) -> Request<Located>,
    ) -> Vec<Result<(Offset, LeaderEpoch), Problem>> {
        let mut results =
            vec![Err(Problem::transient("at the source, the partition has no leader")); wanted.len()];
        let mut by_leader: BTreeMap<&String, Vec<usize>> = BTreeMap::new();
        for (place, (at, _)) in wanted.iter().enumerate() {
            if let Some(address) = view.leader(at) {
                by_leader.entry(address).or_default().push(place);
            }
        }
        let mut calls = Vec::new();
        for (address, places) in &by_leader {
            for places in places.chunks(MAX_NAMED) {
                let request = make(&Vec::from_iter(places.iter().map(|place| wanted[*place])));
                calls.push(async move { (places, self.call(address, &request).await) });
            }
        }
        for (places, response) in join_all(calls).await {
            for place in places {
                let response = response.as_ref().map_err(Clone::clone);
                results[*place] = response.and_then(|response| located(response, &wanted[*place].0));
            }
        }
        results
    }

    /// A bound of all partitions of each topic, in the order of the topics.
    pub async fn bounds(
        &self,
        view: &View,
        topics: &[(&str, &SourceTopic)],
        bound: Bound,
    ) -> Vec<Result<Vec<Offset>, Problem>> {
        let wanted =
            Vec::from_iter(topics.iter().flat_map(|(name, topic)| positions(name, topic)).map(|at| (at, ())));
        let request = |some: &[(Position<'_>, ())]| {
            wire::list_offsets(&Vec::from_iter(some.iter().map(|(at, ())| *at)), bound)
        };
        let mut results = self.locate(view, &wanted, request).await.into_iter().zip(&wanted);
        let mut of_topic = |topic: &SourceTopic| {
            let own = Vec::from_iter(results.by_ref().take(topic.partitions.len()));
            let named = own.into_iter().map(|(result, (at, ()))| match result {
                Ok((offset, _)) => Ok(offset),
                Err(problem) => Err(problem.about(format_args!("{}-{}", at.topic, at.partition))),
            });
            named.collect()
        };
        topics.iter().map(|(_, topic)| of_topic(topic)).collect()
    }
}
