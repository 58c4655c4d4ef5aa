//! Checks the copies to a dead-letter topic. They are made in the name of the caller who has named the topic.

use parking_lot::Mutex;
use std::collections::HashSet;
use std::time::Duration;
use thalweg_metadata::MetadataImage;
use thalweg_queue_rules::CopyOrder;
use thalweg_types::access::{Operation, Reader, Resource};
use thalweg_types::group::GroupId;
use tokio::time::Instant;

/// A queue repeats a refused copy all the time. In this time, it gets one line in the audit log.
const REPEAT_TIME: Duration = Duration::from_secs(60);

/// Checks copies, and writes the refusals to the audit log.
#[derive(Debug, Default)]
pub struct CopyRights {
    /// The queues that have had a line, and since when they are collected.
    logged: Mutex<Option<(HashSet<GroupId>, Instant)>>,
}

impl CopyRights {
    /// Checks the rights of `owner`. Unless a broker requires access control, a missing right is only logged.
    pub fn check(
        &self,
        image: &MetadataImage,
        queue: &GroupId,
        owner: &Reader,
        order: &CopyOrder,
    ) -> Result<(), String> {
        let is_required = image.brokers().any(|broker| broker.requires_access);
        if *owner == Reader::unknown() {
            // Access control may be off, and then there is no audit log.
            if !is_required {
                return Ok(());
            }
            let why = "the dead-letter topic was named without a credential; name it again";
            self.log(queue, "", (Operation::Write, Resource::topic(order.to.as_str())), why);
            return Err(why.to_owned());
        }
        let principal = owner.principal.as_str();
        for (operation, topic) in [(Operation::Read, &order.topic), (Operation::Write, &order.to)] {
            let resource = Resource::topic(topic.as_str());
            let decision = image.authorizer().decide(owner, operation, resource);
            if decision.is_allowed() {
                continue;
            }
            self.log(queue, principal, (operation, resource), &decision.to_string());
            if is_required {
                return Err(format!(
                    "{principal}, who has named the dead-letter topic, has no right to {operation} on {resource}"
                ));
            }
        }
        Ok(())
    }

    fn log(
        &self,
        queue: &GroupId,
        principal: &str,
        (operation, resource): (Operation, Resource<'_>),
        rule: &str,
    ) {
        if self.is_line_due(queue) {
            let path = format!("dead letters of {queue}");
            tracing::info!(target: "thalweg_audit", principal, path, %operation, %resource, rule, "denied");
        }
    }

    fn is_line_due(&self, queue: &GroupId) -> bool {
        let mut logged = self.logged.lock();
        logged.take_if(|(_, since)| since.elapsed() >= REPEAT_TIME);
        let (queues, _) = logged.get_or_insert_with(|| (HashSet::new(), Instant::now()));
        queues.insert(queue.clone())
    }
}
