//! Fuzzes the decoders of metadata commands and images, and with them the reader of MessagePack.
#![no_main]

use libfuzzer_sys::fuzz_target;
use thalweg_metadata::codec::{decode_command, decode_image, encode_command, encode_image};

fuzz_target!(|data: &[u8]| {
    if let Ok(command) = decode_command(data)
        && let Ok(encoded) = encode_command(&command)
    {
        assert_eq!(decode_command(&encoded), Ok(command));
    }
    if let Ok(image) = decode_image(data) {
        assert_eq!(decode_image(&encode_image(&image)), Ok(image));
    }
});
