//! Tests for questionable templates that Heat accepts. The expected values were recorded from
//! Heat 27.

use std::collections::BTreeMap;
use std::sync::Arc;

use anneal_template::{
    Compiled, DeletionPolicy, Files, Input, KnownValue, Limits, Lookup, ParameterValues,
    ProblemCode, Problems, SourceText, compile, evaluate, evaluate_output,
};
use serde_json::{Value as Json, json};

use crate::authoring::{compile_ok, errors};

const VERSION: &str = "heat_template_version: 2021-04-16\n";

/// Reports the same value for every attribute.
struct Attributes(Json);

impl Lookup for Attributes {
    fn stack_id(&self) -> Option<String> {
        None
    }

    fn reference_id(&self, _: &str) -> Option<KnownValue> {
        None
    }

    fn attribute(&self, _: &str, _: &str) -> Option<KnownValue> {
        Some(KnownValue {
            value: self.0.clone(),
            sensitive: false,
        })
    }
}

/// Compiles a template with nested templates. `is_update` simulates an existing stack.
fn compile_nested(
    template: &str,
    files: &[(&str, &str)],
    environment: &str,
    is_update: bool,
) -> Result<Compiled, Problems> {
    let file = |(name, text): &(&str, &str)| {
        let text = format!("{VERSION}{text}");
        ((*name).to_owned(), Arc::from(text.as_bytes()))
    };
    compile(&Input {
        stack_name: "s",
        namespace: "default",
        template: SourceText {
            name: "t",
            text: &format!("{VERSION}{template}"),
        },
        environments: &[SourceText {
            name: "env",
            text: environment,
        }],
        parameters: &BTreeMap::new(),
        files: &files.iter().map(file).collect::<Files>(),
        previous: is_update.then_some(&ParameterValues::new()),
        delegated: None,
        catalog: &crate::catalog::catalog(),
        limits: &Limits::default(),
        uuid_tag: None,
    })
}

/// Evaluates the first output, with every `get_attr` lookup stubbed to return `"a"`.
fn first_output(compiled: &Compiled) -> Result<Json, String> {
    let evaluated = evaluate_output(&compiled.outputs[0].body, &Attributes(json!("a")));
    evaluated.map(|it| it.value).map_err(|it| it.to_string())
}

/// Evaluates a resource's properties, with every `get_attr` lookup stubbed to return null.
fn properties(compiled: &Compiled, resource: &str) -> Json {
    let found = compiled.resources.iter().find(|it| it.name == resource);
    let definition = found.and_then(|it| it.definition.as_ref()).unwrap();
    let evaluated = evaluate(&definition.body, &Attributes(Json::Null));
    Json::Object(evaluated.unwrap().properties)
}

/// Asserts that a warning contains `expected`. If `expected` is empty, asserts that there are no
/// warnings.
fn assert_warns(compiled: &Compiled, expected: &str) {
    let warnings: Vec<String> = compiled.warnings.iter().map(ToString::to_string).collect();
    match expected {
        "" => assert_eq!(warnings, [""; 0]),
        _ => assert!(
            warnings.iter().any(|it| it.contains(expected)),
            "{expected}: {warnings:?}"
        ),
    }
}

#[test]
fn questionable_values_evaluate_as_in_heat() {
    for (value, expected, warning) in [
        (
            "{a: 1, b: 2, a: 3}",
            json!({"a": 3, "b": 2}),
            "duplicate key \"a\"; the earlier value on line 4 is ignored",
        ),
        (
            "{make_url: {query: {z: x, b: y, z: w}}}",
            json!("?z=w&b=y"),
            "duplicate key \"z\"",
        ),
        (
            "1, descripton: x",
            json!(1),
            "unknown key \"descripton\" is ignored; did you mean description?",
        ),
        ("1, description: {a: b}", json!(1), "a map is ignored here"),
        (
            "{get_params: a}",
            json!({"get_params": "a"}),
            "did you mean get_param?",
        ),
        (
            "{'Fn::GetAtt': [a, b]}",
            json!({"Fn::GetAtt": ["a", "b"]}),
            "use get_attr instead",
        ),
        ("{get_attr: [r, show]}", Json::Null, "always null"),
        ("{if: [null, 1, 2]}", json!(1), ""),
        ("{list_join: [',', {}, false, 0, [a]]}", json!("a"), ""),
        ("{filter: [{}, [a]]}", json!(["a"]), ""),
        ("{map_merge: ''}", json!({}), ""),
        ("{str_split: [',', 'a,b', 1, 2]}", json!("b"), ""),
        ("{get_param: [m, {get_attr: [r, value]}]}", json!(7), ""),
    ] {
        let template = format!(
            "parameters: {{m: {{type: json, default: {{a: 7}}}}}}\n\
             resources: {{r: {{type: OS::Heat::RandomString}}}}\n\
             outputs: {{o: {{value: {value}}}}}"
        );
        let compiled = compile_ok(&template, &[]);
        assert_eq!(first_output(&compiled), Ok(expected), "{value}");
        assert_warns(&compiled, warning);
    }
}

