//! Describes the parameters of nested templates, for the `show_nested` option of `POST /validate`.
//! This module reads templates as plain JSON, and leaves reporting their errors to the template
//! compiler.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
};

use anneal_client::Text;
use anneal_template::{Limits, folder_of, functions, resolve_path, to_hot_json};
use serde_json::{Value, json};

use super::{environment::MergedEnvironment, parameter::render_template};
use crate::call::JsonObject;

/// Maximum depth of nested templates that a validation response describes.
const MAX_DEPTH: usize = 32;
/// Approximate memory limit, in bytes, for describing all nested templates in a validation
/// response. A few templates that include each other repeatedly can expand to billions of entries.
const DESCRIPTION_BYTES: usize = 128 << 20;
/// Estimated memory overhead of each resource or parameter in the response, in bytes, excluding its
/// strings. Counts against `DESCRIPTION_BYTES`.
const ENTRY_BYTES: usize = 1 << 10;
/// Bytes charged against `DESCRIPTION_BYTES` for every resource visited, even if the visit
/// allocates no memory. This charge makes the memory limit bound the running time too.
const VISIT_BYTES: usize = 64;
/// Resource types that create several copies of a resource, each with the property that defines the
/// copied resource.
const GROUPS: [(&str, &str); 2] = [
    ("OS::Heat::ResourceGroup", "resource_def"),
    ("OS::Heat::AutoScalingGroup", "resource"),
];
const CHAIN: &str = "OS::Heat::ResourceChain";

/// Resolves and describes the templates that a template includes.
pub(super) struct NestedDescriber<'e> {
    files: BTreeMap<String, String>,
    environment: &'e MergedEnvironment,
    /// Parsed templates by path; `None` if a template is invalid.
    parsed: RefCell<BTreeMap<String, Option<Rc<Value>>>>,
    /// Paths of the templates that enclose the current resource.
    enclosing: RefCell<Vec<String>>,
    /// Remaining memory budget in bytes, which starts at [`DESCRIPTION_BYTES`]. `None` once the
    /// budget is exceeded.
    bytes_left: Cell<Option<usize>>,
}

/// The template that declares a resource, with that template's parameter values and directory.
#[derive(Clone, Copy)]
struct Parent<'t> {
    template: &'t Value,
    /// The parameter values that the caller or the parent resource sets.
    given: &'t JsonObject,
    /// The directory against which file names are resolved.
    folder: &'t str,
}

impl<'e> NestedDescriber<'e> {
    pub(super) fn new(files: &[Text], environment: &'e MergedEnvironment) -> Self {
        let file = |file: &Text| {
            let text = String::from_utf8_lossy(&file.data).into_owned();
            (file.name.clone(), text)
        };
        Self {
            files: files.iter().map(file).collect(),
            environment,
            parsed: RefCell::default(),
            enclosing: RefCell::default(),
            bytes_left: Cell::new(Some(DESCRIPTION_BYTES)),
        }
    }

    /// Returns the type, description and parameters of each nested resource in `template`,
    /// recursively.
    pub(super) fn describe(&self, template: &Value) -> Result<JsonObject, String> {
        let root = Parent {
            template,
            given: &self.environment.parameters,
            folder: "",
        };
        let found = self.describe_resources(root, MAX_DEPTH);
        self.charge(0).map(|()| found).ok_or_else(|| {
            "there are too many nested templates to describe; validate without show_nested"
                .to_owned()
        })
    }

    fn charge(&self, bytes: usize) -> Option<()> {
        self.bytes_left.update(|left| left?.checked_sub(bytes));
        self.bytes_left.get().map(drop)
    }

    fn parse_cached(&self, path: &str, text: &str) -> Option<Rc<Value>> {
        let mut parsed = self.parsed.borrow_mut();
        let parse = || to_hot_json(text, &Limits::default()).ok().map(Rc::new);
        parsed.entry(path.to_owned()).or_insert_with(parse).clone()
    }

    fn describe_resources(&self, parent: Parent<'_>, levels: usize) -> JsonObject {
        let resources = parent.template["resources"]
            .as_object()
            .into_iter()
            .flatten();
        let found = resources.filter_map(|(name, resource)| {
            let rendered =
                self.describe_resource(name, resource, parent, levels.checked_sub(1)?)?;
            Some((name.clone(), rendered))
        });
        found.collect()
    }

