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
        "stack delete shop --wait",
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
        "option drift: repair → report",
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
    for command in ["apply", "destroy", "up"] {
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

#[test]
fn adoption_does_not_reset_the_hidden_parameter_of_a_nested_template() {
    let project = Project::new("\nresources:\n  inner: { type: inner.yaml }\n");
    let inner = format!(
        "heat_template_version: 2021-04-16
parameters: {{ key: {{ type: string, hidden: true, default: changeme }} }}
resources:
  page: {{ type: Anneal::File, properties: {{ path: {:?}, content: {{ get_param: key }} }} }}
",
        project.path("page")
    );
    project.write("inner.yaml", inner);
    project.write("secrets.yaml", "parameter_defaults: { key: deployed }");
    project.run("up shop.yaml -e secrets.yaml", 0);
    project.write("export", project.run("stack export shop", 0).stdout);
    project.run("stack abandon shop --wait --yes", 0);

    let refusal = project.run("stack adopt shop -f export --wait", 1).stderr;
    assert_contains(&refusal, &["lacks the hidden parameter key"]);
    project.run("stack adopt shop -f export -e secrets.yaml --wait", 0);
    assert_eq!(project.read("page"), "deployed");
}

#[test]
fn generated_secret_is_neither_abandoned_nor_adopted_without_its_export() {
    let template = SHOP.replace("get_param: greeting", "get_attr: [key, value]");
    let project = Project::deployed(&(template + "  key: { type: OS::Heat::RandomString }\n"));
    let secret = project.read("page");
    project.write("partial", project.run("stack export shop", 0).stdout);
    let refusal = project.run("stack abandon shop --wait", 1).stderr;
    assert_contains(&refusal, &["generated secrets of key", "--show-secrets"]);

    let export = project.run("stack export shop --show-secrets", 0).stdout;
    project.write("complete", export);
    project.run("stack abandon shop --wait", 0);
    let refusal = project.run("stack adopt shop -f partial --wait", 1).stderr;
    assert_contains(&refusal, &["lacks the generated secrets of resource key"]);
    project.run("stack adopt shop -f complete --wait", 0);
    assert_eq!(project.read("page"), secret);
}
