//! [`StoreLocation`]: where the object store is, and how it is opened.

use crate::bucket::{self, Cloud, Environment};
use crate::folder_store::FolderStore;
use crate::store_error::explain;
use object_store::{ObjectStore, ObjectStoreScheme};
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use url::Url;

/// The options that a URL may have. Credentials are not among them, because URLs are shown and logged.
const OPTIONS: [&str; 4] = ["region", "endpoint", "account_name", "virtual_hosted_style_request"];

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
            _ => {
                let cloud = Cloud::of(&url).ok_or_else(|| wrong(FORMS))?;
                bucket::check_url(cloud, &url).map_err(|error| LocationError(error.to_string()))?;
                Ok(StoreLocation::Bucket(url))
            }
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
    /// Like [`open`](Self::open), but a folder need not exist yet. Each request fails until it does.
    pub fn open_lazily(&self) -> Arc<dyn ObjectStore> {
        match self {
            StoreLocation::Folder(path) => Arc::new(FolderStore::new(path)),
            StoreLocation::Bucket(url) => Arc::new(bucket::open(url, &Environment::of_process())),
        }
    }

    /// Makes the client of the store, with the cloud's usual credentials from the environment. Sends no
    /// request. A wrong variable is no error here: each request then fails with
    /// [`crate::TierError::Refused`].
    pub fn open(&self) -> Result<Arc<dyn ObjectStore>, LocationError> {
        match self {
            // A folder is not created, because its file system may not be mounted.
            StoreLocation::Folder(path) if !path.is_dir() => {
                Err(LocationError(format!("{} is not a folder", path.display())))
            }
            StoreLocation::Folder(path) => {
                let store = FolderStore::open(path).map_err(|error| LocationError(explain(&error)))?;
                Ok(Arc::new(store))
            }
            StoreLocation::Bucket(url) => Ok(Arc::new(bucket::open(url, &Environment::of_process()))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_that_fits_into_no_request_is_refused() {
        for bad in ["s3://b?endpoint=host:9000", "s3://b?region=a%0A", "gs://b?region=a", "s3://{b}"] {
            assert!(bad.parse::<StoreLocation>().is_err(), "{bad}");
        }
    }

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
