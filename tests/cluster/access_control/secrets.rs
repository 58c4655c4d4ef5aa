//! Runs each flow at trace level with marked secrets, and looks for them in all that the program shows.

use super::kafka_logins::{bearer, scram};
use super::oidc::server::{Key, Server};
use super::{ADMIN_TOKEN, PASSWORD, Secured};
use crate::harness::{Output, eventually, free_ports};
use std::io::{Read, Write};

/// A server that logs everything, the secrets that it was given, and what was shown so far.
struct Search {
    secured: Secured,
    secrets: Vec<String>,
    /// Texts that must contain no secret, each with its source.
    shown: Vec<(String, String)>,
}

impl Search {
    /// Remembers a secret, and returns it.
    fn secret<'a>(&mut self, text: &'a str) -> &'a str {
        self.secrets.push(text.to_owned());
        text
    }

    /// Remembers the secret part of a token of the cluster.
    fn token(&mut self, token: &str) {
        self.secret(token.rsplit('_').next().unwrap());
    }

    /// Remembers the output of a command that must have ended with this code.
    #[track_caller]
    fn note(&mut self, what: &str, code: i32, output: Output) {
        assert_eq!(output.code, code, "{what}: {}", output.stderr);
        self.shown.push((what.to_owned(), output.text() + &output.stderr));
    }

    /// Runs a command of a user, and remembers its output.
    #[track_caller]
    fn run(&mut self, user: &str, args: &[&str], code: i32) {
        self.note(&format!("{args:?} of {user}"), code, self.secured.by(user, args).run());
    }

    fn use_passwords(&mut self) {
        let (folder, file) = (self.secured.token_file(""), self.secured.token_file("password"));
        std::fs::write(&file, self.secret(PASSWORD)).unwrap();
        self.run("admin", &["user", "create", "alice", "--password-file", &file], 0);
        let log_in = |secured: &Secured| {
            let command = secured.cli(&["login", "--user", "alice", "--password-file", &file]);
            command.env("XDG_CONFIG_HOME", &folder).run()
        };
        self.note("a login", 0, log_in(&self.secured));
        let saved = std::fs::read_to_string(self.secured.token_file("thalweg/logins.json")).unwrap();
        self.token(saved.split_once("thalweg_").unwrap().1.split('"').next().unwrap());
        std::fs::write(&file, self.secret("marked-wrong-password")).unwrap();
        self.note("a wrong password", 1, log_in(&self.secured));
    }

    /// Writes and reads records, with and without a group and a transaction.
    fn use_records(&mut self, user: &str) {
        let [key, value, header] =
            ["marked-key", "marked-value", "marked-header"].map(|text| self.secret(text));
        let header = format!("name={header}");
        let produce = |secured: &Secured, topic: &str, more: &[&str]| {
            let args = ["produce", topic, "--compression", "none", "--key", key, "--header", &header];
            secured.by(user, &args).args(more).input(format!("{value}\n")).run()
        };
        self.note("a write", 0, produce(&self.secured, "events", &[]));
        self.note("a transaction", 0, produce(&self.secured, "events", &["--transactional-id", user]));
        self.note("a refused write", 1, produce(&self.secured, "forbidden", &[]));
        let group = ["--group", user, "--auto-offset-reset", "earliest", "--isolation", "read_committed"];
        for how in [&["--from-beginning"][..], &group] {
            let read =
                self.secured.by(user, &["consume", "events", "--max-records", "2"]).args(how).run().ok();
            assert_eq!(read.text(), format!("{value}\n{value}\n"));
            self.shown.push((format!("a read with {how:?}"), read.stderr));
        }
    }

    fn use_tokens(&mut self) {
        let token = self.secured.user("writer");
        self.token(&token);
        self.use_records("writer");
        self.run("admin", &["token", "list"], 0);
        std::fs::write(self.secured.token_file("stranger"), self.secret("marked-wrong-token")).unwrap();
        self.run("stranger", &["topic", "list"], 1);
        self.run("admin", &["token", "delete", &self.secured.token_id("writer")], 0);
        self.run("writer", &["topic", "list"], 1);
    }

    fn use_oidc(&mut self, provider: &Server, key: &Key) {
        let mut claims = provider.claims();
        claims["email"] = self.secret("marked-address@example.com").into();
        let with = |claim: &str, value: serde_json::Value| {
            let mut claims = claims.clone();
            claims[claim] = value;
            key.token(claims)
        };
        let tokens = [
            ("pod", key.token(claims.clone())),
            ("expired", with("exp", 1.into())),
            ("other-audience", with("aud", self.secret("marked-audience").into())),
            ("wrong-signature", Key::new("1").token(claims.clone())),
            ("unknown-key", Key::new("2").token(claims.clone())),
        ];
        for (user, token) in &tokens {
            std::fs::write(self.secured.token_file(user), token).unwrap();
            // The first part names only the algorithm and the key.
            self.secrets.extend(token.split('.').skip(1).map(str::to_owned));
        }
        eventually("the broker knows the key", || {
            (self.secured.by("pod", &["token", "whoami"]).run().code == 0).then_some(())
        });
        self.use_records("pod");
        for (user, _) in &tokens[1..] {
            self.run(user, &["topic", "list"], 1);
        }
    }

    /// Logs in with each mechanism of Kafka's protocol, with right and wrong secrets, and with broken messages.
    async fn use_kafka(&mut self, jwt: &str) {
        let (file, token) = (self.secured.token_file("password"), self.secured.user("kafka"));
        self.token(&token);
        std::fs::write(&file, PASSWORD).unwrap();
        self.run("admin", &["user", "create", "bob", "--scram", "--password-file", &file], 0);
        for secret in [PASSWORD, &token, jwt, "marked-wrong-password"] {
            scram(&mut self.secured.kafka().await, "bob", secret).await;
            let mut answers = vec![bearer(&mut self.secured.kafka().await, secret).await];
            for (mechanism, start) in
                [("PLAIN", "\0bob\0"), ("PLAIN", ""), ("SCRAM-SHA-512", ""), ("OAUTHBEARER", "")]
            {
                answers.push(
                    self.secured
                        .kafka()
                        .await
                        .begin_sasl(mechanism, &format!("{start}{secret}"))
                        .await
                        .unwrap(),
                );
            }
            self.shown.push(("answers of SASL".to_owned(), format!("{answers:?}")));
        }
    }

    fn describe_everything(&mut self) {
        for args in [
            &["cluster", "describe"][..],
            &["topic", "describe", "events"],
            &["group", "describe", "writer", "pod"],
            &["transaction", "describe", "writer", "pod"],
            &["token", "list"],
            &["user", "list"],
            &["acl", "list"],
        ] {
            self.run("admin", &[args, &["-o", "json"]].concat(), 0);
        }
    }

    /// Fails if a secret was shown as text, in hexadecimal, or as a list of bytes.
    fn check(&self) {
        for secret in &self.secrets {
            let hex: String = secret.bytes().map(|byte| format!("{byte:02x}")).collect();
            let list = format!("{:?}", secret.as_bytes());
            for form in [secret.as_str(), &hex, list.trim_matches(['[', ']'])] {
                for (source, text) in &self.shown {
                    let line = || text.lines().find(|line| line.contains(form));
                    assert!(!text.contains(form), "{secret} is in {source}: {:?}", line());
                }
            }
        }
    }
}

