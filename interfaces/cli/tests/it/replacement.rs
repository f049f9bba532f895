//! After a change that replaces an object something is there: the new one, or what was there before.

use std::fs;
use std::path::Path;

use crate::program::{Ended, anneal_in};
use tempfile::TempDir;

/// A directory that a command makes, with something in it that only a replacement can change.
fn stack(home: &Path, create: &str, policy: &str) -> String {
    let home = home.display();
    format!(
        "heat_template_version: 2021-04-16
resources:
  place:
    type: Anneal::Command
    {policy}
    properties:
      create: 'mkdir {home}/place && {create}'
      delete: 'rm -r {home}/place'
  reader:
    type: Anneal::Command
    depends_on: place
    properties:
      create: 'touch {home}/read'
      read: 'test -e {home}/read'
      delete: 'rm {home}/read'
"
    )
}

fn up(directory: &TempDir, create: &str, policy: &str) -> Ended {
    let text = stack(directory.path(), create, policy);
    fs::write(directory.path().join("stack.yaml"), text).expect("a template");
    anneal_in(directory.path(), &["up", "-f", "stack.yaml", "shop"])
}

#[test]
fn the_object_of_a_changed_command_is_there_though_both_have_one_name() {
    let directory = tempfile::tempdir().expect("a directory");
    let content = |file: &str| fs::read_to_string(directory.path().join("place").join(file));
    let home = directory.path().display();
    let first = up(&directory, &format!("echo one > {home}/place/it"), "");
    assert_eq!(first.code, 0, "{}", first.stderr);
    let second = up(&directory, &format!("echo two > {home}/place/it"), "");
    assert_eq!(second.code, 0, "{}", second.stderr);
    assert_eq!(content("it").expect("it is there"), "two\n");
}

#[test]
fn what_can_t_be_replaced_is_as_it_was_and_the_change_has_failed() {
    let directory = tempfile::tempdir().expect("a directory");
    let home = directory.path().display();
    let first = up(&directory, &format!("echo one > {home}/place/it"), "");
    assert_eq!(first.code, 0, "{}", first.stderr);
    let broken = format!("rmdir {home}/place && echo no such image >&2 && exit 7");
    let second = up(&directory, &broken, "");
    assert_eq!(second.code, 3, "{}{}", second.stdout, second.stderr);
    let it = fs::read_to_string(directory.path().join("place/it"));
    assert_eq!(it.expect("what was there is made again"), "one\n");
    let shown = anneal_in(
        directory.path(),
        &["resource", "show", "shop", "place", "-o", "json"],
    );
    let shown: serde_json::Value = serde_json::from_str(&shown.stdout).expect("an answer in JSON");
    assert_eq!(shown["phase"], "failed", "{shown}");
    let reason = shown["reason"].as_str().expect("a reason");
    assert!(reason.contains("no such image"), "{reason}");
    let third = up(&directory, &format!("echo three > {home}/place/it"), "");
    assert_eq!(third.code, 0, "{}", third.stderr);
    let it = fs::read_to_string(directory.path().join("place/it"));
    assert_eq!(it.expect("the new one is there"), "three\n");
}
