//! [`FolderStore`]: a store in a folder, which fails while another folder is in its place.
//!
//! A file system can be unmounted under a running broker. Uploads would then go into the mount point, and the
//! brokers would delete their own copies.

use crate::partial_files;
use async_trait::async_trait;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryFutureExt};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    ObjectStoreExt, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use std::os::unix::fs::MetadataExt;
use std::sync::{Arc, OnceLock};
use std::{fmt, io};
use thalweg_runtime::blocking;

/// How many files are deleted at the same time.
const PARALLEL_DELETES: usize = 10;

/// The objects in a folder.
#[derive(Debug, Clone)]
pub(crate) struct FolderStore {
    path: Arc<std::path::Path>,
    opened: Arc<OnceLock<Opened>>,
}

#[derive(Debug)]
struct Opened {
    files: Arc<LocalFileSystem>,
    /// The folder's inode. Its device can change with a new mount.
    inode: u64,
}

impl FolderStore {
    /// A store that opens its folder with the first request that finds it.
    pub fn new(path: &std::path::Path) -> FolderStore {
        FolderStore { path: path.into(), opened: Arc::default() }
    }

    /// Opens a folder that exists.
    pub fn open(path: &std::path::Path) -> Result<FolderStore> {
        let store = FolderStore::new(path);
        store.files_blocking()?;
        Ok(store)
    }

    /// The files, if the folder is still the one that was opened.
    async fn files(self) -> Result<Arc<LocalFileSystem>> {
        blocking::run(move || self.files_blocking()).await.map_err(failed)?
    }

    /// Returns the result of a write, unless another folder has taken the store's place just before it.
    async fn confirm_write<T>(&self, result: T) -> Result<T> {
        self.clone().files().await?;
        Ok(result)
    }

    fn files_blocking(&self) -> Result<Arc<LocalFileSystem>> {
        let path = self.path.display();
        let inode = self.path.metadata().ok().filter(|found| found.is_dir()).map(|found| found.ino());
        match (self.opened.get(), inode) {
            (Some(opened), Some(inode)) if opened.inode == inode => Ok(Arc::clone(&opened.files)),
            (Some(_), _) => Err(failed(io::Error::other(format!(
                "{path} is gone or was replaced; mount it again, or restart the broker if it is the right folder"
            )))),
            (None, Some(inode)) => {
                let files = LocalFileSystem::new_with_prefix(&self.path)?
                    .with_fsync(true)
                    .with_automatic_cleanup(true);
                Ok(Arc::clone(&self.opened.get_or_init(|| Opened { files: Arc::new(files), inode }).files))
            }
            (None, None) => {
                Err(failed(io::Error::other(format!("{path} is not a folder; create or mount it"))))
            }
        }
    }

    /// Deletes an object or a partial file.
    async fn delete_file(self, key: Result<Path>) -> Result<Path> {
        let key = key?;
        let files = self.clone().files().await?;
        if partial_files::is_partial(key.as_ref()) {
            let remove = move || partial_files::remove(&self.path, &key).map(|()| key);
            return blocking::run(remove).await.map_err(failed)?.map_err(failed);
        }
        files.delete(&key).await?;
        Ok(key)
    }

    /// Lists the objects, and the partial files that [`partial_files::sweep`] returns.
    async fn list_files(self, prefix: Path) -> Result<BoxStream<'static, Result<ObjectMeta>>> {
        let objects = self.clone().files().await?.list(Some(&prefix));
        let partial =
            blocking::run(move || partial_files::sweep(&self.path, &prefix)).await.map_err(failed)?;
        Ok(objects.chain(stream::iter(partial).map(Ok)).boxed())
    }
}

fn failed(error: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::Generic { store: "folder", source: Box::new(error) }
}

impl fmt::Display for FolderStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "file://{}", self.path.display())
    }
}

#[async_trait]
impl ObjectStore for FolderStore {
    async fn put_opts(&self, key: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        let result = self.clone().files().await?.put_opts(key, payload, options).await?;
        self.confirm_write(result).await
    }

    async fn put_multipart_opts(
        &self,
        key: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        let upload = self.clone().files().await?.put_multipart_opts(key, options).await?;
        self.confirm_write(upload).await
    }

    async fn get_opts(&self, key: &Path, options: GetOptions) -> Result<GetResult> {
        self.clone().files().await?.get_opts(key, options).await
    }

    fn delete_stream(&self, keys: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let store = self.clone();
        keys.map(move |key| store.clone().delete_file(key)).buffered(PARALLEL_DELETES).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.clone().list_files(prefix.cloned().unwrap_or_default()).try_flatten_stream().boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.clone().files().await?.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.clone().files().await?.copy_opts(from, to, options).await?;
        self.confirm_write(()).await
    }
}
