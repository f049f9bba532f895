//! Tests that secrets never appear in process arguments. With an encryption key, they must not
//! appear in the host directory either.
//!
//! Unencrypted records and processes started by an earlier release must keep working.

use std::collections::HashSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::support::{
    Call, Host, create, delete, expect_done, expect_present, failed_probe, format_differences,
    is_running, probe, read, update, values,
};
use anneal_provider::{
    ActionKind, Aim, Applied, BootTime, CommandProvider, Companion, FileProvider, ObjectState,
    Observed, ProcessProvider, Provider, Seals, Values,
};
use anneal_seal::Master;
use anneal_test_support::eventually_async;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

const COMMAND: &str = "Anneal::Command";
const PROCESS: &str = "Anneal::Process";
const SECRET: &str = "swordfish";

fn companion() -> Companion {
    Companion {
        program: PathBuf::from(env!("CARGO_BIN_EXE_anneal-companion")),
    }
}

/// Returns a host that encrypts its records.
fn sealed_host() -> Host {
    let mut host = Host::with_unique_cluster();
    host.seals = keys(&host);
    host
}

/// Loads the host's keys, as each member on the host does.
fn keys(host: &Host) -> Seals {
    let master = Master::from_secret(&"0123456789abcdef".repeat(4)).unwrap();
    Seals::open(Path::new(&host.path("keys")), &[master]).unwrap()
}

/// Returns the files under `dir` that contain the secret in plaintext.
fn files_with_secret(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            found.extend(files_with_secret(&path));
        } else {
            let bytes = fs::read(&path).unwrap_or_default();
            let has_secret = bytes
                .windows(SECRET.len())
                .any(|part| part == SECRET.as_bytes());
            found.extend(has_secret.then_some(path));
        }
    }
    found
}

fn assert_no_plaintext_secret(host: &Host) {
    assert_eq!(
        files_with_secret(&host.dir.path().join("host")),
        Vec::<PathBuf>::new()
    );
}

/// Returns the command lines of the given processes and all their descendants.
fn arguments(of: &[String]) -> Vec<String> {
    let mut pids: Vec<String> = of.to_vec();
    let mut all = Vec::new();
    let mut seen = HashSet::new();
    while let Some(pid) = pids.pop().filter(|pid| seen.insert(pid.clone())) {
        let process = Path::new("/proc").join(&pid);
        for thread in fs::read_dir(process.join("task"))
            .into_iter()
            .flatten()
            .flatten()
        {
            let children = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
            pids.extend(children.split_whitespace().map(str::to_owned));
        }
        let line = fs::read(process.join("cmdline")).unwrap_or_default();
        all.push(String::from_utf8_lossy(&line).replace('\0', " "));
    }
    all
}

fn state(host: &Host) -> (PathBuf, Value) {
    let records = fs::read_dir(host.path("host/processes")).unwrap();
    let record = records.flatten().next().unwrap().path();
    let state = fs::read(record.join("state.json")).unwrap();
    (record, serde_json::from_slice(&state).unwrap())
}

fn supervisor(host: &Host) -> String {
    state(host).1["supervisor"]["pid"].to_string()
}

fn pid(object: &ObjectState) -> String {
    object.attributes["pid"].to_string()
}

fn kill(pid: &str) {
    kill_process(Pid::from_raw(pid.parse().unwrap()).unwrap(), Signal::KILL).unwrap();
}

/// Kills the supervised process on drop, even if the test panics.
struct ProcessCleanup<'a>(&'a Host);

impl Drop for ProcessCleanup<'_> {
    fn drop(&mut self) {
        if fs::read_dir(self.0.path("host/processes")).is_ok_and(|all| all.count() > 0) {
            let (_, state) = state(self.0);
            for process in ["supervisor", "process"] {
                let pid = state[process]["pid"].as_i64();
                if let Some(pid) = pid.and_then(|pid| Pid::from_raw(i32::try_from(pid).ok()?)) {
                    let _ = kill_process(pid, Signal::KILL);
                }
            }
        }
    }
}

