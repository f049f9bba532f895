//! Tests that nested templates and resource groups are created, scaled, patched and rolled back as
//! part of a single stack.

use std::{fs, path::Path};

use anneal_test_harness::{Anneal, Cluster, TEST_TIMEOUT, eventually};
use serde_json::json;
use tempfile::TempDir;

const STACK: &str = "heat_template_version: 2021-04-16
parameters: { count: { type: number, default: 2 } }
resources:
  site: { type: Anneal::Directory, properties: { path: SITE } }
  pages:
    type: OS::Heat::ResourceGroup
    properties:
      count: { get_param: count }
      resource_def:
        type: lib/page.yaml
        properties: { directory: { get_attr: [site, path] }, name: 'page%index%' }
  index:
    type: Anneal::File
    properties:
      path: SITE/index
      content: { list_join: [' ', { get_attr: [pages, name] }] }
outputs:
  names: { value: { get_attr: [pages, attributes, name] } }
";

const PAGE: &str = "heat_template_version: 2021-04-16
parameters: { directory: { type: string }, name: { type: string } }
resources:
  file:
    type: Anneal::File
    properties:
      path: { list_join: [/, [{ get_param: directory }, { get_param: name }]] }
      content: { str_replace: { template: { get_file: page.txt }, params: { NAME: { get_param: name } } } }
  name: { type: OS::Heat::Value, properties: { value: { get_param: name } } }
outputs:
  name: { value: { get_attr: [name, value] } }
";

fn files(site: &Path) -> Vec<String> {
    let mut names: Vec<String> = fs::read_dir(site)
        .expect("the site")
        .map(|entry| {
            entry
                .expect("an entry")
                .file_name()
                .into_string()
                .expect("a name")
        })
        .collect();
    names.sort();
    names
}

#[track_caller]
fn assert_creates_no_revision(anneal: &Anneal, stack: &str, flags: &[&str]) {
    let revision = || anneal.json(&["stack", "show", stack]).expect("a stack")["revision"].take();
    let before = revision();
    anneal.submit(&[&[stack], flags].concat());
    assert_eq!(revision(), before);
}

#[test]
fn group_of_templates_is_created_scaled_patched_and_rolled_back() {
    let home = TempDir::with_prefix("anneal-test-").expect("a directory");
    let site = home.path().join("site");
    fs::create_dir(home.path().join("lib")).expect("a directory");
    let write = |name: &str, text: &str| {
        fs::write(home.path().join(name), text).expect("a file");
        home.path().join(name).display().to_string()
    };
    let template = write(
        "site.yaml",
        &STACK.replace("SITE", &site.display().to_string()),
    );
    write("lib/page.yaml", PAGE);
    write("lib/page.txt", "This is NAME.");
    let cluster = Cluster::start(1, &[]);
    let anneal = cluster.anneal();

    anneal.ok(&["up", "site", "-f", &template, "--wait=2m"]);
    assert_eq!(files(&site), ["index", "page0", "page1"]);
    let read = |name: &str| fs::read_to_string(site.join(name)).expect("a file");
    assert_eq!(
        (read("page1"), read("index")),
        ("This is page1.".into(), "page0 page1".into())
    );
    let shown = anneal.json(&["resource", "show", "site", "pages/0/file"]);
    assert_eq!(shown.expect("the resource exists")["type"], "Anneal::File");

    // Growing the group creates only the new member and leaves existing members untouched.
    let before = fs::metadata(site.join("page0")).and_then(|metadata| metadata.modified());
    anneal.ok(&[
        "up",
        "site",
        "-f",
        &template,
        "-p",
        "count=3",
        "--no-refresh",
        "--wait=2m",
    ]);
    assert_eq!(files(&site), ["index", "page0", "page1", "page2"]);
    assert_eq!(read("index"), "page0 page1 page2");
    let after = fs::metadata(site.join("page0")).and_then(|metadata| metadata.modified());
    assert_eq!(before.expect("a time"), after.expect("a time"));
    assert_creates_no_revision(&anneal, "site", &["-f", &template, "-p", "count=3"]);

    let patch = write(
        "patch.yaml",
        "parameters: { count: 1 }\nresources: { extra: { type: lib/page.yaml, properties: { directory: { get_attr: [site, path] }, name: more } } }\n",
    );
    anneal.ok(&["stack", "patch", "site", "-f", &patch, "--wait=2m"]);
    assert_eq!(files(&site), ["index", "more", "page0"]);
    let names = anneal.json(&["output", "site", "names"]);
    assert_eq!(names, Ok(json!({ "0": "page0" })));

    anneal.ok(&["stack", "rollback", "site", "--to=2", "--yes", "--wait=2m"]);
    assert_eq!(files(&site), ["index", "page0", "page1", "page2"]);
    anneal.ok(&["stack", "delete", "site", "--wait=2m"]);
    assert!(!site.exists());
}

