use super::*;
use crate::MetadataImage;
use proptest::prelude::*;
use std::sync::LazyLock;
use thalweg_types::access::*;
use thalweg_types::{ErrorCode, MetadataVersion, Timestamp};

pub(super) fn rule(text: &str) -> AccessRule {
    // "allow user:a Read Topic Literal events"
    let [effect, principal, operation, kind, pattern, name] =
        text.split(' ').collect::<Vec<_>>().try_into().unwrap();
    AccessRule {
        principal: principal.parse().unwrap(),
        deny: effect == "deny",
        operation: Operation::EACH.into_iter().find(|known| known.as_str() == operation).unwrap(),
        resource_type: match kind {
            "topic" => ResourceType::Topic,
            "group" => ResourceType::Group,
            "subject" => ResourceType::Subject,
            _ => ResourceType::Cluster,
        },
        pattern_type: if pattern == "prefixed" { PatternType::Prefixed } else { PatternType::Literal },
        name: name.trim_matches('-').to_owned(),
    }
}

impl AccessImage {
    /// The authorizer for these rules in a cluster without topics.
    pub(super) fn authorizer(&self) -> Authorizer<'_> {
        static EMPTY: LazyLock<MetadataImage> = LazyLock::new(MetadataImage::default);
        Authorizer { access: self, metadata: &EMPTY }
    }

    pub(super) fn decide(&self, caller: &str, operation: Operation, resource: Resource<'_>) -> Decision {
        self.authorizer().decide(&caller.parse::<Principal>().unwrap().into(), operation, resource)
    }
}

pub(super) fn image(rules: &[&str]) -> AccessImage {
    let mut image = AccessImage::default();
    let changes: Vec<_> = rules.iter().map(|text| AccessChange::AddRule(rule(text))).collect();
    image.apply(MetadataVersion(1), &changes).unwrap();
    image
}

#[test]
fn what_no_rule_allows_is_denied_and_one_denial_wins() {
    let image = image(&[
        "allow user:a read topic literal events",
        "allow user:b all topic literal *",
        "deny user:b write topic prefixed audit-",
        "allow * describe cluster literal -",
    ]);
    let may = |who, operation, resource| image.decide(who, operation, resource).is_allowed();
    let events = Resource::topic("events");
    assert!(may("user:a", Operation::Read, events));
    assert!(may("user:a", Operation::Describe, events), "implied by read");
    assert!(!may("user:a", Operation::Write, events));
    assert!(!may("user:a", Operation::Read, Resource::topic("events2")));
    assert!(!may("user:a", Operation::Read, Resource::group("events")));
    assert!(!may("cert:a", Operation::Read, events), "another kind of principal");
    assert!(may("user:b", Operation::Write, events));
    assert!(!may("user:b", Operation::Write, Resource::topic("audit-1")));
    assert!(may("user:b", Operation::Describe, Resource::topic("audit-1")), "a denial implies nothing");
    assert!(may("cert:anyone", Operation::Describe, Resource::CLUSTER));
    assert!(!may("cert:anyone", Operation::Alter, Resource::CLUSTER));
}

