//! Tests for recovering a lost cluster from a backup or from a single surviving member. The
//! recovered cluster stays paused until the operator resumes it.

use std::{
    fs,
    os::unix::fs::{PermissionsExt as _, symlink},
    path::Path,
};

use anneal_test_harness::{Anneal, Cluster, TEST_TIMEOUT, eventually};
use serde_json::Value;

/// Returns a template with a file resource in `objects_dir` for each name.
fn files_template(objects_dir: &Path, names: &[&str]) -> String {
    let mut template = "heat_template_version: 2021-04-16\nresources:\n".to_owned();
    for name in names {
        let path = objects_dir.join(name);
        template += &format!(
            "  {name}:\n    type: Anneal::File\n    properties: {{path: {path:?}, content: {name}}}\n"
        );
    }
    template
}

fn up(cluster: &Cluster, stack: &str, names: &[&str], flags: &[&str]) {
    let template = cluster.dir().join(format!("{stack}.yaml"));
    let objects_dir = cluster.dir().join("world");
    fs::create_dir_all(&objects_dir).expect("the directory can be created");
    fs::write(&template, files_template(&objects_dir, names)).expect("a template");
    let template = template.to_str().expect("a UTF-8 path");
    cluster
        .anneal()
        .ok(&[&["up", stack, "-f", template], flags].concat());
}

/// Returns a template with a command that waits for the test to create the file `gate`. The command
/// then creates the file `late`.
fn gated_template(objects_dir: &Path) -> String {
    let objects_dir = objects_dir.to_str().expect("a UTF-8 path");
    let create = format!(
        "touch {objects_dir}/begun; until test -e {objects_dir}/gate; do sleep 0.05; done; touch {objects_dir}/late"
    );
    format!(
        "heat_template_version: 2021-04-16\nresources:\n  late:\n    type: Anneal::Command\n    properties:\n      \
         create: {create:?}\n      read: test -e {objects_dir}/late\n      delete: rm {objects_dir}/late\n"
    )
}

/// Returns the resource name and action of every change that `cluster resume` would start.
fn pending_actions(cluster: &Cluster) -> Vec<(String, String)> {
    let pending = cluster.anneal().json(&["cluster", "resume", "--preview"]);
    let pending = pending.expect("a preview");
    let pending = pending.as_array().expect("an array").iter();
    let field = |pending: &Value, key: &str| pending[key].as_str().expect("a string").to_owned();
    pending
        .map(|pending| (field(pending, "resource"), field(pending, "action")))
        .collect()
}

fn is_paused(cluster: &Cluster) -> bool {
    eventually("a leader is elected", TEST_TIMEOUT, || {
        let status = cluster.anneal().json(&["cluster", "status"])?;
        if status["leader"].is_u64() {
            Ok(status["paused"] == true)
        } else {
            Err(status.to_string())
        }
    })
}

/// Restarts a member of the old cluster, and waits until it detects the recovery and exits.
fn assert_stale_member_exits(cluster: &mut Cluster, member: usize) {
    cluster.members[member].restart();
    eventually(
        "the stale member detects the recovery and exits",
        TEST_TIMEOUT,
        || {
            let member = &mut cluster.members[member];
            let log = member.log();
            if member.has_exited() && log.contains("was re-bootstrapped") {
                Ok(())
            } else {
                Err(log)
            }
        },
    );
}

