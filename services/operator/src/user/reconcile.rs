//! Reconciles User resources: reads the state, calls [`decide`], applies the plan, and keeps a valid token in
//! the Secret.

use super::plan::{Plan, changes, decide};
use super::secret::TokenSecret;
use super::validate::{DesiredUser, other_owner, validate};
use crate::context::{Context, FIELD_MANAGER, ReconcileError, Reconciled, now};
use crate::crd::{
    ConditionStatus, NewCondition, USER_FINALIZER, User, UserStatus, keep_message, set_condition,
};
use crate::metrics::Outcome;
use crate::resource::{brokers_of, set_finalizer};
use crate::status::StatusReason;
use crate::thalweg::{CallError, ClusterApi, ClusterView, Connect, UserView};
use kube::api::{Patch, PatchParams};
use kube::runtime::controller::Action;
use kube::{Api, Resource, ResourceExt};
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;
use thalweg_types::access::{MAX_LABEL_LEN, Principal, token_id};

/// Brings a user to the requested state, or explains in the resource's status why that is not possible.
pub async fn reconcile<C: Connect>(
    user: Arc<User>,
    context: Arc<Context<C>>,
) -> Result<Action, ReconcileError> {
    context.run_reconciliation(user.as_ref(), reconcile_one(&user, &context)).await
}

/// Why a user is not in the requested state.
enum Stop {
    /// The request is not possible.
    Refused(StatusReason),
    /// The cluster did not answer. It is tried again.
    Unreachable(CallError),
    /// Kubernetes did not answer. It is tried again.
    Failed(ReconcileError),
}

impl From<StatusReason> for Stop {
    fn from(reason: StatusReason) -> Stop {
        Stop::Refused(reason)
    }
}

impl From<CallError> for Stop {
    fn from(error: CallError) -> Stop {
        match error.code {
            Some(code) if !error.retriable => Stop::Refused(StatusReason::from_code(code, &error.message)),
            _ => Stop::Unreachable(error),
        }
    }
}

impl From<ReconcileError> for Stop {
    fn from(error: ReconcileError) -> Stop {
        Stop::Failed(error)
    }
}

impl From<kube::Error> for Stop {
    fn from(error: kube::Error) -> Stop {
        Stop::Failed(error.into())
    }
}

async fn reconcile_one<C: Connect>(user: &User, context: &Context<C>) -> Result<Reconciled, ReconcileError> {
    let namespace = user.namespace().ok_or(ReconcileError::Missing("namespace"))?;
    let api: Api<User> = Api::namespaced(context.client.clone(), &namespace);
    // The watch may lag behind the last status that was written here. It tells what this user has been given.
    let present = api.get_opt(&user.name_any()).await?.filter(|now| now.uid() == user.uid());
    let Some(user) = &present else {
        return Ok(Reconciled { outcome: Outcome::Ready, requeue_after: None });
    };
    let mut status = user.status.clone().unwrap_or_default();
    if user.meta().deletion_timestamp.is_some() {
        if user.finalizers().iter().any(|finalizer| finalizer == USER_FINALIZER) {
            if let Err(stop) = delete(user, context, &namespace, &status).await {
                return blocked(user, &api, status, stop).await;
            }
            match set_finalizer(user, &api, USER_FINALIZER, false).await {
                Err(ReconcileError::Kube(error)) if crate::context::api_code(&error) == Some(404) => {}
                outcome => outcome?,
            }
        }
        return Ok(Reconciled { outcome: Outcome::Ready, requeue_after: None });
    }
    let (condition, reason, outcome, error) = match sync(user, context, &api, &namespace, &mut status).await {
        Ok(message) => (ConditionStatus::True, StatusReason::new("InSync", message), Outcome::Ready, None),
        Err(Stop::Refused(reason)) => (ConditionStatus::False, reason, Outcome::Refused, None),
        Err(Stop::Unreachable(error)) => {
            let reason = StatusReason::new("ClusterUnreachable", format!("{error}; it is tried again"));
            (ConditionStatus::Unknown, reason, Outcome::Failed, Some(error))
        }
        Err(Stop::Failed(error)) => return Err(error),
    };
    write_condition(user, &api, status, condition, reason, outcome).await?;
    match error {
        Some(error) => Err(error.into()),
        None => Ok(Reconciled { outcome, requeue_after: Some(context.pace.resync) }),
    }
}

