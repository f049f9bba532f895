//! `anneal up` looks at the world before it says that nothing is to be done, and `anneal stack check` says by its exit code what it saw.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Stdio;

use crate::program::{Ended, anneal_in, command};
use anneal_test_support::wait_for_path;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

const STACK: &str = "heat_template_version: 2021-04-16
resources:
  orders:
    type: Anneal::Directory
    properties: { path: HOME/orders }
  note:
    type: Anneal::File
    properties: { path: HOME/note, content: as declared }
";

#[test]
fn the_same_template_again_mends_what_somebody_took_away() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    let text = STACK.replace("HOME", &here.display().to_string());
    fs::write(here.join("shop.yaml"), text).expect("a template");
    let up = |more: &[&str]| {
        let ended = anneal_in(here, &[&["up", "-f", "shop.yaml"], more].concat());
        assert_eq!(ended.code, 0, "{}{}", ended.stdout, ended.stderr);
        ended
    };
    up(&[]);
    assert!(up(&[]).stdout.contains("nothing to do"));

    fs::remove_dir(here.join("orders")).expect("it was made");
    let preview = up(&["--preview"]);
    let hint = "to look now, and mend what differs: anneal stack check shop";
    assert!(preview.stderr.contains(hint), "{}", preview.stderr);
    assert!(up(&["--no-look"]).stdout.contains("nothing to do"));
    assert!(!here.join("orders").exists(), "nobody looked");

    let mended = up(&[]);
    assert!(here.join("orders").exists(), "{}", mended.stdout);
    assert!(
        mended.stderr.contains("orders is gone"),
        "{}",
        mended.stderr
    );
    assert!(
        !mended.stdout.contains("nothing to do"),
        "{}",
        mended.stdout
    );
}

#[test]
fn a_check_waits_for_an_engine_and_tells_by_its_exit_code_what_it_saw() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    let text = STACK.replace("HOME", &here.display().to_string());
    fs::write(here.join("shop.yaml"), text).expect("a template");
    let run = |args: &[&str]| anneal_in(here, args);
    let up = run(&["up", "-f", "shop.yaml", "--drift", "report"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);

    let check = ["stack", "check", "shop", "--detailed-exitcode"];
    let same = run(&check);
    assert_eq!(same.code, 0, "{}{}", same.stdout, same.stderr);
    assert!(same.stdout.contains("2 resources read"), "{}", same.stdout);

    fs::write(here.join("note"), "somebody's words").expect("it is there");
    let differs = run(&check);
    assert_eq!(differs.code, 6, "{}{}", differs.stdout, differs.stderr);
    assert_eq!(run(&check[..3]).code, 0, "nobody asked for details");
}

/// A stack of one command, which looks at what it has made as `read` says.
fn database(read: &str) -> TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    let text = "heat_template_version: 2021-04-16
resources:
  database:
    type: Anneal::Command
    properties:
      create: 'touch HOME/made'
      read: 'READ; test -e HOME/made'
      delete: 'rm HOME/made'
