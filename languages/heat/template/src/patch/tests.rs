//! Tests which resources a patch recompiles, which patches are rejected, and that patching gives
//! the same result as compiling the whole patched template.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::eval::evaluate_output;
use anneal_definition::{
    AttributeSchema, ComesAfter, Compiled, Files, Fragment, Head, Input, KnownValue, Limits,
    Lookup, MapCatalog, ParameterValues, SourceText, StackView, TypeSchema,
};
use serde_json::{Value as Json, json};

use super::{CompiledPatch, PatchInput, compile_patch};
use crate::compile::compile;
use crate::render::render_template;

fn catalog() -> MapCatalog {
    let any = TypeSchema {
        any_property: true,
        any_attribute: true,
        ..TypeSchema::default()
    };
    let strict = TypeSchema {
        any_property: true,
        attributes: BTreeMap::from([("value".to_owned(), AttributeSchema::default())]),
        ..TypeSchema::default()
    };
    let rule = |type_name: &str, own: &str, others: &str| ComesAfter {
        type_name: type_name.to_owned(),
        own: own.to_owned(),
        others: others.to_owned(),
    };
    let port = TypeSchema {
        comes_after: vec![rule("Subnet", "network", "network")],
        ..any.clone()
    };
    let address = TypeSchema {
        comes_after: vec![rule("Link", "port>network", "subnet>network")],
        ..any.clone()
    };
    let types = [
        ("Any", any.clone()),
        ("Strict", strict),
        ("Subnet", any.clone()),
        ("Link", any),
        ("Port", port),
        ("Address", address),
    ];
    MapCatalog {
        types: BTreeMap::from(types.map(|(name, schema)| (name.to_owned(), schema))),
    }
}

fn files() -> Files {
    let content: Arc<[u8]> = Arc::from(&b"text"[..]);
    Files::from([("file".to_owned(), content)])
}

fn compiled(template: &str, parameters: &BTreeMap<String, Json>) -> Result<Compiled, String> {
    compile(&Input {
        stack_name: "shop",
        namespace: "default",
        template: SourceText {
            name: "t.yaml",
            text: template,
        },
        environments: &[SourceText {
            name: "e.yaml",
            text: "resource_registry: {Alias: Any}",
        }],
        parameters,
        files: &files(),
        previous: None,
        delegated: None,
        catalog: &catalog(),
        limits: &Limits::default(),
        uuid_tag: None,
    })
    .map_err(|problems| problems.to_string())
}

#[test]
fn metadata_references_become_dependencies() {
    let stored = FakeStack::of(
        "heat_template_version: 2021-04-16
parameters: {p: {type: string, default: x, hidden: true}}
resources:
  a: {type: Any}
  b: {type: Any, metadata: {id: {get_resource: a}, value: {get_attr: [a, value]}, p: {get_param: p}, file: {get_file: file}}}
  c: {type: Any}
outputs: {o: {value: {get_attr: [b, value]}}}
",
    );
    assert_eq!(stored.needs("b"), ["a"]);
    let metadata = |resource: &str| {
        let resources = stored.compiled.resources.iter();
        let mut found = resources.filter(|found| found.name == resource);
        found.next().unwrap().fragment.metadata.clone()
    };
    assert!(metadata("c").is_empty());
    struct FakeLookup;
    impl Lookup for FakeLookup {
        fn stack_id(&self) -> Option<String> {
            None
        }
        fn reference_id(&self, resource: &str) -> Option<KnownValue> {
            self.attribute(resource, "id")
        }
        fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue> {
            let value = json!(format!("{attribute} of {resource}"));
            Some(KnownValue {
                value,
                sensitive: false,
            })
        }
    }
    let value = evaluate_output(&metadata("b"), &FakeLookup).unwrap();
    let expected = json!({"id": "id of a", "value": "value of a", "p": "x", "file": "text"});
    assert_eq!(value.value, expected);
    assert_eq!(value.sensitive, ["/p"]);
}

