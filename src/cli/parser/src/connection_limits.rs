//! Flags for the limits that apply to clients before a broker knows who they are.

use clap::Args;
use thalweg_runtime::ServerConfig;
use thalweg_runtime::server::{
    DEFAULT_MAX_CONCURRENT_STREAMS, DEFAULT_MAX_CONNECTIONS_PER_ADDRESS, DEFAULT_MAX_HANDSHAKES_PER_ADDRESS,
};
use thalweg_types::units::parse_size;

/// The range of `--max-header-size`, in bytes. A token of an OpenID Connect provider alone can have several
/// KiB.
const HEADER_SIZES: std::ops::RangeInclusive<u64> = (4 << 10)..=(1 << 20);

/// The limits of a broker's port for clients.
#[derive(Debug, Clone, Copy, Args)]
pub struct ConnectionLimitArgs {
    /// Maximum number of connections of one IP address to the port for clients. Further ones are closed at
    /// once. All clients behind a proxy or a NAT have the same address. 0: no limit
    #[arg(long, env = "THALWEG_MAX_CONNECTIONS_PER_ADDRESS", value_name = "N", default_value_t = DEFAULT_MAX_CONNECTIONS_PER_ADDRESS)]
    pub max_connections_per_address: usize,
    /// Maximum number of connections of one IP address that have not completed their TLS handshake or, if
    /// access control is required, have not shown a valid credential. Further ones are closed at once. 0: no
    /// limit
    #[arg(long, env = "THALWEG_MAX_HANDSHAKES_PER_ADDRESS", value_name = "N", default_value_t = DEFAULT_MAX_HANDSHAKES_PER_ADDRESS)]
    pub max_handshakes_per_address: usize,
    /// Maximum number of calls that a client may have in progress on one connection. Clients hold further
    /// calls back
    #[arg(long, env = "THALWEG_MAX_CALLS_PER_CONNECTION", value_name = "N", default_value_t = DEFAULT_MAX_CONCURRENT_STREAMS, value_parser = clap::value_parser!(u32).range(1..))]
    pub max_calls_per_connection: u32,
    /// Maximum size of the headers of a client's call, from 4KiB to 1MiB
    #[arg(long, env = "THALWEG_MAX_HEADER_SIZE", value_name = "SIZE", default_value = "16KiB", value_parser = header_size)]
    pub max_header_size: u32,
}

impl ConnectionLimitArgs {
    /// The limits of a broker's ports.
    pub fn server(self) -> ServerConfig {
        ServerConfig {
            max_connections_per_address: self.max_connections_per_address,
            max_handshakes_per_address: self.max_handshakes_per_address,
            max_concurrent_streams: self.max_calls_per_connection,
            max_header_list_size: self.max_header_size,
            ..ServerConfig::default()
        }
    }
}

fn header_size(text: &str) -> Result<u32, String> {
    let bytes = parse_size(text).map_err(|error| error.to_string())?;
    let size = u32::try_from(bytes).ok().filter(|_| HEADER_SIZES.contains(&bytes));
    size.ok_or_else(|| "expected 4KiB to 1MiB".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Only {
        #[command(flatten)]
        limits: ConnectionLimitArgs,
    }

    #[test]
    fn defaults_match_the_server_and_every_flag_is_passed_on() {
        let read = |line: &str| Only::try_parse_from(line.split(' ')).map(|only| only.limits.server());
        assert_eq!(read("x").unwrap(), ServerConfig::default());
        let all = "x --max-connections-per-address 5 --max-handshakes-per-address 0 --max-calls-per-connection 7 --max-header-size 8KiB";
        let expected = ServerConfig {
            max_connections_per_address: 5,
            max_handshakes_per_address: 0,
            max_concurrent_streams: 7,
            max_header_list_size: 8 << 10,
            ..ServerConfig::default()
        };
        assert_eq!(read(all).unwrap(), expected);
        for wrong in ["--max-calls-per-connection 0", "--max-header-size 1KiB", "--max-header-size 4GiB"] {
            assert!(read(&format!("x {wrong}")).is_err(), "{wrong}");
        }
    }
}
