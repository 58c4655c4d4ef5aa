//! Validates User resources.

use crate::crd::{Permission, SaslMechanism, User, UserQuota};
use crate::status::StatusReason;
use kube::ResourceExt;
use std::collections::BTreeSet;
use std::sync::Arc;
use thalweg_types::access::{AccessRule, MIN_BYTE_RATE, Operation, Principal, Quota, ResourcePattern};

/// The most rules of one user: the status lists them.
const MAX_RULES: usize = 500;

/// The requested user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DesiredUser {
    /// The user.
    pub principal: Principal,
    /// The name of the Secret for the token.
    pub secret: String,
    /// The access rules.
    pub rules: BTreeSet<AccessRule>,
    /// The roles, as `role:NAME`.
    pub roles: BTreeSet<Principal>,
    /// The quota, if any.
    pub quota: Option<Quota>,
    /// How Kafka's clients log in, if they do.
    pub sasl: Option<SaslMechanism>,
}

impl DesiredUser {
    /// Whether the user needs a password with keys for SCRAM. PLAIN works with the token alone.
    pub(super) fn needs_password(&self) -> bool {
        self.sasl.is_some_and(|mechanism| mechanism != SaslMechanism::Plain)
    }

    /// A user without any rights.
    pub(super) fn nothing(principal: &Principal) -> DesiredUser {
        DesiredUser {
            principal: principal.clone(),
            secret: String::new(),
            rules: BTreeSet::new(),
            roles: BTreeSet::new(),
            quota: None,
            sasl: None,
        }
    }
}

/// The name of the resource's user.
pub(super) fn user_name(user: &User) -> String {
    user.spec.user_name.clone().unwrap_or_else(|| user.name_any())
}

/// Validates a resource. The API server has already checked most of this, unless its schema is older or was
/// changed.
pub fn validate(user: &User) -> Result<DesiredUser, StatusReason> {
    let spec = &user.spec;
    let name = user_name(user);
    let principal = Principal::user(&name).ok().filter(Principal::is_user).ok_or_else(|| {
        StatusReason::new(
            "InvalidUserName",
            format!("{name:?} cannot be a user: choose another spec.userName"),
        )
    })?;
    if spec.cluster_ref.is_some() == spec.bootstrap.is_some() {
        let why = "name the cluster once: with spec.clusterRef or with spec.bootstrap";
        return Err(StatusReason::new("InvalidReference", why));
    }
    let rules = rules(&principal, &spec.permissions)?;
    if rules.len() > MAX_RULES {
        let why = format!("spec.permissions are {} rules, and at most {MAX_RULES} are possible", rules.len());
        return Err(StatusReason::new("InvalidPermissions", why));
    }
    let role = |name: &String| {
        Principal::role(name)
            .map_err(|_| StatusReason::new("InvalidRoles", format!("spec.roles: {name:?} cannot be a role")))
    };
    let roles = spec.roles.iter().map(role).collect::<Result<_, _>>()?;
    let quota = spec.quota.as_ref().map(|wanted| quota(&principal, wanted)).transpose()?;
    let quota = quota.filter(|quota| !quota.is_unlimited());
    let secret = spec.secret_name.clone().unwrap_or_else(|| format!("{}-token", user.name_any()));
    Ok(DesiredUser { principal, secret, rules, roles, quota, sasl: spec.sasl_mechanism })
}

/// The access rules of permissions: one for each operation and resource.
pub(super) fn rules(
    principal: &Principal,
    permissions: &[Permission],
) -> Result<BTreeSet<AccessRule>, StatusReason> {
    let invalid = |text: &str, why: &dyn std::fmt::Display| {
        StatusReason::new("InvalidPermissions", format!("spec.permissions: {text:?}: {why}"))
    };
    let mut rules = BTreeSet::new();
    for Permission { operations, resources, deny } in permissions {
        for resource in resources {
            let pattern: ResourcePattern = resource.parse().map_err(|error| invalid(resource, &error))?;
            for operation in operations {
                let parsed: Operation = operation.parse().map_err(|error| invalid(operation, &error))?;
                let rule = pattern.rule(principal, parsed, *deny);
                if let Some(mistake) = rule.mistake() {
                    return Err(invalid(resource, &mistake));
                }
                rules.insert(rule);
            }
        }
    }
    Ok(rules)
}

fn quota(principal: &Principal, wanted: &UserQuota) -> Result<Quota, StatusReason> {
    let limit = |field: &str, value: Option<i64>, least: u64| match value.map(u64::try_from) {
        None => Ok(0),
        Some(Ok(value)) if value >= least => Ok(value),
        Some(_) => {
            Err(StatusReason::new("InvalidQuota", format!("spec.quota.{field}: choose at least {least}")))
        }
    };
    Ok(Quota {
        principal: principal.clone(),
        bytes_in: limit("bytesInPerSecond", wanted.bytes_in_per_second, MIN_BYTE_RATE)?,
        bytes_out: limit("bytesOutPerSecond", wanted.bytes_out_per_second, MIN_BYTE_RATE)?,
        calls: limit("callsPerSecond", wanted.calls_per_second, 1)?,
        connections: limit("connections", wanted.connections, 1)?,
    })
}

