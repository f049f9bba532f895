//! Loads the objects of a state file with their schemas.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_terraform::PortableState;
use anneal_terraform::schema::{Attribute, Block, Schema};
use anneal_terraform::state_file::{Instance, Provider, Resource, StateFile, address};
use anneal_tf_compile::trace::ExistingObject;
use anneal_tf_modules::address::InstanceAddress;
use anneal_tf_value::{Marks, Step, Type, Value, convert, json};
use serde_json::{Map, Value as Json, json};

use crate::Error;
use crate::block::ResourceBlock;
use crate::names::{ObjectAddress, names};
use crate::providers::ProviderPlugins;
use crate::recorded::Extent;

/// An object to import as a resource.
#[derive(Debug)]
pub(crate) struct ImportedObject {
    /// The resource's name in the template.
    pub(crate) name: String,
    /// The object's Terraform address.
    pub(crate) address: String,
    /// Address of the object's `resource` block, without instance keys.
    pub(crate) resource: String,
    pub(crate) type_name: String,
    pub(crate) provider: Provider,
    /// The provider's version in the lock file.
    pub(crate) provider_version: Option<String>,
    pub(crate) schema: Arc<Schema>,
    /// Schema of the provider's configuration.
    pub(crate) config_schema: Arc<Schema>,
    /// Attribute values, upgraded to the current schema version.
    pub(crate) values: Map<String, Json>,
    /// The stored state that is passed to the provider.
    stored_state: PortableState,
    /// The blocks that the object depends on, directly or transitively.
    pub(crate) dependencies: Vec<String>,
    pub(crate) create_first: bool,
    /// Whether the state records `destroy = false`.
    pub(crate) retain: bool,
    /// The attributes that the state marks as sensitive, in whole or in part.
    pub(crate) sensitive: BTreeSet<String>,
    /// `None` if the configuration is unavailable or does not declare the object.
    pub(crate) block: Option<ResourceBlock>,
    /// The properties to write to the template.
    pub(crate) included: BTreeMap<String, Source>,
    /// Properties that were copied from the state into the generated template, but whose values may
    /// be provider defaults rather than user settings.
    pub(crate) possible_defaults: BTreeSet<String>,
}

/// Where the generated template takes a property's value from. If a preview shows that the value
/// would change the object, the next variant is tried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    Configuration,
    State(Extent),
    /// Use the value from the `.tf` files, even though applying it will change the object. This is
    /// the last resort, if the value from the state would change the object too.
    PendingChange,
}

/// Loads the objects of a Terraform state file that Anneal can import. For the skipped entries,
/// adds an explanation for the user to `notes`.
pub(crate) async fn load(
    state: &StateFile,
    plugins: &mut ProviderPlugins,
    notes: &mut Vec<String>,
) -> Result<Vec<ImportedObject>, Error> {
    let all = importable(state, notes)?;
    let addresses = all.iter().map(|(resource, instance)| ObjectAddress {
        module: resource.module.as_deref(),
        kind: &resource.kind,
        name: &resource.name,
        key: instance.index_key.as_ref(),
    });
    let mut objects = Vec::new();
    for ((resource, instance), name) in all.iter().zip(names(&Vec::from_iter(addresses))) {
        let object = object(name, resource, instance, plugins).await?;
        if instance.status.as_deref() == Some("tainted") {
            notes.push(format!(
                "{} is tainted, so Terraform would replace it; it is imported unchanged",
                object.address
            ));
        }
        objects.push(object);
    }
    let data = state.resources.iter().filter(|it| it.is_data_source());
    let data = data.map(Resource::address).collect::<Vec<_>>();
    if !data.is_empty() {
        notes.push(format!(
            "these data sources were imported as fixed values and will not be read again: {}",
            data.join(", ")
        ));
    }
    Ok(objects)
}

fn importable<'a>(
    state: &'a StateFile,
    notes: &mut Vec<String>,
) -> Result<Vec<(&'a Resource, &'a Instance)>, Error> {
    let mut all = Vec::new();
    for resource in state.resources.iter().filter(|it| !it.is_data_source()) {
        if resource.provider.starts_with("module.") {
            return Err(Error::with_hint(
                format!(
                    "{}: providers configured inside a module are not supported",
                    resource.address()
                ),
                "pass the provider to the module from the calling configuration (`providers = { … \
                 }`), then run `terraform apply`",
            ));
        }
        for instance in &resource.instances {
            let address = resource.address_of(instance);
            if instance.deposed.is_some() {
                notes.push(format!(
                    "skipped a deposed object of {address}; run `terraform apply` to delete it"
                ));
            } else if resource.kind == "terraform_data" {
                notes.push(format!("skipped {address}, which is built into Terraform"));
            } else {
                all.push((resource, instance));
            }
        }
    }
    Ok(all)
}

