//! `thalweg schema export` and `import`: copy a whole registry, with its ids.

mod batches;
mod changes;
mod content;
mod export;
mod import;
mod own;
mod rest;
mod selection;
#[cfg(test)]
mod tests;

pub(super) use export::{export, print};
pub(super) use import::import;

use serde_json::{Value, json};

/// The numbers of versions in a transfer.
#[derive(Debug, Default)]
struct Counts {
    all: usize,
    copied: usize,
    deleted: usize,
}

impl Counts {
    /// The result of the command, as text and as JSON.
    fn output(&self, is_dry_run: bool) -> (Vec<String>, Value) {
        let Counts { all, copied, deleted } = self;
        let unchanged = all - copied;
        let mut value = json!({"versions": all, "copied": copied, "deleted": deleted});
        let line = if is_dry_run {
            value["dry_run"] = json!(true);
            format!(
                "would copy {copied} versions, and mark {deleted} as deleted; {unchanged} are there already"
            )
        } else {
            format!(
                "copied {copied} versions, and marked {deleted} as deleted; {unchanged} were there already"
            )
        };
        (vec![line], value)
    }
}
