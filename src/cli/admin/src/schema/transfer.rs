//! `thalweg schema export` and `import`: copy a whole registry, with its ids.

use super::content::{Content, Settings, Version};
use super::import_plan::{ImportPlan, REGISTRY};
use super::rest::Rest;
use super::{Output, file};
use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::json;
use std::collections::BTreeSet;
use std::path::Path;
use thalweg_cli_args::schemas::{self, TransferArgs};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::hints::schema_error;
use thalweg_cli_common::output::print_json;
use thalweg_cli_common::permissions;
use thalweg_client::{Admin, proto};
use thalweg_core::ErrorCode;
use thalweg_core::access::{Operation, Resource};

/// The most MiB of a file.
const FILE_MIB: u64 = 1024;
/// How many subjects' settings are read at the same time.
const AT_ONCE: usize = 64;
/// The mode in which new versions bring their own ids.
const IMPORT: &str = "IMPORT";

/// Prints the content of the registry.
pub(super) async fn print(admin: Admin) -> Result<(), CliError> {
    print_json(&json!(exported(admin).await?))
}

pub(super) async fn export(admin: Admin, args: &TransferArgs) -> Output {
    let other = Rest::of(args)?;
    let content = exported(admin).await?;
    if let Some(other) = other {
        return Registry::Other(other).write(&content).await;
    }
    let unwritable = |error| CliError::failed(format_args!("cannot write {}: {error}", args.place));
    std::fs::write(&args.place, format!("{:#}\n", json!(content))).map_err(unwritable)?;
    let count = content.versions.len();
    Ok((vec![format!("wrote {count} versions to {}", args.place)], json!({"versions": count})))
}

/// Reads this cluster's registry for an export.
async fn exported(admin: Admin) -> Result<Content, CliError> {
    if !permissions::may(&admin, Operation::Read, Resource::ALL_SUBJECTS).await? {
        eprintln!("warning: you may not read all subjects; the export has only those that you may read");
    }
    Registry::Own(admin).read().await?.if_complete()
}

pub(super) async fn import(admin: Admin, args: &TransferArgs) -> Output {
    let content = match Rest::of(args)? {
        Some(other) => other.read().await?.if_complete()?,
        None => Content::parse(&file::read(Path::new(&args.place), FILE_MIB)?).map_err(|error| {
            CliError::failed(format_args!("{} is not a file of `thalweg schema export`: {error}", args.place))
        })?,
    };
    Registry::Own(admin).write(&content).await
}

/// This cluster's registry, or another one.
enum Registry {
    Own(Admin),
    Other(Rest),
}

impl Registry {
    /// Adds what the registry lacks of `content`, and deletes what is deleted there.
    async fn write(&self, content: &Content) -> Output {
        let mut plan = ImportPlan::new(content, &self.read().await?);
        if let Registry::Own(admin) = self {
            plan.authorize(admin).await?;
        }
        self.write_locked(&plan).await?;
        for (subject, settings) in &plan.settings {
            self.configure(subject, settings).await?;
        }
        let all = content.versions.len();
        let added = plan.added.len();
        let deleted = plan.deleted.len();
        let unchanged = all - added;
        let line = format!(
            "copied {added} versions, and marked {deleted} as deleted; {unchanged} were there already"
        );
        Ok((vec![line], json!({"versions": all, "copied": added, "deleted": deleted})))
    }

    /// Writes the versions in the mode IMPORT. Puts each mode back afterwards, also after an error.
    async fn write_locked(&self, plan: &ImportPlan<'_>) -> Result<(), CliError> {
        let mut earlier_modes = Vec::new();
        let write = async {
            for subject in &plan.locked {
                earlier_modes.push((*subject, self.replace_mode(subject, Some(IMPORT)).await?));
            }
            self.write_versions(&plan.added, &plan.deleted).await
        };
        let mut result = write.await;
        for (subject, mode) in earlier_modes {
            let (name, argument) = match subject {
                REGISTRY => ("the registry".to_owned(), String::new()),
                _ => (format!("subject {subject:?}"), format!(" {subject:?}")),
            };
            let remedy = match self {
                Registry::Own(_) => {
                    format!("; end that with: thalweg schema configure{argument} --unset mode")
                }
                Registry::Other(_) => String::new(),
            };
            if mode.as_deref() == Some(IMPORT) {
                eprintln!("warning: {name} was in the mode import, and stays in it{remedy}");
            } else if let Err(error) = self.replace_mode(subject, mode.as_deref()).await {
                eprintln!("warning: {name} may still be in the mode import{remedy}");
                result = result.and(Err(error));
            }
        }
        result
    }

    async fn write_versions(&self, added: &[&Version], deleted: &[&Version]) -> Result<(), CliError> {
        let at = |one: &Version, error: CliError| {
            error.with_detail(format_args!(" (version {} of subject {:?})", one.version, one.subject))
        };
        for version in added {
            let result = match self {
                Registry::Own(admin) => {
                    admin.register_schema(&version.to_request()).await.map(drop).map_err(CliError::failed)
                }
                Registry::Other(other) => other.add(version).await,
            };
            result.map_err(|error| at(version, error))?;
        }
        for version in deleted {
            let (subject, number) = (version.subject.clone(), Some(version.version));
            let request = proto::DeleteSchemaVersionsRequest { subject, version: number, permanent: false };
            let result = match self {
                Registry::Own(admin) => {
                    admin.delete_schema_versions(&request).await.map(drop).map_err(CliError::failed)
                }
                Registry::Other(other) => other.delete(version).await,
            };
            result.map_err(|error| at(version, error))?;
        }
        Ok(())
    }

