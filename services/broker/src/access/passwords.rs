//! [`Passwords`]: hashes and checks passwords. Hashes are slow and take much memory on purpose, so few run at the same
//! time, and few callers wait for them.

use super::login_throttle::LoginThrottle;
use super::scram;
use argon2::{Algorithm, Argon2, Params, Version};
use bytes::Bytes;
use parking_lot::Mutex;
use ring::hmac;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use subtle::ConstantTimeEq;
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;
use thalweg_types::access::{MAX_USERS, PasswordHash, Principal, ScramKeys, ScramMechanism, User};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// How many passwords are hashed at the same time. Each hash takes 19 MiB of memory, and a processor for some
/// 20 ms.
const MAX_RUNNING: usize = 2;
/// How many callers may wait for a hash, including the running ones. Further ones are refused at once.
const MAX_CALLERS: usize = 34;
/// How many of these callers may log in from one address, so that one address cannot lock out all others.
const MAX_CALLERS_OF_ADDRESS: usize = 4;
/// The costs of a hash: memory in KiB, passes and lanes. Stored hashes depend on them.
const COSTS: (u32, u32, u32) = (19 * 1_024, 2, 1);
/// The lengths that passwords can have, in bytes.
const LENGTHS: std::ops::RangeInclusive<usize> = 8..=1_024;

/// The number of queues in which new connections wait for the check of their password. Each address has one of them.
const QUEUES: usize = 16;

/// Hashes and checks the passwords of one broker.
#[derive(Debug)]
pub struct Passwords {
    callers: Arc<Semaphore>,
    addresses: Addresses,
    running: Arc<Semaphore>,
    login_throttle: LoginThrottle,
    queues: [Semaphore; QUEUES],
    queue_hasher: RandomState,
    /// For each user, a keyed hash of the last password that a connection has shown and that was right.
    right: Mutex<HashMap<Principal, (Arc<User>, hmac::Tag)>>,
    /// The random key of these hashes.
    key: hmac::Key,
}

/// The number of places of each address that has any.
type Addresses = Arc<Mutex<HashMap<IpAddr, usize>>>;

/// The place of one caller. It is free again when this is dropped.
#[derive(Debug)]
struct QueueSlot {
    _permit: OwnedSemaphorePermit,
    address: Option<(Addresses, IpAddr)>,
}

impl Drop for QueueSlot {
    fn drop(&mut self) {
        let Some((addresses, address)) = &self.address else { return };
        let mut addresses = addresses.lock();
        match addresses.get_mut(address) {
            Some(count) if *count > 1 => *count -= 1,
            _ => {
                addresses.remove(address);
            }
        }
    }
}

impl Default for Passwords {
    fn default() -> Passwords {
        Passwords {
            callers: Arc::new(Semaphore::new(MAX_CALLERS)),
            addresses: Addresses::default(),
            running: Arc::new(Semaphore::new(MAX_RUNNING)),
            login_throttle: LoginThrottle::default(),
            queues: std::array::from_fn(|_| Semaphore::new(1)),
            queue_hasher: RandomState::new(),
            right: Mutex::default(),
            key: hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>()),
        }
    }
}

impl Passwords {
    /// Hashes a new password. `salt` is random.
    ///
    /// Errors: `INVALID_REQUEST` (the length), `THROTTLED`.
    pub async fn hash(&self, password: String, salt: [u8; 16]) -> Result<PasswordHash, ApiError> {
        if !LENGTHS.contains(&password.len()) {
            let (min, max) = LENGTHS.into_inner();
            return Err(ApiError::invalid("password", format!("a password has {min} to {max} bytes")));
        }
        let hash = self.run(self.enter(None)?, move || argon2id(password.as_bytes(), &salt).ok()).await?;
        Ok(PasswordHash { salt, hash })
    }

    /// The keys of a new password for all mechanisms of SCRAM.
    ///
    /// Errors: `THROTTLED`.
    pub async fn scram_keys(&self, password: String) -> Result<Vec<ScramKeys>, ApiError> {
        let salted = ScramMechanism::EACH.map(|mechanism| (mechanism, rand::random()));
        let derive = move || salted.map(|(mechanism, salt)| scram::of_password(mechanism, salt, &password));
        self.run(self.enter(None)?, move || Some(derive().into())).await
    }

