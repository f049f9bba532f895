//! `anneal up` where something is in the way that it has not made: that stays, and is told of.

use std::fs;
use std::path::Path;

use crate::program::anneal_in;

/// A directory that a command makes, looks at (or not) and deletes.
fn write(home: &Path, file: &str, read: &str) {
    let text = "heat_template_version: 2021-04-16
resources:
  orders:
    type: Anneal::Command
    properties: { create: 'mkdir HOME/orders', delete: 'rm -r HOME/orders', READ }
";
    let text = text.replace("READ", read);
    let text = text.replace("HOME", &home.display().to_string());
    fs::write(home.join(file), text).expect("a template");
}

#[test]
fn what_somebody_else_has_made_survives_a_create_that_fails_and_the_end_of_the_stack() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    let rows = here.join("orders/rows");
    fs::create_dir(here.join("orders")).expect("somebody's directory");
    fs::write(&rows, "three years").expect("somebody's rows");
    for (name, read, told) in [
        ("seen", "read: 'test -d HOME/orders'", "there already"),
        ("blind", "adopt: false", "Nothing was deleted"),
    ] {
        let file = format!("{name}.yaml");
        write(here, &file, read);
        let up = anneal_in(here, &["up", "-f", &file, name]);
        assert_eq!(up.code, 3, "{}{}", up.stdout, up.stderr);
        assert!(up.stderr.contains(told), "{}", up.stderr);
        let shown = anneal_in(here, &["resource", "show", name, "orders"]);
        assert!(shown.stdout.contains(told), "{}", shown.stdout);
        let down = anneal_in(here, &["down", name]);
        assert_eq!(down.code, 0, "{}{}", down.stdout, down.stderr);
        assert_eq!(
            fs::read_to_string(&rows).expect("it is there"),
            "three years"
        );
    }
}

#[test]
fn what_cannot_be_deleted_can_be_left_where_it_is_and_who_deletes_it_is_told_how() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    let template = "heat_template_version: 2021-04-16
resources:
  orders:
    type: Anneal::Command
    properties: { create: 'mkdir HOME/orders', delete: 'rmdir HOME/orders' }
";
    let template = template.replace("HOME", &here.display().to_string());
    fs::write(here.join("shop.yaml"), template).expect("a template");
    let run = |arguments: &[&str], code: i32| {
        let ended = anneal_in(here, arguments);
        let told = format!("{}{}", ended.stdout, ended.stderr);
        assert_eq!(ended.code, code, "{arguments:?}: {told}");
        told
    };
    run(&["up", "-f", "shop.yaml"], 0);
    fs::write(here.join("orders/rows"), "three years").expect("it was made");
    let told = run(&["down", "shop"], 3);
    let advice = "anneal resource resolve shop orders --absent";
    assert!(told.contains(advice), "{told}");
    let arguments: Vec<&str> = advice.split(' ').skip(1).collect();
    run(&arguments, 0);
    let left = run(&["stack", "list"], 0);
    assert!(!left.contains("shop"), "{left}");
    assert!(here.join("orders/rows").exists());
}

#[test]
fn after_a_lost_cluster_the_same_template_takes_over_what_that_has_left() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    let text = "heat_template_version: 2021-04-16
resources:
  orders:
    type: Anneal::Directory
    properties: { path: HOME/orders }
  notes:
    type: Anneal::File
    properties: { path: HOME/notes, content: as declared }
  queue:
    type: Anneal::Command
    properties: { create: mkdir HOME/queue, read: test -d HOME/queue, delete: rm -r HOME/queue }
  daemon:
    type: Anneal::Process
    properties: { command: 'echo $$ >> HOME/pids; exec sleep 1000' }
  later:
    type: Anneal::File
    properties: { path: HOME/later, content: new }
";
    let text = text.replace("HOME", &here.display().to_string());
    let (before, whole) = text.split_at(text.find("  later").expect("it is there"));
    fs::write(here.join("shop.yaml"), before).expect("a template");
    let run = |args: &[&str]| anneal_in(here, args);
    let up = run(&["up", "-f", "shop.yaml"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    fs::write(here.join("orders/rows"), "three years").expect("it was made");
    fs::remove_dir_all(here.join(".anneal")).expect("the cluster's data");
    fs::write(here.join("shop.yaml"), format!("{before}{whole}")).expect("a template");

    let up = run(&["up", "-f", "shop.yaml"]);
    assert_eq!(up.code, 3, "{}{}", up.stdout, up.stderr);
    assert!(up.stderr.contains("--adopt"), "{}", up.stderr);
    let down = run(&["down", "shop"]);
    assert_eq!(down.code, 0, "{}{}", down.stdout, down.stderr);
    assert!(here.join("orders/rows").exists());

    let preview = run(&["up", "-f", "shop.yaml", "--adopt", "--preview"]);
    assert_eq!(preview.code, 0, "{}{}", preview.stdout, preview.stderr);
    assert!(
        preview.stdout.contains("a lost cluster has left it"),
        "{}",
        preview.stdout
    );
    assert!(preview.stdout.contains("1 to create"), "{}", preview.stdout);

    let up = run(&["up", "-f", "shop.yaml", "--adopt"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    assert!(here.join("orders/rows").exists());
    assert!(here.join("later").exists());
    assert!(here.join("queue").exists());
    // The lost cluster's process, that of the cluster in between, and the one that runs now.
    let pids = fs::read_to_string(here.join("pids")).expect("it was started");
    let runs = |pid: &str| Path::new("/proc").join(pid).exists();
    let run_now: Vec<bool> = pids.lines().map(runs).collect();
    assert_eq!(run_now, [false, false, true], "{pids}");

    fs::remove_file(here.join("orders/rows")).expect("it is there");
    let down = run(&["down", "shop"]);
    assert_eq!(down.code, 0, "{}{}", down.stdout, down.stderr);
    assert!(!here.join("notes").exists(), "it is the new cluster's");
    assert!(!here.join("queue").exists() && !pids.lines().any(runs));
}

#[test]
fn what_others_have_made_is_not_created_and_how_it_differs_is_told_at_once() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    let name = here.join("name");
    fs::write(&name, "own").expect("somebody's file");
    let text = "heat_template_version: 2021-04-16
resources:
  f: { type: Anneal::File, external_id: HOME/name, properties: { path: HOME/name, content: x } }
";
    let text = text.replace("HOME", &here.display().to_string());
    fs::write(here.join("shop.yaml"), text).expect("a template");
    let up = ["up", "-f", "shop.yaml"];
    let preview = anneal_in(here, &[&up[..], &["--preview"]].concat());
    assert!(
        preview.stdout.contains("it stands for "),
        "{}",
        preview.stdout
    );

    let first = anneal_in(here, &up);
    assert_eq!(first.code, 0, "{}{}", first.stdout, first.stderr);
    assert!(!first.stdout.contains("created"), "{}", first.stdout);
    for told in ["f is not as declared", "1 drifted (reported, not repaired)"] {
        assert!(first.stderr.contains(told), "{}", first.stderr);
    }
    let down = anneal_in(here, &["down", "shop"]);
    assert_eq!(down.code, 0, "{}{}", down.stdout, down.stderr);
    assert_eq!(fs::read_to_string(&name).expect("it is there"), "own");
}
