//! Tests of every codec in both directions, and with inputs that claim to be, or become, much larger than
//! they are.

use super::*;
use proptest::prelude::*;

const MIB: usize = 1 << 20;
const GIB: usize = 1 << 30;
/// The size limit in the tests with decompression bombs.
const LIMIT: usize = 16 * MIB;

fn packed(codec: Compression, input: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    codec.compress(input, &mut out).unwrap();
    out
}

fn inflate(codec: Compression, input: &[u8], limit: usize) -> Result<Vec<u8>, InflateError> {
    let mut out = Vec::new();
    let result = codec.inflate(input, &mut out, limit);
    // The most important property: the memory grows with the output and stops at the limit.
    assert!(out.capacity() <= limit + 1 + 64 * 1024, "{codec}: {} bytes held", out.capacity());
    result.map(|()| out)
}

fn assert_too_large(codec: Compression, bomb: &[u8]) {
    assert_eq!(inflate(codec, bomb, LIMIT), Err(InflateError::TooLarge { limit: LIMIT }), "{codec}");
}

fn assert_malformed(codec: Compression, input: &[u8]) {
    let result = inflate(codec, input, LIMIT);
    assert!(
        matches!(result, Err(InflateError::Malformed { .. })),
        "{codec}: {:?}",
        result.map(|out| out.len())
    );
}

#[test]
fn names_and_bits_are_kafkas_and_parse_back() {
    let names: Vec<_> = Compression::ALL.iter().map(ToString::to_string).collect();
    assert_eq!(names, ["none", "gzip", "snappy", "lz4", "zstd"]);
    for (bits, codec) in (0..).zip(Compression::ALL) {
        assert_eq!((codec.bits(), Compression::from_bits(bits)), (bits, Some(codec)));
        assert_eq!(codec.as_str().parse(), Ok(codec));
    }
    assert_eq!(Compression::from_bits(5), None);
    assert_eq!("GZIP".parse::<Compression>(), Err(UnknownCompression));
}

