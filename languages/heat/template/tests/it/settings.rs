//! Tests the resource keys `stateful`, `allow_destructive_repair` and `ignore_changes`.

use anneal_template::{Compiled, Meta};

use crate::authoring::{compile_ok, errors};

fn meta<'a>(compiled: &'a Compiled, name: &str) -> &'a Meta {
    let resource = compiled.resources.iter().find(|it| it.name == name);
    &resource.expect(name).definition.as_ref().expect(name).meta
}

fn ignored(meta: &Meta) -> Vec<&str> {
    meta.ignore_changes.iter().map(|it| &**it).collect()
}

fn server(settings: &str) -> String {
    format!("resources:\n  web: {{ type: Test::Server, properties: {{ image: a }}, {settings} }}")
}

fn group(settings: &str) -> String {
    format!(
        "resources:
  pool:
    type: OS::Heat::ResourceGroup
    {settings}
    properties:
      count: 1
      resource_def: {{ type: Test::Server, properties: {{ image: a }} }}"
    )
}

#[test]
fn settings_can_come_from_parameters() {
    let parameters = "parameters:
  flag: { type: boolean, default: false }
  paths: { type: comma_delimited_list, default: 'image,listeners[0].port' }
";
    let resources = server(
        "stateful: { get_param: flag }, allow_destructive_repair: true, \
         ignore_changes: { get_param: paths }",
    );
    let compiled = compile_ok(&format!("{parameters}{resources}"), &[]);
    let web = meta(&compiled, "web");
    assert_eq!(web.stateful, Some(false));
    assert_eq!(web.allow_destructive_repair, Some(true));
    assert_eq!(ignored(web), ["/image", "/listeners/0/port"]);
    let compiled = compile_ok(&server("ignore_changes: all"), &[]);
    assert_eq!(ignored(meta(&compiled, "web")), [""]);
}

#[test]
fn nested_resources_inherit_settings_that_they_do_not_set() {
    let compiled = compile_ok(
        "heat_template_version: 2021-04-16
resources:
  outer:
    type: OS::Heat::Stack
    stateful: true
    allow_destructive_repair: true
    ignore_changes: [image]
    properties:
      template: |
        heat_template_version: 2021-04-16
        resources:
          plain: { type: Test::File, properties: { path: a } }
          own:
            type: Test::Server
            stateful: false
            ignore_changes: [size]
            properties: { image: a }",
        &[],
    );
    let (plain, own) = (meta(&compiled, "outer/plain"), meta(&compiled, "outer/own"));
    assert_eq!((plain.stateful, own.stateful), (Some(true), Some(false)));
    assert_eq!(own.allow_destructive_repair, Some(true));
    assert_eq!(ignored(own), ["/image", "/size"]);
    let compiled = compile_ok(&group("ignore_changes: [image]"), &[]);
    assert_eq!(ignored(meta(&compiled, "pool/0")), ["/image"]);
}

#[test]
fn misspelled_key_in_ignored_path_is_a_warning() {
    let warnings = |path: &str| {
        let template = format!(
            "resources:
  web:
    type: Test::Server
    ignore_changes: ['{path}']
    properties: {{ image: a, listeners: [{{ port: 80 }}] }}"
        );
        let warnings = compile_ok(&template, &[]).warnings;
        warnings.iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    let expected = r#"listeners[0] has no key "pord"; did you mean "port"?"#;
    let found = warnings("listeners[0].pord");
    assert!(found.len() == 1 && found[0].contains(expected), "{found:?}");
    for path in [
        "listeners[0].port",
        "listeners[0].weight",
        "listeners[1].pord",
    ] {
        assert_eq!(warnings(path), [""; 0], "{path}");
    }
}

#[test]
fn invalid_settings_are_rejected_with_advice() {
    for (template, expected) in [
        (server("statefull: true"), "did you mean stateful?"),
        (server("ignore_change: []"), "did you mean ignore_changes?"),
        (server("lifecycle: {}"), "set `ignore_changes`, `protect`"),
        (server("stateful: maybe"), "must be true or false"),
        (server("ignore_changes: [imgae]"), "did you mean image?"),
        (
            server("ignore_changes: image"),
            "must be a list of property",
        ),
        (server("ignore_changes: [all]"), "`ignore_changes: all`"),
        (
            server("ignore_changes: [image..a]"),
            "is not a property path",
        ),
        (server("ignore_changes: [1]"), "must be a string"),
        (group("ignore_changes: [imgae]"), "did you mean image?"),
        (group("external_id: other"), "cannot reference an existing"),
    ] {
        let errors = errors(&template, &[]);
        assert!(
            errors.len() == 1 && errors[0].contains(expected),
            "{template}\n{errors:#?}"
        );
    }
}
