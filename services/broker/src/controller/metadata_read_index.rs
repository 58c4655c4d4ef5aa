//! Asks the controllers for the current metadata version. The broker's own metadata only shows what it
//! received last.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use thalweg_controller_client::{Controllers, Repeat, timed};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_types::{ErrorCode, MetadataVersion};
use tokio::sync::watch;
use tokio::time::Instant;

/// The timeout of one call.
const CALL_TIMEOUT: Duration = Duration::from_millis(500);
/// The longest wait of a caller: the current call, the next one, and some time for the runtime.
const MAX_WAIT: Duration = Duration::from_millis(1_250);
/// For this long after a failed call, new callers get the same error immediately. This spares the
/// controllers, and the callers do not wait in vain.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);

/// Reads of the current metadata version. Callers that arrive during a call share the next one.
///
/// A separate task makes the calls, and callers only wait for its result. A caller can be part of a stream
/// that nobody polls any more, and such a stream must not block the others.
#[derive(Debug, Clone, Default)]
pub(super) struct VersionReads(Arc<watch::Sender<State>>);

/// The state of the reads. They are numbered, starting with 1.
#[derive(Debug, Default)]
struct State {
    is_running: bool,
    // The last read that a caller waits for. It is at most `begun + 1`.
    wanted: u64,
    begun: u64,
    answered: u64,
    // The result of the read `answered`.
    version: MetadataVersion,
    failed: Option<(Instant, ApiError)>,
}

impl VersionReads {
    /// The metadata version at some time after this call began.
    pub(super) async fn current(&self, controllers: Arc<Controllers>) -> Result<MetadataVersion, ApiError> {
        self.read(move || ask(Arc::clone(&controllers))).await
    }

    /// Returns the result of a read that begins after this call.
    async fn read<F>(&self, call: impl Fn() -> F + Send + 'static) -> Result<MetadataVersion, ApiError>
    where
        F: Future<Output = Result<MetadataVersion, ApiError>> + Send + 'static,
    {
        let mut states = self.0.subscribe();
        let (mut number, mut must_start, mut failed) = (0, false, None);
        self.0.send_if_modified(|state| {
            match &state.failed {
                Some((at, error)) if at.elapsed() < FAILURE_PAUSE => failed = Some(error.clone()),
                _ => {
                    number = state.begun + 1;
                    state.wanted = number;
                    must_start = !std::mem::replace(&mut state.is_running, true);
                }
            }
            false
        });
        if let Some(error) = failed {
            return Err(error);
        }
        if must_start {
            tokio::spawn(self.clone().run(call));
        }
        let answered = states.wait_for(|state| state.answered >= number);
        match tokio::time::timeout(MAX_WAIT, answered).await {
            Ok(Ok(state)) => match &state.failed {
                Some((_, error)) => Err(error.clone()),
                None => Ok(state.version),
            },
            _ => Err(no_answer()),
        }
    }

    /// Makes calls for as long as callers wait for new reads.
    async fn run<F>(self, call: impl Fn() -> F + Send)
    where
        F: Future<Output = Result<MetadataVersion, ApiError>> + Send,
    {
        loop {
            let mut is_wanted = false;
            self.0.send_if_modified(|state| {
                is_wanted = state.wanted > state.begun;
                state.begun += u64::from(is_wanted);
                state.is_running = is_wanted;
                false
            });
            if !is_wanted {
                return;
            }
            let answer = call().await;
            self.0.send_modify(|state| {
                match answer {
                    Ok(version) => {
                        state.version = version;
                        state.failed = None;
                    }
                    Err(error) => {
                        // Callers that wait for the next read get this error too.
                        state.begun = state.wanted;
                        state.failed = Some((Instant::now(), error));
                    }
                }
                state.answered = state.begun;
            });
        }
    }
}

async fn ask(controllers: Arc<Controllers>) -> Result<MetadataVersion, ApiError> {
    let answer = controllers.call(Repeat::Safe, CALL_TIMEOUT, |target| {
        let mut client = Controllers::client(&target.channel);
        let request =
            timed(internal::DescribeQuorumRequest { current: true, ..Default::default() }, CALL_TIMEOUT);
        async move { Ok(client.describe_quorum(request).await?.into_inner()) }
    });
    let answer = tokio::time::timeout(CALL_TIMEOUT, answer).await.map_err(|_| no_answer())??;
    answer.metadata_version.map(MetadataVersion).ok_or_else(no_answer)
}

fn no_answer() -> ApiError {
    ApiError::new(ErrorCode::ControllerNotAvailable, "no controller answered in time")
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::pin::pin;
    use std::sync::atomic::{AtomicU64, Ordering};
    use tokio::sync::Semaphore;

    /// Long enough for a slow machine.
    const LONG: Duration = Duration::from_secs(60);

    /// Counts the calls and answers with their number. Each answer needs a permit.
    struct CountedCalls {
        begun: AtomicU64,
        permits: Semaphore,
    }

    impl CountedCalls {
        fn new() -> Arc<CountedCalls> {
            Arc::new(CountedCalls { begun: AtomicU64::new(0), permits: Semaphore::new(0) })
        }

        async fn ask(self: Arc<Self>) -> Result<MetadataVersion, ApiError> {
            let number = self.begun.fetch_add(1, Ordering::Relaxed) + 1;
            self.permits.acquire().await.unwrap().forget();
            Ok(MetadataVersion(number))
        }
    }

    #[tokio::test]
    async fn a_caller_that_is_not_polled_does_not_block_others() {
        let (version_reads, calls) = (VersionReads::default(), CountedCalls::new());
        let call = || {
            let calls = Arc::clone(&calls);
            version_reads.read(move || Arc::clone(&calls).ask())
        };
        let mut idle = pin!(call());
        assert!(idle.as_mut().now_or_never().is_none());
        while calls.begun.load(Ordering::Relaxed) == 0 {
            tokio::task::yield_now().await;
        }
        // These callers came too late for the first call, and share the second.
        let others = futures_util::future::join_all((0..100).map(|_| call()));
        calls.permits.add_permits(2);
        for answer in tokio::time::timeout(LONG, others).await.unwrap() {
            assert_eq!(answer.unwrap(), MetadataVersion(2));
        }
        assert_eq!(calls.begun.load(Ordering::Relaxed), 2);
        // The idle caller gets the latest result.
        assert_eq!(idle.await.unwrap(), MetadataVersion(2));
    }

    #[tokio::test]
    async fn a_failure_reaches_all_waiting_and_soon_following_callers() {
        let version_reads = VersionReads::default();
        let fails = || async { Err(no_answer()) };
        let (one, other) = tokio::join!(version_reads.read(fails), version_reads.read(fails));
        assert!(one.is_err() && other.is_err());
        let succeeds = || async { Ok(MetadataVersion(1)) };
        assert!(version_reads.read(succeeds).await.is_err(), "within the pause");
    }

    #[tokio::test]
    async fn a_missing_answer_ends_in_a_timeout() {
        let version_reads = VersionReads::default();
        let answer = version_reads.read(std::future::pending);
        let error = tokio::time::timeout(LONG, answer).await.unwrap().unwrap_err();
        assert_eq!(error.code, ErrorCode::ControllerNotAvailable);
    }
}
