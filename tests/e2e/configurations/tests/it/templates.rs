//! YAML templates whose provider configurations read resources and data sources.

use anneal_test_configurations::Project;
use anneal_test_support::{TEST_TIMEOUT, eventually};

/// A template in which the provider `workload` is configured from the resource `cluster`.
///
/// The provider's endpoint URL contains the id of `cluster`, so replacing `cluster` changes the
/// URL. Every such URL leads to the same fake cloud, which records the order of the calls.
const CLUSTER: &str = r#"
heat_template_version: 2021-04-16
providers:
  rehearsal: { source: @SOURCE@, config: { endpoint: "@ENDPOINT@" } }
  workload:
    source: @SOURCE@
    config:
      endpoint:
        str_replace:
          template: "@ENDPOINT@"
          params: { "//": { list_join: ["", ["//", { get_resource: cluster }, "@"]] } }
      token: { get_attr: [login, token] }
resources:
  app: { type: rehearsal_thing, provider: workload, properties: { name: app, value: 1 } }
  login: { type: data.rehearsal_login, properties: { file: "@LOGIN@" } }
  cluster: { type: rehearsal_thing, properties: { name: cluster, place: west } }
"#;

/// Like [`CLUSTER`], but the resource `app` is created in a separate fake cloud. The parameter
/// `address` gives the URL of that cloud.
const REMOTE: &str = r#"
heat_template_version: 2021-04-16
parameters: { address: { type: string } }
providers:
  rehearsal: { source: @SOURCE@, config: { endpoint: "@ENDPOINT@" } }
  workload: { source: @SOURCE@, config: { endpoint: { get_attr: [cluster, place] } } }
resources:
  app: { type: rehearsal_thing, provider: workload, properties: { name: app } }
  cluster: { type: rehearsal_thing, properties: { name: cluster, place: { get_param: address } } }
"#;

const UP: [&str; 2] = ["up", "app.yaml"];
const PLAN: [&str; 2] = ["plan", "app.yaml"];

fn project(template: &str) -> Project {
    let project = Project::new("");
    std::fs::remove_file(project.path("main.tf")).unwrap();
    project.install_provider("1.0.0", "REHEARSAL_LOGIN=1");
    project.write("../login", "morning");
    let login = project.path("../login").display().to_string();
    let template = template.replace("@SOURCE@", "registry.opentofu.org/hashicorp/rehearsal");
    project.write("app.yaml", &template.replace("@LOGIN@", &login));
    project
}

fn edit(project: &Project, old: &str, new: &str) {
    let template = project.read("app.yaml");
    assert!(template.contains(old), "app.yaml does not contain {old}");
    project.write("app.yaml", &template.replacen(old, new, 1));
}

/// Runs `anneal up`, then returns and clears the fake cloud's change log. The log has entries such
/// as `create NAME`.
fn up(project: &Project) -> Vec<String> {
    project.ok(&UP);
    project.cloud.take_changes()
}

/// Returns the line of the plan that describes `resource`.
fn planned(project: &Project, resource: &str) -> String {
    let plan = project.ok(&PLAN).out;
    let is_about = |line: &&str| line.split_whitespace().any(|word| word == resource);
    let line = plan
        .lines()
        .filter(|it| it.contains("rehearsal_"))
        .find(is_about);
    line.unwrap_or_else(|| panic!("no {resource} in {plan}"))
        .to_owned()
}

fn address_of(cloud: &Project) -> String {
    format!("--parameter=address={}", cloud.cloud.endpoint())
}

#[test]
fn cluster_and_workload_are_created_in_one_apply_and_deleted_in_reverse() {
    let project = project(CLUSTER);
    let plan = project.ok(&PLAN).out;
    let note = "the provider configuration is known only after apply, because it reads cluster";
    assert!(plan.contains(note), "{plan}");
    assert_eq!(up(&project), ["create cluster", "create app"]);
    project.ok(&["plan", "app.yaml", "--detailed-exitcode"]);
    project.write("app.yaml", "heat_template_version: 2021-04-16\n");
    project.write("../login", "evening");
    assert_eq!(up(&project), ["delete app", "delete cluster"]);
}

#[test]
fn workload_is_deleted_before_its_cluster_is_replaced() {
    let project = project(CLUSTER);
    up(&project);
    edit(&project, "west", "east");
    let line = planned(&project, "app");
    assert!(line.contains("replace"), "{line}");
    project.ok(&["apply", "app.yaml", "--yes"]);
    assert_eq!(
        project.cloud.take_changes(),
        [
            "delete app",
            "delete cluster",
            "create cluster",
            "create app"
        ]
    );
}

