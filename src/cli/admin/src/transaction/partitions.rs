//! `thalweg transaction list --topic`: the transactions that are open in partitions, and those among them
//! that hang.

use super::{age, refused, state_name, time};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use thalweg_cli_args::TopicChoice;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_lines, table};
use thalweg_cli_common::permissions::{self, ALL_TRANSACTIONAL_IDS};
use thalweg_cli_common::time::now;
use thalweg_client::{Admin, ApiError, Client, proto};
use thalweg_types::access::Operation;
use thalweg_types::internal_topics::TRANSACTIONS_TOPIC;
use thalweg_types::{PartitionId, Timestamp};

/// Maximum number of partitions in one call.
const MAX_PARTITIONS: usize = 1_000;

/// A transaction that is open in one partition.
struct Open {
    topic: String,
    partition: i32,
    producer: proto::ProducerState,
    first_offset: i64,
    /// The transactional id to which the transaction belongs.
    owner: Option<proto::TransactionListing>,
    /// Whether certainly no coordinator knows the transaction, so that nobody ends it.
    hangs: bool,
}

impl Open {
    /// How long the transaction has been open. Without a coordinator only its last write is known.
    fn age(&self, now: Timestamp) -> Duration {
        let since = self.owner.as_ref().map_or(self.producer.last_timestamp_ms, |owner| owner.started_at_ms);
        Duration::from_millis(now.millis_since(Timestamp(since)).max(0).cast_unsigned())
    }
}

/// The reasons why a listing is incomplete. A set, because a partition may be asked twice.
type Gaps = BTreeSet<String>;

/// Fails if a listing is incomplete.
fn check_complete(gaps: Gaps) -> Result<(), CliError> {
    let Some(first) = gaps.first() else { return Ok(()) };
    gaps.iter().skip(1).for_each(|gap| eprintln!("error: the list is incomplete: {gap}"));
    Err(CliError::failed(format_args!("the list is incomplete: {first}"))
        .with_hint("see why: thalweg cluster health"))
}

/// Prints the transactions that have been open in these topics for at least `open_for`. If some partitions
/// cannot be asked, prints the others first, and then fails.
pub async fn list(
    global: &Global,
    client: &Client,
    topics: &[TopicChoice],
    open_for: Duration,
) -> Result<(), CliError> {
    let mut partitions = Vec::new();
    for choice in topics {
        let metadata = permissions::metadata_for(client, Operation::Read, &choice.topic).await;
        let metadata =
            metadata.map_err(|error| thalweg_cli_common::connect::refused(error, Some(&choice.topic)))?;
        let exists = |wanted: &i32| metadata.partitions.iter().any(|known| known.partition.get() == *wanted);
        if let Some(missing) = choice.partitions.iter().find(|wanted| !exists(wanted)) {
            let error = CliError::failed(format_args!("topic {} has no partition {missing}", choice.topic));
            return Err(
                error.with_hint(format!("list the partitions: thalweg topic describe {}", choice.topic))
            );
        }
        let all = metadata.partitions.iter().map(|known| known.partition);
        let wanted = all.filter(|at| choice.partitions.is_empty() || choice.partitions.contains(&at.get()));
        partitions.extend(wanted.map(|partition| (choice.topic.clone(), partition)));
    }
    let mut gaps = Gaps::new();
    let (mut open, now) = (find(&client.admin(), &partitions, &mut gaps).await?, now());
    open.retain(|one| one.age(now) >= open_for);
    match global.output {
        OutputFormat::Text => print_lines(table(&rows(&open, now))),
        OutputFormat::Json => print_json(&open.iter().map(as_json).collect()),
    }?;
    check_complete(gaps)
}

