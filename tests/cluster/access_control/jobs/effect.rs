//! [`Effect`]: the result of a job, as the super user sees it.

use super::scope::{ADMIN, Scope};
use serde_json::Value;
use std::time::{Duration, Instant};

/// The fields that change with time, or with the work of other jobs.
const VOLATILE_FIELDS: [&str; 4] = ["oldest_age_ms", "metadata_version", "lag_ms", "offsets_age_ms"];
/// The time limit for an effect, even on a slow machine.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between two checks of an effect.
const PAUSE: Duration = Duration::from_millis(200);

/// A text that appears in, or vanishes from, the compact JSON output of a command.
#[derive(Debug, Clone, Copy)]
pub struct Effect {
    command: &'static str,
    text: &'static str,
    is_present: bool,
}

/// The effect that the output of `command` has `text`.
pub const fn shows(command: &'static str, text: &'static str) -> Effect {
    Effect { command, text, is_present: true }
}

/// The effect that the output of `command` no longer has `text`.
pub const fn lacks(command: &'static str, text: &'static str) -> Effect {
    Effect { command, text, is_present: false }
}

impl Effect {
    /// Returns the whole state that the command shows, with its exit code: a missing topic differs from an empty one.
    pub fn observe(&self, scope: &Scope) -> String {
        let output = scope.run(ADMIN, &format!("{} -o json", self.command));
        assert!(matches!(output.code, 0 | 1), "{output:?}");
        let mut state = format!("exit code {}", output.code);
        for value in serde_json::Deserializer::from_slice(&output.stdout).into_iter() {
            let mut value = value.unwrap();
            remove_volatile_fields(&mut value);
            state += &format!("\n{value}");
        }
        state
    }

    /// Whether an observed state has the effect.
    pub fn is_in(&self, scope: &Scope, state: &str) -> bool {
        state.contains(&scope.expand(self.text)) == self.is_present
    }

    /// Waits until the effect is visible.
    #[track_caller]
    pub fn wait(&self, scope: &Scope) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let state = self.observe(scope);
            if self.is_in(scope, &state) {
                return;
            }
            assert!(Instant::now() < deadline, "expected {self:?}, got {state}");
            std::thread::sleep(PAUSE);
        }
    }
}

fn remove_volatile_fields(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_volatile_fields),
        Value::Object(fields) => {
            fields.retain(|name, _| !VOLATILE_FIELDS.contains(&name.as_str()));
            fields.values_mut().for_each(remove_volatile_fields);
        }
        _ => {}
    }
}
