//! What a stack has of Terraform's types, as the state file of a configuration that says the same.

use std::collections::{BTreeMap, BTreeSet};

use anneal_client::v1;
use anneal_terraform::Known;
use anneal_terraform::state_file::{Instance, Output, Parts, Provider, Resource, StateFile, raw};
use serde_json::{Map, Value as Json, json};

use super::ADDRESS;
use crate::exit::{Failure, Outcome};

/// Old enough for every release that reads this form, and for the state not to seem newer than who reads it.
const WRITTEN_BY: &str = "1.0.0";
const USUAL_REGISTRY: &str = "registry.terraform.io";
/// Terraform's own type, which nobody provides.
const OWN_TYPE: &str = "terraform_data";

/// A state, and what is not in it.
pub(crate) struct Exported {
    pub(crate) state: StateFile,
    /// Resources that no provider of Terraform has.
    pub(crate) left_out: Vec<String>,
}

/// The state file of an exported stack. It follows `before`, if there is one: what only Terraform knows stays.
///
/// # Errors
/// If something of it can't be said.
pub(crate) fn state(
    exported: &Json,
    outputs: Vec<v1::Output>,
    before: Option<StateFile>,
) -> Outcome<Exported> {
    let stack = Stack::of(exported);
    let mut kept = Before::of(before);
    let mut resources: Vec<Resource> = Vec::new();
    let mut left_out = Vec::new();
    for (name, resource) in &stack.resources {
        let type_name = resource["type"].as_str().unwrap_or_default();
        if type_name.contains("::") || type_name.is_empty() {
            left_out.push(name.clone());
            continue;
        }
        if stack.only_reads(name, type_name) {
            continue;
        }
        let known: Option<Known> = serde_json::from_value(resource["resource_data"].clone()).ok();
        let Some(known) = known else {
            left_out.push(name.clone());
            continue;
        };
        let parts = stack.parts(name, type_name);
        let provider = stack.provider(name, type_name).to_string();
        let instance = stack.instance(name, known, &parts, &mut kept)?;
        let is_it = |it: &&mut Resource| {
            it.module == parts.module && it.kind == parts.kind && it.name == parts.name
        };
        match resources.iter_mut().find(is_it) {
            Some(resource) => resource.instances.push(instance),
            None => resources.push(Resource {
                module: parts.module,
                mode: "managed".to_owned(),
                kind: parts.kind,
                name: parts.name,
                each: None,
                provider,
                instances: vec![instance],
            }),
        }
    }
    let mut state = kept.follow(stack.lineage());
    for output in outputs {
        let value: Json = serde_json::from_str(&output.json).unwrap_or_default();
        if !output.error.is_empty() || value.is_null() {
            continue;
        }
        let before = state.outputs.get(&output.name);
        // Whether many values are a list, a set or a tuple, only the configuration knows.
        let alike = before.filter(|before| kind(&before.value) == kind(&value));
        let now = Output {
            kind: alike.map_or_else(|| kind(&value), |before| before.kind.clone()),
            sensitive: before.map_or(output.hidden, |before| {
                before.sensitive || (output.hidden && before.value != value)
            }),
            value,
        };
        state.outputs.insert(output.name, now);
    }
    for resource in resources {
        let is_it = |it: &&mut Resource| {
            it.mode == resource.mode
                && it.address() == resource.address()
                && it.module == resource.module
        };
        match state.resources.iter_mut().find(is_it) {
            // An earlier object of it is still to be deleted.
            Some(known) => known.instances.extend(resource.instances),
            None => state.resources.push(resource),
        }
    }
    Ok(Exported { state, left_out })
}

