//! Decompression in memory, into a buffer that grows with the output up to a limit.

use super::deflate::XERIAL_HEADER;
use super::{Compression, InflateError};
use std::cell::RefCell;
use std::io::{self, Read};
use zstd::zstd_safe::zstd_sys::ZSTD_ErrorCode;
use zstd::zstd_safe::{DCtx, decompress_bound, find_frame_compressed_size, get_error_name};

/// The largest accepted zstd window, in bytes. It is the window of levels 20 to 22, and the default limit of
/// decoders. A streaming encoder declares the window of its level even for small inputs.
const ZSTD_MAX_WINDOW: u64 = 128 << 20;
/// The first bytes of every zstd frame, except skippable frames.
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
/// The error code of zstd for a full output buffer.
const ZSTD_NO_ROOM: usize = (ZSTD_ErrorCode::ZSTD_error_dstSize_tooSmall as usize).wrapping_neg();
/// The initial buffer size as a multiple of the input size. Enough for a typical batch.
const USUAL_RATIO: usize = 4;
/// The minimum of the initial buffer size.
const MIN_PIECE: usize = 16 * 1024;
/// The maximum compression ratio of snappy: a copy element has 3 bytes and produces at most 64. A block that
/// claims more is invalid.
const SNAPPY_MAX_RATIO: usize = 22;
/// The length of xerial's magic. The version numbers after it are ignored, because only one version exists.
const XERIAL_MAGIC_LEN: usize = 8;

thread_local! {
    // Reused, because creating the context takes longer than decompressing a small batch. Needs about 160 KiB
    // in each thread that decompresses.
    static ZSTD: RefCell<DCtx<'static>> = RefCell::new(DCtx::create());
}

pub(super) fn gzip(input: &[u8], out: &mut Vec<u8>, limit: usize) -> Result<(), InflateError> {
    read_capped(Compression::Gzip, flate2::bufread::MultiGzDecoder::new(input), out, input.len(), limit)
}

pub(super) fn lz4(input: &[u8], out: &mut Vec<u8>, limit: usize) -> Result<(), InflateError> {
    let mut decoder = lz4_flex::frame::FrameDecoder::new(input);
    read_capped(Compression::Lz4, &mut decoder, out, input.len(), limit)?;
    if !decoder.get_ref().is_empty() {
        return Err(malformed(Compression::Lz4, "bytes follow the frame"));
    }
    Ok(())
}

/// Decompresses in a single call. A streaming decoder would need memory for the whole window in addition to
/// the output, up to 128 MiB for a batch of a few bytes. Here the output buffer is the window.
pub(super) fn zstd(input: &[u8], out: &mut Vec<u8>, limit: usize) -> Result<(), InflateError> {
    let broken = |code| malformed(Compression::Zstd, get_error_name(code));
    let mut frames = input;
    while !frames.is_empty() {
        let length = find_frame_compressed_size(frames).map_err(broken)?;
        if zstd_window(frames) > ZSTD_MAX_WINDOW {
            return Err(malformed(Compression::Zstd, "its window is larger than 128 MiB"));
        }
        frames = frames.get(length..).unwrap_or_default();
    }
    // An upper limit of the output: the size that the encoder has stored, or 128 KiB for each block.
    let most = usize::try_from(decompress_bound(input).map_err(broken)?).unwrap_or(usize::MAX);
    out.reserve_exact(most.min(limit));
    let inflated = ZSTD.with_borrow_mut(|context| context.decompress(out, input));
    match inflated {
        // The buffer may have been larger than the limit.
        Ok(length) if length > limit => Err(InflateError::TooLarge { limit }),
        Ok(_) => Ok(()),
        Err(ZSTD_NO_ROOM) if most > limit => Err(InflateError::TooLarge { limit }),
        Err(code) => Err(broken(code)),
    }
}

