//! Secrets of a stack stand in the open nowhere on its host: neither in the host directory, if there is a key, nor among the
//! arguments of processes. What was written without a key, and what an earlier release started, goes on.

use std::collections::HashSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::support::{
    Call, Host, create, delete, done, failed_look, found, look, read, runs, told, update, values,
};
use anneal_provider::{
    ActionKind, Aim, Applied, BootTime, CommandProvider, Companion, FileProvider, Made, Observed,
    ProcessProvider, Provider, Seals, Values,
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

/// A host whose records are sealed.
fn sealed_host() -> Host {
    let mut host = Host::of_its_own_cluster();
    host.seals = keys(&host);
    host
}

/// The keys of a host, as each of its members takes them.
fn keys(host: &Host) -> Seals {
    let master = Master::of(&"0123456789abcdef".repeat(4)).unwrap();
    Seals::open(Path::new(&host.path("keys")), &[master]).unwrap()
}

/// The files below a directory that contain the secret.
fn telling(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            found.extend(telling(&path));
        } else {
            let bytes = fs::read(&path).unwrap_or_default();
            let tells = bytes
                .windows(SECRET.len())
                .any(|part| part == SECRET.as_bytes());
            found.extend(tells.then_some(path));
        }
    }
    found
}

fn assert_nothing_tells(host: &Host) {
    assert_eq!(
        telling(&host.dir.path().join("host")),
        Vec::<PathBuf>::new()
    );
}

/// The arguments of these processes and of all that they have started.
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

fn pid(made: &Made) -> String {
    made.attributes["pid"].to_string()
}

fn kill(pid: &str) {
    kill_process(Pid::from_raw(pid.parse().unwrap()).unwrap(), Signal::KILL).unwrap();
}

/// Takes a process down whatever became of the test.
struct TakenDown<'a>(&'a Host);

impl Drop for TakenDown<'_> {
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

/// A command that says when it has begun, and ends when it is told to.
fn waits(host: &Host) -> Values {
    let (begun, go) = (host.path("begun"), host.path("go"));
    let script = format!(
        "password={SECRET}\necho $password is printed\nenv | grep -c \"$password\" > {begun}.part; mv {begun}.part {begun}\n\
         while ! [ -e {go} ]; do sleep 0.02; done"
    );
    values(json!({
        "create": script,
        "read": format!("test -e {go} # {SECRET}"),
        "delete": format!("rm {go} # {SECRET}"),
        "environment": {"PASSWORD": SECRET},
    }))
}

#[tokio::test]
async fn a_command_tells_no_secret_while_it_runs_nor_after_its_engine_is_lost() {
    let host = sealed_host();
    let provider = CommandProvider::new(companion());
    let call = host.call("1", 1);
    let wanted = waits(&host);
    let begun = async || Path::new(&host.path("begun")).exists();
    let looked_at = async {
        eventually_async("the command runs", begun).await;
        let own = arguments(&[std::process::id().to_string()]);
        assert!(!own.iter().any(|line| line.contains(SECRET)), "{own:#?}");
        let named = own.iter().any(|line| line.contains("# web/site create"));
        assert!(named, "an administrator sees whose it is: {own:#?}");
        assert_nothing_tells(&host);
    };
    // The engine is lost while the command runs.
    tokio::select! {
        ended = create(&provider, &call, COMMAND, &wanted) => panic!("it waits, but {ended:?}"),
        () = looked_at => {}
    }
    let inherited = fs::read_to_string(host.path("begun")).unwrap();
    assert_eq!(inherited, "1\n", "the variable, and not the script");
    assert_nothing_tells(&host);

    // The next one has the key, and finds on record that the create had begun here.
    let printed = crate::support::printed(&provider, &call, 1_000)
        .await
        .unwrap();
    let tells = format!("\n{SECRET} is printed\n");
    assert!(printed.contains(&tells), "to whoever may see it: {printed}");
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
    let made = found(look(&provider, &next, COMMAND, aim).await).made;
    // One without it must not take what it can't read for nothing.
    let mut blind = host.call("1", 3);
    blind.ctx.seals = Seals::default();
    let failure = failed_look(&provider, &blind, COMMAND, aim).await;
    assert!(failure.message.contains("encryption key"), "{failure}");
    let deleted = delete(&provider, &next, COMMAND, &made).await.unwrap();
    assert_eq!(deleted, Applied::Deleted);
    assert!(!Path::new(&host.path("go")).exists());
    assert_nothing_tells(&host);
}

