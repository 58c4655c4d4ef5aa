//! Unary calls that any broker can answer, with retries at other brokers within a time limit.

use super::Purpose;
use crate::client::Client;
use crate::error::{ClientError, describe, transient};
use crate::trace::Traced;
use futures_util::future::BoxFuture;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_proto::calls::{AnyResponse, downcast, was_not_sent};
use thalweg_types::backoff::Backoff;
use thalweg_types::{ErrorCode, Retriable};
use tokio::time::Instant;
use tonic::{Response, Status};

/// The shortest time limit for one broker, unless the whole call has less time left.
const MIN_ATTEMPT: Duration = Duration::from_secs(1);
/// The time limit for one broker in [`Client::call_quick`]. A producer whose leader has failed waits for such
/// a call, and the first broker that is asked may have failed too.
const QUICK_ATTEMPT: Duration = Duration::from_secs(2);

/// A function that makes one attempt of a call. It has no type parameters, so all methods share one copy of
/// the retry loop.
type BoxedCall<'a> = Box<dyn Fn(Traced) -> BoxFuture<'a, Result<AnyResponse, Status>> + Send + Sync + 'a>;

impl Client {
    /// Calls brokers one after the other until one succeeds, one refuses for good, or `request_timeout`
    /// passes. Each broker gets only a share of the time, so a broker that never answers does not use it up.
    pub(crate) async fn call<T, F, Fut>(&self, call: F) -> Result<T, ClientError>
    where
        T: Send + 'static,
        F: Fn(Traced) -> Fut + Send + Sync,
        Fut: Future<Output = Result<Response<T>, Status>> + Send,
    {
        let limit = self.config().request_timeout;
        self.call_each(limit, Duration::MAX, &mut false, boxed(call)).await.map(downcast)
    }

    /// Like [`call`](Self::call), with another time limit.
    pub(crate) async fn call_within<T, F, Fut>(&self, limit: Duration, call: F) -> Result<T, ClientError>
    where
        T: Send + 'static,
        F: Fn(Traced) -> Fut + Send + Sync,
        Fut: Future<Output = Result<Response<T>, Status>> + Send,
    {
        self.call_each(limit, Duration::MAX, &mut false, boxed(call)).await.map(downcast)
    }

    /// Like [`call`](Self::call), for a change that a broker refuses when it is already made. Also returns
    /// whether an earlier attempt, whose answer was lost, may have made the change.
    pub(crate) async fn change<T, F, Fut>(&self, limit: Duration, call: F) -> (Result<T, ClientError>, bool)
    where
        T: Send + 'static,
        F: Fn(Traced) -> Fut + Send + Sync,
        Fut: Future<Output = Result<Response<T>, Status>> + Send,
    {
        let mut maybe_applied = false;
        let result =
            self.call_each(limit, Duration::MAX, &mut maybe_applied, boxed(call)).await.map(downcast);
        (result, maybe_applied)
    }

    /// Like [`call`](Self::call), for a change that must not be made twice. Fails with `REQUEST_TIMED_OUT`
    /// after an attempt whose outcome is not known.
    pub(crate) async fn call_once<T, F, Fut>(&self, call: F) -> Result<T, ClientError>
    where
        T: Send + 'static,
        F: Fn(Traced) -> Fut + Send + Sync,
        Fut: Future<Output = Result<Response<T>, Status>> + Send,
    {
        let maybe_applied = &AtomicBool::new(false);
        let call = &call;
        let attempt = |channel| async move {
            if maybe_applied.swap(true, Ordering::Relaxed) {
                return Ok(Response::new(None));
            }
            let outcome = call(channel).await;
            if let Err(status) = &outcome {
                let has_timed_out =
                    ApiError::from_status(status).map(|error| error.code == ErrorCode::RequestTimedOut);
                maybe_applied.store(has_timed_out.unwrap_or(!was_not_sent(status)), Ordering::Relaxed);
            }
            outcome.map(|response| response.map(Some))
        };
        let message =
            "the answer was lost, so the change may have been made; check that before you repeat it";
        self.call(attempt).await?.ok_or_else(|| ApiError::new(ErrorCode::RequestTimedOut, message).into())
    }

