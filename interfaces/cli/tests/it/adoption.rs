//! Tests that a rollback keeps an object that was taken over with `adopt: true`.

use std::fs;

use crate::program::anneal_in;

const FIRST: &str = "heat_template_version: 2021-04-16
resources:
  note: { type: Anneal::File, properties: { path: HOME/note, content: x } }
";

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

    let rollback = anneal_in(dir, &["stack", "rollback", "shop", "--wait"]);
    let output = rollback.stdout + &rollback.stderr;
    assert!(output.contains("needs approval"), "{output}");
    assert!(dir.join("orders/1").exists());
}
