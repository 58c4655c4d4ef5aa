//! Avro's times in writes and in filters, through all front ends.

use super::records::start;
use super::register;
use serde_json::json;
use thalweg_proto::v1;

const EVENT: &str = r#"{"type": "record", "name": "Event", "fields": [
    {"name": "at", "type": ["null", {"type": "long", "logicalType": "timestamp-millis"}]}]}"#;
const FILTER: &str = "value.at>2026-01-01";
const PROBLEM: &str = "value.at>2026-01-01 compares a number in the record with a time";

#[tokio::test(flavor = "multi_thread")]
async fn a_filter_compares_iso_times_and_reports_numbers() {
    let (dev, api, web) = start(&[]).await;
    register(dev.cli(&[]), "events", EVENT);
    let events = "{\"at\": null}\n{\"at\": \"2026-01-31T13:00:00+01:00\"}\n{\"at\": 5}\n";
    dev.cli(&["produce", "t", "--subject", "events"]).input(events).run().ok();
    let wanted = json!({"at": "2026-01-31T12:00:00.000Z"});

    let consume = |flag: &str| {
        dev.cli(&["consume", "t", "--from-beginning", "--until-end", "--filter", FILTER, flag]).run().ok()
    };
    assert_eq!(consume("--iso-times").text(), format!("{wanted}\n"));
    let plain = consume("--decode");
    assert!(plain.stdout.is_empty());
    assert_eq!(plain.stderr.matches(PROBLEM).count(), 1, "{}", plain.stderr);

    assert_eq!(web.values("decode&iso_times&filter=value.at%3E2026-01-01").await, [wanted]);
    let line =
        web.call("GET /topics/t/records?decode&from=2&filter=value.at%3E2026-01-01", &[], "").await.json();
    assert!(line["undecoded"]["problem"].to_string().contains(PROBLEM), "{line}");

    for (iso_times, matches, left_out) in [(true, 1, None), (false, 0, Some(1))] {
        let search = v1::SearchRequest {
            topic: "t".into(),
            ranges: vec![v1::SearchRange::default()],
            filter: FILTER.into(),
            decode: true,
            iso_times,
            ..Default::default()
        };
        let result = api.consumer.clone().search(search).await.unwrap().into_inner().results.remove(0);
        assert_eq!(result.records.len(), matches);
        assert_eq!(result.undecoded.map(|record| record.offset), left_out);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_filter_sees_fields_also_if_the_reader_wants_bytes() {
    let (dev, api, web) = start(&[]).await;
    register(dev.cli(&[]), "events", EVENT);
    let events = "{\"at\": 5}\n{\"at\": \"2026-01-31T12:00:00Z\"}\n";
    dev.cli(&["produce", "t", "--subject", "events"]).input(events).run().ok();

    let consume = ["consume", "t", "--from-beginning", "--until-end", "--filter", "value.at=5"];
    assert!(dev.cli(&consume).run().ok().text().starts_with('\0'));

    let stored = web.call("GET /topics/t/records?from=1", &[], "").await.json();
    assert_eq!(web.call("GET /topics/t/records?filter=value.at%3E5", &[], "").await.json(), stored);

    let search = v1::SearchRequest {
        topic: "t".into(),
        ranges: vec![v1::SearchRange::default()],
        filter: "value.at=5".into(),
        ..Default::default()
    };
    let result = api.consumer.clone().search(search).await.unwrap().into_inner().results.remove(0);
    assert!(matches!(&result.records[..], [found] if found.decoded.is_none()), "{result:?}");

    // Tail has the filter of groups and queues, which compares a time with times and with numbers.
    for (filter, wanted) in [("value.at=5", 0), (FILTER, 1), ("value.at<2026-01-01 AND value.at>4", 0)] {
        let request = v1::TailRequest {
            topic: "t".into(),
            until_end: true,
            filter: filter.into(),
            ..Default::default()
        };
        let mut stream = api.consumer.clone().tail(request).await.unwrap().into_inner();
        let mut offsets = Vec::new();
        while let Some(message) = stream.message().await.unwrap() {
            offsets.extend(message.records.iter().map(|record| record.offset));
        }
        assert_eq!(offsets, [wanted], "{filter}");
    }
}
