//! [`Usage`]: limits the share sessions of a port, and the part of them that one principal can have.

use std::collections::BTreeMap;
use thalweg_types::access::Principal;

/// The limits of a port.
const MAX_OF_PORT: Amount = Amount { sessions: 10_000, partitions: 1_000_000 };
/// The limits of one principal.
const MAX_OF_PRINCIPAL: Amount =
    Amount { sessions: MAX_OF_PORT.sessions / 4, partitions: MAX_OF_PORT.partitions / 4 };
/// One of this many refusals is logged. Clients retry without a backoff.
const REFUSALS_PER_WARNING: u64 = 1_000;

/// A number of sessions, and the partitions in them.
#[derive(Debug, Clone, Copy, Default)]
struct Amount {
    sessions: usize,
    partitions: usize,
}

impl Amount {
    /// The amount with one more session. `None` if that exceeds `limit`.
    fn with_session(self, partitions: usize, limit: Amount) -> Option<Amount> {
        let sum = Amount { sessions: self.sessions + 1, partitions: self.partitions + partitions };
        (sum.sessions <= limit.sessions && sum.partitions <= limit.partitions).then_some(sum)
    }

    fn remove_session(&mut self, partitions: usize) {
        self.sessions -= 1;
        self.partitions -= partitions;
    }
}

/// The counts of the open sessions. Without access control, sessions have no owner.
#[derive(Debug, Default)]
pub(super) struct Usage {
    total: Amount,
    by_owner: BTreeMap<Principal, Amount>,
    refusals: u64,
}

impl Usage {
    /// Counts a session. Returns `false` if there is no room for it.
    pub(super) fn add(&mut self, owner: Option<&Principal>, partitions: usize) -> bool {
        let own = owner.and_then(|owner| self.by_owner.get(owner)).copied().unwrap_or_default();
        let own = own.with_session(partitions, MAX_OF_PRINCIPAL);
        let Some((own, total)) = own.zip(self.total.with_session(partitions, MAX_OF_PORT)) else {
            self.log_refusal(owner);
            return false;
        };
        self.total = total;
        if let Some(owner) = owner {
            self.by_owner.insert(owner.clone(), own);
        }
        true
    }

    /// Stops counting a session that was added with these arguments.
    pub(super) fn remove(&mut self, owner: Option<&Principal>, partitions: usize) {
        self.total.remove_session(partitions);
        if let Some(owner) = owner
            && let Some(own) = self.by_owner.get_mut(owner)
        {
            own.remove_session(partitions);
            if own.sessions == 0 {
                self.by_owner.remove(owner);
            }
        }
    }

    fn log_refusal(&mut self, owner: Option<&Principal>) {
        if self.refusals.is_multiple_of(REFUSALS_PER_WARNING) {
            tracing::warn!(
                refused = owner.map(Principal::as_str),
                sessions = self.total.sessions,
                partitions = self.total.partitions,
                most_sessions = self.largest_owner(|amount| amount.sessions),
                most_partitions = self.largest_owner(|amount| amount.partitions),
                "a limit of share sessions is reached"
            );
        }
        self.refusals += 1;
    }

    fn largest_owner(&self, size: fn(&Amount) -> usize) -> Option<&str> {
        self.by_owner.iter().max_by_key(|(_, amount)| size(amount)).map(|(owner, _)| owner.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_principal_gets_a_quarter_of_the_sessions_and_partitions() {
        let mut usage = Usage::default();
        let [many, large] = ["many", "large"].map(|name| Principal::user(name).unwrap());
        let mut fill = |owner, partitions| (0..20_000).take_while(|_| usage.add(owner, partitions)).count();
        assert_eq!(fill(Some(&many), 1), 2_500);
        assert_eq!(fill(Some(&large), 10_000), 25);
        assert_eq!(fill(None, 1), 7_475, "only the port's limit applies without access control");
        assert_eq!(usage.largest_owner(|amount| amount.sessions), Some("user:many"));
        assert_eq!(usage.largest_owner(|amount| amount.partitions), Some("user:large"));

        (0..25).for_each(|_| usage.remove(Some(&large), 10_000));
        assert!(!usage.by_owner.contains_key(&large));
        assert!(usage.add(Some(&large), 10_000));
    }
}
