//! Lists the caller's variables and home files that a configuration uses.

use std::collections::BTreeSet;
use std::fs;

use anneal_proto::v1::{CallerInput, caller_input::Kind};
use anneal_tf_workdir::caller_inputs::add_named_files;

use crate::environment::{environment, invocation, prepare, value};

const FILES: [(&str, &str); 7] = [
    ("home/.aws/credentials", "[default]"),
    ("home/.kube/config", "kube"),
    ("home/.ssh/key", "key"),
    ("app/bin/deploy", "#!/bin/sh\necho $RELEASE"),
    ("app/query.py", "print(os.environ['RELEASE'])"),
    ("app/settings.yaml", "key: ~/.ssh/key"),
    ("app/.git/HEAD", ""),
];

/// Returns the inputs of `source` that a caller with `variables` and the [`FILES`] has.
fn inputs(source: &str, variables: &[(&str, &str)], is_upload: bool) -> String {
    let top = tempfile::tempdir().unwrap();
    for (name, text) in FILES.into_iter().chain([("app/main.tf", source)]) {
        let path = top.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let home = top.path().join("home").display().to_string();
    let variables = [variables, &[("HOME", &*home), ("RELEASE", "old")]].concat();
    let invocation = invocation(environment(top.path(), &variables), "app", &[]);
    let prepared = value(prepare(&invocation, is_upload));
    let inputs = prepared.configuration.caller_inputs.into_iter();
    let names = BTreeSet::from_iter(inputs.filter(|it| it.is_set).map(|it| it.name));
    Vec::from_iter(names).join(" ")
}

fn provisioner(arguments: &str) -> String {
    format!("resource \"a_b\" \"c\" {{\n provisioner \"local-exec\" {{\n {arguments}\n }}\n }}\n")
}

#[test]
fn home_paths_of_functions_and_arguments_are_listed() {
    for (source, expected) in [
        (r#"locals { a = file("~/.ssh/key") }"#, "~/.ssh/key"),
        (
            r#"locals { a = filemd5(yamldecode(file("settings.yaml")).key) }"#,
            "~/.ssh/key",
        ),
        (
            r#"locals { a = fileset(pathexpand("~/.ssh"), "*") }"#,
            "~/.ssh ~/.ssh/key",
        ),
        (
            r#"locals { a = "${a_b.c.id}${file("~/.ssh/key")}" }"#,
            "~/.ssh/key",
        ),
        (
            r#"resource "a_b" "c" { key = "${pathexpand("~")}/.ssh/key" }"#,
            "~/.ssh/key",
        ),
        (
            r#"resource "a_b" "c" { key_file = "~/.ssh/key" }"#,
            "~/.ssh/key",
        ),
        (
            r#"provider "a" { configs = ["~/.kube/config"] }"#,
            "~/.kube/config",
        ),
        (r#"locals { a = file("~/absent") }"#, ""),
        (r#"locals { a = true ? "" : file("~/.ssh/key") }"#, ""),
        (r#"resource "a_b" "c" { text = "~/.ssh/key" }"#, ""),
        (r#"resource "a_b" "c" { dir = pathexpand("~") }"#, ""),
    ] {
        assert_eq!(inputs(source, &[], true), expected, "{source}");
    }
}

#[test]
fn home_path_with_an_attribute_lists_the_files_that_it_may_name() {
    let stored = "resource \"a_b\" \"c\" { input = \"~/.ssh/key\" }\n";
    let from_attribute = format!("{stored}locals {{ a = file(a_b.c.output) }}");
    let from_module = format!("{stored}locals {{ a = file(\"keys/${{a_b.c.id}}\") }}");
    for (source, expected) in [
        (r#"locals { a = file("~/.ssh/${a_b.c.id}") }"#, "~/.ssh/key"),
        (
            r#"locals { a = file(pathexpand("~/.${a_b.c.id}/config")) }"#,
            "~/.kube/config",
        ),
        (
            r#"provider "a" { config = "~/.kube/${a_b.c.id}" }"#,
            "~/.kube/config",
        ),
        (&*from_attribute, "~/.ssh/key"),
        (r#"locals { a = file("~/.ssh/${a_b.c.id}.pub") }"#, ""),
        (
            r#"locals { a = true ? "" : file("~/.ssh/${a_b.c.id}") }"#,
            "",
        ),
        (r#"resource "a_b" "c" { text = "~/.ssh/${a_b.d.id}" }"#, ""),
        (&*from_module, ""),
    ] {
        assert_eq!(inputs(source, &[], true), expected, "{source}");
    }
}

#[test]
fn variables_and_home_files_of_programs_are_listed() {
    let in_local = provisioner("command = local.a") + r#"locals { a = "${a_b.d.id} $RELEASE" }"#;
    let unused = provisioner(r#"command = "$RELEASE""#).replacen('{', "{\n count = 0", 1);
    let external = r#"data "external" "a" { program = ["python3", "${path.module}/query.py"] }"#;
    let given = "command = \"$RELEASE\"\n environment = { RELEASE = self.id }";
    let script = "command = \"./deploy ${self.id}\"\n working_dir = \"bin\"";
    for (source, expected) in [
        (provisioner(r#"command = "rm -r $${RELEASE}""#), "RELEASE"),
        (
            provisioner(r#"command = "cat $HOME/.ssh/key""#),
            "~/.ssh/key",
        ),
        (provisioner(script), "RELEASE"),
        (
            provisioner(r#"command = "kubectl get pods""#),
            "~/.kube/config",
        ),
        (
            provisioner(r#"command = "kubectl --kubeconfig=a get pods""#),
            "",
        ),
        (
            provisioner(r#"command = "KUBECONFIG=a helm list; echo aws""#),
            "",
        ),
        (in_local, "RELEASE"),
        (external.to_owned(), "RELEASE"),
        (provisioner(r#"command = "ls $HOME/.ssh $PATH $UNSET""#), ""),
        (provisioner(given), ""),
        (unused, ""),
    ] {
        assert_eq!(inputs(&source, &[], true), expected, "{source}");
    }
}

#[test]
fn settings_of_a_provider_are_listed_unless_its_block_replaces_them() {
    let profile = [
        ("AWS_PROFILE", "a"),
        ("AWS_REGION", "b"),
        ("KUBECONFIG", "c"),
    ];
    let implicit = r#"resource "aws_vpc" "a" {}"#;
    for (source, expected) in [
        (implicit, "AWS_PROFILE AWS_REGION ~/.aws/credentials"),
        (
            r#"provider "aws" { region = "a" }"#,
            "AWS_PROFILE ~/.aws/credentials",
        ),
        (r#"provider "aws" { access_key = "a" }"#, "AWS_REGION"),
        (r#"resource "kubernetes_secret" "a" {}"#, ""),
    ] {
        assert_eq!(inputs(source, &profile, true), expected, "{source}");
    }
    let key = [("AWS_ACCESS_KEY_ID", "a")];
    assert_eq!(inputs(implicit, &key, true), "AWS_ACCESS_KEY_ID");
    assert_eq!(inputs(implicit, &key, false), "");
}

#[test]
fn file_of_a_passed_variable_is_listed_only_if_the_variable_is_used() {
    let top = tempfile::tempdir().unwrap();
    let [used, unused] = ["used", "unused"].map(|name| {
        let path = top.path().join(name);
        fs::write(&path, name).unwrap();
        path.display().to_string()
    });
    let environment = environment(top.path(), &[("USED", &*used), ("UNUSED", &*unused)]);
    let mut inputs = vec![CallerInput {
        name: "USED".to_owned(),
        kind: Kind::Variable.into(),
        ..CallerInput::default()
    }];
    let passed = ["USED", "UNUSED"].map(str::to_owned);
    add_named_files(&environment, &passed, &mut inputs);
    let [_, file] = &inputs[..] else {
        panic!("{inputs:?}");
    };
    assert_eq!(file.name, used);
    assert!(file.is_set && !file.digest.is_empty());
}
