//! A cluster is lost, and goes on from a backup or from one survivor: nothing is done before a person has seen what there is.

use std::{fs, path::Path};

use anneal_tests::{Anneal, Cluster, PATIENCE, eventually};
use serde_json::Value;

/// A stack of files in a directory of the world.
fn files(world: &Path, names: &[&str]) -> String {
    let mut template = "heat_template_version: 2021-04-16\nresources:\n".to_owned();
    for name in names {
        let path = world.join(name);
        template += &format!(
            "  {name}:\n    type: Anneal::File\n    properties: {{path: {path:?}, content: {name}}}\n"
        );
    }
    template
}

fn up(cluster: &Cluster, stack: &str, names: &[&str], flags: &[&str]) {
    let template = cluster.dir().join(format!("{stack}.yaml"));
    let world = cluster.dir().join("world");
    fs::create_dir_all(&world).expect("a place for files");
    fs::write(&template, files(&world, names)).expect("a template");
    let template = template.to_str().expect("a readable path");
    cluster
        .anneal()
        .ok(&[&["up", stack, "-f", template], flags].concat());
}

/// A stack of one file, whose command waits until it is told to make it.
fn made_when_told(world: &Path) -> String {
    let world = world.to_str().expect("a readable path");
    let create = format!(
        "touch {world}/begun; until test -e {world}/told; do sleep 0.05; done; touch {world}/late"
    );
    format!(
        "heat_template_version: 2021-04-16\nresources:\n  late:\n    type: Anneal::Command\n    properties:\n      \
         create: {create:?}\n      read: test -e {world}/late\n      delete: rm {world}/late\n"
    )
}

/// Resource and action of all that is due.
fn due(cluster: &Cluster) -> Vec<(String, String)> {
    let due = cluster.anneal().json(&["cluster", "resume", "--preview"]);
    let due = due.expect("a preview");
    let due = due.as_array().expect("an array").iter();
    let word = |due: &Value, key: &str| due[key].as_str().expect("a word").to_owned();
    due.map(|due| (word(due, "resource"), word(due, "action")))
        .collect()
}

fn is_paused(cluster: &Cluster) -> bool {
    eventually("there is a leader again", PATIENCE, || {
        let status = cluster.anneal().json(&["cluster", "status"])?;
        match status["leader"].is_u64() {
            true => Ok(status["paused"] == true),
            false => Err(status.to_string()),
        }
    })
}

/// A member from before the new beginning is told that it is over.
fn is_left_behind(cluster: &mut Cluster, member: usize) {
    cluster.members[member].restart();
    eventually("it is told that it was left behind", PATIENCE, || {
        let member = &mut cluster.members[member];
        let said = member.log();
        match member.has_ended() && said.contains("has begun anew") {
            true => Ok(()),
            false => Err(said),
        }
    });
}

#[test]
fn a_lost_cluster_goes_on_from_a_backup_once_it_is_known_what_there_is() {
    let mut cluster = Cluster::start(3, &[]);
    let world = cluster.dir().join("world");
    let content = |name: &str| fs::read_to_string(world.join(name)).unwrap_or_default();
    up(&cluster, "shop", &["gone", "other", "same"], &[]);
    let backup = cluster.dir().join("shop.backup");
    let backup = backup.to_str().expect("a readable path");
    cluster.anneal().ok(&["cluster", "backup", backup]);
    up(&cluster, "later", &["unknown"], &[]);

    cluster.members.iter_mut().for_each(|member| member.kill());
    fs::remove_file(world.join("gone")).expect("it was there");
    fs::write(world.join("other"), "by hand").expect("it can be written");

    let fresh = cluster.dir().join("anew");
    let fresh_path = fresh.to_str().expect("a readable path").to_owned();
    let restore = ["cluster", "restore", backup, "--data-dir", &fresh_path];
    let begun = cluster
        .anneal()
        .json(&restore)
        .expect("what it begins with");
    assert_eq!(begun["stacks"], 1);
    assert_eq!(begun["resources"], 3);
    let again = cluster.anneal().run(&restore);
    assert_eq!(again.code, 1, "a directory in use is left alone");

    cluster.members[0].start_anew(fresh, Vec::new());
    assert!(is_paused(&cluster));
    let expected = [("gone", "create"), ("other", "update")];
    let expected = expected.map(|(name, action)| (name.to_owned(), action.to_owned()));
    assert_eq!(due(&cluster), expected);
    assert_eq!(
        (content("gone").as_str(), content("other").as_str()),
        ("", "by hand")
    );

    cluster.anneal().ok(&["cluster", "resume"]);
    assert!(!is_paused(&cluster));
    eventually("all is as declared", PATIENCE, || {
        match (content("gone").as_str(), content("other").as_str()) {
            ("gone", "other") => Ok(()),
            found => Err(format!("{found:?}")),
        }
    });
    // The backup does not know it, and it is there. Whoever does not know that either, is told what to do.
    let template = cluster.dir().join("later.yaml");
    let template = template.to_str().expect("a readable path");
    let refused = cluster.anneal().run(&["up", "later", "-f", template]);
    assert_eq!(refused.code, 3, "{}{}", refused.out, refused.err);
    assert!(refused.out.contains("anneal up --adopt"), "{}", refused.out);
    up(&cluster, "later", &["unknown"], &["--adopt"]);
    is_left_behind(&mut cluster, 2);
}

