//! Tests that the current binary can open data directories written by earlier releases.
//!
//! Every stack must be reported as it was at the time, and interrupted work must finish without
//! losing or duplicating objects. `tests/released/README.md` explains how to record a new release.

mod files;
mod permits;
mod planned;
mod repository;
mod states;

use std::{
    collections::BTreeSet,
    fs::{self, File},
    os::unix::fs::{MetadataExt, symlink},
    path::{Path, PathBuf},
    process::Command,
};

use anneal_statemachine::level::{Feature, NEWEST, OLDEST_LIVE};
use anneal_test_harness::{
    Anneal, CommandOutput, Daemon, Launch, MemberProcess, TEST_TIMEOUT, Variables, eventually,
    free_address, provider,
};
use rustix::fs::{FlockOperation, flock};
use serde_json::{Map, Value};
use tempfile::TempDir;

/// Declares a module for each release, and a test for each line. A line names a directory in the
/// release's archive, and the functions that run on a fresh copy of that directory.
macro_rules! recordings {
    ($($release:ident $commit:literal {
        $($test:ident: $directory:literal => [$($step:path),+],)+
    })+) => {
        $(mod $release {
            use super::*;

            $(#[test]
            fn $test() {
                let objects = ObjectDirectory::lock();
                objects.clear();
                let mut recording = Recording::unpack($commit, $directory);
                $($step(&mut recording, &objects);)+
            })+
        })+

        /// The commit and the directory of every test.
        const TESTED: &[(&str, &str)] = &[$($(($commit, $directory),)+)+];
    };
}

recordings! {
    v0_1_0 "ece02ab" {
        stopped_directory_still_works: "stopped" => [use_stopped_directory],
        killed_work_finishes: "killed" => [finish_killed_work],
        directory_opens_as_local_state: "killed" => [read_as_local_state],
        varied_directory_still_works: "varied" => [use_stopped_directory],
        busy_work_finishes: "busy" => [finish_killed_work],
    }
    v0_1_1 "4b966fbe" {
        stopped_directory_still_works: "stopped" => [use_stopped_directory],
        killed_work_finishes: "killed" => [finish_killed_work],
    }
    v0_2_0 "9944062c" {
        stopped_directory_still_works: "stopped" => [use_stopped_directory],
        killed_work_finishes: "killed" => [finish_killed_work],
        plans_finish_after_an_upgrade: "planned" => [upgrade, planned::finish],
    }
    v0_3_0 "0912fdda" {
        stopped_directory_still_works: "stopped" => [use_stopped_directory],
        killed_work_finishes: "killed" => [finish_killed_work],
        plans_finish_after_an_upgrade: "planned" => [upgrade, planned::finish],
        permits_apply_after_an_upgrade: "permits" => [upgrade, permits::finish],
        states_continue_after_an_upgrade: "states" => [upgrade, states::finish],
    }
    v0_4_0 "12486eb21" {
        stopped_directory_still_works: "stopped" => [use_stopped_directory],
        killed_work_finishes: "killed" => [finish_killed_work],
        plans_finish_after_an_upgrade: "planned" => [upgrade, planned::finish],
        permits_apply_after_an_upgrade: "permits" => [upgrade, permits::finish],
        states_continue_after_an_upgrade: "states" => [upgrade, states::finish],
        files_are_used_after_an_upgrade: "files" => [upgrade, files::finish],
        directory_opens_as_local_state: "killed" => [read_as_local_state],
    }
    v0_5_0 "8f25367f0" {
        stopped_directory_still_works: "stopped" => [use_stopped_directory],
        killed_work_finishes: "killed" => [finish_killed_work],
        plans_finish_after_an_upgrade: "planned" => [upgrade, planned::finish],
        permits_apply_after_an_upgrade: "permits" => [upgrade, permits::finish],
        states_continue_after_an_upgrade: "states" => [upgrade, states::finish],
        files_are_used_after_an_upgrade: "files" => [upgrade, files::finish],
        repository_continues_at_the_recorded_level: "repository" => [repository::finish],
        repository_continues_after_an_upgrade: "repository" => [upgrade, repository::finish],
        team_plans_again_under_a_new_policy: "repository" => [repository::set_team_policy],
        backup_is_restored: "repository" => [repository::restore_backup],
        local_state_still_works: "repository" => [repository::use_local_state],
    }
}

