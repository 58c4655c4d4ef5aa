//! `consume --group --until-end`: finds out whether the group has read what existed at the start.

use super::ends::{acknowledged_ends, partitions_of};
use crate::open_transactions::wait_until_ended;
use std::collections::BTreeMap;
use std::time::Duration;
use thalweg_cli_common::error::CliError;
use thalweg_client::{Client, Consumer, Isolation};
use thalweg_types::{Offset, TopicPartition};

/// Time limit of a request for committed offsets. Reading waits for it.
const COMMITTED_LIMIT: Duration = Duration::from_secs(1);

/// The partitions that the group has not read to their ends yet, with the ends at the start of the command.
pub struct GroupEnds(BTreeMap<TopicPartition, Offset>);

impl GroupEnds {
    /// The ends of all partitions of `topics`, as they are now. A reader of committed records waits here for the
    /// open transactions.
    pub async fn of(
        client: &Client,
        topics: &[String],
        isolation: Isolation,
        timeout_ms: Option<u64>,
    ) -> Result<GroupEnds, CliError> {
        let mut ends = acknowledged_ends(client, partitions_of(client, topics).await?, timeout_ms).await?;
        ends.retain(|_, end| *end > Offset::ZERO);
        if isolation == Isolation::ReadCommitted {
            wait_until_ended(client, &ends, timeout_ms).await?;
        }
        Ok(GroupEnds(ends))
    }

    /// One of the partitions that the group had not read to their ends at the last check.
    pub fn first_unread(&self) -> Option<&TopicPartition> {
        self.0.keys().next()
    }

    /// Whether the group has read all partitions to their ends. This member's positions count for its own
    /// partitions. For those of other members, the committed offsets count. The consumer is not changed; a
    /// shared reference to it could not move between threads.
    pub async fn are_reached(&mut self, consumer: &mut Consumer) -> bool {
        self.0.retain(|at, end| consumer.position(at).is_none_or(|position| position < *end));
        let own = consumer.assignment();
        let others: Vec<_> = self.0.keys().filter(|at| !own.contains(at)).cloned().collect();
        if !others.is_empty() {
            // After an error, the next call asks again.
            let committed = tokio::time::timeout(COMMITTED_LIMIT, consumer.committed(&others)).await;
            let committed = committed.ok().and_then(Result::ok).unwrap_or_default();
            self.0.retain(|at, end| committed.get(at).is_none_or(|committed| committed.offset < *end));
        }
        self.0.is_empty()
    }
}
