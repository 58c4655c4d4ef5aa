//! Keeps a server from being open to other machines by accident.

use std::net::SocketAddr;
use thalweg_cli_common::error::CliError;
use thalweg_cli_parser::{AccessArgs, ServerArgs};

const TLS_ON: &str = "--tls required --tls-ca-file FILE --tls-cert-file FILE --tls-key-file FILE";
const ACCESS_CONTROL_ON: &str = "--access-control required --admin-token-file FILE";

/// Refuses a port that other machines can reach, unless the user has chosen the modes of TLS and of access
/// control. `ports` are the flags with their addresses. Only brokers have `access`: the other servers know their
/// callers by their certificates.
pub(super) fn check(
    server: &ServerArgs,
    access: Option<&AccessArgs>,
    ports: impl IntoIterator<Item = (&'static str, SocketAddr)>,
) -> Result<(), CliError> {
    let is_local = |address: &SocketAddr| address.ip().to_canonical().is_loopback();
    let Some((flag, address)) = ports.into_iter().find(|(_, address)| !is_local(address)) else {
        return Ok(());
    };
    let lacks_access = access.is_some_and(|access| access.access_control.is_none());
    let (missing, on, off) = match (server.tls.is_none(), lacks_access) {
        (false, false) => return Ok(()),
        (true, false) => ("TLS is", TLS_ON.to_owned(), "--tls off"),
        (false, true) => ("access control is", ACCESS_CONTROL_ON.to_owned(), "--access-control off"),
        (true, true) => (
            "TLS and access control are",
            format!("{TLS_ON} {ACCESS_CONTROL_ON}"),
            "--tls off --access-control off",
        ),
    };
    let message = format!("other machines can reach {flag} {address}, but {missing} not set up");
    Err(CliError::usage(message).with_hint(format!(
        "add `{on}` (see docs/guides/secure.md); or, if you trust everyone who can reach this address, add `{off}`"
    )))
}
