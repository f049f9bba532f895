//! Whom files and directories belong to: whoever is declared, and else whoever they were given to.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};

use crate::support::{Host, create, done, found, prior, read, told, update, values};
use anneal_provider::{
    DirectoryProvider, FailureClass, FileProvider, ImportRequest, PlanRequest, PlannedAction,
    Provider,
};
use rustix::fs::{XattrFlags, setxattr};
use serde_json::{Value, json};

const FILE: &str = "Anneal::File";
const DIRECTORY: &str = "Anneal::Directory";

/// A user and a group without names.
const APP: u32 = 12_345;
/// Another one.
const SOMEBODY: u32 = 23_456;

/// Nobody else can give files away.
fn is_root() -> bool {
    let is_root = rustix::process::geteuid().is_root();
    if !is_root {
        eprintln!("needs root, to give files away");
    }
    is_root
}

fn holders(path: &str) -> (u32, u32) {
    let is = fs::metadata(path).unwrap();
    (is.uid(), is.gid())
}

#[tokio::test]
async fn a_file_that_was_given_away_stays_whose_it_is_when_its_content_changes() {
    if !is_root() {
        return;
    }
    let (host, files) = (Host::new(), FileProvider::default());
    let path = host.path("key");
    let wanted = |content: &str| values(json!({"path": path, "content": content, "mode": "0600"}));
    let mut made = done(create(&files, &host.call("1", 1), FILE, &wanted("0")).await);
    chown(&path, Some(APP), Some(APP)).unwrap();
    for token in 2..4 {
        let next = wanted(&token.to_string());
        made = done(update(&files, &host.call("1", token), FILE, &made, &next).await);
        assert_eq!(fs::read_to_string(&path).unwrap(), token.to_string());
        assert_eq!(holders(&path), (APP, APP));
    }

    // Somebody who may write beside it puts a file of his own there, and copies the mark. Where marks are no attributes, nobody
    // can.
    let bait = host.path("bait");
    fs::write(&bait, "bait").unwrap();
    chown(&bait, Some(SOMEBODY), Some(SOMEBODY)).unwrap();
    let mark = "user.anneal.instance";
    let _ = setxattr(&*bait, mark, b"cluster-1", XattrFlags::empty());
    fs::rename(&bait, &path).unwrap();
    let secret = wanted("secret");
    done(update(&files, &host.call("1", 5), FILE, &made, &secret).await);
    assert_eq!(fs::read_to_string(&path).unwrap(), "secret");
    assert_eq!(holders(&path).0, 0);
}

#[tokio::test]
async fn an_imported_file_stays_whose_it_is() {
    if !is_root() {
        return;
    }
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
    let made = files.import(&host.call("1", 1).ctx, request).await.unwrap();
    done(update(&files, &host.call("1", 2), FILE, &made, &wanted).await);
    assert_eq!(fs::read_to_string(&path).unwrap(), "new");
    assert_eq!(holders(&path), (APP, APP));
}

#[tokio::test]
async fn a_declared_owner_and_group_are_given_seen_and_mended() {
    if !is_root() {
        return;
    }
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
        let made = done(create(provider, &call, type_name, &to_app).await);
        assert_eq!(holders(&path), (APP, 0), "{type_name}");
        assert!(found(read(provider, &call, type_name, &made).await).as_aimed);

        chown(&path, Some(0), Some(SOMEBODY)).unwrap();
        let seen = found(read(provider, &call, type_name, &made).await);
        let differ = ["owner: \"12345\" is \"0\"", "group: \"root\" is \"23456\""];
        assert_eq!(told(&seen), differ, "{type_name}");
        let made = done(update(provider, &call, type_name, &made, &to_app).await);
        assert_eq!(holders(&path), (APP, 0), "{type_name}");

        let to_root = wanted("root".into(), "root".into());
        let request = PlanRequest {
            type_name,
            prior: Some(prior(&made)),
            properties: &to_root,
            unknown: &[],
            config: &serde_json::Value::Null,
        };
        let planned = provider.plan(request).await.unwrap().action;
        assert!(
            matches!(&planned, PlannedAction::Update { changed } if changed[0].to_string() == "owner"),
            "{planned:?}"
        );
        done(update(provider, &call, type_name, &made, &to_root).await);
        assert_eq!(holders(&path), (0, 0), "{type_name}");
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o7777, 0o750);
    }
}

#[tokio::test]
async fn an_owner_whom_nobody_knows_is_told_and_nothing_is_made() {
    let (host, files) = (Host::new(), FileProvider::default());
    let path = host.path("key");
    let wanted = values(json!({"path": path, "owner": "no-such-user"}));
    let refused = create(&files, &host.call("1", 1), FILE, &wanted).await;
    let failure = refused.unwrap_err();
    assert_eq!(failure.class, FailureClass::Permanent);
    let told = "/etc/passwd has no `no-such-user`";
    assert!(failure.message.contains(told), "{failure}");
    let none = Vec::<String>::new();
    assert_eq!(host.entries(), none);
}
