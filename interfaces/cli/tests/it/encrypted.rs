//! A key that is given in the environment encrypts what the embedded member writes, and no command that it runs sees it.

use std::fs;

use crate::program::{Ended, command};

const KEY: &str = "0123456789abcdef0123456789abcdef";

#[test]
fn a_key_from_the_environment_is_needed_again_and_inherited_by_nobody() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    let template = "heat_template_version: 2021-04-16
resources:
  orders:
    type: Anneal::Command
    properties: { create: 'env > HOME/seen', delete: 'rm HOME/seen' }
";
    let template = template.replace("HOME", &here.display().to_string());
    fs::write(here.join("shop.yaml"), template).expect("a template");
    let run = |key: Option<&str>, arguments: &[&str]| -> Ended {
        let mut anneal = command();
        anneal
            .current_dir(here)
            .env("ANNEAL_HOST_DIR", here.join("host"))
            .env_remove("ANNEAL_ENCRYPTION_KEY")
            .args(arguments);
        if let Some(key) = key {
            anneal.env("ANNEAL_ENCRYPTION_KEY", key);
        }
        anneal.output().expect("the binary starts").into()
    };
    let up = run(Some(KEY), &["up", "-f", "shop.yaml"]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    let seen = fs::read_to_string(here.join("seen")).expect("the command ran");
    assert!(seen.contains("ANNEAL_HOST_DIR") && !seen.contains(KEY));

    let refused = run(None, &["stack", "list"]);
    assert_ne!(refused.code, 0);
    assert!(
        refused.stderr.contains("is encrypted") && refused.stderr.contains("ANNEAL_ENCRYPTION_KEY"),
        "{}",
        refused.stderr
    );
    let listed = run(Some(KEY), &["stack", "list"]);
    assert!(listed.stdout.contains("shop"), "{}", listed.stderr);
    let empty = run(Some(""), &["stack", "list"]);
    assert!(empty.stderr.contains("is empty"), "{}", empty.stderr);
    let down = run(Some(KEY), &["down", "shop"]);
    assert_eq!(down.code, 0, "{}", down.stderr);
}
