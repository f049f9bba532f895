//! Resources that get another name in their template keep what was made for them, and the preview says so.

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
fn a_directory_and_a_file_in_it_keep_their_objects_under_new_names() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    let write = |text: &str| {
        let text = text.replace("HOME", &here.display().to_string());
        fs::write(here.join("shop.yaml"), text).expect("a template");
    };
    let run = |args: &[&str]| {
        let ended = anneal_in(here, args);
        assert_eq!(ended.code, 0, "{args:?}: {}{}", ended.stdout, ended.stderr);
        ended.stdout
    };
    write(BEFORE);
    run(&["up", "-f", "shop.yaml"]);
    fs::write(here.join("orders/rows"), "three years").expect("it was made");

    write(AFTER);
    let preview = run(&["up", "-f", "shop.yaml", "--preview", "-o", "json"]);
    let preview: serde_json::Value = serde_json::from_str(&preview).expect("JSON");
    let planned: Vec<_> = preview["resources"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|resource| {
            let text = |key: &str| resource[key].as_str().expect("a text").to_owned();
            (text("name"), text("action"), text("because"))
        })
        .collect();
    let wanted = [
        (
            "orders",
            "take_back",
            "it was called dir, and keeps what was made",
        ),
        ("settings", "update", "it was called conf"),
    ];
    let wanted = wanted.map(|(name, action, because)| (name.into(), action.into(), because.into()));
    assert_eq!(planned, wanted);

    run(&["up", "-f", "shop.yaml"]);
    let rows = fs::read_to_string(here.join("orders/rows"));
    assert_eq!(rows.expect("it is still there"), "three years");
    let conf = fs::read_to_string(here.join("orders/conf"));
    assert_eq!(conf.expect("it is still there"), "another text");
    fs::remove_file(here.join("orders/rows")).expect("what is not ours keeps its directory");
    run(&["down", "shop"]);
}
