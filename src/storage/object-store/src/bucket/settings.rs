//! [`Settings`]: the checked settings of a bucket's client.
//!
//! `object_store` puts settings into headers and URLs, and panics if they do not fit there.

use super::{Cloud, SettingError};
use object_store::aws::AmazonS3ConfigKey;
use object_store::azure::AzureConfigKey;
use object_store::gcp::GoogleConfigKey;
use std::collections::BTreeMap;
use url::Url;

/// The settings with the address of the store.
const ENDPOINTS: [&str; 4] =
    ["aws_endpoint", "aws_endpoint_url_s3", "azure_storage_endpoint", "google_base_url"];
/// The settings with the address of a service that issues credentials.
const CREDENTIAL_SERVICES: [&str; 6] = [
    "aws_container_credentials_full_uri",
    "aws_endpoint_url_sts",
    "aws_metadata_endpoint",
    "azure_fabric_token_service_url",
    "azure_msi_endpoint",
    "azure_storage_authority_host",
];
/// The settings that become a part of a URL.
const NAMES: [&str; 4] =
    ["aws_default_region", "aws_region", "azure_storage_account_name", "azure_storage_tenant_id"];
/// The settings that can have several lines.
const DOCUMENTS: [&str; 2] = ["google_service_account_key", "proxy_ca_certificate"];

/// Environment variables, without the whitespace around their values. An empty variable counts as unset.
#[derive(Default)]
pub(crate) struct Environment(BTreeMap<String, String>);

impl Environment {
    pub fn new(variables: impl IntoIterator<Item = (String, String)>) -> Environment {
        let trimmed = variables.into_iter().map(|(name, value)| (name, value.trim().to_owned()));
        Environment(trimmed.filter(|(_, value)| !value.is_empty()).collect())
    }

    /// Reads the variables of this process.
    pub fn of_process() -> Environment {
        let text = |raw: std::ffi::OsString| raw.to_string_lossy().into_owned();
        Environment::new(std::env::vars_os().map(|(name, value)| (text(name), text(value))))
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }
}

/// The values of settings. `object_store` has several names for a setting, and the key is its main name.
pub(super) struct Settings(BTreeMap<String, String>);

impl Settings {
    /// Reads the cloud's variables and the URL's options. An option overrides a variable.
    pub fn read(cloud: Cloud, url: &Url, environment: &Environment) -> Result<Settings, SettingError> {
        let mut values = BTreeMap::new();
        for (name, value) in url.query_pairs().filter(|(_, value)| !value.is_empty()) {
            let key = key_of(cloud, &name)
                .ok_or_else(|| SettingError(format!("{}:// has no option {name}", url.scheme())))?;
            check_value(&key, &value).map_err(|rule| SettingError(format!("the option {name} {rule}")))?;
            values.insert(key, value.into_owned());
        }
        for (name, value) in environment.0.iter().filter(|(name, _)| is_variable_of(cloud, name)) {
            let key = key_of(cloud, &name.to_ascii_lowercase());
            let Some(key) = key.filter(|key| !values.contains_key(key)) else { continue };
            check_value(&key, value).map_err(|rule| SettingError(format!("{name} {rule}")))?;
            values.insert(key, value.clone());
        }
        let mut settings = Settings(values);
        if url.query_pairs().any(|(name, value)| name == "endpoint" && value.starts_with("http://")) {
            settings.0.insert("allow_http".to_owned(), "true".to_owned());
        } else if ENDPOINTS.iter().filter_map(|key| settings.get(key)).any(|url| url.starts_with("http://")) {
            settings.set_default("allow_http", "true");
        }
        Ok(settings)
    }

    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    /// Whether a boolean setting is true, in any spelling that `object_store` accepts.
    pub fn is_on(&self, key: &str) -> bool {
        let value = self.get(key).unwrap_or_default().to_ascii_lowercase();
        ["1", "true", "on", "yes", "y"].contains(&value.as_str())
    }

    /// Sets a value, unless the user has set one.
    pub fn set_default(&mut self, key: &str, value: &str) {
        self.0.entry(key.to_owned()).or_insert_with(|| value.to_owned());
    }

    pub fn remove(&mut self, key: &str) {
        self.0.remove(key);
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }
}

/// Checks the bucket's name and the options of a URL.
pub(crate) fn check_url(cloud: Cloud, url: &Url) -> Result<(), SettingError> {
    if !url.host_str().is_some_and(|bucket| is_alphanumeric_or(bucket, "-._%")) {
        return Err(SettingError("the bucket's name has an invalid character".to_owned()));
    }
    Settings::read(cloud, url, &Environment::default()).map(drop)
}

fn is_variable_of(cloud: Cloud, name: &str) -> bool {
    match cloud {
        Cloud::S3 => name.starts_with("AWS_"),
        Cloud::Azure => name.starts_with("AZURE_") || name == "IDENTITY_ENDPOINT",
        Cloud::Google => name.starts_with("GOOGLE_") || name == "SERVICE_ACCOUNT",
    }
}

/// Returns the main name of a setting, or `None` if `object_store` does not know it.
fn key_of(cloud: Cloud, name: &str) -> Option<String> {
    Some(match cloud {
        Cloud::S3 => name.parse::<AmazonS3ConfigKey>().ok()?.as_ref().to_owned(),
        Cloud::Azure => name.parse::<AzureConfigKey>().ok()?.as_ref().to_owned(),
        Cloud::Google if name == "endpoint" => GoogleConfigKey::BaseUrl.as_ref().to_owned(),
        Cloud::Google => name.parse::<GoogleConfigKey>().ok()?.as_ref().to_owned(),
    })
}

/// The error is the rule that the value breaks.
fn check_value(key: &str, value: &str) -> Result<(), &'static str> {
    if value.contains(char::REPLACEMENT_CHARACTER) {
        Err("must be UTF-8 text")
    } else if value.starts_with('{') && super::google::KEY_FILES.contains(&key) {
        // The error about a missing file would show the key.
        Err("must be the path of a file; put the JSON itself into GOOGLE_SERVICE_ACCOUNT_KEY")
    } else if value.contains(char::is_control) && !DOCUMENTS.contains(&key) {
        Err("must not contain a line break or another control character")
    } else if (ENDPOINTS.contains(&key) || CREDENTIAL_SERVICES.contains(&key)) && !is_http_url(value) {
        Err("must be a URL such as https://HOST:PORT or http://HOST:PORT")
    } else if key == "aws_container_credentials_relative_uri" && !is_url_path(value) {
        Err("must be the path of a URL")
    } else if NAMES.contains(&key) && !is_alphanumeric_or(value, "-._") {
        Err("must consist of letters, digits, '-', '.' and '_'")
    } else {
        Ok(())
    }
}

fn is_http_url(text: &str) -> bool {
    let Some((scheme, rest)) = text.split_once("://") else { return false };
    let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    ["http", "https"].contains(&scheme.to_ascii_lowercase().as_str())
        && is_alphanumeric_or(host, "-._:[]")
        && (path.is_empty() || is_url_path(path))
        && Url::parse(text).is_ok()
}

fn is_url_path(text: &str) -> bool {
    text.starts_with('/') && is_alphanumeric_or(text, "-._~:/%?=&+")
}

/// Whether the text is not empty, and has only ASCII letters, digits and the characters in `others`.
fn is_alphanumeric_or(text: &str, others: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c))
}
