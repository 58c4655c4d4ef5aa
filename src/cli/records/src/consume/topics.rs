//! The topics that `consume` reads without a consumer group: named, or selected by a pattern.

use regex::Regex;
use std::collections::BTreeSet;
use std::time::Duration;
use thalweg_cli_common::connect::refused;
use thalweg_cli_common::error::CliError;
use thalweg_client::Client;
use thalweg_types::pattern::from_re2_for_ascii;
use tokio::time::Instant;

/// How often new topics are compared with the pattern.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Finds the topics whose full name matches a pattern.
pub struct PatternTopics {
    pattern: Regex,
    known: BTreeSet<String>,
    next_check: Instant,
}

impl PatternTopics {
    /// Parses a pattern in the syntax of RE2, as a coordinator does for a group.
    pub fn new(pattern: &str) -> Result<PatternTopics, CliError> {
        let wrong = |error| CliError::usage(format_args!("--pattern {pattern:?}: {error}"));
        let rewritten = from_re2_for_ascii(pattern);
        // Check the pattern alone first: a pattern like `a)|(b` must not close the group.
        Regex::new(&rewritten).map_err(wrong)?;
        let pattern = Regex::new(&format!("^(?:{rewritten})$")).map_err(wrong)?;
        Ok(PatternTopics { pattern, known: BTreeSet::new(), next_check: Instant::now() })
    }

    /// The time of the next check for new topics.
    pub fn next_check(&self) -> Instant {
        self.next_check
    }

    /// Returns the matching topics that no earlier call has returned. Internal topics are left out.
    pub async fn find_new(&mut self, client: &Client) -> Result<Vec<String>, CliError> {
        self.next_check = Instant::now() + CHECK_INTERVAL;
        let topics = client.admin().list_topics().await.map_err(|error| refused(error, None))?;
        let names = topics.into_iter().map(|topic| topic.name).filter(|name| self.pattern.is_match(name));
        Ok(names.filter(|name| self.known.insert(name.clone())).collect())
    }
}