    /// Like [`call`](Self::call), for requests that any broker answers from memory. A broker that does not
    /// answer within 2 s is skipped.
    pub(crate) async fn call_quick<T, F, Fut>(&self, call: F) -> Result<T, ClientError>
    where
        T: Send + 'static,
        F: Fn(Traced) -> Fut + Send + Sync,
        Fut: Future<Output = Result<Response<T>, Status>> + Send,
    {
        let limit = self.config().request_timeout;
        self.call_each(limit, QUICK_ATTEMPT, &mut false, boxed(call)).await.map(downcast)
    }

    /// Returns the retry loop as a boxed future, so that it is compiled only in this crate.
    fn call_each<'a>(
        &'a self,
        limit: Duration,
        most: Duration,
        maybe_applied: &'a mut bool,
        call: BoxedCall<'a>,
    ) -> BoxFuture<'a, Result<AnyResponse, ClientError>> {
        Box::pin(self.retry(limit, most, maybe_applied, call))
    }

    /// Sets `maybe_applied` when an attempt without an answer may have been carried out.
    async fn retry(
        &self,
        limit: Duration,
        most: Duration,
        maybe_applied: &mut bool,
        call: BoxedCall<'_>,
    ) -> Result<AnyResponse, ClientError> {
        let config = self.config();
        let begun = Instant::now();
        let deadline = begun + limit;
        let mut backoff = Backoff::new(config.retry_backoff, config.retry_backoff_max);
        let mut tried: Vec<Arc<str>> = Vec::new();
        let mut answered: Option<ApiError> = None;
        let mut last = None;
        loop {
            let endpoints = self.endpoints();
            if endpoints.is_empty() {
                return Err(crate::ConfigError::new(
                    "bootstrap",
                    "no broker is named; give at least one host:port",
                )
                .into());
            }
            let mut was_answered = false;
            for (endpoint, left) in endpoints.iter().zip((1..=endpoints.len()).rev()) {
                let channel = Traced::new(self.channels().get(Purpose::Control, endpoint)?);
                if !tried.contains(endpoint) {
                    tried.push(Arc::clone(endpoint));
                }
                let attempt = time_share(deadline.saturating_duration_since(Instant::now()), left).min(most);
                let outcome = match tokio::time::timeout(attempt, call(channel.with_timeout(attempt))).await {
                    Ok(outcome) => outcome,
                    Err(_) => {
                        Err(Status::deadline_exceeded(format!("{endpoint} did not answer in {attempt:?}")))
                    }
                };
                let status = match outcome {
                    Ok(answer) => return Ok(answer),
                    Err(status) => status,
                };
                match ApiError::from_status(&status) {
                    Some(error) if is_retriable(&error) => {
                        *maybe_applied |= error.code == ErrorCode::RequestTimedOut;
                        answered = Some(error.clone());
                        was_answered = true;
                        last = Some(AttemptError::Answer(error));
                    }
                    Some(error) => return Err(error.into()),
                    None if transient(&status) => {
                        *maybe_applied |= !was_not_sent(&status);
                        self.rotate_endpoints();
                        // An attempt that had almost no time left says nothing about the cause.
                        let is_cut_short = attempt < MIN_ATTEMPT && Instant::now() >= deadline;
                        if last.is_none() || !is_cut_short {
                            last = Some(AttemptError::Transport(describe(&status)));
                        }
                    }
                    None => return Err(ClientError::Transport(Arc::new(status))),
                }
                if Instant::now() >= deadline {
                    break;
                }
            }
            let pause = backoff.next_pause(rand::random());
            if Instant::now() + pause >= deadline {
                let after = begun.elapsed();
                // An answer tells more than a broker that is down, or an attempt that ran out of time.
                let last = match answered {
                    Some(answer) if was_answered || Instant::now() >= deadline => {
                        Some(AttemptError::Answer(answer))
                    }
                    _ => last,
                };
                return Err(match last {
                    Some(AttemptError::Answer(last)) => ClientError::TimedOut { after, last: Box::new(last) },
                    Some(AttemptError::Transport(last)) => {
                        ClientError::Unreachable { tried: tried.join(", "), after, last }
                    }
                    None => ClientError::Protocol("no broker was tried"),
                });
            }
            tokio::time::sleep(pause).await;
        }
    }
}

