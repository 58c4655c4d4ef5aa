//! Commands with several steps check their permissions first, and do not take a filtered list for a complete one.

use super::{ADMIN_TOKEN, Secured};
use crate::harness::{Cli, eventually};
use crate::http::Web;
use crate::queues::json_of;
use crate::schemas::{numbered, register};
use serde_json::{Value, json};
use thalweg_client::{Client, ClientConfig, Record, Token};
use thalweg_proto::v1;

/// A user's command, from a line whose arguments contain no spaces.
fn command(secured: &Secured, user: &str, line: &str) -> Cli {
    secured.by(user, &[]).args(line.split(' '))
}

/// A server with the user ann. Each rule is the end of a command `acl add ann`.
fn start_with_ann(rules: &[&str]) -> Secured {
    let secured = Secured::start(&[]);
    secured.user("ann");
    for rule in rules {
        command(&secured, "admin", &format!("acl add ann {rule}")).run().ok();
    }
    secured
}

/// An export with one version in each subject, and with a level for the whole registry.
fn export_of(subjects: &[&str]) -> String {
    let version = |(subject, id)| json!({"subject": subject, "version": 1, "id": id, "schema": numbered(id)});
    let versions = Value::from_iter(subjects.iter().zip(100..).map(version));
    json!({"settings": {"": {"compatibility": "NONE"}}, "versions": versions}).to_string()
}

#[test]
fn a_team_imports_only_into_its_own_writable_subjects() {
    let secured = start_with_ann(&["alter cluster", "all subject:shop-*"]);
    let admin = |line: &str| json_of(command(&secured, "admin", line));
    let import =
        |subjects: &[&str]| command(&secured, "ann", "schema import -").input(export_of(subjects)).run();
    let settings =
        || ["", " shop-a", " shop-b", " shop-old"].map(|name| admin(&format!("schema configure{name}")));
    admin("schema configure shop-b --mode readwrite");
    admin("schema configure shop-old --mode readonly");
    let before = settings();

    import(&["shop-a", "wages"]).refused(&["no right to write", "wages"]);
    import(&["shop-a", "shop-old"]).refused(&["shop-old", "read-only"]);
    admin("schema configure --mode readonly");
    import(&["shop-b", "shop-a"]).refused(&["the registry is read-only"]);
    admin("schema configure --unset mode");
    assert_eq!(admin("schema list"), json!([]));

    let imported = import(&["shop-a", "shop-b"]).ok();
    assert!(imported.stderr.contains("settings of the whole registry"), "{}", imported.stderr);
    assert_eq!(admin("schema show shop-b")["id"], 101);
    assert_eq!(settings(), before);
    import(&["shop-b", "shop-a"]).refused(&["shop-a", "has the id 100", "shop-b", "has the id 101"]);
    assert_eq!(settings(), before, "a failed import changes no modes either");
}

