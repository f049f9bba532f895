//! Which build of a provider a plan selects for the engines.

use std::fs;

use anneal_tf_modules::address::ProviderAddress;
use anneal_tf_plan::Providers as _;
use anneal_tf_plan_io::providers::{PluginPool, Plugins, Requirements, StoredPluginBuilds, init};
use anneal_tf_value::{Type, Value};
use serde_json::Value as Json;

use crate::project::{PROVIDER, Project, add_package, assert_fails, provider, requires};

/// Selects the build of [`PROVIDER`] for a stack whose objects were applied with `stored`.
fn select(
    project: &Project,
    requirements: &Requirements,
    stored: Option<&Json>,
) -> Result<Json, String> {
    let stored =
        StoredPluginBuilds::from_iter(stored.map(|build| (provider(), Some(build.clone()))));
    let plugins = PluginPool::default().plugins(requirements, &stored, &project.options);
    plugins.unwrap().program(&provider())
}

#[test]
fn stack_keeps_its_version_unless_the_configuration_or_lock_file_disagrees() {
    let project = Project::with_versions(&["1.0.0", "2.0.0"]);
    let stored = select(&project, &requires("1.0.0"), None).unwrap();
    let version =
        |requirements, stored| select(&project, &requirements, stored).unwrap()["version"].clone();
    assert_eq!(version(requires(">= 1.0"), None), "2.0.0");
    assert_eq!(version(requires(">= 1.0"), Some(&stored)), "1.0.0");
    assert_eq!(version(Requirements::new(), Some(&stored)), "1.0.0");
    assert_eq!(version(requires(">= 2.0"), Some(&stored)), "2.0.0");
    project.init(">= 1.0").unwrap();
    assert_eq!(version(requires(">= 1.0"), Some(&stored)), "2.0.0");
}

#[test]
fn package_in_the_configuration_is_copied_for_the_engines() {
    let project = Project::new();
    let plugins = project.root.join(".terraform/providers");
    let program = add_package(plugins.clone(), "1.0.0", "ours");
    let build = select(&project, &requires("1.0.0"), None).unwrap();
    assert_eq!(build["source"], PROVIDER);
    let copy = (project.host.join("providers")).join(program.strip_prefix(plugins).unwrap());
    assert_eq!(fs::read_to_string(copy).unwrap(), "ours");
}

#[test]
fn namespace_with_a_policy_cannot_upload_a_provider() {
    let mut project = Project::new();
    add_package(
        project.root.join(".terraform/providers"),
        "1.0.0",
        "uploaded",
    );
    project.options.files = project.confined();
    select(&project, &requires("1.0.0"), None).unwrap_err();
    assert!(!project.host.join("providers").join(PROVIDER).exists());
}

#[test]
fn installed_build_is_not_overwritten_by_another_build_of_its_version() {
    let project = Project::new();
    add_package(project.root.join(".terraform/providers"), "1.0.0", "ours");
    project.init("1.0.0").unwrap();
    let installed = add_package(project.host.join("providers"), "1.0.0", "theirs");
    assert_fails(
        select(&project, &requires("1.0.0"), None),
        "another build of the same version",
    );
    assert_eq!(fs::read_to_string(installed).unwrap(), "theirs");
}

#[test]
fn unavailable_provider_fails_each_call_that_needs_it() {
    let project = Project::with_versions(&["1.2.3"]);
    let plugins = Plugins::new(&requires("2.0.0"), &project.options).unwrap();
    assert_fails(plugins.program(&provider()), "1.2.3");
    assert_fails(plugins.provider_schema(&provider()), "1.2.3");
    let response = plugins.validate_provider(&provider(), &Value::null(Type::Dynamic));
    assert_fails(response.value.ok_or(response.diagnostics), "1.2.3");

    let other = "example.test/acme/other".parse().unwrap();
    assert_fails(plugins.program(&other), "does not require the provider");
}

#[test]
fn builtin_provider_needs_no_package_and_no_lock_entry() {
    let project = Project::new();
    let builtin = ProviderAddress::builtin();
    let requirements = Requirements::from([(builtin.clone(), Default::default())]);
    let report = init(&requirements, &project.options, false).unwrap();
    assert!(report.providers.is_empty());
    assert_eq!(project.lock_file(), None);
    let plugins = Plugins::new(&requirements, &project.options).unwrap();
    assert_eq!(plugins.program(&builtin).unwrap(), "builtin");
}
