//! Fuzzes the decoder of the records of queues, and the loading of a queue. Each record is one byte with the length of
//! its key, one with the length of its value, and then both.
#![no_main]

use libfuzzer_sys::fuzz_target;
use thalweg_queue_rules::{Queue, QueueRecord, Time};

fuzz_target!(|data: &[u8]| {
    let (mut queue, mut rest) = (Queue::default(), data);
    while let Some(([key_len, value_len], after)) = rest.split_first_chunk() {
        let Some((key, after)) = after.split_at_checked(usize::from(*key_len)) else { break };
        let Some((value, after)) = after.split_at_checked(usize::from(*value_len)) else { break };
        rest = after;
        if let Ok(record) = QueueRecord::decode(key, Some(value).filter(|value| !value.is_empty())) {
            let (key, value) = record.clone().encode();
            assert_eq!(QueueRecord::decode(&key, value.as_deref()).as_ref(), Ok(&record));
            queue.replay(record.change);
        }
    }
    queue.start(1, Time::default());
    queue.tick(Time::default());
    queue.take_changes(Time::default());
});
