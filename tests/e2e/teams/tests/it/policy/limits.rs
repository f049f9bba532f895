//! Tests for the limits on a namespace's memory, programs and storage, and for the default policy.

use std::fs::{self, File};

use anneal_test_configurations::Project;
use anneal_test_harness::SmallDisk;
use anneal_test_support::{Launch, MemberProcess, eventually, skip};

use super::{TIMEOUT, assert_contains, assert_forbidden, query, run, template, words};

fn counted(count: usize, input: &str) -> String {
    format!("resource \"terraform_data\" \"a\" {{\n count = {count}\n input = {input}\n}}\n")
}

#[test]
fn evaluation_stops_at_the_limits_of_the_namespace() {
    let project = Project::new(&counted(900_000, "1")).served();
    let group = "resources:\n  g: {type: OS::Heat::ResourceGroup, properties: \
                 {count: 900000, resource_def: {type: OS::Heat::None}}}";
    project.write("../group.yaml", &template(group));
    run(&project, "namespace set default --max-resources 50");
    assert_forbidden(&project, "plan", "max-resources");
    assert_forbidden(&project, "plan group -f ../group.yaml", "max-resources");

    run(
        &project,
        "namespace set default --clear max-resources --max-memory 32MiB",
    );
    assert_forbidden(&project, "plan", "max-memory");
    // Few resources, each of them large.
    project.write(
        "main.tf",
        &counted(500, "format(\"%0100000d\", count.index)"),
    );
    assert_forbidden(&project, "plan", "max-memory");
    project.write("main.tf", &counted(5, "1"));
    project.apply();
}

#[test]
fn programs_get_the_limits_of_the_namespace_and_no_descriptors() {
    let report = "ulimit -d; nproc; nice; cat /proc/self/oom_score_adj; ls -l /proc/$$/fd";
    let mut project = Project::new("").with_provider();
    let out = |name: &str| format!("{{ {report}; }} > {}", project.path(name).display());
    project.write("../inherited", "");
    let opener = format!("exec \"$@\" 9< {}", project.path("../inherited").display());
    let resources = serde_json::json!({
        "command": {"type": "Anneal::Command", "properties": {"create": out("../command")}},
        "process": {"type": "Anneal::Process", "properties": {"command": out("../process") + "; exec sleep 600"}},
    });
    project.write(
        "../programs.yaml",
        &template(&format!("resources: {resources}")),
    );
    let provisioner = format!(
        "provisioner \"local-exec\" {{ command = {:?} }}",
        out("../provisioner")
    );
    project.write(
        "main.tf",
        &format!("resource \"rehearsal_thing\" \"a\" {{\n name = \"a\"\n {provisioner}\n}}\n"),
    );
    project.install_provider("1.0.0", &format!("; {};", out("../plugin")));
    let mut member = MemberProcess::start(Launch {
        variables: project.variables(),
        wrapper: ["sh", "-c", &opener, "sh"].map(String::from).into(),
        ..Launch::new(project.path("../member"))
    });
    member.wait_until_serving();
    project.member = Some(member);

    run(
        &project,
        "namespace set default --max-memory 1GiB --max-cpus 1",
    );
    run(&project, "up ../programs.yaml");
    project.apply();
    run(&project, "stack delete programs --wait");
    for program in ["command", "process", "provisioner", "plugin"] {
        let seen = project.read(&format!("../{program}"));
        let lines = Vec::from_iter(seen.lines());
        assert_eq!(
            [lines[0], lines[1], lines[3]],
            ["1048576", "1", "500"],
            "{program}"
        );
        assert!(lines[2].parse::<i32>().unwrap() >= 10, "{program}: {seen}");
        assert!(!seen.contains("inherited"), "{program}: {seen}");
    }
}

#[test]
fn full_quota_refuses_uploads_and_growth_but_allows_deletion() {
    let large = |round: usize| counted(1, &format!("format(\"%0300000d\", {round})"));
    let project = Project::new(&large(0)).served();
    run(&project, "namespace set default --max-storage 4MiB");
    project.write("blob.bin", &"x".repeat(5 << 20));
    project.write("blob.tf", "locals { size = length(file(\"blob.bin\")) }");
    assert_forbidden(&project, "plan", "max-storage");
    for name in ["blob.bin", "blob.tf"] {
        fs::remove_file(project.path(name)).unwrap();
    }

    // Each revision stays in the history.
    let refused = (0..20).find(|round| {
        project.write("main.tf", &large(*round));
        project.anneal().run(&["apply", "--yes"]).code != 0
    });
    assert!(refused.is_some_and(|round| round > 0), "{refused:?}");
    assert_forbidden(&project, "apply --yes", "max-storage");
    let used = query(&project, "namespace show")["storage_bytes"]
        .as_u64()
        .unwrap();
    assert!((1 << 20..5 << 20).contains(&used), "{used}");
    project.destroy();
    eventually("the quota is free again", TIMEOUT, || {
        let used = query(&project, "namespace show")["storage_bytes"].clone();
        (used == 0).then_some(()).ok_or(used.to_string())
    });
    project.apply();
}

