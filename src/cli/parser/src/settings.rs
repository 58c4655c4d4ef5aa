//! Merges the settings file with the command line and the environment. Priority: flag, environment, file,
//! default.

use crate::{Cli, SETTINGS_FILE, WITH_SETTINGS_FILE, flag_rules};
use clap::{Arg, ArgMatches, Command, CommandFactory};
use std::ffi::OsString;
use std::path::PathBuf;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::TLS_FILES;
use thalweg_cli_common::profiles;
use thalweg_runtime::config::ConfigFile;

/// Arguments that a settings file cannot contain.
const NOT_IN_A_FILE: [&str; 3] = [SETTINGS_FILE, "help", "version"];

/// The commands that do not use a profile: servers, and those that connect to nothing.
const WITHOUT_PROFILE: [&str; 9] =
    ["dev", "controller", "coordinator", "operator", "log", "cert", "completions", "profile", "help"];

/// Why the arguments could not be parsed.
#[derive(Debug)]
pub enum ParseError {
    /// Clap refused the arguments.
    Usage(clap::Error),
    /// The settings file or the profile cannot be used, or the flags do not fit together.
    Settings(CliError),
}

/// Parses the command line. If it names a settings file, the file's values become the defaults.
pub fn parse(args: impl IntoIterator<Item = OsString>) -> Result<ArgMatches, ParseError> {
    let args: Vec<OsString> = args.into_iter().collect();
    let (command, in_file) = match settings_file(&args) {
        Some((server, path)) => with_file(Cli::command(), server, &path)?,
        None => (with_profile(Cli::command(), &args)?, Vec::new()),
    };
    let matches = command.try_get_matches_from(args).map_err(ParseError::Usage)?;
    flag_rules::check(&matches, &in_file).map_err(ParseError::Settings)?;
    Ok(matches)
}

/// Returns the server to run and its settings file. Returns `None` for invalid arguments: clap reports the
/// error later.
fn settings_file(args: &[OsString]) -> Option<(&'static str, PathBuf)> {
    let relaxed = WITH_SETTINGS_FILE.into_iter().fold(Cli::command(), |command, server| {
        // Required arguments may be in the file.
        command.mut_subcommand(server, |command| command.mut_args(|arg| arg.required(false)))
    });
    let matches = relaxed.try_get_matches_from(args).ok()?;
    let (name, matches) = matches.subcommand()?;
    let server = WITH_SETTINGS_FILE.into_iter().find(|server| *server == name)?;
    if matches.subcommand().is_some() {
        return None;
    }
    Some((server, matches.get_one::<PathBuf>(SETTINGS_FILE)?.clone()))
}

/// Sets the values of the user's profile as defaults of the flags with which client commands connect.
fn with_profile(command: Command, args: &[OsString]) -> Result<Command, ParseError> {
    // Clap reports invalid arguments later.
    let Ok(matches) = command.clone().try_get_matches_from(args) else { return Ok(command) };
    let is_client = matches.subcommand().is_some_and(|(name, matches)| match name {
        // `thalweg broker list` connects to a cluster, and `thalweg broker` is a server.
        "broker" => matches.subcommand().is_some(),
        name => !WITHOUT_PROFILE.contains(&name),
    });
    if !is_client {
        return Ok(command);
    }
    profiles::set_defaults(command, &matches).map_err(ParseError::Settings)
}

