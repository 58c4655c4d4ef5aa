//! Small batches that decompress to 1 GiB must be refused with bounded memory, for every codec.

use super::canary::Canary;
use crate::harness::{Api, Dev, batch, refused, reseal};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use thalweg_types::ErrorCode;
use thalweg_types::batch::HEADER_LEN;
use thalweg_types::compression::Compression;
use tonic::Code;

const GIB: usize = 1 << 30;
/// Number of concurrent requests.
const AT_ONCE: u64 = 4;
/// Maximum growth of the server's memory. Each request may use 64 MiB of decompressed data and the same for
/// smaller buffers, until the allocator returns them. Complete decompression would need 4 GiB.
const MAX_GROWTH: u64 = AT_ONCE * 2 * (64 << 20);

/// Returns compressed zeros that decompress to `size` bytes, without allocating `size` bytes.
fn zeros(codec: Compression, size: usize) -> Vec<u8> {
    let packed = |len: usize| {
        let mut out = Vec::new();
        codec.compress(&vec![0; len], &mut out).unwrap();
        out
    };
    match codec {
        Compression::None => unreachable!("there is no data without a codec"),
        // Gzip members can be concatenated.
        Compression::Gzip => packed(1 << 20).repeat(size >> 20),
        // Blocks of 64 KiB, after a header of 7 bytes and before an end mark of 4 bytes. The header of a frame with
        // one block would state its size.
        Compression::Lz4 => {
            let two = packed(128 << 10);
            let (header, blocks) = (&two[..7], &two[7..two.len() - 4]);
            [header, &blocks.repeat(size >> 17), &[0; 4]].concat()
        }
        // A Xerial header of 16 bytes, then blocks of 32 KiB.
        Compression::Snappy => {
            let one = packed(32 << 10);
            [&one[..16], &one[16..].repeat(size >> 15)].concat()
        }
        // RFC 8878: magic number, a frame header without content size and with a window of 8 MiB, then blocks
        // that repeat the byte 0 for 128 KiB.
        Compression::Zstd => {
            let block = |last: u32| {
                let header = last | 1 << 1 | (128 << 10) << 3;
                [&header.to_le_bytes()[..3], &[0]].concat()
            };
            let blocks = size >> 17;
            [&[0x28, 0xb5, 0x2f, 0xfd, 0x00, 13 << 3][..], &block(0).repeat(blocks - 1), &block(1)].concat()
        }
    }
}

/// Creates a batch with these compressed records and a valid checksum.
fn bomb(codec: Compression, packed: &[u8]) -> bytes::Bytes {
    let mut bytes = batch(&[b"x"])[..HEADER_LEN].to_vec();
    bytes[22] = codec.bits() as u8;
    bytes.extend_from_slice(packed);
    reseal(bytes)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn bombs_are_refused_within_bounded_memory() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    let mut canary = Canary::new(&api).await;
    api.create_topic("t", 1, &[("max.message.bytes", "8388608")]).await;
    let before = api.broker().await.resident_bytes;
    let watch = Watch::start(&api);

    for codec in Compression::ALL.into_iter().filter(|codec| *codec != Compression::None) {
        // Snappy compresses at most 21:1. The largest request decompresses to 160 MiB, which is still far
        // above the limit.
        let size = if codec == Compression::Snappy { 160 << 20 } else { GIB };
        let bytes = bomb(codec, &zeros(codec, size));
        println!("{codec}: {} bytes that inflate to {} MiB", bytes.len(), size >> 20);
        // Send several at the same time, as from several clients.
        let calls: Vec<_> = (0..AT_ONCE)
            .map(|_| {
                let (api, bytes) = (api.clone(), bytes.clone());
                tokio::spawn(async move { api.produce_batch("t", 0, bytes).await })
            })
            .collect();
        for call in calls {
            let result = call.await.unwrap();
            refused(result, Code::InvalidArgument, ErrorCode::MessageTooLarge);
        }
    }

    // Raw snappy starts with the decompressed size. The server must not trust this value.
    for claim in [&[0x80, 0x80, 0x80, 0x80, 0x04][..], &[0xff, 0xff, 0xff, 0xff, 0x0f]] {
        let packed = [claim, &[0x00, b'x']].concat();
        let status = api.produce_batch("t", 0, bomb(Compression::Snappy, &packed)).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument, "{status:?}");
    }
    // A zstd frame with a window of 2 GiB, and one with a content size of 2^62 bytes.
    let window = [&[0x28, 0xb5, 0x2f, 0xfd, 0x00, 21 << 3][..], &[0x0b, 0, 0, 0]].concat();
    let content =
        [&[0x28, 0xb5, 0x2f, 0xfd, 0xe0][..], &(1u64 << 62).to_le_bytes(), &[0x0b, 0, 0, 0]].concat();
    for packed in [window, content] {
        let status = api.produce_batch("t", 0, bomb(Compression::Zstd, &packed)).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument, "{status:?}");
    }

    let peak = watch.stop().await;
    println!("resident: {} MiB before, {} MiB at most", before >> 20, peak >> 20);
    assert!(peak < before + MAX_GROWTH, "{before} bytes before, {peak} at most");
    assert_eq!(api.end_offset("t", 0).await, 0, "nothing is stored");
    canary.check(&api).await;
}

