//! Directories that earlier releases wrote open with today's binary: it says of every stack what was said then, and ends
//! what was under way, with nothing lost and nothing made twice. `tests/released/README.md` says how a release leaves its
//! own.

use std::{
    fs::{self, File},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::Command,
};

use anneal_tests::{Anneal, Launch, MemberProcess, PATIENCE, eventually, free_address};
use rustix::fs::{FlockOperation, flock};
use serde_json::{Map, Value};
use tempfile::TempDir;

/// Where the stacks of all recordings have their objects. One test at a time has it, in however many processes they run.
const WORLD: &str = "/tmp/anneal-released";

struct World {
    _held: File,
}

impl World {
    fn take() -> Self {
        loop {
            fs::create_dir_all(WORLD).expect("a directory below /tmp");
            let held = File::open(WORLD).expect("the directory that was just made");
            flock(&held, FlockOperation::LockExclusive).expect("a lock on a directory");
            // Whoever had it before has removed it.
            let is_there = fs::metadata(WORLD).is_ok_and(|now| {
                let held = held.metadata().expect("an open directory");
                (now.dev(), now.ino()) == (held.dev(), held.ino())
            });
            if is_there {
                return Self { _held: held };
            }
        }
    }

    /// Removes what is left, also by a run that was killed.
    fn empty(&self) {
        let _ = fs::remove_dir_all(self.path());
        fs::create_dir(self.path()).expect("an empty world");
    }

    fn path(&self) -> PathBuf {
        Path::new(WORLD).join("world")
    }

    /// What the commands of `BUSY` have made.
    fn made(&self) -> Vec<String> {
        let mut names = self.names();
        names.retain(|name| name.starts_with('c'));
        names
    }

    fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(self.path()).expect("the world");
        let names = entries.map(|entry| entry.expect("an entry").file_name());
        let mut names: Vec<String> = names.map(|name| name.to_string_lossy().into()).collect();
        names.sort();
        names
    }
}

impl Drop for World {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(WORLD);
    }
}

/// A directory that a release left, and today's member on it.
struct Found {
    member: Option<MemberProcess>,
    listen: String,
    /// With `data/`, and `said.json`: what the release said of each stack just before its end. Some have `world/` and `host/`
    /// too: what its stacks had made by then, and what its providers had on record of that.
    home: PathBuf,
    said: Map<String, Value>,
}

/// Every directory of every release, each with an empty world: those in which `BUSY` was being made, or the others.
fn each(with_busy: bool, test: impl Fn(&mut Found, &World)) {
    let world = World::take();
    let mut found = 0;
    for release in directories(&Path::new(env!("CARGO_MANIFEST_DIR")).join("released")) {
        let unpacked = TempDir::with_prefix("anneal-test-").expect("a temporary directory");
        let tar = Command::new("tar")
            .arg("xJf")
            .arg(release.join("directories.tar.xz"))
            .arg("-C")
            .arg(unpacked.path())
            .status();
        assert!(
            tar.expect("tar is there").success(),
            "{}",
            release.display()
        );
        for home in directories(unpacked.path()) {
            let text = fs::read(home.join("said.json")).expect("what was said");
            let said: Map<String, Value> = serde_json::from_slice(&text).expect("JSON");
            if said.contains_key(BUSY) != with_busy {
                continue;
            }
            println!("{}: {}", release.display(), home.display());
            world.empty();
            found += 1;
            let mut directory = Found {
                member: None,
                listen: free_address(),
                home,
                said,
            };
            test(&mut directory, &world);
        }
    }
    assert!(found > 0, "nothing was recorded");
}

fn directories(root: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(root).expect("a directory");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    let mut found: Vec<PathBuf> = paths.filter(|path| path.is_dir()).collect();
    found.sort();
    found
}

impl Found {
    fn start(&mut self, flags: &[&str]) -> Anneal {
        let host_dir = self.home.join("host").display().to_string();
        let launch = Launch {
            listen: self.listen.clone(),
            variables: vec![("ANNEAL_HOST_DIR".to_owned(), host_dir)],
            ..Launch::new(self.home.join("data"))
        };
        let launch = launch.with_flags(&["--host-id", "released-host"]);
        let member = self
            .member
            .insert(MemberProcess::start(launch.with_flags(flags)));
        let anneal = Anneal::against(&self.listen, &self.home);
        eventually("the member opens the directory", PATIENCE, || {
            assert!(!member.has_ended(), "the member exited: {}", member.said());
            anneal
                .json(&["stack", "list"])
                .map_err(|why| format!("{why}; log: {}", member.said()))
        });
        anneal
    }

    fn stop(&mut self) {
        let mut member = self.member.take().expect("the member was started");
        let status = member.terminate(PATIENCE);
        assert!(status.success(), "{status}");
    }
}

/// What `then` has and `now` lacks or says otherwise. More may be there; sentences may be put better.
fn differences(at: &str, then: &Value, now: &Value, found: &mut Vec<String>) {
    match (then, now) {
        (Value::Object(then), Value::Object(now)) => {
            for (name, then) in then {
                let now = now.get(name).unwrap_or(&Value::Null);
                if name == "reason" && then.is_string() && now.is_string() {
                    continue;
                }
                differences(&format!("{at}.{name}"), then, now, found);
            }
        }
        (Value::Array(then), Value::Array(now)) if then.len() == now.len() => {
            for (place, (then, now)) in then.iter().zip(now).enumerate() {
                differences(&format!("{at}[{place}]"), then, now, found);
            }
        }
        _ if then == now => {}
        _ => found.push(format!("{at} was {then}, and is {now}")),
    }
}