#[tokio::test]
async fn what_was_recorded_without_a_key_is_read_with_one() {
    let mut host = Host::new();
    let provider = CommandProvider::new(companion());
    let object = host.path("object");
    let wanted = values(json!({
        "create": format!("touch {object}; echo {SECRET}; exit 1"),
        "read": format!("test -e {object}"),
        "delete": format!("rm {object}"),
        "environment": {"PASSWORD": SECRET},
    }));
    let failed = create(&provider, &host.call("1", 1), COMMAND, &wanted).await;
    assert!(failed.is_err());
    let told = telling(Path::new(&host.path("host")));
    let (printed, records): (Vec<_>, Vec<_>) = told
        .into_iter()
        .partition(|path| path.parent().unwrap().ends_with("output"));
    let ([record], [_]) = (&records[..], &printed[..]) else {
        panic!("it is on record, in the open");
    };
    // Another member of this host has no key.
    let of_another = record.with_file_name("0".repeat(32));
    fs::copy(record, &of_another).unwrap();
    host.seals = keys(&host);
    let aim = Aim::new(ActionKind::Create, None);
    let seen = look(&provider, &host.call("1", 2), COMMAND, aim).await;
    let open = telling(Path::new(&host.path("host")));
    assert_eq!(open, [of_another], "what is another's stays as it is");
    let made = found(seen).made;
    let deleted = delete(&provider, &host.call("1", 3), COMMAND, &made).await;
    assert_eq!(deleted.unwrap(), Applied::Deleted);
    assert!(!Path::new(&object).exists());
}

#[tokio::test]
async fn the_content_of_a_file_is_in_its_place_alone() {
    let host = sealed_host();
    let provider = FileProvider::default();
    let wanted = values(json!({"path": host.path("page"), "content": SECRET}));
    let made = done(create(&provider, &host.call("1", 1), "Anneal::File", &wanted).await);
    assert_eq!(fs::read_to_string(host.path("page")).unwrap(), SECRET);
    assert!(Path::new(&host.path("host/files")).is_dir());
    assert_nothing_tells(&host);
    let deleted = delete(&provider, &host.call("1", 2), "Anneal::File", &made).await;
    assert_eq!(deleted.unwrap(), Applied::Deleted);
}

/// One that needs its secrets whenever it is started.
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

fn starts(host: &Host) -> usize {
    let started = fs::read_to_string(host.path("started")).unwrap_or_default();
    let as_told = format!("{SECRET} {SECRET}");
    assert!(started.lines().all(|line| line == as_told), "{started}");
    started.lines().count()
}

