//! Finds the largest users of a shard's limits, for the log. An error cannot name them, because they may
//! belong to another team than its caller.

use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The number of prefixes that a warning names.
const NAMED_PREFIXES: usize = 5;
/// The characters that end the prefix of an id. Teams usually own the ids with a prefix, such as `shop-`.
const SEPARATORS: [char; 5] = ['-', '.', '_', ':', '/'];

/// A limit of a shard that is at least 90% used.
#[derive(Debug)]
pub struct ScarceLimit {
    /// The things that are limited, such as "offsets".
    pub name: &'static str,
    /// The amount in use.
    pub used: usize,
    /// The limit.
    pub max: usize,
    /// The prefixes that use the most, each with its largest id: `shop-*: 90 (shop-cart: 60), ...`.
    pub largest_users: String,
}

/// The use of all ids with one prefix.
#[derive(Default)]
struct PrefixUsage<'a> {
    total: usize,
    /// The largest amount of one id, and that id.
    largest: (usize, &'a str),
}

impl ScarceLimit {
    /// `users` has each id with its amount. Returns `None` without reading them if the limit has enough room.
    pub fn check<'a>(
        name: &'static str,
        used: usize,
        max: usize,
        users: impl Iterator<Item = (&'a str, usize)>,
    ) -> Option<ScarceLimit> {
        (used >= max - max / 10).then(|| ScarceLimit { name, used, max, largest_users: largest_users(users) })
    }
}

fn largest_users<'a>(users: impl Iterator<Item = (&'a str, usize)>) -> String {
    let mut by_prefix = BTreeMap::<&str, PrefixUsage<'_>>::new();
    for (id, amount) in users.filter(|(_, amount)| *amount > 0) {
        let usage = by_prefix.entry(prefix_of(id)).or_default();
        usage.total += amount;
        usage.largest = usage.largest.max((amount, id));
    }
    let mut prefixes = Vec::from_iter(by_prefix);
    prefixes.sort_by_key(|(_, usage)| Reverse(usage.total));
    let named = prefixes.iter().take(NAMED_PREFIXES).map(|(prefix, usage)| {
        let (amount, id) = usage.largest;
        format!("{prefix}*: {} ({id}: {amount})", usage.total)
    });
    Vec::from_iter(named).join(", ")
}

/// An id up to its first separator, or else without the number at its end.
fn prefix_of(id: &str) -> &str {
    match id.find(SEPARATORS) {
        Some(at) => &id[..=at],
        None => id.trim_end_matches(|character: char| character.is_ascii_digit()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scarce_limit_names_its_largest_users_by_prefix() {
        let users = [("job1", 4), ("job2", 6), ("idle", 0), ("shop-cart", 60), ("shop-mail", 20)];
        assert!(ScarceLimit::check("offsets", 90, 101, users.into_iter()).is_none());
        let scarce = ScarceLimit::check("offsets", 90, 100, users.into_iter()).unwrap();
        assert_eq!(scarce.largest_users, "shop-*: 80 (shop-cart: 60), job*: 10 (job2: 6)");
    }
}
