//! `thalweg schema import`: checks a whole source with dry runs, reserves its ids, and then copies it.

use super::batches::{self, Batch};
use super::content::{Content, settings_name};
use super::rest::Rest;
use super::selection::{Findings, Selection};
use super::{Counts, own};
use crate::schema::{Output, file, report_warnings};
use std::path::Path;
use thalweg_cli_args::schemas::{ImportArgs, TransferArgs};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::Global;
use thalweg_cli_common::hints::schema_error;
use thalweg_client::{Admin, proto};
use thalweg_types::access::MAX_FREELY_IMPORTED_ID;

/// The most MiB of a file.
const FILE_MIB: u64 = 1024;
const PROBLEMS_HINT: &str = "resolve these problems, or leave their subjects out with --exclude-subject";

pub(in crate::schema) async fn import(global: &Global, admin: &Admin, args: &ImportArgs) -> Output {
    let content = read(global, &args.source).await?;
    let mut selection = Selection::new(&content, &args.filter);
    if !selection.left_out.is_empty() {
        selection.check_left_out_ids(&own::versions(admin).await?);
    }
    let Selection { versions, settings, mut findings, .. } = selection;
    let target = Target { admin, highest_id: content.highest_id() };
    let plan = target.check(batches::split(&versions, &settings), &mut findings).await?;
    let (mut lines, mut value) = plan.counts.output(args.dry_run);
    report_warnings(&findings.warnings, &mut value);
    // Records have these ids even if their schemas must wait. But a faulty source must not use up all ids.
    let reserves =
        !args.dry_run && (findings.problems.is_empty() || target.highest_id <= MAX_FREELY_IMPORTED_ID);
    if reserves {
        target.reserve_ids().await?;
    }
    let ids = format!(
        "the ids up to {} are {}",
        target.highest_id,
        if reserves { "reserved" } else { "not reserved yet" }
    );
    if !findings.problems.is_empty() {
        return Err(
            refusal(&format!("nothing was imported, and {ids}"), &findings.problems).with_hint(PROBLEMS_HINT)
        );
    }
    if !args.dry_run {
        let hint = format!("the import is incomplete, but {ids}; run it again");
        target.copy(&plan.batches).await.map_err(|error| error.with_hint(hint))?;
    }
    lines.push(match content.max_id {
        Some(_) => ids,
        None => format!("{ids}; the source does not tell whether it has used higher ones"),
    });
    Ok((lines, value))
}

async fn read(global: &Global, args: &TransferArgs) -> Result<Content, CliError> {
    if let Some(other) = Rest::of(global, args)? {
        return other.read().await;
    }
    Content::parse(&file::read(Path::new(&args.place), FILE_MIB)?).map_err(|error| {
        CliError::failed(format_args!("{} is not a file of `thalweg schema export`: {error}", args.place))
            .with_hint("saved responses of GET /schemas or GET /subjects/SUBJECT/versions/VERSION work too")
    })
}

/// The result of the dry runs.
#[derive(Default)]
struct ImportPlan<'a> {
    /// The batches that change something.
    batches: Vec<Batch<'a>>,
    counts: Counts,
}

/// This cluster's registry.
struct Target<'a> {
    admin: &'a Admin,
    /// The highest id of the source.
    highest_id: i32,
}

impl Target<'_> {
    /// Makes a dry run of each batch.
    async fn check<'b>(
        &self,
        batches: Vec<Batch<'b>>,
        findings: &mut Findings,
    ) -> Result<ImportPlan<'b>, CliError> {
        let mut plan = ImportPlan::default();
        let mut added_bytes = 0;
        let mut free_bytes = 0;
        for batch in batches {
            let mut response = self.send(&batch, true).await?;
            // An earlier batch has reported the versions that this one repeats.
            response.versions.drain(..batch.repeated.len().min(response.versions.len()));
            add_findings(findings, &batch, &response);
            plan.counts.all += response.versions.len();
            plan.counts.copied += response.versions.iter().filter(|result| result.is_copied).count();
            plan.counts.deleted += response.versions.iter().filter(|result| result.is_deleted).count();
            added_bytes += results(&response).map(|result| result.added_bytes).sum::<u64>();
            free_bytes = response.free_bytes;
            if results(&response).any(|result| result.is_copied || result.is_deleted) {
                plan.batches.push(batch);
            }
        }
        if added_bytes > free_bytes {
            let problem =
                format!("the import needs {added_bytes} bytes, and the registry has room for {free_bytes}");
            findings.problems.push(problem);
        }
        Ok(plan)
    }

    /// Each request reserves the ids, so an empty one does only that.
    async fn reserve_ids(&self) -> Result<(), CliError> {
        self.send(&Batch::default(), false).await.map(drop)
    }

    async fn copy(&self, batches: &[Batch<'_>]) -> Result<(), CliError> {
        for batch in batches {
            let response = self.send(batch, false).await?;
            let failed = results(&response).filter(|result| !result.problem.is_empty());
            let problems = Vec::from_iter(failed.map(|result| result.problem.clone()));
            if !problems.is_empty() {
                return Err(refusal("the registry has changed since the check", &problems));
            }
        }
        Ok(())
    }

    async fn send(&self, batch: &Batch<'_>, dry_run: bool) -> Result<proto::ImportSchemasResponse, CliError> {
        self.admin.import_schemas(&batch.to_request(self.highest_id, dry_run)).await.map_err(schema_error)
    }
}

fn results(response: &proto::ImportSchemasResponse) -> impl Iterator<Item = &proto::ImportResult> {
    response.versions.iter().chain(&response.settings)
}

/// Adds the messages about a batch's own entries, each with the name of its entry.
fn add_findings(findings: &mut Findings, batch: &Batch<'_>, response: &proto::ImportSchemasResponse) {
    let versions = batch.versions.iter().map(ToString::to_string);
    let names = versions.chain(batch.settings.iter().map(|one| settings_name(&one.subject)));
    for (name, result) in names.zip(results(response)) {
        findings.warnings.extend(result.warnings.iter().map(|warning| format!("{name}: {warning}")));
        if !result.problem.is_empty() {
            findings.problems.push(format!("{name}: {}", result.problem));
        }
    }
}

/// An error with one line for each problem.
fn refusal(heading: &str, problems: &[String]) -> CliError {
    let lines = Vec::from_iter(problems.iter().map(|problem| problem.replace(char::is_control, " ")));
    CliError::failed(format_args!("{heading}:\n  {}", lines.join("\n  ")))
}
