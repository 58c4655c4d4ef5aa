//! `thalweg dev`: what it prints, and how it ends.

use crate::harness::{Cli, Dev, RunningCommand, eventually};

#[test]
fn dev_reads_its_address_and_folder_from_the_environment() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("from the environment");
    let vars = [("THALWEG_DATA_DIR", data.to_str().unwrap()), ("THALWEG_LISTEN", "127.0.0.1:0")];
    let mut dev = RunningCommand::start_with_env(&["dev"], &vars);
    let ready = String::from_utf8(dev.line()).unwrap();
    let addr = ready.strip_prefix("ready on ").unwrap_or_else(|| panic!("{ready}")).to_owned();
    let next = String::from_utf8(dev.line()).unwrap();
    assert!(next.contains("try"), "dev prints example commands: {next}");
    let commands: Vec<String> =
        std::iter::repeat_with(|| String::from_utf8(dev.line()).unwrap()).take(3).collect();
    for (line, command) in commands.iter().zip(["topic create", "produce", "consume"]) {
        assert!(line.contains(command) && line.contains(&addr), "{line}");
    }
    Cli::new(&["topic", "create", "t", "--bootstrap", &addr]).run().ok();
    assert!(data.join("logs").join("t-0").is_dir());

    // SIGINT, as Ctrl-C in a shell.
    dev.signal(rustix::process::Signal::INT);
    let status = dev.wait();
    assert!(status.success(), "{status}: {}", dev.stderr_text());
}

#[test]
#[ignore = "slow"]
fn dev_keeps_running_if_its_output_is_not_read() {
    let mut dev = Dev::start_unread();
    let bootstrap = dev.addr().to_string();
    Cli::new(&["topic", "create", "t", "--bootstrap", &bootstrap]).run().ok();
    dev.cli(&["produce", "t"]).input("x\n").run().ok();
    dev.stop();
    dev.restart();
    let args = ["consume", "t", "--from-beginning", "--max-records", "1"];
    assert_eq!(dev.cli(&args).run().ok().text(), "x\n");
}

#[test]
#[ignore = "slow"]
fn dev_starts_again_with_the_brokers_and_controllers_that_it_had() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let args = ["dev", "--listen", "127.0.0.1:0", "--data-dir", data.to_str().unwrap()];
    let run = |more: &[&str], brokers: usize| {
        let mut dev = RunningCommand::start(&[&args, more].concat());
        let ready = String::from_utf8(dev.line()).unwrap();
        let addr = ready.strip_prefix("ready on ").unwrap_or_else(|| panic!("{ready}")).to_owned();
        let cli = |args: &[&str]| Cli::new(args).args(["--bootstrap", &addr]);
        let listed = cli(&["broker", "list", "-o", "json"]).run().ok().text();
        let listed: serde_json::Value = serde_json::from_str(&listed).unwrap();
        assert_eq!(listed.as_array().unwrap().len(), brokers, "{more:?}: {listed}");
        if more == ["--brokers", "2"] {
            cli(&["topic", "create", "t", "--partitions", "4"]).run().ok();
        }
        cli(&["produce", "t", "--partition", "3"]).input("x\n").run().ok();
        // Groups need all partitions of the offsets topic.
        let read = ["consume", "t", "--group", "g", "--auto-offset-reset", "earliest", "--max-records", "1"];
        assert_eq!(cli(&read).run().ok().text(), "x\n");
        dev.signal(rustix::process::Signal::TERM);
        let status = dev.wait();
        assert!(status.success(), "{more:?}: {status}: {}", dev.stderr_text());
    };
    run(&["--brokers", "2"], 2);
    run(&[], 2);
    for fewer in [["--brokers", "1"], ["--controllers", "3"]] {
        Cli::new(&args).args(fewer).run().usage_error(&[
            "2 brokers and 1 controller",
            "hint: ",
            "--data-dir",
        ]);
    }
    run(&["--brokers", "3"], 3);
    run(&[], 3);
}

#[test]
#[ignore = "slow"]
fn dev_starts_again_with_brokers_whose_first_start_was_interrupted() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let args = ["dev", "--listen", "127.0.0.1:0", "--data-dir", data.to_str().unwrap()];
    let mut dev = RunningCommand::start(&args);
    dev.line();
    dev.signal(rustix::process::Signal::TERM);
    assert!(dev.wait().success(), "{}", dev.stderr_text());

    let mut more = RunningCommand::start(&[&args[..], &["--brokers", "3"]].concat());
    // From here on, the second broker may be registered.
    eventually("the second broker has its folder", || data.join("logs-1").exists().then_some(()));
    more.signal(rustix::process::Signal::KILL);
    more.wait();
    let brokers = 1 + (1..3).filter(|index| data.join(format!("logs-{index}")).exists()).count();

    Cli::new(&args).args(["--brokers", "1"]).run().usage_error(&[&format!("has {brokers} brokers")]);
    let mut dev = RunningCommand::start(&args);
    let ready = String::from_utf8(dev.line()).unwrap();
    let addr = ready.strip_prefix("ready on ").unwrap_or_else(|| panic!("{ready}")).to_owned();
    let listed = Cli::new(&["broker", "list", "-o", "json", "--bootstrap", &addr]).run().ok().text();
    let listed: serde_json::Value = serde_json::from_str(&listed).unwrap();
    let alive = listed.as_array().unwrap().iter().filter(|broker| broker["fenced"] == false);
    assert_eq!(alive.count(), brokers, "{listed}");
}

#[test]
fn a_settings_file_can_be_utf_16_and_another_encoding_is_named_as_the_cause() {
    let folder = tempfile::tempdir().unwrap();
    let (data, file) = (folder.path().join("data"), folder.path().join("settings.toml"));
    let settings = format!("# B\u{fc}ro\r\nlisten = \"127.0.0.1:0\"\r\ndata-dir = '{}'\r\n", data.display());
    let args = ["dev", "--config", file.to_str().unwrap()];

    // As PowerShell saves it.
    let utf16 = format!("\u{feff}{settings}").encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    std::fs::write(&file, utf16).unwrap();
    let mut dev = RunningCommand::start(&args);
    let ready = String::from_utf8(dev.line()).unwrap();
    assert!(ready.starts_with("ready on 127.0.0.1:"), "{ready}");
    assert!(data.join("logs").is_dir());
    drop(dev);

    // In Windows-1252, each of these characters is one byte with the same number.
    let windows: Vec<u8> = settings.chars().map(|one| u8::try_from(u32::from(one)).unwrap()).collect();
    std::fs::write(&file, windows).unwrap();
    Cli::new(&args).run().usage_error(&["settings.toml", "neither UTF-8", "line 1", "save it"]);
}

#[test]
fn server_and_bench_warn_only_in_an_unoptimised_build() {
    let mut dev = Dev::start();
    let bench = dev.cli(&["bench", "produce", "--records", "10"]).run().ok();
    dev.stop();
    let logs = [String::from_utf8_lossy(&dev.log()).into_owned(), bench.stderr];
    let [of_server, of_bench] = logs.map(|text| text.matches("this build is not optimised").count());
    assert_eq!(of_server, of_bench);
    // Another program can be of either kind.
    if std::env::var_os("THALWEG_TEST_BINARY").is_none() {
        assert_eq!(of_server, usize::from(cfg!(debug_assertions)));
    }
}