/// Why the state of an exported stack can't take the place of this one, if it can't: objects would be forgotten.
pub(crate) fn is_of_others(exported: &Json, before: &StateFile) -> Option<String> {
    let stack = Stack::of(exported);
    let own = stack.resources.iter().map(|(name, resource)| {
        let parts = stack.parts(name, resource["type"].as_str().unwrap_or_default());
        let known = resource["resource_data"]["attributes"].as_str();
        let known: Json = serde_json::from_str(known.unwrap_or_default()).unwrap_or_default();
        (parts.address(), known["id"].clone())
    });
    let own: BTreeMap<String, Json> = own.collect();
    let (mut lacking, mut same, mut others) = (Vec::new(), 0_usize, 0_usize);
    let managed = before.resources.iter();
    for resource in managed.filter(|it| !it.is_data_source() && it.kind != OWN_TYPE) {
        let instances = resource.instances.iter();
        for instance in instances.filter(|it| it.deposed.is_none()) {
            let whole = resource.address_of(instance);
            match own.get(&whole) {
                None => lacking.push(whole),
                Some(id) if instance.values().get("id") == Some(id) => same += 1,
                Some(_) => others += 1,
            }
        }
    }
    if !lacking.is_empty() {
        let lacking = lacking.join(", ");
        return Some(format!("it has objects that the stack has not: {lacking}"));
    }
    (same == 0 && others > 0).then(|| {
        "it is the state of another configuration: its objects have the same addresses, and none is the stack's".to_owned()
    })
}

/// An exported stack.
struct Stack<'a> {
    id: &'a str,
    template: &'a Json,
    resources: BTreeMap<String, &'a Json>,
}

impl<'a> Stack<'a> {
    fn of(exported: &'a Json) -> Self {
        let resources = exported["resources"].as_object();
        let resources = resources.into_iter().flatten();
        Self {
            id: exported["id"].as_str().unwrap_or_default(),
            template: &exported["template"],
            resources: resources.map(|(name, it)| (name.clone(), it)).collect(),
        }
    }

    /// The same for all states of this stack, in the form of a UUID.
    fn lineage(&self) -> String {
        let digits = self.id.bytes().filter(u8::is_ascii_alphanumeric);
        let number = digits.fold(0_u128, |sum, digit| {
            sum.wrapping_mul(131).wrapping_add(u128::from(digit))
        });
        let text = format!("{number:032x}");
        let part = |from: usize, to: usize| text.get(from..to).unwrap_or_default();
        [
            part(0, 8),
            part(8, 12),
            part(12, 16),
            part(16, 20),
            part(20, 32),
        ]
        .join("-")
    }

    fn declared(&self, name: &str) -> &Json {
        &self.template["resources"][name]
    }

    /// Whether the object is somebody else's: in a state, Terraform would take it for its own, and delete it.
    fn only_reads(&self, name: &str, type_name: &str) -> bool {
        type_name.starts_with("data.") || !self.declared(name)["external_id"].is_null()
    }

    /// By what Terraform knew it, or would.
    fn parts(&self, name: &str, type_name: &str) -> Parts {
        let known = self.declared(name)["metadata"][ADDRESS].as_str();
        let known = known.and_then(Parts::of);
        known.filter(|it| it.kind == type_name).unwrap_or_else(|| {
            let legal = |c: char| {
                if c.is_alphanumeric() || c == '-' {
                    c
                } else {
                    '_'
                }
            };
            let mut name: String = name.chars().map(legal).collect();
            // No name begins with a digit there.
            if !name.starts_with(|c: char| c.is_alphabetic() || c == '_') {
                name.insert(0, '_');
            }
            Parts {
                module: None,
                kind: type_name.to_owned(),
                name,
                key: None,
            }
        })
    }

    fn provider(&self, name: &str, type_name: &str) -> Provider {
        let usual = type_name.split('_').next().unwrap_or_default();
        let called = self.declared(name)["provider"].as_str().unwrap_or(usual);
        let source = self.template["providers"][called]["source"].as_str();
        let source = source.unwrap_or(usual);
        let source = match source.split('/').count() {
            1 => format!("{USUAL_REGISTRY}/hashicorp/{source}"),
            2 => format!("{USUAL_REGISTRY}/{source}"),
            _ => source.to_owned(),
        };
        let alias = called.split_once('.').map(|(_, alias)| alias.to_owned());
        Provider { source, alias }
    }

    fn instance(
        &self,
        name: &str,
        known: Known,
        parts: &Parts,
        before: &mut Before,
    ) -> Outcome<Instance> {
        let declared = self.declared(name);
        let attributes = raw(known.attributes).map_err(|error| {
            Failure::refused(format!("the state of {name} can't be read: {error}"))
        })?;
        let hidden = declared["properties"].as_object().into_iter().flatten();
        let hidden =
            hidden.filter(|(_, value)| value.get("get_param").is_some_and(|it| self.hides(it)));
        let hidden = hidden.map(|(name, _)| json!([{ "type": "get_attr", "value": name }]));
        Ok(Instance {
            index_key: parts.key.clone(),
            status: known.half_made.then(|| "tainted".to_owned()),
            schema_version: known.schema_version,
            attributes: Some(attributes),
            sensitive_attributes: before
                .sensitive
                .remove(&parts.address())
                .unwrap_or_else(|| hidden.collect()),
            private: Some(known.private).filter(|it| !it.is_empty()),
            dependencies: self.dependencies(name),
            create_before_destroy: declared["replacement_policy"] == "create_first",
            ..Instance::default()
        })
    }