#[test]
fn what_was_made_after_the_backup_is_taken_over_and_not_made_again() {
    let mut cluster = Cluster::start(1, &[]);
    let world = cluster.dir().join("world");
    fs::create_dir_all(&world).expect("a place for files");
    let template = cluster.dir().join("late.yaml");
    fs::write(&template, files(&world, &["late"])).expect("a template");
    let template = template.to_str().expect("a readable path");
    cluster.anneal().ok(&["cluster", "pause"]);
    cluster
        .anneal()
        .ok(&["stack", "create", "late", "-f", template]);
    let waiting = ["up", "late", "-f", template, "--wait=1s"];
    let waiting = [&waiting[..], &["--progress-interval", "10ms"]].concat();
    let waited = cluster.anneal().run(&waiting);
    assert!(
        waited
            .out
            .contains("nothing runs now: the cluster is paused"),
        "{}{}",
        waited.out,
        waited.err
    );
    let backup = cluster.dir().join("late.backup");
    let backup = backup.to_str().expect("a readable path");
    cluster.anneal().ok(&["cluster", "backup", backup]);
    cluster.anneal().ok(&["cluster", "resume"]);
    let made = || fs::metadata(world.join("late")).and_then(|file| file.modified());
    let first = eventually("it is made", PATIENCE, || {
        made().map_err(|error| error.to_string())
    });

    up(&cluster, "new", &["newer", "newest"], &[]);
    fs::remove_file(world.join("newest")).expect("it was there");

    cluster.members[0].kill();
    let fresh = cluster.dir().join("anew");
    let fresh_path = fresh.to_str().expect("a readable path").to_owned();
    let restore = ["cluster", "restore", backup, "--data-dir", &fresh_path];
    cluster.anneal().ok(&restore);
    cluster.members[0].start_anew(fresh, Vec::new());
    assert!(is_paused(&cluster));
    // Whoever asks before the stack is declared again, and who asks after that, hears the same.
    let new = cluster.dir().join("new.yaml");
    let new = new.to_str().expect("a readable path");
    let preview = ["up", "new", "-f", new, "--adopt", "--preview"];
    let preview = cluster.anneal().json(&preview).expect("a preview");
    assert_eq!(
        (&preview["take_back"], &preview["create"]),
        (&1.into(), &1.into())
    );
    let again = ["stack", "create", "new", "-f", new, "--adopt"];
    cluster.anneal().ok(&again);
    let expected = [
        ("late", "take_back"),
        ("newer", "take_back"),
        ("newest", "create"),
    ];
    let expected = expected.map(|(name, action)| (name.to_owned(), action.to_owned()));
    assert_eq!(due(&cluster), expected);
    cluster.anneal().ok(&["cluster", "resume"]);
    eventually("it is the stack's again", PATIENCE, || {
        let stack = cluster.anneal().json(&["stack", "show", "late"])?;
        match stack["status"] == "converged" {
            true => Ok(()),
            false => Err(stack.to_string()),
        }
    });
    assert_eq!(made().expect("it is there"), first, "it was written again");
}

#[test]
fn one_survivor_of_three_is_enough_to_go_on() {
    let mut cluster = Cluster::start(3, &[]);
    up(&cluster, "shop", &["a", "b"], &[]);
    let world = cluster.dir().join("world");
    let slow = cluster.dir().join("slow.yaml");
    fs::write(&slow, made_when_told(&world)).expect("a template");
    let slow = slow.to_str().expect("a readable path");
    cluster
        .anneal()
        .ok(&["stack", "create", "slow", "-f", slow]);
    eventually("it is being made", PATIENCE, || {
        let found = fs::exists(world.join("begun")).map_err(|error| error.to_string())?;
        found.then_some(()).ok_or_else(String::new)
    });
    cluster.members[0].kill();
    cluster.members[1].kill();
    let survivor = &mut cluster.members[2];
    survivor.kill();
    let directory = survivor
        .data_dir()
        .to_str()
        .expect("a readable path")
        .to_owned();

    let recover = ["cluster", "recover", "--data-dir", &directory];
    let begun = cluster
        .anneal()
        .json(&recover)
        .expect("what it begins with");
    assert_eq!(begun["stacks"], 2);
    assert!(Path::new(begun["before"].as_str().expect("a path")).exists());
    cluster.members[2].restart();
    assert!(is_paused(&cluster));
    // Nobody can say yet what became of it, and it may be asked for all the same.
    let again = ["stack", "update", "slow", "-f", slow, "--adopt"];
    cluster.anneal().ok(&again);
    let due = due(&cluster);
    assert!(due.iter().all(|(name, _)| name == "late"), "{due:?}");
    cluster.anneal().ok(&["cluster", "resume"]);
    up(&cluster, "shop", &["a", "b", "c"], &[]);
    fs::write(world.join("told"), "").expect("it can be told");
    cluster.anneal().ok(&["up", "slow", "-f", slow]);
    is_left_behind(&mut cluster, 0);
    // With an empty directory it is a member like any other.
    cluster.start_anew(0);
    cluster.wait_for_voters(2);
}

