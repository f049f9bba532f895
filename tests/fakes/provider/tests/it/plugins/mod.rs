//! Tests how the planner calls the provider plugins of a Terraform configuration. The tests use the
//! same `Providers` interface as the planner.

mod calls;
mod lock_file;
mod pool;
mod processes;
mod tokens;

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use anneal_provider::Companion;
use anneal_terraform::install::Platform;
use anneal_terraform::value::ValueExt as _;
use anneal_test_support::write_executable;
use anneal_tf_modules::address::{
    InstanceAddress, InstanceKey, ModulePath, ProviderAddress, ProviderConfigAddress,
};
use anneal_tf_plan::{PlanRequest, ProviderInstance, ProviderObject, Providers as _, Response};
use anneal_tf_plan_io::providers::{PluginOptions, Plugins, Requirements};
use anneal_tf_value::{Type, Value};
use serde_json::{Value as Json, json};
use tempfile::TempDir;

const PROGRAM: &str = env!("CARGO_BIN_EXE_terraform-provider-rehearsal");

/// A Terraform root module that has the test provider installed in `.terraform/providers`.
/// Providers cannot be installed from anywhere else.
struct Workspace {
    dir: TempDir,
}

impl Workspace {
    fn new(protocol: &str) -> Self {
        let workspace = Self {
            dir: tempfile::tempdir().unwrap(),
        };
        let empty = workspace.path("mirror");
        let settings =
            format!("provider_installation {{\n filesystem_mirror {{ path = {empty:?} }}\n}}\n");
        fs::write(workspace.path("terraformrc"), settings).unwrap();
        workspace.install("1.0.0", &format!("REHEARSAL_PROTOCOL={protocol}"));
        workspace
    }

    /// Installs a wrapper script that runs the test provider with the environment variables in
    /// `variables`, given as `NAME=VALUE`.
    fn install(&self, version: &str, variables: &str) {
        let dir = self.path(&format!(
            ".terraform/providers/{}/{version}/{}",
            provider(),
            Platform::current()
        ));
        fs::create_dir_all(&dir).unwrap();
        let script = format!(
            "#!/bin/sh\n{variables} REHEARSAL_CALLS=calls REHEARSAL_MODE=mode exec '{PROGRAM}'\n"
        );
        write_executable(dir.join("terraform-provider-rehearsal"), script);
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn options(&self) -> PluginOptions {
        PluginOptions {
            host_dir: self.path("host"),
            companion: Companion {
                program: PROGRAM.into(),
            },
            variables: [("TF_CLI_CONFIG_FILE".into(), self.path("terraformrc").into())].into(),
            ..PluginOptions::for_directory(self.dir.path())
        }
    }

    fn plugins(&self) -> Plugins {
        Plugins::new(&requirements(""), &self.options()).unwrap()
    }

    /// Returns the module's plugins, with `config` applied to the default (unaliased) provider.
    fn configured(&self, config: Json) -> Plugins {
        let plugins = self.plugins();
        ok(plugins.configure(&instance(None), &value(config)));
        plugins
    }

    /// Returns the provider's process id for each recorded call whose RPC name contains `method`.
    fn calls(&self, method: &str) -> Vec<u32> {
        let calls = fs::read_to_string(self.path("calls")).unwrap_or_default();
        let calls = calls.lines().filter_map(|line| line.split_once(' '));
        let calls = calls.filter(|(_, called)| called.contains(method));
        calls.map(|(pid, _)| pid.parse().unwrap()).collect()
    }
}

fn provider() -> ProviderAddress {
    "anneal/rehearsal".parse().unwrap()
}

fn requirements(constraint: &str) -> Requirements {
    [(provider(), constraint.parse().unwrap())].into()
}

fn instance(alias: Option<&str>) -> Arc<ProviderInstance> {
    let config = ProviderConfigAddress {
        module: ModulePath::root(),
        provider: provider(),
        alias: alias.map(Into::into),
    };
    Arc::new(ProviderInstance {
        config,
        key: InstanceKey::None,
    })
}

fn value(json: Json) -> Value {
    Value::from_json(&json).unwrap()
}

/// Returns the body of a block that sets only the attributes in `given`.
fn body(plugins: &Plugins, address: &InstanceAddress, given: Json) -> Value {
    let resource = &address.resource;
    let schema = plugins.resource_schema(&provider(), resource.mode, &resource.type_name);
    let mut attributes = schema.unwrap().unwrap().block.empty().entries().clone();
    attributes.extend(value(given).entries().clone());
    Value::object(attributes)
}

fn creation(plugins: &Plugins, address: &str, name: &str) -> PlanRequest {
    let address = address.parse().unwrap();
    PlanRequest {
        provider: instance(None),
        config: body(plugins, &address, json!({ "name": name })),
        address,
        prior: ProviderObject {
            value: Value::null(Type::Dynamic),
            private: Vec::new(),
            identity: None,
        },
        provider_meta: None,
    }
}

#[track_caller]
fn ok<T>(response: Response<T>) -> T {
    assert!(
        response.diagnostics.is_empty(),
        "{:?}",
        response.diagnostics
    );
    response.value.unwrap()
}

/// Formats each diagnostic as `severity path: summary: detail`.
fn messages<T>(response: &Response<T>) -> Vec<String> {
    let all = response.diagnostics.iter();
    all.map(|it| {
        format!(
            "{} {}: {}: {}",
            it.severity.as_str(),
            it.path,
            it.summary,
            it.detail
        )
    })
    .collect()
}
