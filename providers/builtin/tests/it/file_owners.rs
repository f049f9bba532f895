//! Tests that files and directories get their declared owner, or otherwise keep their current
//! owner.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};

use crate::support::{
    Host, create, expect_done, expect_present, format_differences, prior, read, update, values,
};
use anneal_provider::{
    DirectoryProvider, FailureClass, FileProvider, ImportRequest, PlanRequest, PlannedAction,
    Provider,
};
use anneal_test_support::skip;
use rustix::fs::{XattrFlags, setxattr};
use serde_json::{Value, json};

const FILE: &str = "Anneal::File";
const DIRECTORY: &str = "Anneal::Directory";

/// A uid and gid that have no user or group name.
const APP: u32 = 12_345;
/// A second uid and gid that have no user or group name.
const OTHER_USER: u32 = 23_456;

fn require_root() {
    if !rustix::process::geteuid().is_root() {
        skip("needs root, to change the owners of files");
    }
}

fn uid_and_gid(path: &str) -> (u32, u32) {
    let metadata = fs::metadata(path).unwrap();
    (metadata.uid(), metadata.gid())
}

#[tokio::test]
async fn content_update_preserves_changed_owner() {
    require_root();
    let (host, files) = (Host::new(), FileProvider::default());
    let path = host.path("key");
    let wanted = |content: &str| values(json!({"path": path, "content": content, "mode": "0600"}));
    let mut object = expect_done(create(&files, &host.call("1", 1), FILE, &wanted("0")).await);
    chown(&path, Some(APP), Some(APP)).unwrap();
    for token in 2..4 {
        let next = wanted(&token.to_string());
        object = expect_done(update(&files, &host.call("1", token), FILE, &object, &next).await);
        assert_eq!(fs::read_to_string(&path).unwrap(), token.to_string());
        assert_eq!(uid_and_gid(&path), (APP, APP));
    }

    // A user with write access to the directory swaps in their own file with a forged ownership
    // tag. The tag can only be forged on file systems with extended attributes.
    let bait = host.path("bait");
    fs::write(&bait, "bait").unwrap();
    chown(&bait, Some(OTHER_USER), Some(OTHER_USER)).unwrap();
    let mark = "user.anneal.instance";
    let _ = setxattr(&*bait, mark, b"cluster-1", XattrFlags::empty());
    fs::rename(&bait, &path).unwrap();
    let secret = wanted("secret");
    expect_done(update(&files, &host.call("1", 5), FILE, &object, &secret).await);
    assert_eq!(fs::read_to_string(&path).unwrap(), "secret");
    assert_eq!(uid_and_gid(&path).0, 0);
}

#[tokio::test]
async fn imported_file_keeps_its_owner() {
    require_root();
    let (host, files) = (Host::new(), FileProvider::default());
    let path = host.path("key");
    fs::write(&path, "old").unwrap();
    chown(&path, Some(APP), Some(APP)).unwrap();
    let wanted = values(json!({"path": path, "content": "new"}));
    let request = ImportRequest {
        type_name: FILE,
        physical_id: &path,
        properties: &wanted,
        private: &[],
    };
    let imported = files.import(&host.call("1", 1).ctx, request).await.unwrap();
    expect_done(update(&files, &host.call("1", 2), FILE, &imported, &wanted).await);
    assert_eq!(fs::read_to_string(&path).unwrap(), "new");
    assert_eq!(uid_and_gid(&path), (APP, APP));
}

#[tokio::test]
async fn declared_owner_and_group_are_set_and_repaired() {
    require_root();
    let host = Host::new();
    let providers: [(&dyn Provider, _); 2] = [
        (&FileProvider::default(), FILE),
        (&DirectoryProvider::default(), DIRECTORY),
    ];
    for (provider, type_name) in providers {
        let (call, path) = (host.call(type_name, 1), host.path(type_name));
        let wanted = |owner: Value, group: Value| {
            values(json!({"path": path, "mode": "0750", "owner": owner, "group": group}))
        };
        let to_app = wanted(APP.into(), "root".into());
        let object = expect_done(create(provider, &call, type_name, &to_app).await);
        assert_eq!(uid_and_gid(&path), (APP, 0), "{type_name}");
        assert!(expect_present(read(provider, &call, type_name, &object).await).as_aimed);

        chown(&path, Some(0), Some(OTHER_USER)).unwrap();
        let seen = expect_present(read(provider, &call, type_name, &object).await);
        let differ = ["owner: \"12345\" is \"0\"", "group: \"root\" is \"23456\""];
        assert_eq!(format_differences(&seen), differ, "{type_name}");
        let object = expect_done(update(provider, &call, type_name, &object, &to_app).await);
        assert_eq!(uid_and_gid(&path), (APP, 0), "{type_name}");

        let to_root = wanted("root".into(), "root".into());
        let request = PlanRequest {
            type_name,
            prior: Some(prior(&object)),
            properties: &to_root,
            unknown: &[],
            config: &serde_json::Value::Null,
        };
        let planned = provider.plan(request).await.unwrap().action;
        assert!(
            matches!(&planned, PlannedAction::Update { changed } if changed[0].to_string() == "owner"),
            "{planned:?}"
        );
        expect_done(update(provider, &call, type_name, &object, &to_root).await);
        assert_eq!(uid_and_gid(&path), (0, 0), "{type_name}");
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o7777, 0o750);
    }
}

#[tokio::test]
async fn unknown_owner_fails_without_creating_file() {
    let (host, files) = (Host::new(), FileProvider::default());
    let path = host.path("key");
    let wanted = values(json!({"path": path, "owner": "no-such-user"}));
    let refused = create(&files, &host.call("1", 1), FILE, &wanted).await;
    let failure = refused.unwrap_err();
    assert_eq!(failure.class, FailureClass::Permanent);
    let expected = "`no-such-user` was not found in /etc/passwd";
    assert!(failure.message.contains(expected), "{failure}");
    let none = Vec::<String>::new();
    assert_eq!(host.entries(), none);
}
