//! The location and wording of errors, and the masking of sensitive values in them.

use crate::console;

#[test]
fn error_points_at_the_failing_part() {
    let cases = [
        ("[1, {a = 1}.b]", ".b", "no attribute"),
        ("substr(\"a\", [], 1)", "[]", "`substr`"),
        ("uper(\"a\")", "uper", "Did you mean `upper`?"),
        ("\"a${[]}\"", "[]", "an interpolated value"),
        ("null ? 1 : 2", "null", "the condition must not be null"),
        ("[for x in 5 : x]", "5", "cannot iterate over a number"),
        ("{for x in [1, 1] : x => 0}", "x", "the key \"1\" twice"),
        ("[type(1)]", "type", "only in the console"),
        ("max(1 ...)", "1", "must be a list, set or tuple"),
        ("try([][0], {}.a)", "try([][0], {}.a)", "Argument 2: "),
        (
            "true ? {a = [1]} : {a = 1}",
            "true ? {a = [1]} : {a = 1}",
            "false branch contains a value of type number",
        ),
    ];
    for (input, part, message) in cases {
        let error = console(input).unwrap_err();
        assert_eq!(error.span.as_ref().unwrap().text(), part, "{input}");
        assert!(error.to_string().contains(message), "{error}");
    }
}

#[test]
fn errors_do_not_reveal_sensitive_values() {
    let inputs = [
        "{for x in [1, 2] : var.secret => x}",
        "{for x in sensitive([var.secret, \"s${3}\"]) : x => 1}",
        "[for x in sensitive([nonsensitive(var.secret)]) : cidrhost(x, 1)]",
        "[for t in sensitive([\"s${3} $${\"]) : templatestring(t, {})]",
        "templatestring(\"$${templatestring(t, {})}\", sensitive({t = \"$${s${3}}\"}))",
        "{}[var.secret]",
        "var.secret + 1",
        "var.secret ? 1 : 2",
        "try(tonumber(var.secret))",
        "templatestring(\"${var.secret} $${\", {})",
        "templatestring(\"$${${var.secret}}\", {})",
        "templatestring(\"$${cidrhost(a, 1)}\", sensitive({a = \"s${3}\"}))",
    ];
    for input in inputs {
        let error = console(input).unwrap_err().to_string();
        assert!(!error.contains("s3"), "{error}");
    }
}

#[test]
fn undeclared_names_are_never_hidden() {
    let scope = crate::cases::Operands::load();
    for input in [
        "try(var.x, 1)",
        "can(var.x)",
        "true ? 1 : var.x",
        "false && var.x",
    ] {
        let error = anneal_tf_eval::evaluate(&crate::parse(input), &scope).unwrap_err();
        assert_eq!(error.summary, "undeclared: var.x", "{input}");
    }
    for unreached in ["try(1, var.x)", "[for x in [] : var.x]"] {
        assert_eq!(console(unreached).unwrap_err().summary, "undeclared: var.x");
    }
}

#[test]
fn control_characters_are_escaped_in_multi_line_strings() {
    assert_eq!(console(r#""a\n\u001b[2J""#).unwrap(), r#""a\n\x1b[2J""#);
}
