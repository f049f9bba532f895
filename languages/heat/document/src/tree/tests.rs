//! Tests for parsing valid, malformed and malicious documents.

use anneal_definition::Limits;

use super::{NodeKind, NodeRef, Tree};

fn read(text: &str) -> Result<Tree, String> {
    let tree = Tree::read(text, &Limits::default());
    let fail_on_error = |tree: Tree| tree.errors().first().cloned().map_or(Ok(tree), Err);
    tree.and_then(fail_on_error)
        .map_err(|e| format!("{}:{}: {}", e.position.line, e.position.column, e.message))
}

/// Renders a tree on a single line.
fn render(node: NodeRef<'_>) -> String {
    match node.kind() {
        NodeKind::Null => "null".to_owned(),
        NodeKind::Bool(flag) => flag.to_string(),
        NodeKind::Int | NodeKind::Float => node
            .number()
            .map_or_else(|| "?".to_owned(), |n| n.to_string()),
        NodeKind::Text => format!("{:?}", node.raw_text()),
        NodeKind::List => format!(
            "[{}]",
            node.items()
                .unwrap()
                .map(render)
                .collect::<Vec<_>>()
                .join(",")
        ),
        NodeKind::Map => {
            let entries = node
                .entries()
                .unwrap()
                .map(|e| format!("{}:{}", e.name(), render(e.value)));
            format!("{{{}}}", entries.collect::<Vec<_>>().join(","))
        }
    }
}

fn parse_and_render(text: &str) -> Result<String, String> {
    read(text).map(|tree| render(tree.root()))
}

#[test]
fn yaml_and_json_produce_the_same_tree() {
    let yaml = "a: 1\nb: [x, 'yes', yes, ~]\nc: {d: 0644, 80: 1.5}\n";
    let json = r#"{"a":1,"b":["x","yes",true,null],"c":{"d":420,"80":1.5}}"#;
    assert_eq!(parse_and_render(yaml), parse_and_render(json));
    assert_eq!(
        parse_and_render(json).unwrap(),
        r#"{a:1,b:["x","yes",true,null],c:{d:420,80:1.5}}"#
    );
}

#[test]
fn nodes_have_source_positions() {
    let tree = read("a:\n  b: xyz\n").unwrap();
    let b = tree.root().get("a").unwrap().get("b").unwrap();
    assert_eq!((b.position().line, b.position().column), (2, 6));
    let tree = read("{\"é\": 1,\n \"a\": [true]}").unwrap();
    let item = tree
        .root()
        .get("a")
        .unwrap()
        .items()
        .unwrap()
        .next()
        .unwrap();
    assert_eq!((item.position().line, item.position().column), (2, 8));
    let tree = read("{\"é\": [], \"a\": 1}").unwrap();
    assert_eq!(tree.root().get("a").unwrap().position().column, 16);
}