#[test]
fn old_workload_is_deleted_through_the_old_cluster() {
    let (old, new) = (Project::new(""), Project::new(""));
    let project = project(REMOTE);
    let policy = "cluster: { replacement_policy: create_first,";
    edit(&project, "cluster: {", policy);
    project.ok(&["up", "app.yaml", &address_of(&old)]);
    // Create an unrelated object in the new cloud, with the same id that `app` has in the old
    // cloud. A delete sent to the wrong cloud would remove this object.
    new.cloud.insert("unrelated", 1);
    project.ok(&["up", "app.yaml", &address_of(&new)]);
    assert_eq!(old.cloud.take_changes(), ["create app", "delete app"]);
    assert_eq!(new.cloud.take_changes(), ["create app"]);
}

/// Returns a variant of the `REMOTE` project in which a provider's endpoint can change without
/// replacing the resource `cluster`. The `workload` provider reads its endpoint from the `comment`
/// property of `cluster`, which can be updated in place.
fn project_with_mutable_address() -> Project {
    project(&REMOTE.replace("place", "comment"))
}

#[test]
fn retried_deletion_goes_to_the_address_of_the_object() {
    let (old, new) = (Project::new(""), Project::new(""));
    let project = project_with_mutable_address().served();
    project.write("../fault", "");
    let file = project.path("../fault");
    let faulty = format!("name: app, fault: fail_before@delete, while_file: {file:?}");
    edit(&project, "name: app", &faulty);
    project.ok(&["up", "app.yaml", &address_of(&old)]);
    assert_eq!(
        new.cloud.insert("unrelated", 1),
        old.cloud.object("app")["id"]
    );
    project.cloud.take_changes();

    edit(&project, "  app: {", "  # app: {");
    let address = address_of(&new);
    project
        .anneal()
        .submit(&["app", "-f", "app.yaml", &address]);
    eventually(
        "the address has changed and the deletion has failed",
        TEST_TIMEOUT,
        || {
            let cluster = project.ok(&["resource", "show", "app", "cluster"]).out;
            let events = project.ok(&["stack", "events", "app"]).out;
            if cluster.contains(new.cloud.endpoint()) && events.contains("nothing was done") {
                Ok(())
            } else {
                Err(cluster + &events)
            }
        },
    );
    std::fs::remove_file(file).unwrap();
    project.ok(&["up", "app.yaml", &address]);
    assert_eq!(old.cloud.take_changes(), ["create app", "delete app"]);
    assert_eq!(new.cloud.names(), ["unrelated"]);
}

#[test]
fn address_that_changes_in_place_replaces_the_workload() {
    let (old, new) = (Project::new(""), Project::new(""));
    let project = project_with_mutable_address();
    edit(
        &project,
        "app: {",
        "app: { replacement_policy: create_first,",
    );
    project.ok(&["up", "app.yaml", &address_of(&old)]);
    let id = old.cloud.object("app")["id"].clone();
    let plan = project.ok(&["plan", "app.yaml", &address_of(&new)]).out;
    assert!(plan.contains("targets a different location"), "{plan}");
    project.ok(&["apply", "app.yaml", "--yes", &address_of(&new)]);
    assert_eq!(old.cloud.take_changes(), ["create app", "delete app"]);
    assert_eq!(new.cloud.take_changes(), ["create app"]);
    // `app` has the same id in both clouds, so a delete sent to the new cloud by mistake would have
    // removed the new object. Check that the object still exists.
    assert_eq!(new.cloud.object("app")["id"], id);
}

#[test]
fn workload_that_a_data_source_loses_is_held_for_approval() {
    let project = project(&CLUSTER.replace("get_resource: cluster", "get_attr: [cluster, id]"));
    edit(&project, "cluster: { type: ", "cluster: { type: data.");
    edit(&project, ", place: west", "");
    project.cloud.insert("cluster", 1);
    up(&project);
    project.cloud.remove("cluster");
    project.cloud.remove("app");
    project.cloud.insert("cluster", 2);
    let output = project.fails(&UP);
    assert!(output.contains("anneal stack approve"), "{output}");
    assert_eq!(project.cloud.take_changes(), [""; 0]);
    project.ok(&["stack", "approve", "app", "--yes"]);
    assert_eq!(up(&project), ["create app"]);
}