    async fn read(&self) -> Result<Content, CliError> {
        let admin = match self {
            Registry::Own(admin) => admin,
            Registry::Other(other) => return other.read().await,
        };
        let mut request = proto::ListSchemaVersionsRequest {
            include_deleted: true,
            with_schemas: true,
            ..Default::default()
        };
        let (mut content, mut has_more) = (Content::default(), true);
        while has_more {
            let page = admin.list_schema_versions(&request).await.map_err(schema_error)?;
            has_more = page.has_more;
            content.versions.extend(page.versions.into_iter().map(Version::from));
            if let Some(last) = content.versions.last() {
                (request.after_subject, request.after_version) = (last.subject.clone(), last.version);
            }
        }
        let subjects = BTreeSet::from_iter(
            content.versions.iter().map(|one| one.subject.clone()).chain([String::new()]),
        );
        let describe = |subject: String| async move {
            let request = proto::DescribeSubjectRequest { subject };
            let own = admin.describe_subject(&request).await.map_err(schema_error)?.own.unwrap_or_default();
            let level = own.compatibility().as_str_name().trim_start_matches("COMPATIBILITY_");
            let compatibility = (own.compatibility != 0).then(|| level.to_owned());
            Ok::<_, CliError>((request.subject, Settings { compatibility, normalize: own.normalize }))
        };
        content.settings = stream::iter(subjects).map(describe).buffered(AT_ONCE).try_collect().await?;
        content.settings.retain(|_, settings| *settings != Settings::default());
        add_referenced(admin, &mut content.versions).await?;
        Ok(content)
    }

    /// Sets or removes the own mode of a subject or of the registry, and returns the one before.
    async fn replace_mode(&self, subject: &str, mode: Option<&str>) -> Result<Option<String>, CliError> {
        let admin = match self {
            Registry::Own(admin) => admin,
            // Another registry is always locked as a whole.
            Registry::Other(other) => return other.replace_mode(mode.unwrap_or("READWRITE")).await.map(Some),
        };
        let mode = mode.map(schemas::mode).transpose().map_err(CliError::failed)?;
        let request = proto::ConfigureSubjectRequest {
            subject: subject.to_owned(),
            set: mode.map(|mode| proto::SubjectSettings { mode: mode.into(), ..Default::default() }),
            unset: vec!["mode".to_owned()],
            force: true,
            begin_empty: false,
        };
        let before = admin.configure_subject(&request).await.map_err(schema_error)?.before;
        let own = before.and_then(|before| before.own).filter(|own| own.mode != 0);
        Ok(own.map(|own| own.mode().as_str_name().trim_start_matches("SUBJECT_MODE_").to_owned()))
    }

    async fn configure(&self, subject: &str, settings: &Settings) -> Result<(), CliError> {
        let admin = match self {
            Registry::Own(admin) => admin,
            Registry::Other(other) => return other.configure(subject, settings).await,
        };
        let level = settings.compatibility.as_deref().map(schemas::compatibility).transpose();
        let level = level.map_err(|why| {
            CliError::failed(format_args!("the level of subject {subject:?} is not valid: {why}"))
        })?;
        let set = proto::SubjectSettings {
            compatibility: level.unwrap_or_default().into(),
            normalize: settings.normalize,
            mode: 0,
        };
        let request = proto::ConfigureSubjectRequest {
            subject: subject.to_owned(),
            set: Some(set),
            ..Default::default()
        };
        admin.configure_subject(&request).await.map(drop).map_err(schema_error)
    }
}

/// Adds the versions that the caller may read only because a readable schema references them. Lists leave them out.
async fn add_referenced(admin: &Admin, versions: &mut Vec<Version>) -> Result<(), CliError> {
    let owned = |(subject, number): (&str, i32)| (subject.to_owned(), number);
    let mut seen = BTreeSet::from_iter(versions.iter().map(Version::key).map(owned));
    let mut wanted = Vec::from_iter(versions.iter().flat_map(Version::used_keys).map(owned));
    while let Some((subject, number)) = wanted.pop() {
        if !seen.insert((subject.clone(), number)) {
            continue;
        }
        let request = proto::GetSchemaVersionRequest {
            subject,
            version: Some(number),
            include_deleted: true,
            ..Default::default()
        };
        let found = match admin.get_schema_version(&request).await {
            // An export reports the missing version, and an import may not need it.
            Err(error)
                if matches!(
                    error.code(),
                    Some(ErrorCode::PermissionDenied | ErrorCode::UnknownSubject | ErrorCode::UnknownSchema)
                ) =>
            {
                continue;
            }
            found => Version::from(found.map_err(schema_error)?.version.unwrap_or_default()),
        };
        wanted.extend(found.used_keys().map(owned));
        versions.push(found);
    }
    Ok(())
}
