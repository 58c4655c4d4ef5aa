//! [`ErrorOutput`]: passes a command's standard error on, and keeps its end as the reason of a failure.

use std::io::{self, PipeWriter, Write};
use std::time::Duration;
use thalweg_types::queue::MAX_REASON_BYTES;
use tokio::sync::watch;

/// How many of the last bytes are kept. Many of them may be white space.
const KEPT_BYTES: usize = 4 << 10;
/// The longest result in bytes. A reason also has the exit status, and some words of the queue.
const MAX_BYTES: usize = MAX_REASON_BYTES - 64;

/// The last bytes of the output.
pub struct ErrorOutput(watch::Receiver<Vec<u8>>);

impl ErrorOutput {
    /// Returns a pipe whose bytes a thread copies to the standard error of this process.
    pub fn forward() -> io::Result<(ErrorOutput, PipeWriter)> {
        let (mut reader, writer) = io::pipe()?;
        let (sender, receiver) = watch::channel(Vec::new());
        std::thread::Builder::new().spawn(move || io::copy(&mut reader, &mut Tee(sender)))?;
        Ok((ErrorOutput(receiver), writer))
    }

    /// Waits until all processes have closed the pipe, and all bytes are passed on.
    pub async fn closed(&mut self) {
        while self.0.changed().await.is_ok() {}
    }

    /// The end of the output of a command that has ended, as one line. Waits at most for `timeout`, because
    /// the command's children may keep the pipe open.
    pub async fn ending(&mut self, timeout: Duration) -> String {
        let _ = tokio::time::timeout(timeout, self.closed()).await;
        short_line(&self.0.borrow())
    }
}

/// Writes to the standard error, and keeps the last bytes.
struct Tee(watch::Sender<Vec<u8>>);

impl Write for Tee {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.send_modify(|kept| {
            kept.extend_from_slice(bytes);
            kept.drain(..kept.len().saturating_sub(KEPT_BYTES));
        });
        // A job does not fail because nobody reads the worker's log.
        let _ = io::stderr().write_all(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn short_line(output: &[u8]) -> String {
    const CUT: &str = "...";
    let text = String::from_utf8_lossy(output).replace(char::is_control, " ");
    let line = Vec::from_iter(text.split_whitespace()).join(" ");
    if line.len() <= MAX_BYTES {
        return line;
    }
    let start = (line.len() + CUT.len() - MAX_BYTES..).find(|start| line.is_char_boundary(*start));
    format!("{CUT}{}", &line[start.unwrap_or_default()..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_any_output_becomes_a_short_line() {
        assert_eq!(short_line(b"\n"), "");
        assert_eq!(short_line(b"no\r\n  such\0user \xff\n"), "no such user \u{fffd}");
        for end in ["end", "end."] {
            let line = short_line(format!("{}\n{end}\n", "ü".repeat(500)).as_bytes());
            assert!(line.starts_with("...ü") && line.ends_with(end) && line.len() <= MAX_BYTES, "{line}");
        }
    }
}
