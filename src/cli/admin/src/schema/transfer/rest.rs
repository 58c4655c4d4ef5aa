//! [`Rest`]: another registry, through Confluent's REST API.

use super::content::{Content, REGISTRY, Settings, Version};
use crate::schema::{file, warn};
use futures_util::{StreamExt, TryStreamExt, stream};
use reqwest::header::CONTENT_TYPE;
use reqwest::{Certificate, Method, StatusCode, Url};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::error::Error;
use std::net::IpAddr;
use std::time::Duration;
use thalweg_cli_args::schemas::TransferArgs;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::Global;

/// How many subjects are read at the same time.
const AT_ONCE: usize = 8;
/// The time limit of a request.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The most bytes of an answer.
const MAX_BYTES: usize = 64 << 20;

/// Whether the URL names this machine. Names other than `localhost` are not resolved.
fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.to_canonical().is_loopback())
}

pub(super) struct Rest {
    client: reqwest::Client,
    url: Url,
    /// `USER:PASSWORD`, or a token.
    credential: Option<String>,
}

impl Rest {
    /// The registry that the arguments name. `None` if they name a file.
    pub(super) fn of(global: &Global, args: &TransferArgs) -> Result<Option<Rest>, CliError> {
        if !args.place.contains("://") {
            return Ok(None);
        }
        let url = Url::parse(&args.place).ok().filter(|url| ["http", "https"].contains(&url.scheme()));
        let url = url.ok_or_else(|| {
            CliError::usage("the URL of a registry is http://HOST:PORT or https://HOST:PORT")
        })?;
        let credential =
            args.registry_credential_file.as_deref().map(|path| file::read(path, 1)).transpose()?;
        let credential = credential.map(|text| text.trim().to_owned());
        let has_credential = credential.is_some() || !url.username().is_empty() || url.password().is_some();
        if has_credential
            && url.scheme() == "http"
            && !is_loopback(&url)
            && !global.allow_plaintext_credentials
        {
            let origin = url.origin().ascii_serialization();
            let error =
                CliError::usage(format_args!("refusing to send a token or password to {origin} without TLS"));
            return Err(error
                .with_hint("use https://, or add --allow-plaintext-credentials if you trust the network"));
        }
        // The client takes the provider of the process. It is no error if that is set already.
        let _ = thalweg_tls::crypto_provider().install_default();
        let cas = match url.scheme() {
            "https" => {
                thalweg_tls::trusted_cas(args.registry_ca_file.as_deref()).map_err(CliError::failed)?
            }
            _ => Vec::new(),
        };
        let cas = cas.iter().filter_map(|ca| Certificate::from_der(ca).ok());
        let client = reqwest::Client::builder()
            .tls_certs_only(cas)
            .timeout(TIMEOUT)
            .build()
            .map_err(CliError::failed)?;
        Ok(Some(Rest { client, url, credential }))
    }

