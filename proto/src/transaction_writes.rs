//! Converts the refused writes of transactions to messages, and back.

use crate::internal::v1 as internal;
use thalweg_core::transaction::{RefusedWrites, TransactionWrite, WriteKind, WriteTarget};

impl From<TransactionWrite> for internal::TransactionWrite {
    fn from(write: TransactionWrite) -> internal::TransactionWrite {
        let WriteTarget { kind, group, topic, partition } = write.target;
        let kind = match kind {
            WriteKind::Records => internal::WriteKind::Unspecified,
            WriteKind::Delayed => internal::WriteKind::Delayed,
            WriteKind::Offset => internal::WriteKind::Offset,
            WriteKind::Group => internal::WriteKind::Group,
        };
        internal::TransactionWrite { kind: kind.into(), group, topic, partition, end: write.end }
    }
}

impl From<internal::TransactionWrite> for TransactionWrite {
    fn from(write: internal::TransactionWrite) -> TransactionWrite {
        let kind = match write.kind() {
            internal::WriteKind::Unspecified => WriteKind::Records,
            internal::WriteKind::Delayed => WriteKind::Delayed,
            internal::WriteKind::Offset => WriteKind::Offset,
            internal::WriteKind::Group => WriteKind::Group,
        };
        let target = WriteTarget::new(kind, &write.group, &write.topic, write.partition);
        TransactionWrite { target, end: write.end }
    }
}

impl From<&RefusedWrites> for internal::RefusedWrites {
    fn from(refused: &RefusedWrites) -> internal::RefusedWrites {
        internal::RefusedWrites {
            version: refused.version,
            writes: refused.writes().map(Into::into).collect(),
            are_too_many: refused.are_too_many,
        }
    }
}
