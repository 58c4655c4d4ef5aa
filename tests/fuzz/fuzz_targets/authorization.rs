//! The `authorization` header of a call.

#![no_main]

use libfuzzer_sys::fuzz_target;
use thalweg_types::access::{Principal, bearer_token, token_id};

fuzz_target!(|header: &[u8]| {
    if let Some(token) = bearer_token(header) {
        assert!(!token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic()));
        if let Some(id) = token_id(token) {
            assert_eq!(id.len(), 16);
        }
    }
    if let Ok(principal) = std::str::from_utf8(header).unwrap_or_default().parse::<Principal>() {
        assert_eq!(principal.as_str().parse(), Ok(principal));
    }
});