/// Sets the file's values as defaults of the server's flags. Clap then lets the environment and the command
/// line win. Also returns the ids of the flags that the file sets.
fn with_file(
    command: Command,
    server: &'static str,
    path: &PathBuf,
) -> Result<(Command, Vec<String>), ParseError> {
    let unusable = |error| ParseError::Settings(CliError::usage(error));
    let file = ConfigFile::load(path).map_err(unusable)?;
    let mut flags: Vec<String> = Vec::new();
    let mut in_file = Vec::new();
    let mut with_default = |arg: Arg| {
        let Some(flag) = arg.get_long() else { return arg };
        if NOT_IN_A_FILE.contains(&arg.get_id().as_str()) {
            return arg;
        }
        flags.push(flag.to_owned());
        let Some(value) = file.get(flag) else { return arg };
        in_file.push(arg.get_id().to_string());
        // Clap needs a `'static` default. There is only one file, so the leak is small.
        arg.required(false).default_value(&*value.to_owned().leak())
    };
    let command = command.mut_subcommand(server, |command| command.mut_args(&mut with_default));
    let command = TLS_FILES.into_iter().fold(command, |command, id| command.mut_arg(id, &mut with_default));
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    file.check_keys(&flags).map_err(unusable)?;
    Ok((command, in_file))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BrokerArgs, ControllerArgs};
    use clap::FromArgMatches;
    use std::io::Write;

    fn parse_with(file: &str, args: &[&str]) -> Result<ArgMatches, String> {
        let mut settings = tempfile::NamedTempFile::new().unwrap();
        settings.write_all(file.as_bytes()).unwrap();
        let path = settings.path().to_str().unwrap();
        let args: Vec<&str> = [&["thalweg"], args, &["--config", path]].concat();
        let args = args.into_iter().map(OsString::from);
        parse(args).map_err(|error| match error {
            ParseError::Usage(error) => error.to_string(),
            ParseError::Settings(error) => error.to_string(),
        })
    }

    fn broker(file: &str, args: &[&str]) -> BrokerArgs {
        let matches = parse_with(file, &[&["broker"], args].concat()).unwrap();
        BrokerArgs::from_arg_matches(matches.subcommand().unwrap().1).unwrap()
    }

    #[test]
    fn the_command_line_wins_over_the_file() {
        let file = "node-id = 7\ncontrollers = [\"a:1\", \"b:2\"]\ndata_dir = \"/d1,/d2\"\nrack = \"r\"\nlisten = \"h:3\"";
        let args = broker(file, &["--rack", "other"]);
        assert_eq!(args.node_id, Some(7));
        assert_eq!(args.rack.as_deref(), Some("other"));
        let controllers: Vec<String> = args.controllers.iter().map(ToString::to_string).collect();
        assert_eq!(controllers, ["a:1", "b:2"]);
        assert_eq!(args.data_dir, [PathBuf::from("/d1"), PathBuf::from("/d2")]);
        assert_eq!((args.listen.to_string().as_str(), args.internal_listen.port), ("h:3", 9392));
    }

    #[test]
    fn boolean_flags_can_be_set_in_a_file() {
        let file =
            "node-id = 4\njoin = true\nauto-balance = false\ndata-dir = \"d\"\nvoters = \"1@a:1,2@b:2\"";
        let matches = parse_with(file, &["controller"]).unwrap();
        let args = ControllerArgs::from_arg_matches(matches.subcommand().unwrap().1).unwrap();
        assert!(args.join && !args.auto_balance);
        assert_eq!((args.node_id, args.voters.len()), (4, 2));
    }

    #[test]
    fn tls_files_can_be_set_in_a_file() {
        let required = "node-id = 1\ncontrollers = \"a:1\"\ndata-dir = \"d\"\n";
        let file = format!("{required}tls = \"permissive\"\ntls-ca-file = \"ca\"\ntls_cert_file = \"cert\"");
        let matches = parse_with(&file, &["broker", "--tls-cert-file", "other"]).unwrap();
        let cli = Cli::from_arg_matches(&matches).unwrap();
        let files = cli.global.tls;
        assert_eq!(files.tls_ca_file, Some(PathBuf::from("ca")));
        assert_eq!(files.tls_cert_file, Some(PathBuf::from("other")));
        let crate::Command::Broker(args) = cli.command else { panic!("not broker") };
        assert_eq!(args.server.tls, Some(crate::TlsMode::Permissive));
    }

    #[test]
    fn errors_in_a_file_are_reported() {
        let required = "node-id = 1\ncontrollers = \"a:1\"\ndata-dir = \"d\"\n";
        for (file, words) in [
            ("nod-id = 1", "did you mean `node-id`"),
            ("node-id = 1", "--controllers"),
            ("config = \"other.toml\"", "unknown setting `config`"),
            (&format!("{required}listen = \"nowhere\""), "--listen"),
            (&format!("{required}replica-lag-time-max = \"soon\""), "500ms"),
            (&format!("{required}replica-lag-time-max = 30"), "the unit is missing"),
            (&format!("{required}scan-rate = 8"), "the unit is missing"),
            (&format!("{required}admin-token-file = \"t\""), "--admin-token-file has no effect"),
        ] {
            let error = parse_with(file, &["broker"]).unwrap_err();
            assert!(error.contains(words), "{file}: {error}");
        }
        let missing = parse(["thalweg", "broker", "--config", "/nonexistent.toml"].map(OsString::from));
        assert!(matches!(missing, Err(ParseError::Settings(_))));
    }

    #[test]
    fn subcommands_of_broker_need_no_server_flags() {
        let args =
            |args: &[&str]| parse([&["thalweg", "broker"], args].concat().into_iter().map(OsString::from));
        assert!(args(&["list"]).is_ok());
        assert!(args(&["drain", "3", "--no-wait"]).is_ok());
        assert!(args(&[]).is_err(), "running a broker needs an id, controllers and a folder");
        assert!(args(&["--node-id", "1", "list"]).is_err());
    }
}
