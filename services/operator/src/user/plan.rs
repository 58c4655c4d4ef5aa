//! Decides what to change, from the requested user, what the operator has given it, and what the cluster
//! knows. Pure functions.

use super::validate::{DesiredUser, rules};
use crate::crd::{Given, Permission};
use crate::status::StatusReason;
use crate::thalweg::UserView;
use std::collections::BTreeSet;
use thalweg_types::access::{AccessRule, PatternType, Principal, Quota, ResourceType};

/// What to change.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Plan {
    /// Rules to add.
    pub add_rules: Vec<AccessRule>,
    /// Rules to remove.
    pub remove_rules: Vec<AccessRule>,
    /// Roles to give.
    pub add_roles: Vec<Principal>,
    /// Roles to take away.
    pub remove_roles: Vec<Principal>,
    /// The quota to set. One without limits removes the quota.
    pub quota: Option<Quota>,
    /// Whether to remove the password.
    pub removes_password: bool,
    /// What the operator will have given to the user after the change.
    pub given: Given,
    /// What it may have given to the user if the change stops halfway. The status must contain this before
    /// the change, so that nothing stays behind.
    pub given_meanwhile: Given,
}

impl Plan {
    /// Whether nothing changes in the cluster.
    pub fn is_empty(&self) -> bool {
        let Plan { add_rules, remove_rules, add_roles, remove_roles, quota, removes_password, .. } = self;
        add_rules.is_empty()
            && remove_rules.is_empty()
            && add_roles.is_empty()
            && remove_roles.is_empty()
            && quota.is_none()
            && !removes_password
    }
}

/// Decides what to change. `is_ours`: this resource already has the user.
///
/// A user that somebody else has made is never taken over: a token for it would give away its rights. What
/// others add to the user of this resource later stays.
pub fn decide(
    wanted: &DesiredUser,
    given: &Given,
    is_ours: bool,
    found: &UserView,
) -> Result<Plan, StatusReason> {
    let who = &wanted.principal;
    if found.is_super_user {
        let why =
            format!("{who} may do everything by the settings of the brokers: choose another spec.userName");
        return Err(StatusReason::new("SuperUser", why));
    }
    if !is_ours && found.exists() {
        let why = format!(
            "{who} exists already, with a token, a password, rules, roles or a quota: choose another spec.userName, or remove them"
        );
        return Err(StatusReason::new("UserExists", why));
    }
    changes(wanted, given, found)
}

/// The changes between what the cluster knows and the requested user.
pub(super) fn changes(wanted: &DesiredUser, given: &Given, found: &UserView) -> Result<Plan, StatusReason> {
    let who = &wanted.principal;
    // One at a time, so that a permission that is no longer valid does not keep the others from being revoked.
    let given_rules: BTreeSet<AccessRule> =
        given.permissions.chunks(1).flat_map(|one| rules(who, one).unwrap_or_default()).collect();
    let given_roles: BTreeSet<Principal> =
        given.roles.iter().filter_map(|name| Principal::role(name).ok()).collect();
    let no_quota = Quota::unlimited(who.clone());
    let quota = match (&wanted.quota, &found.quota) {
        (Some(wanted), Some(found)) if wanted == found => None,
        (Some(_), Some(_)) if !given.quota => {
            let why = format!("{who} has another quota from somebody else: remove it, or spec.quota");
            return Err(StatusReason::new("QuotaExists", why));
        }
        (Some(wanted), _) => Some(wanted.clone()),
        (None, Some(_)) if given.quota => Some(no_quota),
        (None, _) => None,
    };
    if wanted.needs_password() && found.has_password && !given.password {
        let why = format!("{who} has a password from somebody else: remove it, or spec.saslMechanism");
        return Err(StatusReason::new("PasswordExists", why));
    }
    // What somebody else has given to the user is not ours, even if this resource asks for it too.
    let is_given = |is_there: bool, was_given: bool| was_given || !is_there;
    let our_rules: BTreeSet<AccessRule> = wanted
        .rules
        .iter()
        .filter(|rule| is_given(found.rules.contains(rule), given_rules.contains(rule)))
        .cloned()
        .collect();
    let our_roles: BTreeSet<Principal> = wanted
        .roles
        .iter()
        .filter(|role| is_given(found.roles.contains(*role), given_roles.contains(*role)))
        .cloned()
        .collect();
    let our_quota = wanted.quota.is_some() && is_given(found.quota.is_some(), given.quota);
    let lost = |rule: &&AccessRule| !wanted.rules.contains(rule) && found.rules.contains(rule);
    let lost_role = |role: &&Principal| !wanted.roles.contains(*role) && found.roles.contains(*role);
    Ok(Plan {
        add_rules: wanted.rules.difference(&found.rules).cloned().collect(),
        remove_rules: given_rules.iter().filter(lost).cloned().collect(),
        add_roles: wanted.roles.difference(&found.roles).cloned().collect(),
        remove_roles: given_roles.iter().filter(lost_role).cloned().collect(),
        quota,
        removes_password: given.password && found.has_password && !wanted.needs_password(),
        given: to_status(&our_rules, &our_roles, our_quota, wanted.needs_password()),
        given_meanwhile: to_status(
            &our_rules.union(&given_rules).cloned().collect(),
            &our_roles.union(&given_roles).cloned().collect(),
            our_quota || given.quota,
            wanted.needs_password() || given.password,
        ),
    })
}

