//! `thalweg schema usage`: how much of the registry's limits is used, and by which subjects.

use super::Output;
use serde_json::json;
use thalweg_cli_common::hints::schema_error;
use thalweg_cli_common::output::table;
use thalweg_cli_common::permissions;
use thalweg_client::{Admin, proto};
use thalweg_types::access::{Operation, Resource};

pub(super) async fn run(admin: &Admin) -> Output {
    let proto::DescribeRegistryResponse { bytes, max_bytes, highest_id, subjects, .. } =
        admin.describe_registry(&proto::DescribeRegistryRequest {}).await.map_err(schema_error)?;
    if !permissions::may(admin, Operation::Describe, Resource::ALL_SUBJECTS).await? {
        eprintln!("note: subjects that you may not describe count for the size, but are not listed");
    }
    let mut rows = vec![["SUBJECT", "VERSIONS", "BYTES"].map(str::to_owned).to_vec()];
    let mut values = Vec::new();
    for proto::SubjectUsage { subject, bytes, version_count } in subjects {
        values.push(json!({"subject": subject, "versions": version_count, "bytes": bytes}));
        rows.push(vec![subject, version_count.to_string(), bytes.to_string()]);
    }
    let percent = bytes * 100 / max_bytes.max(1);
    let mut lines = vec![
        format!("size: {bytes} of {max_bytes} bytes ({percent}%)"),
        format!("highest id: {highest_id} of {}", i32::MAX),
        String::new(),
    ];
    lines.extend(table(&rows));
    Ok((lines, json!({"bytes": bytes, "max_bytes": max_bytes, "highest_id": highest_id, "subjects": values})))
}
