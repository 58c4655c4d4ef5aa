//! Connections to brokers, and calls on them.

mod call;
mod channels;
mod reach;
mod token;

pub(crate) use call::{AnyResponse, downcast};
pub use channels::{BoxedIo, Connector, Io, TcpConnector};
pub(crate) use channels::{BrokerChannel, Channels, Purpose};
pub use token::{Token, TokenError};
