//! Tests that taking over existing objects loses none of them.

use std::fs;

use crate::program::anneal_in;

const FIRST: &str = "heat_template_version: 2021-04-16
resources:
  note: { type: Anneal::File, properties: { path: HOME/note, content: x } }
";

const GENERATED: &str = r#"  db:
    type: Anneal::Command
    properties:
      create: touch HOME/$ANNEAL_RESOURCE; echo '{"password":"generated"}'
      read: test -e HOME/$ANNEAL_RESOURCE
  login:
    type: Anneal::File
    properties: { path: HOME/login, content: { get_attr: [db, password] } }
  motd: { type: Anneal::File, properties: { path: HOME/motd, content: x } }
"#;

const ADDED: &str = "  orders:
    type: Anneal::Directory
    properties: { path: HOME/orders, adopt: true, force: true }
  occupied:
    type: Anneal::Directory
    depends_on: orders
    properties: { path: HOME/note/below }
";

#[test]
fn rollback_holds_the_deletion_of_an_adopted_directory() {
    let directory = tempfile::tempdir().unwrap();
    let dir = directory.path();
    let up = |text: &str| {
        let text = text.replace("HOME", &dir.display().to_string());
        fs::write(dir.join("shop.yaml"), text).unwrap();
        anneal_in(dir, &["up", "shop.yaml"]).code
    };
    assert_eq!(up(FIRST), 0);
    fs::create_dir(dir.join("orders")).unwrap();
    fs::write(dir.join("orders/1"), "paid").unwrap();
    assert_eq!(up(&format!("{FIRST}{ADDED}")), 3);

    let refusal = anneal_in(dir, &["stack", "rollback", "shop", "--wait"]).stderr;
    assert!(refusal.contains("no terminal to ask on"), "{refusal}");
    let rollback = anneal_in(dir, &["stack", "rollback", "shop", "--wait", "--yes"]);
    let output = rollback.stdout + &rollback.stderr;
    assert!(output.contains("needs approval"), "{output}");
    assert!(dir.join("orders/1").exists());
}

#[test]
fn adoption_keeps_reported_drift_and_refuses_an_export_that_omits_objects() {
    let directory = tempfile::tempdir().unwrap();
    let dir = directory.path();
    let run = |command: &str, code| {
        let result = anneal_in(dir, &Vec::from_iter(command.split(' ')));
        assert_eq!(
            result.code, code,
            "{command}: {}{}",
            result.stdout, result.stderr
        );
        result
    };
    let write = |name: &str, text: &str| {
        let text = text.replace("HOME", &dir.display().to_string());
        fs::write(dir.join(name), text).unwrap();
    };
    let move_stack = |code| {
        write(
            "shop.json",
            &run("stack export shop --show-secrets", 0).stdout,
        );
        run("stack abandon shop --wait", 0);
        run("stack adopt shop -f shop.json --wait", code).stderr
    };
    let template = FIRST.replace("properties", "stateful: true, properties");
    let template = template + GENERATED;
    write("shop.yaml", &template.replace("db", "original"));
    run("up shop.yaml --drift report", 0);
    write("shop.yaml", &template);
    run("up shop.yaml --drift report --no-refresh", 0);
    write("motd", "live");
    write("note", "live");
    move_stack(0);
    assert_eq!(fs::read(dir.join("note")).unwrap(), b"live");
    assert!(run("stack check shop", 0).stdout.contains("2 drifted"));
    assert_eq!(fs::read(dir.join("login")).unwrap(), b"generated");

    let copy = tempfile::tempdir().unwrap();
    let mut cp = std::process::Command::new("cp");
    cp.arg("-a")
        .arg(dir.join(".anneal"))
        .arg(copy.path())
        .status()
        .unwrap();
    let refusal = anneal_in(copy.path(), &["destroy", "shop", "--yes"]).stderr;
    assert!(refusal.contains("is a copy of"), "{refusal}");

    write(
        "shop.yaml",
        &template.replace("HOME/note", "HOME/note/below"),
    );
    run("up shop.yaml --on-failure halt --no-refresh", 3);
    let refusal = move_stack(1);
    assert!(refusal.contains("omitted_objects"), "{refusal}");
}