#[test]
fn every_recorded_directory_has_a_test() {
    let mut recorded = BTreeSet::new();
    for entry in fs::read_dir(releases()).expect("the recorded releases") {
        let entry = entry.expect("an entry");
        if !entry.path().is_dir() {
            continue;
        }
        let commit = entry.file_name().into_string().expect("a UTF-8 name");
        let listed = Command::new("tar")
            .arg("tJf")
            .arg(archive(&commit))
            .output();
        let listed = listed.expect("tar runs");
        assert!(listed.status.success(), "{commit}: {listed:?}");
        for path in String::from_utf8_lossy(&listed.stdout).lines() {
            let (directory, _) = path.split_once('/').expect(path);
            recorded.insert(format!("{commit}/{directory}"));
        }
    }
    let tested: BTreeSet<String> = TESTED
        .iter()
        .map(|(commit, directory)| format!("{commit}/{directory}"))
        .collect();
    assert_eq!(tested, recorded);

    let versions = fs::read_to_string(releases().join("versions.txt")).expect("the versions");
    let released: BTreeSet<&str> = versions.split_whitespace().skip(1).step_by(2).collect();
    let tested: BTreeSet<&str> = TESTED.iter().map(|(commit, _)| *commit).collect();
    assert_eq!(tested, released);
}

fn releases() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../released")
}

