//! Checks the schema registry.
//!
//! - An id never names two schemas, also after the first one was removed.
//! - A new schema never gets an id that an import has reserved.
//! - A registered schema is found by its id, unless its removal was sent.
//! - A topic with validation takes the records that fit a registered schema, and no others.

use super::anomaly::{Anomaly, Kind};
use super::history::{Partition, Value};
use std::collections::{BTreeMap, BTreeSet};

/// The recorded events of the registry. Each schema has a value that no other one has.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Schemas {
    /// The ids that registrations and reads have answered, each with its schema.
    pub named: Vec<(i32, Value)>,
    /// The schemas for which a deletion was sent.
    pub deleted: BTreeSet<Value>,
    /// Schemas that were registered before, and not found. No deletion had been sent when the answer came.
    pub missed: Vec<(i32, Value)>,
    /// The highest id that an import has tried to reserve.
    pub highest_requested: i32,
    /// The highest id whose reservation was answered.
    pub highest_reserved: i32,
    /// For each registration: its id, and `highest_reserved` when it was sent.
    pub new_ids: Vec<(i32, i32)>,
    /// For writes to the topic with validation: whether the record was valid, and whether it was accepted.
    pub validated: Vec<(Value, bool, bool)>,
}

impl Schemas {
    /// Returns all anomalies.
    pub fn check(&self) -> Vec<Anomaly> {
        let (mut found, mut first) = (Vec::new(), BTreeMap::new());
        let mut report = |kind, detail| found.push(Anomaly { kind, partition: Partition(u32::MAX), detail });
        for (id, schema) in BTreeSet::from_iter(&self.named) {
            if let Some(other) = first.insert(id, schema) {
                report(Kind::IdGivenTwice, format!("id {id} names the schemas {} and {}", other.0, schema.0));
            }
        }
        for (id, reserved) in self.new_ids.iter().filter(|(id, reserved)| id <= reserved) {
            report(
                Kind::IdGivenTwice,
                format!("a new schema has id {id}, but the ids up to {reserved} were reserved"),
            );
        }
        for (id, schema) in &self.missed {
            report(Kind::LostWrite, format!("schema {} with id {id} is not found", schema.0));
        }
        for (schema, is_valid, _) in
            self.validated.iter().filter(|(_, is_valid, is_accepted)| is_valid != is_accepted)
        {
            let what =
                if *is_valid { "a valid record was refused" } else { "an invalid record was accepted" };
            report(Kind::WrongValidation, format!("{what}, with schema {}", schema.0));
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rule_is_checked() {
        let kinds =
            |schemas: Schemas| Vec::from_iter(schemas.check().into_iter().map(|anomaly| anomaly.kind));
        let (one, two, none) = (Value(1), Value(2), Schemas::default);
        let (named, validated) =
            (vec![(1, one), (2, two), (1, one)], vec![(one, true, true), (one, false, false)]);
        assert_eq!(kinds(Schemas { named, validated, ..none() }), []);
        assert_eq!(
            kinds(Schemas { named: vec![(1, one), (1, two)], deleted: [one].into(), ..none() }),
            [Kind::IdGivenTwice]
        );
        assert_eq!(kinds(Schemas { missed: vec![(1, one)], ..none() }), [Kind::LostWrite]);
        assert_eq!(kinds(Schemas { new_ids: vec![(5, 5), (6, 5)], ..none() }), [Kind::IdGivenTwice]);
        let validated = vec![(one, true, false), (one, false, true)];
        assert_eq!(kinds(Schemas { validated, ..none() }), [Kind::WrongValidation; 2]);
    }
}
