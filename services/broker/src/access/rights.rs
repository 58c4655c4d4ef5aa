//! Enforces the authorizer's decisions for one call, and writes them to the audit log.

use super::audit::{Audit, Origin};
use super::authenticate::{AccessControl, Credential};
use super::change::Change;
use super::methods::Method;
use super::owners::is_owner;
use super::quota::{Throttle, Use};
use super::request_text::AnyRequest;
use super::used_rights::UsedRights;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use std::any::Any;
use std::fmt::{self, Write};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use thalweg_cluster_logs::caller::{Access, Permissions};
use thalweg_metadata::MetadataImage;
use thalweg_metadata::access::AccessImage;
use thalweg_proto::ApiError;
use thalweg_runtime::server::RequestConnection;
use thalweg_types::access::{
    Decision, MAX_RESOURCE_NAME_LEN, MAX_SUBJECT_LEN, Operation, Principal, Reader, Resource, ResourceType,
    TokenId, Verdict,
};
use thalweg_types::group::ids::MAX_KAFKA_ID_LEN;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::{ErrorCode, ProducerId};

/// A caller whose rights are checked.
pub struct Limited {
    control: Arc<AccessControl>,
    /// `None`: the caller has no valid one, and the broker only logs that.
    credential: Option<Credential>,
    /// The caller of that credential, as the authorizer needs it.
    caller: Option<Reader>,
    address: Option<IpAddr>,
    /// Names the method in the audit log.
    path: Box<str>,
    used: Mutex<UsedRights>,
    /// The last producer id that was found to be the caller's.
    own_producer_id: AtomicI64,
}

