//! Files with a certificate that was created for one test.

use std::path::{Path, PathBuf};

use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, KeyPair};
use tempfile::TempDir;
use thalweg_tls::{ServerOptions, Tls};

/// A certificate for this machine. It has signed itself, so it also serves as the file of CAs.
pub struct Certificate(TempDir);

impl Certificate {
    pub fn new() -> Certificate {
        let mut params = CertificateParams::new(["localhost".to_owned(), "127.0.0.1".to_owned()]).unwrap();
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate().unwrap();
        let certificate = Certificate(tempfile::tempdir().unwrap());
        std::fs::write(certificate.cert(), params.self_signed(&key).unwrap().pem()).unwrap();
        std::fs::write(certificate.key(), key.serialize_pem()).unwrap();
        certificate
    }

    pub fn cert(&self) -> PathBuf {
        self.0.path().join("own.crt")
    }

    pub fn key(&self) -> PathBuf {
        self.0.path().join("own.key")
    }

    /// The certificate for a server.
    pub fn server(&self) -> Tls {
        let options =
            ServerOptions { server_names: vec!["localhost".to_owned()], ..ServerOptions::default() };
        Tls::of_server_with(self.cert(), self.cert(), self.key(), options).unwrap()
    }

    /// Copies both files into another folder.
    pub fn copy_to(&self, folder: &Path) {
        for file in [self.cert(), self.key()] {
            std::fs::copy(&file, folder.join(file.file_name().unwrap())).unwrap();
        }
    }
}
