//! The ports between servers check no rights, so they must serve only servers.

use crate::harness::{Certificates, Cluster, Setup, eventually, within};
use futures_util::stream;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::controller_service_client::ControllerServiceClient;
use thalweg_proto::internal::v1::coordinator_service_client::CoordinatorServiceClient;
use thalweg_proto::internal::v1::replication_service_client::ReplicationServiceClient;
use thalweg_proto::v1::{self, admin_service_client::AdminServiceClient};
use tonic::transport::Channel;
use tonic::{Code, Status};

/// A call that succeeds for a server.
#[derive(Debug, Clone, Copy)]
enum Call {
    CreateTopics,
    DescribeProblems,
    DescribeQuorum,
    Exchange,
}

impl Call {
    async fn make(self, channel: Channel) -> Result<(), Status> {
        match self {
            Call::CreateTopics => {
                let topic = v1::NewTopic {
                    name: "events".to_owned(),
                    replication_factor: Some(1),
                    ..Default::default()
                };
                let request = v1::CreateTopicsRequest { topics: vec![topic], validate_only: true };
                AdminServiceClient::new(channel).create_topics(request).await.map(drop)
            }
            Call::DescribeProblems => {
                let request = internal::DescribeProblemsRequest {};
                ReplicationServiceClient::new(channel).describe_problems(request).await.map(drop)
            }
            Call::DescribeQuorum => {
                let request = internal::DescribeQuorumRequest::default();
                ControllerServiceClient::new(channel).describe_quorum(request).await.map(drop)
            }
            Call::Exchange => {
                CoordinatorServiceClient::new(channel).exchange(stream::empty()).await.map(drop)
            }
        }
    }
}

/// Bug s01: a client that called itself a replica disturbed replication.
#[test]
fn s01_the_ports_between_servers_refuse_the_calls_of_clients() {
    let files = Certificates::new();
    files.create(&["create-client", "reader"]);
    let mut cluster = Cluster::start_with(Setup {
        controllers: 1,
        brokers: 1,
        coordinators: 1,
        variables: files.of_server("required"),
        ..Setup::default()
    });
    let broker = cluster.broker(1).flag("--internal-listen");
    let (controller, coordinator) = (cluster.controllers(), cluster.coordinator(1).flag("--listen"));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    for (port, address, call) in [
        ("broker", &broker, Call::DescribeProblems),
        ("broker", &broker, Call::CreateTopics),
        ("controller", &controller, Call::DescribeQuorum),
        ("controller", &controller, Call::CreateTopics),
        ("coordinator", &coordinator, Call::Exchange),
    ] {
        let make = |shown: Option<&str>| {
            runtime.block_on(async { within("a call", call.make(files.channel(address, shown))).await })
        };
        eventually(&format!("the {port} serves {call:?} of a server"), || make(Some("localhost")).ok());
        for shown in [None, Some("reader")] {
            let what = format!("the {port} refuses {call:?} with the certificate {shown:?}");
            // Such a connection is closed soon. On a slow machine, that can happen before the call arrives.
            let refused = eventually(&what, || {
                Some(make(shown).expect_err(&what)).filter(|status| status.code() == Code::FailedPrecondition)
            });
            assert!(refused.message().contains("this port is for servers"), "{what}: {refused}");
        }
    }
}
