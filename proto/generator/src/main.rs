//! Generates the Rust code of the protos in `proto/src/generated`, and the API reference. It needs no protoc.
//!
//! Run `cargo run -p thalweg-proto-generator` after each change of a proto, and commit the result. So a build
//! needs no generator.

mod reference;
mod tables;
mod unary;

use std::error::Error;
use std::fs;
use std::path::Path;

/// The folder of the protos.
const PROTOS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
/// The folder of the generated files.
const GENERATED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../src/generated");

const FILES: &[&str] = &[
    "thalweg/v1/access.proto",
    "thalweg/v1/common.proto",
    "thalweg/v1/login.proto",
    "thalweg/v1/trace.proto",
    "thalweg/v1/producer.proto",
    "thalweg/v1/consumer.proto",
    "thalweg/v1/admin.proto",
    "thalweg/v1/cluster.proto",
    "thalweg/v1/group.proto",
    "thalweg/v1/queue.proto",
    "thalweg/v1/delay.proto",
    "thalweg/v1/schema.proto",
    "thalweg/v1/transaction.proto",
    "thalweg/v1/backup.proto",
    "thalweg/v1/mirror.proto",
    "thalweg/internal/v1/controller.proto",
    "thalweg/internal/v1/classic.proto",
    "thalweg/internal/v1/coordinator.proto",
    "thalweg/internal/v1/group_log.proto",
    "thalweg/internal/v1/queue.proto",
    "thalweg/internal/v1/delay.proto",
    "thalweg/internal/v1/raft.proto",
    "thalweg/internal/v1/replication.proto",
    "thalweg/internal/v1/schema.proto",
    "thalweg/internal/v1/transaction.proto",
    "thalweg/internal/v1/backup.proto",
    "thalweg/internal/v1/mirror.proto",
    "thalweg/internal/v1/tasks.proto",
];

/// The messages with secrets. `secrets.rs` prints them without their fields.
const WITH_SECRETS: &[&str] = &[
    "thalweg.v1.CreateTokenResponse",
    "thalweg.v1.CreateUserRequest",
    "thalweg.v1.SetPasswordRequest",
    "thalweg.v1.ChangePasswordRequest",
    "thalweg.v1.LoginRequest",
    "thalweg.v1.LoginResponse",
    "thalweg.v1.MirrorSource",
    "thalweg.internal.v1.HashedPassword",
    "thalweg.internal.v1.ScramKeys",
];

fn main() -> Result<(), Box<dyn Error>> {
    generate(Path::new(GENERATED))?;
    reference::write()
}

/// Writes all generated files to the folder `out`.
fn generate(out: &Path) -> Result<(), Box<dyn Error>> {
    let mut compiler = protox::Compiler::new([PROTOS])?;
    compiler.include_source_info(true).include_imports(true).open_files(FILES)?;
    // The descriptors for gRPC reflection. They include the comments of the protos.
    fs::write(out.join("thalweg_descriptor.bin"), compiler.encode_file_descriptor_set())?;
    fs::write(out.join("repeated_fields.rs"), tables::repeated_fields(&compiler.file_descriptor_set()))?;
    tonic_prost_build::configure()
        .out_dir(out)
        // Keeps payloads as the received `Bytes`, without a copy.
        .bytes(".")
        // Maps in a fixed order, so that equal messages have equal encodings.
        .btree_map(".")
        // Boxed, because few errors have these fields, but every possible error needs memory for them.
        .boxed("thalweg.v1.Error.offset_range")
        .boxed("thalweg.v1.Error.coordinator")
        .boxed("thalweg.internal.v1.GroupReply.reply.queue")
        .boxed("thalweg.internal.v1.PartitionEnd.reason.error")
        // The same holds for records and writes.
        .boxed("thalweg.v1.Record.key_schema")
        .boxed("thalweg.v1.Record.value_schema")
        .boxed("thalweg.v1.ProduceRequest.records_to_encode")
        .skip_debug(WITH_SECRETS)
        .codec_path("crate::codec::Codec")
        .compile_fds(compiler.file_descriptor_set())?;
    for file in &compiler.file_descriptor_set().file {
        for service in &file.service {
            let path = out.join(format!("{}.rs", file.package()));
            let mut code = fs::read_to_string(&path)?;
            unary::rewrite(&mut code, file.package(), service)?;
            fs::write(path, code)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_committed_code_matches_the_protos() {
        let out = tempfile::tempdir().unwrap();
        generate(out.path()).unwrap();
        let files = [out.path(), Path::new(GENERATED)].map(|folder| fs::read_dir(folder).unwrap());
        for file in files.into_iter().flatten() {
            let name = file.unwrap().file_name();
            assert!(
                fs::read(out.path().join(&name)).ok() == fs::read(Path::new(GENERATED).join(&name)).ok(),
                "{name:?} is out of date: run `cargo run -p thalweg-proto-generator`"
            );
        }
    }
}
