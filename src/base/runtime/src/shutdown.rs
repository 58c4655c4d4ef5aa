//! [`Shutdown`]: the signal that ends a service.

use tokio_util::sync::CancellationToken;

/// The signal to end, shared by all clones. Cheap to clone. It cannot be reset.
///
/// A [child](Shutdown::child) ends with its parent, but triggering the child does not affect the parent.
#[derive(Clone, Debug, Default)]
pub struct Shutdown {
    token: CancellationToken,
}

impl Shutdown {
    /// A new signal that is not triggered.
    pub fn new() -> Self {
        Self::default()
    }

    /// Tells all clones and children to end. Further calls have no effect.
    pub fn trigger(&self) {
        self.token.cancel();
    }

    /// Whether this signal or a parent was triggered.
    pub fn is_triggered(&self) -> bool {
        self.token.is_cancelled()
    }

    /// Waits for the signal. Cancel safe.
    pub async fn triggered(&self) {
        self.token.cancelled().await;
    }

    /// A signal for one part of the service. The parent triggers the child, but not the other way round.
    pub fn child(&self) -> Self {
        Self { token: self.token.child_token() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_parent_triggers_its_children_but_not_the_reverse() {
        let parent = Shutdown::new();
        let (first, second) = (parent.child(), parent.child());
        first.trigger();
        assert!(first.is_triggered());
        assert!(!parent.is_triggered() && !second.is_triggered());
        parent.trigger();
        second.triggered().await;
        assert!(parent.clone().is_triggered());
    }
}
