//! Users, tokens, rules, roles and quotas return after the controllers have lost them.

use super::{ADMIN_TOKEN, PASSWORD, with_token};
use crate::harness::{Cluster, Output, Setup, copy_folder, eventually};
use serde_json::Value;
use std::fs;
use tempfile::TempDir;
use thalweg_proto::v1::DescribeCallerRequest;
use thalweg_proto::v1::access_service_client::AccessServiceClient;
use tonic::transport::Endpoint;

/// One controller, two brokers that need credentials, and the folder of the credentials.
struct Guarded {
    cluster: Cluster,
    files: TempDir,
}

impl Guarded {
    fn start() -> Guarded {
        let files = tempfile::tempdir().unwrap();
        let admin = files.path().join("admin");
        fs::write(&admin, ADMIN_TOKEN).unwrap();
        fs::write(files.path().join("password"), PASSWORD).unwrap();
        let variables = vec![
            ("THALWEG_ACCESS_CONTROL".to_owned(), "required".to_owned()),
            ("THALWEG_ADMIN_TOKEN_FILE".to_owned(), admin.to_str().unwrap().to_owned()),
        ];
        let cluster =
            Cluster::start_with(Setup { controllers: 1, brokers: 2, variables, ..Setup::default() });
        Guarded { cluster, files }
    }

    fn file(&self, name: &str) -> String {
        self.files.path().join(name).to_str().unwrap().to_owned()
    }

    /// Runs a command with the token of a user.
    fn by(&self, broker: i32, user: &str, args: &[&str]) -> Output {
        self.cluster.cli_at(broker, args).args(["--token-file", &self.file(user)]).run()
    }

    /// Runs a command of the administrator at broker 1.
    fn admin(&self, args: &[&str]) -> String {
        self.by(1, "admin", args).ok().text()
    }

    /// Creates a token, and waits until broker 1 accepts it. Returns its id.
    fn create_token(&self, user: &str) -> String {
        let created: Value =
            serde_json::from_str(&self.admin(&["token", "create", user, "-o", "json"])).unwrap();
        fs::write(self.file(user), created["token"].as_str().unwrap()).unwrap();
        self.await_token(1, user);
        created["id"].as_str().unwrap().to_owned()
    }

    #[track_caller]
    fn await_token(&self, broker: i32, user: &str) {
        eventually("the token is valid", || {
            (self.by(broker, user, &["token", "whoami"]).code == 0).then_some(())
        });
    }

    #[track_caller]
    fn assert_refused(&self, broker: i32, user: &str) {
        self.by(broker, user, &["token", "whoami"]).refused(&["the token is not valid"]);
    }

    /// Checks that a token does not work because of a restore. The command line would wait for its end.
    #[track_caller]
    fn assert_waits(&self, broker: i32, user: &str) {
        let request = with_token(&fs::read_to_string(self.file(user)).unwrap(), DescribeCallerRequest {});
        let endpoint = Endpoint::from_shared(format!("http://{}", self.cluster.endpoint(broker))).unwrap();
        let call = async { AccessServiceClient::new(endpoint.connect_lazy()).describe_caller(request).await };
        let refused = tokio::runtime::Runtime::new().unwrap().block_on(call).unwrap_err();
        assert_eq!(refused.code(), tonic::Code::Unavailable, "{refused}");
        assert!(refused.message().contains("are being restored"), "{refused}");
    }

    fn lists(&self) -> [String; 3] {
        ["acl", "role", "quota"].map(|what| self.admin(&[what, "list"]))
    }

    /// Stops the controller, deletes its folder, and starts it for the same cluster.
    fn lose_controller(&mut self, cluster_id: &str) {
        self.cluster.controller(1).stop();
        fs::remove_dir_all(self.cluster.controller_dir(1)).unwrap();
        self.cluster.controller(1).set_flag("--cluster-id", cluster_id);
        self.cluster.controller(1).start();
    }

    fn cluster_id(&self) -> String {
        let described: Value =
            serde_json::from_str(&self.admin(&["cluster", "describe", "-o", "json"])).unwrap();
        described["cluster_id"].as_str().unwrap().to_owned()
    }
}

#[test]
#[ignore = "slow"]
fn access_data_returns_from_the_newest_copy_after_all_controllers_are_lost() {
    let mut guarded = Guarded::start();
    let (cluster_id, password) = (guarded.cluster_id(), guarded.file("password"));
    let revoked = guarded.create_token("revoked");
    guarded.await_token(2, "revoked");
    guarded.cluster.broker(2).stop();
    guarded.admin(&["token", "delete", &revoked]);
    guarded.admin(&["user", "create", "alice", "--password-file", &password]);
    guarded.admin(&["acl", "add", "role:readers", "read", "events"]);
    guarded.admin(&["role", "grant", "readers", "alice"]);
    guarded.admin(&["quota", "set", "alice", "--calls", "1000"]);
    guarded.create_token("billing");
    let before = guarded.lists();
    assert!(before.iter().all(|list| list.contains("readers") || list.contains("alice")), "{before:?}");
    guarded.cluster.broker(1).stop();
    guarded.lose_controller(&cluster_id);

    // The broker with the older copy reports first.
    guarded.cluster.broker(2).start();
    guarded.assert_waits(2, "revoked");
    guarded.cluster.broker(1).start();
    for broker in [1, 2] {
        guarded.await_token(broker, "billing");
        guarded.assert_refused(broker, "revoked");
    }
    assert_eq!(guarded.lists(), before);
    let login = guarded.cluster.cli(&["login", "--user", "alice", "--password-file", &password]);
    login.env("XDG_CONFIG_HOME", &guarded.file("config")).run().ok();
}

