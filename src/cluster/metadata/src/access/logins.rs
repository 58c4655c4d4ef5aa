//! [`Logins`]: the tokens of users who have logged in with a password.

use imbl::OrdMap;
use std::sync::Arc;
use thalweg_types::Timestamp;
use thalweg_types::access::{MAX_LOGINS_OF_USER, Principal, Token, TokenId};

/// The tokens of logins. Each new one removes all that have expired, and the oldest one of a user with too
/// many. So their number is bounded, and nobody has to clean up.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Logins(OrdMap<TokenId, Arc<Token>>);

impl Logins {
    /// The token with this id.
    pub fn get(&self, id: &str) -> Option<&Arc<Token>> {
        self.0.get(id)
    }

    /// All tokens, ordered by id.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<Token>> {
        self.0.values()
    }

    /// Adds a token. The time of its creation decides which other ones have expired.
    pub fn add(&mut self, token: &Token) {
        self.remove_if(|other| other.is_expired(token.created));
        self.0.insert(token.id.clone(), Arc::new(token.clone()));
        let of_user = self.0.values().filter(|other| other.principal == token.principal);
        let mut of_user: Vec<_> = of_user.map(|other| (other.created, other.id.clone())).collect();
        of_user.sort();
        let surplus = of_user.len().saturating_sub(MAX_LOGINS_OF_USER);
        for (_, id) in of_user.into_iter().take(surplus) {
            self.0.remove(&id);
        }
    }

    /// Whether each of `others` that is valid at this time is here too.
    pub fn has_all_valid_of(&self, others: &Logins, time: Timestamp) -> bool {
        others.0.values().all(|other| other.is_expired(time) || self.0.contains_key(&other.id))
    }

    /// Removes a token. Returns whether it existed.
    pub fn remove(&mut self, id: &TokenId) -> bool {
        self.0.remove(id).is_some()
    }

    /// Removes all tokens of a user.
    pub fn end_all_of(&mut self, user: &Principal) {
        self.remove_if(|token| token.principal == *user);
    }

    fn remove_if(&mut self, is_removed: impl Fn(&Token) -> bool) {
        let removed = self.0.values().filter(|token| is_removed(token)).map(|token| token.id.clone());
        for id in removed.collect::<Vec<_>>() {
            self.0.remove(&id);
        }
    }
}

impl FromIterator<Arc<Token>> for Logins {
    fn from_iter<I: IntoIterator<Item = Arc<Token>>>(tokens: I) -> Logins {
        Logins(tokens.into_iter().map(|token| (token.id.clone(), token)).collect())
    }
}
