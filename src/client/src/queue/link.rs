//! [`Link`]: one Work stream.

use super::{Worker, WorkerNotice};
use crate::client::MAX_CONTROL_MESSAGE;
use crate::net::Purpose;
use crate::proto::queue_service_client::QueueServiceClient;
use crate::proto::work_response::Event;
use crate::{ClientError, proto};
use std::time::Duration;
use thalweg_types::backoff::doubled;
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
        let mut is_reported = false;
        loop {
            if let Some(retries) = failures.checked_sub(1) {
                worker.client.rotate_endpoints();
                tokio::time::sleep(doubled(config.retry_backoff, config.retry_backoff_max, retries)).await;
            }
            let opened = tokio::time::timeout(OPEN_TIMEOUT, Link::open_once(worker)).await;
            match opened
                .unwrap_or_else(|_| Err(Status::deadline_exceeded("the broker does not answer").into()))
            {
                Ok(link) if is_reported => {
                    worker.notify(WorkerNotice::Reconnected);
                    return Ok(link);
                }
                Err(error) if error.retriable() => {
                    if failures.is_power_of_two() || (failures > 0 && !is_reported) {
                        worker.notify(WorkerNotice::Unreachable(error));
                        is_reported = true;
                    }
                }
                opened => return opened,
            }
            failures = failures.saturating_add(1);
        }
    }

    async fn open_once(worker: &Worker) -> Result<Link, ClientError> {
        let Worker { client, config, .. } = worker;
        let endpoint =
            client.endpoints().into_iter().next().ok_or(ClientError::Protocol("no broker is known"))?;
        let channel = client.channels().get(Purpose::Fetch, &endpoint)?;
        let start = proto::WorkStart {
            group_id: config.group.clone(),
            topics: config.topics.clone(),
            client_id: client.config().client_id.clone(),
            lock_ms: config.lock.map(|lock| lock.as_millis() as u32),
            decoding: None,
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
            worker.notify(WorkerNotice::MissingTopic(topic));
        }
        Ok(link)
    }

    /// Sends settlements and credit. If the stream is broken, [`next`](Self::next) tells why.
    pub(super) fn send(&self, settle_id: u64, settlements: &[proto::Settlement], credit: usize) {
        let Some(requests) = &self.requests else { return };
        let settlements = settlements.to_vec();
        let _ =
            requests.send(proto::WorkRequest { start: None, credit: credit as u32, settlements, settle_id });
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
