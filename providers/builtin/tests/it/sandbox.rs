//! Tests the built-in providers in the sandbox of a namespace. Switching users requires root.

use std::fs::{self, File, Permissions};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::PathBuf;
use std::sync::Arc;

use anneal_provider::{
    Applied, Companion, Failure, ObjectState, Observed, Provider, ReadRequest, Registry, Sandbox,
    SandboxSettings,
};
use anneal_test_support::skip;
use serde_json::{Value, json};

use crate::support::{Call, Host, create, delete, expect_done, log_tail, prior, update, values};

const COMMAND: &str = "Anneal::Command";
const DIRECTORY: &str = "Anneal::Directory";
const FILE: &str = "Anneal::File";
const PROCESS: &str = "Anneal::Process";
const UID: &str = "61101";

/// Creates a test `Host` with a world-readable directory. Only root can access the file
/// `private/inner/key` in that directory. Skips the test unless it runs as root.
fn shared_host() -> Host {
    if !rustix::process::geteuid().is_root() {
        skip("needs root, to switch users");
    }
    let mut host = Host::with_unique_cluster();
    host.dir = tempfile::tempdir_in("/tmp").unwrap();
    fs::create_dir_all(host.path("private/inner")).unwrap();
    fs::write(host.path("private/inner/key"), "planted").unwrap();
    for (path, mode) in [("", 0o755), ("private", 0o700), ("private/inner", 0o777)] {
        fs::set_permissions(host.path(path), Permissions::from_mode(mode)).unwrap();
    }
    host
}

fn sandbox(host: &Host, namespace: &str, user: Option<&str>) -> Sandbox {
    let mut settings = SandboxSettings::default();
    settings.namespace = namespace.to_owned();
    settings.has_policy = user.is_some();
    settings.user = user.map(str::to_owned);
    settings.secrets.insert("TOKEN".into(), "swordfish".into());
    settings.secrets_version = Some(1);
    settings.host_dir = host.path("host").into();
    Sandbox::new(settings)
}

fn home(sandbox: &Sandbox) -> PathBuf {
    sandbox.user().unwrap().unwrap().home.clone()
}

fn provider(sandbox: &Sandbox, type_name: &str) -> Arc<dyn Provider> {
    let program = env!("CARGO_BIN_EXE_anneal-companion").into();
    let registry = Registry::built_in(&Companion { program });
    sandbox.wrap(registry.provider(type_name).unwrap())
}

async fn create_in(
    sandbox: &Sandbox,
    call: &Call,
    type_name: &str,
    properties: Value,
) -> Result<Applied, Failure> {
    create(
        &*provider(sandbox, type_name),
        call,
        type_name,
        &values(properties),
    )
    .await
}

