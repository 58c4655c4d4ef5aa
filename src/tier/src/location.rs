//! [`StoreLocation`]: where the object store is, how it is opened, and whether it works.

use crate::TierError;
use crate::error::without_secrets;
use crate::folder_store::FolderStore;
use futures_util::TryStreamExt;
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, ObjectStoreExt, ObjectStoreScheme, RetryConfig};
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;
use url::Url;

/// The options that a URL may have. Credentials are not among them, because URLs are shown and logged.
const OPTIONS: [&str; 4] = ["region", "endpoint", "account_name", "virtual_hosted_style_request"];
/// The maximum number of retries. The callers try again later, too.
const RETRIES: usize = 3;
/// After this time a request is not repeated.
const RETRY_TIME: Duration = Duration::from_secs(10);

/// A bucket with a prefix, or a folder. It has no credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoreLocation {
    /// A folder that all brokers share.
    Folder(PathBuf),
    /// A bucket of S3, GCS or Azure.
    Bucket(Url),
}

/// Why a store cannot be used. The text has no credentials.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct LocationError(String);

impl FromStr for StoreLocation {
    type Err = LocationError;

    fn from_str(text: &str) -> Result<StoreLocation, LocationError> {
        const FORMS: &str =
            "write s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///FOLDER";
        let wrong = |why: &str| LocationError(why.to_owned());
        let url = Url::parse(text.trim()).map_err(|error| LocationError(format!("{error}; {FORMS}")))?;
        let has_user = |url: &Url| {
            url.password().is_some() || (!url.username().is_empty() && !url.scheme().starts_with("abfs"))
        };
        let has_secret = |(key, value): (String, String)| {
            !OPTIONS.contains(&key.as_str())
                || Url::parse(&value).is_ok_and(|endpoint| has_user(&endpoint) || endpoint.query().is_some())
        };
        if has_user(&url) || url.fragment().is_some() || url.query_pairs().into_owned().any(has_secret) {
            let options = OPTIONS.join(", ");
            return Err(LocationError(format!(
                "the only options are {options}; credentials belong in the environment"
            )));
        }
        match ObjectStoreScheme::parse(&url).map(|(scheme, _)| scheme) {
            Ok(ObjectStoreScheme::Local) if url.query().is_some() => Err(wrong("a folder has no options")),
            Ok(ObjectStoreScheme::Local) => {
                url.to_file_path().map(StoreLocation::Folder).map_err(|()| wrong(FORMS))
            }
            Ok(
                ObjectStoreScheme::AmazonS3
                | ObjectStoreScheme::GoogleCloudStorage
                | ObjectStoreScheme::MicrosoftAzure,
            ) => Ok(StoreLocation::Bucket(url)),
            _ => Err(wrong(FORMS)),
        }
    }
}

impl fmt::Display for StoreLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StoreLocation::Folder(path) => write!(f, "file://{}", path.display()),
            StoreLocation::Bucket(url) => url.fmt(f),
        }
    }
}

impl StoreLocation {
    /// Makes the client of the store, with the cloud's usual credentials from the environment. Sends no request.
    pub fn open(&self) -> Result<Arc<dyn ObjectStore>, LocationError> {
        let opened = match self {
            // A folder is not created, because its file system may not be mounted.
            StoreLocation::Folder(path) if !path.is_dir() => {
                return Err(LocationError(format!("{} is not a folder", path.display())));
            }
            StoreLocation::Folder(path) => {
                FolderStore::open(path).map(|store| Arc::new(store) as Arc<dyn ObjectStore>)
            }
            StoreLocation::Bucket(url) => open_bucket(url),
        };
        opened.map_err(|error| LocationError(without_secrets(&error.to_string())))
    }
}

fn open_bucket(url: &Url) -> object_store::Result<Arc<dyn ObjectStore>> {
    // The HTTP client takes the provider of the process. It is no error if that is set already.
    let _ = tokio_rustls::rustls::crypto::ring::default_provider().install_default();
    let (scheme, prefix) = ObjectStoreScheme::parse(url)?;
    let mut options = Vec::from_iter(url.query_pairs().into_owned());
    if options.iter().any(|(key, value)| key == "endpoint" && value.starts_with("http://")) {
        options.push(("allow_http".to_owned(), "true".to_owned()));
    }
    let retry = RetryConfig { max_retries: RETRIES, retry_timeout: RETRY_TIME, ..RetryConfig::default() };
    macro_rules! open {
        ($Builder:ty) => {{
            let mut builder = <$Builder>::from_env().with_url(url.as_str()).with_retry(retry);
            for (key, value) in options {
                builder = builder.with_config(key.parse()?, value);
            }
            Ok(Arc::new(PrefixStore::new(builder.build()?, prefix)))
        }};
    }
    match scheme {
        ObjectStoreScheme::GoogleCloudStorage => open!(GoogleCloudStorageBuilder),
        ObjectStoreScheme::MicrosoftAzure => open!(MicrosoftAzureBuilder),
        _ => open!(AmazonS3Builder),
    }
}

/// Writes, reads, lists and deletes a small object in a cluster's folder. The error names the step that has failed.
pub async fn check(store: &dyn ObjectStore, owner: &str, name: &str) -> Result<(), TierError> {
    let folder = Path::from_iter([owner, "checks"]);
    let key = folder.clone().join(name);
    let failed = |step: &'static str| {
        let key = key.clone();
        move |error| match TierError::of_list(&key, error) {
            TierError::Refused(why) => TierError::Refused(format!("cannot {step}: {why}")),
            TierError::Unavailable(why) => TierError::Unavailable(format!("cannot {step}: {why}")),
            other => other,
        }
    };
    store.put(&key, name.to_owned().into()).await.map_err(failed("write an object"))?;
    store.get_range(&key, 0..1).await.map_err(failed("read an object"))?;
    store.list(Some(&folder)).try_next().await.map_err(failed("list objects"))?;
    store.delete(&key).await.map_err(failed("delete an object"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_with_credentials_is_refused_and_not_repeated() {
        for good in [
            "s3://b",
            "s3://b/p?region=eu-west-1&endpoint=http://127.0.0.1:9",
            "gs://b/p",
            "az://c?account_name=a",
            "file:///a b",
        ] {
            assert!(good.parse::<StoreLocation>().is_ok(), "{good}");
        }
        let with_secret = [
            "s3://id:SECRET@b",
            "s3://b?secret_access_key=SECRET",
            "az://c?sig=SECRET",
            "s3://b?endpoint=https://a:SECRET@h",
        ];
        for bad in
            with_secret.into_iter().chain(["SECRET", "ftp://SECRET", "memory:///", "file://relative/SECRET"])
        {
            assert!(!bad.parse::<StoreLocation>().unwrap_err().to_string().contains("SECRET"), "{bad}");
        }
    }
}