/// Returns the transactional id whose coordinator will end a transaction that is open in a partition. Fails
/// if that cannot be found out.
pub async fn owner(
    admin: &Admin,
    transaction: &proto::PartitionTransaction,
) -> Result<Option<String>, CliError> {
    let at = (transaction.topic.clone(), PartitionId(transaction.partition));
    let mut gaps = Gaps::new();
    let open = find(admin, &[at], &mut gaps).await?;
    check_complete(gaps)?;
    let same = open.into_iter().find(|one| {
        (one.producer.producer_id, one.first_offset) == (transaction.producer_id, transaction.first_offset)
    });
    if same.as_ref().is_some_and(|one| one.owner.is_none()) {
        let sees_all = permissions::require(admin, Operation::Describe, ALL_TRANSACTIONAL_IDS).await;
        sees_all.map_err(|error| error.with_detail(", so it is not known whether the transaction hangs"))?;
    }
    same.map_or(Ok(None), Open::into_owner)
}

impl Open {
    /// The transactional id; `None` only if the transaction is known to hang.
    fn into_owner(self) -> Result<Option<String>, CliError> {
        if self.owner.is_none() && !self.hangs {
            return Err(CliError::failed("it is not known whether the transaction hangs; try again"));
        }
        Ok(self.owner.map(|owner| owner.transactional_id))
    }
}

/// Finds the open transactions, and the transactional ids to which they belong.
async fn find(
    admin: &Admin,
    partitions: &[(String, PartitionId)],
    gaps: &mut Gaps,
) -> Result<Vec<Open>, CliError> {
    let mut open = in_partitions(admin, partitions, gaps).await?;
    if open.is_empty() {
        return Ok(open);
    }
    use proto::TransactionState as State;
    let states = [State::Ongoing, State::Committing, State::Aborting];
    let listed = admin.list_available_transactions(&states, Duration::ZERO).await;
    let proto::ListTransactionsResponse { transactions: listed, missing_shards, .. } =
        listed.map_err(|error| refused(error, None))?;
    let owners: BTreeMap<i64, &proto::TransactionListing> =
        listed.iter().map(|listing| (listing.producer_id, listing)).collect();
    for one in &mut open {
        let owner = owners.get(&one.producer.producer_id);
        one.owner = owner.filter(|owner| will_end(owner, &one.producer)).map(|owner| (*owner).clone());
    }
    if open.iter().all(|one| one.owner.is_some()) {
        return Ok(open);
    }
    // A transaction may have ended between the two calls. Only what is still open hangs.
    let again = in_partitions(admin, partitions, gaps).await?;
    let is_still_open = |one: &Open| {
        let same = |other: &Open| {
            (&other.topic, other.partition, other.producer.producer_id, other.first_offset)
                == (&one.topic, one.partition, one.producer.producer_id, one.first_offset)
        };
        again.iter().any(same)
    };
    open.retain(|one| one.owner.is_some() || is_still_open(one));
    gaps.extend(
        missing_shards.iter().map(|shard| format!("no coordinator serves {TRANSACTIONS_TOPIC}-{shard}")),
    );
    let sees_all = permissions::may(admin, Operation::Describe, ALL_TRANSACTIONAL_IDS).await?;
    let is_complete = sees_all && missing_shards.is_empty();
    open.iter_mut().for_each(|one| one.hangs = is_complete && one.owner.is_none());
    Ok(open)
}

/// Whether the coordinator ends the transaction that this producer has open in a partition.
fn will_end(owner: &proto::TransactionListing, producer: &proto::ProducerState) -> bool {
    use proto::TransactionState as State;
    match owner.state() {
        State::Ongoing => owner.producer_epoch == producer.producer_epoch,
        // The epoch is already that of the next transaction.
        State::Committing | State::Aborting => true,
        State::Unspecified | State::Empty | State::Committed | State::Aborted => false,
    }
}

