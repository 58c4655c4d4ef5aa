//! Access control, as users turn it on and use it.

mod agreement;
mod answers;
mod audit;
mod authority;
mod backups;
mod certificates;
mod commands;
mod connections;
mod delays;
mod frames;
mod http;
mod isolation;
mod jobs;
pub mod kafka_logins;
mod kafka_rights;
mod mirrors;
mod names;
mod oidc;
mod owners;
mod paths;
mod queues;
mod quotas;
mod refusals;
mod resets;
mod restored;
mod roles;
mod schemas;
mod secrets;
mod server_ports;
mod servers;
mod shared_limits;
mod warnings;

use crate::harness::{Certificates, Cli, Dev, Output, RunningCommand, eventually};
use serde_json::Value;
use std::time::Duration;
use tempfile::TempDir;
use thalweg_proto::v1::MetadataRequest;
use thalweg_proto::v1::cluster_service_client::ClusterServiceClient;

const ADMIN_TOKEN: &str = "marked-secret-of-the-administrator";
const PASSWORD: &str = "marked-password-of-alice";

/// A request with a token.
fn with_token<T>(token: &str, message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
    request
}

/// A server that needs tokens, and the folder of the tokens.
struct Secured {
    dev: Dev,
    tokens: TempDir,
    /// The file of the CA, if the server needs TLS.
    ca: Option<String>,
}

