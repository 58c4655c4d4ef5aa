//! The command line does not guess, opens no server by accident, and fails when an item fails.

use crate::harness::{Certificates, Cli, Dev, Server};
use serde_json::{Value, json};

const BROKER: &str = "broker --node-id 1 --controllers 127.0.0.1:1 --advertise 127.0.0.1:1";

fn command(line: &str) -> Cli {
    Cli::new(&Vec::from_iter(line.split(' ')))
}

fn at(dev: &Dev, line: &str) -> Cli {
    dev.cli(&Vec::from_iter(line.split(' ')))
}

#[test]
fn a_bare_number_is_refused_where_the_name_has_no_unit() {
    for line in [
        "queue configure q --job-timeout 1800",
        "queue configure q --lock 30000",
        "queue configure q --pause 5",
        "queue configure q --max-pause 600",
        "mirror promote m --wait 300",
        "mirror alter m --throttle 20",
        "produce t --batch-size 100",
        "produce t -H thalweg-delay=30",
        "dev --object-store-cache 256",
    ] {
        command(line).run().usage_error(&["the unit is missing"]);
    }
    command("queue configure q").env("THALWEG_QUEUE_LOCK", "30").run().usage_error(&["the unit is missing"]);
}

#[test]
fn a_time_in_another_unit_than_milliseconds_is_refused() {
    for line in [
        "consume t --time",
        "produce t --deliver-at",
        "group reset-offsets g --to-time",
        "queue reset q --to-time",
        "topic trim t --time",
        "delayed reschedule t id --deliver-at",
        "backup restore --time",
        "cluster store restore t --offsets-before",
    ] {
        command(line).args(["1800000000"]).run().usage_error(&["not seconds"]);
        command(line).args(["1800000000000000000"]).run().usage_error(&["nanoseconds"]);
    }
}

#[test]
fn a_flag_without_effect_is_refused_but_a_variable_is_not() {
    let dev = Dev::start();
    at(&dev, "topic create t").run().ok();
    at(&dev, "consume t --until-end --commit-interval-ms 5")
        .run()
        .usage_error(&["has no effect without --group"]);
    at(&dev, "consume t --until-end").env("THALWEG_COMMIT_INTERVAL_MS", "5").run().ok();
}

#[test]
fn no_port_is_open_to_other_machines_by_accident() {
    let folder = tempfile::tempdir().unwrap();
    let run = |line: &str| command(line).env("THALWEG_DATA_DIR", folder.path().to_str().unwrap()).run();
    let external = "--kafka-listen 127.0.0.1:0 --kafka-external-advertise a:1";
    for (server, flag) in [
        ("dev", "--listen"),
        ("dev", "--kafka-listen"),
        ("dev", "--http-listen"),
        (BROKER, "--listen"),
        (BROKER, "--internal-listen"),
        (BROKER, "--kafka-listen"),
        (&format!("{BROKER} {external}"), "--kafka-external-listen"),
        (BROKER, "--http-listen"),
    ] {
        let line = format!("{server} {flag} 0.0.0.0:0");
        run(&line).usage_error(&[flag, "--tls required", "add `--tls off --access-control off`"]);
        run(&format!("{line} --tls off")).usage_error(&[flag, "add `--access-control off`"]);
        run(&format!("{line} --access-control required")).usage_error(&[flag, "add `--tls off`"]);
    }
    for server in ["controller", "coordinator --controllers 127.0.0.1:1"] {
        run(&format!("{server} --node-id 1 --listen [::]:0 --advertise a:1"))
            .usage_error(&["add `--tls off`"]);
    }
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0, "nothing has started");
}

#[test]
fn a_settings_file_can_turn_tls_and_access_control_off() {
    let folder = tempfile::tempdir().unwrap();
    let settings = folder.path().join("dev.toml");
    let data_dir = folder.path().join("data");
    let text = format!(
        "listen = '0.0.0.0:0'\ntls = 'off'\naccess-control = 'off'\ndata-dir = '{}'",
        data_dir.display()
    );
    std::fs::write(&settings, text).unwrap();
    let args = ["dev", "--config", settings.to_str().unwrap()].map(str::to_owned).to_vec();
    let mut server = Server::new("dev", None, args, folder.path().join("log"));
    let address = server.start().replace("0.0.0.0", "127.0.0.1");
    command(&format!("health {address}")).run().ok();
}