    /// Checks the password of a user who logs in from an address. `known` is `None` if there is no such user:
    /// the check then takes the same time and fails with the same error as with a wrong password.
    ///
    /// Errors: `UNAUTHENTICATED`, `THROTTLED` (also after many failures of this user from there).
    pub async fn check(
        &self,
        (user, from): (&Principal, Option<IpAddr>),
        known: Option<&Arc<User>>,
        password: String,
    ) -> Result<(), ApiError> {
        if password.len() > *LENGTHS.end() {
            return Err(wrong());
        }
        // The permit comes first, so that a refused caller is not counted as a guess.
        let caller = self.enter(from)?;
        self.login_throttle.begin(user, from, Instant::now()).map_err(|wait| too_many(user, wait))?;
        let known = known.cloned();
        if !self.run(caller, move || is_password(known.as_deref(), &password)).await? {
            return Err(wrong());
        }
        self.login_throttle.succeeded(user, from);
        Ok(())
    }

    /// Like [`check`](Self::check), for a client that shows its password on each connection and opens many at once.
    /// The checks of an address wait for each other, and a right password is hashed only once.
    pub async fn check_connection(
        &self,
        (user, from): (&Principal, Option<IpAddr>),
        known: Option<&Arc<User>>,
        password: String,
    ) -> Result<(), ApiError> {
        let _turn = self.queues[self.queue_hasher.hash_one(from) as usize % QUEUES].acquire().await;
        let right = || self.right.lock();
        let shown = hmac::sign(&self.key, password.as_bytes());
        let is_known = right().get(user).is_some_and(|(checked, tag)| {
            Some(checked) == known && bool::from(tag.as_ref().ct_eq(shown.as_ref()))
        });
        if is_known {
            // Otherwise a caller who has to wait could go on guessing.
            return self
                .login_throttle
                .note(user, from, true, Instant::now())
                .map_err(|wait| too_many(user, wait));
        }
        self.check((user, from), known, password).await?;
        let mut right = right();
        if right.len() >= MAX_USERS {
            right.clear();
        }
        right.extend(known.map(|known| (user.clone(), (Arc::clone(known), shown))));
        Ok(())
    }

    /// Checks a proof of SCRAM over the `message` of its exchange. Returns the server's signature.
    ///
    /// Errors: as [`check`](Self::check).
    pub fn check_proof(
        &self,
        (user, from): (&Principal, Option<IpAddr>),
        keys: &ScramKeys,
        message: &[u8],
        proof: &[u8],
    ) -> Result<Bytes, ApiError> {
        let signature = scram::verify(keys, message, proof);
        self.login_throttle
            .note(user, from, signature.is_some(), Instant::now())
            .map_err(|wait| too_many(user, wait))?;
        signature.ok_or_else(wrong)
    }

    /// Takes a place for a caller. `from` is the address of a caller that has not authenticated yet.
    fn enter(&self, from: Option<IpAddr>) -> Result<QueueSlot, ApiError> {
        let busy = || ApiError::new(ErrorCode::Throttled, "too many passwords are being checked; try again");
        let permit = Arc::clone(&self.callers).try_acquire_owned().map_err(|_| busy())?;
        if let Some(from) = from {
            let mut addresses = self.addresses.lock();
            let count = addresses.entry(from).or_default();
            if *count >= MAX_CALLERS_OF_ADDRESS {
                return Err(busy());
            }
            *count += 1;
        }
        Ok(QueueSlot { _permit: permit, address: from.map(|from| (Arc::clone(&self.addresses), from)) })
    }

    /// Runs a slow hash when it is the caller's turn.
    async fn run<T: Send + 'static>(
        &self,
        caller: QueueSlot,
        hash: impl FnOnce() -> Option<T> + Send + 'static,
    ) -> Result<T, ApiError> {
        let internal = |_| ApiError::new(ErrorCode::Internal, "the password could not be hashed");
        let running = Arc::clone(&self.running).acquire_owned().await.map_err(|_| internal(()))?;
        let hashed = tokio::task::spawn_blocking(move || {
            // A hash goes on if its caller disconnects, and counts until its end.
            let _permits = (caller, running);
            hash()
        });
        hashed.await.map_err(|_| internal(()))?.ok_or_else(|| internal(()))
    }
}