impl Secured {
    fn start(more: &[(&'static str, &str)]) -> Secured {
        let tokens = tempfile::tempdir().unwrap();
        let admin = tokens.path().join("admin");
        std::fs::write(&admin, format!("{ADMIN_TOKEN}\n")).unwrap();
        let mut variables = vec![
            ("THALWEG_ACCESS_CONTROL", "required".to_owned()),
            ("THALWEG_ADMIN_TOKEN_FILE", admin.to_str().unwrap().to_owned()),
        ];
        variables.extend(more.iter().map(|(name, value)| (*name, (*value).to_owned())));
        Secured { dev: Dev::start_with_variables(variables), tokens, ca: None }
    }

    /// The same for a server that also needs TLS.
    fn start_with_tls(files: &Certificates) -> Secured {
        let ca = files.path("ca.crt");
        let secured = Secured::start(&[
            ("THALWEG_TLS", "required"),
            ("THALWEG_TLS_CA_FILE", &ca),
            ("THALWEG_TLS_CERT_FILE", &files.path("localhost.crt")),
            ("THALWEG_TLS_KEY_FILE", &files.path("localhost.key")),
        ]);
        Secured { ca: Some(ca), ..secured }
    }

    /// A command without a credential.
    fn cli(&self, args: &[&str]) -> Cli {
        self.dev.cli(args).args(self.ca.iter().flat_map(|ca| ["--tls-ca-file", ca]))
    }

    fn token_file(&self, user: &str) -> String {
        self.tokens.path().join(user).to_str().unwrap().to_owned()
    }

    /// A command of a user.
    fn by(&self, user: &str, args: &[&str]) -> Cli {
        self.cli(args).args(["--token-file", &self.token_file(user)])
    }

    /// Runs a command of the administrator.
    fn admin(&self, args: &[&str]) -> Output {
        self.by("admin", args).run().ok()
    }

    /// A connection to the port for Kafka's protocol, before its login.
    async fn kafka(&self) -> crate::kafka::Kafka {
        let channel = tonic::transport::Channel::from_shared(format!("http://{}", self.dev.addr())).unwrap();
        let mut cluster = ClusterServiceClient::new(channel.connect().await.unwrap());
        let metadata =
            cluster.metadata(with_token(ADMIN_TOKEN, MetadataRequest::default())).await.unwrap().into_inner();
        let stream = tokio::net::TcpStream::connect(&metadata.brokers[0].kafka_endpoints[0]).await.unwrap();
        crate::kafka::Kafka::new(stream)
    }

    /// The same after a login with a token or a password.
    async fn kafka_as(&self, user: &str, secret: &str) -> crate::kafka::Kafka {
        let mut kafka = self.kafka().await;
        assert_eq!(kafka.log_in(user, secret).await.unwrap(), 0);
        kafka
    }

    /// The id of the only token of a user.
    fn token_id(&self, user: &str) -> String {
        let listed = self.admin(&["token", "list", user, "-o", "json"]).text();
        serde_json::from_str::<Value>(&listed).unwrap()[0]["id"].as_str().unwrap().to_owned()
    }

    /// Creates a user with a token. Returns the token's text.
    fn user(&self, name: &str) -> String {
        let token = self.admin(&["token", "create", name]).text();
        std::fs::write(self.token_file(name), &token).unwrap();
        token.trim().to_owned()
    }
}

#[test]
fn users_may_do_what_rules_allow() {
    let secured = Secured::start(&[]);
    let missing = secured.dev.cli(&["topic", "list"]).run();
    assert_eq!(missing.code, 1);
    assert!(missing.stderr.contains("needs a credential"), "{}", missing.stderr);
    assert!(missing.stderr.contains("--token-file"), "{}", missing.stderr);

    secured.admin(&["topic", "create", "events", "secrets"]);
    secured.user("billing");
    let refused = secured.by("billing", &["produce", "events"]).input("one\n").run();
    assert_eq!(refused.code, 1);
    assert!(refused.stderr.contains("user:billing has no right to"), "{}", refused.stderr);
    assert_eq!(secured.by("billing", &["topic", "list"]).run().ok().text(), "");

    secured.admin(&["acl", "add", "billing", "read,write", "events"]);
    secured.admin(&["acl", "add", "billing", "read", "group:billing"]);
    secured.by("billing", &["produce", "events"]).input("one\ntwo\n").run().ok();
    let read = ["consume", "events", "--from-beginning", "--max-records", "2"];
    assert_eq!(secured.by("billing", &read).run().ok().text(), "one\ntwo\n");
    let group =
        ["consume", "events", "--group", "billing", "--auto-offset-reset", "earliest", "--max-records", "2"];
    assert_eq!(secured.by("billing", &group).run().ok().text(), "one\ntwo\n");
    assert!(secured.by("billing", &["topic", "list"]).run().ok().text().contains("events"));
    assert!(!secured.by("billing", &["topic", "list"]).run().ok().text().contains("secrets"));

    let check = |operation: &str, topic: &str| {
        secured.by("admin", &["acl", "check", "billing", operation, topic]).run()
    };
    let allowed = check("write", "events").ok();
    assert_eq!(allowed.text(), "allowed: allow user:billing write on topic \"events\"\n");
    let denied = check("write", "secrets");
    assert_eq!((denied.code, denied.text().as_str()), (1, "denied: no rule allows it\n"));
    secured.admin(&["acl", "add", "billing", "write", "eve*", "--deny"]);
    assert!(
        check("write", "events")
            .text()
            .starts_with("denied: deny user:billing write on topics that begin with")
    );
    secured.admin(&["acl", "remove", "billing", "write", "eve*", "--deny"]);

    secured.admin(&["acl", "add", "role:readers", "read", "secrets"]);
    secured.admin(&["role", "grant", "readers", "billing"]);
    let read = ["consume", "secrets", "--from-beginning", "--until-end"];
    secured.by("billing", &read).run().ok();
    secured.admin(&["role", "revoke", "readers", "billing"]);
    assert_eq!(secured.by("billing", &read).run().code, 1);
}

/// Bug s06: subscriptions by pattern reached forbidden names.
#[test]
fn s06_a_pattern_selects_only_what_the_member_may_read() {
    let secured = Secured::start(&[]);
    secured.admin(&["topic", "create", "log-a", "log-secret"]);
    secured.user("reader");
    secured.admin(&["acl", "add", "reader", "read", "log-a", "log-b", "group:readers"]);
    let write = |topic: &str| {
        secured.by("admin", &["produce", topic]).input(format!("{topic}\n")).run().ok();
    };
    write("log-a");
    write("log-secret");
    let (bootstrap, token) = (secured.dev.addr().to_string(), secured.token_file("reader"));
    let args = ["consume", "--pattern", "log-.*", "--group", "readers", "--auto-offset-reset", "earliest"];
    let connect = ["--bootstrap", bootstrap.as_str(), "--token-file", &token];
    let mut member = RunningCommand::start(&[&args[..], &connect].concat());
    assert_eq!(member.line(), b"log-a");
    // A topic that is created later, and a right that is given later.
    secured.admin(&["topic", "create", "log-b"]);
    write("log-b");
    assert_eq!(member.line(), b"log-b");
    assert_eq!(member.line_within(Duration::from_millis(500)), None);
    secured.admin(&["acl", "add", "reader", "read", "log-secret"]);
    assert_eq!(member.line(), b"log-secret");
}

#[test]
#[ignore = "slow"]
fn a_running_command_ends_when_its_token_is_deleted() {
    let secured = Secured::start(&[]);
    secured.admin(&["topic", "create", "events"]);
    secured.user("reader");
    secured.admin(&["acl", "add", "reader", "read", "events"]);
    let (bootstrap, token) = (secured.dev.addr().to_string(), secured.token_file("reader"));
    let mut reading =
        RunningCommand::start(&["consume", "events", "--bootstrap", &bootstrap, "--token-file", &token]);
    eventually("the reader reads", || {
        secured.by("admin", &["produce", "events"]).input("one\n").run().ok();
        reading.line_within(Duration::from_millis(300))
    });
    secured.admin(&["token", "delete", &secured.token_id("reader")]);
    assert_eq!(reading.wait().code(), Some(1));
    assert!(reading.stderr_text().contains("token"), "{}", reading.stderr_text());
}

#[test]
fn a_client_certificate_is_a_credential() {
    let certificates = Certificates::new();
    certificates.create(&["create-client", "billing.example.com"]);
    let of_server = certificates.of_server("required");
    let names = ["THALWEG_TLS", "THALWEG_TLS_CA_FILE", "THALWEG_TLS_CERT_FILE", "THALWEG_TLS_KEY_FILE"];
    let value = |name: &str| of_server.iter().find(|(found, _)| found == name).unwrap().1.clone();
    let mut variables = names.map(|name| (name, value(name))).to_vec();
    variables.push(("THALWEG_ACCESS_CONTROL", "required".to_owned()));
    variables.push(("THALWEG_SUPER_USERS", "cert:billing.example.com".to_owned()));
    let dev = Dev::start_with_variables(variables);
    let ca = certificates.path("ca.crt");
    let (cert, key) =
        (certificates.path("billing.example.com.crt"), certificates.path("billing.example.com.key"));
    let files = ["--tls-ca-file", &ca, "--tls-cert-file", &cert, "--tls-key-file", &key];
    let known = dev.cli(&["token", "whoami"]).args(files).run().ok();
    assert_eq!(known.text(), "cert:billing.example.com (may do everything)\n");
    dev.cli(&["topic", "create", "events"]).args(files).run().ok();
    assert_eq!(
        dev.cli(&["topic", "list", "--tls-ca-file", &ca]).run().code,
        1,
        "a client without a certificate"
    );
}

#[test]
#[ignore = "slow"]
fn people_log_in_with_a_password() {
    let secured = Secured::start(&[]);
    let folder = secured.tokens.path().to_str().unwrap().to_owned();
    let password = |text: &str| {
        let path = secured.token_file("password");
        std::fs::write(&path, text).unwrap();
        path
    };
    let by_alice = |args: &[&str]| secured.dev.cli(args).env("XDG_CONFIG_HOME", &folder).run();
    let log_in = |text: &str| by_alice(&["login", "--user", "alice", "--password-file", &password(text)]);

    secured.admin(&["user", "create", "alice", "--password-file", &password("correct horse\n")]);
    secured.admin(&["topic", "create", "events"]);
    secured.admin(&["acl", "add", "alice", "read", "events"]);
    let before = by_alice(&["topic", "list"]);
    assert!(before.code == 1 && before.stderr.contains("thalweg login"), "{}", before.stderr);
    let wrong = log_in("wrong horse");
    assert!(
        wrong.code == 1 && wrong.stderr.contains("the user or the password is wrong"),
        "{}",
        wrong.stderr
    );
    assert!(log_in("correct horse").ok().text().starts_with("logged in as user:alice at 127.0.0.1:"));
    assert_eq!(by_alice(&["token", "whoami"]).ok().text(), "user:alice\n");
    assert!(by_alice(&["topic", "list"]).ok().text().contains("events"));
    assert!(secured.admin(&["user", "list"]).text().contains("user:alice"));

    let bootstrap = secured.dev.addr().to_string();
    let mut reading = RunningCommand::start_with_env(
        &["consume", "events", "--bootstrap", &bootstrap],
        &[("XDG_CONFIG_HOME", &folder)],
    );
    eventually("alice reads", || {
        secured.by("admin", &["produce", "events"]).input("one\n").run().ok();
        reading.line_within(Duration::from_millis(300))
    });
    secured.admin(&["user", "set-password", "alice", "--password-file", &password("another horse")]);
    assert_eq!(reading.wait().code(), Some(1), "the login ends with the password");
    assert_eq!(by_alice(&["topic", "list"]).code, 1);
    log_in("another horse").ok();
    by_alice(&["topic", "list"]).ok();
    assert!(by_alice(&["logout"]).ok().text().starts_with("logged out at 127.0.0.1:"));
    assert_eq!(by_alice(&["topic", "list"]).code, 1);
    assert!(by_alice(&["logout"]).ok().text().starts_with("not logged in at"));
    let new = secured.token_file("new");
    std::fs::write(&new, "third horse").unwrap();
    let change = ["user", "change-password", "--user", "alice", "--new-password-file", &new];
    by_alice(&[&change[..], &["--password-file", &password("another horse")]].concat()).ok();
    log_in("third horse").ok();
    secured.user("alice");
    secured.admin(&["user", "delete", "alice"]);
    secured.by("alice", &["topic", "list"]).run().refused(&["UNAUTHENTICATED"]);
    assert_eq!(by_alice(&["topic", "list"]).code, 1);
    assert_eq!(log_in("third horse").code, 1);
}

#[test]
#[ignore = "slow"]
fn a_user_with_a_quota_gets_everything_through() {
    let secured = Secured::start(&[]);
    secured.admin(&["topic", "create", "events"]);
    secured.user("greedy");
    secured.admin(&["acl", "add", "greedy", "read,write", "events"]);
    secured.admin(&["quota", "set", "greedy", "--bytes-in", "2MiB", "--bytes-out", "2MiB"]);
    let lines = format!("{}\n", "x".repeat(1_023)).repeat(3 << 10);
    secured.by("greedy", &["produce", "events", "--compression", "none"]).input(lines.clone()).run().ok();
    let read = secured.by("greedy", &["consume", "events", "--from-beginning", "--until-end"]).run().ok();
    assert_eq!(read.text().len(), lines.len());
    assert!(secured.admin(&["quota", "list"]).text().contains("user:greedy"));
    secured.admin(&["quota", "remove", "greedy"]);
    assert!(!secured.admin(&["quota", "list"]).text().contains("greedy"));
    let too_low = secured.by("admin", &["quota", "set", "greedy", "--bytes-in", "1KiB"]).run();
    assert!(too_low.stderr.contains("at least 65536 bytes"), "{}", too_low.stderr);
}

#[test]
fn commands_use_the_address_and_the_token_of_a_profile() {
    let secured = Secured::start(&[]);
    let folder = secured.tokens.path().to_str().unwrap();
    let run = |command: Cli| command.env("XDG_CONFIG_HOME", folder).run().ok();
    secured.user("billing");
    run(secured.by("billing", &["profile", "save", "prod"]));
    run(Cli::new(&["profile", "use", "prod"]));
    // The address must come from the profile before any command connects.
    let saved = std::fs::read_to_string(secured.tokens.path().join("thalweg/profiles/prod.toml")).unwrap();
    assert!(saved.contains(&secured.dev.addr().to_string()), "{saved}");
    assert_eq!(run(Cli::new(&["profile", "list"])).text(), "* prod\n");
    assert_eq!(run(Cli::new(&["token", "whoami"])).text(), "user:billing\n");
}

#[test]
#[ignore = "slow"]
fn a_member_says_that_it_has_lost_its_right() {
    let secured = Secured::start(&[]);
    secured.admin(&["topic", "create", "events", "--partitions", "1"]);
    secured.admin(&["acl", "add", "billing", "read", "events", "group:billing"]);
    secured.user("billing");
    secured.by("admin", &["produce", "events"]).input("one\n").run().ok();
    let (bootstrap, file) = (secured.dev.addr().to_string(), secured.token_file("billing"));
    let connect = ["--bootstrap", bootstrap.as_str(), "--token-file", &file];
    let consume = ["consume", "events", "--group", "billing", "--from-beginning"];
    let mut member = RunningCommand::start(&[&consume[..], &connect].concat());
    assert_eq!(member.line(), b"one");
    secured.admin(&["acl", "remove", "billing", "read", "events"]);
    eventually("the member names the cause", || {
        member.stderr_text().contains("no right to read").then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn running_commands_take_a_new_token_at_once_and_end_soon_without_one() {
    let secured = Secured::start(&[]);
    secured.admin(&["topic", "create", "events", "--partitions", "1"]);
    secured.admin(&["acl", "add", "billing", "read,write", "events"]);
    secured.user("billing");
    let (bootstrap, file) = (secured.dev.addr().to_string(), secured.token_file("billing"));
    let connect = ["events", "--bootstrap", bootstrap.as_str(), "--token-file", &file];
    let mut reader = RunningCommand::start(&[&["consume", "--from-beginning"][..], &connect].concat());
    let mut writer = RunningCommand::start(&[&["produce"][..], &connect].concat());
    assert!(writer.write(b"before\n"));
    assert_eq!(reader.line(), b"before");

    let old = secured.token_id("billing");
    secured.user("billing");
    secured.admin(&["token", "delete", &old]);
    assert!(writer.write(b"after\n"));
    assert_eq!(reader.line(), b"after");

    secured.admin(&["token", "delete", &secured.token_id("billing")]);
    assert!(writer.write(b"never\n"));
    writer.close_stdin();
    assert_eq!(writer.wait().code(), Some(1));
    // The delivery timeout is 120 s.
    assert!(writer.stderr_text().contains("within 5s"), "{}", writer.stderr_text());
}
