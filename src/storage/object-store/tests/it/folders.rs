//! A store in a folder: deletions, and the files that a crash leaves.

use futures_util::StreamExt;
use std::fs::{self, File};
use std::path::Path;
use std::time::SystemTime;
use thalweg_object_store::{Key, StoreLocation, delete, topics};
use thalweg_types::TopicId;

fn create(file: &Path) -> File {
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    File::create(file).unwrap()
}

#[tokio::test]
async fn a_key_that_cannot_be_deleted_does_not_keep_the_others() {
    let root = tempfile::tempdir().unwrap();
    let store = StoreLocation::Folder(root.path().to_owned()).open().unwrap();
    create(&root.path().join("held/inside"));
    let mut keys = vec![Key::from("gone"), Key::from("held")];
    for number in 0..50 {
        create(&root.path().join(number.to_string()));
        keys.push(number.to_string().into());
    }
    let error = delete(&*store, keys).await.unwrap_err();
    assert!(error.to_string().contains("held"), "{error}");
    assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1);
}

#[tokio::test]
async fn a_partial_file_goes_when_it_is_abandoned_or_with_its_topic() {
    let root = tempfile::tempdir().unwrap();
    let store = StoreLocation::Folder(root.path().to_owned()).open().unwrap();
    let id = TopicId([1; 16]);
    let topic = root.path().join(format!("a/{id}"));
    create(&topic.join("0/old.log#1")).set_modified(SystemTime::UNIX_EPOCH).unwrap();
    create(&topic.join("0/new.log#1"));
    create(&root.path().join("a/histories/mark#1"));
    assert_eq!(store.list(Some(&"a".into())).count().await, 1);
    assert!(!topic.join("0/old.log#1").exists() && topic.join("0/new.log#1").exists());
    topics::purge(&*store, "a", id).await.unwrap();
    assert!(!topic.exists());
}
