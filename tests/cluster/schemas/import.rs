//! Moving from another registry: imports, saved responses, and the routes for metadata.

use super::{numbered, register};
use crate::harness::Dev;
use crate::http::Web;
use crate::queues::json_of;
use serde_json::{Value, json};

#[test]
fn an_import_checks_all_its_requests_first_and_reserves_the_ids_that_it_leaves_out() {
    let dev = Dev::start();
    let plain =
        |subject: &str, id| json!({"subject": subject, "version": 1, "id": id, "schema": numbered(id)});
    let money = json!({"name": "Money", "subject": "money", "version": 1});
    // The reference and the conflict are not in the first request.
    let mut versions = Vec::from_iter((10..260).map(|id| plain(&format!("shop-{id}"), id)));
    versions.extend([
        json!({"subject": "money", "version": 1, "id": 2, "schema": r#"{"type":"fixed","name":"Money","size":1}"#}),
        json!({"subject": "shop-user", "version": 1, "id": 300, "schema": r#"["Money"]"#, "references": [money]}),
        json!({"subject": "shop-broken", "version": 1, "id": 301, "schemaType": "PROTOBUF", "schema": "message {"}),
        plain("taken", 400),
        plain("pay", 401),
    ]);
    let settings = json!({
        "": {"compatibilityLevel": "NONE", "validateFields": false},
        "shop-unused": {"compatibility": "FULL", "alias": "shop-10", "mode": "READONLY"},
    });
    let file = json!({"versions": versions, "settings": settings, "maxId": 500}).to_string();
    let import = |flags: &[&str]| dev.cli(&["schema", "import"]).args(flags).input(file.clone());
    let export = || json_of(dev.cli(&["schema", "export"]));
    register(dev.cli(&[]), "taken", &numbered(1));
    let before = export();

    import(&["--dry-run"]).run().refused(&["nothing was imported", "subject \"taken\" has the id 1"]);
    let planned = json_of(import(&["--subject", "shop-*", "--dry-run"]));
    assert_eq!(planned["copied"], 253);
    assert_eq!(export(), before);

    import(&["--subject", "taken", "--subject", "money"]).run().refused(&["up to 500 are reserved"]);
    assert_eq!(export()["versions"], before["versions"]);
    assert_eq!(register(dev.cli(&[]), "new", &numbered(3)), 501);

    let warnings = import(&["--subject", "shop-*"]).run().ok().stderr;
    for words in ["whole registry", "alias \"shop-10\"", "mode \"READONLY\"", "shop-broken"] {
        assert!(warnings.contains(words) && !warnings.contains("validateFields"), "{warnings}");
    }
    assert_eq!(export()["settings"], json!({"shop-unused": {"compatibility": "FULL"}}));

    dev.cli(&["schema", "configure", "--mode", "readonly"]).run().ok();
    assert_eq!(json_of(import(&["--exclude-subject", "taken"]))["copied"], 1);
    assert_eq!(export()["settings"][""], json!({"compatibility": "NONE", "mode": "READONLY"}));
}

#[tokio::test(flavor = "multi_thread")]
async fn saved_responses_metadata_and_warnings_work() {
    let web = Web::free();
    let dev = Dev::start_with_variables(vec![("THALWEG_HTTP_LISTEN", web.0.clone())]);
    let send = async |line: &str, body: Value| web.call(line, &[], body.to_string()).await.json();
    let get = async |path: &str| web.call(&format!("GET {path}"), &[], "").await.json();
    let text = "syntax = \"proto3\"; // A comment.\nmessage M {}\n";
    let saved = send("POST /subjects/p/versions", json!({"schemaType": "PROTOBUF", "schema": text})).await;
    let register = |file: String| dev.cli(&["schema", "register", "copy", "-"]).input(file);
    for file in [&saved, &get("/schemas/ids/1").await, &json_of(dev.cli(&["schema", "show", "p"]))] {
        assert_eq!(json_of(register(format!("{file:#}")))["id"], 1);
    }
    for file in [text.replace('\n', "\r"), json!(text).to_string()] {
        assert_eq!(json_of(register(file).args(["--format", "protobuf"]))["id"], 1);
    }
    register(get("/schemas/ids/9").await.to_string()).run().refused(&["error 40403"]);

    for major in ["1", "2"] {
        let metadata = json!({"metadata": {"properties": {"major": major, "team": "shop"}}});
        assert_eq!(send("POST /subjects/p/versions", metadata).await["schema"], text);
    }
    assert_eq!(get("/subjects/p/metadata?key=team&value=shop").await["version"], 3);
    assert_eq!(get("/subjects/p/metadata?key=team&value=shop&key=major&value=1").await["version"], 2);
    assert_eq!(get("/subjects/p/metadata?key=major&value=3").await["error_code"], 40403);
    assert_eq!(get("/subjects/q/metadata?key=major&value=3").await["error_code"], 40401);
    assert_eq!(get("/schemas/ids/1?fetchMaxId=true").await["maxId"], 3);
    assert!(get("/v1/metadata/id").await["scope"]["clusters"]["kafka-cluster"].is_string());
    assert!(get("/v1/metadata/version").await["version"].is_string());
    let lenient = json!({"compatibility": "FULL", "compatibilityPolicy": "LENIENT"});
    assert_eq!(send("PUT /config", lenient).await["error_code"], 42205);

    let anything = json!({"schemaType": "JSON", "schema": r#"{"name": "Ann"}"#});
    for line in ["POST /compatibility/subjects/j/versions?verbose=true", "POST /subjects/j/versions"] {
        assert!(send(line, anything.clone()).await["warnings"][0].is_string(), "{line}");
    }
    for command in ["schema check k - --new", "schema register k -"] {
        let result = json_of(dev.cli(&[]).args(command.split(' ')).input(anything.to_string()));
        assert!(result["warnings"][0].is_string(), "{command}");
    }
}