/// Number of server threads, and half the number of concurrent requests, in the test with many threads.
const THREADS: usize = 16;
/// Maximum growth of the server's memory, independent of the number of threads. Two large batches at a time,
/// each with 64 MiB and the same for smaller buffers, and all of that twice because of the allocator. Each
/// thread may use 8 MiB for a small batch and 8 MiB for the codec's window. All threads at once would need 2
/// GiB.
const MAX_GROWTH_IN_TURNS: u64 = (2 * 2 * 2 * 64 + THREADS as u64 * (8 + 8)) << 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn large_batches_are_decompressed_in_turns() {
    let dev = Dev::start_with_threads(THREADS);
    let api = Api::connect(&dev).await;
    let mut canary = Canary::new(&api).await;
    api.create_topic("t", 1, &[("max.message.bytes", "8388608")]).await;
    let before = api.broker().await.resident_bytes;
    let watch = Watch::start(&Api::connect(&dev).await);
    // Use the smallest requests, so that the test measures the decompression and not the requests.
    let bytes = bomb(Compression::Zstd, &zeros(Compression::Zstd, GIB));
    let mut calls = Vec::new();
    for _ in 0..2 * THREADS {
        // Use separate connections, because calls on one connection may share a thread.
        let (api, bytes) = (Api::connect(&dev).await, bytes.clone());
        calls.push(tokio::spawn(async move { api.produce_batch("t", 0, bytes).await }));
    }
    for call in calls {
        refused(call.await.unwrap(), Code::InvalidArgument, ErrorCode::MessageTooLarge);
    }
    let peak = watch.stop().await;
    println!("resident: {} MiB before, {} MiB at most", before >> 20, peak >> 20);
    assert!(peak < before + MAX_GROWTH_IN_TURNS, "{before} bytes before, {peak} at most");
    canary.check(&api).await;
}

/// Reads the server's memory in a loop.
struct Watch {
    stop: Arc<AtomicBool>,
    peak: Arc<AtomicU64>,
    task: tokio::task::JoinHandle<()>,
}

impl Watch {
    fn start(api: &Api) -> Watch {
        let (stop, peak) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let (stopped, highest, api) = (Arc::clone(&stop), Arc::clone(&peak), api.clone());
        let task = tokio::spawn(async move {
            while !stopped.load(Ordering::Relaxed) {
                highest.fetch_max(api.broker().await.resident_bytes, Ordering::Relaxed);
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        });
        Watch { stop, peak, task }
    }

    async fn stop(self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        self.task.await.unwrap();
        self.peak.load(Ordering::Relaxed)
    }
}