fn archive(commit: &str) -> PathBuf {
    releases().join(commit).join("directories.tar.xz")
}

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

    /// Returns the names of the files that were created by the command resources of the `busy`
    /// stack.
    fn created_files(&self) -> Vec<String> {
        let mut names = self.names();
        names.retain(|name| name.starts_with('c'));
        names
    }

    /// Describes each JSON object of `stack` as `NAME=VALUE`. A duplicate is listed twice.
    fn values(&self, stack: &str) -> Vec<String> {
        let prefix = format!("{stack}-");
        let mut values = Vec::new();
        for file in self.names() {
            if let Some(name) = object_name(&file).strip_prefix(prefix.as_str()) {
                let object = read_json(&self.path().join(&file));
                values.push(format!("{name}={}", object["value"]));
            }
        }
        values
    }

    /// Returns the names of the objects in `before` that no longer exist.
    fn deleted_since(&self, before: &[String]) -> Vec<String> {
        let deleted = before
            .iter()
            .filter(|file| !self.path().join(file).exists());
        deleted.map(|file| object_name(file).to_owned()).collect()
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

/// Strips the suffix that distinguishes the objects of one name.
fn object_name(file: &str) -> &str {
    file.split_once('.').map_or(file, |(name, _)| name)
}

fn read_json(path: &Path) -> Value {
    let text = fs::read(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    serde_json::from_slice(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Returns the path of a file in the directory from which the recorded stacks were applied.
fn source(name: &str) -> PathBuf {
    Path::new(OBJECTS_ROOT).join("sources").join(name)
}

/// Runs a command whose arguments contain no spaces, and asserts that the command succeeds.
fn ok(anneal: &Anneal, command: &str) -> CommandOutput {
    anneal.ok(&command.split(' ').collect::<Vec<&str>>())
}

/// Like [`ok`], but parses the command's output.
fn json(anneal: &Anneal, command: &str) -> Value {
    serde_json::from_str(&ok(anneal, command).out).expect(command)
}

/// Like [`ok`], but asserts that the command fails with `reason` in its error.
fn refused(anneal: &Anneal, command: &str, reason: &str) {
    let output = anneal.run(&command.split(' ').collect::<Vec<&str>>());
    let error = output
        .err
        .split_whitespace()
        .collect::<Vec<&str>>()
        .join(" ");
    assert!(
        output.code == 1 && error.contains(reason),
        "{command}: {output:?}"
    );
}

/// Waits until `stack show` has the value `expected` at the JSON pointer `field`.
fn wait_for(anneal: &Anneal, stack: &str, field: &str, expected: impl Into<Value>) {
    let expected: Value = expected.into();
    let condition = format!("{field} of {stack} is {expected}");
    eventually(&condition, TEST_TIMEOUT, || {
        let shown = anneal.json(&["stack", "show", stack])?;
        let is_expected = shown.pointer(field) == Some(&expected);
        is_expected.then_some(()).ok_or(shown.to_string())
    });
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
    /// The feature level at which the directory was recorded.
    level: u32,
    /// The server of the recorded Terraform backends, if there are any.
    _backend: Option<Daemon>,
    _unpacked: TempDir,
}

/// Keeps modification times, which are part of a configuration's upload.
fn copy_directory(from: &Path, to: &Path) {
    let copied = Command::new("cp")
        .args(["-rT", "--preserve=mode,timestamps"])
        .args([from, to])
        .status();
    assert!(copied.expect("cp runs").success());
}

impl Recording {
    /// Extracts `directory` from the archive of a release. The caller must hold the lock of the
    /// [`ObjectDirectory`].
    fn unpack(commit: &str, directory: &str) -> Self {
        let unpacked = TempDir::with_prefix("anneal-test-").expect("a temporary directory");
        let tar = Command::new("tar")
            .arg("xpJf")
            .arg(archive(commit))
            .arg("-C")
            .arg(unpacked.path())
            .arg(directory)
            .status();
        assert!(tar.expect("tar runs").success(), "{commit}/{directory}");
        let home = unpacked.path().join(directory);
        let mut output = read_json(&home.join("said.json"));
        let stacks = output.as_object_mut().expect("a map of stacks");
        stacks.values_mut().for_each(correct_missing_objects);
        let format = fs::read_to_string(home.join("data/VERSION")).expect("a format version");
        let host_dir = home.join("host").display().to_string();
        let mut recording = Self {
            member: None,
            listen: free_address(),
            home,
            recorded_output: output.as_object().expect("a map of stacks").clone(),
            variables: vec![("ANNEAL_HOST_DIR".to_owned(), host_dir)],
            level: format.trim().parse::<u32>().expect("a number") - 1,
            _backend: None,
            _unpacked: unpacked,
        };
        if recording.level < 5 {
            correct_held_repair(&mut recording);
        }
        if recording.home.join("root").exists() {
            recording.restore_root();
        }
        recording
    }

    /// Puts the objects, the host directory, the provider mirror, the sources and the backends back
    /// at their recorded locations.
    fn restore_root(&mut self) {
        let root = Path::new(OBJECTS_ROOT);
        copy_directory(&self.home.join("root"), root);
        symlink(provider(), root.join("provider")).expect("a link to the test provider");
        self.variables = [
            ("ANNEAL_ENCRYPTION_KEY_FILE", "key"),
            ("ANNEAL_HOST_DIR", "host"),
            ("TF_CLI_CONFIG_FILE", "tofurc"),
        ]
        .map(|(name, path)| (name.to_owned(), format!("{OBJECTS_ROOT}/{path}")))
        .into();
        if root.join("backend").exists() {
            self._backend = Some(states::start_backend());
        }
    }

    /// Starts a member, and returns a CLI in the restored sources.
    fn start_in_sources(&mut self) -> Anneal {
        self.start(&[]);
        let sources = Path::new(OBJECTS_ROOT).join("sources");
        Anneal::against(&self.listen, &sources).with_variables(self.variables.clone())
    }

    /// Starts a member that raises its feature level only as far as it must to serve requests.
    fn start(&mut self, flags: &[&str]) -> Anneal {
        let launch = Launch {
            listen: self.listen.clone(),
            variables: self.variables.clone(),
            ..Launch::new(self.home.join("data"))
        };
        let launch =
            launch.with_flags(&["--host-id", "released-host", "--raise-level-after", "never"]);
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

/// Corrects a wrong result of the releases up to 0.3.0, which showed a resource whose object is
/// missing as `settled`. Their manual promised `on_hold`.
fn correct_missing_objects(recorded: &mut Value) {
    let mut corrected = 0;
    for resource in recorded["resources"].as_array_mut().into_iter().flatten() {
        if resource["phase"] == "settled" && resource["observed"] == "absent" {
            resource["phase"] = "on_hold".into();
            corrected += 1;
        }
    }
    for (phase, change) in [("settled", -corrected), ("on_hold", corrected)] {
        let count = &mut recorded["stack"]["counts"][phase];
        *count = (count.as_i64().expect("a count") + change).into();
    }
}

/// Corrects a wrong result below feature level 5, at which a stack is `failed` while the repair of a
/// dependent is held. The manual of 0.4.0 promised `converged` and `drifted`.
fn correct_held_repair(recording: &mut Recording) {
    if let Some(recorded) = recording.recorded_output.get_mut("default/held") {
        assert_eq!(recorded["stack"]["status"], "failed");
        recorded["stack"]["status"] = "converged".into();
        // Only 0.4.0 has a sync status. The held resource is listed first.
        for pointer in ["/stack/sync", "/resources/0/sync"] {
            if let Some(sync) = recorded.pointer_mut(pointer) {
                assert_eq!(sync, "not_checked");
                *sync = "drifted".into();
            }
        }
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
                // A background drift check may have finished since the output was recorded.
                if name == "verified_ms" && new.is_u64() {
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
        // On a busy machine, listing a large stack can outlast the default timeout.
        let arguments = [
            "--timeout=2m",
            "--namespace",
            namespace,
            "stack",
            verb,
            name,
        ];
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
    let shown = query("show");
    serde_json::json!({
        "outputs": shown["outputs"],
        "stack": shown,
        "template": anneal.ok(&template).out,
        "resources": query("resources"),
        "events": events,
    })
}

/// Asserts that the current build shows each stack as the earlier release did. The member starts
/// with `--capacity 0`, so that no action can change the stacks.
fn assert_output_unchanged(recording: &mut Recording) {
    let anneal = recording.start(&["--capacity", "0"]);
    assert_level_is_live(recording, &anneal);
    assert_stacks_unchanged(recording, &anneal);
    recording.stop();
}

/// A member that answers has reached the oldest live level by itself, and has gone no further.
fn assert_level_is_live(recording: &Recording, anneal: &Anneal) {
    // The exit code says whether the cluster is healthy, which a member without capacity may not be.
    let status = anneal.run(&["cluster", "status", "-o", "json"]);
    let status: Value = serde_json::from_str(&status.out).expect("a status");
    assert_eq!(status["feature_level"], recording.level.max(OLDEST_LIVE));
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

/// Raises the feature level to the newest one, and asserts that the stacks are still shown as they
/// were recorded.
fn upgrade(recording: &mut Recording, _: &ObjectDirectory) {
    // Without capacity, no action can start before the level is raised.
    let anneal = recording.start(&["--capacity", "0"]);
    assert_level_is_live(recording, &anneal);
    let upgraded = anneal.json(&["cluster", "upgrade"]).expect("an upgrade");
    assert_eq!(upgraded["feature_level"], NEWEST);
    assert_stacks_unchanged(recording, &anneal);
    recording.stop();
}

/// Local state is a data directory too. A command that only reads must raise its level as well.
fn read_as_local_state(recording: &mut Recording, _: &ObjectDirectory) {
    let home = &recording.home;
    fs::rename(home.join("data"), home.join(".anneal")).expect("the directory can be moved");
    let anneal = Anneal::in_dir(home).with_variables(recording.variables.clone());
    let shown = json(&anneal, "stack show tree -o json");
    let recorded = &recording.recorded_output["default/tree"]["stack"];
    assert_eq!(shown["revision"], recorded["revision"]);
}

/// Checks the directory of a member that was stopped cleanly.
fn use_stopped_directory(recording: &mut Recording, objects: &ObjectDirectory) {
    assert_output_unchanged(recording);
    let anneal = recording.start(&[]);

    // Resubmitting the stored template must be a no-op, which shows that the template still
    // compiles to the same definitions.
    for stack in ["tree", "files"] {
        let template = anneal.ok(&["stack", "show", stack, "--template"]).out;
        fs::write(recording.home.join("same.yaml"), template).expect("a template");
        let updated = anneal.json(&["up", stack, "-f", "same.yaml", "--no-refresh"]);
        let old = &recording.recorded_output[&format!("default/{stack}")]["stack"]["revision"];
        // The definitions of files from below level 2 compile differently once, at a later level.
        let added = u64::from(stack == "files" && recording.level < 2);
        let expected = old.as_u64().expect("a revision") + added;
        assert_eq!(updated.expect("an update")["revision"], expected, "{stack}");
    }

    // The stack `pools` has resource groups that were resized under the earlier release, by a
    // removal policy and a scaling signal. Resubmitting the template must not undo that
    // resizing, so no new revision may be created.
    if let Some(old) = recording.recorded_output.get("default/pools") {
        ok(&anneal, "apply --stack pools --yes");
        let shown = json(&anneal, "stack show pools -o json");
        assert_eq!(shown["revision"], old["stack"]["revision"]);
    }

    // The objects of the `files` stack no longer exist, so drift repair must recreate them.
    let is_protected = ok(&anneal, "stack show files").out.contains("protect");
    if is_protected || recording.level >= Feature::ChosenRecreation.since() {
        approve_recreation(&anneal, objects);
    }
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
    ok(&anneal, "up files -f same.yaml --protect=false");
    anneal.ok(&["stack", "delete", "files", "--wait=90s"]);
    assert_eq!(objects.names(), Vec::<String>::new());

    // An upgrade does not change a stack's id, or whether the Heat API's stacks repair drift.
    anneal.ok(&["cluster", "upgrade"]);
    let patch = "outputs: {own_id: {value: {get_param: OS::stack_id}}}";
    fs::write(recording.home.join("id.yaml"), patch).expect("a patch");
    anneal.ok(&["stack", "patch", "tree", "-f", "id.yaml"]);
    let own_id = anneal.ok(&["output", "own_id", "--stack", "tree"]).out;
    let own_id = own_id.trim().trim_matches('"');
    let settings = anneal.ok(&["cluster", "settings"]).out;
    if recording.level < 3 {
        assert!(own_id.parse::<u64>().is_ok(), "{own_id}");
        assert_eq!(settings, "heat-drift: repair\n");
    } else {
        let uuid_groups: Vec<usize> = own_id.split('-').map(str::len).collect();
        assert_eq!(uuid_groups, [8, 4, 4, 4, 12], "{own_id}");
        assert_eq!(settings, "heat-drift: report\n");
    }
    recording.stop();
}

/// Drift repair needs an approval to recreate a directory, unless the stack heals and is unprotected.
fn approve_recreation(anneal: &Anneal, objects: &ObjectDirectory) {
    eventually("the recreation is held", TEST_TIMEOUT, || {
        anneal.run(&["stack", "check", "files"]);
        let shown = anneal.json(&["stack", "show", "files"])?;
        (shown["held"] == 1).then_some(()).ok_or(shown.to_string())
    });
    assert_eq!(objects.names(), [""; 0]);
    ok(anneal, "stack approve files --yes");
}

/// Checks the directory of a member that was killed while running the forty commands of the stack
/// `busy`. Each command creates a uniquely named file, such as `c7.` followed by four random letters.
fn finish_killed_work(recording: &mut Recording, objects: &ObjectDirectory) {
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
