//! Parses settings: addresses and the settings file.

mod file;
mod values;

pub use file::{ConfigFile, ConfigFileError, MAX_CONFIG_FILE_BYTES};
pub use values::{HostPort, MAX_HOST_PORTS, ParseError, parse_host_ports};
