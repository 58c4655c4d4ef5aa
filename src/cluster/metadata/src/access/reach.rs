//! Compares rights, so that nobody hands out or changes more than they have.
//!
//! Rules select infinitely many names, but only a few names can tell two sets of rights apart: one for each
//! rule that gives a right, one for each denial that the holder has, and the subjects of such topics.

use super::authorizer::Rights;
use super::{AccessRules, Authorizer};
use std::collections::{BTreeMap, BTreeSet};
use thalweg_types::access::{
    AccessChange, AccessRule, DeniedReference, Operation, PatternType, Principal, Quota, Reader, Resource,
    ResourcePattern, ResourceType, SUBJECT_SUFFIXES, Verdict,
};

/// After a prefix, this stands for the names that no longer rule selects.
const ANY_REST: char = char::MAX;

/// Why a caller may not make a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Overreach {
    /// The change concerns a super user.
    SuperUser(Principal),
    /// The change concerns this right, which the caller lacks. The rule names the caller.
    Right(AccessRule),
    /// The change raises a limit above the caller's own quota, which needs all rights.
    Quota,
    /// The change concerns a reader of a schema that references a subject which the caller is denied.
    Reference(DeniedReference),
    /// The change gives rights to a user whose credential is known to somebody who lacks them.
    Credential {
        /// The user.
        user: Principal,
        /// Who has issued the credential.
        issuer: Principal,
    },
}