#[test]
fn expired_token_is_read_again_and_changes_nothing() {
    let project = project(CLUSTER);
    up(&project);
    project.write("../login", "evening");
    project.ok(&["plan", "app.yaml", "--detailed-exitcode"]);
    let check = project.ok(&["stack", "check", "app", "--detailed-exitcode"]);
    assert!(check.out.contains(" 0 could not be read"), "{check:?}");
    project.cloud.set_value("app", 2);
    let drift = project.ok(&PLAN).out;
    assert!(drift.contains("value"), "{drift}");
    project.cloud.set_value("app", 1);
    let files = files_in(&project.path(".anneal"));
    let is_stored = |text: &[u8]| files.iter().any(|it| it.windows(7).any(|it| it == text));
    assert!(is_stored(b"morning") && !is_stored(b"evening"));
    project.ok(&["stack", "delete", "app", "--wait"]);
    assert_eq!(
        project.cloud.take_changes(),
        ["delete app", "delete cluster"]
    );
}

fn files_in(directory: &std::path::Path) -> Vec<Vec<u8>> {
    let paths = std::fs::read_dir(directory)
        .unwrap()
        .map(|it| it.unwrap().path());
    let contents = paths.flat_map(|path| {
        if path.is_dir() {
            files_in(&path)
        } else {
            Vec::from_iter(std::fs::read(path).ok())
        }
    });
    contents.collect()
}

#[test]
fn running_member_recovers_from_a_revoked_token_without_revealing_it() {
    let project = project(CLUSTER).served();
    up(&project);
    // Run a drift check, so that the engine caches the current token. Then revoke that token by
    // changing the login file.
    project.ok(&["stack", "check", "app"]);
    project.write("../login", "evening");
    let deleted = project.ok(&["stack", "delete", "app", "--wait"]);
    let output = deleted.out + &deleted.err;
    assert!(
        output.contains("****** has expired") && !output.contains("morning"),
        "{output}"
    );
    assert_eq!(
        project.cloud.take_changes(),
        ["delete app", "delete cluster"]
    );
}

#[test]
fn provider_plans_the_workload_while_its_token_waits_for_the_cluster() {
    let project = project(CLUSTER);
    edit(&project, "login: {", "login: { depends_on: cluster,");
    up(&project);
    edit(&project, "value: 1", "value: 2");
    edit(&project, "place: west", "place: west, value: 5");
    project.write("../login", "evening");
    let line = planned(&project, "app");
    assert!(line.contains("update"), "{line}");
    assert_eq!(up(&project), ["update cluster", "update app"]);
}

#[test]
fn renaming_the_cluster_keeps_the_workload() {
    let project = project(CLUSTER);
    up(&project);
    edit(&project, "get_resource: cluster", "get_resource: platform");
    edit(&project, "  cluster: {", "  platform: {");
    edit(
        &project,
        "resources:",
        "moved: { cluster: platform }\nresources:",
    );
    assert_eq!(up(&project), [""; 0]);
}

#[test]
fn nested_templates_and_groups_use_and_configure_providers() {
    let project = project(&CLUSTER.replace("get_resource: cluster", "get_attr: [cluster, id]"));
    let template = project.read("app.yaml");
    let (head, _) = template.split_once("  app:").unwrap();
    let login = template
        .lines()
        .find(|it| it.starts_with("  login:"))
        .unwrap();
    let group = "{ count: 1, resource_def: { type: workload.yaml } }";
    let resources = format!(
        "{login}\n  cluster: {{ type: cluster.yaml }}\n  \
         apps: {{ type: OS::Heat::ResourceGroup, properties: {group} }}\n"
    );
    project.write("app.yaml", &format!("{head}{resources}"));
    let nested = |name: &str, provider: &str| {
        let template = format!(
            "heat_template_version: 2021-04-16\n\
             resources:\n  \
               it: {{ type: rehearsal_thing, provider: {provider}, properties: {{ name: {name} }} }}\n\
             outputs: {{ id: {{ value: {{ get_resource: it }} }} }}\n"
        );
        project.write(&format!("{name}.yaml"), &template);
    };
    nested("cluster", "rehearsal");
    nested("workload", "workload");
    assert_eq!(up(&project), ["create cluster", "create workload"]);
    project.ok(&["stack", "delete", "app", "--wait"]);
    assert_eq!(
        project.cloud.take_changes(),
        ["delete workload", "delete cluster"]
    );
}

