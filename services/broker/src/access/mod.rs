//! Access control: who calls, and what the caller may do.
//!
//! ```text
//!   what the caller shows ─► authenticate ─► Access ─► Caller
//!     ─► operations: the rights that the request needs (requests.rs) ─► the work
//!     ─► operations: what the caller may see of the answer (answers.rs) ─► front end
//!   stream ◄── Access::lost: it ends when the credential or a used right is gone
//! ```
//! Nothing here knows a protocol. Only the ports for clients check access. Other servers have checked their clients themselves.
//! `thalweg_metadata::access::Authorizer` makes the decisions. `quota.rs` enforces quotas.

mod answers;
mod audit;
mod authenticate;
mod change;
mod config;
mod connections;
mod fetch_stream;
mod login_throttle;
mod methods;
mod owners;
mod passwords;
mod quota;
mod request_text;
mod requests;
mod rights;
pub mod scram;
mod subscribe;
mod used_rights;

pub use answers::{FilteredAnswer, filter_metadata};
pub use audit::{EndedChange, Origin};
pub use authenticate::{AccessControl, Shown};
pub use config::{AccessConfig, AccessMode, SecretHash};
pub use fetch_stream::check_assignments;
pub use methods::Method;
pub use owners::owned;
pub use passwords::{Passwords, wrong as wrong_password};
pub use quota::{Throttle, Use};
pub use request_text::AnyRequest;
pub use requests::CheckedRequest;
pub use rights::ClientAccess;
pub use subscribe::check_member;
pub use thalweg_cluster_logs::caller::{Access, CallOrigin, Caller, Protocol};
