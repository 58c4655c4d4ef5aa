//! Compares rights, so that nobody hands out or changes more than they have.
//!
//! Rules select infinitely many names, but only a few names can tell two sets of rights apart: one for each
//! rule that gives a right, and one for each denial that the holder has.

use super::{AccessChange, AccessImage, AccessRule, AccessRules, Operation, PatternType, Principal, Reader};
use super::{ResourcePattern, ResourceType};
use std::collections::BTreeSet;

/// Why a caller may not make a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Overreach {
    /// The change concerns a super user.
    SuperUser(Principal),
    /// The change concerns this right, which the caller lacks. The rule names the caller.
    Right(AccessRule),
}

impl AccessImage {
    /// Checks that changes concern only rights that the caller has. That holds for rules that are added or
    /// removed, for the rules of roles, and for all rights of a principal whose credentials or quota change, or that
    /// loses a right. What takes something from everyone needs all rights.
    ///
    /// Denials count like rights: whoever removes one gives the right back.
    pub fn check_reach(
        &self,
        caller: &Reader,
        changes: &[AccessChange],
        is_super_user: impl Fn(&Principal) -> bool,
    ) -> Result<(), Overreach> {
        if caller.is_super_user {
            return Ok(());
        }
        // The rules that are handed out or taken back, and the principals that can lose something or be spoken for.
        let (mut named, mut users) = (BTreeSet::new(), BTreeSet::new());
        let mut roles = BTreeSet::new();
        let mut concerns_everyone = false;
        for change in changes {
            match change {
                AccessChange::AddRule(rule) | AccessChange::RemoveRule(rule) => {
                    named.insert(rule.clone());
                    let weakens = rule.deny == matches!(change, AccessChange::AddRule(_));
                    concerns_everyone |= weakens && rule.principal.as_str() == Principal::EVERYONE;
                    users
                        .extend((weakens || rule.principal.role_name().is_some()).then_some(&rule.principal));
                }
                AccessChange::AddMember(member) | AccessChange::RemoveMember(member) => {
                    roles.insert(&member.role);
                    let denies = || self.rules().of(member.role.as_str()).any(|rule| rule.deny);
                    let weakens = matches!(change, AccessChange::RemoveMember(_)) || denies();
                    users.extend(weakens.then_some(&member.principal));
                }
                AccessChange::RemoveToken(id) => {
                    users.extend(self.token(id.as_str()).map(|one| &one.principal))
                }
                AccessChange::SetQuota(quota) => {
                    // Only its token tells which roles a caller of an identity provider has.
                    concerns_everyone |=
                        !quota.principal.is_caller() || quota.principal.as_str().starts_with("oidc:");
                    users.insert(&quota.principal);
                }
                change => users.extend(change.principals()),
            }
        }
        named.extend(roles.into_iter().flat_map(|role| self.rules().of(role.as_str())));
        // A rule that denies something to a role takes it from the members.
        let denied: BTreeSet<_> = changes.iter().filter_map(denied_role).collect();
        let members: Vec<_> = match denied.is_empty() {
            true => Vec::new(),
            false => self.members().filter(|member| denied.contains(&member.role)).collect(),
        };
        users.extend(members.iter().map(|member| &member.principal));
        if concerns_everyone {
            named.extend(all_rights(&caller.principal));
        }
        let mut given = AccessRules::default();
        for rule in named {
            given.insert(&AccessRule { principal: caller.principal.clone(), deny: false, ..rule });
        }
        self.check_covers(caller, &given, &[caller.principal.as_str()])?;
        for user in users {
            if is_super_user(user) {
                return Err(Overreach::SuperUser(user.clone()));
            }
            self.check_covers(caller, self.rules(), &self.names_of(user, &[]).collect::<Vec<_>>())?;
        }
        Ok(())
    }

    /// Checks that the caller may do all that `rules` allow to `others` together.
    fn check_covers(&self, caller: &Reader, rules: &AccessRules, others: &[&str]) -> Result<(), Overreach> {
        let own: Vec<&str> = self.names_of(&caller.principal, &caller.roles).collect();
        let allowing = others.iter().flat_map(|other| rules.of(other)).filter(|rule| !rule.deny);
        let denying = own.iter().flat_map(|name| self.rules().of(name)).filter(|rule| rule.deny);
        let patterns: BTreeSet<ResourcePattern> = allowing.chain(denying).map(pattern_of).collect();
        for pattern in patterns {
            let exists = |operation: &Operation| {
                *operation != Operation::All
                    && operation.has_effect()
                    && (!operation.is_for_cluster() || pattern.kind == ResourceType::Cluster)
            };
            let is_missing = |operation: &Operation| {
                rules.allows_pattern(others, *operation, &pattern)
                    && !self.rules().allows_pattern(&own, *operation, &pattern)
            };
            if let Some(operation) = Operation::EACH.into_iter().filter(exists).find(is_missing) {
                return Err(Overreach::Right(pattern.rule(&caller.principal, operation, false)));
            }
        }
        Ok(())
    }
}

fn denied_role(change: &AccessChange) -> Option<&Principal> {
    match change {
        AccessChange::AddRule(rule) if rule.deny => Some(&rule.principal),
        _ => None,
    }
}

/// The rules that allow everything.
fn all_rights(principal: &Principal) -> [AccessRule; 4] {
    let kinds =
        [ResourceType::Topic, ResourceType::Group, ResourceType::TransactionalId, ResourceType::Cluster];
    kinds.map(|kind| {
        let name = if kind == ResourceType::Cluster { "" } else { "*" };
        ResourcePattern { kind, pattern: PatternType::Literal, name: name.to_owned() }.rule(
            principal,
            Operation::All,
            false,
        )
    })
}

fn pattern_of(rule: AccessRule) -> ResourcePattern {
    let AccessRule { resource_type: kind, pattern_type: pattern, name, .. } = rule;
    ResourcePattern { kind, pattern, name }
}

impl ResourcePattern {
    /// The text with which all selected names begin. `None` if the pattern selects a single name.
    pub(super) fn prefix(&self) -> Option<&str> {
        match self.pattern {
            PatternType::Prefixed => Some(&self.name),
            PatternType::Literal => (self.name == "*").then_some(""),
        }
    }
}
