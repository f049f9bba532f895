//! Tests with realistic hand-written documents: YAML pitfalls, Heat compatibility, and the causes
//! that error messages identify.

use std::collections::BTreeMap;
use std::sync::Arc;

use anneal_template::{
    Compiled, Files, Input, KnownValue, Limits, Lookup, Problems, Severity, SourceText, compile,
    evaluate, evaluate_output, render_template,
};
use serde_json::{Value as Json, json};

struct EmptyLookup;

impl Lookup for EmptyLookup {
    fn stack_id(&self) -> Option<String> {
        None
    }

    fn reference_id(&self, _: &str) -> Option<KnownValue> {
        None
    }

    fn attribute(&self, _: &str, _: &str) -> Option<KnownValue> {
        None
    }
}

/// Compiles a template with environments. Prepends `heat_template_version` unless the template has
/// a version or starts with a JSON comment.
fn compiled(template: &str, environments: &[&str]) -> Result<Compiled, Problems> {
    let version = if template.contains("heat_template_version") || template.starts_with('/') {
        ""
    } else {
        "heat_template_version: 2021-04-16\n"
    };
    let blob: Arc<[u8]> = Arc::from(&b"\x00\xffPNG"[..]);
    let environments: Vec<_> = environments
        .iter()
        .map(|text| SourceText { name: "env", text })
        .collect();
    compile(&Input {
        stack_name: "s",
        namespace: "default",
        template: SourceText {
            name: "t",
            text: &format!("{version}{template}"),
        },
        environments: &environments,
        parameters: &BTreeMap::new(),
        files: &Files::from([("logo.png".to_owned(), blob)]),
        previous: None,
        delegated: None,
        catalog: &crate::catalog::catalog(),
        limits: &Limits::default(),
        uuid_tag: None,
    })
}

pub(crate) fn compile_ok(template: &str, environments: &[&str]) -> Compiled {
    compiled(template, environments).unwrap_or_else(|problems| panic!("{template}\n{problems}"))
}

/// Returns all errors, excluding warnings.
pub(crate) fn errors(template: &str, environments: &[&str]) -> Vec<String> {
    let problems = compiled(template, environments).expect_err(template);
    let errors = problems.list.iter();
    errors
        .filter(|problem| problem.severity == Severity::Error)
        .map(ToString::to_string)
        .collect()
}

fn properties(compiled: &Compiled, resource: &str) -> Json {
    let found = compiled.resources.iter().find(|r| r.name == resource);
    let definition = found.and_then(|found| found.definition.as_ref()).unwrap();
    Json::Object(evaluate(&definition.body, &EmptyLookup).unwrap().properties)
}

/// Returns the value of the template's only output.
fn output(template: &str) -> Json {
    let compiled = compile_ok(template, &[]);
    evaluate_output(&compiled.outputs[0].body, &EmptyLookup)
        .unwrap()
        .value
}

fn warnings(compiled: &Compiled) -> Vec<String> {
    compiled.warnings.iter().map(ToString::to_string).collect()
}

#[test]
fn misread_parameters_match_heat_and_produce_warnings() {
    let template = "
parameters:
  plz: { type: string }
  area: { type: string }
  land: { type: string, default: NO }
  opens: { type: string }
  python: { type: string, default: 3.10 }
  lands: { type: comma_delimited_list }
  umask: { type: number }
  quoted: { type: string }
resources: {}
";
    let environment = "
parameters: { plz: 04109, area: 0341, opens: 9:30, lands: [de, no], umask: 027, quoted: '0341' }
";
    let compiled = compile_ok(template, &[environment]);
    let value = |name: &str| compiled.parameters[name].value.clone();
    assert_eq!(value("plz"), json!("04109"), "9 is not an octal digit");
    assert_eq!(value("area"), json!("225"));
    assert_eq!(value("land"), json!("False"));
    assert_eq!(value("opens"), json!("570"));
    assert_eq!(value("python"), json!("3.1"));
    assert_eq!(value("lands"), json!(["de", "False"]));
    assert_eq!(value("umask"), json!(23));
    assert_eq!(
        warnings(&compiled),
        [
            "t:6:34: warning: parameters.land.default: NO is read as the boolean false; quote it to use it as a string",
            "t:8:36: warning: parameters.python.default: 3.10 is read as the number 3.1; quote it to use it as a string",
            "env:2:33: warning: parameters.area: 0341 is read as the number 225; quote it to use it as a string",
            "env:2:46: warning: parameters.opens: 9:30 is read as the number 570; quote it to use it as a string",
            "env:2:64: warning: parameters.lands: no is read as the boolean false; quote it to use it as a string",
            "env:2:76: warning: parameters.umask: 027 is read as the number 23; quote it to use it as a string",
        ]
    );
}

