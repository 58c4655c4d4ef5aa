//! [`AccessRules`]: decides whether the rules allow an operation on a resource. The rules are indexed by
//! principal and name, so a decision does not scan them all.

use imbl::OrdMap;
use std::ops::Bound;
use thalweg_types::access::{
    AccessRule, Decision, Operation, PatternType, Principal, Resource, ResourceType,
};

/// A set of rules. A clone shares its data, and a change copies only a small part of it.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct AccessRules {
    rules: OrdMap<Principal, OrdMap<ResourceType, Patterns>>,
    len: usize,
}

/// The rules of one principal for one type of resource.
#[derive(Debug, Clone, PartialEq, Default)]
struct Patterns {
    literal: OrdMap<String, Effects>,
    prefixed: OrdMap<String, Effects>,
}

/// The operations that the rules with one name allow and deny, as sets of bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Effects {
    allow: u16,
    deny: u16,
}

const fn bit(operation: Operation) -> u16 {
    1 << operation as u16
}

/// The operations of rules that deny `operation`.
const fn deniers(operation: Operation) -> u16 {
    match operation {
        Operation::All => u16::MAX,
        // Whoever may not alter the cluster may not drain its brokers either.
        Operation::Operate => bit(operation) | bit(Operation::Alter) | bit(Operation::All),
        _ => bit(operation) | bit(Operation::All),
    }
}

/// The operations of rules that allow `operation`.
fn allowers(operation: Operation) -> u16 {
    let implying = Operation::EACH.into_iter().filter(|other| other.implies().contains(&operation));
    implying.fold(bit(operation) | bit(Operation::All), |bits, other| bits | bit(other))
}

fn first_of(bits: u16) -> Option<Operation> {
    Operation::EACH.into_iter().find(|operation| bits & bit(*operation) != 0)
}

impl AccessRules {
    /// The number of rules.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there are no rules.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Adds a rule. Returns whether it is new.
    pub fn insert(&mut self, rule: &AccessRule) -> bool {
        let kinds = self.rules.entry(rule.principal.clone()).or_default();
        let effects = kinds.entry(rule.resource_type).or_default().of_type_mut(rule.pattern_type);
        let bits = effects.entry(rule.name.clone()).or_default().side_mut(rule.deny);
        let is_new = *bits & bit(rule.operation) == 0;
        *bits |= bit(rule.operation);
        self.len += usize::from(is_new);
        is_new
    }

    /// Removes a rule. Returns whether it existed.
    pub fn remove(&mut self, rule: &AccessRule) -> bool {
        if !self.contains(rule) {
            return false;
        }
        self.len -= 1;
        // Entries without rules are removed too, so that equal sets of rules are equal values.
        let Some(kinds) = self.rules.get_mut(&rule.principal) else { return false };
        let Some(patterns) = kinds.get_mut(&rule.resource_type) else { return false };
        let effects = patterns.of_type_mut(rule.pattern_type);
        if let Some(effect) = effects.get_mut(&rule.name) {
            *effect.side_mut(rule.deny) &= !bit(rule.operation);
            if *effect == Effects::default() {
                effects.remove(&rule.name);
            }
        }
        if *patterns == Patterns::default() {
            kinds.remove(&rule.resource_type);
        }
        if kinds.is_empty() {
            self.rules.remove(&rule.principal);
        }
        true
    }

    /// Whether exactly this rule exists.
    pub fn contains(&self, rule: &AccessRule) -> bool {
        let patterns = self.rules.get(&rule.principal).and_then(|kinds| kinds.get(&rule.resource_type));
        let effect = patterns.and_then(|patterns| patterns.of_type(rule.pattern_type).get(&rule.name));
        effect.is_some_and(|effect| effect.side(rule.deny) & bit(rule.operation) != 0)
    }

