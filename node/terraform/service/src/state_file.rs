//! Reads a state file of Terraform or OpenTofu as the prior state of a plan.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;

use anneal_terraform::state_file::{Instance, Output, Provider, Resource, StateFile};
use anneal_tf_modules::address::{
    ConfigResource, DEFAULT_REGISTRY, InstanceAddress, InstanceKey, ModuleInstance,
    ProviderAddress, ProviderConfigAddress, ResourceAddress, ResourceMode,
};
use anneal_tf_plan::{
    Context, ProviderInstance, ResourceIdentity, State, StateObject, resource_schema,
};
use anneal_tf_syntax::Diagnostic;
use anneal_tf_value::{Marks, Name, Path, Step, Value, json};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value as Json;

/// The registry that Terraform records for a provider whose source address names no host.
const TERRAFORM_REGISTRY: &str = "registry.terraform.io";

/// Reads the managed objects and the outputs of a version 4 state file. The results of data sources
/// are dropped, because the plan reads them again.
pub(crate) fn read(bytes: &[u8], context: Context<'_>) -> Result<State, Diagnostic> {
    let file = parse(bytes)?;
    let reader = Reader {
        context,
        required: context.config.provider_requirements().into_keys().collect(),
    };
    let mut state = State::default();
    for resource in file.resources.iter().filter(|it| !it.is_data_source()) {
        for instance in &resource.instances {
            let address = address(resource, instance)
                .map_err(|reason| invalid(resource.address_of(instance), reason))?;
            reject_unsupported(&address, instance)?;
            let object = reader.object(resource, instance);
            let object = object.map_err(|reason| invalid(&address, reason))?;
            if state.resources.insert(address.clone(), object).is_some() {
                return Err(invalid(address, "the address appears twice"));
            }
        }
    }
    state.outputs = outputs(&file)?;
    Ok(state)
}

/// Reads the outputs of a Terraform state file, without decoding its resources' attributes.
pub(crate) fn read_outputs(bytes: &[u8]) -> Result<BTreeMap<Name, Value>, Diagnostic> {
    outputs(&parse(bytes)?)
}

fn parse(bytes: &[u8]) -> Result<StateFile, Diagnostic> {
    StateFile::read(bytes).map_err(|error| {
        Diagnostic::error(format!("cannot read the state: {}", error.message))
            .with_detail(format!("Hint: {}.", error.advice))
    })
}

fn outputs(file: &StateFile) -> Result<BTreeMap<Name, Value>, Diagnostic> {
    let outputs = file.outputs.iter().map(|(name, output)| {
        let value = output_value(output);
        let value = value.map_err(|reason| invalid(format!("output {name:?}"), reason))?;
        Ok((name.as_str().into(), value))
    });
    outputs.collect()
}

fn invalid(subject: impl Display, reason: impl Display) -> Diagnostic {
    Diagnostic::error(format!("cannot read {subject} from the state: {reason}"))
}

fn reject_unsupported(address: &InstanceAddress, instance: &Instance) -> Result<(), Diagnostic> {
    if let Some(key) = &instance.deposed {
        let reason = format!("the deposed object {key} awaits deletion");
        return Err(invalid(address, reason).with_detail(
            "Run `terraform apply` to finish the replacement, and import the resulting state.",
        ));
    }
    if instance.attributes_flat.is_some() {
        let reason = "the attributes have the format of Terraform 0.11";
        return Err(invalid(address, reason)
            .with_detail("Run `terraform apply -refresh-only`, and import the resulting state."));
    }
    Ok(())
}

struct Reader<'a> {
    context: Context<'a>,
    /// The providers that the configuration uses.
    required: BTreeSet<ProviderAddress>,
}

