//! Connections to brokers, and calls on them.

mod call;
mod channels;
mod plaintext;
mod reach;
mod token;

pub use channels::{BoxedIo, Connector, Io, TcpConnector};
pub(crate) use channels::{BrokerChannel, Channels, Purpose};
pub use plaintext::check_credentials_to;
pub use token::{Token, TokenError};
