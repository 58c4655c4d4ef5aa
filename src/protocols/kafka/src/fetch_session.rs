//! The id and the epoch of a connection's fetch session (KIP-227). The broker has its partitions.
//!
//! A connection has at most one session, which ends with it. Clients begin a new one after a broken connection.

use crate::codes;
use parking_lot::Mutex;
use thalweg_types::stored_read::SessionStep;

/// The epoch with which a request asks for a new session.
const FIRST_EPOCH: i32 = 0;
/// The epoch of a request without a session.
const NO_EPOCH: i32 = -1;

/// The fetch session of a connection, if it has one.
#[derive(Debug, Default)]
pub(crate) struct FetchSession(Mutex<Option<Open>>);

#[derive(Debug, Clone, Copy)]
struct Open {
    id: i32,
    next_epoch: i32,
    /// Whether the topics are named by their ids.
    by_id: bool,
}

impl FetchSession {
    /// What a request with this session id and epoch does, or the error code.
    pub(crate) fn step(&self, id: i32, epoch: i32, by_id: bool) -> Result<SessionStep, i16> {
        match (epoch, self.0.lock().filter(|open| open.id == id)) {
            (FIRST_EPOCH, _) => Ok(SessionStep::Begin),
            (NO_EPOCH, Some(_)) => Ok(SessionStep::End),
            (NO_EPOCH, None) => Ok(SessionStep::Without),
            (_, None) => Err(codes::FETCH_SESSION_ID_NOT_FOUND),
            (_, Some(open)) if open.next_epoch != epoch => Err(codes::INVALID_FETCH_SESSION_EPOCH),
            (_, Some(open)) if open.by_id != by_id => Err(codes::FETCH_SESSION_TOPIC_ID_ERROR),
            _ => Ok(SessionStep::Continue),
        }
    }

    /// Notes whether the broker has the session after a step. Returns the session id of the response. `random` is for
    /// the id of a new session.
    pub(crate) fn stepped(
        &self,
        step: SessionStep,
        has_session: bool,
        by_id: bool,
        random: impl Fn() -> u128,
    ) -> i32 {
        let mut open = self.0.lock();
        *open = match step {
            SessionStep::Without => return 0,
            _ if !has_session => None,
            SessionStep::Begin => {
                Some(Open { id: (random() % i32::MAX as u128) as i32 + 1, next_epoch: 1, by_id })
            }
            _ => open.map(|open| Open { next_epoch: open.next_epoch.checked_add(1).unwrap_or(1), ..open }),
        };
        open.map_or(0, |open| open.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_epoch_after_the_largest_one_is_one() {
        let session = FetchSession(Mutex::new(Some(Open { id: 7, next_epoch: i32::MAX, by_id: true })));
        assert_eq!(session.step(7, i32::MAX, true), Ok(SessionStep::Continue));
        assert_eq!(session.stepped(SessionStep::Continue, true, true, || 0), 7);
        assert_eq!(session.step(7, 1, true), Ok(SessionStep::Continue));
    }
}
