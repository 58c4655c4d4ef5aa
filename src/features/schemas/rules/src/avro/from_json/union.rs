//! Chooses the branch of a union. A value names its branch, as in `{"int": 7}`, or is plain.
//!
//! The form that decoding prints is tried first, so a decoded value always returns to its branch. Other JSON is
//! refused if it fits in both ways.

use super::{Writer, expected, unexpected};
use crate::avro::binary::write_count;
use crate::avro::simple::{JsonOrigin, rounding};
use crate::avro::types::{Kind, Type, TypeId};
use crate::data::{Fault, Members, Part, members};
use crate::shortened;

/// The position of a branch in its union, and its type.
type Branch = (usize, TypeId);

/// A branch that takes a value.
struct Fit {
    type_id: TypeId,
    encoded: Vec<u8>,
    /// [`Writer::fitted`] after the value.
    fitted: usize,
}

/// A branch that takes this kind of value, but not one of its parts.
struct NearMiss {
    /// How many of the value's fields the branch has.
    known_fields: usize,
    /// [`Writer::fitted`] at the fault.
    fitted: usize,
    fault: Fault,
}

impl Writer<'_> {
    pub(super) fn union(&mut self, branches: &[TypeId], json: &str, depth: usize) -> Result<(), Fault> {
        self.steps.spend(branches.len() / 8)?;
        self.check_number_in_key(branches, json)?;
        let all = Vec::from_iter(branches.iter().copied().enumerate());
        let given = if json.starts_with('{') { members(json)? } else { Members::new() };
        let types = self.types;
        let names_branch = types.names_branch(branches);
        let Some((named, inner)) = self.named_branch(&all, &given)? else {
            self.has_other_form |= names_branch && json != "null";
            return self.plain(&all, json, &given, depth);
        };
        let write = |writer: &mut Self, as_named: bool| {
            if as_named {
                writer.branch(named, inner, depth)
            } else {
                writer.plain(&all, json, &given, depth)
            }
        };
        let names_null = types[named.1].is_null();
        let prints_name = self.source == JsonOrigin::Writer && names_branch && !names_null;
        let start = self.out.len();
        let had_other_form = std::mem::replace(&mut self.has_other_form, names_branch && !prints_name);
        let written = write(self, prints_name);
        let is_as_printed = written.is_ok() && !self.has_other_form;
        self.has_other_form = had_other_form || !is_as_printed;

        let is_also_field = |id: &TypeId| known_fields(&types[*id], &given) > 0;
        let takes_member = |id: &TypeId| matches!(types[*id].kind, Kind::Map(_)) || is_also_field(id);
        match written {
            Ok(()) if is_as_printed || self.source == JsonOrigin::Default => Ok(()),
            Ok(()) => self.check_other_reading(start, &types[named.1], |writer| write(writer, !prints_name)),
            Err(fault) if prints_name || self.has_ended() => Err(fault),
            // Neither decoding nor Avro's own JSON names null, so the object was meant for the other branch.
            Err(fault) if names_null && branches.iter().any(takes_member) => Err(fault),
            Err(as_plain) => write(self, true)
                .map_err(|as_named| if is_also_field(&named.1) { as_plain } else { as_named }),
        }
    }

    /// Refuses a plain number in a key if several branches have numbers. Other writers could choose another one.
    fn check_number_in_key(&mut self, branches: &[TypeId], json: &str) -> Result<(), Fault> {
        let is_number = json.starts_with(|first: char| first == '-' || first.is_ascii_digit());
        if !is_number || self.part != Part::Key || self.source == JsonOrigin::Default {
            return Ok(());
        }
        let types = self.types;
        let mut numeric = branches.iter().map(|id| &types[*id]).filter(|of| of.is_number());
        let Some(first) = numeric.next() else { return Ok(()) };
        let Some(second) = numeric.next() else { return Ok(()) };
        self.is_refused = true;
        Err(Fault::new(format!(
            "the union has both {0} and {1}, so equal keys could get different bytes; name the branch, as in \
             {{\"{0}\": {2}}}",
            first.branch_name(),
            second.branch_name(),
            shortened(json, 40)
        )))
    }

    /// Refuses the value that was written from `start` on, if `write` reads its JSON as another value.
    fn check_other_reading(
        &mut self,
        start: usize,
        named: &Type,
        write: impl FnOnce(&mut Self) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let end = self.out.len();
        let fitted = self.fitted;
        let written = write(self);
        let other = self.out.split_off(end);
        self.fitted = fitted;
        match written {
            Err(fault) if self.has_ended() => Err(fault),
            Ok(()) if other[..] != self.out[start..] => {
                self.is_refused = true;
                Err(Fault::new(format!(
                    "\"{}\" can name a branch, or be a part of the value; give all fields, and name a branch exactly \
                     where a union has several besides null",
                    named.branch_name()
                )))
            }
            _ => Ok(()),
        }
    }

    /// The branch that the only member of an object names, and the member's value.
    fn named_branch<'j>(
        &self,
        all: &[Branch],
        given: &Members<'j>,
    ) -> Result<Option<(Branch, &'j str)>, Fault> {
        let (1, Some((name, inner))) = (given.len(), given.first_key_value()) else { return Ok(None) };
        let mut named = all.iter().filter(|(_, id)| self.types[*id].branch_name() == name);
        let Some(first) = named.next() else { return Ok(None) };
        if named.any(|other| other.1 != first.1) {
            return Err(Fault::new(format!("the union has several branches of the type {name}")));
        }
        Ok(Some((*first, inner)))
    }

    /// Whether the last fault counts for the whole value, so that no other branch may be tried.
    fn has_ended(&self) -> bool {
        self.is_refused || self.steps.is_exceeded
    }

    fn branch(&mut self, (position, id): Branch, json: &str, depth: usize) -> Result<(), Fault> {
        write_count(position, &mut self.out);
        self.value(id, json, depth)
    }

    /// Finds the best branch that takes a plain value, and the nearest one that does not. It writes nothing.
    fn try_branches(
        &mut self,
        all: &[Branch],
        json: &str,
        given: &Members<'_>,
        depth: usize,
    ) -> Result<(Option<Fit>, Option<NearMiss>), Fault> {
        let types = self.types;
        let start = self.out.len();
        let fitted_before = self.fitted;
        let mut best: Option<Fit> = None;
        let mut nearest: Option<NearMiss> = None;
        for &(position, type_id) in all.iter().filter(|(_, id)| has_shape(&types[*id], json)) {
            let written = self.branch((position, type_id), json, depth);
            let encoded = self.out.split_off(start);
            let fitted = std::mem::replace(&mut self.fitted, fitted_before);
            match written {
                Ok(()) if self.source == JsonOrigin::Default => {
                    best = Some(Fit { type_id, encoded, fitted });
                    break;
                }
                Ok(()) => best = Some(self.better(best, Fit { type_id, encoded, fitted }, json)?),
                Err(fault) if self.has_ended() => return Err(fault),
                Err(fault) if fault.is_within() => {
                    let known_fields = known_fields(&types[type_id], given);
                    if nearest
                        .as_ref()
                        .is_none_or(|old| (old.known_fields, old.fitted) < (known_fields, fitted))
                    {
                        nearest = Some(NearMiss { known_fields, fitted, fault });
                    }
                }
                Err(_) => {}
            }
        }
        Ok((best, nearest))
    }

    /// Writes a value that does not name its branch. After a fault, nothing is written.
    fn plain(&mut self, all: &[Branch], json: &str, given: &Members<'_>, depth: usize) -> Result<(), Fault> {
        match self.try_branches(all, json, given, depth)? {
            (Some(fit), _) => {
                self.fitted = fit.fitted;
                self.out.extend(fit.encoded);
                Ok(())
            }
            (None, Some(miss)) => {
                self.fitted = miss.fitted;
                Err(miss.fault)
            }
            (None, None) => {
                let first = Vec::from_iter(
                    all.iter().take(8).map(|(_, id)| expected(&self.types[*id], self.bytes_form)),
                );
                Err(unexpected(&first.join(" or "), json))
            }
        }
    }

    /// Decides between two branches that take a value. Only a number means the same in both.
    fn better(&mut self, earlier: Option<Fit>, later: Fit, json: &str) -> Result<Fit, Fault> {
        let Some(earlier) = earlier else { return Ok(later) };
        if earlier.type_id == later.type_id {
            return Ok(earlier);
        }
        let first = &self.types[earlier.type_id];
        let second = &self.types[later.type_id];
        if let Some((of_first, of_second)) = rounding(first, json).zip(rounding(second, json)) {
            return Ok(if of_second < of_first { later } else { earlier });
        }
        self.is_refused = true;
        Err(Fault::new(format!(
            "it fits both {0} and {1}; name the branch, as in {{\"{0}\": VALUE}}",
            first.branch_name(),
            second.branch_name()
        )))
    }
}

/// Whether a type can take JSON that begins like this.
fn has_shape(of: &Type, json: &str) -> bool {
    match of.kind {
        Kind::Null => json == "null",
        Kind::Record(_) | Kind::Map(_) => json.starts_with('{'),
        Kind::Array(_) => json.starts_with('['),
        _ => !json.starts_with(['n', '{', '[']),
    }
}

/// How many members of an object are fields of a type.
fn known_fields(of: &Type, given: &Members<'_>) -> usize {
    match &of.kind {
        Kind::Record(record) => given.keys().filter(|name| record.field(name).is_some()).count(),
        _ => 0,
    }
}
