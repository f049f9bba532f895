//! Describes the parameters of nested templates for `show_nested`. This module works on plain JSON
//! and leaves error reporting to the compiler.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
};

use anneal_client::Text;
use anneal_template::{Limits, folder_of, resolve_path, to_hot_json};
use serde_json::{Value, json};

use super::render_parameter;
use crate::call::JsonObject;

/// Maximum nesting depth to describe.
const MAX_DEPTH: usize = 32;
/// Approximate memory limit for the whole description, in bytes. A few templates that include each
/// other repeatedly can expand to billions of instances.
const DESCRIPTION_BYTES: usize = 128 << 20;
/// Memory charged for each described resource or parameter in addition to its strings, in bytes.
const ENTRY_BYTES: usize = 1 << 10;
/// Bytes charged for visiting a resource, even if the resource turns out not to be nested.
const VISIT_BYTES: usize = 64;
/// Group types, each with the property that holds its member definition.
const GROUPS: [(&str, &str); 2] = [
    ("OS::Heat::ResourceGroup", "resource_def"),
    ("OS::Heat::AutoScalingGroup", "resource"),
];
const CHAIN: &str = "OS::Heat::ResourceChain";

/// Resolves and describes the templates that a template includes.
pub(super) struct NestedDescriber {
    files: BTreeMap<String, String>,
    /// The merged `resource_registry` of all environments.
    registry: JsonObject,
    /// Parsed templates by path; `None` if a template is invalid.
    parsed: RefCell<BTreeMap<String, Option<Rc<Value>>>>,
    /// Paths of the templates that enclose the current resource.
    enclosing: RefCell<Vec<String>>,
    /// Bytes left out of [`DESCRIPTION_BYTES`], or `None` once the limit is exceeded.
    bytes_left: Cell<Option<usize>>,
}

impl NestedDescriber {
    /// Creates a describer. `environments` are in order of increasing precedence.
    pub(super) fn new(files: &[Text], environments: &[Value]) -> Self {
        let file = |file: &Text| {
            let text = String::from_utf8_lossy(&file.data).into_owned();
            (file.name.clone(), text)
        };
        let registries = environments.iter().map(|item| &item["resource_registry"]);
        let entries = registries.filter_map(Value::as_object).flatten();
        Self {
            files: files.iter().map(file).collect(),
            registry: entries
                .map(|(name, entry)| (name.clone(), entry.clone()))
                .collect(),
            parsed: RefCell::default(),
            enclosing: RefCell::default(),
            bytes_left: Cell::new(Some(DESCRIPTION_BYTES)),
        }
    }

    /// Returns the type, description and parameters of each nested resource in `template`,
    /// recursively. File names are resolved relative to `folder`.
    pub(super) fn describe(&self, template: &Value, folder: &str) -> Result<JsonObject, String> {
        let found = self.describe_resources(template, folder, MAX_DEPTH);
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

    fn describe_resources(&self, template: &Value, folder: &str, levels: usize) -> JsonObject {
        let resources = template["resources"].as_object().into_iter().flatten();
        let found = resources.filter_map(|(name, resource)| {
            let rendered =
                self.describe_resource(name, resource, folder, levels.checked_sub(1)?)?;
            Some((name.clone(), rendered))
        });
        found.collect()
    }

    fn describe_resource(
        &self,
        name: &str,
        resource: &Value,
        folder: &str,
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
            // All members share a definition, so describe only member `0`.
            let inner = member.and_then(|item| {
                self.describe_resource("0", &item, folder, levels.checked_sub(1)?)
            });
            let inner = inner.map(|rendered| ("0".to_owned(), rendered));
            return Some(render_entry(
                type_name,
                "",
                JsonObject::new(),
                inner.into_iter().collect(),
            ));
        }
        let (path, text) = self.resolve_file(name, type_name, folder)?;
        let template = self.parse_cached(&path, text)?;
        let description = template["description"].as_str().unwrap_or_default();
        self.charge(ENTRY_BYTES + description.len())?;
        let mut parameters = JsonObject::new();
        for (name, declared) in template["parameters"].as_object().into_iter().flatten() {
            let given = properties.get(name).filter(|value| !value.is_object());
            let parameter = render_parameter(name, declared, given);
            self.charge(ENTRY_BYTES + json_bytes(&parameter))?;
            parameters.insert(name.clone(), parameter);
        }
        // A template may include itself if a condition ends the recursion, so leave it to the
        // compiler to report include cycles.
        let mut inner = JsonObject::new();
        if !self.enclosing.borrow().contains(&path) {
            self.enclosing.borrow_mut().push(path.clone());
            inner = self.describe_resources(&template, folder_of(&path), levels);
            self.enclosing.borrow_mut().pop();
        }
        Some(render_entry(type_name, description, parameters, inner))
    }

    /// Resolves a resource type to the path and contents of its template file.
    fn resolve_file(
        &self,
        resource: &str,
        type_name: &str,
        folder: &str,
    ) -> Option<(String, &str)> {
        let overrides = self.registry.get("resources").map(|all| &all[resource]);
        let mut name = type_name;
        // Aliases can be chained.
        for _ in 0..MAX_DEPTH {
            let next = overrides.and_then(|overrides| overrides[name].as_str());
            match next.or_else(|| self.registry.get(name)?.as_str()) {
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

fn render_entry(
    type_name: &str,
    description: &str,
    parameters: JsonObject,
    inner: JsonObject,
) -> Value {
    let mut rendered = json!({
        "Type": type_name,
        "Description": description,
        "Parameters": parameters,
    });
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
        let nested = NestedDescriber::new(&files, &[registry]);
        let template = json!({ "resources": {
            "one": { "type": "My::Page", "properties": { "size": 3 } },
            "all": { "type": "OS::Heat::ResourceGroup", "properties": { "resource_def": { "type": "My::Page" } } },
            "plain": { "type": "OS::Heat::Value" },
        }});
        let found = nested.describe(&template, "").unwrap();
        assert_eq!(found.keys().collect::<Vec<_>>(), ["one", "all"]);
        assert_eq!(found["one"]["Type"], "My::Page");
        assert_eq!(found["one"]["Description"], "a page");
        assert_eq!(found["one"]["Parameters"]["size"]["Type"], "Number");
        assert_eq!(found["one"]["Parameters"]["size"]["Value"], "3");
        let member = &found["all"]["NestedParameters"]["0"];
        assert_eq!(member["Parameters"]["size"]["Type"], "Number");
    }
}
