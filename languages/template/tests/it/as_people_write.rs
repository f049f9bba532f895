//! Texts as people write and save them: what is read as something else than it looks like, what Heat takes, and the causes that
//! messages name.

use std::collections::BTreeMap;
use std::sync::Arc;

use anneal_template::{
    Compiled, Files, Input, Known, Limits, Lookup, Problems, Severity, SourceText, compile,
    evaluate, evaluate_output, render_template,
};
use serde_json::{Value as Json, json};

struct Nothing;

impl Lookup for Nothing {
    fn stack_id(&self) -> Option<String> {
        None
    }

    fn reference_id(&self, _: &str) -> Option<Known> {
        None
    }

    fn attribute(&self, _: &str, _: &str) -> Option<Known> {
        None
    }
}

/// Compiles a template, to which its version is added unless it is in JSON or has one, with environments.
fn compiled(template: &str, environments: &[&str]) -> Result<Compiled, Problems> {
    let version = match template.contains("heat_template_version") || template.starts_with('/') {
        true => "",
        false => "heat_template_version: 2021-04-16\n",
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
    })
}

fn right(template: &str, environments: &[&str]) -> Compiled {
    compiled(template, environments).unwrap_or_else(|problems| panic!("{template}\n{problems}"))
}

/// All errors, without warnings.
fn errors(template: &str, environments: &[&str]) -> Vec<String> {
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
    Json::Object(evaluate(&definition.body, &Nothing).unwrap().properties)
}

/// The value of the only output.
fn output(template: &str) -> Json {
    let compiled = right(template, &[]);
    evaluate_output(&compiled.outputs[0].body, &Nothing)
        .unwrap()
        .value
}

fn warnings(compiled: &Compiled) -> Vec<String> {
    compiled.warnings.iter().map(ToString::to_string).collect()
}

#[test]
fn parameters_are_read_as_heat_reads_them_and_each_surprise_is_told() {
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
    let compiled = right(template, &[environment]);
    let value = |name: &str| compiled.parameters[name].value.clone();
    assert_eq!(value("plz"), json!("04109"), "9 is no octal digit");
    assert_eq!(value("area"), json!("225"));
    assert_eq!(value("land"), json!("False"));
    assert_eq!(value("opens"), json!("570"));
    assert_eq!(value("python"), json!("3.1"));
    assert_eq!(value("lands"), json!(["de", "False"]));
    assert_eq!(value("umask"), json!(23));
    assert_eq!(
        warnings(&compiled),
        [
            "t:6:34: warning: parameters.land.default: NO is read as the boolean false; quote it if it is meant as text",
            "t:8:36: warning: parameters.python.default: 3.10 is read as the number 3.1; quote it if it is meant as text",
            "env:2:33: warning: parameters.area: 0341 is read as the number 225; quote it if it is meant as text",
            "env:2:46: warning: parameters.opens: 9:30 is read as the number 570; quote it if it is meant as text",
            "env:2:64: warning: parameters.lands: no is read as the boolean false; quote it if it is meant as text",
            "env:2:76: warning: parameters.umask: 027 is read as the number 23; quote it if it is meant as text",
        ]
    );
}

#[test]
fn a_hidden_value_is_not_repeated_in_a_warning() {
    let template = "parameters: { pin: { type: string, hidden: true } }\nresources: {}\n";
    let compiled = right(template, &["parameters: { pin: 0007 }"]);
    let told = warnings(&compiled);
    assert!(
        told[0].contains("quote it") && !told[0].contains('7'),
        "{told:?}"
    );
}

#[test]
fn where_a_property_is_text_what_is_written_counts() {
    let template = "
resources:
  web:
    type: Test::Server
    properties:
      image: 1.10
      environment: { LAND: NO, OPENS: 08:15, PLZ: 01067, MAC: 52:54:00:12:34:56, LOG: true, N: 5, BIG: 123456789012345678901 }
";
    let compiled = right(template, &[]);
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
fn a_mode_is_what_is_written_or_an_error() {
    let template = "
resources:
  a: { type: Test::File, properties: { path: /a, mode: 0750 } }
  b: { type: Test::File, properties: { map_merge: [{ path: /b, mode: 0600 }, { content: x }] } }
  c: { type: Test::File, properties: { path: /c, mode: { if: [{ equals: [1, 1] }, 0640, 0600] } } }
";
    let compiled = right(template, &[]);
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
        let told = errors(&template, &[]);
        assert!(
            told[0].contains("0750 is read as the number 488"),
            "{told:?}"
        );
        let quoted = template
            .replace("0750", "'0750'")
            .replace("number", "string");
        assert_eq!(properties(&right(&quoted, &[]), "a")["mode"], "0750");
    }
    let whole = "parameters: { all: { type: json, default: { path: /a, mode: 0750 } } }
resources: { a: { type: Test::File, properties: { map_merge: [{ get_param: all }] } } }\n";
    assert!(errors(whole, &[])[0].contains("quote it there"));
}

