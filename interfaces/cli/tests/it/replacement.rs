//! Tests that a replacement always leaves an object: the new object on success, or the previous
//! object on failure.

use std::fs;
use std::path::Path;

use crate::program::{CliOutput, anneal_in};
use tempfile::TempDir;

/// Returns a template whose command creates a directory. Changing `create` forces a replacement.
fn template(home: &Path, create: &str, policy: &str) -> String {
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

fn up(directory: &TempDir, create: &str, policy: &str) -> CliOutput {
    let text = template(directory.path(), create, policy);
    fs::write(directory.path().join("stack.yaml"), text).expect("a template");
    anneal_in(directory.path(), &["up", "-f", "stack.yaml", "shop"])
}

#[test]
fn replacement_with_same_name_leaves_new_object() {
    let directory = tempfile::tempdir().expect("a directory");
    let content = |file: &str| fs::read_to_string(directory.path().join("place").join(file));
    let home = directory.path().display();
    let first = up(&directory, &format!("echo one > {home}/place/it"), "");
    assert_eq!(first.code, 0, "{}", first.stderr);
    let second = up(&directory, &format!("echo two > {home}/place/it"), "");
    assert_eq!(second.code, 0, "{}", second.stderr);
    assert_eq!(content("it").expect("the path exists"), "two\n");
}

#[test]
fn failed_replacement_restores_previous_object() {
    let directory = tempfile::tempdir().expect("a directory");
    let home = directory.path().display();
    let first = up(&directory, &format!("echo one > {home}/place/it"), "");
    assert_eq!(first.code, 0, "{}", first.stderr);
    let broken = format!("rmdir {home}/place && echo no such image >&2 && exit 7");
    let second = up(&directory, &broken, "");
    assert_eq!(second.code, 3, "{}{}", second.stdout, second.stderr);
    let content = fs::read_to_string(directory.path().join("place/it"));
    assert_eq!(content.expect("the previous object is recreated"), "one\n");
    let resource = anneal_in(
        directory.path(),
        &["resource", "show", "shop", "place", "-o", "json"],
    );
    let resource: serde_json::Value =
        serde_json::from_str(&resource.stdout).expect("stdout is JSON");
    assert_eq!(resource["phase"], "failed", "{resource}");
    let reason = resource["reason"].as_str().expect("a reason");
    assert!(reason.contains("no such image"), "{reason}");
    let third = up(&directory, &format!("echo three > {home}/place/it"), "");
    assert_eq!(third.code, 0, "{}", third.stderr);
    let content = fs::read_to_string(directory.path().join("place/it"));
    assert_eq!(content.expect("the new object exists"), "three\n");
}
