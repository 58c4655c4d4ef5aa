//! Clients that open streams and do not read must cost the server only bounded memory, and not delay others.

use super::fetch_stream::Stream;
use crate::harness::{Api, Dev, batch, within};
use std::time::Duration;
use thalweg_proto::v1;

/// Number of unread FetchStreams, and of unread Tails.
const READERS: usize = 10;
/// Size of one batch, in bytes.
const BATCH: usize = 1_000_000;
/// Number of stored batches: far more than the server may buffer for the readers.
const BATCHES: usize = 60;
/// Maximum growth of the server's memory for all readers.
const MAX_GROWTH: u64 = 200 << 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "slow"]
async fn slow_readers_do_not_fill_the_servers_memory() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    // The batches have an old timestamp. Without this setting, retention would delete them on a slow machine.
    api.create_topic("t", 1, &[("write.caching", "true"), ("retention.ms", "-1")]).await;
    let stored = batch(&[&[b'x'; BATCH]]);
    for _ in 0..BATCHES {
        api.produce_batch("t", 0, stored.clone()).await.unwrap();
    }
    let before = dev.resident_bytes();

    let mut streams = Vec::new();
    let mut tails = Vec::new();
    for _ in 0..READERS {
        // Use separate connections, so that no flow-control window is shared.
        let reader = Api::connect(&dev).await;
        let stream = Stream::open(&reader, v1::RecordFormat::Batches).await;
        stream.credit(u64::MAX / 2, None).await;
        stream.assign("t", 0, 0, 1).await;
        streams.push(stream);
        let start = v1::TailStart::Earliest.into();
        let request = v1::TailRequest { topic: "t".into(), start, ..Default::default() };
        tails.push(within("Tail", reader.consumer.clone().tail(request)).await.unwrap().into_inner());
    }
    let mut most = 0;
    for n in 0..20 {
        tokio::time::sleep(Duration::from_millis(50)).await;
        most = most.max(dev.resident_bytes());
        let result = api.produce_batch("t", 0, batch(&[b"meanwhile"])).await.unwrap();
        assert_eq!(result.base_offset, (BATCHES + n) as i64, "other clients are served");
    }
    println!("resident: {} MiB before, {} MiB at most", before >> 20, most >> 20);
    assert!(most < before + MAX_GROWTH, "{before} bytes before, {most} at most");

    // A reader that continues later must receive everything.
    let mut next = 0;
    while next < BATCHES as i64 {
        let data = streams[0].next().await;
        assert!(data.next_offset > next && data.error.is_none(), "{:?}", data.error);
        next = data.next_offset;
    }
    let mut records = 0;
    while records < BATCHES {
        records += within("a message", tails[0].message())
            .await
            .unwrap()
            .expect("the stream continues")
            .records
            .len();
    }
}
