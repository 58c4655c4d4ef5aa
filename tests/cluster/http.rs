//! The HTTP API and gRPC-Web. `tools/check-console` tries the page in a browser.

mod lines;
mod reading;
mod senders;
mod webhooks;

use crate::harness::{Api, Cluster, Dev, Setup, Transactional, free_ports, within};
use serde_json::{Value, json};
use thalweg_proto::v1;
use thalweg_tests::http::{self, HttpAnswer};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tonic_prost::prost::Message;

const JSON_LINES: &str = "content-type: application/x-ndjson";

/// The HTTP port of a broker.
pub struct Web(pub String);

impl Web {
    /// A port that is free now.
    pub fn free() -> Web {
        Web(format!("127.0.0.1:{}", free_ports(1)[0]))
    }

    pub async fn call(&self, line: &str, headers: &[&str], body: impl AsRef<[u8]>) -> HttpAnswer {
        let stream = TcpStream::connect(&self.0).await.unwrap();
        within(line, http::call(stream, line, headers, body.as_ref())).await.unwrap()
    }

    /// Calls a method of `thalweg.v1` with gRPC-Web. Returns the first message, or the gRPC status.
    pub async fn grpc<A: Message + Default>(
        &self,
        method: &str,
        headers: &[&str],
        request: impl Message,
    ) -> Result<A, String> {
        let frame =
            [&[0][..], &(request.encoded_len() as u32).to_be_bytes(), &request.encode_to_vec()].concat();
        let headers = [headers, &["content-type: application/grpc-web+proto"]].concat();
        let answer = self.call(&format!("POST /thalweg.v1.{method}"), &headers, frame).await;
        match answer.body.split_first_chunk() {
            Some(([0, a, b, c, d], rest)) => {
                Ok(A::decode(&rest[..u32::from_be_bytes([*a, *b, *c, *d]) as usize]).unwrap())
            }
            _ => Err(answer.header("grpc-status").map_or(format!("HTTP {}", answer.status), str::to_owned)),
        }
    }

    /// The values of the records that a read returns.
    pub async fn values(&self, query: &str) -> Vec<Value> {
        let answer = self.call(&format!("GET /topics/t/records?{query}"), &[], "").await;
        assert_eq!(answer.status, 200, "{:?}", answer.json());
        serde_json::Deserializer::from_slice(&answer.body)
            .into_iter::<Value>()
            .map(|line| line.unwrap()["value"].take())
            .collect()
    }
}

