//! [`Fault`]: why data does not fit its schema. [`Steps`]: the limit on the work with data.

use super::MAX_DEPTH;
use crate::shortened;
use std::fmt;

/// Why data does not fit its schema, and where.
#[derive(Debug, Clone)]
pub(crate) struct Fault {
    /// The way to the value, such as `.items[2].price`.
    path: String,
    why: String,
}

impl Fault {
    #[cold]
    pub(crate) fn new(why: impl ToString) -> Fault {
        Fault { path: String::new(), why: shortened(&why.to_string(), 300) }
    }

    pub(crate) fn too_deep() -> Fault {
        Fault::new(format!("it has more than {MAX_DEPTH} levels"))
    }

    pub(crate) fn ends_early() -> Fault {
        Fault::new("the data ends too early")
    }

    /// Whether the fault lies in a field or an item, and not in the value as a whole.
    pub(crate) fn is_within(&self) -> bool {
        !self.path.is_empty()
    }

    /// The same fault, seen from the value that has this field.
    pub(crate) fn in_field(self, name: &str) -> Fault {
        Fault { path: format!(".{}{}", shortened(name, 200), self.path), ..self }
    }

    /// The same fault, seen from the list that has this item.
    pub(crate) fn in_item(self, index: usize) -> Fault {
        Fault { path: format!("[{index}]{}", self.path), ..self }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.path.trim_start_matches('.') {
            "" => f.write_str(&self.why),
            path => write!(f, "field {}: {}", shortened(path, 500), self.why),
        }
    }
}

/// The work that a key or a value may still take. A step is about one value. A few bytes can stand for many values.
#[derive(Debug)]
pub(crate) struct Steps {
    left: usize,
    /// Whether a step was refused.
    pub(crate) is_exceeded: bool,
}

impl Default for Steps {
    fn default() -> Steps {
        Steps::at_most(Steps::BASE)
    }
}

impl Steps {
    /// The steps for data of any size.
    pub(super) const BASE: usize = 2_000_000;

    pub(crate) fn at_most(left: usize) -> Steps {
        Steps { left, is_exceeded: false }
    }

    /// Allows the further steps for a key or a value of this size.
    pub(crate) fn allow_for(&mut self, bytes: usize) {
        self.left = self.left.saturating_add(1_000 + 32 * bytes);
    }

    pub(crate) fn left(&self) -> usize {
        self.left
    }

    #[inline]
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), Fault> {
        self.is_exceeded |= steps > self.left;
        self.left =
            self.left.checked_sub(steps).ok_or_else(|| Fault::new("it is too complex for its size"))?;
        Ok(())
    }
}