async fn object(
    name: String,
    resource: &Resource,
    instance: &Instance,
    plugins: &mut ProviderPlugins,
) -> Result<ImportedObject, Error> {
    let address = resource.address_of(instance);
    let error = |reason: String| Error::new(format!("{address}: {reason}"));
    let provider = &resource.provider;
    let provider = Provider::read(provider)
        .ok_or_else(|| error(format!("`{provider}` is not a valid provider address")))?;
    let attributes = instance.attributes.as_ref().ok_or_else(|| {
        let reason = "the state uses a format from before Terraform 0.12; run `terraform apply \
                      -refresh-only` to upgrade it";
        error(reason.to_owned())
    })?;
    let stored_state = PortableState {
        schema_version: instance.schema_version,
        attributes: attributes.get().to_owned(),
        private: instance.private.clone().unwrap_or_default(),
        ..PortableState::default()
    };
    let plugin = plugins.plugin(&provider.source).await?;
    let read = plugins.read(&plugin, &resource.kind, &stored_state).await;
    let (schema, values) = read.map_err(error)?;
    Ok(ImportedObject {
        name,
        config_schema: plugins.config_schema(&plugin).await.map_err(error)?,
        address,
        resource: resource.address(),
        type_name: resource.kind.clone(),
        provider_version: plugins.locked_version(&provider.source).cloned(),
        provider,
        schema,
        values,
        stored_state,
        dependencies: instance.dependencies.clone(),
        create_first: instance.create_before_destroy,
        retain: instance.skip_destroy,
        sensitive: instance.sensitive().into_iter().map(Into::into).collect(),
        block: None,
        included: BTreeMap::new(),
        possible_defaults: BTreeSet::new(),
    })
}

/// Returns the values of the state's resources and data sources, for evaluating the `.tf` files.
///
/// Each imported object is labeled with its address, so that an expression that uses it can become
/// a template reference. All other values are unlabeled, and are treated as constants.
pub(crate) async fn existing(
    state: &StateFile,
    objects: &[ImportedObject],
    plugins: &ProviderPlugins,
) -> BTreeMap<InstanceAddress, ExistingObject> {
    let mut existing = BTreeMap::new();
    let is_constant = |it: &&Resource| it.is_data_source() || it.kind == "terraform_data";
    for resource in state.resources.iter().filter(is_constant) {
        let prefix = if resource.is_data_source() {
            "data."
        } else {
            ""
        };
        let type_name = format!("{prefix}{}", resource.kind);
        let schema = plugins
            .schema_if_loaded(&resource.provider, &type_name)
            .await;
        for instance in resource.instances.iter().filter(|it| it.deposed.is_none()) {
            let (module, key) = (resource.module.as_deref(), instance.index_key.as_ref());
            let address = address(module, &type_name, &resource.name, key).parse();
            let value = constant(instance, schema.as_ref().map(|it| &it.block));
            let object = value.map(|value| ExistingObject { value, name: None });
            existing.extend(address.ok().zip(object));
        }
    }
    for object in objects {
        existing.extend(object.address.parse().ok().zip(object.existing()));
    }
    existing
}

fn constant(instance: &Instance, schema: Option<&Block>) -> Option<Value> {
    let text = instance.attributes.as_ref()?.get();
    let typed = schema.and_then(|it| json::decode_typed(text, &it.implied_type()).ok());
    // A state file wraps a dynamically typed attribute as `{"value": ..., "type": ...}`. When
    // decoding without a schema, recognize such wrappers by their shape and unwrap them.
    let unwrap = |_, attribute: &Value| {
        let is_wrapper = attribute.entries().len() == 2 && attribute.get("type").is_some();
        let text = is_wrapper.then(|| json::encode(attribute).ok()).flatten();
        let unwrapped = text.and_then(|it| json::decode_typed(&it, &Type::Dynamic).ok());
        unwrapped.unwrap_or_else(|| attribute.clone())
    };
    let value = typed.or_else(|| Some(json::decode(text).ok()?.map_children(unwrap)))?;
    let sensitive = instance.sensitive();
    Some(mark(&value, |name| {
        sensitive.contains(&name) || schema.is_some_and(|it| has_secrets(it, name))
    }))
}

fn mark(object: &Value, is_sensitive: impl Fn(&str) -> bool) -> Value {
    object.map_children(|step, attribute| match step {
        Step::Attribute(name) if is_sensitive(&name) => {
            attribute.clone().with_marks(Marks::SENSITIVE)
        }
        _ => attribute.clone(),
    })
}

fn has_secrets(block: &Block, name: &str) -> bool {
    let (attribute, nested) = (block.attributes.get(name), block.blocks.get(name));
    attribute.is_some_and(Attribute::has_secrets) || nested.is_some_and(|it| it.block.has_secrets())
}

impl ImportedObject {
    pub(crate) fn id(&self) -> Option<&str> {
        let id = self.values.get("id").and_then(Json::as_str);
        id.filter(|id| !id.is_empty())
    }

    /// Returns whether Anneal will hide the attribute `name` in output after the import. This is
    /// the case if the provider's schema declares any part of the attribute secret.
    pub(crate) fn masks(&self, name: &str) -> bool {
        has_secrets(&self.schema.block, name)
    }

    fn existing(&self) -> Option<ExistingObject> {
        let value = json::decode(&serde_json::to_string(&self.values).ok()?).ok()?;
        let value = convert(&value, &self.schema.block.implied_type()).unwrap_or(value);
        Some(ExistingObject {
            value: mark(&value, |it| self.sensitive.contains(it) || self.masks(it)),
            name: Some(self.address.as_str().into()),
        })
    }

    /// Returns the resource's name and its entry in the stack export format.
    pub(crate) fn exported(&self) -> (String, Json) {
        let exported = json!({
            "name": self.name,
            "type": self.type_name,
            "action": "CREATE",
            "status": "COMPLETE",
            "resource_id": self.id().unwrap_or(&self.address),
            "resource_data": self.stored_state,
        });
        (self.name.clone(), exported)
    }

    /// Returns the properties that the generated template sets, even though the Terraform
    /// configuration lists them in `ignore_changes`.
    pub(crate) fn included_but_ignored(&self) -> Vec<&str> {
        let is_ignored = |name: &&String| self.block.as_ref().is_some_and(|it| it.ignores(name));
        let included = self.included.keys().filter(is_ignored);
        included.map(String::as_str).collect()
    }
}
