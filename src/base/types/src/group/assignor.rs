//! The names of the strategies that assign partitions to the members of a group.

use std::fmt;
use std::str::FromStr;

/// An assignment strategy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Assignor {
    /// For each topic on its own, each member gets consecutive partitions. If the number is not divisible,
    /// the first members get one more. Topics with the same number of partitions are co-partitioned.
    Range,
    /// Distributes all partitions in turn, topic by topic.
    RoundRobin,
    /// Distributes the partitions as evenly as possible with as few moves as possible. If neither suffers, a
    /// member gets partitions with a replica in its rack. This is Kafka's `uniform` assignor (KIP-848);
    /// `sticky` is another name for it.
    #[default]
    Uniform,
}

/// There is no assignor with this name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("there is no assignor {0:?}; use \"uniform\" (or \"sticky\"), \"range\" or \"roundrobin\"")]
pub struct UnknownAssignor(pub String);

impl Assignor {
    /// The name, as in a group's configuration.
    pub const fn name(self) -> &'static str {
        match self {
            Assignor::Range => "range",
            Assignor::RoundRobin => "roundrobin",
            Assignor::Uniform => "uniform",
        }
    }
}

impl FromStr for Assignor {
    type Err = UnknownAssignor;

    fn from_str(name: &str) -> Result<Assignor, UnknownAssignor> {
        match name {
            "range" => Ok(Assignor::Range),
            "roundrobin" => Ok(Assignor::RoundRobin),
            "uniform" | "sticky" => Ok(Assignor::Uniform),
            _ => Err(UnknownAssignor(name.chars().take(64).collect())),
        }
    }
}

impl fmt::Display for Assignor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
