//! What operators see and do: lists, descriptions, and aborts.

use super::*;
use thalweg_types::ErrorCode;

#[tokio::test]
async fn ids_of_all_coordinators_are_listed_and_described() {
    let setup = setup().await;
    let listing = v1::ListTransactionsRequest::default();
    assert_eq!(within(setup.service().list_transactions(listing.clone())).await.unwrap().transactions, []);
    let _second = setup.groups.coordinator(2).await;
    let mut odd = setup.producer("one").await;
    let _even = setup.producer("four").await;
    odd.send("t", 2, "a").await.unwrap();
    let listed = within(setup.service().list_transactions(listing)).await.unwrap().transactions;
    let listed: Vec<_> = listed.iter().map(|one| (one.transactional_id.as_str(), one.state())).collect();
    assert_eq!(listed, [("four", v1::TransactionState::Empty), ("one", v1::TransactionState::Ongoing)]);

    let describe = async |ids: &[&str]| {
        let transactional_ids = ids.iter().map(|id| (*id).to_owned()).collect();
        let request = v1::DescribeTransactionsRequest { transactional_ids };
        within(setup.service().describe_transactions(with_item_results(request))).await
    };
    let described = describe(&["one", "nobody"]).await.unwrap().transactions;
    assert_eq!(
        (described[0].partitions[0].topic.as_str(), &described[0].partitions[0].partitions[..]),
        ("t", &[2][..])
    );
    let error = described[1].error.as_ref().unwrap();
    assert_eq!(error.code(), v1::ErrorCode::UnknownTransactionalId);
    assert_eq!(code(describe(&["nobody"]).await), ErrorCode::UnknownTransactionalId);
    assert_eq!(code(describe(&[]).await), ErrorCode::InvalidRequest);
    let bad = v1::ListTransactionsRequest { states: vec![99], ..Default::default() };
    assert_eq!(code(within(setup.service().list_transactions(bad)).await), ErrorCode::InvalidRequest);
}

#[tokio::test]
async fn an_operator_aborts_the_transaction_of_a_producer() {
    let setup = setup().await;
    let mut producer = setup.producer("p").await;
    producer.send("t", 0, "a").await.unwrap();
    let abort = v1::AbortTransactionRequest { transactional_id: "p".into(), partition: None };
    within(setup.service().abort_transaction(abort.clone())).await.unwrap();
    setup.groups.transactions.completed("p").await;
    assert_eq!(code(producer.send("t", 0, "b").await), ErrorCode::TransactionAborted);
    assert_eq!(code(producer.commit().await), ErrorCode::TransactionAborted);
    producer.abort().await.unwrap();
    producer.send("t", 0, "c").await.unwrap();
    let neither = v1::AbortTransactionRequest::default();
    assert_eq!(code(within(setup.service().abort_transaction(neither)).await), ErrorCode::InvalidRequest);
    let partition = v1::PartitionTransaction { topic: "t".into(), ..Default::default() };
    let both = v1::AbortTransactionRequest { partition: Some(partition), ..abort };
    assert_eq!(code(within(setup.service().abort_transaction(both)).await), ErrorCode::InvalidRequest);
}

#[tokio::test]
async fn a_transaction_that_hangs_in_a_partition_is_found_and_aborted_through_any_broker() {
    let (brokers, groups, _coordinator) = setup_brokers().await;
    let mut producer = Producer::init(&brokers.members[&0].channel, "p").await.unwrap();
    producer.send("t", 1, "a").await.unwrap();
    // The coordinator has lost the transaction.
    groups.transactions.forget("p");
    let partition =
        |partition| v1::ProducersPartition { topic: "t".into(), partition, from_producer_id: None };
    let describe = async |via: i32, partitions: Vec<v1::ProducersPartition>| {
        let mut service = TransactionServiceClient::new(brokers.members[&via].channel.clone());
        let request =
            v1::DescribeProducersRequest { partitions, only_open_transactions: true, ..Default::default() };
        within(service.describe_producers(request)).await
    };
    for via in 0..3 {
        let found = describe(via, (0..3).map(partition).collect()).await.unwrap().partitions;
        let open: Vec<_> = found
            .iter()
            .map(|found| found.producers.first().map(|p| (p.producer_id, p.transaction_first_offset)))
            .collect();
        assert_eq!(open, [None, Some((producer.producer_id, Some(0))), None], "through broker {via}");
    }
    assert_eq!(code(describe(0, vec![partition(7)]).await), ErrorCode::UnknownPartition);
    assert!(committed(&brokers.members[&2].channel, "t", 1).await.is_empty());

    let hanging = |producer_id| v1::PartitionTransaction {
        topic: "t".into(),
        partition: 1,
        producer_id,
        first_offset: 0,
    };
    let abort = async |producer_id| {
        let mut service = TransactionServiceClient::new(brokers.members[&2].channel.clone());
        let request =
            v1::AbortTransactionRequest { partition: Some(hanging(producer_id)), ..Default::default() };
        within(service.abort_transaction(request)).await
    };
    assert_eq!(code(abort(999).await), ErrorCode::InvalidTransactionState);
    abort(producer.producer_id).await.unwrap();
    brokers.produce(2, produce_batch("t", 1, batch(&["b"]), v1::Acks::All)).await.unwrap();
    assert_eq!(committed(&brokers.members[&0].channel, "t", 1).await, ["b"]);
}
