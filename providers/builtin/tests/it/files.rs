//! Tests for `Anneal::File` and `Anneal::Directory`, including conflicts, drift and lost calls.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use crate::support::format_differences;
use crate::support::{
    Call, Host, create, delete, expect_done, expect_present, prior, probe, read, update, values,
};
use anneal_provider::{
    ActionKind, Aim, Applied, BootTime, DirectoryProvider, FailureClass, FailureEffect,
    FileProvider, ObjectState, Observed, PlanRequest, PlannedAction, Prior, Provider, ReadRequest,
    Values,
};
use serde_json::json;

/// Reads the file, passing its last applied properties to the provider.
async fn read_with_properties(
    files: &FileProvider,
    call: &Call,
    object: &ObjectState,
    properties: &Values,
) -> Observed {
    let prior = Prior {
        properties: Some(properties),
        ..prior(object)
    };
    let request = ReadRequest {
        type_name: FILE,
        prior,
        aim: None,
    };
    files.read(&call.ctx, request).await.unwrap()
}

const FILE: &str = "Anneal::File";
const DIRECTORY: &str = "Anneal::Directory";

#[tokio::test]
async fn file_is_created_updated_and_deleted() {
    let (host, files) = (Host::new(), FileProvider::default());
    let call = host.call("1", 10);
    let path = host.path("motd");
    let object = expect_done(
        create(
            &files,
            &call,
            FILE,
            &values(json!({"path": path, "content": "hello", "mode": "0600"})),
        )
        .await,
    );
    assert_eq!(fs::read_to_string(&path).unwrap(), "hello");
    assert_eq!(
        fs::metadata(&path).unwrap().permissions().mode() & 0o7777,
        0o600
    );
    assert_eq!(object.physical_id, path);
    assert_eq!(object.attributes["path"], json!(path));
    let digest = "sha256:2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824";
    assert_eq!(object.attributes["digest"], json!(digest));

    let object = expect_done(
        update(
            &files,
            &call,
            FILE,
            &object,
            &values(json!({"path": path, "content": "bye"})),
        )
        .await,
    );
    assert_eq!(fs::read_to_string(&path).unwrap(), "bye");
    assert_eq!(
        fs::metadata(&path).unwrap().permissions().mode() & 0o7777,
        0o600
    );

    assert_eq!(
        delete(&files, &call, FILE, &object).await.unwrap(),
        Applied::Deleted
    );
    assert_eq!(
        delete(&files, &call, FILE, &object).await.unwrap(),
        Applied::Gone
    );
    let (left, none) = (host.entries(), Vec::<String>::new());
    assert_eq!(left, none);
    let records = fs::read_dir(host.path("host/files")).unwrap().count();
    assert_eq!(records, 0, "a deleted file should have no record");
}

#[tokio::test]
async fn foreign_file_conflicts_and_is_left_unchanged() {
    let (host, files) = (Host::new(), FileProvider::default());
    let path = host.path("theirs");
    fs::write(&path, "theirs").unwrap();
    let wanted = values(json!({"path": path, "content": "ours"}));
    let Applied::Conflict {
        physical_id,
        message,
    } = create(&files, &host.call("1", 1), FILE, &wanted)
        .await
        .unwrap()
    else {
        panic!("expected a conflict")
    };
    assert_eq!(physical_id, path);
    assert!(message.contains("overwrite"), "{message}");
    assert_eq!(fs::read_to_string(&path).unwrap(), "theirs");

    let mut wanted = wanted;
    wanted.insert("overwrite".to_owned(), json!(true));
    let created = expect_done(create(&files, &host.call("1", 2), FILE, &wanted).await);
    assert_eq!(fs::read_to_string(&path).unwrap(), "ours");

    // Another instance can neither adopt nor delete the file.
    let other = values(json!({"path": path, "content": "other"}));
    assert!(matches!(
        create(&files, &host.call("2", 3), FILE, &other)
            .await
            .unwrap(),
        Applied::Conflict { .. }
    ));
    assert_eq!(
        delete(&files, &host.call("2", 3), FILE, &created)
            .await
            .unwrap(),
        Applied::Gone
    );
    assert_eq!(fs::read_to_string(&path).unwrap(), "ours");
}