#[test]
fn a_team_exports_and_imports_a_schema_with_a_shared_reference() {
    let secured = start_with_ann(&["alter cluster", "all subject:shop-*"]);
    register(secured.by("admin", &[]), "money", r#"{"type": "fixed", "name": "Money", "size": 8}"#);
    let with_reference = "schema register shop-a - --format avro --reference Money=money:1";
    command(&secured, "admin", with_reference).input(r#"["null", "Money"]"#).run().ok();
    let exported = command(&secured, "ann", "schema export").run().ok().text();
    let imported =
        json_of(command(&secured, "ann", "schema import -").input(exported.replace("shop-a", "shop-b")));
    assert_eq!(imported, json!({"versions": 2, "copied": 1, "deleted": 0}));
}

#[test]
fn a_schema_is_refused_before_its_imported_files_are_registered() {
    let secured = start_with_ann(&["write subject:money.proto"]);
    let folder = tempfile::tempdir().unwrap();
    let order = folder.path().join("order.proto");
    std::fs::write(folder.path().join("money.proto"), "syntax = 'proto3'; message Money {}").unwrap();
    std::fs::write(&order, "syntax = 'proto3'; import 'money.proto'; message Order { Money total = 1; }")
        .unwrap();
    let register =
        |user, subject| secured.by(user, &["schema", "register", subject, order.to_str().unwrap()]).run();
    register("ann", "orders-value").refused(&["no right to write", "orders-value"]);
    assert_eq!(json_of(command(&secured, "admin", "schema list")), json!([]));

    // A file that is registered already needs only `read`.
    register("admin", "orders-value").ok();
    secured.user("bob");
    secured.admin(&["acl", "add", "bob", "read", "subject:money.proto"]);
    secured.admin(&["acl", "add", "bob", "write", "subject:refunds-value"]);
    register("bob", "refunds-value").ok();
}

#[test]
fn a_command_with_several_changes_makes_none_if_one_is_denied() {
    let secured = start_with_ann(&["create,delete,alter-configs shop-*", "delete group:shop-*"]);
    secured.admin(&["topic", "create", "shop-a", "--partitions", "1"]);
    secured.admin(&["queue", "configure", "shop-jobs"]);
    let state = || {
        ["topic list", "topic describe shop-a --all-configs", "queue list"]
            .map(|line| json_of(command(&secured, "admin", line)))
    };
    let before = state();
    for line in [
        "topic create shop-b wages",
        "topic delete shop-a wages",
        "topic alter shop-a --config retention.ms=1h --partitions 2",
        "topic copy shop-a shop-b",
        "queue delete shop-jobs wages",
        "group delete shop-jobs wages",
    ] {
        command(&secured, "ann", line).run().refused(&["no right to"]);
    }
    assert_eq!(state(), before);
}

#[test]
fn commands_say_that_their_output_is_filtered() {
    let secured = start_with_ann(&["describe group:jobs"]);
    secured.admin(&["queue", "configure", "jobs"]);
    register(secured.by("admin", &[]), "wages", &numbered(0));
    let check = |line: &str, words: &str| {
        let [limited, complete] =
            ["ann", "admin"].map(|user| command(&secured, user, line).run().ok().stderr);
        assert!(limited.contains(words) && !complete.contains(words), "{line}: {limited}{complete}");
    };
    check("schema export", "may not read all subjects");
    check("cluster health --timeout-ms 30000", "may not describe the cluster");
    check("queue describe jobs", "topics that you may not describe");
    check("queue dead jobs", "topics that you may not read");
    secured.admin(&["acl", "add", "ann", "describe", "cluster"]);
    check("schema usage", "subjects that you may not describe");
    let usage = json_of(command(&secured, "admin", "schema usage"));
    assert_eq!((&usage["highest_id"], &usage["subjects"][0]["subject"]), (&json!(1), &json!("wages")));
}

#[test]
fn a_redrive_does_not_skip_the_letters_of_a_hidden_topic() {
    let secured = start_with_ann(&["read failed group:jobs.retry", "describe group:jobs", "write mails"]);
    let admin = |line| command(&secured, "admin", line);
    admin("topic create mails wages failed --partitions 1").run().ok();
    admin("queue configure jobs --deliveries 1 --dead-letter-topic failed").run().ok();
    admin("produce wages").input("job\n").run().ok();
    admin("queue work jobs mails wages --until-end -- false").run().ok();
    let redrive = "queue retry jobs --from-dead-letter-topic";
    command(&secured, "ann", redrive).run().refused(&["no right to write", "wages"]);
    assert_eq!(json_of(admin(redrive))["records"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_transaction_of_a_hidden_id_is_not_taken_for_a_hanging_one() {
    let secured = start_with_ann(&["alter cluster", "all events"]);
    secured.admin(&["topic", "create", "events", "--partitions", "1"]);
    let config = ClientConfig::new([secured.dev.addr().to_string()]).token(Token::new(ADMIN_TOKEN).unwrap());
    let client = Client::connect(config).await.unwrap();
    let mut producer = client.transactional_producer("payroll").await.unwrap();
    let mut transaction = producer.begin().await.unwrap();
    let _delivery = transaction.send(Record::new("events").value("one")).await.unwrap();
    let check = || {
        let open = eventually("the transaction is open", || {
            json_of(command(&secured, "ann", "transaction list --topic events")).get(0).cloned()
        });
        assert_eq!((&open["id"], &open["hangs"]), (&Value::Null, &json!(false)));
        let abort = format!(
            "transaction abort --partition events:0 --producer-id {} --first-offset 0",
            open["producer_id"]
        );
        command(&secured, "ann", &abort).run().refused(&["not known whether the transaction hangs"]);
    };
    check();
    secured.admin(&["acl", "add", "ann", "describe", "transactional-id:*"]);
    secured.admin(&["acl", "add", "ann", "all", "transactional-id:pay*", "--deny"]);
    check();
    transaction.commit().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_the_latest_version_over_http_needs_only_delete() {
    let web = Web::free();
    let secured = Secured::start(&[("THALWEG_HTTP_LISTEN", &web.0)]);
    register(secured.by("admin", &[]), "orders", &numbered(0));
    register(secured.by("admin", &[]), "orders", &numbered(1));
    let bearer = format!("authorization: Bearer {}", secured.user("ann"));
    secured.admin(&["acl", "add", "ann", "delete", "subject:order*"]);
    assert_eq!(web.call("DELETE /subjects/orders/versions/latest", &[&bearer], "").await.json(), 2);
    assert_eq!(web.call("DELETE /subjects/order/versions/latest", &[&bearer], "").await.status, 404);
    assert_eq!(web.call("DELETE /subjects/wages/versions/latest", &[&bearer], "").await.status, 403);
}

/// A server on which ann manages the team shop, and bob the team pay.
fn start_with_two_teams() -> Secured {
    let secured = start_with_ann(&["alter cluster", "all shop-* subject:shop-*"]);
    secured.user("bob");
    secured.admin(&["acl", "add", "bob", "alter", "cluster"]);
    secured.admin(&["acl", "add", "bob", "all", "pay-*"]);
    secured
}

#[test]
fn an_administrator_cannot_take_over_a_user_of_another_team() {
    let secured = start_with_two_teams();
    let run = |user, line: &str| command(&secured, user, line).run();
    let password = format!("--password-file {}", secured.token_file("ann"));
    run("bob", "token create pay-app").ok();
    run("bob", "acl add pay-app read pay-wages").ok();
    run("bob", "role grant staff pay-app").ok();
    for line in ["acl add pay-app read shop-a", "acl add role:staff read shop-a", "role grant buyers pay-app"]
    {
        run("ann", line).refused(&["pay-wages"]);
    }

    let token = json_of(command(&secured, "ann", "token create pay-next"));
    run("ann", &format!("user create pay-clerk {password}")).ok();
    run("ann", "role grant clerks pay-clerk").ok();
    for name in ["pay-next", "pay-clerk", "role:clerks"] {
        run("bob", &format!("acl add {name} read pay-wages")).refused(&["from user:ann"]);
    }
    run("bob", &format!("token delete {}", token["id"].as_str().unwrap())).ok();
    run("bob", &format!("user set-password pay-clerk {password}")).ok();
    for name in ["pay-next", "pay-clerk", "role:clerks"] {
        run("bob", &format!("acl add {name} read pay-wages")).ok();
    }
}

#[test]
fn no_credential_is_deleted_if_one_of_them_is_denied() {
    let secured = start_with_two_teams();
    let ids = ["shop-app", "pay-app"].map(|user| {
        secured.admin(&["acl", "add", user, "read", user]);
        secured.admin(&["user", "create", user, "--password-file", &secured.token_file("ann")]);
        json_of(secured.by("admin", &["token", "create", user]))["id"].as_str().unwrap().to_owned()
    });
    let state = || ["token list", "user list"].map(|line| json_of(command(&secured, "admin", line)));
    let before = state();
    for line in [&format!("token delete {}", ids.join(" ")), "user delete shop-app pay-app"] {
        command(&secured, "ann", line).run().refused(&["pay-app"]);
        assert_eq!(state(), before, "{line}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_filter_reports_records_whose_schema_is_not_readable() {
    let web = Web::free();
    let secured = Secured::start(&[("THALWEG_HTTP_LISTEN", &web.0)]);
    let bearer = format!("authorization: Bearer {}", secured.user("ann"));
    secured.admin(&["acl", "add", "ann", "read", "shop"]);
    secured.admin(&["topic", "create", "shop", "--partitions", "1"]);
    let schema = r#"{"type": "record", "name": "A", "fields": [{"name": "a", "type": "int"}]}"#;
    register(secured.by("admin", &[]), "bank", schema);
    command(&secured, "admin", "produce shop").input("without a schema").run().ok();
    command(&secured, "admin", "produce shop --subject bank").input(r#"{"a": 7}"#).run().ok();

    let line = "consume shop --from-beginning --until-end --decode --filter value.a=7";
    let warnings = command(&secured, "ann", line).run().ok().stderr;
    assert!(warnings.contains("shop/0@1 is left out") && !warnings.contains("@0"), "{warnings}");
    let answer = web.call("GET /topics/shop/records?decode&filter=value.a%3D7", &[&bearer], "").await.json();
    assert_eq!(answer["undecoded"]["count"], 1, "{answer}");
    assert_eq!(answer["undecoded"]["first_offset"], 1);
    let search = v1::SearchRequest {
        topic: "shop".to_owned(),
        ranges: vec![v1::SearchRange::default()],
        filter: "value.a=7".to_owned(),
        decode: true,
        ..Default::default()
    };
    let found: v1::SearchResponse = web.grpc("ConsumerService/Search", &[&bearer], search).await.unwrap();
    assert_eq!(found.results[0].undecoded.as_ref().unwrap().offset, 1);
}

#[test]
fn benchmarks_without_the_sdk_send_the_token() {
    let secured = Secured::start(&[]);
    let token = secured.token_file("admin");
    for line in ["unary --callers 1 --seconds 100ms", "group members --members 2"] {
        secured.dev.load(&["--token-file", &token]).args(line.split(' ')).run().ok();
    }
}

#[test]
fn a_member_that_reads_until_the_end_names_a_topic_that_it_may_not_read() {
    let secured = start_with_ann(&["read log-a group:g", "describe log-secret"]);
    secured.admin(&["topic", "create", "log-a", "log-secret"]);
    command(&secured, "admin", "produce log-secret").input("secret\n").run().ok();
    for topics in ["--pattern log-.*", "log-a log-secret"] {
        let line = format!("consume {topics} --group g --until-end --timeout-ms 1000");
        let output = command(&secured, "ann", &line).run().refused(&["read", "log-secret"]);
        assert!(!output.stderr.contains("timeout"), "{}", output.stderr);
    }
}
