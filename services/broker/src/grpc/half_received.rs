//! Limits the memory of incomplete messages. Each request or stream has a [`HalfReceived`], and all share one
//! budget.
//!
//! ```text
//!   bytes held by all    0 ──────────── limit ───────────────── twice the limit
//!   read more?           yes            one message at a time     no: THROTTLED, unless the message is small
//! ```
//! While a message waits for room, the broker does not read it, and HTTP/2 flow control stops the sender. If
//! there is still no room after [`ROOM_TIMEOUT`], the message is refused with `THROTTLED`. So a peer that
//! sends slowly, or stops in the middle of a message, cannot block others. The message that has waited
//! longest is read to its end without room. So large messages that fill the budget together do not wait for
//! each other.

use futures_util::future::BoxFuture;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_runtime::byte_budget::{ByteBudget, Charge};
use thalweg_types::ErrorCode;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, Sleep};
use tonic::Status;

/// How long an incomplete message may take while there is no room.
pub const ROOM_TIMEOUT: Duration = Duration::from_secs(5);
/// After that time, how often to check again whether there is room.
const RECHECK: Duration = Duration::from_secs(1);
/// A message that holds at most this many bytes is never refused because of other messages. So small requests
/// are always served.
const SMALL_BYTES: usize = 16 * 1024;

/// The bytes of one incomplete message. They count until [`clear`](HalfReceived::clear) is called or this is
/// dropped.
pub struct HalfReceived {
    held: Charge,
    room: Option<BoxFuture<'static, Option<OwnedSemaphorePermit>>>,
    // Set while this message may be read without room.
    turn: Option<OwnedSemaphorePermit>,
    timer: Option<Pin<Box<Sleep>>>,
    is_timer_set: bool,
    room_timeout: Duration,
    recheck: Duration,
}

impl HalfReceived {
    /// Counts against `budget` and starts with 0 bytes.
    pub fn new(budget: &Arc<ByteBudget>) -> HalfReceived {
        HalfReceived {
            held: budget.charge(0),
            room: None,
            turn: None,
            timer: None,
            is_timer_set: false,
            room_timeout: ROOM_TIMEOUT,
            recheck: RECHECK,
        }
    }

    /// The bytes that are counted.
    pub fn bytes(&self) -> usize {
        self.held.bytes()
    }

    /// Stops counting, because the message is complete.
    pub fn clear(&mut self) {
        if self.bytes() > 0 {
            self.held.resize(0);
            (self.room, self.turn) = (None, None);
        }
        self.is_timer_set = false;
    }

    /// Sets the number of bytes received so far. Errors: `THROTTLED`.
    pub fn hold(&mut self, bytes: usize) -> Result<(), Status> {
        let budget = self.held.budget();
        let others = budget.used() - self.bytes();
        if bytes > SMALL_BYTES && others + bytes > budget.limit().saturating_mul(2) {
            budget.refuse();
            return Err(throttled());
        }
        self.held.resize(bytes);
        Ok(())
    }

    /// Ready when more of the message may be read. Errors: `THROTTLED`, after [`ROOM_TIMEOUT`].
    pub fn poll_room(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        if self.held.budget().has_room() {
            (self.room, self.turn) = (None, None);
            return Poll::Ready(Ok(()));
        }
        if self.turn.is_some() {
            return Poll::Ready(Ok(()));
        }
        let budget = self.held.budget();
        let room = self.room.get_or_insert_with(|| {
            let budget = Arc::clone(budget);
            Box::pin(async move { budget.room_or_turn().await })
        });
        if let Poll::Ready(turn) = room.as_mut().poll(context) {
            (self.room, self.turn) = (None, turn);
            return Poll::Ready(Ok(()));
        }
        self.poll_overdue(context).map(Err)
    }