#[test]
fn restored_cluster_stays_paused_until_resumed() {
    let mut cluster = Cluster::start(3, &[]);
    let objects_dir = cluster.dir().join("world");
    let content = |name: &str| fs::read_to_string(objects_dir.join(name)).unwrap_or_default();
    up(&cluster, "shop", &["gone", "other", "same"], &[]);
    let backup = cluster.dir().join("shop.backup");
    let backup = backup.to_str().expect("a UTF-8 path");
    cluster.anneal().ok(&["cluster", "backup", backup]);
    up(&cluster, "later", &["unknown"], &[]);

    cluster.members.iter_mut().for_each(|member| member.kill());
    fs::remove_file(objects_dir.join("gone")).expect("the file exists");
    fs::write(objects_dir.join("other"), "by hand").expect("the file can be written");

    let fresh = cluster.dir().join("restored");
    let fresh_path = fresh.to_str().expect("a UTF-8 path").to_owned();
    let restore = ["cluster", "restore", backup, "--data-dir", &fresh_path];
    let summary = cluster.anneal().json(&restore).expect("a restore summary");
    assert_eq!(summary["stacks"], 1);
    assert_eq!(summary["resources"], 3);
    let again = cluster.anneal().run(&restore);
    assert_eq!(
        again.code, 1,
        "restore must reject a directory that is in use"
    );

    cluster.members[0].restart_with_data_dir(fresh, Vec::new());
    assert!(is_paused(&cluster));
    let expected = [("gone", "create"), ("other", "update")];
    let expected = expected.map(|(name, action)| (name.to_owned(), action.to_owned()));
    assert_eq!(pending_actions(&cluster), expected);
    assert_eq!(
        (content("gone").as_str(), content("other").as_str()),
        ("", "by hand")
    );

    cluster.anneal().ok(&["cluster", "resume", "--yes"]);
    assert!(!is_paused(&cluster));
    eventually("the drift is repaired", TEST_TIMEOUT, || {
        match (content("gone").as_str(), content("other").as_str()) {
            ("gone", "other") => Ok(()),
            found => Err(format!("{found:?}")),
        }
    });
    // The stack `later` is not in the backup, but its file still exists. Recreating the stack with
    // a plain `up` must fail and suggest `--adopt`.
    let template = cluster.dir().join("later.yaml");
    let template = template.to_str().expect("a UTF-8 path");
    let refused = cluster.anneal().run(&["up", "later", "-f", template]);
    assert!(refused.err.contains("stack later was lost"), "{refused:?}");
    // Without the directory's record, only the provider notices the file.
    fs::remove_dir_all(cluster.dir().join(".anneal-applied")).expect("a record");
    let rejected = cluster.anneal().run(&["up", "later", "-f", template]);
    assert_eq!(rejected.code, 3, "{}{}", rejected.out, rejected.err);
    assert!(
        rejected.out.contains("anneal apply --adopt"),
        "{}",
        rejected.out
    );
    up(&cluster, "later", &["unknown"], &["--adopt"]);
    assert_stale_member_exits(&mut cluster, 2);
}

#[test]
fn objects_created_after_backup_are_adopted_not_recreated() {
    let mut cluster = Cluster::start(1, &[]);
    let objects_dir = cluster.dir().join("world");
    fs::create_dir_all(&objects_dir).expect("the directory can be created");
    let template = cluster.dir().join("late.yaml");
    fs::write(&template, files_template(&objects_dir, &["late"])).expect("a template");
    let template = template.to_str().expect("a UTF-8 path");
    cluster.anneal().ok(&["cluster", "pause"]);
    cluster.anneal().submit(&["late", "-f", template]);
    let waiting = ["up", "late", "-f", template, "--wait=1s"];
    let waiting = [&waiting[..], &["--progress-interval", "10ms"]].concat();
    let waited = cluster.anneal().run(&waiting);
    assert!(
        waited
            .out
            .contains("no actions running: the cluster is paused"),
        "{}{}",
        waited.out,
        waited.err
    );
    let backup = cluster.dir().join("late.backup");
    let backup = backup.to_str().expect("a UTF-8 path");
    cluster.anneal().ok(&["cluster", "backup", backup]);
    cluster.anneal().ok(&["cluster", "resume"]);
    let modified = || fs::metadata(objects_dir.join("late")).and_then(|file| file.modified());
    let first = eventually("the file is created", TEST_TIMEOUT, || {
        modified().map_err(|error| error.to_string())
    });

    up(&cluster, "new", &["newer", "newest"], &[]);
    fs::remove_file(objects_dir.join("newest")).expect("the file exists");

    cluster.members[0].kill();
    let fresh = cluster.dir().join("restored");
    let fresh_path = fresh.to_str().expect("a UTF-8 path").to_owned();
    let restore = ["cluster", "restore", backup, "--data-dir", &fresh_path];
    cluster.anneal().ok(&restore);
    cluster.members[0].restart_with_data_dir(fresh, Vec::new());
    assert!(is_paused(&cluster));
    // `up --adopt --preview` must show which existing objects would be adopted, although the
    // restored cluster does not know the stack yet. A later preview, after the submission, must
    // show the same actions.
    let new = cluster.dir().join("new.yaml");
    let new = new.to_str().expect("a UTF-8 path");
    let preview = ["up", "new", "-f", new, "--adopt", "--preview"];
    let preview = cluster.anneal().json(&preview).expect("a preview");
    assert_eq!(
        (&preview["reuse"], &preview["create"]),
        (&1.into(), &1.into())
    );
    cluster.anneal().submit(&["new", "-f", new, "--adopt"]);
    let expected = [
        ("late", "take_back"),
        ("newer", "take_back"),
        ("newest", "create"),
    ];
    let expected = expected.map(|(name, action)| (name.to_owned(), action.to_owned()));
    assert_eq!(pending_actions(&cluster), expected);
    cluster.anneal().ok(&["cluster", "resume"]);
    eventually("the stack converges", TEST_TIMEOUT, || {
        let stack = cluster.anneal().json(&["stack", "show", "late"])?;
        if stack["status"] == "converged" {
            Ok(())
        } else {
            Err(stack.to_string())
        }
    });
    assert_eq!(
        modified().expect("the path exists"),
        first,
        "the file was rewritten"
    );
}

