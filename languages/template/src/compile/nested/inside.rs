//! What a nested template is given and gives, for whoever wants to see it. Nothing is stored of that, so its stack is compiled again.

use std::cell::RefCell;
use std::collections::BTreeSet;

use anneal_definition::nested::{ALL_GROUPS, Inside};
use anneal_definition::value::{Entries, Value};
use anneal_definition::{
    CompiledOutput, CompiledResource, Known, Lookup, ParameterValue, body, budget,
};

use super::group::Member;
use super::join::{self, Joint, references_in};
use super::template::Loaded;
use crate::evaluate::evaluate_value;
use crate::function;
use crate::parameter::Parameters;

/// Maximum depth to which the outputs of nested templates are evaluated recursively. Each level
/// takes stack space; deeper outputs fall back to the values that the resources report.
const MAX_LOOKUP_DEPTH: usize = 64;

/// The nested template that is looked for while a stack is compiled.
#[derive(Debug)]
pub(crate) struct Wanted {
    /// The name of the resource that it stands for.
    pub(crate) name: String,
    pub(crate) found: RefCell<Option<Inside>>,
}

impl Wanted {
    /// Notes the template of a resource, if it is this one.
    pub(super) fn note(
        &self,
        name: &str,
        loaded: &Loaded,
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
        *self.found.borrow_mut() = Some(Inside {
            description: described.map_or("", |text| text.written()).to_owned(),
            parameters: given.collect(),
            outputs: outputs.to_vec(),
            ..Inside::default()
        });
    }

    /// Notes a group, if it is this one.
    pub(super) fn note_group(&self, name: &str, members: &[Member]) {
        if self.name != name {
            return;
        }
        let members = members.iter().map(|member| {
            let mut said = Entries::new();
            said.insert("type".to_owned(), Value::Text(member.type_name.clone()));
            said.insert(
                "properties".to_owned(),
                Value::Map(member.properties.clone()),
            );
            if member.metadata != Value::Null {
                said.insert("metadata".to_owned(), member.metadata.clone());
            }
            giving(&member.name, &Value::Map(said))
        });
        *self.found.borrow_mut() = Some(Inside {
            members: members.collect(),
            ..Inside::default()
        });
    }

    /// Records the entries of a group's `removal_policies`, if all groups are selected.
    pub(super) fn note_removal_entries(&self, name: &str, entries: BTreeSet<String>) {
        if self.name == ALL_GROUPS {
            let mut found = self.found.borrow_mut();
            let all = found.get_or_insert_default();
            all.removal_entries.insert(name.to_owned(), entries);
        }
    }

    /// Notes what that group gives.
    pub(super) fn note_attributes(&self, name: &str, joint: &Joint) {
        if self.name == ALL_GROUPS {
            let attributes = joint.of_group(name).into_iter();
            let references = attributes.filter(|(attribute, _)| *attribute == "refs_map");
            let mut found = self.found.borrow_mut();
            let outputs = &mut found.get_or_insert_default().outputs;
            outputs.extend(references.map(|(_, value)| giving(name, &value)));
        }
        if self.name != name {
            return;
        }
        if let Some(inside) = &mut *self.found.borrow_mut() {
            let attributes = joint.of_group(name).into_iter();
            let attributes = attributes.map(|(attribute, value)| giving(attribute, &value));
            inside.outputs = attributes.collect();
        }
    }

    /// These outputs, and all that is wanted with them: so that whatever it refers to is there.
    pub(crate) fn with(&self, outputs: &[CompiledOutput]) -> Vec<CompiledOutput> {
        let found = self.found.borrow();
        let own = found.iter().flat_map(|inside| {
            let parameters = inside.parameters.iter().map(|(value, _)| value);
            parameters.chain(&inside.outputs).chain(&inside.members)
        });
        outputs.iter().chain(own).cloned().collect()
    }

    /// What was found. `resources`: all of the stack.
    pub(crate) fn end(self, resources: Vec<CompiledResource>) -> Option<Inside> {
        let mut found = self.found.into_inner()?;
        let stems = resources.into_iter().filter_map(|resource| {
            let definition = resource.definition?;
            (*definition.type_name == *join::TYPE).then_some((resource.name, definition.body))
        });
        found.stems = stems.collect();
        Some(found)
    }
}