impl Authorizer<'_> {
    /// Checks that changes concern only rights that the caller has. That holds for rules that are added or
    /// removed, for the rules of roles, and for all rights of a principal whose credentials or quota change, or that
    /// gains or loses a right. What takes something from everyone needs all rights.
    ///
    /// Denials count like rights: whoever removes one gives the right back.
    pub fn check_reach(
        &self,
        caller: &Reader,
        changes: &[AccessChange],
        references: &[DeniedReference],
        is_super_user: impl Fn(&Principal) -> bool,
    ) -> Result<(), Overreach> {
        if caller.is_super_user {
            return Ok(());
        }
        // The rules that are handed out or taken back, and the principals that can lose something or be spoken for.
        let mut named = BTreeSet::new();
        let mut users = BTreeSet::new();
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
                    let denies = || self.access.rules().of(member.role.as_str()).any(|rule| rule.deny);
                    let weakens = matches!(change, AccessChange::RemoveMember(_)) || denies();
                    users.extend(weakens.then_some(&member.principal));
                }
                AccessChange::RemoveToken(id) => {
                    users.extend(self.access.token(id.as_str()).map(|one| &one.principal))
                }
                AccessChange::SetQuota(quota) => {
                    // Only its token tells which roles a caller of an identity provider has.
                    concerns_everyone |=
                        !quota.principal.is_caller() || quota.principal.as_str().starts_with("oidc:");
                    users.insert(&quota.principal);
                    if self.exceeds_own_quota(caller, quota) && !self.has_all_rights(caller) {
                        return Err(Overreach::Quota);
                    }
                }
                change => users.extend(change.principals()),
            }
        }
        named.extend(roles.into_iter().flat_map(|role| self.access.rules().of(role.as_str())));
        // A rule that denies something to a role takes it from the members.
        let denied: BTreeSet<_> = changes.iter().filter_map(denied_role).collect();
        let members: Vec<_> = match denied.is_empty() {
            true => Vec::new(),
            false => self.access.members().filter(|member| denied.contains(&member.role)).collect(),
        };
        users.extend(members.iter().map(|member| &member.principal));
        if concerns_everyone {
            named.extend(self.all_rights(caller));
        }
        self.check_gives(caller, &named, references)?;
        for user in users {
            if is_super_user(user) {
                return Err(Overreach::SuperUser(user.clone()));
            }
            self.check_covers(caller, &self.rights_of(&user.clone().into()), references)?;
        }
        if self.has_all_rights(caller) {
            return Ok(());
        }
        // With a right of this caller, another team's user would be beyond the reach of its own administrators.
        let mut recipients = self.recipients(changes);
        recipients.retain(|user| *user != caller.principal && !is_super_user(user));
        for user in &recipients {
            self.check_covers(caller, &self.rights_of(&user.clone().into()), references)?;
        }
        for (issuer, user) in self.issuers_of(&recipients) {
            let is_trusted = issuer.principal == caller.principal || is_super_user(&issuer.principal);
            if !is_trusted && self.check_gives(issuer, &named, &[]).is_err() {
                return Err(Overreach::Credential { user: user.clone(), issuer: issuer.principal.clone() });
            }
        }
        Ok(())
    }

    /// Whether the rules allow the caller everything that wildcards can allow.
    pub fn has_all_rights(&self, caller: &Reader) -> bool {
        self.check_gives(caller, &self.all_rights(caller), &[]).is_ok()
    }

    /// Whether a rule denies the caller something on a subject. Only then can it have a [`DeniedReference`].
    pub fn denies_a_subject(&self, caller: &Reader) -> bool {
        self.rights_of(caller)
            .all_rules()
            .any(|rule| rule.deny && rule.resource_type == ResourceType::Subject)
    }

    /// The callers that can gain a right by the changes, directly or through a role.
    fn recipients(&self, changes: &[AccessChange]) -> BTreeSet<Principal> {
        let named = BTreeSet::from_iter(changes.iter().filter_map(|change| match change {
            AccessChange::AddRule(rule) if !rule.deny => Some(&rule.principal),
            AccessChange::RemoveRule(rule) if rule.deny => Some(&rule.principal),
            AccessChange::AddMember(member) => Some(&member.principal),
            AccessChange::RemoveMember(member) => {
                let mut rules = self.access.rules().of(member.role.as_str());
                rules.any(|rule| rule.deny).then_some(&member.principal)
            }
            _ => None,
        }));
        let mut recipients =
            BTreeSet::from_iter(named.iter().copied().filter(|one| one.is_caller()).cloned());
        if named.iter().any(|principal| principal.role_name().is_some()) {
            let members = self.access.members().filter(|member| named.contains(&member.role));
            recipients.extend(members.map(|member| member.principal));
        }
        recipients
    }

    /// The issuers of the users' credentials, each with one of these users.
    fn issuers_of(&self, users: &BTreeSet<Principal>) -> BTreeMap<&Reader, &Principal> {
        let mut issuers = BTreeMap::new();
        for token in self.access.tokens().filter(|token| users.contains(&token.principal)) {
            issuers.extend(token.issuer.iter().map(|issuer| (issuer, &token.principal)));
        }
        for user in users.iter().filter_map(|user| self.access.user(user.as_str())) {
            issuers.extend(user.issuers.iter().map(|issuer| (issuer, &user.principal)));
        }
        issuers
    }

    /// Whether a new quota raises a limit above the caller's own.
    fn exceeds_own_quota(&self, caller: &Reader, new: &Quota) -> bool {
        let limits_of = |principal| Quota::limits(self.access.quota_of(principal));
        let own = limits_of(caller.principal.as_str());
        let before = limits_of(new.principal.as_str());
        // Without a quota of its own, a principal has that of everyone.
        let after =
            if new.is_unlimited() { limits_of(Principal::EVERYONE) } else { Quota::limits(Some(new)) };
        (0..after.len()).any(|limit| after[limit] > before[limit].max(own[limit]))
    }

    /// The rules that allow everything.
    fn all_rights(&self, caller: &Reader) -> BTreeSet<AccessRule> {
        use ResourceType::{Cluster, Group, Subject, Topic, TransactionalId};
        let rule = |kind| {
            let name = if kind == Cluster { "" } else { "*" };
            let pattern = ResourcePattern { kind, pattern: PatternType::Literal, name: name.to_owned() };
            pattern.rule(&caller.principal, Operation::All, false)
        };
        [Topic, Group, TransactionalId, Cluster, Subject].into_iter().map(rule).collect()
    }

    /// Checks that the caller has all rights that these rules allow or deny.
    fn check_gives(
        &self,
        caller: &Reader,
        rules: &BTreeSet<AccessRule>,
        references: &[DeniedReference],
    ) -> Result<(), Overreach> {
        let mut given = AccessRules::default();
        for rule in rules {
            given.insert(&AccessRule { principal: caller.principal.clone(), deny: false, ..rule.clone() });
        }
        let principals = vec![caller.principal.as_str()];
        self.check_covers(caller, &Rights { rules: &given, principals, metadata: self.metadata }, references)
    }

    /// Checks that the caller has all rights of `other`.
    fn check_covers(
        &self,
        caller: &Reader,
        other: &Rights<'_>,
        references: &[DeniedReference],
    ) -> Result<(), Overreach> {
        let own = self.rights_of(caller);
        let allowing = other.all_rules().filter(|rule| !rule.deny);
        let denying = own.all_rules().filter(|rule| rule.deny);
        let patterns: BTreeSet<ResourcePattern> = allowing.chain(denying).map(pattern_of).collect();
        let check = |pattern: &ResourcePattern, name: &str| {
            let resource = Resource { kind: pattern.kind, name };
            let is_missing = |operation: &Operation| {
                other.can_have(*operation, resource) && !own.decide(*operation, resource).is_allowed()
            };
            match operations_of(pattern.kind).find(is_missing) {
                Some(operation) => Err(Overreach::Right(pattern.rule(&caller.principal, operation, false))),
                None => Ok(()),
            }
        };
        for pattern in &patterns {
            check(pattern, &example(pattern))?;
        }
        for subject in patterns.iter().flat_map(subjects_of_topics) {
            let (pattern, name) = match subject.split_once(ANY_REST) {
                Some((prefix, _)) => (PatternType::Prefixed, prefix),
                None => (PatternType::Literal, subject.as_str()),
            };
            check(
                &ResourcePattern { kind: ResourceType::Subject, pattern, name: name.to_owned() },
                &subject,
            )?;
        }
        for reference in references {
            let verdict = |subject| other.decide(Operation::Read, Resource::subject(subject)).verdict();
            if verdict(&reference.referrer) == Verdict::Allowed
                && verdict(&reference.denied) != Verdict::Denied
            {
                return Err(Overreach::Reference(reference.clone()));
            }
        }
        Ok(())
    }
}

