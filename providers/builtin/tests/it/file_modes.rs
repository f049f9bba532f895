//! The mode of a file or directory whose template sets none.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;

use anneal_provider::{
    ActionKind, Aim, DirectoryProvider, FileProvider, PlanRequest, PlannedAction, Prior, Progress,
    Provider as _, ReadRequest,
};
use serde_json::{Value, json};

use crate::support::{
    Call, Host, create, expect_done, expect_present, format_differences, prior, probe, update,
    values,
};

const FILE: &str = "Anneal::File";

struct SecretContent;

impl Progress for SecretContent {
    fn physical_id(&self, _physical_id: &str) {}

    fn has_secret(&self, property: &str) -> bool {
        property == "content"
    }
}

fn secret_call(host: &Host) -> Call {
    let mut call = host.call("1", 1);
    call.ctx.progress = Some(Arc::new(SecretContent));
    call
}

fn mode(path: &str) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o7777
}

fn chmod(path: &str, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

#[tokio::test]
async fn secret_content_is_private_and_stays_so() {
    let (host, files) = (Host::new(), FileProvider::default());
    let (call, path) = (secret_call(&host), host.path("db.conf"));
    let wanted = values(json!({"path": path, "content": "password"}));
    let object = expect_done(create(&files, &call, FILE, &wanted).await);
    assert_eq!(mode(&path), 0o600);

    let aim = Aim::new(ActionKind::Create, Some(&wanted));
    let probed = expect_present(probe(&files, &host.call("1", 2), FILE, aim).await);
    assert!(probed.as_aimed);
    assert_eq!(probed.made.private, object.private);
    let request = PlanRequest {
        type_name: FILE,
        prior: Some(prior(&object)),
        properties: &wanted,
        unknown: &[],
        config: &Value::Null,
    };
    assert_eq!(
        files.plan(request).await.unwrap().action,
        PlannedAction::Nothing
    );

    chmod(&path, 0o644);
    let request = ReadRequest {
        type_name: FILE,
        prior: Prior {
            properties: Some(&wanted),
            ..prior(&object)
        },
        aim: None,
    };
    let found = expect_present(files.read(&call.ctx, request).await.unwrap());
    assert_eq!(format_differences(&found), [r#"mode: "0600" is "0644""#]);
    expect_done(update(&files, &call, FILE, &object, &wanted).await);
    assert_eq!(mode(&path), 0o600);
}

#[tokio::test]
async fn existing_file_keeps_its_mode_until_it_gets_a_new_secret() {
    let (host, files) = (Host::new(), FileProvider::default());
    let path = host.path("db.conf");
    let mut wanted = values(json!({"path": path, "content": "first"}));
    let mut object = expect_done(create(&files, &host.call("1", 1), FILE, &wanted).await);
    for (content, declared, expected) in [
        ("first", Value::Null, 0o644),
        ("second", Value::Null, 0o600),
        ("third", json!("0644"), 0o644),
    ] {
        wanted.insert("content".to_owned(), content.into());
        wanted.insert("mode".to_owned(), declared);
        object = expect_done(update(&files, &secret_call(&host), FILE, &object, &wanted).await);
        assert_eq!(mode(&path), expected, "{content}");
    }
}

#[tokio::test]
async fn default_mode_opens_up_no_existing_object() {
    let (host, files) = (Host::new(), FileProvider::default());
    let (call, path) = (host.call("1", 1), host.path("theirs"));
    fs::write(&path, "theirs").unwrap();
    chmod(&path, 0o660);
    let wanted = values(json!({"path": path, "content": "ours", "overwrite": true}));
    let object = expect_done(create(&files, &call, FILE, &wanted).await);
    assert_eq!(mode(&path), 0o640);
    chmod(&path, 0o600);
    expect_done(update(&files, &call, FILE, &object, &wanted).await);
    assert_eq!(mode(&path), 0o600);

    let path = host.path("data");
    fs::create_dir(&path).unwrap();
    chmod(&path, 0o700);
    let wanted = values(json!({"path": path, "adopt": true}));
    let (directories, call) = (DirectoryProvider::default(), host.call("2", 2));
    expect_done(create(&directories, &call, "Anneal::Directory", &wanted).await);
    assert_eq!(mode(&path), 0o700);
}
