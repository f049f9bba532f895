//! Tests that a resource renamed in the template keeps its object, and that the preview shows the
//! rename.

use std::fs;

use crate::program::anneal_in;

const BEFORE: &str = "heat_template_version: 2021-04-16
resources:
  dir:
    type: Anneal::Directory
    properties: { path: HOME/orders }
  conf:
    type: Anneal::File
    depends_on: dir
    properties: { path: HOME/orders/conf, content: as declared }
";

const AFTER: &str = "heat_template_version: 2021-04-16
resources:
  orders:
    type: Anneal::Directory
    properties: { path: HOME/orders }
  settings:
    type: Anneal::File
    depends_on: orders
    properties: { path: HOME/orders/conf, content: another text }
";

#[test]
fn renamed_directory_and_file_keep_their_objects() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    let write = |text: &str| {
        let text = text.replace("HOME", &dir.display().to_string());
        fs::write(dir.join("shop.yaml"), text).expect("a template");
    };
    let run = |args: &[&str]| {
        let result = anneal_in(dir, args);
        assert_eq!(
            result.code, 0,
            "{args:?}: {}{}",
            result.stdout, result.stderr
        );
        result.stdout
    };
    write(BEFORE);
    run(&["up", "-f", "shop.yaml"]);
    fs::write(dir.join("orders/rows"), "three years").expect("the file can be written");

    write(AFTER);
    let preview = run(&["up", "-f", "shop.yaml", "--preview", "-o", "json"]);
    let preview: serde_json::Value = serde_json::from_str(&preview).expect("JSON");
    let planned: Vec<_> = preview["resources"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|resource| {
            let text = |key: &str| resource[key].as_str().expect("a string").to_owned();
            (text("name"), text("action"), text("because"))
        })
        .collect();
    let expected = [
        (
            "orders",
            "take_back",
            "renamed from dir; the existing object is kept",
        ),
        ("settings", "update", "renamed from conf"),
    ];
    let expected =
        expected.map(|(name, action, because)| (name.into(), action.into(), because.into()));
    assert_eq!(planned, expected);

    run(&["up", "-f", "shop.yaml"]);
    let rows = fs::read_to_string(dir.join("orders/rows"));
    assert_eq!(rows.expect("the file still exists"), "three years");
    let conf = fs::read_to_string(dir.join("orders/conf"));
    assert_eq!(conf.expect("the file still exists"), "another text");
    fs::remove_file(dir.join("orders/rows")).expect("the unmanaged file can be removed");
    run(&["stack", "delete", "shop", "--wait"]);
}

#[test]
fn new_resource_with_the_former_name_of_a_retained_object_does_not_receive_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    for (moved, name, folder) in [
        ("{}", "db", "old"),
        ("{db: legacy}", "legacy", "old"),
        ("{}", "db", "new"),
    ] {
        let (path, policy) = (
            dir.join(folder),
            if name == "legacy" { "retain" } else { "delete" },
        );
        let template = format!(
            "heat_template_version: 2021-04-16\nmoved: {moved}\nresources:\n  {name}:\n    \
             type: Anneal::Directory\n    deletion_policy: {policy}\n    properties: {{ path: {} }}\n",
            path.display()
        );
        fs::write(dir.join("shop.yaml"), template).expect("a template");
        let result = anneal_in(dir, &["apply", "shop.yaml", "--yes"]);
        let is_refused = result.stderr.contains("add `moved: {legacy: db}`");
        assert_eq!(is_refused, folder == "new", "{}", result.stderr);
    }
    assert!(dir.join("old").exists() && !dir.join("new").exists());
}
