//! Tests `--publish-state` against an `http` backend.

mod defaults;
mod readers;
mod recovery;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{TEST_TIMEOUT, eventually};
use serde_json::{Value, json};

use super::Cluster;
use crate::lifecycle::thing;

#[derive(Default)]
struct Stored {
    state: Value,
    lock: Option<Value>,
    refused_locks: usize,
    /// If set, a read is forbidden.
    forbids_reads: bool,
    /// If set, every request fails temporarily.
    is_down: bool,
    /// If set, the response to a refused lock does not describe the holder.
    hides_holder: bool,
    /// If set, a publication cannot release its lock, except at the path `/new`.
    fails_to_unlock: bool,
    /// If set, someone else writes just before the next publication takes the lock.
    writes_when_locked: bool,
    /// If set, the next write takes effect, but its connection is parked in `unanswered`.
    loses_response: bool,
    unanswered: Option<TcpStream>,
    /// The method and the basic credentials, in base64, of each request that has any.
    logins: Vec<(String, String)>,
}

/// A backend that accepts a write only from the holder of the lock, and that releases any lock.
pub(crate) struct Backend {
    url: String,
    stored: Arc<Mutex<Stored>>,
}

impl Backend {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/state", listener.local_addr().unwrap());
        let stored = Arc::<Mutex<Stored>>::default();
        let shared = Arc::clone(&stored);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                answer(stream, &shared);
            }
        });
        Self { url, stored }
    }

    pub(crate) fn project(&self, source: &str) -> Project {
        let (project, url) = (Project::new(source).with_provider(), &self.url);
        let settings =
            format!("address = {url:?}\nlock_address = {url:?}\nunlock_address = {url:?}");
        project.write(
            "backend.tf",
            &format!("terraform {{\nbackend \"http\" {{\n{settings}\n}}\n}}\n"),
        );
        project
    }

    pub(crate) fn state(&self) -> Value {
        self.stored().state.clone()
    }

    pub(crate) fn take_logins(&self) -> Vec<(String, String)> {
        std::mem::take(&mut self.stored().logins)
    }

    pub(crate) fn set_serial(&self, serial: u64) {
        self.stored().state["serial"] = serial.into();
    }

    pub(crate) fn set_lock(&self, lock: Option<Value>) {
        self.stored().lock = lock;
    }

    fn stored(&self) -> MutexGuard<'_, Stored> {
        self.stored.lock().unwrap()
    }

    /// Returns the serial number, the names of the resources, and the output `value`.
    fn summary(&self) -> Value {
        let stored = self.stored();
        assert_eq!(stored.lock, None);
        let resources = stored.state["resources"].as_array().unwrap();
        let names = Vec::from_iter(resources.iter().map(|resource| &resource["name"]));
        json!([
            stored.state["serial"],
            names,
            stored.state["outputs"]["value"]["value"]
        ])
    }

    fn wait_until(&self, what: &str, holds: impl Fn(&Stored) -> bool) {
        eventually(what, TEST_TIMEOUT, || {
            holds(&self.stored()).then_some(()).ok_or_else(String::new)
        });
    }
}

