//! Programs that have a resource type of their own, beside real members: their effects are there once, and undone once, whoever is lost.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    path::PathBuf,
    process::{Child, Command, Stdio},
};

use anneal_tests::{Anneal, Cluster, PATIENCE, eventually};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

/// A shop, whose workers write invoices below the cluster's directory.
struct Shop {
    cluster: Cluster,
}

/// A running worker. Dropping it kills it.
struct Worker(Child);

impl Shop {
    fn open(members: usize) -> Self {
        let cluster = Cluster::start(members, &[]);
        fs::create_dir(cluster.dir().join("shop")).expect("a directory");
        Self { cluster }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.cluster.dir().join("shop").join(name)
    }

    /// Starts a worker, and waits until the cluster knows it.
    fn hire(&self) -> Worker {
        let mut worker = Command::new(env!("CARGO_BIN_EXE_worker"));
        let worker = worker
            .args(["--endpoints", &self.cluster.endpoints(), "--dir"])
            .arg(self.path(""))
            .stdout(Stdio::piped());
        let mut worker = Worker(worker.spawn().expect("a worker"));
        let said = worker.0.stdout.take().expect("it is piped");
        let mut first = String::new();
        let read = BufReader::new(said).read_line(&mut first);
        assert_eq!((read.is_ok(), first.trim()), (true, "ready"));
        worker
    }

    /// What was done to invoices so far.
    fn journal(&self) -> Vec<String> {
        let journal = fs::read_to_string(self.path("journal")).unwrap_or_default();
        journal.lines().map(str::to_owned).collect()
    }

    /// Declares the stack `work`, with one invoice of these properties.
    fn declare(&self, verb: &str, properties: &serde_json::Value, more: &[&str]) {
        self.write(properties);
        let arguments = ["stack", verb, "work", "-f", "work.json"];
        self.cluster
            .anneal()
            .ok(&[arguments.as_slice(), more].concat());
    }

    /// Has an invoice made, in a call that ends when there is a file of this name.
    fn begin_a_call(&self, waits_for: &str) {
        let properties = json!({"customer": "ada", "waits_for": waits_for});
        self.declare("create", &properties, &[]);
        self.wait_for(&["made bill"]);
    }

    fn write(&self, properties: &serde_json::Value) {
        let template = json!({
            "heat_template_version": "2021-04-16",
            "resources": {"bill": {"type": "shop::Invoice", "properties": properties}},
            "outputs": {"owed": {"value": {"get_attr": ["bill", "amount"]}}},
        });
        fs::write(self.cluster.dir().join("work.json"), template.to_string()).expect("a template");
    }

    fn wait_for(&self, journal: &[&str]) {
        eventually("the shop has done it", PATIENCE, || {
            let done = self.journal();
            match done == journal {
                true => Ok(()),
                false => Err(format!("{done:?}")),
            }
        });
    }