#[test]
fn the_decision_names_its_rule() {
    let image = image(&["allow user:b read topic prefixed au", "deny user:b all topic literal audit"]);
    let decide = |name| image.decide("user:b", Operation::Describe, Resource::topic(name));
    let Decision::Denied(Some(denied)) = decide("audit") else { panic!() };
    assert_eq!(denied.to_string(), r#"deny user:b all on topic "audit""#);
    let Decision::Allowed(allowed) = decide("audit2") else { panic!() };
    assert_eq!(allowed.to_string(), r#"allow user:b read on topics that begin with "au""#);
    assert_eq!(decide("events"), Decision::Denied(None));
}

#[test]
fn running_the_cluster_is_a_part_of_altering_it() {
    let image = image(&[
        "allow user:a operate cluster literal -",
        "allow user:b alter cluster literal -",
        "allow user:c all cluster literal -",
        "deny user:c alter cluster literal -",
    ]);
    let may = |operation| {
        ["user:a", "user:b", "user:c"].map(|who| image.decide(who, operation, Resource::CLUSTER).is_allowed())
    };
    assert_eq!(may(Operation::Operate), [true, true, false]);
    assert_eq!(may(Operation::Alter), [false, true, false]);
    assert_eq!(may(Operation::Describe), [true; 3]);
    assert_eq!(may(Operation::All), [false; 3], "one denial is enough");
    assert!(rule("allow user:a operate topic literal t").mistake().is_some());
}

#[test]
fn a_name_that_matches_nothing_is_a_mistake() {
    let is_mistake = |kind_and_pattern: &str, name: &str| {
        let named =
            AccessRule { name: name.to_owned(), ..rule(&format!("deny user:a read {kind_and_pattern} t")) };
        named.why_ineffective().is_some()
    };
    for name in ["pay ", " pay", "a,b", "pay*", "a*b", "\u{feff}pay", "pay\r", "\u{e4}"] {
        assert!(is_mistake("topic literal", name) && is_mistake("topic prefixed", name), "{name:?}");
    }
    for name in ["pay ", "pay*", "a\nb", "g1,g2"] {
        assert!(is_mistake("group literal", name) && is_mistake("group prefixed", name), "{name:?}");
    }
    assert!(is_mistake("topic prefixed", "*") && is_mistake("topic literal", "."));
    assert!(!is_mistake("topic literal", "*") && !is_mistake("topic prefixed", "."));
    assert!(!is_mistake("topic literal", "pay.eu-1_a") && !is_mistake("group literal", "my group"));
    let is_for_nobody = |who: &str| {
        let rule = AccessRule { principal: who.parse().unwrap(), ..rule("deny user:a read topic literal t") };
        rule.why_ineffective().is_some()
    };
    for who in ["role:ops ", "user:bob,alice", "user:bo*", "role:*", "spiffe://example.com/*"] {
        assert!(is_for_nobody(who), "{who}");
    }
    assert!(!is_for_nobody("*") && !is_for_nobody("role:cn=ops,dc=example"));
}

#[test]
fn a_denial_that_protects_nothing_is_a_mistake() {
    assert!(rule("deny cert:*.x read topic literal t").why_ineffective().is_some());
    for denial in [
        "read group literal *-prod",
        "read subject prefixed a*b",
        "write group literal g",
        "create subject literal s",
        "read cluster literal -",
    ] {
        assert!(rule(&format!("deny user:a {denial}")).why_ineffective().is_some(), "{denial}");
        assert_eq!(rule(&format!("allow user:a {denial}")).why_ineffective(), None);
    }
    for denial in ["all group literal g", "create topic literal t", "operate cluster literal -"] {
        assert_eq!(rule(&format!("deny user:a {denial}")).why_ineffective(), None);
    }
}

#[test]
fn stored_capitals_keep_their_effect_until_they_are_respelled() {
    let small = rule("deny cert:billing all topic literal t");
    let capital = AccessRule { principal: "cert:Billing".to_owned().try_into().unwrap(), ..small.clone() };
    let mut image = image(&["allow * all topic literal t"]);
    let may_write = |image: &AccessImage| {
        image.decide("cert:billing", Operation::Write, Resource::topic("t")).is_allowed()
    };
    let (add, remove) = (AccessChange::AddRule, AccessChange::RemoveRule);
    image
        .apply(MetadataVersion(2), &[add(capital.clone()), add(small.clone()), remove(capital.clone())])
        .unwrap();
    assert!(!may_write(&image));
    image.apply(MetadataVersion(3), &[add(capital), remove(small.clone())]).unwrap();
    assert!(may_write(&image));
    image.respell(MetadataVersion(4));
    assert!(!may_write(&image) && image.rules().contains(&small) && image.rules().iter().count() == 2);
}

#[test]
fn members_have_the_rights_of_their_roles() {
    let mut image = image(&["allow role:ops alter cluster literal -"]);
    let member =
        RoleMember { role: Principal::role("ops").unwrap(), principal: Principal::user("a").unwrap() };
    let may = |image: &AccessImage| image.decide("user:a", Operation::Alter, Resource::CLUSTER).is_allowed();
    assert!(!may(&image));
    image.apply(MetadataVersion(2), &[AccessChange::AddMember(member.clone())]).unwrap();
    assert!(may(&image));
    image.apply(MetadataVersion(3), &[AccessChange::RemoveMember(member)]).unwrap();
    assert!(!may(&image));
    assert_eq!(image.members().count(), 0);
}

#[test]
fn changes_are_complete_or_have_no_effect() {
    let mut image = image(&[]);
    let before = image.clone();
    let good = AccessChange::AddRule(rule("allow user:a read topic literal t"));
    let bad = [
        AccessChange::AddRule(AccessRule {
            name: String::new(),
            ..rule("allow user:a read topic literal t")
        }),
        AccessChange::AddRule(rule("allow user:a read cluster literal t")),
        AccessChange::RemoveToken(TokenId::new(7)),
        AccessChange::AddMember(RoleMember {
            role: Principal::role("x").unwrap(),
            principal: Principal::role("y").unwrap(),
        }),
    ];
    for bad in bad {
        assert!(image.apply(MetadataVersion(2), &[good.clone(), bad]).is_err());
        assert_eq!(image, before);
    }
    image.apply(MetadataVersion(2), std::slice::from_ref(&good)).unwrap();
    assert_eq!(image.version(), MetadataVersion(2));
    image.apply(MetadataVersion(3), &[good]).unwrap();
    assert_eq!(
        image.version(),
        MetadataVersion(2),
        "nothing has changed, so no stream must be checked again"
    );
}

#[test]
fn a_token_has_one_owner_and_can_be_removed() {
    let mut image = image(&[]);
    let token = |principal: &str| Token {
        id: TokenId::new(7),
        principal: principal.parse().unwrap(),
        hash: [1; 32],
        label: String::new(),
        created: Timestamp(5),
        expires: Some(Timestamp(10)),
        issuer: None,
    };
    let add =
        |image: &mut AccessImage, token| image.apply(MetadataVersion(2), &[AccessChange::AddToken(token)]);
    assert!(add(&mut image, token("role:a")).is_err());
    assert!(add(&mut image, token("*")).is_err());
    add(&mut image, token("user:a")).unwrap();
    add(&mut image, token("user:a")).unwrap();
    assert!(add(&mut image, token("user:b")).is_err(), "another one with the same id");
    let found = image.token("0000000000000007").unwrap();
    assert!(!found.is_expired(Timestamp(9)) && found.is_expired(Timestamp(10)));
    image.apply(MetadataVersion(3), &[AccessChange::RemoveToken(TokenId::new(7))]).unwrap();
    assert_eq!(image.tokens().len(), 0);
}

fn user(name: &str, salt: u8) -> User {
    let password = Some(PasswordHash { salt: [salt; 16], hash: [1; 32] });
    User {
        principal: Principal::user(name).unwrap(),
        password,
        changed: Timestamp(5),
        scram: Vec::new(),
        issuers: Vec::new(),
    }
}

/// A login of a user whose password has this salt. The token is valid for 100 ms.
fn login(name: &str, salt: u8, id: u64, created: i64) -> AccessChange {
    let token = Token {
        id: TokenId::new(id),
        principal: Principal::user(name).unwrap(),
        hash: [1; 32],
        label: String::new(),
        created: Timestamp(created),
        expires: Some(Timestamp(created + 100)),
        issuer: None,
    };
    AccessChange::AddLogin(Login { token, salt: [salt; 16] })
}

fn ids(image: &AccessImage) -> Vec<u64> {
    image.logins().map(|token| u64::from_str_radix(token.id.as_str(), 16).unwrap()).collect()
}

#[test]
fn the_tokens_of_logins_are_bounded_and_expired_ones_are_removed() {
    let mut image = image(&[]);
    let mut version = 1;
    let mut apply = |image: &mut AccessImage, change| {
        version += 1;
        image.apply(MetadataVersion(version), &[change])
    };
    apply(&mut image, AccessChange::AddUser(user("a", 1))).unwrap();
    apply(&mut image, AccessChange::AddUser(user("b", 2))).unwrap();
    apply(&mut image, login("b", 2, 99, 0)).unwrap();
    for id in 0..12 {
        apply(&mut image, login("a", 1, id, 10 + id.cast_signed())).unwrap();
    }
    assert_eq!(ids(&image), [2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 99], "the oldest ones of this user have ended");
    assert_eq!(AccessImage::from_stored(image.to_stored()), image);
    apply(&mut image, login("a", 1, 11, 21)).unwrap();
    assert_eq!(ids(&image).len(), 11, "a repeated command adds nothing");
    assert!(image.token("0000000000000063").is_some());
    apply(&mut image, login("a", 1, 12, 115)).unwrap();
    assert_eq!(
        ids(&image),
        [6, 7, 8, 9, 10, 11, 12],
        "those that expired by then are gone, whoever has them"
    );
    apply(&mut image, AccessChange::RemoveToken(TokenId::new(7))).unwrap();
    assert_eq!(ids(&image).len(), 6);
}

#[test]
fn a_login_needs_the_current_password_and_ends_soon() {
    let mut image = image(&[]);
    let mut apply = |change| image.apply(MetadataVersion(2), &[change]).map(|()| image.clone());
    assert!(apply(login("a", 1, 1, 0)).is_err(), "there is no such user");
    apply(AccessChange::AddUser(user("a", 1))).unwrap();
    assert_eq!(apply(login("a", 2, 1, 0)).unwrap_err().code, ErrorCode::Unauthenticated, "another password");
    for expires in [None, Some(Timestamp(0)), Some(Timestamp(MAX_LOGIN_MILLIS + 1))] {
        let AccessChange::AddLogin(mut forever) = login("a", 1, 1, 0) else { panic!() };
        forever.token.expires = expires;
        assert!(apply(AccessChange::AddLogin(forever)).is_err(), "{expires:?}");
    }
    assert_eq!(ids(&apply(login("a", 1, 1, 0)).unwrap()), [1]);
}

#[test]
fn a_new_password_and_the_end_of_a_user_end_the_logins() {
    let start = || {
        let mut image = image(&[]);
        let users = [AccessChange::AddUser(user("a", 1)), AccessChange::AddUser(user("b", 2))];
        image.apply(MetadataVersion(2), &users).unwrap();
        image.apply(MetadataVersion(3), &[login("a", 1, 1, 0), login("b", 2, 2, 0)]).unwrap();
        image
    };
    let removed = AccessChange::RemoveUser(Principal::user("a").unwrap());
    for change in [AccessChange::SetPassword(user("a", 3)), removed.clone()] {
        let mut image = start();
        image.apply(MetadataVersion(4), &[change]).unwrap();
        assert_eq!(ids(&image), [2]);
        assert!(image.apply(MetadataVersion(5), &[login("a", 1, 3, 0)]).is_err(), "with the old password");
    }
    let mut image = start();
    image.apply(MetadataVersion(4), &[AccessChange::SetPassword(user("a", 1))]).unwrap();
    assert_eq!(image.version(), MetadataVersion(3), "a repeated command changes nothing");
    assert!(image.apply(MetadataVersion(4), &[AccessChange::AddUser(user("a", 9))]).is_err());
    image.apply(MetadataVersion(4), std::slice::from_ref(&removed)).unwrap();
    assert!(image.apply(MetadataVersion(5), &[removed]).is_err());
    assert!(image.apply(MetadataVersion(5), &[AccessChange::SetPassword(user("a", 1))]).is_err());
}

#[test]
fn the_hash_of_a_password_is_not_in_debug_output() {
    assert!(format!("{:?}", user("a", 1)).contains("password: Some(PasswordHash),"));
}

#[test]
fn principals_have_a_kind_and_a_visible_name() {
    let parse = |text: &str| text.parse::<Principal>().map(|principal| principal.to_string());
    for good in [
        "user:a",
        "cert:billing.example.com",
        "spiffe://example.com/ns/x",
        "oidc:system:serviceaccount:a:b",
        "role:ops",
        "*",
        "user:Zoë",
        "oidc:John Doe",
        "role:Domain Admins",
    ] {
        assert_eq!(parse(good).as_deref(), Ok(good));
    }
    assert_eq!(parse("User:alice").as_deref(), Ok("user:alice"), "as Kafka writes it");
    assert_eq!(parse("User:*").as_deref(), Ok("*"));
    assert_eq!(parse("cert:Billing.Example.com.").as_deref(), Ok("cert:billing.example.com"));
    assert_eq!(parse("SPIFFE://Example.com/Billing").as_deref(), Ok("spiffe://example.com/Billing"));
    let long = format!("user:{}", "x".repeat(251));
    for bad in ["", "alice", "user:", "user:a b", "user:a\n", "robot:a", "spiffe:a", "spiffe://", &long] {
        assert_eq!(parse(bad), Err(PrincipalError), "{bad:?}");
    }
}

#[test]
fn only_bearer_credentials_are_read() {
    let id = TokenId::new(0xab);
    let text = token_text(&id, [0x0f; 32]);
    assert_eq!(text, format!("thalweg_00000000000000ab_{}", "0f".repeat(32)));
    assert_eq!(token_id(&text), Some("00000000000000ab"));
    for header in [format!("Bearer {text}"), format!("bearer {text}"), format!("BEARER  {text} ")] {
        assert_eq!(bearer_token(header.as_bytes()), Some(text.as_str()), "{header}");
    }
    for bad in ["", "Bearer", "Bearer ", "Basic abc", "Bearer a b", "Bearer\tabc", "Bearer a\u{e9}"] {
        assert_eq!(bearer_token(bad.as_bytes()), None, "{bad:?}");
    }
    assert!(bearer_token(format!("Bearer {}", "x".repeat(16_000)).as_bytes()).is_some());
    assert_eq!(bearer_token(b"Bearer \xff"), None);
    for bad in ["", "thalweg_", "thalweg_ab_00", "other_00000000000000ab_00", "thalweg_00000000000000AB_00"] {
        assert_eq!(token_id(bad), None, "{bad:?}");
    }
}

#[test]
fn the_quota_of_a_caller_replaces_that_of_everyone() {
    let mut image = image(&[]);
    let quota =
        |principal: &str, bytes_in| Quota { bytes_in, ..Quota::unlimited(principal.parse().unwrap()) };
    let mut set =
        |quota| image.apply(MetadataVersion(2), &[AccessChange::SetQuota(quota)]).map(|()| image.clone());
    assert!(set(quota("user:a", MIN_BYTE_RATE - 1)).is_err());
    assert!(set(quota("role:a", MIN_BYTE_RATE)).is_err());
    assert!(set(quota("*", 1 << 20)).is_ok());
    let image = set(quota("user:a", 1 << 30)).unwrap();
    let bytes_in = |image: &AccessImage, who| image.quota_of(who).map(|quota| quota.bytes_in);
    assert_eq!(bytes_in(&image, "user:a"), Some(1 << 30));
    assert_eq!(bytes_in(&image, "user:b"), Some(1 << 20));
    let image = set(quota("user:a", 0)).unwrap();
    assert_eq!(bytes_in(&image, "user:a"), Some(1 << 20));
    assert_eq!(AccessImage::from_stored(image.to_stored()), image);
}

pub(super) fn names() -> impl Strategy<Value = String> {
    // Few letters, so that many names are prefixes of others. One of them has two bytes.
    prop_oneof![Just("*".to_owned()), "[abé]{1,4}"]
}

fn of_topics() -> Vec<Operation> {
    Operation::EACH.into_iter().filter(|operation| !operation.is_for_cluster()).collect()
}

pub(super) fn rules() -> impl Strategy<Value = AccessRule> {
    let principals = prop_oneof![Just("user:a"), Just("user:b"), Just("*"), Just("role:r")];
    let operations = prop::sample::select(of_topics());
    let kinds = prop_oneof![Just(ResourceType::Topic), Just(ResourceType::Group)];
    let patterns = prop_oneof![Just(PatternType::Literal), Just(PatternType::Prefixed)];
    (principals, any::<bool>(), operations, kinds, patterns, names()).prop_map(
        |(principal, deny, operation, resource_type, pattern_type, name)| AccessRule {
            principal: principal.parse().unwrap(),
            deny,
            operation,
            resource_type,
            pattern_type,
            name,
        },
    )
}

/// The rules of Kafka, written as one plain loop.
fn plainly_allowed(rules: &[AccessRule], who: &[&str], operation: Operation, resource: Resource<'_>) -> bool {
    let applies = |rule: &&AccessRule| {
        let selects = match rule.pattern_type {
            PatternType::Literal => rule.name == resource.name || rule.name == "*",
            PatternType::Prefixed => resource.name.starts_with(&rule.name),
        };
        who.contains(&rule.principal.as_str()) && rule.resource_type == resource.kind && selects
    };
    let is_same = |rule: &AccessRule| rule.operation == operation || rule.operation == Operation::All;
    let denies = |rule: &AccessRule| is_same(rule) || operation == Operation::All;
    let implies = |rule: &AccessRule| rule.operation.implies().contains(&operation);
    let mut found = rules.iter().filter(applies);
    !found.clone().any(|rule| rule.deny && denies(rule))
        && found.any(|rule| !rule.deny && (is_same(rule) || implies(rule)))
}

proptest! {
    /// Bug s07: removing one rule made others of the same resource disappear.
    #[test]
    fn s07_decisions_equal_those_of_a_plain_loop(
        steps in prop::collection::vec((any::<bool>(), rules()), 0..60),
        questions in prop::collection::vec((prop::sample::select(of_topics()), names()), 1..20),
    ) {
        let (mut fast, mut plain) = (AccessRules::default(), Vec::<AccessRule>::new());
        for (add, rule) in &steps {
            // Remove a rule that exists, if there is one.
            let rule = if *add { rule } else { &plain.first().cloned().unwrap_or_else(|| rule.clone()) };
            let known = plain.contains(rule);
            if *add {
                prop_assert_eq!(fast.insert(rule), !known);
                plain.retain(|other| other != rule);
                plain.push(rule.clone());
            } else {
                prop_assert_eq!(fast.remove(rule), known);
                plain.retain(|other| other != rule);
            }
            prop_assert_eq!(fast.len(), plain.len());
        }
        for (operation, name) in &questions {
            for kind in [ResourceType::Topic, ResourceType::Group] {
                let (who, resource) = (["user:a", "*", "role:r"], Resource { kind, name });
                let decision = fast.decide(&who, *operation, resource);
                prop_assert_eq!(
                    decision.is_allowed(),
                    plainly_allowed(&plain, &who, *operation, resource),
                    "{:?} {:?} {:?}", plain, operation, name
                );
            }
        }
        let mut listed: Vec<_> = fast.iter().collect();
        listed.sort();
        plain.sort();
        prop_assert_eq!(&listed, &plain);
        for rule in &plain {
            fast.remove(rule);
        }
        prop_assert_eq!(fast, AccessRules::default());
    }
}
