//! Exposes the parameters and outputs of a nested template for inspection. These are not stored, so
//! the stack is recompiled to obtain them.

use std::cell::RefCell;
use std::collections::BTreeSet;

use crate::eval::{evaluate_value, function};
use anneal_definition::nested::{ALL_GROUPS, NestedView};
use anneal_definition::value::{Entries, Value};
use anneal_definition::{
    CompiledOutput, CompiledResource, KnownValue, Lookup, ParameterValue, body, budget,
};

use super::group::Member;
use super::join::{self, ExpandedComposite, references_in};
use super::template::LoadedTemplate;
use crate::parameter::Parameters;

/// Maximum depth to which the outputs of nested templates are evaluated recursively. Each level
/// takes stack space; deeper outputs fall back to the values that the resources report.
const MAX_LOOKUP_DEPTH: usize = 64;

/// Names a nested template or group to inspect. While compiling the stack, the compiler records the
/// target's parameters, outputs and members in `found`.
#[derive(Debug)]
pub(crate) struct InspectionTarget {
    /// The resource's full name in the stack.
    pub(crate) name: String,
    pub(crate) found: RefCell<Option<NestedView>>,
}

impl InspectionTarget {
    /// Records a nested template's parameters and outputs, if `name` is the resource that the
    /// caller asked to inspect.
    pub(super) fn capture_template(
        &self,
        name: &str,
        loaded: &LoadedTemplate,
        parameters: &Parameters,
        outputs: &[CompiledOutput],
    ) {
        if self.name != name {
            return;
        }
        let given = parameters.names().filter_map(|name| {
            let known = parameters.get(name)??;
            let value = parameters.expression(name).cloned();
            let value = value.unwrap_or_else(|| Value::from_json(&known.value));
            Some((parameter(name, &value, known), known.hidden))
        });
        let described = loaded.tree.root().get("description");
        *self.found.borrow_mut() = Some(NestedView {
            description: described.map_or("", |text| text.raw_text()).to_owned(),
            parameters: given.collect(),
            outputs: outputs.to_vec(),
            ..NestedView::default()
        });
    }

    /// Records the member definitions of the group `name`, if that group is being inspected.
    pub(super) fn capture_group(&self, name: &str, members: &[Member]) {
        if self.name != name {
            return;
        }
        let members = members.iter().map(|member| {
            let mut fields = Entries::new();
            fields.insert("type".to_owned(), Value::Text(member.type_name.clone()));
            fields.insert(
                "properties".to_owned(),
                Value::Map(member.properties.clone()),
            );
            if member.metadata != Value::Null {
                fields.insert("metadata".to_owned(), member.metadata.clone());
            }
            encode_as_output(&member.name, &Value::Map(fields))
        });
        *self.found.borrow_mut() = Some(NestedView {
            members: members.collect(),
            ..NestedView::default()
        });
    }

    /// Adds the `removal_policies` entries of the group `name` to the inspection result. Does
    /// nothing unless all groups are being inspected (`ALL_GROUPS`).
    pub(super) fn capture_removal_entries(&self, name: &str, entries: BTreeSet<String>) {
        if self.name == ALL_GROUPS {
            let mut found = self.found.borrow_mut();
            let all = found.get_or_insert_default();
            all.removal_entries.insert(name.to_owned(), entries);
        }
    }

    /// Records a group's attributes, if `name` is the group that the caller asked to inspect. If
    /// the caller asked for `ALL_GROUPS`, records just the `refs_map` attribute of every group.
    pub(super) fn capture_attributes(&self, name: &str, joint: &ExpandedComposite) {
        if self.name == ALL_GROUPS {
            let attributes = joint.group_attributes(name).into_iter();
            let references = attributes.filter(|(attribute, _)| *attribute == "refs_map");
            let mut found = self.found.borrow_mut();
            let outputs = &mut found.get_or_insert_default().outputs;
            outputs.extend(references.map(|(_, value)| encode_as_output(name, &value)));
        }
        if self.name != name {
            return;
        }
        if let Some(inside) = &mut *self.found.borrow_mut() {
            let attributes = joint.group_attributes(name).into_iter();
            let attributes =
                attributes.map(|(attribute, value)| encode_as_output(attribute, &value));
            inside.outputs = attributes.collect();
        }
    }

    /// Returns `outputs` plus the parameters, outputs and members that the `capture_*` methods
    /// recorded.
    ///
    /// The recorded values may reference other nested templates or groups. Treating the values as
    /// stack outputs forces the compiler to generate definitions for those templates and groups,
    /// which are omitted if nothing references them.
    pub(crate) fn extend_outputs(&self, outputs: &[CompiledOutput]) -> Vec<CompiledOutput> {
        let found = self.found.borrow();
        let own = found.iter().flat_map(|inside| {
            let parameters = inside.parameters.iter().map(|(value, _)| value);
            parameters.chain(&inside.outputs).chain(&inside.members)
        });
        outputs.iter().chain(own).cloned().collect()
    }

    /// Returns the data recorded about the inspected template or group, or `None` if the
    /// compilation did not encounter it. `resources` must be all resources of the stack.
    pub(crate) fn finish(self, resources: Vec<CompiledResource>) -> Option<NestedView> {
        let mut found = self.found.into_inner()?;
        let composites = resources.into_iter().filter_map(|resource| {
            let definition = resource.definition?;
            (*definition.type_name == *join::TYPE).then_some((resource.name, definition.body))
        });
        found.composites = composites.collect();
        Some(found)
    }
}

fn parameter(name: &str, value: &Value, known: &ParameterValue) -> CompiledOutput {
    encode_as_output(name, &value.clone().marked(known.hidden))
}

