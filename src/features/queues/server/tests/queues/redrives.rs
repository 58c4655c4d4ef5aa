//! Redrives after an interruption, in a topic without deduplication.

use super::*;
use thalweg_memory_logs::{client, read_values, records};
use thalweg_proto::internal::v1::{CopyDeadLettersRequest, LetterState, LettersReply};
use thalweg_types::Offset;

/// The reply of a coordinator that never learns that the claim on the first job has finished.
fn still_claimed(job: v1::DeadRecords) -> Reply {
    Reply::Queue(Box::new(QueueReply {
        description: Some(Default::default()),
        letters: Some(LettersReply { states: vec![LetterState::Dead.into()], ..Default::default() }),
        dead: Some(v1::ListDeadRecordsResponse { ranges: vec![job], ..Default::default() }),
        ..Default::default()
    }))
}

#[tokio::test(start_paused = true)]
async fn an_earlier_copy_is_found_or_its_letter_is_reported() {
    let logs = MemoryLogs::new();
    logs.create_topic("jobs", 1, &[("dedup.window.ms", "0")]);
    let letters = logs.create_topic("failed", 1, &[]);
    let job = || v1::DeadRecords { topic: "jobs".into(), ..Default::default() };
    let coordinators = from_fn(logs.context().clone(), move |_| Ok(still_claimed(job())));
    let queues = Arc::new(Queues::new(logs.clone(), coordinators, Default::default()));
    let jobs = PartitionRef::named("jobs", PartitionId(0));
    logs.append(AppendRequest {
        partition: jobs,
        records: NewRecords::Plain(records(&["job"])),
        deadline: None,
    })
    .await
    .unwrap();
    let copy = CopyDeadLettersRequest {
        group_id: "workers".into(),
        partition: Some(partition(0)),
        dead_letter_topic: "failed".into(),
        ranges: vec![job()],
    };
    queues.copy_dead_letters(copy, None).await.unwrap();
    let position = v1::RedrivePosition {
        redrive_id: 1,
        topic_id: letters.0.to_vec().into(),
        next_offsets: vec![0],
        end_offsets: vec![1],
    };
    let redrive = async |include_unknown| {
        let request = v1::RedriveDeadLettersRequest {
            group_id: "workers".into(),
            include_unknown,
            resume: Some(position.clone()),
            ..Default::default()
        };
        queues.redrive_dead_letters(&client(), request).await.unwrap()
    };

    for _ in 0..2 {
        assert_eq!(redrive(false).await.records, 1);
        assert_eq!(read_values(&*logs, "jobs", 0).await, ["job", "job"]);
    }
    logs.delete_records("jobs", 0, Offset(2));
    let doubted = redrive(false).await;
    assert_eq!((doubted.records, doubted.refused.len()), (0, 1));
    assert_eq!(redrive(true).await.unverified, 1);
}
