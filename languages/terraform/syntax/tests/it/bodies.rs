//! Tests that `Body` decodes native HCL syntax and JSON syntax in the same way.

use anneal_tf_syntax::{Body, Diagnostics};

use crate::body;

const BLOCKS: [(&str, usize); 3] = [("resource", 2), ("dynamic", 1), ("disk", 0)];

fn outline(body: &Body, errors: &mut Diagnostics) -> String {
    let content = body.decode(&["size", "name"], &BLOCKS, errors);
    let attributes = content.attributes.iter();
    let attributes = attributes.map(|item| format!("{}={}", item.name, item.expr.span().text()));
    let blocks = content.blocks.iter().map(|block| {
        let labels: String = block
            .labels
            .iter()
            .map(|label| format!(".{label}"))
            .collect();
        format!("{}{labels}{{{}}}", block.kind, outline(&block.body, errors))
    });
    attributes.chain(blocks).collect::<Vec<_>>().join(" ")
}

fn valid_outline(body: &Body) -> String {
    let mut errors = Vec::new();
    let outline = outline(body, &mut errors);
    assert_eq!(errors, []);
    outline
}

#[test]
fn both_syntaxes_yield_the_same_blocks() {
    let native = "resource a \"b\" {\n size = 1\n disk {}\n disk { size = 2 }\n}\nresource a c {}";
    let json = r#"{"//": "note", "resource": {"a": {"b": {"size": 1, "disk": [{}, {"size": 2}]}}},
                   "resource": [{"a": [{"c": {"disk": null}}]}]}"#;
    for body in [body("a.tf", native), body("a.tf.json", json)] {
        assert_eq!(
            valid_outline(&body),
            "resource.a.b{size=1 disk{} disk{size=2}} resource.a.c{}"
        );
    }
}

#[test]
fn override_replaces_items_by_name_across_syntaxes() {
    let base = body("a.tf", "size = 1\nname = 2\ndisk {}\ndisk {}");
    let json = body("b.tf.json", r#"{"size": 3, "dynamic": {"disk": {}}}"#);
    let merged = base.overridden_by(&json);
    assert_eq!(valid_outline(&merged), "name=2 size=3 dynamic.disk{}");
    let restored = merged.overridden_by(&base);
    assert_eq!(valid_outline(&restored), "size=1 name=2 disk{} disk{}");
}

#[test]
fn items_that_do_not_fit_the_schema_are_reported() {
    for (name, text, expected) in [
        ("a.tf", "siez = 1", "Did you mean `size`?"),
        ("a.tf", "size {}", "`size` is an argument"),
        ("a.tf", "disk = 1", "`disk` is a block"),
        ("a.tf", "resource a {}", "takes 2 labels, but has 1"),
        ("a.json", r#"{"other": 1}"#, "unsupported argument `other`"),
        ("a.json", r#"{"size": 1, "size": 2}"#, "set at a.json:1:2"),
        ("a.json", r#"{"disk": 1}"#, "expected a JSON object"),
        ("a.json", r#"{"resource": {"a": {}}}"#, "missing label"),
    ] {
        let mut errors = Vec::new();
        outline(&body(name, text), &mut errors);
        assert_eq!(errors.len(), 1, "{text}");
        assert!(errors[0].to_string().contains(expected), "{}", errors[0]);
    }
}
