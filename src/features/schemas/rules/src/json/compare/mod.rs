//! Whether a reader's schema allows all values that a writer's schema allows. In case of doubt, it does not.
//!
//! As in Confluent's registry, `oneOf` counts as `anyOf`, `format` is ignored, a writer without `type` has the kinds that
//! its keywords describe, and a property with a default may become required.

mod plain;
mod unevaluated;

use super::graph::{ALL_KINDS, ANY, Id, Kinds, NULL, Node, Plain, TYPES, Types, kind_names};
use super::value::Json;
use crate::compare::{Budget, Pairs, Problems};
use std::collections::HashMap;
use thalweg_proto::ApiError;

type Compared = Result<Problems, ApiError>;

pub(crate) fn compare(reader: &Types, writer: &Types, budget: &mut Budget) -> Compared {
    budget.spend((reader.weight() + writer.weight()) / 8)?;
    // Only annotations differ. That is compatible, however complex the schemas are.
    if reader.root == writer.root && reader.nodes == writer.nodes {
        return Ok(Problems::default());
    }
    let pairs = Pairs::new(budget);
    let mut comparison =
        Comparison { reader, writer, is_reversed: false, pairs, last_branches: HashMap::new() };
    comparison.allows(reader.root, writer.root, ALL_KINDS)
}

/// What is asked about two nodes, for the values of some kinds.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Question {
    Allows(Kinds),
    Evaluates(Kinds),
}

/// The nodes of the reader and the writer. With `true`, the reader's node is one of the writer's schema, and the reverse.
type Pair = (Id, Id, Question, bool);

struct Comparison<'a> {
    reader: &'a Types,
    writer: &'a Types,
    is_reversed: bool,
    pairs: Pairs<'a, Pair>,
    /// The branch of each node that has matched last. Branches usually keep their order, so a search begins there.
    last_branches: HashMap<(Id, bool), usize>,
}

