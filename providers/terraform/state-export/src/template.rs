//! Converts the Terraform-backed resources of a template's stack into the state file of an
//! equivalent Terraform configuration.

mod addresses;

use std::collections::{BTreeMap, BTreeSet};

use anneal_terraform::PortableState;
use anneal_terraform::state_file::{
    AddressParts, Instance, Output, Provider, Resource, StateFile, raw,
};
use serde::Deserialize;
use serde_json::{Map, Value as Json, json};

use crate::{Error, TERRAFORM_VERSION, conflict, lineage, stored_instance};

/// Terraform's built-in resource type, which has no provider plugin.
const BUILT_IN_TYPE: &str = "terraform_data";

/// An output of the exported stack that has a value.
pub struct ExportedOutput {
    pub name: String,
    pub json: String,
    /// Whether the value derives from a secret.
    pub is_hidden: bool,
}

/// Compiled information about a resource, from its `terraform` field in the export.
#[derive(Deserialize)]
struct ResourceInfo {
    /// Whether the resource only refers to an external object (`external_id`).
    external: bool,
    /// The Terraform address that the resource's `metadata` declares, such as `aws_vpc.main`.
    address: Option<String>,
    /// The provider's name in the template, such as `aws.west`.
    provider: Option<String>,
    source: Option<String>,
    /// Names of the resource's direct dependencies.
    requires: Vec<String>,
    create_first: bool,
    /// JSON pointers to the sensitive properties.
    sensitive: Vec<String>,
}

/// An object that goes into the state file.
struct ManagedObject {
    parts: AddressParts,
    provider: Provider,
    known: PortableState,
}

impl ManagedObject {
    fn values(&self) -> Json {
        serde_json::from_str(&self.known.attributes).unwrap_or_default()
    }

    /// Returns the object's `resource` block, without instances.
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

/// An exported stack. The maps are keyed by resource name, which is a path for resources in nested
/// templates.
#[derive(Default)]
pub struct ExportedStack {
    id: String,
    resource_info: BTreeMap<String, ResourceInfo>,
    managed: BTreeMap<String, ManagedObject>,
    /// Resources that have no object managed by a Terraform provider.
    pub skipped: Vec<String>,
}

impl ExportedStack {
    /// Selects the objects that the stack owns.
    ///
    /// # Errors
    ///
    /// Returns an error if the export lacks an object's provider, or if two addresses conflict.
    pub fn read(exported: &Json) -> Result<Self, Error> {
        let mut stack = Self {
            id: exported["id"].as_str().unwrap_or_default().to_owned(),
            ..Self::default()
        };
        for (name, resource) in exported["resources"].as_object().into_iter().flatten() {
            if let Ok(info) = ResourceInfo::deserialize(&resource["terraform"]) {
                stack.resource_info.insert(name.clone(), info);
            }
            if let Some(type_name) = resource["type"].as_str() {
                stack.add(name, type_name, &resource["resource_data"])?;
            }
        }
        let all = stack.managed.iter();
        addresses::check(all.map(|(name, it)| (name.as_str(), &it.parts, &it.provider)))?;
        Ok(stack)
    }

    /// Builds the state file for the stack. If `before` is given, the result is the next version of
    /// that state, and keeps the entries that only Terraform knows about.
    ///
    /// # Errors
    ///
    /// Returns an error if an object's stored state is not valid JSON.
    pub fn to_state(
        &self,
        outputs: Vec<ExportedOutput>,
        before: Option<StateFile>,
    ) -> Result<StateFile, Error> {
        let mut previous = PreviousState::of(before);
        let mut resources: BTreeMap<String, Resource> = BTreeMap::new();
        for (name, object) in &self.managed {
            let instance = self.instance(name, object, &mut previous)?;
            let block = resources.entry(addresses::block_of(&object.parts));
            block
                .or_insert_with(|| object.block())
                .instances
                .push(instance);
        }
        let mut state = previous.into_next_state(lineage(&self.id));
        for output in outputs {
            let value: Json = serde_json::from_str(&output.json).unwrap_or_default();
            if value.is_null() {
                continue;
            }
            let Ok(text) = raw(output.json) else {
                continue;
            };
            let before = state.outputs.get(&output.name);
            // A type inferred from JSON is imprecise, because lists, sets and tuples all look like
            // arrays. If the old and new values have the same structure, reuse the type from the
            // previous state.
            let same_shape = before
                .filter(|before| terraform_type(&before.rounded_value()) == terraform_type(&value));
            let now = Output {
                kind: same_shape
                    .map_or_else(|| terraform_type(&value), |before| before.kind.clone()),
                sensitive: before.map_or(output.is_hidden, |before| {
                    before.sensitive || (output.is_hidden && before.rounded_value() != value)
                }),
                value: text,
            };
            state.outputs.insert(output.name, now);
        }
        for resource in resources.into_values() {
            let is_same_block = |it: &&mut Resource| {
                it.mode == resource.mode
                    && it.address() == resource.address()
                    && it.module == resource.module
            };
            match state.resources.iter_mut().find(is_same_block) {
                // The previous state still has an entry for this `resource` block, to track a replaced
                // object that awaits deletion. Add the exported instances to that entry.
                Some(known) => known.instances.extend(resource.instances),
                None => state.resources.push(resource),
            }
        }
        Ok(state)
    }

