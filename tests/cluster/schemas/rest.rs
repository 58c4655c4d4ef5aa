//! Confluent's REST API.

use crate::harness::Dev;
use crate::http::Web;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn the_routes_of_serializers_and_tools_work() {
    let web = Web::free();
    let _dev = Dev::start_with_variables(vec![("THALWEG_HTTP_LISTEN", web.0.clone())]);
    let call = async |line: &str, body: Value| {
        let answer = web.call(line, &[], if body.is_null() { String::new() } else { body.to_string() }).await;
        assert_eq!(answer.header("content-type"), Some("application/vnd.schemaregistry.v1+json"), "{line}");
        let body = answer.json();
        if answer.status == 200 {
            return body;
        }
        assert!(
            body["error_code"].to_string().starts_with(&answer.status.to_string())
                && body.as_object().unwrap().len() == 2,
            "{body}"
        );
        body["error_code"].clone()
    };
    let record = |fields: Value| json!({"schema": json!({"type": "record", "name": "R", "fields": fields}).to_string(), "unknown": 1});
    let (first, second) = (record(json!([])), record(json!([{"name": "total", "type": "int"}])));
    let registered = call("POST /subjects/a%2Fb/versions?normalize=False&other=1", first.clone()).await;
    assert_eq!((&registered["id"], &registered["version"]), (&json!(1), &json!(1)));
    assert_eq!(call("POST /subjects/a%2Fb", first.clone()).await, registered);
    assert_eq!(
        call(&format!("GET /schemas/guids/{}", registered["guid"].as_str().unwrap()), Value::Null).await["id"],
        1
    );
    // https://github.com/Aiven-Open/karapace/issues/454
    let checked =
        call("POST /compatibility/subjects/a%2Fb/versions/latest?verbose=True", second.clone()).await;
    assert!(
        checked["is_compatible"] == false && checked["messages"][0].as_str().unwrap().contains("total"),
        "{checked}"
    );
    for (line, body, answer) in [
        ("GET /associations/resources/-/a", Value::Null, json!(404)),
        ("POST /subjects/a%2Fb/versions", second.clone(), json!(40901)),
        ("POST /subjects/a%2Fb", second.clone(), json!(40403)),
        ("POST /subjects/other", second.clone(), json!(40401)),
        (
            "POST /compatibility/subjects/other/versions/latest",
            second.clone(),
            json!({"is_compatible": true}),
        ),
        ("POST /subjects/other/versions", json!({"schema": "{"}), json!(42201)),
        ("POST /subjects/:.context:s/versions", first.clone(), json!(42208)),
        ("POST /subjects/other/versions", json!({"schema": " ".repeat(1 << 20)}), json!(42209)),
        ("GET /config/a%2Fb", Value::Null, json!(40408)),
        ("GET /config/a%2Fb?defaultToGlobal=true", Value::Null, json!({"compatibilityLevel": "BACKWARD"})),
        ("PUT /config/a%2Fb", json!({"compatibility": "forward"}), json!({"compatibility": "FORWARD"})),
        ("PUT /config", json!({"alias": "x"}), json!(42205)),
        ("PUT /config", json!({"compatability": "NONE"}), json!(42203)),
        ("PUT /mode", json!({"mode": "IMPORT"}), json!(42205)),
        ("PUT /mode?force=true", json!({"mode": "IMPORT"}), json!({"mode": "IMPORT"})),
        ("GET /schemas/ids/1/versions?subject=", Value::Null, json!([{"subject": "a/b", "version": 1}])),
        ("GET /subjects?limit=-1", Value::Null, json!(["a/b"])),
        ("GET /subjects/a%2Fb/versions/2", Value::Null, json!(40402)),
        ("GET /subjects/a%2Fb/versions/0", Value::Null, json!(42202)),
        ("DELETE /subjects/a%2Fb/versions/1?permanent=true", Value::Null, json!(40407)),
        ("DELETE /subjects/a%2Fb/versions/latest", Value::Null, json!(1)),
        ("DELETE /subjects/a%2Fb", Value::Null, json!(40404)),
        ("GET /subjects?deletedOnly=true", Value::Null, json!(["a/b"])),
        ("GET /schemas/ids/1/schema", Value::Null, json!({"type": "record", "name": "R", "fields": []})),
        ("DELETE /subjects/a%2Fb?permanent=true", Value::Null, json!([1])),
        ("GET /schemas/ids/1", Value::Null, json!(40403)),
    ] {
        assert_eq!(call(line, body).await, answer, "{line}");
    }
    call("DELETE /mode", Value::Null).await;
    // The descriptor of a file with the message M. The answer has the same form.
    let descriptor = json!({"schemaType": "PROTOBUF", "schema": "IgMKAU0="});
    assert_eq!(call("POST /subjects/p/versions", descriptor.clone()).await["schema"], descriptor["schema"]);
    assert!(
        call("GET /subjects/p/versions/1", Value::Null).await["schema"]
            .as_str()
            .unwrap()
            .contains("message M {")
    );
    let foreign = web.call("GET /subjects", &["host: registry.example"], "").await.json();
    assert!(
        foreign["error_code"] == 403 && foreign["message"].as_str().unwrap().contains("--http-host"),
        "{foreign}"
    );
}