fn boxed<'a, T, F, Fut>(call: F) -> BoxedCall<'a>
where
    T: Send + 'static,
    F: Fn(Traced) -> Fut + Send + Sync + 'a,
    Fut: Future<Output = Result<Response<T>, Status>> + Send + 'a,
{
    Box::new(move |channel| {
        let attempt = call(channel);
        Box::pin(async move {
            let response: AnyResponse = Box::new(attempt.await?.into_inner());
            Ok(response)
        })
    })
}

/// The share of the remaining time for the next of `endpoints` endpoints.
fn time_share(remaining: Duration, endpoints: usize) -> Duration {
    let endpoints = u32::try_from(endpoints).unwrap_or(u32::MAX).max(1);
    (remaining / endpoints).max(MIN_ATTEMPT).min(remaining)
}

enum AttemptError {
    Answer(ApiError),
    Transport(String),
}

/// Whether to retry after this error. An unknown topic is reported at once, because the name is probably
/// wrong.
fn is_retriable(error: &ApiError) -> bool {
    use thalweg_types::ErrorCode as E;
    error.retriable() != Retriable::No && !matches!(error.code, E::UnknownTopic | E::UnknownPartition)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_endpoint_gets_a_share_of_the_time_but_at_least_a_second() {
        let seconds = Duration::from_secs;
        assert_eq!(time_share(seconds(30), 3), seconds(10));
        assert_eq!(time_share(seconds(20), 2), seconds(10));
        assert_eq!(time_share(seconds(10), 1), seconds(10));
        assert_eq!(time_share(seconds(5), 100), MIN_ATTEMPT);
        assert_eq!(time_share(Duration::from_millis(300), 2), Duration::from_millis(300));
    }

    /// The cause that a call reports whose first attempt fails after `first` of its 5 s, and whose second
    /// attempt gets no answer.
    async fn cause_after(first: Duration) -> String {
        let client = Client::unconnected(crate::ClientConfig::new(["127.0.0.1:1"])).unwrap();
        let begun = Instant::now();
        let call = |_| async move {
            if Instant::now() > begun {
                std::future::pending::<()>().await;
            }
            tokio::time::sleep(first).await;
            Err::<Response<()>, _>(Status::unavailable("connection reset"))
        };
        match client.call_within(Duration::from_secs(5), call).await {
            Err(ClientError::Unreachable { last, .. }) => last,
            other => panic!("{other:?}"),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_broker_that_is_down_does_not_hide_the_answer_of_another() {
        let client = Client::unconnected(crate::ClientConfig::new(["127.0.0.1:1", "127.0.0.1:2"])).unwrap();
        let is_down = &AtomicBool::new(false);
        let call = |_| async move {
            Err::<Response<()>, _>(match is_down.fetch_not(Ordering::Relaxed) {
                true => Status::unavailable("connection refused"),
                false => ApiError::new(ErrorCode::LeaderNotAvailable, "no leader").into(),
            })
        };
        match client.call_within(Duration::from_secs(5), call).await {
            Err(ClientError::TimedOut { last, .. }) => assert_eq!(last.code, ErrorCode::LeaderNotAvailable),
            other => panic!("{other:?}"),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_attempt_without_enough_time_does_not_hide_the_cause() {
        let cause = cause_after(Duration::from_millis(4_200)).await;
        assert!(cause.contains("connection reset"), "{cause}");
        let cause = cause_after(Duration::from_millis(100)).await;
        assert!(cause.contains("did not answer"), "{cause}");
    }
}