#[test]
fn who_gives_another_key_hears_what_was_encrypted_with_the_first() {
    let keys = tempfile::tempdir().expect("a directory");
    let key = |name: &str| {
        let path = keys.path().join(name);
        fs::write(&path, name.repeat(40)).expect("a key");
        path.to_str().expect("a readable path").to_owned()
    };
    let (first, other) = (key("a"), key("b"));
    let cluster = Cluster::start(1, &["--encryption-key-file", &first]);
    up(&cluster, "shop", &["a"], &[]);
    let backup = cluster.dir().join("shop.backup");
    let backup = backup.to_str().expect("a readable path");
    cluster.anneal().ok(&["cluster", "backup", backup]);
    let inspect = |flags: &[&str]| {
        let inspect = ["cluster", "inspect", backup];
        cluster.anneal().run(&[&inspect, flags].concat())
    };
    let unnamed = inspect(&[]);
    assert!(!unnamed.out.contains("default/shop"), "{}", unnamed.out);
    assert!(
        unnamed.err.contains("names of its stacks are encrypted"),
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
    let refused = inspect(&["--encryption-key-file", &other]);
    assert_eq!(refused.code, 1);
    assert!(refused.err.contains(backup), "{}", refused.err);

    let fresh = cluster.dir().join("anew");
    let restore = |flags: &[&str]| {
        let fresh = fresh.to_str().expect("a readable path");
        let restore = ["cluster", "restore", backup, "--data-dir", fresh];
        cluster.anneal().run(&[&restore, flags].concat())
    };
    for flags in [&["--encryption-key-file", &other][..], &[]] {
        let refused = restore(flags);
        assert_eq!(refused.code, 1);
        assert!(refused.err.contains(backup), "{}", refused.err);
        assert!(!fresh.exists());
    }
    assert_eq!(restore(&["--encryption-key-file", &first]).code, 0);
}

#[test]
fn a_cluster_that_works_is_given_up_by_nobody() {
    let mut cluster = Cluster::start(5, &[]);
    up(&cluster, "shop", &["a"], &[]);
    let backup = cluster.dir().join("shop.backup");
    let backup = backup.to_str().expect("a readable path");
    cluster.anneal().ok(&["cluster", "backup", backup]);
    cluster.members[4].kill();
    let directory = cluster.members[4].data_dir().to_owned();
    let directory = directory.to_str().expect("a readable path");
    let recover = ["cluster", "recover", "--data-dir", directory];
    let refused = cluster.anneal().run(&recover);
    assert_eq!(refused.code, 1, "{}", refused.out);
    assert!(refused.err.contains("the cluster works"), "{}", refused.err);

    // A backup, restored and started where the last member was.
    let fresh = cluster.dir().join("anew");
    let fresh_path = fresh.to_str().expect("a readable path").to_owned();
    let restore = ["cluster", "restore", backup, "--data-dir", &fresh_path];
    cluster.anneal().ok(&restore);
    cluster.members[4].start_anew(fresh, Vec::new());
    // One that comes back meets all.
    cluster.members[1].restart();
    let endpoints = [0, 1, 2, 3].map(|member| cluster.members[member].address().to_owned());
    let others = Anneal::against(&endpoints.join(","), cluster.dir());
    eventually("both of the others have met it", PATIENCE, || {
        let logs = [0, 1].map(|member| cluster.members[member].log());
        match logs.iter().all(|log| log.contains("has begun anew from")) {
            true => Ok(()),
            false => Err(logs.concat()),
        }
    });
    // Whoever has it go on all the same hears that both would do the same work.
    let restored = Anneal::against(cluster.members[4].address(), cluster.dir());
    eventually("it is not to go on", PATIENCE, || {
        let refused = restored.run(&["cluster", "resume"]);
        assert_ne!(refused.code, 0, "{}", refused.out);
        match refused.err.contains("Both would manage the same") {
            true => Ok(()),
            false => Err(refused.err),
        }
    });
    others.ok(&["stack", "delete", "shop", "--wait"]);
    assert!(!cluster.dir().join("world/a").exists());
}
