//! Arguments of the `schema` command.

use clap::builder::FalseyValueParser;
use clap::{Args, Subcommand, ValueEnum};
use std::path::PathBuf;
use thalweg_proto::v1::{Compatibility, SchemaReference, SubjectMode};

#[derive(Debug, Args)]
pub struct SchemaArgs {
    #[command(subcommand)]
    pub command: SchemaCommand,
}

#[derive(Debug, Subcommand)]
pub enum SchemaCommand {
    /// Add a schema to a subject as its next version, if it is compatible
    #[command(after_help = "Examples:
  thalweg schema register orders-value order.avsc
  thalweg schema register orders-value shop/order.proto --include protos
  thalweg schema register orders-value order.proto --reference money.proto=money.proto:1

The subjects of a topic are TOPIC-key and TOPIC-value. The files that a schema uses are registered first, each in a
subject with its name: the path of an import, Avro's full name, or the path in a $ref.")]
    Register {
        #[command(flatten)]
        schema: SchemaFile,
        /// Store the normal form, in which keys, imports, options and Protobuf's fields are sorted
        #[arg(long, env = "THALWEG_SCHEMA_NORMALIZE", value_parser = FalseyValueParser::new())]
        normalize: bool,
    },
    /// Check that a schema is compatible with a subject. The exit status is 1 if it is not, or if the subject does not exist
    Check {
        #[command(flatten)]
        schema: SchemaFile,
        /// Also succeed if the subject does not exist yet
        #[arg(long = "new", env = "THALWEG_SCHEMA_NEW", value_parser = FalseyValueParser::new())]
        may_be_new: bool,
    },
    /// List the subjects with their latest versions, or all versions of one subject
    #[command(visible_alias = "ls")]
    List {
        /// List the versions of this subject
        #[arg(value_name = "SUBJECT")]
        subject: Option<String>,
        /// Also list what is soft-deleted
        #[arg(long, env = "THALWEG_SCHEMA_DELETED", value_parser = FalseyValueParser::new())]
        deleted: bool,
    },
    /// Print a schema
    Show {
        /// Name of the subject
        #[arg(value_name = "SUBJECT", required_unless_present = "id")]
        subject: Option<String>,
        /// Number of the version. Default: the latest one
        #[arg(value_name = "VERSION", value_parser = clap::value_parser!(i32).range(1..))]
        number: Option<i32>,
        /// Print the schema with this id
        #[arg(long, env = "THALWEG_SCHEMA_ID", value_name = "ID", conflicts_with = "subject")]
        id: Option<i32>,
    },
    /// Print the difference between two versions of a subject
    #[command(visible_alias = "diff")]
    Compare {
        /// Name of the subject
        #[arg(value_name = "SUBJECT")]
        subject: String,
        /// Number of the old version. Default: the one before the new one
        #[arg(value_name = "OLD", value_parser = clap::value_parser!(i32).range(1..))]
        old: Option<i32>,
        /// Number of the new version. Default: the latest one
        #[arg(value_name = "NEW", value_parser = clap::value_parser!(i32).range(1..))]
        new: Option<i32>,
    },
    /// Copy all versions and levels of compatibility to a file, or to another registry
    Export(TransferArgs),
    /// Copy all versions and levels of compatibility from a file, or from another registry. They keep their ids
    #[command(after_help = "Examples:
  thalweg schema import http://registry:8081
  thalweg schema import schemas.json --subject 'shop-*' --dry-run

The command checks everything first, and copies nothing if it finds a problem. It reserves all ids of the source,
also those of subjects that are left out. It can run again, and then copies what is new.")]
    Import(ImportArgs),
    /// Delete one or all versions of a subject. Their ids still work, until they are deleted permanently
    Delete {
        /// Name of the subject
        #[arg(value_name = "SUBJECT")]
        subject: String,
        /// Number of the version. Default: all
        #[arg(value_name = "VERSION", value_parser = clap::value_parser!(i32).range(1..))]
        number: Option<i32>,
        /// Remove versions that are deleted already. Records with their schemas can then no longer be read
        #[arg(long, env = "THALWEG_SCHEMA_PERMANENT", value_parser = FalseyValueParser::new())]
        permanent: bool,
    },
    /// Show or change the settings of a subject, or of the whole registry
    #[command(after_help = "Examples:
  thalweg schema configure orders-value --compatibility full-transitive
  thalweg schema configure orders-value --unset compatibility
  thalweg schema configure --mode readonly")]
    Configure(ConfigureArgs),
    /// Show how full the registry is, and which subjects take the most room
    Usage,
}

#[derive(Debug, Args)]
pub struct SchemaFile {
    /// Name of the subject
    #[arg(value_name = "SUBJECT")]
    pub subject: String,
    /// File with the schema or with a saved response of a registry, or - for standard input
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Language of the schema. Default: avro for FILE.avsc, protobuf for FILE.proto, json for FILE.json
    #[arg(long, env = "THALWEG_SCHEMA_FORMAT", value_name = "FORMAT", ignore_case = true)]
    pub format: Option<FormatArg>,
    /// A registered schema that this one uses. NAME is Avro's full name, the path of an import, or the address in a
    /// $ref. Without a version, the latest one is used. Can be repeated
    #[arg(long = "reference", env = "THALWEG_SCHEMA_REFERENCE", value_name = "NAME=SUBJECT[:VERSION]", value_parser = reference)]
    pub references: Vec<SchemaReference>,
    /// Folder with files that the schema uses. Can be repeated. The folder of FILE is searched too, and for Protobuf
    /// the folders above it
    #[arg(short = 'I', long = "include", env = "THALWEG_SCHEMA_INCLUDE", value_name = "FOLDER")]
    pub includes: Vec<PathBuf>,
}