#[tokio::test]
async fn lost_create_is_found_by_tag_and_safely_repeated() {
    let (host, files) = (Host::new(), FileProvider::default());
    let path = host.path("config");
    let wanted = values(json!({"path": path, "content": "v1"}));
    let aim = Aim::new(ActionKind::Create, Some(&wanted));
    assert_eq!(
        probe(&files, &host.call("1", 1), FILE, aim).await,
        Observed::absent()
    );

    expect_done(create(&files, &host.call("1", 1), FILE, &wanted).await);
    // Pretend that the create's result never reached the cluster. Another engine, with a higher
    // fencing token, then checks whether the file was created.
    let observed = expect_present(probe(&files, &host.call("1", 2), FILE, aim).await);
    assert!(observed.as_aimed, "{:?}", format_differences(&observed));
    assert_eq!(observed.made.physical_id, path);
    // Change the desired content before the next probe. The probe must still find the file that the
    // create wrote, and report that its content differs.
    let newer = values(json!({"path": path, "content": "v2"}));
    let aim = Aim::new(ActionKind::Create, Some(&newer));
    assert!(!expect_present(probe(&files, &host.call("1", 3), FILE, aim).await).as_aimed);
    expect_done(create(&files, &host.call("1", 4), FILE, &newer).await);
    assert_eq!(fs::read_to_string(&path).unwrap(), "v2");
    assert_eq!(
        probe(&files, &host.call("2", 5), FILE, aim).await,
        Observed::absent()
    );
}

#[tokio::test]
async fn manual_edit_is_reported_per_property_and_repaired() {
    let (host, files) = (Host::new(), FileProvider::default());
    let (call, path) = (host.call("1", 1), host.path("page"));
    let wanted = values(json!({"path": path, "content": "right", "mode": "0640"}));
    let object = expect_done(create(&files, &call, FILE, &wanted).await);
    assert!(expect_present(read(&files, &call, FILE, &object).await).as_aimed);

    // Simulate an editor that renames a new file into place, which also drops the ownership tag.
    fs::write(host.path("page.new"), "wrong").unwrap();
    fs::set_permissions(host.path("page.new"), fs::Permissions::from_mode(0o666)).unwrap();
    fs::rename(host.path("page.new"), &path).unwrap();
    let observed = expect_present(read(&files, &call, FILE, &object).await);
    let diff = format_differences(&observed).join("\n");
    assert!(
        diff.contains("content: \"sha256:") && !diff.contains("wrong"),
        "{diff}"
    );
    assert!(diff.contains("mode: \"0640\" is \"0666\""), "{diff}");
    assert!(diff.contains("mark: \"cluster-1\" is \"none\""), "{diff}");
    assert_eq!(observed.made.private, object.private);
    // Given the last applied properties, the diff shows the expected and the actual text instead of
    // digests. Redaction is the caller's responsibility.
    let observed = expect_present(read_with_properties(&files, &call, &object, &wanted).await);
    assert_eq!(
        format_differences(&observed)[0],
        "content: \"right\" is \"wrong\""
    );

    // A file without our ownership tag is not deleted.
    assert_eq!(
        delete(&files, &call, FILE, &object).await.unwrap(),
        Applied::Gone
    );
    let object = expect_done(update(&files, &call, FILE, &object, &wanted).await);
    assert!(expect_present(read(&files, &call, FILE, &object).await).as_aimed);
    assert_eq!(fs::read_to_string(&path).unwrap(), "right");

    fs::remove_file(&path).unwrap();
    assert_eq!(read(&files, &call, FILE, &object).await, Observed::absent());
    assert_eq!(
        update(&files, &call, FILE, &object, &wanted).await.unwrap(),
        Applied::Gone
    );
}

