//! Loads the objects of a state file with their schemas, and selects the properties to write to the
//! template.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_terraform::PortableState;
use anneal_terraform::schema::Schema;
use anneal_terraform::state_file::{Instance, Provider, Resource, StateFile};
use serde_json::{Map, Value as Json, json};

use crate::configuration::Configuration;
use crate::error::Error;
use crate::names::{self, names};
use crate::properties::{Extent, is_zero_value};
use crate::providers::ProviderPlugins;

/// An object to import as a resource.
#[derive(Debug)]
pub struct ImportedObject {
    /// The resource's name in the template.
    pub name: String,
    /// The object's Terraform address.
    pub address: String,
    /// Address of the object's `resource` block, without instance keys.
    pub(crate) resource: String,
    /// The module instance that contains the object; `None` for the root module.
    pub(crate) module: Option<String>,
    /// The `count` index or `for_each` key.
    pub(crate) key: Option<Json>,
    pub type_name: String,
    pub(crate) provider: Provider,
    pub(crate) schema: Arc<Schema>,
    /// Schema of the provider's configuration.
    pub(crate) config_schema: Arc<Schema>,
    /// Attribute values, upgraded to the current schema version.
    pub(crate) values: Map<String, Json>,
    /// The stored state that is passed to the provider.
    pub(crate) stored_state: PortableState,
    pub(crate) dependencies: Vec<String>,
    pub(crate) create_first: bool,
    /// Whether the configuration sets `prevent_destroy`.
    pub(crate) protect: bool,
    /// Argument names listed in `ignore_changes`, or `all`.
    pub(crate) ignored: BTreeSet<String>,
    /// Attributes marked as sensitive in the state, in addition to the schema's sensitive
    /// attributes.
    pub(crate) sensitive: BTreeSet<String>,
    /// The properties to write to the template.
    pub(crate) included: BTreeMap<String, Extent>,
    /// The included properties whose values may be provider defaults.
    pub(crate) possible_defaults: BTreeSet<String>,
    /// Configured write-only arguments, which are never stored in a state.
    pub(crate) write_only: Vec<String>,
}

/// The importable contents of a state file.
#[derive(Debug, Default)]
pub struct StateContents {
    pub objects: Vec<ImportedObject>,
    /// Notes for the user about skipped objects and other caveats.
    pub notes: Vec<String>,
}