    /// Must be polled while the peer sends nothing. Ready when the message must be refused, because it takes
    /// too long and there is no room.
    pub fn poll_overdue(&mut self, context: &mut Context<'_>) -> Poll<Status> {
        let room_timeout = self.room_timeout;
        let first = || Instant::now() + room_timeout;
        let timer = self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(first())));
        if !self.is_timer_set {
            timer.as_mut().reset(first());
            self.is_timer_set = true;
        }
        loop {
            ready!(timer.as_mut().poll(context));
            if !self.held.budget().has_room() {
                self.held.budget().refuse();
                return Poll::Ready(throttled());
            }
            timer.as_mut().reset(Instant::now() + self.recheck);
        }
    }
}

fn throttled() -> Status {
    ApiError::new(
        ErrorCode::Throttled,
        "the memory limit for incomplete requests is reached; retry after a pause",
    )
    .to_status()
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::future::poll_fn;

    fn room(half: &mut HalfReceived) -> Option<Result<(), Status>> {
        poll_fn(|context| half.poll_room(context)).now_or_never()
    }

    fn with_short_timeouts(budget: &Arc<ByteBudget>) -> HalfReceived {
        let (room_timeout, recheck) = (Duration::from_millis(20), Duration::from_millis(5));
        HalfReceived { room_timeout, recheck, ..HalfReceived::new(budget) }
    }

    #[tokio::test]
    async fn a_slow_message_is_refused_when_there_is_no_room() {
        let budget = ByteBudget::new(100_000);
        let (mut slow, mut next) = (with_short_timeouts(&budget), HalfReceived::new(&budget));
        slow.hold(100_000).unwrap();
        next.hold(20_000).unwrap();
        assert!(room(&mut slow).unwrap().is_ok() && room(&mut next).is_none(), "only the first goes on");
        assert!(next.hold(100_001).is_err(), "nobody goes beyond twice the limit");
        slow.hold(180_000).unwrap();
        let mut small = HalfReceived::new(&budget);
        small.hold(SMALL_BYTES).unwrap();
        drop(small);

        let status = poll_fn(|context| slow.poll_overdue(context)).await;
        assert_eq!(ApiError::from_status(&status).unwrap().code, ErrorCode::Throttled);
        assert!(room(&mut next).is_none());
        drop(slow);
        assert!(room(&mut next).unwrap().is_ok(), "there is room now");
        next.clear();
        assert_eq!(budget.used(), 0);
    }

    #[tokio::test]
    async fn messages_that_fill_the_budget_together_are_read_one_after_the_other() {
        let budget = ByteBudget::new(100_000);
        let mut all = [(); 3].map(|()| HalfReceived::new(&budget));
        all.iter_mut().for_each(|half| half.hold(50_000).unwrap());
        let go_on =
            |all: &mut [HalfReceived]| all.iter_mut().map(|half| room(half).is_some()).collect::<Vec<_>>();
        assert_eq!(go_on(&mut all), [true, false, false]);
        all[0].hold(90_000).unwrap();
        assert_eq!(go_on(&mut all), [true, false, false]);
        all[0].clear();
        assert_eq!(go_on(&mut all[1..]), [true, false], "there is still no room");

        let mut late = with_short_timeouts(&budget);
        late.hold(20_000).unwrap();
        let status = poll_fn(|context| late.poll_room(context)).await.unwrap_err();
        assert_eq!(ApiError::from_status(&status).unwrap().code, ErrorCode::Throttled);
    }

    #[tokio::test]
    async fn a_slow_message_is_accepted_while_there_is_room() {
        let budget = ByteBudget::new(100_000);
        let mut slow = with_short_timeouts(&budget);
        slow.hold(50_000).unwrap();
        let overdue = tokio::spawn(async move { poll_fn(|context| slow.poll_overdue(context)).await });
        tokio::time::sleep(Duration::from_millis(200)).await;
        assert!(!overdue.is_finished());
        let full = budget.charge(60_000);
        assert_eq!(overdue.await.unwrap().code(), tonic::Code::ResourceExhausted);
        drop(full);
        assert_eq!(budget.used(), 0);
    }
}