#[test]
fn warning_does_not_reveal_a_hidden_value() {
    let template = "parameters: { pin: { type: string, hidden: true } }\nresources: {}\n";
    let compiled = compile_ok(template, &["parameters: { pin: 0007 }"]);
    let messages = warnings(&compiled);
    assert!(
        messages[0].contains("quote it") && !messages[0].contains('7'),
        "{messages:?}"
    );
}

#[test]
fn string_properties_use_the_source_text() {
    let template = "
resources:
  web:
    type: Test::Server
    properties:
      image: 1.10
      environment: { LAND: NO, OPENS: 08:15, PLZ: 01067, MAC: 52:54:00:12:34:56, LOG: true, N: 5, BIG: 123456789012345678901 }
";
    let compiled = compile_ok(template, &[]);
    assert_eq!(
        properties(&compiled, "web"),
        json!({"image": "1.10", "environment": {
            "LAND": "NO", "OPENS": "08:15", "PLZ": "01067", "MAC": "52:54:00:12:34:56", "LOG": "True", "N": "5",
            "BIG": "123456789012345678901"
        }})
    );
    assert_eq!(warnings(&compiled), [""; 0]);
}

#[test]
fn file_mode_is_read_verbatim_or_rejected() {
    let template = "
resources:
  a: { type: Test::File, properties: { path: /a, mode: 0750 } }
  b: { type: Test::File, properties: { map_merge: [{ path: /b, mode: 0600 }, { content: x }] } }
  c: { type: Test::File, properties: { path: /c, mode: { if: [{ equals: [1, 1] }, 0640, 0600] } } }
";
    let compiled = compile_ok(template, &[]);
    let mode = |name: &str| properties(&compiled, name)["mode"].clone();
    assert_eq!([mode("a"), mode("b"), mode("c")], ["0750", "0600", "0640"]);

    for (kind, default, used) in [
        ("number", "0750", "mode"),
        ("string", "0750", "mode"),
        ("json", "{ of: [x, 0750] }", "[mode, of, 1]"),
    ] {
        let template = format!(
            "parameters: {{ mode: {{ type: {kind}, default: {default} }} }}
resources: {{ a: {{ type: Test::File, properties: {{ path: /a, mode: {{ get_param: {used} }} }} }} }}\n"
        );
        let messages = errors(&template, &[]);
        assert!(
            messages[0].contains("0750 is read as the number 488"),
            "{messages:?}"
        );
        let quoted = template
            .replace("0750", "'0750'")
            .replace("number", "string");
        assert_eq!(properties(&compile_ok(&quoted, &[]), "a")["mode"], "0750");
    }
    let whole = "parameters: { all: { type: json, default: { path: /a, mode: 0750 } } }
resources: { a: { type: Test::File, properties: { map_merge: [{ get_param: all }] } } }\n";
    assert!(errors(whole, &[])[0].contains("quote the parameter value"));
}