/// Loads all importable objects of a state.
///
/// # Errors
///
/// Returns an error if a provider is unavailable or cannot read an object's state.
pub async fn objects(
    state: &StateFile,
    configuration: &Configuration,
    plugins: &mut ProviderPlugins,
) -> Result<StateContents, Error> {
    let mut found = StateContents::default();
    let managed = state.resources.iter().filter(|it| !it.is_data_source());
    let mut in_module = managed
        .clone()
        .filter(|it| it.provider.starts_with("module."));
    if let Some(resource) = in_module.next() {
        return Err(Error::with_hint(
            format!(
                "{}: providers configured inside a module are not supported",
                resource.address()
            ),
            "pass the provider to the module from the calling configuration (`providers = { … }`), \
             then run `terraform apply`",
        ));
    }
    let mut all: Vec<(&Resource, &Instance)> = Vec::new();
    for resource in managed {
        for instance in &resource.instances {
            let address = resource.address_of(instance);
            if instance.deposed.is_some() {
                found.notes.push(format!(
                    "skipped a deposed object of {address}; run `terraform apply` to delete it"
                ));
            } else if resource.kind == "terraform_data" {
                found
                    .notes
                    .push(format!("skipped {address}, which is built into Terraform"));
            } else {
                all.push((resource, instance));
            }
        }
    }
    let known: Vec<names::ObjectAddress<'_>> = all
        .iter()
        .map(|(resource, instance)| names::ObjectAddress {
            module: resource.module.as_deref(),
            kind: &resource.kind,
            name: &resource.name,
            key: instance.index_key.as_ref(),
        })
        .collect();
    for ((resource, instance), name) in all.iter().zip(names(&known)) {
        let object = object(name, resource, instance, configuration, plugins).await?;
        if instance.status.as_deref() == Some("tainted") {
            found.notes.push(format!(
                "{} is tainted, so Terraform would replace it; it is imported unchanged",
                object.address
            ));
        }
        found.objects.push(object);
    }
    let data = state.resources.iter().filter(|it| it.is_data_source());
    let data = data.map(Resource::address).collect::<Vec<_>>();
    if !data.is_empty() {
        found.notes.push(format!(
            "the template contains the current values of these data sources instead of their \
             queries: {}",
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
    plugins: &mut ProviderPlugins,
) -> Result<ImportedObject, Error> {
    let address = resource.address_of(instance);
    let object_error = |reason: String| Error::new(format!("{address}: {reason}"));
    let provider = Provider::read(&resource.provider).ok_or_else(|| {
        object_error(format!(
            "`{}` is not a valid provider address",
            resource.provider
        ))
    })?;
    let attributes = instance.attributes.as_ref();
    let attributes = attributes.ok_or_else(|| {
        object_error(
            "the state uses a format from before Terraform 0.12; run `terraform apply \
             -refresh-only` to upgrade it"
                .to_owned(),
        )
    })?;
    let known = PortableState {
        schema_version: instance.schema_version,
        attributes: attributes.get().to_owned(),
        private: instance.private.clone().unwrap_or_default(),
        ..PortableState::default()
    };
    let version = configuration.version(&provider.source);
    let plugin = plugins.plugin(&provider.source, version).await?;
    let (schema, values) = plugins
        .read(&plugin, &resource.kind, &known)
        .await
        .map_err(object_error)?;
    let config_schema = plugins.config_schema(&plugin).await.map_err(object_error)?;
    let address_of_block = resource.address();
    let configured = configuration.resource(&address_of_block);
    let (mut included, possible_defaults) =
        initial_properties(&schema, &values, configured.map(|it| &it.arguments));
    let ignored = configured.map(|it| it.ignored.clone()).unwrap_or_default();
    // Omit computed attributes that are listed in `ignore_changes`, so that the provider keeps
    // control of their values.
    included.retain(|name, _| {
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
    Ok(ImportedObject {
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
        stored_state: known,
        dependencies: instance.dependencies.clone(),
        create_first: instance.create_before_destroy,
        protect: configured.is_some_and(|it| it.protect),
        ignored,
        sensitive: instance
            .sensitive()
            .into_iter()
            .map(str::to_owned)
            .collect(),
        included,
        possible_defaults,
        write_only,
    })
}

/// Selects the properties for the first draft of the template, before any preview.
///
/// If the Terraform configuration is available, these are the arguments that it sets. Otherwise
/// they are the required attributes, plus the computed attributes whose values the provider would
/// choose if they were omitted. The computed attributes are also returned separately, as possible
/// provider defaults.
fn initial_properties(
    schema: &Schema,
    values: &Map<String, Json>,
    configured: Option<&BTreeSet<String>>,
) -> (BTreeMap<String, Extent>, BTreeSet<String>) {
    let (mut included, mut possible_defaults) = (BTreeMap::new(), BTreeSet::new());
    let has_value = |name: &String| values.get(name).is_some_and(|value| !value.is_null());
    for (name, attribute) in &schema.block.attributes {
        if attribute.is_read_only() || !has_value(name) {
            continue;
        }
        let is_configured = configured.map(|arguments| arguments.contains(name));
        let is_empty = values.get(name).is_none_or(is_zero_value);
        let extent = match is_empty {
            true => Extent::Full,
            false => Extent::NonEmpty,
        };
        match is_configured {
            _ if attribute.required => included.insert(name.clone(), Extent::Full),
            // Modules pass null for unused arguments, for which the legacy SDK computes an empty
            // string. The preview adds the argument again if the provider needs it.
            Some(true) if attribute.computed && values[name] == "" => None,
            Some(true) => included.insert(name.clone(), extent),
            None if attribute.computed
                && !is_empty
                && name != "id"
                && !is_aggregate(schema, name) =>
            {
                possible_defaults.insert(name.clone());
                included.insert(name.clone(), extent)
            }
            _ => None,
        };
    }
    for (name, nested) in &schema.block.blocks {
        let is_configured = configured.is_some_and(|arguments| arguments.contains(name));
        if (is_configured || nested.min_items > 0) && has_value(name) {
            included.insert(name.clone(), Extent::NonEmpty);
        }
    }
    (included, possible_defaults)
}

/// Returns `true` for aggregate attributes such as `tags_all`, which merges `tags` with the
/// provider's defaults.
fn is_aggregate(schema: &Schema, name: &str) -> bool {
    let part = name.strip_suffix("_all");
    part.is_some_and(|part| schema.block.attributes.contains_key(part))
}

impl ImportedObject {
    /// Returns the resource's name and its entry in the stack export format.
    pub fn exported(&self) -> (String, Json) {
        let id = self.values.get("id").and_then(Json::as_str);
        let id = id.filter(|id| !id.is_empty()).unwrap_or(&self.address);
        let exported = json!({
            "name": self.name,
            "type": self.type_name,
            "action": "CREATE",
            "status": "COMPLETE",
            "resource_id": id,
            "resource_data": self.stored_state,
        });
        (self.name.clone(), exported)
    }

    /// Returns the included properties that are also listed in `ignore_changes`.
    pub(crate) fn included_but_ignored(&self) -> Vec<&str> {
        let is_ignored =
            |name: &&String| self.ignored.contains(*name) || self.ignored.contains("all");
        let included = self.included.keys().filter(is_ignored);
        included.map(String::as_str).collect()
    }

    /// Adds `properties` to the template, because the provider would change them if they were
    /// omitted. Returns `true` if any value was added.
    pub fn include(&mut self, properties: &[String]) -> bool {
        let mut changed = false;
        for name in properties {
            let block = &self.schema.block;
            let attribute = block.attributes.get(name);
            let is_settable = attribute.is_some_and(|it| !it.is_read_only());
            let has_value = self.values.get(name).is_some_and(|value| !value.is_null());
            let is_settable = is_settable && !is_aggregate(&self.schema, name);
            if !has_value || !(is_settable || block.blocks.contains_key(name)) {
                continue;
            }
            let wanted = match self.included.get(name) {
                Some(Extent::Full) => continue,
                Some(Extent::NonEmpty) => Extent::Full,
                None if attribute.is_some() => Extent::Full,
                None => Extent::NonEmpty,
            };
            self.included.insert(name.clone(), wanted);
            changed = true;
        }
        changed
    }

    /// Adds all non-empty properties to the template, as a fallback when the provider rejects a
    /// smaller set. Returns `true` if any property was added.
    pub fn include_all(&mut self) -> bool {
        let block = &self.schema.block;
        let names = block.attributes.keys().chain(block.blocks.keys());
        let names = names.filter(|name| *name != "id" && !self.included.contains_key(*name));
        let names =
            names.filter(|name| self.values.get(*name).is_some_and(|it| !is_zero_value(it)));
        let names: Vec<String> = names.cloned().collect();
        self.include(&names)
    }

    /// Omits a conflicting property if its value may be a provider default. Returns `true` if the
    /// property was omitted.
    pub fn omit(&mut self, property: &str) -> bool {
        self.possible_defaults.remove(property) && self.included.remove(property).is_some()
    }
}
