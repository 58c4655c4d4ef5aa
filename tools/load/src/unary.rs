//! `thalweg-load unary`: measures unary calls with one record each, and compares them with empty calls.

use crate::args::UnaryBench;
use crate::credential::{Authenticated, authenticated};
use crate::detailed_report::DetailedReport;
use std::time::{Duration, Instant};
use thalweg_cli_args::bench::Until;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::Global;
use thalweg_cli_records::bench::BenchTopic;
use thalweg_cli_records::bench::report::{CpuMeter, Report, Samples};
use thalweg_client::Client;
use thalweg_client::proto::{self, producer_service_client::ProducerServiceClient};
use thalweg_runtime::Dialer;
use tonic::Status;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};

/// A call without work for the broker.
const EMPTY_CALL: &str = "/grpc.health.v1.Health/Check";

/// Runs the benchmark.
pub async fn run(global: &Global, client: &Client, args: &UnaryBench) -> Result<DetailedReport, CliError> {
    if args.callers == 0 || args.callers > 4096 {
        return Err(CliError::usage("--callers must be between 1 and 4096"));
    }
    let topic = BenchTopic::open(client, &args.common).await?;
    let report = measure(global, client, args, &topic.name).await;
    topic.close().await?;
    report
}

/// Runs the benchmark on a topic.
pub async fn measure(
    global: &Global,
    client: &Client,
    args: &UnaryBench,
    topic: &str,
) -> Result<DetailedReport, CliError> {
    let value = bytes::Bytes::from(args.common.value()?);
    let endpoint = global.bootstrap.first().ok_or_else(|| CliError::usage("--bootstrap is empty"))?;
    let settings = Endpoint::from_shared(format!("http://{endpoint}"))
        .map_err(|error| CliError::usage(format_args!("--bootstrap {endpoint}: {error}")))?
        .timeout(Duration::from_secs(30));
    let dialer = Dialer::tcp().with_tls(global.tls.client()?);
    let channel = dialer.connect(settings, endpoint).await.map_err(CliError::failed)?;
    let until = args.common.until()?;
    let empty_rate = empty_calls(&channel, args.callers, until).await?;

    let admin = client.admin();
    let meter = CpuMeter::start(&admin).await?;
    let acks = match args.acks {
        thalweg_client::Acks::None => proto::Acks::None,
        thalweg_client::Acks::Leader => proto::Acks::Leader,
        thalweg_client::Acks::All => proto::Acks::All,
    };
    let request = proto::ProduceRequest {
        topic: topic.to_owned(),
        payload: Some(proto::produce_request::Payload::Records(proto::RecordSet {
            records: vec![proto::Record { value: Some(value.clone()), ..Default::default() }],
        })),
        acks: acks as i32,
        ..Default::default()
    };
    let channel = authenticated(channel, client);
    let produce =
        || ProduceCall { producer: ProducerServiceClient::new(channel.clone()), request: request.clone() };
    let (records, samples) = call_all(args.callers, until, produce).await?;
    let usage = meter.stop().await?;
    let rate = records as f64 / usage.seconds;
    let report = Report {
        case: "unary",
        records,
        bytes: records * value.len() as u64,
        usage,
        latency: samples.percentiles(),
        end_to_end: None,
    };
    let details = vec![("empty_calls_per_second", empty_rate), ("ratio_to_empty_calls", rate / empty_rate)];
    Ok(DetailedReport { report, details })
}

/// Returns the rate of empty calls, which depends on the machine and not on the broker's work. Takes half the
/// time of the benchmark itself.
pub async fn empty_calls(channel: &Channel, callers: usize, until: Until) -> Result<f64, CliError> {
    let half = match until {
        Until::Elapsed(time) => time / 2,
        Until::Records(_) => Duration::from_secs(5),
    };
    let call = || EmptyCall(tonic::client::Grpc::new(channel.clone()));
    let (calls, _) = call_all(callers, Until::Elapsed(half), call).await?;
    Ok(calls as f64 / half.as_secs_f64())
}

/// Runs `callers` tasks that call in a loop. Returns the number of calls and the duration of each.
pub async fn call_all<C: Call>(
    callers: usize,
    until: Until,
    make: impl Fn() -> C,
) -> Result<(u64, Samples), CliError> {
    let start = Instant::now();
    let tasks: Vec<_> = (0..callers as u64)
        .map(|caller| {
            let mut call = make();
            tokio::spawn(async move {
                let (mut calls, mut samples) = (0u64, Samples::default());
                loop {
                    let done = match until {
                        Until::Records(records) => calls * callers as u64 + caller >= records,
                        Until::Elapsed(time) => start.elapsed() >= time,
                    };
                    if done {
                        return Ok((calls, samples));
                    }
                    let begun = Instant::now();
                    call.call().await?;
                    samples.add(begun.elapsed());
                    calls += 1;
                }
            })
        })
        .collect();
    let (mut calls, mut samples) = (0, Samples::default());
    for task in tasks {
        let result =
            task.await.map_err(|error| CliError::failed(format_args!("a caller panicked: {error}")))?;
        let (n, s) = result.map_err(|status: Status| CliError::failed(status.message()))?;
        calls += n;
        samples.merge(s);
    }
    Ok((calls, samples))
}

/// The call that a task repeats.
pub trait Call: Send + 'static {
    /// Makes one call.
    fn call(&mut self) -> impl Future<Output = Result<(), Status>> + Send;
}

/// The standard health check with an empty request.
struct EmptyCall(tonic::client::Grpc<Channel>);

impl Call for EmptyCall {
    async fn call(&mut self) -> Result<(), Status> {
        self.0.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let codec = tonic_prost::ProstCodec::<(), ()>::default();
        self.0.unary(tonic::Request::new(()), PathAndQuery::from_static(EMPTY_CALL), codec).await.map(drop)
    }
}

struct ProduceCall {
    producer: ProducerServiceClient<Authenticated>,
    request: proto::ProduceRequest,
}

impl Call for ProduceCall {
    async fn call(&mut self) -> Result<(), Status> {
        self.producer.produce(self.request.clone()).await.map(drop)
    }
}
