//! Merges a patch into the stored template for a full recompilation. This is required for stacks
//! with nested templates or groups, where a small change can affect many resources.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::nested::NESTED;
use anneal_definition::problem::Collector;
use anneal_definition::provider::COMPUTED_MARKER;
use anneal_definition::{
    Limits, ParameterValues, PatchedTemplate, Problems, SourceText, StoredText,
};
use serde_json::Value as Json;

use super::document::PatchDocument;
use crate::compile::nested::is_composite_type;
use crate::environment::Environment;
use crate::literal::Reporter;
use crate::render::{indent, stored_tree, write_entry};
use crate::source::{finish, read};
use crate::tree::{Entry, NodeKind, NodeRef, Tree};
use anneal_definition::ProblemCode;

/// Returns whether a patch requires recompiling the whole stack.
pub(crate) fn needs_full_compile(
    patch: SourceText<'_>,
    environment: &str,
    parameters: &ParameterValues,
    limits: &Limits,
) -> bool {
    if parameters.contains_key(NESTED) || parameters.contains_key(COMPUTED_MARKER) {
        return true;
    }
    // Ignore parse errors here. The compilation reports them.
    let mut discarded = Collector::new(0);
    let source = discarded.source("");
    let mut merged = Environment::default();
    if let Ok(tree) = Tree::read(environment, limits) {
        let mut reporter = Reporter {
            collector: &mut discarded,
            source,
        };
        merged.merge(tree.root(), &mut reporter);
    }
    let tree = Tree::read(patch.text, limits).ok();
    let resources = tree.as_ref().and_then(|tree| tree.root().get("resources"));
    let mut resources = resources.and_then(NodeRef::entries).into_iter().flatten();
    resources.any(|resource| {
        let type_name = resource.value.get("type").and_then(NodeRef::text);
        let resolved = merged
            .registry
            .resolve(resource.name(), type_name.unwrap_or_default());
        resolved.is_ok_and(|type_name| is_composite_type(&type_name))
    })
}

/// Applies a patch to the stored template.
///
/// # Errors
///
/// Returns an error if the patch document is invalid.
pub(crate) fn merge_patch(
    stored: StoredText<'_>,
    patch: SourceText<'_>,
    overrides: &BTreeMap<String, Json>,
    limits: &Limits,
) -> Result<PatchedTemplate, Problems> {
    let mut collector = Collector::new(limits.problems);
    let whole = merge_patch_into(stored, patch, overrides, limits, &mut collector);
    finish(collector, whole, |_, _| {})
}

fn merge_patch_into(
    stored: StoredText<'_>,
    patch: SourceText<'_>,
    overrides: &BTreeMap<String, Json>,
    limits: &Limits,
    collector: &mut Collector,
) -> Option<PatchedTemplate> {
    let source = collector.source(patch.name);
    let tree = read(patch.text, source, limits, collector)?;
    let mut document = PatchDocument::read(tree.root(), &mut Reporter { collector, source })?;
    for (name, node) in &document.removed {
        if !stored.fragments.contains_key(*name) {
            let known = stored.fragments.keys().map(String::as_str);
            let message = format!("unknown resource {name:?}");
            let message = ProblemCode::UnknownResource
                .message(message)
                .with("name", name);
            let path = "remove".to_owned();
            collector.unknown_word(source, node.position(), path, message, name, known);
        }
    }
    let given = stored.parameters.iter();
    let given = given.filter(|(name, value)| value.given && !name.starts_with('$'));
    let mut parameters: BTreeMap<String, Json> = given
        .map(|(name, value)| (name.clone(), value.value.clone()))
        .collect();
    document.add_parameters(overrides, source);
    for (name, value) in document.given() {
        match value {
            Json::Null => parameters.remove(name),
            value => parameters.insert(name.clone(), value.clone()),
        };
    }
    let template = text(&document, stored);
    match template {
        Ok(template) => Some(PatchedTemplate {
            template,
            parameters,
        }),
        Err(error) => {
            collector.error(source, Default::default(), String::new(), error.to_string());
            None
        }
    }
}