#[tokio::test]
async fn path_change_requires_replacement() {
    let (host, files) = (Host::new(), FileProvider::default());
    let call = host.call("1", 1);
    let created = expect_done(
        create(
            &files,
            &call,
            FILE,
            &values(json!({"path": host.path("a"), "content": "x"})),
        )
        .await,
    );
    let moved = values(json!({"path": host.path("b"), "content": "x"}));
    let applied = update(&files, &call, FILE, &created, &moved).await.unwrap();
    assert!(
        matches!(&applied, Applied::NeedsReplace { because } if because[0].to_string() == "path"),
        "{applied:?}"
    );
    assert!(!fs::exists(host.path("b")).unwrap());

    let plan = async |properties| {
        let request = PlanRequest {
            type_name: FILE,
            prior: Some(prior(&created)),
            properties,
            unknown: &[],
            config: &serde_json::Value::Null,
        };
        files.plan(request).await.unwrap().action
    };
    assert!(matches!(plan(&moved).await, PlannedAction::Replace { .. }));
    let same = values(json!({"path": host.path("a"), "content": "x", "mode": "644"}));
    assert_eq!(plan(&same).await, PlannedAction::Nothing);
    let other = values(json!({"path": host.path("a"), "content": "y"}));
    assert!(
        matches!(plan(&other).await, PlannedAction::Update { changed } if changed[0].to_string() == "content")
    );
}

#[tokio::test]
async fn call_with_expired_lease_has_no_effect() {
    let (host, files) = (Host::new(), FileProvider::default());
    let (call, path) = (host.call("1", 1), host.path("late"));
    call.lease.send(BootTime::now()).unwrap();
    let failure = create(
        &files,
        &call,
        FILE,
        &values(json!({"path": path, "content": "x"})),
    )
    .await
    .unwrap_err();
    assert_eq!(
        (failure.class, failure.verdict),
        (FailureClass::Aborted, FailureEffect::NothingDone)
    );
    assert!(host.entries().is_empty() && !fs::exists(host.path("host")).unwrap());
}

#[tokio::test]
async fn write_and_validation_errors_have_clear_messages() {
    let (host, files) = (Host::new(), FileProvider::default());
    let call = host.call("1", 1);
    let path = host.path("no/such/file");
    let failure = create(
        &files,
        &call,
        FILE,
        &values(json!({"path": path, "content": "x"})),
    )
    .await
    .unwrap_err();
    assert!(
        failure
            .message
            .contains("the parent directory does not exist"),
        "{failure}"
    );
    assert_eq!(
        (failure.class, failure.verdict),
        (FailureClass::Permanent, FailureEffect::NothingDone)
    );

    let wrong = values(json!({"path": host.path("x"), "mode": "rw", "contents": "x"}));
    let found = files.validate(FILE, &wrong, &[]).await;
    let messages: Vec<String> = found
        .iter()
        .map(|one| format!("{}: {}", one.path, one.message))
        .collect();
    assert_eq!(
        messages,
        [
            "mode: expected an octal mode such as \"0644\", found a string",
            "contents: unknown property `contents`; did you mean `content`?"
        ]
    );
}

#[tokio::test]
async fn non_empty_directory_is_deleted_only_with_force() {
    let (host, directories) = (Host::new(), DirectoryProvider::default());
    let (call, path) = (host.call("1", 1), host.path("site"));
    let plain = values(json!({"path": path, "mode": "0750"}));
    let object = expect_done(create(&directories, &call, DIRECTORY, &plain).await);
    assert_eq!(
        fs::metadata(&path).unwrap().permissions().mode() & 0o7777,
        0o750
    );
    assert_eq!(object.attributes["path"], json!(path));
    assert!(expect_present(read(&directories, &call, DIRECTORY, &object).await).as_aimed);

    fs::create_dir(format!("{path}/inner")).unwrap();
    fs::write(format!("{path}/inner/page"), "x").unwrap();
    let failure = delete(&directories, &call, DIRECTORY, &object)
        .await
        .unwrap_err();
    assert!(
        failure.message.contains("not empty (contains inner)"),
        "{failure}"
    );
    assert_eq!(
        (failure.class, failure.verdict),
        (FailureClass::Transient, FailureEffect::NothingDone)
    );

    let forced = values(json!({"path": path, "mode": "0750", "force": true}));
    let object = expect_done(update(&directories, &call, DIRECTORY, &object, &forced).await);
    assert_eq!(
        delete(&directories, &call, DIRECTORY, &object)
            .await
            .unwrap(),
        Applied::Deleted
    );
    assert!(!fs::exists(&path).unwrap());
    assert_eq!(
        delete(&directories, &call, DIRECTORY, &object)
            .await
            .unwrap(),
        Applied::Gone
    );
}

