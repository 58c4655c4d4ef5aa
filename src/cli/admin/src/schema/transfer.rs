//! `thalweg schema export` and `import`: copy a whole registry, with its ids.

use super::content::{Content, Settings, Version};
use super::rest::Rest;
use super::{Output, file};
use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::json;
use std::collections::{BTreeSet, HashMap};
use std::path::Path;
use thalweg_cli_args::schemas::{self, TransferArgs};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::hints::schema_error;
use thalweg_cli_common::output::print_json;
use thalweg_client::{Admin, proto};

/// The most MiB of a file.
const FILE_MIB: u64 = 1024;
/// How many subjects' settings are read at the same time.
const AT_ONCE: usize = 64;

/// Prints the content of the registry.
pub(super) async fn print(admin: Admin) -> Result<(), CliError> {
    print_json(&json!(Registry::Own(admin).read().await?.if_complete()?))
}

pub(super) async fn export(admin: Admin, args: &TransferArgs) -> Output {
    let (other, content) = (Rest::of(args)?, Registry::Own(admin).read().await?.if_complete()?);
    if let Some(other) = other {
        return Registry::Other(other).write(&content).await;
    }
    let unwritable = |error| CliError::failed(format_args!("cannot write {}: {error}", args.place));
    std::fs::write(&args.place, format!("{:#}\n", json!(content))).map_err(unwritable)?;
    let count = content.versions.len();
    Ok((vec![format!("wrote {count} versions to {}", args.place)], json!({"versions": count})))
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
        let present = self.read().await?;
        let by_key: HashMap<_, _> = present.versions.iter().map(|one| (one.key(), one)).collect();
        let is_deleted_here = |version: &Version| {
            by_key.get(&version.key()).filter(|own| own.is_same(version)).map(|own| own.deleted)
        };
        let all = content.in_order();
        let added = Vec::from_iter(
            all.iter()
                .filter(|one| is_deleted_here(one).is_none_or(|is_deleted| is_deleted && !one.deleted))
                .copied(),
        );
        // A version is deleted before those that it uses.
        let deleted = Vec::from_iter(
            all.iter().rev().filter(|one| one.deleted && is_deleted_here(one) != Some(true)).copied(),
        );
        if !added.is_empty() || !deleted.is_empty() {
            // In this mode, no new schema takes an id that is still to come.
            let before = self.replace_mode("IMPORT").await?;
            let written = self.write_versions(&added, &deleted).await;
            let restored = self.replace_mode(&before).await;
            written.and(restored)?;
            if before == "IMPORT" {
                eprintln!("warning: the registry was in the mode import, and stays in it");
            }
        }
        for (subject, settings) in
            content.settings.iter().filter(|(subject, one)| present.settings.get(*subject) != Some(one))
        {
            self.configure(subject, settings).await?;
        }
        let (added, deleted, unchanged) = (added.len(), deleted.len(), all.len() - added.len());
        let line = format!(
            "copied {added} versions, and marked {deleted} as deleted; {unchanged} were there already"
        );
        Ok((vec![line], json!({"versions": all.len(), "copied": added, "deleted": deleted})))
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
        Ok(content)
    }

    /// Sets the mode of the registry, and returns the one before.
    async fn replace_mode(&self, mode: &str) -> Result<String, CliError> {
        let admin = match self {
            Registry::Own(admin) => admin,
            Registry::Other(other) => return other.replace_mode(mode).await,
        };
        let set = proto::SubjectSettings {
            mode: schemas::mode(mode).map_err(CliError::failed)?.into(),
            ..Default::default()
        };
        let request = proto::ConfigureSubjectRequest { set: Some(set), force: true, ..Default::default() };
        let before =
            admin.configure_subject(&request).await.map_err(schema_error)?.before.unwrap_or_default();
        Ok(before
            .effective
            .unwrap_or_default()
            .mode()
            .as_str_name()
            .trim_start_matches("SUBJECT_MODE_")
            .to_owned())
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
