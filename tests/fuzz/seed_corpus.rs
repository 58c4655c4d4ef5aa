//! Writes the first inputs of all targets: small valid batches of each codec, compressed bytes, a record of a
//! transaction, tokens and certificates.

use std::path::Path;
use std::{fs, io};
use thalweg_backup_format::{Extent, LastBatch, ObjectId, Point, PointId, SavedPartition, SavedTopic};
use thalweg_types::batch::{BatchBuilder, Header, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_types::group::GroupId;
use thalweg_types::{TopicIdPartition, LeaderEpoch, MetadataVersion, Offset, PartitionId, ProducerEpoch, ProducerId, Timestamp, TopicId, TopicName};
use thalweg_queue_rules::{QueueChange, QueueRecord};
use thalweg_types::transaction::{EndMarker, Outcome, TransactionalId};
use thalweg_transaction_rules::{EpochChange, ProducerIdentity, TransactionMetadata, TransactionRecord, TransactionState};

fn main() -> io::Result<()> {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus");
    for (bits, codec) in (0u8..).zip(Compression::ALL) {
        for count in [1, 2, 20] {
            let mut builder = BatchBuilder::new(codec, 4096);
            for i in 0..count {
                let value = format!("value {i} of a log");
                let headers =
                    [Header { key: b"trace", value: Some(b"1") }, Header { key: b"h", value: None }];
                let key = (i % 2 == 0).then_some(&b"key"[..]);
                builder.append(
                    Timestamp(1_700_000_000_000 + i),
                    key,
                    Some(value.as_bytes()),
                    &headers[..i as usize % 3],
                );
            }
            let batch = builder.finish(ProducerStamp::NONE);
            let name = format!("{codec}-{count}");
            write(&corpus.join("batch_check"), &name, &batch)?;
            write(&corpus.join("batch_iter_records"), &name, &batch)?;
            write(&corpus.join("batch_iter_records"), &format!("{name}-twice"), &batch.repeat(2))?;
            let mut packed = vec![bits];
            codec.compress(
                b"something of which something repeats ".repeat(count as usize).as_slice(),
                &mut packed,
            )?;
            write(&corpus.join("decompress"), &name, &packed)?;
        }
    }
    let token = thalweg_types::access::token_text(&thalweg_types::access::TokenId::new(1), [2; 32]);
    write(&corpus.join("authorization"), "token", format!("Bearer {token}").as_bytes())?;
    write(&corpus.join("json_web_token"), "rs256", include_bytes!("../../src/base/oidc/tests/rs256.txt"))?;
    write(&corpus.join("certificate_name"), "dns", include_bytes!("seeds/dns.der"))?;
    write(&corpus.join("certificate_name"), "spiffe", include_bytes!("seeds/spiffe.der"))?;
    for state in TransactionState::ALL {
        let (key, value) = transaction(state).encode();
        let mut input = vec![key.len() as u8];
        input.extend(key);
        input.extend(value.unwrap_or_default());
        write(&corpus.join("transaction_record"), &format!("{state:?}"), &input)?;
    }
    let at = TopicIdPartition { topic: TopicId([1; 16]), partition: PartitionId(0) };
    let changes = [QueueChange::Queue(Some(Default::default())), QueueChange::Cursor(at, Some(Default::default())), QueueChange::Page(at, 0, None)];
    let records = changes.map(|change| QueueRecord { group: GroupId::new("q").expect("a valid id"), change }.encode());
    let framed = records.map(|(key, value)| {
        let value = value.unwrap_or_default();
        [vec![key.len() as u8, value.len() as u8], key, value].concat()
    });
    write(&corpus.join("queue_record"), "queue", &framed.concat())?;
    write(&corpus.join("dead_letter"), "letter", b"7own\n0jobs\n1q\n20\n342")?;
    for (name, outcome) in [("commit", Outcome::Commit), ("abort", Outcome::Abort)] {
        let (producer_id, producer_epoch) = (ProducerId(7), ProducerEpoch(1));
        let marker = EndMarker { producer_id, producer_epoch, outcome, coordinator_epoch: 3, keeps_epoch: false, began_after: None };
        write(&corpus.join("end_marker"), name, &marker.encode(Timestamp(1_700_000_000_000)))?;
    }
    // Entries of version, producer id, first offset, marker and last stable offset.
    let entry = |offsets: [i64; 4]| [&[0; 2][..], &offsets.map(i64::to_be_bytes).concat()].concat();
    write(&corpus.join("aborted_index"), "whole", &[entry([7, 0, 1, 2]), entry([7, 4, 5, 6])].concat())?;
    // Topic id, then partition, offset, leader epoch and checksum.
    write(&corpus.join("first_batches"), "one", &[&[1; 16][..], &[0; 20]].concat())?;
    write(&corpus.join("first_batches"), "summary", &[&[1; 16][..], &[0; 48]].concat())?;
    println!("wrote the seeds under {}", corpus.display());
    let mut point = Vec::new();
    thalweg_types::msgpack::write(&mut point, &restore_point());
    write(&corpus.join("backup"), "point", &point)?;
    write(&corpus.join("backup"), "name", b"1700000000002-1700000000001-1700000000003-partial")?;
    Ok(())
}

/// A point with one extent.
fn restore_point() -> Point {
    let extent = Extent {
        object: ObjectId { point: PointId(1), random: 2 },
        position: 3,
        len: 70,
        crc: 4,
        is_shared: true,
        base: Offset(0),
        last: LastBatch { end: Offset(5), leader_epoch: LeaderEpoch(0), crc: 6 },
    };
    let topic = SavedTopic {
        id: TopicId([1; 16]),
        name: TopicName::new("t").expect("the name is valid"),
        is_internal: false,
        overrides: [("retention.ms".to_owned(), "7".to_owned())].into(),
        replication_factor: 3,
        is_excluded: false,
        partitions: vec![SavedPartition { end: Offset(5), extents: vec![extent], ..Default::default() }],
    };
    Point {
        metadata_version: MetadataVersion(8),
        leadership: None,
        feature_level: 19,
        topics: vec![topic],
        access: Some(vec![Vec::new()]),
        ..Default::default()
    }
}

/// A record with a value in each field.
fn transaction(state: TransactionState) -> TransactionRecord {
    let topic = TopicName::new("t").expect("the name is valid");
    let metadata = TransactionMetadata {
        next_producer_id: ProducerId(8),
        last: ProducerIdentity::first(ProducerId(6)),
        change: EpochChange::Committed,
        state,
        partitions: [(topic, [PartitionId(1), PartitionId(2)].into())].into(),
        metadata_version: MetadataVersion(9),
        ..TransactionMetadata::new(ProducerId(7), 60_000, Timestamp(1_700_000_000_000))
    };
    let id = TransactionalId::new("app").expect("the id is valid");
    TransactionRecord { id, metadata: Some(metadata) }
}

fn write(folder: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    fs::write(folder.join(name), bytes)
}
