//! Tests that engine labels are listed, and that a blocked resource reports the missing label.

use crate::program::Member;
use anneal_test_support::{TEST_TIMEOUT, eventually};
use serde_json::{Value, json};

const STACK: &str = "heat_template_version: 2021-04-16
resources:
  disk:
    type: OS::Heat::Value
    placement: { labels: { zone: b, disk: ssd } }
    properties: { value: 1 }
";

#[test]
fn blocked_resource_reports_missing_label() {
    let directory = tempfile::tempdir().expect("a directory");
    // `stack adopt` creates a stack without waiting for its resources.
    let export = directory.path().join("s.json").display().to_string();
    std::fs::write(&export, json!({ "template": STACK }).to_string()).expect("an export");
    let member = Member::start(directory.path(), &["zone=a", "disk=ssd"]);

    let engines = member.run_client(&["engine", "list", "-o", "json"]);
    let engines: Value = serde_json::from_str(&engines.stdout).expect("an array");
    assert_eq!(engines[0]["labels"], json!(["zone=a", "disk=ssd"]));

    let created = member.run_client(&["stack", "adopt", "s", "-f", &export]);
    assert_eq!(created.code, 0, "{}", created.stderr);
    for arguments in [
        ["resource", "explain", "s", "disk"].as_slice(),
        &["resource", "show", "s", "disk"],
        &["stack", "show", "s"],
    ] {
        eventually(
            &format!("{arguments:?} names the label"),
            TEST_TIMEOUT,
            || {
                let output = member.run_client(arguments).stdout;
                output
                    .contains("has the label zone=b")
                    .then_some(())
                    .ok_or(output)
            },
        );
    }
}
