//! Tests of signals to a real process, which is this test program started again.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use thalweg_runtime::{Shutdown, shutdown_on_signals};

/// This variable is set in the process that gets the signals.
const CHILD: &str = "THALWEG_TEST_SIGNAL_CHILD";

/// Kills the child process if the test fails.
struct Guard(Child);

impl Drop for Guard {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The part of the child process.
#[tokio::main(flavor = "current_thread")]
async fn wait_for_signals() {
    let shutdown = Shutdown::new();
    shutdown_on_signals(&shutdown).unwrap();
    println!("ready");
    shutdown.triggered().await;
    println!("shutting down");
    // This shutdown never ends, so only the second signal can end the process.
    std::future::pending::<()>().await;
}

#[test]
fn the_second_signal_ends_the_process_at_once() {
    if std::env::var_os(CHILD).is_some() {
        return wait_for_signals();
    }
    for (first, second) in [(Signal::TERM, Signal::INT), (Signal::INT, Signal::INT)] {
        let child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "signals::the_second_signal_ends_the_process_at_once", "--nocapture"])
            .env(CHILD, "1")
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut child = Guard(child);
        let pid = Pid::from_child(&child.0);
        let mut lines = BufReader::new(child.0.stdout.take().unwrap()).lines();
        let mut wait_for = |word: &str| {
            let found = lines.by_ref().any(|line| line.unwrap().contains(word));
            assert!(found, "the child ended without saying {word:?}");
        };
        wait_for("ready");
        kill_process(pid, first).unwrap();
        wait_for("shutting down");
        kill_process(pid, second).unwrap();
        assert_eq!(child.0.wait().unwrap().code(), Some(thalweg_runtime::signals::FORCED_EXIT_CODE));
    }
}