#[test]
fn metadata_cannot_reference_its_own_resource() {
    let template = "heat_template_version: 2021-04-16
resources: {a: {type: Any, metadata: {id: {get_resource: a}}}}
";
    let error = compiled(template, &BTreeMap::new()).unwrap_err();
    assert_eq!(
        error,
        "t.yaml:2:38: resources.a.metadata: metadata cannot reference its own resource\n"
    );
}

/// An in-memory stored stack that records which resources are looked up.
struct FakeStack {
    compiled: Compiled,
    looked_up: RefCell<BTreeSet<String>>,
}

impl FakeStack {
    fn of(template: &str) -> Self {
        Self {
            compiled: compiled(template, &BTreeMap::new()).unwrap(),
            looked_up: RefCell::default(),
        }
    }

    fn needs(&self, name: &str) -> Vec<String> {
        let resource = self.compiled.resources.iter().find(|r| r.name == name);
        let Some(definition) = resource.and_then(|r| r.definition.as_ref()) else {
            return Vec::new();
        };
        let references = definition.references.iter().map(|r| r.resource.clone());
        references
            .chain(definition.depends_on.iter().cloned())
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect()
    }

    fn patch(&self, text: &str) -> Result<CompiledPatch, String> {
        compile_patch(&PatchInput {
            stack_name: "shop",
            namespace: "default",
            view: self,
            patch: SourceText {
                name: "p.yaml",
                text,
            },
            parameters: &BTreeMap::new(),
            files: &files(),
            delegated: None,
            catalog: &catalog(),
            limits: &Limits::default(),
            uuid_tag: None,
        })
        .map_err(|problems| problems.to_string())
    }

    /// Returns the stack with `patch` applied.
    fn patched(&self, patch: CompiledPatch) -> Compiled {
        let mut whole = self.compiled.clone();
        whole.resources.retain(|r| {
            !patch.removed.contains(&r.name) && !patch.resources.iter().any(|p| p.name == r.name)
        });
        whole.resources.extend(patch.resources);
        whole.resources.sort_by(|a, b| a.name.cmp(&b.name));
        whole.head = patch.head.unwrap_or(whole.head);
        whole.parameters = patch.parameters.unwrap_or(whole.parameters);
        whole.outputs = patch.outputs;
        // Drop the warnings before comparing. They refer to the original source text, so compiling
        // the stored template cannot reproduce them.
        whole.warnings.clear();
        whole
    }

    /// Compiles a patch, and checks that compiling the whole patched template gives the same
    /// result.
    fn patch_and_check(&self, text: &str) -> CompiledPatch {
        let patch = self.patch(text).unwrap();
        let incremental = self.patched(patch.clone());
        let fragments = incremental
            .resources
            .iter()
            .map(|r| (&r.name, &r.fragment.text));
        let rendered = render_template(&incremental.head.text, fragments).unwrap();
        let given = incremental
            .parameters
            .iter()
            .filter(|(_, value)| value.given);
        let given = given
            .map(|(name, value)| (name.clone(), value.value.clone()))
            .collect();
        let mut whole = compiled(&rendered, &given).unwrap();
        whole.resources.sort_by(|a, b| a.name.cmp(&b.name));
        assert_eq!(whole, incremental, "{rendered}");
        patch
    }
}

impl StackView for FakeStack {
    fn head(&self) -> Head {
        self.compiled.head.clone()
    }

    fn environment(&self) -> String {
        self.compiled.environment.clone()
    }

    fn parameters(&self) -> ParameterValues {
        self.compiled.parameters.clone()
    }

    fn type_of(&self, resource: &str) -> Option<String> {
        self.looked_up.borrow_mut().insert(resource.to_owned());
        let resource = self
            .compiled
            .resources
            .iter()
            .find(|r| r.name == resource)?;
        resource
            .definition
            .as_ref()
            .map(|definition| definition.type_name.to_string())
    }