#[test]
fn signs_that_yaml_has_a_meaning_for_are_told_where_they_swallow_text() {
    let value = |value: &str| {
        format!(
            "resources:\n  a:\n    type: OS::Heat::None\n    properties:\n      password: {value}\n"
        )
    };
    for swallowed in [
        "&geheim", "&S3cret!", "*geheim", "!geheim", "@geheim", "`geheim`", "%geheim",
    ] {
        let told = errors(&value(swallowed), &[]);
        assert_eq!(told.len(), 1, "{swallowed}: {told:?}");
        assert!(told[0].contains("quote it"), "{swallowed}: {told:?}");
        assert!(told[0].starts_with("t:6:"), "{swallowed}: {told:?}");
    }
    let half = right(&value("&ge heim"), &[]);
    assert_eq!(properties(&half, "a")["password"], "heim");
    assert!(warnings(&half)[0].contains("quote the whole"));
    let used = "resources:\n  a: { type: OS::Heat::None, properties: { a: &x heim, b: *x } }\n";
    assert_eq!(warnings(&right(used, &[])), [""; 0]);
}

#[test]
fn json_has_no_comments_but_may_have_a_last_comma() {
    let template = |inside: &str| {
        format!(
            "{{\n  \"heat_template_version\": \"2021-04-16\", {inside}\n  \"resources\": {{}},\n}}"
        )
    };
    for comment in ["// old", "/* old */"] {
        let told = errors(&template(comment), &[]);
        assert!(
            told[0].starts_with("t:2:42: JSON has no comments"),
            "{told:?}"
        );
        let told = errors(&format!("{comment}\n{{}}"), &[]);
        assert!(
            told[0].starts_with("t:1:1: JSON has no comments"),
            "{told:?}"
        );
    }
    right(&template(""), &[]);
    let large = format!("\"description\": \"{}\",", "x".repeat(2 << 20));
    right(&template(&large), &[]);
    let path = "{\"heat_template_version\": \"2021-04-16\", \"description\": //host/share, \"resources\": {}}";
    right(path, &[]);
}

#[test]
fn a_long_number_in_json_keeps_its_digits_or_is_an_error() {
    let template =
        |inside: &str| format!("{{\"heat_template_version\": \"2021-04-16\", {inside}}}");
    let image = r#""resources": {"a": {"type": "Test::Server", "properties": {"image": 123456789012345678901}}}"#;
    let compiled = right(&template(image), &[]);
    assert_eq!(properties(&compiled, "a")["image"], "123456789012345678901");
    let id = r#""resources": {}, "outputs": {"id": {"value": 123456789012345678901}}"#;
    let told = errors(&template(id), &[]);
    assert!(
        told.len() == 1 && told[0].contains("quote it if it is meant as text"),
        "{told:?}"
    );
}

#[test]
fn brackets_and_quotes_may_go_on_at_any_column() {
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
    let wrong = "outputs:\n  a:\n    value: [\n  x\n]\n  b: {value: 1}\n  c: {valu: 2}\n";
    let told = errors(wrong, &[]);
    assert_eq!(told.len(), 2, "{told:?}");
    assert!(told.iter().all(|told| told.starts_with("t:8:")), "{told:?}");
}

#[test]
fn text_without_a_last_line_end_gains_none() {
    for (text, wanted) in [
        ("|\n      a\n      b", "a\nb"),
        ("|\n      a\n      b\n", "a\nb\n"),
        ("|-\n      a", "a"),
        ("|+\n      a\n\n", "a\n\n"),
        (">\n      a\n      b", "a b"),
    ] {
        let template = format!("resources: {{}}\noutputs:\n  o:\n    value: {text}");
        assert_eq!(output(&template), wanted, "{text:?}");
    }
}

#[test]
fn what_is_left_blank_is_as_if_it_were_not_there() {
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
    let compiled = right(template, &[exported]);
    assert_eq!(compiled.parameters["town"].value, "Bonn");
    assert_eq!(compiled.parameters["gone"].value, "");
    assert_eq!(warnings(&compiled), [""; 0]);
}

#[test]
fn words_that_are_allowed_without_quotes_are_still_allowed() {
    let template = "
parameters: { logs: { type: string, default: off, constraints: [{ allowed_values: [on, off] }] } }
resources: {}
";
    let compiled = right(template, &[]);
    assert_eq!(compiled.parameters["logs"].value, "False");
    assert_eq!(warnings(&compiled).len(), 3);
}

