//! Saved connections: `thalweg profile use prod` makes later commands use the addresses and files of `prod`.
//!
//! Each profile is a file with the flags of [`SAVED`], in `thalweg/profiles` in the user's configuration
//! folder. The file `thalweg/profile` there names the one in use.

use crate::error::CliError;
use clap::{ArgMatches, Command};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use thalweg_runtime::config::ConfigFile;

/// The flags that a profile contains.
pub const SAVED: [&str; 6] = [
    "bootstrap",
    "tls-ca-file",
    "tls-cert-file",
    "tls-key-file",
    "token-file",
    "allow-plaintext-credentials",
];

/// The folder with the settings of the user who runs this process. `None` if the environment names no home
/// folder.
pub fn config_folder() -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let config = variable("XDG_CONFIG_HOME").or_else(|| variable("HOME").map(|home| home.join(".config")));
    config.map(|config| config.join("thalweg"))
}

/// Sets the values of a profile as the defaults of the command's flags. The profile is that of `--profile` in
/// `matches`, or else the one in use.
pub fn set_defaults(command: Command, matches: &ArgMatches) -> Result<Command, CliError> {
    let Some(profiles) = Profiles::of_user() else { return Ok(command) };
    let Some(name) = matches.get_one::<String>("profile").cloned().or_else(|| profiles.current()) else {
        return Ok(command);
    };
    Ok(profiles.load(&name)?.into_iter().fold(command, |command, (flag, value)| {
        // Clap needs a `'static` default. There is only one profile, so the leak is small.
        command.mut_arg(flag.replace('-', "_"), |arg| arg.default_value(&*value.leak()))
    }))
}

/// The saved profiles of a user.
#[derive(Debug, Clone)]
pub struct Profiles {
    folder: PathBuf,
}

impl Profiles {
    /// Those of the user who runs this process. `None` if the environment names no home folder.
    pub fn of_user() -> Option<Profiles> {
        config_folder().map(Profiles::in_folder)
    }

    fn in_folder(folder: PathBuf) -> Profiles {
        Profiles { folder }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.join("profiles").join(format!("{name}.toml"))
    }

    fn current_path(&self) -> PathBuf {
        self.folder.join("profile")
    }

    /// The profile in use.
    pub fn current(&self) -> Option<String> {
        let name = std::fs::read_to_string(self.current_path()).ok()?;
        Some(name.trim().to_owned()).filter(|name| !name.is_empty())
    }

    /// All names, sorted.
    pub fn names(&self) -> Vec<String> {
        let files = std::fs::read_dir(self.folder.join("profiles")).into_iter().flatten().flatten();
        let paths =
            files.map(|file| file.path()).filter(|path| path.extension().is_some_and(|end| end == "toml"));
        let names = paths.filter_map(|path| Some(path.file_stem()?.to_str()?.to_owned()));
        let mut names: Vec<String> = names.collect();
        names.sort();
        names
    }

    /// The flags of a profile, with their values.
    pub fn load(&self, name: &str) -> Result<BTreeMap<&'static str, String>, CliError> {
        check_name(name)?;
        let path = self.path(name);
        if !path.exists() {
            let hint = "list the profiles: thalweg profile list";
            return Err(CliError::usage(format_args!("there is no profile {name:?}")).with_hint(hint));
        }
        let file = ConfigFile::load(&path).map_err(CliError::usage)?;
        file.check_keys(&SAVED).map_err(CliError::usage)?;
        let value = |flag: &'static str| Some((flag, file.get(flag)?.to_owned()));
        Ok(SAVED.into_iter().filter_map(value).collect())
    }

    /// Saves a profile, and replaces one of the same name.
    pub fn save(&self, name: &str, values: &BTreeMap<&'static str, String>) -> Result<PathBuf, CliError> {
        check_name(name)?;
        // Strings in JSON are valid in TOML too.
        let line = |(flag, value): (&&str, &String)| {
            format!("{flag} = {}\n", serde_json::Value::from(value.as_str()))
        };
        let path = self.path(name);
        write(&path, &values.iter().map(line).collect::<String>())?;
        Ok(path)
    }

    /// Makes a profile the one in use; `None`: no profile.
    pub fn select(&self, name: Option<&str>) -> Result<(), CliError> {
        if let Some(name) = name {
            self.load(name)?;
        }
        write(&self.current_path(), name.unwrap_or_default())
    }

    /// Deletes a profile.
    pub fn delete(&self, name: &str) -> Result<(), CliError> {
        self.load(name)?;
        if self.current().as_deref() == Some(name) {
            self.select(None)?;
        }
        std::fs::remove_file(self.path(name)).map_err(CliError::failed)
    }
}

fn check_name(name: &str) -> Result<(), CliError> {
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    match !name.is_empty() && name.len() <= 100 && !name.starts_with('.') && name.bytes().all(is_valid) {
        true => Ok(()),
        false => Err(CliError::usage("a profile's name has letters, digits, '-', '_' and '.'")),
    }
}

fn write(path: &Path, text: &str) -> Result<(), CliError> {
    let written =
        path.parent().map_or(Ok(()), std::fs::create_dir_all).and_then(|()| std::fs::write(path, text));
    written.map_err(|error| CliError::failed(format_args!("cannot write {}: {error}", path.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profiles_are_saved_used_and_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let profiles = Profiles::in_folder(folder.path().join("new"));
        assert_eq!((profiles.current(), profiles.names()), (None, Vec::new()));
        let values = BTreeMap::from([
            ("bootstrap", "a:1,b:2".to_owned()),
            ("token-file", "/home/Zoë/\"my\" token\\1".to_owned()),
        ]);
        profiles.save("prod", &values).unwrap();
        assert_eq!(profiles.load("prod").unwrap(), values);
        profiles.select(Some("prod")).unwrap();
        assert_eq!(profiles.current().as_deref(), Some("prod"));
        assert!(profiles.select(Some("other")).is_err());
        profiles.delete("prod").unwrap();
        assert_eq!((profiles.current(), profiles.names()), (None, Vec::new()));
        for bad in ["", "../x", "a/b", ".hidden", "a b"] {
            assert!(profiles.save(bad, &values).is_err(), "{bad}");
        }
    }
}
