//! [`Trial`]: tries each step of a job without each permission of its row, and then with all of them.

use super::effect::Effect;
use super::scope::{ADMIN, Scope};
use super::table::{self, Needs, Permission};
use std::error::Error;
use std::ops::Deref;
use thalweg_client::Client;
use thalweg_proto::access::rule_to_proto;
use thalweg_types::access::{AccessRule, Operation, Principal, ResourcePattern};

/// The permissions of the user who tries the jobs of super users.
const EVERYTHING: [&str; 7] = [
    "all cluster",
    "all topic:*",
    "all topic:__consumer_offsets",
    "all topic:__delayed",
    "all group:*",
    "all transactional-id:*",
    "all subject:*",
];

/// The resources that an error must not name, because the user has neither named them nor may describe them. Each entry
/// has the job, the resource, and the words that follow the operation in the error.
const HIDDEN_NAMES: [(&str, &str, &str); 3] = [
    ("redrive dead letters", "topic:TOPIC", "any topic that the queue"),
    ("restore a stored topic with its groups and schemas", "group:GROUP", "on a group of the topic"),
    ("restore earlier offsets of an existing topic", "group:GROUP", "on a group of the topic"),
];

/// The job whose error asks for all rights, instead of naming a missing one.
const NEEDS_ALL_RIGHTS: &str = "raise a limit above your own quota";

/// The result of a program that uses the SDK.
pub type Outcome = Result<(), Box<dyn Error>>;

/// One step of a job. It takes the name of a user, and returns the output or the error message.
type Step<'a> = &'a dyn Fn(&str) -> Result<String, String>;

/// The scope and the users of one job.
pub struct Trial {
    scope: Scope,
    /// The user with exactly the permissions of the row.
    pub permitted: String,
    lacking: Vec<LackingUser>,
}

/// A user with all permissions of the row but one.
struct LackingUser {
    name: String,
    /// The missing permission, in the words of an error message.
    missing: String,
}

impl Deref for Trial {
    type Target = Scope;

    fn deref(&self) -> &Scope {
        &self.scope
    }
}

impl Trial {
    /// Creates the users for a job's row.
    pub fn new(endpoint: &str, job: &str) -> Trial {
        let scope = Scope::new(endpoint, job);
        let Needs::Permissions(all) = &table::ROWS[table::index_of(job)].needs else {
            let everything = EVERYTHING.map(table::permissions);
            let name = create_user(&scope, "USER-with-everything", everything.iter().flatten());
            let lacking = vec![LackingUser { name, missing: "super user".to_owned() }];
            return Trial { scope, permitted: ADMIN.to_owned(), lacking };
        };
        let mut lacking = Vec::new();
        for (index, missing) in all.iter().enumerate() {
            let others = all[..index].iter().chain(&all[index + 1..]);
            let name = create_user(&scope, &format!("USER-without-{index}"), others);
            lacking.push(LackingUser { name, missing: wording(&scope, job, missing) });
        }
        let permitted = create_user(&scope, "USER-permitted", all.iter());
        Trial { scope, permitted, lacking }
    }

    /// The names of all users who try the job.
    pub fn users(&self) -> impl Iterator<Item = &String> {
        self.lacking.iter().map(|user| &user.name).chain([&self.permitted])
    }

    /// Tries a command line that prints `expected`.
    #[track_caller]
    pub fn reads(&self, line: &str, expected: &str) {
        let output = self.attempt(&|user| self.command(user, line), &[]);
        assert!(output.contains(&self.expand(expected)), "no {expected:?} in {output:?}");
    }

    /// Tries a command line that prints `expected`, and hides it from users who lack a permission.
    #[track_caller]
    pub fn lists(&self, line: &str, expected: &str) {
        let expected = self.expand(expected);
        for LackingUser { name, missing } in &self.lacking {
            let output = self.run(name, line).text();
            assert!(!output.contains(&expected), "visible without {missing}: {output}");
        }
        let output = self.run(&self.permitted, line).ok().text();
        assert!(output.contains(&expected), "no {expected:?} in {output:?}");
    }

    /// Tries a command line that has these effects.
    #[track_caller]
    pub fn changes(&self, line: &str, effects: &[Effect]) {
        self.attempt(&|user| self.command(user, line), effects);
    }

    /// Tries a program that has these effects, for work that no command does.
    #[track_caller]
    pub fn calls(&self, effects: &[Effect], program: impl AsyncFn(Client) -> Outcome) {
        let step = |user: &str| match self.with_client(user, &program) {
            Ok(()) => Ok(String::new()),
            Err(error) => Err(error.to_string()),
        };
        self.attempt(&step, effects);
    }

    fn command(&self, user: &str, line: &str) -> Result<String, String> {
        let output = self.run(user, line);
        match output.code {
            0 => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
            _ => Err(output.stderr),
        }
    }

    /// Lets each user try a step, and returns the output of the permitted user.
    #[track_caller]
    fn attempt(&self, step: Step<'_>, effects: &[Effect]) -> String {
        let observe = || Vec::from_iter(effects.iter().map(|effect| effect.observe(self)));
        let before = observe();
        for (effect, state) in effects.iter().zip(&before) {
            assert!(!effect.is_in(self, state), "{effect:?} is visible before the job: {state}");
        }
        for LackingUser { name, missing } in &self.lacking {
            match step(name) {
                Ok(output) => panic!("succeeded without {missing}: {output}"),
                Err(error) => assert!(error.contains(missing), "the error does not name {missing}: {error}"),
            }
            assert_eq!(observe(), before, "the state has changed without {missing}");
        }
        let output = step(&self.permitted).expect("the permissions of the row are enough");
        for effect in effects {
            effect.wait(self);
        }
        output
    }
}

fn rule(scope: &Scope, user: &Principal, permission: &Permission) -> AccessRule {
    let resource: ResourcePattern = scope.expand(&permission.resource).parse().unwrap();
    resource.rule(user, permission.operation, false)
}

/// Returns a permission as an error names it, for example `read on all topics`.
fn wording(scope: &Scope, job: &str, permission: &Permission) -> String {
    let hidden =
        HIDDEN_NAMES.iter().find(|(name, resource, _)| *name == job && *resource == permission.resource);
    if let Some((_, _, description)) = hidden {
        return format!("{} {description}", permission.operation);
    }
    if job == NEEDS_ALL_RIGHTS && permission.resource != "cluster" {
        return "all rights".to_owned();
    }
    let rule = rule(scope, &Principal::user(ADMIN).unwrap(), permission).to_string();
    let (_, resource) = rule.split_once(" on ").unwrap();
    match permission.operation {
        // The error names one of the operations.
        Operation::All => format!("on {resource}"),
        operation => format!("{operation} on {resource}"),
    }
}

/// Creates a user's rules and token, and returns its expanded name.
fn create_user<'a>(scope: &Scope, name: &str, permissions: impl Iterator<Item = &'a Permission>) -> String {
    let name = scope.expand(name);
    let user = Principal::user(&name).unwrap();
    let rules = Vec::from_iter(permissions.map(|permission| rule_to_proto(&rule(scope, &user, permission))));
    let created = scope.with_client(ADMIN, async |client| {
        if !rules.is_empty() {
            client.admin().add_access_rules(&rules).await.unwrap();
        }
        client.admin().create_token(user.as_str(), "", None).await.unwrap()
    });
    scope.write_file(&name, &created.token);
    name
}