#[test]
fn a_file_of_bytes_is_given_to_files_and_as_base64_to_all_else() {
    let template = "
resources:
  logo: { type: Test::File, properties: { path: /logo, content: { get_file: logo.png } } }
  text: { type: OS::Heat::Value, properties: { value: { get_file: logo.png } } }
";
    let compiled = right(template, &[]);
    assert_eq!(
        properties(&compiled, "logo")["content"],
        json!({"base64": "AP9QTkc="})
    );
    assert_eq!(properties(&compiled, "text")["value"], "AP9QTkc=");
    let told = warnings(&compiled);
    assert_eq!(told.len(), 1);
    assert!(told[0].contains("base64"), "{told:?}");
}

#[test]
fn a_bracket_that_is_not_closed_is_named_where_it_stands() {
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
    for (text, wanted) in cases {
        assert_eq!(errors(text, &[]), [wanted], "{text}");
    }
    for text in [
        "a: b: c\n",
        "a: [1, 2]\nb: x [c: d\n",
        "a: 'x ['\nb: see [1: c: d\n",
    ] {
        let told = errors(text, &[]).join("\n");
        assert!(told.contains("a colon and a space within text"), "{told}");
    }
    let closed = errors("a: [\n  x: y: z,\n]\n", &[]).join("\n");
    assert!(closed.starts_with("t:3:7: not valid YAML"), "{closed}");
}

#[test]
fn spaces_that_are_none_are_named_where_they_stand() {
    let told = |text: &str| errors(text, &[]).join("\n");
    let key = "resources:\n  a:\n    type:\u{a0} OS::Heat::None\n    properties: {}\n";
    assert!(
        told(key).starts_with("t:4:10: a no-break space after the colon"),
        "{}",
        told(key)
    );
    let alone = "resources:\n  a:\n    type:\u{a0}OS::Heat::None\n";
    assert!(
        told(alone).starts_with("t:4:10: a no-break space after the colon"),
        "{}",
        told(alone)
    );
    let indented = "resources:\n  a:\n\u{3000}\u{3000}type: OS::Heat::None\n";
    assert!(
        told(indented).contains("an ideographic space"),
        "{}",
        told(indented)
    );
    let last = "resources:\n  a: { type: Test::File\u{a0}, properties: { path: /a } }\n";
    assert!(
        told(last).contains("did you mean Test::File?"),
        "{}",
        told(last)
    );
    let text = "resources: {}\noutputs:\n  a: { value: 10\u{a0}% }\n  b: { value: “x” }\n";
    assert_eq!(warnings(&right(text, &[])).len(), 1);
}

#[test]
fn an_environment_that_cannot_be_read_is_the_only_thing_told() {
    let names: Vec<String> = (0..120)
        .map(|n| format!("  p{n}: {{ type: string }}\n"))
        .collect();
    let template = format!("parameters:\n{}resources: {{}}\n", names.concat());
    let told = errors(&template, &["parameters:\n  p1: x\n  note: see: below\n"]);
    assert_eq!(told.len(), 1, "{told:?}");
    assert!(told[0].starts_with("env:3:"), "{told:?}");
    let told = errors(&template, &["parameter:\n  p1: x\n"]);
    assert_eq!(
        told,
        ["env:1:1: parameter: unknown section \"parameter\"; did you mean parameters?"]
    );
}

#[test]
fn functions_take_what_heats_take() {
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
    let compiled = right(template, &[]);
    let told = warnings(&compiled);
    assert!(told[0].contains("\"permutation\" is ignored"), "{told:?}");
    assert!(
        told[1].contains("no is read as the boolean false"),
        "{told:?}"
    );
    assert!(told[2].contains("\"comment\" is ignored"), "{told:?}");
}

#[test]
fn a_key_that_only_resembles_a_function_is_a_key() {
    let value = |value: &str| {
        output(&format!(
            "resources: {{}}\noutputs: {{ o: {{ value: {value} }} }}\n"
        ))
    };
    let tls = json!({"cert_file": "/etc/ssl/a.pem"});
    assert_eq!(value(&tls.to_string()), tls);
    let made = value("{ map_replace: [{ key: a }, { keys: { key: set_file } }] }");
    assert_eq!(made, json!({"set_file": "a"}));
}

#[test]
fn conditions_are_compared_like_values() {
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
fn a_placeholder_that_is_given_twice_alike_is_one() {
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
        warnings(&right(template, &[])),
        ["t:9:38: warning: the key \"$net\" occurs twice with the same value; delete one of them"]
    );
}

