//! Checks that a new version changes the meaning of no stored value.
//!
//! Records outlive versions, and a field can be removed in one version and return as something else in the next. So this
//! check covers earlier versions at every level. It ignores what the latest version misreads already: that was imported,
//! or accepted on purpose.

use super::{Registry, Rights};
use crate::compare::{Budget, MAX_PROBLEMS};
use crate::meaning::{Misreading, ReaderIs};
use crate::parsed::Parsed;
use std::collections::HashSet;
use thalweg_proto::v1::Compatibility;
use thalweg_proto::{ApiError, v1};

/// The most versions that are checked.
pub(super) const MAX_CHECKED_VERSIONS: usize = 100;

impl Registry {
    /// The misreadings between a new schema and the first of these versions that has some. `versions` has numbers and
    /// ids, the latest first.
    pub(super) fn check_meaning(
        &self,
        new: &Parsed,
        versions: &[(i32, i32)],
        level: Compatibility,
        rights: &dyn Rights,
    ) -> Result<v1::CheckSchemaResponse, ApiError> {
        let mut found = v1::CheckSchemaResponse::default();
        let mut comparison =
            Comparison { new, latest: None, last_compared: None, level, budget: Budget::default() };
        for &(number, id) in versions {
            let Some(schema) = self.schema(id) else { continue };
            let old = if self.stored(id)?.is_imported {
                self.parse_as_sent(schema, new, &mut comparison.budget)
            } else {
                self.parse(schema, &mut comparison.budget)
            };
            let compared = old.and_then(|old| comparison.with(old, number));
            match compared {
                Ok(problems) if problems.is_empty() => {}
                Ok(problems) => {
                    // The messages name the fields of referenced schemas.
                    self.check_references(schema, rights)?;
                    found.problems = problems;
                    break;
                }
                // An imported version may not parse.
                Err(_) if !comparison.budget.is_spent() => {}
                Err(error) if comparison.latest.is_none() => return Err(error),
                Err(_) => {
                    found.warnings.push(format!(
                        "the versions are too large, so those up to {number} were not checked for misread values"
                    ));
                    break;
                }
            }
        }
        Ok(found)
    }

    /// The warnings for a new schema that would be refused if the subject's soft-deleted versions still counted.
    pub(super) fn misreadings_of_deleted(
        &self,
        subject: &str,
        new: &Parsed,
        rights: &dyn Rights,
    ) -> Vec<String> {
        let recent = || self.versions_of(subject, true).rev().take(MAX_CHECKED_VERSIONS);
        if !recent().any(|(_, version)| version.is_deleted) {
            return Vec::new();
        }
        let versions = Vec::from_iter(recent().map(|(key, version)| (key.1, version.id)));
        let found = self.check_meaning(new, &versions, Compatibility::Backward, rights).unwrap_or_default();
        Vec::from_iter(
            found.problems.iter().map(|why| format!("soft-deleted versions may still have records: {why}")),
        )
    }

    /// Parses an imported schema [as its writers have it](Parsed::as_sent), unless the new one has the stored form too.
    fn parse_as_sent(
        &self,
        imported: &v1::Schema,
        new: &Parsed,
        budget: &mut Budget,
    ) -> Result<Parsed, ApiError> {
        let stored = self.parse(imported, budget)?;
        match stored.as_sent() {
            Some(text) if new.as_sent().is_none() => {
                self.parse(&v1::Schema { text, ..imported.clone() }, budget)
            }
            _ => Ok(stored),
        }
    }
}

struct Comparison<'a> {
    new: &'a Parsed,
    /// The first version that was compared.
    latest: Option<Parsed>,
    /// The last version that was compared, unless that is the first one.
    last_compared: Option<Parsed>,
    level: Compatibility,
    budget: Budget,
}

impl Comparison<'_> {
    /// The problems with the version `number`.
    fn with(&mut self, old: Parsed, number: i32) -> Result<Vec<String>, ApiError> {
        use Compatibility::{Forward, ForwardTransitive, Full, FullTransitive};
        let latest = self.latest.as_ref();
        let budget = &mut self.budget;
        let last_compared = self.last_compared.as_ref();
        let reader_is = || match latest {
            Some(previous) => ReaderIs::Later { previous, after_writer: last_compared.unwrap_or(previous) },
            None => ReaderIs::Next,
        };
        let mut context = format!("the new schema misreads data of version {number}");
        let mut found = added(self.new, latest, |newer| newer.misreadings(&old, reader_is(), budget))?;
        if found.is_empty() && matches!(self.level, Forward | ForwardTransitive | Full | FullTransitive) {
            context = format!("version {number} misreads data of the new schema");
            found = added(self.new, latest, |newer| old.misreadings(newer, ReaderIs::Older, budget))?;
        }
        match self.latest {
            None => self.latest = Some(old),
            Some(_) => self.last_compared = Some(old),
        }
        // The comparisons with two earlier readers can find the same change.
        let mut described = HashSet::new();
        found.retain(|one| described.insert(one.description.clone()));
        Ok(found.iter().take(MAX_PROBLEMS).map(|one| format!("{context}: {}", one.description)).collect())
    }
}

/// The misreadings that `find` returns for the new schema, and not for the latest version.
fn added(
    new: &Parsed,
    latest: Option<&Parsed>,
    mut find: impl FnMut(&Parsed) -> Result<Vec<Misreading>, ApiError>,
) -> Result<Vec<Misreading>, ApiError> {
    let mut found = find(new)?;
    if let Some(latest) = latest.filter(|_| !found.is_empty()) {
        let known = HashSet::<String>::from_iter(find(latest)?.into_iter().map(|one| one.place));
        found.retain(|one| !known.contains(&one.place));
    }
    Ok(found)
}
