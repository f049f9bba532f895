use anneal_definition::Limits;
use anneal_definition::problem::Collector;

use super::*;
use crate::tree::Tree;

fn merged(texts: &[&str]) -> Result<Environment, String> {
    let mut collector = Collector::new(100);
    let mut environment = Environment::default();
    for text in texts {
        let source = collector.source("env.yaml");
        let tree = Tree::read(text, &Limits::default()).unwrap();
        environment.merge(
            tree.root(),
            &mut Reporter {
                collector: &mut collector,
                source,
            },
        );
    }
    collector
        .finish()
        .map(|_| environment)
        .map_err(|problems| problems.to_string())
}

#[test]
fn resource_alias_beats_exact_alias_beats_longest_wildcard() {
    let environment = merged(&["
resource_registry:
  \"A::*\": \"B::*\"
  \"A::C::*\": D
  A::X: Y
  resources:
    web:
      A::X: Z
"])
    .unwrap();
    let resolve =
        |resource: &str, name: &str| environment.registry.resolve(resource, name).unwrap();
    assert_eq!(resolve("web", "A::X"), "Z");
    assert_eq!(resolve("db", "A::X"), "Y");
    assert_eq!(resolve("db", "A::Q"), "B::Q");
    assert_eq!(resolve("db", "A::C::Q"), "D");
    assert_eq!(resolve("db", "E"), "E");
    let again = merged(&[&environment.normal_form()]).unwrap();
    assert_eq!(again.normal_form(), environment.normal_form());
}

#[test]
fn hooks_and_restricted_actions_apply_to_all_matching_names() {
    let environment = merged(&[
        "resource_registry: {resources: {\"*\": {hooks: pre-create}, web: {restricted_actions: [update, replace]}}}",
        "resource_registry: {resources: {web: {hooks: [pre-update, post-delete]}}}",
    ]);
    let environment = environment.unwrap();
    let again = merged(&[&environment.normal_form()]).unwrap();
    assert_eq!(again.normal_form(), environment.normal_form());
    let mut web = anneal_definition::Meta::default();
    again.registry.guards.apply_to("web", &mut web);
    let hooks: Vec<&str> = web.hooks.iter().map(String::as_str).collect();
    assert_eq!(hooks, ["post-delete", "pre-create", "pre-update"]);
    assert_eq!(web.restricted_actions.len(), 2);
    let mut db = anneal_definition::Meta::default();
    again.registry.guards.apply_to("db", &mut db);
    assert_eq!((db.hooks.len(), db.restricted_actions.len()), (1, 0));
}

#[test]
fn alias_cycle_is_rejected() {
    let environment = merged(&["resource_registry: {A: B, B: A}"]).unwrap();
    assert!(
        environment
            .registry
            .resolve("r", "A")
            .unwrap_err()
            .contains("cycle")
    );
}

#[test]
fn the_later_environment_wins() {
    let environment = merged(&[
        "parameters: {a: 1, b: 1}",
        "parameters: {b: 2}\nparameter_defaults: {c: 3}",
    ])
    .unwrap();
    assert_eq!(environment.parameters["a"].value, 1);
    assert_eq!(environment.parameters["b"].value, 2);
    assert_eq!(environment.defaults["c"].value, 3);
}

#[test]
fn null_in_later_environment_keeps_earlier_value() {
    let environment = merged(&[
        "parameters: {a: 1, b: }\nparameter_defaults: {c: 3}",
        "parameters: {a: , b: 2}\nparameter_defaults: {c: ~}",
    ])
    .unwrap();
    assert_eq!(environment.parameters["a"].value, 1);
    assert_eq!(environment.parameters["b"].value, 2);
    assert_eq!(environment.defaults["c"].value, 3);
}

#[test]
fn first_environment_determines_merge_strategy() {
    const STRATEGIES: &str =
        "parameter_merge_strategies: {default: merge, deep: deep_merge, last: overwrite}\n";
    let values = |values: &str| format!("{STRATEGIES}parameter_defaults: {{{values}}}");
    let first = values(
        "text: a, list: [a], comma: 'a,b', number: 1, map: {a: {b: 1}}, deep: {a: {b: x, c: [1]}}, last: a",
    );
    let second = values(
        "text: b, list: [b], comma: c, number: 2, map: {a: {c: 1}}, deep: {a: {b: y, c: [2]}, d: ~}, last: b",
    );
    let third = "parameter_defaults: {text: c}";
    let mut environment = merged(&[&first, &second, third]).unwrap();
    let template = "{text: {type: string}, list: {type: comma_delimited_list}, comma: {type: comma_delimited_list}, \
            number: {type: number}, map: {type: json}, deep: {type: json}, last: {type: string}}";
    let tree = Tree::read(template, &Limits::default()).unwrap();
    let mut collector = Collector::new(100);
    let source = collector.source("t.yaml");
    let mut reporter = Reporter {
        collector: &mut collector,
        source,
    };
    let declared = parameter::declarations(tree.root(), &mut reporter);
    environment.merge_values(&declared, &mut collector);
    collector.finish().unwrap();
    let merged: BTreeMap<&str, String> = environment
        .defaults
        .iter()
        .map(|(name, given)| (name.as_str(), given.value.to_string()))
        .collect();
    let expected = BTreeMap::from([
        ("comma", r#"["a","b","c"]"#.to_owned()),
        ("deep", r#"{"a":{"b":"xy","c":[1,2]}}"#.to_owned()),
        ("last", r#""b""#.to_owned()),
        ("list", r#"["a","b"]"#.to_owned()),
        ("map", r#"{"a":{"c":1}}"#.to_owned()),
        ("number", "3".to_owned()),
        ("text", r#""abc""#.to_owned()),
    ]);
    assert_eq!(merged, expected);
}

#[test]
fn conflicting_merge_strategies_are_reported() {
    let error = merged(&[
        "parameter_defaults: {a: 1}",
        "parameter_merge_strategies: {a: merge, b: mrege}\nparameter_defaults: {a: 2}",
    ])
    .unwrap_err();
    let expected = "\
env.yaml:1:43: warning: parameter_merge_strategies.b: unknown merge strategy \"mrege\" is ignored; did you mean merge?
env.yaml:2:25: parameter_defaults.a: the merge strategy for this parameter conflicts with an earlier environment
";
    assert_eq!(error, expected);
}

#[test]
fn misspelt_sections_and_hooks_are_reported() {
    let error = merged(&["
parameter: {}
event_sinks: []
parameter_merge_strategies: {}
resource_registry:
  A: B
  resources:
    db: {hooks: pre-crate}
"])
    .unwrap_err();
    let expected = "\
env.yaml:2:1: parameter: unknown section \"parameter\"; did you mean parameters?
env.yaml:8:17: resource_registry.resources.db.hooks: \"pre-crate\" is not one of pre-create, pre-update, pre-delete, post-create, post-update, post-delete
";
    assert_eq!(error, expected);
}
