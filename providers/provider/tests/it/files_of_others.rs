//! Files and directories of other people in the way, and one place that has many spellings.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};

use crate::support::{Host, create, delete, done, found, prior, read, update, values};
use anneal_provider::{
    Applied, DirectoryProvider, FileProvider, Made, Observed, PlanRequest, PlannedAction, Provider,
};
use serde_json::{Value, json};

const FILE: &str = "Anneal::File";
const DIRECTORY: &str = "Anneal::Directory";

#[tokio::test]
async fn a_directory_that_somebody_puts_in_the_place_of_ours_is_not_taken_for_it() {
    let (host, directories) = (Host::new(), DirectoryProvider::default());
    let path = host.path("data");
    let wanted = values(json!({"path": path, "force": true}));
    let made = done(create(&directories, &host.call("1", 1), DIRECTORY, &wanted).await);
    fs::remove_dir(&path).unwrap();
    fs::create_dir(&path).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o700)).unwrap();
    fs::write(format!("{path}/rows"), "theirs").unwrap();

    let seen = read(&directories, &host.call("1", 2), DIRECTORY, &made).await;
    assert!(
        matches!(seen, Observed::Absent { because: Some(_) }),
        "{seen:?}"
    );
    let healed = update(&directories, &host.call("1", 3), DIRECTORY, &made, &wanted).await;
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
    let made = done(create(&directories, &host.call("2", 5), DIRECTORY, &adopting).await);
    assert_eq!(mode(), 0o755);
    assert!(fs::exists(format!("{path}/rows")).unwrap());
    assert_eq!(
        delete(&directories, &host.call("2", 6), DIRECTORY, &made).await,
        Ok(Applied::Deleted)
    );
    // With nothing there it is made as ever; a file in the way is not taken over.
    done(create(&directories, &host.call("3", 7), DIRECTORY, &adopting).await);
    fs::remove_dir(&path).unwrap();
    fs::write(&path, "theirs").unwrap();
    let in_the_way = create(&directories, &host.call("4", 8), DIRECTORY, &adopting).await;
    assert!(
        matches!(in_the_way, Ok(Applied::Conflict { .. })),
        "{in_the_way:?}"
    );
    assert_eq!(fs::read_to_string(&path).unwrap(), "theirs");
}

#[tokio::test]
async fn another_spelling_of_its_path_does_not_replace_a_directory() {
    let (host, directories) = (Host::new(), DirectoryProvider::default());
    let call = host.call("1", 1);
    fs::create_dir(host.path("real")).unwrap();
    symlink(host.path("real"), host.path("link")).unwrap();
    let wanted = |path: &str| values(json!({"path": host.path(path), "force": true}));
    let mut made = done(create(&directories, &call, DIRECTORY, &wanted("real/site")).await);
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
            prior: Some(prior(&made)),
            properties: &wanted(path),
            unknown: &[],
            config: &serde_json::Value::Null,
        };
        let planned = directories.plan(request).await.unwrap().action;
        assert_eq!(planned, PlannedAction::Nothing, "{path}");
        made = done(update(&directories, &call, DIRECTORY, &made, &wanted(path)).await);
        assert!(
            found(read(&directories, &call, DIRECTORY, &made).await).as_aimed,
            "{path}"
        );
    }
    let other = update(&directories, &call, DIRECTORY, &made, &wanted("real/other")).await;
    assert!(
        matches!(other, Ok(Applied::NeedsReplace { .. })),
        "{other:?}"
    );
    assert!(fs::exists(host.path("real/site/page")).unwrap());
}

#[tokio::test]
async fn a_relative_path_stays_where_it_was_when_the_engine_runs_elsewhere() {
    let (host, files) = (Host::new(), FileProvider::default());
    let call = host.call("1", 1);
    let path = host.path("page");
    let made = done(create(&files, &call, FILE, &values(json!({"path": path}))).await);
    // As if it had been made by an engine that was started in that directory.
    let mut private: Value = serde_json::from_slice(&made.private).unwrap();
    private["path_as_given"] = json!("page");
    let made = Made {
        private: private.to_string().into(),
        ..made
    };
    let wanted = values(json!({"path": "page", "content": "new"}));
    let changed = done(update(&files, &call, FILE, &made, &wanted).await);
    assert_eq!(changed.physical_id, path);
    assert_eq!(fs::read_to_string(&path).unwrap(), "new");
}

#[tokio::test]
async fn a_hard_link_of_our_file_is_left_to_who_made_it() {
    let (host, files) = (Host::new(), FileProvider::default());
    let (path, theirs) = (host.path("page"), host.path("kept"));
    let wanted = values(json!({"path": path, "content": "one"}));
    let made = done(create(&files, &host.call("1", 1), FILE, &wanted).await);
    fs::hard_link(&path, &theirs).unwrap();
    let changed = values(json!({"path": path, "content": "two"}));
    let made = done(update(&files, &host.call("1", 2), FILE, &made, &changed).await);
    assert_eq!(fs::read_to_string(&theirs).unwrap(), "one");
    assert_eq!(
        delete(&files, &host.call("1", 3), FILE, &made).await,
        Ok(Applied::Deleted)
    );
    assert_eq!(fs::read_to_string(&theirs).unwrap(), "one");
}