#[test]
fn json_escapes_and_exponents_follow_json_rules() {
    assert_eq!(
        parse_and_render(r#"{"a": "\ud83d\ude00\/", "b": 1e3, "c": -0.5}"#).unwrap(),
        r#"{a:"😀/",b:1000.0,c:-0.5}"#
    );
    assert_eq!(
        parse_and_render(r#"{"a": "\x"}"#).unwrap_err(),
        "1:7: invalid JSON: invalid escape sequence"
    );
}

#[test]
fn small_flow_style_document_is_parsed_as_yaml() {
    assert_eq!(
        parse_and_render("{a: b, c: [d]}").unwrap(),
        r#"{a:"b",c:["d"]}"#
    );
    assert_eq!(parse_and_render(r#"{"a": }"#).unwrap(), "{a:null}");
}

#[test]
fn aliases_expand_and_explicit_keys_override_merged_keys() {
    let text = "x: &x {a: 1, b: 2}\ny: *x\nz:\n  <<: *x\n  b: 3\nw:\n  <<: [{a: 9}, *x]\n";
    assert_eq!(
        parse_and_render(text).unwrap(),
        "{x:{a:1,b:2},y:{a:1,b:2},z:{b:3,a:1},w:{a:9,b:2}}"
    );
    assert!(
        parse_and_render("x:\n  <<: 1\n")
            .unwrap_err()
            .contains("<< requires a map")
    );
}

#[test]
fn anchor_stays_valid_after_enclosing_map_is_merged() {
    let cases = [
        // Expanding `<<` moves the map's entries, and anchors must follow them. The first three
        // cases use an anchor on a moved value, anchors in a nested merge, and an alias as a key.
        (
            "a:\n  <<: *x\n  k: &y {r: 3}\nb: *y\n",
            "a:{k:{r:3},p:1,q:2},b:{r:3}",
        ),
        (
            "a:\n  <<: *x\n  k:\n    <<: *x\n    l: &y [2, &z {m: 3}]\nb: *y\nc: *z\n",
            "a:{k:{l:[2,{m:3}],p:1,q:2},p:1,q:2},b:[2,{m:3}],c:{m:3}",
        ),
        (
            "a:\n  <<: *x\n  k: &y name\n*y : 4\n",
            "a:{k:\"name\",p:1,q:2},name:4",
        ),
        // The anchors are defined inside the value of `<<`. `*z` must still resolve to `[3]`, even
        // though the merge discards that value in favor of `r: 4`.
        (
            "a:\n  <<: &y {r: &z [3]}\n  r: 4\nb: *y\nc: *z\n",
            "a:{r:4},b:{r:[3]},c:[3]",
        ),
        // The anchors are defined outside the merged map `l`. `&y` is on the parent of `l`, and
        // `&z` is on an earlier sibling.
        (
            "a: &y\n  k: &z 5\n  l:\n    <<: *x\nb: *y\nc: *z\n",
            "a:{k:5,l:{p:1,q:2}},b:{k:5,l:{p:1,q:2}},c:5",
        ),
    ];
    for (text, expected) in cases {
        let rendered = parse_and_render(&format!("x: &x {{p: 1, q: 2}}\n{text}")).unwrap();
        assert_eq!(rendered, format!("{{x:{{p:1,q:2}},{expected}}}"), "{text}");
    }
}

#[test]
fn last_duplicate_key_wins_with_a_warning() {
    let many: String = (0..10).map(|n| format!("k{}: {n}\n", n % 9)).collect();
    for (text, expected, line) in [
        (
            "a: &x [1]\nb: 2\na: {c: 3}\nd: *x\n",
            "{a:{c:3},b:2,d:[1]}",
            3,
        ),
        ("{\"a\": 1, \"a\": 2, \"a\": 3}", "{a:3}", 1),
        ("<<: {a: 1, b: 1}\n<<: {a: 2}\n", "{a:2,b:1}", 2),
        (&many, "{k0:9,k1:1,k2:2,k3:3,k4:4,k5:5,k6:6,k7:7,k8:8}", 10),
    ] {
        let tree = read(text).unwrap();
        assert_eq!(render(tree.root()), expected);
        assert_eq!(tree.warnings()[0].position.line, line, "{text}");
    }
}

#[test]
fn duplicate_key_with_same_value_is_removed_with_warning() {
    let cases = [
        (
            "a: {k: [1, {b: 2}], c: 3, k: &y [1, {b: 2}], d: &z 4, k: [1, {b: 2}]}\ne: *y\nf: *z\n",
            "{a:{k:[1,{b:2}],c:3,d:4},e:[1,{b:2}],f:4}",
            2,
        ),
        (
            r#"{"a": {"b": "x", "b": "x"}, "c": []}"#,
            r#"{a:{b:"x"},c:[]}"#,
            1,
        ),
    ];
    for (text, expected, warnings) in cases {
        let tree = read(text).unwrap();
        assert_eq!(render(tree.root()), expected);
        assert_eq!(tree.warnings().len(), warnings, "{:?}", tree.warnings());
        assert!(
            tree.warnings()[0]
                .message
                .ends_with("with the same value; remove one of the entries")
        );
    }
    let many: String = (0..20).map(|n| format!("k{}: 1\n", n % 10)).collect();
    assert_eq!(read(&many).unwrap().root().len(), 10);
    for other in [
        "{a: 5, a: '5'}",
        "{a: [1, 2], a: [1]}",
        "{a: [[1], 2], a: [[1, 2]]}",
        "{a: {b: 1}, a: {c: 1}}",
    ] {
        let tree = read(other).unwrap();
        assert!(
            tree.warnings()[0].message.ends_with("is ignored"),
            "{other}"
        );
    }
}

#[test]
fn unsupported_documents_are_rejected() {
    assert_eq!(
        parse_and_render("").unwrap_err(),
        "0:0: the document is empty"
    );
    assert!(
        parse_and_render("a: 1\n---\nb: 2\n")
            .unwrap_err()
            .contains("more than one document")
    );
    assert!(
        parse_and_render("a: !Ref b\n")
            .unwrap_err()
            .contains("unsupported YAML tag !Ref")
    );
    assert!(
        parse_and_render("? [a]\n: b\n")
            .unwrap_err()
            .contains("cannot be a key")
    );
    assert!(parse_and_render("a: [1\n").is_err());
    assert!(
        parse_and_render("a: &x [*x]\n")
            .unwrap_err()
            .contains("inside the value that it refers to")
    );
    assert_eq!(parse_and_render("a: !!str 12\n").unwrap(), r#"{a:"12"}"#);
}

#[test]
fn alias_bomb_hits_expansion_limit() {
    let mut text = String::from("a0: &a0 [x,x,x,x,x,x,x,x,x,x]\n");
    for level in 1..12 {
        let names = vec![format!("*a{}", level - 1); 10].join(",");
        text.push_str(&format!("a{level}: &a{level} [{names}]\n"));
    }
    assert!(
        parse_and_render(&text)
            .unwrap_err()
            .contains("aliases expand to more than")
    );
}

#[test]
fn nesting_is_limited_in_every_style() {
    let depth = 100_000;
    for text in [
        "[".repeat(depth),
        format!("{{\"a\": {}", "[".repeat(depth)),
        "{\"a\":".repeat(depth),
        "- ".repeat(depth),
        (0..2000)
            .map(|n| format!("{}a:\n", " ".repeat(n)))
            .collect(),
    ] {
        let error = read(&text).unwrap_err();
        assert!(error.contains("nested"), "{error}");
    }
}

#[test]
fn oversized_scalar_error_includes_size() {
    let big = "x".repeat(17 << 20);
    for text in [format!("a: {big}\n"), format!("{{\"a\": \"{big}\"}}")] {
        assert!(
            read(&text)
                .unwrap_err()
                .contains("the value is 17825792 bytes long, which exceeds the limit of 16777216")
        );
    }
}

#[test]
fn floats_round_trip_exactly() {
    for text in ["6.045519853337572e+134", "-4.0072008468417823e-296", "0.1"] {
        let number = read(&format!("{{\"a\": {text}}}"))
            .unwrap()
            .root()
            .get("a")
            .unwrap()
            .number();
        assert_eq!(number.unwrap().as_f64(), Some(text.parse().unwrap()));
    }
}