#[tokio::test]
async fn foreign_directory_conflicts_and_is_never_deleted() {
    let (host, directories) = (Host::new(), DirectoryProvider::default());
    let path = host.path("theirs");
    fs::create_dir(&path).unwrap();
    let wanted = values(json!({"path": path, "force": true}));
    let applied = create(&directories, &host.call("1", 1), DIRECTORY, &wanted)
        .await
        .unwrap();
    assert!(matches!(applied, Applied::Conflict { .. }), "{applied:?}");

    // An instance creates the directory, which is then removed and recreated externally.
    fs::remove_dir(&path).unwrap();
    let created = expect_done(create(&directories, &host.call("1", 2), DIRECTORY, &wanted).await);
    fs::remove_dir(&path).unwrap();
    fs::create_dir(&path).unwrap();
    assert_eq!(
        delete(&directories, &host.call("1", 3), DIRECTORY, &created)
            .await
            .unwrap(),
        Applied::Gone
    );
    assert!(fs::exists(&path).unwrap());
}

#[tokio::test]
async fn lost_directory_create_is_found_by_probe() {
    let (host, directories) = (Host::new(), DirectoryProvider::default());
    let path = host.path("site");
    let wanted = values(json!({"path": path}));
    expect_done(create(&directories, &host.call("1", 1), DIRECTORY, &wanted).await);
    let aim = Aim::new(ActionKind::Create, Some(&wanted));
    assert!(expect_present(probe(&directories, &host.call("1", 2), DIRECTORY, aim).await).as_aimed);
    expect_done(create(&directories, &host.call("1", 3), DIRECTORY, &wanted).await);
    fs::set_permissions(&path, fs::Permissions::from_mode(0o777)).unwrap();
    let observed = expect_present(probe(&directories, &host.call("1", 4), DIRECTORY, aim).await);
    assert_eq!(
        format_differences(&observed),
        ["mode: \"0755\" is \"0777\""]
    );
}

#[tokio::test]
async fn lost_create_is_found_without_known_properties() {
    let (host, files) = (Host::new(), FileProvider::default());
    let path = host.path("config");
    // Probe without the properties of the interrupted create. This happens in practice when the
    // resource's inputs have changed since the create.
    let aim = Aim::new(ActionKind::Create, None);
    assert_eq!(
        probe(&files, &host.call("1", 1), FILE, aim).await,
        Observed::absent()
    );
    let wanted = values(json!({"path": path, "content": "v1"}));
    expect_done(create(&files, &host.call("1", 2), FILE, &wanted).await);
    let observed = expect_present(probe(&files, &host.call("1", 3), FILE, aim).await);
    assert_eq!(
        (observed.as_aimed, observed.made.physical_id.as_str()),
        (false, &*path)
    );
    assert_eq!(
        probe(&files, &host.call("2", 4), FILE, aim).await,
        Observed::absent()
    );
}