    fn describe_resource(
        &self,
        name: &str,
        resource: &Value,
        parent: Parent<'_>,
        levels: usize,
    ) -> Option<Value> {
        let type_name = resource["type"].as_str();
        self.charge(VISIT_BYTES + name.len() + type_name.map_or(0, str::len))?;
        let type_name = type_name?;
        let properties = &resource["properties"];
        let group = GROUPS.iter().find(|(group, _)| *group == type_name);
        if group.is_some() || type_name == CHAIN {
            self.charge(ENTRY_BYTES + json_bytes(properties))?;
        }
        let member = match group {
            Some((_, member)) => Some(properties[*member].clone()),
            None if type_name == CHAIN => properties["resources"].get(0).map(
                |first| json!({ "type": first, "properties": properties["resource_properties"] }),
            ),
            None => None,
        };
        if group.is_some() || type_name == CHAIN {
            // Describe only the first element of the group, named `0`, as a representative of all
            // elements.
            let inner = member.and_then(|item| {
                self.describe_resource("0", &item, parent, levels.checked_sub(1)?)
            });
            let inner = inner.map(|rendered| ("0".to_owned(), rendered));
            let empty = render_template(&Value::Null, &JsonObject::new(), self.environment);
            return Some(render_entry(type_name, empty, inner.into_iter().collect()));
        }
        let (path, text) = self.resolve_file(name, type_name, parent.folder)?;
        let template = self.parse_cached(&path, text)?;
        let mut given = JsonObject::new();
        for (name, _) in template["parameters"].as_object().into_iter().flatten() {
            self.charge(ENTRY_BYTES)?;
            let value = self.resolve_value(&properties[name], parent);
            given.extend(value.map(|value| (name.clone(), value)));
        }
        let rendered = render_template(&template, &given, self.environment);
        self.charge(ENTRY_BYTES + json_bytes(&rendered))?;
        // Do not descend into a template that includes itself, but do not report an error either.
        // Such recursion is valid if a condition ends it, which the compiler checks.
        let mut inner = JsonObject::new();
        if !self.enclosing.borrow().contains(&path) {
            self.enclosing.borrow_mut().push(path.clone());
            let nested = Parent {
                template: &template,
                given: &given,
                folder: folder_of(&path),
            };
            inner = self.describe_resources(nested, levels);
            self.enclosing.borrow_mut().pop();
        }
        Some(render_entry(type_name, rendered, inner))
    }

    /// Replaces each `{get_param: NAME}` in a property value with the parameter's value in
    /// `parent`. Returns `None` if the value uses any other template function, or any other form of
    /// `get_param`.
    fn resolve_value(&self, value: &Value, parent: Parent<'_>) -> Option<Value> {
        let resolved = match value {
            Value::Array(items) => {
                let items = items.iter().map(|item| self.resolve_value(item, parent));
                return items.collect();
            }
            Value::Object(call)
                if call.len() == 1 && functions().any(|it| call.contains_key(it)) =>
            {
                let name = call.get("get_param")?.as_str()?;
                let default = &parent.template["parameters"][name]["default"];
                let given = parent.given.get(name).filter(|it| !it.is_null());
                given
                    .or(self.environment.defaults.get(name))
                    .unwrap_or(default)
            }
            Value::Object(entries) => {
                let entries = entries.iter();
                let entries =
                    entries.map(|(key, it)| Some((key.clone(), self.resolve_value(it, parent)?)));
                return entries.collect::<Option<JsonObject>>().map(Value::Object);
            }
            scalar => scalar,
        };
        self.charge(json_bytes(resolved))?;
        Some(resolved.clone())
    }

    /// Resolves a resource type to the path and contents of its template file.
    fn resolve_file(
        &self,
        resource: &str,
        type_name: &str,
        folder: &str,
    ) -> Option<(String, &str)> {
        let registry = &self.environment.registry;
        let overrides = registry.get("resources").map(|all| &all[resource]);
        let mut name = type_name;
        // `resource_registry` may map a type to another type that is itself mapped. Follow the
        // chain, for a limited number of steps in case of a cycle.
        for _ in 0..MAX_DEPTH {
            let next = overrides.and_then(|overrides| overrides[name].as_str());
            match next.or_else(|| registry.get(name)?.as_str()) {
                Some(next) if next != name => name = next,
                _ => break,
            }
        }
        let paths = [resolve_path(folder, name), name.to_owned()];
        paths
            .into_iter()
            .find_map(|path| Some((path.clone(), self.files.get(&path)?.as_str())))
    }
}

/// Estimates the memory usage of a JSON value, in bytes.
fn json_bytes(value: &Value) -> usize {
    let within = match value {
        Value::String(text) => text.len(),
        Value::Array(items) => items.iter().map(json_bytes).sum(),
        Value::Object(map) => map
            .iter()
            .map(|(key, value)| key.len() + json_bytes(value))
            .sum(),
        _ => 0,
    };
    size_of::<Value>() + within
}

fn render_entry(type_name: &str, mut rendered: Value, inner: JsonObject) -> Value {
    rendered["Type"] = type_name.into();
    if !inner.is_empty() {
        rendered["NestedParameters"] = inner.into();
    }
    rendered
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_found_through_aliases_and_groups() {
        let page = "heat_template_version: 2021-04-16\ndescription: a page\nparameters: {size: {type: number}}\n";
        let files = [Text::new("lib/page.yaml", page)];
        let registry = json!({ "resource_registry": { "My::Page": "lib/page.yaml" } });
        let environment = MergedEnvironment::of(&[Text::new("env", registry.to_string())]);
        let nested = NestedDescriber::new(&files, &environment);
        let template = json!({ "resources": {
            "one": { "type": "My::Page", "properties": { "size": 3 } },
            "all": { "type": "OS::Heat::ResourceGroup", "properties": { "resource_def": { "type": "My::Page" } } },
            "plain": { "type": "OS::Heat::Value" },
        }});
        let found = nested.describe(&template).unwrap();
        assert_eq!(found.keys().collect::<Vec<_>>(), ["one", "all"]);
        assert_eq!(found["one"]["Type"], "My::Page");
        assert_eq!(found["one"]["Description"], "a page");
        assert_eq!(found["one"]["Parameters"]["size"]["Type"], "Number");
        assert_eq!(found["one"]["Parameters"]["size"]["Value"], 3);
        let member = &found["all"]["NestedParameters"]["0"];
        assert_eq!(member["Parameters"]["size"]["Type"], "Number");
    }
}
