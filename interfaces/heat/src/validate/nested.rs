//! The parameters of templates within a template. Knows JSON alone: what is wrong with it is told by whoever compiles it.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
};

use anneal_client::Text;
use anneal_template::{Limits, folder_of, path_from, today};
use serde_json::{Value, json};

use super::declaration;
use crate::call::Object;

/// Templates in templates, as many as are looked at.
const LEVELS: usize = 32;
/// Approximate memory of the whole description, in bytes. A few templates that include each other
/// repeatedly have billions of instances.
const DESCRIPTION_BYTES: usize = 128 << 20;
/// Memory of one described resource or parameter beside its strings, in bytes.
const ENTRY_BYTES: usize = 1 << 10;
/// Bytes charged for visiting a resource, even if the resource turns out not to be nested.
const VISIT_BYTES: usize = 64;
/// Groups, and what describes their members.
const GROUPS: [(&str, &str); 2] = [
    ("OS::Heat::ResourceGroup", "resource_def"),
    ("OS::Heat::AutoScalingGroup", "resource"),
];
const CHAIN: &str = "OS::Heat::ResourceChain";

/// What templates may name.
pub(super) struct Nested {
    files: BTreeMap<String, String>,
    /// Types that stand for others, by name.
    registry: Object,
    /// Parsed templates by path; `None` if a template is invalid.
    parsed: RefCell<BTreeMap<String, Option<Rc<Value>>>>,
    /// Paths of the templates that enclose the current resource.
    enclosing: RefCell<Vec<String>>,
    /// The rest of [`DESCRIPTION_BYTES`]; `None` once it is exceeded.
    bytes_left: Cell<Option<usize>>,
}

impl Nested {
    /// `environments`: later ones win.
    pub(super) fn new(files: &[Text], environments: &[Value]) -> Self {
        let file = |file: &Text| {
            let text = String::from_utf8_lossy(&file.data).into_owned();
            (file.name.clone(), text)
        };
        let registries = environments.iter().map(|it| &it["resource_registry"]);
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

    /// By resource: type, description and parameters of what it stands for, and the same of what is in that. `folder`: from where the
    /// template names files.
    pub(super) fn of(&self, template: &Value, folder: &str) -> Result<Object, String> {
        let found = self.within(template, folder, LEVELS);
        self.charge(0).map(|()| found).ok_or_else(|| {
            "there are too many nested templates to describe; validate without show_nested"
                .to_owned()
        })
    }

    fn charge(&self, bytes: usize) -> Option<()> {
        self.bytes_left.update(|left| left?.checked_sub(bytes));
        self.bytes_left.get().map(drop)
    }

    fn template(&self, path: &str, text: &str) -> Option<Rc<Value>> {
        let mut parsed = self.parsed.borrow_mut();
        let parse = || today(text, &Limits::default()).ok().map(Rc::new);
        parsed.entry(path.to_owned()).or_insert_with(parse).clone()
    }

    fn within(&self, template: &Value, folder: &str, levels: usize) -> Object {
        let resources = template["resources"].as_object().into_iter().flatten();
        let found = resources.filter_map(|(name, resource)| {
            let shown = self.resource(name, resource, folder, levels.checked_sub(1)?)?;
            Some((name.clone(), shown))
        });
        found.collect()
    }

    fn resource(&self, name: &str, resource: &Value, folder: &str, levels: usize) -> Option<Value> {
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
            // Its members are alike; the first is called so.
            let inner =
                member.and_then(|it| self.resource("0", &it, folder, levels.checked_sub(1)?));
            let inner = inner.map(|shown| ("0".to_owned(), shown));
            return Some(shown(
                type_name,
                "",
                Object::new(),
                inner.into_iter().collect(),
            ));
        }
        let (path, text) = self.file(name, type_name, folder)?;
        let template = self.template(&path, text)?;
        let description = template["description"].as_str().unwrap_or_default();
        self.charge(ENTRY_BYTES + description.len())?;
        let mut parameters = Object::new();
        for (name, declared) in template["parameters"].as_object().into_iter().flatten() {
            let given = properties.get(name).filter(|value| !value.is_object());
            let parameter = declaration(name, declared, given);
            self.charge(ENTRY_BYTES + json_bytes(&parameter))?;
            parameters.insert(name.clone(), parameter);
        }
        // A condition may end the recursion, so only the compiler reports include cycles.
        let mut inner = Object::new();
        if !self.enclosing.borrow().contains(&path) {
            self.enclosing.borrow_mut().push(path.clone());
            inner = self.within(&template, folder_of(&path), levels);
            self.enclosing.borrow_mut().pop();
        }
        Some(shown(type_name, description, parameters, inner))
    }

    /// The file that a type stands for.
    fn file(&self, resource: &str, type_name: &str, folder: &str) -> Option<(String, &str)> {
        let own = self.registry.get("resources").map(|all| &all[resource]);
        let mut name = type_name;
        // An alias may lead to another one.
        for _ in 0..LEVELS {
            let next = own.and_then(|own| own[name].as_str());
            match next.or_else(|| self.registry.get(name)?.as_str()) {
                Some(next) if next != name => name = next,
                _ => break,
            }
        }
        let paths = [path_from(folder, name), name.to_owned()];
        paths
            .into_iter()
            .find_map(|path| Some((path.clone(), self.files.get(&path)?.as_str())))
    }
}

/// Estimates the memory of a value, in bytes.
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

fn shown(type_name: &str, description: &str, parameters: Object, inner: Object) -> Value {
    let mut shown = json!({
        "Type": type_name,
        "Description": description,
        "Parameters": parameters,
    });
    if !inner.is_empty() {
        shown["NestedParameters"] = inner.into();
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_found_through_aliases_and_groups() {
        let page = "heat_template_version: 2021-04-16\ndescription: a page\nparameters: {size: {type: number}}\n";
        let files = [Text::new("lib/page.yaml", page)];
        let registry = json!({ "resource_registry": { "My::Page": "lib/page.yaml" } });
        let nested = Nested::new(&files, &[registry]);
        let template = json!({ "resources": {
            "one": { "type": "My::Page", "properties": { "size": 3 } },
            "all": { "type": "OS::Heat::ResourceGroup", "properties": { "resource_def": { "type": "My::Page" } } },
            "plain": { "type": "OS::Heat::Value" },
        }});
        let found = nested.of(&template, "").unwrap();
        assert_eq!(found.keys().collect::<Vec<_>>(), ["one", "all"]);
        assert_eq!(found["one"]["Type"], "My::Page");
        assert_eq!(found["one"]["Description"], "a page");
        assert_eq!(found["one"]["Parameters"]["size"]["Type"], "Number");
        assert_eq!(found["one"]["Parameters"]["size"]["Value"], "3");
        let member = &found["all"]["NestedParameters"]["0"];
        assert_eq!(member["Parameters"]["size"]["Type"], "Number");
    }
}