/// The methods of [`Access`] that only the broker needs: for credentials, quotas and the audit log.
pub trait ClientAccess {
    /// The same rights for a further call, which has its own lines in the audit log. `path` names its method.
    fn for_call(&self, path: fmt::Arguments<'_>) -> Access;

    /// How long the caller's credential is still valid; `None` if it does not expire.
    fn expires_in(&self) -> Option<Duration>;

    /// The caller's quota; `None` if the broker does not know the caller.
    fn throttle(&self) -> Option<Throttle>;

    /// Checks that the caller may manage access. Unlike other rights, this one is also enforced in the permissive
    /// mode, because what is made there stays valid.
    fn check_manager(&self) -> Result<(), ApiError>;

    /// Checks that the caller is a super user, also in the permissive mode. `what` follows the words "a super user may".
    fn check_super_user(&self, what: &str) -> Result<(), ApiError>;

    /// Refuses a call for another reason than a single missing right, and notes that in the audit log.
    fn deny(&self, message: String) -> ApiError;

    /// The caller with all its roles. `None` if it is unknown or a super user.
    fn limited_caller(&self) -> Option<Reader>;

    /// The roles that the caller's identity provider gives it.
    fn foreign_roles(&self) -> &[Principal];

    /// The id of the token that the caller uses, if it is one of this cluster.
    fn token_id(&self) -> Option<&TokenId>;

    /// Begins a call that changes the cluster. The audit log tells how it ends.
    fn begin_change(&self, method: &'static str, request: &dyn AnyRequest) -> Option<Change>;

    /// Counts a connection against the caller's quota.
    ///
    /// Errors: `THROTTLED`.
    fn admit_connection(&self, connection: &RequestConnection) -> Result<(), ApiError>;

    /// Counts a call against the caller's quota, and waits until it may begin.
    ///
    /// Errors: `THROTTLED`.
    fn begin_call(
        &self,
        method: Method,
        connection: Option<&RequestConnection>,
    ) -> impl Future<Output = Result<(), ApiError>> + Send;
}

/// The reason why the conversion of [`Permissions`] to [`Limited`] cannot fail.
const ONLY_LIMITED: &str = "a broker's callers get their permissions from its access control";

/// The caller, if its permissions are checked.
fn limited(access: &Access) -> Option<&Limited> {
    let Access::Limited(permissions) = access else { return None };
    let permissions: &dyn Any = &**permissions;
    Some(permissions.downcast_ref().expect(ONLY_LIMITED))
}

impl ClientAccess for Access {
    fn for_call(&self, path: fmt::Arguments<'_>) -> Access {
        let Some(of) = limited(self) else { return Access::Unlimited };
        let (control, credential) = (Arc::clone(&of.control), of.credential.clone());
        Access::Limited(Arc::new(Limited::new(control, credential, of.address, &path.to_string())))
    }

    fn expires_in(&self) -> Option<Duration> {
        let limited = limited(self)?;
        let left = limited.credential.as_ref()?.expires?.millis_since(limited.control.now());
        Some(Duration::from_millis(left.max(1).cast_unsigned()))
    }

    fn throttle(&self) -> Option<Throttle> {
        limited(self)?.throttle()
    }

    fn check_manager(&self) -> Result<(), ApiError> {
        match limited(self) {
            None => Ok(()),
            Some(limited) => limited.check_and_audit(Operation::Alter, Resource::CLUSTER, true),
        }
    }

    fn check_super_user(&self, what: &str) -> Result<(), ApiError> {
        match self.limited_caller() {
            None => self.check_manager(),
            Some(_) => Err(self.deny(format!("only a super user may {what}"))),
        }
    }

    fn deny(&self, message: String) -> ApiError {
        self.audit_refusal(Operation::Alter, Resource::CLUSTER, &message);
        ApiError::new(ErrorCode::PermissionDenied, message)
    }

    fn limited_caller(&self) -> Option<Reader> {
        limited(self)?.caller.clone().filter(|caller| !caller.is_super_user)
    }

    fn foreign_roles(&self) -> &[Principal] {
        match limited(self) {
            Some(limited) => limited.credential.as_ref().map_or(&[], |shown| &shown.roles),
            None => &[],
        }
    }

    fn token_id(&self) -> Option<&TokenId> {
        match limited(self) {
            None => None,
            Some(limited) => limited.credential.as_ref()?.token.as_ref().map(|token| &token.id),
        }
    }

    fn begin_change(&self, method: &'static str, request: &dyn AnyRequest) -> Option<Change> {
        let Access::Limited(permissions) = self else { return None };
        let permissions: Arc<dyn Any + Send + Sync> = permissions.clone();
        let caller = permissions.downcast().expect(ONLY_LIMITED);
        Some(Change::new(caller, method, request))
    }

    fn admit_connection(&self, connection: &RequestConnection) -> Result<(), ApiError> {
        let Some(limited) = limited(self) else { return Ok(()) };
        let admitted = limited.throttle().map_or(Ok(()), |throttle| throttle.admit(connection));
        admitted.inspect_err(|error| limited.audit().throttled(limited.origin(), error))
    }

    async fn begin_call(
        &self,
        method: Method,
        connection: Option<&RequestConnection>,
    ) -> Result<(), ApiError> {
        let Some(limited) = limited(self) else { return Ok(()) };
        if let Some(throttle) = limited.throttle() {
            let begun = throttle.begin_call(method, connection).await;
            begun.inspect_err(|error| limited.audit().throttled(limited.origin(), error))?;
        }
        if method.is_stream() {
            // The rights that the stream uses get lines of their own in the audit log.
            let rule = if limited.is_super_user() { SUPER_USER } else { "every caller may open a stream" };
            limited.control.audit().opened(limited.origin(), rule);
        }
        Ok(())
    }
}

impl Permissions for Limited {
    fn check(&self, operation: Operation, resource: Resource<'_>) -> Result<(), ApiError> {
        self.check_and_audit(operation, resource, self.control.refuses())
    }

    fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        !self.control.refuses()
            || self.control.with_metadata(|image| self.refusal(image, operation, resource)).is_none()
    }

    fn verdict(&self, operation: Operation, resource: Resource<'_>) -> Verdict {
        self.control.with_metadata(|image| self.decide(image, operation, resource).verdict())
    }

    fn audit_refusal(&self, operation: Operation, resource: Resource<'_>, why: &str) {
        self.audit().denied(self.origin(), operation, resource, || why.to_owned());
    }

    fn check_producer(&self, id: ProducerId, topic: &str) -> Result<(), ApiError> {
        if self.owns(id) {
            return Ok(());
        }
        let why = || format!("the producer id {id} belongs to another principal or to a transactional id");
        self.control.audit().denied(self.origin(), Operation::Write, Resource::topic(topic), why);
        // With this code, a producer that has become another principal gets a new id.
        let error = ApiError::new(
            ErrorCode::UnknownProducerId,
            format!("{}; get a new one with InitProducer", why()),
        );
        if self.control.refuses() { Err(error) } else { Ok(()) }
    }

    fn may_use(&self, id: ProducerId) -> bool {
        !self.control.refuses() || self.owns(id)
    }

    fn principal(&self) -> Option<&Principal> {
        self.credential.as_ref().map(|credential| &credential.principal)
    }

    fn reader(&self) -> Option<Reader> {
        if !self.control.refuses() {
            return None;
        }
        // A group stores the roles with each member, and a person can have hundreds. The broker checks each delivery
        // with all of them.
        let mut reader = self.caller.clone()?;
        self.control
            .with_image(|image| reader.roles.retain(|role| image.rules().concern_topics(role.as_str())));
        Some(reader)
    }

    fn owner(&self) -> Option<Reader> {
        self.caller.clone()
    }

    fn lost(&self) -> BoxFuture<'_, ApiError> {
        Box::pin(self.wait_until_lost())
    }

