//! The servers' modes of TLS.

use clap::ValueEnum;
use thalweg_runtime::ServerTls;
use thalweg_tls::Tls;

/// Which connections a server accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum TlsMode {
    /// Only connections without TLS
    Off,
    /// Connections with and without TLS, while a cluster changes to TLS
    Permissive,
    /// Only connections with TLS
    Required,
}

impl TlsMode {
    /// The TLS settings of a server's ports. `None`: without TLS.
    pub fn of_server(self, certificates: Tls) -> Option<ServerTls> {
        match self {
            TlsMode::Off => None,
            TlsMode::Permissive => Some(ServerTls::permissive(certificates)),
            TlsMode::Required => Some(ServerTls::required(certificates)),
        }
    }
}
