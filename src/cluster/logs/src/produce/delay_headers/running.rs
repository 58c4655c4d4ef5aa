//! The requests of one ProduceStream that wait for their shard before they are appended.

use super::request::write;
use crate::produce::fence::Writer;
use crate::produce::{AppendedRequest, ValidRequest, Writes, weight};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use std::sync::Arc;
use thalweg_proto::{ApiError, v1};
use tokio::time::Instant;

/// The topic and the partition of a request. `None` stands for any partition.
type Destination = (String, Option<i32>);

/// A request that is appended or refused.
pub struct Finished {
    /// Its number on the stream. `None` if it gets no answer.
    pub number: Option<u64>,
    /// Its outcome.
    pub outcome: Result<AppendedRequest, ApiError>,
    destination: Destination,
}

/// The running requests with delay headers. There is at most one for each partition.
#[derive(Default)]
pub struct HeaderWrites {
    destinations: Vec<Destination>,
    running: FuturesUnordered<BoxFuture<'static, Finished>>,
}

impl HeaderWrites {
    /// Whether no request is running.
    pub fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    /// Whether a request must wait, because a running one may write to its partition.
    pub fn is_ahead(&self, request: &v1::ProduceRequest) -> bool {
        self.destinations.iter().any(|(topic, partition)| {
            *topic == request.topic
                && partition.zip(request.partition).is_none_or(|(one, other)| one == other)
        })
    }

    /// Starts a request. No other one may be ahead of it.
    pub fn start(
        &mut self,
        writes: Arc<Writes>,
        writer: Writer,
        valid: ValidRequest,
        number: Option<u64>,
        until: Instant,
    ) {
        let destination = (valid.request.topic.clone(), valid.request.partition);
        self.destinations.push(destination.clone());
        // The stream charges only the requests that it answers.
        let charge = number.is_none().then(|| writes.local.in_flight.charge(weight(&valid.request)));
        self.running.push(Box::pin(async move {
            let outcome = write(&writes, writer, valid, until).await;
            drop(charge);
            Finished { number, outcome, destination }
        }));
    }

    /// The next request that ends. `None` if none is running. Cancel safe.
    pub async fn next_finished(&mut self) -> Option<Finished> {
        let finished = self.running.next().await?;
        self.destinations.retain(|destination| *destination != finished.destination);
        Some(finished)
    }
}
