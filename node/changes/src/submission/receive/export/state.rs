//! Collects the physical ids, resource data and group members of an exported stack.

use std::collections::BTreeMap;

use anneal_definition::{
    ParameterValue, ParameterValues,
    nested::{GROUP_STATE_PREFIX, RESOLVED_PREFIX},
};
use anneal_proto::v1;
use anneal_template::adopt_group;
use bytes::Bytes;
use serde_json::{Map, Value, json};

/// The state of an exported stack's resources, keyed by their Anneal names.
#[derive(Debug, Clone, Default)]
pub struct ExportedState {
    /// Physical ids of the objects to import.
    pub(crate) imports: Vec<v1::Import>,
    /// The `resource_data` of each completed resource, as a JSON object.
    pub(crate) resource_data: BTreeMap<String, Bytes>,
    /// The membership of each resource group in the exported stack, encoded as hidden stack
    /// parameters.
    ///
    /// Anneal uses the same encoding to carry group state between revisions, so the compiler can
    /// treat the exported stack as the previous revision.
    pub(crate) groups: ParameterValues,
    /// The state file whose objects a Terraform configuration imports.
    pub terraform_state: Option<Bytes>,
}

impl ExportedState {
    /// Collects the state of an exported stack from its `template` and `resources`.
    pub(super) fn collect(template: &Value, resources: &Map<String, Value>) -> Self {
        let mut state = Self::default();
        for (name, resource) in resources {
            state.collect_resource(name.clone(), (template, resources), name, resource);
        }
        state
    }

    /// Records the state of one exported `resource` under `path`. `name` is the resource's key in
    /// `template`.
    fn collect_resource(
        &mut self,
        path: String,
        (template, siblings): (&Value, &Map<String, Value>),
        name: &str,
        resource: &Value,
    ) {
        let declared = declaration(template, name);
        // Treat an empty map as a group without members. Heat exports `{}` for a group that never
        // had a member.
        let empty = resource.as_object().filter(|it| it.is_empty());
        let Some(members) = resource["resources"].as_object().or(empty) else {
            let mut data = resource["resource_data"]
                .as_object()
                .cloned()
                .unwrap_or_default();
            if let Some(signals) = signal_data(declared, siblings) {
                data.entry("data").or_insert(signals);
            }
            return self.collect_object(path, resource, data);
        };
        // Prefer the type in the export to the type in the template, because its aliases are
        // already resolved. Only Anneal's exports include the type of a nested stack.
        let exported_type = resource["type"]
            .as_str()
            .filter(|it| it.starts_with("OS::"));
        let declared_type = || field(declared, "type", "Type").as_str();
        let type_name = exported_type.or_else(declared_type).unwrap_or_default();
        let template = &resource["template"];
        let names = oldest_first(template, members);
        let local_names = adopt_group(&mut self.groups, &path, type_name, &names);
        self.resolve_size(&path, type_name, template, members);
        for (name, local_name) in names.iter().zip(local_names) {
            let path = format!("{path}/{local_name}");
            self.collect_resource(path, (template, members), name, &members[name]);
        }
    }

    fn collect_object(&mut self, path: String, resource: &Value, data: Map<String, Value>) {
        // Heat gives role assignments no id. The provider finds them by their properties.
        let is_assignment =
            (resource["type"].as_str()).is_some_and(|name| name.ends_with("RoleAssignment"));
        let unnamed =
            (is_assignment && resource["status"] == "COMPLETE" && resource["action"] != "INIT")
                .then_some("assigned");
        let id = resource["resource_id"]
            .as_str()
            .filter(|id| !id.is_empty())
            .or(unnamed);
        self.imports.extend(id.map(|id| v1::Import {
            resource: path.clone(),
            physical_id: id.to_owned(),
        }));
        let type_name = resource["type"].as_str().unwrap_or_default();
        if is_deployment_group(type_name) {
            // Earlier releases exported a deployment group as a single resource, without members.
            // This export has that form, so record that the group must not be expanded into
            // members.
            let state = json!({ "single": true });
            self.store(format!("{GROUP_STATE_PREFIX}{path}"), state);
        }
        // As in Heat, accept an exported resource that has no `status`. Such a resource counts as
        // complete if it has an id.
        let is_complete = match resource["status"].as_str() {
            Some(status) => status == "COMPLETE" && resource["action"] != "INIT",
            None => id.is_some(),
        };
        if is_complete {
            let data = Value::Object(data).to_string();
            self.resource_data.insert(path, data.into());
        }
    }

