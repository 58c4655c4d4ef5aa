//! `thalweg mirror`.

mod print;

use crate::password::{Ask, password_of};
use serde_json::json;
use std::io::Read;
use std::path::Path;
use std::time::{Duration, Instant};
use thalweg_cli_args::mirrors::{
    AbandonArgs, AlterArgs, CreateArgs, MirrorArgs, MirrorCommand, PromoteArgs, SettingsArgs, SourceArgs,
};
use thalweg_cli_common::connect::{connect, refused};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_line};
use thalweg_client::{Admin, ClientConfig, ClientError, check_credentials_to, proto};
use thalweg_types::{ErrorCode, TopicId};

/// More of a TLS file is not read. The broker refuses a file of this size.
const MAX_FILE_BYTES: u64 = (256 << 10) + 1;
/// The pause between two calls of a promotion that waits.
const PROMOTE_PAUSE: Duration = Duration::from_millis(200);
/// How to undo the fence of a promotion that is not complete.
const GIVE_UP: &str = "If the source is a Thalweg cluster, it may be read-only already; to give up, run there for \
                       each topic: thalweg topic alter TOPIC --delete-config mirror.replaced.by";

/// Runs a subcommand.
pub async fn run(global: &Global, args: MirrorArgs) -> Result<(), CliError> {
    let admin = &connect(global).await?.admin();
    match args.command {
        MirrorCommand::Create(args) => create(global, admin, args, false).await,
        MirrorCommand::Failback(args) => create(global, admin, args, true).await,
        MirrorCommand::List => print::list(global, &admin.describe_mirrors(None).await.map_err(call_error)?),
        MirrorCommand::Describe(args) => print::description(global, &describe(admin, &args.name).await?),
        MirrorCommand::Alter(args) => alter(global, admin, args).await,
        MirrorCommand::Pause(args) => set_paused(global, admin, args.name, true).await,
        MirrorCommand::Resume(args) => set_paused(global, admin, args.name, false).await,
        MirrorCommand::Promote(args) => promote(global, admin, args).await,
        MirrorCommand::Recopy(args) => {
            let response = admin.recopy_mirror_topic(&args.name, &args.topic).await.map_err(call_error)?;
            let id = TopicId(response.topic_id[..].try_into().unwrap_or_default());
            match global.output {
                OutputFormat::Json => print_json(
                    &json!({"mirror": args.name, "topic": args.topic, "set_aside": id.to_string()}),
                ),
                OutputFormat::Text => {
                    print_line(&format!("topic {} is set aside as {id}, and is copied again", args.topic))
                }
            }
        }
        MirrorCommand::Delete(args) => {
            admin.delete_mirror(&args.name, args.force).await.map_err(call_error)?;
            print_done(global, &args.name, "deleted")
        }
        MirrorCommand::Abandon(args) => abandon(global, admin, args).await,
    }
}

async fn describe(admin: &Admin, name: &str) -> Result<proto::MirrorDescription, CliError> {
    if name.is_empty() {
        return Err(CliError::usage("name the mirror"));
    }
    Ok(admin.describe_mirrors(Some(name)).await.map_err(call_error)?.pop().unwrap_or_default())
}

async fn create(global: &Global, admin: &Admin, args: CreateArgs, failback: bool) -> Result<(), CliError> {
    let request = proto::CreateMirrorRequest {
        name: args.name,
        source: source(global, args.source).await?,
        settings: Some(settings(args.settings, proto::MirrorSettings::default())),
        failback,
    };
    if args.or_alter {
        let all = admin.describe_mirrors(None).await.map_err(call_error)?;
        if let Some(present) = all.iter().find(|mirror| mirror.name == request.name) {
            // Its source may be switched off.
            if present.state() == proto::MirrorState::Promoted {
                return print_done(global, &request.name, "promoted");
            }
            let proto::CreateMirrorRequest { name, source, settings, .. } = request;
            let request = proto::AlterMirrorRequest { name, source, settings, ..Default::default() };
            admin.alter_mirror(&request).await.map_err(call_error)?;
            return print_done(global, &request.name, "up to date");
        }
    }
    let proto::CreateMirrorResponse { source_cluster_id, topic_count } =
        admin.create_mirror(&request).await.map_err(call_error)?;
    if topic_count == 0 {
        eprintln!("warning: the source has no matching topic that the mirror's user may see");
    }
    let name = &request.name;
    match global.output {
        OutputFormat::Json => print_json(
            &json!({"mirror": name, "source_cluster_id": source_cluster_id, "topics": topic_count}),
        ),
        OutputFormat::Text => print_line(&format!(
            "mirror {name} copies cluster {source_cluster_id}, which has {}; see: thalweg mirror describe {name}",
            print::counted(topic_count as usize, "matching topic")
        )),
    }
}

