//! The shape of expression trees, and static analysis.

use anneal_tf_syntax::{
    Accessor, AccessorKind, Expr, ExprKind, Source, parse_template, parse_traversal, quote,
};

use crate::{body, expression};

fn list(exprs: &[Expr]) -> String {
    exprs.iter().map(shape).collect::<Vec<_>>().join(" ")
}

fn accessors(all: &[Accessor]) -> String {
    let shown = all.iter().map(|accessor| match &accessor.kind {
        AccessorKind::Attr(name) => format!(" .{name}"),
        AccessorKind::Index(key) => format!(" [{}]", shape(key)),
        AccessorKind::Splat(each) => format!(" (*{})", accessors(each)),
    });
    shown.collect()
}

/// Prints a tree in prefix notation.
fn shape(expr: &Expr) -> String {
    let mut children = Vec::new();
    (expr.kind()).for_each_child(&mut |child| children.push(child.clone()));
    let head = match expr.kind() {
        ExprKind::Null | ExprKind::Bool(_) | ExprKind::Number(_) => {
            return expr.span().text().to_owned();
        }
        ExprKind::String(text) => return quote(text),
        ExprKind::Traversal(traversal) => return traversal.to_string(),
        ExprKind::Invalid(error) => return format!("<{}>", error.summary),
        ExprKind::Access {
            base,
            accessors: all,
        } => return format!("({}{})", shape(base), accessors(all)),
        ExprKind::Call(call) if call.expand_last => &format!("{}...", call.name),
        ExprKind::Call(call) => call.name.as_str(),
        ExprKind::Unary(operator, _) => operator.symbol(),
        ExprKind::Binary(operator, ..) => operator.symbol(),
        ExprKind::Conditional { .. } => "?",
        ExprKind::For(each) if each.group => "group",
        ExprKind::For(_) => "for",
        ExprKind::Template(_) => "template",
        ExprKind::TemplateWrap(_) => "wrap",
        ExprKind::TemplateJoin(_) => "join",
        ExprKind::Tuple(_) => "tuple",
        ExprKind::Object(_) => "object",
        ExprKind::Parens(_) => "parens",
    };
    format!("({head} {})", list(&children))
}

#[test]
fn expressions_have_the_expected_shape() {
    for (text, expected) in [
        ("1 - 2 - 3 * 4 % 5", "(- (- 1 2) (% (* 3 4) 5))"),
        (
            "a || b && c == d < e + 1",
            "(|| a (&& b (== c (< d (+ e 1)))))",
        ),
        ("-a.b[0] * !!c", "(* (- a.b[0]) (! (! c)))"),
        ("a-b - c", "(- a-b c)"),
        ("a ? b ? 1 : 2 : c ? 3 : 4", "(? a (? b 1 2) (? c 3 4))"),
        ("a.0.b[\"c\"][i].d[1]", "(a[0].b[\"c\"] [i] .d [1])"),
        ("x[*].a[0][*].b", "(x (* .a [0] (* .b)))"),
        ("x.*.a.0[1].b", "(x (* .a [0]) [1] .b)"),
        ("provider::a::b(1, c...)", "(provider::a::b... 1 c)"),
        ("f(1...)", "(f... 1)"),
        (
            "{a = 1, (b) = 2\nnull: 3}",
            r#"(object "a" 1 (parens b) 2 "null" 3)"#,
        ),
        ("{a.b = 1}", "(object <ambiguous object key> 1)"),
        ("{for k, v in m : v => k... if c}", "(group m v k c)"),
        (r#""${a}""#, "(wrap a)"),
        (r#"" ${~ a}""#, r#"(template "" a)"#),
        (
            r#""%{if a}${b}%{endif}""#,
            r#"(template (? a (template b) ""))"#,
        ),
        (
            r#""%{for a in b}c%{endfor}""#,
            r#"(template (join (for b "c")))"#,
        ),
    ] {
        assert_eq!(shape(&expression(text)), expected, "{text}");
    }
}

#[test]
fn code_that_hcl_edit_rejects_is_valid() {
    let text = "twice = { a = 1, a = 2 }\ndoc = <<END\nEND is a word\nEND\n\
                wrapped = { for k in l : k => k\n ? 1\n : 2\n}\nnegated = (!\n true)\n";
    assert_eq!(
        list(&body("a.tf", text).expressions()),
        r#"(object "a" 1 "a" 2) "END is a word\n" (for l k (? k 1 2)) (parens (! true))"#
    );
}

#[test]
fn numbers_keep_their_text() {
    let text = "18446744073709551617.10e-2";
    assert!(matches!(expression(text).kind(), ExprKind::Number(number) if **number == *text));
}

#[test]
fn template_files_have_no_backslash_escapes() {
    let template = parse_template(&Source::new("t", "\"a\\n\n${b}$${c}")).unwrap();
    assert_eq!(shape(&template), r#"(template "\"a\\n\n" b "$${c}")"#);
}

#[test]
fn references_exclude_iteration_variables() {
    let text =
        r#"[[for k, v in v.all : "${k}%{for w in w}${w}${v}${x}%{endfor}"], k, {a = b.c[i].d}]"#;
    let expr = expression(text);
    let references = expr.references();
    let shown = references
        .iter()
        .map(|reference| format!("{}{}", reference.traversal, accessors(reference.accessors)));
    assert_eq!(
        shown.collect::<Vec<_>>(),
        ["v.all", "w", "x", "k", "b.c [i] .d", "i"]
    );
}

#[test]
fn object_keys_can_be_read_as_traversals() {
    let expr = expression("{ aws.west = 1, aws = 2, \"aws\" = 3 }");
    let keys = expr.as_map().unwrap().iter();
    let keys: Vec<_> = keys
        .map(|item| Some(item.key.as_traversal()?.to_string()))
        .collect();
    assert_eq!(keys, [Some("aws.west".into()), Some("aws".into()), None]);
}

#[test]
fn json_strings_are_templates_syntax_or_text_on_request() {
    let text = r#"{"a": "${b[\"c\"]}", "type": "list(string)", "d": [{"${": "${"}]}"#;
    let [template, kind, nested] = &body("a.tf.json", text).expressions()[..] else {
        panic!("expected three attributes");
    };
    assert_eq!(shape(template), r#"(wrap b["c"])"#);
    assert_eq!(shape(&kind.to_static().unwrap()), "(list string)");
    assert!(shape(nested).contains("<expected an expression"));
    assert_eq!(
        shape(&nested.to_literal()),
        r#"(tuple (object "$${" "$${"))"#
    );
}

#[test]
fn addresses_must_be_static() {
    let parse = |text: &str| parse_traversal(&Source::new("-target", text));
    let address = r#"module.a["x/y"].b.c[0]"#;
    assert_eq!(parse(address).unwrap().to_string(), address);
    for text in ["a[b]", "a[*]", "a b", "", "f()"] {
        parse(text).unwrap_err();
    }
}