#[tokio::test]
async fn a_process_is_supervised_by_an_order_that_is_sealed_on_disk() {
    let host = sealed_host();
    let _taken_down = TakenDown(&host);
    let provider = ProcessProvider::new(companion());
    let call = host.call("1", 1);
    let made = done(create(&provider, &call, PROCESS, &server(&host, "always")).await);
    let tells_nothing = || {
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
        assert_nothing_tells(&host);
    };
    tells_nothing();

    // Its supervisor has no key, and starts it again all the same.
    kill(&pid(&made));
    eventually_async("it is started again", async || starts(&host) == 2).await;
    eventually_async("that is on record", async || {
        state(&host).1["process"]["pid"].is_number()
    })
    .await;
    tells_nothing();

    // Another member of the host finds it as it is, and changes when it is started again.
    let mut other = host.call("1", 2);
    other.ctx.seals = keys(&host);
    let supervised_by = supervisor(&host);
    let made = done(update(&provider, &other, PROCESS, &made, &server(&host, "never")).await);
    assert_eq!((starts(&host), supervisor(&host)), (2, supervised_by));
    assert!(found(read(&provider, &other, PROCESS, &made).await).as_aimed);
    let mut blind = host.call("1", 3);
    blind.ctx.seals = Seals::default();
    let refused = update(&provider, &blind, PROCESS, &made, &server(&host, "never")).await;
    let refused = refused.unwrap_err();
    assert!(refused.message.contains("encryption key"), "{refused}");
    assert!(runs(&pid(&made)));
    tells_nothing();
    kill(&pid(&made));
    eventually_async("it has ended for good", async || {
        matches!(
            read(&provider, &other, PROCESS, &made).await,
            Observed::Absent { .. }
        )
    })
    .await;
    assert_eq!(starts(&host), 2);
    assert_nothing_tells(&host);
}

/// Starts a process as the first release did: the order is on disk, and nothing else is said of it.
fn started_by_the_first_release(host: &Host, call: &Call, wanted: &Values) {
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
async fn a_process_of_an_earlier_release_goes_on_until_it_is_started_by_this_one() {
    let mut host = Host::of_its_own_cluster();
    let mut wanted = server(&host, "always");
    // What it writes is there before it is started again, and would prove nothing then.
    wanted.remove("health");
    started_by_the_first_release(&host, &host.call("1", 1), &wanted);
    eventually_async("it runs", async || starts(&host) == 1).await;
    eventually_async("that is on record", async || {
        state(&host).1["process"]["pid"].is_number()
    })
    .await;
    // Its supervisor does not say that it remembers its order.
    let (record, mut said) = state(&host);
    said.as_object_mut().unwrap().remove("keeps_order");
    fs::write(record.join("state.json"), said.to_string()).unwrap();

    host.seals = keys(&host);
    let _taken_down = TakenDown(&host);
    let provider = ProcessProvider::new(companion());
    let aim = Aim::new(ActionKind::Create, Some(&wanted));
    let seen = found(look(&provider, &host.call("1", 2), PROCESS, aim).await);
    assert_eq!(told(&seen), Vec::<String>::new());
    let supervised_by = supervisor(&host);
    let made = done(create(&provider, &host.call("1", 3), PROCESS, &wanted).await);
    assert_eq!((starts(&host), supervisor(&host)), (1, supervised_by));
    let order = fs::read(record.join("order.json")).unwrap();
    let order: Value = serde_json::from_slice(&order).expect("its supervisor reads it again");
    assert_eq!(order["environment"][0], json!(["PASSWORD", SECRET]));

    // Started again, it is supervised by this release, and its order is sealed.
    let prior = crate::support::prior(&made);
    assert!(
        provider
            .restart(&host.call("1", 4).ctx, prior)
            .await
            .unwrap()
    );
    eventually_async("it has begun", async || starts(&host) == 2).await;
    assert_nothing_tells(&host);
    let printed = crate::support::printed(&provider, &host.call("1", 4), 1_000).await;
    let printed = printed.unwrap();
    let told = printed.matches(&format!("{SECRET} {SECRET}\n")).count();
    assert_eq!(told, 2, "also what it printed before: {printed}");
    let deleted = delete(&provider, &host.call("1", 5), PROCESS, &made).await;
    assert_eq!(deleted.unwrap(), Applied::Deleted);
    assert!(!Path::new(&record).exists());
}

#[tokio::test]
async fn a_program_that_a_shell_waits_for_has_its_time_to_end() {
    let host = Host::of_its_own_cluster();
    let _taken_down = TakenDown(&host);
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
    let made = done(create(&provider, &call, PROCESS, &wanted).await);
    let deleted = delete(&provider, &call, PROCESS, &made).await.unwrap();
    assert_eq!(deleted, Applied::Deleted);
    assert_eq!(fs::read_to_string(ended).unwrap(), "in peace\n");
}