    fn body_of(&self, resource: &str) -> Option<Vec<u8>> {
        self.looked_up.borrow_mut().insert(resource.to_owned());
        let mut resources = self.compiled.resources.iter();
        let found = resources.find(|r| r.name == resource)?;
        Some(found.definition.as_ref()?.body.clone())
    }

    fn fragment(&self, resource: &str) -> Option<Fragment> {
        self.looked_up.borrow_mut().insert(resource.to_owned());
        self.compiled
            .resources
            .iter()
            .find(|r| r.name == resource)
            .map(|r| r.fragment.clone())
    }

    fn users_of_parameter(&self, parameter: &str) -> Vec<String> {
        let uses = |f: &Fragment| f.parameters.iter().any(|p| p == parameter);
        self.compiled
            .resources
            .iter()
            .filter(|r| uses(&r.fragment))
            .map(|r| r.name.clone())
            .collect()
    }

    fn dependents_of(&self, resource: &str) -> Vec<String> {
        self.looked_up.borrow_mut().insert(resource.to_owned());
        let all = self.compiled.resources.iter().map(|r| r.name.clone());
        all.filter(|name| self.needs(name).iter().any(|needed| needed == resource))
            .collect()
    }

    fn dependencies_of(&self, resource: &str) -> Vec<String> {
        self.looked_up.borrow_mut().insert(resource.to_owned());
        self.needs(resource)
    }
}

const SHOP: &str = "
heat_template_version: 2021-04-16
parameters:
  size: {type: string, default: small, constraints: [{allowed_values: [small, large]}]}
  zone: {type: string, default: a, immutable: true}
  big: {type: boolean, default: false}
conditions: {big: {get_param: big}}
resources:
  base: {type: Strict}
  web: {type: Any, properties: {size: {get_param: size}, base: {get_attr: [base, value]}, page: {get_file: file}}}
  front: {type: Any, properties: {web: {get_resource: web}}}
  extra: {type: Any, condition: big}
  other: {type: Alias, depends_on: [extra], properties: {x: 0644}}
outputs:
  size: {value: {get_param: size}}
  web: {value: {get_attr: [web, address]}}
";

fn names(patch: &CompiledPatch) -> Vec<&str> {
    patch.resources.iter().map(|r| r.name.as_str()).collect()
}

#[test]
fn setting_a_resource_compiles_only_that_resource() {
    let stored = FakeStack::of(SHOP);
    let patch = stored.patch_and_check("resources: {other: {type: Alias, properties: {x: 1}}}");
    assert_eq!(names(&patch), ["other"]);
    assert!(patch.head.is_none() && patch.parameters.is_none());
}

#[test]
fn renamed_resource_is_removed_under_its_old_name() {
    let stored = FakeStack::of(SHOP);
    let text = "resources: {home: {type: Any}}\nmoved: {front: home, never_there: home_too}";
    let patch = stored.patch_and_check(text);
    assert_eq!(patch.removed, ["front"]);
    assert_eq!(patch.moved["front"], "home");
    assert_eq!(patch.warnings.len(), 1);
}

#[test]
fn new_resources_are_sorted_and_can_reference_stored_resources() {
    let stored = FakeStack::of(SHOP);
    let patch = stored.patch_and_check(
        "resources:\n  b: {type: Any, properties: {x: {get_resource: z}}}\n  z: {type: Any, depends_on: front}\n",
    );
    assert_eq!(names(&patch), ["z", "b"]);
}

#[test]
fn parameter_change_recompiles_only_its_users() {
    let stored = FakeStack::of(SHOP);
    let patch = stored.patch_and_check("parameters: {size: large}");
    assert_eq!(names(&patch), ["web"]);
    assert_eq!(patch.parameters.unwrap()["size"].value, json!("large"));
    assert!(!stored.looked_up.borrow().contains("other"));
    assert!(
        stored
            .patch("parameters: {size: small}")
            .unwrap()
            .resources
            .is_empty()
    );
}

