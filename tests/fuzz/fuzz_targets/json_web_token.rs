//! The keys of an OpenID Connect provider, and a token. The first line of the input is the token.

#![no_main]

use libfuzzer_sys::fuzz_target;
use thalweg_oidc::{Expected, Keys};

fuzz_target!(|input: &[u8]| {
    let end = input.iter().position(|byte| *byte == b'\n').unwrap_or(input.len());
    let (token, keys) = input.split_at(end);
    let Ok(token) = std::str::from_utf8(token) else { return };
    if let Ok(keys) = Keys::parse(keys) {
        // Only the holder of a key can sign.
        let (issuer, audience) = ("https://issuer", "thalweg");
        let _ = keys.verify_for(token, &Expected { issuer, audience, principal_claim: "a.b", groups_claim: Some("groups") });
    }
    let _ = Keys::default().verify(token, "https://issuer", "thalweg").unwrap_err();
});
