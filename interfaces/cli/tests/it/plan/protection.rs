//! Tests that `destroy` honours protection, and that its advice works.

use super::project::{Project, SHOP, assert_contains, member};

#[test]
fn destroy_honours_protection_that_is_not_applied_yet() {
    let project = Project::deployed(SHOP);
    project.write_template(
        "shop.yaml",
        &SHOP.replace("  data:\n", "  data:\n    protect: true\n"),
    );
    for arguments in [
        "destroy shop.yaml --yes",
        "destroy --stack shop -f shop.yaml --yes",
        "plan shop.yaml --destroy",
        "destroy shop --yes",
        "down shop.yaml",
    ] {
        let expected = [
            "resource data has `protect: true` in shop.yaml",
            "first remove",
        ];
        assert_contains(&project.run(arguments, 1).stderr, &expected);
    }
    let retained = SHOP.replace("  data:\n", "  data:\n    deletion_policy: retain\n");
    project.write_template("shop.yaml", &retained);
    let result = project.run("destroy shop.yaml --yes", 1);
    assert_contains(&result.stderr, &["has `deletion_policy: retain`"]);
    project.write("shop.yaml", "resources: [");
    let result = project.run("destroy shop.yaml --yes", 1);
    assert_contains(&result.stderr, &["cannot check shop.yaml", "--stack NAME"]);
    assert!(project.has("data"));

    // `protect` does not block the deletion if the protected resource was never created.
    let unborn = "  later: { type: OS::Heat::None, protect: true }\n";
    project.write_template("shop.yaml", &format!("{SHOP}{unborn}"));
    project.run("destroy shop.yaml --yes", 0);
    assert!(!project.has("data"));
}

#[test]
fn destroy_honours_protection_in_a_nested_template() {
    let project = Project::new("\nresources: { inner: { type: inner.yaml } }");
    project.write_template("inner.yaml", SHOP);
    project.run("up shop.yaml", 0);
    let protected = SHOP.replace("  data:\n", "  data:\n    protect: true\n");
    project.write_template("inner.yaml", &protected);
    let result = project.run("destroy shop.yaml --yes", 1);
    assert_contains(
        &result.stderr,
        &["inner/data has `protect: true` in inner.yaml"],
    );
}

#[test]
fn advice_for_a_protected_stack_lifts_the_protection() {
    let project = Project::new(SHOP);
    project.run("up shop.yaml --protect", 0);
    let result = project.run("destroy shop.yaml --yes", 1);
    assert_contains(
        &result.stderr,
        &["`anneal apply --stack NAME --protect=false`"],
    );
    let applied = project.run("apply --stack shop --protect=false --drift report --yes", 0);
    let options = [
        "option protect: true → false",
        "option drift: heal → report",
    ];
    assert_contains(&applied.stdout, &options);
    project.run("destroy shop.yaml --yes", 0);
}

#[test]
fn destroy_honours_a_removed_force() {
    let project = Project::deployed(&SHOP.replace("{ path: {", "{ force: true, path: {"));
    project.write_template("shop.yaml", SHOP);
    let result = project.run("destroy shop.yaml --yes", 1);
    assert_contains(&result.stderr, &["`force: true` in the stack"]);
}

#[test]
fn destroy_warns_about_other_parameters_and_uses_the_applied_ones() {
    let project = Project::new(SHOP);
    project.write("other.yaml", "parameters: { folder: other }");
    std::fs::create_dir(project.path("other")).unwrap();
    for inputs in ["-p folder=other", "-e other.yaml"] {
        project.run("up shop.yaml", 0);
        let result = project.run(&format!("destroy shop.yaml --yes {inputs}"), 0);
        assert_contains(&result.stderr, &["warning: -p and -e are ignored"]);
        assert!(!project.has("data") && project.has("other"));
    }
}

