//! [`LeaderContact`]: tells a follower's readers whether it knows what its leader knows
//! (design/replication.md).
//!
//! ```text
//!   reader ── ask ──► stream task ── ping ──► leader: sends its high watermarks, and then the answer
//!          ◄─ wait ──             ◄───────────
//! ```

use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// A leader that has not answered for this time counts as cut off.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// How old the last answered ping may be before [`LeaderContact::max_message_age`] asks for another one.
const TIMING_INTERVAL: Duration = Duration::from_secs(1);

/// The pings on one connection to a leader. They cover all partitions that are followed on it.
#[derive(Debug)]
pub struct LeaderContact {
    pings: watch::Sender<Pings>,
    asked: Notify,
    opened: Instant,
}

/// The numbers of the newest pings.
#[derive(Debug, Default)]
struct Pings {
    wanted: u64,
    sent: u64,
    answered: u64,
    /// Since when an answer is due.
    due_since: Option<Instant>,
    /// A ping that is not answered yet, and when it was sent.
    timed: Option<(u64, Instant)>,
    /// When a ping was sent that is answered. The leader has sent all further messages after that.
    confirmed: Option<Instant>,
    is_closed: bool,
}

impl LeaderContact {
    /// The contact of a new connection. Its first ping shows whether the leader's version answers pings.
    pub fn new() -> Arc<LeaderContact> {
        let pings = watch::Sender::new(Pings { wanted: 1, ..Pings::default() });
        Arc::new(LeaderContact { pings, asked: Notify::new(), opened: Instant::now() })
    }

    /// Whether the leader answers.
    pub fn is_live(&self) -> bool {
        let pings = self.pings.borrow();
        pings.answered > 0
            && !pings.is_closed
            && pings.due_since.is_none_or(|at| at.elapsed() < ANSWER_TIMEOUT)
    }

    /// Asks for a ping that is sent after this call. Returns its number.
    pub fn ask(&self) -> u64 {
        let mut ping = 0;
        self.pings.send_if_modified(|pings| {
            ping = pings.sent + 1;
            if std::mem::replace(&mut pings.wanted, ping) < ping {
                pings.due_since.get_or_insert_with(Instant::now);
                self.asked.notify_one();
            }
            false
        });
        ping
    }

    /// Waits until the ping is answered, or the contact is not [live](Self::is_live). Returns whether it was answered.
    pub async fn wait(&self, ping: u64) -> bool {
        let mut changes = self.pings.subscribe();
        loop {
            let due_since = match &*changes.borrow_and_update() {
                pings if pings.answered >= ping => return true,
                pings => pings.due_since.filter(|_| !pings.is_closed),
            };
            let Some(since) = due_since.filter(|since| since.elapsed() < ANSWER_TIMEOUT) else {
                return false;
            };
            let _ = tokio::time::timeout_at(since + ANSWER_TIMEOUT, changes.changed()).await;
        }
    }

    /// How long ago the leader can have sent the message that arrives now. A process that was frozen reads old
    /// messages. Asks for pings that keep this time short.
    pub(crate) fn max_message_age(&self) -> Duration {
        let age = self.pings.borrow().confirmed.unwrap_or(self.opened).elapsed();
        if age > TIMING_INTERVAL && self.pings.borrow().timed.is_none() {
            self.ask();
        }
        age
    }

    /// Whether a ping must be sent.
    pub(crate) fn is_asked(&self) -> bool {
        let pings = self.pings.borrow();
        pings.wanted > pings.sent
    }

    /// Waits until a ping may have to be sent. Cancel safe.
    pub(crate) async fn asked(&self) {
        self.asked.notified().await;
    }

    /// The ping for the next request; 0 if none is wanted.
    pub(crate) fn take_ping(&self) -> u64 {
        let mut ping = 0;
        self.pings.send_if_modified(|pings| {
            if pings.wanted > pings.sent {
                (ping, pings.sent) = (pings.wanted, pings.wanted);
                pings.timed.get_or_insert((ping, Instant::now()));
            }
            false
        });
        ping
    }

    /// The leader has answered a ping, and all that it sent before is applied.
    pub(crate) fn answered(&self, ping: u64) {
        self.pings.send_modify(|pings| {
            pings.answered = ping.clamp(pings.answered, pings.sent);
            if let Some((_, sent)) = pings.timed.take_if(|(timed, _)| *timed <= ping) {
                pings.confirmed = Some(sent);
            }
            pings.due_since = (pings.answered < pings.wanted).then(Instant::now);
        });
    }

    /// The connection has ended.
    pub(crate) fn close(&self) {
        self.pings.send_modify(|pings| pings.is_closed = true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[tokio::test(start_paused = true)]
    async fn messages_count_as_old_until_a_new_ping_is_answered() {
        let contact = LeaderContact::new();
        let before_freeze = contact.take_ping();
        let frozen = Duration::from_secs(3_600);
        tokio::time::advance(frozen).await;
        contact.answered(before_freeze);
        assert_eq!(contact.max_message_age(), frozen);
        contact.answered(contact.take_ping());
        assert_eq!(contact.max_message_age(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_ping_that_is_sent_after_the_question_answers_it() {
        let contact = LeaderContact::new();
        let first = contact.take_ping();
        assert!(!contact.is_live(), "an older leader never answers");
        let (ping, same) = (contact.ask(), contact.ask());
        contact.answered(first);
        assert!(contact.is_live() && contact.wait(ping).now_or_never().is_none());
        assert_eq!((contact.take_ping(), contact.take_ping(), same), (ping, 0, ping));
        contact.answered(ping);
        assert!(contact.wait(ping).await);

        let lost = contact.ask();
        assert!(!contact.wait(lost).await && !contact.is_live());
        contact.answered(contact.take_ping());
        assert!(contact.is_live(), "a late answer counts");
        contact.close();
        assert!(!contact.wait(contact.ask()).await && !contact.is_live());
    }
}