    /// Infers a group's size property, such as `count`, from its exported `members`, and stores the
    /// value for the compiler.
    ///
    /// If the property refers to another resource, the compiler cannot evaluate the property at
    /// import time. The group would then start empty, and later create new members instead of
    /// adopting the existing members.
    fn resolve_size(
        &mut self,
        path: &str,
        type_name: &str,
        template: &Value,
        members: &Map<String, Value>,
    ) {
        let server = |(name, member): (&String, &Value)| {
            let declared = &declaration(template, name)["properties"]["server"];
            let server = member["resource_data"]["server"].as_str();
            Some((name.clone(), server.or(declared.as_str())?.into()))
        };
        let resolved = match type_name {
            "OS::Heat::ResourceGroup" => json!({ "count": members.len() }),
            _ if is_deployment_group(type_name) => {
                let servers: Map<String, Value> = members.iter().filter_map(server).collect();
                json!({ "servers": servers })
            }
            _ => return,
        };
        self.store(format!("{RESOLVED_PREFIX}{path}"), resolved);
    }

    fn store(&mut self, name: String, value: Value) {
        let value = ParameterValue {
            value,
            hidden: true,
            given: false,
        };
        self.groups.insert(name, value);
    }
}

/// Returns the names of a scaling group's `members`, oldest first. Heat lists the members in that
/// order in the group's nested `template`.
fn oldest_first(template: &Value, members: &Map<String, Value>) -> Vec<String> {
    let declared = template["resources"].as_object().into_iter().flatten();
    let positions: BTreeMap<&String, usize> = declared.map(|(name, _)| name).zip(0..).collect();
    let mut names: Vec<String> = members.keys().cloned().collect();
    names.sort_by_key(|name| positions.get(name).copied());
    names
}

/// Returns whether the type is a deployment group, under its current or its deprecated name.
fn is_deployment_group(type_name: &str) -> bool {
    type_name.starts_with("OS::Heat::")
        && (type_name.ends_with("DeploymentGroup") || type_name.ends_with("Deployments"))
}

/// Returns a field that HOT and CloudFormation spell differently.
fn field<'a>(value: &'a Value, hot: &str, cloudformation: &str) -> &'a Value {
    value.get(hot).unwrap_or(&value[cloudformation])
}

fn declaration<'a>(template: &'a Value, name: &str) -> &'a Value {
    &field(template, "resources", "Resources")[name]
}

/// Rebuilds the `data` attribute of an exported wait condition. Heat stores the received signals in
/// the metadata of the wait condition's handle, which is a separate resource in `siblings`.
fn signal_data(declared: &Value, siblings: &Map<String, Value>) -> Option<Value> {
    let type_name = field(declared, "type", "Type").as_str()?;
    let properties = field(declared, "properties", "Properties");
    let handle = field(field(properties, "handle", "Handle"), "get_resource", "Ref");
    let handle = handle
        .as_str()
        .filter(|_| type_name.ends_with("::WaitCondition"))?;
    let signals = siblings.get(handle)?["metadata"].as_object()?.iter();
    let data: BTreeMap<&String, &Value> = signals
        .map(|(id, signal)| (id, field(signal, "data", "Data")))
        .collect();
    Some(json!(data).to_string().into())
}