const COUNTED: &str = "heat_template_version: 2021-04-16
parameters: { wanted: { type: number, default: 3 } }
resources:
  count: { type: OS::Heat::Value, properties: { value: { get_param: wanted } } }
  files:
    type: OS::Heat::ResourceGroup
    properties:
      count: { get_attr: [count, value] }
      resource_def: { type: Anneal::File, properties: { path: SITE/%index%, content: '' } }
  all: { type: Anneal::File, properties: { path: SITE/all, content: { list_join: [' ', { get_attr: [files, path] }] } } }
";

#[test]
fn group_size_follows_count_from_resource_attribute() {
    let home = TempDir::with_prefix("anneal-test-").expect("a directory");
    let site = home.path().join("site");
    fs::create_dir(&site).expect("a directory");
    let template = home.path().join("counted.yaml").display().to_string();
    let text = COUNTED.replace("SITE", &site.display().to_string());
    fs::write(&template, text).expect("a template");
    let cluster = Cluster::start(1, &[]);
    let anneal = cluster.anneal();

    anneal.ok(&["up", "counted", "-f", &template, "--wait=2m"]);
    eventually("three members are created", TEST_TIMEOUT, || {
        let files = files(&site);
        (files == ["0", "1", "2", "all"])
            .then_some(())
            .ok_or(format!("{files:?}"))
    });
    let all = fs::read_to_string(site.join("all")).expect("a file");
    assert_eq!(
        all.split(' ').count(),
        3,
        "{all}: must be created only after all members are known"
    );

    anneal.submit(&["counted", "-f", &template, "-p", "wanted=1"]);
    eventually("one member remains", TEST_TIMEOUT, || {
        let files = files(&site);
        (files == ["0", "all"])
            .then_some(())
            .ok_or(format!("{files:?}"))
    });
}

const SCALED: &str = "heat_template_version: 2021-04-16
resources:
  files:
    type: OS::Heat::AutoScalingGroup
    properties:
      min_size: 1
      max_size: 3
      resource: { type: Anneal::Command, properties: { create: 'mktemp -p SITE', idempotent: true, delete: 'ls SITE | head -n 1 | xargs -I{} rm SITE/{}' } }
  more:
    type: OS::Heat::ScalingPolicy
    properties: { auto_scaling_group_id: { get_resource: files }, adjustment_type: change_in_capacity, scaling_adjustment: 1 }
  less:
    type: OS::Heat::ScalingPolicy
    properties: { auto_scaling_group_id: { get_resource: files }, adjustment_type: exact_capacity, scaling_adjustment: 1, cooldown: 3600 }
";

#[test]
fn scaling_policy_signal_respects_group_limits() {
    let home = TempDir::with_prefix("anneal-test-").expect("a directory");
    let site = home.path().join("site");
    fs::create_dir(&site).expect("a directory");
    let template = home.path().join("scaled.yaml").display().to_string();
    let text = SCALED.replace("SITE", &site.display().to_string());
    fs::write(&template, text).expect("a template");
    let cluster = Cluster::start(1, &[]);
    let anneal = cluster.anneal();
    let wait_for_group = |count: usize| {
        eventually("the group has its size", TEST_TIMEOUT, || {
            let stack = anneal.json(&["stack", "show", "scaled"])?;
            let files = files(&site).len();
            let is_ready = files == count && stack["status"] == "converged";
            is_ready
                .then_some(())
                .ok_or(format!("{files} files, {stack}"))
        });
    };
    anneal.ok(&["up", "scaled", "-f", &template, "--wait=2m"]);
    wait_for_group(1);
    for count in [2, 3, 3] {
        anneal.ok(&["resource", "signal", "scaled", "more"]);
        wait_for_group(count);
    }
    // Neither of these commands may shrink the group from three members. Resubmitting the template
    // keeps the scaled size. The scale-down policy `less` ignores the signal, because its cooldown
    // period has not ended.
    anneal.submit(&["scaled", "-f", &template]);
    anneal.ok(&["resource", "signal", "scaled", "less"]);
    wait_for_group(3);
    anneal.ok(&["stack", "delete", "scaled", "--wait=2m"]);
    assert_eq!(files(&site), [""; 0]);
}

const ROLLED: &str = "heat_template_version: 2021-04-16
parameters: { word: { type: string, default: old } }
resources:
  files:
    type: OS::Heat::ResourceGroup
    update_policy: { rolling_update: { max_batch_size: 1, pause_time: 4 } }
    properties:
      count: 2
      resource_def: { type: Anneal::File, properties: { path: SITE/%index%, content: { get_param: word } } }
";

