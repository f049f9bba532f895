//! Tests the reuse of plugin processes, and the selection of a stack's providers.

use std::path::Path;
use std::time::Duration;

use anneal_terraform::install::{ProviderSources, installed};
use anneal_test_support::{TEST_TIMEOUT, eventually};
use anneal_tf_plan_io::providers::{PluginPool, PoolLimits, StoredPluginBuilds};

use super::*;
use crate::host::kill;

/// Plans the creation of an object in `region`, and returns the PID of the plugin process that
/// handled the request.
fn plan(pool: &PluginPool, workspace: &Workspace, region: &str) -> u32 {
    let plugins = pool.plugins(
        &requirements(""),
        &StoredPluginBuilds::new(),
        &workspace.options(),
    );
    let plugins = plugins.unwrap();
    ok(plugins.configure(&instance(None), &value(json!({ "region": region }))));
    ok(plugins
        .plan(&[creation(&plugins, "rehearsal_thing.a", "a")])
        .remove(0));
    workspace.calls("PlanResourceChange").pop().unwrap()
}

fn wait_for_exit(pid: u32) {
    eventually("the plugin has exited", TEST_TIMEOUT, || {
        if Path::new(&format!("/proc/{pid}")).exists() {
            Err(format!("process {pid} exists"))
        } else {
            Ok(())
        }
    });
}

#[test]
fn a_process_is_reused_only_with_the_same_directory_configuration_and_build() {
    let (pool, workspace) = (PluginPool::default(), Workspace::new("5"));
    let west = plan(&pool, &workspace, "west");
    assert_ne!(plan(&pool, &workspace, "east"), west);
    assert_eq!(plan(&pool, &workspace, "west"), west);
    assert_eq!(workspace.calls("Configure").len(), 2);
    assert_ne!(plan(&pool, &Workspace::new("5"), "west"), west);
    workspace.install("1.0.0", "REHEARSAL_PROTOCOL=6");
    assert_ne!(plan(&pool, &workspace, "west"), west);
}

#[test]
fn a_dead_process_is_replaced() {
    let (pool, workspace) = (PluginPool::default(), Workspace::new("5"));
    let first = plan(&pool, &workspace, "west");
    kill(first.try_into().unwrap());
    wait_for_exit(first);
    assert_ne!(plan(&pool, &workspace, "west"), first);
}

#[test]
fn each_limit_stops_an_unused_process() {
    let long = PoolLimits {
        idle_timeout: TEST_TIMEOUT * 2,
        max_age: TEST_TIMEOUT * 2,
        max_idle: 1,
    };
    for limits in [
        PoolLimits {
            idle_timeout: Duration::ZERO,
            ..long
        },
        PoolLimits {
            max_age: Duration::ZERO,
            ..long
        },
        PoolLimits {
            max_idle: 0,
            ..long
        },
    ] {
        let (pool, workspace) = (PluginPool::new(limits), Workspace::new("5"));
        wait_for_exit(plan(&pool, &workspace, "west"));
    }
}

#[test]
fn a_stack_keeps_its_version_until_the_constraint_excludes_it() {
    let (pool, workspace) = (PluginPool::default(), Workspace::new("5"));
    let program = |requirements: Requirements, stored: Option<&Json>| {
        let stored = [(provider(), stored.cloned())].into();
        let plugins = pool.plugins(&requirements, &stored, &workspace.options());
        plugins.unwrap().program(&provider()).unwrap()
    };
    let first = program(requirements(""), None);
    workspace.install("2.0.0", "REHEARSAL_PROTOCOL=6");
    assert_eq!(program(requirements(""), Some(&first)), first);
    assert_eq!(program(Requirements::new(), Some(&first)), first);
    assert_eq!(
        program(requirements(">= 2"), Some(&first))["version"],
        "2.0.0"
    );

    // Check that the selected provider was copied from the workspace's `.terraform` to the host
    // directory. Engines look for providers in the host directory, but not in `.terraform`.
    let sources = ProviderSources::in_folders(&workspace.path("host"), []);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let copies = runtime.block_on(installed(&sources)).unwrap();
    assert_eq!(json!(copies[0].chosen), first);
}
