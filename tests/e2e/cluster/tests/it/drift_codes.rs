//! Tests the error codes of resources that a drift check cannot read.

use anneal_test_harness::Cluster;
use serde_json::{Value, json};

use crate::ignore_changes::up;

#[test]
fn drift_check_distinguishes_a_timeout_from_other_failures() {
    let cluster = Cluster::start(1, &[]);
    let directory = tempfile::tempdir().unwrap();
    let command = |name: &str, read: &str| {
        let properties = json!({
            "create": format!("touch {name}"),
            "read": format!("test -e {name} && if test -e outage; then {read}; fi"),
            "working_directory": directory.path(),
        });
        json!({"type": "Anneal::Command", "properties": properties})
    };
    let (broken, slow) = (command("broken", "exit 7"), command("slow", "sleep 60"));
    up(&cluster, &json!({"broken": broken, "slow": slow}));
    std::fs::write(directory.path().join("outage"), "").unwrap();

    let check = ["stack", "check", "s", "--report-only", "-o", "json"];
    let result = cluster.anneal().run(&check);
    let report: Value = serde_json::from_str(&result.out).unwrap_or_else(|_| panic!("{result:?}"));
    for (name, code) in [("broken", "read_failed"), ("slow", "read_timed_out")] {
        let mut failures = report["failures"].as_array().unwrap().iter();
        let failure = failures.find(|failure| failure["resource"] == name);
        assert_eq!(failure.expect(name)["code"], code, "{report}");
    }
}