#[test]
fn compress_appends_and_the_cap_is_exact() {
    let input = b"a line of a log\n".repeat(20_000);
    for codec in Compression::ALL {
        let mut out = b"front".to_vec();
        codec.compress(&input, &mut out).unwrap();
        assert_eq!(&out[..5], b"front");
        assert_eq!(inflate(codec, &out[5..], input.len()).as_ref(), Ok(&input), "{codec}");
        let limit = input.len() - 1;
        assert_eq!(inflate(codec, &out[5..], limit), Err(InflateError::TooLarge { limit }), "{codec}");
        assert_eq!(inflate(codec, &packed(codec, b""), 0), Ok(Vec::new()), "{codec}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn any_bytes_decompress_to_the_original(bytes: Vec<u8>, repeat in 1usize..2000) {
        let input = bytes.repeat(repeat);
        for codec in Compression::ALL {
            prop_assert_eq!(&inflate(codec, &packed(codec, &input), input.len()).unwrap(), &input);
        }
    }

    #[test]
    fn any_bytes_inflate_or_are_refused(bytes: Vec<u8>, change: u8, at: prop::sample::Index) {
        for codec in Compression::ALL {
            let _ = inflate(codec, &bytes, 1000);
            let mut nearly = packed(codec, b"something that compresses compresses compresses");
            let at = at.index(nearly.len());
            nearly[at] = change;
            let _ = inflate(codec, &nearly, 1000);
            nearly.truncate(at);
            let _ = inflate(codec, &nearly, 1000);
        }
    }
}

/// 1 MiB that expands to 1 GiB, the maximum of gzip. The format allows several members in a row.
#[test]
fn a_gzip_bomb_is_refused() {
    let member = packed(Compression::Gzip, &vec![0; MIB]);
    assert!(member.len() < 1200);
    assert_too_large(Compression::Gzip, &member.repeat(GIB / MIB));
    assert_eq!(inflate(Compression::Gzip, &member.repeat(2), LIMIT), Ok(vec![0; 2 * MIB]));
    assert_malformed(Compression::Gzip, &[&member[..], b"garbage"].concat());
    assert_malformed(Compression::Gzip, &member[..member.len() - 1]);
    assert_malformed(Compression::Gzip, b"");
}

/// A frame of run-length blocks, with 4 bytes for each 128 KiB: 32 KiB expand to 1 GiB, and 1 KiB to 32 MiB.
fn zstd_bomb(window_log: u8, blocks: usize) -> Vec<u8> {
    zstd_bomb_of(window_log, blocks, 128 * 1024)
}

fn zstd_bomb_of(window_log: u8, blocks: usize, block: u32) -> Vec<u8> {
    let mut frame = vec![0x28, 0xb5, 0x2f, 0xfd, 0x00, (window_log - 10) << 3];
    for i in 0..blocks {
        let last = u32::from(i + 1 == blocks);
        frame.extend_from_slice(&(last | 1 << 1 | block << 3).to_le_bytes()[..3]);
        frame.push(0);
    }
    frame
}

#[test]
fn a_zstd_bomb_is_refused() {
    assert_too_large(Compression::Zstd, &zstd_bomb(17, GIB / (128 * 1024)));
    let kib = zstd_bomb(17, 254);
    assert!(kib.len() <= 1024);
    assert_too_large(Compression::Zstd, &kib);
    // A claimed content size (a field of 8 bytes) allocates no memory.
    let mut claim = vec![0x28, 0xb5, 0x2f, 0xfd, 0xc0, 0x38];
    claim.extend_from_slice(&(GIB as u64).to_le_bytes());
    claim.extend_from_slice(&[0x01 | 1 << 3, 0x00, 0x00, b'x']);
    assert_malformed(Compression::Zstd, &claim);
}

/// The output of a streaming encoder, which does not know the input size in advance.
fn zstd_streamed(input: &[u8], window_log: u32) -> Vec<u8> {
    use zstd::zstd_safe::CParameter;
    let mut encoder = zstd::stream::write::Encoder::new(Vec::new(), 1).unwrap();
    encoder.set_parameter(CParameter::WindowLog(window_log)).unwrap();
    encoder.set_parameter(CParameter::EnableLongDistanceMatching(true)).unwrap();
    io::Write::write_all(&mut encoder, input).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn the_windows_of_the_highest_zstd_levels_are_read_without_their_memory() {
    // Level 22 has a window of 128 MiB. A streaming encoder declares this window for batches of any size.
    let small = zstd_streamed(b"a small batch", 27);
    assert_eq!(small[5] >> 3, 17, "the header declares 2^27 bytes");
    assert_eq!(inflate(Compression::Zstd, &small, LIMIT), Ok(b"a small batch".to_vec()));
    // Random bytes, repeated once. The repetition refers to data 9 MiB before.
    let mut dice = 1u64;
    let mut random = || {
        dice = dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (dice >> 56) as u8
    };
    let half: Vec<u8> = (0..9 * MIB).map(|_| random()).collect();
    let twice = half.repeat(2);
    let packed = zstd_streamed(&twice, 27);
    assert!(packed.len() < 10 * MIB, "{} bytes: nothing refers so far back", packed.len());
    assert!(inflate(Compression::Zstd, &packed, twice.len()) == Ok(twice));
    assert!(
        super::inflate::zstd_decoder_bytes() < MIB,
        "{} bytes are kept",
        super::inflate::zstd_decoder_bytes()
    );
}

#[test]
fn a_zstd_window_that_other_decoders_refuse_is_refused() {
    for log in [10, 17, 23, 24, 27] {
        let content = (1 << log).min(128 * 1024);
        assert_eq!(
            inflate(Compression::Zstd, &zstd_bomb_of(log, 1, content), LIMIT),
            Ok(vec![0; content as usize])
        );
    }
    for log in [28, 31, 41] {
        assert_malformed(Compression::Zstd, &zstd_bomb(log, 1));
    }
    let mut little_more = zstd_bomb(27, 1);
    little_more[5] |= 1;
    assert_malformed(Compression::Zstd, &little_more);
    // The window is checked in later frames too.
    assert_malformed(Compression::Zstd, &[zstd_bomb(17, 1), zstd_bomb(28, 1)].concat());
    assert_eq!(
        inflate(Compression::Zstd, &zstd_bomb(17, 1).repeat(2), LIMIT).map(|out| out.len()),
        Ok(256 * 1024)
    );
    // The decoder is reused. A refused input must not affect the next one.
    assert_eq!(inflate(Compression::Zstd, &packed(Compression::Zstd, b"x"), 1), Ok(b"x".to_vec()));
    let whole = packed(Compression::Zstd, &b"abcdefgh".repeat(1000));
    assert_malformed(Compression::Zstd, &whole[..whole.len() - 1]);
    assert_eq!(inflate(Compression::Zstd, &packed(Compression::Zstd, b"y"), 1), Ok(b"y".to_vec()));
}

/// A block with 4 MiB of zeros (16 KiB compressed), 256 times: 4 MiB expand to 1 GiB, the maximum of the
/// format.
#[test]
fn an_lz4_bomb_is_refused() {
    use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};
    let mut encoder =
        FrameEncoder::with_frame_info(FrameInfo::new().block_size(BlockSize::Max4MB), Vec::new());
    // The header of a frame with one block would state its size.
    io::Write::write_all(&mut encoder, &vec![0; 8 * MIB]).unwrap();
    let frame = encoder.finish().unwrap();
    let (header, rest) = frame.split_at(7);
    let blocks = rest.strip_suffix(&[0; 4]).unwrap();
    let bomb = [header, &blocks.repeat(GIB / (8 * MIB)), &[0; 4]].concat();
    assert!(bomb.len() < 5 * MIB);
    assert_too_large(Compression::Lz4, &bomb);
    assert_eq!(inflate(Compression::Lz4, &frame, 8 * MIB).map(|out| out.len()), Ok(8 * MIB));
    assert_malformed(Compression::Lz4, &[&frame[..], b"x"].concat());
}

#[test]
fn a_snappy_bomb_is_refused() {
    // Raw snappy: the length at the start is only a claim.
    let claim = |claimed: usize| {
        let mut bytes = Vec::new();
        let mut rest = claimed;
        while rest >= 0x80 {
            bytes.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        bytes.push(rest as u8);
        bytes.extend_from_slice(&[0xfe, 0x01, 0x00].repeat(300));
        bytes
    };
    assert_too_large(Compression::Snappy, &claim(GIB));
    let mut out = Vec::new();
    let small_claim = claim(LIMIT - 1);
    assert!(Compression::Snappy.inflate(&small_claim, &mut out, LIMIT).is_err());
    assert!(out.capacity() < MIB, "a claim alone reserved {} bytes", out.capacity());
    // Xerial framing: the same block many times, and a block with a false length.
    let framed = packed(Compression::Snappy, &[0; 32 * 1024]);
    let (header, block) = framed.split_at(16);
    assert_too_large(Compression::Snappy, &[header, &block.repeat(GIB / (32 * 1024))].concat());
    let claiming = claim(GIB);
    let length = (claiming.len() as u32).to_be_bytes();
    assert_too_large(Compression::Snappy, &[header, &length, &claiming].concat());
}

#[test]
fn snappy_is_read_raw_too_and_broken_frames_are_refused() {
    let input = b"snappy snappy snappy".repeat(5000);
    let raw = snap::raw::Encoder::new().compress_vec(&input).unwrap();
    assert_eq!(inflate(Compression::Snappy, &raw, input.len()).as_ref(), Ok(&input));
    let framed = packed(Compression::Snappy, &input);
    assert_eq!(&framed[..16], b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01");
    for cut in [8, 15, 17, 19, 21, framed.len() - 1] {
        assert_malformed(Compression::Snappy, &framed[..cut]);
    }
    let mut long = framed.clone();
    long[16..20].copy_from_slice(&u32::MAX.to_be_bytes());
    assert_malformed(Compression::Snappy, &long);
}