/// The only answer to a login that fails. It does not tell whether the user exists.
pub fn wrong() -> ApiError {
    ApiError::new(ErrorCode::Unauthenticated, "the user or the password is wrong")
}

fn too_many(user: &Principal, wait: std::time::Duration) -> ApiError {
    let message = format!("too many failed logins of {user}; try again in {} s", wait.as_secs() + 1);
    ApiError::new(ErrorCode::Throttled, message)
}

/// Whether this is the user's password. Every check costs a hash, also without a user.
fn is_password(known: Option<&User>, password: &str) -> Option<bool> {
    let expected = known.and_then(|user| user.password.as_ref());
    let hash = argon2id(password.as_bytes(), &expected.map_or([0; 16], |expected| expected.salt)).ok()?;
    Some(match expected {
        Some(expected) => hash.ct_eq(&expected.hash).into(),
        None => known.iter().flat_map(|user| &user.scram).any(|keys| scram::is_password(keys, password)),
    })
}

fn argon2id(password: &[u8], salt: &[u8]) -> argon2::Result<[u8; 32]> {
    let (memory, passes, lanes) = COSTS;
    let params = Params::new(memory, passes, lanes, Some(32))?;
    let mut hash = [0; 32];
    Argon2::new(Algorithm::Argon2id, Version::V0x13, params).hash_password_into(password, salt, &mut hash)?;
    Ok(hash)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(name: &str) -> Principal {
        Principal::user(name).unwrap()
    }

    fn stored(hash: PasswordHash) -> Arc<User> {
        let changed = thalweg_types::Timestamp(0);
        Arc::new(User {
            principal: user("a"),
            password: Some(hash),
            scram: Vec::new(),
            changed,
            issuers: Vec::new(),
        })
    }

    #[tokio::test]
    async fn many_connections_share_one_hash_until_the_password_changes() {
        let (passwords, from) = (Passwords::default(), Some([10, 0, 0, 1].into()));
        let known = stored(passwords.hash("correct horse".to_owned(), [7; 16]).await.unwrap());
        let check = async |known, text: &str| {
            passwords.check_connection((&user("a"), from), Some(known), text.to_owned()).await
        };
        let all = futures_util::future::join_all((0..100).map(|_| check(&known, "correct horse"))).await;
        assert!(all.iter().all(Result::is_ok), "{all:?}");
        let no_hash_runs = passwords.running.try_acquire_many(MAX_RUNNING as u32).unwrap();
        assert_eq!(check(&known, "correct horse").await, Ok(()));
        drop(no_hash_runs);
        let changed = stored(passwords.hash("battery staple".to_owned(), [8; 16]).await.unwrap());
        for _ in 0..5 {
            assert_eq!(check(&changed, "correct horse").await, Err(wrong()));
        }
        let refused = check(&known, "correct horse").await.unwrap_err();
        assert_eq!(
            refused.code,
            ErrorCode::Throttled,
            "a known password tells nothing to a caller who must wait"
        );
    }

    /// Bug s13: a message set the costs of a hash.
    #[test]
    fn s13_the_costs_of_stored_hashes_never_change() {
        // Computed with the reference implementation: argon2 saltsaltsaltsalt -id -k 19456 -t 2 -p 1 -l 32
        let hash = argon2id(b"correct horse", b"saltsaltsaltsalt").unwrap();
        let text: String = hash.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(text, "01dc1e04bc1c7e59cd5f61d55bc8b532dbbb7ebae7e0a8bb87fad8486b94ec8b");
    }

    /// Bug s13: the time of a refusal told which users exist.
    #[tokio::test]
    async fn s13_an_unknown_user_costs_a_hash() {
        let (passwords, nobody) = (Passwords::default(), user("nobody"));
        let others: Vec<_> = (0..MAX_RUNNING).map(|_| passwords.running.try_acquire().unwrap()).collect();
        let mut check = std::pin::pin!(passwords.check((&nobody, None), None, "12345678".to_owned()));
        let early = tokio::time::timeout(std::time::Duration::from_millis(50), &mut check).await;
        assert!(early.is_err(), "the check does not wait for its turn to hash");
        let began = Instant::now();
        drop(others);
        assert_eq!(check.await, Err(wrong()));
        // No processor mixes 19 MiB twice in this time.
        assert!(began.elapsed().as_millis() >= 2, "it took only {:?}", began.elapsed());
    }

    #[tokio::test]
    async fn only_the_password_of_the_user_is_right() {
        let passwords = Passwords::default();
        let known = stored(passwords.hash("correct horse".to_owned(), [7; 16]).await.unwrap());
        let check =
            async |known, text: &str| passwords.check((&user("a"), None), known, text.to_owned()).await;
        assert_eq!(check(Some(&known), "correct horse").await, Ok(()));
        let refused = check(Some(&known), "correct horsf").await.unwrap_err();
        assert_eq!(refused.code, ErrorCode::Unauthenticated);
        assert_eq!(check(None, "correct horse").await, Err(refused.clone()), "an unknown user");
        assert_eq!(check(Some(&known), &"x".repeat(2_000)).await, Err(refused));
        for bad in ["", "1234567", &"x".repeat(1_025)] {
            let refused = passwords.hash(bad.to_owned(), [7; 16]).await.unwrap_err();
            assert_eq!(refused.field.as_deref(), Some("password"));
        }
    }

    #[tokio::test]
    async fn callers_above_the_limit_are_refused_and_not_counted_as_guesses() {
        let passwords = Passwords::default();
        let others: Vec<_> = (0..MAX_CALLERS).map(|_| passwords.enter(None).unwrap()).collect();
        for _ in 0..100 {
            let refused = passwords.check((&user("a"), None), None, "12345678".to_owned()).await.unwrap_err();
            assert!(refused.message.contains("too many passwords"), "{refused:?}");
        }
        drop(others);
        let answered = passwords.check((&user("a"), None), None, "12345678".to_owned()).await.unwrap_err();
        assert_eq!(answered.code, ErrorCode::Unauthenticated);
    }

    #[tokio::test]
    async fn one_address_cannot_take_the_places_of_others() {
        let passwords = Passwords::default();
        let (greedy, other) = (Some([10, 0, 0, 1].into()), Some([10, 0, 0, 2].into()));
        let taken: Vec<_> = (0..MAX_CALLERS).filter_map(|_| passwords.enter(greedy).ok()).collect();
        assert_eq!(taken.len(), MAX_CALLERS_OF_ADDRESS);
        let code = async |from: Option<IpAddr>| {
            passwords.check((&user("a"), from), None, "12345678".to_owned()).await.unwrap_err().code
        };
        assert_eq!(code(greedy).await, ErrorCode::Throttled);
        assert_eq!(code(other).await, ErrorCode::Unauthenticated);
        drop(taken);
        assert_eq!(code(greedy).await, ErrorCode::Unauthenticated);
        assert!(passwords.addresses.lock().is_empty());
    }

    // The clock stands still, so that no wait ends during a slow hash.
    #[tokio::test(start_paused = true)]
    async fn a_user_with_many_failures_must_wait_whether_or_not_it_exists() {
        let passwords = Passwords::default();
        let known = stored(passwords.hash("correct horse".to_owned(), [7; 16]).await.unwrap());
        for known in [Some(&known), None] {
            let name = user(if known.is_some() { "known" } else { "unknown" });
            let mut codes = Vec::new();
            while codes.last() != Some(&ErrorCode::Throttled) {
                codes.push(
                    passwords
                        .check((&name, None), known, "wrong password".to_owned())
                        .await
                        .unwrap_err()
                        .code,
                );
                assert!(codes.len() < 100, "guesses are never slowed down");
            }
            let right = passwords.check((&name, None), known, "correct horse".to_owned()).await;
            assert_eq!(right.unwrap_err().code, ErrorCode::Throttled, "not even the right one is checked");
        }
    }
}