    fn hides(&self, parameter: &Json) -> bool {
        let parameter = parameter.as_str().unwrap_or_default();
        self.template["parameters"][parameter]["hidden"] == true
    }

    /// Addresses of all that it refers to, also by way of others.
    fn dependencies(&self, name: &str) -> Vec<String> {
        let mut found = BTreeSet::new();
        let mut open = vec![name.to_owned()];
        while let Some(name) = open.pop() {
            let mut named = Vec::new();
            references(self.declared(&name), &mut named);
            open.extend(named.into_iter().filter(|it| found.insert(it.clone())));
        }
        found.remove(name);
        let addresses = found.iter().filter_map(|name| {
            let type_name = self.resources.get(name)?["type"].as_str()?;
            let is_theirs = !type_name.contains("::") && !self.only_reads(name, type_name);
            is_theirs.then(|| {
                let parts = self.parts(name, type_name);
                let resource = Resource {
                    module: parts.module,
                    mode: "managed".to_owned(),
                    kind: parts.kind,
                    name: parts.name,
                    each: None,
                    provider: String::new(),
                    instances: Vec::new(),
                };
                resource.address()
            })
        });
        addresses.collect::<BTreeSet<_>>().into_iter().collect()
    }
}

/// Resources that a piece of a template names.
fn references(value: &Json, found: &mut Vec<String>) {
    match value {
        Json::Array(items) => items.iter().for_each(|item| references(item, found)),
        Json::Object(entries) => {
            for (key, value) in entries {
                match (key.as_str(), value) {
                    ("get_resource" | "depends_on", Json::String(name)) => found.push(name.clone()),
                    ("depends_on", Json::Array(names)) => {
                        found.extend(names.iter().filter_map(Json::as_str).map(str::to_owned));
                    }
                    ("get_attr", Json::Array(path)) => {
                        let name = path.first().and_then(Json::as_str);
                        found.extend(name.map(str::to_owned));
                        references(value, found);
                    }
                    _ => references(value, found),
                }
            }
        }
        _ => {}
    }
}

/// What only the state before knows.
#[derive(Default)]
struct Before {
    state: Option<StateFile>,
    /// Paths to what is sensitive, by address.
    sensitive: BTreeMap<String, Json>,
}

impl Before {
    fn of(state: Option<StateFile>) -> Self {
        let mut sensitive = BTreeMap::new();
        for resource in state.iter().flat_map(|state| &state.resources) {
            for instance in &resource.instances {
                if !resource.is_data_source() && instance.sensitive_attributes.is_array() {
                    let whole = resource.address_of(instance);
                    sensitive.insert(whole, instance.sensitive_attributes.clone());
                }
            }
        }
        Self { state, sensitive }
    }

    /// The next state, without the resources that a stack has: data sources stay, and what Terraform is still to delete.
    fn follow(self, lineage: String) -> StateFile {
        let Some(mut state) = self.state else {
            return StateFile::new(WRITTEN_BY, lineage, 1);
        };
        state.serial += 1;
        for resource in &mut state.resources {
            if !resource.is_data_source() && resource.kind != OWN_TYPE {
                resource
                    .instances
                    .retain(|instance| instance.deposed.is_some());
            }
        }
        state
            .resources
            .retain(|resource| !resource.instances.is_empty());
        state
    }
}

/// The type of a value, in Terraform's words.
fn kind(value: &Json) -> Json {
    match value {
        Json::Bool(_) => "bool".into(),
        Json::Number(_) => "number".into(),
        Json::String(_) => "string".into(),
        Json::Null => "dynamic".into(),
        Json::Array(items) => json!(["tuple", items.iter().map(kind).collect::<Vec<_>>()]),
        Json::Object(entries) => {
            let entries = entries
                .iter()
                .map(|(name, value)| (name.clone(), kind(value)));
            json!(["object", entries.collect::<Map<_, _>>()])
        }
    }
}
