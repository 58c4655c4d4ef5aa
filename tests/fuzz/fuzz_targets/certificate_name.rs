//! The name of a client in its certificate.

#![no_main]

use libfuzzer_sys::fuzz_target;
use thalweg_types::access::Principal;

fuzz_target!(|certificate: &[u8]| {
    let _ = thalweg_tls::decode_text(certificate);
    if let Some(name) = thalweg_tls::principal(&certificate.into()) {
        // Names that cannot be a principal are refused later.
        if let Ok(principal) = name.parse::<Principal>() {
            assert_eq!(principal.as_str().parse(), Ok(principal.clone()));
        }
    }
});
