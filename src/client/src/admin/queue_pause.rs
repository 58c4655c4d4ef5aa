//! Pauses and resumes queues.

use super::Admin;
use crate::ClientError;
use thalweg_types::queue::settings::PAUSED;

impl Admin {
    /// Stops the deliveries of a queue. Its workers stay connected, and can finish their jobs. Fails with
    /// `UNKNOWN_GROUP` if the queue does not exist.
    pub async fn pause_queue(&self, id: &str) -> Result<(), ClientError> {
        // A change of settings would create a queue with a mistyped id.
        self.describe_queue_settings(id).await?;
        self.configure_queue(id, [(PAUSED, "true")], &[]).await.map(drop)
    }

    /// Lets a paused queue deliver again. Fails with `UNKNOWN_GROUP` if the queue does not exist.
    pub async fn resume_queue(&self, id: &str) -> Result<(), ClientError> {
        self.describe_queue_settings(id).await?;
        let set: [(&str, &str); 0] = [];
        self.configure_queue(id, set, &[PAUSED.to_owned()]).await.map(drop)
    }
}
