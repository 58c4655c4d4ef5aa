//! [`Link`]: one Work stream.

use super::Worker;
use crate::client::MAX_CONTROL_MESSAGE;
use crate::net::Purpose;
use crate::proto::queue_service_client::QueueServiceClient;
use crate::proto::work_response::Event;
use crate::{ClientError, proto};
use std::time::Duration;
use thalweg_core::backoff::doubled;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};

/// The time for one broker to open a stream. The broker looks for a coordinator for 5 s.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);

/// An open stream.
pub(super) struct Link {
    /// `None` after the half-close. The worker bounds the messages.
    requests: Option<mpsc::UnboundedSender<proto::WorkRequest>>,
    answers: Streaming<proto::WorkResponse>,
}

impl Link {
    /// Opens a stream at any broker. Tries until it works or fails for good. `failures`: the earlier streams that have
    /// ended without a message.
    pub(super) async fn open(worker: &Worker, mut failures: u32) -> Result<Link, ClientError> {
        let config = worker.client.config();
        loop {
            if let Some(retries) = failures.checked_sub(1) {
                worker.client.rotate_endpoints();
                tokio::time::sleep(doubled(config.retry_backoff, config.retry_backoff_max, retries)).await;
            }
            let opened = tokio::time::timeout(OPEN_TIMEOUT, Link::open_once(worker)).await;
            match opened
                .unwrap_or_else(|_| Err(Status::deadline_exceeded("the broker does not answer").into()))
            {
                Err(error) if error.retriable() && failures.is_power_of_two() => {
                    tracing::warn!(group = worker.config.group, %error, "the worker cannot reach its queue, and tries again");
                }
                Err(error) if error.retriable() => {}
                opened => return opened,
            }
            failures = failures.saturating_add(1);
        }
    }

    async fn open_once(Worker { client, config }: &Worker) -> Result<Link, ClientError> {
        let endpoint =
            client.endpoints().into_iter().next().ok_or(ClientError::Protocol("no broker is known"))?;
        let channel = client.channels().get(Purpose::Fetch, &endpoint)?;
        let start = proto::WorkStart {
            group_id: config.group.clone(),
            topics: config.topics.clone(),
            client_id: client.config().client_id.clone(),
            lock_ms: config.lock.map(|lock| lock.as_millis() as u32),
        };
        let (requests, queue) = mpsc::unbounded_channel();
        let _ = requests.send(proto::WorkRequest { start: Some(start), ..Default::default() });
        let mut service = QueueServiceClient::new(channel).max_decoding_message_size(2 * MAX_CONTROL_MESSAGE);
        let mut link = Link {
            requests: Some(requests),
            answers: service.work(UnboundedReceiverStream::new(queue)).await?.into_inner(),
        };
        let Some(Event::Started(started)) = link.next().await? else {
            return Err(ClientError::Protocol("a Work stream does not begin with `started`"));
        };
        for topic in started.missing_topics {
            tracing::warn!(group = config.group, topic, "the topic does not exist; the worker waits for it");
        }
        Ok(link)
    }

    /// Sends a message. If the stream is broken, [`next`](Self::next) tells why.
    pub(super) fn send(&self, request: proto::WorkRequest) {
        self.requests.iter().for_each(|requests| drop(requests.send(request.clone())));
    }

    /// Half-closes the stream.
    pub(super) fn close(&mut self) {
        self.requests = None;
    }

    /// The next event. `None`: the stream has ended. Cancel safe.
    pub(super) async fn next(&mut self) -> Result<Option<Event>, ClientError> {
        while let Some(message) = self.answers.message().await? {
            // A newer broker may have other events.
            if message.event.is_some() {
                return Ok(message.event);
            }
        }
        Ok(None)
    }
}
