//! [`Registration`]: registers a service with the controllers, and retries. Each service builds its own request.

use super::link::{Controllers, Repeat};
use std::future::Future;
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::controller_service_client::ControllerServiceClient;
use thalweg_types::ErrorCode;
use tokio::time::Instant;
use tonic::Status;
use tonic::transport::Channel;

/// What every registration needs.
#[derive(Debug, Clone)]
pub struct Registration<'a> {
    /// The service, for the log.
    pub who: String,
    /// The cluster that the service belongs to.
    pub cluster_id: &'a str,
    /// How long to retry.
    pub within: Duration,
}

impl Registration<'_> {
    /// Repeats `call` until a controller accepts the registration. `call` gets its time limit, and returns
    /// the id of the controllers' cluster with its answer. `may_retry` gets the error and the time of the
    /// next attempt.
    ///
    /// Fails with `INCONSISTENT_CLUSTER_ID` if the controllers are of another cluster, and with the last
    /// error if no further attempt is allowed.
    pub async fn run<A, F>(
        &self,
        controllers: &Controllers,
        may_retry: impl Fn(&ApiError, Instant) -> bool,
        call: impl Fn(ControllerServiceClient<Channel>, Duration) -> F + Sync,
    ) -> Result<A, ApiError>
    where
        A: Send + 'static,
        F: Future<Output = Result<(String, A), Status>> + Send + 'static,
    {
        let deadline = Instant::now() + self.within;
        let timing = *controllers.timing();
        let mut backoff = timing.backoff;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let attempt = left.min(timing.call);
            let send = |target: super::Target| call(Controllers::client(&target.channel), attempt);
            let error = match controllers.call(Repeat::Safe, left, send).await {
                Ok((cluster_id, answer)) if cluster_id == self.cluster_id => return Ok(answer),
                Ok((cluster_id, _)) => {
                    let message =
                        format!("the controllers are of cluster {cluster_id}, not {}", self.cluster_id);
                    return Err(ApiError::new(ErrorCode::InconsistentClusterId, message));
                }
                Err(error) => error,
            };
            let pause = backoff.next_pause(rand::random());
            let next = Instant::now() + pause;
            if next >= deadline || !may_retry(&error, next) {
                return Err(error);
            }
            tracing::warn!(who = %self.who, %error, "not registered yet; trying again");
            tokio::time::sleep(pause).await;
        }
    }
}
