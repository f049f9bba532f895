//! Tests how many plugin processes run, and that none is left behind.

use std::path::Path;

use super::*;
use crate::host::kill;

#[test]
fn each_distinct_configuration_has_one_process() {
    let workspace = Workspace::new("5");
    let plugins = workspace.plugins();
    plugins.start_all();
    ok(plugins.validate_provider(&provider(), &value(json!({}))));
    for (alias, region) in [
        (None, "west"),
        (Some("same"), "west"),
        (Some("other"), "east"),
    ] {
        ok(plugins.configure(&instance(alias), &value(json!({ "region": region }))));
    }
    let configured = workspace.calls("Configure");
    assert_eq!(configured.len(), 2);
    assert_ne!(configured[0], configured[1]);
    assert_eq!(workspace.calls("Schema"), configured[..1]);
    drop(plugins);
    assert!(
        configured
            .iter()
            .all(|pid| !Path::new(&format!("/proc/{pid}")).exists())
    );
}

#[test]
fn schemas_are_cached_until_the_executable_changes() {
    let workspace = Workspace::new("5");
    for _ in 0..2 {
        workspace.plugins().provider_schema(&provider()).unwrap();
    }
    assert_eq!(workspace.calls("Schema").len(), 1);
    assert_eq!(
        workspace.calls("Shutdown").len(),
        1,
        "cached schemas need no process"
    );
    workspace.install("1.0.0", "REHEARSAL_PROTOCOL=6");
    workspace.plugins().provider_schema(&provider()).unwrap();
    assert_eq!(workspace.calls("Schema").len(), 2);
}

#[test]
fn crashes_are_reported_with_the_reason() {
    let workspace = Workspace::new("5");
    let plugins = workspace.configured(json!({}));
    kill(workspace.calls("Configure")[0].try_into().unwrap());
    let message =
        messages(&plugins.plan(&[creation(&plugins, "rehearsal_thing.a", "a")])[0]).concat();
    assert!(message.contains("was killed by signal 9"), "{message}");

    workspace.install("2.0.0", "REHEARSAL_START=panic");
    let message = workspace
        .plugins()
        .provider_schema(&provider())
        .unwrap_err();
    assert!(
        message.contains("exited with code 2 during startup"),
        "{message}"
    );
}
