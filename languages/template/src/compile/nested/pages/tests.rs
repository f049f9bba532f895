use std::sync::Arc;

use anneal_definition::nested::NestedView;
use anneal_definition::{
    Compiled, Files, Input, KnownValue, Limits, Lookup, MapCatalog, SourceText, TypeSchema,
};
use serde_json::{Value as Json, json};

use super::*;
use crate::compile::nested::NestedLookup;
use crate::{compile, evaluate_output};

const COUNT: usize = MAX_UNPAGED_MEMBERS + 1;

/// A stack in which every resource exists, and names itself in its values.
struct Deployed;

impl Lookup for Deployed {
    fn stack_id(&self) -> Option<String> {
        None
    }

    fn reference_id(&self, resource: &str) -> Option<KnownValue> {
        self.attribute(resource, "id")
    }

    fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue> {
        Some(KnownValue {
            value: json!([format!("{attribute} of {resource}")]),
            sensitive: false,
        })
    }
}

fn template(resources: Json, value: Json) -> String {
    let outputs = json!({ "out": { "value": value } });
    json!({ "heat_template_version": "2021-04-16", "resources": resources, "outputs": outputs })
        .to_string()
}

fn group(count: usize) -> Json {
    let properties = json!({ "count": count, "resource_def": { "type": "T" } });
    json!({ "type": "OS::Heat::ResourceGroup", "properties": properties })
}

/// Compiles a stack with one output. `inner.yaml` holds a large group, and lists its members.
fn compiled(resources: Json, value: Json) -> Compiled {
    let inner = template(
        json!({ "g": group(COUNT) }),
        json!({ "get_attr": ["g", "refs"] }),
    );
    let schema = TypeSchema {
        any_property: true,
        any_attribute: true,
        ..TypeSchema::default()
    };
    let input = Input {
        stack_name: "web",
        namespace: "default",
        template: SourceText {
            name: "root",
            text: &template(resources, value),
        },
        environments: &[],
        parameters: &BTreeMap::new(),
        files: &Files::from([("inner.yaml".to_owned(), Arc::from(inner.as_bytes()))]),
        previous: None,
        delegated: None,
        catalog: &MapCatalog {
            types: [("T".to_owned(), schema)].into(),
        },
        limits: &Limits::default(),
        uuid_tag: None,
    };
    compile(&input).unwrap()
}

fn page_count(stack: &Compiled) -> usize {
    let pages = stack.resources.iter().filter(|it| is_page(&it.name));
    pages.count()
}

fn output(stack: &Compiled) -> Json {
    let composites = stack.resources.iter().filter_map(|resource| {
        let definition = resource.definition.as_ref()?;
        (&*definition.type_name != "T").then(|| (resource.name.clone(), definition.body.clone()))
    });
    let view = &NestedView {
        composites: composites.collect(),
        ..NestedView::default()
    };
    let values = &Deployed;
    let evaluated = evaluate_output(&stack.outputs[0].body, &NestedLookup { view, values });
    evaluated.unwrap().value
}

fn dependencies<'s>(stack: &'s Compiled, name: &str) -> BTreeSet<&'s str> {
    let resource = stack.resources.iter().find(|it| it.name == name).unwrap();
    dependency_names(resource.definition.as_ref().unwrap()).collect()
}

#[test]
fn pages_do_not_change_the_value_of_an_attribute() {
    for arguments in [
        json!(["g", "refs"]),
        json!(["g", "refs", 200]),
        json!(["g", "refs_map"]),
        json!(["g", "address"]),
        json!(["g", "address", 0]),
        json!(["g", "attributes", "address"]),
        json!(["g", "attributes", "address", 0]),
        json!(["g", "outputs_list", "address"]),
        json!(["g", "resource.70.address"]),
        json!(["g", "removed_rsrc_list"]),
        json!(["g", "current_size"]),
    ] {
        let value = json!({ "get_attr": arguments });
        let paged = compiled(json!({ "g": group(COUNT) }), value.clone());
        let user = json!({ "type": "T", "depends_on": "g" });
        let whole = compiled(json!({ "g": group(COUNT), "user": user }), value.clone());
        assert_eq!((page_count(&paged), page_count(&whole)), (5, 0), "{value}");
        assert!(!output(&whole).is_null(), "{value}");
        assert_eq!(output(&paged), output(&whole), "{value}");
    }
}

#[test]
fn enclosing_template_waits_for_every_member_through_the_pages() {
    let value = json!({ "get_attr": ["web", "out"] });
    let stack = compiled(json!({ "web": { "type": "inner.yaml" } }), value);
    let pages = dependencies(&stack, "web/g");
    assert_eq!(pages.len(), 5);
    let of_template = dependencies(&stack, "web");
    assert!(of_template.is_superset(&pages) && of_template.len() == 6);
    let members = pages.iter().flat_map(|page| dependencies(&stack, page));
    assert_eq!(BTreeSet::from_iter(members).len(), COUNT);
    assert_eq!(output(&stack)[COUNT - 1], json!(["id of web/g/256"]));
}

#[test]
fn small_unread_and_awaited_groups_have_no_pages() {
    let refs = json!({ "get_attr": ["g", "refs"] });
    let inner = json!({ "get_attr": ["web", "out"] });
    let balancer = json!({ "type": "T", "properties": { "members": inner } });
    for (resources, value) in [
        (json!({ "g": group(COUNT - 1) }), refs),
        (json!({ "g": group(COUNT) }), json!(1)),
        (
            json!({ "web": { "type": "inner.yaml" }, "balancer": balancer }),
            inner.clone(),
        ),
    ] {
        assert_eq!(page_count(&compiled(resources, value)), 0);
    }
}
