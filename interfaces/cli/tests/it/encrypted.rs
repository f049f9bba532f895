//! Tests that an encryption key from the environment encrypts local state and is not passed to
//! child processes.

use std::fs;

use crate::program::{CliOutput, command};

const KEY: &str = "0123456789abcdef0123456789abcdef";

#[test]
fn environment_key_is_required_again_and_not_inherited() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    let template = "heat_template_version: 2021-04-16
resources:
  orders:
    type: Anneal::Command
    properties: { create: 'env > HOME/seen', delete: 'rm HOME/seen' }
";
    let template = template.replace("HOME", &dir.display().to_string());
    fs::write(dir.join("shop.yaml"), template).expect("a template");
    let run = |key: Option<&str>, arguments: &[&str]| -> CliOutput {
        let mut anneal = command();
        anneal
            .current_dir(dir)
            .env("ANNEAL_HOST_DIR", dir.join("host"))
            .env_remove("ANNEAL_ENCRYPTION_KEY")
            .args(arguments);
        if let Some(key) = key {
            anneal.env("ANNEAL_ENCRYPTION_KEY", key);
        }
        anneal.output().expect("the binary starts").into()
    };
    let up = run(Some(KEY), &["up", "-f", "shop.yaml"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    let child_environment = fs::read_to_string(dir.join("seen")).expect("the command ran");
    assert!(child_environment.contains("ANNEAL_HOST_DIR") && !child_environment.contains(KEY));

    let rejected = run(None, &["stack", "list"]);
    assert_ne!(rejected.code, 0);
    assert!(
        rejected.stderr.contains("is encrypted")
            && rejected.stderr.contains("ANNEAL_ENCRYPTION_KEY"),
        "{}",
        rejected.stderr
    );
    let listed = run(Some(KEY), &["stack", "list"]);
    assert!(listed.stdout.contains("shop"), "{}", listed.stderr);
    let empty = run(Some(""), &["stack", "list"]);
    assert!(empty.stderr.contains("is empty"), "{}", empty.stderr);
    let deleted = run(Some(KEY), &["stack", "delete", "shop", "--wait"]);
    assert_eq!(deleted.code, 0, "{}", deleted.stderr);
}
