//! The jobs with schemas. Some change the whole registry, so no other area may use it at the same time.

use super::Job;
use super::effect::{Effect, lacks, shows};
use super::scope::Scope;
use super::trial::Trial;
use serde_json::json;
use thalweg_client::proto;

const REGISTER: &str = "schema register SUBJECT FILES/schema.avsc";
const ALLOW_IMPORT: &str = "schema configure SUBJECT --mode import";
const REGISTERED: Effect = shows("schema list SUBJECT --deleted", "SUBJECT");

pub const JOBS: &[Job] = &[
    ("list subjects and versions", |job| {
        register(job, "SUBJECT", "marked");
        job.lists("schema list", "SUBJECT");
        job.reads("schema list SUBJECT", "SUBJECT");
    }),
    ("read, compare and check schemas, or register an existing version", |job| {
        register(job, "SUBJECT", "older");
        register(job, "SUBJECT", "marked");
        job.reads("schema show SUBJECT", "marked");
        job.reads("schema compare SUBJECT", "marked");
        job.reads("schema check SUBJECT FILES/schema.avsc", "is compatible");
        job.lists(REGISTER, "has this schema already");
    }),
    ("read a schema by its id", |job| {
        register(job, "SUBJECT", "marked");
        job.lists(&format!("schema show --id {}", job.json("schema show SUBJECT")["id"]), "marked");
    }),
    ("encode records with their topic's schema", |job| {
        create_typed_topic(job);
        let encoded = shows("consume TOPIC --from-beginning --until-end --decode", "value_schema_id");
        job.changes("produce TOPIC --encode", &[encoded]);
    }),
    ("decode records with their topic's schema", |job| {
        create_typed_topic(job);
        job.prepare(&["produce TOPIC --encode"]);
        job.reads("consume TOPIC --from-beginning --until-end --decode", r#""hello""#);
    }),
    ("register a new version", |job| {
        job.write_file("schema.avsc", &record("marked"));
        job.changes(REGISTER, &[REGISTERED]);
    }),
    ("register a version with a reference", |job| {
        register(job, "REFERENCE", "referenced");
        job.write_file("schema.avsc", r#"{"type": "array", "items": "Note"}"#);
        job.changes(&format!("{REGISTER} --reference Note=REFERENCE:1"), &[REGISTERED]);
    }),
    ("delete versions", |job| {
        register(job, "SUBJECT", "marked");
        job.changes("schema delete SUBJECT", &[lacks("schema list", "SUBJECT")]);
        job.changes("schema delete SUBJECT --permanent", &[lacks("schema list --deleted", "SUBJECT")]);
    }),
    ("see a subject's settings", |job| {
        job.prepare(&["schema configure SUBJECT --compatibility full"]);
        job.reads("schema configure SUBJECT", "full");
    }),
    ("change a subject's settings", |job| {
        job.changes(
            "schema configure SUBJECT --mode readonly",
            &[shows("schema configure SUBJECT", "readonly")],
        );
    }),
    ("set a subject's mode to `import`", |job| {
        job.changes(ALLOW_IMPORT, &[shows("schema configure SUBJECT", "import")]);
    }),
    ("register a version with a chosen id", |job| register_with_id(job, 1_000)),
    ("see the registry's settings", |job| job.reads("schema configure", "readwrite")),
    ("see the registry's usage", |job| job.reads("schema usage -o json", "highest_id")),
    ("change the registry's settings", |job| {
        job.changes("schema configure --compatibility full", &[shows("schema configure", "full")]);
        job.reads("schema configure --begin-empty", "readwrite");
    }),
    ("export a subject", |job| {
        register(job, "SUBJECT", "exported");
        job.lists("schema export", "exported");
    }),
    ("import schemas", |job| import(job, 2_000, false)),
    ("import schemas with deleted versions", |job| import(job, 3_000, true)),
    ("choose a new highest id above 2^30", |job| {
        job.prepare(&["acl add * write subject:SUBJECT"]);
        register_with_id(job, (1 << 30) + 1);
    }),
];

/// An Avro schema with one optional field.
fn record(field: &str) -> String {
    let field = json!({"name": field, "type": "string", "default": ""});
    json!({"type": "record", "name": "Note", "fields": [field]}).to_string()
}

/// Registers a version with this field, and leaves it in `FILES/schema.avsc`.
pub fn register(job: &Scope, subject: &str, field: &str) {
    job.write_file("schema.avsc", &record(field));
    job.prepare(&[&format!("schema register {subject} FILES/schema.avsc")]);
}

fn create_typed_topic(job: &Scope) {
    job.write_file("schema.avsc", r#""string""#);
    job.prepare(&["topic create TOPIC", "schema register TOPIC-value FILES/schema.avsc"]);
}

fn register_with_id(job: &Trial, id: i32) {
    job.prepare(&[ALLOW_IMPORT]);
    let request = proto::RegisterSchemaRequest {
        subject: job.expand("SUBJECT"),
        schema: Some(proto::Schema { text: record(&format!("field{id}")), ..Default::default() }),
        id: Some(id),
        ..Default::default()
    };
    job.calls(&[REGISTERED], async |client| {
        assert_eq!(client.admin().register_schema(&request).await?.version.unwrap().id, id);
        Ok(())
    });
}

/// Imports one version and the settings of its subject.
fn import(job: &Trial, id: i32, is_deleted: bool) {
    let schema = record(&format!("field{id}"));
    let content = json!({
        "settings": {"SUBJECT": {"compatibility": "FORWARD"}},
        "versions": [{"subject": "SUBJECT", "version": 1, "id": id, "schema": schema, "deleted": is_deleted}],
    });
    job.write_file("export.json", &job.expand(&content.to_string()));
    // The subject's settings also show the mode that it inherits from the registry.
    job.changes(
        "schema import FILES/export.json",
        &[REGISTERED, shows("schema configure SUBJECT", "forward")],
    );
}
