//! [`Contacts`]: notices when a reader's followers lose their leaders. An idle partition looks the same
//! without it.

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use std::sync::Arc;
use std::time::Duration;
use thalweg_partition::replicas::LeaderContact;

/// How often the leaders are asked.
const INTERVAL: Duration = Duration::from_secs(1);

/// The contacts on which the partitions of one reader depend.
#[derive(Default)]
pub struct Contacts {
    /// Each with its number of partitions.
    used: Vec<(Arc<LeaderContact>, usize)>,
    /// Ends with whether all leaders have answered.
    check: Option<BoxFuture<'static, bool>>,
}

impl Contacts {
    /// Adds a partition.
    pub fn add(&mut self, contact: &Arc<LeaderContact>) {
        match self.used.iter_mut().find(|(used, _)| Arc::ptr_eq(used, contact)) {
            Some((_, count)) => *count += 1,
            None => self.used.push((Arc::clone(contact), 1)),
        }
    }

    /// Removes a partition.
    pub fn remove(&mut self, contact: &Arc<LeaderContact>) {
        self.used.retain_mut(|(used, count)| {
            *count -= usize::from(Arc::ptr_eq(used, contact));
            *count > 0
        });
    }

    /// Waits until a leader has not answered. Cancel safe.
    pub async fn lost(&mut self) {
        while !self.used.is_empty() {
            let check = self.check.get_or_insert_with(|| {
                let contacts = Vec::from_iter(self.used.iter().map(|(contact, _)| Arc::clone(contact)));
                let check = async move {
                    tokio::time::sleep(INTERVAL).await;
                    let answers = join_all(contacts.iter().map(|contact| contact.wait(contact.ask()))).await;
                    !answers.contains(&false)
                };
                check.boxed()
            });
            let have_answered = check.await;
            self.check = None;
            if !have_answered {
                return;
            }
        }
        std::future::pending().await
    }
}