fn encode_as_output(name: &str, value: &Value) -> CompiledOutput {
    let mut references = BTreeSet::new();
    references_in(value, &mut references);
    CompiledOutput {
        name: name.to_owned(),
        description: None,
        body: body::encode_output(value),
        references: references.into_iter().collect(),
    }
}

/// Wraps another [`Lookup`] to also provide the attributes of nested templates and groups. Those
/// attributes are computed on demand, so they are available even before the template or group has
/// been created.
pub(crate) struct NestedLookup<'a> {
    /// Supplies the encoded definitions of the nested templates and groups.
    pub(crate) view: &'a NestedView,
    /// The values reported by deployed resources.
    pub(crate) values: &'a dyn Lookup,
}

impl NestedLookup<'_> {
    fn composite_value(
        &self,
        resource: &str,
        property: &str,
        key: Option<&str>,
    ) -> Option<Option<KnownValue>> {
        let body = self.view.composites.get(resource)?;
        if budget::depth() > MAX_LOOKUP_DEPTH {
            return None;
        }
        // Charge the work budget for decoding the body, at about one step per eight bytes of JSON.
        budget::spend(body.len() / 8).ok()?;
        let (_, mut properties) = body::decode_resource(body, function::resolve).ok()?;
        let mut value = properties.shift_remove(property)?;
        if let (Some(key), Value::Map(entries)) = (key, &mut value) {
            value = entries.shift_remove(key).unwrap_or(Value::Null);
        }
        let found = evaluate_value(value, self).ok();
        let found = found.filter(|found| found.unknown.is_empty());
        Some(found.map(|found| KnownValue {
            value: found.value,
            sensitive: !found.sensitive.is_empty(),
        }))
    }
}

impl Lookup for NestedLookup<'_> {
    fn stack_id(&self) -> Option<String> {
        self.values.stack_id()
    }

    fn reference_id(&self, resource: &str) -> Option<KnownValue> {
        let found = self.composite_value(resource, "reference_id", None);
        found.unwrap_or_else(|| self.values.reference_id(resource))
    }

    fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue> {
        let found = self.composite_value(resource, "attributes", Some(attribute));
        found.unwrap_or_else(|| self.values.attribute(resource, attribute))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use std::sync::Arc;

    use serde_json::json;

    use super::*;
    use crate::{compile, evaluate_output, inspect_nested};
    use anneal_definition::nested::is_internal_parameter;
    use anneal_definition::{
        AttributeSchema, Files, Input, Limits, MapCatalog, SourceText, TypeSchema,
    };

    /// A lookup in which every resource exists.
    struct FakeLookup;

    impl Lookup for FakeLookup {
        fn stack_id(&self) -> Option<String> {
            None
        }

        fn reference_id(&self, resource: &str) -> Option<KnownValue> {
            Some(known(format!("id of {resource}")))
        }

        fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue> {
            Some(known(format!("{attribute} of {resource}")))
        }
    }

    fn known(text: String) -> KnownValue {
        KnownValue {
            value: text.into(),
            sensitive: false,
        }
    }

    #[test]
    fn inspection_returns_parameters_and_outputs() {
        let page = r#"
heat_template_version: 2021-04-16
description: a page
parameters: {size: {type: number, default: 2}, word: {type: string, hidden: true}}
resources:
  own: {type: T}
  all: {type: OS::Heat::ResourceGroup, properties: {count: {get_param: size}, resource_def: {type: T}}}
outputs:
  value: {value: {get_attr: [own, value]}}
  ids: {value: {get_attr: [all, refs]}}
"#;
        let template = r#"
heat_template_version: 2021-04-16
resources:
  first: {type: T}
  page: {type: page.yaml, properties: {word: {get_attr: [first, value]}}}
"#;
        let known = TypeSchema {
            attributes: [("value".to_owned(), AttributeSchema::default())].into(),
            any_property: true,
            ..TypeSchema::default()
        };
        let text = SourceText {
            name: "book.yaml",
            text: template,
        };
        let input = Input {
            stack_name: "book",
            namespace: "default",
            template: text,
            environments: &[],
            parameters: &BTreeMap::new(),
            files: &Files::from([("page.yaml".to_owned(), Arc::from(page.as_bytes()))]),
            previous: None,
            delegated: None,
            catalog: &MapCatalog {
                types: [("T".to_owned(), known)].into(),
            },
            limits: &Limits::default(),
            uuid_tag: None,
        };
        let compiled = compile(&input).unwrap();
        let hides = |(name, value): (&String, &ParameterValue)| {
            value.hidden && !is_internal_parameter(name)
        };
        assert!(
            compiled.parameters.iter().any(hides),
            "the page has a hidden parameter"
        );
        assert!(inspect_nested(&input, "first").unwrap().is_none());
        let found = inspect_nested(&input, "page")
            .unwrap()
            .expect("`page` is a nested template");
        assert_eq!(found.description, "a page");
        let through = NestedLookup {
            view: &found,
            values: &FakeLookup,
        };
        let value = |output: &CompiledOutput| {
            let value = evaluate_output(&output.body, &through).unwrap().value;
            (output.name.clone(), value)
        };
        let given: Vec<_> = found.parameters.iter().map(|(it, _)| value(it)).collect();
        let expected = [
            ("size".to_owned(), json!(2)),
            ("word".to_owned(), json!("value of first")),
        ];
        assert_eq!(given, expected);
        assert!(found.parameters[1].1, "`word` is hidden");
        let outputs: Vec<_> = found.outputs.iter().map(value).collect();
        let ids = json!(["id of page/all/0", "id of page/all/1"]);
        let expected = [
            ("ids".to_owned(), ids),
            ("value".to_owned(), json!("value of page/own")),
        ];
        assert_eq!(outputs, expected);
    }
}