#[test]
fn questionable_parameters_get_heats_values() {
    for (declaration, expected, warning) in [
        (
            r#"string, default: [a, 1, true, null, {k: "it's"}, 1.5]"#,
            json!(r#"['a', 1, True, None, {'k': "it's"}, 1.5]"#),
            "Python syntax",
        ),
        (
            "comma_delimited_list, default: [null, {a: b}, [1]]",
            json!(["None", "{'a': 'b'}", "[1]"]),
            "",
        ),
        ("json, default: 5", json!(5), ""),
        ("json, default: 'true'", json!(true), ""),
        ("number, default: '1_000'", json!(1000), ""),
        (
            "string, default: a, label: [x]",
            json!("a"),
            "a list is ignored here",
        ),
        (
            "string, default: a, hidden: 'yes'",
            json!("a"),
            "treating the value as true",
        ),
        (
            "string, default: a, constraints: [{allowed_pattern: x, length: {min: 1, max: null}}]",
            json!("a"),
            "allowed_pattern is ignored",
        ),
    ] {
        let compiled = compile_ok(&format!("parameters: {{p: {{type: {declaration}}}}}"), &[]);
        let parameter = &compiled.parameters["p"];
        assert_eq!(parameter.value, expected, "{declaration}");
        assert_eq!(parameter.hidden, declaration.contains("hidden"));
        assert_warns(&compiled, warning);
    }
}

#[test]
fn questionable_sections_are_accepted() {
    let empty = "parameters: []\nresources: []\noutputs: ''\nparameter_groups: {}";
    assert_warns(&compile_ok(empty, &[]), "");
    let groups = "parameter_groups: [{name: x, parameters: ['OS::stack_id']}]";
    assert_warns(&compile_ok(groups, &[]), "unknown key \"name\" is ignored");
    let strategy = "parameters: {p: a}\nparameter_merge_strategies: {p: append}";
    let compiled = compile_ok("parameters: {p: {type: string}}", &[strategy]);
    assert_warns(&compiled, "unknown merge strategy \"append\" is ignored");
}

#[test]
fn null_alias_removes_the_alias_of_an_earlier_environment() {
    let aliases = ["OS::Heat::None", "null"]
        .map(|target| format!("resource_registry: {{OS::Heat::RandomString: {target}}}"));
    let template = "resources: {r: {type: OS::Heat::RandomString}}";
    let compiled = compile_ok(template, &[&aliases[0], &aliases[1]]);
    let definition = compiled.resources[0].definition.as_ref().unwrap();
    assert_eq!(&*definition.type_name, "OS::Heat::RandomString");
}

#[test]
fn integer_property_drops_a_fraction() {
    let template = "resources: {r: {type: OS::Heat::RandomString, properties: {length: 4.7}}}";
    let compiled = compile_ok(template, &[]);
    assert_eq!(properties(&compiled, "r"), json!({"length": 4}));
    assert_warns(&compiled, "the fraction is dropped");
}

#[test]
fn and_and_or_skip_the_operands_after_a_decisive_one() {
    let template = |conditions: &str| {
        format!(
            "parameters: {{role: {{type: json, default: {{}}}}}}\nconditions: {{{conditions}}}\n\
             outputs: {{o: {{value: {{if: [c, true, false]}}}}}}"
        )
    };
    for (conditions, expected, warning) in [
        (
            "c: {or: [true, {get_param: [role, wanted]}]}",
            true,
            "this operand is skipped",
        ),
        (
            "c: {and: [true, false, nothing]}",
            false,
            "unknown condition \"nothing\"",
        ),
        ("c: {or: [true, d]}, d: {not: c}", true, ""),
        ("c: {or: [false, false, true]}", true, ""),
        (
            "c: true, unused: {get_param: role}",
            true,
            "the template will be rejected if a resource or output uses this condition",
        ),
    ] {
        let compiled = compile_ok(&template(conditions), &[]);
        assert_eq!(first_output(&compiled), Ok(json!(expected)), "{conditions}");
        assert_warns(&compiled, warning);
    }
    for (conditions, expected) in [
        (
            "c: {or: [false, nothing]}",
            "conditions.c.or: unknown condition",
        ),
        (
            "c: {or: [nothing, true]}",
            "conditions.c.or: unknown condition",
        ),
        (
            "c: {not: d}, d: {get_param: role}",
            "conditions.d.get_param: a condition must",
        ),
        ("c: {or: [true, {equals: [1]}]}", "equals takes"),
    ] {
        let found = compile_nested(&template(conditions), &[], "{}", false).unwrap_err();
        assert_eq!(found.list.len(), 1, "{found}");
        assert!(
            errors(&template(conditions), &[])[0].contains(expected),
            "{found}"
        );
    }
}

#[test]
fn output_that_cannot_be_evaluated_fails_only_when_it_is_read() {
    let template = |value: &str| {
        format!(
            "resources: {{unused: {{type: OS::Heat::None, condition: false}}}}\n\
             outputs: {{o: {{value: {value}}}}}"
        )
    };
    for (value, expected) in [
        ("{get_param: zz}", "The Parameter (zz) was not provided."),
        ("{get_resource: zz}", "unknown resource \"zz\""),
        ("[{get_resource: unused}]", "its condition is false"),
        ("{list_join: [',', [1]]}", "list items must be strings"),
    ] {
        let compiled = compile_ok(&template(value), &[]);
        assert!(
            first_output(&compiled).unwrap_err().contains(expected),
            "{value}"
        );
        assert_warns(&compiled, "the output has no value");
    }
    // In contrast, these values must be errors, because Heat rejects them.
    for value in [
        "{get_attr: [zz, a]}",
        "{if: [zz, 1, 2]}",
        "{list_join: a}",
        "{Ref: a}",
    ] {
        assert_eq!(errors(&template(value), &[]).len(), 1, "{value}");
    }
}

#[test]
fn failed_nested_output_fails_the_outputs_that_read_it_and_rejects_resources() {
    let files = [("n.yaml", "outputs: {bad: {value: {get_param: zz}}}")];
    let template = "resources: {n: {type: n.yaml}}\noutputs: {o: {value: {get_attr: [n, bad]}}}";
    let compiled = compile_nested(template, &files, "{}", false).unwrap();
    let expected = "Error in n output bad: The Parameter (zz) was not provided.";
    assert_eq!(first_output(&compiled), Err(expected.to_owned()));
    assert!(compiled.resources[0].definition.is_none());

    let template = "resources:\n  n: {type: n.yaml}\n  \
                    r: {type: OS::Heat::Value, properties: {value: {get_attr: [n, bad]}}}";
    let problems = compile_nested(template, &files, "{}", false).unwrap_err();
    assert!(
        problems
            .to_string()
            .contains(&format!("resources.r: {expected}")),
        "{problems}"
    );
}

#[test]
fn update_may_remove_a_nested_output_that_an_output_reads() {
    let files = [("n.yaml", "")];
    let template = "resources: {n: {type: n.yaml}}\noutputs: {o: {value: {get_attr: [n, gone]}}}";
    assert!(compile_nested(template, &files, "{}", false).is_err());
    let compiled = compile_nested(template, &files, "{}", true).unwrap();
    assert!(first_output(&compiled).unwrap_err().contains("\"gone\""));
}

#[test]
fn nested_parameters_convert_properties_as_in_heat() {
    let later = "{p: {get_attr: [z, a]}}";
    for (declaration, given, expected) in [
        ("string", "{p: null}", json!("")),
        ("json", "{p: null}", json!({})),
        ("string, default: a", "{p: null}", json!("a")),
        ("number", later, json!(0)),
        ("comma_delimited_list", later, json!([])),
        ("comma_delimited_list", "{p: [a, null]}", json!(["a", ""])),
        (
            "comma_delimited_list",
            "{p: [{a: b}, {c: 1}]}",
            json!([".member.0.a=b", ".member.1.c=1"]),
        ),
        ("string", "{}", json!("from the environment")),
    ] {
        let nested = format!(
            "parameters: {{p: {{type: {declaration}}}}}\n\
             resources: {{v: {{type: OS::Heat::Value, properties: {{value: {{get_param: p}}}}}}}}"
        );
        let template = format!(
            "resources: {{z: {{type: OS::Heat::None}}, n: {{type: n.yaml, properties: {given}}}}}"
        );
        let environment = match given {
            "{}" => "parameter_defaults: {p: from the environment}",
            _ => "{}",
        };
        let compiled = compile_nested(&template, &[("n.yaml", &nested)], environment, false);
        let value = &properties(&compiled.unwrap(), "n/v")["value"];
        assert_eq!(*value, expected, "{declaration} {given}");
    }
}

#[test]
fn template_must_match_the_template_that_it_overrides() {
    let facade = "parameters: {a: {type: string}, b: {type: string, default: b}}\n\
                  outputs: {o: {value: 1}}";
    let environment = "resource_registry: {My::T: facade.yaml, resources: {r: {My::T: own.yaml}}}";
    let check = |own: &str, is_update| {
        let files = [("facade.yaml", facade), ("own.yaml", own)];
        compile_nested(
            "resources: {r: {type: My::T}}",
            &files,
            environment,
            is_update,
        )
    };
    let declared = "parameters: {a: {type: string, default: a}}\n";
    for (own, expected) in [("", "Required property a"), (declared, "Attribute o")] {
        let expected = format!("{expected} for facade My::T missing in provider");
        let problem = &check(own, false).unwrap_err().list[0];
        assert_eq!(
            (problem.code, &problem.message),
            (ProblemCode::FacadeMismatch, &expected)
        );
        assert_warns(&check(own, true).unwrap(), &expected);
    }
    let complete = format!("{declared}outputs: {{o: {{value: 2}}}}");
    assert_warns(&check(&complete, false).unwrap(), "");
}

fn old_output(version: &str, value: &str) -> String {
    format!("heat_template_version: {version}\noutputs: {{o: {{value: {value}}}}}")
}

#[test]
fn invalid_call_of_a_newer_function_is_data() {
    for (version, value, expected) in [
        ("2015-10-15", "{filter: a}", json!({"filter": "a"})),
        ("newton", "{filter: a}", json!({"filter": "a"})),
        ("2014-10-16", "{digest: abc}", json!({"digest": "abc"})),
        ("2015-10-15", "{if: [c, 1, 2]}", json!({"if": ["c", 1, 2]})),
        (
            "ocata",
            "{make_url: {a: b}}",
            json!({"make_url": {"a": "b"}}),
        ),
        (
            "2013-05-23",
            "{contains: {get_param: OS::stack_name}}",
            json!({"contains": "s"}),
        ),
    ] {
        let compiled = compile_ok(&old_output(version, value), &[]);
        assert_eq!(first_output(&compiled), Ok(expected), "{value}");
        assert_warns(&compiled, "so the map is kept as a literal value");
    }
    assert!(!errors(&old_output("ocata", "{filter: a}"), &[]).is_empty());
}

#[test]
fn valid_call_of_a_newer_function_is_evaluated_with_a_warning() {
    let call = "{filter: [[a], [a, b]]}";
    for (version, value, warning) in [
        ("newton", call, "needs heat_template_version 2017-02-24"),
        ("ocata", call, ""),
        ("2013-05-23", "{'Fn::Split': [',', b]}", ""),
    ] {
        let compiled = compile_ok(&old_output(version, value), &[]);
        assert_eq!(first_output(&compiled), Ok(json!(["b"])), "{version}");
        assert_warns(&compiled, warning);
    }
}

#[test]
fn json_parameter_holds_a_string_or_null_and_keeps_it_when_supplied_again() {
    let template = "parameters: {p: {type: json}}\noutputs: {o: {value: {get_param: p}}}";
    let with = |value: &Json| {
        compile_ok(
            template,
            &[&json!({"parameters": {"p": value}}).to_string()],
        )
    };
    for expected in [
        json!("a"),
        json!("5"),
        json!("\"a\""),
        json!(""),
        Json::Null,
    ] {
        let first = with(&json!(expected.to_string()));
        assert_eq!(first_output(&first).as_ref(), Ok(&expected));
        assert_eq!(
            first_output(&with(&first.parameters["p"].value)),
            Ok(expected)
        );
    }
    assert!(!errors(template, &["parameters: {p: abc}"]).is_empty());
}

#[test]
fn placeholder_ignores_properties_that_cannot_be_computed() {
    let template = |value: &str| {
        format!("resources: {{r: {{type: OS::Heat::None, properties: {{a: {value}, b: 1}}}}}}")
    };
    for value in [
        "{get_param: zz}",
        "{list_join: [',', [{get_param: zz}]]}",
        "{str_split: [',', a, 3]}",
    ] {
        let compiled = compile_ok(&template(value), &[]);
        assert_eq!(properties(&compiled, "r"), json!({"b": 1}));
        assert_warns(&compiled, "OS::Heat::None ignores the property");
    }
    // Heat rejects these values even for `OS::Heat::None`, so they must be errors, not warnings.
    for value in [
        "{get_resource: zz}",
        "{get_attr: [zz, a]}",
        "{list_join: 1}",
    ] {
        assert!(!errors(&template(value), &[]).is_empty(), "{value}");
    }
}

#[test]
fn all_attributes_of_a_placeholder_are_an_empty_map() {
    let template = "resources: {r: {type: OS::Heat::None}}\noutputs: {o: {value: {get_attr: [r]}}}";
    assert_eq!(first_output(&compile_ok(template, &[])), Ok(json!({})));
}

#[test]
fn output_with_arguments_that_heat_checks_late_fails_only_when_it_is_read() {
    let repeat = |list| format!("{{repeat: {{template: x, for_each: {{x: {list}}}}}}}");
    let yaql = |expression| format!("{{yaql: {{expression: '{expression}', data: a}}}}");
    for value in [
        repeat("{get_param: OS::stack_name}"),
        yaql("$.data.format(1)"),
    ] {
        let compiled = compile_ok(&old_output("wallaby", &value), &[]);
        assert!(first_output(&compiled).is_err(), "{value}");
        assert_warns(&compiled, "the output has no value");
    }
    for value in [repeat("a"), yaql("$.data.format(")] {
        assert!(
            !errors(&old_output("wallaby", &value), &[]).is_empty(),
            "{value}"
        );
    }
}

#[test]
fn unknown_parameter_is_an_error_only_in_the_first_source_of_values() {
    let template = "parameters: {size: {type: number}}\noutputs: {o: {value: {get_param: size}}}";
    let (valid, misspelt) = ("parameters: {size: 1}", "parameters: {size: 2, sise: 3}");
    let compiled = compile_ok(template, &[valid, misspelt]);
    assert_eq!(first_output(&compiled), Ok(json!(2)));
    assert_warns(&compiled, "\"sise\" is ignored; did you mean size?");
    for environments in [
        [misspelt, valid],
        ["parameter_defaults: {size: 1}", misspelt],
    ] {
        assert!(!errors(template, &environments).is_empty());
    }
}

#[test]
fn environment_with_carriage_returns_may_start_with_a_comment() {
    let template = "parameters: {p: {type: number}}\noutputs: {o: {value: {get_param: p}}}";
    let compiled = compile_ok(template, &["# values\rparameters:\r  p: 1\r"]);
    assert_eq!(first_output(&compiled), Ok(json!(1)));
}

#[test]
fn event_sinks_are_ignored() {
    let compiled = compile_ok("", &["event_sinks: [{type: zaqar-queue, target: q}]"]);
    assert_warns(&compiled, "events are not sent to message queues");
}

#[test]
fn pattern_with_a_named_character_is_skipped() {
    let template = |pattern: &str| {
        format!(
            "parameters: {{p: {{type: string, default: a, \
             constraints: [{{allowed_pattern: '{pattern}'}}]}}}}"
        )
    };
    let compiled = compile_ok(&template(r"\N{LATIN SMALL LETTER A}+"), &[]);
    assert_warns(&compiled, "the pattern is not checked");
    assert!(!errors(&template(r"\\N{2}"), &[]).is_empty());
}

#[test]
fn snapshot_policy_retains_a_volume() {
    let template = |kind| format!("resources: {{r: {{type: {kind}, deletion_policy: Snapshot}}}}");
    let compiled = compile_ok(&template("OS::Cinder::Volume"), &[]);
    let definition = compiled.resources[0].definition.as_ref().unwrap();
    assert_eq!(definition.meta.deletion_policy, DeletionPolicy::Retain);
    assert_warns(&compiled, "`snapshot` is treated as `retain`");
    assert!(!errors(&template("OS::Heat::RandomString"), &[]).is_empty());
}