    /// Sends a request. `None`: the registry has answered 404.
    async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        (path, query): (&[&str], &str),
        body: Option<Value>,
    ) -> Result<Option<T>, CliError> {
        let mut url = self.url.clone();
        url.path_segments_mut().into_iter().for_each(|mut segments| _ = segments.pop_if_empty().extend(path));
        url.set_query(Some(query).filter(|query| !query.is_empty()));
        // The URL can have a password.
        let what = format!("{method} {}{}", url.origin().ascii_serialization(), url.path());
        let failed = |why: &dyn std::fmt::Display| CliError::failed(format_args!("{what} has failed: {why}"));
        let unreachable = |error: reqwest::Error| {
            let error = error.without_url();
            failed(
                std::iter::successors(Some(&error as &dyn Error), |error| (*error).source())
                    .last()
                    .unwrap_or(&error),
            )
        };
        let mut request = self.client.request(method, url);
        request = match self.credential.as_deref().map(|text| (text, text.split_once(':'))) {
            Some((_, Some((user, password)))) => request.basic_auth(user, Some(password)),
            Some((token, None)) => request.bearer_auth(token),
            None => request,
        };
        if let Some(body) = body {
            request =
                request.header(CONTENT_TYPE, "application/vnd.schemaregistry.v1+json").body(body.to_string());
        }
        let (mut response, mut bytes) = (request.send().await.map_err(unreachable)?, Vec::new());
        while let Some(chunk) = response.chunk().await.map_err(unreachable)? {
            bytes.extend_from_slice(&chunk);
            if bytes.len() > MAX_BYTES {
                return Err(failed(&format_args!("the answer has more than {} MiB", MAX_BYTES >> 20)));
            }
        }
        match response.status() {
            StatusCode::NOT_FOUND => Ok(None),
            status if status.is_success() => serde_json::from_slice(&bytes)
                .map_err(|error| failed(&format_args!("the answer is not that of a registry: {error}"))),
            status => {
                let text = String::from_iter(String::from_utf8_lossy(&bytes).chars().take(500))
                    .replace(char::is_control, " ");
                let error = failed(&format_args!("{status}: {text}"));
                Err(if status == StatusCode::UNAUTHORIZED {
                    error.with_hint("add --registry-credential-file")
                } else {
                    error
                })
            }
        }
    }

    /// Like [`call`](Self::call), for something that must exist.
    async fn must<T: DeserializeOwned>(
        &self,
        method: Method,
        at: (&[&str], &str),
        body: Option<Value>,
    ) -> Result<T, CliError> {
        let missing =
            || CliError::failed(format_args!("the registry has no /{}; check its URL", at.0.join("/")));
        self.call(method, at, body).await?.ok_or_else(missing)
    }

    /// Reads all versions and settings.
    pub(super) async fn read(&self) -> Result<Content, CliError> {
        let subjects: Vec<String> = self.must(Method::GET, (&["subjects"], "deleted=true"), None).await?;
        let global = self.read_global_settings().await?;
        let global_mode = global.others.get("mode").cloned();
        let mut content = Content::default();
        content.settings.insert(REGISTRY.to_owned(), global);
        let reads = stream::iter(subjects).map(|subject| self.read_subject(subject, global_mode.as_ref()));
        let mut reads = reads.buffered(AT_ONCE);
        while let Some((subject, versions, settings)) = reads.try_next().await? {
            content.versions.extend(versions);
            content.settings.insert(subject, settings);
        }
        if let Some(known) = content.versions.iter().min_by_key(|one| one.deleted) {
            let schema = self.optional(&["schemas", "ids", &known.id.to_string()], "fetchMaxId=true").await;
            content.max_id = schema["maxId"].as_i64().and_then(|id| id.try_into().ok());
        }
        Ok(content)
    }

    /// Reads something that not every registry or credential can tell. Returns null then.
    async fn optional(&self, path: &[&str], query: &str) -> Value {
        match self.call::<Value>(Method::GET, (path, query), None).await {
            Ok(found) => found.unwrap_or_default(),
            Err(error) => {
                warn(&format!("{error}; going on without it"));
                Value::Null
            }
        }
    }

    async fn read_global_settings(&self) -> Result<Settings, CliError> {
        let mut settings: Settings = self.must(Method::GET, (&["config"], ""), None).await?;
        if let Some(mode) = self.optional(&["mode"], "").await.get("mode") {
            settings.others.insert("mode".to_owned(), mode.clone());
        }
        for (name, path) in
            [("exporters", &["exporters"][..]), ("encryption keys", &["dek-registry", "v1", "keks"])]
        {
            settings.others.insert(name.to_owned(), self.optional(path, "").await);
        }
        Ok(settings)
    }

    /// `global_mode` is `None` if the registry does not tell its modes.
    async fn read_subject(
        &self,
        name: String,
        global_mode: Option<&Value>,
    ) -> Result<(String, Vec<Version>, Settings), CliError> {
        let subject = name.as_str();
        let list = ["subjects", subject, "versions"];
        // In this order, a version that is registered meanwhile does not count as deleted.
        let all: Vec<i32> = self.must(Method::GET, (&list, "deleted=true"), None).await?;
        let live = self.call::<Vec<i32>>(Method::GET, (&list, ""), None).await?.unwrap_or_default();
        let mut versions = Vec::new();
        for number in all {
            let path = ["subjects", subject, "versions", &number.to_string()];
            let mut version: Version = self.must(Method::GET, (&path, "deleted=true"), None).await?;
            version.deleted = !live.contains(&number);
            versions.push(version);
        }
        let settings = self.call::<Settings>(Method::GET, (&["config", subject], ""), None).await?;
        let mut settings = settings.unwrap_or_default();
        if let Some(global_mode) = global_mode {
            let own = self.optional(&["mode", subject], "").await;
            if own["mode"] != *global_mode {
                settings.others.insert("mode".to_owned(), own["mode"].clone());
            }
        }
        Ok((name, versions, settings))
    }

    /// Sets the mode of the registry, and returns the one before.
    pub(super) async fn replace_mode(&self, mode: &str) -> Result<String, CliError> {
        let before: Value = self.must(Method::GET, (&["mode"], ""), None).await?;
        self.must::<Value>(Method::PUT, (&["mode"], "force=true"), Some(json!({"mode": mode}))).await?;
        Ok(before["mode"].as_str().unwrap_or("READWRITE").to_owned())
    }

    pub(super) async fn add(&self, version: &Version) -> Result<(), CliError> {
        let mut body = json!(version);
        body.as_object_mut()
            .into_iter()
            .for_each(|fields| fields.retain(|name, _| !["subject", "deleted"].contains(&name.as_str())));
        let answer: Value =
            self.must(Method::POST, (&["subjects", &version.subject, "versions"], ""), Some(body)).await?;
        match answer["id"] == version.id {
            true => Ok(()),
            false => Err(CliError::failed(format_args!(
                "the registry has given the id {}, and not {}",
                answer["id"], version.id
            ))),
        }
    }

    pub(super) async fn delete(&self, version: &Version) -> Result<(), CliError> {
        let path = ["subjects", &version.subject, "versions", &version.version.to_string()];
        self.must::<Value>(Method::DELETE, (&path, ""), None).await.map(drop)
    }

    pub(super) async fn configure(&self, subject: &str, settings: &Settings) -> Result<(), CliError> {
        let path = ["config", subject];
        self.must::<Value>(
            Method::PUT,
            (&path[..if subject.is_empty() { 1 } else { 2 }], ""),
            Some(json!(settings)),
        )
        .await
        .map(drop)
    }
}