#[test]
fn a_credential_does_not_leave_the_machine_without_tls() {
    let folder = tempfile::tempdir().unwrap();
    let secret = folder.path().join("secret");
    std::fs::write(&secret, "a-secret-of-some-length").unwrap();
    let secret = secret.to_str().unwrap();
    let home = |cli: Cli| cli.env("XDG_CONFIG_HOME", folder.path().to_str().unwrap());
    let refusal = ["without TLS", "--allow-plaintext-credentials"];
    let dev = Dev::start();
    // This address reaches the test's own server, but is not a loopback address.
    let address = format!("0.0.0.0:{}", dev.addr().port());
    for line in ["topic list --token-file", "login --user ann --password-file"] {
        home(command(&format!("{line} {secret} --bootstrap {address}"))).run().usage_error(&refusal);
    }
    for verb in ["import", "export"] {
        let line = format!("schema {verb} http://{address} --registry-credential-file {secret}");
        at(&dev, &line).run().usage_error(&refusal);
    }

    let connection = format!("--bootstrap {address} --token-file {secret}");
    home(command(&format!("topic list {connection}")))
        .env("THALWEG_ALLOW_PLAINTEXT_CREDENTIALS", "true")
        .run()
        .ok();
    home(command(&format!("profile save p {connection} --allow-plaintext-credentials"))).run().ok();
    home(command("topic list --profile p")).run().ok();
}

#[test]
#[ignore = "slow"]
fn partitions_that_move_keys_need_force() {
    let dev = Dev::start();
    at(&dev, "topic create t --config cleanup.policy=compact").run().ok();
    at(&dev, "produce t --key k").input("value\n").run().ok();
    let partitions = || at(&dev, "topic describe t").run().ok().text().matches("Leader:").count();
    at(&dev, "topic alter t --partitions 2").run().refused(&["FORCE_REQUIRED", "add --force"]);
    assert_eq!(partitions(), 1);
    let forced = at(&dev, "topic alter t --partitions 2 --force").run().ok();
    assert!(forced.stderr.starts_with("warning: "), "{}", forced.stderr);
    assert_eq!(partitions(), 2);
}

#[test]
fn taking_away_a_right_that_does_not_exist_fails() {
    let dev = Dev::start();
    at(&dev, "role grant readers ann bob").run().ok();
    at(&dev, "role revoke readers ann bbo").run().refused(&["user:bbo did not have role readers"]);
    let members = at(&dev, "role list").run().ok().text();
    assert!(members.contains("user:bob") && !members.contains("user:ann"), "{members}");

    at(&dev, "acl add ann read orders salaries").run().ok();
    at(&dev, "acl remove ann read orders salary").run().refused(&["there is no such rule", "salary"]);
    let rules = at(&dev, "acl list").run().ok().text();
    assert!(rules.contains("salaries") && !rules.contains("orders"), "{rules}");
}

#[test]
fn setting_one_limit_of_a_quota_keeps_the_others() {
    let dev = Dev::start();
    let limits_after = |line: &str| {
        at(&dev, line).run().ok();
        let quotas: Value =
            serde_json::from_slice(&at(&dev, "quota list -o json").run().ok().stdout).unwrap();
        json!([quotas[0]["calls"], quotas[0]["connections"]])
    };
    assert_eq!(limits_after("quota set ann --calls 5"), json!([5, null]));
    assert_eq!(limits_after("quota set ann --connections 2"), json!([5, 2]));
    assert_eq!(limits_after("quota set ann --calls 0"), json!([null, 2]));
}

#[test]
fn a_deleted_user_keeps_no_token() {
    let dev = Dev::start();
    let password = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&password, "a-password-of-some-length").unwrap();
    at(&dev, "user create ann").args(["--password-file", password.path().to_str().unwrap()]).run().ok();
    for user in ["ann", "billing"] {
        at(&dev, "token create").args([user]).run().ok();
    }
    at(&dev, "user delete ann").run().ok();
    at(&dev, "user delete billing").run().refused(&["billing"]);
    let tokens = at(&dev, "token list").run().ok().text();
    assert!(tokens.contains("user:billing") && !tokens.contains("user:ann"), "{tokens}");
}

#[test]
fn a_mirror_sends_no_password_to_another_machine_without_tls() {
    let dev = Dev::start();
    let password = dev.data_dir().with_file_name("password");
    std::fs::write(&password, "correct horse").unwrap();
    let create = at(&dev, "mirror create m --from 0.0.0.0:1 --source-user ann --source-mechanism PLAIN");
    let create = create.args(["--source-password-file", password.to_str().unwrap()]);
    create.run().usage_error(&["without TLS", "--source-tls"]);
}

#[test]
fn a_ca_whose_files_are_in_utf_16_signs_certificates() {
    let certificates = Certificates::new();
    for path in [certificates.path("ca.crt"), certificates.path("ca.key")] {
        let text = format!("\u{feff}{}", std::fs::read_to_string(&path).unwrap());
        std::fs::write(&path, Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes))).unwrap();
    }
    certificates.create(&["create-node", "localhost", "--overwrite"]);
    let [ca, certificate, key] =
        ["ca.crt", "localhost.crt", "localhost.key"].map(|name| certificates.path(name));
    thalweg_client::Tls::with_certificate(&ca, &certificate, &key).unwrap();
}
