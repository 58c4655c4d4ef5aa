//! Verifies the tokens of an OpenID Connect provider. Kubernetes is one: its tokens tell which service
//! account a pod has.
//!
//! ```text
//!   token ─► jwt: signature, issuer, audience, times ─► subject
//!              ▲ keys
//!   provider ─► https ─► provider.rs: fetched every hour, and when a token names an unknown key
//! ```
#![forbid(unsafe_code)]

mod crypto;
mod fetch;
mod jwt;
mod provider;

pub use jwt::{Identity, Keys, TokenError};
pub use provider::{Provider, ProviderConfig, ProviderError};
