//! Checks a value against the graph of a schema, and counts its steps.

mod nearest;
mod plain;

use super::graph::{Choice, Contains, Id, Kinds, Node, Types, Unevaluated, has_kind, kind_names, kind_of};
use super::value::{BYTES_OF_STEP, Json};
use crate::data::{Fault, Formats, Steps};
use std::collections::BTreeSet;

/// The most conditions that are checked within each other.
const MAX_DEPTH: usize = 1_000;
/// The most allowed values that a message names.
const MAX_NAMED_VALUES: usize = 10;

pub(super) fn validate(
    types: &Types,
    value: &Json,
    formats: Formats,
    steps: &mut Steps,
) -> Result<(), Fault> {
    let mut validator = Validator { types, formats, steps, depth: 0, is_trying: false };
    validator.check(types.root, value, &mut []).map_err(|stop| match stop {
        Stop::Refused(fault) => fault,
        Stop::Unfit => Fault::new("it does not fit"),
    })
}

/// Why a check has ended early.
enum Stop {
    /// The value does not fit a condition that was only tried, such as a branch.
    Unfit,
    /// The whole value is refused. A limit always has this result, so that `not` cannot turn it into a success.
    Refused(Fault),
}

impl From<Fault> for Stop {
    fn from(fault: Fault) -> Stop {
        Stop::Refused(fault)
    }
}

impl Stop {
    fn in_field(self, name: &str) -> Stop {
        match self {
            Stop::Unfit => Stop::Unfit,
            Stop::Refused(fault) => Stop::Refused(fault.in_field(name)),
        }
    }

    /// The same, seen from the object or array that has the part with this index.
    fn in_part(self, value: &Json, index: usize) -> Stop {
        match (self, value.fields().get(index)) {
            (stop, Some((name, _))) => stop.in_field(name),
            (Stop::Refused(fault), None) => Stop::Refused(fault.in_item(index)),
            (Stop::Unfit, None) => Stop::Unfit,
        }
    }
}

type Checked<T = ()> = Result<T, Stop>;

/// For each part of a value: whether a schema was applied to it. Empty unless an [`Unevaluated`] needs to know.
type Evaluated = [bool];

fn mark(evaluated: &mut Evaluated, index: usize) {
    if let Some(is_evaluated) = evaluated.get_mut(index) {
        *is_evaluated = true;
    }
}

struct Validator<'a> {
    types: &'a Types,
    formats: Formats,
    steps: &'a mut Steps,
    depth: usize,
    /// Whether the present condition may fail without making the whole value invalid.
    is_trying: bool,
}

