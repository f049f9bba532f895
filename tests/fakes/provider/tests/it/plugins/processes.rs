//! Tests how many plugin processes run, and that none is left behind.

use std::net::TcpListener;
use std::path::Path;

use anneal_test_support::{Anneal, Daemon, TEST_TIMEOUT, eventually};
use rustix::process::Signal;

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

#[test]
fn plugin_dies_with_an_interrupted_plan() {
    // Make the plan hang while it reads a data source. The provider is pointed at this listener,
    // which accepts connections but never responds.
    let endpoint = TcpListener::bind("127.0.0.1:0").unwrap();
    let source = format!(
        r#"
        terraform {{
          required_providers {{
            rehearsal = {{ source = "anneal/rehearsal" }}
          }}
        }}
        provider "rehearsal" {{ endpoint = "http://{}" }}
        data "rehearsal_thing" "a" {{ name = provider::rehearsal::repeat("a", 2) }}
        "#,
        endpoint.local_addr().unwrap()
    );
    for signal in [Signal::TERM, Signal::KILL] {
        let workspace = Workspace::new("6");
        fs::write(workspace.path("main.tf"), &source).unwrap();
        let mut command = Anneal::in_dir(workspace.dir.path()).command(&["plan"]);
        command.envs(workspace.options().variables);
        command.env("ANNEAL_HOST_DIR", workspace.path("host"));
        let mut plan = Daemon::spawn(&command, &workspace.path("plan.log"));
        let pid = eventually("the data source is being read", TEST_TIMEOUT, || {
            workspace
                .calls("ReadDataSource")
                .pop()
                .ok_or_else(|| plan.log())
        });
        plan.signal(signal);
        eventually(
            "the plugin has exited",
            TEST_TIMEOUT,
            || match fs::read_to_string(format!("/proc/{pid}/status")) {
                Ok(status) if !status.contains("State:\tZ") => Err(status),
                _ => Ok(()),
            },
        );
    }
}
