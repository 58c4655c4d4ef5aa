//! The rules that a topic's copy needs, so that it is as protected as the original.

use super::Authorizer;
use std::collections::BTreeSet;
use thalweg_types::access::{AccessRule, Decision, Operation, PatternType, Reader, Resource};
use thalweg_types::{ErrorCode, Refusal};

impl Authorizer<'_> {
    /// The deny rules to add for the name `copy`, and for its subjects. `saved` has further rules that applied to the original.
    ///
    /// Errors: `POLICY_VIOLATION` if a rule lets somebody read the copy, but not the original. No deny rule can
    /// take that back, because it would also hit the callers that may read both.
    pub fn denials_for_copy(
        &self,
        original: &str,
        copy: &str,
        saved: &[AccessRule],
    ) -> Result<Vec<AccessRule>, Refusal> {
        let present = self.access.rules();
        if let Some(rule) = present.iter().find(|rule| self.widens(rule, original, copy)) {
            let message = format!(
                "the rule \"{rule}\" would open the copy {copy} to callers who may not read {original}; choose another \
                 name, or let them read {original}"
            );
            return Err(Refusal::field(ErrorCode::PolicyViolation, "new_name", message));
        }
        let covered = BTreeSet::from_iter(
            present
                .iter()
                .filter(|rule| rule.deny && selects(rule, copy))
                .map(|rule| (rule.principal, rule.operation)),
        );
        let denials =
            present.iter().chain(saved.iter().cloned()).filter(|rule| rule.deny && selects(rule, original));
        let lacking = denials.filter(|rule| !covered.contains(&(rule.principal.clone(), rule.operation)));
        let for_copy = lacking.map(|rule| AccessRule {
            pattern_type: PatternType::Literal,
            name: copy.to_owned(),
            ..rule
        });
        // Subjects keep their names.
        let mut for_subjects = Vec::new();
        for subject in [format!("{original}-key"), format!("{original}-value")] {
            let denials = saved.iter().filter(|rule| rule.deny && rule.selects(Resource::subject(&subject)));
            let literal = |rule: &AccessRule| AccessRule {
                pattern_type: PatternType::Literal,
                name: subject.clone(),
                ..rule.clone()
            };
            for_subjects.extend(denials.filter(|rule| !present.contains(rule)).map(literal));
        }
        let new = for_copy.chain(for_subjects).filter(|rule| !present.contains(rule));
        // The controllers refuse new rules without an effect.
        Ok(BTreeSet::from_iter(new.filter(|rule| rule.why_ineffective().is_none())).into_iter().collect())
    }

    /// Whether a rule allows reading the copy to callers for whom no rule decides about the original.
    fn widens(&self, rule: &AccessRule, original: &str, copy: &str) -> bool {
        let allows_reading = !rule.deny && matches!(rule.operation, Operation::Read | Operation::All);
        if !allows_reading || !selects(rule, copy) || selects(rule, original) {
            return false;
        }
        let reader = Reader::from(rule.principal.clone());
        matches!(self.decide(&reader, Operation::Read, Resource::topic(original)), Decision::Denied(None))
    }
}

fn selects(rule: &AccessRule, topic: &str) -> bool {
    rule.selects(Resource::topic(topic))
}
