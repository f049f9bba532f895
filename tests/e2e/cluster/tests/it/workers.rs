//! Tests for workers, which provide custom resource types. Each effect must be applied once and
//! undone once, even if a worker or member is killed.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    path::PathBuf,
    process::{Child, Command, Stdio},
};

use anneal_test_harness::{Anneal, Cluster, TEST_TIMEOUT, eventually};
use anneal_test_support::outlast_leases;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

/// A cluster whose workers write invoices to a subdirectory of the cluster's directory.
struct Shop {
    cluster: Cluster,
}

/// A worker process that is killed on drop.
struct Worker(Child);

impl Shop {
    fn start(members: usize) -> Self {
        Self::start_with(members, &[])
    }

    fn start_with(members: usize, flags: &[&str]) -> Self {
        let cluster = Cluster::start(members, flags);
        fs::create_dir(cluster.dir().join("shop")).expect("a directory");
        Self { cluster }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.cluster.dir().join("shop").join(name)
    }

    /// Starts a worker and waits until the worker has registered with the cluster.
    fn start_worker(&self) -> Worker {
        let mut worker = Command::new(env!("CARGO_BIN_EXE_worker"));
        let worker = worker
            .args(["--endpoints", &self.cluster.endpoints(), "--dir"])
            .arg(self.path(""))
            .stdout(Stdio::piped());
        let mut worker = Worker(worker.spawn().expect("a worker"));
        let stdout = worker.0.stdout.take().expect("stdout is piped");
        let mut first = String::new();
        let read = BufReader::new(stdout).read_line(&mut first);
        assert_eq!((read.is_ok(), first.trim()), (true, "ready"));
        worker
    }

    /// Returns the operations that workers have performed on invoices so far.
    fn journal(&self) -> Vec<String> {
        let journal = fs::read_to_string(self.path("journal")).unwrap_or_default();
        journal.lines().map(str::to_owned).collect()
    }

    /// Creates or updates the stack `work`, which has a single invoice with the given properties.
    fn submit(&self, properties: &serde_json::Value) {
        self.write(properties);
        self.cluster.anneal().submit(&["work", "-f", "work.json"]);
    }

    /// Like [`Self::submit`], but waits until the stack converges.
    fn converge(&self, properties: &serde_json::Value) {
        self.write(properties);
        let up = [
            "up",
            "work",
            "-f",
            "work.json",
            "--no-refresh",
            "--wait=120s",
        ];
        self.cluster.anneal().ok(&up);
    }

    /// Starts creating an invoice. The call blocks until the file `waits_for` exists.
    fn start_blocking_create(&self, waits_for: &str) {
        let properties = json!({"customer": "ada", "waits_for": waits_for});
        self.submit(&properties);
        self.wait_for_journal(&["made bill"]);
    }

    fn write(&self, properties: &serde_json::Value) {
        let template = json!({
            "heat_template_version": "2021-04-16",
            "resources": {"bill": {"type": "shop::Invoice", "properties": properties}},
            "outputs": {"owed": {"value": {"get_attr": ["bill", "amount"]}}},
        });
        fs::write(self.cluster.dir().join("work.json"), template.to_string()).expect("a template");
    }

    fn wait_for_journal(&self, journal: &[&str]) {
        eventually("the journal has the expected entries", TEST_TIMEOUT, || {
            let actual = self.journal();
            if actual == journal {
                Ok(())
            } else {
                Err(format!("{actual:?}"))
            }
        });
    }

    fn wait_until_converged(&self) {
        let anneal = self.cluster.anneal();
        eventually("the stack converges", TEST_TIMEOUT, || {
            let stack = anneal.json(&["stack", "show", "work"])?;
            if stack["status"] == "converged" {
                Ok(())
            } else {
                Err(stack.to_string())
            }
        });
    }

    fn delete(&self) {
        let anneal = self.cluster.anneal();
        anneal.ok(&["stack", "delete", "work", "--wait=90s"]);
    }
}

