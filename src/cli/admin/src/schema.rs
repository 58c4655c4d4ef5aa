//! `thalweg schema`: manage the schema registry.

mod compare;
mod file;
mod imports;
mod register;
mod saved;
mod transfer;
mod usage;

use serde_json::{Value, json};
use thalweg_cli_args::schemas::{ConfigureArgs, SchemaArgs, SchemaCommand, SchemaFile};
use thalweg_cli_common::connect::connect;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::hints::{LIST_SUBJECTS, schema_error};
use thalweg_cli_common::output::{comma, print_json, print_line, print_lines, table};
use thalweg_client::{Admin, proto};

/// Runs a subcommand.
pub async fn run(global: &Global, args: SchemaArgs) -> Result<(), CliError> {
    let admin = connect(global).await?.admin();
    let (lines, value) = match args.command {
        SchemaCommand::Register { schema, normalize } => register::run(&admin, schema, normalize).await?,
        SchemaCommand::Check { schema, may_be_new } => {
            return check(global, &admin, schema, may_be_new).await;
        }
        SchemaCommand::List { subject, deleted } => list(&admin, subject, deleted).await?,
        SchemaCommand::Show { subject, number, id } => show(&admin, subject, number, id).await?,
        SchemaCommand::Delete { subject, number, permanent } => {
            let request = proto::DeleteSchemaVersionsRequest { subject, version: number, permanent };
            let versions = admin.delete_schema_versions(&request).await.map_err(schema_error)?.versions;
            let (how, subject) = (if permanent { " permanently" } else { "" }, request.subject);
            let line = format!("deleted from subject {subject}{how}: version {}", comma(&versions));
            (vec![line], json!({"subject": subject, "versions": versions, "permanent": permanent}))
        }
        SchemaCommand::Compare { subject, old, new } => compare::run(&admin, subject, old, new).await?,
        SchemaCommand::Export(args) if args.place == "-" => return transfer::print(&admin).await,
        SchemaCommand::Export(args) => transfer::export(global, &admin, &args).await?,
        SchemaCommand::Import(args) => transfer::import(global, &admin, &args).await?,
        SchemaCommand::Configure(args) => configure(&admin, args).await?,
        SchemaCommand::Usage => usage::run(&admin).await?,
    };
    match global.output {
        OutputFormat::Text => print_lines(lines),
        OutputFormat::Json => print_json(&value),
    }
}

/// The output of a command, as text and as JSON.
type Output = Result<(Vec<String>, Value), CliError>;

/// Prints a warning. Its text can come from a schema or from another registry.
fn warn(warning: &str) {
    eprintln!("warning: {}", warning.replace(char::is_control, " "));
}

/// Prints warnings, and adds them to the JSON of a result if there are any.
fn report_warnings(warnings: &[String], result: &mut Value) {
    warnings.iter().for_each(|warning| warn(warning));
    if !warnings.is_empty() {
        result["warnings"] = json!(warnings);
    }
}

/// The schema in a command's file, and the schemas in the files that it uses.
fn read_schemas(args: &SchemaFile) -> Result<(proto::Schema, Vec<proto::SchemaImport>), CliError> {
    let text = file::read_schema(&args.file)?;
    match saved::schema_in(&text, args)? {
        Some(schema) => Ok((schema, Vec::new())),
        None => imports::read(args, text),
    }
}

async fn check(global: &Global, admin: &Admin, file: SchemaFile, may_be_new: bool) -> Result<(), CliError> {
    let (schema, imports) = read_schemas(&file)?;
    let request =
        proto::CheckSchemaRequest { schema: Some(schema), subject: file.subject, version: None, imports };
    let subject = &request.subject;
    let proto::CheckSchemaResponse { problems, warnings } =
        admin.check_schema(&request).await.map_err(schema_error)?;
    if !may_be_new {
        require_subject(admin, subject).await?;
    }
    let mut value = json!({"subject": subject, "compatible": problems.is_empty(), "problems": problems});
    report_warnings(&warnings, &mut value);
    match global.output {
        OutputFormat::Json => print_json(&value)?,
        OutputFormat::Text if problems.is_empty() => {
            print_line(&format!("the schema is compatible with subject {subject}"))?
        }
        OutputFormat::Text => {
            print_lines(problems.iter().map(|problem| problem.replace(char::is_control, " ")))?
        }
    }
    match problems.is_empty() {
        true => Ok(()),
        false => Err(CliError::failed(format_args!("the schema is incompatible with subject {subject}"))),
    }
}

/// Fails for a subject without versions. Each schema is compatible with it, which would hide a mistyped name.
async fn require_subject(admin: &Admin, subject: &str) -> Result<(), CliError> {
    let latest = proto::ListSchemaVersionsRequest {
        subject: subject.to_owned(),
        latest_only: true,
        ..Default::default()
    };
    if admin.list_schema_versions(&latest).await.map_err(schema_error)?.versions.is_empty() {
        return Err(CliError::failed(format_args!(
            "there is no subject {subject:?}, so nothing was compared"
        ))
        .with_hint(format!("if the subject is new, add --new; otherwise {LIST_SUBJECTS}")));
    }
    Ok(())
}

