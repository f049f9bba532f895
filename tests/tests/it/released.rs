//! Tests that the current binary can open data directories written by earlier releases.
//!
//! Every stack must be reported as it was at the time, and interrupted work must finish without
//! losing or duplicating objects. `tests/released/README.md` explains how to record a new release.

mod planned;

use std::{
    fs::{self, File},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::Command,
};

use anneal_tests::{
    Anneal, Launch, MemberProcess, TEST_TIMEOUT, Variables, eventually, free_address,
};
use rustix::fs::{FlockOperation, flock};
use serde_json::{Map, Value};
use tempfile::TempDir;

/// Fixed directory in which the recorded stacks keep their objects. A file lock gives a single test
/// exclusive access, even across processes.
const OBJECTS_ROOT: &str = "/tmp/anneal-released";

struct ObjectDirectory {
    _lock: File,
}

impl ObjectDirectory {
    fn lock() -> Self {
        loop {
            fs::create_dir_all(OBJECTS_ROOT).expect("a directory below /tmp");
            let lock = File::open(OBJECTS_ROOT).expect("the directory was just created");
            flock(&lock, FlockOperation::LockExclusive).expect("a lock on a directory");
            // While this process waited for the lock, the previous holder may have removed the
            // directory. A lock on a removed directory excludes nobody. Retry unless the path still
            // refers to the inode that was locked.
            let is_current = fs::metadata(OBJECTS_ROOT).is_ok_and(|now| {
                let lock = lock.metadata().expect("an open directory");
                (now.dev(), now.ino()) == (lock.dev(), lock.ino())
            });
            if is_current {
                return Self { _lock: lock };
            }
        }
    }

    /// Removes all leftover files, including those of a killed test run. Keeps the root directory,
    /// which carries the lock.
    fn clear(&self) {
        for entry in fs::read_dir(OBJECTS_ROOT).expect("the root is readable") {
            let path = entry.expect("an entry").path();
            let _ = fs::remove_dir_all(&path).or_else(|_| fs::remove_file(&path));
        }
        fs::create_dir(self.path()).expect("the object directory can be created");
    }

    fn path(&self) -> PathBuf {
        Path::new(OBJECTS_ROOT).join("world")
    }

    /// Returns the names of the files that were created by the command resources of the `BUSY`
    /// stack.
    fn created_files(&self) -> Vec<String> {
        let mut names = self.names();
        names.retain(|name| name.starts_with('c'));
        names
    }

    fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(self.path()).expect("the object directory is readable");
        let names = entries.map(|entry| entry.expect("an entry").file_name());
        let mut names: Vec<String> = names.map(|name| name.to_string_lossy().into()).collect();
        names.sort();
        names
    }
}

impl Drop for ObjectDirectory {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(OBJECTS_ROOT);
    }
}

/// A data directory that an earlier release wrote. The tests start a member of the current build on
/// this directory.
struct Recording {
    member: Option<MemberProcess>,
    listen: String,
    /// The directory with the files saved from the earlier release.
    ///
    /// `data/` is the member's data directory. `said.json` holds that release's output for each
    /// stack, taken just before shutdown. The optional `world/` holds the objects that existed at
    /// that time, and the optional `host/` holds the providers' records of them.
    home: PathBuf,
    recorded_output: Map<String, Value>,
    /// The member's environment.
    variables: Variables,
}

/// The state in which an earlier release left a data directory.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// The member was stopped cleanly.
    Stopped,
    /// The member was killed while it was creating the `BUSY` stack.
    Killed,
    /// The member was killed with unfinished plans and reviews.
    Planned,
}

impl Kind {
    fn of(recorded: &Map<String, Value>) -> Self {
        if recorded.contains_key(BUSY) {
            Self::Killed
        } else if recorded.contains_key("default/tf-killed") {
            Self::Planned
        } else {
            Self::Stopped
        }
    }
}

