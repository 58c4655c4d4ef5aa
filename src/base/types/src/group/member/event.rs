//! The inputs and outputs of the membership state machine.

use crate::group::ids::MemberEpoch;
use crate::group::timeouts::{DEFAULT_REBALANCE_TIMEOUT, DEFAULT_SESSION_TIMEOUT};
use crate::group::{Partitions, Subscription};
use crate::{ErrorCode, Refusal};
use std::time::Duration;

/// The timeouts of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timeouts {
    /// The member gives up its partitions if no heartbeat is answered for this time (`session.timeout.ms`).
    /// Default 45 s. If the coordinator states another timeout, the member uses that one.
    pub session: Duration,
    /// The maximum time for giving back revoked partitions, and between two polls of the application
    /// (`max.poll.interval.ms`). Default 300 s.
    pub rebalance: Duration,
    /// How long the coordinator may hold the answer to a heartbeat until there is news. At most a third of
    /// the session timeout and a quarter of the rebalance timeout. Default 3 s; zero requests immediate
    /// answers.
    pub hold: Duration,
    /// The additional time after which a missing answer counts as lost. At most a third of the session
    /// timeout. Default 5 s.
    pub answer: Duration,
    /// The pause after the first failure. It doubles with each further failure. Default 100 ms.
    pub retry: Duration,
    /// The maximum pause after a failure. Default 1 s.
    pub retry_max: Duration,
    /// The maximum time for leaving the group. Default 5 s.
    pub leave: Duration,
}

impl Default for Timeouts {
    fn default() -> Timeouts {
        Timeouts {
            session: DEFAULT_SESSION_TIMEOUT,
            rebalance: DEFAULT_REBALANCE_TIMEOUT,
            hold: Duration::from_secs(3),
            answer: Duration::from_secs(5),
            retry: Duration::from_millis(100),
            retry_max: Duration::from_secs(1),
            leave: Duration::from_secs(5),
        }
    }
}

impl Timeouts {
    /// How long the coordinator may hold an answer. Short enough that two answers can be lost within a
    /// session, and that there is time left for a revocation at the end of the wait.
    pub fn held(&self) -> Duration {
        self.hold.min(self.session / 3).min(self.rebalance / 4)
    }

    pub(super) fn answer_timeout(&self) -> Duration {
        self.held() + self.answer.min(self.session / 3)
    }

    /// The time for giving back revoked partitions. Shorter than the coordinator's own timeout.
    pub(super) fn revocation_timeout(&self) -> Duration {
        self.rebalance.saturating_sub((self.rebalance / 4).min(REVOCATION_MARGIN))
    }
}

/// The part of the rebalance timeout that is reserved for the acknowledgement, unless the timeout is short.
const REVOCATION_MARGIN: Duration = Duration::from_secs(1);

/// A heartbeat to send. It replaces the previous one, whose answer will be ignored.
#[derive(Debug, Clone, PartialEq)]
pub struct Outgoing {
    /// The number of the heartbeat, which the caller passes in with the answer. It increases with each
    /// heartbeat, so it can also number the attempts to join and to leave.
    pub number: u64,
    /// The epoch to send.
    pub epoch: MemberEpoch,
    /// The member's subscription, if the coordinator does not know it yet.
    pub subscription: Option<Subscription>,
    /// The member's partitions, if the coordinator may not know them.
    pub has: Option<Partitions>,
    /// The [`step`](Answer::step) of the last applied assignment. Sent together with `has`.
    pub heard: Option<u64>,
    /// How long the coordinator may hold the answer.
    pub max_wait: Duration,
    /// The last epoch of a member that leaves. It prevents a delayed request from removing the member after
    /// it has joined again.
    pub leaving: Option<MemberEpoch>,
}

/// The coordinator's answer to a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The epoch to send from now on.
    pub epoch: MemberEpoch,
    /// The member's assignment; `None` if it has not changed.
    pub assignment: Option<Partitions>,
    /// The number of this assignment. The member repeats it when it reports its partitions; `None` if the
    /// coordinator does not send it.
    pub step: Option<u64>,
    /// The time until the next heartbeat.
    pub interval: Duration,
    /// The session timeout that the coordinator applies to the member; `None` if the coordinator does not
    /// state it.
    pub session: Option<Duration>,
}

/// An action for the caller. Actions must be executed in order.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// Send this heartbeat.
    Send(Outgoing),
    /// Start to read these partitions.
    Assigned(Partitions),
    /// Stop reading these partitions, finish the work on them, and then call
    /// [`finish_revocation`](super::Membership::finish_revocation). At `until` they are taken.
    Revoke {
        /// The partitions.
        partitions: Partitions,
        /// The time limit.
        until: Duration,
    },
    /// These partitions are already lost. Other members may read them.
    Lost {
        /// The partitions. May be empty.
        partitions: Partitions,
        /// The reason.
        why: Loss,
    },
    /// The member has left the group. This is the last event.
    Left,
    /// The member cannot be in the group. This is the last event.
    Failed(Refusal),
}

/// The reason why partitions were lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Loss {
    /// The coordinator has removed the member, or does not know it. The member joins again.
    Fenced(Refusal),
    /// No coordinator has answered for a whole session timeout. The member joins again.
    SessionExpired,
    /// The application did not poll within the rebalance timeout. The member leaves, and joins again with the
    /// next poll.
    NotPolled,
    /// The application did not give the partitions back in time. The member stays in the group.
    NotGivenBack,
    /// The topic was deleted. The member stays in the group. If the topic is created again, it is read from
    /// its beginning.
    TopicDeleted,
}

impl Loss {
    /// The reason as a refusal with an error code and a message.
    pub fn refusal(&self) -> Refusal {
        match self {
            Loss::Fenced(refusal) => refusal.clone(),
            Loss::SessionExpired => Refusal::new(
                ErrorCode::UnknownMember,
                "no coordinator answered within the session timeout; the member joins again",
            ),
            Loss::NotPolled => Refusal::new(
                ErrorCode::UnknownMember,
                "the application did not poll for records within max.poll.interval.ms, so the member left the group; \
                 process each batch faster, request fewer records, or raise this timeout",
            ),
            Loss::NotGivenBack => Refusal::new(
                ErrorCode::StaleMemberEpoch,
                "the revoked partitions were not given back in time, so the member has lost them",
            ),
            Loss::TopicDeleted => Refusal::new(
                ErrorCode::UnknownTopic,
                "the topic was deleted; if it is created again, it is read from its beginning",
            ),
        }
    }
}