#[test]
fn null_resets_a_parameter_to_its_default() {
    let mut stored = FakeStack::of(SHOP);
    stored.compiled = stored.patched(stored.patch("parameters: {size: large}").unwrap());
    let patch = stored.patch_and_check("parameters: {size: null}");
    assert_eq!(patch.parameters.unwrap()["size"].value, json!("small"));
}

#[test]
fn invalid_parameters_are_reported_with_positions() {
    let stored = FakeStack::of(SHOP);
    let error = stored
        .patch("parameters:\n  size: tiny\n  zone: b\n  sise: large\n")
        .unwrap_err();
    let expected = "\
p.yaml:2:9: parameters.size: \"tiny\" does not satisfy allowed_values: \"small\", \"large\"
p.yaml:3:9: parameters.zone: cannot change the value of an immutable parameter in an update
p.yaml:4:9: parameters.sise: unknown parameter \"sise\"; did you mean size?
";
    assert_eq!(error, expected);
}

#[test]
fn condition_change_enables_and_disables_resources() {
    let stored = FakeStack::of(SHOP);
    let patch = stored.patch("parameters: {big: true}").unwrap();
    assert_eq!(names(&patch), ["extra"]);
    assert!(patch.resources[0].definition.is_some());
    let mut stored = stored;
    stored.compiled = stored.patched(patch);
    let user = stored
        .patch("resources: {user: {type: Any, properties: {x: {get_resource: extra}}}}")
        .unwrap();
    stored.compiled = stored.patched(user);
    let error = stored.patch("parameters: {big: false}").unwrap_err();
    assert_eq!(
        error,
        "the stored template: resources.user.properties.x.get_resource: the resource \
         \"extra\" is disabled because its condition is false\n"
    );
}

#[test]
fn resource_with_dependents_cannot_be_removed() {
    let stored = FakeStack::of(SHOP);
    let error = stored
        .patch("remove:\n  - base\n  - nothing\n")
        .unwrap_err();
    assert_eq!(
        error,
        "p.yaml:2:5: remove: the resource \"base\" is still needed by web\np.yaml:3:5: remove: unknown resource \"nothing\"\n"
    );
    let error = stored.patch("remove: [web, front]").unwrap_err();
    assert_eq!(
        error,
        "the stored template: outputs.web.value.get_attr: unknown resource \"web\"\n"
    );
    let patch = stored.patch_and_check("remove: [web, front, base]\noutputs: {web: null}");
    assert_eq!(patch.removed, ["base", "front", "web"]);
    assert!(patch.resources.is_empty());
    stored.patch_and_check("remove: base\nresources: {web: {type: Any}}");
}

#[test]
fn type_change_revalidates_attribute_references() {
    let stored = FakeStack::of(
        SHOP.replace("base: {type: Strict}", "base: {type: Any}")
            .as_str(),
    );
    let stored_fine = stored.patch("resources: {base: {type: Strict}}").unwrap();
    assert_eq!(names(&stored_fine), ["base", "web"]);
    let stored = FakeStack::of(
        &SHOP
            .replace("base: {type: Strict}", "base: {type: Any}")
            .replace("[base, value]", "[base, v]"),
    );
    let error = stored
        .patch("resources: {base: {type: Strict}}")
        .unwrap_err();
    assert!(
        error.contains(
            "resources.web.properties.base.get_attr: unknown attribute of \"base\": \"v\""
        ),
        "{error}"
    );
}

#[test]
fn cycle_through_stored_resources_is_reported_with_its_path() {
    let stored = FakeStack::of(SHOP);
    let error = stored
        .patch("resources:\n  base: {type: Strict, properties: {x: {get_resource: front}}}\n")
        .unwrap_err();
    assert_eq!(
        error,
        "p.yaml:2:3: resources.base: dependency cycle: base → front → web → base\n"
    );
    let error = stored
        .patch(
            "resources: {base: {type: Strict, depends_on: new}, new: {type: Any, depends_on: web}}",
        )
        .unwrap_err();
    assert!(error.contains("base → new → web → base"), "{error}");
    stored.patch_and_check("resources: {base: {type: Strict, depends_on: web}, web: {type: Any}}");
}