#[test]
fn patch_keeps_the_provider_configuration() {
    let project = project(CLUSTER);
    up(&project);
    let resource = "{ type: rehearsal_thing, provider: workload, properties: { name: more } }";
    project.write("patch.yaml", &format!("resources: {{ more: {resource} }}"));
    project.ok(&["stack", "patch", "app", "--file", "patch.yaml", "--wait"]);
    assert_eq!(project.cloud.take_changes(), ["create more"]);
}

#[test]
fn invalid_references_are_rejected_before_anything_is_created() {
    let cases = [
        (
            "get_resource: cluster",
            "get_resource: clutser",
            "unknown resource \"clutser\"",
        ),
        ("[login, token]", "[login, tokne]", "\"tokne\""),
        (
            "get_resource: cluster",
            "get_resource: app",
            "configuration refers back to app",
        ),
        (
            "cluster: { type",
            "cluster: { depends_on: app, type",
            "cycle",
        ),
    ];
    for (old, new, message) in cases {
        let project = project(&CLUSTER.replacen(old, new, 1));
        let output = project.fails(&UP);
        assert!(output.contains(message), "{output}");
        assert_eq!(project.cloud.names(), [""; 0]);
    }
}

#[test]
fn rename_with_an_edit_keeps_an_overwritten_object() {
    let project = project(
        r#"
heat_template_version: 2021-04-16
providers:
  rehearsal: { source: @SOURCE@, config: { endpoint: "@ENDPOINT@" } }
resources:
  west: { type: rehearsal_thing, properties: { name: file-a, place: west } }
  user: { type: OS::Heat::Value, properties: { value: { get_resource: west } } }
"#,
    );
    up(&project);
    let renamed = project.read("app.yaml").replace("west", "east");
    project.write("app.yaml", &renamed);
    project.ok(&["apply", "app.yaml", "--yes"]);
    assert_eq!(project.cloud.take_changes(), ["create file-a"]);
    // A failed create deletes no object, because the object may have existed before.
    for (name, policy) in [
        ("file-a", "delete"),
        ("file-b", "retain"),
        ("file-c", "delete"),
    ] {
        let copy = format!(
            "  {name}: {{ type: rehearsal_thing, deletion_policy: {policy}, properties: \
             {{ name: {name}, place: north, fault: fail_after@create }} }}\n"
        );
        project.write("app.yaml", &format!("{renamed}{copy}"));
        project.fails(&UP);
        assert!(project.cloud.names().contains(&name.to_owned()), "{name}");
    }
    assert!(project.cloud.names().contains(&"file-a".to_owned()));
    project.cloud.take_changes();
    edit(&project, ", fault: fail_after@create", "");
    project.ok(&["apply", "app.yaml", "--yes"]);
    let mut changes = project.cloud.take_changes();
    changes.retain(|change| change.ends_with("file-c"));
    assert_eq!(changes, ["delete file-c", "create file-c"]);
    // A rollback leaves that deletion to the next plan too.
    let applied = project.read("app.yaml");
    let failing =
        "  d: { type: rehearsal_thing, properties: { name: d, fault: fail_after@create } }\n";
    project.write("app.yaml", &format!("{applied}{failing}"));
    project.fails(&["apply", "app.yaml", "--yes", "--on-failure=rollback"]);
    assert_eq!(project.cloud.take_changes(), ["create d"]);
    project.write("app.yaml", &applied);
    project.ok(&["apply", "app.yaml", "--yes"]);
    assert_eq!(project.cloud.take_changes(), ["delete d"]);
}

#[test]
fn create_first_keeps_an_overwritten_object() {
    let project = project(
        r#"
heat_template_version: 2021-04-16
providers:
  rehearsal: { source: @SOURCE@, config: { endpoint: "@ENDPOINT@" } }
resources:
  file:
    type: rehearsal_thing
    replacement_policy: create_first
    properties: { name: file-a, place: west }
"#,
    );
    up(&project);
    edit(&project, "west", "east");
    assert_eq!(up(&project), ["create file-a"]);
    let failing = "south, fault: fail_after@create";
    edit(&project, "east", failing);
    project.fails(&UP);
    assert_eq!(project.cloud.take_changes(), ["create file-a"]);
    // The old instance no longer describes the object, so a revert cannot simply reuse it.
    edit(&project, failing, "east");
    project.ok(&["apply", "app.yaml", "--yes"]);
    assert_eq!(project.cloud.take_changes(), ["create file-a"]);
}
