//! Converts a stack that was applied from a Terraform configuration into a state file.

mod dependencies;

use std::collections::BTreeMap;

use anneal_definition::{KnownValue, Lookup};
use anneal_terraform::PortableState;
use anneal_terraform::state_file::{Instance, Output, Resource, StateFile, raw};
use anneal_tf_compile::{InstanceRecord, is_auxiliary, output_value};
use anneal_tf_modules::address::{
    DEFAULT_REGISTRY, InstanceAddress, InstanceKey, ProviderConfigAddress, ResourceMode,
};
use anneal_tf_value::{Path, Step, json as typed_json};
use serde::{Deserialize, Deserializer, de};
use serde_json::value::RawValue;
use serde_json::{Value as Json, json};

use self::dependencies::{Dependencies, is_managed};
use super::{TERRAFORM_VERSION, conflict, lineage, stored_instance};
use crate::error::Error;

/// Terraform's registry host, for provider addresses in exported state files. OpenTofu maps this
/// host to its own registry, but Terraform has no reverse mapping. A state file that uses this host
/// therefore works with both tools.
const TERRAFORM_REGISTRY: &str = "registry.terraform.io";

/// Returns `true` if the exported stack was created from a Terraform configuration, and `false` if
/// the stack was created from a template.
pub fn is_configuration(exported: &[u8]) -> bool {
    exported.starts_with(b"{\"language\":")
}

/// The objects and outputs of a stack that was applied from a Terraform configuration.
pub struct ExportedConfiguration {
    lineage: String,
    resources: Vec<Resource>,
    outputs: BTreeMap<String, Output>,
    /// The outputs that have no value yet, because an apply has not finished.
    pub unknown_outputs: Vec<String>,
    /// The data sources of the last apply. A stack does not store their results.
    pub data_sources: Vec<InstanceAddress>,
    /// `None` if the export names no version.
    pub version: Option<ExportedVersion>,
}

/// The version of an exported stack.
#[derive(Clone, Copy, Debug, Deserialize)]
pub struct ExportedVersion {
    pub revision: u64,
    /// The serial of the stack's state file.
    pub serial: u64,
    /// Whether `state push` has set the lineage, which then takes precedence over the backend's.
    pub is_pushed: bool,
}

impl ExportedConfiguration {
    /// Parses an export for which [`is_configuration`] holds.
    ///
    /// # Errors
    ///
    /// Returns an error if an object may have been created, but its state has not been recorded
    /// yet.
    pub fn read(exported: &[u8]) -> Result<Self, Error> {
        Self::of(&Document::parse(exported)?)
    }

    /// Like [`Self::read`], but leaves out the objects whose creation has no known result. Also
    /// returns their addresses.
    ///
    /// # Errors
    ///
    /// Returns an error if the export is invalid.
    pub fn read_recorded(exported: &[u8]) -> Result<(Self, Vec<InstanceAddress>), Error> {
        let mut document = Document::parse(exported)?;
        let pending = (document.objects)
            .extract_if(.., |object| {
                object.state.is_none() && is_managed(&object.name)
            })
            .filter_map(|object| InstanceAddress::from_resource_name(&object.name))
            .collect();
        Ok((Self::of(&document)?, pending))
    }

    fn of(document: &Document) -> Result<Self, Error> {
        let stored = document.version.as_ref();
        let own = stored
            .map(|it| it.lineage.clone())
            .filter(|it| !it.is_empty());
        let mut exported = Self {
            lineage: own.unwrap_or_else(|| lineage(&document.id)),
            version: stored.map(|stored| stored.version),
            resources: resources(&document.objects)?,
            outputs: BTreeMap::new(),
            unknown_outputs: Vec::new(),
            data_sources: (document.data_sources.iter())
                .filter_map(|it| it.parse().ok())
                .collect(),
        };
        for output in &document.outputs {
            exported.add_output(output);
        }
        Ok(exported)
    }

    fn add_output(&mut self, output: &StoredOutput) {
        let mut bodies = [&output.body].into_iter().chain(&output.last_body);
        let encoded = bodies.find_map(|body| {
            let (value, marks) = output_value(body.as_bytes(), output).ok()?.unmark_deep();
            let text = typed_json::encode_typed(&value, value.ty()).ok()?;
            Some(Output {
                value: raw(text).ok()?,
                kind: typed_json::encode_type(value.ty()),
                sensitive: marks.sensitive,
            })
        });
        match encoded {
            // Skip null outputs, because Terraform omits them from state files.
            Some(encoded) if encoded.value.get() == "null" => {}
            Some(encoded) => drop(self.outputs.insert(output.name.clone(), encoded)),
            None => self.unknown_outputs.push(output.name.clone()),
        }
    }

    /// Checks whether overwriting the state `before` would make Terraform lose track of objects. If
    /// so, returns the reason.
    pub fn overwrite_conflict(&self, before: &StateFile) -> Option<String> {
        let ids = self.resources.iter().flat_map(|resource| {
            let current = resource.instances.iter().filter(|it| it.deposed.is_none());
            current.map(|it| {
                let id = it.values().remove("id").unwrap_or_default();
                (resource.address_of(it), id)
            })
        });
        conflict(&ids.collect(), before.resources.iter())
    }