impl Rights<'_> {
    fn all_rules(&self) -> impl Iterator<Item = AccessRule> {
        self.principals.iter().flat_map(|principal| self.rules.of(principal))
    }

    /// Whether the right exists, or would after the removal of a denial for another resource.
    fn can_have(&self, operation: Operation, resource: Resource<'_>) -> bool {
        match self.protected_topic(operation, resource) {
            Some(_) => self.rules.decide_by_name(&self.principals, operation, resource).is_allowed(),
            None => self.decide(operation, resource).is_allowed(),
        }
    }
}

/// The operations that can matter for a kind of resource.
fn operations_of(kind: ResourceType) -> impl Iterator<Item = Operation> {
    Operation::EACH.into_iter().filter(move |operation| match operation {
        Operation::All => false,
        Operation::Operate => matches!(kind, ResourceType::Cluster | ResourceType::Topic),
        other => other.has_effect(),
    })
}

fn denied_role(change: &AccessChange) -> Option<&Principal> {
    match change {
        AccessChange::AddRule(rule) if rule.deny => Some(&rule.principal),
        _ => None,
    }
}

fn pattern_of(rule: AccessRule) -> ResourcePattern {
    let AccessRule { resource_type: kind, pattern_type: pattern, name, .. } = rule;
    ResourcePattern { kind, pattern, name }
}

/// A name that this pattern selects, and no narrower one.
fn example(pattern: &ResourcePattern) -> String {
    prefix(pattern).map_or_else(|| pattern.name.clone(), |prefix| format!("{prefix}{ANY_REST}"))
}

/// Examples of the subjects that belong to a topic, and whose rights this pattern can affect.
fn subjects_of_topics(pattern: &ResourcePattern) -> Vec<String> {
    let mut subjects = Vec::new();
    for suffix in SUBJECT_SUFFIXES {
        match (pattern.kind, prefix(pattern)) {
            (ResourceType::Topic, _) => subjects.push(example(pattern) + suffix),
            (ResourceType::Subject, Some(prefix)) => {
                subjects.push(example(pattern) + suffix);
                // The prefix can end within the suffix, as in `orders-`.
                let completed = (1..=suffix.len()).map(|at| format!("{prefix}{}", &suffix[at..]));
                subjects.extend(completed.filter(|subject| subject.ends_with(suffix)));
            }
            _ => {}
        }
    }
    subjects
}

/// The text with which all selected names begin. `None` if the pattern selects a single name.
fn prefix(pattern: &ResourcePattern) -> Option<&str> {
    match pattern.pattern {
        PatternType::Prefixed => Some(&pattern.name),
        PatternType::Literal => (pattern.name == "*").then_some(""),
    }
}
