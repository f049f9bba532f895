//! Tests that a plan names the providers that find none of their objects.

use anneal_client::{ConfigurationRequest, v1};

use super::Api;
use crate::incremental::served;
use crate::lifecycle::thing;

const PROVIDER: &str = "provider[\"registry.opentofu.org/hashicorp/rehearsal\"]";
const NAMES: [&str; 4] = ["b0", "b1", "b2", "b3"];

/// Plans `request` as `--all` does.
fn plan(api: &Api, request: &ConfigurationRequest) -> v1::PreviewSummary {
    let mut request = request.clone();
    request.header.seals_outputs = true;
    api.plan(&request).summary
}

fn suspects(api: &Api, request: &ConfigurationRequest) -> Vec<String> {
    plan(api, request).providers_without_objects
}

#[test]
fn provider_is_named_only_if_all_its_objects_are_missing() {
    let api = Api::start();
    let mut request = api.request("web", &(thing("a", "") + &thing("b", "")));
    request.header.options = Some(v1::StackOptions {
        observe_interval_ms: Some(0),
        ..Default::default()
    });
    assert!(suspects(&api, &request).is_empty());
    api.apply(&request);
    api.project.cloud.remove("a");
    assert!(suspects(&api, &request).is_empty());
    api.project.cloud.remove("b");
    assert_eq!(suspects(&api, &request), [PROVIDER]);
    assert_eq!(api.apply(&request).status, "converged");
    assert_eq!(api.project.cloud.names(), ["a", "b"]);
}

#[test]
fn provider_of_local_files_is_never_named() {
    let api = Api::start();
    api.project.install_provider_as("local", "1.0.0", "");
    let source =
        "terraform {\n required_providers {\n rehearsal = { source = \"hashicorp/local\" }\n}\n}\n";
    let request = api.request("web", &(thing("a", "") + source));
    api.apply(&request);
    api.project.cloud.remove("a");
    api.project.anneal().run(&["stack", "check", "web"]);
    let summary = plan(&api, &request);
    assert_eq!(summary.create, 1);
    assert!(summary.providers_without_objects.is_empty());
}

#[test]
fn plan_that_reads_only_changed_objects_samples_the_others() {
    // In `verify` mode, the plan has not even loaded the module's objects.
    for mode in ["off", "verify"] {
        let api = Api::of(served(mode));
        let request = |value: &str| {
            let source = thing("a", value) + "module \"m\" { source = \"./m\" }";
            let mut request = api.request("web", &source);
            let module = NAMES.map(|name| thing(name, "")).concat();
            (request.files).push(anneal_client::Text::new("root/m/main.tf", module));
            request
        };
        api.apply(&request("value = 1"));
        api.project.ok(&["stack", "check", "web"]);
        let changed = request("value = 2");
        api.project.cloud.remove("a");
        let summary = plan(&api, &changed);
        assert!(!summary.refreshed && summary.create == 1, "{summary:?}");
        assert!(summary.providers_without_objects.is_empty());
        for name in NAMES {
            api.project.cloud.remove(name);
        }
        assert_eq!(suspects(&api, &changed), [PROVIDER]);
    }
}