fn answer(mut stream: TcpStream, stored: &Mutex<Stored>) -> Option<()> {
    let mut reader = BufReader::new(&stream);
    let lines = (&mut reader).lines().map_while(Result::ok);
    let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
    let length = head
        .iter()
        .find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
    reader.read_exact(&mut body).ok()?;
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    let (method, target) = head.first()?.split_once(' ')?;
    let mut stored = stored.lock().unwrap();
    let login = (head.iter()).find_map(|line| line.strip_prefix("authorization: Basic "));
    (stored.logins).extend(login.map(|login| (method.to_owned(), login.to_owned())));
    let (status, reply) = match (method, stored.lock.clone()) {
        _ if stored.is_down => (503, Value::Null),
        ("GET", _) if stored.forbids_reads => (403, Value::Null),
        ("GET", _) if stored.state.is_null() => (404, Value::Null),
        ("GET", _) => (200, stored.state.clone()),
        ("LOCK", Some(lock)) => {
            stored.refused_locks += 1;
            (
                423,
                if stored.hides_holder {
                    Value::Null
                } else {
                    lock
                },
            )
        }
        ("UNLOCK", Some(lock))
            if stored.fails_to_unlock
                && lock["Operation"] == "publish"
                && !target.contains("/new") =>
        {
            (500, Value::Null)
        }
        ("LOCK" | "UNLOCK", _) => {
            if body["Operation"] == "publish" && std::mem::take(&mut stored.writes_when_locked) {
                stored.state["serial"] = 99.into();
            }
            stored.lock = (method == "LOCK").then_some(body);
            (200, Value::Null)
        }
        ("POST", Some(lock)) if target.contains(lock["ID"].as_str()?) => {
            stored.state = body;
            if std::mem::take(&mut stored.loses_response) {
                stored.unanswered = Some(stream);
                return None;
            }
            (200, Value::Null)
        }
        _ => (409, Value::Null),
    };
    write!(
        stream,
        "HTTP/1.1 {status} -\r\nconnection: close\r\n\r\n{reply}"
    )
    .ok()
}

fn source() -> String {
    thing("a", "value = 1") + "output \"value\" { value = rehearsal_thing.a.value }\n"
}

const OPT_IN: [&str; 4] = ["apply", "--yes", "--start-empty", "--publish-state"];

#[test]
fn local_state_is_published_until_someone_else_writes() {
    let backend = Backend::start();
    let project = backend.project(&source());
    project.write(".terraform/environment", "dev");
    let error = project.fails(&OPT_IN);
    assert!(error.contains("only the workspace `default`"), "{error}");
    project.write(".terraform/environment", "default");
    backend.stored().hides_holder = true;
    assert!(project.ok(&OPT_IN).out.contains("publishes its state"));
    assert_eq!(backend.summary(), json!([1, ["a"], 1]));
    backend.stored().hides_holder = false;

    // A failed apply publishes the objects that exist.
    let failing = "resource \"terraform_data\" \"b\" {\ninput = rehearsal_thing.a.value\n\
                   provisioner \"local-exec\" { command = \"false\" }\n}\n";
    project.write("b.tf", failing);
    project.edit("value = 1", "value = 2");
    project.fails(&["apply", "--yes"]);
    let failed = backend.summary();
    assert_eq!((&failed[1], &failed[2]), (&json!(["a", "b"]), &json!(2)));

    backend.stored().state["serial"] = 40.into();
    project.write("b.tf", "");
    let refused = |arguments: &[&str], reason: &str| {
        let error = project.fails(arguments);
        let words = Vec::from_iter(error.split_whitespace()).join(" ");
        assert!(
            words.contains(reason) && words.contains("nothing was changed"),
            "{error}"
        );
    };
    refused(&["apply", "--yes"], "someone else has written serial 40");
    refused(&["plan"], "--publish-state=resume");
    refused(&["destroy", "--yes"], "anneal stack abandon");
    project.ok(&["tofu", "init"]);
    refused(
        &["tofu", "state", "rm", "terraform_data.b"],
        "written serial 40",
    );

    let resume = ["apply", "--yes", "--publish-state=resume"];
    backend.stored().state["resources"][1]["instances"][0]["attributes"]["id"] = "other".into();
    refused(&resume, "another id there: terraform_data.b;");
    backend.stored().state["resources"]
        .as_array_mut()
        .unwrap()
        .pop();
    let planned = project
        .ok(&["plan", "--publish-state=resume", "-out=saved"])
        .out;
    assert!(
        planned.contains("overwrites serial 40") && planned.contains("1 to destroy"),
        "{planned}"
    );
    backend.stored().state["serial"] = 41.into();
    backend.stored().state["outputs"]["value"]["value"] = 9.into();
    assert!(
        project
            .fails(&["apply", "--yes", "saved"])
            .contains("backend has changed")
    );
    project.ok(&resume);
    assert_eq!(backend.summary(), json!([42, ["a"], 2]));

    project.edit("value = 2", "value = 3");
    project.write("b.tf", "resource \"terraform_data\" \"b\" {}\n");
    project.ok(&["plan", "-out=saved"]);
    backend.stored().lock = Some(json!({ "ID": "foreign", "Who": "alice" }));
    refused(&["apply", "--yes", "saved"], "locked by alice");
    refused(
        &["apply", "--yes", "-lock=false"],
        "-lock=false cannot bypass",
    );
    project.ok(&["apply", "--yes", "--publish-state=false"]);
    backend.stored().lock = None;
    assert_eq!(backend.summary(), json!([42, ["a"], 2]));
    project.ok(&OPT_IN);
    let abandon = ["stack", "abandon", ROOT, "--wait"];
    assert!(!project.ok(&abandon).err.contains("not in its backend"));
    assert_eq!(backend.summary(), json!([43, ["a", "b"], 3]));

    // A later opt-in overwrites exactly the imported state, whatever the stack has deleted since.
    project.ok(&["apply", "--yes", "--import-state", "--publish-state=false"]);
    project.write("b.tf", "");
    project.ok(&["apply", "--yes"]);
    backend.stored().state["serial"] = 44.into();
    refused(&["plan", "--publish-state"], "written serial 44");
    backend.stored().state["serial"] = 43.into();
    project.ok(&["apply", "--yes", "--publish-state"]);
    assert_eq!(backend.summary(), json!([44, ["a"], 3]));

    assert!(
        project
            .ok(&["destroy", "--yes"])
            .out
            .contains("publishing ends")
    );

    // A write between the commit and the lock stops the change before its first action.
    backend.stored().writes_when_locked = true;
    project.cloud.take_changes();
    assert!(project.fails(&OPT_IN).contains("Publishing has stopped"));
    assert_eq!(project.cloud.take_changes(), [""; 0]);
    assert_eq!(backend.summary(), json!([99, [], null]));
    assert!(project.ok(&abandon).err.contains("not in its backend"));
}

