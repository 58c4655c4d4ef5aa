//! The name under which a request is measured: the gRPC method that does its main work.

/// The operation of a request with this method and path. `None` for files and unknown paths.
pub(crate) fn of<'a>(method: &str, path: &'a str) -> Option<&'a str> {
    let path = Vec::from_iter(path.trim_matches('/').split('/').take(6));
    let method = if method == "HEAD" { "GET" } else { method };
    Some(match (method, &path[..]) {
        ("POST", [service, name]) if service.starts_with("thalweg.v1.") => *name,
        ("GET", ["topics"]) => "ListTopics",
        ("GET", ["topics", _]) => "DescribeTopics",
        ("PUT", ["topics", _]) => "CreateTopics",
        ("DELETE", ["topics", _]) => "DeleteTopics",
        ("GET", ["topics", _, "records"]) => "Tail",
        ("POST", ["topics", _, "records"]) => "Produce",
        ("OPTIONS", ["topics", _, "records"]) => "CheckAccess",
        ("GET", ["topics", _, "delayed"]) => "ListDelayedRecords",
        ("PATCH", ["topics", _, "delayed"]) => "RescheduleDelayedRecords",
        ("DELETE", ["topics", _, "delayed"]) => "CancelDelayedRecords",
        ("GET", ["groups" | "queues"]) => "ListGroups",
        ("GET", ["groups", _]) => "DescribeGroups",
        ("PATCH", ["groups", _]) => "ConfigureGroup",
        ("GET", ["queues", _]) => "DescribeQueue",
        ("PATCH", ["queues", _]) => "ConfigureQueue",
        ("POST", ["queues", _, "receive"]) => "Receive",
        ("POST", ["queues", _, "settle"]) => "Settle",
        ("GET", ["queues", _, "dead"]) => "ListDeadRecords",
        ("POST", ["queues", _, "retry"]) => "RetryDeadRecords",
        ("POST", ["queues", _, "redrive"]) => "RedriveDeadLetters",
        ("POST", ["queues", _, "discard"]) => "DiscardDeadRecords",
        ("POST", ["session"]) => "Login",
        ("DELETE", ["session"]) => "Logout",

        ("POST", ["subjects", _]) => "FindSchema",
        ("POST", ["subjects", _, "versions"]) => "RegisterSchema",
        ("POST", ["compatibility", ..]) => "CheckSchema",
        ("DELETE", ["subjects", ..]) => "DeleteSchemaVersions",
        ("GET", ["subjects", _, "versions", _, ..]) => "GetSchemaVersion",
        ("GET", ["schemas", "ids" | "guids", ..]) => "GetSchema",
        ("GET", ["subjects", ..] | ["schemas"]) => "ListSchemaVersions",
        ("GET", ["config" | "mode", ..]) => "DescribeSubject",
        ("PUT" | "DELETE", ["config" | "mode", ..]) => "ConfigureSubject",
        _ => return None,
    })
}
