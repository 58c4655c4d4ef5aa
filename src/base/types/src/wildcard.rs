//! Patterns in which `*` stands for any text. Mirrors select topics, groups and queues with them.

/// Whether one of the patterns matches the whole name.
pub fn matches_one_of(patterns: &[impl AsRef<str>], name: &str) -> bool {
    patterns.iter().any(|pattern| matches(pattern.as_ref(), name))
}

fn matches(pattern: &str, name: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once('*') else { return pattern == name };
    let (middle, suffix) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = name.strip_prefix(prefix).and_then(|name| name.strip_suffix(suffix));
    let after_all =
        |inner| middle.split('*').try_fold(inner, |rest: &str, part| Some(rest.split_once(part)?.1));
    inner.and_then(after_all).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_text() {
        for (pattern, name) in [("a", "a"), ("*", "a"), ("a*", "a"), ("*.eu", "x.eu"), ("a*b*c", "a-c-b-c")] {
            assert!(matches(pattern, name), "{pattern} {name}");
        }
        for (pattern, name) in [("a", "ab"), ("a.b", "a-b"), ("a*a", "a"), ("a*b*c", "a-c"), ("*b*b*", "b")] {
            assert!(!matches(pattern, name), "{pattern} {name}");
        }
    }
}
