//! Kafka's protocol as a front end of the broker (design/protocols.md).
//!
//! ```text
//!   first bytes ─► Session::head ─► whole frame ─┬─► Session::greet ─► Authenticator ─► Response
//!                                                └─► Session::begin ─► Operations ─► Response
//! ```
//! [`source`] is the client's side, for mirrors.
//!
//! This crate has no sockets, clocks or tasks, and no type of the library `kafka-wire` leaves it.
#![forbid(unsafe_code)]

/// Builds a message from some of its fields. The others keep Kafka's defaults. The library's types do not
/// allow a struct expression.
macro_rules! message {
    ($Type:ty { $($field:ident $(: $value:expr)?),* $(,)? }) => {{
        let mut message = <$Type>::default();
        $(message.$field = message!(@value $field $(, $value)?);)*
        message
    }};
    (@value $field:ident) => { $field };
    (@value $field:ident, $value:expr) => { $value };
}

mod access;
mod apis;
mod cluster;
mod codes;
mod failure;
mod fetch;
mod fetch_session;
mod frame;
mod gap;
mod groups;
mod names;
mod offsets;
mod operations;
mod produce;
mod quorum;
mod replicas;
mod sasl;
mod session;
mod share;
pub mod source;
mod topics;
mod transactions;

pub use apis::{APIS, Answering, Api, Kind, check_request};
pub use failure::Failures;
pub use frame::{ProtocolError, Response, api_name, frame_len};
pub use operations::{Appended, LogDirectory, Operations, Outcome, Quorum};
pub use sasl::{Authenticator, LoggedIn, Proof, check_sasl};
pub use session::{Greeted, Head, Session, Settings};
pub use share::ShareSessions;