";
    let text = text.replace("READ", read);
    let text = text.replace("HOME", &here.display().to_string());
    fs::write(here.join("shop.yaml"), text).expect("a template");
    let up = anneal_in(here, &["up", "-f", "shop.yaml"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    directory
}

/// Says that it looks, and goes on once nobody holds it up.
const HELD_UP: &str = "touch HOME/looks; while [ -e HOME/held ]; do sleep 0.05; done";

#[test]
fn an_interrupted_look_detaches_and_says_how_to_go_on() {
    let directory = database(HELD_UP);
    let here = directory.path();
    fs::write(here.join("held"), "").expect("a place for it");
    fs::remove_file(here.join("looks")).expect("it was looked at");
    let up = command()
        .current_dir(here)
        .args(["up", "-f", "shop.yaml"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts");
    wait_for_path(&here.join("looks"));
    let pid = Pid::from_raw(up.id().cast_signed()).expect("a process");
    kill_process(pid, Signal::INT).expect("our child takes signals");
    let up: Ended = up.wait_with_output().expect("it ends").into();
    assert_eq!(up.code, 4, "{}{}", up.stdout, up.stderr);
    let hint = "anneal stack resume shop --wait";
    assert!(up.stderr.contains(hint), "{}", up.stderr);
}

#[test]
fn a_look_takes_no_longer_than_somebody_waits_and_what_was_not_seen_is_not_said_to_be_right() {
    let directory = database(HELD_UP);
    let here = directory.path();
    fs::write(here.join("held"), "").expect("a place for it");
    let up = anneal_in(here, &["up", "-f", "shop.yaml", "--wait=3s"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    let seen = "nothing to do, as far as was looked at: shop: converged";
    assert!(up.stdout.starts_with(seen), "{}", up.stdout);
    for told in ["--no-look leaves that out", "the time was over"] {
        assert!(up.stderr.contains(told), "{}", up.stderr);
    }
}

#[test]
fn what_is_only_reported_is_said_to_be_left_as_it_is() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    let text = STACK.replace("HOME", &here.display().to_string());
    fs::write(here.join("shop.yaml"), text).expect("a template");
    let up = || {
        let up = anneal_in(here, &["up", "-f", "shop.yaml", "--drift", "report"]);
        assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
        up
    };
    up();
    fs::write(here.join("note"), "somebody's words").expect("it is there");
    let told = up().stderr;
    assert!(told.contains("note is not as declared"), "{told}");
    assert!(
        told.contains("1 drifted (reported, not repaired)"),
        "{told}"
    );
    let note = fs::read_to_string(here.join("note")).expect("it is there");
    assert_eq!(note, "somebody's words");
}

#[test]
fn a_check_that_could_not_read_all_is_no_success() {
    let directory = database("test ! -e HOME/broken || exit 9");
    let here = directory.path();
    fs::write(here.join("broken"), "").expect("a place for it");
    let up = anneal_in(here, &["up", "-f", "shop.yaml"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    let seen = "nothing to do, as far as was looked at: shop: converged";
    assert!(up.stdout.starts_with(seen), "{}", up.stdout);
    let check = anneal_in(here, &["stack", "check", "shop"]);
    assert_eq!(check.code, 1, "{}{}", check.stdout, check.stderr);
    assert!(
        check.stdout.contains("1 could not be read"),
        "{}",
        check.stdout
    );
}

/// What was made before, and then an object of somebody else.
fn with_found(here: &Path, before: &str) {
    let found = "  theirs: { type: Anneal::File, external_id: HOME/theirs, properties: { path: HOME/theirs, content: x } }\n";
    fs::write(here.join("theirs"), "x").expect("somebody's file");
    let text = format!("{before}{found}").replace("HOME", &here.display().to_string());
    fs::write(here.join("shop.yaml"), text).expect("a template");
}

#[test]
fn nobody_looks_who_was_told_not_to_though_objects_of_others_are_found() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    let text = STACK.replace("HOME", &here.display().to_string());
    fs::write(here.join("shop.yaml"), text).expect("a template");
    let up = anneal_in(here, &["up", "-f", "shop.yaml"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    fs::write(here.join("note"), "somebody's words").expect("it is there");
    with_found(here, STACK);
    let up = anneal_in(here, &["up", "-f", "shop.yaml", "--no-look"]);
    assert_eq!((up.code, up.stderr.as_str()), (0, ""), "{}", up.stdout);
    let note = fs::read_to_string(here.join("note")).expect("it is there");
    assert_eq!(note, "somebody's words");
}

#[test]
fn what_a_look_at_the_end_finds_is_followed_until_it_is_mended_or_cannot_be() {
    for (can_be, code, told) in [(true, 0, "1 created: database"), (false, 3, "")] {
        let directory = database("true");
        let here = directory.path();
        let text = fs::read_to_string(here.join("shop.yaml")).expect("a template");
        let made = here.join("made");
        fs::remove_file(&made).expect("it was made");
        if !can_be {
            symlink(here.join("nowhere/made"), &made).expect("something in its way");
        }
        with_found(here, &text);
        let update = ["stack", "update", "shop", "-f", "shop.yaml", "--wait"];
        let update = anneal_in(here, &update);
        assert_eq!(update.code, code, "{}{}", update.stdout, update.stderr);
        let gone = update.stderr.contains("database is gone");
        assert!(gone, "{}", update.stderr);
        assert!(update.stdout.contains(told), "{}", update.stdout);
        assert_eq!(made.exists(), can_be);
    }
}
