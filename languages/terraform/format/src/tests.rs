use anneal_tf_syntax::Source;

fn format(text: &str) -> String {
    crate::format(&Source::new("main.tf", text)).unwrap()
}

/// Each expected text is the output of `tofu fmt`.
#[track_caller]
fn assert_formats(cases: &[(&str, &str)]) {
    for (input, expected) in cases {
        assert_eq!(format(input), *expected, "input: {input:?}");
        assert_eq!(format(expected), *expected, "not stable");
    }
}

#[test]
fn spaces_depend_on_neighbouring_tokens() {
    assert_formats(&[
        ("a=f (1,- 2 ,! b,c ...)", "a = f(1, -2, !b, c...)"),
        ("a=b [0] . c [*] .d-1 -1e-3", "a = b[0].c[*].d-1 - 1e-3"),
        ("a=[for x in[1,]:x]", "a = [for x in [1, ] : x]"),
        ("a={for k in (m):k=>-v}", "a = { for k in(m) : k => - v }"),
        ("a=provider :: b :: c({ })", "a = provider::b::c({})"),
        (
            r#"a="\" $${ x } ${ {b=1} }%{ if c ~} %{endif}""#,
            r#"a = "\" $${ x } ${ { b = 1 } }%{if c~} %{endif}""#,
        ),
    ]);
}

#[test]
fn brackets_opened_on_one_line_indent_once() {
    assert_formats(&[(
        "b {\n\ta = f([{\nx = 1\n  \n}, {\n# c\n}\n])\n    }\n",
        "b {\n  a = f([{\n    x = 1\n\n    }, {\n    # c\n    }\n  ])\n}\n",
    )]);
}

#[test]
fn consecutive_lines_align_their_values_and_comments() {
    assert_formats(&[
        (
            "a=1 # x\nbbb=22 // y\ncccc=[\n]\nd=1\n",
            "a   = 1  # x\nbbb = 22 // y\ncccc = [\n]\nd = 1\n",
        ),
        (
            "a=\"e\u{301}\" # x\n名前=\"ab\" # y\n",
            "a  = \"e\u{301}\"  # x\n名前 = \"ab\" # y\n",
        ),
    ]);
}

#[test]
fn heredocs_keep_their_text_and_do_not_end_an_alignment() {
    assert_formats(&[(
        "a=<<-E\n\t x=\"{ ${ y }E\n  E\nbb=1\n",
        "a  = <<-E\n\t x=\"{ ${y}E\n  E\nbb = 1\n",
    )]);
}

#[test]
fn line_endings_are_kept_and_a_byte_order_mark_is_dropped() {
    assert_formats(&[
        (
            "\u{feff}a=1 \r\nb=<<E\r\nE\r\n",
            "a = 1\r\nb = <<E\r\nE\r\n",
        ),
        ("a=1\n\t", "a = 1\n "),
        ("\u{feff}", "   "),
        ("", ""),
    ]);
}

#[test]
fn legacy_spellings_are_replaced() {
    assert_formats(&[
        ("r a /* c */ b {}", "r \"a\" \"b\" {}"),
        ("a = \"${f(\"${b}\")}\"", "a = f(\"${b}\")"),
        ("a = \"${\nb ?\n1 : 2\n}\"", "a = (b ?\n1 : 2)"),
        ("a = \"${b}${c}\"", "a = \"${b}${c}\""),
        ("a = \"${b}\" == \"${c}\"", "a = \"${b}\" == \"${c}\""),
        ("a = (\"${b}\")", "a = (\"${b}\")"),
        (
            "variable v { type = set }",
            "variable \"v\" { type = set(any) }",
        ),
        (
            "variable v { type = \"map\" }",
            "variable \"v\" { type = map(string) }",
        ),
        ("output { type = \"map\" }", "output { type = \"map\" }"),
    ]);
}

#[test]
fn code_that_tofu_would_damage_is_kept() {
    for text in ["a = b[true]\n", "r \"a$b\" {}\n", "a = \"${(x)\n+ (y)}\"\n"] {
        assert_eq!(format(text), text);
    }
}

#[test]
fn syntax_errors_are_returned() {
    let errors = crate::format(&Source::new("main.tf", "a = [\n")).unwrap_err();
    assert!(errors[0].to_string().contains("main.tf:2"), "{}", errors[0]);
}