/// Returns a command that creates the file `begun` and then blocks until the file `go` exists.
fn blocking_command(host: &Host) -> Values {
    let (begun, go) = (host.path("begun"), host.path("go"));
    let script = format!(
        "password={SECRET}\necho $password is printed\nenv | grep -c \"$password\" > {begun}.part; mv {begun}.part {begun}\n\
         while ! [ -e {go} ]; do sleep 0.02; done"
    );
    values(json!({
        "create": script,
        "read": format!(r#"test -e {go} && echo '{{"anneal_instance_id": "'$ANNEAL_INSTANCE_ID'"}}' # {SECRET}"#),
        "delete": format!("rm {go} # {SECRET}"),
        "environment": {"PASSWORD": SECRET},
    }))
}

#[tokio::test]
async fn command_leaks_no_secret_while_running_or_after_engine_loss() {
    let host = sealed_host();
    let provider = CommandProvider::new(companion());
    let call = host.call("1", 1);
    let wanted = blocking_command(&host);
    let begun = async || Path::new(&host.path("begun")).exists();
    let inspection = async {
        eventually_async("the command runs", begun).await;
        let own = arguments(&[std::process::id().to_string()]);
        assert!(!own.iter().any(|line| line.contains(SECRET)), "{own:#?}");
        let named = own.iter().any(|line| line.contains("# web/site create"));
        assert!(named, "the command line should name the resource: {own:#?}");
        assert_no_plaintext_secret(&host);
    };
    // Drop the call while the command runs, as if the engine had died.
    tokio::select! {
        ended = create(&provider, &call, COMMAND, &wanted) => panic!("the command should block, but returned {ended:?}"),
        () = inspection => {}
    }
    let inherited = fs::read_to_string(host.path("begun")).unwrap();
    assert_eq!(
        inherited, "1\n",
        "the environment should contain the variable but not the script"
    );
    assert_no_plaintext_secret(&host);

    // The interrupted create left the command's output on disk, encrypted. An engine that has the
    // encryption key must still be able to read that output.
    let printed = crate::support::log_tail(&provider, &call, 1_000)
        .await
        .unwrap();
    let expected = format!("\n{SECRET} is printed\n");
    assert!(
        printed.contains(&expected),
        "the logs should be readable with the key: {printed}"
    );
    fs::write(host.path("go"), "").unwrap();
    let aim = Aim::new(ActionKind::Create, None);
    let next = Call {
        ctx: anneal_provider::CallContext {
            seals: keys(&host),
            signal_url: std::sync::Arc::default(),
            nested_id: None,
            ..host.call("1", 2).ctx
        },
        lease: call.lease,
    };
    let object = expect_present(probe(&provider, &next, COMMAND, aim).await).made;
    // A probe from an engine without the encryption key cannot read the command's record. The probe
    // must fail instead of assuming that no record exists.
    let mut keyless = host.call("1", 3);
    keyless.ctx.seals = Seals::default();
    let failure = failed_probe(&provider, &keyless, COMMAND, aim).await;
    assert!(failure.message.contains("encryption key"), "{failure}");
    let deleted = delete(&provider, &next, COMMAND, &object).await.unwrap();
    assert_eq!(deleted, Applied::Deleted);
    assert!(!Path::new(&host.path("go")).exists());
    assert_no_plaintext_secret(&host);
}

#[tokio::test]
async fn plaintext_records_are_readable_after_adding_key() {
    let mut host = Host::new();
    let provider = CommandProvider::new(companion());
    let object = host.path("object");
    let wanted = values(json!({
        "create": format!("echo $ANNEAL_INSTANCE_ID > {object}; echo {SECRET}; exit 1"),
        "read": format!(r#"test -e {object} && echo "{{\"anneal_instance_id\": \"$(cat {object})\"}}""#),
        "delete": format!("rm {object}"),
        "environment": {"PASSWORD": SECRET},
    }));
    let failed = create(&provider, &host.call("1", 1), COMMAND, &wanted).await;
    assert!(failed.is_err());
    let leaks = files_with_secret(Path::new(&host.path("host")));
    let (printed, records): (Vec<_>, Vec<_>) = leaks
        .into_iter()
        .partition(|path| path.parent().unwrap().ends_with("output"));
    let ([record], [_]) = (&records[..], &printed[..]) else {
        panic!("expected one plaintext record and one plaintext output file");
    };
    // Simulate a plaintext record from a second member, which shares this host but has no
    // encryption key.
    let of_another = record.with_file_name("0".repeat(32));
    fs::copy(record, &of_another).unwrap();
    host.seals = keys(&host);
    let aim = Aim::new(ActionKind::Create, None);
    let seen = probe(&provider, &host.call("1", 2), COMMAND, aim).await;
    let open = files_with_secret(Path::new(&host.path("host")));
    assert_eq!(
        open,
        [of_another],
        "another member's record should be unchanged"
    );
    let state = expect_present(seen).made;
    let deleted = delete(&provider, &host.call("1", 3), COMMAND, &state).await;
    assert_eq!(deleted.unwrap(), Applied::Deleted);
    assert!(!Path::new(&object).exists());
}

#[tokio::test]
async fn file_content_is_stored_only_at_its_path() {
    let host = sealed_host();
    let provider = FileProvider::default();
    let wanted = values(json!({"path": host.path("page"), "content": SECRET}));
    let created = expect_done(create(&provider, &host.call("1", 1), "Anneal::File", &wanted).await);
    assert_eq!(fs::read_to_string(host.path("page")).unwrap(), SECRET);
    assert!(Path::new(&host.path("host/files")).is_dir());
    assert_no_plaintext_secret(&host);
    let deleted = delete(&provider, &host.call("1", 2), "Anneal::File", &created).await;
    assert_eq!(deleted.unwrap(), Applied::Deleted);
}

/// Returns the properties of a process that needs its secrets on every start.
fn server(host: &Host, restart: &str) -> Values {
    let out = host.path("started");
    json!({
        "command": format!("other={SECRET}\necho \"$PASSWORD $other\" | tee -a {out}\nwhile :; do sleep 0.05; done"),
        "environment": {"PASSWORD": SECRET},
        "health": {"command": format!("test -s {out} # {SECRET}"), "timeout_seconds": 60},
        "restart": restart,
    })
    .as_object()
    .unwrap()
    .clone()
}

fn start_count(host: &Host) -> usize {
    let started = fs::read_to_string(host.path("started")).unwrap_or_default();
    let expected = format!("{SECRET} {SECRET}");
    assert!(started.lines().all(|line| line == expected), "{started}");
    started.lines().count()
}

#[tokio::test]
async fn process_specification_is_encrypted_on_disk() {
    let host = sealed_host();
    let _cleanup = ProcessCleanup(&host);
    let provider = ProcessProvider::new(companion());
    let call = host.call("1", 1);
    let object = expect_done(create(&provider, &call, PROCESS, &server(&host, "always")).await);
    let assert_no_leak = || {
        let lines = arguments(&[supervisor(&host)]);
        assert!(
            !lines.iter().any(|line| line.contains(SECRET)),
            "{lines:#?}"
        );
        assert!(
            lines
                .iter()
                .all(|line| !line.contains("supervise") || line.contains("web/site"))
        );
        assert!(
            lines.iter().any(|line| line.contains("# web/site")),
            "{lines:#?}"
        );
        assert_no_plaintext_secret(&host);
    };
    assert_no_leak();

    // The supervisor has no decryption key, but can still restart a killed process because it keeps
    // the configuration in memory.
    kill(&pid(&object));
    eventually_async("the process is restarted", async || start_count(&host) == 2).await;
    eventually_async("the pid is recorded", async || {
        state(&host).1["process"]["pid"].is_number()
    })
    .await;
    assert_no_leak();

    // Another member on the host changes the restart policy without restarting the process.
    let mut other = host.call("1", 2);
    other.ctx.seals = keys(&host);
    let supervised_by = supervisor(&host);
    let object =
        expect_done(update(&provider, &other, PROCESS, &object, &server(&host, "never")).await);
    assert_eq!((start_count(&host), supervisor(&host)), (2, supervised_by));
    assert!(expect_present(read(&provider, &other, PROCESS, &object).await).as_aimed);
    let mut keyless = host.call("1", 3);
    keyless.ctx.seals = Seals::default();
    let refused = update(
        &provider,
        &keyless,
        PROCESS,
        &object,
        &server(&host, "never"),
    )
    .await;
    let refused = refused.unwrap_err();
    assert!(refused.message.contains("encryption key"), "{refused}");
    assert!(is_running(&pid(&object)));
    assert_no_leak();
    kill(&pid(&object));
    eventually_async("the process is reported as absent", async || {
        matches!(
            read(&provider, &other, PROCESS, &object).await,
            Observed::Absent { .. }
        )
    })
    .await;
    assert_eq!(start_count(&host), 2);
    assert_no_plaintext_secret(&host);
}

/// Starts a process as the first release did, passing the specification only as a plaintext file.
fn start_as_first_release(host: &Host, call: &Call, wanted: &Values) {
    let name = sha256(&call.ctx.instance_id);
    let record = host.dir.path().join("host/processes").join(&name[..32]);
    fs::create_dir_all(&record).unwrap();
    let order = json!({
        "instance_id": call.ctx.instance_id,
        "program": ["sh", "-c", wanted["command"]],
        "environment": [["PASSWORD", SECRET], ["ANNEAL_STACK", "web"], ["ANNEAL_RESOURCE", "site"]],
        "working_directory": null,
        "restart": wanted["restart"],
        "stop_timeout": {"secs": 10, "nanos": 0},
    });
    fs::write(record.join("order.json"), order.to_string()).unwrap();
    let until = BootTime::now().after(Duration::from_secs(3600)).boot_ms;
    let launched = Command::new(companion().program)
        .arg("launch")
        .arg(&record)
        .arg(until.to_string())
        .stdin(Stdio::null())
        .status();
    assert!(launched.unwrap().success());
}

fn sha256(text: &str) -> String {
    let mut child = Command::new("sha256sum")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    std::io::Write::write_all(&mut child.stdin.take().unwrap(), text.as_bytes()).unwrap();
    String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap()
}

#[tokio::test]
async fn process_from_earlier_release_keeps_running_until_restart() {
    let mut host = Host::with_unique_cluster();
    let mut wanted = server(&host, "always");
    // Remove the health check, which only tests that a file exists. The file survives a restart, so
    // the check would not show that the new process is running.
    wanted.remove("health");
    start_as_first_release(&host, &host.call("1", 1), &wanted);
    eventually_async("the process is running", async || start_count(&host) == 1).await;
    eventually_async("the pid is recorded", async || {
        state(&host).1["process"]["pid"].is_number()
    })
    .await;
    // Remove `keeps_order` from the state file, so that the supervisor appears to be from Anneal's
    // first release, which did not write that field.
    let (record, mut state_json) = state(&host);
    state_json.as_object_mut().unwrap().remove("keeps_order");
    fs::write(record.join("state.json"), state_json.to_string()).unwrap();

    host.seals = keys(&host);
    let _cleanup = ProcessCleanup(&host);
    let provider = ProcessProvider::new(companion());
    let aim = Aim::new(ActionKind::Create, Some(&wanted));
    let seen = expect_present(probe(&provider, &host.call("1", 2), PROCESS, aim).await);
    assert_eq!(format_differences(&seen), Vec::<String>::new());
    let supervised_by = supervisor(&host);
    let created = expect_done(create(&provider, &host.call("1", 3), PROCESS, &wanted).await);
    assert_eq!((start_count(&host), supervisor(&host)), (1, supervised_by));
    let order = fs::read(record.join("order.json")).unwrap();
    let order: Value = serde_json::from_slice(&order)
        .expect("the file should stay readable for the old supervisor");
    assert_eq!(order["environment"][0], json!(["PASSWORD", SECRET]));

    // Restarting the process replaces the old release's supervisor, so the stored settings can now
    // be encrypted.
    let prior = crate::support::prior(&created);
    assert!(
        provider
            .restart(&host.call("1", 4).ctx, prior)
            .await
            .unwrap()
    );
    eventually_async("the process is restarted", async || start_count(&host) == 2).await;
    assert_no_plaintext_secret(&host);
    let printed = crate::support::log_tail(&provider, &host.call("1", 4), 1_000).await;
    let printed = printed.unwrap();
    let occurrences = printed.matches(&format!("{SECRET} {SECRET}\n")).count();
    assert_eq!(
        occurrences, 2,
        "output from before the restart should be kept: {printed}"
    );
    let deleted = delete(&provider, &host.call("1", 5), PROCESS, &created).await;
    assert_eq!(deleted.unwrap(), Applied::Deleted);
    assert!(!Path::new(&record).exists());
}

#[tokio::test]
async fn child_of_shell_gets_stop_timeout() {
    let host = Host::with_unique_cluster();
    let _cleanup = ProcessCleanup(&host);
    let provider = ProcessProvider::new(companion());
    let (ready, ended) = (host.path("ready"), host.path("ended"));
    let server = format!(
        "trap 'sleep 0.3; echo in peace > {ended}; exit 0' TERM; echo > {ready}; while :; do sleep 0.02; done"
    );
    fs::write(host.path("server"), server).unwrap();
    let wanted = values(json!({
        "command": format!("sh {}; true", host.path("server")),
        "health": {"command": format!("test -e {ready}"), "timeout_seconds": 60},
        "stop_timeout_seconds": 60,
    }));
    let call = host.call("1", 1);
    let created = expect_done(create(&provider, &call, PROCESS, &wanted).await);
    let deleted = delete(&provider, &call, PROCESS, &created).await.unwrap();
    assert_eq!(deleted, Applied::Deleted);
    assert_eq!(fs::read_to_string(ended).unwrap(), "in peace\n");
}
