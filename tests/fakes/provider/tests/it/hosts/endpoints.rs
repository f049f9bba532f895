//! Tests changes of a provider's constant endpoint. Each server is a directory with a file per
//! object, and a symbolic link gives a server a second address.

use std::fs;
use std::os::unix::fs::symlink;

use super::fixture::MultiHostFixture;

const APPLY: &[&str] = &["apply", "stack.yaml", "--yes"];

/// Starts a cluster and the servers `old` and `other`. `alias` is another address of `old`.
fn start(is_hidden: bool) -> MultiHostFixture {
    let fixture = MultiHostFixture::new(1, &[]);
    for server in ["old", "other"] {
        fs::create_dir(fixture.path(server)).unwrap();
    }
    symlink(fixture.path("old"), fixture.path("alias")).unwrap();
    let template = format!(
        "heat_template_version: 2021-04-16
parameters:
  url: {{ type: string, hidden: {is_hidden} }}
  token: {{ type: string, hidden: true, default: first }}
providers:
  rehearsal:
    source: anneal/rehearsal
    config: {{ endpoint: {{ get_param: url }}, token: {{ get_param: token }} }}
resources:
  one: {{ type: rehearsal_thing, properties: {{ name: one }} }}
  two: {{ type: rehearsal_thing, properties: {{ name: two }} }}
"
    );
    fs::write(fixture.cluster.dir().join("stack.yaml"), template).unwrap();
    (fixture.anneal()).ok(&[APPLY, &["-p", &url(&fixture, "old")]].concat());
    fixture
}

fn url(fixture: &MultiHostFixture, server: &str) -> String {
    format!("url=file://{}", fixture.path(server).display())
}

fn ids(fixture: &MultiHostFixture, server: &str) -> Vec<String> {
    let files = fs::read_dir(fixture.path(server)).unwrap().flatten();
    let mut ids: Vec<_> = (files.map(|file| file.file_name().into_string().unwrap())).collect();
    ids.sort();
    ids
}

fn assert_refused(fixture: &MultiHostFixture, args: &[&[&str]], expected: &str) {
    let output = fixture.anneal().run(&args.concat());
    let words: Vec<_> = output.err.split_whitespace().collect();
    assert_ne!(output.code, 0, "{output:?}");
    assert!(words.join(" ").contains(expected), "{output:?}");
}

#[test]
fn new_endpoint_needs_an_import_or_a_replacement() {
    let fixture = start(false);
    let (anneal, original) = (fixture.anneal(), ids(&fixture, "old"));
    let (alias, other) = (url(&fixture, "alias"), url(&fixture, "other"));
    let (alias, other) = (["-p", &alias], ["-p", &other]);
    for command in [APPLY, &["plan", "stack.yaml"], &["up", "stack.yaml"]] {
        assert_refused(&fixture, &[command, &other], "changes `endpoint`");
    }
    let wrong_id = ["--import", "one=unrelated"];
    assert_refused(&fixture, &[APPLY, &other, &wrong_id], "ids of one, two may");
    let partial = ["--replace", "one"];
    assert_refused(&fixture, &[APPLY, &other, &partial], "ids of two may");

    let import = format!("one={}", original[0]);
    let kept = anneal.ok(&[APPLY, &alias, &["--import", &import]].concat());
    assert!(kept.err.contains("changes `endpoint`"), "{kept:?}");
    anneal.ok(&[APPLY, &alias].concat());
    assert_eq!(ids(&fixture, "old"), original);

    anneal.ok(&[APPLY, &other, &partial, &["--replace", "two"]].concat());
    assert_eq!(ids(&fixture, "old"), [""; 0]);
    assert_eq!(ids(&fixture, "other").len(), 2);
    let rollback = ["stack", "rollback", "stack", "--to", "1", "--yes"];
    assert_refused(&fixture, &[&rollback], "changes `endpoint`");
}

#[test]
fn new_hidden_settings_must_reach_the_same_objects() {
    let fixture = start(true);
    let original = ids(&fixture, "old");
    // The old value would be lost, so the deletions would reach the new server.
    let replace = ["--replace", "one", "--replace", "two"];
    let other = ["-p", &url(&fixture, "other")];
    assert_refused(&fixture, &[APPLY, &other, &replace], "first remove");

    let token = |server| url(&fixture, server).replacen("url", "token", 1);
    let same_url = ["-p", &url(&fixture, "old")];
    let other_account = ["-p", &token("other")];
    assert_refused(
        &fixture,
        &[APPLY, &same_url, &other_account],
        "still exists",
    );
    (fixture.anneal()).ok(&[APPLY, &same_url, &["-p", &token("old")]].concat());

    let import = format!("two={}", original[1]);
    let confirmed = ["-p", &url(&fixture, "alias"), "--import", &import];
    fixture.anneal().ok(&[APPLY, &confirmed].concat());
    assert_eq!(ids(&fixture, "old"), original);
}