fn text(
    document: &PatchDocument<'_>,
    stored: StoredText<'_>,
) -> Result<String, crate::RenderError> {
    let mut out = String::new();
    let head = stored_tree("the head", stored.head)?;
    let section = |name: &str| head.root().get(name).and_then(NodeRef::entries);
    for entry in head.root().entries().into_iter().flatten() {
        if !["outputs", "moved"].contains(&entry.name()) {
            write_entry(entry.name(), entry.value, 0, &mut out);
        }
    }
    let mut moved: BTreeMap<&str, &str> = section("moved")
        .into_iter()
        .flatten()
        .filter_map(|entry| Some((entry.name(), entry.value.text()?)))
        .collect();
    let renamed = document.moved.iter();
    moved.extend(renamed.map(|(old, new)| (old.as_str(), new.as_str())));
    let lines = moved.iter().map(|(old, new)| {
        let (old, new) = (Json::from(*old), Json::from(*new));
        format!("  {old}: {new}\n")
    });
    put_section("moved", lines.collect(), &mut out);

    let set: BTreeMap<&str, Entry<'_>> = document
        .resources
        .iter()
        .map(|entry| (entry.name(), *entry))
        .collect();
    let names: BTreeSet<&str> = stored.fragments.keys().map(String::as_str).collect();
    let names = names
        .into_iter()
        .chain(set.keys().copied())
        .collect::<BTreeSet<_>>();
    let mut resources = String::new();
    for name in names {
        if let Some(entry) = set.get(name) {
            put(name, entry.value, &mut resources);
        } else if !document.removed.contains_key(name) {
            let tree = stored_tree(name, &stored.fragments[name])?;
            put(name, tree.root(), &mut resources);
        }
    }
    put_section("resources", resources, &mut out);

    let mut outputs = String::new();
    let old = section("outputs").into_iter().flatten();
    let old = old.filter(|entry| !document.outputs.contains_key(entry.name()));
    for entry in old.chain(document.outputs.values().copied()) {
        if entry.value.kind() != NodeKind::Null {
            put(entry.name(), entry.value, &mut outputs);
        }
    }
    put_section("outputs", outputs, &mut out);
    Ok(out)
}

fn put(name: &str, value: NodeRef<'_>, out: &mut String) {
    indent(2, out);
    write_entry(name, value, 2, out);
}

fn put_section(name: &str, lines: String, out: &mut String) {
    if !lines.is_empty() {
        out.push_str(name);
        out.push_str(":\n");
        out.push_str(&lines);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use anneal_definition::ParameterValue;

    #[test]
    fn patch_is_merged_into_the_template_verbatim() {
        let fragments = [
            ("a", r#"{"type":"A"}"#),
            ("b", r#"{"type":"B"}"#),
            ("c", r#"{"type":"C"}"#),
        ];
        let fragments = fragments.map(|(name, text)| (name.to_owned(), text.to_owned()));
        let value = |value: Json, given| ParameterValue {
            value,
            hidden: false,
            given,
        };
        let parameters = ParameterValues::from([
            ("x".to_owned(), value(json!(1), true)),
            ("y".to_owned(), value(json!(1), true)),
            ("z".to_owned(), value(json!(1), false)),
        ]);
        let stored = StoredText {
            head: r#"{"heat_template_version":"2021-04-16","outputs":{"o":{"value":1},"p":{"value":2}}}"#,
            environment: "{}",
            fragments: &fragments.into(),
            parameters: &parameters,
        };
        let patch = SourceText {
            name: "patch",
            text: "resources: { d: { type: D, properties: { mode: 0644 } } }\nremove: [a]\nmoved: { b: d }\n\
                   outputs: { o: , q: { value: no } }\nparameters: { x: }\n",
        };
        let overrides = BTreeMap::from([("z".to_owned(), json!("5"))]);
        let whole = merge_patch(stored, patch, &overrides, &Limits::default()).unwrap();
        let expected = "heat_template_version: 2021-04-16
moved:
  \"b\": \"d\"
resources:
  c:
    type: C
  d:
    type: D
    properties:
      mode: 0644
outputs:
  p:
    value: 2
  q:
    value: no
";
        assert_eq!(whole.template, expected);
        assert_eq!(
            whole.parameters,
            BTreeMap::from([("y".to_owned(), json!(1)), ("z".to_owned(), json!("5"))])
        );
    }
}
