//! [`AccessControl`]: authenticates callers.

use super::Access;
use super::audit::Audit;
use super::config::{AccessConfig, AccessMode, SecretHash};
use super::quota::QuotaUsages;
use super::rights::Limited;
use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use thalweg_controller_client::{ClusterClock, MetadataStore};
use thalweg_metadata::MetadataImage;
use thalweg_metadata::access::{AccessImage, BEING_RESTORED, Revision};
use thalweg_oidc::{Providers, TokenError};
use thalweg_proto::ApiError;
use thalweg_runtime::tls::PeerName;
use thalweg_types::access::{Principal, Token, User, token_id};
use thalweg_types::{ErrorCode, Timestamp};
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;

/// The name of the super user who has the administrator's token.
const ADMIN: &str = "admin";

/// A token that another broker has just created is known here within this time.
const NEW_TOKEN_WAIT: Duration = Duration::from_millis(250);
/// How many calls may wait for their token at the same time. Further ones are refused at once.
const MAX_WAITING: usize = 100;

/// What a caller shows to prove who it is. It is not checked yet.
pub enum Shown<'a> {
    /// A token of this cluster or of an identity provider, or the administrator's.
    Token(&'a str),
    /// A client certificate that TLS has verified.
    Certificate(&'a PeerName),
    /// Nothing that can be checked. The text tells the caller why, in the terms of its protocol.
    Nothing(&'a str),
}

/// What proves who calls.
#[derive(Debug, Clone)]
pub struct Credential {
    /// The caller.
    pub principal: Principal,
    /// The token of this cluster, which can be revoked.
    pub token: Option<Arc<Token>>,
    /// The user whose password was checked. The credential ends when that changes.
    pub user: Option<Arc<User>>,
    /// When the credential ends.
    pub expires: Option<Timestamp>,
    /// The caller's groups at its identity provider, as roles.
    pub roles: Vec<Principal>,
    /// The id that an identity provider has given its token.
    foreign_id: Option<String>,
}

impl Credential {
    fn new(principal: Principal, expires: Option<Timestamp>) -> Credential {
        Credential { principal, token: None, user: None, expires, roles: Vec::new(), foreign_id: None }
    }

    /// The id of the token, for the audit log. Empty if the credential has none.
    pub fn id(&self) -> &str {
        self.token.as_ref().map(|token| token.id.as_str()).or(self.foreign_id.as_deref()).unwrap_or_default()
    }

    /// Whether the credential has ended by the clock of the cluster.
    pub fn has_expired(&self, control: &AccessControl) -> bool {
        self.expires.is_some_and(|expires| expires <= control.now())
    }
}

/// The access control of one broker.
#[derive(Debug)]
pub struct AccessControl {
    mode: AccessMode,
    super_users: HashSet<Principal>,
    admin: Option<(Principal, SecretHash)>,
    oidc: Option<Arc<Providers>>,
    metadata: Arc<MetadataStore>,
    clock: Arc<ClusterClock>,
    /// Changes with each fact that decides about access.
    changes: watch::Sender<Revision>,
    audit: Audit,
    quota_usages: QuotaUsages,
    /// Limits the calls that wait for a new token.
    waiting: Semaphore,
}

impl AccessControl {
    /// Checks callers by these settings and the cluster's metadata.
    pub fn new(
        config: &AccessConfig,
        metadata: Arc<MetadataStore>,
        clock: Arc<ClusterClock>,
    ) -> AccessControl {
        let admin = Principal::user(ADMIN).ok().zip(config.admin_token);
        let super_users = config.super_users.iter().cloned();
        AccessControl {
            mode: config.mode,
            super_users: super_users.chain(admin.iter().map(|(admin, _)| admin.clone())).collect(),
            admin,
            oidc: config.oidc.clone(),
            changes: watch::Sender::new(Revision::default()),
            metadata,
            clock,
            audit: Audit::default(),
            quota_usages: QuotaUsages::default(),
            waiting: Semaphore::new(MAX_WAITING),
        }
    }

    /// Whether callers are checked at all.
    pub fn is_on(&self) -> bool {
        self.mode != AccessMode::Off
    }

    /// Whether calls without the necessary rights are refused, and not only logged.
    pub fn refuses(&self) -> bool {
        self.mode == AccessMode::Required
    }

    /// The log of who did what.
    pub fn audit(&self) -> &Audit {
        &self.audit
    }

    /// How much each caller has used.
    pub fn quota_usages(&self) -> &QuotaUsages {
        &self.quota_usages
    }

    /// Whether the principal may do everything.
    pub fn is_super_user(&self, principal: &Principal) -> bool {
        self.super_users.contains(principal)
    }

    /// Whether the principal is a super user, or becomes one as soon as an administrator's token is set.
    pub fn is_reserved(&self, principal: &Principal) -> bool {
        self.is_super_user(principal) || principal.as_str().strip_prefix("user:") == Some(ADMIN)
    }

    /// The secret that binds producer ids to their owners. `None` if ids have no owners.
    pub fn owners_key(&self) -> Option<[u8; 16]> {
        self.metadata.image().owners_key().copied().filter(|_| self.is_on())
    }

    /// Calls `look` with the current rules, roles and tokens. It should be quick.
    pub fn with_image<T>(&self, look: impl FnOnce(&AccessImage) -> T) -> T {
        look(self.metadata.image().access())
    }

    /// Calls `look` with the current metadata, which has the authorizer. It should be quick.
    pub(super) fn with_metadata<T>(&self, look: impl FnOnce(&MetadataImage) -> T) -> T {
        look(&self.metadata.image())
    }

    /// The current time of the cluster.
    pub fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// Watches for changes of the facts that decide about access.
    pub fn watch(&self) -> watch::Receiver<Revision> {
        self.changes.subscribe()
    }

    /// Tells all streams about such changes. Runs as long as the broker.
    pub async fn follow_metadata(self: Arc<Self>) {
        let mut versions = self.metadata.watch();
        loop {
            let revision = self.metadata.image().authorizer().revision();
            self.changes.send_if_modified(|known| std::mem::replace(known, revision) != revision);
            if versions.changed().await.is_err() {
                return;
            }
        }
    }

    /// Finds out who makes a call. `path` names the method in the audit log.
    ///
    /// Errors: `UNAUTHENTICATED`; `ACCESS_CHANGED` if another attempt may succeed.
    pub async fn authenticate(
        self: &Arc<Self>,
        shown: Shown<'_>,
        address: Option<IpAddr>,
        path: &str,
    ) -> Result<Access, ApiError> {
        if !self.is_on() {
            return Ok(Access::Unlimited);
        }
        let credential = match self.credential(shown).await {
            Ok(credential) => Some(credential),
            Err(error) => {
                self.audit.refused_credential(address, &error);
                if self.refuses() {
                    return Err(error);
                }
                None
            }
        };
        Ok(Access::Limited(Arc::new(Limited::new(Arc::clone(self), credential, address, path))))
    }

    /// The rights of a user whose password was checked; `None`: those of a caller without a credential.
    pub fn access_of(
        self: &Arc<Self>,
        user: Option<Arc<User>>,
        address: Option<IpAddr>,
        path: &str,
    ) -> Access {
        let credential = user.map(|user| Credential {
            user: Some(Arc::clone(&user)),
            ..Credential::new(user.principal.clone(), None)
        });
        Access::Limited(Arc::new(Limited::new(Arc::clone(self), credential, address, path)))
    }

    /// Whether a secret has the form of a token, and is therefore no password.
    pub fn is_token(&self, secret: &str) -> bool {
        let is_admin =
            self.admin.as_ref().is_some_and(|(_, admin)| admin.is(&SecretHash::of(secret).bytes()));
        let is_foreign = self.oidc.is_some() && secret.starts_with("eyJ") && secret.matches('.').count() == 2;
        is_admin || is_foreign || token_id(secret).is_some()
    }

    /// Checks what the caller shows.
    async fn credential(&self, shown: Shown<'_>) -> Result<Credential, ApiError> {
        let refused = |why: &str| ApiError::new(ErrorCode::Unauthenticated, why);
        let presented = match shown {
            Shown::Token(token) => token,
            Shown::Certificate(peer) => return self.certificate(peer),
            Shown::Nothing(why) => return Err(refused(why)),
        };
        let hash = SecretHash::of(presented);
        if let Some((admin, secret)) = &self.admin
            && secret.is(&hash.bytes())
        {
            return Ok(Credential::new(admin.clone(), None));
        }
        if let Some(provider) = &self.oidc
            && token_id(presented).is_none()
        {
            let identity = provider.verify(presented).await.map_err(|error| match error {
                TokenError::NoKeys => ApiError::new(ErrorCode::AccessChanged, error.to_string()),
                error => refused(&error.to_string()),
            })?;
            let principal =
                Principal::oidc(&identity.subject).map_err(|error| refused(&error.to_string()))?;
            // No rule can name a group that is no valid role.
            let roles = identity.groups.iter().filter_map(|group| Principal::role(group).ok()).collect();
            let credential = Credential {
                roles,
                foreign_id: identity.id,
                ..Credential::new(principal, Some(at(identity.expires_at)))
            };
            if credential.has_expired(self) {
                return Err(refused("the token is not valid: it has expired"));
            }
            return Ok(credential);
        }
        let token = self.known_token(presented, hash).await.ok_or_else(|| {
            match self.with_image(AccessImage::restoring) {
                // Running clients wait for the end of the restore.
                Some(_) => ApiError::new(ErrorCode::AccessChanged, BEING_RESTORED),
                None if presented.starts_with("eyJ") => {
                    refused("the token is not valid: it comes from an identity provider, and the broker has no --oidc-issuer")
                }
                None => refused("the token is not valid: it is unknown, revoked or expired"),
            }
        })?;
        if token.is_expired(self.now()) {
            return Err(refused("the token is not valid: it has expired"));
        }
        let (principal, expires) = (token.principal.clone(), token.expires);
        Ok(Credential { token: Some(token), ..Credential::new(principal, expires) })
    }

    /// The credential of a client's certificate.
    fn certificate(&self, peer: &PeerName) -> Result<Credential, ApiError> {
        let unusable = |error| {
            ApiError::new(
                ErrorCode::Unauthenticated,
                format!("the name in the certificate cannot be used: {error}"),
            )
        };
        let principal = peer.principal.parse::<Principal>().map_err(unusable)?;
        let expires = peer.not_after.map(|not_after| at(not_after.as_secs()));
        let credential = Credential::new(principal, expires);
        if credential.has_expired(self) {
            // The server closes the connection, and the client may show a new certificate on its next one.
            let message = "the client's certificate has expired; connect again with a new one";
            return Err(ApiError::new(ErrorCode::AccessChanged, message));
        }
        Ok(credential)
    }

    /// The token of this cluster that a caller presents, if it exists. A wrong secret takes as long as an
    /// unknown token, so nobody learns which tokens exist.
    async fn known_token(&self, presented: &str, hash: SecretHash) -> Option<Arc<Token>> {
        let id = token_id(presented)?;
        let find = || {
            let token = self.with_image(|image| image.token(id).cloned())?;
            hash.is(&token.hash).then_some(token)
        };
        let mut versions = self.metadata.watch();
        if let Some(token) = find() {
            return Some(token);
        }
        let _permit = self.waiting.try_acquire().ok()?;
        let found = async {
            loop {
                versions.changed().await.ok()?;
                if let Some(token) = find() {
                    return Some(token);
                }
            }
        };
        timeout(NEW_TOKEN_WAIT, found).await.ok().flatten()
    }
}

/// The time that is this many seconds after the start of 1970.
fn at(seconds: u64) -> Timestamp {
    Timestamp(i64::try_from(seconds.saturating_mul(1_000)).unwrap_or(i64::MAX))
}