#[derive(Debug, Args)]
pub struct TransferArgs {
    /// A file, - for standard input or output, or the URL of a registry with Confluent's API
    #[arg(value_name = "FILE|URL", default_value = "-")]
    pub place: String,
    /// File with USER:PASSWORD or with a token for the other registry
    #[arg(long, env = "THALWEG_REGISTRY_CREDENTIAL_FILE", value_name = "FILE")]
    pub registry_credential_file: Option<PathBuf>,
    /// File with the CA of the other registry. Default: the CAs that this machine trusts
    #[arg(long, env = "THALWEG_REGISTRY_CA_FILE", value_name = "FILE")]
    pub registry_ca_file: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct ImportArgs {
    #[command(flatten)]
    pub source: TransferArgs,
    #[command(flatten)]
    pub filter: SubjectFilter,
    /// Only check the import, and change nothing
    #[arg(long, env = "THALWEG_DRY_RUN", value_parser = FalseyValueParser::new())]
    pub dry_run: bool,
}

#[derive(Debug, Args)]
pub struct SubjectFilter {
    /// Copy only this subject, and the versions that it references. PREFIX* names several. Can be repeated
    #[arg(long = "subject", env = "THALWEG_SCHEMA_IMPORT_SUBJECT", value_name = "SUBJECT")]
    pub subjects: Vec<String>,
    /// Leave this subject out. PREFIX* names several. Can be repeated
    #[arg(long = "exclude-subject", env = "THALWEG_SCHEMA_EXCLUDE_SUBJECT", value_name = "SUBJECT")]
    pub excluded: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum FormatArg {
    Avro,
    Protobuf,
    Json,
}

#[derive(Debug, Args)]
pub struct ConfigureArgs {
    /// Name of the subject. Default: the whole registry
    #[arg(value_name = "SUBJECT")]
    pub subject: Option<String>,
    /// What a new version must be compatible with: none, backward, forward or full, the last three also with -transitive
    #[arg(long, env = "THALWEG_SCHEMA_COMPATIBILITY", value_name = "LEVEL", value_parser = compatibility)]
    pub compatibility: Option<Compatibility>,
    /// Whether all schemas are stored in their normal form
    #[arg(long, env = "THALWEG_SCHEMA_ALWAYS_NORMALIZE", value_name = "BOOL")]
    pub always_normalize: Option<bool>,
    /// Which changes are allowed: readwrite, readonly, readonly-override or import
    #[arg(long, env = "THALWEG_SCHEMA_MODE", value_name = "MODE", value_parser = mode)]
    pub mode: Option<SubjectMode>,
    /// Remove a setting. Can be repeated
    #[arg(long, env = "THALWEG_SCHEMA_UNSET", value_name = "SETTING", value_parser = ["compatibility", "normalize", "mode"])]
    pub unset: Vec<String>,
    /// Allow the mode import although there are versions
    #[arg(long, env = "THALWEG_SCHEMA_FORCE", value_parser = FalseyValueParser::new())]
    pub force: bool,
    /// After a loss of the controllers or of the registry: stop waiting for an earlier registry, or for a saved copy that cannot be read
    #[arg(long, env = "THALWEG_SCHEMA_BEGIN_EMPTY", value_parser = FalseyValueParser::new(), conflicts_with = "subject")]
    pub begin_empty: bool,
}

fn reference(text: &str) -> Result<SchemaReference, &'static str> {
    let (name, target) = text.split_once('=').ok_or("expected NAME=SUBJECT or NAME=SUBJECT:VERSION")?;
    let numbered =
        target.rsplit_once(':').and_then(|(subject, version)| Some((subject, version.parse().ok()?)));
    let (subject, version) = numbered.unwrap_or((target, -1));
    Ok(SchemaReference { name: name.to_owned(), subject: subject.to_owned(), version })
}

/// The name that a value has in the protos.
fn proto_name(prefix: &str, text: &str) -> String {
    format!("{prefix}{}", text.to_ascii_uppercase().replace('-', "_"))
}

pub fn compatibility(text: &str) -> Result<Compatibility, &'static str> {
    let level = Compatibility::from_str_name(&proto_name("COMPATIBILITY_", text))
        .filter(|level| *level != Compatibility::Unspecified);
    level.ok_or("expected none, backward, forward or full, the last three also with -transitive")
}

pub fn mode(text: &str) -> Result<SubjectMode, &'static str> {
    let mode = SubjectMode::from_str_name(&proto_name("SUBJECT_MODE_", text))
        .filter(|mode| *mode != SubjectMode::Unspecified);
    mode.ok_or("expected readwrite, readonly, readonly-override or import")
}