#[test]
fn unquoted_yaml_indicators_are_reported() {
    let value = |value: &str| {
        format!(
            "resources:\n  a:\n    type: OS::Heat::None\n    properties:\n      password: {value}\n"
        )
    };
    for swallowed in [
        "&geheim", "&S3cret!", "*geheim", "!geheim", "@geheim", "`geheim`", "%geheim",
    ] {
        let messages = errors(&value(swallowed), &[]);
        assert_eq!(messages.len(), 1, "{swallowed}: {messages:?}");
        assert!(
            messages[0].contains("quote it"),
            "{swallowed}: {messages:?}"
        );
        assert!(messages[0].starts_with("t:6:"), "{swallowed}: {messages:?}");
    }
    let half = compile_ok(&value("&ge heim"), &[]);
    assert_eq!(properties(&half, "a")["password"], "heim");
    assert!(warnings(&half)[0].contains("quote the whole"));
    let used = "resources:\n  a: { type: OS::Heat::None, properties: { a: &x heim, b: *x } }\n";
    assert_eq!(warnings(&compile_ok(used, &[])), [""; 0]);
}

#[test]
fn json_rejects_comments_but_accepts_trailing_commas() {
    let template = |inside: &str| {
        format!(
            "{{\n  \"heat_template_version\": \"2021-04-16\", {inside}\n  \"resources\": {{}},\n}}"
        )
    };
    for comment in ["// old", "/* old */"] {
        let messages = errors(&template(comment), &[]);
        assert!(
            messages[0].starts_with("t:2:42: JSON does not support comments"),
            "{messages:?}"
        );
        let messages = errors(&format!("{comment}\n{{}}"), &[]);
        assert!(
            messages[0].starts_with("t:1:1: JSON does not support comments"),
            "{messages:?}"
        );
    }
    compile_ok(&template(""), &[]);
    let large = format!("\"description\": \"{}\",", "x".repeat(2 << 20));
    compile_ok(&template(&large), &[]);
    let path = "{\"heat_template_version\": \"2021-04-16\", \"description\": //host/share, \"resources\": {}}";
    compile_ok(path, &[]);
}

#[test]
fn long_json_number_keeps_its_digits_or_is_rejected() {
    let template =
        |inside: &str| format!("{{\"heat_template_version\": \"2021-04-16\", {inside}}}");
    let image = r#""resources": {"a": {"type": "Test::Server", "properties": {"image": 123456789012345678901}}}"#;
    let compiled = compile_ok(&template(image), &[]);
    assert_eq!(properties(&compiled, "a")["image"], "123456789012345678901");
    let id = r#""resources": {}, "outputs": {"id": {"value": 123456789012345678901}}"#;
    let messages = errors(&template(id), &[]);
    assert!(
        messages.len() == 1 && messages[0].contains("quote it to use it as a string"),
        "{messages:?}"
    );
}