#[test]
fn killed_create_command_is_complete_if_read_succeeds() {
    let template = "
resources:
  db:
    type: Anneal::Command
    replacement_policy: create_first
    properties:
      environment: { DB: old }
      create: touch $DB; test -z ${DB#ol?} || kill -9 $PPID
      read: test -e $DB
      delete: rm $DB";
    let project = Project::deployed(template);
    project.write_template("shop.yaml", &template.replace("old", "new"));
    project.run("apply shop.yaml --yes", 0);
    assert!(project.has("new") && !project.has("old"));
}

#[test]
fn removed_command_leaves_its_object_only_to_a_successor() {
    let command = |name: &str, host: &str| {
        format!(
            r#"
  {name}:
    type: Anneal::Command
    properties:
      create: echo '{{"id":"db"}}'
      delete: echo deleted "$ANNEAL_PHYSICAL_ID" >> journal
      environment: {{ HOST: {host} }}"#
        )
    };
    let template = |commands: &[(&str, &str)]| {
        let (used, _) = commands[0];
        let commands = String::from_iter(commands.iter().map(|(name, host)| command(name, host)));
        format!(
            "\nresources:{commands}
  user: {{ type: OS::Heat::Value, properties: {{ value: {{ get_resource: {used} }} }} }}"
        )
    };
    let project = Project::deployed(&template(&[("old", "a")]));
    project.write_template("shop.yaml", &template(&[("new", "b"), ("other", "c")]));
    let result = project.run("apply shop.yaml --yes", 0);
    assert_contains(&result.stdout, &["the old object is kept"]);
    assert!(!project.has("journal"));

    project.write_template("shop.yaml", &template(&[("other", "c")]));
    project.run("apply shop.yaml --yes", 0);
    assert_eq!(project.read("journal"), "deleted db\n");
}

#[test]
fn renamed_and_edited_command_is_created_after_the_old_object_is_deleted() {
    const TEMPLATE: &str = "
resources:
  NAME:
    type: Anneal::Command
    properties: { create: printf NAME > db, delete: rm db, environment: { SIZE: small } }
  user: { type: OS::Heat::Value, properties: { value: { get_resource: NAME } } }";
    let project = Project::deployed(&TEMPLATE.replace("NAME", "first"));
    for (name, size, code) in [("second", "small", 0), ("third", "large", 3)] {
        project.write_template(
            "shop.yaml",
            &TEMPLATE.replace("NAME", name).replace("small", size),
        );
        project.run("apply shop.yaml --yes", code);
        assert_eq!(std::fs::read(project.path("db")).unwrap(), b"second");
    }
}

#[test]
fn template_does_not_select_the_stack_of_another_template_in_its_checkout() {
    const EMPTY: &str = "\nresources: { a: { type: OS::Heat::None } }";
    let (_directory, member) = member();
    let project = Project::on(&member, EMPTY);
    project.make_checkout();
    std::fs::create_dir(project.path("staging")).unwrap();
    project.write_template("staging/shop.yaml", EMPTY);
    let tags = || project.json("stack show shop -o json")["tags"].to_string();

    // A stack without a link gains the link without a revision, and keeps its tags.
    project.write_template("old.yaml", EMPTY);
    project.run("up shop -f old.yaml --tag blue", 0);
    project.run("plan shop.yaml --detailed-exitcode", 0);
    project.run("apply shop.yaml --yes", 0);
    assert_eq!(project.revision(), 1);
    assert_eq!(tags(), r#"["blue"]"#);
    project.run("apply --stack shop --tag green --drift report --yes", 0);
    for command in ["apply", "destroy", "up", "down", "down -f"] {
        let result = project.run(&format!("{command} staging/shop.yaml --yes"), 1);
        assert_contains(&result.stderr, &["stack shop belongs to the template"]);
    }
    let named = "apply staging/shop.yaml --stack shop --yes";
    project.run(named, 0);
    project.run("plan shop.yaml", 0);
    project.run(&format!("{named} --move-identity --tag="), 0);
    assert!(!tags().contains(['g', ':']), "{}", tags());
    project.run("plan shop.yaml", 1);

    // An export carries the drift policy, but not the link.
    let export = project.run("stack export shop --show-secrets", 0).stdout;
    assert!(!export.contains("staging"), "{export}");
    project.write("export", export);
    project.run("destroy staging/shop.yaml --yes", 0);
    project.run("stack adopt shop -f export --wait", 0);
    assert_eq!(project.json("stack export shop")["drift"], "report");
}

#[test]
fn moved_template_keeps_its_stack() {
    let project = Project::deployed(SHOP);
    project.make_checkout();
    std::fs::create_dir(project.path("deploy")).unwrap();
    project.write_template("deploy/shop.yaml", SHOP);
    let result = project.run("destroy deploy/shop.yaml --yes", 1);
    assert_contains(&result.stderr, &["belongs to the template ./shop.yaml"]);

    std::fs::remove_file(project.path("shop.yaml")).unwrap();
    let result = project.run("plan deploy/shop.yaml --detailed-exitcode", 0);
    let warning = "warning: stack shop was applied from ./shop.yaml";
    assert_contains(&result.stderr, &[warning]);
    // The link follows the template with the next change.
    project.run("apply deploy/shop.yaml -p greeting=hi --yes", 0);
    assert_eq!(project.read("page"), "hi");
    assert_eq!(project.run("destroy deploy/shop.yaml --yes", 0).stderr, "");
}

#[test]
fn template_that_moves_in_a_repository_warns_until_the_link_is_moved() {
    let (_directory, member) = member();
    let project = Project::on(&member, SHOP);
    project.make_checkout();
    project.write(
        ".git/config",
        "[remote \"origin\"]\nurl = git@host:a/infra.git\n",
    );
    project.run("up shop.yaml", 0);
    std::fs::create_dir(project.path("deploy")).unwrap();
    std::fs::rename(project.path("shop.yaml"), project.path("deploy/shop.yaml")).unwrap();
    let result = project.run("apply deploy/shop.yaml -p greeting=hi --yes", 0);
    assert_contains(
        &result.stderr,
        &["applied from git:host/a/infra//shop.yaml"],
    );
    assert_eq!(project.read("page"), "hi");
    project.run(
        "apply deploy/shop.yaml --stack shop --move-identity --yes",
        0,
    );
    assert_eq!(project.run("plan deploy/shop.yaml", 0).stderr, "");
}

#[test]
fn second_build_directory_selects_the_stack_and_can_protect_it() {
    const PLAIN: &str = "\nresources: { a: { type: OS::Heat::None } }";
    let (_directory, member) = member();
    let (first, second) = (Project::on(&member, PLAIN), Project::on(&member, PLAIN));
    first.run("up shop.yaml", 0);
    let result = second.run("apply shop.yaml --yes", 0);
    assert_contains(&result.stderr, &["warning: stack shop was applied from"]);

    drop(first);
    second.write_template("shop.yaml", &PLAIN.replace("a: {", "a: { protect: true,"));
    assert_contains(&second.run("down shop", 1).stderr, &["has `protect: true`"]);
    second.write_template("shop.yaml", PLAIN);
    second.run("destroy shop.yaml --yes", 0);
}

#[test]
fn deletion_by_name_honours_protection_in_the_linked_template() {
    const PLAIN: &str = "\nresources: { a: { type: OS::Heat::None } }";
    let project = Project::new(PLAIN);
    std::fs::create_dir(project.path("prod")).unwrap();
    project.write_template("prod/db.yaml", PLAIN);
    project.run("up prod/db.yaml", 0);
    let protected = PLAIN.replace("a: {", "b: { protect: true,") + "\nmoved: { a: b }";
    project.write_template("prod/db.yaml", &protected);
    for arguments in ["destroy db --yes", "down db", "stack delete db"] {
        assert_contains(&project.run(arguments, 1).stderr, &["has `protect: true`"]);
    }

    project.write("prod/db.yaml", "resources: [");
    assert_contains(
        &project.run("down db", 1).stderr,
        &["cannot check", "rename"],
    );
    // The stack is not linked to the renamed file.
    std::fs::rename(project.path("prod/db.yaml"), project.path("db.yaml")).unwrap();
    project.run("down db", 0);
}

#[test]
fn adoption_keeps_a_binary_file() {
    const KEY: [u8; 3] = [0x80, 0, 0xff];
    let project = Project::new(&SHOP.replace("get_param: greeting", "get_file: key.bin"));
    project.write("key.bin", KEY);
    project.run("up shop.yaml", 0);
    project.write("export", project.run("stack export shop", 0).stdout);
    project.run("stack abandon shop --wait", 0);
    project.run("stack adopt shop -f export --wait", 0);
    assert_eq!(std::fs::read(project.path("page")).unwrap(), KEY);
}
