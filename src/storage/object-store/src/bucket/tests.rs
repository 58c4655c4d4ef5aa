//! Settings and retries. No test here opens a connection.

use super::transport::UploadRetries;
use super::*;
use crate::{CheckError, TierError};
use async_trait::async_trait;
use object_store::client::{
    HttpClient, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tempfile::NamedTempFile;

/// Each variable has the form `NAME=VALUE`.
fn environment(variables: &[&str]) -> Environment {
    let pairs = variables.iter().map(|variable| variable.split_once('=').unwrap());
    Environment::new(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())))
}

fn setting(url: &str, variables: &[&str], key: &str) -> Option<String> {
    let url = Url::parse(url).unwrap();
    let settings = settings(Cloud::of(&url).unwrap(), &url, &environment(variables)).unwrap();
    settings.get(key).map(str::to_owned)
}

#[test]
fn whitespace_and_the_variables_of_other_programs_do_no_harm() {
    let variables = [
        "AWS_ACCESS_KEY_ID=id\r\n",
        "AWS_SECRET_ACCESS_KEY=s",
        "AWS_SESSION_TOKEN=\n",
        "AWS_X=a\nb",
        "AWS_PROFILE=p",
    ];
    assert_eq!(setting("s3://b", &variables, "aws_access_key_id").unwrap(), "id");
    assert_eq!(setting("s3://b", &variables, "aws_session_token"), None);
}

#[test]
fn an_unusable_variable_is_named_without_its_value() {
    for (url, variable) in [
        ("s3://b", "AWS_ACCESS_KEY_ID=hidden\nhidden"),
        ("s3://b", "AWS_SECRET_ACCESS_KEY=hidden"),
        ("s3://b", "AWS_REGION=hidden 1"),
        ("s3://b", "AWS_ENDPOINT_URL=hidden:9000"),
        ("s3://b", "AWS_ENDPOINT_URL=http://me:hidden@host"),
        ("s3://b", "AWS_ENDPOINT_URL_STS=https://hidden:99999"),
        ("s3://b", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=hidden"),
        ("s3://b", "AWS_PROFILE=hidden"),
        ("s3://b", "AWS_ROLE_ARN=hidden"),
        ("s3://b", "AWS_CA_BUNDLE=/hidden"),
        ("s3://b", "AWS_CA_BUNDLE=/dev/null"),
        ("s3://b?endpoint=http://a", "AWS_ENDPOINT_URL_S3=http://hidden"),
        ("az://c", "AZURE_STORAGE_CONNECTION_STRING=AccountKey=hidden"),
        ("az://c", "AZURE_STORAGE_KEY=hidden"),
        ("az://c", "AZURE_CLIENT_SECRET=hidden"),
        ("gs://b", "GOOGLE_APPLICATION_CREDENTIALS={\"private_key\": \"hidden\"}"),
    ] {
        let error = client(&url.parse().unwrap(), &environment(&[variable])).unwrap_err().to_string();
        let (name, _) = variable.split_once('=').unwrap();
        assert!(error.contains(name) && !error.contains("hidden"), "{variable}: {error}");
    }
}

#[test]
fn an_unsupported_type_of_googles_credentials_is_named() {
    let environment = environment(&["GOOGLE_SERVICE_ACCOUNT_KEY={\n\"type\": \"external_account\"}"]);
    let error = client(&"gs://b".parse().unwrap(), &environment).unwrap_err();
    assert!(error.to_string().contains("external_account are not supported"), "{error}");
}

/// Files with the text in UTF-8, in UTF-8 with a byte-order mark, and in UTF-16 as Windows PowerShell writes it.
fn files_in_each_encoding(text: &str) -> [NamedTempFile; 3] {
    let marked = format!("\u{feff}{text}");
    let utf16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    [text.as_bytes(), marked.as_bytes(), &utf16].map(|bytes| {
        let file = NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();
        file
    })
}

#[test]
fn a_ca_bundle_can_have_a_byte_order_mark() {
    let certificate = || rcgen::generate_simple_self_signed(["store".to_owned()]).unwrap().cert.pem();
    for file in files_in_each_encoding(&(certificate() + &certificate())) {
        let environment = environment(&[&format!("AWS_CA_BUNDLE={}", file.path().display())]);
        assert_eq!(s3::private_cas(&environment).unwrap().len(), 2);
        client(&"s3://b".parse().unwrap(), &environment).unwrap();
    }
}

#[test]
fn googles_key_file_can_have_a_byte_order_mark() {
    let key = r#"{"type": "service_account", "private_key": "", "private_key_id": "", "client_email": "",
        "disable_oauth": true}"#;
    for file in files_in_each_encoding(key) {
        for name in ["GOOGLE_SERVICE_ACCOUNT", "GOOGLE_APPLICATION_CREDENTIALS"] {
            let variable = format!("{name}={}", file.path().display());
            assert_eq!(setting("gs://b", &[&variable], "google_service_account_key").unwrap(), key);
            client(&"gs://b".parse().unwrap(), &environment(&[&variable])).unwrap();
        }
    }
}

#[test]
fn the_login_of_a_user_of_google_is_read_from_its_file() {
    let login = r#"{"type": "authorized_user", "client_id": "", "client_secret": "", "refresh_token": ""}"#;
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, login).unwrap();
    let variable = format!("GOOGLE_APPLICATION_CREDENTIALS={}", file.path().display());
    client(&"gs://b".parse().unwrap(), &environment(&[&variable])).unwrap();
}