    fn wait_until_converged(&self) {
        let anneal = self.cluster.anneal();
        eventually("the stack converges", PATIENCE, || {
            let stack = anneal.json(&["stack", "show", "work"])?;
            match stack["status"] == "converged" {
                true => Ok(()),
                false => Err(stack.to_string()),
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
        kill_process(pid, signal).expect("a child of ours takes signals");
    }

    fn kill(mut self) {
        self.0.kill().expect("it can be killed");
        self.0.wait().expect("a killed child ends");
    }

    /// Has it leave in order.
    fn leave(mut self) {
        self.signal(Signal::TERM);
        assert!(self.0.wait().expect("it ends").success());
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn what_a_worker_has_is_made_changed_and_deleted() {
    let shop = Shop::open(1);
    let worker = shop.hire();
    // Numbers are often text in templates.
    shop.declare(
        "create",
        &json!({"customer": "ada", "amount": "5"}),
        &["--wait=60s"],
    );
    let anneal = shop.cluster.anneal();
    let owed = || anneal.ok(&["stack", "outputs", "work", "owed"]).out;
    assert_eq!(owed().trim(), "5");
    shop.declare(
        "update",
        &json!({"customer": "ada", "amount": 5}),
        &["--wait=60s"],
    );
    assert_eq!(shop.journal(), ["made bill"], "it is the same number");
    shop.declare(
        "update",
        &json!({"customer": "ada", "amount": 7}),
        &["--wait=60s"],
    );
    assert_eq!(owed().trim(), "7");
    shop.delete();
    assert_eq!(shop.journal(), ["made bill", "changed bill", "undone bill"]);
    worker.leave();
}

#[test]
fn every_member_knows_the_types_of_workers_and_a_resource_waits_for_one() {
    let shop = Shop::open(3);
    shop.hire().leave();
    shop.write(&json!({"custommer": "ada"}));
    for member in &shop.cluster.members {
        let anneal = Anneal::against(member.address(), shop.cluster.dir());
        let refused = anneal.run(&["stack", "create", "work", "-f", "work.json"]);
        assert_ne!(refused.code, 0);
        let why = refused.err;
        assert!(
            why.contains("custommer") && why.contains("did you mean") && why.contains("customer"),
            "{why}"
        );
    }
    shop.declare("create", &json!({"customer": "ada"}), &[]);
    let anneal = shop.cluster.anneal();
    eventually("it says what it waits for", PATIENCE, || {
        let why = anneal.ok(&["stack", "explain", "work"]).out;
        match why.contains("shop::Invoice") && why.contains("worker") {
            true => Ok(()),
            false => Err(why),
        }
    });
    let worker = shop.hire();
    shop.wait_until_converged();
    shop.delete();
    assert_eq!(shop.journal(), ["made bill", "undone bill"]);
    worker.leave();
}

#[test]
fn another_worker_follows_one_that_is_killed_in_the_middle_of_a_call() {
    let shop = Shop::open(1);
    let first = shop.hire();
    shop.begin_a_call("go");
    first.kill();
    let second = shop.hire();
    shop.wait_until_converged();
    shop.delete();
    assert_eq!(shop.journal(), ["made bill", "undone bill"]);
    second.leave();
}

#[test]
fn a_worker_goes_on_with_another_member_when_its_own_is_killed() {
    let mut shop = Shop::open(3);
    let worker = shop.hire();
    shop.begin_a_call("go");
    // It asks the first of its list first.
    shop.cluster.members[0].kill();
    let anneal = shop.cluster.anneal();
    eventually("the worker has another member", PATIENCE, || {
        let engines = anneal.json(&["engine", "list"])?;
        let live = engines.as_array().into_iter().flatten();
        let mut live = live.filter(|engine| engine["lease"] == "live");
        let found = live.any(|it| it["host_id"] == "worker shop" && it["in_flight"] != 0);
        match found {
            true => Ok(()),
            false => Err(engines.to_string()),
        }
    });
    fs::write(shop.path("go"), "").expect("a file");
    shop.wait_until_converged();
    shop.cluster.members[0].restart();
    shop.delete();
    assert_eq!(shop.journal(), ["made bill", "undone bill"]);
    worker.leave();
}

#[test]
fn a_worker_that_leaves_finishes_what_it_has() {
    let shop = Shop::open(1);
    let worker = shop.hire();
    shop.begin_a_call("go");
    worker.signal(Signal::TERM);
    let anneal = shop.cluster.anneal();
    eventually("the cluster knows that it leaves", PATIENCE, || {
        let engines = anneal.json(&["engine", "list"])?;
        match engines.to_string().contains("\"draining\"") {
            true => Ok(()),
            false => Err(engines.to_string()),
        }
    });
    fs::write(shop.path("go"), "").expect("a file");
    worker.leave();
    // Nobody else could look at it.
    shop.wait_until_converged();
    assert_eq!(shop.journal(), ["made bill"]);
}

#[test]
fn a_cancelled_call_is_told_and_what_it_left_is_undone() {
    let shop = Shop::open(1);
    let worker = shop.hire();
    shop.begin_a_call("nothing");
    let anneal = shop.cluster.anneal();
    anneal.ok(&["stack", "cancel", "work", "--wait=60s"]);
    assert_eq!(shop.journal()[..2], ["made bill", "cancelled bill"]);
    shop.delete();
    let journal = ["made bill", "cancelled bill", "undone bill"];
    assert_eq!(shop.journal(), journal);
    worker.leave();
}