/// Runs `test` on each data directory of this `kind` that was saved from an earlier release. Each
/// run starts with an empty object directory.
fn for_each_recording(kind: Kind, test: impl Fn(&mut Recording, &ObjectDirectory)) {
    let objects = ObjectDirectory::lock();
    let mut count = 0;
    for release in directories(&Path::new(env!("CARGO_MANIFEST_DIR")).join("released")) {
        let unpacked = TempDir::with_prefix("anneal-test-").expect("a temporary directory");
        let tar = Command::new("tar")
            .arg("xJf")
            .arg(release.join("directories.tar.xz"))
            .arg("-C")
            .arg(unpacked.path())
            .status();
        assert!(tar.expect("tar runs").success(), "{}", release.display());
        for home in directories(unpacked.path()) {
            let text = fs::read(home.join("said.json")).expect("the recorded output is readable");
            let recorded: Map<String, Value> = serde_json::from_slice(&text).expect("JSON");
            if Kind::of(&recorded) != kind {
                continue;
            }
            println!("{}: {}", release.display(), home.display());
            objects.clear();
            count += 1;
            let host_dir = home.join("host").display().to_string();
            let mut directory = Recording {
                variables: vec![("ANNEAL_HOST_DIR".to_owned(), host_dir)],
                member: None,
                listen: free_address(),
                home,
                recorded_output: recorded,
            };
            test(&mut directory, &objects);
        }
    }
    assert!(count > 0, "no matching recording found");
}

fn directories(root: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(root).expect("a directory");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    let mut subdirectories: Vec<PathBuf> = paths.filter(|path| path.is_dir()).collect();
    subdirectories.sort();
    subdirectories
}

fn copy_directory(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-rT").args([from, to]).status();
    assert!(copied.expect("cp runs").success());
}

impl Recording {
    fn start(&mut self, flags: &[&str]) -> Anneal {
        let launch = Launch {
            listen: self.listen.clone(),
            variables: self.variables.clone(),
            ..Launch::new(self.home.join("data"))
        };
        let launch = launch.with_flags(&["--host-id", "released-host"]);
        let member = self
            .member
            .insert(MemberProcess::start(launch.with_flags(flags)));
        let anneal = Anneal::against(&self.listen, &self.home);
        eventually("the member opens the directory", TEST_TIMEOUT, || {
            assert!(
                !member.has_exited(),
                "the member exited: {}",
                member.current_log()
            );
            anneal
                .json(&["stack", "list"])
                .map_err(|error| format!("{error}; log: {}", member.current_log()))
        });
        anneal
    }

    fn stop(&mut self) {
        let mut member = self.member.take().expect("the member was started");
        let status = member.terminate(TEST_TIMEOUT);
        assert!(status.success(), "{status}");
    }
}

/// Compares an earlier release's JSON output (`old`) with the current output (`new`), and adds each
/// missing or changed value to `mismatches`. New fields are allowed, and so is a different text in
/// a `reason` field.
fn collect_differences(path: &str, old: &Value, new: &Value, mismatches: &mut Vec<String>) {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            for (name, old) in old {
                let new = new.get(name).unwrap_or(&Value::Null);
                if name == "reason" && old.is_string() && new.is_string() {
                    continue;
                }
                collect_differences(&format!("{path}.{name}"), old, new, mismatches);
            }
        }
        (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
            for (index, (old, new)) in old.iter().zip(new).enumerate() {
                collect_differences(&format!("{path}[{index}]"), old, new, mismatches);
            }
        }
        _ if old == new => {}
        _ => mismatches.push(format!("{path} was {old}, and is {new}")),
    }
}

