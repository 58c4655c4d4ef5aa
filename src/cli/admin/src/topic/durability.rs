//! Prints the broker's warnings about the durability of topics.

use super::may_describe;
use thalweg_client::{Admin, proto};

/// Prints the warnings of a described topic.
pub fn warn(topic: &proto::Topic) {
    for warning in &topic.warnings {
        eprintln!("warning: {warning}");
    }
}

/// Fetches and prints the warnings of a topic. Errors are ignored, because the change has succeeded.
pub async fn warn_after_change(admin: &Admin, name: &str) {
    if let Ok(true) = may_describe(admin, name).await
        && let Ok(topics) = admin.describe_topics(&[name.to_owned()]).await
    {
        topics.iter().for_each(warn);
    }
}
