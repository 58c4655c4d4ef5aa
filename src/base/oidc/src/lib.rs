//! Verifies the tokens of an OpenID Connect provider. Kubernetes is one: its tokens tell which service
//! account a pod has.
//!
//! ```text
//!   token ─► jwt: signature, issuer, times ─► claims: audience, caller, groups
//!              ▲ keys
//!   provider ─► https ─► provider.rs: fetched every hour, and when a token names an unknown key
//! ```
#![forbid(unsafe_code)]

mod claims;
mod crypto;
mod fetch;
mod jwt;
mod provider;
mod providers;
mod source;

pub use claims::{Expected, Identity};
pub use jwt::{Keys, TokenError};
pub use provider::{Provider, ProviderConfig, ProviderError};
pub use providers::Providers;