    /// All rules, ordered by principal, type and name.
    pub fn iter(&self) -> impl Iterator<Item = AccessRule> + '_ {
        self.rules.keys().flat_map(|principal| self.of(principal.as_str()))
    }

    /// The rules for one principal.
    pub fn of(&self, principal: &str) -> impl Iterator<Item = AccessRule> + use<'_> {
        self.rules.get_key_value(principal).into_iter().flat_map(|(principal, kinds)| {
            kinds.iter().flat_map(move |(kind, patterns)| {
                [PatternType::Literal, PatternType::Prefixed].into_iter().flat_map(move |pattern_type| {
                    patterns.of_type(pattern_type).iter().flat_map(move |(name, effects)| {
                        effects.rules().map(move |(deny, operation)| AccessRule {
                            principal: principal.clone(),
                            deny,
                            operation,
                            resource_type: *kind,
                            pattern_type,
                            name: name.clone(),
                        })
                    })
                })
            })
        })
    }

    /// Whether a rule for this principal concerns topics.
    pub fn concern_topics(&self, principal: &str) -> bool {
        self.rules.get(principal).is_some_and(|kinds| kinds.contains_key(&ResourceType::Topic))
    }

    /// A rule that denies one of the principals the operation on any resource of this kind.
    pub(super) fn any_denial(
        &self,
        principals: &[&str],
        operation: Operation,
        kind: ResourceType,
    ) -> Option<AccessRule> {
        principals.iter().find_map(|principal| {
            let (principal, kinds) = self.rules.get_key_value(*principal)?;
            let patterns = kinds.get(&kind)?;
            [PatternType::Literal, PatternType::Prefixed].into_iter().find_map(|pattern_type| {
                patterns.of_type(pattern_type).iter().find_map(|(name, effects)| {
                    Some(AccessRule {
                        operation: first_of(effects.deny & deniers(operation))?,
                        principal: principal.clone(),
                        deny: true,
                        resource_type: kind,
                        pattern_type,
                        name: name.clone(),
                    })
                })
            })
        })
    }

    /// Decides by the rules that select the resource. `principals` are a caller, its roles and everyone.
    pub(super) fn decide(
        &self,
        principals: &[&str],
        operation: Operation,
        resource: Resource<'_>,
    ) -> Decision {
        self.decide_where(principals, operation, resource, |_, _| true)
    }

    /// Like [`decide`](Self::decide), but only a rule with exactly the resource's name can allow.
    pub(super) fn decide_by_name(
        &self,
        principals: &[&str],
        operation: Operation,
        resource: Resource<'_>,
    ) -> Decision {
        let is_exact = |pattern, name: &str| pattern == PatternType::Literal && name == resource.name;
        self.decide_where(principals, operation, resource, is_exact)
    }

    fn decide_where(
        &self,
        principals: &[&str],
        operation: Operation,
        resource: Resource<'_>,
        can_allow: impl Fn(PatternType, &str) -> bool,
    ) -> Decision {
        let (deniers, allowers) = (deniers(operation), allowers(operation));
        let mut allowed = None;
        for principal in principals {
            let Some((principal, kinds)) = self.rules.get_key_value(*principal) else { continue };
            let Some(patterns) = kinds.get(&resource.kind) else { continue };
            for (pattern_type, name, effects) in patterns.matching(resource.name) {
                let rule = |deny, operation| AccessRule {
                    principal: principal.clone(),
                    deny,
                    operation,
                    resource_type: resource.kind,
                    pattern_type,
                    name: name.to_owned(),
                };
                if let Some(operation) = first_of(effects.deny & deniers) {
                    return Decision::Denied(Some(rule(true, operation)));
                }
                if allowed.is_none() && can_allow(pattern_type, name) {
                    allowed = first_of(effects.allow & allowers).map(|operation| rule(false, operation));
                }
            }
        }
        allowed.map_or(Decision::Denied(None), Decision::Allowed)
    }
}

impl Patterns {
    fn of_type(&self, pattern_type: PatternType) -> &OrdMap<String, Effects> {
        match pattern_type {
            PatternType::Literal => &self.literal,
            PatternType::Prefixed => &self.prefixed,
        }
    }

    fn of_type_mut(&mut self, pattern_type: PatternType) -> &mut OrdMap<String, Effects> {
        match pattern_type {
            PatternType::Literal => &mut self.literal,
            PatternType::Prefixed => &mut self.prefixed,
        }
    }

    /// The patterns that select this name.
    fn matching<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (PatternType, &'a str, Effects)> {
        let literal = [Some(name), (name != "*").then_some("*")].into_iter().flatten();
        let literal = literal.filter_map(|key| self.literal.get_key_value(key));
        let literal = literal.map(|(key, effects)| (PatternType::Literal, key.as_str(), *effects));
        let prefixed = prefixes_of(&self.prefixed, name);
        literal.chain(prefixed.map(|(key, effects)| (PatternType::Prefixed, key, effects)))
    }
}

/// The keys with which `name` begins, the longest one first. The cost depends on their number, and hardly on
/// the size of the map.
fn prefixes_of<'a>(
    map: &'a OrdMap<String, Effects>,
    name: &'a str,
) -> impl Iterator<Item = (&'a str, Effects)> {
    let mut upper = Bound::Included(name);
    std::iter::from_fn(move || {
        loop {
            let (key, effects) = map.range::<_, str>((Bound::Unbounded, upper)).next_back()?;
            if name.starts_with(key.as_str()) {
                upper = Bound::Excluded(key);
                return Some((key.as_str(), *effects));
            }
            // A prefix of `name` that is less than `key` is not longer than what both have in common.
            upper = Bound::Included(common_prefix(name, key));
        }
    })
}

fn common_prefix<'a>(a: &'a str, b: &str) -> &'a str {
    let differs = a.char_indices().zip(b.chars()).find(|((_, a), b)| a != b);
    differs.map_or_else(|| &a[..a.len().min(b.len())], |((at, _), _)| &a[..at])
}

impl Effects {
    fn side(&self, deny: bool) -> u16 {
        if deny { self.deny } else { self.allow }
    }

    fn side_mut(&mut self, deny: bool) -> &mut u16 {
        if deny { &mut self.deny } else { &mut self.allow }
    }

    fn rules(self) -> impl Iterator<Item = (bool, Operation)> {
        [false, true].into_iter().flat_map(move |deny| {
            Operation::EACH
                .into_iter()
                .filter(move |operation| self.side(deny) & bit(*operation) != 0)
                .map(move |operation| (deny, operation))
        })
    }
}