#[test]
fn published_state_is_imported_only_after_its_stack_was_abandoned() {
    let backend = Backend::start();
    let project = backend.project("resource \"terraform_data\" \"a\" {}\n");
    let import = ["apply", "--yes", "--import-state", "--publish-state=false"];
    let abandon = ["stack", "abandon", ROOT, "--wait"];
    project.ok(&OPT_IN);
    let error = backend.project("").fails(&import);
    assert!(error.contains("published by stack default/app"), "{error}");

    for _ in 0..2 {
        project.ok(&abandon);
        project.ok(&import);
    }
    // `--tag` keeps the record of the import, and the stack's own write is not Terraform's.
    project.ok(&["apply", "--yes", "--tag", "blue"]);
    backend.stored().state["serial"] = 2.into();
    project.ok(&["tofu", "init"]);
    assert!(project.fails(&["tofu", "plan"]).contains("serial 1, now 2"));
    for deletion in [
        &["destroy", "--yes"][..],
        &["destroy", ROOT, "--yes"],
        &["stack", "delete", ROOT],
    ] {
        let error = project.fails(deletion);
        assert!(error.contains("serial 1, now 2"), "{deletion:?}: {error}");
    }
    backend.stored().state["serial"] = 1.into();
    project.ok(&["apply", "--yes", "--publish-state"]);
    // Terraform drops the publisher's name when it writes.
    let opt_out = ["apply", "--yes", "--publish-state=false"];
    let publisher = backend.stored().state["anneal_publisher"].take();
    assert!(project.fails(&opt_out).contains("was written after stack"));
    backend.stored().state["anneal_publisher"] = publisher;
    project.ok(&opt_out);
    project.ok(&import);
    project.destroy();
    assert!(project.fails(&import).contains("which was destroyed"));
}