fn to_status(
    rules: &BTreeSet<AccessRule>,
    roles: &BTreeSet<Principal>,
    quota: bool,
    password: bool,
) -> Given {
    Given {
        permissions: rules.iter().map(permission).collect(),
        roles: roles.iter().filter_map(|role| role.role_name().map(str::to_owned)).collect(),
        quota,
        password,
    }
}

/// A rule as a permission.
fn permission(rule: &AccessRule) -> Permission {
    let kind = match rule.resource_type {
        ResourceType::Topic => "topic:",
        ResourceType::Group => "group:",
        ResourceType::TransactionalId => "transactional-id:",
        ResourceType::Subject => "subject:",
        ResourceType::Cluster => "cluster",
    };
    let end = if rule.pattern_type == PatternType::Prefixed { "*" } else { "" };
    Permission {
        operations: vec![rule.operation.to_string()],
        resources: vec![format!("{kind}{}{end}", rule.name)],
        deny: rule.deny,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_types::access::ResourcePattern;

    fn rule(operation: &str, resource: &str) -> AccessRule {
        let pattern: ResourcePattern = resource.parse().unwrap();
        pattern.rule(&"user:a".parse().unwrap(), operation.parse().unwrap(), false)
    }

    fn wanted(resources: &[&str]) -> DesiredUser {
        DesiredUser {
            principal: "user:a".parse().unwrap(),
            secret: "a-token".to_owned(),
            rules: resources.iter().map(|resource| rule("read", resource)).collect(),
            roles: BTreeSet::new(),
            quota: None,
            sasl: None,
        }
    }

    fn quota(calls: u64) -> Quota {
        Quota { calls, ..Quota::unlimited("user:a".parse().unwrap()) }
    }

    fn found(resources: &[&str]) -> UserView {
        UserView { rules: wanted(resources).rules, ..UserView::default() }
    }

    fn reason(plan: Result<Plan, StatusReason>) -> String {
        plan.unwrap_err().reason
    }

    #[test]
    fn only_what_was_given_is_taken_away() {
        let all = ["a", "b*", "*", "group:c", "transactional-id:d*", "subject:e", "cluster"];
        let plan = decide(&wanted(&all), &Given::default(), false, &UserView::default()).unwrap();
        assert_eq!((plan.add_rules.len(), plan.remove_rules.len()), (7, 0));
        let given = plan.given;
        let same = decide(&wanted(&all), &given, true, &found(&all)).unwrap();
        assert!(same.is_empty() && same.given == given, "what is in the status can be read back: {same:?}");

        // Somebody else has added "other", and "e", which the resource asks for later.
        let there = [&all[..], &["other", "e"]].concat();
        let plan = decide(&wanted(&["a", "e"]), &given, true, &found(&there)).unwrap();
        assert_eq!(plan.add_rules, []);
        assert_eq!(plan.remove_rules.len(), 6);
        assert!(!plan.remove_rules.contains(&rule("read", "other")));
        assert_eq!(plan.given.permissions.len(), 1, "only a");
        assert_eq!(plan.given_meanwhile, given, "until the rules are removed");
        let plan = decide(&wanted(&[]), &plan.given, true, &found(&["a", "e", "other"])).unwrap();
        assert_eq!(plan.remove_rules, [rule("read", "a")]);
    }

    #[test]
    fn users_of_others_and_super_users_are_refused() {
        let refused = |found: UserView| reason(decide(&wanted(&["a"]), &Given::default(), false, &found));
        assert_eq!(refused(found(&["a"])), "UserExists");
        assert_eq!(refused(UserView { has_password: true, ..UserView::default() }), "UserExists");
        assert_eq!(refused(UserView { quota: Some(quota(5)), ..UserView::default() }), "UserExists");
        let super_user = UserView { is_super_user: true, ..UserView::default() };
        assert_eq!(reason(decide(&wanted(&[]), &Given::default(), true, &super_user)), "SuperUser");
    }

    #[test]
    fn roles_and_quotas_follow_the_resource() {
        let ops = Principal::role("ops").unwrap();
        let full = DesiredUser { roles: [ops.clone()].into(), quota: Some(quota(5)), ..wanted(&[]) };
        let plan = decide(&full, &Given::default(), false, &UserView::default()).unwrap();
        assert_eq!((&plan.add_roles, &plan.quota), (&vec![ops.clone()], &Some(quota(5))));
        let there = UserView { roles: [ops.clone()].into(), quota: Some(quota(5)), ..UserView::default() };
        assert!(decide(&full, &plan.given, true, &there).unwrap().is_empty());
        let none = decide(&wanted(&[]), &plan.given, true, &there).unwrap();
        assert_eq!((none.remove_roles, none.quota), (vec![ops], Some(quota(0))));
        // Without this resource's doing, the user has a quota and a role.
        let stays = decide(&wanted(&[]), &Given::default(), true, &there).unwrap();
        assert!(stays.is_empty(), "{stays:?}");
        let other = DesiredUser { quota: Some(quota(6)), ..wanted(&[]) };
        assert_eq!(reason(decide(&other, &Given::default(), true, &there)), "QuotaExists");
    }
}
