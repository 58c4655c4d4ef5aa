//! [`Revision`]: the rules by which a schema was read when it was stored.

use thalweg_proto::internal::v1::StoredSchema;

/// A stored schema keeps its hashes, and its meaning where no specification decides. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Revision {
    /// Releases up to 0.10. They rounded numbers, shortened ambiguous Avro names, and assumed JSON Schema's draft 7.
    First = 0,
    Current = 1,
}

impl Revision {
    pub(crate) fn of(stored: &StoredSchema) -> Revision {
        if stored.revision == Revision::First as u32 { Revision::First } else { Revision::Current }
    }
}
