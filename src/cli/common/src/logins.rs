//! Saved logins: after `thalweg login`, later commands send the token to the same brokers, and to no others.
//!
//! The file `thalweg/logins.json` in the user's configuration folder contains them, by the address of the
//! broker. Only the user can read it.

use crate::error::CliError;
use crate::profiles::config_folder;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use thalweg_types::Timestamp;

/// The saved logins of a user.
#[derive(Debug, Clone)]
pub struct Logins {
    path: PathBuf,
}

/// A login at one cluster.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// The token.
    pub token: String,
    /// When it expires, in milliseconds since 1970.
    pub expires_at_ms: i64,
}

impl Logins {
    /// Those of the user who runs this process. `None` if the environment names no home folder.
    pub fn of_user() -> Option<Logins> {
        config_folder().map(Logins::in_folder)
    }

    fn in_folder(folder: PathBuf) -> Logins {
        Logins { path: folder.join("logins.json") }
    }

    /// The token of the login at one of these addresses. An expired login counts as none, and so does a file
    /// that cannot be read: the broker then says that it needs a credential.
    pub fn token(&self, bootstrap: &[String], now: Timestamp) -> Option<String> {
        let mut logins = self.load(now);
        bootstrap.iter().find_map(|address| logins.remove(address)).map(|login| login.token)
    }

    /// Saves a login at all these addresses, and removes the expired ones.
    pub fn save(&self, bootstrap: &[String], login: &Login, now: Timestamp) -> Result<(), CliError> {
        let mut logins = self.load(now);
        logins.extend(bootstrap.iter().map(|address| (address.clone(), login.clone())));
        self.store(&logins)
    }

    /// Removes a token at all addresses.
    pub fn remove(&self, token: &str, now: Timestamp) -> Result<(), CliError> {
        let mut logins = self.load(now);
        logins.retain(|_, login| login.token != token);
        self.store(&logins)
    }

    fn store(&self, logins: &BTreeMap<String, Login>) -> Result<(), CliError> {
        let written = serde_json::to_vec(logins).map_err(io::Error::from).and_then(|text| self.write(&text));
        written
            .map_err(|error| CliError::failed(format_args!("cannot write {}: {error}", self.path.display())))
    }

    fn load(&self, now: Timestamp) -> BTreeMap<String, Login> {
        let text = std::fs::read(&self.path).unwrap_or_default();
        let mut logins: BTreeMap<String, Login> = serde_json::from_slice(&text).unwrap_or_default();
        logins.retain(|_, login| login.expires_at_ms > now.as_millis());
        logins
    }

    /// Replaces the file as a whole, so that no other command reads a part of it.
    fn write(&self, text: &[u8]) -> io::Result<()> {
        if let Some(folder) = self.path.parent() {
            std::fs::create_dir_all(folder)?;
        }
        let new = self.path.with_extension(format!("json.{}", std::process::id()));
        let _ = std::fs::remove_file(&new);
        let mut file = std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(&new)?;
        file.write_all(text)?;
        std::fs::rename(&new, &self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    fn login(token: &str, expires_at_ms: i64) -> Login {
        Login { token: token.to_owned(), expires_at_ms }
    }

    #[test]
    fn a_login_is_for_its_brokers_until_it_expires() {
        let folder = tempfile::tempdir().unwrap();
        let logins = Logins::in_folder(folder.path().join("new"));
        let addresses = |text: &str| text.split(',').map(str::to_owned).collect::<Vec<_>>();
        let token = |at: &str, now| logins.token(&addresses(at), Timestamp(now));
        assert_eq!(token("a:1", 0), None);
        logins.save(&addresses("a:1,b:1"), &login("first", 100), Timestamp(0)).unwrap();
        logins.save(&addresses("c:1"), &login("second", 200), Timestamp(0)).unwrap();
        assert_eq!(token("b:1", 99).as_deref(), Some("first"));
        assert_eq!(token("x:1,c:1", 99).as_deref(), Some("second"));
        assert_eq!(token("x:1", 99), None, "no other broker gets the token");
        assert_eq!(token("b:1", 100), None);
        logins.save(&addresses("c:1"), &login("third", 300), Timestamp(100)).unwrap();
        logins.save(&addresses("d:1,e:1"), &login("fourth", 300), Timestamp(100)).unwrap();
        logins.remove("fourth", Timestamp(100)).unwrap();
        assert_eq!((token("d:1", 100), token("e:1", 100)), (None, None));
        assert_eq!(token("c:1", 100).as_deref(), Some("third"));
        let file = std::fs::read_to_string(&logins.path).unwrap();
        assert!(!file.contains("first") && !file.contains("second"), "{file}");
        let mode = std::fs::metadata(&logins.path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "others cannot read it");
    }

    #[test]
    fn a_damaged_file_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let logins = Logins::in_folder(folder.path().to_owned());
        std::fs::write(&logins.path, "{broken").unwrap();
        let at = ["a:1".to_owned()];
        assert_eq!(logins.token(&at, Timestamp(0)), None);
        logins.save(&at, &login("new", 100), Timestamp(0)).unwrap();
        assert_eq!(logins.token(&at, Timestamp(0)).as_deref(), Some("new"));
    }
}
