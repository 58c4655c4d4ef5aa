//! Keeps the client's broker addresses up to date.
//!
//! Brokers may restart at new addresses, one after the other, while the client's streams to other brokers
//! stay open. When the client's own broker moves, the client must already know the addresses of the others.
//! So this task watches the metadata at one broker.
//!
//! The client's calls name its cluster, so a broker of another cluster refuses them. Only this task changes the
//! cluster: when none of its brokers answers, and both its last address and a bootstrap address lead to the same
//! new one. A cluster that is only slow or down keeps its clients.

use crate::client::{Client, MAX_CONTROL_MESSAGE, WeakClient};
use crate::metadata::AnswerVersion;
use crate::net::{BrokerChannel, Purpose};
use crate::proto::cluster_service_client::ClusterServiceClient;
use crate::proto::{MetadataRequest, MetadataResponse, WatchMetadataRequest, WatchMetadataResponse};
use futures_util::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::backoff::Backoff;
use tokio::sync::Notify;
use tonic::{Status, Streaming};

/// A client that only makes a few control calls ends before this and needs no watch.
const FIRST_AFTER: Duration = Duration::from_secs(1);
/// Time limit for opening the metadata stream, and for a lookup of the brokers.
const OPEN_WITHIN: Duration = Duration::from_secs(3);
/// The longest pause after all known brokers have failed.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// No topic can have this name, so the answers contain only the brokers. An empty list would select all
/// topics.
const NO_TOPIC: &str = "(none)";

/// Watches the metadata at one broker after the other until the client is dropped. Starts when the client
/// gets a producer, reader or consumer, and at the latest after [`FIRST_AFTER`].
pub(crate) async fn watch_brokers(client: WeakClient, in_use: Arc<Notify>) {
    let _ = tokio::time::timeout(FIRST_AFTER, in_use.notified()).await;
    let Some(config) = client.upgrade().map(|client| client.config().clone()) else { return };
    let most = config.metadata_max_age.max(LONGEST_PAUSE);
    let mut backoff = Backoff::new(config.retry_backoff, LONGEST_PAUSE);
    // The number of consecutive failures.
    let mut failed = 0;
    let mut last_answered = client.upgrade().as_ref().and_then(answered_endpoint);
    for turn in 0.. {
        let Some((opened, endpoint, known)) = open(&client, turn).await else { return };
        let updated = match opened {
            Ok(updates) => apply_updates(&client, updates, most).await,
            Err(status) => {
                tracing::debug!(%status, "a broker does not send updates of the broker addresses");
                false
            }
        };
        if updated {
            last_answered = Some(endpoint);
            (failed, backoff) = (0, Backoff::new(config.retry_backoff, LONGEST_PAUSE));
        } else {
            failed += 1;
        }
        // Tries the next broker at once, but pauses after each round over all brokers.
        if failed % known == 0 {
            if !updated {
                last_answered = look_up_brokers(&client, last_answered.as_ref()).await.or(last_answered);
            }
            tokio::time::sleep(backoff.next_pause(rand::random())).await;
        }
    }
}

/// An address at which the client's cluster has answered.
fn answered_endpoint(client: &Client) -> Option<Arc<str>> {
    client.endpoints().into_iter().find(|endpoint| client.channels().reach(endpoint).has_answered())
}

type Updates = Streaming<WatchMetadataResponse>;

/// Opens the metadata stream at endpoint number `turn`. Also returns it, and the number of endpoints. `None` means
/// that the client is dropped.
async fn open(client: &WeakClient, turn: usize) -> Option<(Result<Updates, Status>, Arc<str>, usize)> {
    let (channel, endpoint, known) = {
        let client: Client = client.upgrade()?;
        let endpoints = client.endpoints();
        let endpoint = endpoints.get(turn % endpoints.len().max(1))?;
        (client.channels().get(Purpose::Control, endpoint), Arc::clone(endpoint), endpoints.len())
    };
    let channel = match channel {
        Ok(channel) => channel,
        Err(error) => return Some((Err(Status::failed_precondition(error.to_string())), endpoint, known)),
    };
    let mut service = ClusterServiceClient::new(channel).max_decoding_message_size(MAX_CONTROL_MESSAGE);
    let asked = service.watch_metadata(WatchMetadataRequest { topics: vec![NO_TOPIC.to_owned()] });
    let opened = match tokio::time::timeout(OPEN_WITHIN, asked).await {
        Ok(opened) => opened.map(tonic::Response::into_inner),
        Err(_) => Err(Status::deadline_exceeded("no answer in time")),
    };
    Some((opened, endpoint, known))
}

/// Applies a broker's updates until the stream ends or is silent for `most`. A silent broker may be cut off
/// from the controllers without noticing. Returns whether an update arrived.
async fn apply_updates(client: &WeakClient, mut updates: Updates, most: Duration) -> bool {
    let mut any = false;
    while let Ok(Ok(Some(update))) = tokio::time::timeout(most, updates.message()).await {
        let Some(client) = client.upgrade() else { break };
        if let Some(metadata) = update.metadata.filter(|metadata| !metadata.brokers.is_empty()) {
            client.cache().set_brokers(&metadata.brokers, AnswerVersion::from(&metadata));
            any = true;
        }
    }
    any
}

/// Asks all known addresses for their cluster and its brokers, after no stream has delivered them. That also serves
/// a client behind a proxy that rejects the stream. Returns the address whose answer counts.
async fn look_up_brokers(client: &WeakClient, last_answered: Option<&Arc<str>>) -> Option<Arc<str>> {
    let mut calls = Vec::new();
    // The calls must not keep the client alive.
    if let Some(client) = client.upgrade() {
        let mut endpoints = client.endpoints();
        if let Some(last) = last_answered.filter(|last| !endpoints.contains(last)) {
            endpoints.push(Arc::clone(last));
        }
        for endpoint in endpoints {
            let channel = client.channels().get_for_any_cluster(Purpose::Control, &endpoint);
            calls.push(async move { Some((endpoint, brokers_at(channel.ok()?).await?)) });
        }
    }
    let answers = Vec::from_iter(join_all(calls).await.into_iter().flatten());
    let client = client.upgrade()?;
    let own = answers.iter().find(|(_, answer)| client.channels().is_own_cluster(&answer.cluster_id));
    let is_bootstrap = |endpoint: &str| client.config().is_bootstrap(endpoint);
    let is_at_last_address = |id: &str| {
        last_answered
            .is_some_and(|last| answers.iter().any(|(at, answer)| at == last && answer.cluster_id == id))
    };
    let new = answers.iter().find(|(at, answer)| is_bootstrap(at) && is_at_last_address(&answer.cluster_id));
    let (endpoint, answer) = own.or(new)?;
    if own.is_none() {
        tracing::warn!("{endpoint} now belongs to the new cluster {}; continuing there", answer.cluster_id);
        client.cache().clear();
        client.channels().set_cluster(&answer.cluster_id);
    }
    if !answer.brokers.is_empty() {
        client.cache().set_brokers(&answer.brokers, AnswerVersion::from(answer));
    }
    Some(Arc::clone(endpoint))
}

async fn brokers_at(channel: BrokerChannel) -> Option<MetadataResponse> {
    let mut service = ClusterServiceClient::new(channel).max_decoding_message_size(MAX_CONTROL_MESSAGE);
    let asked = service.metadata(MetadataRequest { topics: vec![NO_TOPIC.to_owned()] });
    Some(tokio::time::timeout(OPEN_WITHIN, asked).await.ok()?.ok()?.into_inner())
}