#[test]
fn publication_survives_the_leader_and_respects_the_lock() {
    let backend = Backend::start();
    let mut cluster = Cluster::start(backend.project(&source()));
    cluster.make_leader(0);
    backend.stored().loses_response = true;
    let apply = cluster.spawn(&OPT_IN);
    backend.wait_until("the state is written", |stored| stored.unanswered.is_some());
    cluster.members[0].kill();
    let applied = apply.wait_with_output().unwrap();
    assert!(applied.status.success(), "{applied:?}");
    assert_eq!(backend.summary(), json!([1, ["a"], 1]));

    let anneal = cluster.anneal();
    backend.stored().state["serial"] = 40.into();
    assert_eq!(anneal.run(&["apply", "--yes"]).code, 1);
    wait_for_alarm(&cluster, "state_not_published", true);
    let shown = anneal.json(&["stack", "show", ROOT]).unwrap();
    assert_eq!(shown["publication"]["status"], "conflict");
    anneal.ok(&["apply", "--yes", "--publish-state=resume"]);
    wait_for_alarm(&cluster, "state_not_published", false);

    // The cluster publishes a drift repair without an apply.
    anneal.ok(&[
        "apply",
        "--yes",
        "--drift=heal",
        "--allow-destructive-repair",
    ]);
    assert_eq!(backend.summary(), json!([42, ["a"], 1]));
    let foreign = json!({ "ID": "foreign", "Who": "alice" });
    backend.stored().lock = Some(foreign.clone());
    backend.stored().refused_locks = 0;
    cluster.project.cloud.remove("a");
    anneal.run(&["stack", "check", ROOT]);
    backend.wait_until("the lock is refused", |stored| stored.refused_locks >= 2);
    let refused = anneal.run(&["destroy", "--yes"]);
    assert!(
        refused.code == 1 && refused.err.contains("alice"),
        "{}",
        refused.err
    );
    assert_eq!(cluster.project.cloud.names(), [""; 0]);
    assert_eq!(backend.stored().lock.take(), Some(foreign));
    backend.wait_until("the new object is published", |stored| {
        stored.state["serial"] != 42 && stored.lock.is_none()
    });
    assert_eq!(backend.summary(), json!([43, ["a"], 1]));

    anneal.ok(&["destroy", "--yes"]);
    assert_eq!(backend.summary(), json!([44, [], null]));
}

#[test]
fn actions_run_only_under_the_lock_of_an_unchanged_backend() {
    let backend = Backend::start();
    let project = backend.project("");
    let hold = project.path("../hold");
    // The provisioner ties the stack's plans to the first leader's host.
    let bound = "resource \"terraform_data\" \"b\" {\n\
                 provisioner \"local-exec\" { command = \"touch file\" }\n}\n";
    let hanging = thing("a", &format!("fault = \"hang\"\nwhile_file = {hold:?}"));
    project.write("main.tf", &(hanging + bound));
    project.write("../hold", "");
    let cluster = Cluster::start(project);
    let (anneal, cloud) = (cluster.anneal(), &cluster.project.cloud);
    cluster.make_leader(0);
    let apply = cluster.spawn(&OPT_IN);
    eventually("the create has begun", TEST_TIMEOUT, || {
        cloud.names().pop().ok_or_else(String::new)
    });
    let lock = backend.stored().lock.clone().expect("the lock is held");
    backend.stored().refused_locks = 0;
    cluster.make_leader(1);
    backend.wait_until("the new leader asks for the lock", |stored| {
        stored.refused_locks > 0
    });
    assert_eq!(backend.stored().lock, Some(lock));
    std::fs::remove_file(hold).unwrap();
    let applied = apply.wait_with_output().unwrap();
    assert!(applied.status.success(), "{applied:?}");
    assert_eq!(backend.summary(), json!([1, ["a", "b"], null]));

    let fails = |arguments: &[&str], reason: &str| {
        let output = anneal.run(arguments);
        let words = Vec::from_iter(output.err.split_whitespace()).join(" ");
        assert!(output.code != 0 && words.contains(reason), "{output:#?}");
    };
    let delete = ["stack", "delete", ROOT, "--wait"];
    let resume = ["apply", "--yes", "--publish-state=resume"];
    backend.stored().state["serial"] = 40.into();
    fails(&["plan"], "written serial 40");
    wait_for_alarm(&cluster, "state_not_published", true);
    fails(&delete, "cannot delete stack");
    anneal.ok(&resume);

    // A deletion has no plan, and finds the conflict under the lock.
    backend.stored().state["serial"] = 50.into();
    fails(&delete, "written serial 50");
    assert_eq!(cloud.names(), ["a"]);
    assert_eq!(backend.summary(), json!([50, ["a", "b"], null]));
    anneal.ok(&resume);
    assert_eq!(cloud.names(), ["a"]);

    backend.stored().fails_to_unlock = true;
    cluster.project.write("c.tf", &thing("c", ""));
    fails(&["apply", "--yes"], "cannot publish");
    let abandon = ["stack", "abandon", ROOT, "--wait"];
    fails(&abandon, "not in its backend");
    anneal.ok(&["stack", "export", ROOT, "--tfstate", "--show-secrets"]);
    anneal.ok(&abandon);
    wait_for_alarm(&cluster, "state_lock_left", true);
    let audit = anneal.ok(&["cluster", "audit", "-o", "json"]).out;
    let lock = backend.stored().lock.take().unwrap();
    assert!(audit.contains(lock["ID"].as_str().unwrap()), "{audit}");
}

