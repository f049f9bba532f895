//! Tests for foreign files and directories at a managed path, and for equivalent spellings of a
//! path.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};

use crate::support::{
    Host, create, delete, expect_done, expect_present, prior, read, update, values,
};
use anneal_provider::{
    Applied, DirectoryProvider, FileProvider, ObjectState, Observed, PlanRequest, PlannedAction,
    Provider,
};
use serde_json::{Value, json};

const FILE: &str = "Anneal::File";
const DIRECTORY: &str = "Anneal::Directory";

#[tokio::test]
async fn substituted_directory_is_not_treated_as_owned() {
    let (host, directories) = (Host::new(), DirectoryProvider::default());
    let path = host.path("data");
    let wanted = values(json!({"path": path, "force": true}));
    let created = expect_done(create(&directories, &host.call("1", 1), DIRECTORY, &wanted).await);
    fs::remove_dir(&path).unwrap();
    fs::create_dir(&path).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o700)).unwrap();
    fs::write(format!("{path}/rows"), "theirs").unwrap();

    let seen = read(&directories, &host.call("1", 2), DIRECTORY, &created).await;
    assert!(
        matches!(seen, Observed::Absent { because: Some(_) }),
        "{seen:?}"
    );
    let healed = update(
        &directories,
        &host.call("1", 3),
        DIRECTORY,
        &created,
        &wanted,
    )
    .await;
    assert_eq!(healed, Ok(Applied::Gone));
    let again = create(&directories, &host.call("2", 4), DIRECTORY, &wanted).await;
    assert!(
        matches!(&again, Ok(Applied::Conflict { message, .. }) if message.contains("adopt: true")),
        "{again:?}"
    );
    let mode = || fs::metadata(&path).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(), 0o700);
    assert!(fs::exists(format!("{path}/rows")).unwrap());

    let mut adopting = wanted.clone();
    adopting.insert("adopt".to_owned(), json!(true));
    let created = expect_done(create(&directories, &host.call("2", 5), DIRECTORY, &adopting).await);
    assert_eq!(mode(), 0o700);
    assert!(fs::exists(format!("{path}/rows")).unwrap());
    assert_eq!(
        delete(&directories, &host.call("2", 6), DIRECTORY, &created).await,
        Ok(Applied::Deleted)
    );
    // With `adopt`, a missing directory is created as usual, but a regular file at the path is not
    // adopted.
    expect_done(create(&directories, &host.call("3", 7), DIRECTORY, &adopting).await);
    fs::remove_dir(&path).unwrap();
    fs::write(&path, "theirs").unwrap();
    let blocked = create(&directories, &host.call("4", 8), DIRECTORY, &adopting).await;
    assert!(
        matches!(blocked, Ok(Applied::Conflict { .. })),
        "{blocked:?}"
    );
    assert_eq!(fs::read_to_string(&path).unwrap(), "theirs");
}

#[tokio::test]
async fn equivalent_path_does_not_replace_directory() {
    let (host, directories) = (Host::new(), DirectoryProvider::default());
    let call = host.call("1", 1);
    fs::create_dir(host.path("real")).unwrap();
    symlink(host.path("real"), host.path("link")).unwrap();
    let wanted = |path: &str| values(json!({"path": host.path(path), "force": true}));
    let mut object =
        expect_done(create(&directories, &call, DIRECTORY, &wanted("real/site")).await);
    fs::write(host.path("real/site/page"), "x").unwrap();
    for path in [
        "real/./site",
        "real/site/",
        "real/x/../site",
        "real//site",
        "link/site",
    ] {
        let request = PlanRequest {
            type_name: DIRECTORY,
            prior: Some(prior(&object)),
            properties: &wanted(path),
            unknown: &[],
            config: &serde_json::Value::Null,
        };
        let planned = directories.plan(request).await.unwrap().action;
        assert_eq!(planned, PlannedAction::Nothing, "{path}");
        object = expect_done(update(&directories, &call, DIRECTORY, &object, &wanted(path)).await);
        assert!(
            expect_present(read(&directories, &call, DIRECTORY, &object).await).as_aimed,
            "{path}"
        );
    }
    let other = update(
        &directories,
        &call,
        DIRECTORY,
        &object,
        &wanted("real/other"),
    )
    .await;
    assert!(
        matches!(other, Ok(Applied::NeedsReplace { .. })),
        "{other:?}"
    );
    assert!(fs::exists(host.path("real/site/page")).unwrap());
}

#[tokio::test]
async fn relative_path_is_stable_across_working_directories() {
    let (host, files) = (Host::new(), FileProvider::default());
    let call = host.call("1", 1);
    let path = host.path("page");
    let object = expect_done(create(&files, &call, FILE, &values(json!({"path": path}))).await);
    // Simulate a file that was created from a relative path, by an engine with a different working
    // directory.
    let mut private: Value = serde_json::from_slice(&object.private).unwrap();
    private["path_as_given"] = json!("page");
    let object = ObjectState {
        private: private.to_string().into(),
        ..object
    };
    let wanted = values(json!({"path": "page", "content": "new"}));
    let changed = expect_done(update(&files, &call, FILE, &object, &wanted).await);
    assert_eq!(changed.physical_id, path);
    assert_eq!(fs::read_to_string(&path).unwrap(), "new");
}

#[tokio::test]
async fn hard_link_to_managed_file_is_left_unchanged() {
    let (host, files) = (Host::new(), FileProvider::default());
    let (path, theirs) = (host.path("page"), host.path("kept"));
    let wanted = values(json!({"path": path, "content": "one"}));
    let object = expect_done(create(&files, &host.call("1", 1), FILE, &wanted).await);
    fs::hard_link(&path, &theirs).unwrap();
    let changed = values(json!({"path": path, "content": "two"}));
    let object = expect_done(update(&files, &host.call("1", 2), FILE, &object, &changed).await);
    assert_eq!(fs::read_to_string(&theirs).unwrap(), "one");
    assert_eq!(
        delete(&files, &host.call("1", 3), FILE, &object).await,
        Ok(Applied::Deleted)
    );
    assert_eq!(fs::read_to_string(&theirs).unwrap(), "one");
}
