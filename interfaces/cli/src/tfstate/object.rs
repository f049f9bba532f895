//! The objects of a state file, each with its schema and its state in the form of that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_terraform::Known;
use anneal_terraform::schema::Schema;
use anneal_terraform::state_file::{Instance, Provider, Resource, StateFile};
use serde_json::{Map, Value as Json, json};

use super::configuration::Configuration;
use super::names::{self, names};
use super::properties::{Extent, says_nothing};
use super::providers::Programs;
use crate::exit::{Failure, Outcome};

/// One that a resource takes over.
#[derive(Debug)]
pub(crate) struct Object {
    /// The resource's name in the template.
    pub(crate) name: String,
    /// By which Terraform knows it.
    pub(crate) address: String,
    /// The same without what tells objects of one block apart.
    pub(super) resource: String,
    /// The module instance that contains the object; `None` for the root module.
    pub(super) module: Option<String>,
    /// The `count` index or `for_each` key.
    pub(super) key: Option<Json>,
    /// Its type.
    pub(crate) type_name: String,
    /// Who provides it.
    pub(super) provider: Provider,
    pub(super) schema: Arc<Schema>,
    /// That of its provider's configuration.
    pub(super) config_schema: Arc<Schema>,
    /// What is known of it, by the present schema.
    pub(super) values: Map<String, Json>,
    /// What its provider is handed.
    pub(super) known: Known,
    pub(super) dependencies: Vec<String>,
    pub(super) create_first: bool,
    /// Its configuration forbids to delete it.
    pub(super) protect: bool,
    /// Arguments that Terraform leaves as they are found; `all` for all of them.
    pub(super) ignored: BTreeSet<String>,
    /// Attributes that nobody should see, beside those of the schema.
    pub(super) sensitive: BTreeSet<String>,
    /// The properties that the template says.
    pub(super) said: BTreeMap<String, Extent>,
    /// Those of them that may be the provider's own doing.
    pub(super) doubtful: BTreeSet<String>,
    /// Arguments of its configuration that no state ever has.
    pub(super) write_only: Vec<String>,
}

/// What a state file has.
#[derive(Debug, Default)]
pub(crate) struct Found {
    /// Those that are taken over.
    pub(crate) objects: Vec<Object>,
    /// What is left out, and what is to be known.
    pub(crate) notes: Vec<String>,
}

/// All objects of a state.
///
/// # Errors
/// If a provider is not to be had, or can't read what it is handed.
pub(crate) async fn objects(
    state: &StateFile,
    configuration: &Configuration,
    programs: &mut Programs,
) -> Outcome<Found> {
    let mut found = Found::default();
    let managed = state.resources.iter().filter(|it| !it.is_data_source());
    let mut within = managed
        .clone()
        .filter(|it| it.provider.starts_with("module."));
    if let Some(resource) = within.next() {
        return Err(Failure::refused_with(
            format!(
                "{}: its provider is configured within a module",
                resource.address()
            ),
            "hand the module its provider (`providers = { … }`) from the configuration that uses it, and `terraform apply` that",
        ));
    }
    let mut all: Vec<(&Resource, &Instance)> = Vec::new();
    for resource in managed {
        for instance in &resource.instances {
            let address = resource.address_of(instance);
            if instance.deposed.is_some() {
                found.notes.push(format!(
                    "{address} has an earlier object that Terraform is still to delete: `terraform apply` does that; it is left out"
                ));
            } else if resource.kind == "terraform_data" {
                found.notes.push(format!(
                    "{address} is a part of Terraform itself, and is left out"
                ));
            } else {
                all.push((resource, instance));
            }
        }
    }
    let known: Vec<names::Known<'_>> = all
        .iter()
        .map(|(resource, instance)| names::Known {
            module: resource.module.as_deref(),
            kind: &resource.kind,
            name: &resource.name,
            key: instance.index_key.as_ref(),
        })
        .collect();
    for ((resource, instance), name) in all.iter().zip(names(&known)) {
        let object = object(name, resource, instance, configuration, programs).await?;
        if instance.status.as_deref() == Some("tainted") {
            found.notes.push(format!(
                "{} is marked as tainted: Terraform would replace it. It is taken over as it is",
                object.address
            ));
        }
        found.objects.push(object);
    }
    let data = state.resources.iter().filter(|it| it.is_data_source());
    let data = data.map(Resource::address).collect::<Vec<_>>();
    if !data.is_empty() {
        found.notes.push(format!(
            "of data sources the template has the values that they gave, and not the question: {}",
            data.join(", ")
        ));
    }
    Ok(found)
}

