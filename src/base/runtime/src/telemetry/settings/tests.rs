use super::*;

fn read(variables: &[(&str, &str)]) -> (Settings, Vec<Warning>) {
    Settings::read("thalweg-test", &|name| {
        variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
    })
}

/// Reads variables that must be valid.
fn right(variables: &[(&str, &str)]) -> Settings {
    let (settings, warnings) = read(variables);
    assert_eq!(warnings, []);
    settings
}

const AT: (&str, &str) = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://collector:4317");

#[test]
fn nothing_is_exported_by_default() {
    for variables in [
        &[][..],
        &[("OTEL_EXPORTER_OTLP_ENDPOINT", " ")],
        &[("OTEL_SERVICE_NAME", "a"), ("OTEL_TRACES_SAMPLER", "nonsense")],
        &[AT, ("OTEL_SDK_DISABLED", "True")],
        &[
            AT,
            ("OTEL_TRACES_EXPORTER", "none"),
            ("OTEL_METRICS_EXPORTER", "none"),
            ("OTEL_LOGS_EXPORTER", "NONE"),
        ],
    ] {
        assert!(!right(variables).exports(), "{variables:?}");
    }
}

#[test]
fn an_endpoint_enables_its_signals_with_the_standard_defaults() {
    let all = right(&[AT]);
    let (traces, metrics, logs) = (all.traces.unwrap(), all.metrics.unwrap(), all.logs.unwrap());
    assert_eq!(traces.target.endpoint, "http://collector:4317");
    assert_eq!((traces.target.timeout, traces.target.headers.len()), (Duration::from_secs(10), 0));
    let batching = Batching {
        delay: Duration::from_secs(5),
        timeout: Duration::from_secs(30),
        queue: 2_048,
        batch: 512,
    };
    assert_eq!(traces.batching, batching);
    assert_eq!(logs.batching, Batching { delay: Duration::from_secs(1), ..batching });
    assert_eq!((metrics.interval, metrics.timeout), (Duration::from_secs(60), Duration::from_secs(30)));
    assert_eq!(traces.sampling, Sampling { parent_based: true, share: 1.0 });
    assert_eq!(all.resource, [("service.name".to_owned(), "thalweg-test".to_owned())]);
    assert_eq!(all.propagators, [Propagator::TraceContext, Propagator::Baggage]);

    let one = right(&[("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://collector:4317")]);
    assert_eq!(one.traces.unwrap().target.endpoint, "http://collector:4317");
    assert!(one.metrics.is_none() && one.logs.is_none());
    let here = right(&[("OTEL_LOGS_EXPORTER", "otlp")]);
    assert_eq!(here.logs.unwrap().target.endpoint, "http://localhost:4317");
    assert!(here.traces.is_none());
}

#[test]
fn settings_of_one_signal_override_the_general_ones() {
    let settings = right(&[
        AT,
        ("OTEL_EXPORTER_OTLP_METRICS_ENDPOINT", "http://other:1"),
        ("OTEL_EXPORTER_OTLP_HEADERS", "Authorization=Bearer%20a,x-b=c"),
        ("OTEL_EXPORTER_OTLP_LOGS_HEADERS", "x-d=e"),
        ("OTEL_EXPORTER_OTLP_TIMEOUT", "2000"),
        ("OTEL_EXPORTER_OTLP_TRACES_TIMEOUT", "1"),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"),
        ("OTEL_BSP_MAX_QUEUE_SIZE", "100"),
        ("OTEL_BLRP_MAX_EXPORT_BATCH_SIZE", "7"),
        ("OTEL_TRACES_SAMPLER", "traceidratio"),
        ("OTEL_TRACES_SAMPLER_ARG", "0.25"),
        ("OTEL_RESOURCE_ATTRIBUTES", "service.name=a,zone=b%2Cc"),
        ("OTEL_SERVICE_NAME", "mine"),
        ("OTEL_PROPAGATORS", "none"),
    ]);
    let (traces, metrics, logs) =
        (settings.traces.unwrap(), settings.metrics.unwrap(), settings.logs.unwrap());
    assert_eq!(metrics.target.endpoint, "http://other:1");
    assert_eq!(metrics.target.headers.get("authorization").unwrap(), "Bearer a");
    assert_eq!((logs.target.headers.len(), logs.target.headers.get("x-d").is_some()), (1, true));
    assert_eq!(
        (traces.target.timeout, logs.target.timeout),
        (Duration::from_millis(1), Duration::from_secs(2))
    );
    assert_eq!((traces.batching.queue, traces.batching.batch), (100, 100));
    assert_eq!(logs.batching.batch, 7);
    assert_eq!(traces.sampling, Sampling { parent_based: false, share: 0.25 });
    let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    assert_eq!(settings.resource, [pair("zone", "b,c"), pair("service.name", "mine")]);
    assert_eq!(settings.propagators, []);
}