/// Brings the user to the requested state. Returns the message of the status.
async fn sync<C: Connect>(
    user: &User,
    context: &Context<C>,
    api: &Api<User>,
    namespace: &str,
    status: &mut UserStatus,
) -> Result<String, Stop> {
    let wanted = validate(user)?;
    let bootstrap =
        brokers_of(&context.client, namespace, &user.spec.cluster_ref, &user.spec.bootstrap).await??;
    let secrets = Api::namespaced(context.client.clone(), namespace);
    let secret = TokenSecret::find(secrets, user, &wanted.secret).await??;
    set_finalizer(user, api, USER_FINALIZER, true).await?;
    let synced = sync_with_cluster(user, context, api, &bootstrap, &wanted, &secret, status).await;
    if let Err(Stop::Unreachable(_)) = synced {
        context.connect.forget(&bootstrap);
    }
    synced?;
    status.secret_name = Some(wanted.secret.clone());
    Ok(format!("{} is as asked for, and its token is in the Secret {}", wanted.principal, wanted.secret))
}

async fn sync_with_cluster<C: Connect>(
    user: &User,
    context: &Context<C>,
    api: &Api<User>,
    bootstrap: &[String],
    wanted: &DesiredUser,
    secret: &TokenSecret,
    status: &mut UserStatus,
) -> Result<(), Stop> {
    let link = context.link(bootstrap).await?;
    let view = link.cluster().await?;
    context.check_restored(&view)?;
    let found = link.user(&wanted.principal).await?;
    if is_restored(user, status, &view, &found) {
        status.cluster_id = Some(view.id.clone());
    }
    let cluster = view.id;
    if let Some(before) = status.cluster_id.as_ref().filter(|before| **before != cluster) {
        let why = format!(
            "this resource's user is in cluster {before}, and the reference leads to cluster {cluster}: restore the reference, or \
             make another resource"
        );
        return Err(StatusReason::new("OtherCluster", why).into());
    }
    if let Some(other) = other_owner(user, &cluster, &(context.users)()) {
        let other = format!("{}/{}", other.namespace().unwrap_or_default(), other.name_any());
        let why = format!("the User {other} has {} already: delete one of the two", wanted.principal);
        return Err(StatusReason::new("NameTaken", why).into());
    }
    let is_ours = status.principal.as_deref() == Some(wanted.principal.as_str());
    let plan = decide(wanted, &status.given, is_ours, &found)?;
    if !is_ours || status.given != plan.given_meanwhile {
        // First write down what is about to be given. If the operator dies halfway, its successor finds all
        // of it.
        status.principal = Some(wanted.principal.to_string());
        status.cluster_id = Some(cluster);
        status.given = plan.given_meanwhile.clone();
        write_status(user, api, status).await?;
    }
    apply(&link, &wanted.principal, &plan).await?;
    status.given = plan.given;
    sync_token(user, &link, wanted, &found, secret).await
}

/// Whether the cluster was restored from a backup of the one in which the resource has had its user.
fn is_restored(user: &User, status: &UserStatus, cluster: &ClusterView, found: &UserView) -> bool {
    let has_own_token = !own_tokens(user, found).is_empty();
    cluster.restored_from.is_some() && (has_own_token || status.cluster_id == cluster.restored_from)
}

async fn apply<T: ClusterApi>(link: &T, user: &Principal, plan: &Plan) -> Result<(), CallError> {
    if plan.is_empty() {
        return Ok(());
    }
    let Plan { add_rules, remove_rules, add_roles, remove_roles, quota, .. } = plan;
    if !add_rules.is_empty() || !remove_rules.is_empty() {
        link.change_rules(add_rules, remove_rules).await?;
    }
    if !add_roles.is_empty() || !remove_roles.is_empty() {
        link.change_roles(user, add_roles, remove_roles).await?;
    }
    if let Some(quota) = quota {
        link.set_quota(quota).await?;
    }
    if plan.removes_password {
        link.remove_password(user).await?;
    }
    tracing::info!(%user, added = add_rules.len(), removed = remove_rules.len(), "changed the rights of a user");
    Ok(())
}

/// How the labels of a resource's tokens begin.
fn label_start(user: &User) -> String {
    format!("kubernetes {}", user.uid().unwrap_or_default())
}

/// The tokens that the operator has created for a resource.
fn own_tokens(user: &User, found: &UserView) -> BTreeSet<String> {
    let start = label_start(user);
    let own = found.tokens.iter().filter(|token| token.label.starts_with(&start));
    own.map(|token| token.id.clone()).collect()
}