#[test]
fn cluster_recovers_from_single_survivor() {
    let mut cluster = Cluster::start(3, &[]);
    up(&cluster, "shop", &["a", "b"], &[]);
    let objects_dir = cluster.dir().join("world");
    let slow = cluster.dir().join("slow.yaml");
    fs::write(&slow, gated_template(&objects_dir)).expect("a template");
    let slow = slow.to_str().expect("a UTF-8 path");
    cluster.anneal().submit(&["slow", "-f", slow]);
    eventually("the create command starts", TEST_TIMEOUT, || {
        let found = fs::exists(objects_dir.join("begun")).map_err(|error| error.to_string())?;
        found.then_some(()).ok_or_else(String::new)
    });
    cluster.members[0].kill();
    cluster.members[1].kill();
    let survivor = &mut cluster.members[2];
    survivor.kill();
    let directory = survivor
        .data_dir()
        .to_str()
        .expect("a UTF-8 path")
        .to_owned();

    let recover = ["cluster", "recover", "--data-dir", &directory];
    let summary = cluster.anneal().json(&recover).expect("a recovery summary");
    assert_eq!(summary["stacks"], 2);
    assert!(Path::new(summary["before"].as_str().expect("a path")).exists());
    cluster.members[2].restart();
    assert!(is_paused(&cluster));
    // The stack `slow` had a create in progress when the old cluster was lost, and the outcome is
    // still unknown. That must not prevent an update with `--adopt`.
    cluster.anneal().submit(&["slow", "-f", slow, "--adopt"]);
    let pending = pending_actions(&cluster);
    assert!(
        pending.iter().all(|(name, _)| name == "late"),
        "{pending:?}"
    );
    // If the probe has already found no object, repeating the create needs a confirmation.
    cluster.anneal().ok(&["cluster", "resume", "--yes"]);
    up(&cluster, "shop", &["a", "b", "c"], &[]);
    fs::write(objects_dir.join("gate"), "").expect("the gate opens");
    cluster.anneal().ok(&["up", "slow", "-f", slow]);
    assert_stale_member_exits(&mut cluster, 0);
    // With an empty data directory, the old member can join as a new member.
    cluster.restart_as_new_member(0);
    cluster.wait_for_voters(2);
}

#[test]
fn backup_is_private_even_if_a_temporary_file_was_left_behind() {
    let cluster = Cluster::start(1, &[]);
    let (backup, other) = (cluster.dir().join("b"), cluster.dir().join("other"));
    fs::write(&other, "unrelated").unwrap();
    symlink(&other, cluster.dir().join("b.unfinished")).unwrap();
    cluster
        .anneal()
        .ok(&["cluster", "backup", backup.to_str().unwrap()]);
    let mode = fs::symlink_metadata(&backup).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    assert_eq!(fs::read_to_string(&other).unwrap(), "unrelated");
}