/// Starts `dev` with the topic `t`, which has two partitions.
async fn start() -> (Dev, Web) {
    let web = Web::free();
    let variables = vec![
        ("THALWEG_HTTP_LISTEN", web.0.clone()),
        ("THALWEG_HTTP_HOST", "console.example".to_owned()),
        ("THALWEG_HTTP_ALLOW_ORIGIN", "https://shop.example".to_owned()),
    ];
    let dev = Dev::start_with_variables(variables);
    let created =
        web.call("PUT /topics/t", &[], r#"{"partitions": 2, "configs": {"max.message.bytes": 2000}}"#).await;
    assert_eq!(
        (created.status, created.json()),
        (201, json!({"name": "t", "partitions": 2, "replication_factor": 1}))
    );
    (dev, web)
}

#[tokio::test(flavor = "multi_thread")]
async fn records_look_as_in_the_command_line_and_can_be_written_again() {
    let (mut dev, web) = start().await;
    let written = web.call("POST /topics/t/records?partition=1&key=%FFk&header=a:b+c", &[], b"\xfe\n").await;
    assert_eq!(written.json(), json!({"written": 1, "records": [{"partition": 1, "offset": 0}]}));
    let lines = "{\"value\":\"grün\",\"partition\":1,\"timestamp\":1798825001000}\r\n\n{\"value\":null,\"partition\":1}";
    assert_eq!(web.call("POST /topics/t/records?input=json", &[], lines).await.json()["written"], 2);
    dev.kill();
    dev.restart();
    let read = web.call("GET /topics/t/records", &[], "").await.body;
    let printed =
        dev.cli(&["consume", "t", "--from-beginning", "--until-end", "-o", "json"]).run().ok().text();
    assert_eq!((str::from_utf8(&read).unwrap(), printed.lines().count()), (printed.as_str(), 3));

    assert_eq!(web.call("PUT /topics/copy?partitions=2", &[], "").await.status, 201);
    assert_eq!(
        web.call("POST /topics/copy/records?input=json&keep_partitions", &[JSON_LINES], &read).await.status,
        200
    );
    let copy = web.call("GET /topics/copy/records", &[], "").await.body;
    assert_eq!(String::from_utf8(copy).unwrap(), printed.replace(r#""topic":"t""#, r#""topic":"copy""#));
    assert_eq!(web.values("partition=1&from=1&max_records=1").await, ["grün"]);
    assert_eq!(web.values("from=2999-01-01T00:00:00+01:00").await, [0; 0]);
    let page = web.call("GET /topics?page_size=1", &[], "").await.json();
    assert_eq!((&page["topics"][0]["name"], &page["next_page_token"]), (&json!("copy"), &json!("copy")));
    assert_eq!(
        web.call("GET /topics?search=OP", &[], "").await.json()["topics"].as_array().unwrap().len(),
        1
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_gets_committed_records_and_the_end_of_the_broker_as_its_last_line() {
    let (mut dev, web) = start().await;
    let mut stream = TcpStream::connect(&web.0).await.unwrap();
    http::send(&mut stream, "GET /topics/t/records?follow", &[], b"").await.unwrap();
    let mut lines = BufReader::new(stream).lines();
    let mut next = async || within("a line", lines.next_line()).await.unwrap().unwrap();
    while !next().await.is_empty() {}
    let mut producer = Transactional::open(&Api::connect(&dev).await, "a").await;
    producer.write("t", 0, &["aborted"]).await.unwrap();
    producer.abort().await.unwrap();
    web.call("POST /topics/t/records?partition=0", &[], "one").await;
    assert_eq!(serde_json::from_str::<Value>(&next().await).unwrap()["value"], "one");
    assert_eq!(web.values("").await, ["one"]);
    assert_eq!(web.values("isolation=read_uncommitted").await, ["aborted", "one"]);
    dev.stop();
    assert_eq!(serde_json::from_str::<Value>(&next().await).unwrap()["error"]["code"], "SHUTTING_DOWN");
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_have_a_status_a_code_and_a_remedy() {
    let (_dev, web) = start().await;
    let large = "x".repeat(3_000);
    for (line, header, body, status, code) in [
        ("GET /topics/missing/records", "a: b", "", 404, "UNKNOWN_TOPIC"),
        ("GET /topics/missing/records?follow", "a: b", "", 404, "UNKNOWN_TOPIC"),
        ("GET /topics/t/records?from=9&partition=0", "a: b", "", 400, "OFFSET_OUT_OF_RANGE"),
        ("GET /topics/t/records?heartbeat=30", "a: b", "", 400, "INVALID_REQUEST"),
        ("POST /topics/t/records?deliver_at=1798825001", "a: b", "v", 400, "INVALID_REQUEST"),
        ("POST /topics/t/records", "ce-id: 1", "v", 400, "INVALID_REQUEST"),
        ("GET /topics/t/records?form=1", "a: b", "", 400, "INVALID_REQUEST"),
        ("POST /topics/missing/records", "a: b", "v", 404, "UNKNOWN_TOPIC"),
        ("POST /topics/t/records?partition=2", "a: b", "v", 404, "UNKNOWN_PARTITION"),
        ("POST /topics/t/records", "a: b", large.as_str(), 413, "MESSAGE_TOO_LARGE"),
        ("POST /topics/t/records", "content-length: 99999999999", "", 413, "MESSAGE_TOO_LARGE"),
        ("POST /topics/t/records", "content-encoding: br", "v", 415, "INVALID_REQUEST"),
        ("POST /topics/t/records", "content-encoding: gzip", "v", 400, "INVALID_REQUEST"),
        ("GET /topics/t/records?from=0:9", "a: b", "", 400, "OFFSET_OUT_OF_RANGE"),
        ("GET /topics/t/records?from=2:0", "a: b", "", 400, "INVALID_REQUEST"),
        ("GET /topics/t/records?filter=key%3D%22", "a: b", "", 400, "INVALID_REQUEST"),
        ("POST /topics/missing/records?input=array", "a: b", "[]", 404, "UNKNOWN_TOPIC"),
        ("GET /topics/missing", "a: b", "", 404, "UNKNOWN_TOPIC"),
        ("DELETE /topics/missing", "a: b", "", 404, "UNKNOWN_TOPIC"),
        ("GET /groups/missing", "a: b", "", 404, "UNKNOWN_GROUP"),
        ("POST /topics/t/records", JSON_LINES, "{\"value\":\"v\"}\nnot JSON", 400, "INVALID_REQUEST"),
        ("PUT /topics/t", "a: b", "", 409, "TOPIC_ALREADY_EXISTS"),
        ("PUT /topics/a%20b", "a: b", "", 400, "INVALID_TOPIC_NAME"),
        ("PUT /topics/u", "a: b", r#"{"partition": 3}"#, 400, "INVALID_REQUEST"),
        ("POST /topics/t", "a: b", "", 405, "INVALID_REQUEST"),
        ("GET /other", "a: b", "", 404, "INVALID_REQUEST"),
    ] {
        let answer = web.call(line, &[header], body).await;
        let error = &answer.json()["error"];
        assert_eq!((answer.status, error["code"].as_str()), (status, Some(code)), "{line}: {error}");
        assert!(
            error["remedy"].as_str().is_some_and(|remedy| !remedy.is_empty()) && error["retriable"] == false
        );
    }
    assert_eq!(web.values("").await, [0; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_fails_in_one_partition_is_not_answered_with_200() {
    let (_dev, web) = start().await;
    let large = "x".repeat(3_000);
    // The lines name their partitions, or their keys choose them.
    for (first, second) in
        [(json!({"partition": 0}), json!({"partition": 1})), (json!({"key": "a"}), json!({"key": "d"}))]
    {
        let line = |mut line: Value, value: &str| {
            line["value"] = json!(value);
            format!("{line}\n")
        };
        let answer = web
            .call("POST /topics/t/records?input=json", &[], line(first, "fits") + &line(second, &large))
            .await;
        let json = answer.json();
        assert_eq!((answer.status, &json["records"][1]), (413, &Value::Null), "{json}");
        let failed = &json["failed"][0];
        assert_eq!((&failed["code"], &failed["line"]), (&json!("MESSAGE_TOO_LARGE"), &json!(2)), "{json}");
        assert_eq!((&failed["records"], &json["written"]), (&json!([1]), &json!(1)), "{json}");
        let stored = web.values("").await.len();
        assert!(json["records"][0]["offset"].as_u64().unwrap() < stored as u64);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_of_other_sites_can_neither_read_nor_write() {
    let (_dev, web) = start().await;
    for header in
        ["origin: https://other.example", "origin: null", "sec-fetch-site: cross-site", "host: other.example"]
    {
        for line in ["POST /topics/t/records", "GET /topics/t/records", "OPTIONS /topics/t", "POST /session"]
        {
            let answer = web.call(line, &[header], "").await;
            assert_eq!(
                (answer.status, answer.header("access-control-allow-origin")),
                (403, None),
                "{line} {header}"
            );
        }
        let listed = web
            .grpc::<v1::ListTopicsResponse>(
                "AdminService/ListTopics",
                &[header],
                v1::ListTopicsRequest::default(),
            )
            .await;
        assert_eq!(listed, Err("HTTP 403".to_owned()));
    }
    assert_eq!(web.values("").await, [0; 0]);
    let page = web.call("GET /", &["host: console.example", "sec-fetch-site: cross-site"], "").await;
    assert!(page.header("content-security-policy").unwrap().contains("frame-ancestors 'none'"));
    let tag = format!("if-none-match: {}", page.header("etag").unwrap());
    assert_eq!((page.status, web.call("GET /", &[&tag], "").await.status), (200, 304));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_openapi_file_has_the_parameters_that_the_broker_knows() {
    let (_dev, web) = start().await;
    let described = web.call("GET /openapi.json", &[], "").await.json();
    let paths = described["paths"].as_object().unwrap();
    let operations = Vec::from_iter(paths.iter().flat_map(|(path, methods)| {
        methods
            .as_object()
            .unwrap()
            .iter()
            // The schema registry ignores unknown parameters.
            .filter(|(name, operation)| *name != "parameters" && operation["tags"][0] != "schemas")
            // The webhook handshake takes the parameters of a write.
            .filter(|(name, _)| *name != "options")
            .map(move |method| (path, method))
    }));
    assert_eq!(operations.len(), 21);
    for (path, (method, operation)) in operations {
        let line = format!("{} {}?unknown", method.to_uppercase(), path.replace("{topic}", "t"));
        let message = web.call(&line, &[], "").await.json()["error"]["message"].as_str().unwrap().to_owned();
        let mut known =
            Vec::from_iter(message.split("known ones are ").skip(1).flat_map(|names| names.split(", ")));
        assert!(message.starts_with("unknown parameter"), "{line}: {message}");
        let mut named = Vec::from_iter(
            operation["parameters"]
                .as_array()
                .into_iter()
                .flatten()
                .filter(|one| one["in"] == "query")
                .map(|one| one["name"].as_str().unwrap()),
        );
        known.sort_unstable();
        named.sort_unstable();
        assert_eq!(named, known, "{line}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_service_answers_grpc_web() {
    let (dev, web) = start().await;
    web.call("POST /topics/t/records?partition=0", &[], "one").await;
    for (group, topic) in [("Billing", "t"), ("audit", "u"), ("bills", "t")] {
        dev.cli(&["topic", "create", topic, "--if-not-exists"]).run().ok();
        dev.cli(&["group", "reset-offsets", group, "--topic", topic, "--to-earliest", "--execute"])
            .run()
            .ok();
    }
    let groups = async |request: v1::ListGroupsRequest| {
        let page: v1::ListGroupsResponse = web.grpc("GroupService/ListGroups", &[], request).await.unwrap();
        (Vec::from_iter(page.groups.into_iter().map(|group| group.group_id)).join(" "), page.next_page_token)
    };
    let paged = v1::ListGroupsRequest { id_contains: "BILL".into(), page_size: 1, ..Default::default() };
    assert_eq!(groups(paged.clone()).await, ("Billing".into(), "Billing".into()));
    assert_eq!(
        groups(v1::ListGroupsRequest { page_token: "Billing".into(), ..paged }).await,
        ("bills".into(), "".into())
    );
    let of_topic = dev.cli(&["group", "list", "--topic", "u"]).run().ok().text();
    assert!(of_topic.contains("audit") && !of_topic.contains("ill"), "{of_topic}");

    let tail = v1::TailRequest {
        topic: "t".into(),
        start: v1::TailStart::Earliest.into(),
        until_end: true,
        ..Default::default()
    };
    assert_eq!(
        web.grpc::<v1::TailResponse>("ConsumerService/Tail", &[], tail).await.unwrap().records.len(),
        1
    );
    for method in [
        "ClusterService/DescribeCluster",
        "TransactionService/ListTransactions",
        "AccessService/DescribeCaller",
        "ProducerService/InitProducer",
    ] {
        assert_eq!(web.grpc(method, &[], ()).await, Ok(()), "{method}");
    }
    assert_eq!(web.grpc::<()>("LoginService/Login", &[], ()).await, Err("3".to_owned()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn one_broker_answers_for_all_also_while_another_is_down() {
    let (mut cluster, web) =
        (Cluster::start_with(Setup { controllers: 1, brokers: 2, ..Setup::default() }), Web::free());
    cluster.join_broker(3, &["--http-listen", &web.0]);
    assert_eq!(web.call("PUT /topics/t?partitions=3&replication_factor=1", &[], "").await.status, 201);
    let lines = (0..3)
        .map(|partition| format!("{}\n", json!({"partition": partition, "value": "v"})))
        .collect::<String>();
    assert_eq!(web.call("POST /topics/t/records?input=json", &[], &lines).await.json()["written"], 3);
    let usage: Value =
        serde_json::from_str(&cluster.cli(&["topic", "usage", "-o", "json"]).run().ok().text()).unwrap();
    assert_eq!((&usage[0]["offsets"], &usage[0]["records_in_per_second"]), (&json!(3), &json!(0)));
    assert_eq!(cluster.cli(&["topic", "list", "--unhealthy"]).run().ok().text(), "");

    cluster.broker(1).kill();
    cluster
        .await_topic("t", "a partition is offline", |partitions| partitions.iter().any(|one| one.leader < 0));
    assert_eq!(cluster.cli_at(3, &["topic", "list", "--unhealthy"]).run().ok().text(), "t\n");
    let answer = web.call("POST /topics/t/records?input=json", &[], &lines).await;
    let json = answer.json();
    assert_eq!(
        (answer.status, &json["written"], &json["error"]["retriable"]),
        (503, &json!(2), &json!(true)),
        "{json}"
    );
    assert_eq!(json["failed"][0]["records"].as_array().unwrap().len(), 1, "{json}");
    // A record that can never be written does not make a log shipper drop one that can be written later.
    let large = "x".repeat(2 << 20);
    let lines = String::from_iter((0..3).map(|partition| {
        let is_offline = json["records"][partition].is_null();
        format!("{}\n", json!({"partition": partition, "value": if is_offline { "v" } else { &large }}))
    }));
    let answer = web.call("POST /topics/t/records?input=json", &[], &lines).await;
    assert_eq!((answer.status, answer.json()["failed"].as_array().unwrap().len()), (503, 3));

    // Records without a key avoid the offline partition, and its figures are unknown.
    for _ in 0..20 {
        assert_eq!(web.call("POST /topics/t/records", &[], "event").await.status, 200);
    }
    cluster.cli_at(3, &["produce", "t", "--batch-size", "70B"]).input("event\n".repeat(50)).run().ok();
    let described = web.call("GET /topics/t", &[], "").await;
    let states = described.json()["partition_states"].take();
    let failed = states.as_array().unwrap().iter().filter(|state| state["error"]["retriable"] == true);
    assert_eq!((described.status, failed.count()), (503, 1), "{states}");
    let ends =
        Vec::from_iter(states.as_array().unwrap().iter().filter_map(|state| state["next_offset"].as_i64()));
    assert_eq!((ends.len(), ends.iter().sum::<i64>()), (2, 74), "{states}");
    let usage = cluster.cli_at(3, &["topic", "usage", "-o", "json"]).run().ok().text();
    assert_eq!(serde_json::from_str::<Value>(&usage).unwrap()[0]["offsets"], Value::Null);
    let ranges = (0..3).map(|partition| v1::SearchRange { partition, ..Default::default() }).collect();
    let search =
        v1::SearchRequest { topic: "t".into(), ranges, filter: "value=v".into(), ..Default::default() };
    assert!(web.grpc::<v1::SearchResponse>("ConsumerService/Search", &[], search.clone()).await.is_err());
    let found: v1::SearchResponse =
        web.grpc("ConsumerService/Search", &["thalweg-item-errors: in-response"], search).await.unwrap();
    let mut outcomes =
        Vec::from_iter(found.results.iter().map(|result| (result.error.is_some(), result.records.len())));
    outcomes.sort_unstable();
    assert_eq!(outcomes, [(false, 2), (false, 2), (true, 0)]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn slow_small_uploads_do_not_hold_up_a_large_one() {
    let (_dev, web) = start().await;
    let mut slow = Vec::new();
    while slow.len() < 20 {
        let mut stream = TcpStream::connect(&web.0).await.unwrap();
        let begun = "POST /topics/t/records HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\n1\r\na\r\n";
        stream.write_all(begun.as_bytes()).await.unwrap();
        slow.push(stream);
    }
    let answer = web.call("POST /topics/t/records?input=lines", &[], "a line\n".repeat(20_000)).await;
    assert_eq!((answer.status, &answer.json()["written"]), (200, &json!(20_000)));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_allowed_page_may_use_the_api_but_not_the_login() {
    let (_dev, web) = start().await;
    let shop = [
        "origin: https://shop.example",
        "sec-fetch-site: cross-site",
        "access-control-request-headers: authorization, thalweg-item-errors",
    ];
    let preflight = web.call("OPTIONS /thalweg.v1.ProducerService/Produce", &shop, "").await;
    assert_eq!(preflight.header("access-control-allow-headers"), Some("authorization, thalweg-item-errors"));
    for (line, status) in [
        ("OPTIONS /topics/t/records", 204),
        ("POST /topics/t/records", 200),
        ("GET /topics/missing", 404),
        ("POST /session", 403),
    ] {
        let answer = web.call(line, &shop, "").await;
        assert_eq!(
            (answer.status, answer.header("access-control-allow-origin")),
            (status, Some("https://shop.example"))
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_and_groups_are_described_as_in_the_command_line() {
    let (dev, web) = start().await;
    web.call("POST /topics/t/records?input=lines&partition=0", &[], "a\nb\nc").await;
    let topic = web.call("GET /topics/t", &[], "").await;
    let (first, configs) = (&topic.json()["partition_states"][0], &topic.json()["configs"]);
    assert_eq!((&first["next_offset"], &configs["max.message.bytes"]), (&json!(3), &json!("2000")));
    let head = web.call("HEAD /topics/t", &[], "").await;
    assert_eq!(
        (head.status, head.body.len(), head.header("content-length")),
        (200, 0, topic.header("content-length"))
    );
    assert_eq!(web.call("HEAD /topics/t/records?follow", &[], "").await.status, 200);

    let reset_to = async |offset| {
        let offsets = vec![v1::NewOffset { topic: "t".into(), partition: 0, offset }];
        let to = Some(v1::reset_offsets_request::To::Offsets(v1::NewOffsets { offsets }));
        let request = v1::ResetOffsetsRequest { group_id: "a/b".into(), to, ..Default::default() };
        web.grpc::<v1::ResetOffsetsResponse>("GroupService/ResetOffsets", &[], request).await.unwrap();
    };
    let lag = async || {
        let described = web.call("GET /groups/a%2Fb", &[], "").await.json();
        let printed: Value =
            serde_json::from_str(&dev.cli(&["group", "describe", "a/b", "-o", "json"]).run().ok().text())
                .unwrap();
        for field in ["lag", "uncommitted", "state"] {
            assert_eq!(described[field], printed[field], "{field}");
        }
        assert_eq!(web.call("GET /groups", &[], "").await.json()["groups"][0]["lag"], described["lag"]);
        (described["lag"].as_i64(), described["uncommitted"][0]["records"].as_i64())
    };
    reset_to(3).await;
    assert_eq!(lag().await, (Some(0), None));
    web.call("POST /topics/t/records?partition=1", &[], "never committed").await;
    assert_eq!(lag().await, (None, Some(1)));
    reset_to(1).await;
    assert_eq!(lag().await, (Some(2), Some(1)));

    assert_eq!(web.call("DELETE /topics/t", &[], "").await.status, 200);
    assert_eq!(web.call("HEAD /topics/t", &[], "").await.status, 404);
}
