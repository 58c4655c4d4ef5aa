//! Receives the messages of a relay's stream to a leader, in a task of its own.
//!
//! A relay is not polled while its client does not read. The task still takes each message from the connection, so
//! that it counts against the memory for responses. If others need that memory, the task drops the messages and
//! ends the stream. The relay then reads the same records again.

use super::relay::weight;
use crate::stream::MessageStream;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use thalweg_proto::v1;
use thalweg_runtime::byte_budget::{ByteBudget, Charge};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Events that may wait for the relay. Errors and messages without records cost no credit, so only this limits them.
const QUEUED_EVENTS: usize = 4;

/// An event of the stream to a leader.
#[derive(Debug)]
pub enum Event {
    /// A message with this many bytes and records was added to the [`Arrivals`].
    Data { bytes: usize, records: u64 },
    /// A partition cannot be read.
    Error(Box<v1::PartitionData>),
    /// The messages were dropped to free their memory, and the stream has ended.
    Reclaimed,
    /// The stream has ended.
    Ended(Option<Status>),
}

/// The messages of one leader that the client has not taken yet, oldest first.
#[derive(Debug, Default)]
pub struct Arrivals(Mutex<VecDeque<Arrival>>);

#[derive(Debug)]
struct Arrival {
    data: v1::PartitionData,
    at: Instant,
    _charge: Charge,
}

impl Arrivals {
    /// Starts the task. It ends with the stream, or when the returned events are dropped.
    pub fn receive(
        messages: MessageStream<v1::FetchStreamResponse>,
        budget: Arc<ByteBudget>,
    ) -> (Arc<Arrivals>, BoxStream<'static, Event>) {
        let arrivals = Arc::new(Arrivals::default());
        let (events, queued) = mpsc::channel(QUEUED_EVENTS);
        let shared = Arc::clone(&arrivals);
        tokio::spawn(async move {
            let last = tokio::select! {
                biased;
                () = events.closed() => return,
                last = shared.add_all(messages, &budget, &events) => last,
                () = budget.reclaim(|| shared.oldest_with_records()) => Event::Reclaimed,
            };
            if matches!(last, Event::Reclaimed) {
                shared.0.lock().clear();
            }
            let _ = events.send(last).await;
        });
        // The last event is for a task that has panicked.
        (arrivals, ReceiverStream::new(queued).chain(stream::once(async { Event::Ended(None) })).boxed())
    }

    /// Removes the oldest message. `None` if the messages were dropped.
    pub fn take(&self) -> Option<v1::PartitionData> {
        self.0.lock().pop_front().map(|arrival| arrival.data)
    }

    fn oldest_with_records(&self) -> Option<Instant> {
        self.0.lock().iter().find(|arrival| arrival.data.data.is_some()).map(|arrival| arrival.at)
    }

    /// Adds each message, and tells the relay. Returns the last event.
    async fn add_all(
        &self,
        mut messages: MessageStream<v1::FetchStreamResponse>,
        budget: &Arc<ByteBudget>,
        events: &mpsc::Sender<Event>,
    ) -> Event {
        loop {
            let data = match messages.next().await {
                Some(Ok(v1::FetchStreamResponse { data: Some(data) })) => data,
                Some(Ok(_)) => continue,
                Some(Err(status)) => return Event::Ended(Some(status)),
                None => return Event::Ended(None),
            };
            let event = if data.error.is_some() {
                Event::Error(Box::new(data))
            } else if data.data.is_some() && budget.used() / 2 >= budget.limit() {
                // The leaders of all waiting readers have credit, and a burst of writes makes them send at once.
                return Event::Reclaimed;
            } else {
                let (bytes, records) = weight(&data);
                self.0.lock().push_back(Arrival { data, at: Instant::now(), _charge: budget.charge(bytes) });
                Event::Data { bytes, records }
            };
            if events.send(event).await.is_err() {
                return Event::Ended(None);
            }
        }
    }
}