/// The window size in the header of a frame, in bytes (RFC 8878, 3.1.1.1.2). 0 if the window is the content.
fn zstd_window(frame: &[u8]) -> u64 {
    const SINGLE_SEGMENT: u8 = 0x20;
    match frame.strip_prefix(&ZSTD_MAGIC) {
        Some([descriptor, window, ..]) if descriptor & SINGLE_SEGMENT == 0 => {
            let base = 1u64 << (10 + (window >> 3));
            base + base / 8 * u64::from(window & 7)
        }
        _ => 0,
    }
}

/// The memory of this thread's zstd decoder, in bytes.
#[cfg(test)]
pub(super) fn zstd_decoder_bytes() -> usize {
    ZSTD.with_borrow(DCtx::sizeof)
}

/// Reads to the end, at most `limit` bytes. The buffer doubles when it is full.
fn read_capped(
    codec: Compression,
    mut reader: impl Read,
    out: &mut Vec<u8>,
    packed: usize,
    limit: usize,
) -> Result<(), InflateError> {
    // One additional byte distinguishes output of exactly the allowed size from output that is too large.
    let cap = limit.saturating_add(1);
    let first = packed.saturating_mul(USUAL_RATIO).clamp(MIN_PIECE, MIN_PIECE.max(cap));
    let mut filled = 0;
    loop {
        if filled == out.len() {
            if filled == cap {
                return Err(InflateError::TooLarge { limit });
            }
            let next = filled.saturating_mul(2).max(first).min(cap);
            out.reserve_exact(next - filled);
            out.resize(next, 0);
        }
        match reader.read(&mut out[filled..]) {
            Ok(0) => break,
            Ok(read) => filled += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(malformed(codec, &error.to_string())),
        }
    }
    out.truncate(filled);
    if filled > limit { Err(InflateError::TooLarge { limit }) } else { Ok(()) }
}

pub(super) fn snappy(input: &[u8], out: &mut Vec<u8>, limit: usize) -> Result<(), InflateError> {
    let mut decoder = snap::raw::Decoder::new();
    let Some(framed) = input.strip_prefix(&XERIAL_HEADER[..XERIAL_MAGIC_LEN]) else {
        return snappy_block(&mut decoder, input, out, limit);
    };
    let mut rest = framed
        .get(XERIAL_HEADER.len() - XERIAL_MAGIC_LEN..)
        .ok_or_else(|| malformed(Compression::Snappy, "its framing is cut off"))?;
    while !rest.is_empty() {
        let (length, behind) = rest
            .split_first_chunk::<4>()
            .ok_or_else(|| malformed(Compression::Snappy, "a block's length is cut off"))?;
        let (packed, behind) = behind
            .split_at_checked(u32::from_be_bytes(*length) as usize)
            .ok_or_else(|| malformed(Compression::Snappy, "a block is cut off"))?;
        snappy_block(&mut decoder, packed, out, limit)?;
        rest = behind;
    }
    Ok(())
}

/// Decompresses one block and appends the result to `out`. Checks the claimed length before memory is
/// allocated.
fn snappy_block(
    decoder: &mut snap::raw::Decoder,
    packed: &[u8],
    out: &mut Vec<u8>,
    limit: usize,
) -> Result<(), InflateError> {
    let broken = |error: snap::Error| malformed(Compression::Snappy, &error.to_string());
    let claimed = snap::raw::decompress_len(packed).map_err(broken)?;
    if claimed > limit.saturating_sub(out.len()) {
        return Err(InflateError::TooLarge { limit });
    }
    if claimed > packed.len().saturating_mul(SNAPPY_MAX_RATIO) {
        return Err(malformed(Compression::Snappy, "a block claims more than it can hold"));
    }
    let at = out.len();
    if out.capacity() - at < claimed {
        // Doubles the buffer like the other codecs, and never exceeds the limit.
        out.reserve_exact(claimed.max(at.min(limit - at)));
    }
    out.resize(at + claimed, 0);
    let written = decoder.decompress(packed, &mut out[at..]).map_err(broken)?;
    out.truncate(at + written);
    Ok(())
}

fn malformed(codec: Compression, reason: &str) -> InflateError {
    InflateError::Malformed { codec, reason: reason.to_owned() }
}
