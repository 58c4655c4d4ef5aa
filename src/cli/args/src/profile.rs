//! Arguments of `thalweg profile`.

use clap::{Args, Subcommand};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg profile save prod --bootstrap broker-1:9292 --tls-ca-file ca.crt --token-file my.token
  thalweg profile use prod                     later commands connect to this cluster
  thalweg topic list --profile test            only this command uses another one

Flags and environment variables win over the profile. Servers do not use profiles.")]
pub struct ProfileArgs {
    #[command(subcommand)]
    pub command: ProfileCommand,
}

#[derive(Debug, Subcommand)]
pub enum ProfileCommand {
    /// Save the addresses and files of this command's flags under a name
    #[command(visible_alias = "create")]
    Save {
        /// Name of the profile
        name: String,
    },
    /// Use a profile for later commands
    Use {
        /// Name of the profile. Without a name, later commands use none
        name: Option<String>,
    },
    /// List the profiles
    #[command(visible_alias = "ls")]
    List,
    /// Delete a profile. The files that it names stay
    #[command(visible_alias = "rm")]
    Delete {
        /// Name of the profile
        name: String,
    },
}
