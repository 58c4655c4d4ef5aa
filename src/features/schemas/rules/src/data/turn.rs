//! [`Turn`]: the work that a request does before other requests get its thread.

use super::Steps;

/// The bytes of parsed schemas after which a turn is over.
const PARSED_BYTES: usize = 8 << 20;
/// The bytes of parsed schemas after which a turn that has gone on parses no more.
const MAX_PARSED_BYTES: usize = 40 << 20;
/// The excess of steps after which a turn that has gone on gives data only the steps for its size.
const MAX_EXCESS_STEPS: usize = 16 * Steps::BASE;

/// Counts the work for many records. Each key or value has the same limit as if it were alone, so the caller should
/// pause when the turn [is over](Turn::is_over). If it cannot, the work is still bounded.
#[derive(Debug, Default)]
pub(super) struct Turn {
    /// The steps that the sizes of the data so far allow.
    earned: usize,
    used: usize,
    parsed_bytes: usize,
}

impl Turn {
    /// Does the work for one key or value of this size.
    pub(super) fn run<T>(&mut self, bytes: usize, work: impl FnOnce(&mut Steps) -> T) -> T {
        let base = if self.excess() > MAX_EXCESS_STEPS { 0 } else { Steps::BASE };
        let mut steps = Steps::at_most(base);
        steps.allow_for(bytes);
        let allowed = steps.left();
        let result = work(&mut steps);
        self.earned += allowed - base;
        self.used += allowed.saturating_sub(steps.left());
        result
    }

    /// Counts a schema that is about to be parsed. Returns whether that is allowed.
    pub(super) fn admit_schema(&mut self, bytes: usize) -> bool {
        self.parsed_bytes += bytes;
        self.parsed_bytes <= MAX_PARSED_BYTES
    }

    /// Whether the work is far more than is usual for data of this size.
    pub(super) fn is_over(&self) -> bool {
        self.excess() > Steps::BASE || self.parsed_bytes > PARSED_BYTES
    }

    fn excess(&self) -> usize {
        self.used.saturating_sub(self.earned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_is_bounded_even_if_the_caller_never_pauses() {
        let mut turn = Turn::default();
        for round in 0..100 {
            let result = turn.run(0, |steps| steps.spend(Steps::BASE));
            assert_eq!(result.is_ok(), round < 17, "round {round}");
        }
        assert!(turn.is_over());
        assert!(turn.run(0, |steps| steps.spend(10)).is_ok());
    }
}
