//! The state of the pay team: the super user's answers to the requests in `state.txt`.

use super::answer::Outcome;
use super::script;
use super::session::Session;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The fields that change with time, or when a broker is slow.
const UNSTABLE_FIELDS: [&str; 6] =
    ["oldestAgeMs", "isr", "eligibleLeaderReplicas", "partitionEpoch", "leaderEpoch", "leaderId"];
/// How many fields a report shows of one change.
const SHOWN_FIELDS: usize = 4;

/// The fields of the answer to each request, as `PATH = VALUE`.
pub struct State(BTreeMap<String, BTreeSet<String>>);

impl State {
    /// Reads the state. All its parts must exist.
    pub async fn read(session: &Session) -> State {
        State::read_parts(session, true).await
    }

    /// Reads the state again, and describes what `cause` has changed.
    pub async fn changes(&mut self, session: &Session, cause: &str) -> Vec<String> {
        let before = std::mem::replace(self, State::read_parts(session, false).await);
        let mut changes = Vec::new();
        for ((request, old), new) in before.0.iter().zip(self.0.values()) {
            if old != new {
                let removed = Vec::from_iter(old.difference(new).take(SHOWN_FIELDS));
                let added = Vec::from_iter(new.difference(old).take(SHOWN_FIELDS));
                changes
                    .push(format!("CHANGED by {cause}: {request}\n    from {removed:?}\n    to {added:?}"));
            }
        }
        changes
    }

    /// Describes the parts that are still the same after the super user's changes. No request tests these parts.
    pub async fn unchanged_parts(&self, session: &Session) -> Vec<String> {
        let now = State::read_parts(session, false).await;
        let unchanged = self.0.iter().filter(|(request, fields)| now.0[*request] == **fields);
        unchanged.map(|(request, _)| format!("NEVER CHANGED, even by the super user: {request}")).collect()
    }

    async fn read_parts(session: &Session, must_exist: bool) -> State {
        let mut parts = BTreeMap::new();
        for entry in script::read("state") {
            let mut fields = BTreeSet::new();
            for (index, request) in session.variables.expand(&entry.request).iter().enumerate() {
                let answer = session.ask(request).await;
                assert!(!must_exist || answer.outcome == Outcome::Ok, "{request}: {}", answer.summary());
                add_fields(
                    &index.to_string(),
                    &serde_json::to_value(answer.messages.first()).unwrap(),
                    &mut fields,
                );
            }
            parts.insert(entry.request, fields);
        }
        State(parts)
    }
}

fn add_fields(path: &str, value: &Value, fields: &mut BTreeSet<String>) {
    match value {
        Value::Object(object) => {
            for (name, value) in object.iter().filter(|(name, _)| !UNSTABLE_FIELDS.contains(&name.as_str())) {
                add_fields(&format!("{path}.{name}"), value, fields);
            }
        }
        Value::Array(values) => {
            for (index, value) in values.iter().enumerate() {
                add_fields(&format!("{path}[{index}]"), value, fields);
            }
        }
        _ => {
            fields.insert(format!("{path} = {value}"));
        }
    }
}
