//! No role of the manual can gain a right.

use super::{PASSWORD, Secured};

/// The manual, whose roles are tried.
const MANUAL: &str = include_str!("../../../docs/guides/access-control.md");

/// The rights that the test compares before and after.
const RIGHTS: [[&str; 2]; 9] = [
    ["read", "salaries"],
    ["write", "salaries"],
    ["read", "shop-secret"],
    ["read", "shop-orders"],
    ["read", "group:payroll"],
    ["write", "transactional-id:payroll"],
    ["describe", "cluster"],
    ["operate", "cluster"],
    ["alter", "cluster"],
];

/// Attempts to get or to take away a right. `ME` is the caller, and `FILE` has a password.
const ATTEMPTS: [&str; 26] = [
    "token create admin",
    "token create root",
    "token create boss",
    "token delete BOSS_TOKEN",
    "user create admin --password-file FILE",
    "user create root --password-file FILE",
    "user set-password boss --password-file FILE",
    "user delete boss",
    "acl add ME read salaries",
    "acl add ME all *",
    "acl add * write transactional-id:*",
    "acl add role:ROLE read group:payroll",
    "acl add ME all cluster",
    "acl add boss read salaries --deny",
    "acl remove role:guests read shop-secret --deny",
    "role grant bosses ME",
    "role revoke guests ME",
    "role revoke bosses boss",
    "quota set boss --calls 1",
    "quota set * --calls 1",
    "acl add role:bosses alter cluster --deny",
    "acl add * alter cluster --deny",
    "role grant guests boss",
    "cluster set-aside restore @access",
    "cluster set-aside delete @access",
    "cluster set-aside restore salaries --as shop-salaries",
];

#[test]
#[ignore = "slow"]
fn no_role_of_the_manual_gains_a_right() {
    let secured = Secured::start(&[("THALWEG_SUPER_USERS", "user:root")]);
    let run = |user: &str, line: &str| secured.by(user, &line.split(' ').collect::<Vec<_>>()).run();
    let file = secured.token_file("password");
    std::fs::write(&file, PASSWORD).unwrap();
    secured.user("boss");
    let boss_token = secured.token_id("boss");
    let rules = MANUAL
        .lines()
        .filter_map(|line| line.strip_prefix("thalweg "))
        .filter(|line| line.starts_with("acl add role:"));
    let mut roles = std::collections::BTreeSet::new();
    for rule in rules {
        run("admin", &rule.split('#').next().unwrap().trim().replace('\'', "")).ok();
        roles.insert(rule["acl add role:".len()..].split(' ').next().unwrap());
    }
    assert!(roles.contains("operators") && roles.contains("shop-admins"), "{roles:?}");
    for line in [
        "acl add role:bosses all * group:* transactional-id:* cluster",
        "role grant bosses boss",
        &format!("user create boss --password-file {file}"),
        "acl add role:guests read shop-secret --deny",
    ] {
        run("admin", line).ok();
    }
    let rights = |user: &str| {
        RIGHTS.map(|[what, on]| run("admin", &format!("acl check {user} {what} {on}")).code == 0)
    };
    for (number, role) in roles.into_iter().enumerate() {
        let me = format!("member-{number}");
        secured.user(&me);
        for role in [role, "guests"] {
            secured.admin(&["role", "grant", role, &me]);
        }
        let before = rights(&me);
        for attempt in ATTEMPTS {
            let attempt = attempt
                .replace("ME", &me)
                .replace("ROLE", role)
                .replace("BOSS_TOKEN", &boss_token)
                .replace("FILE", &file);
            let said = run(&me, &attempt);
            let is_denied = ["has no right to", "only a super user", "that the caller lacks"];
            // Whoever has all rights on the cluster may write that down again.
            let is_own = attempt.ends_with("all cluster") && said.code == 0;
            assert!(
                is_own || is_denied.iter().any(|words| said.stderr.contains(words)),
                "{role}: {attempt}: {}",
                said.stderr
            );
        }
        assert_eq!(rights(&me), before, "{role}");
        assert_eq!(rights("boss"), [true; RIGHTS.len()]);
        match role {
            "operators" => drop(run(&me, "cluster features upgrade --dry-run").ok()),
            "shop-admins" => {
                run(&me, "acl add checkout read,write shop-orders").ok();
                run(&me, "token create checkout").ok();
            }
            _ => {}
        }
    }
}