impl Comparison<'_> {
    /// Whether the reader's node allows all values of these kinds that the writer's allows.
    fn allows(&mut self, reader: Id, writer: Id, kinds: Kinds) -> Compared {
        let kinds = kinds & self.kinds_of(writer)?;
        if reader == ANY || kinds == 0 {
            return Ok(Problems::default());
        }
        let pair = (reader, writer, Question::Allows(kinds), self.is_reversed);
        if let Some(known) = self.pairs.begin(&pair)? {
            return Ok(known);
        }
        let problems = self.new_pair(reader, writer, kinds)?;
        self.pairs.end(pair, problems)
    }

    fn allows_all(&mut self, reader: Id, writer: Id) -> Result<bool, ApiError> {
        Ok(self.allows(reader, writer, ALL_KINDS)?.is_empty())
    }

    /// Whether the writer's node allows all that the reader's allows.
    fn allows_reversed(&mut self, reader: Id, writer: Id) -> Result<bool, ApiError> {
        (self.reader, self.writer, self.is_reversed) = (self.writer, self.reader, !self.is_reversed);
        let problems = self.allows(writer, reader, ALL_KINDS)?;
        (self.reader, self.writer, self.is_reversed) = (self.writer, self.reader, !self.is_reversed);
        Ok(problems.is_empty())
    }

    /// The kinds that the values of a writer's node can have at most.
    fn kinds_of(&mut self, writer: Id) -> Result<Kinds, ApiError> {
        self.pairs.budget.spend(1)?;
        let nodes = &self.writer.nodes;
        match &nodes[writer] {
            Node::Plain(plain) => Ok(plain.kinds.unwrap_or(ALL_KINDS)),
            Node::All(parts) => {
                parts.iter().try_fold(ALL_KINDS, |kinds, part| Ok(kinds & self.kinds_of(*part)?))
            }
            Node::Either(branches, _) => {
                branches.iter().try_fold(0, |kinds, branch| Ok(kinds | self.kinds_of(*branch)?))
            }
            Node::Values(_, kinds) => Ok(*kinds),
            Node::Unevaluated(node) => self.kinds_of(node.inner),
            Node::Not(_) | Node::If(_) | Node::Contains(_) | Node::Names(_) => Ok(ALL_KINDS),
        }
    }

    fn new_pair(&mut self, reader: Id, writer: Id, kinds: Kinds) -> Compared {
        let read = &self.reader.nodes[reader];
        let written = &self.writer.nodes[writer];
        let mut problems = Problems::default();
        match (read, written) {
            (_, Node::Either(branches, _)) => {
                for branch in branches {
                    problems.add_within("", self.allows(reader, *branch, kinds)?);
                }
            }
            (Node::All(parts), _) => {
                for part in parts {
                    problems.add_within("", self.allows(*part, writer, kinds)?);
                }
            }
            (Node::Either(branches, _), _) => {
                problems = self.any_branch(reader, branches, writer, kinds)?;
                if let Some(parts) = written.parts()
                    && !problems.is_empty()
                    && self.any_part(reader, parts, kinds)?.is_empty()
                {
                    return Ok(Problems::default());
                }
            }
            (_, Node::All(parts)) => return self.any_part(reader, parts, kinds),
            (Node::Unevaluated(_), Node::Unevaluated(written))
                if self.allows(reader, written.inner, kinds)?.is_empty() => {}
            (Node::Unevaluated(read), _) => return self.unevaluated(read, writer, kinds),
            (_, Node::Unevaluated(written)) => return self.allows(reader, written.inner, kinds),
            (Node::Plain(read), Node::Plain(written)) => return self.plain(read, written, kinds),
            (Node::Plain(read), _) => return self.plain(read, &Plain::default(), kinds),
            (Node::Values(read, _), Node::Values(written, _)) => {
                self.pairs.budget.spend(read.iter().chain(written).map(Json::weight).sum())?;
                for value in written.difference(read) {
                    problems.add("", format_args!("the reader does not allow the value {value}"));
                }
            }
            (Node::Values(read, _), _) if kinds == NULL && read.contains(&Json::Null) => {}
            (Node::Values(..), _) => problems.add("", format_args!("only the reader has a list of values")),
            (Node::Not(read), Node::Not(written)) if self.allows_reversed(*read, *written)? => {}
            (Node::Not(_), _) => problems.add("", format_args!("the reader's \"not\" excludes more")),
            (Node::If(read), Node::If(written)) if self.are_equal(read, written)? => {}
            (Node::If(_), _) => return Ok(differs("if")),
            (Node::Contains(read), Node::Contains(written))
                if read.least <= written.least
                    && read.most >= written.most
                    && self.are_equal(&[read.item], &[written.item])? => {}
            (Node::Contains(_), _) => return Ok(differs("contains")),
            (Node::Names(read), Node::Names(written)) if self.allows_all(*read, *written)? => {}
            (Node::Names(_), _) => return Ok(differs("propertyNames")),
        }
        Ok(problems)
    }

    fn are_equal(&mut self, readers: &[Id], writers: &[Id]) -> Result<bool, ApiError> {
        for (reader, writer) in readers.iter().zip(writers) {
            if !self.allows_all(*reader, *writer)? || !self.allows_reversed(*reader, *writer)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Each kind of the writer needs a branch of the reader.
    fn any_branch(&mut self, reader: Id, branches: &[Id], writer: Id, kinds: Kinds) -> Compared {
        let mut problems = Problems::default();
        for kind in TYPES
            .iter()
            .filter(|(name, _)| *name != "integer")
            .map(|(_, one)| one & kinds)
            .filter(|kind| *kind != 0)
        {
            let mut nearest = lacks_kinds(kind);
            let last = self.last_branches.get(&(reader, self.is_reversed)).copied().unwrap_or(0);
            for index in (last..branches.len()).chain(0..last) {
                let of_branch = self.allows(branches[index], writer, kind)?;
                if of_branch.is_empty() {
                    self.last_branches.insert((reader, self.is_reversed), index);
                    nearest = of_branch;
                    break;
                } else if of_branch.names_a_field() && !nearest.names_a_field() {
                    nearest = of_branch;
                }
            }
            problems.add_within("", nearest);
        }
        Ok(problems)
    }

    /// The writer's values meet all its conditions, so one of these is enough.
    fn any_part(&mut self, reader: Id, parts: &[Id], kinds: Kinds) -> Compared {
        let mut first = None;
        for part in parts {
            let problems = self.allows(reader, *part, kinds)?;
            if problems.is_empty() {
                return Ok(problems);
            }
            first.get_or_insert(problems);
        }
        first.map_or_else(|| self.allows(reader, ANY, kinds), Ok)
    }
}

fn lacks_kinds(kinds: Kinds) -> Problems {
    Problems::of(format_args!("the reader does not allow the type {}", kind_names(kinds).join(", ")))
}

fn differs(keyword: &str) -> Problems {
    Problems::of(format_args!("the reader's \"{keyword}\" is not that of the writer"))
}
