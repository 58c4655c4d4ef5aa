//! Functions that print results.

use crate::error::CliError;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde_json::Value;
use std::io::{self, Write};

/// Prints a JSON value on one line.
pub fn print_json(value: &Value) -> Result<(), CliError> {
    print_line(&value.to_string())
}

/// Prints a line.
pub fn print_line(line: &str) -> Result<(), CliError> {
    let mut out = io::stdout().lock();
    writeln!(out, "{line}").and_then(|()| out.flush()).map_err(CliError::output)
}

/// Prints lines with few system calls.
pub fn print_lines(lines: impl IntoIterator<Item = impl AsRef<str>>) -> Result<(), CliError> {
    let mut out = io::BufWriter::new(io::stdout().lock());
    let written = lines.into_iter().try_for_each(|line| writeln!(out, "{}", line.as_ref()));
    written.and_then(|()| out.flush()).map_err(CliError::output)
}

/// Fails if the reader of standard output has closed the pipe, as `head` does when it has enough lines. A
/// command that waits for records must check this, because it notices the closed pipe only when it writes.
pub fn check_reader() -> Result<(), CliError> {
    let out = io::stdout();
    // No events are requested: the kernel reports errors in any case.
    let mut watched = [PollFd::new(&out, PollFlags::empty())];
    let is_gone = poll(&mut watched, Some(&Timespec { tv_sec: 0, tv_nsec: 0 })).is_ok_and(|found| found > 0)
        && watched[0].revents().intersects(PollFlags::ERR | PollFlags::HUP);
    if is_gone { Err(CliError::output(io::ErrorKind::BrokenPipe.into())) } else { Ok(()) }
}

/// Joins numbers with commas, for lists of brokers.
pub fn comma(numbers: &[i32]) -> String {
    numbers.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}

/// Formats rows as lines with aligned columns.
pub fn table(rows: &[Vec<String>]) -> Vec<String> {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column: usize| {
        rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count()).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..columns).map(width).collect();
    let line = |row: &Vec<String>| {
        let cells: Vec<String> =
            row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}")).collect();
        cells.join("  ").trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}