async fn alter(global: &Global, admin: &Admin, args: AlterArgs) -> Result<(), CliError> {
    let before = describe(admin, &args.name).await?.settings.unwrap_or_default();
    let request = proto::AlterMirrorRequest {
        source: source(global, args.source).await?,
        settings: Some(settings(args.settings, before.clone())).filter(|after| *after != before),
        paused: None,
        clear_warnings: args.clear_warnings,
        name: args.name,
    };
    admin.alter_mirror(&request).await.map_err(call_error)?;
    let has_change = request.source.is_some() || request.settings.is_some() || request.clear_warnings;
    print_done(global, &request.name, if has_change { "changed" } else { "unchanged" })
}

async fn set_paused(global: &Global, admin: &Admin, name: String, is_paused: bool) -> Result<(), CliError> {
    let request = proto::AlterMirrorRequest { name, paused: Some(is_paused), ..Default::default() };
    admin.alter_mirror(&request).await.map_err(call_error)?;
    print_done(global, &request.name, if is_paused { "paused" } else { "resumed" })
}

async fn abandon(global: &Global, admin: &Admin, args: AbandonArgs) -> Result<(), CliError> {
    use proto::MirrorState::{Mirroring, Promoted, Promoting};
    let before = describe(admin, &args.name).await?;
    let is_doubtful = |topic: &proto::MirrorTopic| match topic.state() {
        Mirroring => topic.lag.is_none() || !topic.problem.is_empty() || !before.problems.is_empty(),
        state => state != Promoted,
    };
    if !args.force
        && let Some(topic) = before.topics.iter().find(|topic| is_doubtful(topic))
    {
        let message = format!("the mirror does not confirm that its source still has topic {}", topic.name);
        return Err(CliError::failed(&message).with_hint("check the source, and pass --force"));
    }
    // A running mirror would create the topics again.
    let pause = proto::AlterMirrorRequest { name: args.name, paused: Some(true), ..Default::default() };
    admin.alter_mirror(&pause).await.map_err(call_error)?;
    let mut copies = describe(admin, &pause.name).await?.topics;
    copies.retain(|topic| topic.state() != Promoted);
    if let Some(topic) = copies.iter().find(|topic| topic.state() == Promoting) {
        let message = format!("topic {} is being promoted, and the mirror is paused now", topic.name);
        return Err(CliError::failed(&message).with_hint("resume the mirror, and finish the promotion"));
    }
    for topic in &copies {
        admin.delete_topic(&topic.name).await.map_err(call_error)?;
    }
    admin.delete_mirror(&pause.name, false).await.map_err(call_error)?;
    let deleted = Vec::from_iter(copies.into_iter().map(|topic| topic.name));
    match global.output {
        OutputFormat::Json => print_json(&json!({"mirror": pause.name, "deleted_topics": deleted})),
        OutputFormat::Text if deleted.is_empty() => print_done(global, &pause.name, "deleted"),
        OutputFormat::Text => print_line(&format!(
            "mirror {} is deleted, with these topics, which `thalweg topic undelete` brings back for a while: {}",
            pause.name,
            deleted.join(", ")
        )),
    }
}

async fn promote(global: &Global, admin: &Admin, args: PromoteArgs) -> Result<(), CliError> {
    let PromoteArgs { name, topics, force, dry_run, wait } = args;
    let request = proto::PromoteMirrorRequest { name, topics, force, dry_run };
    let begun = Instant::now();
    let promotion_error = |error: ClientError| match error.api_error() {
        Some(refusal) if refusal.code == ErrorCode::PolicyViolation && !force && !dry_run => {
            CliError::failed(&refusal.message).with_hint(format!(
                "remove the cause, or leave it out with `thalweg mirror alter`. {GIVE_UP}"
            ))
        }
        _ => call_error(error),
    };
    let mut response = admin.promote_mirror(&request).await.map_err(promotion_error)?;
    // After a part of a forced failover, the brokers no longer know the lag and the problems of its topics.
    let first = response.topics.clone();
    let first_notes = response.notes.clone();
    let mut shown = String::new();
    while !response.waiting_for.is_empty() && !dry_run && begun.elapsed() < wait {
        if shown != response.waiting_for {
            eprintln!("waiting: {}", response.waiting_for);
            shown.clone_from(&response.waiting_for);
        }
        tokio::time::sleep(PROMOTE_PAUSE).await;
        response = admin.promote_mirror(&request).await.map_err(promotion_error)?;
    }
    if force {
        response.notes = first_notes;
        for topic in &mut response.topics {
            let before = first.binary_search_by_key(&&topic.name, |one| &one.name).ok().map(|at| &first[at]);
            topic.lag = topic.lag.or(before.and_then(|before| before.lag));
            topic.lag_ms = topic.lag_ms.or(before.and_then(|before| before.lag_ms));
        }
    }
    print::promotion(global, &request, &response)?;
    if response.waiting_for.is_empty() {
        return Ok(());
    }
    let hint = match (force, dry_run) {
        (true, _) => "repeat the command".to_owned(),
        (false, true) => "if the source is lost, use --force".to_owned(),
        (false, false) => format!("repeat the command, or use --force if the source is lost. {GIVE_UP}"),
    };
    Err(CliError::failed(format_args!("the promotion is not complete: {}", response.waiting_for))
        .with_hint(hint))
}