async fn object(
    name: String,
    resource: &Resource,
    instance: &Instance,
    configuration: &Configuration,
    programs: &mut Programs,
) -> Outcome<Object> {
    let address = resource.address_of(instance);
    let refused = |why: String| Failure::refused(format!("{address}: {why}"));
    let provider = Provider::read(&resource.provider)
        .ok_or_else(|| refused(format!("`{}` names no provider", resource.provider)))?;
    let attributes = instance.attributes.as_ref();
    let attributes = attributes.ok_or_else(|| {
        refused(
            "its state is in the form of a release before 0.12; `terraform apply -refresh-only` writes it anew"
                .to_owned(),
        )
    })?;
    let known = Known {
        schema_version: instance.schema_version,
        attributes: attributes.get().to_owned(),
        private: instance.private.clone().unwrap_or_default(),
        half_made: false,
    };
    let version = configuration.version(&provider.source);
    let program = programs.program(&provider.source, version).await?;
    let (schema, values) = programs
        .read(&program, &resource.kind, &known)
        .await
        .map_err(refused)?;
    let config_schema = programs.config_schema(&program).await.map_err(refused)?;
    let address_of_block = resource.address();
    let configured = configuration.resource(&address_of_block);
    let (mut said, doubtful) = said_first(&schema, &values, configured.map(|it| &it.arguments));
    let ignored = configured.map(|it| it.ignored.clone()).unwrap_or_default();
    // Who says nothing of it leaves it to the provider.
    said.retain(|name, _| {
        let attribute = schema.block.attributes.get(name);
        !(ignored.contains(name) && attribute.is_some_and(|it| it.computed && !it.required))
    });
    let is_write_only = |name: &&String| {
        schema
            .block
            .attributes
            .get(*name)
            .is_some_and(|it| it.write_only)
    };
    let arguments = configured.iter().flat_map(|it| &it.arguments);
    let write_only = arguments.filter(is_write_only).cloned().collect();
    Ok(Object {
        name,
        address,
        resource: address_of_block,
        module: resource.module.clone(),
        key: instance.index_key.clone(),
        type_name: resource.kind.clone(),
        provider,
        schema,
        config_schema,
        values,
        known,
        dependencies: instance.dependencies.clone(),
        create_first: instance.create_before_destroy,
        protect: configured.is_some_and(|it| it.protect),
        ignored,
        sensitive: instance
            .sensitive()
            .into_iter()
            .map(str::to_owned)
            .collect(),
        said,
        doubtful,
        write_only,
    })
}

/// What a template has to say, before any provider was asked: with the configuration just what stands there; without it whatever must be
/// said, and what the provider would else choose by itself.
fn said_first(
    schema: &Schema,
    values: &Map<String, Json>,
    configured: Option<&BTreeSet<String>>,
) -> (BTreeMap<String, Extent>, BTreeSet<String>) {
    let (mut said, mut doubtful) = (BTreeMap::new(), BTreeSet::new());
    let is_there = |name: &String| values.get(name).is_some_and(|value| !value.is_null());
    for (name, attribute) in &schema.block.attributes {
        if attribute.is_read_only() || !is_there(name) {
            continue;
        }
        let is_configured = configured.map(|arguments| arguments.contains(name));
        let is_empty = values.get(name).is_none_or(says_nothing);
        let extent = match is_empty {
            true => Extent::Whole,
            false => Extent::Short,
        };
        match is_configured {
            _ if attribute.required => said.insert(name.clone(), Extent::Whole),
            Some(true) => said.insert(name.clone(), extent),
            None if attribute.computed && !is_empty && name != "id" && !sums_up(schema, name) => {
                doubtful.insert(name.clone());
                said.insert(name.clone(), extent)
            }
            _ => None,
        };
    }
    for (name, nested) in &schema.block.blocks {
        let is_configured = configured.is_some_and(|arguments| arguments.contains(name));
        if (is_configured || nested.min_items > 0) && is_there(name) {
            said.insert(name.clone(), Extent::Short);
        }
    }
    (said, doubtful)
}

/// `tags_all` is `tags` with what holds for the whole provider.
fn sums_up(schema: &Schema, name: &str) -> bool {
    let part = name.strip_suffix("_all");
    part.is_some_and(|part| schema.block.attributes.contains_key(part))
}

impl Object {
    /// As an exported stack has it.
    pub(crate) fn exported(&self) -> (String, Json) {
        let id = self.values.get("id").and_then(Json::as_str);
        let id = id.filter(|id| !id.is_empty()).unwrap_or(&self.address);
        let exported = json!({
            "name": self.name,
            "type": self.type_name,
            "action": "CREATE",
            "status": "COMPLETE",
            "resource_id": id,
            "resource_data": self.known,
        });
        (self.name.clone(), exported)
    }

    /// What the template says though Terraform would leave it as it is found.
    pub(super) fn said_and_ignored(&self) -> Vec<&str> {
        let is_ignored =
            |name: &&String| self.ignored.contains(*name) || self.ignored.contains("all");
        let said = self.said.keys().filter(is_ignored);
        said.map(String::as_str).collect()
    }

    /// Says more of it: the provider would change these. Whether that was possible.
    pub(crate) fn say(&mut self, properties: &[String]) -> bool {
        let mut more = false;
        for name in properties {
            let block = &self.schema.block;
            let attribute = block.attributes.get(name);
            let is_settable = attribute.is_some_and(|it| !it.is_read_only());
            let is_there = self.values.get(name).is_some_and(|value| !value.is_null());
            let is_settable = is_settable && !sums_up(&self.schema, name);
            if !is_there || !(is_settable || block.blocks.contains_key(name)) {
                continue;
            }
            let wanted = match self.said.get(name) {
                Some(Extent::Whole) => continue,
                Some(Extent::Short) => Extent::Whole,
                None if attribute.is_some() => Extent::Whole,
                None => Extent::Short,
            };
            self.said.insert(name.clone(), wanted);
            more = true;
        }
        more
    }

    /// Says all of it: its provider refuses less. Whether there was more.
    pub(crate) fn say_all(&mut self) -> bool {
        let block = &self.schema.block;
        let names = block.attributes.keys().chain(block.blocks.keys());
        let names = names.filter(|name| *name != "id" && !self.said.contains_key(*name));
        let names = names.filter(|name| self.values.get(*name).is_some_and(|it| !says_nothing(it)));
        let names: Vec<String> = names.cloned().collect();
        self.say(&names)
    }

    /// Leaves a property out that may be the provider's own doing: it contradicts another. Whether it was one.
    pub(crate) fn leave_out(&mut self, property: &str) -> bool {
        self.doubtful.remove(property) && self.said.remove(property).is_some()
    }
}
