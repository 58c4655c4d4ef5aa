//! Builds the client for a bucket of S3, Azure or Google, from its URL and the environment.

mod credentials;
mod google;
mod s3;
mod settings;
mod store;
#[cfg(test)]
mod tests;
mod transport;

pub(crate) use settings::{Environment, check_url};
pub(crate) use store::{BucketStore, without_panic};

use crate::store_error::explain;
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, ObjectStoreScheme};
use settings::Settings;
use std::sync::Arc;
use transport::Connector;
use url::Url;

/// The API of a bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cloud {
    S3,
    Azure,
    Google,
}

impl Cloud {
    /// Returns `None` if the URL does not name a bucket.
    pub fn of(url: &Url) -> Option<Cloud> {
        match ObjectStoreScheme::parse(url).ok()?.0 {
            ObjectStoreScheme::AmazonS3 => Some(Cloud::S3),
            ObjectStoreScheme::MicrosoftAzure => Some(Cloud::Azure),
            ObjectStoreScheme::GoogleCloudStorage => Some(Cloud::Google),
            _ => None,
        }
    }
}

/// A setting or credential that cannot be used. The text names it, and never has its value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct SettingError(String);

impl From<object_store::Error> for SettingError {
    fn from(error: object_store::Error) -> SettingError {
        SettingError(explain(&error))
    }
}

/// Builds the client. Sends no request.
///
/// With a wrong setting, the result refuses every request and names the setting. A broker then handles it
/// like a wrong key: it still serves its local records, and reports the problem.
pub(crate) fn open(url: &Url, environment: &Environment) -> BucketStore {
    // Google returns a version for every object, also without versioning.
    let detects_versioning = Cloud::of(url) != Some(Cloud::Google);
    BucketStore::new(client(url, environment), detects_versioning)
}

/// Collects and checks all settings of the client.
fn settings(cloud: Cloud, url: &Url, environment: &Environment) -> Result<Settings, SettingError> {
    let mut settings = Settings::read(cloud, url, environment)?;
    credentials::check(cloud, &settings, environment)?;
    match cloud {
        Cloud::S3 => s3::complete(&mut settings, url)?,
        Cloud::Google => google::load_key(&mut settings)?,
        Cloud::Azure => {}
    }
    Ok(settings)
}

fn client(url: &Url, environment: &Environment) -> Result<Arc<dyn ObjectStore>, SettingError> {
    // The HTTP client takes the provider of the process. It is no error if that is set already.
    let _ = thalweg_tls::crypto_provider().install_default();
    let cloud = Cloud::of(url).ok_or_else(|| SettingError("the URL names no bucket".to_owned()))?;
    let (_, prefix) = ObjectStoreScheme::parse(url).map_err(object_store::Error::from)?;
    let settings = settings(cloud, url, environment)?;
    let private_cas = if cloud == Cloud::S3 { s3::private_cas(environment)? } else { Vec::new() };
    // The builders have the same methods, but no common trait.
    macro_rules! build {
        ($Builder:ty) => {{
            let mut builder = <$Builder>::new()
                .with_url(url.as_str())
                .with_retry(transport::quick_retries())
                .with_http_connector(Connector {
                    private_cas,
                    has_timeout: settings.get("timeout").is_some(),
                });
            for (key, value) in settings.iter() {
                builder = builder.with_config(key.parse()?, value);
            }
            Ok(Arc::new(PrefixStore::new(builder.build()?, prefix)))
        }};
    }
    match cloud {
        Cloud::S3 => build!(AmazonS3Builder),
        Cloud::Azure => build!(MicrosoftAzureBuilder),
        Cloud::Google => build!(GoogleCloudStorageBuilder),
    }
}
