//! Patterns: their meaning and their limits.

use super::{MAX_MOVES, Matcher, Pattern, Room, run, scan};
use crate::data::Steps;

fn pattern(text: &str) -> Pattern {
    Pattern::new(text, &mut Room::default())
}

fn is_match(source: &str, text: &str) -> Result<bool, String> {
    let mut steps = Steps::default();
    steps.allow_for(text.len());
    pattern(source).is_match(text, &mut steps).map_err(|fault| fault.to_string())
}

/// Each case has a pattern, a text that matches, and one that does not. Both ways of matching must agree.
#[track_caller]
fn check(cases: &[(&str, &str, &str)]) {
    for (source, matching, other) in cases {
        let pattern = pattern(source);
        assert_eq!(pattern.warning(), None);
        let Matcher::Valid(program, regular) = &pattern.matcher else { panic!("{pattern:?}") };
        for (text, expected) in [(matching, Some(true)), (other, Some(false))] {
            assert_eq!(run(program, text, MAX_MOVES, &mut Steps::default()), expected, "{source} {text}");
            if let Some(regular) = regular {
                assert_eq!(scan(regular, text, &mut Steps::default()), expected, "{regular} {text}");
            }
        }
    }
}

#[test]
fn a_pattern_means_what_it_means_in_javascript() {
    check(&[
        (r"^[^[\]]+$", "a", "a["),
        (r"^[^\0]+$", "0", "\0"),
        (r"^[\w-.]+$", "a-b.c", "é"),
        (r"^{[a-z]+}$", "{a}", "a"),
        (r"^\<a\>$", "<a>", "a"),
        (r"^[a&&b]$", "&", "c"),
        (r"^[^[]+]$", "a]", "[]"),
        (r"^[+--]$", ",", "."),
        (r"^\d\s$", "1\u{feff}", "١ "),
        (r"^a$", "a", "a\n"),
        (r"^.$", "😀", "\r"),
        (r"^[^]$|[]", "\n", "ab"),
        (r"\bé", "aé", " é"),
        (r"^\ud83d\ude00\u{41}\x42\cJ\103$", "😀AB\nC", "😀"),
        (r"^[^\u0000-\ud7ff\ue000-\uffff]$", "😀", "\u{e000}"),
        (r"^\p{Script=Greek}\P{L}$", "α1", "a1"),
        (r"^(?:a+)?b{2,3}?(|c)*$", "bbbc", "ab"),
        (r"^(?!-)[a-z-]+(?<!-)$", "a-b", "a-"),
        (r"(?<=^\1(a+))b", "aab", "aaab"),
        (r"^(?<q>['x]).*\k<q>$", "'a'", "'ax"),
        (r"^(?:(a)|b)*\1$", "ab", "a"),
        (r"^(?=(a+))\1b$|^(?=(c+))\2c$", "aab", "cc"),
    ]);
}

#[test]
fn forms_of_java_and_python_count_where_javascript_has_none() {
    check(&[
        (r"(?i)^a[^b]$", "Ac", "AB"),
        (r"^(?s:.)(?m)^a$", "\na\n", "ba"),
        (r"\A(?P<n>\p{Alnum})[[:digit:]]\pL\z", "a1é", "é1é"),
        (r"^\Qa|.\E+$", "a|..", "a"),
        (r"^[^]]+$", "abc", "a]"),
        (r"^[a-z&&[^aeiou]]+$", "bcd", "bad"),
        (r"^[[a-z][0-9]]{1, 3}$", "a1", "a1]"),
        (r"^a\hb\R\e$", "a b\r\n\u{1b}", "ahbRe"),
        (r"^(?>a|ab)c*+.$", "acd", "acc"),
    ]);
}

#[test]
fn large_counts_and_long_texts_work() {
    assert_eq!(is_match(r"^\p{L}{1,255}$", &"é".repeat(255)), Ok(true));
    assert_eq!(is_match(r"^.{1,5000}$", &"a".repeat(5_001)), Ok(false));
    assert_eq!(is_match(r"^(?!b)(?:[a-z]{4})*$", &"a".repeat(100_000)), Ok(true));
}

#[test]
fn exponential_backtracking_ends() {
    let text = "a".repeat(100) + "!";
    assert_eq!(is_match(r"^(a+)+$", &text), Ok(false));
    assert_eq!(is_match(r"^(a+)+$|!", &text), Ok(true));
    assert!(is_match(r"^(?=a)(a+)+$", &text).unwrap_err().contains("takes too many steps"));
    assert!(is_match(r"(?=){99999999999}", "").unwrap_err().contains("takes too many steps"));
}

#[test]
fn a_faulty_pattern_names_its_fault() {
    for (source, why) in [
        ("(a", "( has no )"),
        ("a)", ") has no ("),
        ("[a", "[ has no ]"),
        ("*.json", "nothing to repeat"),
        ("a{2,1}", "wrong order"),
        ("[z-a]", "wrong order"),
        (r"\p{Nothing}", "no known property"),
        (r"(?<a>)\k<b>", "names no group"),
        ("\\", "backslash"),
        (&"(".repeat(100_000), "too many groups"),
        (&r"\p{L}".repeat(100_000), "too large patterns"),
    ] {
        assert!(pattern(source).problem().unwrap().contains(why), "{source}");
    }
    assert!(is_match("(a", "a").unwrap_err().contains("( has no )"));
}

#[test]
fn a_stored_pattern_in_the_syntax_of_rust_still_matches() {
    assert!(pattern("(?x) a b").problem().is_some());
    assert_eq!(is_match("(?x) a b", "ab"), Ok(true));
}
