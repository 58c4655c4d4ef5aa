//! Access control, as users turn it on and use it.

mod certificates;
mod oidc;

use crate::harness::{Certificates, Cli, Dev, Output, RunningCommand, eventually, free_ports};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::time::Duration;
use tempfile::TempDir;

const ADMIN_TOKEN: &str = "marked-secret-of-the-administrator";
const PASSWORD: &str = "marked-password-of-alice";

/// A server that needs tokens, and the folder of the tokens.
struct Secured {
    dev: Dev,
    tokens: TempDir,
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
        Secured { dev: Dev::start_with_variables(variables), tokens }
    }

    fn token_file(&self, user: &str) -> String {
        self.tokens.path().join(user).to_str().unwrap().to_owned()
    }

    /// A command of a user.
    fn by(&self, user: &str, args: &[&str]) -> Cli {
        self.dev.cli(args).args(["--token-file", &self.token_file(user)])
    }

    /// Runs a command of the administrator.
    fn admin(&self, args: &[&str]) -> Output {
        self.by("admin", args).run().ok()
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
    let deleted = secured.admin(&["user", "delete", "alice"]);
    assert!(deleted.stderr.contains("still has 1 token"), "{}", deleted.stderr);
    assert_eq!(by_alice(&["topic", "list"]).code, 1);
    assert_eq!(log_in("third horse").code, 1);
}

/// Bug s15: secrets in logs and on open ports.
#[test]
fn s15_no_secret_is_logged() {
    const WRONG_PASSWORD: &str = "marked-wrong-password";
    const WRONG_TOKEN: &str = "marked-wrong-token";
    let metrics = format!("127.0.0.1:{}", free_ports(1)[0]);
    let mut secured = Secured::start(&[("THALWEG_LOG_LEVEL", "trace"), ("THALWEG_METRICS_LISTEN", &metrics)]);
    let (folder, password) = (secured.tokens.path().to_str().unwrap(), secured.token_file("password"));
    std::fs::write(&password, PASSWORD).unwrap();
    secured.admin(&["user", "create", "alice", "--password-file", &password]);
    let log_in = ["login", "--user", "alice", "--password-file", &password];
    let logged_in = secured.dev.cli(&log_in).env("XDG_CONFIG_HOME", folder).run().ok();
    let login = std::fs::read_to_string(secured.tokens.path().join("thalweg/logins.json")).unwrap();
    let login = login.split_once("thalweg_").unwrap().1.split('"').next().unwrap();
    let login = login.rsplit('_').next().unwrap().to_owned();
    secured.admin(&["topic", "create", "events"]);
    let token = secured.user("writer");
    secured.admin(&["acl", "add", "writer", "write", "events"]);
    let written = secured.by("writer", &["produce", "events"]).input("one\n").run().ok();
    let listed = secured.admin(&["token", "list"]);
    std::fs::write(&password, WRONG_PASSWORD).unwrap();
    let wrong_password = secured.dev.cli(&log_in).env("XDG_CONFIG_HOME", folder).run();
    std::fs::write(secured.token_file("stranger"), WRONG_TOKEN).unwrap();
    let wrong_token = secured.by("stranger", &["topic", "list"]).run();
    secured.admin(&["token", "delete", &secured.token_id("writer")]);
    let revoked_token = secured.by("writer", &["topic", "list"]).run();
    assert_eq!((wrong_password.code, wrong_token.code, revoked_token.code), (1, 1, 1));
    let mut scraped = String::new();
    let mut stream = std::net::TcpStream::connect(&metrics).unwrap();
    write!(stream, "GET /metrics HTTP/1.1\r\nHost: {metrics}\r\nConnection: close\r\n\r\n").unwrap();
    stream.read_to_string(&mut scraped).unwrap();
    assert!(scraped.contains("# TYPE thalweg_"), "{scraped}");
    secured.dev.stop();
    let log = [
        scraped.into_bytes(),
        wrong_password.stderr.into_bytes(),
        wrong_token.stderr.into_bytes(),
        revoked_token.stderr.into_bytes(),
        secured.dev.log(),
        written.stderr.into_bytes(),
        listed.stdout,
        logged_in.stdout,
        logged_in.stderr.into_bytes(),
    ];
    let log = log.concat();
    assert!(log.len() > 10_000, "the server logs at trace level");
    let secret = token.rsplit('_').next().unwrap();
    for secret in [ADMIN_TOKEN, secret, PASSWORD, &login, WRONG_PASSWORD, WRONG_TOKEN] {
        assert!(!log.windows(secret.len()).any(|part| part == secret.as_bytes()), "{secret} is in the log");
    }
    let text = String::from_utf8_lossy(&log);
    assert!(text.contains("thalweg_audit"), "changes are in the audit log");
}

#[test]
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
fn the_audit_log_tells_who_did_what_from_where_and_by_which_rule() {
    let mut secured = Secured::start(&[("THALWEG_LOG_FORMAT", "json")]);
    secured.admin(&["topic", "create", "events", "secrets"]);
    let token = secured.user("billing");
    secured.admin(&["acl", "add", "billing", "read,write", "events", "secrets"]);
    secured.admin(&["acl", "add", "billing", "write", "secrets", "--deny"]);
    secured.by("billing", &["produce", "events"]).input("one\n").run().ok();
    assert_eq!(secured.by("billing", &["produce", "secrets"]).input("one\n").run().code, 1);
    assert_eq!(secured.by("billing", &["token", "list"]).run().code, 1);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let address = format!("http://{}", secured.dev.addr());
        let channel = tonic::transport::Channel::from_shared(address).unwrap().connect().await.unwrap();
        let mut client = thalweg_proto::v1::consumer_service_client::ConsumerServiceClient::new(channel);
        let mut request = tonic::Request::new(crate::harness::fetch_request("events", 0, 0));
        request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
        client.fetch(request).await.unwrap();
    });
    secured.dev.stop();

    let log = String::from_utf8(secured.dev.log()).unwrap();
    let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let lines: Vec<_> = lines.filter(|line| line["target"] == "thalweg_audit").collect();
    let (write, fetch) = ("/thalweg.v1.ProducerService/ProduceStream", "/thalweg.v1.ConsumerService/Fetch");
    let expected = [
        json!({"message": "stream opened", "principal": "user:billing", "path": write,
            "rule": "every caller may open a stream"}),
        json!({"message": "allowed", "principal": "user:billing", "path": write, "operation": "write",
            "resource": "topic \"events\"", "rule": "allow user:billing write on topic \"events\""}),
        json!({"message": "allowed", "principal": "user:billing", "path": fetch, "operation": "read",
            "resource": "topic \"events\"", "rule": "allow user:billing read on topic \"events\""}),
        json!({"message": "denied", "principal": "user:billing", "path": write, "operation": "write",
            "resource": "topic \"secrets\"", "rule": "deny user:billing write on topic \"secrets\""}),
        json!({"message": "denied", "principal": "user:billing", "operation": "describe",
            "resource": "the cluster", "rule": "no rule allows it"}),
        json!({"message": "change", "principal": "user:admin", "method": "create_token", "outcome": "ok",
            "rights": "alter on the cluster (super user)"}),
    ];
    for fields in expected {
        let has_all =
            |line: &Value| fields.as_object().unwrap().iter().all(|(name, value)| line[name] == *value);
        let is_logged = lines.iter().any(|line| has_all(line) && line["address"] == "127.0.0.1");
        assert!(is_logged, "{fields} is not in {lines:#?}");
    }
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