#[test]
fn what_a_condition_leaves_out_counts_as_written_when_it_comes_back() {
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
        let first = right(&template(now), &[]);
        let resources = first.resources.iter();
        let fragments = resources.map(|r| (r.name.as_str(), r.fragment.text.as_str()));
        let stored = render_template(&first.head.text, fragments).unwrap();
        let (was, is) = (format!("default: {now}"), format!("default: {}", !now));
        let later = right(&stored.replacen(&was, &is, 1), &[]);
        let wanted = right(&template(!now), &[]);
        for name in ["a", "b", "c", "d", "e"] {
            let body = |compiled: &Compiled| {
                let found = compiled.resources.iter().find(|r| r.name == name).unwrap();
                found
                    .definition
                    .as_ref()
                    .map(|definition| String::from_utf8(definition.body.clone()).unwrap())
            };
            assert_eq!(body(&later), body(&wanted), "{name} {now}");
        }
        assert_eq!(later.outputs, wanted.outputs);
    }
    let unquoted = template(false).replace("'0640'", "0640");
    let told = errors(&unquoted, &[]);
    assert_eq!(told.len(), 1, "{told:?}");
    assert!(told[0].contains("quote it there"), "{told:?}");
}

#[test]
fn of_lists_that_a_resource_gives_the_first_of_equal_items_stays_too() {
    let template = "
resources:
  a: { type: OS::Heat::Value, properties: { value: [[b, a], [b]] } }
outputs: { o: { value: { list_concat_unique: { get_attr: [a, value] } } } }
";
    let compiled = right(template, &[]);
    struct Lists;
    impl Lookup for Lists {
        fn stack_id(&self) -> Option<String> {
            None
        }
        fn reference_id(&self, _: &str) -> Option<Known> {
            None
        }
        fn attribute(&self, _: &str, _: &str) -> Option<Known> {
            let value = json!([["b", "a"], ["b"]]);
            Some(Known {
                value,
                sensitive: false,
            })
        }
    }
    let output = evaluate_output(&compiled.outputs[0].body, &Lists).unwrap();
    assert_eq!(output.value, json!(["b", "a"]));
}

#[test]
fn a_mistake_is_told_once_and_not_where_it_has_consequences() {
    let told = errors(
        "parameters: { root: { type: ｓｔｒｉｎｇ } }
parameter_groups: [{ parameters: [root] }]
resources: { a: { type: Test::File, properties: { path: { get_param: root } } } }\n",
        &["parameters: { root: /a }"],
    );
    assert_eq!(
        told,
        [
            "t:2:29: parameters.root.type: unknown parameter type \"ｓｔｒｉｎｇ\"; did you mean string?"
        ]
    );
    let group = "resources: { a: { type: OS::Heat::ResourceGroup, properties: { count: 3 } } }\n";
    let told = errors(group, &[]);
    assert!(
        told.len() == 1 && told[0].ends_with("the property \"resource_def\" is required"),
        "{told:?}"
    );
    let fenced = errors("```yaml\nheat_template_version: 2021-04-16\n```\n", &[]);
    assert!(fenced[0].contains("a fence"), "{fenced:?}");
    let mistakes = [
        (r#""C:\dir""#, "t:5:", "use single quotes"),
        ("\"abc", "t:5:", "does not end"),
        ("'it's'", "t:5:", "something follows text in quotes"),
        ("x\n   y: 1", "t:6:4:", "indented otherwise"),
        ("{{ name }}", "t:5:", "quote {{ … }}"),
    ];
    for (value, place, said) in mistakes {
        let template =
            format!("resources: {{}}\noutputs:\n  o:\n    value: {value}\n    description: x\n");
        let told = errors(&template, &[]);
        assert!(
            told.len() == 1 && told[0].starts_with(place) && told[0].contains(said),
            "{value}: {told:?}"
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
fn what_an_earlier_release_stored_keeps_its_value() {
    let template = "
resources:
  a: { type: OS::Heat::None, properties: { all: { list_concat_unique: [[b, a], [b]] } } }
outputs: { o: { value: { list_concat_unique: [[b, a], [b]] } } }
";
    let first = right(template, &[]);
    assert_eq!(properties(&first, "a")["all"], json!(["b", "a"]));
    let fragments = || {
        let resources = first.resources.iter();
        resources.map(|r| (r.name.as_str(), r.fragment.text.as_str()))
    };
    let stored = render_template(&first.head.text, fragments()).unwrap();
    let second = right(&stored, &[]);
    assert_eq!(second.resources, first.resources);
    assert_eq!(second.outputs, first.outputs);
    // The first releases wrote no null before the lists, and the last of equal items stayed.
    assert!(
        first.resources[0]
            .fragment
            .text
            .contains("[null,[\"b\",\"a\"],[\"b\"]]")
    );
    let old = br#"{"properties":{"all":{"$call":["list_concat_unique",[["b","a"],["b"]]]}},"type":"T","v":1}"#;
    let evaluated = evaluate(old, &Nothing).unwrap();
    assert_eq!(evaluated.properties["all"], json!(["a", "b"]));
}