#[test]
#[ignore = "slow"]
fn an_older_copy_of_the_controllers_does_not_bring_revoked_access_back() {
    let mut guarded = Guarded::start();
    let revoked = guarded.create_token("revoked");
    guarded.admin(&["acl", "add", "billing", "read", "secrets"]);
    let folder = guarded.cluster.controller_dir(1);
    guarded.cluster.controller(1).stop();
    copy_folder(&folder, &folder.with_extension("copy"));
    guarded.cluster.controller(1).start();
    // The broker must connect to the controller again.
    eventually("a change is accepted", || {
        (guarded.by(1, "admin", &["acl", "add", "billing", "read", "events"]).code == 0).then_some(())
    });
    guarded.admin(&["token", "delete", &revoked]);
    guarded.admin(&["acl", "remove", "billing", "read", "secrets"]);
    guarded.create_token("billing");
    let before = guarded.lists();

    // The brokers keep running. Each one starts again when it notices the other history.
    let starts = |guarded: &mut Guarded, id| guarded.cluster.broker(id).log().matches("broker ready").count();
    let started = [1, 2].map(|id| (id, starts(&mut guarded, id)));
    guarded.cluster.controller(1).stop();
    copy_folder(&folder.with_extension("copy"), &folder);
    guarded.cluster.controller(1).start();
    for (id, count) in started {
        eventually("the broker has started again", || (starts(&mut guarded, id) > count).then_some(()));
        guarded.assert_refused(id, "revoked");
    }
    guarded.await_token(1, "billing");
    guarded.assert_refused(1, "revoked");
    assert_eq!(guarded.lists(), before);
}

#[test]
#[ignore = "slow"]
fn a_restore_without_a_broker_needs_a_command_and_its_return_changes_nothing() {
    let mut guarded = Guarded::start();
    let cluster_id = guarded.cluster_id();
    let revoked = guarded.create_token("revoked");
    guarded.create_token("billing");
    guarded.await_token(2, "billing");
    guarded.cluster.broker(2).stop();
    guarded.cluster.broker(1).stop();
    guarded.lose_controller(&cluster_id);
    guarded.cluster.broker(1).start();
    eventually("the health check names the command", || {
        let health = guarded.by(1, "admin", &["cluster", "health"]).text();
        health.contains("thalweg cluster set-aside restore @access").then_some(())
    });
    // The saved copy survives a crash during the wait.
    guarded.cluster.broker(1).kill();
    guarded.cluster.broker(1).start();
    guarded.assert_waits(1, "billing");
    guarded.by(1, "admin", &["token", "list"]).refused(&["are being restored"]);
    guarded.admin(&["cluster", "set-aside", "restore", "@access"]);
    guarded.await_token(1, "revoked");
    guarded.admin(&["token", "delete", &revoked]);

    guarded.cluster.broker(2).start();
    guarded.await_token(2, "billing");
    guarded.assert_refused(2, "revoked");
    guarded.admin(&["cluster", "health", "--timeout-ms", "60000"]);
}

#[test]
#[ignore = "slow"]
fn an_older_copy_that_follows_empty_controllers_does_not_bring_a_revoked_token_back() {
    let mut guarded = Guarded::start();
    let (cluster_id, folder) = (guarded.cluster_id(), guarded.cluster.controller_dir(1));
    let revoked = guarded.create_token("revoked");
    guarded.cluster.controller(1).stop();
    copy_folder(&folder, &folder.with_extension("copy"));
    guarded.cluster.controller(1).start();
    eventually("a change is accepted", || {
        (guarded.by(1, "admin", &["acl", "add", "billing", "read", "events"]).code == 0).then_some(())
    });
    guarded.admin(&["token", "delete", &revoked]);
    guarded.create_token("billing");

    for is_empty in [true, false] {
        [1, 2].into_iter().for_each(|id| guarded.cluster.broker(id).stop());
        if is_empty {
            guarded.lose_controller(&cluster_id);
        } else {
            guarded.cluster.controller(1).stop();
            copy_folder(&folder.with_extension("copy"), &folder);
            guarded.cluster.controller(1).start();
        }
        [1, 2].into_iter().for_each(|id| drop(guarded.cluster.broker(id).start()));
        for broker in [1, 2] {
            guarded.await_token(broker, "billing");
            guarded.assert_refused(broker, "revoked");
        }
    }
}