#[test]
fn wrong_encryption_key_error_names_the_backup() {
    let keys = tempfile::tempdir().expect("a directory");
    let key = |name: &str| {
        let path = keys.path().join(name);
        fs::write(&path, name.repeat(40)).expect("a key");
        path.to_str().expect("a UTF-8 path").to_owned()
    };
    let (first, other) = (key("a"), key("b"));
    let cluster = Cluster::start(1, &["--encryption-key-file", &first]);
    up(&cluster, "shop", &["a"], &[]);
    let backup = cluster.dir().join("shop.backup");
    let backup = backup.to_str().expect("a UTF-8 path");
    cluster.anneal().ok(&["cluster", "backup", backup]);
    let inspect = |flags: &[&str]| {
        let inspect = ["cluster", "inspect", backup];
        cluster.anneal().run(&[&inspect, flags].concat())
    };
    let unnamed = inspect(&[]);
    assert!(!unnamed.out.contains("default/shop"), "{}", unnamed.out);
    assert!(
        unnamed.err.contains("the stack names are encrypted"),
        "{}",
        unnamed.err
    );
    let named = inspect(&["--encryption-key-file", &first]);
    assert!(
        named.out.contains("default/shop"),
        "{}{}",
        named.out,
        named.err
    );
    let rejected = inspect(&["--encryption-key-file", &other]);
    assert_eq!(rejected.code, 1);
    assert!(rejected.err.contains(backup), "{}", rejected.err);

    let fresh = cluster.dir().join("restored");
    let restore = |flags: &[&str]| {
        let fresh = fresh.to_str().expect("a UTF-8 path");
        let restore = ["cluster", "restore", backup, "--data-dir", fresh];
        cluster.anneal().run(&[&restore, flags].concat())
    };
    for flags in [&["--encryption-key-file", &other][..], &[]] {
        let rejected = restore(flags);
        assert_eq!(rejected.code, 1);
        assert!(rejected.err.contains(backup), "{}", rejected.err);
        assert!(!fresh.exists());
    }
    assert_eq!(restore(&["--encryption-key-file", &first]).code, 0);
}

#[test]
fn recovery_is_rejected_while_original_cluster_is_healthy() {
    let mut cluster = Cluster::start(5, &[]);
    up(&cluster, "shop", &["a"], &[]);
    let backup = cluster.dir().join("shop.backup");
    let backup = backup.to_str().expect("a UTF-8 path");
    cluster.anneal().ok(&["cluster", "backup", backup]);
    cluster.members[4].kill();
    let directory = cluster.members[4].data_dir().to_owned();
    let directory = directory.to_str().expect("a UTF-8 path");
    let recover = ["cluster", "recover", "--data-dir", directory];
    let rejected = cluster.anneal().run(&recover);
    assert_eq!(rejected.code, 1, "{}", rejected.out);
    assert!(
        rejected.err.contains("the cluster is still running"),
        "{}",
        rejected.err
    );

    // Restore a backup into a new data directory, and restart the last member from that directory.
    // The member keeps its address.
    let fresh = cluster.dir().join("restored");
    let fresh_path = fresh.to_str().expect("a UTF-8 path").to_owned();
    let restore = ["cluster", "restore", backup, "--data-dir", &fresh_path];
    cluster.anneal().ok(&restore);
    cluster.members[4].restart_with_data_dir(fresh, Vec::new());
    // Restart a member of the old cluster. On startup it contacts every peer address, and so
    // discovers the restored cluster.
    cluster.members[1].restart();
    let endpoints = [0, 1, 2, 3].map(|member| cluster.members[member].address().to_owned());
    let others = Anneal::against(&endpoints.join(","), cluster.dir());
    eventually(
        "both members detect the restored cluster",
        TEST_TIMEOUT,
        || {
            let logs = [0, 1].map(|member| cluster.members[member].log());
            if logs
                .iter()
                .all(|log| log.contains("belongs to a restored copy"))
            {
                Ok(())
            } else {
                Err(logs.concat())
            }
        },
    );
    // The original cluster is still running, so the restored cluster must refuse to resume.
    // Otherwise both clusters would manage the same objects.
    let restored = Anneal::against(cluster.members[4].address(), cluster.dir());
    eventually(
        "resuming the restored cluster is rejected",
        TEST_TIMEOUT,
        || {
            let rejected = restored.run(&["cluster", "resume"]);
            assert_ne!(rejected.code, 0, "{}", rejected.out);
            if rejected.err.contains("Both clusters would manage the same") {
                Ok(())
            } else {
                Err(rejected.err)
            }
        },
    );
    others.ok(&["stack", "delete", "shop", "--wait"]);
    assert!(!cluster.dir().join("world/a").exists());
}