#[test]
fn the_url_decides_the_endpoint() {
    let endpoint = |url| setting(url, &[], "aws_endpoint").unwrap();
    assert_eq!(endpoint("s3://b?region=cn-north-1"), "https://s3.cn-north-1.amazonaws.com.cn");
    assert_eq!(
        endpoint("s3://b?region=eusc-de-east-1&virtual_hosted_style_request=true"),
        "https://b.s3.eusc-de-east-1.amazonaws.eu"
    );
    assert_eq!(endpoint("s3://b?region=cn-beijing&endpoint=https://other"), "https://other");
    let variables = ["AWS_ENDPOINT_URL=http://variable"];
    assert_eq!(setting("s3://b?endpoint=https://url", &variables, "aws_endpoint").unwrap(), "https://url");
    assert_eq!(setting("s3://b", &variables, "allow_http").unwrap(), "true");
    assert_eq!(setting("gs://b?endpoint=https://url", &[], "google_base_url").unwrap(), "https://url");
    let without_bucket = "s3://b?endpoint=https://host&virtual_hosted_style_request=true".parse().unwrap();
    assert!(settings(Cloud::S3, &without_bucket, &Environment::default()).is_err());
}

#[test]
fn only_aws_gets_checksums_by_default() {
    let has_checksums = |url| setting(url, &[], "aws_checksum_algorithm").is_some();
    assert!(has_checksums("s3://b") && has_checksums("s3://b?region=cn-north-1"));
    assert!(has_checksums("https://s3.eu-west-1.amazonaws.com/b"));
    assert!(!has_checksums("s3://b?endpoint=https://minio"));
    assert!(!has_checksums("https://account.r2.cloudflarestorage.com/b"));
}

#[tokio::test]
async fn a_wrong_setting_refuses_each_request() {
    let store = BucketStore::new(Err(SettingError("wrong".to_owned())), false);
    assert_eq!(crate::delete(&store, vec!["a".into()]).await, Err(TierError::Refused("wrong".to_owned())));
    assert!(matches!(crate::check(&store, "a", "b").await, Err(CheckError::Unusable(TierError::Refused(_)))));
}

#[tokio::test]
async fn a_panic_of_the_client_is_an_error() {
    assert!(without_panic::<()>(async { panic!("a malformed header") }).await.is_err());
}

/// A server that always fails in the same way.
#[derive(Debug)]
struct Failing {
    /// `None` for a timeout.
    status: Option<u16>,
    code: &'static str,
    attempts: Arc<AtomicU32>,
}

#[async_trait]
impl HttpService for Failing {
    async fn call(&self, _: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.attempts.fetch_add(1, Ordering::Relaxed);
        let Some(status) = self.status else {
            tokio::time::sleep(Duration::from_secs(30)).await;
            return Err(HttpError::new_boxed(HttpErrorKind::Timeout, "timed out".into()));
        };
        let mut response = HttpResponse::new(format!("<Code>{}</Code>", self.code).into());
        *response.status_mut() = status.try_into().unwrap();
        Ok(response)
    }
}

#[tokio::test(start_paused = true)]
async fn only_transient_failures_of_uploads_are_retried_and_not_for_ever() {
    for (method, path, status, code, expected) in [
        ("PUT", "/a.log?partNumber=2", Some(503), "SlowDown", 12..=14),
        ("POST", "/a%2Elog?uploadId=1", Some(429), "SlowDown", 12..=14),
        ("PUT", "/a.manifest", Some(400), "RequestTimeout", 12..=14),
        ("PUT", "/a.bundle", None, "", 3..=3),
        ("PUT", "/a.log", Some(400), "ExpiredToken", 1..=1),
        ("GET", "/a.log", Some(503), "SlowDown", 1..=1),
        ("PUT", "/topic", Some(503), "SlowDown", 1..=1),
    ] {
        let attempts = Arc::new(AtomicU32::new(0));
        let server = Failing { status, code, attempts: Arc::clone(&attempts) };
        let mut request = HttpRequest::new(HttpRequestBody::empty());
        *request.method_mut() = method.parse().unwrap();
        *request.uri_mut() = path.parse().unwrap();
        if let Ok(response) = UploadRetries(HttpClient::new(server)).call(request).await {
            assert_eq!(response.into_body().bytes().await.unwrap(), format!("<Code>{code}</Code>"));
        }
        assert!(expected.contains(&attempts.load(Ordering::Relaxed)), "{method} {path}: {attempts:?}");
    }
}

/// A server that responds after this time.
#[derive(Debug)]
struct Slow(Duration);

#[async_trait]
impl HttpService for Slow {
    async fn call(&self, _: HttpRequest) -> Result<HttpResponse, HttpError> {
        tokio::time::sleep(self.0).await;
        Ok(HttpResponse::new(String::new().into()))
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_upload_may_take_long_but_not_for_ever() {
    for (bytes, seconds, works) in [(8 << 20, 300, true), (8 << 20, 3_000, false), (100, 40, false)] {
        let client = || HttpClient::new(Slow(Duration::from_secs(seconds)));
        let limits = super::transport::ProgressLimits { without_body: client(), with_body: client() };
        let result = limits.call(HttpRequest::new(vec![0; bytes].into())).await;
        assert_eq!(result.is_ok(), works, "{bytes} bytes in {seconds} s");
    }
}
