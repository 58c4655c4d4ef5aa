//! Nobody hands out or changes more rights than they have.

use super::tests::{image, names, rule, rules};
use super::*;
use proptest::prelude::*;
use thalweg_types::access::*;
use thalweg_types::{MetadataVersion, Timestamp};

fn token(user: &str) -> Token {
    let principal = user.parse().unwrap();
    Token {
        id: TokenId::new(1),
        principal,
        hash: [0; 32],
        label: String::new(),
        created: Timestamp(0),
        expires: None,
        issuer: None,
    }
}

fn member(role: &str, principal: &str) -> RoleMember {
    RoleMember { role: role.parse().unwrap(), principal: principal.parse().unwrap() }
}

/// Why `user:a` may not make the change; empty if it may.
fn refusal(image: &AccessImage, change: AccessChange) -> String {
    let caller = Principal::user("a").unwrap().into();
    match image.authorizer().check_reach(&caller, &[change], &[], |user| user.as_str() == "user:admin") {
        Ok(()) => String::new(),
        Err(Overreach::SuperUser(user)) => user.to_string(),
        Err(Overreach::Right(right)) => right.to_string(),
        Err(Overreach::Quota) => "quota".to_owned(),
        Err(Overreach::Reference(reference)) => reference.denied,
        Err(Overreach::Credential { issuer, .. }) => issuer.to_string(),
    }
}

#[test]
fn a_change_concerns_only_rights_that_its_maker_has() {
    let image = image(&[
        "allow user:a read topic prefixed shop-",
        "deny * read topic literal shop-salaries",
        "allow user:peer read topic prefixed shop-s",
        "allow user:boss all topic literal *",
        "deny role:guests read topic prefixed other",
    ]);
    let add = |text: &str| refusal(&image, AccessChange::AddRule(rule(text)));
    assert_eq!(add("allow user:b read topic prefixed shop-x"), "");
    assert_eq!(add("allow user:b describe topic prefixed shop-"), "");
    assert_eq!(add("allow user:a read topic literal *"), "allow user:a read on all topics");
    assert_eq!(add("allow user:b all topic literal shop-x"), r#"allow user:a write on topic "shop-x""#);
    assert_eq!(add("deny user:boss read topic literal x"), r#"allow user:a read on topic "x""#);
    let denial = rule("deny * read topic literal shop-salaries");
    assert!(refusal(&image, AccessChange::RemoveRule(denial)).contains("shop-salaries"));

    assert_eq!(add("deny user:peer read topic literal shop-s"), "");
    for stronger in ["user:boss", "*"] {
        assert_ne!(add(&format!("deny {stronger} read topic literal shop-s")), "", "{stronger}");
        let quota = Quota { calls: 1, ..Quota::unlimited(stronger.parse().unwrap()) };
        assert_ne!(refusal(&image, AccessChange::SetQuota(quota)), "", "{stronger}");
    }

    let create = |user| refusal(&image, AccessChange::AddToken(token(user)));
    assert_eq!(create("user:peer"), "", "the same denial applies to both");
    assert_eq!(create("user:boss"), "allow user:a read on all topics");
    assert_eq!(create("user:admin"), "user:admin");
    assert_ne!(refusal(&image, AccessChange::RemoveMember(member("role:guests", "user:a"))), "");
}

#[test]
fn no_implied_right_or_internal_topic_is_handed_out_past_a_denial() {
    let image = image(&[
        "allow user:a all topic literal *",
        "allow user:a alter cluster literal -",
        "deny user:a read subject prefixed pay",
        "deny user:a read subject prefixed orders-v",
        "deny user:a alter topic literal secrets",
        "allow user:monitor read topic literal __consumer_offsets",
        "deny user:monitor read topic literal shop",
    ]);
    let add = |text: &str| refusal(&image, AccessChange::AddRule(rule(text)));
    assert_eq!(add("allow user:b read topic prefixed shop"), "");
    assert_eq!(add("allow user:b read subject literal shop-value"), "");
    assert!(add("allow user:b read topic literal pay-wages").contains(r#"subject "pay-wages-key""#));
    assert!(add("allow user:b write topic prefixed p").contains(r#"subjects that begin with "pay""#));
    assert!(add("allow user:b read topic prefixed ord").contains("orders-v"));
    assert!(add("allow user:b operate cluster literal -").contains("secrets"));
    assert!(add("allow user:a read topic literal __schemas").contains("__schemas"));
    assert!(refusal(&image, AccessChange::AddToken(token("user:monitor"))).contains("__consumer_offsets"));
}

#[test]
fn nobody_raises_a_quota_above_their_own() {
    let quota = |principal: &str, calls| {
        AccessChange::SetQuota(Quota { calls, ..Quota::unlimited(principal.parse().unwrap()) })
    };
    let mut image = image(&[]);
    image.apply(MetadataVersion(2), &[quota("*", 100), quota("user:a", 10), quota("user:b", 5)]).unwrap();
    for (user, calls, expected) in [
        ("user:a", 11, "quota"),
        ("user:a", 0, "quota"),
        ("user:b", 11, "quota"),
        ("user:b", 10, ""),
        ("user:c", 50, ""),
    ] {
        assert_eq!(refusal(&image, quota(user, calls)), expected, "{user} {calls}");
    }
}

fn changes() -> impl Strategy<Value = AccessChange> {
    let user = || prop_oneof![Just("user:a"), Just("user:b")];
    prop_oneof![
        rules().prop_map(AccessChange::AddRule),
        rules().prop_map(AccessChange::RemoveRule),
        user().prop_map(|user| AccessChange::AddMember(member("role:r", user))),
        user().prop_map(|user| AccessChange::RemoveMember(member("role:r", user))),
        Just(AccessChange::AddToken(token("user:b"))),
    ]
}

proptest! {
    #[test]
    fn no_sequence_of_allowed_changes_gives_their_maker_a_right(
        first in prop::collection::vec(rules(), 0..12),
        changes in prop::collection::vec(changes(), 1..30),
        asked in prop::collection::vec(names(), 1..10),
    ) {
        let mut image = AccessImage::default();
        let removals = first.iter().cloned().map(AccessChange::RemoveRule);
        let additions: Vec<_> = first.iter().cloned().map(AccessChange::AddRule).collect();
        image.apply(MetadataVersion(1), &additions).unwrap();
        let before = image.clone();
        let mut held = vec!["user:a"];
        for change in changes.into_iter().chain(removals) {
            if refusal(&image, change.clone()).is_empty() {
                held.extend(matches!(change, AccessChange::AddToken(_)).then_some("user:b"));
                image.apply(MetadataVersion(2), &[change]).unwrap();
            }
        }
        let asked = asked.iter().chain(first.iter().map(|rule| &rule.name));
        let resources = asked.flat_map(|name| [Resource::topic(name), Resource::group(name)]);
        let operations = [Operation::Read, Operation::Describe, Operation::Alter, Operation::DescribeConfigs];
        for (resource, operation) in resources.flat_map(|one| operations.map(|operation| (one, operation))) {
            let has = held.iter().any(|user| image.decide(user, operation, resource).is_allowed());
            prop_assert!(
                !has || before.decide("user:a", operation, resource).is_allowed(),
                "{} on {}", operation, resource
            );
        }
    }
}