async fn list(admin: &Admin, subject: Option<String>, include_deleted: bool) -> Output {
    let (latest_only, subject) = (subject.is_none(), subject.unwrap_or_default());
    let mut request =
        proto::ListSchemaVersionsRequest { subject, latest_only, include_deleted, ..Default::default() };
    let mut rows = vec![["SUBJECT", "VERSION", "ID", "FORMAT", "STATE"].map(str::to_owned).to_vec()];
    let mut values = Vec::new();
    loop {
        let page = admin.list_schema_versions(&request).await.map_err(schema_error)?;
        for proto::SchemaVersion { subject, version, id, guid, schema, is_deleted } in page.versions {
            let (format, state) =
                (format_name(&schema.unwrap_or_default()), if is_deleted { "deleted" } else { "active" });
            values.push(json!({"subject": subject, "version": version, "id": id, "guid": guid, "format": format, "deleted": is_deleted}));
            rows.push(vec![subject.clone(), version.to_string(), id.to_string(), format, state.to_owned()]);
            (request.after_subject, request.after_version) = (subject, version);
        }
        if !page.has_more && values.is_empty() && !latest_only {
            return Err(CliError::failed(format_args!("there is no subject {:?}", request.subject))
                .with_hint(LIST_SUBJECTS));
        } else if !page.has_more {
            return Ok((table(&rows), values.into()));
        }
    }
}

async fn show(admin: &Admin, subject: Option<String>, version: Option<i32>, id: Option<i32>) -> Output {
    let (mut value, schema) = if let Some(id) = id {
        let found = admin
            .get_schema(&proto::GetSchemaRequest { id, ..Default::default() })
            .await
            .map_err(schema_error)?;
        (json!({"id": id, "guid": found.guid}), found.schema)
    } else {
        let subject = subject.unwrap_or_default();
        let request = proto::GetSchemaVersionRequest {
            subject,
            version,
            include_deleted: version.is_some(),
            ..Default::default()
        };
        let found =
            admin.get_schema_version(&request).await.map_err(schema_error)?.version.unwrap_or_default();
        let proto::SchemaVersion { subject, version, id, guid, schema, is_deleted } = found;
        (
            json!({"subject": subject, "version": version, "id": id, "guid": guid, "deleted": is_deleted}),
            schema,
        )
    };
    let schema = schema.unwrap_or_default();
    let reference = |one: &proto::SchemaReference| json!({"name": one.name, "subject": one.subject, "version": one.version});
    (value["format"], value["references"]) =
        (json!(format_name(&schema)), schema.references.iter().map(reference).collect());
    for (name, text) in [("metadata", &schema.metadata), ("rule_set", &schema.rule_set)] {
        value[name] = serde_json::from_str(text).unwrap_or_default();
    }
    value["schema"] = json!(schema.text);
    Ok((vec![schema.text.trim_end().to_owned()], value))
}

async fn configure(admin: &Admin, args: ConfigureArgs) -> Output {
    let ConfigureArgs {
        subject,
        compatibility,
        always_normalize: normalize,
        mode,
        unset,
        force,
        begin_empty,
    } = args;
    let subject = subject.unwrap_or_default();
    let set = proto::SubjectSettings {
        compatibility: compatibility.unwrap_or_default().into(),
        normalize,
        mode: mode.unwrap_or_default().into(),
    };
    let settings = if set == proto::SubjectSettings::default() && unset.is_empty() && !begin_empty {
        admin.describe_subject(&proto::DescribeSubjectRequest { subject }).await.map_err(schema_error)?
    } else {
        let request = proto::ConfigureSubjectRequest { subject, set: Some(set), unset, force, begin_empty };
        admin.configure_subject(&request).await.map_err(schema_error)?.after.unwrap_or_default()
    };
    let (own, effective) = (settings.own.unwrap_or_default(), settings.effective.unwrap_or_default());
    let all = [
        (
            "compatibility",
            json!(plain(effective.compatibility().as_str_name(), "COMPATIBILITY_")),
            own.compatibility != 0,
        ),
        ("normalize", json!(effective.normalize()), own.normalize.is_some()),
        ("mode", json!(plain(effective.mode().as_str_name(), "SUBJECT_MODE_")), own.mode != 0),
    ];
    let mut rows = vec![["SETTING", "VALUE", "SOURCE"].map(str::to_owned).to_vec()];
    for (name, value, is_own) in &all {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        rows.push(vec![(*name).to_owned(), text, if *is_own { "set" } else { "inherited" }.to_owned()]);
    }
    Ok((
        table(&rows),
        all.into_iter().map(|(name, value, is_own)| (name, json!({"value": value, "set": is_own}))).collect(),
    ))
}

/// A value of the protos as the flags write it.
fn plain(name: &str, prefix: &str) -> String {
    name.trim_start_matches(prefix).to_ascii_lowercase().replace('_', "-")
}

fn format_name(schema: &proto::Schema) -> String {
    plain(schema.format().as_str_name(), "SCHEMA_FORMAT_")
}
