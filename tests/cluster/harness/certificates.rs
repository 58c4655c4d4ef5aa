//! Certificates that `thalweg cert` creates for a test.

use super::cli::Cli;
use std::path::PathBuf;
use std::time::Duration;
use tempfile::TempDir;
use thalweg_client::Tls;
use thalweg_runtime::Dialer;
use tonic::transport::{Channel, Endpoint};

/// Time limit for a connection, even on a slow machine.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);

/// A folder with a CA, and with a server's certificate for this machine.
pub struct Certificates(TempDir);

impl Certificates {
    /// Creates a CA and a certificate.
    pub fn new() -> Certificates {
        let certificates = Certificates(tempfile::tempdir().unwrap());
        certificates.replace();
        certificates
    }

    /// Creates another CA and another certificate, in the same files.
    pub fn replace(&self) {
        self.create(&["create-ca", "--overwrite"]);
        self.create(&["create-node", "localhost", "--overwrite"]);
    }

    /// Runs `thalweg cert` with this folder.
    pub fn create(&self, args: &[&str]) {
        Cli::new(&["cert"]).args(args).args(["--dir".as_ref(), self.0.path()]).run().ok();
    }

    /// Returns the path of a file, such as `ca.crt`.
    pub fn path(&self, name: &str) -> String {
        let path: PathBuf = self.0.path().join(name);
        path.to_str().unwrap().to_owned()
    }

    /// Returns the settings of a client that trusts the CA, and shows the certificate with this name, if any.
    pub fn tls(&self, shown: Option<&str>) -> Tls {
        let file = |name: &str, ending: &str| PathBuf::from(self.path(&format!("{name}.{ending}")));
        let identity = shown.map(|name| (file(name, "crt"), file(name, "key")));
        Tls::of_client(Some(file("ca", "crt")), identity).unwrap()
    }

    /// Returns a connection of such a client to `host:port`. It opens at its first use.
    pub fn channel(&self, address: &str, shown: Option<&str>) -> Channel {
        let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
        Dialer::tcp().with_tls(Some(self.tls(shown))).connect_lazy(endpoint, address, CONNECT_TIMEOUT)
    }

    /// Returns the variables of a server with this `--tls`.
    pub fn of_server(&self, mode: &str) -> Vec<(String, String)> {
        let mut variables = self.of_client();
        variables.push(("THALWEG_TLS".to_owned(), mode.to_owned()));
        variables.push(("THALWEG_TLS_CERT_FILE".to_owned(), self.path("localhost.crt")));
        variables.push(("THALWEG_TLS_KEY_FILE".to_owned(), self.path("localhost.key")));
        variables
    }

    /// Returns the variables of a client without a certificate.
    pub fn of_client(&self) -> Vec<(String, String)> {
        vec![("THALWEG_TLS_CA_FILE".to_owned(), self.path("ca.crt"))]
    }
}