#[test]
fn all_samplers_are_supported() {
    for (word, parent_based, share) in [
        ("always_on", false, 1.0),
        ("always_off", false, 0.0),
        ("traceidratio", false, 0.5),
        ("parentbased_always_on", true, 1.0),
        ("parentbased_always_off", true, 0.0),
        ("parentbased_traceidratio", true, 0.5),
    ] {
        let settings = right(&[AT, ("OTEL_TRACES_SAMPLER", word), ("OTEL_TRACES_SAMPLER_ARG", "0.5")]);
        assert_eq!(settings.traces.unwrap().sampling, Sampling { parent_based, share }, "{word}");
    }
}

#[test]
fn an_invalid_value_causes_one_warning() {
    for (variable, value) in [
        ("OTEL_SDK_DISABLED", "yes"),
        ("OTEL_TRACES_EXPORTER", "zipkin"),
        ("OTEL_METRICS_EXPORTER", "prometheus"),
        ("OTEL_LOGS_EXPORTER", "console"),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "thrift"),
        ("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "http/json"),
        ("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip"),
        ("OTEL_EXPORTER_OTLP_TIMEOUT", "10s"),
        ("OTEL_EXPORTER_OTLP_TIMEOUT", "0"),
        ("OTEL_EXPORTER_OTLP_LOGS_TIMEOUT", "-1"),
        ("OTEL_TRACES_SAMPLER", "sometimes"),
        ("OTEL_BSP_SCHEDULE_DELAY", "1e3"),
        ("OTEL_BSP_EXPORT_TIMEOUT", "99999999999999999999"),
        ("OTEL_BSP_MAX_QUEUE_SIZE", "0"),
        ("OTEL_BSP_MAX_QUEUE_SIZE", "1000000000000"),
        ("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "2049"),
        ("OTEL_BLRP_SCHEDULE_DELAY", "soon"),
        ("OTEL_METRIC_EXPORT_INTERVAL", "1.5"),
        ("OTEL_METRIC_EXPORT_TIMEOUT", "x"),
        ("OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE", "delta"),
        ("OTEL_RESOURCE_ATTRIBUTES", "a=b,c"),
        ("OTEL_PROPAGATORS", "tracecontext,b3"),
    ] {
        let (settings, warnings) = read(&[AT, (variable, value)]);
        assert_eq!(warnings.len(), 1, "{variable}={value}: {warnings:?}");
        let said = warnings[0].to_string();
        assert!(said.contains(variable) && said.contains(value) && said.contains("instead"), "{said}");
        assert!(settings.traces.is_some() && settings.metrics.is_some() && settings.logs.is_some(), "{said}");
    }
    let (settings, warnings) =
        read(&[AT, ("OTEL_TRACES_SAMPLER", "traceidratio"), ("OTEL_TRACES_SAMPLER_ARG", "2")]);
    assert_eq!((warnings.len(), settings.traces.unwrap().sampling.share), (1, 1.0));
}

#[test]
fn over_http_only_the_endpoint_of_all_signals_gets_their_paths() {
    let http = ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf");
    let (settings, warnings) = read(&[
        http,
        ("OTEL_EXPORTER_OTLP_ENDPOINT", "https://collector/otlp/"),
        ("OTEL_EXPORTER_OTLP_LOGS_ENDPOINT", "http://logs:1"),
        ("OTEL_EXPORTER_OTLP_METRICS_PROTOCOL", "grpc"),
    ]);
    assert_eq!(warnings, []);
    assert_eq!(settings.traces.unwrap().target.http_path.as_deref(), Some("/otlp/v1/traces"));
    assert_eq!(settings.logs.unwrap().target.http_path.as_deref(), Some("/"));
    assert_eq!(settings.metrics.unwrap().target.http_path, None);
    let (settings, _) = read(&[http, ("OTEL_LOGS_EXPORTER", "otlp")]);
    assert_eq!(settings.logs.unwrap().target.endpoint, "http://localhost:4318");
}

#[test]
fn an_invalid_endpoint_causes_one_warning_and_no_export() {
    for value in ["http://", "https://", "ftp://a:1", "http://a b", "a b", "://", "::::"] {
        let (settings, warnings) = read(&[("OTEL_EXPORTER_OTLP_ENDPOINT", value)]);
        assert!(!settings.exports(), "{value}");
        assert_eq!(warnings.len(), 1, "{value}: {warnings:?}");
        assert!(warnings[0].to_string().contains("nothing is exported"), "{}", warnings[0]);
    }
}

#[test]
fn an_endpoint_without_a_scheme_means_tls_unless_marked_insecure() {
    const HERE: (&str, &str) = ("OTEL_EXPORTER_OTLP_ENDPOINT", "collector:4317");
    for variables in [&[HERE][..], &[HERE, ("OTEL_EXPORTER_OTLP_INSECURE", "false")]] {
        let target = right(variables).logs.unwrap().target;
        assert_eq!(target.endpoint, "https://collector:4317");
        assert_eq!(target.tls, Some(CollectorTls::default()));
    }
    let target = right(&[HERE, ("OTEL_EXPORTER_OTLP_INSECURE", "True")]).logs.unwrap().target;
    assert_eq!(target.endpoint, "http://collector:4317");
    assert_eq!(target.tls, None);
    let one = right(&[HERE, ("OTEL_EXPORTER_OTLP_TRACES_INSECURE", "true")]);
    assert!(one.traces.unwrap().target.tls.is_none() && one.logs.unwrap().target.tls.is_some());
    // With a scheme, the variable for insecure connections has no effect.
    assert!(right(&[AT, ("OTEL_EXPORTER_OTLP_INSECURE", "nonsense")]).exports());
}

#[test]
fn certificates_are_set_for_all_signals_or_for_one() {
    const HERE: (&str, &str) = ("OTEL_EXPORTER_OTLP_ENDPOINT", "https://collector:4317");
    const CA: (&str, &str) = ("OTEL_EXPORTER_OTLP_CERTIFICATE", "ca.crt");
    const CERT: (&str, &str) = ("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", "own.crt");
    const KEY: (&str, &str) = ("OTEL_EXPORTER_OTLP_CLIENT_KEY", "own.key");
    let settings = right(&[
        HERE,
        CA,
        CERT,
        KEY,
        ("OTEL_EXPORTER_OTLP_LOGS_CERTIFICATE", "logs-ca.crt"),
        ("OTEL_EXPORTER_OTLP_LOGS_CLIENT_CERTIFICATE", "logs.crt"),
        ("OTEL_EXPORTER_OTLP_LOGS_CLIENT_KEY", "logs.key"),
    ]);
    let files = |ca: &str, cert: &str, key: &str| {
        Some(CollectorTls { ca_file: Some(ca.into()), identity: Some((cert.into(), key.into())) })
    };
    assert_eq!(settings.traces.unwrap().target.tls, files("ca.crt", "own.crt", "own.key"));
    assert_eq!(settings.logs.unwrap().target.tls, files("logs-ca.crt", "logs.crt", "logs.key"));
    // Without TLS, the files have no effect.
    assert_eq!(right(&[AT, CA, CERT]).traces.unwrap().target.tls, None);

    for (half, value) in [CERT, KEY] {
        let (settings, warnings) = read(&[HERE, CA, (half, value)]);
        let tls = settings.traces.unwrap().target.tls.unwrap();
        assert_eq!((tls.ca_file, tls.identity), (Some("ca.crt".into()), None));
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        let said = warnings[0].to_string();
        assert!(said.starts_with(half) && said.contains(CERT.0) && said.contains(KEY.0), "{said}");
    }
}

#[test]
fn a_password_in_an_endpoint_is_refused_and_not_shown() {
    for value in
        ["http://me:secret@collector:4317", "https://me:secret@collector:4317", "me:secret@collector:4317"]
    {
        let (settings, warnings) = read(&[("OTEL_EXPORTER_OTLP_ENDPOINT", value)]);
        assert!(!settings.exports(), "{value}");
        assert_eq!(warnings.len(), 1, "{value}: {warnings:?}");
        assert!(!warnings[0].to_string().contains("secret"), "{}", warnings[0]);
    }
}

#[test]
fn warnings_do_not_show_header_values() {
    for value in ["x-token=se%cret,", "secret", "x-token=secret,b d=secret", "x-bin=secret"] {
        let (settings, warnings) = read(&[AT, ("OTEL_EXPORTER_OTLP_HEADERS", value)]);
        assert_eq!(warnings.len(), 1, "{value}: {warnings:?}");
        assert!(!warnings[0].to_string().contains("cret"), "{}", warnings[0]);
        assert!(settings.exports());
    }
}