#[tokio::test]
async fn diff_shows_excerpt_of_large_file_and_digest_of_binary() {
    let (host, files) = (Host::new(), FileProvider::default());
    let (call, path) = (host.call("1", 1), host.path("large"));
    let content = "0123456789".repeat(20_000);
    let wanted = values(json!({"path": path, "content": content}));
    let created = expect_done(create(&files, &call, FILE, &wanted).await);
    let shown = async || {
        let observed = expect_present(read_with_properties(&files, &call, &created, &wanted).await);
        let one = &observed.differences[0];
        assert_eq!(one.path.to_string(), "content");
        [&one.desired, &one.found].map(|value| value.as_str().unwrap().to_owned())
    };

    let mut edited = content.clone();
    edited.replace_range(150_005..150_006, "X");
    fs::write(&path, &edited).unwrap();
    let [desired, actual] = shown().await;
    assert!(
        desired.starts_with("…9012345678901234") || desired.starts_with("…90123456789012345"),
        "{desired}"
    );
    assert!(actual.contains("01234X6789"), "{actual}");
    assert!(
        actual.ends_with("(200000 bytes, first difference at byte 150005)"),
        "{actual}"
    );
    fs::write(&path, &content[..100_000]).unwrap();
    let [_, actual] = shown().await;
    assert!(
        actual.ends_with("(100000 bytes, first difference at byte 100000)"),
        "{actual}"
    );
    fs::write(&path, b"\x7fELF\0\0").unwrap();
    let [desired, actual] = shown().await;
    assert!(
        desired.starts_with("sha256:") && actual.starts_with("sha256:"),
        "{actual}"
    );
}

#[tokio::test]
async fn symlink_at_path_is_never_followed() {
    let (host, files) = (Host::new(), FileProvider::default());
    let (call, path) = (host.call("1", 1), host.path("page"));
    let wanted = values(json!({"path": path, "content": "right", "mode": "0600"}));
    let object = expect_done(create(&files, &call, FILE, &wanted).await);
    fs::write(host.path("theirs"), "right").unwrap();
    let theirs = fs::Permissions::from_mode(0o644);
    fs::set_permissions(host.path("theirs"), theirs.clone()).unwrap();
    fs::remove_file(&path).unwrap();
    std::os::unix::fs::symlink(host.path("theirs"), &path).unwrap();

    let observed = expect_present(read(&files, &call, FILE, &object).await);
    assert_eq!(
        format_differences(&observed),
        [": \"file\" is \"a symbolic link\""]
    );
    assert_eq!(
        delete(&files, &call, FILE, &object).await.unwrap(),
        Applied::Gone
    );
    let object = expect_done(update(&files, &call, FILE, &object, &wanted).await);
    assert!(expect_present(read(&files, &call, FILE, &object).await).as_aimed);
    assert!(fs::symlink_metadata(&path).unwrap().is_file());
    assert_eq!(
        fs::metadata(host.path("theirs"))
            .unwrap()
            .permissions()
            .mode()
            & 0o7777,
        0o644
    );
}

#[tokio::test]
async fn forced_delete_ignores_symlinks_and_stops_at_lease_expiry() {
    let (host, directories) = (Host::new(), DirectoryProvider::default());
    let (call, path) = (host.call("1", 1), host.path("site"));
    let forced = values(json!({"path": path, "force": true}));
    let created = expect_done(create(&directories, &call, DIRECTORY, &forced).await);
    fs::create_dir_all(host.path("outside/inner")).unwrap();
    fs::create_dir_all(format!("{path}/a/b/c")).unwrap();
    fs::write(format!("{path}/a/b/page"), "x").unwrap();
    std::os::unix::fs::symlink(host.path("outside"), format!("{path}/a/link")).unwrap();

    call.lease.send(BootTime::now()).unwrap();
    let failure = delete(&directories, &call, DIRECTORY, &created)
        .await
        .unwrap_err();
    assert_eq!(failure.class, FailureClass::Aborted);
    assert!(fs::exists(format!("{path}/a/b/page")).unwrap());
    assert_eq!(
        delete(&directories, &host.call("1", 2), DIRECTORY, &created)
            .await
            .unwrap(),
        Applied::Deleted
    );
    assert!(fs::exists(host.path("outside/inner")).unwrap());
}