    /// Builds the state file. If `before` is given, the result is the next version of that state,
    /// and keeps its deposed objects.
    pub fn into_state(self, before: Option<StateFile>) -> StateFile {
        let mut state = match &before {
            Some(before) => {
                let (lineage, serial) = (before.lineage.clone(), before.serial.saturating_add(1));
                StateFile::new(&before.terraform_version, lineage, serial)
            }
            None => StateFile::new(TERRAFORM_VERSION, self.lineage, 1),
        };
        (state.resources, state.outputs) = (self.resources, self.outputs);
        for resource in before.into_iter().flat_map(|before| before.resources) {
            keep_deposed(&mut state.resources, resource);
        }
        state
    }

    /// Builds the state file that `state pull` prints, which continues `before` if that is given, and
    /// has at least the given `serial`. The stack lists all its objects, including the deposed ones.
    pub fn into_pulled_state(self, mut before: Option<StateFile>, serial: u64) -> StateFile {
        if let Some(before) = &mut before {
            before.resources.clear();
        }
        let mut state = self.into_state(before);
        state.serial = state.serial.max(serial);
        state
    }
}

fn keep_deposed(resources: &mut Vec<Resource>, mut previous: Resource) {
    previous.instances.retain(|it| it.deposed.is_some());
    if previous.instances.is_empty() {
        return;
    }
    let is_same =
        |it: &&mut Resource| it.module == previous.module && it.address() == previous.address();
    let Some(resource) = resources.iter_mut().find(is_same) else {
        return resources.push(previous);
    };
    for instance in previous.instances {
        // A stack that has imported a deposed object lists it under another key.
        let id = instance.values().remove("id");
        let is_listed = resource.instances.iter().any(|it| {
            let has_same_id = || it.deposed.is_some() && it.values().remove("id") == id;
            it.index_key == instance.index_key && (it.deposed == instance.deposed || has_same_id())
        });
        if !is_listed {
            resource.instances.push(instance);
        }
    }
}

#[derive(Deserialize)]
struct Document {
    id: String,
    objects: Vec<StoredObject>,
    outputs: Vec<StoredOutput>,
    #[serde(default)]
    data_sources: Vec<String>,
    version: Option<StoredVersion>,
}

#[derive(Deserialize)]
struct StoredVersion {
    /// Empty if the lineage is derived from the stack's id.
    lineage: String,
    #[serde(flatten)]
    version: ExportedVersion,
}

impl Document {
    fn parse(exported: &[u8]) -> Result<Self, Error> {
        serde_json::from_slice(exported)
            .map_err(|error| Error::new(format!("cannot parse the member's response: {error}")))
    }
}

#[derive(Deserialize)]
pub(crate) struct StoredObject {
    /// The name of the object's resource in the stack.
    pub(crate) name: String,
    instance: u64,
    is_deposed: bool,
    is_tainted: bool,
    #[serde(default)]
    is_untainted: bool,
    #[serde(default)]
    is_retained: bool,
    /// The Terraform details that the stack stores for this instance, as an encoded
    /// `InstanceRecord`. `None` if the resource is no longer in the configuration.
    pub(crate) fragment: Option<String>,
    /// The provider instance that last applied the object.
    provider: Option<String>,
    /// The names of the resources that the object directly depends on.
    pub(crate) requires: Vec<String>,
    /// The object's state as returned by its provider. `None` while the object's creation has no
    /// known result.
    state: Option<PortableState>,
    /// The names of the sensitive attributes of an object that awaits deletion.
    #[serde(default)]
    secret_attributes: Vec<String>,
}

#[derive(Deserialize)]
struct StoredOutput {
    name: String,
    body: String,
    /// The constant to which the output falls back after a failed apply.
    last_body: Option<String>,
    /// The resource, name and value of each known attribute that `body` references.
    #[serde(deserialize_with = "parse_separately")]
    attributes: Vec<(String, String, Json)>,
}

/// Parses a field as a document of its own. The levels that enclose the field would otherwise count
/// towards the parser's nesting limit, which the type of a deep attribute nearly reaches.
fn parse_separately<'de, D: Deserializer<'de>, T: de::DeserializeOwned>(
    field: D,
) -> Result<T, D::Error> {
    let text = Box::<RawValue>::deserialize(field)?;
    serde_json::from_str(text.get()).map_err(de::Error::custom)
}

impl Lookup for StoredOutput {
    fn stack_id(&self) -> Option<String> {
        None
    }

    fn reference_id(&self, _: &str) -> Option<KnownValue> {
        None
    }

    fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue> {
        let mut attributes = self.attributes.iter();
        let (.., value) = attributes.find(|it| it.0 == resource && it.1 == attribute)?;
        Some(KnownValue {
            value: value.clone(),
            // The attribute's sensitivity is irrelevant here. A Terraform output is sensitive only
            // if it declares `sensitive = true`, which the compiled output already records.
            sensitive: false,
        })
    }
}