/// Another resource that has the same user, or that is older and wants it. If both were created in the same
/// second, the first by namespace and name has the user.
pub(super) fn other_owner<'a>(user: &User, cluster: &str, all: &'a [Arc<User>]) -> Option<&'a User> {
    let name = user_name(user);
    let order =
        |user: &User| (user.creation_timestamp().map(|time| time.0), user.namespace(), user.name_any());
    let same_cluster =
        |other: &User| match other.status.as_ref().and_then(|status| status.cluster_id.as_deref()) {
            Some(id) => id == cluster,
            None if user.spec.cluster_ref.is_some() => {
                user.namespace() == other.namespace() && user.spec.cluster_ref == other.spec.cluster_ref
            }
            None => user.spec.bootstrap == other.spec.bootstrap,
        };
    let has_it = |other: &User| other.status.as_ref().is_some_and(|status| status.principal.is_some());
    let others = all.iter().map(Arc::as_ref).filter(|other| other.uid() != user.uid());
    let mut same = others.filter(|other| user_name(other) == name && same_cluster(other));
    same.find(|other| has_it(other) || !has_it(user) && order(other) < order(user))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crd::{NamedRef, UserSpec, UserStatus};
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use k8s_openapi::jiff::Timestamp;

    fn user(name: &str, created: i64) -> User {
        let mut user = User::new(
            name,
            UserSpec {
                cluster_ref: Some(NamedRef { name: "demo".to_owned() }),
                bootstrap: None,
                user_name: None,
                secret_name: None,
                permissions: Vec::new(),
                roles: Vec::new(),
                quota: None,
                sasl_mechanism: None,
            },
        );
        user.metadata.namespace = Some("apps".to_owned());
        user.metadata.uid = Some(format!("uid-{name}"));
        user.metadata.creation_timestamp = Some(Time(Timestamp::from_second(created).unwrap()));
        user
    }

    fn permission(operations: &[&str], resources: &[&str]) -> Permission {
        let owned = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect();
        Permission { operations: owned(operations), resources: owned(resources), deny: false }
    }

    #[test]
    fn permissions_are_written_as_on_the_command_line() {
        let mut user = user("billing", 1);
        user.spec.permissions = vec![permission(&["read", "write"], &["invoices", "group:billing*"])];
        let wanted = validate(&user).unwrap();
        assert_eq!((wanted.principal.as_str(), wanted.secret.as_str()), ("user:billing", "billing-token"));
        let rules: Vec<String> = wanted.rules.iter().map(ToString::to_string).collect();
        assert_eq!(rules.len(), 4);
        assert!(
            rules.contains(&r#"allow user:billing read on groups that begin with "billing""#.to_owned()),
            "{rules:?}"
        );
    }

    #[test]
    fn invalid_resources_are_refused_with_a_reason() {
        let refused = |change: &dyn Fn(&mut UserSpec)| {
            let mut user = user("billing", 1);
            change(&mut user.spec);
            validate(&user).unwrap_err().reason
        };
        for name in ["", "a b", "*"] {
            assert_eq!(refused(&|spec| spec.user_name = Some(name.to_owned())), "InvalidUserName");
        }
        assert_eq!(refused(&|spec| spec.cluster_ref = None), "InvalidReference");
        for (operation, resource) in [("reads", "t"), ("read", "user:x"), ("read", "")] {
            let wrong = permission(&[operation], &[resource]);
            assert_eq!(refused(&|spec| spec.permissions = vec![wrong.clone()]), "InvalidPermissions");
        }
        let many: Vec<String> = (0..=MAX_RULES).map(|n| n.to_string()).collect();
        let many = Permission { operations: vec!["read".to_owned()], resources: many, deny: false };
        assert_eq!(refused(&|spec| spec.permissions = vec![many.clone()]), "InvalidPermissions");
        assert_eq!(refused(&|spec| spec.roles = vec!["a\nb".to_owned()]), "InvalidRoles");
        let low = UserQuota { bytes_in_per_second: Some(1), ..UserQuota::default() };
        assert_eq!(refused(&|spec| spec.quota = Some(low)), "InvalidQuota");
    }

    #[test]
    fn a_user_belongs_to_one_resource() {
        let (old, mut young) = (user("old", 100), user("young", 200));
        let named = |mut user: User| {
            user.spec.user_name = Some("billing".to_owned());
            user
        };
        let old = named(old);
        young = named(young);
        let all = vec![Arc::new(old.clone()), Arc::new(young.clone())];
        assert_eq!(other_owner(&young, "c", &all).unwrap().name_any(), "old");
        assert!(other_owner(&old, "c", &all).is_none());
        // The younger one had the user first.
        young.status = Some(UserStatus {
            principal: Some("user:billing".to_owned()),
            cluster_id: Some("c".to_owned()),
            ..UserStatus::default()
        });
        let all = vec![Arc::new(old.clone()), Arc::new(young.clone())];
        assert!(other_owner(&young, "c", &all).is_none());
        assert_eq!(other_owner(&old, "c", &all).unwrap().name_any(), "young");
        assert!(other_owner(&old, "other", &all).is_none(), "the user of another cluster is another user");
    }
}