fn stack_snapshot(anneal: &Anneal, stack: &str) -> Value {
    let (namespace, name) = stack.split_once('/').expect("namespace/name");
    let query = |verb: &str| {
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
    let events = query("events").as_array().map_or(0, Vec::len);
    serde_json::json!({
        "stack": query("show"),
        "template": anneal.ok(&template).out,
        "resources": query("resources"),
        "outputs": query("outputs"),
        "events": events,
    })
}

/// Asserts that the current build shows each stack as the earlier release did. The member starts
/// with `--capacity 0`, so that no action can change the stacks.
fn assert_output_unchanged(recording: &mut Recording) {
    let anneal = recording.start(&["--capacity", "0"]);
    assert_stacks_unchanged(recording, &anneal);
    recording.stop();
}

fn assert_stacks_unchanged(recording: &Recording, anneal: &Anneal) {
    let mut mismatches = Vec::new();
    for (stack, old) in &recording.recorded_output {
        // Skip stacks that were still converging when the earlier release's CLI output was saved.
        // They changed afterwards, so that output does not match the saved data directory.
        if old["stack"]["status"] != "converging" {
            collect_differences(stack, old, &stack_snapshot(anneal, stack), &mut mismatches);
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

#[test]
fn cleanly_stopped_directory_is_unchanged_and_still_works() {
    for_each_recording(Kind::Stopped, |recording, objects| {
        assert_output_unchanged(recording);
        let anneal = recording.start(&[]);

        // Resubmitting the stored template must be a no-op, which shows that the template still
        // compiles to the same definitions.
        for stack in ["tree", "files"] {
            let template = anneal.ok(&["stack", "show", stack, "--template"]).out;
            fs::write(recording.home.join("same.yaml"), template).expect("a template");
            let updated = anneal.json(&["stack", "update", stack, "-f", "same.yaml"]);
            let old = &recording.recorded_output[&format!("default/{stack}")]["stack"]["revision"];
            assert_eq!(&updated.expect("an update")["revision"], old, "{stack}");
        }

        // The stack `pools` has resource groups that were resized under the earlier release, by a
        // removal policy and a scaling signal. Resubmitting the template must not undo that
        // resizing, so no new revision may be created.
        if let Some(old) = recording.recorded_output.get("default/pools") {
            let updated = anneal.json(&["stack", "update", "pools", "--keep"]);
            let revision = &updated.expect("an update")["revision"];
            assert_eq!(revision, &old["stack"]["revision"]);
        }

        // The objects of the `files` stack no longer exist, so drift repair must recreate them.
        for n in 0..5 {
            let file = objects.path().join(format!("d/f{n}"));
            eventually("the missing file is recreated", TEST_TIMEOUT, || {
                if !file.exists() {
                    // The check can fail while the engine is still registering, so the result is
                    // ignored.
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
        assert_eq!(objects.names(), Vec::<String>::new());

        // Existing stacks keep their numeric id, and the Heat API keeps repairing drift.
        anneal.ok(&["cluster", "upgrade"]);
        let patch = "outputs: {own_id: {value: {get_param: OS::stack_id}}}";
        fs::write(recording.home.join("id.yaml"), patch).expect("a patch");
        anneal.ok(&["stack", "patch", "tree", "-f", "id.yaml"]);
        let own_id = anneal.ok(&["output", "own_id", "--stack", "tree"]).out;
        let digits = own_id.trim().trim_matches('"');
        assert!(digits.parse::<u64>().is_ok(), "{own_id}");
        assert_eq!(
            anneal.ok(&["cluster", "settings"]).out,
            "heat-drift: heal\n"
        );
        recording.stop();
    });
}

/// The stack whose forty commands were running when the member was killed. Each command creates a
/// uniquely named file, such as `c7.` followed by four random letters.
const BUSY: &str = "default/busy";

#[test]
fn killed_directory_finishes_work_without_loss_or_duplicates() {
    for_each_recording(Kind::Killed, |recording, objects| {
        assert_output_unchanged(recording);
        if recording.home.join("world").exists() {
            copy_directory(&recording.home.join("world"), &objects.path());
        } else {
            reconstruct_objects(recording, objects);
        }
        let anneal = recording.start(&[]);
        eventually("the interrupted work finishes", TEST_TIMEOUT, || {
            let stack = anneal.json(&["stack", "show", "busy"])?;
            (stack["status"] == "converged")
                .then_some(())
                .ok_or(stack.to_string())
        });
        let created = objects.created_files();
        let mut unique: Vec<&str> = created
            .iter()
            .filter_map(|name| name.split('.').next())
            .collect();
        unique.dedup();
        assert_eq!((unique.len(), created.len()), (40, 40), "{created:?}");
        anneal.ok(&["stack", "delete", "busy", "--wait=90s"]);
        assert_eq!(objects.created_files(), Vec::<String>::new());
        recording.stop();
    });
}

/// Recreates the objects that the saved state lists as present.
///
/// The state was saved after killing a member of an earlier release. Any create that was still
/// running at that point is assumed to have had no effect.
fn reconstruct_objects(recording: &mut Recording, objects: &ObjectDirectory) {
    let short = ["--engine-heartbeat", "300ms", "--engine-lease", "1s"];
    let anneal = recording.start(&[&["--capacity", "0"], &short[..]].concat());
    let resources = eventually("the recorded engine's lease expires", TEST_TIMEOUT, || {
        let resources = anneal.json(&["stack", "resources", "busy"])?;
        let mut listed = resources.as_array().into_iter().flatten();
        let has_in_flight = listed.any(|resource| resource["phase"] == "in_flight");
        (!has_in_flight)
            .then_some(resources)
            .ok_or_else(|| "actions are in flight".to_owned())
    });
    recording.stop();
    let observed = |state: &str| -> Vec<&str> {
        let resources = resources.as_array().into_iter().flatten();
        let observed = resources.filter(|resource| resource["observed"] == state);
        observed
            .filter_map(|resource| resource["name"].as_str())
            .collect()
    };
    assert!(
        !observed("unknown").is_empty(),
        "no action was in flight in the recording: {resources}"
    );
    for name in observed("present") {
        fs::write(objects.path().join(format!("{name}.then")), "")
            .expect("the object can be written");
    }
}
