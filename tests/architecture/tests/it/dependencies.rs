//! Restricts the dependencies between the workspace's crates.

use std::path::Path;

use super::assert_no_violations;
use super::workspace::{self, Crate};

/// The name of a crate, and the workspace crates that it may depend on.
type Rule = (&'static str, &'static [&'static str]);

/// The allowed dependencies of each crate. Every crate must be listed. Dev and build dependencies
/// are not restricted.
const RULES: &[Rule] = &[
    ("anneal-proto", &[]),
    ("anneal-oidc", &["anneal-atomic-file"]),
    ("anneal-seal", &["anneal-atomic-file"]),
    ("anneal-collections", &[]),
    ("anneal-diff", &[]),
    ("anneal-memory", &[]),
    ("anneal-mask", &[]),
    ("anneal-request", &[]),
    ("anneal-x509", &[]),
    ("anneal-atomic-file", &[]),
    ("anneal-file-lock", &[]),
    (
        "anneal-plan",
        &["anneal-mask", "anneal-message", "anneal-proto"],
    ),
    ("anneal-message", &[]),
    ("anneal-model", &["anneal-collections", "anneal-message"]),
    ("anneal-state", &["anneal-collections", "anneal-model"]),
    ("anneal-statemachine", &["anneal-model", "anneal-state"]),
    ("anneal-budget", &[]),
    ("anneal-definition", &["anneal-budget"]),
    ("anneal-yaql", &["anneal-definition"]),
    ("anneal-document", &["anneal-definition"]),
    (
        "anneal-template-eval",
        &["anneal-definition", "anneal-document", "anneal-yaql"],
    ),
    (
        "anneal-template",
        &[
            "anneal-definition",
            "anneal-document",
            "anneal-template-eval",
        ],
    ),
    ("anneal-hcl-value", &["anneal-budget"]),
    ("anneal-hcl-syntax", &[]),
    ("anneal-hcl-format", &["anneal-hcl-syntax"]),
    ("anneal-backend", &["anneal-provider-core"]),
    (
        "anneal-tofu",
        &[
            "anneal-atomic-file",
            "anneal-hcl-config",
            "anneal-hcl-format",
            "anneal-hcl-syntax",
            "anneal-output",
            "anneal-tfconfig",
        ],
    ),
    (
        "anneal-hcl-functions",
        &["anneal-budget", "anneal-hcl-value"],
    ),
    (
        "anneal-hcl-eval",
        &[
            "anneal-budget",
            "anneal-hcl-functions",
            "anneal-hcl-syntax",
            "anneal-hcl-value",
        ],
    ),
    (
        "anneal-hcl-config",
        &[
            "anneal-budget",
            "anneal-hcl-eval",
            "anneal-hcl-functions",
            "anneal-hcl-syntax",
            "anneal-hcl-value",
        ],
    ),
    (
        "anneal-hcl-compile",
        &[
            "anneal-definition",
            "anneal-hcl-config",
            "anneal-hcl-eval",
            "anneal-hcl-functions",
            "anneal-hcl-plan",
            "anneal-hcl-syntax",
            "anneal-hcl-value",
        ],
    ),
    (
        "anneal-hcl-plan",
        &[
            "anneal-budget",
            "anneal-hcl-config",
            "anneal-hcl-eval",
            "anneal-hcl-functions",
            "anneal-hcl-syntax",
            "anneal-hcl-value",
            "anneal-mask",
        ],
    ),
    (
        "anneal-tfconfig",
        &[
            "anneal-atomic-file",
            "anneal-backend",
            "anneal-budget",
            "anneal-hcl-config",
            "anneal-hcl-eval",
            "anneal-hcl-functions",
            "anneal-hcl-host",
            "anneal-hcl-plan",
            "anneal-hcl-syntax",
            "anneal-hcl-value",
            "anneal-mask",
            "anneal-proto",
            "anneal-terraform",
            "anneal-tfplan",
        ],
    ),
    ("anneal-provider-core", &["anneal-mask", "anneal-seal"]),
    // Only the top crates may depend on the built-in providers, so that editing one is cheap.
    (
        "anneal-provider",
        &[
            "anneal-atomic-file",
            "anneal-mask",
            "anneal-provider-core",
            "anneal-seal",
        ],
    ),
    ("anneal-openstack", &["anneal-provider-core"]),
    (
        "anneal-terraform",
        &[
            "anneal-atomic-file",
            "anneal-file-lock",
            "anneal-hcl-value",
            "anneal-mask",
            "anneal-memory",
            "anneal-provider-core",
        ],
    ),
    (
        "anneal-configuration",
        &[
            "anneal-atomic-file",
            "anneal-backend",
            "anneal-definition",
            "anneal-file-lock",
            "anneal-hcl-compile",
            "anneal-hcl-config",
            "anneal-hcl-functions",
            "anneal-hcl-host",
            "anneal-hcl-plan",
            "anneal-hcl-syntax",
            "anneal-hcl-value",
            "anneal-mask",
            "anneal-memory",
            "anneal-plan",
            "anneal-planner",
            "anneal-policy",
            "anneal-proto",
            "anneal-provider-core",
            "anneal-submission",
            "anneal-terraform",
            "anneal-tfplan",
        ],
    ),
    (
        "anneal-hcl-host",
        &[
            "anneal-atomic-file",
            "anneal-hcl-config",
            "anneal-hcl-functions",
            "anneal-hcl-plan",
            "anneal-hcl-syntax",
            "anneal-hcl-value",
            "anneal-provider-core",
            "anneal-terraform",
        ],
    ),
    (
        "anneal-tfplan",
        &[
            "anneal-diff",
            "anneal-hcl-config",
            "anneal-hcl-eval",
            "anneal-hcl-functions",
            "anneal-hcl-plan",
            "anneal-hcl-syntax",
            "anneal-hcl-value",
            "anneal-mask",
            "anneal-message",
        ],
    ),
    (
        "anneal-provisioner",
        &[
            "anneal-definition",
            "anneal-hcl-compile",
            "anneal-provider-core",
            "anneal-terraform",
        ],
    ),
    ("anneal-client", &["anneal-proto"]),
    (
        "anneal-heat",
        &[
            "anneal-client",
            "anneal-definition",
            "anneal-mask",
            "anneal-proto",
            "anneal-template",
        ],
    ),
    (
        "anneal-migration",
        &[
            "anneal-atomic-file",
            "anneal-client",
            "anneal-file-lock",
            "anneal-heat",
        ],
    ),
    ("anneal-ui", &["anneal-proto"]),
    ("anneal-failpoint", &[]),
    (
        "anneal-notify",
        &[
            "anneal-proto",
            "anneal-provider-core",
            "anneal-statemachine",
            "anneal-store",
            "anneal-telemetry",
        ],
    ),
    (
        "anneal-publish",
        &[
            "anneal-backend",
            "anneal-planner",
            "anneal-proto",
            "anneal-resource",
            "anneal-state-export",
            "anneal-statemachine",
            "anneal-store",
            "anneal-submission",
            "anneal-telemetry",
            "anneal-terraform",
        ],
    ),
    (
        "anneal-state-export",
        &[
            "anneal-definition",
            "anneal-hcl-compile",
            "anneal-hcl-config",
            "anneal-hcl-value",
            "anneal-terraform",
        ],
    ),
    ("anneal-policy", &["anneal-proto", "anneal-statemachine"]),
    ("anneal-telemetry", &["anneal-proto", "anneal-statemachine"]),
    (
        "anneal-store",
        &[
            "anneal-atomic-file",
            "anneal-failpoint",
            "anneal-file-lock",
            "anneal-proto",
            "anneal-seal",
            "anneal-statemachine",
            "anneal-telemetry",
            "anneal-x509",
        ],
    ),
    (
        "anneal-resource",
        &[
            "anneal-definition",
            "anneal-mask",
            "anneal-memory",
            "anneal-policy",
            "anneal-proto",
            "anneal-provider-core",
            "anneal-statemachine",
            "anneal-store",
        ],
    ),
    (
        "anneal-worker",
        &[
            "anneal-proto",
            "anneal-provider-core",
            "anneal-statemachine",
            "anneal-telemetry",
        ],
    ),
    (
        "anneal-submission",
        &[
            "anneal-definition",
            "anneal-memory",
            "anneal-plan",
            "anneal-policy",
            "anneal-proto",
            "anneal-provider-core",
            "anneal-request",
            "anneal-resource",
            "anneal-statemachine",
            "anneal-store",
            "anneal-telemetry",
            "anneal-template",
            "anneal-worker",
        ],
    ),
    (
        "anneal-planner",
        &[
            "anneal-definition",
            "anneal-mask",
            "anneal-memory",
            "anneal-plan",
            "anneal-policy",
            "anneal-proto",
            "anneal-provider-core",
            "anneal-resource",
            "anneal-statemachine",
            "anneal-store",
            "anneal-submission",
            "anneal-telemetry",
        ],
    ),
    (
        "anneal-runtime",
        &[
            "anneal-atomic-file",
            "anneal-definition",
            "anneal-failpoint",
            "anneal-mask",
            "anneal-policy",
            "anneal-proto",
            "anneal-provider-core",
            "anneal-resource",
            "anneal-statemachine",
            "anneal-store",
            "anneal-telemetry",
            "anneal-worker",
        ],
    ),
    (
        "anneal-api",
        &[
            "anneal-definition",
            "anneal-mask",
            "anneal-notify",
            "anneal-oidc",
            "anneal-plan",
            "anneal-planner",
            "anneal-policy",
            "anneal-proto",
            "anneal-provider-core",
            "anneal-resource",
            "anneal-runtime",
            "anneal-statemachine",
            "anneal-store",
            "anneal-submission",
            "anneal-telemetry",
            "anneal-template",
            "anneal-worker",
        ],
    ),
    (
        "anneal-node",
        &[
            "anneal-api",
            "anneal-configuration",
            "anneal-definition",
            "anneal-failpoint",
            "anneal-hcl-compile",
            "anneal-heat",
            "anneal-memory",
            "anneal-notify",
            "anneal-oidc",
            "anneal-planner",
            "anneal-proto",
            "anneal-provider",
            "anneal-provider-core",
            "anneal-publish",
            "anneal-runtime",
            "anneal-seal",
            "anneal-statemachine",
            "anneal-store",
            "anneal-submission",
            "anneal-telemetry",
            "anneal-template",
            "anneal-ui",
        ],
    ),
    (
        "anneal-output",
        &[
            "anneal-client",
            "anneal-definition",
            "anneal-diff",
            "anneal-hcl-config",
            "anneal-mask",
            "anneal-plan",
        ],
    ),
    (
        "anneal-certificates",
        &["anneal-atomic-file", "anneal-output", "anneal-x509"],
    ),
    (
        "anneal-server",
        &[
            "anneal-client",
            "anneal-node",
            "anneal-openstack",
            "anneal-output",
            "anneal-provider",
            "anneal-provisioner",
            "anneal-template",
            "anneal-terraform",
        ],
    ),
    (
        "anneal",
        &[
            "anneal-atomic-file",
            "anneal-certificates",
            "anneal-client",
            "anneal-file-lock",
            "anneal-hcl-config",
            "anneal-mask",
            "anneal-migration",
            "anneal-node",
            "anneal-oidc",
            "anneal-openstack",
            "anneal-output",
            "anneal-provider",
            "anneal-provider-core",
            "anneal-request",
            "anneal-server",
            "anneal-template",
            "anneal-terraform",
            "anneal-tfconfig",
            "anneal-tfstate",
            "anneal-tofu",
            "anneal-x509",
        ],
    ),
    (
        "anneal-tfstate",
        &[
            "anneal-client",
            "anneal-definition",
            "anneal-hcl-compile",
            "anneal-hcl-config",
            "anneal-hcl-syntax",
            "anneal-hcl-value",
            "anneal-provider-core",
            "anneal-state-export",
            "anneal-template",
            "anneal-terraform",
            "anneal-tfconfig",
        ],
    ),
    (
        "anneal-tests",
        &[
            "anneal",
            "anneal-client",
            "anneal-file-lock",
            "anneal-node",
            "anneal-openstack-fake",
            "anneal-statemachine",
            "anneal-test-support",
        ],
    ),
    ("anneal-bench", &["anneal-openstack-fake", "anneal-tests"]),
    ("anneal-openstack-fake", &[]),
    ("anneal-simulation", &["anneal-statemachine"]),
    (
        "anneal-test-features",
        &[
            "anneal-node",
            "anneal-openstack",
            "anneal-provisioner",
            "anneal-simulation",
            "anneal-terraform",
            "anneal-tests",
        ],
    ),
    (
        "anneal-test-provider",
        &["anneal-hcl-value", "anneal-terraform"],
    ),
    ("anneal-test-configurations", &["anneal-test-support"]),
    ("anneal-test-architecture", &[]),
    ("anneal-test-support", &[]),
    ("anneal-test-teams", &[]),
];

fn violations(crates: &[Crate], rules: &[Rule]) -> Vec<String> {
    let mut violations = Vec::new();
    for Crate {
        name, dependencies, ..
    } in crates
    {
        let Some((_, allowed)) = rules.iter().find(|(subject, _)| subject == name) else {
            violations.push(format!("{name} has no rule: add the crate to `RULES`"));
            continue;
        };
        for dependency in dependencies {
            if !allowed.contains(&dependency.as_str()) {
                violations.push(format!("{name} must not depend on {dependency}"));
            }
        }
    }
    for (subject, _) in rules {
        if !crates.iter().any(|member| member.name == *subject) {
            violations.push(format!(
                "{subject} is not in the workspace: remove its rule"
            ));
        }
    }
    violations
}

#[test]
fn crates_depend_only_on_allowed_crates() {
    assert_no_violations(&violations(&workspace::crates(), RULES));
}

/// Reports each dependency of an engine crate on a crate under `interfaces/`. Only `node` itself,
/// which serves the Heat API and the web UI, and the tests may have such dependencies.
fn dependencies_on_interfaces(crates: &[Crate]) -> Vec<String> {
    let (interfaces, others): (Vec<_>, Vec<_>) = crates
        .iter()
        .partition(|member| member.directory.starts_with("interfaces"));
    assert!(!interfaces.is_empty(), "interfaces/ contains no crate");
    let mut violations = Vec::new();
    for member in others {
        if member.directory == Path::new("node") || member.directory.starts_with("tests") {
            continue;
        }
        for Crate { name, .. } in &interfaces {
            if member.dependencies.contains(name) {
                violations.push(format!(
                    "{} must not depend on the interface {name}: move the shared code down",
                    member.name
                ));
            }
        }
    }
    violations
}

#[test]
fn engine_does_not_depend_on_interfaces() {
    assert_no_violations(&dependencies_on_interfaces(&workspace::crates()));
}

fn member(name: &str, dependency: &str) -> Crate {
    Crate {
        name: name.to_owned(),
        directory: name.into(),
        roots: Vec::new(),
        dependencies: vec![dependency.to_owned()],
    }
}

#[test]
fn engine_dependency_on_an_interface_is_reported() {
    let names = ["interfaces/heat/api", "node", "node/api", "tests/bench"];
    let crates = names.map(|name| member(name, "interfaces/heat/api"));
    assert_eq!(
        dependencies_on_interfaces(&crates),
        ["node/api must not depend on the interface interfaces/heat/api: move the shared code down"]
    );
}

#[test]
fn forbidden_dependencies_and_missing_or_stale_rules_are_reported() {
    let crates = [member("a", "b"), member("b", "c"), member("c", "a")];
    assert_eq!(
        violations(&crates, &[("a", &["b"]), ("b", &[]), ("d", &[])]),
        [
            "b must not depend on c",
            "c has no rule: add the crate to `RULES`",
            "d is not in the workspace: remove its rule",
        ]
    );
}
