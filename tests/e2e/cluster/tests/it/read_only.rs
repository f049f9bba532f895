//! Tests that a read-only `Anneal::Http` is read again at every submission, and that a drift check
//! reports a changed result.

use std::fs;

use anneal_test_harness::Cluster;
use serde_json::json;

use crate::ignore_changes::{drift, up};
use crate::rest_service::RestService;

#[test]
fn changed_result_is_reported_by_a_check_and_applied_by_the_next_up() {
    let (cluster, service) = (Cluster::start(1, &[]), RestService::start());
    let set_address = |address: &str| service.edit("/hosts/1", |it| it["address"] = address.into());
    let (url, log) = (
        format!("{}/hosts/1", service.url),
        cluster.dir().join("log"),
    );
    let record = "echo $ADDRESS >> $LOG";
    let environment = json!({"ADDRESS": {"get_attr": ["seen", "address"]}, "LOG": log});
    let resources = json!({
        "seen": {
            "type": "Anneal::Http",
            "properties": {"url": url, "read": {}, "attributes": {"address": "/address"}},
        },
        "user": {
            "type": "Anneal::Command",
            "properties": {"create": record, "update": record, "environment": environment},
        },
    });
    let actions = || fs::read_to_string(&log).expect("the log");
    set_address("one");
    up(&cluster, &resources);
    up(&cluster, &resources);
    assert_eq!((drift(&cluster), actions()), (None, "one\n".to_owned()));

    set_address("two");
    let found = drift(&cluster).expect("the result has changed");
    assert!(found.contains("seen") && found.contains("two"), "{found}");
    cluster.anneal().run(&["stack", "check", "s", "--wait=60s"]);
    let shown = cluster.anneal().json(&["stack", "show", "s"]);
    assert_eq!(shown.expect("the stack")["drifted"], 1);
    assert_eq!(actions(), "one\n", "a check must only report the change");

    up(&cluster, &resources);
    assert_eq!(
        (drift(&cluster), actions()),
        (None, "one\ntwo\n".to_owned())
    );
}
