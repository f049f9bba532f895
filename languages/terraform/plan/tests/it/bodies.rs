//! Decoding of resource bodies according to the schema.

use anneal_tf_plan::State;

use crate::harness::{Setup, assert_contains, render};

fn server(body: &str) -> Setup {
    Setup::new(&format!(
        "resource \"fake_server\" \"a\" {{\n{body}\n}}\nresource \"terraform_data\" \"u\" {{}}"
    ))
}

#[track_caller]
fn assert_planned(body: &str, attribute: &str, expected: &str) {
    let plan = server(body).plan(&State::default());
    assert_eq!(
        render(plan.resources[0].after.get(attribute).unwrap()),
        expected
    );
}

fn dynamic(name: &str, for_each: &str, content: &str) -> String {
    format!("dynamic \"{name}\" {{\nfor_each = {for_each}\ncontent {{\n{content}\n}}\n}}\n")
}

#[test]
fn static_and_dynamic_blocks_keep_their_order() {
    let generated = dynamic(
        "disk",
        "{ b = 2, a = 1 }",
        "size = \"${disk.key}${disk.value}\"",
    );
    assert_planned(
        &format!("{generated}disk {{ size = 3 }}"),
        "disk",
        r#"[{size="a1",tag={}},{size="b2",tag={}},{size="3",tag={}}]"#,
    );
}

#[test]
fn nested_dynamic_blocks_see_outer_iterators() {
    let inner = "dynamic \"tag\" {\nfor_each = disk.value\niterator = it\nlabels = [it.value]\n\
                 content { value = disk.key }\n}";
    let body = dynamic("disk", r#"[["x"]]"#, inner);
    assert_planned(&body, "disk", r#"[{size=null,tag={x={value="0"}}}]"#);
}

#[test]
fn unknown_for_each_makes_the_blocks_unknown() {
    let body = dynamic("disk", "split(\",\", terraform_data.u.id)", "size = 1");
    assert_planned(&body, "disk", "?");
    let body = dynamic("disk", "sensitive(split(\",\", terraform_data.u.id))", "");
    assert_planned(&body, "disk", "?");
    let body = dynamic("login", "split(\",\", terraform_data.u.id)", "key = 1");
    assert_planned(&body, "login", "{key=?,secret=!null}");
}

#[test]
fn sensitive_for_each_marks_the_generated_arguments() {
    let body = dynamic("disk", "sensitive([1])", "size = 1");
    assert_planned(&body, "disk", r#"[{size=!"1",tag={}}]"#);
}

#[test]
fn a_list_of_objects_may_be_written_as_blocks() {
    assert_planned("route { to = 1 }", "route", r#"[{to="1",via=null}]"#);
    assert_planned("route = []", "route", "[]");
    assert_planned(&dynamic("route", "[]", "to = 1"), "route", "null");
    let unknown = dynamic("route", "split(\",\", terraform_data.u.id)", "to = 1");
    assert_planned(&unknown, "route", "[{to=?,via=null}]");
}

#[test]
fn optional_nested_attributes_may_be_omitted() {
    assert_planned(
        "network = { cidr = 1 }",
        "network",
        r#"{cidr="1",name=null}"#,
    );
    assert_contains(&server("network = {}").errors(), &["`network`", "cidr"]);
}

#[test]
fn the_schema_marks_sensitive_attributes() {
    assert_planned("", "password", "!null");
    assert_planned("login { secret = 1 }", "login", r#"{key=null,secret=!"1"}"#);
    assert_planned("user { secret = 1 }", "user", r#"![{key=null,secret="1"}]"#);
    assert_planned("", "user", "[]");
}

#[test]
fn json_bodies_are_decoded_with_the_schema() {
    let json = r#"{"resource": {"fake_server": {"a": {
        "disk": [{"size": 1}],
        "dynamic": {"disk": {"for_each": [2], "content": {"size": "${disk.value}"}}}
    }}}}"#;
    let plan = Setup::load(&[("main.tf.json", json)], &[]).plan(&State::default());
    let disks = render(plan.resources[0].after.get("disk").unwrap());
    assert_eq!(disks, r#"[{size="1",tag={}},{size="2",tag={}}]"#);
}

#[test]
fn invalid_blocks_are_reported() {
    for (body, expected) in [
        ("disks {}".to_owned(), "Did you mean `disk`?"),
        ("disk = []".to_owned(), "`disk` is a block"),
        ("name {}".to_owned(), "`name` is an argument"),
        ("login {}\nlogin {}".to_owned(), "too many `login` blocks"),
        (
            "route = []\nroute {}".to_owned(),
            "both as an argument and as a block",
        ),
        (
            "dynamic \"disk\" { for_each = [] }".to_owned(),
            "`content` block",
        ),
        (dynamic("disk", "range(4)", ""), "too many `disk` blocks"),
        (
            dynamic("disk", "null", ""),
            "must be a collection, not null",
        ),
        (
            dynamic("disk", "disk.value", ""),
            "undeclared resource `disk.value`",
        ),
    ] {
        assert_contains(&server(&body).errors(), &[expected]);
    }
}

#[test]
fn reference_to_a_deprecated_attribute_warns() {
    let setup = Setup::new(
        r#"resource "fake_server" "a" {
          count = 1
          disk { size = "1" }
        }
        output "old" { value = fake_server.a[0].disk[0].size }
        output "current" { value = fake_server.a[0].name }"#,
    );
    let state = anneal_tf_plan::State::default();
    let (plan, warnings) = anneal_tf_plan::plan(setup.context(), &setup.options, &state);
    assert!(plan.is_some());
    let summaries = Vec::from_iter(warnings.iter().map(|warning| &*warning.summary));
    assert_eq!(
        summaries,
        ["attribute `size` of `fake_server.a` is deprecated"]
    );
}