impl Validator<'_> {
    /// Fails unless the condition holds. The reason is put into words only if someone will read it.
    fn require(&self, holds: bool, why: impl FnOnce() -> String) -> Checked {
        if holds { Ok(()) } else { Err(self.unfit(why)) }
    }

    fn unfit(&self, why: impl FnOnce() -> String) -> Stop {
        if self.is_trying { Stop::Unfit } else { Stop::Refused(Fault::new(why())) }
    }

    /// Takes one step, one level deeper.
    fn deeper<T>(&mut self, work: impl FnOnce(&mut Self) -> Checked<T>) -> Checked<T> {
        self.steps.spend(1)?;
        if self.depth >= MAX_DEPTH {
            return Err(Fault::new(format!("more than {MAX_DEPTH} schemas apply within each other")).into());
        }
        self.depth += 1;
        let result = work(self);
        self.depth -= 1;
        result
    }

    fn check(&mut self, id: Id, value: &Json, evaluated: &mut Evaluated) -> Checked {
        let types = self.types;
        self.deeper(|validator| validator.node(&types.nodes[id], value, evaluated))?;
        if let (Formats::Checked, Json::String(text)) = (self.formats, value)
            && let Some(format) = types.formats.get(&id)
            && !format.allows(text, self.steps)?
        {
            return Err(self.unfit(|| format!("it does not have the format {}", format.name())));
        }
        Ok(())
    }

    /// Tries a condition. What it has evaluated counts only if the value fits.
    fn fits(&mut self, id: Id, value: &Json, evaluated: &mut Evaluated) -> Checked<bool> {
        self.steps.spend(evaluated.len() / BYTES_OF_STEP)?;
        let mut tried = evaluated.to_vec();
        let was_trying = std::mem::replace(&mut self.is_trying, true);
        let result = self.check(id, value, &mut tried);
        self.is_trying = was_trying;
        if let Err(Stop::Unfit) = result {
            return Ok(false);
        }
        evaluated.copy_from_slice(&tried);
        result.map(|()| true)
    }

    fn node(&mut self, node: &Node, value: &Json, evaluated: &mut Evaluated) -> Checked {
        match node {
            Node::Plain(plain) => self.plain(plain, value, evaluated),
            Node::All(parts) => parts.iter().try_for_each(|part| self.check(*part, value, evaluated)),
            Node::Either(branches, choice) => self.either(branches, *choice, value, evaluated),
            Node::Not(id) => {
                let fits = self.fits(*id, value, &mut [])?;
                self.require(!fits, || "it fits the schema in \"not\"".to_owned())
            }
            Node::Values(values, kinds) => {
                let is_listed = has_kind(value, *kinds) && self.is_among(values, value)?;
                self.require(is_listed, || expected_values(values))
            }
            Node::If([condition, then, otherwise]) => {
                let next = if self.fits(*condition, value, evaluated)? { then } else { otherwise };
                self.check(*next, value, evaluated)
            }
            Node::Contains(contains) => self.contains(contains, value, evaluated),
            Node::Names(id) => self.names(*id, value),
            Node::Unevaluated(unevaluated) => self.unevaluated(unevaluated, value, evaluated),
        }
    }

    fn is_among(&mut self, values: &BTreeSet<Json>, value: &Json) -> Checked<bool> {
        self.steps.spend(value.weight() * search_steps(values.len()))?;
        Ok(values.contains(value))
    }

    fn either(
        &mut self,
        branches: &[Id],
        choice: Choice,
        value: &Json,
        evaluated: &mut Evaluated,
    ) -> Checked {
        let mut fitting = None;
        for (number, branch) in (1..).zip(branches) {
            if !self.fits(*branch, value, evaluated)? {
                continue;
            }
            match (choice, fitting) {
                (Choice::AnyOf, _) if evaluated.is_empty() => return Ok(()),
                (Choice::OneOf, Some(first)) => {
                    return Err(self
                        .unfit(|| format!("it fits both branch {first} and branch {number} of \"oneOf\"")));
                }
                _ => fitting = Some(number),
            }
        }
        match fitting {
            Some(_) => Ok(()),
            None if self.is_trying => Err(Stop::Unfit),
            None => self.explain(branches, value),
        }
    }

    fn contains(&mut self, contains: &Contains, value: &Json, evaluated: &mut Evaluated) -> Checked {
        let Json::Array(items) = value else { return Ok(()) };
        let Contains { item: id, least, most, evaluates } = *contains;
        let mut count = 0;
        for (index, item) in items.iter().enumerate() {
            if self.fits(id, item, &mut []).map_err(|stop| stop.in_part(value, index))? {
                count += 1;
                if evaluates {
                    mark(evaluated, index);
                }
            }
        }
        self.require(count >= least, || {
            format!("{count} of its items fit \"contains\", but at least {least} must")
        })?;
        self.require(count <= most, || {
            format!("{count} of its items fit \"contains\", but at most {most} may")
        })
    }

    fn names(&mut self, id: Id, value: &Json) -> Checked {
        for (name, _) in value.fields() {
            self.steps.spend(1 + name.len() / BYTES_OF_STEP)?;
            self.check(id, &Json::String(name.clone()), &mut []).map_err(|stop| match stop {
                Stop::Unfit => Stop::Unfit,
                Stop::Refused(fault) => {
                    Fault::new(format!("its name is not allowed: {fault}")).in_field(name).into()
                }
            })?;
        }
        Ok(())
    }

    fn unevaluated(&mut self, node: &Unevaluated, value: &Json, evaluated: &mut Evaluated) -> Checked {
        if !has_kind(value, node.kind) {
            return self.check(node.inner, value, evaluated);
        }
        let mut own = vec![false; value.items().len() + value.fields().len()];
        self.steps.spend(own.len() / 8)?;
        self.check(node.inner, value, &mut own)?;
        for (index, part) in value.parts().enumerate().filter(|(index, _)| !own[*index]) {
            self.check(node.rest, part, &mut []).map_err(|stop| stop.in_part(value, index))?;
        }
        evaluated.fill(true);
        Ok(())
    }
}

/// The steps of a search among so many sorted values.
fn search_steps(count: usize) -> usize {
    1 + count.max(1).ilog2() as usize / 2
}

const NOT_ALLOWED: &str = "the schema does not allow it";

fn expected_kinds(kinds: Kinds, value: &Json) -> String {
    if kinds == 0 {
        return NOT_ALLOWED.to_owned();
    }
    format!(
        "expected {}, but it is of the type {}",
        kind_names(kinds).join(" or "),
        kind_names(kind_of(value)).concat()
    )
}

fn expected_values<'a>(values: impl IntoIterator<Item = &'a Json>) -> String {
    let mut values = values.into_iter();
    let named = Vec::from_iter(values.by_ref().take(MAX_NAMED_VALUES).map(Json::to_string));
    let more = if values.next().is_some() { ", …" } else { "" };
    match named.as_slice() {
        [] => NOT_ALLOWED.to_owned(),
        [only] => format!("expected {only}"),
        _ => format!("expected one of {}{more}", named.join(", ")),
    }
}
