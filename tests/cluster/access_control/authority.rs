//! A CA for certificates with names that `thalweg cert` does not create.

use crate::harness::Certificates;
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    SanType,
};

/// A second CA.
pub struct Authority(Issuer<'static, KeyPair>);

impl Authority {
    /// Creates a CA, and adds it to the file `ca.crt`.
    pub fn trusted_by(files: &Certificates) -> Authority {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "second");
        let (key, ca) = (KeyPair::generate().unwrap(), files.path("ca.crt"));
        let both = std::fs::read_to_string(&ca).unwrap() + &params.self_signed(&key).unwrap().pem();
        std::fs::write(&ca, both).unwrap();
        Authority(Issuer::new(params, key))
    }

    /// Creates a certificate with these names, and its key.
    pub fn issue(&self, names: Vec<SanType>, usage: ExtendedKeyUsagePurpose) -> (Certificate, KeyPair) {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        params.subject_alt_names = names;
        params.extended_key_usages = vec![usage];
        (params.signed_by(&key, &self.0).unwrap(), key)
    }
}
