//! A topic's id in a request, as bytes and as text.

#![no_main]

use libfuzzer_sys::fuzz_target;
use thalweg_types::TopicId;
use thalweg_proto::{topic_ids, v1};

fuzz_target!(|id: &[u8]| {
    let mut write = v1::ProduceRequest { topic_id: id.to_vec().into(), ..Default::default() };
    topic_ids::normalize(&mut write);
    assert!(write.topic_id == id || (write.topic_id.len() == 16 && id.len() != 16));

    let text = String::from_utf8_lossy(id).into_owned();
    let mut undelete = v1::UndeleteTopicRequest { topic_id: text.clone(), ..Default::default() };
    topic_ids::normalize(&mut undelete);
    assert!(undelete.topic_id == text || undelete.topic_id.parse::<TopicId>().is_ok());
});
