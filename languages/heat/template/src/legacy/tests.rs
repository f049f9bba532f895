use anneal_definition::problem::Collector;

use super::*;
use crate::literal::write_json;

/// Translates a template and returns the result as JSON, or the reported errors.
fn translate(text: &str) -> String {
    let limits = Limits::default();
    let mut collector = Collector::new(100);
    let source = collector.source("t.yaml");
    let tree = Tree::read(text, &limits).unwrap();
    let mut reporter = Reporter {
        collector: &mut collector,
        source,
    };
    let tree = translate_legacy(tree, &limits, &mut reporter);
    match collector.finish() {
        Err(problems) => problems.to_string(),
        Ok(_) => {
            let mut out = String::new();
            write_json(tree.unwrap().root(), &[], &mut out);
            out
        }
    }
}

/// Translates a single value in a `2013-05-23` template and returns the result as JSON.
fn translate_value(text: &str) -> String {
    let template = format!("heat_template_version: 2013-05-23\nresources: {{r: {text}}}\n");
    let translated = translate(&template);
    let inner = translated
        .strip_prefix(r#"{"heat_template_version":"2013-05-23","resources":{"r":"#)
        .unwrap();
    inner.strip_suffix("}}").unwrap().to_owned()
}

#[test]
fn first_hot_version_functions_are_translated() {
    for (old, new) in [
        ("{Ref: r}", r#"{"get_resource":"r"}"#),
        ("{Ref: p}", r#"{"get_param":"p"}"#),
        ("{Ref: AWS::StackName}", r#"{"get_param":"OS::stack_name"}"#),
        ("{'Fn::Base64': {Ref: p}}", r#"{"get_param":"p"}"#),
        (
            "{'Fn::Join': ['', [a, {Ref: r}]]}",
            r#"{"list_join":["",["a",{"get_resource":"r"}]]}"#,
        ),
        (
            "{'Fn::Split': [',', 'a,b']}",
            r#"{"str_split":[",","a,b"]}"#,
        ),
        (
            "{'Fn::Replace': [{a: {Ref: p}}, b a]}",
            r#"{"str_replace":{"template":"b a","params":{"a":{"get_param":"p"}}}}"#,
        ),
        (
            "{'Fn::Select': [0, {Ref: p}]}",
            r#"{"Fn::Select":[0,{"get_param":"p"}]}"#,
        ),
        (
            "{'Fn::ResourceFacade': DeletionPolicy}",
            r#"{"resource_facade":"deletion_policy"}"#,
        ),
    ] {
        assert_eq!(translate_value(old), new, "{old}");
    }
    for same in [
        r#"{"Ref":["x"]}"#,
        r#"{"Ref":"x","b":1}"#,
        r#"{"Fn::Replace":"x"}"#,
        r#"{"Fn::GetAZs":""}"#,
    ] {
        assert_eq!(translate_value(same), same);
    }
}

#[test]
fn later_hot_versions_are_unchanged() {
    let text = r#"{"heat_template_version":"2014-10-16","resources":{"r":{"Ref":"r"}}}"#;
    assert_eq!(translate(text), text);
}

#[test]
fn cloudformation_sections_are_translated() {
    let translated = translate("
AWSTemplateFormatVersion: '2010-09-09'
Mappings: {Size: {small: {ram: 1, cpu: 2}, large: {ram: 4, cpu: 8}}}
Parameters:
  kind: {Type: String, NoEcho: 'true', AllowedValues: [small, large], MinLength: 2, MaxLength: 9, ConstraintDescription: one of two}
Conditions:
  isSmall: {'Fn::Equals': [{Ref: kind}, small]}
  other: {'Fn::Not': [{'Fn::Or': [isSmall, {Condition: isSmall}]}]}
Resources:
  a:
    Type: OS::Heat::Value
    Condition: other
    DependsOn: b
    Properties:
      value: ['Fn::FindInMap': [Size, small, ram], 'Fn::FindInMap': [Size, {Ref: kind}, cpu]]
Outputs:
  o: {Value: {'Fn::If': [other, {'Fn::GetAtt': [a, value]}, 1]}}
");
    let expected = concat!(
        r#"{"heat_template_version":"2021-04-16","parameters":{"kind":{"type":"string","hidden":"true","constraints":["#,
        r#"{"length":{"min":2,"max":9},"description":"one of two"},{"allowed_values":["small","large"],"description":"one of two"}]}},"#,
        r#""conditions":{"isSmall":{"equals":[{"get_param":"kind"},"small"]},"other":{"not":{"or":["isSmall","isSmall"]}}},"#,
        r#""resources":{"a":{"type":"OS::Heat::Value","condition":"other","depends_on":"b","properties":{"value":[1,{"Fn::FindInMap":["#,
        r#"{"small":{"ram":1,"cpu":2},"large":{"ram":4,"cpu":8}},{"get_param":"kind"},"cpu"]}]}}},"#,
        r#""outputs":{"o":{"value":{"if":["other",{"get_attr":["a","value"]},1]}}}}"#,
    );
    assert_eq!(translated, expected);
}

#[test]
fn errors_use_original_cloudformation_names() {
    let problems = translate(
        "
HeatTemplateFormatVersion: '2012-12-13'
Resource: {}
Parameters: {p: {type: String}}
Resources: {r: {Type: T, Property: {}}}
",
    );
    let expected = "\
t.yaml:2:28: HeatTemplateFormatVersion: unsupported format version; expected 2012-12-12
t.yaml:3:1: Resource: unknown section \"Resource\"; did you mean Resources?
t.yaml:4:18: Parameters.p.type: unknown key \"type\"; did you mean Type?
t.yaml:5:26: warning: Resources.r.Property: unknown key is ignored, as in Heat; did you mean Properties?
";
    assert_eq!(problems, expected);
}

#[test]
fn repeated_mapping_inlining_is_limited() {
    let keys: String = (0..2000).map(|key| format!("k{key}: {{a: 1}}, ")).collect();
    let call = "{'Fn::FindInMap': [M, {Ref: p}, a]}, ".repeat(2000);
    let problems = translate(&format!(
        "AWSTemplateFormatVersion: 2010-09-09\nMappings: {{M: {{{keys}}}}}\nResources: {{r: {{Properties: {{a: [{call}]}}}}}}\n"
    ));
    assert!(problems.contains("use smaller mappings"), "{problems}");
}