#[test]
fn flow_collections_and_quotes_continue_at_any_column() {
    let template = "
outputs:
  all:
    value: [
  web,
{ a: -, 'it': is -},
    \"one
two\", -]
resources: {}
";
    assert_eq!(
        output(template),
        json!(["web", {"a": "-", "it": "is -"}, "one two", "-"])
    );
    let wrong = "outputs:\n  a:\n    value: [\n  x\n]\n  b: {value: 1}\n  c: {condition: 2}\n";
    let messages = errors(wrong, &[]);
    assert_eq!(messages.len(), 2, "{messages:?}");
    assert!(
        messages.iter().all(|messages| messages.starts_with("t:8:")),
        "{messages:?}"
    );
}

#[test]
fn block_scalar_at_end_of_file_gains_no_newline() {
    for (text, expected) in [
        ("|\n      a\n      b", "a\nb"),
        ("|\n      a\n      b\n", "a\nb\n"),
        ("|-\n      a", "a"),
        ("|+\n      a\n\n", "a\n\n"),
        (">\n      a\n      b", "a b"),
        // The last line has only spaces. The expected values are those of PyYAML.
        (">1+\n\n      ", "\n "),
        ("|2+\r\n         ", "   "),
        ("|+\r\n      ", ""),
        ("!!str |+\n      a\n      ", "a\n"),
        ("|\n      a\n    ", "a\n"),
        ("|\n      a\n      ", "a\n"),
        ("|\n      a\n        ", "a\n  "),
        ("|+\n      a\n    ", "a\n"),
        ("|+\n      a\n      ", "a\n"),
        ("|+\n      a\n        ", "a\n  "),
        ("|+\n      a\n\n      ", "a\n\n"),
        (">\n      a\n        ", "a\n  "),
        ("|2\n       a\n      ", " a\n"),
        ("|2+\n       a\n      ", " a\n"),
    ] {
        let template = format!("resources: {{}}\noutputs:\n  o:\n    value: {text}");
        assert_eq!(output(&template), expected, "{text:?}");
    }
}

#[test]
fn blank_values_count_as_unset() {
    let template = "
parameters:
  town: { type: string, default: Bonn, constraints: , tags: , hidden: }
  gone: { type: json, default: '' }
resources: {}
";
    let exported = "
event_sinks: []
encrypted_param_names: []
parameter_merge_strategies: {}
parameter_defaults: { town: }
parameters: {}
resource_registry: { resources: {} }
";
    let compiled = compile_ok(template, &[exported]);
    assert_eq!(compiled.parameters["town"].value, "Bonn");
    assert_eq!(compiled.parameters["gone"].value, "");
    assert_eq!(warnings(&compiled), [""; 0]);
}

#[test]
fn unquoted_booleans_match_allowed_values() {
    let template = "
parameters: { logs: { type: string, default: off, constraints: [{ allowed_values: [on, off] }] } }
resources: {}
";
    let compiled = compile_ok(template, &[]);
    assert_eq!(compiled.parameters["logs"].value, "False");
    assert_eq!(warnings(&compiled).len(), 3);
}

#[test]
fn binary_file_is_passed_as_bytes_or_base64() {
    let template = "
resources:
  logo: { type: Test::File, properties: { path: /logo, content: { get_file: logo.png } } }
  text: { type: OS::Heat::Value, properties: { value: { get_file: logo.png } } }
";
    let compiled = compile_ok(template, &[]);
    assert_eq!(
        properties(&compiled, "logo")["content"],
        json!({"base64": "AP9QTkc="})
    );
    assert_eq!(properties(&compiled, "text")["value"], "AP9QTkc=");
    let messages = warnings(&compiled);
    assert_eq!(messages.len(), 1);
    assert!(messages[0].contains("base64"), "{messages:?}");
}

#[test]
fn unclosed_bracket_is_reported_at_its_position() {
    let cases = [
        ("a: [1, 2\nb: 3\n", "t:2:4: this [ has no closing ]"),
        ("a: {x: 1\nb: 2\n", "t:2:4: this { has no closing }"),
        ("a: {x: 1,\nb: 2\nc: 3\n", "t:2:4: this { has no closing }"),
        (
            "a: [1, 2\nb: [3]\nc: {d: 4}\n",
            "t:2:4: this [ has no closing ]",
        ),
        ("a: [1, [2, 3]\nb: 4\n", "t:2:4: this [ has no closing ]"),
        (
            "a: [1, {x: 2}, [3\nb: 4\n",
            "t:2:16: this [ has no closing ]",
        ),
        ("a: [1, {x: 2]\nb: 3\n", "t:2:8: this { has no closing }"),
        (
            "a:\n  - é: [1, # ]\n    ']'\n    c: 3\n",
            "t:3:8: this [ has no closing ]",
        ),
        (
            "a:\n  b: [x\n  c: |\n    [ y ]\n",
            "t:3:6: this [ has no closing ]",
        ),
        ("a: [1\n", "t:2:4: this [ has no closing ]"),
        ("a: {b: [1, 2]", "t:2:4: this { has no closing }"),
    ];
    for (text, expected) in cases {
        assert_eq!(errors(text, &[]), [expected], "{text}");
    }
    for text in [
        "a: b: c\n",
        "a: [1, 2]\nb: x [c: d\n",
        "a: 'x ['\nb: see [1: c: d\n",
    ] {
        let messages = errors(text, &[]).join("\n");
        assert!(
            messages.contains("unexpected colon followed by a space"),
            "{messages}"
        );
    }
    let closed = errors("a: [\n  x: y: z,\n]\n", &[]).join("\n");
    assert!(closed.starts_with("t:3:7: invalid YAML"), "{closed}");
}

#[test]
fn unicode_spaces_are_reported_at_their_position() {
    let messages = |text: &str| errors(text, &[]).join("\n");
    let key = "resources:\n  a:\n    type:\u{a0} OS::Heat::None\n    properties: {}\n";
    assert!(
        messages(key).starts_with("t:4:10: found a no-break space after the colon"),
        "{}",
        messages(key)
    );
    let alone = "resources:\n  a:\n    type:\u{a0}OS::Heat::None\n";
    assert!(
        messages(alone).starts_with("t:4:10: found a no-break space after the colon"),
        "{}",
        messages(alone)
    );
    let indented = "resources:\n  a:\n\u{3000}\u{3000}type: OS::Heat::None\n";
    assert!(
        messages(indented).contains("an ideographic space"),
        "{}",
        messages(indented)
    );
    let last = "resources:\n  a: { type: Test::File\u{a0}, properties: { path: /a } }\n";
    assert!(
        messages(last).contains("did you mean Test::File?"),
        "{}",
        messages(last)
    );
    let text = "resources: {}\noutputs:\n  a: { value: 10\u{a0}% }\n  b: { value: “x” }\n";
    assert_eq!(warnings(&compile_ok(text, &[])).len(), 1);
}

#[test]
fn invalid_environment_suppresses_follow_up_errors() {
    let names: Vec<String> = (0..120)
        .map(|n| format!("  p{n}: {{ type: string }}\n"))
        .collect();
    let template = format!("parameters:\n{}resources: {{}}\n", names.concat());
    let messages = errors(&template, &["parameters:\n  p1: x\n  note: see: below\n"]);
    assert_eq!(messages.len(), 1, "{messages:?}");
    assert!(messages[0].starts_with("env:3:"), "{messages:?}");
    let messages = errors(&template, &["parameter:\n  p1: x\n"]);
    assert_eq!(
        messages,
        ["env:1:1: parameter: unknown section \"parameter\"; did you mean parameters?"]
    );
}

#[test]
fn functions_accept_the_same_arguments_as_heat() {
    let value = |function: &str| {
        output(&format!(
            "parameters: {{ net: {{ type: json, default: {{}} }} }}\nresources: {{}}\noutputs: {{ o: {{ value: {function} }} }}\n"
        ))
    };
    let nowhere = "{ get_param: [net, cidrs] }";
    assert_eq!(value("{ list_join: [-, [db, '2']] }"), "db-2");
    assert_eq!(value(&format!("{{ list_join: [',', {nowhere}] }}")), "");
    assert_eq!(value(&format!("{{ filter: [[a], {nowhere}] }}")), "");
    assert_eq!(
        value("{ list_concat_unique: [[b, a], [b, c], [a]] }"),
        json!(["b", "a", "c"])
    );
    let template = "
resources: {}
outputs:
  o:
    value:
      repeat: { template: x, for_each: { x: [a] }, permutation: false }
  p: { value: { str_replace: { template: x, params: { x: no }, comment: why } } }
";
    let compiled = compile_ok(template, &[]);
    let messages = warnings(&compiled);
    assert!(
        messages[0].contains("\"permutation\" is ignored"),
        "{messages:?}"
    );
    assert!(
        messages[1].contains("no is read as the boolean false"),
        "{messages:?}"
    );
    assert!(
        messages[2].contains("\"comment\" is ignored"),
        "{messages:?}"
    );
}

#[test]
fn key_that_resembles_a_function_is_plain_data() {
    let value = |value: &str| {
        output(&format!(
            "resources: {{}}\noutputs: {{ o: {{ value: {value} }} }}\n"
        ))
    };
    let tls = json!({"cert_file": "/etc/ssl/a.pem"});
    assert_eq!(value(&tls.to_string()), tls);
    let replaced = value("{ map_replace: [{ key: a }, { keys: { key: set_file } }] }");
    assert_eq!(replaced, json!({"set_file": "a"}));
}

#[test]
fn equals_accepts_conditions_as_operands() {
    let chosen = |condition: &str| {
        output(&format!(
            "
parameters: {{ env: {{ type: string, default: test }} }}
conditions: {{ asked: {condition} }}
resources: {{}}
outputs: {{ o: {{ value: {{ if: [asked, true, false] }} }} }}
"
        ))
    };
    let is_prod = "{ equals: [{ get_param: env }, prod] }";
    assert_eq!(chosen(&format!("{{ equals: [{is_prod}, false] }}")), true);
    assert_eq!(chosen(&format!("{{ equals: [true, {is_prod}] }}")), false);
    let both = format!("{{ equals: [{{ not: {is_prod} }}, {{ or: [{is_prod}, true] }}] }}");
    assert_eq!(chosen(&both), true);
}

#[test]
fn duplicate_placeholder_with_equal_value_only_warns() {
    let template = "
resources: {}
outputs:
  o:
    value:
      str_replace:
        template: $net via $gate
        params: { $net: a, $gate: b, $net: a }
";
    assert_eq!(output(template), "a via b");
    assert_eq!(
        warnings(&compile_ok(template, &[])),
        ["t:9:38: warning: duplicate key \"$net\" with the same value; remove one of the entries"]
    );
}

#[test]
fn disabled_scalars_stay_verbatim_when_enabled_later() {
    let template = |chosen: bool| {
        format!(
            "heat_template_version: 2021-04-16
parameters: {{ all: {{ type: boolean, default: {chosen} }}, mode: {{ type: string, default: '0640' }} }}
conditions: {{ all: {{ get_param: all }} }}
resources:
  a: {{ type: Test::File, condition: all, properties: {{ path: /a, mode: 0640, content: 02134 }} }}
  b: {{ type: Test::File, properties: {{ path: /b, mode: {{ if: [all, 0640, 0600] }}, content: {{ if: [all, NO, 1.10] }} }} }}
  c: {{ type: Test::File, condition: all, properties: {{ map_merge: [{{ path: /c }}, {{ mode: 0640 }}] }} }}
  d: {{ type: Test::File, condition: all, properties: {{ path: /d, mode: {{ get_param: mode }} }} }}
  e:
    type: OS::Heat::None
    condition: all
    properties: {{ all: {{ list_concat_unique: [[b, a], [b]] }}, whole: {{ list_concat_unique: {{ if: [all, [[b, a], [b]]] }} }} }}
outputs: {{ o: {{ value: {{ if: [all, {{ list_concat_unique: [[b, a], [b]] }}, none] }} }} }}
"
        )
    };
    for now in [false, true] {
        let first = compile_ok(&template(now), &[]);
        let resources = first.resources.iter();
        let fragments = resources.map(|r| (r.name.as_str(), r.fragment.text.as_str()));
        let stored = render_template(&first.head.text, fragments).unwrap();
        let (was, is) = (format!("default: {now}"), format!("default: {}", !now));
        let later = compile_ok(&stored.replacen(&was, &is, 1), &[]);
        let expected = compile_ok(&template(!now), &[]);
        for name in ["a", "b", "c", "d", "e"] {
            let body = |compiled: &Compiled| {
                let found = compiled.resources.iter().find(|r| r.name == name).unwrap();
                found
                    .definition
                    .as_ref()
                    .map(|definition| String::from_utf8(definition.body.clone()).unwrap())
            };
            assert_eq!(body(&later), body(&expected), "{name} {now}");
        }
        assert_eq!(later.outputs, expected.outputs);
    }
    let unquoted = template(false).replace("'0640'", "0640");
    let messages = errors(&unquoted, &[]);
    assert_eq!(messages.len(), 1, "{messages:?}");
    assert!(
        messages[0].contains("quote the parameter value"),
        "{messages:?}"
    );
}

#[test]
fn deferred_list_concat_unique_keeps_the_first_duplicate() {
    let template = "
resources:
  a: { type: OS::Heat::Value, properties: { value: [[b, a], [b]] } }
outputs: { o: { value: { list_concat_unique: { get_attr: [a, value] } } } }
";
    let compiled = compile_ok(template, &[]);
    struct Lists;
    impl Lookup for Lists {
        fn stack_id(&self) -> Option<String> {
            None
        }
        fn reference_id(&self, _: &str) -> Option<KnownValue> {
            None
        }
        fn attribute(&self, _: &str, _: &str) -> Option<KnownValue> {
            let value = json!([["b", "a"], ["b"]]);
            Some(KnownValue {
                value,
                sensitive: false,
            })
        }
    }
    let output = evaluate_output(&compiled.outputs[0].body, &Lists).unwrap();
    assert_eq!(output.value, json!(["b", "a"]));
}

#[test]
fn error_is_reported_once_at_its_cause() {
    let messages = errors(
        "parameters: { root: { type: ｓｔｒｉｎｇ } }
parameter_groups: [{ parameters: [root] }]
resources: { a: { type: Test::File, properties: { path: { get_param: root } } } }\n",
        &["parameters: { root: /a }"],
    );
    assert_eq!(
        messages,
        [
            "t:2:29: parameters.root.type: unknown parameter type \"ｓｔｒｉｎｇ\"; did you mean string?"
        ]
    );
    let group = "resources: { a: { type: OS::Heat::ResourceGroup, properties: { count: 3 } } }\n";
    let messages = errors(group, &[]);
    assert!(
        messages.len() == 1 && messages[0].ends_with("the property \"resource_def\" is required"),
        "{messages:?}"
    );
    let fenced = errors("```yaml\nheat_template_version: 2021-04-16\n```\n", &[]);
    assert!(fenced[0].contains("a Markdown code fence"), "{fenced:?}");
    let mistakes = [
        (r#""C:\dir""#, "t:5:", "use single quotes"),
        ("\"abc", "t:5:", "unterminated quoted string"),
        ("'it's'", "t:5:", "unexpected content after a quoted string"),
        (
            "x\n   y: 1",
            "t:6:4:",
            "the indentation of this line does not match",
        ),
        ("{{ name }}", "t:5:", "quote values such as {{ … }}"),
    ];
    for (value, position, expected) in mistakes {
        let template =
            format!("resources: {{}}\noutputs:\n  o:\n    value: {value}\n    description: x\n");
        let messages = errors(&template, &[]);
        assert!(
            messages.len() == 1
                && messages[0].starts_with(position)
                && messages[0].contains(expected),
            "{value}: {messages:?}"
        );
    }
    let tab = errors("resources:\n\ta:\n\t\ttype: OS::Heat::None\n", &[]);
    assert_eq!(tab.len(), 1, "{tab:?}");
    assert!(
        tab[0].starts_with("t:3:") && tab[0].contains("a tab"),
        "{tab:?}"
    );
}

#[test]
fn list_concat_unique_from_earlier_release_keeps_its_value() {
    let template = "
resources:
  a: { type: OS::Heat::None, properties: { all: { list_concat_unique: [[b, a], [b]] } } }
outputs: { o: { value: { list_concat_unique: [[b, a], [b]] } } }
";
    let first = compile_ok(template, &[]);
    assert_eq!(properties(&first, "a")["all"], json!(["b", "a"]));
    let fragments = || {
        let resources = first.resources.iter();
        resources.map(|r| (r.name.as_str(), r.fragment.text.as_str()))
    };
    let stored = render_template(&first.head.text, fragments()).unwrap();
    let second = compile_ok(&stored, &[]);
    assert_eq!(second.resources, first.resources);
    assert_eq!(second.outputs, first.outputs);
    // The compiler prepends a null to the arguments of `list_concat_unique`, as a flag that means
    // "keep the first occurrence of a duplicate". Definitions stored by early releases lack the
    // flag, and must still keep the last occurrence.
    assert!(
        first.resources[0]
            .fragment
            .text
            .contains("[null,[\"b\",\"a\"],[\"b\"]]")
    );
    let old = br#"{"properties":{"all":{"$call":["list_concat_unique",[["b","a"],["b"]]]}},"type":"T","v":1}"#;
    let evaluated = evaluate(old, &EmptyLookup).unwrap();
    assert_eq!(evaluated.properties["all"], json!(["a", "b"]));
}
