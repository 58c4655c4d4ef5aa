//! Compiles the protos without a system protoc, so that a Rust toolchain is the only requirement.

use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FileDescriptorSet};
use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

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
    "thalweg/v1/transaction.proto",
    "thalweg/internal/v1/controller.proto",
    "thalweg/internal/v1/coordinator.proto",
    "thalweg/internal/v1/group_log.proto",
    "thalweg/internal/v1/raft.proto",
    "thalweg/internal/v1/replication.proto",
    "thalweg/internal/v1/transaction.proto",
];

/// The messages with secrets. `secrets.rs` prints them without their fields.
const WITH_SECRETS: &[&str] = &[
    "thalweg.v1.CreateTokenResponse",
    "thalweg.v1.CreateUserRequest",
    "thalweg.v1.SetPasswordRequest",
    "thalweg.v1.ChangePasswordRequest",
    "thalweg.v1.LoginRequest",
    "thalweg.v1.LoginResponse",
    "thalweg.internal.v1.HashedPassword",
];

/// The beginning of the full names of the public API's messages.
const PUBLIC: &str = ".thalweg.v1.";

fn main() -> Result<(), Box<dyn Error>> {
    for file in FILES {
        println!("cargo:rerun-if-changed={file}");
    }
    println!("cargo:rerun-if-changed=build.rs");
    let mut compiler = protox::Compiler::new(["."])?;
    compiler.include_source_info(true).include_imports(true).open_files(FILES)?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    // The descriptors for gRPC reflection. Without the source information they have a quarter of the size.
    fs::write(out.join("thalweg_descriptor.bin"), compiler.encode_file_descriptor_set())?;
    fs::write(out.join("repeated_fields.rs"), repeated_fields(&compiler.file_descriptor_set()))?;
    fs::write(out.join("call_messages.rs"), call_messages(&compiler.file_descriptor_set()))?;
    tonic_prost_build::configure()
        // Keeps payloads as the received `Bytes`, without a copy.
        .bytes(".")
        // Maps in a fixed order, so that equal messages have equal encodings.
        .btree_map(".")
        // Boxed, because few errors have these fields, but every possible error needs memory for them.
        .boxed("thalweg.v1.Error.offset_range")
        .boxed("thalweg.v1.Error.coordinator")
        .skip_debug(WITH_SECRETS)
        .codec_path("crate::codec::Codec")
        .compile_fds(compiler.file_descriptor_set())?;
    redirect_calls(&out.join("thalweg.v1.rs"))?;
    redirect_calls(&out.join("thalweg.internal.v1.rs"))
}

/// Makes the generated clients and servers in this file use `call.rs`. tonic has no setting for that.
fn redirect_calls(file: &Path) -> Result<(), Box<dyn Error>> {
    let mut source = fs::read_to_string(file)?;
    for (generated, ours) in [
        ("self.inner.unary(", "crate::call::unary(&mut self.inner, "),
        ("tonic::server::Grpc::new(", "crate::call::Server::new("),
    ] {
        if !source.contains(generated) {
            return Err(
                format!("tonic does not generate `{generated}` any more: adapt redirect_calls").into()
            );
        }
        source = source.replace(generated, ours);
    }
    Ok(fs::write(file, source)?)
}

/// The source that implements `CallMessage` in `codec.rs` for the requests and answers of all methods.
fn call_messages(protos: &FileDescriptorSet) -> String {
    let methods = protos.file.iter().flat_map(|file| &file.service).flat_map(|service| &service.method);
    let names: BTreeSet<&str> =
        methods.flat_map(|method| [method.input_type(), method.output_type()]).collect();
    let path = |name: &str| name.replacen(".thalweg", "crate", 1).replace('.', "::") + ",\n";
    format!("call_messages! {{\n{}}}\n", names.into_iter().map(path).collect::<String>())
}

/// The source of `fields_of` in `scan.rs`: the paths to the repeated fields of each request of the public API.
fn repeated_fields(protos: &FileDescriptorSet) -> String {
    let public = || protos.file.iter().filter(|file| file.package() == "thalweg.v1");
    let mut messages = BTreeMap::new();
    let mut unnamed: Vec<_> =
        public().flat_map(|file| &file.message_type).map(|message| (PUBLIC.to_owned(), message)).collect();
    while let Some((scope, message)) = unnamed.pop() {
        let name = format!("{scope}{}", message.name());
        unnamed.extend(message.nested_type.iter().map(|nested| (format!("{name}."), nested)));
        messages.insert(name, message);
    }
    let methods = public().flat_map(|file| &file.service).flat_map(|service| &service.method);
    let requests: BTreeSet<&str> = methods.map(|method| method.input_type()).collect();
    let mut source = "fn fields_of(request: TypeId) -> &'static [Field] {\n".to_owned();
    for request in requests {
        if let (Some(name), Some(fields)) = (request.strip_prefix(PUBLIC), paths(&messages, request)) {
            let fields = format!("const FIELDS: &[Field] = &[{fields}]; return FIELDS;");
            source += &format!("    if request == TypeId::of::<v1::{name}>() {{ {fields} }}\n");
        }
    }
    source + "    &[]\n}\n"
}

/// The fields of a message that are repeated or contain repeated fields, as a list of `Field`. `None` if there are
/// none. Lists of numbers are left out, because they need at most eight times their encoded size.
fn paths(messages: &BTreeMap<String, &DescriptorProto>, message: &str) -> Option<String> {
    let mut found = Vec::new();
    for field in &messages.get(message)?.field {
        let (number, name, inside) = (field.number(), field.name(), paths(messages, field.type_name()));
        if field.label() == Label::Repeated
            && matches!(field.r#type(), Type::Message | Type::String | Type::Bytes)
        {
            let count = match field.type_name() {
                ".thalweg.v1.Record" => "records",
                ".thalweg.v1.Header" => "headers",
                _ => "counted",
            };
            found.push(format!("{count}({number}, {name:?}, &[{}])", inside.unwrap_or_default()));
        } else if let Some(inside) = inside {
            found.push(format!("inside({number}, &[{inside}])"));
        }
    }
    (!found.is_empty()).then(|| found.join(", "))
}