    fn read_quota(&self) -> Option<u64> {
        self.throttle()?.limit(Use::BytesOut)
    }

    fn charge_read_quota(&self, bytes: usize) {
        if let Some(throttle) = self.throttle() {
            throttle.charge(Use::BytesOut, bytes);
        }
    }

    fn charge_write_quota(&self, bytes: usize) {
        if let Some(throttle) = self.throttle() {
            throttle.charge(Use::BytesIn, bytes);
        }
    }

    fn is_over_read_quota(&self) -> bool {
        self.throttle().is_some_and(|throttle| throttle.is_used_up(Use::BytesOut))
    }
}

/// What the audit log names in place of a rule if the caller needs none.
const SUPER_USER: &str = "super user";

/// How many rights of a call the audit log names.
const MAX_EXPLAINED: usize = 100;

/// Longer sleeps are split, because the wall clock can jump.
const MAX_SLEEP_MILLIS: u64 = 60_000;

async fn sleep_for(millis: Option<u64>) {
    match millis {
        Some(millis) => tokio::time::sleep(Duration::from_millis(millis.min(MAX_SLEEP_MILLIS))).await,
        None => std::future::pending().await,
    }
}

impl Limited {
    pub(super) fn new(
        control: Arc<AccessControl>,
        credential: Option<Credential>,
        address: Option<IpAddr>,
        path: &str,
    ) -> Limited {
        let used = UsedRights::new(control.with_metadata(|image| image.authorizer().revision()));
        let caller = credential.as_ref().map(|shown| Reader {
            principal: shown.principal.clone(),
            roles: shown.roles.clone(),
            is_super_user: control.is_super_user(&shown.principal),
        });
        Limited {
            control,
            credential,
            caller,
            address,
            path: path.into(),
            used: Mutex::new(used),
            own_producer_id: AtomicI64::new(-1),
        }
    }

    fn throttle(&self) -> Option<Throttle> {
        self.principal().map(|principal| Throttle::new(&self.control, principal))
    }