#[test]
fn file_that_fits_the_quota_can_be_replaced_repeatedly() {
    let project = Project::new(&counted(1, "[\"blob.bin\", filesha256(\"blob.bin\")]")).served();
    run(&project, "namespace set default --max-storage 4MiB");
    for letter in ["a", "b", "c", "d"] {
        project.write("blob.bin", &letter.repeat(5 << 18));
        project.apply();
    }
}

#[test]
fn values_that_are_unknown_until_the_apply_stay_within_the_limits() {
    let project = Project::new("").served();
    run(
        &project,
        "namespace set default --max-storage 2MiB --max-memory 16MiB",
    );
    let seed = serde_json::json!({"type": "OS::Heat::Value", "properties": {"value": "x".repeat(100_000)}});
    let copy = |index| serde_json::json!({"type": "OS::Heat::Value", "properties": {"value": [index, {"get_attr": ["seed", "value"]}]}});
    let mut resources =
        serde_json::Map::from_iter((0..40).map(|index| (format!("copy{index}"), copy(index))));
    resources.insert("seed".into(), seed);
    project.write(
        "../copies.yaml",
        &template(&format!("resources: {}", serde_json::json!(resources))),
    );
    assert_forbidden(&project, "up ../copies.yaml", "max-storage");
    let used = query(&project, "namespace show")["storage_bytes"]
        .as_u64()
        .unwrap();
    assert!(used < 3 << 20, "{used}");
    run(&project, "stack delete copies --wait");

    let list = "{get_attr: [list, value]}";
    let body = format!(
        "resources: {{list: {{type: 'OS::Heat::Value', properties: {{value: {:?}}}}}}}\n\
         outputs: {{all: {{value: {{repeat: {{for_each: {{a: {list}, b: {list}, c: {list}}}, template: [a, b, c]}}}}}}}}",
        Vec::from_iter((0..90).map(|number| number.to_string()))
    );
    project.write("../product.yaml", &template(&body));
    let shown = project
        .anneal()
        .run(&words("up ../product.yaml --namespace default"));
    let outputs = project.anneal().run(&words("stack show product"));
    assert_contains(&(shown.err + &outputs.out + &outputs.err), "`max-memory`");
}

#[test]
fn nearly_full_disk_refuses_changes_but_allows_deletion() {
    if !rustix::process::geteuid().is_root() {
        skip("needs root, to mount a small disk");
    }
    let mut project = Project::new(&counted(2, "1"));
    fs::create_dir(project.path("../member")).unwrap();
    let _disk = match SmallDisk::mount(&project.path("../member"), 1 << 30) {
        // In most containers, even root may not mount.
        Err(error) if error.starts_with("mount ") && error.contains("permission denied") => {
            skip("needs the right to mount a small disk")
        }
        mounted => mounted.unwrap(),
    };
    project = project.served();
    project.apply();
    let filler = File::create(project.path("../member/filler")).unwrap();
    let disk = rustix::fs::statvfs(project.path("../member")).unwrap();
    let bytes = disk.f_bavail * disk.f_frsize - (40 << 20);
    rustix::fs::fallocate(&filler, rustix::fs::FallocateFlags::empty(), 0, bytes).unwrap();

    project.write("main.tf", &counted(3, "1"));
    assert_contains(
        &project.fails(&words("apply --yes")),
        "only deletions are accepted",
    );
    project.write("main.tf", &counted(1, "1"));
    project.apply();
    project.destroy();
    project.member = None;
}

#[test]
fn default_policy_restricts_every_namespace_without_its_own() {
    let project = Project::new("").served();
    let command = "resources: {c: {type: 'Anneal::Command', properties: {create: 'true'}}}";
    project.write("../job.yaml", &template(command));
    let create_token = "token create team --role operator --namespace web";
    assert_contains(&run(&project, create_token), "web has no policy");

    run(&project, "namespace set --default --preset restricted");
    assert!(!run(&project, &create_token.replace("team", "other")).contains("no policy"));
    assert_forbidden(&project, "up ../job.yaml --namespace web", "types");
    assert_eq!(query(&project, "namespace show web")["uses_default"], true);
    // A namespace's own policy starts as a copy of the default policy.
    run(&project, "namespace set web --max-stacks 5");
    assert_forbidden(&project, "up ../job.yaml --namespace web", "types");
    run(
        &project,
        "namespace set shop --clear types --host-access allow",
    );
    run(&project, "up ../job.yaml --namespace shop");
    run(&project, "namespace unset shop");
    assert_forbidden(
        &project,
        "up other -f ../job.yaml --namespace shop",
        "types",
    );

    let audit = |flags: &str| query(&project, &format!("cluster audit {flags}")).to_string();
    assert!(audit("").contains("\"shop\"") && audit("").contains("\"web\""));
    let of_web = audit("--namespace web");
    assert!(
        of_web.contains("\"web\"") && !of_web.contains("\"shop\""),
        "{of_web}"
    );
}
