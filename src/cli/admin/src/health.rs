//! `thalweg health`: calls the standard gRPC health service of one server, as the health check of a container
//! does.

use serde_json::json;
use std::error::Error;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;
use thalweg_cli_args::HealthArgs;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_line};
use thalweg_runtime::Dialer;
use thalweg_runtime::config::HostPort;
use thalweg_tls::Tls;
use tonic::Code;
use tonic::transport::Endpoint;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

/// Calls the health service. Fails if the server is not ready.
pub async fn run(global: &Global, args: HealthArgs) -> Result<(), CliError> {
    let endpoint = to_loopback(args.endpoint);
    let timeout = Duration::from_millis(args.timeout_ms);
    let unreachable =
        |why: &dyn std::fmt::Display| CliError::failed(format_args!("{endpoint} does not answer: {why}"));
    let tls = global.tls.client()?;
    let ask_with = async |tls: Option<Tls>| {
        let settings = Endpoint::from_shared(format!("http://{endpoint}"))
            .map_err(|error| CliError::usage(format_args!("{endpoint} is not a valid address: {error}")))?;
        let channel = match tls {
            Some(_) => Dialer::tcp().with_tls(tls).connect(settings, &endpoint.to_string()).await,
            // Without the time limit that connections to other servers have.
            None => settings.connect().await,
        };
        let channel = channel.map_err(|error| unreachable(&root(&error)))?;
        let answer =
            HealthClient::new(channel).check(HealthCheckRequest { service: args.service.clone() }).await;
        match answer {
            Ok(answer) => Ok(answer.into_inner().status()),
            Err(status) if status.code() == Code::NotFound => {
                Err(CliError::failed(format_args!("{endpoint} has no service {}", args.service)))
            }
            Err(status) => Err(unreachable(&status.message())),
        }
    };
    let ask = async {
        match ask_with(tls.clone()).await {
            // The operations port has no TLS by default.
            Err(error) if tls.is_some() => ask_with(None).await.map_err(|_| error),
            status => status,
        }
    };
    let status = match tokio::time::timeout(timeout, ask).await {
        Ok(status) => status?,
        Err(_) => return Err(unreachable(&format_args!("timeout after {} ms", args.timeout_ms))),
    };
    let serves = status == ServingStatus::Serving;
    match global.output {
        OutputFormat::Text if serves => print_line("serving")?,
        OutputFormat::Text => {}
        OutputFormat::Json => print_json(&json!({"endpoint": endpoint.to_string(), "serving": serves}))?,
    }
    if serves { Ok(()) } else { Err(CliError::failed(format_args!("{endpoint} is not ready"))) }
}

/// Returns the innermost cause of an error. The outer messages of the transport do not help.
fn root(error: &dyn Error) -> String {
    let mut deepest = error;
    while let Some(source) = deepest.source() {
        deepest = source;
    }
    deepest.to_string()
}

/// Replaces an unspecified listen address (`0.0.0.0`, `[::]`) with the loopback address.
fn to_loopback(listen: HostPort) -> HostPort {
    let host = match listen.host.parse() {
        Ok(IpAddr::V4(Ipv4Addr::UNSPECIFIED)) => Ipv4Addr::LOCALHOST.to_string(),
        Ok(IpAddr::V6(Ipv6Addr::UNSPECIFIED)) => Ipv6Addr::LOCALHOST.to_string(),
        _ => listen.host,
    };
    HostPort { host, port: listen.port }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Flags {
        #[command(flatten)]
        global: Global,
    }

    #[test]
    fn unspecified_addresses_mean_this_machine() {
        for (listen, asked) in [
            ("0.0.0.0:9292", "127.0.0.1:9292"),
            ("[::]:9490", "[::1]:9490"),
            ("10.0.0.7:9590", "10.0.0.7:9590"),
            ("broker-1:9292", "broker-1:9292"),
        ] {
            assert_eq!(to_loopback(listen.parse().unwrap()).to_string(), asked);
        }
    }

    #[tokio::test]
    async fn an_unreachable_server_is_an_error() {
        let global = Flags::parse_from(["thalweg"]).global;
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = HostPort { host: "127.0.0.1".to_owned(), port: listener.local_addr().unwrap().port() };
        // The server accepts the connection and never answers.
        let args = HealthArgs { endpoint: endpoint.clone(), service: String::new(), timeout_ms: 50 };
        let error = run(&global, args).await.unwrap_err().to_string();
        assert!(error.contains("does not answer: timeout after 50 ms"), "{error}");
        drop(listener);
        let args = HealthArgs { endpoint, service: String::new(), timeout_ms: 5_000 };
        let error = run(&global, args).await.unwrap_err().to_string();
        assert!(error.contains("does not answer"), "{error}");
    }
}