/// Makes sure that the Secret contains a valid token, and that the operator's other tokens for this resource
/// are gone. The token is also the password for SCRAM, so both are replaced together.
async fn sync_token<T: ClusterApi>(
    user: &User,
    link: &T,
    wanted: &DesiredUser,
    found: &UserView,
    secret: &TokenSecret,
) -> Result<(), Stop> {
    let (own, principal) = (own_tokens(user, found), &wanted.principal);
    let current = secret.token().filter(|token| token_id(token).is_some_and(|id| own.contains(id)));
    for id in own.iter().filter(|id| Some(id.as_str()) != current.and_then(token_id)) {
        link.delete_token(id).await?;
    }
    let token = if let Some(token) = current {
        token.to_owned()
    } else {
        let name = format!("{}/{}", user.namespace().unwrap_or_default(), user.name_any());
        let mut label = format!("{} {name}", label_start(user));
        label.truncate(MAX_LABEL_LEN);
        tracing::info!(user = %principal, "creating a new token");
        link.create_token(principal, &label).await?
    };
    if wanted.needs_password() && (current.is_none() || !found.has_scram) {
        link.set_password(principal, &token, found.has_password).await?;
    }
    Ok(secret.write(user, &token, wanted.sasl).await?)
}

/// Removes the tokens, password, rules, roles and quota that the operator has given to the user of a deleted resource.
async fn delete<C: Connect>(
    user: &User,
    context: &Context<C>,
    namespace: &str,
    status: &UserStatus,
) -> Result<(), Stop> {
    let Some(principal) = status.principal.as_ref().and_then(|name| name.parse::<Principal>().ok()) else {
        // The resource never had a user.
        return Ok(());
    };
    let bootstrap =
        brokers_of(&context.client, namespace, &user.spec.cluster_ref, &user.spec.bootstrap).await??;
    let removed = async {
        let link = context.link(&bootstrap).await?;
        let cluster = link.cluster().await?;
        let found = link.user(&principal).await?;
        if status.cluster_id.as_ref() != Some(&cluster.id) && !is_restored(user, status, &cluster, &found) {
            tracing::warn!(%principal, cluster = cluster.id, "the cluster of a deleted user is gone");
            return Ok(());
        }
        for id in own_tokens(user, &found) {
            link.delete_token(&id).await?;
        }
        let plan = changes(&DesiredUser::nothing(&principal), &status.given, &found)?;
        apply(&link, &principal, &plan).await?;
        tracing::info!(%principal, "deleted with its resource");
        Ok(())
    };
    let removed: Result<(), Stop> = removed.await;
    if let Err(Stop::Unreachable(_)) = removed {
        context.connect.forget(&bootstrap);
    }
    removed
}

/// Writes into the status why a deleted resource stays.
async fn blocked(
    user: &User,
    api: &Api<User>,
    status: UserStatus,
    stop: Stop,
) -> Result<Reconciled, ReconcileError> {
    let error = match stop {
        Stop::Failed(error) => return Err(error),
        Stop::Unreachable(error) => error,
        Stop::Refused(reason) => CallError { code: None, retriable: true, message: reason.message },
    };
    let message = format!(
        "the user's token is not deleted yet: {error}; to let it stay, remove the finalizer {USER_FINALIZER}"
    );
    let reason = StatusReason::new("DeletionBlocked", message);
    write_condition(user, api, status, ConditionStatus::False, reason, Outcome::Failed).await?;
    Err(error.into())
}

/// Sets the condition, and updates the resource's status if it has changed.
async fn write_condition(
    user: &User,
    api: &Api<User>,
    mut status: UserStatus,
    holds: ConditionStatus,
    reason: StatusReason,
    outcome: Outcome,
) -> Result<(), ReconcileError> {
    let StatusReason { reason, message } = reason;
    let mut condition = NewCondition { type_: "Ready", status: holds, reason, message };
    let generation = user.metadata.generation;
    status.observed_generation = generation;
    if outcome == Outcome::Failed {
        condition = keep_message(&status.conditions, condition, generation);
    }
    if outcome == Outcome::Refused {
        tracing::debug!(resource = user.name_any(), reason = condition.reason, "refused");
    }
    set_condition(&mut status.conditions, condition, generation, now());
    if user.status.as_ref() == Some(&status) { Ok(()) } else { write_status(user, api, &status).await }
}

async fn write_status(user: &User, api: &Api<User>, status: &UserStatus) -> Result<(), ReconcileError> {
    let patch = json!({
        "apiVersion": User::api_version(&()),
        "kind": User::kind(&()),
        "metadata": {"name": user.name_any()},
        "status": status,
    });
    let params = PatchParams::apply(FIELD_MANAGER).force();
    api.patch_status(&user.name_any(), &params, &Patch::Apply(patch)).await?;
    Ok(())
}
