//! The jobs with users, tokens, rules, roles and quotas.

use super::Job;
use super::effect::{lacks, shows};
use crate::access_control::PASSWORD;

const ADD_RULE: &str = "acl add USER read TOPIC";
const CREATE_USER: &str = "user create USER --password-file FILES/password";
const LOG_IN: &str = "login --user USER --password-file FILES/password";
const LIST_TOKENS: &str = "token list USER";
const LIST_RULES: &str = "acl list --principal USER";

pub const JOBS: &[Job] = &[
    ("log in, log out and change your password", |job| {
        job.write_file("password", PASSWORD);
        job.write_file("new", "another password");
        job.prepare(&[CREATE_USER]);
        job.changes(LOG_IN, &[shows(LIST_TOKENS, "USER")]);
        job.changes("logout", &[lacks(LIST_TOKENS, "USER")]);
        let files = "--password-file FILES/password --new-password-file FILES/new";
        job.reads(&format!("user change-password --user USER {files}"), "has a new password");
        job.reads("login --user USER --password-file FILES/new", "logged in");
    }),
    ("see your principal and check your permissions", |job| {
        let user = &job.permitted;
        job.reads("token whoami", user);
        let answer = job.run(user, &format!("acl check {user} read TOPIC"));
        assert!(answer.text().starts_with("denied: no rule"), "{answer:?}");
    }),
    ("check another principal's permissions", |job| {
        job.prepare(&[ADD_RULE]);
        job.reads("acl check USER read TOPIC", "allowed");
    }),
    ("see users, tokens, rules, roles and quotas", |job| {
        job.write_file("password", PASSWORD);
        job.prepare(&[CREATE_USER, "role grant ROLE USER", "quota set USER --calls 100"]);
        for kind in ["user", "token", "acl", "role", "quota"] {
            job.reads(&format!("{kind} list"), "USER");
        }
    }),
    ("create and delete a user, or set its password", |job| {
        job.write_file("password", PASSWORD);
        job.prepare(&[ADD_RULE]);
        job.changes(CREATE_USER, &[shows("user list", "USER")]);
        job.prepare(&[LOG_IN]);
        job.changes("user set-password USER --password-file FILES/password", &[lacks(LIST_TOKENS, "USER")]);
        job.changes("user delete USER", &[lacks("user list", "USER")]);
    }),
    ("create and delete tokens", |job| {
        job.prepare(&[ADD_RULE]);
        job.changes("token create USER", &[shows(LIST_TOKENS, "USER")]);
        let delete = format!("token delete {}", job.json(LIST_TOKENS)[0]["id"].as_str().unwrap());
        job.changes(&delete, &[lacks(LIST_TOKENS, "USER")]);
    }),
    ("add and remove rules", |job| {
        job.changes(ADD_RULE, &[shows(LIST_RULES, "TOPIC")]);
        job.changes("acl remove USER read TOPIC", &[lacks(LIST_RULES, "TOPIC")]);
    }),
    ("grant and revoke roles", |job| {
        job.prepare(&["acl add role:ROLE read TOPIC"]);
        job.changes("role grant ROLE USER", &[shows("role list", "USER")]);
        job.changes("role revoke ROLE USER", &[lacks("role list", "USER")]);
    }),
    ("set and remove quotas", |job| {
        job.prepare(&[ADD_RULE]);
        job.changes("quota set USER --calls 100", &[shows("quota list", "USER")]);
        job.changes("quota remove USER", &[lacks("quota list", "USER")]);
    }),
    ("restrict everyone", |job| {
        job.changes("quota set oidc:USER --calls 100", &[shows("quota list", "USER")]);
        job.prepare(&["acl add * read TOPIC"]);
        job.changes("acl remove * read TOPIC", &[lacks("acl list TOPIC --principal *", "TOPIC")]);
    }),
    ("raise a limit above your own quota", |job| {
        job.prepare(&["quota set USER --calls 100"]);
        for user in job.users() {
            job.prepare(&[&format!("quota set {user} --calls 1000")]);
        }
        job.changes("quota set USER --calls 54321", &[shows("quota list", "54321")]);
    }),
    ("change a super user's credentials or quota", |job| {
        job.changes("quota set admin --calls 1000000", &[shows("quota list", "user:admin")]);
    }),
];