fn wait_for_alarm(cluster: &Cluster, name: &str, is_raised: bool) {
    cluster.wait_for(["cluster", "alarms"], |alarms| {
        (alarms.iter().any(|alarm| alarm["name"] == name) == is_raised).then_some(())
    });
}

#[test]
fn lock_is_awaited_with_a_timeout_and_released_by_its_id() {
    let backend = Backend::start();
    let project = backend.project(&thing("a", "")).served();
    project.ok(&["tofu", "init"]);
    let lock = || backend.stored().lock = Some(json!({ "ID": "held", "Who": "a job" }));
    // The client looks at the lock of a new stack, and the member at that of a publishing stack.
    for _ in 0..2 {
        lock();
        project.fails(&[
            "tofu",
            "apply",
            "-auto-approve",
            "-publish-state",
            "-lock-timeout=1s",
        ]);
        let refused = backend.stored().refused_locks;
        thread::scope(|scope| {
            scope.spawn(|| {
                project.ok(&[
                    "tofu",
                    "apply",
                    "-auto-approve",
                    "-publish-state",
                    "-lock-timeout=5m",
                ])
            });
            eventually("the apply waits", TEST_TIMEOUT, || {
                (backend.stored().refused_locks > refused + 4)
                    .then_some(())
                    .ok_or(String::new())
            });
            backend.stored().lock = None;
        });
        project.write("b.tf", &thing("b", ""));
    }
    lock();
    assert!(
        project
            .fails(&["tofu", "force-unlock", "-force", "other"])
            .contains("a job")
    );
    project.fails(&["tofu", "force-unlock", "held"]);
    assert!(backend.stored().lock.is_some());
    project.ok(&["tofu", "force-unlock", "-force", "held"]);
    assert_eq!(backend.stored().lock, None);
}

#[test]
fn migration_takes_publishing_to_the_new_backend_or_ends_it() {
    let (old, new) = (Backend::start(), Backend::start());
    let project = old.project(&source()).served();
    project.ok(&["tofu", "init"]);
    project.ok(&["tofu", "apply", "-auto-approve"]);
    let settings = project.read("backend.tf");
    project.write("backend.tf", &settings.replace(&old.url, &new.url));
    project.ok(&["tofu", "init", "-force-copy"]);
    let published = new.stored().state.clone();
    assert!(published["resources"][0].is_object(), "{published}");
    assert_eq!(published["resources"], old.stored().state["resources"]);
    project.write("backend.tf", "");
    project.ok(&["tofu", "init", "-force-copy"]);
    project.ok(&["tofu", "plan", "-detailed-exitcode"]);
    project.destroy();
    assert_eq!(new.stored().state, published);
}