/// The source with the contents of its files. A broker never reads a file for a mirror.
async fn source(global: &Global, args: SourceArgs) -> Result<Option<proto::MirrorSource>, CliError> {
    if args.from.is_empty() {
        return Ok(None);
    }
    let mut source = proto::MirrorSource {
        bootstrap: args.from,
        tls: args.source_tls,
        ca: content(args.source_ca_file.as_deref())?.into(),
        certificate: content(args.source_cert_file.as_deref())?.into(),
        key: content(args.source_key_file.as_deref())?.into(),
        ..Default::default()
    };
    if let Some(user) = args.source_user {
        let file = args.source_password_file.as_deref();
        source.password = password_of(file, "--source-password-file", Ask::Known(&user)).await?;
        source.sasl_mechanism = args.source_mechanism.unwrap_or_else(|| "SCRAM-SHA-512".to_owned());
        source.user = user;
        check_plaintext_password(global, &source)?;
    }
    Ok(Some(source))
}

/// Refuses a source to which the brokers would send the password itself without TLS. SCRAM does not send it.
fn check_plaintext_password(global: &Global, source: &proto::MirrorSource) -> Result<(), CliError> {
    let has_tls = source.tls || !source.ca.is_empty() || !source.certificate.is_empty();
    if has_tls || !source.sasl_mechanism.eq_ignore_ascii_case("PLAIN") {
        return Ok(());
    }
    let config = ClientConfig::new(source.bootstrap.clone())
        .allow_plaintext_credentials(global.allow_plaintext_credentials);
    match source.bootstrap.iter().find(|address| check_credentials_to(&config, address).is_err()) {
        Some(address) => {
            Err(CliError::usage(format_args!("refusing to send a password to {address} without TLS"))
                .with_hint("add --source-tls, or --allow-plaintext-credentials if you trust the network"))
        }
        None => Ok(()),
    }
}

fn content(file: Option<&Path>) -> Result<Vec<u8>, CliError> {
    let mut bytes = Vec::new();
    let Some(path) = file else { return Ok(bytes) };
    match std::fs::File::open(path).and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut bytes)) {
        // No bytes would mean that the file was not named, and could switch TLS off.
        Ok(0) => Err(CliError::usage(format_args!("{} is empty", path.display()))),
        Ok(_) => Ok(bytes),
        Err(error) => Err(CliError::usage(format_args!("cannot read {}: {error}", path.display()))),
    }
}

/// The settings after the flags are applied. A list is replaced as a whole, and an empty text empties it.
fn settings(args: SettingsArgs, before: proto::MirrorSettings) -> proto::MirrorSettings {
    let list = |given: Vec<String>, before| {
        if given.is_empty() { before } else { given.into_iter().filter(|one| !one.is_empty()).collect() }
    };
    // One more exclusion must not end the earlier ones.
    let mut excluded_topics = before.excluded_topics;
    for pattern in args.exclude {
        if pattern.is_empty() {
            excluded_topics.clear();
        } else if !excluded_topics.contains(&pattern) {
            excluded_topics.push(pattern);
        }
    }
    proto::MirrorSettings {
        topics: list(args.topics, before.topics),
        excluded_topics,
        groups: list(args.groups, before.groups),
        without_schemas: args.schemas.map_or(before.without_schemas, |is_copied| !is_copied),
        schemas_topic: args.schemas_topic.unwrap_or(before.schemas_topic),
        with_access_rules: args.acls.unwrap_or(before.with_access_rules),
        max_bytes_per_second: args.throttle.map_or(before.max_bytes_per_second, |rate| rate as u64),
        replication_factor: args.replication_factor.unwrap_or(before.replication_factor),
        configs: if args.configs.is_empty() { before.configs } else { args.configs.into_iter().collect() },
    }
}

fn print_done(global: &Global, name: &str, result: &str) -> Result<(), CliError> {
    match global.output {
        OutputFormat::Json => print_json(&json!({"mirror": name, "result": result})),
        OutputFormat::Text => print_line(&format!("mirror {name} is {result}")),
    }
}

fn call_error(error: ClientError) -> CliError {
    match error.api_error() {
        Some(error)
            if error.field.as_deref() == Some("source.bootstrap")
                && error.code == ErrorCode::PolicyViolation =>
        {
            CliError::failed(&error.message).with_hint(
                "the brokers connect to the source, so they must reach all addresses that it advertises",
            )
        }
        _ => refused(error, None),
    }
}
