//! Converts the writes of transactions to messages, and back.

use crate::internal::v1 as internal;
use thalweg_types::transaction::{TransactionWrite, WriteContent, WriteKind, WriteTarget};

impl From<TransactionWrite> for internal::TransactionWrite {
    fn from(write: TransactionWrite) -> internal::TransactionWrite {
        let WriteTarget { kind, group, topic, partition } = write.target;
        let kind = match kind {
            WriteKind::Records => internal::WriteKind::Unspecified,
            WriteKind::Delayed => internal::WriteKind::Delayed,
            WriteKind::Offset => internal::WriteKind::Offset,
            WriteKind::Group => internal::WriteKind::Group,
        };
        let WriteContent { start, end, digest } = write.content;
        internal::TransactionWrite { kind: kind.into(), group, topic, partition, start, end, digest }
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
        let content = WriteContent { start: write.start, end: write.end, digest: write.digest };
        TransactionWrite { target, content }
    }
}