impl Worker {
    fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(self.0.id().cast_signed()).expect("a process has an id");
        kill_process(pid, signal).expect("the child accepts signals");
    }

    fn kill(mut self) {
        self.0.kill().expect("the worker can be killed");
        self.0.wait().expect("a killed child ends");
    }

    /// Shuts the worker down gracefully with `SIGTERM`.
    fn shut_down(mut self) {
        self.signal(Signal::TERM);
        assert!(self.0.wait().expect("the process exits").success());
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn worker_resource_is_created_updated_and_deleted() {
    let shop = Shop::start(1);
    let worker = shop.start_worker();
    // Pass `amount` as a string, as templates often do. The worker must still receive a number.
    shop.converge(&json!({"customer": "ada", "amount": "5"}));
    let anneal = shop.cluster.anneal();
    let owed = || anneal.ok(&["output", "work", "owed", "--raw"]).out;
    assert_eq!(owed().trim(), "5");
    shop.converge(&json!({"customer": "ada", "amount": 5}));
    assert_eq!(shop.journal(), ["made bill"], "the amount is unchanged");
    shop.converge(&json!({"customer": "ada", "amount": 7}));
    assert_eq!(owed().trim(), "7");
    shop.delete();
    assert_eq!(shop.journal(), ["made bill", "changed bill", "undone bill"]);
    worker.shut_down();
}

#[test]
fn worker_types_are_validated_everywhere_and_resources_wait_for_worker() {
    let shop = Shop::start(3);
    shop.start_worker().shut_down();
    shop.write(&json!({"custommer": "ada"}));
    for member in &shop.cluster.members {
        let anneal = Anneal::against(member.address(), shop.cluster.dir());
        let rejected = anneal.run(&["up", "work", "-f", "work.json"]);
        assert_ne!(rejected.code, 0);
        let message = rejected.err;
        assert!(
            message.contains("custommer")
                && message.contains("did you mean")
                && message.contains("customer"),
            "{message}"
        );
    }
    shop.submit(&json!({"customer": "ada"}));
    let anneal = shop.cluster.anneal();
    eventually(
        "the explanation names the missing worker",
        TEST_TIMEOUT,
        || {
            let message = anneal.ok(&["stack", "explain", "work"]).out;
            if message.contains("shop::Invoice") && message.contains("worker") {
                Ok(())
            } else {
                Err(message)
            }
        },
    );
    let worker = shop.start_worker();
    shop.wait_until_converged();
    shop.delete();
    assert_eq!(shop.journal(), ["made bill", "undone bill"]);
    worker.shut_down();
}

#[test]
fn worker_call_outlasts_leases() {
    outlast_leases(|flags, time| {
        let shop = Shop::start_with(1, flags);
        let _worker = shop.start_worker();
        shop.start_blocking_create("go");
        std::thread::sleep(time);
        fs::write(shop.path("go"), "").expect("the file can be written");
        shop.wait_until_converged();
        let events = shop.cluster.anneal().ok(&["stack", "events", "work"]).out;
        let is_interrupted = shop.journal() != ["made bill"] || events.contains("unknown");
        (!is_interrupted).then_some(()).ok_or(events)
    });
}

#[test]
fn second_worker_resumes_call_of_killed_worker() {
    let shop = Shop::start(1);
    let first = shop.start_worker();
    shop.start_blocking_create("go");
    first.kill();
    let second = shop.start_worker();
    shop.wait_until_converged();
    shop.delete();
    assert_eq!(shop.journal(), ["made bill", "undone bill"]);
    second.shut_down();
}

#[test]
fn worker_fails_over_when_its_member_is_killed() {
    let mut shop = Shop::start(3);
    let worker = shop.start_worker();
    shop.start_blocking_create("go");
    // Kill the member that the worker is connected to. This is member 0, because the worker uses
    // the first endpoint in its list.
    shop.cluster.members[0].kill();
    let anneal = shop.cluster.anneal();
    eventually(
        "the worker reconnects to another member",
        TEST_TIMEOUT,
        || {
            let engines = anneal.json(&["engine", "list"])?;
            let live = engines.as_array().into_iter().flatten();
            let mut live = live.filter(|engine| engine["lease"] == "live");
            let found = live.any(|it| it["host_id"] == "worker shop" && it["in_flight"] != 0);
            if found {
                Ok(())
            } else {
                Err(engines.to_string())
            }
        },
    );
    fs::write(shop.path("go"), "").expect("a file");
    shop.wait_until_converged();
    shop.cluster.members[0].restart();
    shop.delete();
    assert_eq!(shop.journal(), ["made bill", "undone bill"]);
    worker.shut_down();
}

#[test]
fn waiting_command_outlasts_a_lost_worker() {
    let shop = Shop::start(1);
    let worker = shop.start_worker();
    shop.write(&json!({"customer": "ada", "waits_for": "go"}));
    let arguments = ["up", "work", "-f", "work.json", "--wait=90s"];
    let mut command = shop.cluster.anneal().command(&arguments);
    let command = command.stdout(Stdio::null()).stderr(Stdio::piped());
    let mut command = command.spawn().expect("a command");
    shop.wait_for_journal(&["made bill"]);
    worker.kill();
    let mut notes = BufReader::new(command.stderr.take().expect("stderr is piped")).lines();
    let is_waiting = notes.any(|line| line.is_ok_and(|it| it.contains("for it to return")));
    fs::write(shop.path("go"), "").expect("a file");
    let worker = shop.start_worker();
    assert!(command.wait().expect("the command exits").success() && is_waiting);
    worker.shut_down();
}

#[test]
fn worker_finishes_running_calls_before_shutdown() {
    let shop = Shop::start(1);
    let worker = shop.start_worker();
    shop.start_blocking_create("go");
    worker.signal(Signal::TERM);
    let anneal = shop.cluster.anneal();
    eventually("the worker's engine is draining", TEST_TIMEOUT, || {
        let engines = anneal.json(&["engine", "list"])?;
        if engines.to_string().contains("\"draining\"") {
            Ok(())
        } else {
            Err(engines.to_string())
        }
    });
    fs::write(shop.path("go"), "").expect("a file");
    worker.shut_down();
    // Convergence proves that the worker reported its result before exiting. A lost result would
    // require a probe, and no worker is left to run the probe.
    shop.wait_until_converged();
    assert_eq!(shop.journal(), ["made bill"]);
}

#[test]
fn cancelled_call_is_notified_and_undone() {
    let shop = Shop::start(1);
    let worker = shop.start_worker();
    shop.start_blocking_create("nothing");
    let anneal = shop.cluster.anneal();
    anneal.ok(&["stack", "cancel", "work", "--wait=60s"]);
    assert_eq!(shop.journal()[..2], ["made bill", "cancelled bill"]);
    shop.delete();
    let journal = ["made bill", "cancelled bill", "undone bill"];
    assert_eq!(shop.journal(), journal);
    worker.shut_down();
}
