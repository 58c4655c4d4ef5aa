//! [`Types`]: a schema as a graph, in which all names are resolved.

use super::decimal::Decimal;
use super::time::TimeType;
use crate::data::without_index;
use std::collections::{HashMap, HashSet};
use std::ops::Index;

/// The types of a schema and of its references.
#[derive(Debug)]
pub(crate) struct Types(pub(super) Vec<Type>);

/// The position of a type in [`Types`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct TypeId(pub(super) usize);

/// The type of the whole schema.
pub(super) const ROOT: TypeId = TypeId(0);

#[derive(Debug)]
pub(super) struct Type {
    pub(super) kind: Kind,
    /// Only records, enums and fixed types have one.
    pub(super) name: Option<Name>,
    pub(super) logical: Option<Logical>,
}

/// What decides the binary encoding of a type.
#[derive(Debug)]
pub(super) enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    /// With its size in bytes.
    Fixed(usize),
    Enum(Box<Enum>),
    Array(TypeId),
    Map(TypeId),
    /// No branch is a union itself.
    Union(Vec<TypeId>),
    Record(Box<Record>),
}

/// The names of a type, with their namespaces.
#[derive(Debug)]
pub(super) struct Name {
    pub(super) full: String,
    pub(super) aliases: Vec<String>,
    /// Whether a union has this type, and one whose name differs only in its namespace.
    pub(super) needs_namespace: bool,
}

/// What the bytes or the number of a type mean.
#[derive(Debug, Clone, Copy)]
pub(super) enum Logical {
    Decimal(Decimal),
    Time(TimeType),
}

#[derive(Debug)]
pub(super) struct Enum {
    pub(super) symbols: Vec<String>,
    /// The position of each symbol.
    pub(super) positions: HashMap<String, usize>,
    /// The symbol that a reader gets for one that it lacks.
    pub(super) default: Option<String>,
}

#[derive(Debug)]
pub(super) struct Record {
    pub(super) fields: Vec<Field>,
    /// The position of each field, by its name.
    pub(super) positions: HashMap<String, usize>,
    /// The aliases of all fields.
    pub(super) aliases: HashSet<String>,
}

#[derive(Debug)]
pub(super) struct Field {
    pub(super) name: String,
    /// In alphabetical order.
    pub(super) aliases: Vec<String>,
    pub(super) type_id: TypeId,
    /// As JSON. It may have the wrong type.
    pub(super) default: Option<String>,
}

impl Field {
    /// The field's path, in a record with this path. That of the whole value is empty.
    pub(super) fn path_in(&self, record: &str) -> String {
        if record.is_empty() { self.name.clone() } else { format!("{record}.{}", self.name) }
    }
}

impl Types {
    /// Whether the JSON of a union names its branch. It does not if there is only one besides null.
    pub(super) fn names_branch(&self, branches: &[TypeId]) -> bool {
        match branches {
            [] | [_] => false,
            [first, second] => !self[*first].is_null() && !self[*second].is_null(),
            _ => true,
        }
    }

    /// Whether the JSON of a type can have a field with this path. Within an array, the path may omit the index.
    pub(super) fn has_field(&self, id: TypeId, path: &[String]) -> bool {
        let [name, rest @ ..] = path else { return true };
        match &self[id].kind {
            Kind::Record(record) => {
                record.field(name).is_some_and(|field| self.has_field(field.type_id, rest))
            }
            Kind::Map(values) => self.has_field(*values, rest),
            Kind::Array(items) => self.has_field(*items, without_index(path)),
            Kind::Union(branches) if self.names_branch(branches) => branches
                .iter()
                .any(|branch| self[*branch].branch_name() == name && self.has_field(*branch, rest)),
            Kind::Union(branches) => branches.iter().any(|branch| self.has_field(*branch, path)),
            _ => false,
        }
    }
}

impl Index<TypeId> for Types {
    type Output = Type;

    fn index(&self, id: TypeId) -> &Type {
        &self.0[id.0]
    }
}

impl Type {
    pub(super) fn is_null(&self) -> bool {
        matches!(self.kind, Kind::Null)
    }

    /// Whether the JSON of the type can be a number.
    pub(super) fn is_number(&self) -> bool {
        self.logical.is_some() || matches!(self.kind, Kind::Int | Kind::Long | Kind::Float | Kind::Double)
    }

    /// Whether one of the type's aliases is the full name of another type.
    pub(super) fn has_alias_for(&self, other: &Type) -> bool {
        self.name
            .as_ref()
            .zip(other.name.as_ref())
            .is_some_and(|(own, other)| own.aliases.contains(&other.full))
    }

    /// The name of the type in the JSON of a union.
    pub(super) fn branch_name(&self) -> &str {
        self.name.as_ref().map_or(self.kind.keyword(), |name| &name.full)
    }
}

impl Kind {
    pub(super) fn keyword(&self) -> &'static str {
        match self {
            Kind::Null => "null",
            Kind::Boolean => "boolean",
            Kind::Int => "int",
            Kind::Long => "long",
            Kind::Float => "float",
            Kind::Double => "double",
            Kind::Bytes => "bytes",
            Kind::String => "string",
            Kind::Fixed(_) => "fixed",
            Kind::Enum(_) => "enum",
            Kind::Array(_) => "array",
            Kind::Map(_) => "map",
            Kind::Union(_) => "union",
            Kind::Record(_) => "record",
        }
    }
}

impl Name {
    /// The name without its namespace.
    pub(super) fn short(&self) -> &str {
        self.full.rsplit('.').next().unwrap_or_default()
    }
}

impl Record {
    pub(super) fn field(&self, name: &str) -> Option<&Field> {
        self.positions.get(name).map(|position| &self.fields[*position])
    }
}