impl Reader<'_> {
    fn object(&self, resource: &Resource, instance: &Instance) -> Result<StateObject, String> {
        let provider = self.provider(instance.provider.as_ref().unwrap_or(&resource.provider))?;
        let value = self.attributes(&provider.config.provider, &resource.kind, instance)?;
        let private = STANDARD.decode(instance.private.as_deref().unwrap_or_default());
        let dependencies = instance.dependencies.iter().map(|it| dependency(it));
        Ok(StateObject {
            provider: Arc::new(provider),
            value: mark_sensitive(&value, &instance.sensitive_attributes)?,
            schema_version: instance.schema_version,
            private: private.map_err(|_| "`private` is not valid base64")?,
            identity: instance.identity.as_ref().map(|raw| ResourceIdentity {
                schema_version: instance.identity_schema_version.unwrap_or_default(),
                json: raw.get().into(),
            }),
            tainted: match instance.status.as_deref() {
                None | Some("") => false,
                Some("tainted") => true,
                Some(other) => return Err(format!("unknown status {other:?}")),
            },
            create_before_destroy: instance.create_before_destroy,
            skip_destroy: instance.skip_destroy,
            prevent_destroy: false,
            dependencies: Arc::new(dependencies.collect::<Result<_, _>>()?),
        })
    }

    /// Parses a provider address from a state file. Replaces the host `registry.terraform.io` with
    /// the default registry, unless the configuration names that host explicitly for the provider.
    fn provider(&self, text: &str) -> Result<ProviderInstance, String> {
        // Also accept the address format of Terraform 0.12, such as `provider.aws`.
        let legacy =
            || ProviderConfigAddress::parse_instance(&Provider::read(text)?.to_string()).ok();
        let parsed = ProviderConfigAddress::parse_instance(text)
            .ok()
            .or_else(legacy);
        let (mut config, key) = parsed.ok_or(format!("invalid provider address {text:?}"))?;
        let source = &mut config.provider;
        if &*source.hostname == TERRAFORM_REGISTRY && !self.required.contains(source) {
            source.hostname = DEFAULT_REGISTRY.into();
        }
        Ok(ProviderInstance { config, key })
    }

    /// Decodes an instance's attributes with the types from the provider's schema. If the instance
    /// was written with another schema version, decodes them as plain JSON. The provider converts
    /// them when it upgrades the object's state.
    fn attributes(
        &self,
        provider: &ProviderAddress,
        type_name: &str,
        instance: &Instance,
    ) -> Result<Value, String> {
        let text = instance.attributes.as_ref().map(|raw| raw.get());
        let text = text.filter(|text| text.starts_with('{'));
        let text = text.ok_or("`attributes` is not an object")?;
        let providers = self.context.providers;
        // Ignore a missing provider or resource type here. Planning reports that error later.
        let schema = resource_schema(providers, provider, ResourceMode::Managed, type_name);
        let schema = schema.ok().flatten();
        let typed = schema
            .filter(|schema| schema.version == instance.schema_version)
            .and_then(|schema| json::decode_typed(text, &schema.block.implied_type()).ok());
        typed.map_or_else(|| json::decode(text).map_err(|error| error.to_string()), Ok)
    }
}

fn address(resource: &Resource, instance: &Instance) -> Result<InstanceAddress, String> {
    if resource.mode != "managed" {
        return Err(format!("unknown mode {:?}", resource.mode));
    }
    let module = resource.module.as_deref().unwrap_or_default();
    let module = module.parse::<ModuleInstance>();
    let module = module.map_err(|error| error.to_string())?;
    let key = match &instance.index_key {
        None => InstanceKey::None,
        Some(Json::String(key)) => InstanceKey::String(key.as_str().into()),
        Some(index) => InstanceKey::Int(index.as_u64().ok_or("invalid `index_key`")?),
    };
    let block = ResourceAddress::new(ResourceMode::Managed, &*resource.kind, &*resource.name);
    let address = block.instance(&module, key);
    match address.to_string().parse::<InstanceAddress>() {
        Ok(parsed) if parsed.resource == address.resource => Ok(address),
        _ => Err("invalid resource type or name".to_owned()),
    }
}

fn dependency(text: &str) -> Result<ConfigResource, String> {
    let address = text.parse::<InstanceAddress>();
    let address = address.map_err(|_| format!("invalid dependency {text:?}"))?;
    Ok(address.config_resource())
}

/// Marks the parts of `value` at `paths` as sensitive. `paths` is the `sensitive_attributes` field
/// of a state file.
fn mark_sensitive(value: &Value, paths: &Json) -> Result<Value, String> {
    let paths = match paths {
        Json::Null => Some(Vec::new()),
        paths => paths.as_array().and_then(|paths| {
            let paths = paths.iter().map(|path| marked_path(value, path));
            paths.collect()
        }),
    };
    let paths = paths.ok_or("invalid `sensitive_attributes`")?;
    Ok(value.mark_paths(&paths))
}

/// Converts an entry of a state file's `sensitive_attributes` to a path into `value`.
///
/// Until the provider upgrades the state, a dynamically typed value may be wrapped as `{"value":
/// ..., "type": ...}`. A path into that value then matches nothing, and the sensitive mark would be
/// lost. Such a path is cut off at the wrapper, which marks the whole value.
fn marked_path(value: &Value, steps: &Json) -> Option<(Path, Marks)> {
    let mut path = Path::default();
    for step in steps.as_array()? {
        let key = &step["value"];
        let step = match (step["type"].as_str()?, &key["value"]) {
            ("get_attr", _) => Step::Attribute(key.as_str()?.into()),
            ("index", Json::String(key)) => Step::Key(key.as_str().into()),
            ("index", Json::Number(index)) => match index.as_u64() {
                Some(index) => Step::Index(index.try_into().ok()?),
                None => break,
            },
            // An index that is neither a string nor a number selects a set element. Stop at the
            // set, which can only be marked sensitive as a whole.
            ("index", _) => break,
            _ => return None,
        };
        let part = value.at(&path);
        if part.is_some_and(|part| is_wrapper(part) && part.child(&step).is_none()) {
            break;
        }
        path.0.push(step);
    }
    Some((path, Marks::SENSITIVE))
}

fn is_wrapper(part: &Value) -> bool {
    let names = part.as_entries().into_iter().flat_map(|it| it.keys());
    names.map(|name| &**name).eq(["type", "value"])
}

fn output_value(output: &Output) -> Result<Value, anneal_tf_value::Error> {
    let value = json::decode_typed(output.value.get(), &json::decode_type(&output.kind)?)?;
    Ok(if output.sensitive {
        value.with_marks(Marks::SENSITIVE)
    } else {
        value
    })
}
