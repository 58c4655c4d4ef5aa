//! Access control: who calls, and what the caller may do.
//!
//! ```text
//!   call ─► layer: credential ─► Access (in the request's extensions)
//!             ─► grpc::guarded: the rights that the request needs (requests.rs) ─► handler
//!             ─► grpc::guarded: what the caller may see of the answer (answers.rs) ─► client
//!   stream ◄── layer: ends when the credential or a used right is gone
//! ```
//! Only the port for clients checks access. Other servers have checked their clients themselves.
//! `thalweg_core::access` evaluates the rules. `quota.rs` enforces quotas.

mod answers;
mod audit;
mod authenticate;
mod config;
mod connections;
mod fetch_stream;
mod layer;
mod login_throttle;
mod methods;
mod owners;
mod paced_body;
mod passwords;
mod quota;
mod request_text;
mod requests;
mod rights;
mod subscribe;

pub use answers::{FilteredAnswer, filter_metadata};
pub use audit::{EndedChange, Origin};
pub use authenticate::AccessControl;
pub use config::{AccessConfig, AccessMode, SecretHash};
pub use fetch_stream::check_assignments;
pub use layer::Authenticated;
pub use owners::owned;
pub use passwords::{Passwords, wrong as wrong_password};
pub use requests::CheckedRequest;
pub use rights::Access;
pub use subscribe::check_member;
