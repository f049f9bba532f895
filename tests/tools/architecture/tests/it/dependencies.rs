//! Restricts the dependencies between the workspace's crates.

use std::collections::{BTreeSet, VecDeque};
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
    ("anneal-diff", &[]),
    ("anneal-memory", &[]),
    ("anneal-mask", &[]),
    ("anneal-request", &[]),
    ("anneal-x509", &[]),
    ("anneal-atomic-file", &[]),
    ("anneal-file-lock", &[]),
    ("anneal-socket-table", &[]),
    (
        "anneal-plan-summary",
        &["anneal-mask", "anneal-message", "anneal-proto"],
    ),
    ("anneal-message", &[]),
    ("anneal-model", &["anneal-message"]),
    ("anneal-state", &["anneal-model"]),
    ("anneal-statemachine", &["anneal-model", "anneal-state"]),
    ("anneal-budget", &[]),
    ("anneal-definition", &["anneal-budget"]),
    ("anneal-yaql", &["anneal-definition"]),
    ("anneal-document", &["anneal-definition"]),
    (
        "anneal-template",
        &["anneal-definition", "anneal-document", "anneal-yaql"],
    ),
    ("anneal-tf-value", &["anneal-budget"]),
    ("anneal-tf-syntax", &[]),
    ("anneal-tf-format", &["anneal-tf-syntax"]),
    ("anneal-tf-backend", &["anneal-provider-core"]),
    (
        "anneal-tf-compatible-cli",
        &[
            "anneal-atomic-file",
            "anneal-output",
            "anneal-tf-format",
            "anneal-tf-modules",
            "anneal-tf-syntax",
            "anneal-tf-workdir",
        ],
    ),
    (
        "anneal-tf-functions",
        &["anneal-budget", "anneal-mask", "anneal-tf-value"],
    ),
    (
        "anneal-tf-eval",
        &[
            "anneal-budget",
            "anneal-tf-functions",
            "anneal-tf-syntax",
            "anneal-tf-value",
        ],
    ),
    (
        "anneal-tf-modules",
        &[
            "anneal-budget",
            "anneal-tf-eval",
            "anneal-tf-functions",
            "anneal-tf-syntax",
            "anneal-tf-value",
        ],
    ),
    (
        "anneal-tf-compile",
        &[
            "anneal-definition",
            "anneal-tf-eval",
            "anneal-tf-functions",
            "anneal-tf-modules",
            "anneal-tf-plan",
            "anneal-tf-syntax",
            "anneal-tf-value",
        ],
    ),
    (
        "anneal-tf-plan",
        &[
            "anneal-budget",
            "anneal-mask",
            "anneal-tf-eval",
            "anneal-tf-functions",
            "anneal-tf-modules",
            "anneal-tf-syntax",
            "anneal-tf-value",
        ],
    ),
    (
        "anneal-tf-workdir",
        &[
            "anneal-atomic-file",
            "anneal-budget",
            "anneal-mask",
            "anneal-proto",
            "anneal-terraform",
            "anneal-tf-backend",
            "anneal-tf-eval",
            "anneal-tf-functions",
            "anneal-tf-modules",
            "anneal-tf-plan",
            "anneal-tf-plan-io",
            "anneal-tf-render",
            "anneal-tf-syntax",
            "anneal-tf-value",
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
            "anneal-socket-table",
        ],
    ),
    ("anneal-openstack", &["anneal-provider-core"]),
    (
        "anneal-terraform",
        &[
            "anneal-atomic-file",
            "anneal-file-lock",
            "anneal-mask",
            "anneal-memory",
            "anneal-provider-core",
            "anneal-tf-value",
        ],
    ),
    (
        "anneal-tf-service",
        &[
            "anneal-atomic-file",
            "anneal-definition",
            "anneal-file-lock",
            "anneal-issuer",
            "anneal-mask",
            "anneal-memory",
            "anneal-plan-summary",
            "anneal-planner",
            "anneal-policy",
            "anneal-proto",
            "anneal-provider-core",
            "anneal-terraform",
            "anneal-tf-backend",
            "anneal-tf-compile",
            "anneal-tf-functions",
            "anneal-tf-modules",
            "anneal-tf-plan",
            "anneal-tf-plan-io",
            "anneal-tf-render",
            "anneal-tf-syntax",
            "anneal-tf-value",
        ],
    ),
    (
        "anneal-tf-plan-io",
        &[
            "anneal-atomic-file",
            "anneal-provider-core",
            "anneal-terraform",
            "anneal-tf-functions",
            "anneal-tf-modules",
            "anneal-tf-plan",
            "anneal-tf-syntax",
            "anneal-tf-value",
        ],
    ),
    (
        "anneal-tf-render",
        &[
            "anneal-diff",
            "anneal-mask",
            "anneal-message",
            "anneal-tf-eval",
            "anneal-tf-format",
            "anneal-tf-functions",
            "anneal-tf-modules",
            "anneal-tf-plan",
            "anneal-tf-syntax",
            "anneal-tf-value",
        ],
    ),
    (
        "anneal-tf-provisioner",
        &[
            "anneal-definition",
            "anneal-provider-core",
            "anneal-terraform",
            "anneal-tf-compile",
        ],
    ),
    ("anneal-client", &["anneal-proto", "anneal-socket-table"]),
    (
        "anneal-heat-api",
        &[
            "anneal-client",
            "anneal-definition",
            "anneal-mask",
            "anneal-proto",
            "anneal-template",
        ],
    ),
    (
        "anneal-heat-migration",
        &[
            "anneal-atomic-file",
            "anneal-client",
            "anneal-file-lock",
            "anneal-heat-api",
        ],
    ),
    ("anneal-ui", &["anneal-proto"]),
    ("anneal-failpoint", &[]),
    ("anneal-bundle", &["anneal-model", "anneal-proto"]),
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
        "anneal-tf-publish",
        &[
            "anneal-changes",
            "anneal-proto",
            "anneal-resource",
            "anneal-statemachine",
            "anneal-store",
            "anneal-telemetry",
            "anneal-terraform",
            "anneal-tf-backend",
            "anneal-tf-state-export",
        ],
    ),
    (
        "anneal-tf-state-export",
        &[
            "anneal-definition",
            "anneal-terraform",
            "anneal-tf-compile",
            "anneal-tf-modules",
            "anneal-tf-value",
        ],
    ),
    ("anneal-policy", &["anneal-proto", "anneal-statemachine"]),
    (
        "anneal-issuer",
        &["anneal-mask", "anneal-proto", "anneal-statemachine"],
    ),
    ("anneal-telemetry", &["anneal-proto", "anneal-statemachine"]),
    (
        "anneal-store",
        &[
            "anneal-atomic-file",
            "anneal-bundle",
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
        "anneal-planner",
        &[
            "anneal-bundle",
            "anneal-definition",
            "anneal-issuer",
            "anneal-mask",
            "anneal-model",
            "anneal-plan-summary",
            "anneal-policy",
            "anneal-proto",
            "anneal-provider-core",
            "anneal-request",
        ],
    ),
    (
        "anneal-changes",
        &[
            "anneal-definition",
            "anneal-issuer",
            "anneal-mask",
            "anneal-memory",
            "anneal-plan-summary",
            "anneal-planner",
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
            "anneal-changes",
            "anneal-definition",
            "anneal-issuer",
            "anneal-mask",
            "anneal-notify",
            "anneal-oidc",
            "anneal-plan-summary",
            "anneal-policy",
            "anneal-proto",
            "anneal-provider-core",
            "anneal-resource",
            "anneal-runtime",
            "anneal-seal",
            "anneal-socket-table",
            "anneal-statemachine",
            "anneal-store",
            "anneal-telemetry",
            "anneal-template",
            "anneal-worker",
        ],
    ),
    (
        "anneal-node",
        &[
            "anneal-api",
            "anneal-changes",
            "anneal-definition",
            "anneal-failpoint",
            "anneal-heat-api",
            "anneal-issuer",
            "anneal-memory",
            "anneal-notify",
            "anneal-oidc",
            "anneal-proto",
            "anneal-provider",
            "anneal-provider-core",
            "anneal-runtime",
            "anneal-seal",
            "anneal-statemachine",
            "anneal-store",
            "anneal-telemetry",
            "anneal-template",
            "anneal-tf-compile",
            "anneal-tf-publish",
            "anneal-tf-service",
            "anneal-ui",
        ],
    ),
    (
        "anneal-report",
        &[
            "anneal-client",
            "anneal-definition",
            "anneal-mask",
            "anneal-tf-modules",
        ],
    ),
    (
        "anneal-output",
        &[
            "anneal-client",
            "anneal-diff",
            "anneal-mask",
            "anneal-plan-summary",
            "anneal-report",
            "anneal-tf-modules",
        ],
    ),
    (
        "anneal-operations",
        &[
            "anneal-atomic-file",
            "anneal-client",
            "anneal-provider-core",
            "anneal-report",
            "anneal-request",
            "anneal-template",
            "anneal-tf-modules",
            "anneal-tf-syntax",
            "anneal-tf-workdir",
        ],
    ),
    (
        "anneal",
        &[
            "anneal-atomic-file",
            "anneal-client",
            "anneal-file-lock",
            "anneal-heat-migration",
            "anneal-mask",
            "anneal-node",
            "anneal-oidc",
            "anneal-openstack",
            "anneal-operations",
            "anneal-output",
            "anneal-provider",
            "anneal-provider-core",
            "anneal-request",
            "anneal-template",
            "anneal-terraform",
            "anneal-tf-compatible-cli",
            "anneal-tf-modules",
            "anneal-tf-provisioner",
            "anneal-tf-state-export",
            "anneal-tf-workdir",
            "anneal-x509",
        ],
    ),
    (
        "anneal-test-harness",
        &[
            "anneal-client",
            "anneal-file-lock",
            "anneal-openstack-fake",
            "anneal-test-support",
        ],
    ),
    (
        "anneal-test-chaos",
        &[
            "anneal-client",
            "anneal-openstack-fake",
            "anneal-test-harness",
        ],
    ),
    (
        "anneal-test-cluster",
        &["anneal-client", "anneal-test-harness"],
    ),
    ("anneal-test-core", &["anneal-client"]),
    (
        "anneal-bench",
        &[
            "anneal-openstack-fake",
            "anneal-test-chaos",
            "anneal-test-harness",
        ],
    ),
    ("anneal-openstack-fake", &["anneal-test-support"]),
    (
        "anneal-simulation",
        &["anneal-statemachine", "anneal-test-support"],
    ),
    (
        "anneal-test-features",
        &[
            "anneal-node",
            "anneal-openstack",
            "anneal-simulation",
            "anneal-terraform",
            "anneal-test-harness",
            "anneal-tf-provisioner",
        ],
    ),
    (
        "anneal-test-provider",
        &["anneal-terraform", "anneal-tf-value"],
    ),
    ("anneal-test-configurations", &["anneal-test-support"]),
    ("anneal-test-architecture", &[]),
    ("anneal-test-fleet", &["anneal-test-harness"]),
    ("anneal-test-support", &[]),
    ("anneal-test-teams", &[]),
    ("anneal-test-mutants", &["anneal-test-support"]),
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

/// The name of a crate, and the workspace crates that it must not reach.
type Boundary = (&'static str, &'static [&'static str]);

/// The boundaries that no chain of dependencies may cross. [`RULES`] sees only single steps.
const BOUNDARIES: &[Boundary] = &[
    // Operations reach the terminal and the embedded member only through their own traits.
    (
        "anneal-operations",
        &["anneal-node", "anneal-output", "anneal-tf-compatible-cli"],
    ),
    // The service reads the cluster only through the traits of `anneal-planner`.
    (
        "anneal-tf-service",
        &["anneal-changes", "anneal-resource", "anneal-store"],
    ),
];

/// Returns a shortest chain of dependencies that begins with `from` and ends with `to`.
fn shortest_chain<'a>(crates: &'a [Crate], from: &'a str, to: &str) -> Option<Vec<&'a str>> {
    let mut visited = BTreeSet::new();
    let mut chains = VecDeque::from([vec![from]]);
    while let Some(chain) = chains.pop_front() {
        let last = *chain.last()?;
        if last == to {
            return Some(chain);
        }
        let member = crates.iter().find(|member| member.name == last);
        for next in member.into_iter().flat_map(|member| &member.dependencies) {
            if visited.insert(next) {
                chains.push_back([chain.as_slice(), &[next.as_str()]].concat());
            }
        }
    }
    None
}

fn crossed_boundaries(crates: &[Crate], boundaries: &[Boundary]) -> Vec<String> {
    let mut violations = Vec::new();
    for (subject, forbidden) in boundaries {
        // A boundary with a misspelled or outdated name would always hold.
        for name in [subject].into_iter().chain(*forbidden) {
            if !crates.iter().any(|member| member.name == *name) {
                violations.push(format!(
                    "{name} is not in the workspace: update `BOUNDARIES`"
                ));
            }
        }
        for target in *forbidden {
            if let Some(chain) = shortest_chain(crates, subject, target) {
                let chain = chain.join(" -> ");
                violations.push(format!("{subject} must not reach {target}: {chain}"));
            }
        }
    }
    violations
}

#[test]
fn no_chain_of_dependencies_crosses_a_boundary() {
    assert_no_violations(&crossed_boundaries(&workspace::crates(), BOUNDARIES));
}

/// The top-level folders, and the other folders that their crates may depend on. The architecture
/// page draws this table.
const LAYERS: &[(&str, &[&str])] = &[
    ("common", &[]),
    ("proto", &[]),
    ("statemachine", &["common"]),
    ("languages", &["common"]),
    ("providers", &["common", "languages"]),
    ("client", &["common", "proto"]),
    (
        "node",
        &["common", "languages", "proto", "providers", "statemachine"],
    ),
    (
        "interfaces",
        &[
            "client",
            "common",
            "languages",
            "node",
            "proto",
            "providers",
            "statemachine",
        ],
    ),
];

/// The interfaces that the crate `node` mounts when it assembles a member.
const MOUNTED: [&str; 2] = ["interfaces/heat/api", "interfaces/ui"];

/// Reports each dependency of a product crate on a folder that is not below its own.
fn upward_dependencies(crates: &[Crate]) -> Vec<String> {
    let mut violations = Vec::new();
    for member in crates
        .iter()
        .filter(|it| !it.directory.starts_with("tests"))
    {
        let directory = &member.directory;
        let Some((layer, below)) = LAYERS.iter().find(|(it, _)| directory.starts_with(it)) else {
            violations.push(format!("{} is in no layer", directory.display()));
            continue;
        };
        let mounted = if directory == Path::new("node") {
            &MOUNTED[..]
        } else {
            &[]
        };
        for used in crates
            .iter()
            .filter(|it| member.dependencies.contains(&it.name))
        {
            let mut allowed = [layer].into_iter().chain(*below).chain(mounted);
            if !allowed.any(|folder| used.directory.starts_with(folder)) {
                violations.push(format!(
                    "{} must not depend on {}: move the shared code down",
                    directory.display(),
                    used.directory.display()
                ));
            }
        }
    }
    violations
}

#[test]
fn folders_depend_only_on_the_folders_below() {
    assert_no_violations(&upward_dependencies(&workspace::crates()));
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
fn dependency_on_a_folder_above_or_beside_is_reported() {
    let crates = [
        member("interfaces/ui", "node/api"),
        member("node", "interfaces/ui"),
        member("node/api", "interfaces/ui"),
        member("providers/sdk", "statemachine"),
        member("statemachine", "serde"),
        member("tests/bench", "interfaces/ui"),
        member("tools", "node"),
    ];
    assert_eq!(
        upward_dependencies(&crates),
        [
            "node/api must not depend on interfaces/ui: move the shared code down",
            "providers/sdk must not depend on statemachine: move the shared code down",
            "tools is in no layer",
        ]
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

#[test]
fn indirect_dependency_and_unknown_name_in_a_boundary_are_reported() {
    let crates = [member("a", "b"), member("b", "c"), member("c", "serde")];
    assert_eq!(
        crossed_boundaries(&crates, &[("a", &["c"]), ("b", &["a", "d"])]),
        [
            "a must not reach c: a -> b -> c",
            "d is not in the workspace: update `BOUNDARIES`",
        ]
    );
}