#[test]
fn patch_sets_and_removes_outputs() {
    let stored = FakeStack::of(SHOP);
    let patch = stored.patch_and_check("outputs: {new: {value: {get_file: file}}, size: null}");
    assert_eq!(
        patch
            .outputs
            .iter()
            .map(|o| o.name.as_str())
            .collect::<Vec<_>>(),
        ["new", "web"]
    );
    assert_eq!(patch.head.unwrap().files.len(), 1);
    assert!(patch.resources.is_empty());
}

#[test]
fn all_patch_errors_are_reported_together() {
    let stored = FakeStack::of(SHOP);
    let error = stored
        .patch("resource: {}\nremove: [web]\nresources:\n  web: {type: Any}\n  new: {type: Anyy, properties: {x: {get_attr: [bas, v]}}}\n")
        .unwrap_err();
    let expected = "\
p.yaml:1:1: resource: unknown patch section \"resource\"; did you mean resources?
p.yaml:2:10: remove: the resource \"web\" is still needed by front
p.yaml:4:3: resources.web: the patch both sets and removes this resource
p.yaml:5:15: resources.new.type: unknown resource type \"Anyy\"; did you mean Any?
p.yaml:5:48: resources.new.properties.x.get_attr: unknown resource \"bas\"
";
    assert_eq!(error, expected);
}

#[test]
fn an_empty_patch_changes_nothing() {
    let stored = FakeStack::of(SHOP);
    for text in ["", "{}", "resources:\n"] {
        let patch = stored.patch_and_check(text);
        assert!(
            patch.resources.is_empty()
                && patch.removed.is_empty()
                && patch.head.is_none()
                && patch.parameters.is_none()
        );
    }
}

const NETWORK: &str = "
heat_template_version: 2021-04-16
parameters: {name: {type: string, default: a}}
resources:
  net: {type: Any}
  subnet: {type: Subnet, properties: {network: {get_resource: net}}}
  link: {type: Link, properties: {subnet: {get_resource: subnet}}}
  port: {type: Port, properties: {network: {get_resource: net}, name: {get_param: name}}}
";

/// Returns the `depends_on` list of a patched resource.
fn waits_for<'p>(patch: &'p CompiledPatch, name: &str) -> Vec<&'p str> {
    let resource = patch.resources.iter().find(|r| r.name == name).unwrap();
    let definition = resource.definition.as_ref().unwrap();
    definition.depends_on.iter().map(String::as_str).collect()
}

#[test]
fn recompiled_resources_get_implicit_dependencies() {
    let stored = FakeStack::of(NETWORK);
    let patch = stored.patch_and_check("parameters: {name: b}");
    assert_eq!(names(&patch), ["port"]);
    assert_eq!(waits_for(&patch, "port"), ["subnet"]);
    let patch = stored.patch_and_check(
        "resources:
  new: {type: Port, properties: {network: {get_resource: net}}}
  address: {type: Address, properties: {port: {get_resource: new}}}
",
    );
    assert_eq!(waits_for(&patch, "new"), ["subnet"]);
    assert_eq!(waits_for(&patch, "address"), ["link"]);
}

#[test]
fn implicit_dependency_can_be_removed() {
    let stored = FakeStack::of(NETWORK);
    let patch = stored.patch_and_check("remove: [subnet, link]");
    assert_eq!(names(&patch), ["port"]);
    assert!(waits_for(&patch, "port").is_empty());
}

#[test]
fn explicit_dependency_overrides_conflicting_implicit_dependency() {
    let stored = FakeStack::of(NETWORK);
    let patch = stored.patch_and_check(
        "resources:
  subnet: {type: Subnet, depends_on: port, properties: {network: {get_resource: net}}}
  port: {type: Port, properties: {network: {get_resource: net}}}
",
    );
    assert_eq!(names(&patch), ["port", "subnet"]);
    assert!(waits_for(&patch, "port").is_empty());
}