    async fn wait_until_lost(&self) -> ApiError {
        let mut changes = self.control.watch();
        loop {
            // Mark the version as seen before the check, so that no later change is missed.
            changes.mark_unchanged();
            if let Some(error) = self.recheck() {
                return error;
            }
            let expires = self.credential.as_ref().and_then(|credential| credential.expires);
            // If nothing is refused, nothing happens when the credential ends.
            let expires = if self.control.refuses() { expires } else { None };
            let left = expires.map(|expires| expires.millis_since(self.control.now()).max(1).cast_unsigned());
            tokio::select! {
                changed = changes.changed() => if changed.is_err() { return std::future::pending().await },
                () = sleep_for(left) => {}
            }
        }
    }

    fn is_super_user(&self) -> bool {
        self.caller.as_ref().is_some_and(|caller| caller.is_super_user)
    }

    pub(super) fn audit(&self) -> &Audit {
        self.control.audit()
    }

    pub(super) fn origin(&self) -> Origin<'_> {
        let token = self.credential.as_ref().map_or("", Credential::id);
        Origin { principal: self.principal(), token, address: self.address, path: &self.path }
    }

    /// Whether the producer id is the caller's, or has no owner.
    fn owns(&self, id: ProducerId) -> bool {
        if !id.has_owner() || self.is_super_user() || self.own_producer_id.load(Ordering::Relaxed) == id.get()
        {
            return true;
        }
        let Some(key) = self.control.owners_key() else { return true };
        let is_own = self.principal().is_some_and(|caller| is_owner(&key, caller, id));
        if is_own {
            self.own_producer_id.store(id.get(), Ordering::Relaxed);
        }
        is_own
    }

    fn used(&self) -> parking_lot::MutexGuard<'_, UsedRights> {
        // A panic leaves at worst a right that is checked once more.
        self.used.lock()
    }

    /// The rights that the call has used, with the rules that gave them.
    pub(super) fn explain_used(&self) -> String {
        let used = self.used();
        let mut text = String::new();
        self.control.with_metadata(|image| {
            for (operation, resource) in used.iter().take(MAX_EXPLAINED) {
                let separator = if text.is_empty() { "" } else { ", " };
                let rule = self.reason(image, operation, resource);
                let _ = write!(text, "{separator}{operation} on {resource} ({rule})");
            }
        });
        if used.count() > MAX_EXPLAINED {
            let _ = write!(text, " and {} more", used.count() - MAX_EXPLAINED);
        }
        text
    }

    /// Why this is allowed or denied, for the audit log.
    fn reason(&self, image: &MetadataImage, operation: Operation, resource: Resource<'_>) -> String {
        match self.caller {
            None => "the caller has no credential".to_owned(),
            Some(_) => self.decide(image, operation, resource).to_string(),
        }
    }

    fn check_and_audit(
        &self,
        operation: Operation,
        resource: Resource<'_>,
        refuses: bool,
    ) -> Result<(), ApiError> {
        // Locked before the rules are read: otherwise `recheck` could see newer rules in between, and a right
        // of the older ones would count as checked with them.
        let mut used = self.used();
        self.control.with_metadata(|image| {
            let is_cached =
                used.contains(operation, resource) && used.revision == image.authorizer().revision();
            // A credential expires without a change of the revision.
            if is_cached && !self.has_expired() {
                return Ok(());
            }
            let refusal = self.refusal(image, operation, resource);
            let is_first_use = refusal.is_none() && used.insert(operation, resource);
            drop(used);
            let Some(error) = refusal else {
                // Calls that change the cluster have a line of their own.
                if is_first_use && matches!(operation, Operation::Read | Operation::Write) {
                    self.audit().allowed(self.origin(), operation, resource, || {
                        self.reason(image, operation, resource)
                    });
                }
                return Ok(());
            };
            self.log_refusal(image, operation, resource, &error);
            if refuses { Err(error) } else { Ok(()) }
        })
    }

    fn log_refusal(
        &self,
        image: &MetadataImage,
        operation: Operation,
        resource: Resource<'_>,
        error: &ApiError,
    ) {
        let reason = || self.reason(image, operation, resource);
        match error.code {
            ErrorCode::PermissionDenied => self.audit().denied(self.origin(), operation, resource, reason),
            ErrorCode::AccessChanged => self.audit().refused_credential(self.address, error),
            _ => {}
        }
    }

    fn decide(&self, image: &MetadataImage, operation: Operation, resource: Resource<'_>) -> Decision {
        match &self.caller {
            None => Decision::Denied(None),
            Some(_) if planted(Bug::TokenIsEnough) => Decision::SuperUser,
            Some(caller) => image.authorizer().decide(caller, operation, resource),
        }
    }

    /// Why the caller may not do this; `None` if it may.
    fn refusal(
        &self,
        image: &MetadataImage,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Option<ApiError> {
        // The length comes first, so that such a name is never kept, logged or repeated.
        if let Some(error) = too_long(resource).or_else(|| self.invalid_credential(image.access())) {
            return Some(error);
        }
        let decision = self.decide(image, operation, resource);
        if decision.is_allowed() {
            return None;
        }
        let who = self.principal().map_or("a caller without a credential", Principal::as_str);
        let mut message = format!("{who} has no right to {operation} on {resource}");
        if matches!(decision, Decision::InternalTopic(_)) {
            let _ = write!(message, ": {decision}");
        }
        Some(ApiError::new(ErrorCode::PermissionDenied, message))
    }

    fn has_expired(&self) -> bool {
        self.credential.as_ref().is_some_and(|credential| credential.has_expired(&self.control))
    }

    /// The error if the credential has ended since the call began. The client may have a new credential
    /// already, so it can retry. If it has none, its next call is refused.
    fn invalid_credential(&self, image: &AccessImage) -> Option<ApiError> {
        let Credential { token, user, principal, .. } = self.credential.as_ref()?;
        let is_known = token
            .as_ref()
            .is_none_or(|token| image.token(token.id.as_str()).is_some_and(|now| now.hash == token.hash))
            && user.as_ref().is_none_or(|user| image.user(principal.as_str()) == Some(user));
        let message = "the caller's token or certificate has been revoked or has expired; call again";
        (!is_known || self.has_expired()).then(|| ApiError::new(ErrorCode::AccessChanged, message))
    }

    /// Why the call must end; `None` if it may go on.
    fn recheck(&self) -> Option<ApiError> {
        if !self.control.refuses() {
            return None;
        }
        let mut used = self.used();
        self.control.with_metadata(|image| {
            if let Some(error) = self.invalid_credential(image.access()) {
                self.audit().refused_credential(self.address, &error);
                return Some(error);
            }
            let revision = image.authorizer().revision();
            if used.revision == revision || self.is_super_user() {
                return None;
            }
            let lost = used.iter().find_map(|(operation, resource)| {
                let refusal = self.refusal(image, operation, resource);
                refusal.inspect(|error| self.log_refusal(image, operation, resource, error))
            });
            let changed = || {
                let message = "the caller's rights have changed; open the stream again";
                ApiError::new(ErrorCode::AccessChanged, message)
            };
            match lost {
                // With a new stream, the client learns which right is missing, and keeps the others.
                Some(_) if used.count() > 1 => Some(changed()),
                Some(error) => Some(error),
                None if used.is_full() => Some(changed()),
                None => {
                    used.revision = revision;
                    None
                }
            }
        })
    }
}

/// The error if no resource can have so long a name. It does not repeat the name.
fn too_long(resource: Resource<'_>) -> Option<ApiError> {
    let (field, max) = match resource.kind {
        ResourceType::Topic | ResourceType::Cluster => ("topic", MAX_RESOURCE_NAME_LEN),
        ResourceType::Subject => ("subject", MAX_SUBJECT_LEN),
        ResourceType::Group => ("group_id", MAX_KAFKA_ID_LEN),
        ResourceType::TransactionalId => ("transactional_id", MAX_KAFKA_ID_LEN),
    };
    (resource.name.len() > max).then(|| ApiError::invalid(field, format!("a name has at most {max} bytes")))
}

impl fmt::Debug for Limited {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Limited").field("principal", &self.principal()).finish_non_exhaustive()
    }
}
