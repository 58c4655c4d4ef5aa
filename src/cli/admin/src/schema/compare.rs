//! `thalweg schema compare`: the difference between two versions.

use super::Output;
use serde_json::{Value, json};
use similar::TextDiff;
use std::fmt::Write;
use std::time::Duration;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::hints::schema_error;
use thalweg_client::{Admin, proto};

/// After this time, the difference may be longer than it must be.
const SEARCH_TIME: Duration = Duration::from_secs(2);

pub(super) async fn run(admin: &Admin, subject: String, old: Option<i32>, new: Option<i32>) -> Output {
    let get = async |version: Option<i32>| {
        let (subject, include_deleted) = (subject.clone(), version.is_some());
        let request =
            proto::GetSchemaVersionRequest { subject, version, include_deleted, ..Default::default() };
        Ok::<_, CliError>(
            admin.get_schema_version(&request).await.map_err(schema_error)?.version.unwrap_or_default(),
        )
    };
    let new = get(new).await?;
    let old = match old {
        Some(number) => number,
        None => {
            let request = proto::ListSchemaVersionsRequest { subject: subject.clone(), ..Default::default() };
            let all = admin.list_schema_versions(&request).await.map_err(schema_error)?.versions;
            let before = all.iter().map(|one| one.version).rfind(|number| *number < new.version);
            before.ok_or_else(|| {
                CliError::failed(format_args!("subject {subject} has no version before {}", new.version))
            })?
        }
    };
    let old = get(Some(old)).await?;
    let (texts, names) =
        ([&old, &new].map(readable), [&old, &new].map(|one| format!("{subject} version {}", one.version)));
    let lines = TextDiff::configure().timeout(SEARCH_TIME).diff_lines(&texts[0], &texts[1]);
    let difference = lines.unified_diff().header(&names[0], &names[1]).to_string();
    let lines = match difference.is_empty() {
        true => vec![format!(
            "the versions {} and {} of subject {subject} are the same",
            old.version, new.version
        )],
        false => difference.lines().map(str::to_owned).collect(),
    };
    Ok((lines, json!({"subject": subject, "old": old.version, "new": new.version, "difference": difference})))
}

/// A version's schema with one thing in each line, and all else that belongs to it.
fn readable(version: &proto::SchemaVersion) -> String {
    let proto::Schema { text, references, metadata, rule_set, .. } =
        version.schema.clone().unwrap_or_default();
    let mut text = serde_json::from_str::<Value>(&text)
        .map_or_else(|_| text.replace("\r\n", "\n"), |json| format!("{json:#}"));
    text.truncate(text.trim_end().len());
    for proto::SchemaReference { name, subject, version } in references {
        let _ = write!(text, "\n// reference {name}={subject}:{version}");
    }
    for (name, json) in
        [("metadata", metadata), ("rule set", rule_set)].iter().filter(|(_, json)| !json.is_empty())
    {
        let _ = write!(text, "\n// {name}: {json}");
    }
    text + "\n"
}
