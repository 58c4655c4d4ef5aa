//! Reads passwords from a file, or from the terminal without showing them.

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::Path;
use std::sync::Arc;
use thalweg_cli_args::PasswordArgs;
use thalweg_cli_common::error::CliError;

/// The longest line that is read, in bytes.
const MAX_LINE: u64 = 4_096;
/// The most bytes that are read from a file.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// What to ask on the terminal.
#[derive(Debug, Clone, Copy)]
pub enum Ask<'a> {
    /// A new password, twice.
    New,
    /// The password of this user.
    Known(&'a str),
}

/// The password in the file of the arguments, or the answer of the person at the terminal.
pub async fn password(from: &PasswordArgs, ask: Ask<'_>) -> Result<String, CliError> {
    password_of(from.password_file.as_deref(), "--password-file", ask).await
}

/// The password in a file, which `flag` names, or the answer of the person at the terminal.
pub async fn password_of(file: Option<&Path>, flag: &str, ask: Ask<'_>) -> Result<String, CliError> {
    if let Some(path) = file {
        return in_file(path);
    }
    let terminal = File::options().read(true).write(true).open("/dev/tty").map_err(|_| {
        CliError::usage("there is no terminal to ask for the password").with_hint(format!("use {flag} FILE"))
    })?;
    let terminal = Arc::new(terminal);
    let failed = |error| CliError::failed(format_args!("cannot ask for the password: {error}"));
    match ask {
        Ask::Known(user) => hidden(&terminal, &format!("Password of {user}: ")).await.map_err(failed),
        Ask::New => {
            let first = hidden(&terminal, "New password: ").await.map_err(failed)?;
            let second = hidden(&terminal, "Repeat it: ").await.map_err(failed)?;
            if first == second { Ok(first) } else { Err(CliError::failed("the passwords differ")) }
        }
    }
}

fn in_file(path: &Path) -> Result<String, CliError> {
    let read = File::open(path).and_then(first_line_of_file);
    read.map_err(|error| CliError::usage(format_args!("cannot read {}: {error}", path.display())))
}

fn first_line_of_file(file: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
    line(thalweg_tls::decode_text(&bytes).map_err(io::Error::other)?.as_bytes())
}

/// The first line. Passwords can begin and end with spaces.
fn line(from: impl Read) -> io::Result<String> {
    let mut line = String::new();
    BufReader::new(from.take(MAX_LINE)).read_line(&mut line)?;
    let text = line.trim_end_matches(['\r', '\n']);
    if text.is_empty() {
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "there is no password"));
    }
    Ok(text.to_owned())
}

/// Asks on a terminal. What the person types does not appear.
async fn hidden(terminal: &Arc<File>, question: &str) -> io::Result<String> {
    let _silence = Silence::begin(terminal)?;
    (&**terminal).write_all(question.as_bytes())?;
    let terminal = Arc::clone(terminal);
    // A read cannot be cancelled. At Ctrl-C the process ends without this thread.
    tokio::task::spawn_blocking(move || line(&*terminal)).await.map_err(io::Error::other)?
}

/// A terminal that does not show what is typed, until this value is dropped.
struct Silence {
    terminal: Arc<File>,
    before: Termios,
}

impl Silence {
    fn begin(terminal: &Arc<File>) -> io::Result<Silence> {
        let before = tcgetattr(terminal)?;
        let mut silent = before.clone();
        silent.local_modes.remove(LocalModes::ECHO);
        // The end of the line is shown, so that the next output begins on its own line.
        silent.local_modes.insert(LocalModes::ECHONL);
        tcsetattr(terminal, OptionalActions::Flush, &silent)?;
        Ok(Silence { terminal: Arc::clone(terminal), before })
    }
}

impl Drop for Silence {
    fn drop(&mut self) {
        let _ = tcsetattr(&self.terminal, OptionalActions::Now, &self.before);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::fs::{Mode, OFlags};
    use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};

    #[test]
    fn a_password_is_the_first_line_of_a_file() {
        for (file, password) in
            [("secret", "secret"), ("secret\r\nmore\n", "secret"), ("\u{feff} a b \n", " a b ")]
        {
            assert_eq!(first_line_of_file(file.as_bytes()).unwrap(), password);
        }
        assert!(first_line_of_file("\nsecret".as_bytes()).is_err());
        assert_eq!(first_line_of_file(&b"\xff\xfea\0b\0\r\0\n\0"[..]).unwrap(), "ab");
        let unmarked = first_line_of_file(&b"a\0b\0\r\0\n\0"[..]).unwrap_err().to_string();
        assert!(unmarked.contains("byte-order mark"), "{unmarked}");
    }

    #[tokio::test]
    async fn the_terminal_does_not_show_the_password() {
        let person = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
        grantpt(&person).unwrap();
        unlockpt(&person).unwrap();
        let name = ptsname(&person, Vec::new()).unwrap();
        let terminal = rustix::fs::open(name, OFlags::RDWR | OFlags::NOCTTY, Mode::empty()).unwrap();
        let terminal = Arc::new(File::from(terminal));
        let person = File::from(person);
        let typing = tokio::task::spawn_blocking(move || {
            let (mut shown, mut part) = (Vec::new(), [0; 100]);
            while !shown.ends_with(b"Password: ") {
                let len = (&person).read(&mut part).unwrap();
                shown.extend_from_slice(&part[..len]);
            }
            (&person).write_all(b"hunter22\n").unwrap();
            while !shown.ends_with(b"\n") {
                let len = (&person).read(&mut part).unwrap();
                shown.extend_from_slice(&part[..len]);
            }
            (person, String::from_utf8(shown).unwrap())
        });
        assert_eq!(hidden(&terminal, "Password: ").await.unwrap(), "hunter22");
        let (_person, shown) = typing.await.unwrap();
        assert_eq!(shown, "Password: \r\n");
        assert!(tcgetattr(&terminal).unwrap().local_modes.contains(LocalModes::ECHO), "shown again");
    }
}