fn scrape(address: &str) -> String {
    let (mut stream, mut scraped) = (std::net::TcpStream::connect(address).unwrap(), String::new());
    write!(stream, "GET /metrics HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").unwrap();
    stream.read_to_string(&mut scraped).unwrap();
    scraped
}

/// Bug s15: secrets in logs and on open ports.
#[test]
fn s15_no_secret_is_logged() {
    const BROKERS_TOKEN: &str = "marked-token-for-the-provider";
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (provider, key) = (runtime.block_on(Server::start()), Key::new("1"));
    *provider.keys.lock().unwrap() = vec![key.public()];
    let brokers_token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(brokers_token.path(), BROKERS_TOKEN).unwrap();
    let metrics = format!("127.0.0.1:{}", free_ports(1)[0]);
    let secured = Secured::start(&[
        ("THALWEG_LOG_LEVEL", "trace"),
        ("THALWEG_METRICS_LISTEN", &metrics),
        ("THALWEG_OIDC_ISSUER", &provider.issuer()),
        ("THALWEG_OIDC_CA_FILE", provider.ca.path().to_str().unwrap()),
        ("THALWEG_OIDC_TOKEN_FILE", brokers_token.path().to_str().unwrap()),
        ("THALWEG_OIDC_FETCH_PAUSE", "1ms"),
    ]);
    secured.admin(&["topic", "create", "events", "forbidden", "--partitions", "1"]);
    secured.admin(&["acl", "add", "*", "all", "events", "group:*", "transactional-id:*"]);
    let secrets = vec![ADMIN_TOKEN.to_owned(), BROKERS_TOKEN.to_owned()];
    let mut search = Search { secured, secrets, shown: Vec::new() };

    search.use_passwords();
    search.use_tokens();
    search.use_oidc(&provider, &key);
    let jwt = std::fs::read_to_string(search.secured.token_file("pod")).unwrap();
    runtime.block_on(search.use_kafka(&jwt));
    search.describe_everything();

    let scraped = scrape(&metrics);
    assert!(scraped.contains("# TYPE thalweg_"), "{scraped}");
    search.secured.dev.stop();
    let log = String::from_utf8_lossy(&search.secured.dev.log()).into_owned();
    assert!(log.contains("TRACE"), "the server logs at trace level");
    assert!(log.contains("thalweg_audit"), "changes are in the audit log");
    search.shown.extend([("the metrics".to_owned(), scraped), ("the log".to_owned(), log)]);
    search.check();
}