async fn in_partitions(
    admin: &Admin,
    partitions: &[(String, PartitionId)],
    gaps: &mut Gaps,
) -> Result<Vec<Open>, CliError> {
    let mut open = Vec::new();
    for part in partitions.chunks(MAX_PARTITIONS) {
        let described = admin.describe_producers(part, true).await.map_err(|error| refused(error, None))?;
        for proto::PartitionProducers { topic, partition, producers, error, .. } in described {
            if let Some(error) = error {
                gaps.insert(format!("{topic}-{partition}: {}", ApiError::from_proto(&error)));
            }
            open.extend(producers.into_iter().filter_map(|producer| {
                let first_offset = producer.transaction_first_offset?;
                Some(Open {
                    topic: topic.clone(),
                    partition,
                    producer,
                    first_offset,
                    owner: None,
                    hangs: false,
                })
            }));
        }
    }
    Ok(open)
}

fn rows(open: &[Open], now: Timestamp) -> Vec<Vec<String>> {
    let header = [
        "TOPIC",
        "PARTITION",
        "PRODUCER-ID",
        "EPOCH",
        "FIRST-OFFSET",
        "LAST-WRITE",
        "TRANSACTIONAL-ID",
        "STATE",
    ];
    let mut rows = vec![header.map(str::to_owned).to_vec()];
    rows.extend(open.iter().map(|one| {
        let Open { topic, partition, producer, first_offset, owner, hangs } = one;
        let id = producer.producer_id;
        let (name, state) = match owner {
            Some(owner) => (owner.transactional_id.as_str(), state_name(owner.state()).to_owned()),
            None if !hangs => ("-", "unknown: the list of transactional ids is incomplete".to_owned()),
            None => (
                "-",
                format!(
                    "hangs: thalweg transaction resolve --producer-id {id} --producer-epoch {} --outcome commit|abort",
                    producer.producer_epoch
                ),
            ),
        };
        vec![
            topic.clone(),
            partition.to_string(),
            id.to_string(),
            producer.producer_epoch.to_string(),
            first_offset.to_string(),
            age(producer.last_timestamp_ms, now),
            name.to_owned(),
            state,
        ]
    }));
    rows
}

fn as_json(one: &Open) -> Value {
    json!({
        "topic": one.topic,
        "partition": one.partition,
        "producer_id": one.producer.producer_id,
        "producer_epoch": one.producer.producer_epoch,
        "first_offset": one.first_offset,
        "last_write_at": time(one.producer.last_timestamp_ms),
        "id": one.owner.as_ref().map(|owner| &owner.transactional_id),
        "state": one.owner.as_ref().map(|owner| state_name(owner.state())),
        "hangs": one.hangs,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_that_a_cut_list_lacks_is_not_taken_for_a_hanging_one() {
        let producer = proto::ProducerState::default;
        let open = |hangs| Open {
            topic: "t".into(),
            partition: 0,
            producer: producer(),
            first_offset: 0,
            owner: None,
            hangs,
        };
        assert_eq!(open(true).into_owner().unwrap(), None);
        assert!(open(false).into_owner().is_err());
    }

    #[test]
    fn a_transaction_hangs_if_its_coordinator_has_finished_it() {
        use proto::TransactionState as State;
        let producer = proto::ProducerState { producer_id: 7, producer_epoch: 3, ..Default::default() };
        let owner = |state: State, producer_epoch| proto::TransactionListing {
            state: state.into(),
            producer_epoch,
            ..Default::default()
        };
        assert!(will_end(&owner(State::Ongoing, 3), &producer));
        assert!(will_end(&owner(State::Committing, 4), &producer));
        assert!(!will_end(&owner(State::Ongoing, 4), &producer), "that is a later transaction");
        assert!(!will_end(&owner(State::Committed, 4), &producer));
        let open =
            Open { topic: "t".into(), partition: 2, producer, first_offset: 9, owner: None, hangs: true };
        let state = &rows(&[open], Timestamp(0))[1][7];
        assert!(
            state.ends_with("resolve --producer-id 7 --producer-epoch 3 --outcome commit|abort"),
            "{state}"
        );
    }
}