#[test]
fn pause_between_batches_survives_member_restart() {
    let home = TempDir::with_prefix("anneal-test-").expect("a directory");
    let site = home.path().join("site");
    fs::create_dir(&site).expect("a directory");
    let template = home.path().join("rolled.yaml").display().to_string();
    let text = ROLLED.replace("SITE", &site.display().to_string());
    fs::write(&template, text).expect("a template");
    let mut cluster = Cluster::start(1, &[]);
    let anneal = cluster.anneal();
    let update = ["rolled", "-f", &template, "-p", "word=new"];

    anneal.ok(&["up", "rolled", "-f", &template, "--wait=2m"]);
    anneal.submit(&update);
    eventually("the pause begins", TEST_TIMEOUT, || {
        let pause = anneal.json(&["resource", "show", "rolled", "files//pause1"])?;
        let reason = pause["reason"].as_str().unwrap_or_default();
        let is_waiting = reason.contains("signal");
        is_waiting.then_some(()).ok_or(format!("{pause}"))
    });
    let read = |name: &str| fs::read_to_string(site.join(name)).expect("a file");
    cluster.members[0].kill();
    assert_eq!((read("0"), read("1")), ("new".into(), "old".into()));
    cluster.members[0].restart();
    eventually("the second batch follows", TEST_TIMEOUT, || {
        let stack = anneal.json(&["stack", "show", "rolled"])?;
        let is_ready = stack["status"] == "converged";
        is_ready.then_some(()).ok_or(format!("{stack}"))
    });
    assert_eq!(read("1"), "new");
    let changed = |name: &str| {
        let changed = fs::metadata(site.join(name)).and_then(|metadata| metadata.modified());
        changed.expect("a time")
    };
    let delay = changed("1").duration_since(changed("0"));
    assert!(
        delay
            .expect("the second batch runs after the first")
            .as_secs()
            >= 4
    );
    assert_creates_no_revision(&anneal, "rolled", &update[1..]);
}

const POOL: &str = "heat_template_version: 2021-04-16
parameters: { size: { type: number, default: 3 } }
resources:
  pool:
    type: OS::Heat::AutoScalingGroup
    properties:
      min_size: 1
      max_size: 9
      desired_capacity: { get_param: size }
      resource: { type: member.yaml }
  less:
    type: OS::Heat::ScalingPolicy
    properties: { auto_scaling_group_id: { get_resource: pool }, adjustment_type: change_in_capacity, scaling_adjustment: -1, cooldown: 3600 }
outputs:
  members: { value: { get_attr: [pool, refs_map] } }
";

const POOL_MEMBER: &str = "heat_template_version: 2021-04-16
resources: { box: { type: OS::Heat::TestResource } }
";

#[test]
fn member_choice_and_cooldown_survive_a_leader_change_and_a_rollback() {
    let mut cluster = Cluster::start(3, &[]);
    fs::write(cluster.dir().join("pool.yaml"), POOL).expect("a template");
    fs::write(cluster.dir().join("member.yaml"), POOL_MEMBER).expect("a template");
    let anneal = cluster.anneal();
    let run = |command: &str| anneal.ok(&command.split(' ').collect::<Vec<_>>());
    let wait_for_group = |expected: &[&str]| {
        eventually("the group has its members", TEST_TIMEOUT, || {
            let outputs = anneal.json(&["stack", "show", "pool"])?["outputs"].take();
            let members = outputs["members"].as_object();
            let is_ready = members.is_some_and(|members| members.keys().eq(expected));
            is_ready.then_some(()).ok_or(format!("{outputs}"))
        });
    };
    run("up pool -f pool.yaml --drift report --wait=2m");
    run("resource mark pool pool/1");
    run("resource signal pool less");
    wait_for_group(&["0", "2"]);

    let leader = cluster.leader();
    cluster.members[leader].kill();
    run("resource signal pool less");
    assert_creates_no_revision(&anneal, "pool", &["-f", "pool.yaml"]);
    run("up pool -f pool.yaml -p size=4 --no-refresh --wait=2m");
    wait_for_group(&["0", "2", "3", "4"]);
    run("stack rollback pool --to=2 --yes --wait=2m");
    wait_for_group(&["0", "2"]);
    run("up pool -f pool.yaml -p size=4 --no-refresh --wait=2m");
    wait_for_group(&["0", "2", "5", "6"]);
}

#[test]
fn parameter_defaults_supply_required_parameters_of_nested_templates() {
    let cluster = Cluster::start(1, &[]);
    let outer = "heat_template_version: 2021-04-16
resources:
  direct: { type: inner.yaml }
  group: { type: OS::Heat::ResourceGroup, properties: { resource_def: { type: inner.yaml } } }
  stack: { type: OS::Heat::Stack, properties: { template: { get_file: inner.yaml } } }";
    let inner = "heat_template_version: 2021-04-16
parameters: { zone: { type: string } }
resources: { zone: { type: OS::Heat::Value, properties: { value: { get_param: zone } } } }";
    for (name, text) in [
        ("app.yaml", outer),
        ("inner.yaml", inner),
        ("north.yaml", "parameter_defaults: { zone: north }"),
        ("blank.yaml", "parameter_defaults: { zone: null }"),
    ] {
        fs::write(cluster.dir().join(name), text).expect("a file");
    }
    let anneal = cluster.anneal();
    let refused = anneal.run(&["up", "app.yaml", "-e", "blank.yaml"]);
    assert!(refused.err.contains("\"zone\" is required"), "{refused:?}");
    anneal.ok(&["up", "app.yaml", "-e", "north.yaml"]);
    for name in ["direct/zone", "group/0/zone", "stack/zone"] {
        let shown = anneal.json(&["resource", "show", "app", name]);
        assert_eq!(shown.expect("a resource")["attributes"]["value"], "north");
    }
}