fn says(anneal: &Anneal, stack: &str) -> Value {
    let (namespace, name) = stack.split_once('/').expect("namespace/name");
    let ask = |verb: &str| {
        let arguments = ["--namespace", namespace, "stack", verb, name];
        anneal.json(&arguments).expect(verb)
    };
    let template = [
        "--namespace",
        namespace,
        "stack",
        "show",
        name,
        "--template",
    ];
    let events = ask("events").as_array().map_or(0, Vec::len);
    serde_json::json!({
        "stack": ask("show"),
        "template": anneal.ok(&template).out,
        "resources": ask("resources"),
        "outputs": ask("outputs"),
        "events": events,
    })
}

/// Compares everything that was said of the stacks with what a member says that carries out nothing.
fn says_the_same(found: &mut Found) {
    let anneal = found.start(&["--capacity", "0"]);
    let mut differ = Vec::new();
    for (stack, then) in &found.said {
        // It went on after that.
        if then["stack"]["status"] != "converging" {
            differences(stack, then, &says(&anneal, stack), &mut differ);
        }
    }
    assert!(differ.is_empty(), "{}", differ.join("\n"));
    found.stop();
}

#[test]
fn what_was_stopped_in_order_says_the_same_and_goes_on() {
    each(false, |found, world| {
        says_the_same(found);
        let anneal = found.start(&[]);

        // Its own template is no change: it still compiles to the same definitions.
        for stack in ["tree", "files"] {
            let template = anneal.ok(&["stack", "show", stack, "--template"]).out;
            fs::write(found.home.join("same.yaml"), template).expect("a template");
            let updated = anneal.json(&["stack", "update", stack, "-f", "same.yaml"]);
            let then = &found.said[&format!("default/{stack}")]["stack"]["revision"];
            assert_eq!(&updated.expect("an update")["revision"], then, "{stack}");
        }

        // Groups keep the members that a removal policy and a scaling signal left them with.
        if let Some(then) = found.said.get("default/pools") {
            let updated = anneal.json(&["stack", "update", "pools", "--keep"]);
            let revision = &updated.expect("an update")["revision"];
            assert_eq!(revision, &then["stack"]["revision"]);
        }

        // What its files stack had made is gone: that is drift, which is healed.
        for n in 0..5 {
            let file = world.path().join(format!("d/f{n}"));
            eventually("a file that is gone is made again", PATIENCE, || {
                if !file.exists() {
                    // An engine that is still on its way into the cluster can't be asked yet.
                    anneal.run(&["stack", "check", "files"]);
                }
                let text = fs::read_to_string(&file).map_err(|error| error.to_string())?;
                (text == format!("text {n}\n")).then_some(()).ok_or(text)
            });
        }
        anneal.ok(&["stack", "resume", "halted", "--wait=90s"]);
        let halted = anneal.json(&["stack", "show", "halted"]).expect("a stack");
        assert_eq!(halted["status"], "converged");
        let unprotected = [
            "stack",
            "update",
            "files",
            "-f",
            "same.yaml",
            "--protect=false",
        ];
        anneal.ok(&unprotected);
        anneal.ok(&["stack", "delete", "files", "--wait=90s"]);
        assert_eq!(world.names(), Vec::<String>::new());
        found.stop();
    });
}

/// The stack whose forty commands were being run when a member was killed. Each of them makes a file with a name of its
/// own: `c7.` and four letters.
const BUSY: &str = "default/busy";

#[test]
fn what_was_killed_in_mid_work_ends_it_with_nothing_lost_or_made_twice() {
    each(true, |found, world| {
        says_the_same(found);
        if found.home.join("world").exists() {
            let laid_out = Command::new("cp")
                .arg("-rT")
                .args([found.home.join("world"), world.path()])
                .status();
            assert!(laid_out.expect("cp is there").success());
        } else {
            lay_out(found, world);
        }
        let anneal = found.start(&[]);
        eventually("what was under way comes to its end", PATIENCE, || {
            let stack = anneal.json(&["stack", "show", "busy"])?;
            (stack["status"] == "converged")
                .then_some(())
                .ok_or(stack.to_string())
        });
        let made = world.made();
        let mut once: Vec<&str> = made
            .iter()
            .filter_map(|name| name.split('.').next())
            .collect();
        once.dedup();
        assert_eq!((once.len(), made.len()), (40, 40), "{made:?}");
        anneal.ok(&["stack", "delete", "busy", "--wait=90s"]);
        assert_eq!(world.made(), Vec::<String>::new());
        found.stop();
    });
}

/// A world as it may have been when the member was killed: what is known to be there, and nothing yet of what was begun.
fn lay_out(found: &mut Found, world: &World) {
    let short = ["--engine-heartbeat", "300ms", "--engine-lease", "1s"];
    let anneal = found.start(&[&["--capacity", "0"], &short[..]].concat());
    let resources = eventually("the lease of then is over", PATIENCE, || {
        let resources = anneal.json(&["stack", "resources", "busy"])?;
        let mut listed = resources.as_array().into_iter().flatten();
        let runs = listed.any(|resource| resource["phase"] == "in_flight");
        (!runs)
            .then_some(resources)
            .ok_or_else(|| "actions are in flight".to_owned())
    });
    found.stop();
    let observed = |what: &str| -> Vec<&str> {
        let resources = resources.as_array().into_iter().flatten();
        let observed = resources.filter(|resource| resource["observed"] == what);
        observed
            .filter_map(|resource| resource["name"].as_str())
            .collect()
    };
    assert!(
        !observed("unknown").is_empty(),
        "nothing was under way: {resources}"
    );
    for name in observed("present") {
        fs::write(world.path().join(format!("{name}.then")), "").expect("an object of then");
    }
}