async fn read_in(
    sandbox: &Sandbox,
    call: &Call,
    type_name: &str,
    object: &ObjectState,
) -> Result<Observed, Failure> {
    let request = ReadRequest {
        type_name,
        prior: prior(object),
        aim: None,
    };
    provider(sandbox, type_name).read(&call.ctx, request).await
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug>(result: Result<T, Failure>, reason: &str) {
    let failure = result.unwrap_err();
    assert!(failure.message.contains(reason), "{failure}");
}

#[tokio::test]
async fn commands_processes_and_health_checks_have_no_privileges() {
    let host = shared_host();
    let team = sandbox(&host, "red", Some("61101:61102"));
    let report = "echo > /dev/stderr && echo $(id -u) $(id -G) $(umask) $TMPDIR $TOKEN \
        $CARGO_PKG_NAME $(grep -E 'CapPrm|NoNewPrivs' /proc/self/status) >";
    let call = host.call("1", 1);
    let command = json!({ "create": format!("{report} command") });
    expect_done(create_in(&team, &call, COMMAND, command).await);
    let process = json!({
        "command": format!("{report} ~/process; exec sleep 60"),
        "health": { "command": format!("test -s ~/process && {report} ~/health") },
    });
    let process = expect_done(create_in(&team, &call, PROCESS, process).await);
    delete(&*provider(&team, PROCESS), &call, PROCESS, &process)
        .await
        .unwrap();
    let expected = format!(
        "61101 61102 0077 {}/tmp swordfish CapPrm: 0000000000000000 NoNewPrivs: 1\n",
        home(&team).display()
    );
    for name in ["command", "process", "health"] {
        assert_eq!(
            fs::read_to_string(home(&team).join(name)).unwrap(),
            expected,
            "{name}"
        );
    }
}

#[tokio::test]
async fn invalid_user_runs_nothing() {
    let host = Host::with_unique_cluster();
    let path = host.path("created");
    for user in ["root", "0", "61101:0", "no-such-account"] {
        for (type_name, properties) in [
            (COMMAND, json!({ "create": ["touch", path] })),
            (PROCESS, json!({ "command": ["touch", path] })),
            (FILE, json!({ "path": path })),
        ] {
            let team = sandbox(&host, "red", Some(user));
            let created = create_in(&team, &host.call("1", 1), type_name, properties).await;
            assert_fails(created, "cannot run as the user");
        }
    }
    assert!(host.entries().is_empty());
}

#[tokio::test]
async fn files_are_accessed_with_the_permissions_of_the_user() {
    let host = shared_host();
    let team = sandbox(&host, "red", Some(UID));
    let (home, call) = (home(&team), host.call("1", 1));
    let own = json!({ "path": "site", "force": true, "owner": UID });
    let own = expect_done(create_in(&team, &call, DIRECTORY, own).await);
    assert_eq!(
        fs::metadata(home.join("site")).unwrap().uid().to_string(),
        UID
    );
    team.as_user(|| fs::create_dir_all(home.join("site/a/b")))
        .unwrap()
        .unwrap();

    let inner = host.path("private/inner");
    let open = File::open(&inner).unwrap();
    symlink(&inner, home.join("site/link")).unwrap();
    symlink(
        format!("/proc/self/fd/{}", open.as_raw_fd()),
        home.join("site/handle"),
    )
    .unwrap();
    for (directory, reason) in [
        (&*inner, "Permission denied"),
        ("site/link", "Permission denied"),
        ("site/handle", "through /proc"),
    ] {
        let path = format!("{directory}/key");
        let http = json!({ "url": format!("https://{}", anneal_test_support::free_address()), "read": {}, "ca_file": path });
        for (type_name, properties) in [
            (FILE, json!({ "path": path, "overwrite": true })),
            (DIRECTORY, json!({ "path": format!("{directory}/new") })),
            ("Anneal::Http", http),
        ] {
            assert_fails(
                create_in(&team, &host.call("2", 1), type_name, properties).await,
                reason,
            );
        }
    }
    for property in ["owner", "group"] {
        let file = json!({ "path": "given", property: "0" });
        assert_fails(
            create_in(&team, &host.call("3", 1), FILE, file).await,
            "namespace's own",
        );
    }
    let deleted = delete(&*provider(&team, DIRECTORY), &call, DIRECTORY, &own).await;
    assert_eq!(deleted, Ok(Applied::Deleted));
    assert_eq!(
        fs::read_to_string(host.path("private/inner/key")).unwrap(),
        "planted"
    );
}

#[tokio::test]
async fn object_that_the_user_cannot_see_is_not_absent() {
    let host = shared_host();
    let (team, member) = (sandbox(&host, "red", Some(UID)), Sandbox::default());
    let [file, flag, ready] =
        ["file", "flag", "ready"].map(|it| host.path(&format!("private/{it}")));
    let command =
        json!({ "create": ["touch", flag], "read": ["test", "-e", flag], "delete": ["rm", flag] });
    let process = json!({
        "command": format!("touch {ready}; exec sleep 60"),
        "health": { "command": ["test", "-e", ready] },
    });
    for (type_name, properties, reason) in [
        (FILE, json!({ "path": file }), "Permission denied"),
        (COMMAND, command, "has changed"),
        (PROCESS, process, "has changed"),
    ] {
        let call = host.call(type_name, 1);
        let object = expect_done(create_in(&member, &call, type_name, properties).await);
        assert_fails(read_in(&team, &call, type_name, &object).await, reason);
        let deleted = delete(&*provider(&team, type_name), &call, type_name, &object).await;
        assert_eq!(deleted.is_ok(), type_name == PROCESS, "{deleted:?}");
    }

    let (call, flag) = (host.call("own", 1), home(&team).join("flag"));
    let command = json!({ "create": "touch flag", "read": "LC_ALL=C cat flag" });
    let object = expect_done(create_in(&team, &call, COMMAND, command).await);
    fs::set_permissions(&flag, Permissions::from_mode(0o000)).unwrap();
    assert_fails(
        read_in(&team, &call, COMMAND, &object).await,
        "was denied access",
    );
    fs::remove_file(flag).unwrap();
    assert_eq!(
        read_in(&team, &call, COMMAND, &object).await,
        Ok(Observed::absent())
    );
}

#[tokio::test]
async fn command_keeps_its_directory_when_the_user_is_removed() {
    let host = shared_host();
    let (team, call) = (sandbox(&host, "red", Some(UID)), host.call("1", 1));
    let command = json!({ "create": "touch store", "delete": "rm -f store" });
    let object = expect_done(create_in(&team, &call, COMMAND, command).await);
    let member = provider(&Sandbox::default(), COMMAND);
    delete(&*member, &call, COMMAND, &object).await.unwrap();
    assert!(!home(&team).join("store").exists());
}

#[tokio::test]
async fn object_hidden_by_a_changed_secret_is_neither_absent_nor_deleted() {
    let host = Host::with_unique_cluster();
    let (team, call) = (sandbox(&host, "red", None), host.call("1", 1));
    let path = host.path("object-$TOKEN");
    let command = json!({
        "create": format!("touch {path}"),
        "update": "true",
        "read": format!("test -e {path}"),
        "delete": format!("rm -f {path}"),
    });
    let object = expect_done(create_in(&team, &call, COMMAND, command.clone()).await);
    let without_secret = Sandbox::default();
    let commands = provider(&without_secret, COMMAND);
    let object = expect_done(update(&*commands, &call, COMMAND, &object, &values(command)).await);
    assert_fails(
        read_in(&without_secret, &call, COMMAND, &object).await,
        "has changed",
    );
    assert_fails(
        delete(&*commands, &call, COMMAND, &object).await,
        "has changed",
    );
    let deleted = delete(&*provider(&team, COMMAND), &call, COMMAND, &object).await;
    assert_eq!(deleted, Ok(Applied::Deleted));
}

#[tokio::test]
async fn secrets_are_masked_and_never_written_to_the_host() {
    let host = Host::with_unique_cluster();
    let (team, call) = (sandbox(&host, "red", None), host.call("1", 1));
    let script = "echo token $TOKEN >&2; exit 3";
    for (type_name, property) in [(COMMAND, "create"), (PROCESS, "command")] {
        let created = create_in(&team, &call, type_name, json!({ property: script })).await;
        assert_fails(created, "token ******");
    }
    let printing = json!({ "create": r#"echo "{\"url\": \"db:$TOKEN\", \"port\": \"1\"}""# });
    let object = expect_done(create_in(&team, &call, COMMAND, printing).await);
    assert!(!String::from_utf8_lossy(&object.private).contains("swordfish"));
    let mut search = std::process::Command::new("grep");
    let found = search
        .args(["-r", "swordfish"])
        .arg(host.dir.path())
        .status();
    assert_eq!(found.unwrap().code(), Some(1));

    // A new instance can read the log of the instance that it replaces. A resource with the same
    // name in another namespace cannot.
    let (next, other) = (host.call("2", 1), sandbox(&host, "blue", None));
    assert!(
        log_tail(&*provider(&team, PROCESS), &next, 1024)
            .await
            .is_some()
    );
    assert_eq!(
        log_tail(&*provider(&other, PROCESS), &next, 1024).await,
        None
    );
}