/// Groups the managed objects by resource, in the order of their addresses.
fn resources(objects: &[StoredObject]) -> Result<Vec<Resource>, Error> {
    let mut managed = Vec::new();
    for object in objects.iter().filter(|it| !is_auxiliary(&it.name)) {
        let address = InstanceAddress::from_resource_name(&object.name);
        let invalid = || Error::new(format!("cannot export {}: invalid address", object.name));
        let address = address.ok_or_else(invalid)?;
        if address.resource.mode == ResourceMode::Managed {
            managed.push((address, object));
        }
    }
    managed.sort_by(|a, b| a.0.cmp(&b.0));
    let blocks = managed.chunk_by(|a, b| a.0.abs_resource() == b.0.abs_resource());
    let dependencies = Dependencies::new(objects);
    blocks.map(|block| resource(block, &dependencies)).collect()
}

/// Builds an entry of the state file's `resources` list from the instances of a single `resource`
/// block. `objects` must not be empty.
fn resource(
    objects: &[(InstanceAddress, &StoredObject)],
    dependencies: &Dependencies,
) -> Result<Resource, Error> {
    let mut instances = Vec::new();
    let mut providers = Vec::new();
    for (address, object) in objects {
        let record = object.fragment.as_deref().and_then(InstanceRecord::parse);
        instances.push(Instance {
            dependencies: dependencies.of(object, record.as_ref()),
            ..instance(address, object, record.as_ref())?
        });
        let provider = object.provider.clone().or(record.map(|it| it.provider));
        let provider = provider.and_then(|it| ProviderConfigAddress::parse_instance(&it).ok());
        let unknown = || Error::new(format!("cannot export {address}: its provider is unknown"));
        let (mut config, key) = provider.ok_or_else(unknown)?;
        if &*config.provider.hostname == DEFAULT_REGISTRY {
            config.provider.hostname = TERRAFORM_REGISTRY.into();
        }
        providers.push((config, key));
    }
    let (address, (config, _)) = (&objects[0].0, &providers[0]);
    if providers.iter().any(|(other, _)| other != config) {
        return Err(Error::with_hint(
            format!(
                "cannot export {}: its objects belong to different provider configurations",
                address.abs_resource()
            ),
            "finish applying the configuration, then export the stack again",
        ));
    }
    let has_keys = providers.iter().any(|(_, key)| !key.is_none());
    for (instance, (config, key)) in instances.iter_mut().zip(&providers) {
        instance.provider = has_keys.then(|| format!("{config}{key}"));
    }
    Ok(Resource {
        module: (!address.module.is_root()).then(|| address.module.to_string()),
        mode: "managed".to_owned(),
        kind: address.resource.type_name.to_string(),
        name: address.resource.name.to_string(),
        each: None,
        provider: if has_keys {
            String::new()
        } else {
            config.to_string()
        },
        instances,
    })
}

fn instance(
    address: &InstanceAddress,
    object: &StoredObject,
    record: Option<&InstanceRecord>,
) -> Result<Instance, Error> {
    let Some(state) = &object.state else {
        return Err(Error::with_hint(
            format!("cannot export {address}: the result of its creation is not known yet"),
            "wait until the apply has finished, and export again",
        ));
    };
    let mut sensitive = record
        .map(InstanceRecord::sensitive_paths)
        .unwrap_or_default();
    for name in &object.secret_attributes {
        let path = Path(vec![Step::Attribute(name.as_str().into())]);
        if !sensitive.contains(&path) {
            sensitive.push(path);
        }
    }
    Ok(Instance {
        index_key: match &address.key {
            InstanceKey::None => None,
            InstanceKey::Int(index) => Some(Json::from(*index)),
            InstanceKey::String(key) => Some(Json::from(&**key)),
        },
        status: (object.is_tainted || (state.half_made && !object.is_untainted))
            .then(|| "tainted".to_owned()),
        // Terraform identifies a deposed (replaced but not yet deleted) object by a key of exactly
        // eight characters. Derive the key from the instance id.
        deposed: (object.is_deposed).then(|| format!("{:08x}", object.instance & 0xffff_ffff)),
        sensitive_attributes: sensitive.iter().map(encode_path).collect(),
        create_before_destroy: record.is_some_and(|it| it.create_before_destroy),
        skip_destroy: object.is_retained,
        ..stored_instance(&address.to_string(), state)?
    })
}

fn encode_path(path: &Path) -> Json {
    let index = |value: Json, ty| json!({"type": "index", "value": {"value": value, "type": ty}});
    let steps = path.0.iter().map(|step| match step {
        Step::Attribute(name) => json!({"type": "get_attr", "value": &**name}),
        Step::Key(key) => index(Json::from(&**key), "string"),
        Step::Index(position) => index(Json::from(*position), "number"),
    });
    steps.collect()
}
