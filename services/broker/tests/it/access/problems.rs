//! The problems of a cluster name topics and folders, so not everyone sees them.

use super::*;
use thalweg_proto::v1::cluster_service_client::ClusterServiceClient;
use thalweg_types::access::Resource;

#[tokio::test]
async fn only_who_may_describe_the_cluster_sees_its_problems() {
    let mut cluster = start().await;
    let (plain, operator) = (token(&cluster, "plain", 1), token(&cluster, "operator", 2));
    let right = rule("operator", Operation::Describe, ResourceType::Cluster, Resource::CLUSTER.name);
    change(&cluster, vec![AccessChange::AddRule(right)]);
    // The controllers forget a topic, so the broker sets its records aside.
    let before = cluster.controller.image();
    create_topic(&cluster, "t").await;
    write(&cluster, "v").await;
    cluster.stop().await.unwrap();
    cluster.controller.restore(before, 2);
    cluster.restart_with(require_access_control).await;
    applied(&cluster).await;

    let describe = async |token: &str| {
        let mut client = ClusterServiceClient::with_interceptor(cluster.channel.clone(), with_token(token));
        client.describe_cluster(v1::DescribeClusterRequest {}).await.unwrap().into_inner()
    };
    let shown = async {
        while !describe(&operator).await.problems.iter().any(|problem| problem.subject == "t-0") {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, shown).await.expect("the operator sees the problem");
    let filtered = describe(&plain).await;
    assert_eq!(filtered.problems, []);
    assert_eq!(filtered.brokers.len(), 1, "every client needs the brokers");
}
