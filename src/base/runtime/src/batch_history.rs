//! [`BatchHistory`]: decides whether a task lets others run before it sends a message.

/// After this many messages with a single item, the task no longer waits.
const MAX_SINGLES: u8 = 8;

/// The sizes of the last messages of a stream.
///
/// If a task yields before it sends, other tasks can add their items to the same message. That saves system
/// calls under load, but only adds latency for a single caller. Under load some messages have several items
/// even without a yield, and the task then yields again.
#[derive(Debug, Default)]
pub struct BatchHistory {
    // The number of consecutive messages with a single item, up to `MAX_SINGLES`.
    singles: u8,
}

impl BatchHistory {
    /// Whether other tasks are likely to add items if this one yields.
    pub fn is_busy(&self) -> bool {
        self.singles < MAX_SINGLES
    }

    /// Notes the number of items in a message.
    pub fn sent(&mut self, items: usize) {
        match items {
            0 => {}
            1 => self.singles = MAX_SINGLES.min(self.singles + 1),
            _ => self.singles = 0,
        }
    }

    /// Yields if [`is_busy`](Self::is_busy).
    pub async fn yield_if_busy(&self) {
        if self.is_busy() {
            tokio::task::yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_caller_does_not_wait_until_others_appear() {
        let mut history = BatchHistory::default();
        for _ in 0..MAX_SINGLES {
            assert!(history.is_busy());
            history.sent(1);
        }
        for items in [1, 0, 1] {
            history.sent(items);
            assert!(!history.is_busy());
        }
        history.sent(2);
        history.sent(1);
        assert!(history.is_busy());
    }
}
