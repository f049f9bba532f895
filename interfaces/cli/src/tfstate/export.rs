//! What a stack has of Terraform's types, as the state file of a configuration that says the same.

use std::collections::{BTreeMap, BTreeSet};

use anneal_client::v1;
use anneal_terraform::Known;
use anneal_terraform::state_file::{Instance, Output, Parts, Provider, Resource, StateFile, raw};
use serde::Deserialize;
use serde_json::{Map, Value as Json, json};

use super::addresses;
use crate::exit::{Failure, Outcome};

/// Old enough for every release that reads this form, and for the state not to seem newer than who reads it.
const WRITTEN_BY: &str = "1.0.0";
/// Terraform's own type, which nobody provides.
const OWN_TYPE: &str = "terraform_data";

/// The state file of an exported stack. It follows `before`, if there is one: what only Terraform knows stays.
///
/// # Errors
/// If something of it can't be said.
pub(crate) fn state(
    stack: &Stack,
    outputs: Vec<v1::Output>,
    before: Option<StateFile>,
) -> Outcome<StateFile> {
    let mut kept = Before::of(before);
    let mut resources: BTreeMap<String, Resource> = BTreeMap::new();
    for (name, object) in &stack.managed {
        let instance = stack.instance(name, object, &mut kept)?;
        let block = resources.entry(addresses::block_of(&object.parts));
        block
            .or_insert_with(|| object.block())
            .instances
            .push(instance);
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
    for resource in resources.into_values() {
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
    Ok(state)
}

/// Why the state of an exported stack can't take the place of this one, if it can't: objects would be forgotten.
pub(crate) fn is_of_others(stack: &Stack, before: &StateFile) -> Option<String> {
    let own = stack.managed.values();
    let own = own.map(|it| (it.parts.address(), it.values()["id"].clone()));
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

/// The compiled facts about a resource, from its `terraform` field in the export.
#[derive(Deserialize)]
struct Facts {
    /// The resource only refers to its object (`external_id`).
    external: bool,
    /// The address in the resource's metadata.
    address: Option<String>,
    /// The provider's name in the template, such as `aws.west`.
    provider: Option<String>,
    source: Option<String>,
    /// The resources that this one depends on directly.
    requires: Vec<String>,
    create_first: bool,
    /// JSON pointers to the sensitive properties.
    sensitive: Vec<String>,
}

/// An object that goes into the state file.
struct Managed {
    parts: Parts,
    provider: Provider,
    known: Known,
}

impl Managed {
    fn values(&self) -> Json {
        serde_json::from_str(&self.known.attributes).unwrap_or_default()
    }

    /// The object's `resource` block, without instances.
    fn block(&self) -> Resource {
        Resource {
            module: self.parts.module.clone(),
            mode: "managed".to_owned(),
            kind: self.parts.kind.clone(),
            name: self.parts.name.clone(),
            each: None,
            provider: self.provider.to_string(),
            instances: Vec::new(),
        }
    }
}

/// An exported stack. Maps are keyed by resource name, which is a path inside nested templates.
#[derive(Default)]
pub(crate) struct Stack {
    id: String,
    facts: BTreeMap<String, Facts>,
    managed: BTreeMap<String, Managed>,
    /// Resources that have no object of a Terraform provider.
    pub(crate) left_out: Vec<String>,
}

impl Stack {
    /// Selects the objects that the stack owns.
    ///
    /// # Errors
    /// If the export lacks facts about an object, or two addresses conflict.
    pub(crate) fn read(exported: &Json) -> Outcome<Self> {
        let mut stack = Self {
            id: exported["id"].as_str().unwrap_or_default().to_owned(),
            ..Self::default()
        };
        for (name, resource) in exported["resources"].as_object().into_iter().flatten() {
            if let Ok(facts) = Facts::deserialize(&resource["terraform"]) {
                stack.facts.insert(name.clone(), facts);
            }
            if let Some(type_name) = resource["type"].as_str() {
                stack.add(name, type_name, &resource["resource_data"])?;
            }
        }
        let all = stack.managed.iter();
        addresses::check(all.map(|(name, it)| (name.as_str(), &it.parts, &it.provider)))?;
        Ok(stack)
    }

    fn add(&mut self, name: &str, type_name: &str, data: &Json) -> Outcome {
        let facts = self.facts.get(name);
        // Terraform would own, and eventually delete, an object that the stack only reads.
        if type_name.starts_with("data.") || facts.is_some_and(|it| it.external) {
            return Ok(());
        }
        let known = Known::deserialize(data).ok();
        let Some(known) = known.filter(|_| !type_name.contains("::")) else {
            self.left_out.push(name.to_owned());
            return Ok(());
        };
        let found = facts.and_then(|it| Some((it, it.provider.as_ref()?, it.source.as_ref()?)));
        let Some((facts, provider, source)) = found else {
            return Err(Failure::refused_with(
                format!("cannot export {name}: the member did not report its provider"),
                "upgrade the members to the release of this command, and export again",
            ));
        };
        let object = Managed {
            parts: addresses::address_of(name, type_name, facts.address.as_deref()),
            provider: Provider {
                source: source.clone(),
                alias: provider.split_once('.').map(|(_, alias)| alias.to_owned()),
            },
            known,
        };
        self.managed.insert(name.to_owned(), object);
        Ok(())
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

    fn instance(&self, name: &str, object: &Managed, before: &mut Before) -> Outcome<Instance> {
        let Managed { known, parts, .. } = object;
        let attributes = raw(known.attributes.clone()).map_err(|error| {
            Failure::refused(format!("the state of {name} can't be read: {error}"))
        })?;
        let facts = self.facts.get(name);
        let values = object.values();
        let pointers = facts.into_iter().flat_map(|it| &it.sensitive);
        // Only whole attributes are marked, and write-only ones are not in the state.
        let hidden = pointers.filter_map(|pointer| pointer.strip_prefix('/'));
        let hidden = hidden.filter(|name| !values[*name].is_null());
        let hidden = hidden.map(|name| json!([{ "type": "get_attr", "value": name }]));
        Ok(Instance {
            index_key: parts.key.clone(),
            status: known.half_made.then(|| "tainted".to_owned()),
            schema_version: known.schema_version,
            attributes: Some(attributes),
            sensitive_attributes: before
                .sensitive
                .remove(&parts.address())
                .unwrap_or_else(|| hidden.collect()),
            private: Some(known.private.clone()).filter(|it| !it.is_empty()),
            dependencies: self.dependencies(name, object),
            create_before_destroy: facts.is_some_and(|it| it.create_first),
            ..Instance::default()
        })
    }

    /// The addresses of the blocks that the resource `name` depends on, transitively.
    fn dependencies(&self, name: &str, object: &Managed) -> Vec<String> {
        let mut found = BTreeSet::new();
        let mut open = vec![name];
        while let Some(name) = open.pop() {
            let required = self.facts.get(name).into_iter().flat_map(|it| &it.requires);
            open.extend(required.map(String::as_str).filter(|it| found.insert(*it)));
        }
        let objects = found.into_iter().filter_map(|name| self.managed.get(name));
        let mut addresses: BTreeSet<String> = objects.map(|it| it.block().address()).collect();
        addresses.remove(&object.block().address());
        addresses.into_iter().collect()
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