fn parameter(name: &str, value: &Value, known: &ParameterValue) -> CompiledOutput {
    giving(name, &value.clone().marked(known.hidden))
}

fn giving(name: &str, value: &Value) -> CompiledOutput {
    let mut references = BTreeSet::new();
    references_in(value, &mut references);
    CompiledOutput {
        name: name.to_owned(),
        description: None,
        body: body::encode_output(value),
        references: references.into_iter().collect(),
    }
}

/// Values of all resources, those included that stand for others, whether they are there or not.
pub struct Through<'a> {
    /// What there is inside.
    pub inside: &'a Inside,
    /// Values of the resources themselves.
    pub values: &'a dyn Lookup,
}

impl Through<'_> {
    fn stem(&self, resource: &str, property: &str, key: Option<&str>) -> Option<Option<Known>> {
        let body = self.inside.stems.get(resource)?;
        if budget::depth() > MAX_LOOKUP_DEPTH {
            return None;
        }
        // Decoding JSON takes about one step for every eight bytes.
        budget::spend(body.len() / 8).ok()?;
        let (_, mut properties) = body::decode_resource(body, function::resolve).ok()?;
        let mut value = properties.shift_remove(property)?;
        if let (Some(key), Value::Map(entries)) = (key, &mut value) {
            value = entries.shift_remove(key).unwrap_or(Value::Null);
        }
        let found = evaluate_value(value, self).ok();
        let found = found.filter(|found| found.unknown.is_empty());
        Some(found.map(|found| Known {
            value: found.value,
            sensitive: !found.sensitive.is_empty(),
        }))
    }
}

impl Lookup for Through<'_> {
    fn stack_id(&self) -> Option<String> {
        self.values.stack_id()
    }

    fn reference_id(&self, resource: &str) -> Option<Known> {
        let found = self.stem(resource, "reference_id", None);
        found.unwrap_or_else(|| self.values.reference_id(resource))
    }

    fn attribute(&self, resource: &str, attribute: &str) -> Option<Known> {
        let found = self.stem(resource, "attributes", Some(attribute));
        found.unwrap_or_else(|| self.values.attribute(resource, attribute))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use std::sync::Arc;

    use serde_json::json;

    use super::*;
    use crate::{compile, evaluate_output, inside};
    use anneal_definition::nested::is_kept;
    use anneal_definition::{
        AttributeSchema, Files, Input, Limits, MapCatalog, SourceText, TypeSchema,
    };

    /// Every resource is there.
    struct All;

    impl Lookup for All {
        fn stack_id(&self) -> Option<String> {
            None
        }

        fn reference_id(&self, resource: &str) -> Option<Known> {
            Some(known(format!("id of {resource}")))
        }

        fn attribute(&self, resource: &str, attribute: &str) -> Option<Known> {
            Some(known(format!("{attribute} of {resource}")))
        }
    }

    fn known(text: String) -> Known {
        Known {
            value: text.into(),
            sensitive: false,
        }
    }

    #[test]
    fn a_nested_template_tells_what_it_is_given_and_gives() {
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
        };
        let compiled = compile(&input).unwrap();
        let hides = |(name, value): (&String, &ParameterValue)| value.hidden && !is_kept(name);
        assert!(
            compiled.parameters.iter().any(hides),
            "the page has a hidden parameter"
        );
        assert!(inside(&input, "first").unwrap().is_none());
        let found = inside(&input, "page").unwrap().expect("it is there");
        assert_eq!(found.description, "a page");
        let through = Through {
            inside: &found,
            values: &All,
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
        assert!(found.parameters[1].1, "it is hidden");
        let outputs: Vec<_> = found.outputs.iter().map(value).collect();
        let ids = json!(["id of page/all/0", "id of page/all/1"]);
        let expected = [
            ("ids".to_owned(), ids),
            ("value".to_owned(), json!("value of page/own")),
        ];
        assert_eq!(outputs, expected);
    }
}
