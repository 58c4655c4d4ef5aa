//! Chooses the broker that runs the cluster-wide tasks, and starts and stops work when the metadata changes.

use std::future::pending;
use std::sync::Arc;
use thalweg_cluster_logs::BrokerContext;
use thalweg_metadata::MetadataImage;
use thalweg_types::BrokerId;

/// The broker that runs the cluster-wide tasks: the active one with the lowest id. Brokers of different releases
/// must agree on this rule.
pub fn elected(image: &MetadataImage) -> Option<BrokerId> {
    image.active_brokers().next().map(|broker| broker.id)
}

/// Waits until the metadata meets a condition.
pub async fn wait_for_image(
    context: &BrokerContext,
    condition: impl Fn(&MetadataImage) -> bool,
) -> Arc<MetadataImage> {
    let mut versions = context.metadata.watch();
    loop {
        let image = context.metadata.snapshot();
        if condition(&image) {
            return image;
        }
        versions.changed().await.expect("the context keeps the sender");
    }
}

/// Starts `work` whenever the metadata begins to meet a condition. When that ends, it cancels the work and calls
/// `on_stop`. Never returns.
pub async fn run_while<F: Future<Output = ()>>(
    context: &BrokerContext,
    condition: impl Fn(&MetadataImage) -> bool,
    work: impl Fn() -> F,
    on_stop: impl Fn(),
) {
    loop {
        wait_for_image(context, &condition).await;
        let running = async {
            work().await;
            pending().await
        };
        tokio::select! {
            // The work must not take another step after the condition has ended.
            biased;
            _ = wait_for_image(context, |image| !condition(image)) => {}
            () = running => {}
        }
        on_stop();
    }
}