    /// Checks whether overwriting the state `before` with the stack would make Terraform lose track
    /// of objects. If so, returns the reason.
    pub fn overwrite_conflict(&self, before: &StateFile) -> Option<String> {
        let stack_ids = self.managed.values();
        let stack_ids = stack_ids.map(|it| (it.parts.address(), it.values()["id"].clone()));
        let replaced = before.resources.iter();
        conflict(
            &stack_ids.collect(),
            replaced.filter(|it| it.kind != BUILT_IN_TYPE),
        )
    }

    fn add(&mut self, name: &str, type_name: &str, data: &Json) -> Result<(), Error> {
        let info = self.resource_info.get(name);
        // Skip objects that the stack only reads. Terraform would otherwise own them, and
        // eventually delete them.
        if type_name.starts_with("data.") || info.is_some_and(|it| it.external) {
            return Ok(());
        }
        let known = PortableState::deserialize(data).ok();
        let Some(known) = known.filter(|_| !type_name.contains("::")) else {
            self.skipped.push(name.to_owned());
            return Ok(());
        };
        let found = info.and_then(|it| Some((it, it.provider.as_ref()?, it.source.as_ref()?)));
        let Some((info, provider, source)) = found else {
            return Err(Error::new(format!(
                "cannot export {name}: the member did not report its provider"
            )));
        };
        let object = ManagedObject {
            parts: addresses::address_of(name, type_name, info.address.as_deref()),
            provider: Provider {
                source: source.clone(),
                alias: provider.split_once('.').map(|(_, alias)| alias.to_owned()),
            },
            known,
        };
        self.managed.insert(name.to_owned(), object);
        Ok(())
    }

    fn instance(
        &self,
        name: &str,
        object: &ManagedObject,
        before: &mut PreviousState,
    ) -> Result<Instance, Error> {
        let ManagedObject { known, parts, .. } = object;
        let info = self.resource_info.get(name);
        let values = object.values();
        let pointers = info.into_iter().flat_map(|it| &it.sensitive);
        // Convert JSON pointers such as `/password` to the state file's `sensitive_attributes`.
        // Keep only the pointers that name a top-level attribute with a value. This skips
        // write-only attributes, which the state does not store.
        let hidden = pointers.filter_map(|pointer| pointer.strip_prefix('/'));
        let hidden = hidden.filter(|name| !values[*name].is_null());
        let hidden = hidden.map(|name| json!([{ "type": "get_attr", "value": name }]));
        Ok(Instance {
            index_key: parts.key.clone(),
            status: known.half_made.then(|| "tainted".to_owned()),
            sensitive_attributes: before
                .sensitive
                .remove(&parts.address())
                .unwrap_or_else(|| hidden.collect()),
            dependencies: self.dependencies(name, object),
            create_before_destroy: info.is_some_and(|it| it.create_first),
            ..stored_instance(name, known)?
        })
    }

    /// Returns the addresses of the blocks that the resource `name` depends on, transitively.
    fn dependencies(&self, name: &str, object: &ManagedObject) -> Vec<String> {
        let mut found = BTreeSet::new();
        let mut open = vec![name];
        while let Some(name) = open.pop() {
            let required = self
                .resource_info
                .get(name)
                .into_iter()
                .flat_map(|it| &it.requires);
            open.extend(required.map(String::as_str).filter(|it| found.insert(*it)));
        }
        let objects = found.into_iter().filter_map(|name| self.managed.get(name));
        let mut addresses: BTreeSet<String> = objects.map(|it| it.block().address()).collect();
        addresses.remove(&object.block().address());
        addresses.into_iter().collect()
    }
}

/// The Terraform state file that the export replaces. Provides the details that the stack does not
/// store.
#[derive(Default)]
struct PreviousState {
    state: Option<StateFile>,
    /// Sensitive attribute paths, keyed by instance address.
    sensitive: BTreeMap<String, Json>,
}

impl PreviousState {
    fn of(state: Option<StateFile>) -> Self {
        let mut sensitive = BTreeMap::new();
        for resource in state.iter().flat_map(|state| &state.resources) {
            for instance in &resource.instances {
                if !resource.is_data_source() && instance.sensitive_attributes.is_array() {
                    let full_address = resource.address_of(instance);
                    sensitive.insert(full_address, instance.sensitive_attributes.clone());
                }
            }
        }
        Self { state, sensitive }
    }

    /// Prepares the previous state file to receive the stack's objects: increments the serial
    /// number and removes the old managed instances.
    ///
    /// Keeps data sources, `terraform_data` resources, and deposed objects (replaced, but not yet
    /// deleted).
    fn into_next_state(self, lineage: String) -> StateFile {
        let Some(mut state) = self.state else {
            return StateFile::new(TERRAFORM_VERSION, lineage, 1);
        };
        state.serial += 1;
        for resource in &mut state.resources {
            if !resource.is_data_source() && resource.kind != BUILT_IN_TYPE {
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

/// Returns the type of a value in Terraform's JSON type notation.
fn terraform_type(value: &Json) -> Json {
    match value {
        Json::Bool(_) => "bool".into(),
        Json::Number(_) => "number".into(),
        Json::String(_) => "string".into(),
        Json::Null => "dynamic".into(),
        Json::Array(items) => json!([
            "tuple",
            items.iter().map(terraform_type).collect::<Vec<_>>()
        ]),
        Json::Object(entries) => {
            let entries = entries
                .iter()
                .map(|(name, value)| (name.clone(), terraform_type(value)));
            json!(["object", entries.collect::<Map<_, _>>()])
        }
    }
}
